//! The WAL archive: the lab's settings for it, its faults, and a standby's `restore_command`.

pub(crate) mod store;

use std::time::Duration;

use futures_util::future::try_join_all;
use replab_data::action::ArchiveAction;
use replab_data::archive::segment::Segment;
use replab_data::archive::{ArchiveMode, CommandKind};
use replab_data::nodes::sample::Sample;
use replab_data::outcome::OpOutput;
use replab_data::{ExactStep, NodeName, lock_ignoring_poison};
use replab_pg::conf::{self, Setting};
use replab_pg::control::Control;
use replab_pg::polling::Polling;
use replab_pg::{archive, sql};

use crate::polling::{RELOAD_TIMEOUT, sample_until};
use crate::{ActionResult, Context, Failure, Operation, Result, shell};

/// An archiver that works needs some milliseconds for a segment.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(10);
const ARCHIVE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A server that doesn't answer is asked to reload this often, and for so long: it may be starting or being thawed.
const LATE_RELOAD_INTERVAL: Duration = Duration::from_millis(250);
const LATE_RELOAD_TIMEOUT: Duration = Duration::from_mins(10);

pub(crate) async fn run_archive_action(op: &Operation, action: &ArchiveAction) -> ActionResult {
    op.lab.use_store();
    match action {
        ArchiveAction::Configure(mode, nodes) => {
            set_lab_mode(&op.lab, *mode)?;
            let writes = nodes
                .iter()
                .map(|(node, is_broken)| write_settings(op, node, *is_broken));
            try_join_all(writes).await?;
            Ok(OpOutput::Plain)
        }
        ArchiveAction::SetBroken(node, is_broken) => set_broken(op, node, *is_broken).await,
        ArchiveAction::Switch(primary) => switch_segment(op, primary).await,
        ArchiveAction::Fetch { standby, on, upstream } => {
            set_restore_command(op, standby, *on, upstream.as_ref()).await
        }
        ArchiveAction::Lose(segment) => lose_segment(op, *segment).await,
        ArchiveAction::PutBack(segment) => {
            run_in_store(op, &archive::put_back_script(&op.lab.runtime.store_path(), *segment)).await?;
            Ok(OpOutput::Plain)
        }
    }
}

/// Changes the settings that nodes get from now on.
pub(super) fn set_lab_mode(lab: &Context, mode: ArchiveMode) -> Result<()> {
    let settings = settings_for(lab, mode, false)?;
    *lock_ignoring_poison(&lab.cluster.settings) = settings;
    Ok(())
}

fn settings_for(lab: &Context, mode: ArchiveMode, is_broken: bool) -> Result<Vec<Setting>> {
    let command = archive::archive_command(&lab.runtime.store_path(), is_broken);
    Ok(archive::with_archiving(lab.settings(), mode.word(), &command)?)
}

/// Writes the lab's settings into a node, running or not. Returns its connection if it has reloaded them.
async fn write_settings(op: &Operation, node: &NodeName, is_broken: bool) -> Result<Option<Control>> {
    let lab = &op.lab;
    let mode = archive::mode_in(&lab.settings());
    let file = [conf::overrides_file(&settings_for(lab, mode, is_broken)?)];
    let is_up = lab.runtime.is_up(node).await?;

    // The user has emptied its data directory, and pg_basebackup needs it empty.
    if !is_up && lab.runtime.read(node, &file[0].path).await?.is_none() {
        return Ok(None);
    }

    op.steps.record_written_files(node, &file);
    lab.runtime.write_files(node, &file).await?;
    let control = lab.control_connection(node)?;
    if is_up && control.execute(sql::RELOAD).await.is_ok() {
        op.steps.record_sql(node, sql::RELOAD);
        return Ok(Some(control));
    }

    // The server doesn't answer now. It reloads as soon as it does.
    let stop = lab.nodes().get(node).map(|handle| handle.sampler_token.clone());
    let polling = Polling::new(LATE_RELOAD_TIMEOUT, LATE_RELOAD_INTERVAL);
    tokio::spawn(async move {
        let is_wanted = || stop.as_ref().is_some_and(|stop| !stop.is_cancelled());
        while is_wanted() && control.execute(sql::RELOAD).await.is_err() && polling.retry().await {}
    });
    Ok(None)
}

/// Breaks or repairs a node's `archive_command`. The reload also wakes an archiver that has given up for a minute.
async fn set_broken(op: &Operation, node: &NodeName, is_broken: bool) -> ActionResult {
    let Some(control) = write_settings(op, node, is_broken).await? else {
        return Ok(OpOutput::Plain);
    };

    let is_applied = |sample: &Sample| {
        sample
            .archiver
            .as_ref()
            .is_none_or(|archiver| (archiver.command == CommandKind::Broken) == is_broken)
    };
    sample_until(&control, RELOAD_TIMEOUT, is_applied).await?;
    op.lab.sample_node(node).await;
    Ok(OpOutput::Plain)
}

/// Completes the current segment, and waits until it is archived. From the samples right before and after the switch,
/// the model learns which writes are in it.
async fn switch_segment(op: &Operation, primary: &NodeName) -> ActionResult {
    let lab = &op.lab;
    let control = op.lab.control_connection(primary)?;
    lab.sample_node(primary).await;
    let before = control.sample().await?.archiver;

    op.steps.record_sql(primary, sql::archive::SWITCH_WAL);
    let segment: Segment = control.query_value(sql::archive::SWITCH_WAL).await?;
    lab.sample_node(primary).await;

    let why_not = match before {
        Some(before) => wait_until_archived(&control, segment, before.failed).await?,
        None => Some("archive_mode is off there".to_owned()),
    };

    lab.sample_node(primary).await;
    store::refresh(lab).await?;
    Ok(OpOutput::Segment(
        segment,
        why_not.map(|why| format!("{primary} has not archived it: {why}")),
    ))
}

/// Returns why the segment isn't archived, if it isn't. `failed_before` is `failed_count` before the switch.
async fn wait_until_archived(control: &Control, segment: Segment, failed_before: u64) -> Result<Option<String>> {
    let polling = Polling::new(ARCHIVE_TIMEOUT, ARCHIVE_POLL_INTERVAL);
    while control.has_row(&sql::archive::is_waiting(segment)).await? {
        if let Some(archiver) = control.sample().await?.archiver
            && archiver.failed > failed_before
            && archiver.failing_file.is_some()
        {
            return Ok(Some("its archive_command is failing".to_owned()));
        }

        if !polling.retry().await {
            return Ok(Some(format!(
                "it is still waiting after {} s",
                ARCHIVE_TIMEOUT.as_secs()
            )));
        }
    }
    Ok(None)
}

/// Sets or resets a standby's `restore_command`. Its slot on `lost_slot_on` is replaced: from 18 on, a lost slot
/// accepts no standby, even one that has caught up.
async fn set_restore_command(
    op: &Operation,
    standby: &NodeName,
    on: bool,
    lost_slot_on: Option<&NodeName>,
) -> ActionResult {
    if let Some(upstream) = lost_slot_on {
        op.run_and_show_sql(upstream, &sql::create_slots(&[standby.as_str()]))
            .await?;
    }

    let control = op.lab.control_connection(standby)?;
    let command = on.then(|| archive::restore_command(&op.lab.runtime.store_path()));
    op.steps
        .record_setting_change(standby, archive::RESTORE_COMMAND, command.as_deref());
    control
        .alter_system(archive::RESTORE_COMMAND, command.as_deref())
        .await?;

    let is_applied = |sample: &Sample| {
        sample
            .setup
            .as_ref()
            .is_some_and(|setup| setup.has_restore_command == on)
    };
    sample_until(&control, RELOAD_TIMEOUT, is_applied).await?;
    op.lab.sample_node(standby).await;
    Ok(OpOutput::Plain)
}

async fn lose_segment(op: &Operation, wanted: Option<Segment>) -> ActionResult {
    let (_, listing) = store::refresh(&op.lab).await?;
    let Some((_, newest)) = listing.ranges().last() else {
        return Err(Failure::Other(
            "the archive has no segment yet; `archive switch` completes one".to_owned(),
        ));
    };
    if let Some(segment) = wanted
        && !listing.contains(segment)
    {
        return Err(Failure::Other(format!(
            "the archive has no segment {segment}; its newest is {newest}"
        )));
    }

    let segment = wanted.unwrap_or(newest);
    run_in_store(op, &archive::lose_script(&op.lab.runtime.store_path(), segment)).await?;
    Ok(OpOutput::Segment(segment, None))
}

/// Runs a line of `sh` on any node that answers, and lists the store again.
async fn run_in_store(op: &Operation, script: &str) -> Result<()> {
    let (node, _) = store::refresh(&op.lab).await?;
    op.steps.push(ExactStep::Program {
        node: node.clone(),
        argv: vec![script.to_owned()],
    });
    shell::run_checked(&op.lab, &node, script, store::SCRIPT_TIMEOUT).await?;
    store::refresh(&op.lab).await.map(drop)
}
