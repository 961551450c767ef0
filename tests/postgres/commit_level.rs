//! The lab's clients get their `synchronous_commit` from PostgreSQL, unless somebody has chosen one for them.

use replab_data::terms::CommitLevel;
use replab_data::work::commit_level::LevelSource;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_pg::sql::WRITER_ROLE;

use crate::support::harness::Harness;

everywhere! { WriterPlan::default();
    clients_use_the_level_of_their_server_database_or_role [as_processes: Short];
}

/// s1 is synchronous and doesn't replay, so commits wait exactly if their level is `remote_apply`.
async fn until_level(harness: &mut Harness, level: CommitLevel, source: LevelSource) {
    let is_shown = |model: LabModel| model.writer.level() == level && model.writer.level_source() == source;
    harness.until_true("the level", is_shown).await;

    if level == CommitLevel::RemoteApply {
        let are_waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        harness.until_psql("p", are_waiting, "4").await;
        harness.psql("s1", "SELECT pg_wal_replay_resume()").await;
    }
    let before = harness.psql("p", "SELECT count(*) FROM replab.writes").await;
    let has_more = format!("SELECT count(*) > {before} + 10 FROM replab.writes");
    harness.until_psql("p", &has_more, "t").await;
}

async fn pause_replay(harness: &mut Harness) {
    harness.psql("s1", "SELECT pg_wal_replay_pause()").await;
}

async fn clients_use_the_level_of_their_server_database_or_role(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    pause_replay(&mut harness).await;
    until_level(&mut harness, CommitLevel::On, LevelSource::Server).await;

    harness
        .psql("p", "ALTER SYSTEM SET synchronous_commit = remote_apply")
        .await;
    harness.psql("p", "SELECT pg_reload_conf()").await;
    until_level(&mut harness, CommitLevel::RemoteApply, LevelSource::Server).await;

    harness
        .psql("p", "ALTER DATABASE lab SET synchronous_commit = local")
        .await;
    until_level(&mut harness, CommitLevel::Local, LevelSource::Database).await;
    pause_replay(&mut harness).await;
    until_level(&mut harness, CommitLevel::Local, LevelSource::Database).await;

    harness
        .psql(
            "p",
            &format!("ALTER ROLE {WRITER_ROLE} SET synchronous_commit = remote_apply"),
        )
        .await;
    until_level(&mut harness, CommitLevel::RemoteApply, LevelSource::Role).await;

    harness.command("commit remote_write").await;
    until_level(&mut harness, CommitLevel::RemoteWrite, LevelSource::Session).await;
    pause_replay(&mut harness).await;
    until_level(&mut harness, CommitLevel::RemoteWrite, LevelSource::Session).await;

    harness.command("commit default").await;
    until_level(&mut harness, CommitLevel::RemoteApply, LevelSource::Role).await;
    harness.close().await;
}
