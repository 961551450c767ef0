//! Two primaries, and two histories.

use super::{back_as_a_copy, fork_in, how, is_standby_of, level, refused, rests, steady, told, writes_go_on};
use crate::kit::stage::{Stage, name};

use replab::model::Model;
use replab::model::failover::lineage::Road;
use replab::model::work::ledger::count;
use replab::runtime::Runtime;

everywhere! { steady();
    ;
    two_primaries
    two_histories_of_one_number
    what_other_programs_wrote_is_in_the_missing_wal
}

/// A program's commit that only the old primary had: how much WAL is missing, by the servers' own positions.
async fn what_other_programs_wrote_is_in_the_missing_wal<R: Runtime>(mut stage: Stage<R>) {
    for command in ["pause", "heartbeat off", "cut p | s1 s2"] {
        stage.command(command).await;
    }
    rests(&mut stage).await;
    let position = "SELECT pg_current_wal_lsn()";
    let before = stage.psql("p", position).await;
    stage.psql("p", "CREATE TABLE mine AS SELECT generate_series(1, 1000) AS i").await;
    let after = stage.psql("p", position).await;
    let wrote = stage.psql("p", &format!("SELECT pg_wal_lsn_diff('{after}', '{before}')")).await;
    let seen = |m: Model| m.node(&name("p")).and_then(|node| Some(node.sample.as_ref()?.wal));
    stage.command("kill p").await;
    stage.command("promote s1").await;
    let fork = fork_in(&stage.psql("s1", "SELECT pg_read_file('pg_wal/00000002.history')").await).unwrap();
    let last = seen(stage.model()).unwrap();
    let lacks = stage.psql("s1", &format!("SELECT pg_wal_lsn_diff('{last}', '{fork}')")).await;
    let missing = stage.model().missing_wal().unwrap();
    assert_eq!((missing.by.as_str(), missing.bytes.to_string(), missing.is_all), ("p", lacks, false));
    assert!(missing.bytes >= wrote.parse().unwrap(), "{missing:?}, and {wrote} of the program");
    // Its end position is read before it rejoins.
    stage.command("heal").await;
    stage.command("rejoin p").await;
    let all = stage.model().missing_wal().unwrap();
    assert!(all.is_all && all.bytes >= missing.bytes, "{all:?} {missing:?}");
    // A standby that has everything takes over, and nothing is missing.
    level(&mut stage, "s1", "p").await;
    stage.command("switchover p").await;
    assert_eq!(stage.model().missing_wal(), None);
    stage.close().await;
}

async fn two_primaries<R: Runtime>(mut stage: Stage<R>) {
    writes_go_on(&mut stage, 100).await;
    refused(&mut stage, "fence p", "the only primary").await;
    stage.command("target p").await;
    stage.command("promote s1").await;
    stage.until_so("both to be seen", |m| m.rivals().count() == 1).await;
    writes_go_on(&mut stage, 200).await;
    stage.command("target primary").await;
    writes_go_on(&mut stage, 200).await;
    rests(&mut stage).await;
    stage.command("verify").await;
    let rows = |a: &str| format!("SELECT count(*) FROM replab.writes {a}");
    let (p, s1): (u64, u64) =
        (stage.psql("p", &rows("")).await.parse().unwrap(), stage.psql("s1", &rows("")).await.parse().unwrap());
    let sides = stage.model().verification.clone().unwrap().sides;
    let (ours, theirs) = (&sides[&name("s1")], &sides[&name("p")]);
    let (only_s1, only_p) = (count(&ours.only), count(&theirs.only));
    assert!(only_s1 >= 100 && only_p >= 100, "{only_s1} {only_p}");
    assert_eq!(p - only_p, s1 - only_s1, "what both have is the same");
    assert_eq!(stage.model().verification.as_ref().unwrap().lost, theirs.acked_only);
    stage.command("fence p").await;
    assert!(stage.try_psql("p", "SELECT 1").await.is_err());
    stage.command("rejoin p").await;
    assert_eq!(how(stage.model()).only.as_ref().map(count), Ok(only_p));
    back_as_a_copy(&mut stage, "p").await;
    stage.close().await;
}

/// A frozen primary is dead after the timeout, and so is one that all its standbys have lost; what it holds then is stranded.
/// s1 and s2 are promoted at one place, each with a standby below it; the clients continue with s2. What is of s1's history is never taken
/// for a copy of s2, whatever the numbers say, and after a switchover neither.
async fn two_histories_of_one_number<R: Runtime>(mut stage: Stage<R>) {
    writes_go_on(&mut stage, 50).await;
    stage.command("add c from s1").await;
    for command in ["pause", "heartbeat off"] {
        stage.command(command).await;
    }
    rests(&mut stage).await;
    level(&mut stage, "p", "s1").await;
    level(&mut stage, "p", "s2").await;
    for command in ["kill p", "promote s1", "promote s2", "rejoin p", "add d from s2"] {
        stage.command(command).await;
    }
    assert_ne!(how(stage.model()).road, Road::Rebuilt, "no number hides p's history");
    for (node, row) in [("s1", "only s1"), ("s2", "only s2")] {
        stage.psql(node, &format!("CREATE TABLE own AS SELECT '{row}'::text AS t")).await;
        assert_eq!(stage.psql(node, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)").await, "00000002");
    }
    let own = "SELECT string_agg(t, ', ') FROM own";
    stage.until_psql("c", own, "only s1").await;
    stage.until_psql("d", own, "only s2").await;
    refused(&mut stage, "follow c s2", "c has diverged from s2: their histories have parted").await;
    refused(&mut stage, "rejoin c rewind", "timeline 2 of s1 and timeline 2 of s2 are two histories with one number")
        .await;
    // Repointed outside the lab, it may stream, and is reported as diverged.
    stage.command("fence s1").await;
    stage.command("rejoin s1").await;
    told(
        &mut stage,
        "s1 has diverged from s2: timeline 2 of s1 and timeline 2 of s2 are two histories with one number",
    )
    .await;
    assert_eq!((how(stage.model()).road, how(stage.model()).only.as_ref().map(count)), (Road::Rebuilt, Ok(0)));
    is_standby_of(&mut stage, "s1", "s2").await;
    stage.until_psql("s1", own, "only s2").await;
    told(&mut stage, "c has diverged from s1: timeline 2 of s1 and timeline 2 of s2").await;
    // The number of the next timeline hides it from pg_rewind, which looks for the last that both have.
    stage.command("switchover s1").await;
    stage.command("rejoin c").await;
    assert_eq!(how(stage.model()).road, Road::Rebuilt);
    assert!(how(stage.model()).detour.as_ref().unwrap().contains("two histories with one number"));
    for standby in ["c", "d", "p", "s2"] {
        stage.until_psql(standby, own, "only s2").await;
        is_standby_of(&mut stage, standby, "s1").await;
    }
    assert!(stage.model().nodes.iter().all(|n| !stage.model().has_diverged(n)), "{}", stage.journal());
    stage.close().await;
}
