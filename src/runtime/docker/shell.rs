//! Runs a shell in a node's container. A stopped container is started for it, without its server.

use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::ResizeExecOptions;
use futures_util::StreamExt as _;
use replab_data::NodeName;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::DockerRuntime;
use super::archive::{DATA, PRIVATE, STORE};
use super::confine::PORT;
use super::container::Container;
use super::exec::Exec;
use super::supervisor::{Reply, Request};
use crate::shell::{SCRIPT, ShellEnvironment};
use crate::{NodeFile, Result, Shell, ShellInput, ShellOutput, ShellSpec};

/// In the official image /usr/bin has Perl scripts under the names of PostgreSQL's programs.
const PROGRAMS: &str = "/usr/lib/postgresql/${PG_MAJOR-}/bin";
/// The engine may know the exit code a moment after the end of the output.
const EXIT_CODE_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_CODE_POLL: Duration = Duration::from_millis(10);

/// The shell's script, and the variables that it reads.
pub(super) fn shell_files(node: &NodeName) -> [NodeFile; 4] {
    let environment = ShellEnvironment {
        node,
        data: DATA,
        private: PRIVATE,
        store: STORE,
        port: PORT,
        listen: "*",
        sockets: PRIVATE,
        host: PRIVATE,
    };
    [
        environment.script_file(PROGRAMS),
        environment.variables_file(),
        crate::shell::checks_file(),
        crate::shell::psqlrc_file(),
    ]
}

impl DockerRuntime {
    pub(super) async fn start_shell(&self, name: &NodeName, spec: &ShellSpec) -> Result<Shell> {
        let what = format!("open a shell on {name}");
        let hold = self.hold_container(name, &what).await?;
        let (node, container) = self.node_and_container(name, &what)?;

        // The engine doesn't end a process when its connection closes, so `hang_up` needs its id.
        let pid_file = format!("/dev/shm/replab.shell.{}", fastrand::u32(..));
        let enter = format!("echo $$ >{pid_file}; exec /bin/sh {PRIVATE}/{SCRIPT} \"$@\"");
        let mut command = ["/bin/sh", "-c", &enter, "sh"].map(str::to_owned).to_vec();
        command.extend_from_slice(&spec.argv);

        let mut env: Vec<String> = spec.env.iter().map(|(name, value)| format!("{name}={value}")).collect();
        if let Some((columns, rows)) = spec.terminal {
            env.push(format!("REPLAB_SIZE={columns} {rows}"));
        }

        let has_terminal = spec.terminal.is_some();
        let exec = Exec::start(&container, command, env, has_terminal).await?;
        let (shell, inputs, outputs) = Shell::new();
        tokio::spawn(async move {
            let code = tokio::select! {
                code = pump_until_exit(&container, exec, has_terminal, inputs, &outputs) => code,
                () = outputs.closed() => None,
            };

            // The shell may have started or stopped the server. The answer brings its state up to date.
            let reply = node.supervisor.request(&container, Request::Hold).await;
            let end = match code {
                Some(code) if !matches!(reply, Ok(Reply::ContainerDown)) => ShellOutput::Exit(code),
                _ => ShellOutput::Lost("its container has stopped, or the engine isn't responding".to_owned()),
            };
            let _ = tokio::join!(outputs.send(end), hang_up(&container, &pid_file));
            drop(hold);
        });
        Ok(shell)
    }
}

/// Ends a shell and its background jobs, as closing its terminal would. Fails if the container is down.
async fn hang_up(container: &Container, pid_file: &str) -> Result<()> {
    let script = format!("read -r shell <{pid_file} && kill -s HUP -- \"-$shell\"; rm -f {pid_file}");
    let command = ["/bin/sh", "-c", &script].map(str::to_owned).to_vec();
    let mut exec = Exec::start(container, command, Vec::new(), false).await?;
    while exec.output.next().await.is_some() {}
    Ok(())
}

/// Copies both directions until the shell's output ends. Returns its exit code, if the engine knows it.
async fn pump_until_exit(
    container: &Container,
    Exec {
        id,
        mut input,
        mut output,
    }: Exec,
    has_terminal: bool,
    mut inputs: mpsc::Receiver<ShellInput>,
    outputs: &mpsc::Sender<ShellOutput>,
) -> Option<u8> {
    let docker = &container.docker;
    let feed = async {
        // An error means that the shell is ending.
        while let Some(next) = inputs.recv().await {
            match next {
                ShellInput::Stdin(bytes) => drop((input.write_all(&bytes).await, input.flush().await)),
                ShellInput::End if has_terminal => {}
                ShellInput::End => drop(input.shutdown().await),
                ShellInput::Resize(width, height) => {
                    drop(docker.resize_exec(&id, ResizeExecOptions { height, width }).await);
                }
            }
        }
        std::future::pending::<()>().await;
    };

    let read = async {
        while let Some(Ok(part)) = output.next().await {
            let kind = if matches!(part, LogOutput::StdErr { .. }) {
                ShellOutput::Stderr
            } else {
                ShellOutput::Stdout
            };
            drop(outputs.send(kind(part.into_bytes().into())).await);
        }
    };

    tokio::select! {
        () = feed => {}
        () = read => {}
    }
    let ended = async {
        loop {
            let found = docker.inspect_exec(&id).await.ok()?;
            if found.running != Some(true) {
                return u8::try_from(found.exit_code?).ok();
            }
            sleep(EXIT_CODE_POLL).await;
        }
    };
    timeout(EXIT_CODE_TIMEOUT, ended).await.ok()?
}
