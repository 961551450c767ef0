//! A command issued right after another one is validated against a sufficiently recent sample.

use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_data::action::Action;
use replab_data::failover::PollAnswer;
use replab_data::nodes::sample::{NodeState, Sample};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::outcome::{HandoverResult, Milestone, OpOutcome, OpOutput};
use replab_data::tone::Tone;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::WriteIds;
use replab_data::{ExactStep, Lsn, OpId};
use replab_lab::messages::Msg;

use super::{row, two_primaries};
use crate::support::journal::{HasJournal as _, refusal_of};
use crate::support::simulated::{Lab, journals, name, primary_with_rule, sender, standby};

/// p has switched over to s1 and follows it, according to the operation's result; no sample has arrived since.
fn handed_over() -> Lab {
    let mut lab = Lab::live(2);
    lab.command("switchover s1");
    let id = lab.model.shared.next_op - 1;
    lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s1"))));
    let followed = vec![name("s2"), name("p")];
    let taken = HandoverResult {
        timeline: 2,
        fork: Some(Lsn(100)),
        names: String::new(),
        missed: vec![],
        followed,
    };
    lab.done(id, Ok(OpOutput::HandedOver(taken)));
    lab
}

fn runs(effects: &[Effect], what: fn(&Action) -> bool) -> bool {
    effects
        .iter()
        .any(|e| matches!(e, Effect::Run(_, action) if what(action)))
}

/// The samples of p and s1 predate the handover, so switching back waits for new ones.
#[test]
fn immediate_switchback_waits_for_a_sample() {
    let mut lab = handed_over();
    let begun = lab.model.shared.next_op;
    assert_eq!(lab.command("switchover p"), [], "{}", lab.last_message());
    assert!(
        lab.model.shared.ops.get(&OpId(begun)).is_some_and(|op| op.deferred),
        "{}",
        lab.last_message()
    );

    lab.observe(
        "p",
        Sample {
            timeline: 2,
            ..standby(100)
        },
    );
    assert!(lab.model.shared.ops.contains_key(&OpId(begun)));
    let s1 = Sample {
        timeline: 2,
        senders: vec![row("s2", "async", 1), row("p", "async", 1)],
        ..primary_with_rule("")
    };
    let effects = lab.observe("s1", s1);
    assert!(
        runs(
            &effects,
            |action| matches!(action, Action::Switchover { old, node, .. } if old.as_str() == "s1" && node.as_str() == "p")
        ),
        "{effects:?}"
    );
    assert!(!lab.model.shared.ops[&OpId(begun)].deferred);
    assert_eq!(lab.count(&refusal_of("switchover p")), 0);
}

/// Waiting for a sample times out, and the error says what it needed to show.
#[test]
fn waiting_for_a_sample_times_out_after_two_seconds() {
    let mut lab = handed_over();
    let begun = lab.model.shared.next_op;
    lab.command("switchover p");
    lab.wait_ms(1_900);
    assert!(lab.model.shared.ops.contains_key(&OpId(begun)));
    lab.wait_ms(200);
    assert!(lab.model.shared.ops.is_empty());
    assert_eq!(lab.last_kind(), refusal_of("switchover p"));
    assert!(lab.model.shared.finished_ops[&OpId(begun)].is_some());
    assert_snapshot!(journals());
}

/// The effects of user SQL are only seen in a sample.
#[test]
fn commands_after_sql_wait_for_a_sample() {
    let mut lab = Lab::live(2);
    lab.command("sql s1 SELECT pg_wal_replay_pause()");
    lab.complete_last(OpOutput::Sql(SqlResult::default()));
    assert_eq!(lab.command("replay resume s1"), []);
    let paused = Sample {
        replay_paused: true,
        ..standby(100)
    };
    let effects = lab.observe("s1", paused);
    assert!(
        runs(&effects, |action| matches!(action, Action::Replay { pause: false, .. })),
        "{effects:?}"
    );
}

/// A node that just came back isn't brought back again because of what it was before.
#[test]
fn rejoined_node_is_not_rejoined_twice() {
    let mut lab = Lab::live(2);
    lab.command_ok("kill p");
    lab.promote("s1");
    lab.observe(
        "s1",
        Sample {
            timeline: 2,
            ..primary_with_rule("")
        },
    );
    lab.command("rejoin p");
    let back = replab_data::failover::histories::Rejoined {
        method: replab_data::failover::histories::RejoinedBy::Straight,
        fallback_reason: None,
        source: name("s1"),
        fork: None,
        end: None,
        discarded_transactions: None,
        discarded_rows: Ok(WriteIds::new()),
    };
    lab.complete_last(OpOutput::Rejoined(back));
    assert_eq!(lab.command("rejoin p"), []);
    lab.observe(
        "p",
        Sample {
            timeline: 2,
            ..standby(100)
        },
    );

    let s1 = Sample {
        timeline: 2,
        senders: vec![row("p", "async", 1)],
        ..primary_with_rule("")
    };
    lab.observe("s1", s1);
    assert_eq!(lab.last_kind(), refusal_of("rejoin p"));
    assert_snapshot!(journals());
}

/// Nothing streams across a cut: a manual failover needs no sample to know that.
#[test]
fn failover_right_after_a_cut_ignores_stale_samples() {
    let mut lab = Lab::live(2);
    assert!(lab.command("failover").is_empty() && lab.last_kind() == refusal_of("failover"));
    lab.command_ok("cut p | s1 s2");
    assert!(
        runs(&lab.command("failover"), |action| matches!(
            action,
            Action::PollStandbys { .. }
        )),
        "{}",
        lab.last_message()
    );
    assert_snapshot!(journals());
}

/// `heal` right after the action that it undoes.
#[test]
fn heal_undoes_a_recent_pause() {
    let mut lab = Lab::live(2);
    lab.command_ok("replay pause s1");
    assert!(
        runs(&lab.command("heal"), |action| matches!(
            action,
            Action::Replay { pause: false, .. }
        )),
        "{}",
        lab.last_message()
    );
}

#[test]
fn timings_say_which_standbys_followed() {
    for (standbys, others, reported) in [(1, &[][..], false), (2, &["s2"][..], true), (3, &["s2"][..], true)] {
        let mut lab = Lab::live(standbys);
        lab.command_ok("kill p");
        lab.command("failover");
        let id = lab.model.shared.next_op - 1;
        let answers = ["s1", "s2", "s3"][..standbys as usize].iter();
        let answers = answers
            .map(|n| PollAnswer {
                node: name(n),
                timeline: 1,
                wal: Lsn(100),
            })
            .collect();
        lab.done(id, Ok(OpOutput::StandbysPolled(answers)));
        lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s1"))));
        lab.msg(Msg::Reached(OpId(id), Milestone::Followed));
        lab.msg(Msg::FirstAck(name("s1")));
        let followed = others.iter().map(|n| name(n)).collect();
        let taken = HandoverResult {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
            missed: vec![],
            followed,
        };
        lab.done(id, Ok(OpOutput::HandedOver(taken)));
        assert_eq!(lab.count(&EntryKind::HandoverTimings), 1, "{}", lab.last_message());
        assert_eq!(
            lab.model.first_group().handovers[0].phase_times().repoint_ms.is_some(),
            reported
        );
    }
    assert_snapshot!(journals());
}

/// A command waiting for a sample hasn't started and doesn't count as in progress.
#[test]
fn deferred_command_is_not_in_progress() {
    let put_off = |command: &str| {
        let mut lab = handed_over();
        let begun = lab.model.shared.next_op;
        lab.command(command);
        assert!(
            lab.model.shared.ops[&OpId(begun)].deferred,
            "{command}: {}",
            lab.last_message()
        );
        assert_eq!(lab.model.first_group().active_commands().count(), 0, "{command}");
        lab
    };

    // No node is being promoted: what was read is evaluated.
    let mut lab = put_off("promote s1");
    assert!(!lab.model.first_group().is_promoting());
    lab.command("verify");
    let rows = |node: &str| {
        let read = NodeReading::Rows {
            present: WriteIds::new(),
            system_identifier: 7,
            marker: Some("lab".into()),
        };
        (name(node), read)
    };

    lab.complete_last(OpOutput::Verified(ClusterReading {
        nodes: [rows("p"), rows("s1"), rows("s2")].into(),
        ..ClusterReading::default()
    }));
    assert_eq!(
        lab.model.first_group().verification.as_ref().map(|v| v.verdict.word()),
        Some("sound")
    );

    // A node that goes down is treated as having failed on its own.
    let mut lab = put_off("rejoin p");
    assert_eq!(lab.model.first_group().pending_start_of(&name("p")), None);
    assert_eq!(
        replab_chaos::repair::next_repair_command(lab.model.first_group(), 9_000),
        None,
        "and yet it isn't ordered twice"
    );
    lab.state("p", NodeState::Exited(Some(1)));
    assert_eq!(lab.last_kind(), EntryKind::Exited(name("p")));

    // Others aren't refused for its sake; its own turn comes with the sample.
    let mut lab = put_off("switchover p");
    lab.observe(
        "s1",
        Sample {
            timeline: 2,
            senders: vec![row("s2", "async", 1)],
            ..primary_with_rule("")
        },
    );

    lab.observe(
        "s2",
        Sample {
            timeline: 2,
            ..standby(100)
        },
    );

    assert!(
        runs(&lab.command("switchover s2"), |action| matches!(
            action,
            Action::Switchover { .. }
        )),
        "{}",
        lab.last_message()
    );

    lab.observe(
        "p",
        Sample {
            timeline: 2,
            ..standby(100)
        },
    );

    assert!(lab.has(refusal_of("switchover p"), Tone::Bad));
    assert_snapshot!(journals());
}

/// Rejoining the stopped primary keeps the running one.
#[test]
fn running_one_of_two_primaries_is_followed() {
    let mut lab = two_primaries();
    lab.command_ok("heal s1 p");
    lab.command_ok("stop s1");
    assert_eq!(
        lab.model.first_group().primary,
        Some(name("s1")),
        "it may be started again"
    );
    let effects = lab.command("rejoin s1");
    assert_eq!(
        lab.model.first_group().primary,
        Some(name("p")),
        "{}",
        lab.last_message()
    );
    let follows = |e: &Effect| matches!(e, Effect::Run(_, Action::Rejoin { source, node, .. }) if (source, node) == (&name("p"), &name("s1")));
    assert!(effects.iter().any(follows), "{effects:?}");
}

/// One that reads from both in turn goes to the freshest alone, whichever of them was named first.
#[test]
fn reads_move_to_the_freshest_standby() {
    let mut lab = Lab::live(2);
    let seen = |s1: u64| Sample {
        senders: vec![sender("s1", "async", s1, 10), sender("s2", "async", 100, 10)],
        ..primary_with_rule("")
    };
    lab.observe("p", seen(90));
    lab.observe("s1", standby(90));
    lab.observe("s2", standby(100));

    for (route, nodes) in [("standbys", &["s1", "s2"][..]), ("freshest", &["s2"])] {
        lab.command(&format!("readers 2 at 10/s from {route}"));
        assert_eq!(
            lab.model.first_group().readers.targets.nodes,
            nodes.iter().map(|n| name(n)).collect::<Vec<_>>()
        );
    }
}

/// The user who chooses the command sees the steps that were taken for it.
#[test]
fn command_lists_its_steps() {
    let mut lab = Lab::live(1);
    lab.command("kill s1");
    let asked = lab.model.shared.journal.total_entries_written() - 1;
    let killed = ExactStep::Engine("docker kill replab-x-s1".to_owned());
    let id = OpId(lab.model.shared.next_op - 1);
    let steps = vec![killed.clone()];
    lab.msg(Msg::Done(
        id,
        OpOutcome {
            result: Ok(OpOutput::Plain),
            steps,
        },
    ));
    assert_eq!(lab.model.shared.journal.steps_of_entry(asked), [killed]);
}
