//! Runs a shell in a node's container. A stopped container is started for it, without its server.

use std::sync::Arc;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::exec::ResizeExecOptions;
use futures_util::StreamExt as _;
use tokio::io::AsyncWriteExt as _;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::DockerRuntime;
use super::archive::{DATA, PRIVATE, STORE};
use super::attendant::Attendant;
use super::confine::PORT;
use super::container::Container;
use super::exec::Exec;
use super::failure::error_with_hint;
use crate::model::NodeName;
use crate::runtime::shell::{SCRIPT, ShellPlace};
use crate::runtime::{Provision as _, Result, Shell, ShellInput, ShellOutput, ShellSpec};

/// In the official image /usr/bin has Perl scripts under the names of PostgreSQL's programs.
const PROGRAMS: &str = "/usr/lib/postgresql/${PG_MAJOR-}/bin";
/// The engine may know the exit code a moment after the end of the output.
const EXIT_CODE_TIMEOUT: Duration = Duration::from_secs(5);
const EXIT_CODE_POLL: Duration = Duration::from_millis(10);

impl DockerRuntime {
    pub(super) async fn start_shell(&self, name: &NodeName, spec: &ShellSpec) -> Result<Shell> {
        let container = self.container(name, &format!("open a shell on {name}"))?;
        let attendant = self.ensure_attendant(name, &container, spec).await?;
        // The engine doesn't end a process when its connection closes, so the attendant needs its id.
        let number = fastrand::u32(..);
        let enter = format!("echo $$ >/dev/shm/replab.shell.{number}; exec /bin/sh {PRIVATE}/{SCRIPT} \"$@\"");
        let command = ["/bin/sh", "-c", &enter, "sh"]
            .map(str::to_owned)
            .into_iter()
            .chain(spec.argv.clone())
            .collect();
        let size = spec
            .terminal
            .map(|(columns, rows)| format!("REPLAB_SIZE={columns} {rows}"));
        let env = spec
            .env
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .chain(size)
            .collect();
        let has_terminal = spec.terminal.is_some();
        let exec = Exec::start(&container, command, env, has_terminal).await?;
        let (shell, inputs, outputs) = Shell::new();
        tokio::spawn(async move {
            let last = tokio::select! {
                last = pump_until_exit(&container, exec, has_terminal, inputs, &outputs) => Some(last),
                () = outputs.closed() => None,
            };
            // The answer also brings the server's state up to date.
            let is_up = attendant
                .ask(&format!("hang_up {number}"), &container.what)
                .await
                .is_ok();
            let stopped = || ShellOutput::Lost("its container has stopped, or the engine doesn't answer".to_owned());
            drop(
                outputs
                    .send(last.flatten().filter(|_| is_up).map_or_else(stopped, ShellOutput::Exit))
                    .await,
            );
        });
        Ok(shell)
    }

    async fn ensure_attendant(
        &self,
        name: &NodeName,
        container: &Container,
        spec: &ShellSpec,
    ) -> Result<Arc<Attendant>> {
        let _one_at_a_time = self.attending.lock().await;
        if let Some(attendant) = self.nodes.attendant(name) {
            return Ok(attendant);
        }
        // A rejoin that failed may have left it so.
        if self.nodes.kept_container(name).is_some() {
            self.nodes.with_entry(name, |entry| entry.kept = None);
            container.kill().await?;
        }
        let state = container.state().await?;
        if state.paused == Some(true) {
            return Err(error_with_hint(
                &container.what,
                "its container is frozen",
                format!("thaw {name}"),
            ));
        }
        if self.nodes.with_entry(name, |entry| entry.has_shell_files) == Some(false) {
            let (data, private, store) = (DATA, PRIVATE, STORE);
            let place = ShellPlace {
                node: name,
                data,
                private,
                store,
                port: PORT,
                listen: "*",
                sockets: private,
                host: private,
            };
            let own = [place.script_file(PROGRAMS), place.variables_file()];
            self.write_files(name, &[&own[..], &spec.first_files].concat()).await?;
            self.nodes.with_entry(name, |entry| entry.has_shell_files = true);
        }
        let runs = state.running == Some(true);
        let attendant = Attendant::new(name, &self.events, runs);
        // From here on the container's start isn't taken for its server's.
        self.nodes
            .with_entry(name, |entry| entry.attendant = Some(Arc::clone(&attendant)));
        let started = async {
            if runs {
                Ok(())
            } else {
                self.start_without_server(name, &container.what).await
            }
        };
        let connected = attendant.connect(container, started).await;
        if connected.is_err() {
            self.nodes.with_entry(name, |entry| entry.attendant = None);
        }
        connected.map(|()| attendant)
    }

    async fn start_without_server(&self, name: &NodeName, operation: &str) -> Result<()> {
        let (node, container) = self.ensure_initial_files_written(name, operation).await?;
        self.nodes.with_entry(name, |entry| entry.is_marked = true);
        self.new_server_owned_archive(operation)?
            .add_no_server_flag()?
            .upload(&container)
            .await?;
        self.wait_for_probe_removal().await;
        node.wait_until_port_is_free().await;
        container.start().await?;
        self.connect_tunnel(name, operation).await
    }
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
