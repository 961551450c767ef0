//! Settings that must not be lower on a standby than on its primary: PostgreSQL pauses replay or fails to start, and
//! the lab explains and fixes it. Confirmed with `psql` on real PostgreSQL.

use replab_cluster::Fault;
use replab_cluster::journal::EntryKind;
use replab_data::nodes::standby_settings::AT_LEAST;
use replab_data::work::writer::WriterPlan;
use replab_lesson::condition::Condition;

use crate::support::harness::{Harness, name};
use crate::support::journal::HasJournal as _;

everywhere! { WriterPlan { clients: 1, ..WriterPlan::default() };
    manual_pause_is_distinguished [as_processes: Quick];
    each_setting_too_low_is_reported_and_fixed [in_docker_17: Extended, in_docker_18: Extended, in_docker_19: Extended];
    a_standby_that_starts_with_too_low_a_setting;
}

const PAUSED: &str = "SELECT pg_get_wal_replay_pause_state()";

async fn until(harness: &mut Harness, condition: &str) {
    let condition: Condition = condition.parse().unwrap();
    harness
        .until_true(&condition.text, |m| condition.holds_with_value(m.state()).0)
        .await;
}

/// Raises the setting on the primary first, the common mistake. Returns the old and new values.
async fn raised_on_p(harness: &mut Harness, setting: &str) -> (u64, u64) {
    let old: u64 = harness.psql("p", &format!("SHOW {setting}")).await.parse().unwrap();
    let new = old + 5;
    harness.psql("p", &format!("ALTER SYSTEM SET {setting} = {new}")).await;
    harness.command("stop p").await;
    harness.command("start p").await;
    (old, new)
}

async fn both_replay(harness: &mut Harness) {
    for standby in ["s1", "s2"] {
        until(harness, &format!("link({standby}) = streaming")).await;
        until(harness, &format!("replay_paused_by({standby}) = nobody")).await;
        assert_eq!(harness.psql(standby, PAUSED).await, "not paused");
    }
    until(harness, "faults = 0").await;
}

async fn each_setting_too_low_is_reported_and_fixed(mut harness: Harness) {
    for setting in AT_LEAST {
        let (old, new) = raised_on_p(&mut harness, setting).await;
        for standby in ["s1", "s2"] {
            until(&mut harness, &format!("replay_paused_by({standby}) = postgresql")).await;
            harness.until_psql(standby, PAUSED, "paused").await;
            let why = format!("{setting} {old} < {new} on p");
            let kind = EntryKind::SettingBelowPrimary(name(standby));
            harness.until_true(&why, |m| m.mentions_in(&kind, &why)).await;
            let fault = Fault::ReplayStopped(name(standby), why.clone());
            assert!(
                harness.model().faults().contains(&fault),
                "{:?}",
                harness.model().faults()
            );

            assert!(
                harness
                    .try_command(&format!("promote {standby}"))
                    .await
                    .unwrap_err()
                    .contains(&why)
            );
        }

        let refused = harness.try_command("replay resume s1").await.unwrap_err();
        assert!(
            refused.contains("resumed, it would shut down. `raise s1` fixes it"),
            "{refused}"
        );
        harness.command("heal").await;
        both_replay(&mut harness).await;
        for standby in ["s1", "s2"] {
            assert_eq!(harness.psql(standby, &format!("SHOW {setting}")).await, new.to_string());
        }
    }

    let by_person = harness.model().fault_log.iter().any(|f| f.kind == "replay-paused");
    assert!(!by_person, "the user didn't pause it: {:?}", harness.model().fault_log);

    // A standby added later gets them too, and starts.
    harness.command("add s3").await;
    until(&mut harness, "link(s3) = streaming").await;
    harness.close().await;
}

async fn manual_pause_is_distinguished(mut harness: Harness) {
    harness.command("replay pause s1").await;
    assert_eq!(harness.model().faults(), [Fault::ReplayPaused(name("s1"))]);
    harness.psql("s2", "SELECT pg_wal_replay_pause()").await;
    for standby in ["s1", "s2"] {
        until(&mut harness, &format!("replay_paused_by({standby}) = person")).await;
    }

    // They haven't replayed p's new value, so this is still a manual pause. On resume s2 sees it.
    raised_on_p(&mut harness, "max_connections").await;
    until(&mut harness, "replay_paused_by(s1) = person").await;
    harness.command("replay resume s2").await;
    until(&mut harness, "replay_paused_by(s2) = postgresql").await;
    until(&mut harness, "replay_paused_by(s1) = person").await;
    harness.command("heal").await;
    both_replay(&mut harness).await;
    assert_eq!(
        harness.count(&EntryKind::SettingBelowPrimary(name("s1"))),
        0,
        "{}",
        harness.journal()
    );
    harness.close().await;
}

async fn a_standby_that_starts_with_too_low_a_setting(mut harness: Harness) {
    let (old, new) = raised_on_p(&mut harness, "max_wal_senders").await;
    until(&mut harness, "replay_paused_by(s1) = postgresql").await;
    let kind = EntryKind::SettingBelowPrimary(name("s1"));
    harness
        .until_true("the report of the pause", |m| m.count(&kind) == 1)
        .await;
    harness.command("stop s1").await;
    let why = format!("max_wal_senders {old} < {new} on p");
    let failed = harness.try_command("start s1").await.unwrap_err();
    assert!(failed.contains("exited during startup"), "{failed}");
    let text = format!("where its value was {new}; `raise s1` fixes it)");
    assert!(failed.contains(&text), "{failed}");
    assert_eq!(harness.count(&kind), 2, "{}", harness.journal());
    harness.assert_mentions_in(&kind, &why);
    harness.command("raise s1").await;
    until(&mut harness, "replay_paused_by(s1) = nobody").await;
    assert!(
        harness
            .try_command("raise s1")
            .await
            .unwrap_err()
            .contains("no setting on s1 is known to be too low")
    );

    // Resumed outside the lab it goes down.
    drop(harness.try_psql("s2", "SELECT pg_wal_replay_resume()").await);
    until(&mut harness, "state(s2) = down").await;
    harness.command("heal").await;
    both_replay(&mut harness).await;
    harness.close().await;
}
