//! Mistakes with a promotion, a rewind or a restore. Following the advice, in the lab or in a shell, repairs the cluster
//! and keeps the writes that only one side had.

use std::time::Duration;

use replab_cluster::command::Command;
use replab_cluster::symptom::Symptom;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_control::diagnosis::situation::Situation;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::steps::{play, run, type_in};
use super::{findings, problems, until_cause};
use crate::support::harness::{Harness, name};

const NODES: [&str; 3] = ["p", "s1", "s2"];
const COUNT: &str = "SELECT count(*) FROM replab.writes";
/// Advice is followed once it has stayed the same for this many milliseconds, as a person would need time to read it.
const READING_MS: u64 = 3_000;
const MAX_STEPS: usize = 12;

const TAKE_BACKUP: &str = "shell p pg_basebackup -D ~/copy -c fast";
const TAKE_COLD_COPY: &str = "shell p pg_ctl stop && cp -R $PGDATA ~/copy && pg_ctl start";
const PUT_BACK: &str = "shell p pg_ctl stop && rm -r $PGDATA/* && cp -R ~/copy/. $PGDATA";
const REWIND: &str = "shell p pg_rewind -D $PGDATA --source-server \"host=$S1_HOST port=$S1_PORT\"";
const PROMOTE: &str = "shell s1 pg_ctl promote && psql -c CHECKPOINT";

#[derive(Clone, Copy)]
enum Means {
    Lab,
    Shell,
}

/// Declares two tests for each mistake, one for each means. `write N` writes rows that must survive on every node.
/// `lose N on NODE` inserts rows that the repair discards, so they must end up in a dump. `advises TEXT`
/// waits until the lab has read a stopped server's directory, and so advises a command with that text.
macro_rules! cases {
    ($($in_lab:ident, $in_shell:ident $([$($tiers:tt)*])?: $steps:expr;)*) => {
        $(async fn $in_lab(harness: Harness) {
            check(harness, $steps, Means::Lab).await;
        }
        async fn $in_shell(harness: Harness) {
            check(harness, $steps, Means::Shell).await;
        })*
        everywhere! { WriterPlan { paused: true, ..WriterPlan::default() }; $($in_lab; $in_shell $([$($tiers)*])?;)* }
    };
}

cases! {
    restored_primary, restored_primary_by_hand [as_processes: Short, in_docker_18: Extended]:
        &[TAKE_BACKUP, "lose 30 on s1", PUT_BACK, "start p"];
    cold_copy_over_the_primary, cold_copy_over_the_primary_by_hand:
        &[TAKE_COLD_COPY, "lose 30 on s1", PUT_BACK, "start p"];
    accidental_promotion, accidental_promotion_by_hand: &["target p", PROMOTE, "write 30", "target primary"];
    hasty_failover, hasty_failover_by_hand: &["cut p | s1 s2", "lose 30 on p", "kill p", "failover", "heal"];
    wrong_standby_promoted, wrong_standby_promoted_by_hand: &["stop s1", "lose 30 on s2", "kill p", "start s1", "promote s1"];
    rewound_and_stopped, rewound_and_stopped_by_hand [in_docker_18: Extended]:
        &["kill p", PROMOTE, "write 30", &format!("{REWIND} -R"), "advises rejoin p rebuild"];
    rewound_without_signal, rewound_without_signal_by_hand: &["kill p", PROMOTE, "write 30", REWIND, "advises rejoin p rebuild"];
    rewound_and_started_as_a_primary, rewound_and_started_as_a_primary_by_hand:
        &["kill p", PROMOTE, "write 30", REWIND, "shell p echo cluster_name = p >> $PGDATA/postgresql.auto.conf && pg_ctl start"];
    rewind_would_be_refused, rewind_would_be_refused_by_hand: &[
        "shell p pg_ctl stop && pg_checksums -d && echo 'wal_log_hints = off' >> $PGDATA/postgresql.auto.conf && pg_ctl start",
        "write 5", PROMOTE, "stop p", "write 30",
    ];
    signal_without_a_rewind, signal_without_a_rewind_by_hand:
        &["cut p | s1 s2", "sql p CHECKPOINT", "kill p", "failover", "heal", "write 30", "shell p touch $PGDATA/standby.signal",
            "advises rm $PGDATA/standby.signal"];
    copy_of_an_orphaned_standby, copy_of_an_orphaned_standby_by_hand: &[
        "kill p", PROMOTE, "write 30",
        "shell p rm -r $PGDATA/* && pg_basebackup -h $S2_HOST -p $S2_PORT -D $PGDATA -R -c fast && echo cluster_name = p >> $PGDATA/postgresql.auto.conf && pg_ctl start",
    ];
    emptied_standby, emptied_standby_by_hand: &["write 30", "shell s1 pg_ctl stop && rm -r $PGDATA/*", "advises rejoin s1"];
    standby_without_its_signal, standby_without_its_signal_by_hand:
        &["write 30", "shell s1 pg_ctl stop && rm $PGDATA/standby.signal", "advises rejoin s1"];
}

everywhere! { WriterPlan::default();
    restored_primary_gets_the_finding_and_both_repairs;
    overwritten_standby_is_dumped_and_not_promoted [in_docker_18: Extended];
    advice_does_not_turn_back_after_its_own_failover;
    standby_is_not_rewound_to_the_wrong_fork;
    accidental_promotion_offers_to_rebuild_either_side;
    stopped_primary_with_older_data_is_not_started;
    standby_that_is_stuck_after_deleted_wal_gets_a_next_step;
    switchover_does_not_stop_a_primary_that_would_not_start_again;
}

async fn check(mut harness: Harness, mistake: &[&str], means: Means) {
    let mut written = 0;
    let mut dump = None;
    for step in mistake {
        if let Some((count, node)) = step.strip_prefix("lose ").and_then(|rest| rest.split_once(" on ")) {
            let create = format!("CREATE TABLE public.mine AS SELECT 'only here' FROM generate_series(1, {count})");
            harness.psql("p", &create).await;
            let has_table = "SELECT to_regclass('public.mine') IS NOT NULL";
            harness.until_psql(node, has_table, "t").await;
            dump = Some((node.to_owned(), count.to_owned()));
            continue;
        }
        if let Some(text) = step.strip_prefix("advises ") {
            until_advised(&mut harness, text).await;
            continue;
        }

        harness.command(step).await;
        if let Some(count) = step.strip_prefix("write ") {
            written += count.parse::<u64>().unwrap();
            until_written(&mut harness, written).await;
        }
    }

    follow_advice(&mut harness, means).await;
    match (dump, means) {
        (None, _) => assert_eq!(harness.named_dumps(), ""),
        (Some((_, count)), Means::Lab) => {
            let dumps = harness.named_dumps();
            assert!(dumps.lines().filter(|line| *line == "only here").count() >= count.parse().unwrap());
        }
        (Some((node, count)), Means::Shell) => {
            let check = format!("shell {node} test $(cat ~/dump-* | grep -c '^only here') -ge {count}");
            harness.command(&check).await;
        }
    }
    for node in NODES {
        harness.until_psql(node, COUNT, &written.to_string()).await;
        assert_eq!(harness.psql(node, "SHOW cluster_name").await, node);
    }
    harness.close().await;
}

async fn until_advised(harness: &mut Harness, text: &str) {
    let is_advised = |lab: &Lab| {
        let mut all = NODES.into_iter().flat_map(|node| problems(lab, node));
        all.find(|problem| problem.describe().contains(text))
    };
    harness.until_lab(text, is_advised).await;
}

/// Waits until the writes are acknowledged, and are on every standby that can get them.
async fn until_written(harness: &mut Harness, written: u64) {
    harness
        .until_true("the writes", |model| model.ledger.counts().acked == written)
        .await;
    let target = harness.model().write_target_name().unwrap().clone();
    for node in NODES {
        let model = harness.model();
        let standby = model.node(&name(node)).unwrap();
        let is_streaming = standby.is_standby() && standby.is_responding() && standby.follows(&target);
        if is_streaming && !model.is_link_cut(&target, &standby.name) {
            harness.until_psql(node, COUNT, &written.to_string()).await;
        }
    }
}

/// The first problem that has advice; None if there is none.
fn first_advice(lab: &Lab, means: Means) -> Option<Diagnosis> {
    let mut all = NODES.into_iter().flat_map(|node| problems(lab, node));
    let mut advice = all.find(|problem| match means {
        Means::Lab => problem.lab_command.is_some(),
        Means::Shell => !problem.fix.is_empty(),
    })?;
    advice.evidence.clear();
    Some(advice)
}

async fn follow_advice(harness: &mut Harness, means: Means) {
    for _ in 0..MAX_STEPS {
        let Some(advice) = lasting_advice(harness, means).await else {
            return;
        };
        println!("{}", advice.describe());
        match means {
            Means::Lab => drop(harness.command(&advice.lab_command.unwrap().to_string()).await),
            Means::Shell => type_in(harness, &advice.fix).await,
        }
    }
    panic!("the advice doesn't end\n{}", harness.journal());
}

/// None once the cluster is healthy.
async fn lasting_advice(harness: &mut Harness, means: Means) -> Option<Diagnosis> {
    let last = std::cell::RefCell::new((None, harness.model().shared.now));
    let has_lasted = |lab: &Lab| {
        let now = lab.shared.now;
        let advice = first_advice(lab, means);
        let mut last = last.borrow_mut();
        if last.0 != advice || (advice.is_none() && !lab.status().healthy) {
            *last = (advice.clone(), now);
        }
        (now.ms_since(last.1) >= READING_MS).then_some(advice)
    };
    harness
        .until_within(Duration::from_mins(2), "advice, or a healthy cluster", has_lasted)
        .await
}

fn commands_of(diagnosis: &Diagnosis) -> [String; 2] {
    let other = diagnosis
        .other_repair
        .as_ref()
        .and_then(|other| other.lab_command.as_ref());
    [diagnosis.lab_command.as_ref(), other].map(|command| command.map_or_default(ToString::to_string))
}

async fn until_more_writes(harness: &mut Harness, node: &str, more: u32) {
    let rows = harness.psql(node, COUNT).await;
    let has_more = format!("SELECT count(*) > {rows} + {more} FROM replab.writes");
    harness.until_psql(node, &has_more, "t").await;
}

async fn restored_primary_gets_the_finding_and_both_repairs(mut harness: Harness) {
    harness.command(TAKE_BACKUP).await;
    until_more_writes(&mut harness, "s1", 20).await;
    // The cut keeps p's new WAL from overwriting that of the standbys.
    play(&mut harness, run(&[PUT_BACK, "cut p | s1 s2", "start p"])).await;
    let offers_both = |lab: &Lab| {
        let found = problems(lab, "p").pop()?;
        (commands_of(&found)[1] == "failover").then_some(found)
    };
    let diagnosis = harness.until_lab("both repairs", offers_both).await;
    assert_eq!(diagnosis.state, Symptom::WentBack.word());
    harness
        .until_true("the state", |model| matches!(model.situation(), Situation::WentBack(_)))
        .await;
    // The restore may have been intended, so nothing leads with undoing it.
    assert!(!harness.model().advice().iter().any(Command::is_failover));

    follow_advice(&mut harness, Means::Lab).await;
    assert_eq!(harness.model().primary, Some(name("p")));
    harness.close().await;
}

/// p is restored from a copy that lacks the table `mine`, and gets more writes than it has lost. Its new WAL only reaches
/// the standbys if the link isn't cut.
async fn restore_and_overtake(harness: &mut Harness, is_cut: bool) {
    play(
        harness,
        run(&[TAKE_COLD_COPY, "sql p CREATE TABLE public.mine AS SELECT 1"]),
    )
    .await;
    for standby in ["s1", "s2"] {
        let has_table = "SELECT to_regclass('public.mine') IS NOT NULL";
        harness.until_psql(standby, has_table, "t").await;
    }
    harness.command(PUT_BACK).await;
    if is_cut {
        harness.command("cut p | s1 s2").await;
    }
    play(harness, run(&["start p", "write 2000"])).await;
    until_more_writes(harness, "p", 100).await;
}

async fn overwritten_standby_is_dumped_and_not_promoted(mut harness: Harness) {
    restore_and_overtake(&mut harness, false).await;
    let has_one_repair = |lab: &Lab| problems(lab, "p").pop().filter(|found| found.other_repair.is_none());
    let diagnosis = harness.until_lab("one repair", has_one_repair).await;
    assert_eq!(diagnosis.state, Symptom::WentBack.word());
    // A fix of s1's own would save a copy of its files, which doesn't start.
    let of_standby = problems(&harness.session.lab, "s1");
    let saves_rows =
        |found: &Diagnosis| found.fix.is_empty() || found.fix.iter().any(|line| line.script.contains("pg_dumpall"));
    assert!(of_standby.iter().all(saves_rows), "{of_standby:?}");

    follow_advice(&mut harness, Means::Shell).await;
    assert_eq!(harness.model().primary, Some(name("p")));
    harness.command("shell s1 grep -q 'TABLE public.mine' ~/dump-*").await;
    harness.close().await;
}

async fn advice_does_not_turn_back_after_its_own_failover(mut harness: Harness) {
    restore_and_overtake(&mut harness, true).await;
    play(&mut harness, run(&["failover", "heal"])).await;
    follow_advice(&mut harness, Means::Lab).await;
    for node in NODES {
        harness.until_psql(node, "TABLE public.mine", "1").await;
    }
    harness.close().await;
}

async fn standby_is_not_rewound_to_the_wrong_fork(mut harness: Harness) {
    restore_and_overtake(&mut harness, true).await;
    play(
        &mut harness,
        run(&["stop s2", "failover", "heal", "stop s1", "start p", "rejoin s1"]),
    )
    .await;
    let has_table = "SELECT to_regclass('public.mine') IS NOT NULL";
    assert_eq!(harness.psql("s1", has_table).await, "f");
    harness
        .command("shell s1 grep -q 'METHOD: streamed' $PGDATA/backup_label.old")
        .await;
    harness.close().await;
}

async fn accidental_promotion_offers_to_rebuild_either_side(mut harness: Harness) {
    harness.command(PROMOTE).await;
    until_cause(&mut harness, "p", "own-history").await;
    until_more_writes(&mut harness, "s1", 60).await;
    let diagnosis = until_cause(&mut harness, "p", "own-history").await;
    assert_eq!(commands_of(&diagnosis), ["fence p", "fence s1"]);

    type_in(&mut harness, &diagnosis.other_repair.unwrap().fix).await;
    follow_advice(&mut harness, Means::Shell).await;
    assert_eq!(harness.model().primary, Some(name("p")));
    harness.close().await;
}

async fn stopped_primary_with_older_data_is_not_started(mut harness: Harness) {
    play(&mut harness, run(&[TAKE_BACKUP, PUT_BACK])).await;
    until_advised(&mut harness, "`failover`").await;
    let advice = lasting_advice(&mut harness, Means::Lab).await.unwrap();
    assert_eq!(commands_of(&advice), ["failover", ""]);
    assert_eq!((advice.fix, advice.lab_alternative), (Vec::new(), None));
    harness.close().await;
}

async fn standby_that_is_stuck_after_deleted_wal_gets_a_next_step(mut harness: Harness) {
    let delete = "shell p rm $PGDATA/pg_wal/0*; pg_ctl restart; true";
    // Without its WAL, p can't be started for a dump, and the lab never advises giving up rows.
    play(&mut harness, run(&[delete, "failover", "discard p"])).await;
    follow_advice(&mut harness, Means::Lab).await;
    harness.close().await;
}

async fn switchover_does_not_stop_a_primary_that_would_not_start_again(mut harness: Harness) {
    harness
        .command("shell p echo 'host all app all scram-sha256' >> $PGDATA/pg_hba.conf")
        .await;
    until_cause(&mut harness, "p", "config-error").await;
    let started = harness.psql("p", "SELECT pg_postmaster_start_time()").await;
    harness.try_command("switchover s1").await.unwrap_err();
    assert_eq!(harness.psql("p", "SELECT pg_postmaster_start_time()").await, started);
    assert_eq!(findings(&harness.session.lab, "p").len(), 1);

    harness
        .command("shell p sed -i /scram-sha256/d $PGDATA/pg_hba.conf")
        .await;
    harness.command("switchover s1").await;
    harness.close().await;
}
