//! `why` says which server has refused a node's `pg_basebackup`, and its advice leads to a copy.

use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::{problems, until_cause};
use crate::support::harness::Harness;

everywhere! { WriterPlan::default();
    each_refusal_is_explained [as_processes: Short];
    refusal_of_a_running_standby_is_not_put_down_to_a_backup;
}

const COPY: &str = "PGPASSWORD=secret pg_basebackup -h $P_HOST -p $P_PORT -U ada -D $PGDATA -c fast";

/// Tries the copy, and waits for an explanation with these words.
async fn assert_refused(harness: &mut Harness, words: &str) {
    assert!(harness.try_shell("x", COPY).await.is_err());
    let is_explained = |lab: &Lab| {
        problems(lab, "x")
            .into_iter()
            .find(|found| found.explanation.contains(words))
    };
    let diagnosis = harness.until_lab(words, is_explained).await;
    assert_eq!((diagnosis.cause.word(), diagnosis.evidence.len()), ("empty", 1));
}

async fn each_refusal_is_explained(mut harness: Harness) {
    harness.listen();
    harness.command("add x empty").await;
    harness.psql("p", "CREATE ROLE ada PASSWORD 'typo'").await;
    assert_refused(&mut harness, "host replication").await;

    let allow = "echo 'host replication ada all scram-sha-256' >> $PGDATA/pg_hba.conf; pg_ctl reload";
    harness.try_shell("p", allow).await.unwrap();
    for (words, fix) in [
        (".pgpass", "ALTER ROLE ada PASSWORD 'secret'"),
        ("LOGIN", "ALTER ROLE ada LOGIN"),
        ("REPLICATION", "ALTER ROLE ada REPLICATION"),
    ] {
        assert_refused(&mut harness, words).await;
        harness.psql("p", fix).await;
    }
    harness.try_shell("x", COPY).await.unwrap();
    harness.close().await;
}

async fn refusal_of_a_running_standby_is_not_put_down_to_a_backup(mut harness: Harness) {
    harness.command("add x empty").await;
    let sql = "ALTER ROLE replab_repl NOREPLICATION";
    harness.psql("p", sql).await;
    harness.try_command("restart s1").await.ok();
    until_cause(&mut harness, "s1", "no-replication-attribute").await;
    assert_eq!(problems(&harness.session.lab, "x")[0].evidence, [""; 0]);
    harness.close().await;
}
