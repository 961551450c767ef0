//! Two histories, two primaries, and who follows whom.

use insta::assert_snapshot;
use replab_cluster::Fault;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::action::Action;
use replab_data::failover::Probe;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation, Role, Sample};
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::tone::Tone;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::{Lsn, OpId};
use replab_lab::messages::Msg;

use super::{actions, answer, asked_both, dies, primary, taken_over, verdict, watched};
use crate::support::journal::{HasJournal as _, failure_of, refusal_of, result_of};
use crate::support::simulated::{Lab, journals, name, standby};

/// p is dead, s1 elected and promoted; `followed` are those that were repointed.
fn handed_to_s1(lab: &mut Lab, followed: &[&str]) {
    lab.command("kill p");
    let id = lab.model.shared.next_op;
    lab.done(id - 1, Ok(OpOutput::Plain));
    lab.command("failover");
    lab.done(id, Ok(OpOutput::StandbysPolled(vec![answer("s1", 100)])));
    lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s1"))));
    let followed = followed.iter().map(|n| name(n)).collect();
    let taken = HandoverResult {
        timeline: 2,
        fork: Some(Lsn(100)),
        names: String::new(),
        missed: vec![],
        followed,
    };
    lab.done(id, Ok(OpOutput::HandedOver(taken)));
}

fn follows(effects: &[Effect]) -> Vec<String> {
    let text = |action: &Action| match action {
        Action::Follow { standby, upstream } => Some(format!("{standby} {upstream}")),
        _ => None,
    };
    actions(effects).into_iter().filter_map(text).collect()
}

#[test]
fn standby_absent_at_failover_is_repointed_on_return() {
    let mut lab = Lab::with(None);
    lab.command("freeze s2");
    lab.done(1, Ok(OpOutput::Plain));
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::Unreachable("no answer".into()),
    )));
    handed_to_s1(&mut lab, &[]);
    assert!(lab.has(EntryKind::LateStandby, Tone::Warn));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "it doesn't hear yet");
    lab.command("thaw s2");
    let id = lab.model.shared.next_op - 1;
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::State(NodeState::Running),
    )));
    assert_eq!(
        follows(&lab.msg(Msg::Tick)),
        [""; 0],
        "the last sample predates its outage"
    );
    lab.observe("s2", standby(90));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "it is still being thawed");
    lab.done(id, Ok(OpOutput::Plain));
    assert_eq!(follows(&lab.msg(Msg::Tick)), ["s2 s1"]);
    assert!(lab.has(EntryKind::LateStandbyReturned, Tone::Plain));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "once");

    // A user's command in the meantime takes precedence.
    let mut lab = Lab::with(None);
    lab.command("kill s2");
    lab.done(1, Ok(OpOutput::Plain));
    handed_to_s1(&mut lab, &[]);
    lab.model.groups[0].nodes[2].upstream = Some(name("s1"));
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::State(NodeState::Running),
    )));
    lab.observe("s2", standby(90));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0]);
    assert!(lab.model.first_group().late_standbys.is_empty());
    assert_snapshot!(journals());
}

#[test]
fn two_promotions_off_one_timeline_are_two_timelines() {
    let mut lab = Lab::with(None);
    for (node, fork) in [("s1", 90), ("s2", 100)] {
        lab.command(&format!("promote {node}"));
        let promoted = OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(fork)),
            names: String::new(),
        };
        lab.done(lab.model.shared.next_op - 1, Ok(promoted));
        lab.observe(
            node,
            Sample {
                timeline: 2,
                ..primary("", &[], 0)
            },
        );
    }

    // A third one follows neither: it continues from the first, whatever its number, and is promoted outside the lab.
    lab.observe("p", standby(100));
    lab.observe(
        "p",
        Sample {
            timeline: 3,
            ..primary("", &[], 0)
        },
    );
    let timelines = |t: &replab_cluster::failover::handover::Timeline| (t.id, t.parent, t.fork, t.node.to_string());
    let all: Vec<_> = lab.model.first_group().timelines.iter().map(timelines).collect();
    let of = |id, parent, fork: Option<u64>, node: &str| (id, parent, fork.map(Lsn), node.to_owned());
    let first = of(1, None, None, "p");
    let s1 = of(2, Some(1), Some(90), "s1");
    let s2 = of(2, Some(1), Some(100), "s2");
    assert_eq!(all, [first, s1, s2, of(3, Some(1), None, "p")]);
}

#[test]
fn split_brain_is_flagged_with_the_cost_of_each_choice() {
    let mut lab = Lab::with(None);
    assert_eq!(lab.model.first_group().describe_split_brain(), None);
    lab.command("target p");
    lab.command("promote s1");
    let id = lab.model.shared.next_op - 1;
    lab.done(
        id,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        }),
    );
    lab.observe("p", primary("", &[], 0));
    lab.observe("p", primary("", &[], 0));
    assert_eq!(lab.count(&EntryKind::SecondPrimary(name("p"))), 1);
    assert!(lab.model.first_group().describe_split_brain().is_some());
    lab.command("rejoin s1");

    assert_eq!(lab.last_kind(), refusal_of("rejoin s1"));

    // A running one must always be fenced first.
    assert!(lab.command("rejoin p").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("rejoin p"));
    let next = replab_chaos::repair::next_repair_command(lab.model.first_group(), 0).map(|c| c.to_string());
    assert_eq!(next.as_deref(), Some("fence p"), "chaos does so, too");
    let range = |first, last| IdRange { client: 1, first, last };
    lab.msg(Msg::Tried(vec![range(1, 20)]));
    lab.msg(Msg::Wrote(vec![(range(1, 20), Ack::Acked)]));
    lab.command("verify");
    let rows = |ranges: &[(u64, u64)]| NodeReading::Rows {
        present: [(1, ranges.iter().copied().collect())].into(),
        system_identifier: 7,
        marker: Some("lab".into()),
    };
    let nodes = [(name("p"), rows(&[(1, 15)])), (name("s1"), rows(&[(1, 10), (16, 20)]))].into();
    lab.done(
        lab.model.shared.next_op - 1,
        Ok(OpOutput::Verified(ClusterReading {
            nodes,
            ..ClusterReading::default()
        })),
    );
    assert!(lab.has(result_of("verify"), Tone::Warn));
    for condition in ["only_on(p) = 5", "lost_if_it_loses(s1) = 5", "lost = 5"] {
        let condition: replab_lesson::condition::Condition = condition.parse().unwrap();
        assert!(
            condition.holds_with_value(lab.model.first_group().state()).0,
            "{condition}"
        );
    }
    assert_snapshot!(journals());
}

/// Of a node that was just started nothing is known: a former primary may come back as a standby.
#[test]
fn a_former_primary_is_no_rival_before_it_has_answered() {
    let mut lab = Lab::with(None);
    let state = |s| Msg::Observed(Observation::Node(name("p"), NodeObservation::State(s)));
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    taken_over(&mut lab, "s1");
    lab.msg(state(NodeState::Running));
    assert_eq!(
        (
            lab.model.first_group().rival_primaries().count(),
            lab.model.first_group().faults()
        ),
        (0, vec![])
    );
    lab.observe("p", standby(100));
    assert_eq!(lab.model.first_group().rival_primaries().count(), 0);
    lab.observe("p", primary("", &[], 0));
    assert_eq!(
        (
            lab.model.first_group().rival_primaries().count(),
            lab.model.first_group().faults()
        ),
        (1, vec![Fault::Rival(name("p"))])
    );

    assert_eq!(
        lab.model
            .first_group()
            .fault_log
            .iter()
            .filter(|f| f.kind == "second-primary")
            .count(),
        1
    );
}

/// The elected one went down while the others were being repointed: it is the primary, and no standby followed it.
#[test]
fn aborted_failover_reports_no_timings() {
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    dies(&mut lab);
    let id = lab.model.shared.next_op - 1;
    asked_both(&mut lab, id, 100);
    lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s1"))));
    lab.done(id, Err("the database system is shutting down".into()));
    lab.msg(Msg::FirstAck(name("s1")));
    assert!(lab.has(failure_of("failover"), Tone::Bad));
    assert_eq!(lab.count(&EntryKind::HandoverTimings), 0);
    assert_eq!(lab.model.first_group().primary, Some(name("s1")));
    assert_snapshot!(journals());
}

/// Colours show what happened to the cluster, not whether the command succeeded.
#[test]
fn damage_is_never_shown_as_success() {
    let mut lab = Lab::with(None);
    for (order, tone) in [
        ("freeze s1", Tone::Warn),
        ("thaw s1", Tone::Good),
        ("replay pause s1", Tone::Warn),
        ("sync first 1 (s2)", Tone::Good),
        ("sync off", Tone::Plain),
        ("stop s2", Tone::Warn),
        ("start s2", Tone::Good),
        ("kill p", Tone::Warn),
    ] {
        let id = lab
            .command(order)
            .iter()
            .find_map(|e| if let Effect::Run(id, _) = e { Some(id.0) } else { None })
            .unwrap();

        let done = match order {
            "sync first 1 (s2)" => OpOutput::Rule {
                names: "FIRST 1 (s2)".into(),
            },
            _ => OpOutput::Plain,
        };
        lab.done(id, Ok(done));
        let entry = lab.model.shared.journal.entries().next_back().unwrap();
        assert_eq!(entry.tone, tone, "{order}: {}", entry.text);
    }
}

/// A loss that no guarantee covered is reported with what was guaranteed and whether that held.
#[test]
fn asynchronous_loss_is_explained_by_guarantees() {
    for (level, rule) in [("off", ""), ("off", "FIRST 1 (s1)"), ("local", "")] {
        let mut lab = Lab::with(None);
        lab.command(&format!("commit {level}"));
        // A rule that was in force for a while, and isn't any more.
        for rule in [rule, ""] {
            lab.observe("p", primary(rule, &[("s1", "async", 100), ("s2", "async", 100)], 0));
        }

        let range = IdRange {
            client: 1,
            first: 1,
            last: 10,
        };
        lab.msg(Msg::Tried(vec![range]));
        lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        lab.observe_both("");
        assert_eq!(verdict(&mut lab, "p", &[(1, 3)]), "sound");
        assert_eq!(lab.tones(&result_of("verify")), [Tone::Warn]);
    }
    assert_snapshot!(journals());
}

/// replab and its relays were suspended for 20 s: the stall is attributed to replab, not to a node.
#[test]
fn replab_stall_is_not_blamed_on_nodes() {
    let mut lab = Lab::with(None);
    lab.command("auto-failover on");
    lab.wait_ms(3_000);
    let probed = |lab: &mut Lab| {
        for (node, role) in [("p", Role::Primary), ("s1", Role::Standby), ("s2", Role::Standby)] {
            lab.msg(Msg::Probed(
                name(node),
                Probe::Answered {
                    role,
                    wal: Lsn(100),
                    streams: true,
                },
            ));
        }
    };
    probed(&mut lab);
    lab.observe_both("FIRST 1 (s1)");
    lab.wait_ms(50);
    let text = lab.model.shared.journal.total_entries_written();

    // What p says at the first samples after it: nothing came for 20 s, and a commit waited all that time; then s2 is
    // gone.
    let silent = |age_us: i64, standbys: &[(&str, &str, u64)]| {
        let mut sample = primary("FIRST 1 (s1)", standbys, 1);
        sample.wal = Lsn(200);
        for row in &mut sample.senders {
            (row.write, row.reply_age_us) = (Some(Lsn(100)), Some(age_us));
        }
        sample
    };
    lab.at += 20_000_000;
    lab.msg(Msg::Stalled(20_000));
    let both = [("s1", "sync", 100), ("s2", "potential", 100)];
    lab.observe("p", silent(20_100_000, &both));
    assert!(
        lab.model
            .first_group()
            .replication_status()
            .iter()
            .all(|status| matches!(status.link, LinkStatus::Connected(_))),
        "{:?}",
        lab.model.first_group().replication_status()
    );
    lab.wait_ms(100);
    lab.observe("p", silent(20_200_000, &both[..1]));
    for _ in 0..20 {
        probed(&mut lab);
        lab.wait_ms(100);
    }

    let reported: Vec<_> = lab
        .model
        .shared
        .journal
        .entries_since(text)
        .map(|entry| &entry.kind)
        .collect();
    assert_eq!(reported, [&EntryKind::Stalled]);
    assert!(
        lab.model.first_group().handovers.is_empty() && lab.model.first_group().link_timeout_countdowns().is_empty()
    );

    // Problems that persist are reported.
    lab.wait_ms(2_000);
    lab.observe("p", silent(24_300_000, &both[..1]));
    assert!(lab.has(EntryKind::LinkState(name("s1")), Tone::Warn));
    assert!(lab.has(EntryKind::LinkState(name("s2")), Tone::Warn));
    assert!(lab.has(EntryKind::BlockedCommits(1), Tone::Warn));
    assert_snapshot!(journals());
}
