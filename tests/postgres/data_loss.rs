//! The lab's count of lost writes against an independent reader: `psql` on the same real servers.

use std::collections::HashSet;

use replab_cluster::journal::EntryKind;
use replab_data::nodes::topology::Topology;
use replab_data::ranges::Ranges;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_pg::{conf, programs};
use replab_report::Report;

use crate::support::harness::{Harness, name};
use crate::support::journal::HasJournal as _;

type Id = (u32, u64);

fn flat_out() -> WriterPlan {
    WriterPlan {
        clients: 8,
        rate: Rate::Max,
        ..WriterPlan::default()
    }
}

everywhere! { flat_out();
    a_synchronous_rule_loses_nothing [as_processes: Quick, in_docker_18: Short];
    missing_guaranteed_write_fails_the_verdict [as_processes: Quick];
    loss_from_a_cut [as_processes: Short];
    loss_from_a_kill_alone;
    loss_from_a_frozen_standby;
    waits_that_were_cancelled_are_lost;
    an_emptied_rule_loses [as_processes: Short];
    a_crash_alone_loses_what_was_not_flushed [as_processes: Short];
}

/// The writer of lesson 07.
fn lessons_writer() -> WriterPlan {
    replab_scenario::load("07").unwrap().writer
}

everywhere! { lessons_writer();
    lesson_07_loss_matches_psql;
}

/// The acknowledged ids, read from the report as docs/reference/report-format.md has it.
fn acked_ids(report: &str) -> HashSet<Id> {
    let report: serde_json::Value = serde_json::from_str(report).unwrap();
    let mut ids = HashSet::new();
    for (client, ranges) in report["acked_ids"].as_object().unwrap() {
        for range in ranges.as_array().unwrap() {
            let first = range[0].as_u64().unwrap();
            let last = range[1].as_u64().unwrap();
            ids.extend((first..=last).map(|seq| (client.parse().unwrap(), seq)));
        }
    }
    ids
}

fn unknown_ids(model: LabModel) -> HashSet<Id> {
    let ids = |(client, set): (&u32, &Ranges)| {
        let client = *client;
        set.as_slice()
            .iter()
            .flat_map(move |(first, last)| (*first..=*last).map(move |seq| (client, seq)))
            .collect()
    };
    model
        .ledger
        .unknown
        .iter()
        .flat_map(|one| -> Vec<Id> { ids(one) })
        .collect()
}

/// What is in the table on a node, as `psql` prints it.
async fn rows(harness: &mut Harness, node: &str) -> HashSet<Id> {
    let text = harness.psql(node, "SELECT client, seq FROM replab.writes").await;
    let row = |line: &str| {
        let (client, seq) = line.split_once('|')?;
        Some((client.parse().ok()?, seq.parse().ok()?))
    };
    text.lines()
        .map(|line| row(line).unwrap_or_else(|| panic!("{line:?} is no row")))
        .collect()
}

fn acked(model: LabModel) -> u64 {
    model.ledger.counts().acked
}

/// This many more acknowledged writes.
async fn wait_for_writes(harness: &mut Harness, count: u64) {
    let before = acked(harness.model());
    harness.until_true("writes", |m| acked(m) >= before + count).await;
}

/// p dies and s1 is promoted; the writer rests, everything is read and evaluated.
async fn fail_over(harness: &mut Harness, before_promotion: &[&str]) -> Report {
    harness.command("kill p").await;
    for command in before_promotion {
        harness.command(command).await;
    }
    harness.command("promote s1").await;
    wait_for_writes(harness, 100).await;
    verify(harness).await
}

async fn verify(harness: &mut Harness) -> Report {
    harness.quiesce_writer().await;
    harness.command("verify").await;
    let report = Report::from_group(harness.model());
    assert_eq!(report.verdict, "sound", "{:?}", report.findings);
    report
}

/// Asserts that the lab's count matches the reader's.
async fn agree(harness: &mut Harness, report: &Report) -> HashSet<Id> {
    agree_on(harness, "s1", report).await
}

async fn agree_on(harness: &mut Harness, primary: &str, report: &Report) -> HashSet<Id> {
    let acked = acked_ids(&report.json());
    assert_eq!(
        acked.len() as u64,
        report.writes.acked + report.writes.acked_with_warning
    );
    let there = rows(harness, primary).await;
    let lost: HashSet<Id> = acked.difference(&there).copied().collect();
    println!(
        "{} acked, {} lost, {} unknown; the reader: {} lost",
        acked.len(),
        report.writes.lost,
        report.writes.unknown,
        lost.len()
    );
    assert_eq!(report.writes.lost, lost.len() as u64, "the lab and the reader differ");
    lost
}

/// What s2 got before it was cut off, or while s1 was frozen, is stranded there.
async fn held_by_s2(harness: &mut Harness, report: &Report, lost: &HashSet<Id>) {
    let held = rows(harness, "s2").await;
    assert_eq!(
        report.writes.stranded,
        lost.iter().filter(|id| held.contains(id)).count() as u64
    );
}

/// The lost writes are found again on the old primary, as soon as that answers.
async fn stranded_on_p(harness: &mut Harness, lost: &HashSet<Id>) {
    harness.command("start p").await;
    let report = verify(harness).await;
    let there = rows(harness, "p").await;
    let stranded = lost.iter().filter(|id| there.contains(id)).count() as u64;
    assert_eq!(
        (report.writes.lost, report.writes.stranded),
        (lost.len() as u64, stranded)
    );
    assert_eq!(
        stranded,
        lost.len() as u64,
        "p had acknowledged them all, so it must hold them"
    );
}

/// Without a cut hardly anything: what was sent still arrives. What doesn't, the old primary has.
async fn loss_from_a_kill_alone(mut harness: Harness) {
    wait_for_writes(&mut harness, 3_000).await;
    let report = fail_over(&mut harness, &[]).await;
    let lost = agree(&mut harness, &report).await;
    assert!(
        (lost.len() as u64) < report.writes.acked / 4,
        "{} of {} lost, and no link was cut",
        lost.len(),
        report.writes.acked
    );
    assert_eq!(report.writes.acked_with_warning, 0);
    held_by_s2(&mut harness, &report, &lost).await;
    stranded_on_p(&mut harness, &lost).await;
    harness.close().await;
}

async fn loss_from_a_cut(mut harness: Harness) {
    wait_for_writes(&mut harness, 1_000).await;
    harness.command("cut p s1").await;
    harness.command("cut p s2").await;
    wait_for_writes(&mut harness, 2_000).await;
    let report = fail_over(&mut harness, &[]).await;
    assert!(
        report.writes.lost > 1_000,
        "the link was cut, and only {} are lost",
        report.writes.lost
    );
    let lost = agree(&mut harness, &report).await;
    held_by_s2(&mut harness, &report, &lost).await;
    stranded_on_p(&mut harness, &lost).await;
    harness.close().await;
}

async fn loss_from_a_frozen_standby(mut harness: Harness) {
    wait_for_writes(&mut harness, 1_000).await;
    harness.command("freeze s1").await;

    // Data already in socket buffers still arrives after the primary's death: they are filled first.
    harness
        .psql(
            "p",
            "CREATE TABLE filler AS SELECT g, repeat('x', 1000) AS x FROM generate_series(1, 40000) g",
        )
        .await;
    wait_for_writes(&mut harness, 1_000).await;
    let report = fail_over(&mut harness, &["thaw s1"]).await;
    assert!(
        report.writes.lost > 0,
        "s1 was frozen while 1000 writes were acknowledged"
    );
    let lost = agree(&mut harness, &report).await;
    held_by_s2(&mut harness, &report, &lost).await;
    stranded_on_p(&mut harness, &lost).await;
    harness.close().await;
}

async fn a_synchronous_rule_loses_nothing(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    wait_for_writes(&mut harness, 1_000).await;
    harness.command("cut p s1").await;
    harness.until_true("all clients wait", all_clients_are_stuck).await;
    let report = fail_over(&mut harness, &[]).await;
    assert_eq!((report.writes.lost, report.writes.acked_with_warning), (0, 0));
    assert!(
        report.writes.unknown >= 8,
        "those that waited got no answer: {:?}",
        report.writes
    );
    assert!(agree(&mut harness, &report).await.is_empty());
    assert_eq!(harness.model().primary, Some(name("s1")));

    // They wait for nothing but an answer: on p's own disk they are.
    let unknown = unknown_ids(harness.model());
    assert_eq!(unknown.len() as u64, report.writes.unknown);
    harness.command("start p").await;
    let there = rows(&mut harness, "p").await;
    let missing: Vec<&Id> = unknown.difference(&there).collect();
    assert!(missing.is_empty(), "{missing:?} of {unknown:?}");
    let on_s1 = rows(&mut harness, "s1").await;
    println!(
        "{} of the {} unknown ones are on s1 too",
        unknown.intersection(&on_s1).count(),
        unknown.len()
    );
    harness.close().await;
}

/// A guaranteed row is deleted outside the lab, which no rule can prevent: the lab must report the violation.
async fn missing_guaranteed_write_fails_the_verdict(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    let some = |m: LabModel| {
        m.ledger
            .guaranteed
            .iter()
            .find_map(|(client, set)| Some((*client, set.as_slice().first()?.0)))
    };

    // Writes acknowledged before two samples confirmed the rule aren't guaranteed.
    let (client, seq) = harness.until("a guaranteed write", some).await;
    harness.quiesce_writer().await;
    let report = verify(&mut harness).await;
    assert!(agree_on(&mut harness, "p", &report).await.is_empty());
    harness
        .psql(
            "p",
            &format!("DELETE FROM replab.writes WHERE client = {client} AND seq = {seq}"),
        )
        .await;
    harness.command("verify").await;
    let report = Report::from_group(harness.model());
    let findings = ["1 lost write was guaranteed by the synchronous rule"];
    assert_eq!(
        (report.verdict.as_str(), &report.findings[..]),
        ("broken", &findings.map(str::to_owned)[..])
    );
    assert!(!report.is_success(), "the exit code hangs on this");
    let lost: Vec<_> = report
        .lost_ids
        .iter()
        .map(|(client, ids)| (*client, ids.as_slice().to_vec()))
        .collect();
    assert_eq!((report.writes.lost, lost), (1, vec![(client, vec![(seq, seq)])]));
    assert_eq!(
        agree_on(&mut harness, "p", &report).await,
        HashSet::from([(client, seq)])
    );
    harness.close().await;
}

/// Commits that wait behind a cut.
async fn all_wait_behind_a_cut(harness: &mut Harness) {
    harness.command("sync first 1 (s1)").await;
    wait_for_writes(harness, 500).await;
    harness.command("cut p | s1 s2").await;
    harness.until_true("all clients wait", all_clients_are_stuck).await;
}

/// The age counts: a sample from before a cut may show eight commits that wait only for a moment.
fn all_clients_are_stuck(model: LabModel) -> bool {
    let waiting = model.commits_awaiting_standby();
    waiting.iter().filter(|commit| commit.age_us > 1_000_000).count() == 8
}

async fn waits_that_were_cancelled_are_lost(mut harness: Harness) {
    all_wait_behind_a_cut(&mut harness).await;
    for more in 1..=5 {
        harness.command("cancel").await;
        harness
            .until_true("acks with a warning", |m| {
                m.ledger.counts().acked_with_warning >= 8 * more
            })
            .await;

        // Ask the server, because the lab's last sample may predate the cancel.
        harness
            .until_psql(
                "p",
                "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'",
                "8",
            )
            .await;
    }

    let report = fail_over(&mut harness, &[]).await;
    let lost = agree(&mut harness, &report).await;
    let warned = harness.model().ledger.warned.clone();
    let is_warned = |(client, seq): &Id| warned.get(client).is_some_and(|set| set.contains(*seq));

    // What waited first may have been in flight already: it arrives, and only its confirmation is cut.
    assert!(lost.len() >= 32 && lost.iter().all(is_warned), "{} lost", lost.len());
    assert_eq!(
        harness.model().verification.as_ref().unwrap().lost_warned,
        lost.len() as u64
    );
    harness.close().await;
}

async fn an_emptied_rule_loses(mut harness: Harness) {
    all_wait_behind_a_cut(&mut harness).await;
    harness.command("sync off").await;
    wait_for_writes(&mut harness, 1_500).await;
    let report = fail_over(&mut harness, &[]).await;
    // The last answers of before the cut may be among those counted.
    assert!(agree(&mut harness, &report).await.len() >= 1_000);
    assert_eq!(report.writes.acked_with_warning, 0, "no client was warned");
    harness.close().await;
}

/// Under `off`, at least one of this many crashes loses writes.
const CRASHES: usize = 8;

/// No failover at all: with `off` a crash loses what was acknowledged and not flushed yet, with `on` nothing.
async fn a_crash_alone_loses_what_was_not_flushed(mut harness: Harness) {
    wait_for_writes(&mut harness, 1_000).await;
    harness.command("kill p").await;
    harness.command("start p").await;
    wait_for_writes(&mut harness, 100).await;
    let report = verify(&mut harness).await;
    assert_eq!(
        report.writes.lost, 0,
        "every one was flushed before it was acknowledged"
    );
    assert!(agree_on(&mut harness, "p", &report).await.is_empty());
    harness.command("commit off").await;

    // What the server had just written out when it was killed is there: not every crash loses something.
    for _ in 0..CRASHES {
        harness.command("resume").await;
        wait_for_writes(&mut harness, 5_000).await;
        harness.command("kill p").await;
        harness.command("start p").await;
        wait_for_writes(&mut harness, 100).await;
        let report = verify(&mut harness).await;
        if !agree_on(&mut harness, "p", &report).await.is_empty() {
            harness.close().await;
            return;
        }
    }

    panic!("8 writers flat out, and the last moment before {CRASHES} crashes was flushed?");
}

/// The lesson is played to its end; what its report says is lost, `psql` misses too.
async fn lesson_07_loss_matches_psql(mut harness: Harness) {
    harness
        .session
        .lab
        .set_lesson(Some(replab_scenario::load("07").unwrap().script.into()));
    harness
        .until_true("the lesson's end", |m| {
            m.script().is_some_and(replab_lesson::script::Script::is_over)
        })
        .await;
    let report = Report::from_group(harness.model());
    assert!(report.steps.iter().all(|s| s.ok), "{:#?}", report.steps);
    let kept = report.steps.iter().find(|s| s.detail.starts_with("lost = 0: it is 0"));
    assert!(kept.is_some(), "under FIRST 1 nothing is lost");
    let lost = agree(&mut harness, &report).await;
    assert!(lost.len() >= 100, "{} lost", lost.len());
    harness.close().await;
}

/// p's data directory becomes another cluster's, as where one on a tmpfs is initialised again at a restart: it is
/// reported once, nothing is evaluated any more, and a run without a screen ends with an error. As processes only:
/// where an engine stores layers through FUSE, initdb can't fill a directory of a container that was emptied ("File
/// exists").
#[lab_test(extended, multi_thread)]
async fn reinitialised_data_directory_ends_the_run() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), flat_out()).await else {
        return;
    };

    harness.until_true("acked writes", |m| acked(m) > 100).await;
    harness.quiesce_writer().await;
    harness.command("stop p").await;
    let lab = harness.session.context.clone();
    let p = name("p");
    harness.empty_data("p").await;
    lab.runtime
        .write_files(&p, &[programs::superuser_password_file(&lab.passwords).unwrap()])
        .await
        .unwrap();
    let made = lab.runtime.run(&p, &programs::initdb_job(&lab.key)).await.unwrap();
    assert_eq!(made.code, Some(0), "{}", made.output);
    lab.runtime
        .write_files(&p, &conf::files_after_initdb(&p, &lab.passwords, &[], &[]))
        .await
        .unwrap();
    drop(lab);
    harness.command("start p").await;
    let reports = |m: LabModel| m.count(&EntryKind::OtherCluster(name("p")));
    harness.until_true("the lab to say so", |m| reports(m) > 0).await;
    harness.command("verify").await;
    assert_eq!(reports(harness.model()), 1, "{}", harness.journal());
    let report = Report::from_group(harness.model());
    assert_eq!(
        (report.verdict.as_str(), report.writes.lost, report.writes.stranded),
        ("unknown", 0, 0)
    );
    assert!(
        report
            .error
            .is_some_and(|why| why.starts_with("p is a different cluster now"))
    );
    assert_eq!(Box::pin(harness.run_to_end()).await, replab::cli::exit::ENGINE);
}
