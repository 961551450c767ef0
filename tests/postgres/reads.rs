//! What the readers count, against an independent reader: `psql` and a few lines that share no code with them.

use std::collections::BTreeMap;

use replab_data::work::reads::ReadStats;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;

use crate::support::harness::Harness;

fn writer() -> WriterPlan {
    WriterPlan {
        rate: Rate::PerSecond(100),
        ..WriterPlan::default()
    }
}

/// The rows of each client on a node.
async fn rows(harness: &mut Harness, node: &str) -> BTreeMap<u32, Vec<u64>> {
    let text = harness
        .psql(node, "SELECT client, seq FROM replab.writes ORDER BY 1, 2")
        .await;
    let mut all: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for line in text.lines() {
        let (client, seq) = line.split_once('|').unwrap();
        all.entry(client.parse().unwrap())
            .or_default()
            .push(seq.parse().unwrap());
    }
    all
}

/// For each client: how many rows of the first are newer than all that the second has.
fn newer(there: &BTreeMap<u32, Vec<u64>>, here: &BTreeMap<u32, Vec<u64>>) -> Vec<u64> {
    let last = |client: &u32| here.get(client).and_then(|rows| rows.last().copied()).unwrap_or(0);
    there
        .iter()
        .map(|(client, rows)| rows.iter().filter(|seq| **seq > last(client)).count() as u64)
        .collect()
}

/// Lets clients read for a while, and gives what they counted.
async fn read(harness: &mut Harness, from: &str) -> ReadStats {
    harness.command(&format!("readers 4 at 400/s from {from}")).await;
    harness
        .until_true("reads", |m: LabModel| m.readers.total_stats().reads >= 400)
        .await;
    harness.model().readers.total_stats()
}

async fn stale_read_counts_match_psql(mut harness: Harness) {
    harness.until_true("writes", |m| m.ledger.counts().acked >= 50).await;
    harness.command("replay pause s1").await;
    let before = harness.model().ledger.counts().acked;
    harness
        .until_true("more writes", |m| m.ledger.counts().acked >= before + 50)
        .await;
    harness.quiesce_writer().await;

    let missing = newer(&rows(&mut harness, "p").await, &rows(&mut harness, "s1").await);
    let late = read(&mut harness, "s1").await;
    assert_eq!(
        (late.reads, late.went_back_in_time),
        (late.stale, 0),
        "every read lacks something: {late:?}"
    );
    assert_eq!(
        Some(late.max_missing_writes),
        missing.iter().copied().max(),
        "{missing:?}"
    );
    assert!(late.missing_own_write > 100 && late.oldest_us > 0, "{late:?}");

    // An idle primary: nothing is missing anywhere else, and nothing gets older.
    for from in ["s2", "primary", "token"] {
        if from == "token" {
            harness.command("replay resume s1").await;
            harness
                .until_psql("s1", "SELECT count(*) = 0 FROM replab.writes WHERE false", "t")
                .await;
            let all = harness.psql("p", "SELECT count(*) FROM replab.writes").await;
            harness
                .until_psql("s1", "SELECT count(*) FROM replab.writes", &all)
                .await;
        }

        let fresh = read(&mut harness, from).await;
        assert_eq!(
            (fresh.stale, fresh.max_missing_writes, fresh.oldest_us),
            (0, 0, 0),
            "{from}: {fresh:?}"
        );
    }

    // A standby that shows everything later.
    harness.command("set recovery_min_apply_delay '700ms' on s1").await;
    harness.command("readers 4 at 400/s from s1").await;
    harness.command("resume").await;
    harness
        .until_true("late reads", |m| {
            m.readers.total_stats().visibility_delay_us(50) == Some(1_000_000)
        })
        .await;
    let late = harness.model().readers.total_stats();
    assert!(late.oldest_us >= 650_000 && late.stale * 2 > late.reads, "{late:?}");
    harness.command("set recovery_min_apply_delay '0' on s1").await;

    // One that was promoted without the last writes: they are lost, and no read is stale for lack of them. Who had seen
    // them goes back once.
    harness.command("cut p | s1 s2").await;
    let before = harness.model().ledger.counts().acked;
    harness
        .until_true("writes that only p has", |m| m.ledger.counts().acked >= before + 30)
        .await;
    harness.command("pause").await;
    harness
        .until_true("no write in progress", |m| m.ledger.counts().pending == 0)
        .await;
    let all = rows(&mut harness, "p").await;
    let fresh = read(&mut harness, "primary").await;
    assert_eq!((fresh.stale, fresh.went_back_in_time), (0, 0), "{fresh:?}");
    harness.command("kill p").await;
    harness.command("failover allow-loss").await;
    let now = harness.model().primary.clone().unwrap();
    let missing = newer(&all, &rows(&mut harness, now.as_str()).await);
    assert!(missing.iter().sum::<u64>() > 0, "{missing:?}");
    let reads_there = |m: LabModel| {
        m.readers
            .totals_by_node
            .get(&now)
            .is_some_and(|tally| tally.evaluated_read_count() >= 400)
    };
    harness.until_true("reads of the new primary", reads_there).await;
    let there = harness.model().readers.totals_by_node[&now].clone();
    let pairs = 4 * missing.len() as u64;
    assert!(
        there.stale == 0 && (1..=pairs).contains(&there.went_back_in_time),
        "{there:?}"
    );
    let fresh = read(&mut harness, "primary").await;
    assert_eq!(
        (fresh.evaluated_read_count(), fresh.stale, fresh.went_back_in_time),
        (fresh.reads, 0, 0),
        "{fresh:?}"
    );

    assert_eq!(
        newer(&all, &rows(&mut harness, now.as_str()).await),
        missing,
        "no client wrote meanwhile"
    );
    harness.command("resume").await;
    harness
        .until_true("new writes of every client", |m| m.writer.pulse.commits > 10)
        .await;
    let fresh = read(&mut harness, "primary").await;
    assert_eq!(fresh.stale, 0, "{fresh:?}");
    harness.close().await;
}

everywhere! { writer();
    stale_read_counts_match_psql [as_processes: Quick];
}
