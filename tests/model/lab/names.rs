//! Names in a synchronous rule that aren't simply those of standbys.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_data::nodes::sample::{ReceiverRow, SlotRow};
use replab_data::tone::Tone;

use super::slots::slot;
use super::*;
use crate::support::journal::{HasJournal as _, failure_of, finding, result_of};
use crate::support::simulated::journals;

/// A lab whose rule names the primary too, as one writes it to keep it over handovers.
fn with_rule(rule: &str) -> Lab {
    let mut lab = Lab::with(None);
    lab.observe("p", primary(rule, &[("s1", "quorum", 100), ("s2", "quorum", 100)], 0));
    lab
}

#[test]
fn a_rule_that_names_the_primary_counts_without_it() {
    let mut lab = Lab::with(None);
    lab.command("sync any 1 (p, s1, s2)");
    assert_eq!(lab.tones(&EntryKind::UnknownNameInRule), [Tone::Plain]);
    let lab = with_rule("ANY 1 (p, s1, s2)");
    assert_eq!(
        lab.model.first_group().describe_rule().text,
        "A commit returns when any 1 of s1, s2 has flushed it. If 2 standbys fail, commits wait. The rule \
         names p too. A server is not its own standby, so p never counts."
    );
    let lab = with_rule("FIRST 1 (p)");
    assert!(
        lab.model
            .first_group()
            .describe_rule()
            .text
            .starts_with("The rule asks for 1 standby but lists none: no commit can ever return.")
    );
    assert_snapshot!(journals());
}

#[test]
fn commits_wait_for_no_primary() {
    let rule = "ANY 2 (p, s1, s2)";
    let mut lab = with_rule(rule);
    lab.observe("p", primary(rule, &[("s1", "quorum", 100)], 3));
    assert_eq!(lab.model.first_group().required_standbys().describe(), "s2");
}

#[test]
fn unknown_name_blocks_nothing_if_enough_others_confirm() {
    let mut lab = Lab::with(None);
    lab.command_ok("sync any 1 (s1, nobody)");
    assert_eq!(lab.tones(&EntryKind::UnknownNameInRule), [Tone::Warn; 1]);
    lab.command_ok("sync any 2 (s1, nobody)");
    assert_eq!(lab.tones(&EntryKind::UnknownNameInRule), [Tone::Warn; 2]);
    lab.command("sync first 1 (p)");
    assert_eq!(lab.tones(&EntryKind::UnknownNameInRule), [Tone::Warn; 3]);
    assert_snapshot!(journals());
}

/// Both who can have confirmed a write answer, so the election is safe; with one of them it isn't.
#[test]
fn an_election_needs_no_answer_of_the_primary_that_is_gone() {
    let dead = || {
        let mut lab = with_rule("ANY 1 (p, s1, s2)");
        lab.command("kill p");
        lab.done(1, Ok(OpOutput::Plain));
        lab.command("failover");
        lab
    };
    let mut lab = dead();
    let effects = lab.done(
        2,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 90), answer("s2", 100)])),
    );
    let Action::Failover { node, rule, .. } = actions(&effects)[0] else {
        panic!("{effects:?}")
    };

    assert_eq!(
        (node, rule.as_ref().map(ToString::to_string)),
        (&name("s2"), Some("any 1 (p, s1)".to_owned()))
    );
    assert_eq!(lab.model.first_group().handovers[0].loss_risk, None);
    let mut lab = dead();
    lab.wait_ms(super::SLOW_STANDBY_GRACE_MS);
    lab.done(2, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])));
    assert!(lab.has(failure_of("failover"), Tone::Bad));
    assert_snapshot!(journals());
}

#[test]
fn manual_promotion_is_covered_without_the_primarys_answer() {
    let mut lab = with_rule("FIRST 1 (p, s1)");
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("promote s1");
    assert_eq!(lab.model.shared.ops[&OpId(2)].unsafe_election, None);
}

/// p under a rule, with these senders: name, process id, state of the rule, what it has flushed; and the walsenders of
/// the slots.
fn fed(rule: &str, senders: &[(&str, i32, &str, u64)], slots: &[(&str, Option<i32>, bool)]) -> Sample {
    let row = |(called, pid, sync, at): &(&str, i32, &str, u64)| {
        let one = primary(rule, &[(called, sync, *at)], 0).senders.remove(0);
        SenderRow { pid: *pid, ..one }
    };
    let slot = |(name, pid, logical): &(&str, Option<i32>, bool)| SlotRow {
        active: pid.is_some(),
        pid: *pid,
        logical: *logical,
        ..slot(name, "reserved", 0)
    };
    let senders = senders.iter().map(row).collect();
    let slots = slots.iter().map(slot).collect();
    Sample {
        senders,
        slots,
        ..primary(rule, &[], 0)
    }
}

const SLOTS: &[(&str, Option<i32>, bool)] = &[("s1", Some(11), false), ("s2", Some(12), false)];

/// Acknowledges writes between two samples of this primary. Returns how many are guaranteed.
fn guaranteed_between(lab: &mut Lab, samples: [Sample; 2], first: u64) -> u64 {
    let [before, after] = samples;
    let guaranteed = |lab: &Lab| replab_data::work::write_ids::count_ids(&lab.model.first_group().ledger.guaranteed);
    lab.observe("p", before);
    let had = guaranteed(lab);
    let range = IdRange {
        client: 1,
        first,
        last: first + 9,
    };
    lab.msg(Msg::Tried(vec![range]));
    lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
    lab.observe("p", after);
    guaranteed(lab) - had
}

#[test]
fn writes_a_namesake_may_have_confirmed_are_not_guaranteed() {
    let rule = "ANY 1 (s1, s2)";
    let both = || fed(rule, &[("s1", 11, "quorum", 100), ("s2", 12, "quorum", 100)], SLOTS);
    let three = || {
        fed(
            rule,
            &[
                ("s1", 11, "quorum", 60),
                ("S1", 99, "quorum", 100),
                ("s2", 12, "quorum", 100),
            ],
            SLOTS,
        )
    };
    let mut lab = Lab::with(None);
    lab.observe("p", both());
    assert_eq!(guaranteed_between(&mut lab, [both(), both()], 1), 10);
    assert_eq!(
        guaranteed_between(&mut lab, [both(), three()], 11),
        0,
        "it came in between"
    );
    assert_snapshot!("rule_with_a_namesake", lab.model.first_group().describe_rule().text);
    lab.settle();
    assert_eq!(guaranteed_between(&mut lab, [three(), both()], 21), 0, "and went");
    lab.settle();
    assert_eq!(
        lab.tones(&finding("p", Symptom::ForeignSender)),
        [Tone::Warn, Tone::Good]
    );
    assert_eq!(guaranteed_between(&mut lab, [both(), both()], 31), 10);

    // The metrics of s1 are its own all the while.
    lab.observe("p", three());
    let status = lab
        .model
        .first_group()
        .standby_status(lab.model.first_group().node(&name("s1")).unwrap());
    assert_eq!(
        (
            status.stages.replayed,
            lab.model
                .first_group()
                .other_senders_with_same_name(lab.model.first_group().node(&name("s1")).unwrap())
                .len()
        ),
        (Some(Lsn(60)), 1)
    );
    assert_snapshot!(journals());
}

/// s1 is away, and its slot lies idle or is a subscription's: the connection with its name is something else.
#[test]
fn matching_name_alone_does_not_identify_the_standby() {
    let rule = "FIRST 1 (s1)";
    let slots: [&[(&str, Option<i32>, bool)]; 3] = [
        &[("s1", None, false)],
        &[("s1", Some(99), true)],
        &[("s1", None, false), ("feed", Some(99), true)],
    ];

    for slots in slots {
        let sample = || fed(rule, &[("s1", 99, "sync", 100), ("s2", 12, "async", 100)], slots);
        let mut lab = Lab::with(None);
        let own = standby(100);
        let receiver = own.receiver.clone().map(|r| ReceiverRow {
            slot: Some("s1".into()),
            ..r
        });
        lab.observe("s1", Sample { receiver, ..own });
        lab.msg(Msg::Observed(Observation::Node(
            name("s1"),
            NodeObservation::State(NodeState::Exited(Some(0))),
        )));
        assert_eq!(guaranteed_between(&mut lab, [sample(), sample()], 1), 0, "{slots:?}");
        assert_eq!(
            lab.model
                .first_group()
                .standby_status(lab.model.first_group().node(&name("s1")).unwrap())
                .link,
            LinkStatus::Disconnected,
            "{slots:?}"
        );
        let words = lab.model.first_group().describe_rule().text;
        assert!(
            words.contains("A connection to p is called s1 and isn't the standby s1, but PostgreSQL counts it."),
            "{words}"
        );
        assert!(!words.contains("Only 0"), "{words}");
    }
}

#[test]
fn standby_is_ambiguous_without_a_slot() {
    let rule = "FIRST 1 (s1)";
    let sample = || fed(rule, &[("s1", 11, "sync", 60), ("s1", 99, "potential", 100)], &[]);
    let mut lab = Lab::with(None);
    assert_eq!(guaranteed_between(&mut lab, [sample(), sample()], 1), 0);
    lab.settle();
    assert!(lab.has(finding("p", Symptom::ForeignSender), Tone::Warn));
    let status = lab
        .model
        .first_group()
        .standby_status(lab.model.first_group().node(&name("s1")).unwrap());
    assert_eq!(status.link, LinkStatus::Connected("streaming".into()), "self-reported");
    assert_eq!((status.stages.sent, status.sync_state), (None, None));
    assert_snapshot!(journals());
}

#[test]
fn an_asterisk_counts_whatever_connects() {
    let sample = |rule: &str| {
        fed(
            rule,
            &[("pg_receivewal", 99, "quorum", 100), ("s1", 11, "quorum", 100)],
            SLOTS,
        )
    };
    let mut lab = Lab::with(None);
    let any = || sample("ANY 1 (*)");
    assert_eq!(guaranteed_between(&mut lab, [any(), any()], 1), 0);
    lab.settle();
    assert!(lab.has(finding("p", Symptom::ForeignSender), Tone::Warn));

    // Listed by its name it is one that an election asks for, and never gets an answer of.
    let listed = || sample("ANY 1 (s1, pg_receivewal)");
    lab.observe("p", listed());
    assert_eq!(guaranteed_between(&mut lab, [listed(), listed()], 11), 10);

    // Named like the primary it counts, where the rule names the primary.
    let own = || {
        fed(
            "ANY 1 (p, s1)",
            &[("p", 99, "quorum", 100), ("s1", 11, "quorum", 100)],
            SLOTS,
        )
    };
    lab.observe("p", own());
    assert_eq!(guaranteed_between(&mut lab, [own(), own()], 21), 0);
    assert_snapshot!(journals());
}

/// Every standby is frozen; these senders are there: name, process id, state of the rule. The nodes' own are those of
/// [`SLOTS`].
fn all_frozen(rule: &str, senders: &[(&str, i32, &str)]) -> Lab {
    let mut lab = Lab::with(None);
    for (id, node) in [(1, "s1"), (2, "s2")] {
        lab.command(&format!("freeze {node}"));
        lab.done(id, Ok(OpOutput::Plain));
    }

    let senders: Vec<_> = senders
        .iter()
        .map(|(name, pid, sync)| (*name, *pid, *sync, 100))
        .collect();
    lab.observe("p", fed(rule, &senders, SLOTS));
    lab
}

/// The reported commit status: its text, the standbys needed, and whether commits are blocked.
fn commit_status(lab: &Lab) -> (String, String, bool) {
    let needs = lab.model.first_group().required_standbys();
    (
        lab.model.first_group().describe_rule().text,
        needs.describe(),
        needs.blocked,
    )
}

/// PostgreSQL counts connections: a namesake's confirmation releases commits even if the standby is silent.
#[test]
fn commits_return_when_a_namesake_confirms() {
    let quorum = [("s1", 11, "quorum"), ("s1", 99, "quorum"), ("s2", 12, "quorum")];
    let (words, needs, held) = commit_status(&all_frozen("ANY 1 (s1, s2)", &quorum));
    let lead = "A commit returns when any 1 of s1, another s1, s2 has flushed it. If one more standby fails, commits wait. Another";
    assert!(words.starts_with(lead), "{words}");
    assert_eq!((needs.as_str(), held), ("another s1", false));

    // Of a FIRST rule's one PostgreSQL says which.
    for (own, other, lead, whom, is_held) in [
        (
            "potential",
            "sync",
            "A commit returns only after another s1 has flushed it.",
            "another s1",
            false,
        ),
        (
            "sync",
            "potential",
            "A commit returns only after s1 has flushed it.",
            "s1",
            true,
        ),
    ] {
        let senders = [("s1", 11, own), ("s1", 99, other), ("s2", 12, "async")];
        let (words, needs, held) = commit_status(&all_frozen("FIRST 1 (s1)", &senders));
        assert!(words.starts_with(lead), "{words}");
        assert_eq!(
            words.contains("s1 is silent but still counts as connected, so commits will wait"),
            is_held,
            "{words}"
        );
        assert_eq!((needs.as_str(), held), (whom, is_held));
    }

    // Two of one name are two.
    let two = || {
        fed(
            "FIRST 2 (s1)",
            &[("s1", 11, "sync", 100), ("s1", 99, "sync", 100)],
            SLOTS,
        )
    };
    let mut lab = Lab::with(None);
    lab.observe("p", two());
    let (words, needs, held) = commit_status(&lab);
    assert!(
        words.starts_with("A commit returns only after s1 and another s1 have flushed it."),
        "{words}"
    );
    assert_eq!((needs.as_str(), held), ("s1 and another s1", false));
}

/// A receiver that is no node confirms like any other.
#[test]
fn commits_return_when_an_external_receiver_confirms() {
    let senders = |sync| [("recv", 99, sync), ("s1", 11, sync), ("s2", 12, sync)];
    let (words, needs, held) = commit_status(&all_frozen("FIRST 1 (recv)", &senders("sync")));
    assert!(
        words.starts_with("A commit returns only after recv has flushed it."),
        "{words}"
    );
    assert!(!words.contains("No standby is called"), "{words}");
    assert_eq!((needs.as_str(), held), ("recv", false));
    let (words, needs, held) = commit_status(&all_frozen("ANY 1 (*)", &senders("quorum")));
    assert!(
        words.starts_with("A commit returns when any standby that connects (s1, s2, recv) has flushed it. If one more")
    );
    assert_eq!((needs.as_str(), held), ("recv", false));

    // Frozen itself, or without anything to replay where commits wait for that, it confirms nothing.
    let mut lab = all_frozen("FIRST 1 (recv)", &senders("sync"));
    lab.command("commit remote_apply");
    let mut p = fed("FIRST 1 (recv)", &[("recv", 99, "sync", 100)], SLOTS);
    p.senders[0].replay = None;
    lab.observe("p", p);
    let (words, needs, held) = commit_status(&lab);
    assert!(words.contains("recv isn't replaying, so commits will wait."), "{words}");
    assert_eq!((needs.as_str(), held), ("recv", true));
    let mut p = fed("FIRST 1 (recv)", &[("recv", 99, "sync", 100)], SLOTS);
    p.senders[0].reply_age_us = Some(20_000_000);
    lab.observe("p", p);
    assert!(
        commit_status(&lab)
            .0
            .contains("recv is silent but still counts as connected, so commits will wait"),
        "{}",
        commit_status(&lab).0
    );
}

/// PostgreSQL passes over a receiver that never says that it has flushed anything.
#[test]
fn receiver_that_never_flushes_does_not_count() {
    let mut lab = all_frozen("ANY 1 (s1)", &[]);
    let mut p = fed(
        "ANY 1 (s1)",
        &[("s1", 11, "quorum", 100), ("s1", 99, "potential", 100)],
        SLOTS,
    );
    p.senders[1].flush = None;
    lab.observe("p", p);
    let (words, needs, held) = commit_status(&lab);
    assert!(words.contains("s1 isn't responding: commits will wait."), "{words}");
    assert!(
        !words.contains("called s1"),
        "a connection that confirms nothing voids no guarantee: {words}"
    );
    assert_eq!((needs.as_str(), held), ("s1", true));
    let mut lab = Lab::with(None);
    let mut p = fed(
        "ANY 1 (*)",
        &[("s1", 11, "quorum", 100), ("recv", 99, "quorum", 100)],
        SLOTS,
    );
    p.senders[1].flush = None;
    assert_eq!(
        guaranteed_between(&mut lab, [p.clone(), p], 1),
        10,
        "it has confirmed none of them"
    );
}

/// Under FIRST another of the name counts only where PostgreSQL says so, and may be next at any moment.
#[test]
fn inactive_namesake_is_not_reported_but_voids_guarantees() {
    let mut lab = Lab::with(None);
    let p = || {
        fed(
            "FIRST 1 (s1)",
            &[("s1", 11, "sync", 100), ("s1", 99, "potential", 100)],
            SLOTS,
        )
    };
    assert_eq!(guaranteed_between(&mut lab, [p(), p()], 1), 0);
    assert!(
        !commit_status(&lab).0.contains("called s1"),
        "{}",
        commit_status(&lab).0
    );

    lab.observe(
        "p",
        fed(
            "FIRST 1 (s1)",
            &[("s1", 11, "potential", 100), ("s1", 99, "sync", 100)],
            SLOTS,
        ),
    );

    assert!(
        commit_status(&lab)
            .0
            .contains("A connection to p is called s1 and isn't the standby s1"),
        "{}",
        commit_status(&lab).0
    );
}

/// PostgreSQL never counts a connection twice.
#[test]
fn a_name_that_is_listed_twice_counts_once() {
    let mut lab = Lab::with(None);
    lab.observe("p", fed("ANY 2 (s1, S1)", &[("s1", 11, "quorum", 100)], SLOTS));
    let (words, needs, held) = commit_status(&lab);
    assert!(words.contains("no commit can ever return"), "{words}");
    assert_eq!((needs.as_str(), held), ("another standby", true));
}

#[test]
fn connected_receivers_are_not_reported_as_absent() {
    let mut lab = Lab::with(None);
    lab.observe(
        "p",
        fed("", &[("recv", 99, "async", 100), ("s1", 11, "async", 100)], SLOTS),
    );
    lab.command("sync first 1 (recv)");
    assert_eq!(lab.count(&EntryKind::UnknownNameInRule), 0);

    lab.done(
        1,
        Ok(OpOutput::Rule {
            names: "FIRST 1 (recv)".into(),
        }),
    );
    assert_eq!(lab.last_kind(), result_of("sync first 1 (recv)"));

    // What bears the server's own name counts, too.
    lab.observe("p", fed("FIRST 1 (p)", &[("p", 99, "sync", 100)], SLOTS));
    let (words, needs, held) = commit_status(&lab);
    assert!(
        words.starts_with("A commit returns only after another p has flushed it."),
        "{words}"
    );
    assert_eq!(
        (needs.as_str(), held, words.contains("p never counts")),
        ("another p", false, false)
    );
    assert_snapshot!(journals());
}

/// What a dead server saw last says nothing about where its standbys went since.
#[test]
fn a_standby_that_was_moved_is_no_impostor_on_the_dead_primary() {
    let mut lab = Lab::with(None);
    lab.observe(
        "p",
        fed(
            "ANY 1 (s1, s2)",
            &[("s1", 11, "quorum", 100), ("s2", 12, "quorum", 100)],
            SLOTS,
        ),
    );
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("follow s2 s1");
    lab.done(2, Ok(OpOutput::Plain));
    let below = fed("", &[("s2", 21, "async", 100)], &[("s2", Some(21), false)]);
    lab.observe(
        "s1",
        Sample {
            senders: below.senders,
            slots: below.slots,
            ..standby(100)
        },
    );
    lab.command("failover");
    let effects = lab.done(
        3,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 100), answer("s2", 100)])),
    );
    assert!(
        actions(&effects)
            .iter()
            .any(|action| matches!(action, Action::Failover { .. })),
        "{effects:?}"
    );

    assert!(lab.has(EntryKind::Elected, Tone::Plain));
    assert_snapshot!(journals());
}

/// Its old connection lives on behind a cut, and is its own.
#[test]
fn stale_connection_behind_a_cut_belongs_to_the_standby() {
    let mut lab = Lab::with(None);
    for (id, command) in [(1, "cut p s2"), (2, "follow s2 s1")] {
        lab.command(command);
        lab.done(id, Ok(OpOutput::Plain));
    }

    let below = fed("", &[("s2", 21, "async", 100)], &[("s2", Some(21), false)]);
    lab.observe(
        "s1",
        Sample {
            senders: below.senders,
            slots: below.slots,
            ..standby(100)
        },
    );

    lab.observe(
        "p",
        fed(
            "ANY 1 (s2)",
            &[("s1", 11, "async", 100), ("s2", 12, "quorum", 100)],
            SLOTS,
        ),
    );

    assert!(
        !lab.model
            .first_group()
            .describe_rule()
            .text
            .contains("isn't the standby s2"),
        "{}",
        lab.model.first_group().describe_rule().text
    );
}

/// Which sender is its own isn't known: what it says itself counts only as long as it can know.
#[test]
fn report_of_a_frozen_or_cut_off_standby_is_stale() {
    let link = |command: &str, own_age_ms: i64, ages_ms: [i64; 2]| {
        let mut lab = Lab::with(None);
        let mut p = fed("", &[("s1", 11, "async", 100), ("s1", 99, "async", 100)], &[]);
        for (row, age) in p.senders.iter_mut().zip(ages_ms) {
            row.reply_age_us = Some(age * 1_000);
        }

        lab.observe("p", p);
        let own = standby(100);
        let receiver = own.receiver.clone().map(|r| ReceiverRow {
            last_msg_age_us: Some(own_age_ms * 1_000),
            ..r
        });
        lab.observe("s1", Sample { receiver, ..own });
        if !command.is_empty() {
            lab.command(command);
            lab.done(1, Ok(OpOutput::Plain));
        }

        lab.wait_ms(2_000);
        lab.model
            .first_group()
            .standby_status(lab.model.first_group().node(&name("s1")).unwrap())
            .link
    };
    let streams = LinkStatus::Connected("streaming".into());
    assert_eq!(link("", 10, [10, 9_000]), streams);

    for (command, own, ages) in [
        ("freeze s1", 10, [10, 10]),
        ("freeze p", 10, [10, 10]),
        ("cut p -> s1", 900, [10, 10]),
        ("cut s1 -> p", 10, [10, 900]),
        ("cut p s1", 10, [900, 10]),
    ] {
        let link = link(command, own, ages);
        assert!(matches!(link, LinkStatus::LastKnown { .. }), "{command}: {link:?}");
    }

    // One direction is cut, and traffic in the other shows that it is alive.
    assert_eq!(link("cut p -> s1", 10, [10, 9_000]), streams);
    assert_eq!(link("kill s1", 10, [10, 10]), LinkStatus::Disconnected);
}
