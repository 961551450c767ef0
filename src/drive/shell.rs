//! Shells on nodes: their links to the other nodes, their passwords, their banner, and the command `shell`.

use std::time::Duration;

use tokio::time::timeout;

use crate::drive::{ActionResult, Context, Failure, Operation, Result, boxed, link};
use crate::model::basics::text::escape_each_line;
use crate::model::commands::ShellCommand;
use crate::model::lab::messages::OpOutput;
use crate::model::{ExactStep, NodeName};
use crate::pg::conf;
use crate::pg::sql::{CONTROL_ROLE, DATABASE, REPL_ROLE};
use crate::runtime::{Nodes, Runtime, Shell, ShellInput, ShellOutput, ShellSpec};

const SCRIPT_TIMEOUT: Duration = Duration::from_mins(2);
const OBSERVE_TIMEOUT: Duration = Duration::from_millis(600);
/// Only the end of a script's output is kept, and only its last lines are recorded.
const OUTPUT_BYTES: usize = 4 * 1024;
const RECORDED_LINES: usize = 12;

/// Starts a shell on a node, with the superuser's login and a link to every other node added to `spec`.
pub async fn open_shell(lab: &Context<impl Runtime>, node: &NodeName, mut spec: ShellSpec) -> Result<Shell> {
    spec.env
        .extend([("PGUSER", CONTROL_ROLE), ("PGDATABASE", DATABASE)].map(|(n, v)| (n.to_owned(), v.to_owned())));
    for other in lab.node_names().iter().filter(|other| *other != node) {
        let (to, name) = (
            link::open_link_for_shell(lab, node, other).await?,
            other.as_str().to_ascii_uppercase(),
        );
        spec.env.extend([
            (format!("{name}_HOST"), to.host),
            (format!("{name}_PORT"), to.port.to_string()),
        ]);
    }
    lab.use_store();
    spec.first_files.push(conf::shell_passfile(&lab.passwords));
    Ok(lab.runtime.open_shell(node, &spec).await?)
}

/// The lines that an interactive shell begins with.
pub fn shell_banner(lab: &Context<impl Nodes>, node: &NodeName) -> Vec<String> {
    let is_local = lab.runtime.engine_cli_and_name_prefix().is_none();
    let place = if is_local {
        "on your own machine: rm removes real files"
    } else {
        "in its container"
    };
    let mut lines = vec![
        format!("A shell for {node}, {place}. exit leaves."),
        "psql and pg_ctl act on this node. edit $PGDATA/FILE opens your editor.".to_owned(),
    ];
    let others: Vec<NodeName> = lab.node_names().into_iter().filter(|other| other != node).collect();
    if let Some((first, rest)) = others.split_first() {
        let name = first.as_str().to_ascii_uppercase();
        let more = match rest {
            [] => String::new(),
            [one] => format!(" (likewise {one})"),
            [one, ..] => format!(" (likewise {one} and the others)"),
        };
        let faults = if lab.no_relay_reason().is_some() {
            ""
        } else {
            "; link faults apply"
        };
        lines.push(format!(
            "To reach {first}{more}: -h ${name}_HOST -p ${name}_PORT{faults}."
        ));
    }
    lines.push(format!(
        "Roles {CONTROL_ROLE} (superuser, default) and {REPL_ROLE}: passwords are in ~/.pgpass."
    ));
    lines
}

/// Runs one line of `sh` to its end. Fails unless its exit code is 0.
pub async fn run_script(op: &Operation<impl Runtime>, node: &NodeName, script: &str) -> ActionResult {
    let argv = ["sh", "-c", script].map(str::to_owned).to_vec();
    op.steps.push(ExactStep::Program {
        node: node.clone(),
        argv: argv.clone(),
    });
    let mut shell = open_shell(
        &op.lab,
        node,
        ShellSpec {
            argv,
            ..ShellSpec::default()
        },
    )
    .await?;
    drop(shell.input.send(ShellInput::End).await);
    let mut tail = Vec::new();
    let ended = timeout(SCRIPT_TIMEOUT, read_until_exit(&mut shell, &mut tail)).await;
    drop(shell);
    // The next command must know whether the script has started, stopped or promoted the server.
    let observe = async { (op.lab.runtime.is_up(node).await.ok(), op.lab.sample_node(node).await) };
    timeout(OBSERVE_TIMEOUT, observe).await.ok();
    let printed = last_lines(&op.lab, &tail);
    let why = match ended {
        Ok(Ok(0)) => return Ok(OpOutput::Printed(printed)),
        Ok(Ok(code)) => format!("exit code {code}"),
        Ok(Err(why)) => why,
        Err(_) => format!("not done after {} s", SCRIPT_TIMEOUT.as_secs()),
    };
    Err(Failure(if printed.is_empty() {
        why
    } else {
        format!("{why}: {}", ShellCommand::summarize_output(&printed))
    }))
}

/// Runs a script of the lab's own in a node's shell, with messages in English. Returns the end of its output; fails unless its exit code is 0.
pub(super) async fn run_own_script(
    lab: &Context<impl Runtime>,
    node: &NodeName,
    script: &str,
    args: &[String],
    limit: Duration,
) -> Result<String> {
    let command = ["env", "LC_ALL=C", "sh", "-c", script, "sh"].map(str::to_owned);
    let words = command.into_iter().chain(args.iter().cloned()).collect();
    let spec = ShellSpec {
        argv: words,
        first_files: vec![conf::shell_passfile(&lab.passwords)],
        ..ShellSpec::default()
    };
    let mut shell = boxed(|| lab.runtime.open_shell(node, &spec)).await?;
    drop(shell.input.send(ShellInput::End).await);
    let mut tail = Vec::new();
    match timeout(limit, read_until_exit(&mut shell, &mut tail)).await {
        Ok(Ok(0)) => Ok(String::from_utf8_lossy(&tail).into_owned()),
        Ok(Ok(code)) if tail.is_empty() => Err(Failure(format!("exit code {code}"))),
        Ok(Ok(_)) => Err(Failure(ShellCommand::summarize_output(&last_lines(lab, &tail)))),
        Ok(Err(why)) => Err(Failure(why)),
        Err(_) => Err(Failure(format!("not done after {} s", limit.as_secs()))),
    }
}

pub(super) async fn read_until_exit(shell: &mut Shell, tail: &mut Vec<u8>) -> Result<u8, String> {
    loop {
        match shell.output.recv().await {
            Some(ShellOutput::Stdout(bytes) | ShellOutput::Stderr(bytes)) => {
                tail.extend(bytes);
                tail.drain(..tail.len().saturating_sub(OUTPUT_BYTES));
            }
            Some(ShellOutput::Exit(code)) => return Ok(code),
            Some(ShellOutput::Lost(why)) => return Err(why),
            None => return Err("the shell has ended".to_owned()),
        }
    }
}

/// The last lines of an output, without the lab's passwords: they are recorded.
pub(super) fn last_lines(lab: &Context<impl Nodes>, tail: &[u8]) -> String {
    let text = String::from_utf8_lossy(tail).into_owned();
    let text = lab
        .secrets()
        .iter()
        .fold(text, |text, secret| text.replace(secret.reveal(), "(password)"));
    let lines = escape_each_line(&text);
    let lines: Vec<&str> = lines
        .iter()
        .map(|line| line.trim_end())
        .filter(|line| !line.is_empty())
        .collect();
    lines[lines.len().saturating_sub(RECORDED_LINES)..].join("\n")
}
