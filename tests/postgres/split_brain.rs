//! Two primaries, cuts and rapid commands on real servers: the lab's reports against `psql` on the same server.

use std::cell::Cell;

use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};
use replab_ui::view::View;
use replab_ui::{ColourMode, Shade};

use crate::support::harness::{Harness, name};
use crate::support::journal::result_of;

const WAITING: &str = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";

async fn lab() -> Option<Harness> {
    let harness = Harness::of_processes(Topology::primary_with_standbys(2), WriterPlan::default()).await;
    let mut harness = harness?;
    harness
        .until_true("acked writes", |m| m.ledger.counts().acked > 20)
        .await;
    Some(harness)
}

fn link(model: LabModel, node: &str) -> LinkStatus {
    model.standby_status(model.node(&name(node)).unwrap()).link
}

fn picture(model: LabModel, width: u16, height: u16) -> String {
    let mut lab = Lab::from(model.group.clone());
    lab.shared = model.shared.clone();
    let mut terminal = ratatui::Terminal::new(ratatui::backend::TestBackend::new(width, height)).unwrap();
    terminal
        .draw(|frame| replab_ui::render(frame, &lab, &View::new(ColourMode::Full, Shade::Dark)))
        .unwrap();
    terminal
        .backend()
        .buffer()
        .content
        .iter()
        .map(ratatui::buffer::Cell::symbol)
        .collect()
}

/// The clients stay on p under its rule, cut off from both standbys, and s1 is promoted over there.
#[lab_test(short, multi_thread)]
async fn waits_and_rule_are_those_of_the_server_where_the_clients_are() {
    let Some(mut harness) = lab().await else { return };
    for command in ["sync any 1 (s1, s2)", "target p", "cut p | s1 s2"] {
        harness.command(command).await;
    }

    harness
        .until_true("all clients to wait", |m| {
            m.blocked_commits().iter().filter(|w| w.listed).count() == 4
        })
        .await;
    harness.command("promote s1").await;
    let from = harness.model().shared.now;
    let sampled = |m: LabModel| {
        ["p", "s1", "s2"]
            .iter()
            .all(|n| m.node(&name(n)).unwrap().sampled_at > Some(from))
    };
    harness.until_true("a sample of each", sampled).await;
    harness
        .until_true(
            "silence to be known",
            |m| matches!(link(m, "s2"), LinkStatus::LastKnown { ms, .. } if ms > 1_500),
        )
        .await;
    let model = harness.model();
    assert_eq!(
        (model.primary.as_ref(), model.write_target_name()),
        (Some(&name("s1")), Some(&name("p")))
    );
    assert_eq!(
        (model.required_standbys().describe(), model.required_standbys().blocked),
        ("1 of s1, s2".to_owned(), true)
    );
    assert_eq!(
        model.blocked_commits().iter().filter(|w| w.listed).count(),
        4,
        "{}",
        harness.journal()
    );
    let rule = model.write_target_rule_text().unwrap().to_owned();

    for (width, height) in [(160, 45), (80, 24)] {
        let drawn = picture(model, width, height);
        assert!(
            drawn.contains("p: ANY 1 (s1, s2)") && drawn.contains("waiting") && drawn.contains("the clients are on p"),
            "{drawn}"
        );
        assert!(!drawn.contains(" to respond"), "{drawn}");
    }

    assert_eq!(harness.psql("p", "SHOW synchronous_standby_names").await, rule);
    assert_eq!(harness.psql("p", WAITING).await, "4");
    assert_eq!(harness.psql("s1", WAITING).await, "0");

    // Only s1 gets heartbeats now: no standby may be shown as streaming from p, even while p's walsender still says so.
    let until = harness.model().shared.now.0 + 3_000_000;
    harness
        .until_true("three seconds more", |m| m.shared.now.0 > until)
        .await;
    assert!(matches!(link(harness.model(), "s2"), LinkStatus::LastKnown { .. }));
    let is_reported_streaming =
        harness.session.lab.shared.journal.entries().any(|entry| {
            entry.at >= from && entry.kind == EntryKind::LinkState(name("s2")) && entry.tone == Tone::Good
        });
    assert!(!is_reported_streaming, "{}", harness.journal());

    // The panel's key acts on what the panel shows.
    harness.command("cancel").await;
    harness
        .until_true("answers with a warning", |m| m.ledger.counts().acked_with_warning >= 4)
        .await;
    harness.command("sync off").await;
    assert_eq!(harness.psql("p", "SHOW synchronous_standby_names").await, "");
    harness.close().await;
}

/// ANY 1 with one of two cut off continues: a hundred writes a second, and no commit is reported to wait, or to wait
/// for the one that is gone.
#[lab_test(extended, multi_thread)]
async fn commits_that_a_healthy_standby_confirms_are_not_reported_as_blocked() {
    let Some(mut harness) = lab().await else { return };
    for command in ["sync any 1 (s1, s2)", "rate 100", "cut p s2"] {
        harness.command(command).await;
    }

    let before = harness.model().ledger.counts().acked;
    let listed = Cell::new(0_usize);
    let samples = Cell::new(0_usize);

    // What a busy machine really makes wait is long; everything else is not to be shown.
    let check = |m: LabModel| {
        // A machine that is stalled for half a second makes s1 silent: then commits are held.
        if matches!(link(m, "s1"), LinkStatus::Connected(_)) {
            assert_eq!(
                (m.required_standbys().describe(), m.required_standbys().blocked),
                ("s1".to_owned(), false)
            );
            let long = m.commits_awaiting_standby().iter().any(|w| w.age_us > 400_000)
                || m.writer.pulse.waiting.iter().any(|flight| flight.age_us > 400_000);
            assert!(long || m.blocked_commits().is_empty(), "{:?}", m.blocked_commits());
        }

        listed.set(listed.get() + m.commits_awaiting_standby().len());
        samples.set(samples.get() + 1);
        m.ledger.counts().acked > before + 400
    };
    harness.until_true("400 writes more", check).await;
    println!(
        "{} samples of the model, {} commits listed in all of them",
        samples.get(),
        listed.get()
    );
    harness.close().await;
}

/// Killed behind a cut: the upstream isn't notified, and continues listing it.
#[lab_test(multi_thread)]
async fn standby_killed_behind_a_cut_is_not_reported_as_noticed() {
    let Some(mut harness) = lab().await else { return };
    let row = "SELECT state FROM pg_stat_replication WHERE application_name = 's1'";
    harness.command("cut p s1").await;
    harness.command("kill s1").await;
    harness.assert_mentions("wal_sender_timeout");
    assert_eq!(harness.psql("p", row).await, "streaming");

    // Without a cut, p needs no timeout to notice it.
    harness.command("kill s2").await;
    let result = harness
        .model()
        .shared
        .journal
        .entries()
        .rfind(|entry| entry.kind == result_of("kill s2"));
    assert!(
        !result.unwrap().text.contains("wal_sender_timeout"),
        "{}",
        harness.journal()
    );

    harness
        .until_psql(
            "p",
            "SELECT count(*) FROM pg_stat_replication WHERE application_name = 's2'",
            "0",
        )
        .await;
    assert_eq!(harness.psql("p", row).await, "streaming");
    harness.close().await;
}

/// There and back again, as fast as commands can be given: what was seen before the first doesn't refuse the second.
#[lab_test(multi_thread)]
async fn a_switchover_is_undone_at_once() {
    let Some(mut harness) = lab().await else { return };
    for (to, from) in [("s1", "p"), ("p", "s1"), ("s2", "p"), ("p", "s2")] {
        harness.command(&format!("switchover {to}")).await;
        assert_eq!(harness.model().primary, Some(name(to)), "{}", harness.journal());
        assert_eq!(harness.model().node(&name(from)).unwrap().upstream, Some(name(to)));
    }

    assert_eq!(harness.psql("p", "SELECT pg_is_in_recovery()").await, "f");
    // Paused and resumed outside the lab, then immediately by command.
    harness.command("sql s1 SELECT pg_wal_replay_pause()").await;
    harness.command("replay resume s1").await;
    harness.command("replay pause s1").await;
    assert_eq!(
        harness
            .psql("s1", "SELECT pg_get_wal_replay_pause_state() <> 'not paused'")
            .await,
        "t"
    );
    harness.command("replay resume s1").await;
    assert_eq!(
        harness.psql("s1", "SELECT pg_get_wal_replay_pause_state()").await,
        "not paused"
    );
    harness.close().await;
}
