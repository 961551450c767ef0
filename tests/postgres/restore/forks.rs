//! Restores after failovers that have lost writes. A plain restore must have the primary's rows, and the command that the
//! lab names for a target on an abandoned branch must reach it.

use replab_cluster::command::Command;
use replab_data::log::cause_name::CauseName;
use replab_lab::LabModel;

use super::{Harness, ROWS, Rate, WriterPlan, start_archiving, write};

everywhere! { WriterPlan { clients: 2, rate: Rate::PerSecond(200), paused: true, ..WriterPlan::default() };
    one_failover_with_a_backup_on_the_abandoned_branch [as_processes: Short];
    one_failover_with_backups_on_both_branches;
    two_failovers;
    copy_that_shares_the_new_timeline_gets_a_next_step;
}

/// A branch that a failover has abandoned.
struct Branch {
    timeline: u32,
    /// Each kind of target, and how many rows precede it.
    targets: Vec<(String, String)>,
}

/// Cuts the primary off, lets it write and archive, and then replaces it.
async fn lose_writes(harness: &mut Harness, timeline: u32) -> Branch {
    let primary = harness.model().primary.clone().unwrap().to_string();
    let standbys: Vec<&str> = ["p", "s1", "s2"].into_iter().filter(|node| *node != primary).collect();
    harness.psql(&primary, "CREATE TABLE public.doomed ()").await;
    for standby in &standbys {
        harness
            .until_psql(standby, "SELECT to_regclass('public.doomed') IS NOT NULL", "t")
            .await;
    }

    harness
        .command(&format!("cut {primary} | {}", standbys.join(" ")))
        .await;
    write(harness, 20).await;
    harness.command(&format!("restore-point lost{timeline}")).await;
    let rows = harness.psql(&primary, ROWS).await;
    let mut targets = vec![
        format!("to lost{timeline}"),
        format!("to {}", harness.psql(&primary, "SELECT pg_current_wal_lsn()").await),
        format!("to {}", harness.psql(&primary, "SELECT now()").await),
        format!("before {}", harness.psql(&primary, "SELECT txid_current()").await),
    ];
    harness.psql(&primary, "DROP TABLE public.doomed").await;
    // A later timeline's drop would be found instead.
    if timeline == 1 {
        targets.push("before drop".to_owned());
    }
    let mut targets: Vec<_> = targets.into_iter().map(|target| (target, rows.clone())).collect();

    write(harness, 5).await;
    targets.push(("to latest".to_owned(), harness.psql(&primary, ROWS).await));
    for command in [
        "backup",
        "archive switch",
        &format!("kill {primary}"),
        "failover",
        "heal",
    ] {
        harness.command(command).await;
    }
    write(harness, 7).await;
    Branch { timeline, targets }
}

async fn assert_plain_restore_has_the_primarys_rows(harness: &mut Harness) {
    harness.command("archive switch").await;
    let promised = harness.model().restorable().unwrap().backup.unwrap();
    harness.command("restore r").await;

    let primary = harness.model().primary.clone().unwrap().to_string();
    assert_eq!(harness.psql("r", ROWS).await, harness.psql(&primary, ROWS).await);
    let used = harness.model().recovery.restores.last().unwrap().backup.clone();
    assert_eq!(used.unwrap().as_str(), promised);
    harness.command("remove r").await;
}

async fn assert_lab_leads_to(harness: &mut Harness, branch: &Branch) {
    for (target, rows) in &branch.targets {
        let asked = harness.model().shared.now;
        let has_succeeded = harness.try_command(&format!("restore r {target}")).await.is_ok();
        let entries = harness.model().shared.journal.entries();
        let news: String = entries
            .filter(|entry| entry.at > asked)
            .map(|entry| entry.text.as_str())
            .collect();
        let is_advice =
            |text: &&str| text.starts_with("restore ") && text.ends_with(&format!("timeline {}", branch.timeline));
        let advice = news.split('`').find(is_advice);
        let advice = advice.unwrap_or_else(|| panic!("no command for {target}: {news}"));

        // No later WAL of the primary can lead to a restore point on the other branch.
        assert!(
            !target.starts_with("to lost") || !news.contains("`archive switch`"),
            "{news}"
        );

        harness.command(advice).await;
        let copy = advice.split(' ').nth(1).unwrap();
        assert_eq!(harness.psql(copy, ROWS).await, *rows, "{advice}");
        harness.command(&format!("remove {copy}")).await;
        if has_succeeded {
            harness.command("remove r").await;
        }
    }
}

async fn start(harness: &mut Harness) {
    start_archiving(harness, "on").await;
    harness.command("backup").await;
    write(harness, 10).await;
}

async fn one_failover_with_a_backup_on_the_abandoned_branch(mut harness: Harness) {
    start(&mut harness).await;
    let branch = lose_writes(&mut harness, 1).await;
    assert_plain_restore_has_the_primarys_rows(&mut harness).await;
    assert_lab_leads_to(&mut harness, &branch).await;

    // A copy of the abandoned branch is missing the writes after the failover, and `why` names that cause.
    harness.command("restore r to latest timeline 1").await;
    let has_cause = |model: LabModel| {
        let findings = model.findings();
        findings
            .iter()
            .any(|finding| model.diagnose(finding).cause == CauseName::LostInFailover)
    };
    harness.until_true("the cause of the missing writes", has_cause).await;
    harness.close().await;
}

async fn one_failover_with_backups_on_both_branches(mut harness: Harness) {
    start(&mut harness).await;
    let branch = lose_writes(&mut harness, 1).await;
    harness.command("backup").await;
    assert_plain_restore_has_the_primarys_rows(&mut harness).await;
    assert_lab_leads_to(&mut harness, &branch).await;
    harness.close().await;
}

async fn two_failovers(mut harness: Harness) {
    start(&mut harness).await;
    let mut first = lose_writes(&mut harness, 1).await;
    first.targets.retain(|(target, _)| target != "before drop");
    harness.command("rejoin p").await;
    let primary = harness.model().primary.clone().unwrap().to_string();
    harness.psql(&primary, "DROP TABLE public.doomed").await;

    let second = lose_writes(&mut harness, 2).await;
    assert_plain_restore_has_the_primarys_rows(&mut harness).await;
    assert_lab_leads_to(&mut harness, &first).await;
    assert_lab_leads_to(&mut harness, &second).await;
    harness.close().await;
}

async fn copy_that_shares_the_new_timeline_gets_a_next_step(mut harness: Harness) {
    start(&mut harness).await;
    for command in [
        "restore-point x",
        "archive switch",
        "restore t to x archive on",
        "promote t",
        "kill p",
        "promote s1",
    ] {
        harness.command(command).await;
    }

    let stop: Command = "stop t".parse().unwrap();
    let is_advised = |model: LabModel| model.advice().contains(&stop);
    harness.until_true("the advice to stop the copy", is_advised).await;
    harness.close().await;
}
