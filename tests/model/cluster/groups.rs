//! A lab of two independent groups, each with its own primary, rule, clients and ledger.

use insta::assert_snapshot;
use replab_cluster::LabStage;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_data::action::Action;
use replab_data::nodes::sample::{NodeState, Role, Sample};
use replab_data::nodes::topology::{NodePlan, Topology};
use replab_data::tone::Tone;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_lab::LabModel;
use replab_lab::messages::Msg;
use replab_report::{EXTENSIONS, Report};
use replab_ui::View;
use replab_ui::input::keys::{Intent, Key, KeyInput};

use crate::support::journal::{HasJournal as _, refusal_of, result_of};
use crate::support::simulated::{Lab, brought_up, journals, name, sample};

/// a: p with s1. b: q with t1.
fn two() -> Lab {
    let plan = |node: &str, upstream: Option<&str>, group: &str| NodePlan {
        upstream: upstream.map(name),
        group: Some(name(group)),
        ..NodePlan::new_primary(name(node))
    };

    let nodes = vec![
        plan("p", None, "a"),
        plan("s1", Some("p"), "a"),
        plan("q", None, "b"),
        plan("t1", Some("q"), "b"),
    ];

    let mut lab = Lab::of(
        Topology {
            nodes,
            ..Topology::default()
        },
        None,
        0,
    );
    lab.finish_startup();
    assert_eq!(lab.model.shared.stage, LabStage::Live);
    sample_all(&mut lab);
    lab
}

fn sample_all(lab: &mut Lab) {
    for (node, role, cluster) in [
        ("p", Role::Primary, 7),
        ("s1", Role::Standby, 7),
        ("q", Role::Primary, 8),
        ("t1", Role::Standby, 8),
    ] {
        lab.observe(
            node,
            Sample {
                system_identifier: cluster,
                ..sample(role, 100)
            },
        );
    }
}

fn groups(lab: &Lab) -> [LabModel<'_>; 2] {
    let all: Vec<LabModel> = lab.model.iter().collect();
    all.try_into().unwrap()
}

#[test]
fn two_primaries_of_two_groups_are_no_split_brain() {
    let mut lab = two();
    lab.wait_ms(1_000);
    sample_all(&mut lab);
    for model in groups(&lab) {
        assert_eq!(model.split_brain_primaries(), None);
        assert_eq!(
            (model.nodes.len(), model.foreign_node.as_ref(), model.faults().len()),
            (2, None, 0)
        );
    }

    for node in ["p", "q"] {
        assert_eq!(lab.count(&EntryKind::SecondPrimary(name(node))), 0);
        assert_eq!(lab.count(&EntryKind::OtherCluster(name(node))), 0);
    }
    let primaries = groups(&lab).map(|model| model.primary.as_ref().unwrap().to_string());
    assert_eq!(primaries, ["p", "q"]);
}

#[test]
fn each_group_has_its_own_ledger() {
    let mut lab = two();
    let ids = |client, to| IdRange {
        client,
        first: 1,
        last: to,
    };
    lab.msg(Msg::Tried(vec![ids(1, 5)]));
    lab.msg(Msg::Wrote(vec![(ids(1, 5), Ack::Acked)]));
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(1, 3)]))));
    lab.msg(Msg::Of(1, Box::new(Msg::Wrote(vec![(ids(1, 2), Ack::Acked)]))));
    let counts = groups(&lab).map(|model| (model.ledger.counts().tried, model.ledger.counts().acked));
    assert_eq!(counts, [(5, 5), (3, 2)]);
}

#[test]
fn command_applies_to_the_group_of_its_node() {
    let mut lab = two();
    lab.command_ok("kill q");
    lab.state("q", NodeState::Exited(Some(137)));
    let [a, b] = groups(&lab);
    assert!(a.faults().is_empty() && b.faults().len() == 1);
    assert!(lab.has(result_of("kill q"), Tone::Warn));
    let begun = lab.command("promote t1");
    assert!(
        matches!(&begun[..], [.., Effect::Run(_, Action::Promote(node))] if *node == name("t1")),
        "{begun:?}"
    );
    assert!(lab.command("cut p t1").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("cut p t1"));
    assert!(lab.command("kill x").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("kill x"));
    assert_snapshot!(journals());
}

#[test]
fn a_command_without_a_node_says_which_groups_there_are() {
    let mut lab = two();
    for left_out in ["sync off", "write 5", "failover"] {
        assert!(lab.command(left_out).is_empty());
        assert_eq!(lab.last_kind(), refusal_of(left_out));
    }

    let begun = lab.command("sync first 1 (t1) in b");
    assert!(
        matches!(&begun[..], [.., Effect::Run(_, Action::ApplyRule { node, .. })] if *node == name("q")),
        "{begun:?}"
    );
    assert_eq!(lab.command("write 5 by b"), [Effect::Of(1, Box::new(Effect::Burst(5)))]);
    assert_eq!(lab.command("write 5 by a"), [Effect::Burst(5)]);
    lab.command("pause by b");
    assert_eq!(groups(&lab).map(|model| model.writer.plan.paused), [false, true]);
    lab.command("sync off in c");
    assert_eq!(lab.last_kind(), refusal_of("sync off in c"));
    assert_snapshot!(journals());
}

#[test]
fn single_group_lab_has_no_group_names() {
    let mut lab = Lab::opened(1, None, 0);
    lab.finish_startup();
    lab.command("write 5 by a");
    assert_eq!(lab.last_kind(), refusal_of("write 5 by a"));
    assert_snapshot!(journals());
}

#[test]
fn global_commands_run_in_each_group() {
    let mut lab = two();
    let begun = lab.command("verify");
    let read: Vec<&Vec<_>> = begun
        .iter()
        .filter_map(|e| {
            if let Effect::Run(_, Action::Verify(nodes, _)) = e {
                Some(nodes)
            } else {
                None
            }
        })
        .collect();
    assert_eq!(read, [&vec![name("p"), name("s1")], &vec![name("q"), name("t1")]]);
    let mut lab = two();
    let begun = lab.command("reset");
    let resets = begun
        .iter()
        .filter(|e| matches!(e, Effect::Run(_, Action::Reset(_))))
        .count();
    assert_eq!(resets, 1, "{begun:?}");
    lab.complete_last(brought_up([17, 18]));
    assert_eq!(groups(&lab).map(|model| model.system_identifier), [Some(17), Some(18)]);
}

#[test]
fn a_report_has_one_of_each_group_and_their_sum() {
    let mut lab = two();
    let ids = |client, to| IdRange {
        client,
        first: 1,
        last: to,
    };
    lab.msg(Msg::Tried(vec![ids(1, 5)]));
    lab.msg(Msg::Wrote(vec![(ids(1, 4), Ack::Acked)]));
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(1, 3)]))));
    lab.msg(Msg::Of(1, Box::new(Msg::Wrote(vec![(ids(1, 2), Ack::Acked)]))));
    let report = Report::from_lab(&lab.model);
    assert_eq!(
        (report.writes.tried, report.writes.acked, report.verdict.as_str()),
        (8, 6, "unknown")
    );
    assert_eq!(
        report.findings,
        ["a: the nodes were not read", "b: the nodes were not read"]
    );
    assert!(report.acked_ids.is_empty(), "client 1 is another one in each group");
    let each: Vec<_> = report
        .groups
        .iter()
        .map(|r| (r.group.as_deref(), r.acked_ids[&1].as_slice().to_vec()))
        .collect();
    assert_eq!(each, [(Some("a"), vec![(1, 4)]), (Some("b"), vec![(1, 2)])]);

    for (_, form) in EXTENSIONS {
        let page = form.render(&report, &lab.model);
        assert!(
            page.contains("b: the nodes were not read") || page.contains("Writes of group b"),
            "{page}"
        );
    }
}

#[test]
fn the_screen_shows_one_group_and_g_the_next() {
    let mut lab = two();
    let ids = |to| IdRange {
        client: 1,
        first: 1,
        last: to,
    };
    lab.msg(Msg::Of(1, Box::new(Msg::Tried(vec![ids(3)]))));

    for (group, label) in ["group_a_80x24", "group_b_80x24"].into_iter().enumerate() {
        let view = View {
            group,
            ..crate::ui::screens::view()
        };
        assert_snapshot!(label, crate::ui::screens::picture(&lab.model, &view, (80, 24)));
    }

    let mut view = crate::ui::screens::view();
    let mut reported = Vec::new();
    for key in ['W', 'g', 'W', 'g', 'W'] {
        let asked = view.handle_input(&lab.model, KeyInput::Key(Key::Char(key)));
        reported.extend(asked.map(|intent| {
            if let Intent::Command(c) = intent {
                c.to_string()
            } else {
                String::new()
            }
        }));
    }

    assert_eq!(reported, ["pause by a", "pause by b", "pause by a"]);
}
