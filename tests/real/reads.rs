//! What the readers count, against an independent reader: `psql` and a few lines that share no code with them.

use std::collections::BTreeMap;

use crate::kit::stage::Stage;
use replab::model::Model;
use replab::model::commands::Rate;
use replab::model::lab::messages::WriterPlan;
use replab::model::work::readers::Tally;
use replab::runtime::Runtime;

fn writer() -> WriterPlan {
    WriterPlan { rate: Rate::PerSecond(100), ..WriterPlan::default() }
}

/// The rows of each client on a node.
async fn rows<R: Runtime>(stage: &mut Stage<R>, node: &str) -> BTreeMap<u32, Vec<u64>> {
    let text = stage.psql(node, "SELECT client, seq FROM replab.writes ORDER BY 1, 2").await;
    let mut all: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for line in text.lines() {
        let (client, seq) = line.split_once('|').unwrap();
        all.entry(client.parse().unwrap()).or_default().push(seq.parse().unwrap());
    }
    all
}

/// For each client: how many rows of the first are newer than all that the second has.
fn newer(there: &BTreeMap<u32, Vec<u64>>, here: &BTreeMap<u32, Vec<u64>>) -> Vec<u64> {
    let last = |client: &u32| here.get(client).and_then(|rows| rows.last().copied()).unwrap_or(0);
    there.iter().map(|(client, rows)| rows.iter().filter(|seq| **seq > last(client)).count() as u64).collect()
}

/// Lets clients read for a while, and gives what they counted.
async fn read<R: Runtime>(stage: &mut Stage<R>, from: &str) -> Tally {
    stage.command(&format!("readers 4 at 400/s from {from}")).await;
    stage.until_so("reads", |m: Model| m.readers.all().reads >= 400).await;
    stage.model().readers.all()
}

async fn a_read_lacks_what_psql_misses<R: Runtime>(mut stage: Stage<R>) {
    stage.until_so("writes", |m| m.ledger.counts().acked >= 50).await;
    stage.command("replay pause s1").await;
    let before = stage.model().ledger.counts().acked;
    stage.until_so("more writes", |m| m.ledger.counts().acked >= before + 50).await;
    stage.rest().await;

    let missing = newer(&rows(&mut stage, "p").await, &rows(&mut stage, "s1").await);
    let late = read(&mut stage, "s1").await;
    assert_eq!((late.reads, late.back), (late.stale, 0), "every read lacks something: {late:?}");
    assert_eq!(Some(late.most), missing.iter().copied().max(), "{missing:?}");
    assert!(late.own > 100 && late.oldest_us > 0, "{late:?}");

    // An idle primary: nothing is missing anywhere else, and nothing gets older.
    for from in ["s2", "primary", "token"] {
        if from == "token" {
            stage.command("replay resume s1").await;
            stage.until_psql("s1", "SELECT count(*) = 0 FROM replab.writes WHERE false", "t").await;
            let all = stage.psql("p", "SELECT count(*) FROM replab.writes").await;
            stage.until_psql("s1", "SELECT count(*) FROM replab.writes", &all).await;
        }
        let fresh = read(&mut stage, from).await;
        assert_eq!((fresh.stale, fresh.most, fresh.oldest_us), (0, 0, 0), "{from}: {fresh:?}");
    }

    // A standby that shows everything later.
    stage.command("set recovery_min_apply_delay '700ms' on s1").await;
    stage.command("readers 4 at 400/s from s1").await;
    stage.command("resume").await;
    stage.until_so("late reads", |m| m.readers.all().shown_after(50) == Some(1_000_000)).await;
    let late = stage.model().readers.all();
    assert!(late.oldest_us >= 650_000 && late.stale * 2 > late.reads, "{late:?}");
    stage.command("set recovery_min_apply_delay '0' on s1").await;

    // One that was promoted without the last writes: they are lost, and no read is stale for lack of them. Who had seen them goes back once.
    stage.command("cut p | s1 s2").await;
    let before = stage.model().ledger.counts().acked;
    stage.until_so("writes that only p has", |m| m.ledger.counts().acked >= before + 30).await;
    stage.command("pause").await;
    stage.until_so("no write under way", |m| m.ledger.counts().pending == 0).await;
    let all = rows(&mut stage, "p").await;
    let fresh = read(&mut stage, "primary").await;
    assert_eq!((fresh.stale, fresh.back), (0, 0), "{fresh:?}");
    stage.command("kill p").await;
    stage.command("failover allow-loss").await;
    let now = stage.model().primary.clone().unwrap();
    let missing = newer(&all, &rows(&mut stage, now.as_str()).await);
    assert!(missing.iter().sum::<u64>() > 0, "{missing:?}");
    let reads_there = |m: Model| m.readers.nodes.get(&now).is_some_and(|tally| tally.judged() >= 400);
    stage.until_so("reads of the new primary", reads_there).await;
    let (there, pairs) = (stage.model().readers.nodes[&now].clone(), 4 * missing.len() as u64);
    assert!(there.stale == 0 && (1..=pairs).contains(&there.back), "{there:?}");
    let fresh = read(&mut stage, "primary").await;
    assert_eq!((fresh.judged(), fresh.stale, fresh.back), (fresh.reads, 0, 0), "{fresh:?}");
    assert_eq!(newer(&all, &rows(&mut stage, now.as_str()).await), missing, "nobody wrote meanwhile");
    stage.command("resume").await;
    stage.until_so("new writes of every client", |m| m.writer.pulse.commits > 10).await;
    let fresh = read(&mut stage, "primary").await;
    assert_eq!(fresh.stale, 0, "{fresh:?}");
    stage.close().await;
}

everywhere! { writer();
    a_read_lacks_what_psql_misses
    ;
}
