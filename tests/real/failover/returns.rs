//! How an old primary rejoins.

use super::{ROWS, back_as_a_copy, fork_in, how, lost, refused, rests, steady, writes_go_on};
use crate::kit::stage::{Stage, name};
use replab::model::Model;
use replab::model::commands::Origin;
use replab::model::failover::lineage::Road;
use replab::model::work::ledger::count;
use replab::runtime::{NodePath, Runtime};

everywhere! { steady();
    ;
    the_old_primary_is_rewound
    what_a_rewind_cannot_mend_is_rebuilt
}

/// p is cut off with writes of its own, dies, and s1 takes its place; how many rows only p has.
async fn diverged<R: Runtime>(stage: &mut Stage<R>) -> u64 {
    writes_go_on(stage, 100).await;
    // In this order, so that s1 has all that s2 has.
    stage.command("cut p s2").await;
    stage.command("cut p s1").await;
    writes_go_on(stage, 300).await;
    rests(stage).await;
    let all: u64 = stage.psql("p", ROWS).await.parse().unwrap();
    stage.command("kill p").await;
    stage.command("promote s1").await;
    let only = all - stage.psql("s1", ROWS).await.parse::<u64>().unwrap();
    assert!(only >= 200, "{only}");
    stage.command("follow all s1").await;
    stage.command("resume").await;
    writes_go_on(stage, 100).await;
    only
}

/// Runs `rejoin p` and checks that stranded writes are reported before pg_rewind has discarded them.
async fn rejoin_tells_first<R: Runtime>(stage: &mut Stage<R>, only: u64) {
    let finding = format!("{only} rows of the writer are only on p: stranded (");
    let at = |m: Model, part: &str| m.shared.journal.entries().find(|e| e.text.contains(part)).map(|e| e.at);
    stage.session.ask("rejoin p".parse().unwrap(), Origin::You);
    let phase = |m: Model| m.node(&name("p")).unwrap().phase.clone();
    let phase = stage.until("the finding", |m| at(m, &finding).map(|_| phase(m))).await;
    assert!(["counting, cut off", "pg_rewind"].map(str::to_owned).map(Some).contains(&phase), "{phase:?}");
    assert!(stage.model().rejoins.is_empty());
    stage.until_so("the end of it", |m| m.shared.ops.is_empty()).await;
    let told = stage.journal();
    assert!(told.contains(&format!("{only} of them acknowledged")), "{told}");
    assert!(at(stage.model(), &finding) < at(stage.model(), "are thrown away"), "{told}");
}

async fn the_old_primary_is_rewound<R: Runtime>(mut stage: Stage<R>) {
    stage.command("set work_mem 7MB on p").await;
    let only = diverged(&mut stage).await;
    refused(&mut stage, "rejoin p", "`heal p s1` first").await;
    stage.command("heal").await;
    rejoin_tells_first(&mut stage, only).await;
    let found = how(stage.model()).clone();
    assert_eq!((found.road, found.detour, found.only.as_ref().map(count)), (Road::Rewound, None, Ok(only)));
    let acknowledged = replab::model::work::ledger::and(&found.only.unwrap(), &stage.model().ledger.acked);
    assert_eq!(count(&acknowledged), only, "they were all acknowledged");
    let fork = stage.psql("s1", "SELECT pg_read_file('pg_wal/00000002.history')").await;
    assert_eq!(fork_in(&fork), found.fork, "{fork}");
    assert!(found.end > found.fork);
    back_as_a_copy(&mut stage, "p").await;
    assert_eq!(stage.psql("p", "SHOW work_mem").await, "7MB");
    assert_eq!(
        stage
            .psql("p", "SELECT count(*) FROM pg_hba_file_rules WHERE database = '{replication}' AND type = 'host'")
            .await,
        "1"
    );
    assert_eq!(lost(&mut stage).await, only, "what was thrown away is lost");
    // Nothing of its own: then it simply follows.
    stage.command("kill p").await;
    stage.command("rejoin p").await;
    assert_eq!(how(stage.model()).road, Road::Straight);
    assert_eq!(how(stage.model()).only.as_ref().map(count), Ok(0));
    back_as_a_copy(&mut stage, "p").await;
    stage.close().await;
}

async fn what_a_rewind_cannot_mend_is_rebuilt<R: Runtime>(mut stage: Stage<R>) {
    stage.command("set work_mem 7MB on p").await;
    diverged(&mut stage).await;
    stage.command("heal").await;
    // pg_rewind may list the source's files, and is refused when it wants to copy them: it fails half-way.
    let function = "pg_catalog.pg_read_binary_file(text, bigint, bigint, boolean)";
    let revoke = format!("REVOKE EXECUTE ON FUNCTION {function} FROM replab_repl");
    stage.psql_in("postgres", "s1", &revoke, |_| ()).await.unwrap();
    // Nor may a base backup be made: p is left as pg_rewind left it, and nothing else is said of it.
    stage.psql("s1", "ALTER ROLE replab_repl NOREPLICATION").await;
    refused(&mut stage, "rejoin p", "pg_rewind was at the data of p before, so what p has now is not what it had")
        .await;
    stage.psql("s1", "ALTER ROLE replab_repl REPLICATION").await;
    refused(&mut stage, "rejoin p rewind", "pg_rewind broke off in it").await;
    refused(&mut stage, "rejoin p rewind", "`rejoin p rebuild` makes it anew").await;
    let signal = NodePath::Data("standby.signal".to_owned());
    let there = stage.session.lab.runtime.read(&name("p"), &signal).await.unwrap();
    assert!(there.is_some(), "started as it is, it must not be a primary");
    // Whatever state is left, it must not start as a second primary.
    stage.session.lab.runtime.start(&name("p")).await.unwrap();
    let log = |m: Model| m.node(&name("p")).unwrap().logs.iter().any(|l| l.line.text.contains("entering standby mode"));
    stage.until_so("p to enter standby mode", log).await;
    assert_ne!(stage.try_psql("p", "SELECT pg_is_in_recovery()").await.as_deref(), Ok("f"));
    assert_eq!(stage.model().rivals().count(), 0);
    stage.command("kill p").await;
    stage.command("rejoin p").await;
    let found = how(stage.model()).clone();
    assert_eq!(found.road, Road::Rebuilt);
    assert!(found.detour.unwrap().contains("pg_rewind broke off in it") && found.only.is_err());
    back_as_a_copy(&mut stage, "p").await;
    assert_eq!(stage.psql("p", "SHOW work_mem").await, "7MB", "a copy of s1, with its own settings");
    // A requested rebuild, with no writes of its own.
    stage.command("kill p").await;
    stage.command("rejoin p rebuild").await;
    let found = how(stage.model()).clone();
    assert_eq!((found.road, found.only.as_ref().map(count)), (Road::Rebuilt, Ok(0)));
    back_as_a_copy(&mut stage, "p").await;
    assert_eq!(stage.psql("p", "SHOW work_mem").await, "7MB");
    assert_ne!(stage.psql("s1", "SHOW work_mem").await, "7MB", "which s1 hasn't");
    // A data directory that no server can run in: nothing can be counted, and it is rebuilt.
    stage.command("stop p").await;
    stage.empty_data("p").await;
    refused(&mut stage, "rejoin p rewind", "there is no database in it").await;
    stage.command("rejoin p").await;
    assert_eq!(how(stage.model()).road, Road::Rebuilt);
    assert!(how(stage.model()).only.is_err());
    back_as_a_copy(&mut stage, "p").await;
    a_base_backup_that_fails_costs_no_settings(&mut stage).await;
    stage.close().await;
}

/// A base backup that s1 refuses costs p nothing: it has its data and settings, and can be started, as a standby.
async fn a_base_backup_that_fails_costs_no_settings<R: Runtime>(stage: &mut Stage<R>) {
    stage.command("set work_mem 9MB on p").await;
    stage.command("stop p").await;
    stage.psql("s1", "ALTER ROLE replab_repl NOREPLICATION").await;
    refused(stage, "rejoin p rebuild", "pg_basebackup: ").await;
    refused(stage, "rejoin p rebuild", "p keeps the data that it had. p stays down").await;
    stage.command("start p").await;
    assert_eq!(stage.psql("p", "SELECT pg_is_in_recovery(), current_setting('work_mem')").await, "t|9MB");
    stage.command("stop p").await;
    stage.psql("s1", "ALTER ROLE replab_repl REPLICATION").await;
    stage.command("rejoin p rebuild").await;
    assert_eq!(how(stage.model()).road, Road::Rebuilt);
    back_as_a_copy(stage, "p").await;
    assert_eq!(stage.psql("p", "SHOW work_mem").await, "9MB");
    assert_ne!(stage.psql("s1", "SHOW work_mem").await, "9MB", "which s1 hasn't");
}
