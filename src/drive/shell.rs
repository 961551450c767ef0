//! Shells on nodes: their links to the other nodes, their passwords, their banner, and the command `shell`.

pub(crate) mod activity;
pub(crate) mod locks;
pub(crate) mod psql;

use std::time::Duration;

use futures_util::future::try_join_all;
use replab_data::outcome::OpOutput;
use replab_data::text::{escape_each_line, summarize_output};
use replab_data::{ExactStep, NodeName};
use replab_pg::conf;
use replab_pg::sql::{CONTROL_ROLE, DATABASE, REPL_ROLE};
use replab_runtime::{Shell, ShellInput, ShellSpec};
use tokio::time::timeout;

use crate::{ActionResult, Context, Failure, Operation, Result, link};

const SCRIPT_TIMEOUT: Duration = Duration::from_mins(2);
const OBSERVE_TIMEOUT: Duration = Duration::from_millis(600);
/// Only the end of a script's output is kept, and only its last lines are recorded.
const OUTPUT_BYTES: usize = 4 * 1024;
const RECORDED_LINES: usize = 12;

/// Starts a shell on a node, with the superuser's login and a link to every other node added to `spec`.
pub async fn open_shell(lab: &Context, node: &NodeName, mut spec: ShellSpec) -> Result<Shell> {
    spec.env.push(("PGUSER".to_owned(), CONTROL_ROLE.to_owned()));
    spec.env.push(("PGDATABASE".to_owned(), DATABASE.to_owned()));

    let mut others = lab.node_names();
    others.retain(|other| other != node);
    let addresses = try_join_all(others.iter().map(|other| link::open_link_for_shell(lab, node, other))).await?;
    for (other, address) in others.iter().zip(addresses) {
        let name = other.as_str().to_ascii_uppercase();
        spec.env.extend([
            (format!("{name}_HOST"), address.host),
            (format!("{name}_PORT"), address.port.to_string()),
        ]);
    }

    if let Some(patroni) = lab.patroni() {
        spec.env.extend(patroni.shell_variables(lab, node).await?);
    }

    lab.use_store();
    write_passfile_once(lab, node).await?;
    Ok(lab.runtime.open_shell(node, &spec).await?)
}

/// Gives a node the superuser's password before its first shell. From then on the file is the user's.
///
/// A node without shells doesn't get it, because its server would use it for a lesson's connection strings too.
async fn write_passfile_once(lab: &Context, node: &NodeName) -> Result<()> {
    let handle = lab.nodes().get(node).cloned();
    let is_written = handle.map_or_default(|handle| handle.shell_passfile);
    let files = [conf::shell_passfile(&lab.passwords)];
    is_written
        .get_or_try_init(|| lab.runtime.write_files(node, &files))
        .await?;
    Ok(())
}

/// The lines that an interactive shell begins with.
pub fn shell_banner(lab: &Context, node: &NodeName) -> Vec<String> {
    let is_local = lab.runtime.engine_cli_and_name_prefix().is_none();
    let location = if is_local {
        "where replab runs: rm removes real files"
    } else {
        "in its container"
    };

    let mut lines = vec![
        format!("A shell for {node}, {location}. Type exit to leave."),
        "psql and pg_ctl act on this node. edit $PGDATA/FILE opens your editor.".to_owned(),
    ];
    let others: Vec<NodeName> = lab.node_names().into_iter().filter(|other| other != node).collect();
    if let Some((first, rest)) = others.split_first() {
        let name = first.as_str().to_ascii_uppercase();
        let likewise = match rest {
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
            "To reach {first}{likewise}: -h ${name}_HOST -p ${name}_PORT{faults}."
        ));
    }

    lines.push(format!(
        "Roles {CONTROL_ROLE} (superuser, default) and {REPL_ROLE}: passwords are in ~/.pgpass."
    ));
    if lab.patroni().is_some() {
        lines.push("Patroni manages this node: patronictl list, ~/patroni.yml, ~/patroni.log.".to_owned());
    }
    lines
}

/// Runs a user's line of `sh` in a new shell. Returns its exit code; `tail` gets the end of its output, even if this is
/// cancelled.
pub(super) async fn run_line(lab: &Context, node: &NodeName, line: &str, tail: &mut Vec<u8>) -> Result<u8> {
    let spec = ShellSpec {
        argv: argv_of_line(line),
        ..ShellSpec::default()
    };
    let mut shell = open_shell(lab, node, spec).await?;
    // If this fails, the output says why the shell has ended.
    let _ = shell.input.send(ShellInput::End).await;
    shell.read_until_exit(tail, OUTPUT_BYTES).await.map_err(Failure::Other)
}

fn argv_of_line(line: &str) -> Vec<String> {
    ["sh", "-c", line].map(str::to_owned).to_vec()
}

/// The command `shell`: runs one line of `sh` to its end. Fails unless its exit code is 0.
pub(crate) async fn run_script(op: &Operation, node: &NodeName, script: &str) -> ActionResult {
    op.steps.push(ExactStep::Program {
        node: node.clone(),
        argv: argv_of_line(script),
    });

    let mut tail = Vec::new();
    let ended = timeout(SCRIPT_TIMEOUT, run_line(&op.lab, node, script, &mut tail)).await;

    // The next command must know whether the script has started, stopped or promoted the server.
    let observe = async {
        let _ = op.lab.runtime.is_up(node).await;
        if let Ok(control) = op.lab.control_connection(node) {
            control.end_backoff().await;
        }
        op.lab.sample_node(node).await;
    };
    let _ = timeout(OBSERVE_TIMEOUT, observe).await;

    let printed = last_lines(&op.lab, &tail);
    let why = match ended {
        Ok(Ok(0)) => return Ok(OpOutput::Printed(printed)),
        Ok(Ok(code)) => format!("exit code {code}"),
        Ok(Err(why)) => why.to_string(),
        Err(_) => format!("timed out after {} s", SCRIPT_TIMEOUT.as_secs()),
    };
    if printed.is_empty() {
        return Err(Failure::Other(why));
    }
    Err(Failure::Program { why, printed })
}

/// Runs a script of the lab's own on a node, and returns the end of its output. Unless its exit code is 0, it fails
/// with a summary of that output.
pub(super) async fn run_checked(lab: &Context, node: &NodeName, script: &str, limit: Duration) -> Result<String> {
    let done = lab.runtime.run_script(node, script, limit).await?;
    let why = match done.code {
        Some(0) => return Ok(done.output),
        _ if !done.output.is_empty() => summarize_output(&last_lines(lab, done.output.as_bytes())),
        Some(code) => format!("exit code {code}"),
        None => "it was killed".to_owned(),
    };
    Err(Failure::Other(why))
}

/// The last lines of an output, without the lab's passwords: they are recorded.
pub(super) fn last_lines(lab: &Context, tail: &[u8]) -> String {
    let mut text = String::from_utf8_lossy(tail).into_owned();
    for secret in lab.secrets() {
        text = text.replace(secret.reveal(), "(password)");
    }

    let lines = escape_each_line(&text);
    let lines: Vec<&str> = lines
        .iter()
        .map(|line| line.trim_end())
        .filter(|line| !line.is_empty())
        .collect();
    lines[lines.len().saturating_sub(RECORDED_LINES)..].join("\n")
}
