//! What is reported before a node rejoins or another one is promoted.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_data::failover::histories::{Rejoined, RejoinedBy};
use replab_data::nodes::sample::Sample;
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::sentences::Spoiler;
use replab_data::tone::Tone;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange, WriteIds};
use replab_data::{Lsn, OpId};
use replab_lab::messages::Msg;
use replab_report::Report;

use super::{brought_up, primary};
use crate::support::journal::{HasJournal as _, refusal_of, result_of};
use crate::support::simulated::{Lab, journals, name, standby};

/// A node that returns with another system identifier is reported once and invalidates the run. This doesn't apply to a
/// server that was always separate.
#[test]
fn foreign_system_identifier_aborts_the_run() {
    let mut lab = Lab::with(None);
    let other = Sample {
        system_identifier: 8,
        ..standby(100)
    };
    let reports = |lab: &Lab| {
        lab.count(&EntryKind::OtherCluster(name("x")))
            + lab.count(&EntryKind::OtherCluster(name("s1")))
            + lab.count(&EntryKind::OtherCluster(name("s2")))
    };
    lab.command("add x fresh");
    lab.observe(
        "x",
        Sample {
            system_identifier: 9,
            ..primary("", &[], 0)
        },
    );
    lab.done(1, Ok(OpOutput::Plain));
    lab.observe(
        "x",
        Sample {
            system_identifier: 9,
            ..primary("", &[], 0)
        },
    );

    assert_eq!(
        (reports(&lab), Report::from_group(lab.model.first_group()).error),
        (0, None)
    );
    for _ in 0..2 {
        lab.observe("s1", other.clone());
    }

    let report = Report::from_group(lab.model.first_group());
    assert_eq!(reports(&lab), 1, "{}", lab.last_message());
    assert!(report.error.is_some());

    // With a reset everything is new, and what is still seen of the old nodes says nothing.
    lab.command("reset");
    lab.observe("s2", other);
    lab.done(2, Ok(brought_up([7])));
    assert_eq!(
        (reports(&lab), Report::from_group(lab.model.first_group()).error),
        (1, None)
    );
    assert_snapshot!(journals());
}

/// Where none of the writer's rows is on its own branch, there may still be others: the sentence doesn't say that
/// nothing was there.
#[test]
fn wal_without_writer_rows_is_reported() {
    for end in [Lsn(200), Lsn(100)] {
        let mut lab = Lab::with(None);
        lab.command("kill s1");
        lab.done(1, Ok(OpOutput::Plain));
        lab.observe("p", primary("", &[("s2", "async", 100)], 0));
        lab.command("rejoin s1");
        let route = RejoinedBy::Rewound;
        let source = name("p");
        let discarded_rows = Ok(WriteIds::new());
        let fork = Some(Lsn(100));
        let end = Some(end);
        lab.done(
            2,
            Ok(OpOutput::Rejoined(Rejoined {
                method: route,
                source,
                discarded_transactions: None,
                discarded_rows,
                fallback_reason: None,
                fork,
                end,
            })),
        );
        assert_eq!(lab.last_kind(), result_of("rejoin s1"));
    }
    assert_snapshot!(journals());
}

/// The ledger knows nothing of what other programs wrote, so `verify` reports the transactions in the old primary's WAL.
#[test]
fn transactions_left_by_a_failover_are_reported() {
    let verified = |lab: &mut Lab| {
        let rows = NodeReading::Rows {
            present: WriteIds::new(),
            system_identifier: 7,
            marker: Some("lab".into()),
        };
        lab.command("verify");
        lab.complete_last(OpOutput::Verified(ClusterReading {
            nodes: [(name("s1"), rows)].into(),
            ..ClusterReading::default()
        }));
        *lab.tones(&result_of("verify")).last().unwrap()
    };

    let fails_over = |own_rows| {
        let mut lab = Lab::with(None);
        lab.own_rows.insert(name("p"), own_rows);
        lab.observe(
            "p",
            Sample {
                wal: Lsn(100 + 48 * 1024),
                ..primary("", &[], 0)
            },
        );
        lab.command_ok("kill p");
        lab.command("promote s1");
        lab.complete_last(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        });
        lab
    };

    for (own_rows, tone) in [(Some(70), Tone::Warn), (Some(0), Tone::Good), (None, Tone::Warn)] {
        assert_eq!(verified(&mut fails_over(own_rows)), tone, "{own_rows:?}");
    }

    // They stay lost when p is rewound.
    let mut lab = fails_over(Some(70));
    let fork = Some(Lsn(100));
    let end = Some(Lsn(100 + 50 * 1024));
    lab.command("rejoin p");
    let how = Rejoined {
        method: RejoinedBy::Rewound,
        source: name("s1"),
        discarded_transactions: None,
        discarded_rows: Ok(WriteIds::new()),
        fallback_reason: None,
        fork,
        end,
    };
    lab.complete_last(OpOutput::Rejoined(how));
    assert_eq!(lab.last_kind(), result_of("rejoin p"));
    assert_eq!(verified(&mut lab), Tone::Warn);
    assert_snapshot!(journals());
}

/// Writes that would be discarded are reported while they still exist.
#[test]
fn stranded_writes_are_reported_before_rejoin_completes() {
    let mut lab = Lab::with(None);
    lab.msg(Msg::Tried(vec![IdRange {
        client: 1,
        first: 1,
        last: 9,
    }]));

    lab.msg(Msg::Wrote(vec![(
        IdRange {
            client: 1,
            first: 1,
            last: 8,
        },
        Ack::Acked,
    )]));

    for (id, command) in [(1, "kill p"), (2, "promote s1"), (3, "rejoin p")] {
        lab.command(command);
        let promoted = OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        };
        if id < 3 {
            lab.done(id, Ok(if id == 1 { OpOutput::Plain } else { promoted }));
        }
    }

    lab.msg(Msg::Reached(OpId(3), Milestone::Counted(WriteIds::new())));
    assert_eq!(lab.count(&EntryKind::StrandedRows), 0);
    let discarded_rows = WriteIds::from([(1, [(5, 9)].into_iter().collect())]);
    lab.msg(Msg::Reached(OpId(3), Milestone::Counted(discarded_rows)));
    assert_eq!(lab.last_kind(), EntryKind::StrandedRows);
    assert!(
        !lab.model.shared.ops.is_empty() && lab.model.first_group().rejoins.is_empty(),
        "it is still rejoining"
    );
    let one: WriteIds = [(1, [(7, 7)].into_iter().collect())].into();
    let route = RejoinedBy::Rewound;
    let source = name("s1");
    let discarded_rows = Ok(one.clone());
    lab.done(
        3,
        Ok(OpOutput::Rejoined(Rejoined {
            method: route,
            source,
            discarded_transactions: None,
            discarded_rows,
            fallback_reason: None,
            fork: None,
            end: None,
        })),
    );
    assert!(lab.has(result_of("rejoin p"), Tone::Warn));

    // A late message from a finished operation is ignored.
    lab.msg(Msg::Reached(OpId(3), Milestone::Counted(one)));
    assert_eq!(lab.last_kind(), result_of("rejoin p"));
    assert_snapshot!(journals());
}

#[test]
fn pointless_handover_is_rejected() {
    let mut lab = Lab::with(None);
    for text in [
        "switchover p",
        "failover",
        "fence p",
        "fence s1",
        "rejoin p",
        "rejoin s1",
        "follow all p",
        "auto-failover off",
    ] {
        assert!(lab.command(text).is_empty(), "{text} was let through");
        assert_eq!(lab.last_kind(), refusal_of(text));
    }

    // Behind an undetected cut it is as silent as a frozen one.
    for (id, fault, fix, other) in [(1, "cut p -> s2", "heal", "s1"), (3, "freeze s1", "thaw s1", "s2")] {
        lab.command(fault);
        lab.done(id, Ok(OpOutput::Plain));
        assert!(lab.command(&format!("switchover {other}")).is_empty(), "{fault}");
        assert_eq!(lab.last_kind(), refusal_of(&format!("switchover {other}")));
        lab.command(fix);
        lab.done(id + 1, Ok(OpOutput::Plain));
        lab.observe_both("");
    }

    // No standby at all.
    let mut lab = Lab::with(None);
    lab.model.groups[0].nodes.truncate(1);
    assert!(lab.command("failover").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("failover"));
    assert_snapshot!(journals());
}

#[test]
fn promoting_a_laggard_names_who_is_ahead() {
    let mut lab = Lab::with(None);
    lab.observe("s1", standby(60));
    lab.command("promote s1");
    assert!(lab.has(EntryKind::StandbyAhead, Tone::Warn));

    // Whichever was sampled last.
    let mut lab = Lab::with(None);
    lab.observe("s1", standby(60));
    lab.observe("s2", standby(100));
    lab.command("promote s1");
    assert!(lab.has(EntryKind::StandbyAhead, Tone::Warn));
    assert_snapshot!(journals());

    let warning = lab.model.shared.journal.entries().next_back().unwrap().sentences();
    assert_snapshot!(
        "laggard_warning_during_a_question",
        warning.without(Spoiler::Prediction)
    );
}

/// A running primary keeps what the promoted one lacks; of one that is gone only the standbys can be compared.
#[test]
fn promoting_a_standby_behind_a_running_primary_warns() {
    for (runs, sampled_last) in [(true, false), (true, true), (false, false)] {
        let mut lab = Lab::with(None);
        if !runs {
            lab.command("kill p");
            lab.done(1, Ok(OpOutput::Plain));
        }

        lab.observe("s2", standby(60));
        lab.observe("s1", standby(60));
        if sampled_last {
            let mut p = primary("", &[], 0);
            p.wal = Lsn(200);
            lab.observe("p", p);
        }

        lab.command("promote s1");
        assert_eq!(
            lab.has(EntryKind::StandbyAhead, Tone::Warn),
            runs,
            "{}",
            lab.last_message()
        );
    }
    assert_snapshot!(journals());
}

/// Of two in step the one sampled last always seems to be ahead.
#[test]
fn caught_up_standby_is_not_called_lagging() {
    let mut lab = Lab::with(None);
    for wal in [120, 140, 160] {
        for (node, step) in [("s1", 0), ("s2", 10)] {
            lab.observe(node, standby(wal + step));
            assert_eq!(
                (
                    lab.model.first_group().nodes_ahead_with_lead_bytes(&name("s1")),
                    lab.model.first_group().nodes_ahead_with_lead_bytes(&name("s2"))
                ),
                (vec![], vec![]),
                "{wal}"
            );
        }
    }
}
