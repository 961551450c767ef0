//! Faults of links and nodes: what is refused, what adds up, and what `heal` undoes.

use insta::assert_snapshot;
use replab_cluster::Fault;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::action::Action;
use replab_data::network::links::LinkEnd;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::outcome::{OpOutput, Platform};
use replab_data::tone::Tone;
use replab_lab::messages::Msg;

use super::{brought_up, last_faults, primary};
use crate::support::journal::{HasJournal as _, refusal_of, result_of};
use crate::support::simulated::{Lab, journals, name};

#[test]
fn lost_engine_disables_actions_that_need_it() {
    let mut lab = Lab::with(None);
    lab.msg(Msg::Observed(Observation::Engine(Some("no answer".into()))));
    assert!(lab.command("kill p").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("kill p"));
    lab.msg(Msg::Observed(Observation::Engine(None)));
    let gone = lab.model.groups[0].fault_log.last().unwrap();
    assert_eq!((gone.kind.as_str(), gone.to.is_some()), ("engine-lost", true));
    assert!(!lab.command("kill p").is_empty());
    assert_snapshot!(journals());
}

#[test]
fn heal_undoes_every_fault_by_its_own_verb() {
    let mut lab = Lab::with(None);
    lab.command("cut p s1");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("freeze s2");
    lab.done(2, Ok(OpOutput::Plain));
    let actions: Vec<String> = lab.command("heal").iter().map(|e| format!("{e:?}")).collect();
    assert!(
        actions.iter().any(|a| a.contains("Links")) && actions.iter().any(|a| a.contains("Thaw")),
        "{actions:?}"
    );
    assert!(
        lab.command("heal p s2").is_empty(),
        "a link that isn't cut can't be healed"
    );
}

#[test]
fn faults_of_links_add_up_before_the_first_is_done() {
    let mut lab = Lab::with(None);
    lab.command("cut p -> s1");
    assert_eq!(last_faults(&lab.command("slow p s1 80ms")), "p→s1 cut, p–s1 slow 80ms");
    assert_eq!(
        last_faults(&lab.command("slow p s1 20ms ±5ms")),
        "p→s1 cut, p–s1 slow 20ms ±5ms"
    );
    assert_eq!(
        last_faults(&lab.command("refuse s1 -> p")),
        "p→s1 cut, p–s1 slow 20ms ±5ms, s1→p refused"
    );
    assert_eq!(
        last_faults(&lab.command("heal p -> s1")),
        "s1→p refused, s1→p slow 20ms ±5ms"
    );
    assert_eq!(
        last_faults(&lab.command("throttle client p 1MB/s")),
        "client–p 1MB/s, s1→p refused, s1→p slow 20ms ±5ms"
    );
    assert_eq!(last_faults(&lab.command("heal s1")), "client–p 1MB/s");
    assert_eq!(
        last_faults(&lab.command("cut p | s1 s2")),
        "client–p 1MB/s, p–s1 cut, p–s2 cut"
    );
    lab.command("remove s2");
    lab.done(9, Ok(OpOutput::Plain));
    assert_eq!(
        lab.model.first_group().faults().len(),
        2,
        "{:?}",
        lab.model.first_group().faults()
    );
    lab.command("reset");
    lab.done(10, Ok(brought_up([7])));
    assert!(lab.model.shared.links.is_healthy());
}

#[test]
fn an_isolated_node_is_one_fault() {
    let mut lab = Lab::with(None);
    lab.command("isolate s1");
    assert!(
        matches!(lab.model.first_group().faults()[..], [Fault::Isolated(_)]),
        "{:?}",
        lab.model.first_group().faults()
    );
    lab.command("slow p s1 80ms");
    assert_eq!(lab.model.first_group().faults().len(), 2);
    lab.command("heal client s1");
    assert!(
        !lab.model
            .first_group()
            .faults()
            .iter()
            .any(|f| matches!(f, Fault::Isolated(_)))
    );
}

/// The lab knows the delays it injected: a reply that is late because of them isn't missing.
#[test]
fn slow_is_not_silent() {
    for (command, silent) in [("slow p s1 500ms", false), ("slow p s1 100ms", true)] {
        let mut lab = Lab::with(None);
        lab.command(command);
        lab.wait_ms(2_000);
        let mut sample = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
        sample.senders[0].reply_age_us = Some(1_100_000);
        lab.observe("p", sample);
        assert_eq!(
            matches!(
                lab.model.first_group().replication_status()[0].link,
                LinkStatus::LastKnown { .. }
            ),
            silent,
            "{command}"
        );
    }
}

#[test]
fn unsupported_freeze_is_rejected_up_front() {
    let mut lab = Lab::open(None);
    let why = "this engine can't freeze containers: no control group";
    let up = OpOutput::BroughtUp {
        ms: 500,
        postgres: "18.6".into(),
        system_identifier: 7,
        others: Vec::new(),
        samples: Vec::new(),
        platform: Platform {
            no_freezer: Some(why.into()),
            ..Platform::default()
        },
    };

    for node in ["p", "s1", "s2"] {
        lab.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::State(NodeState::Running),
        )));
    }

    lab.done(0, Ok(up));
    assert!(lab.has(EntryKind::Platform, Tone::Warn) && lab.mentions(why));
    lab.observe_both("");
    assert!(lab.command("freeze s1").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("freeze s1"));
    assert!(!lab.command("kill s1").is_empty(), "other commands are still accepted");
    assert_snapshot!(journals());
}

#[test]
fn direct_links_have_no_faults_and_say_why() {
    let mut lab = Lab::with(None);
    lab.model.shared.platform.direct_links = Some("a firewall".into());
    for text in ["cut p s1", "isolate s1", "slow p s2 80ms"] {
        assert!(lab.command(text).is_empty());
        assert_eq!(lab.last_kind(), refusal_of(text));
    }

    assert!(!lab.command("cut client p").is_empty(), "clients are on this side");
    assert_snapshot!(journals());
}

#[test]
fn impossible_faults_are_rejected_with_a_reason() {
    let mut lab = Lab::with(None);
    for text in [
        "kill s9",
        "thaw s1",
        "start s1",
        "promote p",
        "follow p s1",
        "follow s1 s1",
        "remove p",
        "add s1",
        "cut p s9",
        "isolate s9",
        "cut p p",
        "cut p s1 | p",
        "refuse p -> s1",
        "refuse p -> client",
        "heal s1",
        "heal client p",
        "replay resume s1",
        "heartbeat on",
    ] {
        assert!(lab.command(text).is_empty(), "{text} was let through");
        assert_eq!(lab.last_kind(), refusal_of(text));
    }
    assert_snapshot!(journals());
}

/// Faults belong to pairs: whether one follows the other now doesn't matter.
#[test]
fn a_fault_may_come_before_its_link() {
    for text in [
        "cut s1 s2",
        "cut s1 -> s2",
        "cut s1 | s2",
        "refuse s1 s2",
        "refuse s2 -> s1",
        "slow s1 s2 80ms",
        "throttle s2 -> s1 1MB/s",
    ] {
        let mut lab = Lab::with(None);
        let effects = lab.command(text);
        let [Effect::Run(id, Action::Links(links))] = effects.as_slice() else {
            panic!("{text}: {effects:?}")
        };

        let s1 = LinkEnd::Node(name("s1"));
        let s2 = LinkEnd::Node(name("s2"));
        assert!(links.has_fault(&s1, &s2), "{text}");
        assert!(lab.command(text).is_empty(), "it is so already");
        lab.done(id.0, Ok(OpOutput::Plain));
        assert_eq!(lab.last_kind(), result_of(text));
        assert_eq!(lab.model.first_group().faults().len(), 1, "{text}");
        lab.command("heal s1 s2");
        assert!(lab.model.first_group().faults().is_empty(), "{text}");
    }
    assert_snapshot!(journals());
}
