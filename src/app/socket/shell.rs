//! A shell through the control socket. The lab runs it; after the request both sides send its streams as JSON lines.
//! They never become messages, so neither a recording nor a viewer gets them.

use std::io;
use std::sync::Arc;

use replab_cluster::command::ShellCommand;
use replab_control::commands::admit;
use replab_data::NodeName;
use replab_drive::Context;
use replab_lab::Lab;
use replab_runtime::{Shell, ShellOutput, ShellSpec};
use replab_ui::panels::terminal::Program;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::mpsc;

use super::{PendingRequest, Reply, SocketResponse, json_line};

/// Asks for a shell on a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShellRequest {
    pub node: NodeName,
    /// The program and its arguments; if empty, a shell that reads commands.
    #[serde(default)]
    pub argv: Vec<String>,
    /// More variables, such as `TERM`.
    #[serde(default)]
    pub env: Vec<(String, String)>,
    /// The columns and rows of the client's terminal; None for pipes.
    pub terminal: Option<(u16, u16)>,
    /// What to run, if the client is a terminal on the lab's own screen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pane: Option<Program>,
}

/// Opens the shell if the command `shell` could run on that node now. The shell is sent to `opened`, and `request` is
/// answered with its banner or with the error. Returns whether the user can now change the cluster unseen.
pub(crate) fn open_requested_shell(
    lab: &Lab,
    context: &Arc<Context>,
    ShellRequest {
        node,
        argv,
        mut env,
        terminal,
        pane,
    }: ShellRequest,
    opened: mpsc::Sender<Shell>,
    request: PendingRequest,
) -> bool {
    let node = match &lab.groups[..] {
        [only] => only.resolve_name(&node).clone(),
        _ => node,
    };
    let group = lab
        .iter()
        .find(|group| group.node(&node).is_some())
        .unwrap_or_else(|| lab.first_group());
    let command = ShellCommand::Run {
        node: node.clone(),
        script: "sh".to_owned(),
    }
    .into();

    if let Err(why) = admit::admit_by_latest_samples(group.state(), &command) {
        request.answer(Reply::failed(why));
        return false;
    }

    let context = Arc::clone(context);
    let is_psql = pane == Some(Program::Psql);
    let is_limited = lab.shared.lesson.limits_learner_sql;
    let is_recorded = is_psql && context.can_record_psql();
    let banner = if is_psql {
        replab_drive::psql_banner(&context, is_limited)
    } else if argv.is_empty() && terminal.is_some() {
        replab_drive::shell_banner(&context, &node)
    } else {
        Vec::new()
    };
    if pane.is_some() {
        // See `runtime/psqlrc`.
        env.push(("REPLAB_IN_PANE".to_owned(), "1".to_owned()));
    }

    tokio::spawn(async move {
        let spec = ShellSpec { argv, env, terminal };
        let started = if is_psql {
            replab_drive::open_psql(&context, &node, is_limited, spec.clone()).await
        } else {
            replab_drive::open_shell(&context, &node, spec.clone()).await
        };

        match started {
            Ok(mut shell) => {
                if pane.is_some() {
                    replab_drive::watch_locks(&context, node.clone(), &shell);
                }
                if !is_recorded {
                    shell = context.shell_activity.follow(node, shell, &spec);
                }
                let _ = opened.send(shell).await;
                request.answer(Reply {
                    journal: banner,
                    ..Reply::empty_success()
                });
            }
            Err(why) => request.answer(Reply::failed(why.to_string())),
        }
    });
    !is_recorded
}

/// Copies both directions until the shell ends or the client leaves.
pub(super) async fn relay_shell(
    Shell { input, mut output }: Shell,
    from_client: impl AsyncBufRead + Unpin,
    mut to_client: OwnedWriteHalf,
) -> io::Result<()> {
    let feed = async {
        let mut lines = from_client.lines();
        while let Some(line) = lines.next_line().await? {
            // A shell that takes no more input may still have output.
            let _ = input.send(serde_json::from_str(&line)?).await;
        }
        io::Result::Ok(())
    };

    let forward = async {
        while let Some(next) = output.recv().await {
            let is_last = matches!(next, ShellOutput::Exit(_) | ShellOutput::Lost(_));
            to_client
                .write_all(json_line(&SocketResponse::Shell(next)).as_bytes())
                .await?;
            if is_last {
                break;
            }
        }
        io::Result::Ok(())
    };

    tokio::select! {
        ended = feed => ended,
        ended = forward => ended,
    }
}
