//! Takes base backups, and restores them into new nodes. The programs run in a node's shell, which sees the lab's
//! store.

use std::time::Duration;

use replab_data::action::ArchiveAction;
use replab_data::names::WRITES_TABLE;
use replab_data::nodes::sample::{NodeObservation, Role};
use replab_data::outcome::OpOutput;
use replab_data::restore::target::Target;
use replab_data::restore::{
    BackupContents, BackupName, CommitRecord, CopyReading, DiskSpace, RestoreAction, RestoreOutput, RestorePlan,
};
use replab_data::text::format_bytes;
use replab_data::{ExactStep, Lsn, NodeName};
use replab_pg::control::Control;
use replab_pg::sql::restore as sql;
use replab_pg::{conf, restore};
use replab_runtime::DataOrigin;
use tokio::time::{Instant, sleep, timeout};

use crate::handover::promotion;
use crate::{ActionResult, Context, Failure, Operation, Result, archive, boxed, link, member, node, shell};

/// The time for a copy, and for recovery.
const TIMEOUT: Duration = Duration::from_mins(5);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest time between two queries to a recovering server. It grows, because each refused connection costs the
/// server a process.
const POLL_INTERVAL: Duration = Duration::from_millis(15);

pub(crate) async fn execute(op: &Operation, action: &RestoreAction) -> ActionResult {
    let started = Instant::now();
    let output = match action {
        RestoreAction::Backup { name, source, space } => {
            boxed(|| take_backup(op, name, source, space, started)).await?
        }
        RestoreAction::CreatePoint { node, name } => {
            let statement = sql::create_restore_point(name.as_str());
            op.steps.record_sql(node, &statement);
            RestoreOutput::PointCreated(op.lab.control_connection(node)?.query_value(&statement).await?)
        }
        RestoreAction::Restore(plan) => {
            let restored = boxed(|| restore_node(op, plan, started)).await;
            if restored.is_err() {
                boxed(|| member::clean_up_failed_add(&op.lab, &plan.request.node, None)).await;
            }
            restored?
        }
        RestoreAction::Count(node) => {
            op.steps
                .record_note(format!("{node}: the rows of replab.writes, compared with the ledger"));
            let control = open_dedicated_connection(&op.lab, node).await?;
            RestoreOutput::Counted(read_copy(&op.lab, node, &control, started).await?)
        }
        RestoreAction::Promote {
            node,
            resets_lock_timeout,
            archives,
        } => {
            boxed(|| promotion::promote_manually(op, node)).await?;
            let control = open_dedicated_connection(&op.lab, node).await?;
            if *resets_lock_timeout {
                op.steps.record_setting_change(node, restore::LOCK_TIMEOUT, None);
                control.alter_system(restore::LOCK_TIMEOUT, None).await?;
            }

            let reading = read_copy(&op.lab, node, &control, started).await?;
            if *archives {
                archive_first_segment(op, node).await?;
            }

            RestoreOutput::Counted(reading)
        }
    };
    Ok(OpOutput::Restore(Box::new(output)))
}

async fn take_backup(
    op: &Operation,
    name: &BackupName,
    source: &NodeName,
    space: &DiskSpace,
    started: Instant,
) -> Result<RestoreOutput> {
    let control = open_dedicated_connection(&op.lab, source).await?;
    let clock_us = clock_at(&control, started).await?;
    let bytes: u64 = control.query_value(sql::CLUSTER_BYTES).await?;
    if bytes > space.bytes {
        let needed = format_bytes(bytes);
        return Err(Failure::Other(format!(
            "the backup needs {needed}, but {}",
            space.limited_by
        )));
    }

    record_command(op, source, &restore::backup_command(&format!("$BACKUPS/{name}")));
    let printed = shell::run_checked(&op.lab, source, &restore::backup_script(name), TIMEOUT).await?;
    let contents = restore::parse_backup_output(&printed);
    let contents =
        contents.ok_or_else(|| Failure::Other("pg_basebackup did not report its WAL positions".to_owned()))?;

    // The backup is complete, even if its server has just stopped.
    let xmin = control.query_value(sql::XMIN).await.unwrap_or(0);

    // The next backup must know the store's size. If this fails, the periodic listing catches up.
    let _ = archive::store::refresh(&op.lab).await;
    Ok(RestoreOutput::BackedUp {
        contents: BackupContents { xmin, ..contents },
        clock_us,
    })
}

async fn restore_node(op: &Operation, plan: &RestorePlan, started: Instant) -> Result<RestoreOutput> {
    let lab = &op.lab;
    let name = &plan.request.node;
    lab.show_node_activity(name, "copying").await;
    let files = [conf::passfile(&lab.passwords.replication)];
    lab.runtime.create(name, DataOrigin::Empty, &files).await?;

    let chosen_drop = if plan.request.target == Target::BeforeDrop {
        Some(boxed(|| find_last_drop(op, name)).await?)
    } else {
        None
    };
    let (backup, target) = resolve_target(plan, chosen_drop.as_ref())?;
    let lines = restore::recovery_settings(plan, &target, &lab.runtime.store_path());
    let settings = format!(
        "{}\n{} = off\n{}",
        restore::RECOVERY_DEFAULTS,
        restore::FSYNC,
        lines.join("\n")
    );
    record_command(op, name, &restore::copy_command(&backup));

    for (path, lines) in [(conf::AUTO_CONF, lines), ("recovery.signal", Vec::new())] {
        op.steps.push(ExactStep::File {
            node: name.clone(),
            path: path.to_owned(),
            lines,
        });
    }

    shell::run_checked(lab, name, &restore::restore_script(&backup, &settings), TIMEOUT).await?;

    lab.show_node_activity(name, "recovering").await;
    record_command(op, name, "pg_ctl start");
    let control = boxed(|| member::launch_without_waiting(lab, name, None, lab.control_passwords())).await?;
    let removed = lab
        .nodes()
        .get(name)
        .map_or_default(|handle| handle.sampler_token.clone());

    tokio::select! {
        () = removed.cancelled() => return Err(Failure::Other(format!("{name} was removed in the meantime"))),
        stopped = timeout(TIMEOUT, wait_until_recovery_stops(&control)) => {
            stopped.map_err(|_| Failure::Other(format!("recovery timed out after {} s", TIMEOUT.as_secs())))??;
        }
        _ = boxed(|| node::wait_for_exit(lab, name)) => return Err(Failure::Other("the server ended during recovery".to_owned())),
    }

    op.steps
        .record_note("(to save time, the lab turns fsync off up to this point; don't do that on a real server)");
    let control = control.with_long_timeout();
    control.alter_system(restore::FSYNC, None).await?;

    let reading = CopyReading {
        chosen_drop,
        ..read_copy(lab, name, &control, started).await?
    };
    if plan.request.archives && target == Target::Latest {
        archive_first_segment(op, name).await?;
    }

    member::spawn_sampler(lab, name);
    boxed(|| link::point_relays_at_node(lab, name)).await?;
    boxed(|| link::clients::update_client_relays(op)).await?;
    Ok(RestoreOutput::Restored { backup, reading })
}

/// The last archived commit that removed a table's files.
async fn find_last_drop(op: &Operation, name: &NodeName) -> Result<CommitRecord> {
    record_command(op, name, restore::FIND_DROP_COMMAND);
    let printed = shell::run_checked(&op.lab, name, restore::FIND_DROP_SCRIPT, TIMEOUT).await?;
    let no_drop = "no archived transaction has dropped a table. If a table was just dropped, \
         `archive switch` archives its segment";
    let commit = restore::parse_commit_record(&printed).ok_or_else(|| Failure::Other(no_drop.to_owned()))?;

    let CommitRecord { xid, lsn, .. } = &commit;
    op.steps
        .record_note(format!("(the last one is transaction {xid}, at {lsn})"));
    Ok(commit)
}

/// The backup to use, and the target that PostgreSQL gets.
fn resolve_target(plan: &RestorePlan, chosen_drop: Option<&CommitRecord>) -> Result<(BackupName, Target)> {
    let (target, position) = match chosen_drop {
        Some(commit) => (Target::BeforeXid(commit.xid), commit.lsn),
        None => (plan.request.target.clone(), Lsn(u64::MAX)),
    };

    let (backup, _) = plan.backups.iter().rfind(|(_, end)| *end <= position).ok_or_else(|| {
        Failure::Other(format!(
            "the backup is newer than the last archived drop, at {position}, and recovery only goes forward. If a table \
             was dropped since, `archive switch` archives that segment"
        ))
    })?;
    Ok((backup.clone(), target))
}

/// Archives a segment of a promoted copy's new timeline. Until the archive has one, other restores fall back to the
/// segments of the parent timeline, and so would not follow the copy.
async fn archive_first_segment(op: &Operation, node: &NodeName) -> Result<()> {
    let switch = ArchiveAction::Switch(node.clone());
    boxed(|| archive::run_archive_action(op, &switch)).await.map(drop)
}

/// Waits until recovery has paused at its target or ended. It doesn't notice if the server exits meanwhile.
async fn wait_until_recovery_stops(control: &Control) -> Result<()> {
    let started = Instant::now();
    loop {
        match control.has_row(sql::HAS_STOPPED).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            // A promotion in the middle of the statement: the next one sees it.
            Err(error) if error.sqlstate() == Some("55000") => {}
            Err(error) if error.is_permanent() => return Err(error.into()),
            Err(_) => control.reset_connection().await,
        }
        sleep(POLL_INTERVAL.max(started.elapsed() / 20)).await;
    }
}

/// Reads a restored copy, without waiting for a lock of replay. The model gets a sample first.
async fn read_copy(lab: &Context, name: &NodeName, control: &Control, started: Instant) -> Result<CopyReading> {
    let locked = control.query_column(sql::LOCKED_TABLES).await?;
    let rows = async {
        if locked.iter().any(|table| table == WRITES_TABLE) {
            return Err("their table is locked".to_owned());
        }
        let read = control.read_visible_writes().await.map_err(|why| why.to_string());
        read.map(|read| read.rows().cloned().unwrap_or_default())
    };
    let (sample, rows) = tokio::join!(control.sample(), rows);
    let sample = sample?;
    lab.report_observation(name, NodeObservation::Sample(Box::new(sample.clone())))
        .await;

    let end = match sample.role {
        Role::Primary => control.ancestor_fork_points(sample.timeline).await?.pop(),
        Role::Standby => Some((
            control.query_value(sql::REPLAYED_TIMELINE).await?,
            sample.replayed.unwrap_or(sample.wal),
        )),
    };

    let reached = control.query_column(sql::REACHED).await?;
    let reached_us = reached.first().and_then(|us| us.parse().ok());

    Ok(CopyReading {
        clock_us: clock_at(control, started).await?,
        reached_us,
        end,
        locked,
        unreadable_databases: control.unreadable_databases().await?,
        chosen_drop: None,
        rows,
    })
}

/// Opens a connection that isn't shared with the sampler. A copy keeps a small machine busy, and a sample that times
/// out closes the sampler's connection.
async fn open_dedicated_connection(lab: &Context, node: &NodeName) -> Result<Control> {
    let control = Control::new(lab.control_connection(node)?.address(), lab.control_passwords()).with_long_timeout();
    control.wait_until_ready(CONNECT_TIMEOUT).await?;
    Ok(control)
}

/// The server's clock at an earlier moment, in microseconds since 1970. The time that the query takes makes it late,
/// never early.
async fn clock_at(control: &Control, moment: Instant) -> Result<i64> {
    let elapsed = moment.elapsed().as_micros() as u64;
    let clock_us: i64 = control.query_value(sql::CLOCK).await?;
    Ok(clock_us.saturating_sub_unsigned(elapsed))
}

fn record_command(op: &Operation, node: &NodeName, command: &str) {
    op.steps.push(ExactStep::Program {
        node: node.clone(),
        argv: vec![command.to_owned()],
    });
}
