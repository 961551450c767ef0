//! What the other side of a link can know.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_data::nodes::sample::{NodeObservation, Observation, Sample};
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;

use super::{row, two_primaries};
use crate::support::journal::{HasJournal as _, result_of};
use crate::support::simulated::{Lab, journals, name, primary_with_rule};
use crate::ui::screens::{picture, view};

/// A peer is reported to know something only if the information can reach it.
#[test]
fn peer_is_not_reported_to_know_what_cannot_reach_it() {
    for actions in [
        &["kill s1"][..],
        &["cut p s1", "kill s1"],
        &["cut s1 -> p", "kill s1"],
        // What comes from s1 still passes.
        &["cut p -> s1", "kill s1"],
        &["slow p s1 80ms", "kill s1"],
        &["freeze p", "kill s1"],
        &["kill p", "kill s1"],
        &["stop s1"],
        &["stop p"],
        &["cut p s1", "stop p"],
        &["cut p | s1 s2", "stop p"],
        &["kill p"],
        &["cut p -> s1"],
        &["cut s1 -> p", "cut p -> s1"],
        &["freeze p", "cut p -> s1"],
        &["refuse s1 -> p"],
        &["cut p s1", "refuse s1 -> p"],
        &["freeze s1", "refuse s1 -> p"],
        &["cut p s1", "slow p s1 80ms"],
        &["cut p s1", "slow p | s1 s2 80ms"],
        &["cut p s1", "throttle p | s1 s2 1MB/s"],
        &["kill s1", "refuse s1 -> p"],
        &["kill p", "refuse p s1"],
        &["kill s1", "refuse p | s1 s2"],
        &["cut p s1", "refuse p | s1 s2"],
        &["cut p | s1 s2", "refuse p | s1 s2"],
        &["freeze s1", "freeze s2", "refuse p | s1 s2"],
        &["throttle p s1 1MB/s", "kill s1"],
        &["freeze s1"],
        // What a dead primary saw last is over.
        &["kill p", "freeze s1"],
    ] {
        let mut lab = Lab::live(2);
        for action in actions {
            lab.command_ok(action);
        }
    }
    assert_snapshot!(journals());
}

/// The upstream gave up; the standby, behind the cut, continues believing.
#[test]
fn standby_dropped_behind_a_cut_is_unaware() {
    let mut lab = Lab::live(2);
    lab.command_ok("cut p s1");
    lab.observe_all("", &[("s1", 5_000)]);
    lab.observe(
        "p",
        Sample {
            senders: vec![row("s2", "async", 1)],
            ..primary_with_rule("")
        },
    );

    assert_eq!(lab.last_kind(), EntryKind::LinkState(name("s1")));
    assert_snapshot!(journals());
}

#[test]
fn killing_one_of_two_primaries_leaves_a_writable_one() {
    let mut lab = two_primaries();
    lab.command_ok("kill s1");
    assert_eq!(lab.last_kind(), result_of("kill s1"));
    assert_snapshot!(journals());
}

/// Only running nodes are listed as remaining.
#[test]
fn a_fenced_primary_leaves_only_those_that_run() {
    let mut lab = two_primaries();
    lab.observe(
        "s1",
        Sample {
            timeline: 2,
            ..primary_with_rule("")
        },
    );
    lab.command_ok("fence p");
    let mut lab = two_primaries();
    lab.command("fence p");
    let fence = lab.model.shared.next_op - 1;
    lab.command_ok("freeze s1");
    lab.done(fence, Ok(OpOutput::Plain));
    assert_eq!(lab.last_kind(), result_of("fence p"));
    assert_snapshot!(journals());
}

/// Both are primaries still, and one of them accepts no writes.
#[test]
fn a_second_primary_that_refuses_connections_is_not_said_to_accept_writes() {
    let state_line = |lab: &Lab| {
        picture(&lab.model, &view(), (120, 30))
            .lines()
            .nth(1)
            .unwrap()
            .to_owned()
    };
    let mut lab = two_primaries();
    assert!(state_line(&lab).contains("accept writes"), "{}", state_line(&lab));

    let refusal = NodeObservation::Unreachable("the database system is shutting down".to_owned().into());
    lab.msg(Msg::Observed(Observation::Node(name("s1"), refusal)));
    let line = state_line(&lab);
    assert!(
        line.contains("SPLIT BRAIN") && !line.contains("accept writes"),
        "{line}"
    );
}

#[test]
fn stopped_or_frozen_primary_is_not_split_brain() {
    for action in ["kill s1", "freeze s1"] {
        let mut lab = two_primaries();
        assert_eq!(
            lab.model.first_group().split_brain_primaries().map(|all| all.len()),
            Some(2)
        );
        lab.command_ok(action);
        assert_eq!(
            (
                lab.model.first_group().split_brain_primaries(),
                lab.model.first_group().describe_split_brain()
            ),
            (None, None),
            "{action}"
        );
    }
}
