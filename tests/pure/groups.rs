//! A lab of two independent groups, each with its own primary, rule, clients and ledger.

use crate::kit::by_hand::{Lab, brought_up, name, sample};
use insta::assert_snapshot;
use replab::keys::{Intent, Key, KeyInput};
use replab::model::commands::act::Act;
use replab::model::lab::messages::{Effect, Msg};
use replab::model::nodes::sample::{NodeState, Role, Sample};
use replab::model::nodes::topology::{NodePlan, Topology};
use replab::model::work::ledger::{Ack, IdRange};
use replab::model::{Model, Stage};
use replab::report::{ENDINGS, Report};
use replab::ui::View;

/// a: p with s1. b: q with t1.
fn two() -> Lab {
    let plan = |node: &str, upstream: Option<&str>, group: &str| NodePlan {
        upstream: upstream.map(name),
        group: Some(name(group)),
        ..NodePlan::of(name(node))
    };
    let nodes =
        vec![plan("p", None, "a"), plan("s1", Some("p"), "a"), plan("q", None, "b"), plan("t1", Some("q"), "b")];
    let mut lab = Lab::of(Topology { nodes, ..Topology::default() }, None, 0);
    lab.comes_up();
    assert_eq!(lab.model.shared.stage, Stage::Live);
    look(&mut lab);
    lab
}

fn look(lab: &mut Lab) {
    for (node, role, cluster) in
        [("p", Role::Primary, 7), ("s1", Role::Standby, 7), ("q", Role::Primary, 8), ("t1", Role::Standby, 8)]
    {
        lab.see(node, Sample { system_identifier: cluster, ..sample(role, 100) });
    }
}

fn groups(lab: &Lab) -> [Model<'_>; 2] {
    let all: Vec<Model> = lab.model.iter().collect();
    all.try_into().unwrap()
}

#[test]
fn two_primaries_of_two_groups_are_no_split_brain() {
    let mut lab = two();
    lab.wait_ms(1_000);
    look(&mut lab);
    for model in groups(&lab) {
        assert_eq!(model.split_brain(), None);
        assert_eq!((model.nodes.len(), model.foreign_node.as_ref(), model.faults().len()), (2, None, 0));
    }
    assert!(!lab.said("a primary too") && !lab.said("another cluster"), "{}", lab.last_words());
    let primaries = groups(&lab).map(|model| model.primary.as_ref().unwrap().to_string());
    assert_eq!(primaries, ["p", "q"]);
}

#[test]
fn each_group_has_books_of_its_own() {
    let mut lab = two();
    let ids = |client, to| IdRange { client, first: 1, last: to };
    lab.msg(Msg::Tried(vec![ids(1, 5)]));
    lab.msg(Msg::Wrote(vec![(ids(1, 5), Ack::Acked)]));
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(1, 3)]))));
    lab.msg(Msg::Of(1, Box::new(Msg::Wrote(vec![(ids(1, 2), Ack::Acked)]))));
    let counts = groups(&lab).map(|model| (model.ledger.counts().tried, model.ledger.counts().acked));
    assert_eq!(counts, [(5, 5), (3, 2)]);
}

#[test]
fn a_command_acts_on_the_group_of_the_node_that_it_names() {
    let mut lab = two();
    lab.act("kill q");
    lab.state("q", NodeState::Exited(Some(137)));
    let [a, b] = groups(&lab);
    assert!(a.faults().is_empty() && b.faults().len() == 1);
    assert!(
        lab.said("b: q is killed: no server of group b accepts writes until q is started or a standby is promoted")
    );
    let begun = lab.say("promote t1");
    assert!(matches!(&begun[..], [.., Effect::Run(_, Act::Promote(node))] if *node == name("t1")), "{begun:?}");
    assert!(lab.say("cut p t1").is_empty());
    assert_eq!(lab.last_words(), "cut p t1: p and t1 are in different groups, and nothing links them");
    assert!(lab.say("kill x").is_empty());
    assert_eq!(lab.last_words(), "kill x: there is no node x; there are p, s1, q, t1");
}

#[test]
fn a_command_without_a_node_says_which_groups_there_are() {
    let mut lab = two();
    for (left_out, choices) in [
        ("sync off", "in which group? `sync off in a` or `sync off in b`"),
        ("write 5", "in which group? `write 5 by a` or `write 5 by b`"),
        ("failover", "in which group? `failover in a` or `failover in b`"),
    ] {
        assert!(lab.say(left_out).is_empty());
        assert!(lab.last_words().ends_with(choices), "{}", lab.last_words());
    }
    let begun = lab.say("sync first 1 (t1) in b");
    assert!(matches!(&begun[..], [.., Effect::Run(_, Act::ApplyRule { node, .. })] if *node == name("q")), "{begun:?}");
    assert_eq!(lab.say("write 5 by b"), [Effect::Of(1, Box::new(Effect::Burst(5)))]);
    assert_eq!(lab.say("write 5 by a"), [Effect::Burst(5)]);
    lab.say("pause by b");
    assert_eq!(groups(&lab).map(|model| model.writer.plan.paused), [false, true]);
    lab.say("sync off in c");
    assert_eq!(lab.last_words(), "sync off in c: there is no group c; there are a, b");
}

#[test]
fn a_lab_of_one_group_has_no_names_for_it() {
    let mut lab = Lab::opened(1, None, 0);
    lab.comes_up();
    lab.say("write 5 by a");
    assert_eq!(lab.last_words(), "write 5 by a: this lab has one group, and it has no name: leave `a` out");
}

#[test]
fn what_is_for_everybody_is_done_in_each_group() {
    let mut lab = two();
    let begun = lab.say("verify");
    let read: Vec<&Vec<_>> = begun
        .iter()
        .filter_map(|e| if let Effect::Run(_, Act::Verify(nodes)) = e { Some(nodes) } else { None })
        .collect();
    assert_eq!(read, [&vec![name("p"), name("s1")], &vec![name("q"), name("t1")]]);
    let mut lab = two();
    let begun = lab.say("reset");
    let resets = begun.iter().filter(|e| matches!(e, Effect::Run(_, Act::Reset(_)))).count();
    assert_eq!(resets, 1, "{begun:?}");
    lab.ends(brought_up([17, 18]));
    assert_eq!(groups(&lab).map(|model| model.system_identifier), [Some(17), Some(18)]);
}

#[test]
fn a_report_has_one_of_each_group_and_their_sum() {
    let mut lab = two();
    let ids = |client, to| IdRange { client, first: 1, last: to };
    lab.msg(Msg::Tried(vec![ids(1, 5)]));
    lab.msg(Msg::Wrote(vec![(ids(1, 4), Ack::Acked)]));
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(1, 3)]))));
    lab.msg(Msg::Of(1, Box::new(Msg::Wrote(vec![(ids(1, 2), Ack::Acked)]))));
    let report = Report::of_lab(&lab.model);
    assert_eq!((report.writes.tried, report.writes.acked, report.verdict.as_str()), (8, 6, "unknown"));
    assert_eq!(report.findings, ["a: the nodes were not read", "b: the nodes were not read"]);
    assert!(report.acked_ids.is_empty(), "client 1 is another one in each group");
    let each: Vec<_> =
        report.groups.iter().map(|r| (r.group.as_deref(), r.acked_ids[&1].as_slice().to_vec())).collect();
    assert_eq!(each, [(Some("a"), vec![(1, 4)]), (Some("b"), vec![(1, 2)])]);
    for (_, form) in ENDINGS {
        let page = form.text(&report, &lab.model);
        assert!(page.contains("b: the nodes were not read") || page.contains("Writes of group b"), "{page}");
    }
}

#[test]
fn the_screen_shows_one_group_and_g_the_next() {
    let mut lab = two();
    let ids = |to| IdRange { client: 1, first: 1, last: to };
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(3)]))));
    for (group, label) in ["group_a_80x24", "group_b_80x24"].into_iter().enumerate() {
        let view = View { group, ..crate::screens::view() };
        assert_snapshot!(label, crate::screens::picture(&lab.model, &view, (80, 24)));
    }
    let mut view = crate::screens::view();
    let mut said = Vec::new();
    for key in ['W', 'g', 'W', 'g', 'W'] {
        let asked = view.key(&lab.model, KeyInput::Key(Key::Char(key)));
        said.extend(asked.map(|intent| if let Intent::Command(c) = intent { c.to_string() } else { String::new() }));
    }
    assert_eq!(said, ["pause by a", "pause by b", "pause by a"]);
}
