//! What a DBA does with SQL and PostgreSQL's programs, without the lab's commands: the lab must follow it.

use crate::support::harness::{Harness, name};
use replab::model::Model;
use replab::model::basics::terms::{Stream, SyncState};
use replab::model::lab::messages::WriterPlan;
use replab::model::replication::status::{LinkStatus, StandbyStatus};
use replab::model::work::verdict::Verdict;
use replab::runtime::Runtime;

everywhere! { WriterPlan::default(); sql_promotion_repointing_and_rule_are_followed; }

fn status(model: Model, node: &str) -> StandbyStatus {
    model.standby_status(model.node(&name(node)).unwrap())
}

fn streams_from(model: Model, node: &str, upstream: &str) -> bool {
    let status = status(model, node);
    status.upstream == Some(name(upstream)) && status.link == LinkStatus::Connected(Stream::Streaming)
}

async fn alter_system(harness: &mut Harness<impl Runtime>, node: &str, setting: &str, value: &str) {
    harness.psql(node, &format!("ALTER SYSTEM SET {setting} = $${value}$$")).await;
    harness.psql(node, "SELECT pg_reload_conf()").await;
}

async fn until_more_writes(harness: &mut Harness<impl Runtime>) {
    let acked = harness.model().ledger.counts().acked;
    harness.until_true("more writes", |m| m.ledger.counts().acked > acked + 10).await;
}

async fn assert_nothing_is_lost(harness: &mut Harness<impl Runtime>) {
    harness.quiesce_writer().await;
    harness.command("verify").await;
    let verdict = harness.model().verification.as_ref().unwrap().verdict.clone();
    assert_eq!(verdict, Verdict::Sound, "{}", harness.journal());
    assert_eq!(harness.model().unsafe_election, None, "{}", harness.journal());
}

async fn sql_promotion_repointing_and_rule_are_followed<R: Runtime>(mut harness: Harness<R>) {
    alter_system(&mut harness, "p", "synchronous_standby_names", "FIRST 2 (s1, s2)").await;
    harness.until_true("the rule", |m| status(m, "s2").sync_state == Some(SyncState::Sync)).await;
    until_more_writes(&mut harness).await;
    harness.command("stop p").await;
    harness.psql("s1", "SELECT pg_promote()").await;
    harness.until_true("s1 to be the primary", |m| m.primary == Some(name("s1"))).await;
    until_more_writes(&mut harness).await;

    // To the server's own address, without a slot and under another name.
    let (host, port) = harness.session.context.runtime.direct_address(&name("s1")).await.unwrap();
    let password = harness.session.context.passwords.replication.reveal().to_owned();
    let conninfo = format!("host={host} port={port} user=replab_repl password={password} application_name=other");
    alter_system(&mut harness, "s2", "primary_slot_name", "").await;
    alter_system(&mut harness, "s2", "primary_conninfo", &conninfo).await;
    alter_system(&mut harness, "s1", "synchronous_standby_names", "other").await;
    let is_sync = |m: Model| streams_from(m, "s2", "s1") && status(m, "s2").sync_state == Some(SyncState::Sync);
    harness.until_true("s2 to be the synchronous standby of s1", is_sync).await;
    until_more_writes(&mut harness).await;
    assert!(!format!("{:?}", harness.session.lab).contains(&password), "the model has the password");

    // The lab's commands continue from there.
    harness.command("rejoin p").await;
    harness.command("follow s2 p").await;
    harness.until_true("s2 to follow p", |m| streams_from(m, "s2", "p")).await;
    assert_eq!(harness.psql("p", "SELECT application_name FROM pg_stat_replication").await, "other");
    harness.command("follow s2 s1").await;
    harness.until_true("s2 to be back", is_sync).await;
    until_more_writes(&mut harness).await;
    harness.command("kill s1").await;
    harness.command("failover").await;
    until_more_writes(&mut harness).await;
    assert_nothing_is_lost(&mut harness).await;
    let journal = harness.journal();
    println!("{journal}");
    assert!(journal.contains("the rule on p is FIRST 2 (s1, s2) now"), "{journal}");
    assert!(journal.contains("s2 is set to follow s1, as application_name other, without a slot"), "{journal}");
    assert!(!journal.contains("is a primary too"), "{journal}");
    harness.close().await;
}
