//! Saves the user's rows in a file on their machine, before an action discards them.
//!
//! A server that is down, or that may hide rows while it runs, is dumped from a copy of its files, so nothing changes
//! its data before the rows are safe.

use std::io::Write as _;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::outcome::Milestone;
use replab_data::work::dumps::{DumpFile, DumpRequest, ServerDump};
use replab_pg::programs;
use replab_runtime::dumps::DumpWriter;
use replab_runtime::{ShellOutput, ShellSpec};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::member::rejoin;
use crate::{Context, Failure, Operation, Result, shell, wal_count};

/// A dump fails if it prints nothing for this long. That includes copying the files, and recovery.
const SILENCE_TIMEOUT: Duration = Duration::from_mins(5);

/// Dumps all databases of a server, unless its WAL shows that there is nothing to save.
pub(crate) async fn save_server(op: &Operation, dump: &ServerDump) -> Result<()> {
    let lab = &op.lab;
    let node = &dump.request.node;
    if !dump.is_live {
        rejoin::stop_node(op, node).await?;
    }
    if let Some(wal) = &dump.only_if_in {
        let reading = wal_count::count_transactions(lab, wal).await;
        let mut counts = reading.ranges.iter().map(|(_, result)| result.as_ref());
        if counts.all(|result| result.is_ok_and(|wal| !wal.count.may_have_users_rows())) {
            return Ok(());
        }
    }
    if !rejoin::has_complete_data(lab, node).await? {
        return Ok(());
    }

    lab.show_node_activity(node, "saving its rows").await;
    op.steps.record_note(format!("{node}: pg_dumpall saves its rows"));
    let result = dump_server(lab, dump).await;
    lab.show_node_activity(node, "").await;
    report(op, &dump.request, result).await?;

    // After so many files have come and gone, fuse-overlayfs may take a file for a directory until it is mounted again.
    // The server is down, so this only ends the container that the dump has kept running.
    if !dump.is_live && lab.patroni().is_none() {
        lab.runtime.kill(node).await?;
    }
    Ok(())
}

/// Appends statements that restore some rows to the operation's dump.
pub(crate) async fn save_statements(op: &Operation, request: &DumpRequest, text: String) -> Result<()> {
    let result = async {
        let writer = open(&op.lab, request).await?;
        finish(write(writer, text.into_bytes()).await?).await
    };
    report(op, request, result.await).await
}

/// Reports the result to the model, and fails if the action must not continue.
async fn report(op: &Operation, request: &DumpRequest, result: Result<DumpFile>) -> Result<()> {
    let node = &request.node;
    let result = result.map_err(|why| why.to_string());
    op.report_progress(Milestone::Dumped(node.clone(), result.clone()))
        .await;
    match result {
        Err(why) if !request.may_fail => Err(Failure::Other(format!(
            "{node}'s rows could not be saved, so they are still there: {why}. Remove the cause and try again, or run \
             `discard {node}` first to go ahead without them"
        ))),
        Ok(_) | Err(_) => Ok(()),
    }
}

async fn dump_server(lab: &Context, dump: &ServerDump) -> Result<DumpFile> {
    let node = &dump.request.node;
    let script = if dump.is_live {
        programs::DUMP_SERVER.to_owned()
    } else {
        programs::dump_copy_script(lab.version_at_least(18))
    };
    let writer = open(lab, &dump.request).await?;
    finish(copy_output(lab, node, script, writer).await?).await
}

/// Runs a script on a node, and writes its standard output to the file.
async fn copy_output(lab: &Context, node: &NodeName, script: String, mut writer: DumpWriter) -> Result<DumpWriter> {
    let spec = ShellSpec {
        argv: vec!["sh".to_owned(), "-c".to_owned(), script],
        ..ShellSpec::default()
    };
    let mut shell = shell::open_shell(lab, node, spec).await?;
    let mut errors = Vec::new();
    let mut has_succeeded = false;
    loop {
        let output = timeout(SILENCE_TIMEOUT, shell.output.recv()).await;
        match output.map_err(|_| Failure::Other("pg_dumpall has timed out".to_owned()))? {
            Some(ShellOutput::Stdout(bytes)) => writer = write(writer, bytes).await?,
            Some(ShellOutput::Stderr(bytes)) => errors.extend(bytes),
            Some(ShellOutput::Exit(0)) => has_succeeded = true,
            // Only now has the shell let go of its node.
            None if has_succeeded => return Ok(writer),
            Some(ShellOutput::Lost(why)) => return Err(Failure::Other(why)),
            Some(ShellOutput::Exit(_)) | None => return Err(Failure::Other(first_error(lab, &errors))),
        }
    }
}

fn first_error(lab: &Context, errors: &[u8]) -> String {
    let text = String::from_utf8_lossy(errors);
    let line = text.lines().next().unwrap_or("pg_dumpall has failed");
    replab_data::escape_control_chars(&lab.without_secrets(line))
}

async fn open(lab: &Context, request: &DumpRequest) -> Result<DumpWriter> {
    let file = request.file.clone();
    let file = file.ok_or_else(|| Failure::Other("this lab has no directory for dumps".to_owned()))?;
    let lab = lab.id.clone();
    in_background(move || DumpWriter::open(file, &lab)).await
}

async fn write(mut writer: DumpWriter, bytes: Vec<u8>) -> Result<DumpWriter> {
    in_background(move || writer.write_all(&bytes).map(|()| writer)).await
}

async fn finish(writer: DumpWriter) -> Result<DumpFile> {
    in_background(move || writer.finish()).await
}

async fn in_background<T: Send + 'static>(work: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> Result<T> {
    Ok(spawn_blocking(work).await.map_err(std::io::Error::other)??)
}
