//! What the other side of a link can know.

use replab_model::cluster::messages::OpOutput;
use replab_model::cluster::nodes::sample::Sample;

use super::row;
use super::two_primaries;
use crate::support::simulated::{Lab, primary_with_rule};

/// A peer is reported to know something only if the information can reach it.
#[test]
#[expect(clippy::too_many_lines, reason = "it is a list of cases")]
fn peer_is_not_reported_to_know_what_cannot_reach_it() {
    let text = |actions: &[&str]| {
        let mut lab = Lab::live(2);
        for action in actions {
            lab.command_ok(action);
        }
        lab.last_message()
    };
    for (actions, words) in [
        (
            &["kill s1"][..],
            "s1 is killed: its connections closed at once, so p knows",
        ),
        (
            &["cut p s1", "kill s1"],
            "s1 is killed: behind the cut p isn't notified, and still counts it as connected until wal_sender_timeout",
        ),
        (
            &["cut s1 -> p", "kill s1"],
            "s1 is killed: behind the cut p isn't notified, and still counts it as connected until wal_sender_timeout",
        ),
        // What comes from s1 still passes.
        (
            &["cut p -> s1", "kill s1"],
            "s1 is killed: its connections closed at once, so p knows",
        ),
        (
            &["slow p s1 80ms", "kill s1"],
            "s1 is killed: its connections closed at once, and p hears of it 80ms later",
        ),
        (
            &["freeze p", "kill s1"],
            "s1 is killed: p is frozen and learns of it when it is thawed",
        ),
        (&["kill p", "kill s1"], "s1 is killed"),
        (&["stop s1"], "s1 is shut down cleanly"),
        (&["stop p"], "p is shut down cleanly: all its WAL reached s1, s2"),
        (
            &["cut p s1", "stop p"],
            "p is shut down cleanly: all its WAL reached s2; its last WAL may not have reached s1",
        ),
        (
            &["cut p | s1 s2", "stop p"],
            "p is shut down cleanly: its last WAL may not have reached s1, s2",
        ),
        (
            &["kill p"],
            "p is killed: no server accepts writes until p is started or a standby is promoted",
        ),
        (
            &["cut p -> s1"],
            "the link from p to s1 is cut, silently: s1 hears nothing from p, and p still hears s1",
        ),
        (
            &["cut s1 -> p", "cut p -> s1"],
            "the link from p to s1 is cut, silently: neither side is notified",
        ),
        (
            &["freeze p", "cut p -> s1"],
            "the link from p to s1 is cut, silently: s1 hears nothing from p",
        ),
        (
            &["refuse s1 -> p"],
            "connections are refused on the link from s1 to p: open ones are reset, so both sides know at once",
        ),
        (
            &["cut p s1", "refuse s1 -> p"],
            "connections are refused on the link from s1 to p; behind the cut the reset arrives only once it is healed",
        ),
        (
            &["freeze s1", "refuse s1 -> p"],
            "connections are refused on the link from s1 to p: open ones are reset; s1 is frozen and learns of it later",
        ),
        (
            &["cut p s1", "slow p s1 80ms"],
            "everything on the link between p and s1 comes 80ms later, each way, once the cut is healed",
        ),
        (
            &["cut p s1", "slow p | s1 s2 80ms"],
            "everything on every link between p and s1, s2 comes 80ms later, each way, on p–s1 once the cut is healed",
        ),
        (
            &["cut p s1", "throttle p | s1 s2 1MB/s"],
            "every link between p and s1, s2 is limited to 1MB/s, on p–s1 once the cut is healed",
        ),
        (
            &["kill s1", "refuse s1 -> p"],
            "connections are refused on the link from s1 to p: s1 is down, so none is open",
        ),
        (
            &["kill p", "refuse p s1"],
            "connections are refused on the link between p and s1: p is down, so none is open",
        ),
        (
            &["kill s1", "refuse p | s1 s2"],
            "connections are refused on every link between p and s1, s2: open ones are reset, so both sides know at once",
        ),
        (
            &["cut p s1", "refuse p | s1 s2"],
            "connections are refused on every link between p and s1, s2: open ones are reset, so both sides know at once; \
             behind the cut (p–s1) the reset arrives only once it is healed",
        ),
        (
            &["cut p | s1 s2", "refuse p | s1 s2"],
            "connections are refused on every link between p and s1, s2; behind the cut the reset arrives only once it is healed",
        ),
        (
            &["freeze s1", "freeze s2", "refuse p | s1 s2"],
            "connections are refused on every link between p and s1, s2: open ones are reset; s1 and s2 are frozen and learn of \
             it later",
        ),
        (
            &["throttle p s1 1MB/s", "kill s1"],
            "s1 is killed: its connections closed at once, and p learns of it after the data that is already on the slow link",
        ),
        (
            &["freeze s1"],
            "s1 is frozen: connected but silent. The others give up on it only after a timeout",
        ),
        // What a dead primary saw last is over.
        (&["kill p", "freeze s1"], "s1 is frozen: it doesn't respond"),
    ] {
        assert_eq!(text(actions), words, "{actions:?}");
    }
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

    assert_eq!(
        lab.last_message(),
        "p gave up on s1 and closed the connection; behind the cut s1 isn't notified"
    );
}

#[test]
fn killing_one_of_two_primaries_leaves_a_writable_one() {
    let mut lab = two_primaries();
    lab.command_ok("kill s1");
    assert_eq!(lab.last_message(), "s1 is killed; p still accepts writes");
}

/// Only running nodes are listed as remaining.
#[test]
fn a_fenced_primary_leaves_only_those_that_run() {
    let fenced = |actions: &[&str]| {
        let mut lab = two_primaries();
        lab.observe(
            "s1",
            Sample {
                timeline: 2,
                ..primary_with_rule("")
            },
        );
        for action in actions {
            lab.command_ok(action);
        }

        lab.last_message()
    };
    let only = "p is fenced: s1 is the only running primary.";
    assert!(fenced(&["fence p"]).starts_with(only), "{}", fenced(&["fence p"]));
    let mut lab = two_primaries();
    lab.command("fence p");
    let fence = lab.model.shared.next_op - 1;
    lab.command_ok("freeze s1");
    lab.done(fence, Ok(OpOutput::Plain));
    assert_eq!(lab.last_message(), "p is fenced: no primary is running");
}

/// Both are primaries still, and one of them accepts no writes.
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
