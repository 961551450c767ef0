//! Groups that replicate to each other: the state of each subscription, and how it is reported.

use crate::support::models::waiting_at;
use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::primaries::subscriptions::SubscriptionState;
use replab_cluster::symptom::Symptom;
use replab_data::Stamp;
use replab_data::action::Action;
use replab_data::network::links::LinkEnd;
use replab_data::nodes::sample::{
    LogLine, NodeObservation, NodeState, Observation, Role, Sample, SubscriberSample, SubscriptionRow,
};
use replab_data::nodes::topology::Topology;
use replab_data::outcome::OpOutput;
use replab_data::primaries::shared_rows::{ConflictOutcome, ConflictPolicy, DiffResult, RowDifference, SharedRow};
use replab_data::tone::Tone;
use replab_data::work::writer::Rate;
use replab_lab::messages::Msg;
use replab_lesson::script::{Script, Step, StepKind, StepProgress};
use replab_ui::View;
use replab_ui::input::keys::{Intent, Key, KeyInput};
use replab_ui::panels::terminal::Program;

use crate::support::journal::{HasJournal as _, accepted, finding, refusal_of, result_of};
use crate::support::screen::enter_terminal;
use crate::support::simulated::{Lab, journals, name, sample, standby};
use crate::ui::screens::{picture, press, view};

fn masters(count: usize, standbys: usize) -> Lab {
    let mut lab = Lab::of(Topology::with_primaries(count, standbys), None, 0);
    lab.finish_startup();
    sample_all(&mut lab, 100, 0);
    lab
}

/// Each group's newest write that has arrived at each other is so old; this many changes could not be applied.
pub fn sample_all(lab: &mut Lab, age_ms: u64, errors: u64) {
    let topology = lab.model.shared.topology.clone();
    let groups: Vec<String> = topology
        .groups()
        .into_iter()
        .flatten()
        .map(|group| group.to_string())
        .collect();

    for (number, group) in groups.iter().enumerate() {
        lab.observe(
            group,
            Sample {
                system_identifier: 7 + number as u64,
                ..sample(Role::Primary, 100)
            },
        );
        let rows = topology.subscriptions.iter().filter(|s| s.to.as_str() == group);
        let row = |name: String| {
            let origin = format!("pg_{name}");
            let running = errors == 0;
            SubscriptionRow {
                origin,
                name,
                enabled: true,
                running,
                errors,
                ..Default::default()
            }
        };
        let beats_us = (0..groups.len()).map(|other| (other, age_ms * 1_000)).collect();
        let rows = rows.map(|s| row(s.name())).collect();
        let found = SubscriberSample {
            rows,
            counts_conflicts: true,
            beats_us,
        };

        lab.msg(Msg::Observed(Observation::Node(
            name(group),
            NodeObservation::Subscriptions(found),
        )));
    }
}

fn states(lab: &Lab) -> Vec<SubscriptionState> {
    lab.model
        .shared
        .subscription_status
        .iter()
        .map(|flow| flow.state)
        .collect()
}

#[test]
fn every_group_receives_the_others_writes() {
    let lab = masters(3, 1);
    let topology = &lab.model.shared.topology;
    assert_eq!(
        (
            topology.nodes.len(),
            topology.subscriptions.len(),
            topology.min_postgres_major()
        ),
        (6, 6, Some(16))
    );
    assert_eq!(states(&lab), [SubscriptionState::Streaming; 6]);
    let linked: Vec<&str> = lab
        .model
        .first_group()
        .linked_nodes()
        .iter()
        .map(|node| node.as_str())
        .collect();
    assert_eq!(linked, ["a", "a1", "b", "c"]);
}

#[test]
fn command_waits_for_the_first_sample() {
    let mut lab = Lab::of(Topology::with_primaries(2, 0), None, 0);
    lab.finish_startup();
    assert!(lab.command("diff a b").is_empty());
    assert_eq!(lab.count(&refusal_of("diff a b")), 0, "no sample was taken yet");
    sample_all(&mut lab, 100, 0);
    let in_progress: Vec<bool> = lab.model.shared.ops.values().map(|op| op.deferred).collect();
    assert_eq!(in_progress, [false], "it has begun");
}

#[test]
fn lasting_silence_and_its_end_are_each_reported_once() {
    let mut lab = masters(2, 0);
    // The heartbeat must have run for a while before its absence means anything.
    lab.wait_ms(2_000);
    for (samples, age_ms, tones) in [
        (4, 1_500, &[][..]),
        (4, 100, &[]),
        (20, 1_500, &[Tone::Warn]),
        (8, 100, &[Tone::Warn, Tone::Good]),
    ] {
        for _ in 0..samples {
            lab.wait_ms(250);
            sample_all(&mut lab, age_ms, 0);
        }
        assert_eq!(lab.tones(&finding("b", Symptom::NotConnected)), tones);
    }
    assert_snapshot!(journals());
}

#[test]
fn conflict_is_refused_only_after_a_lasting_silence() {
    for (late_samples, is_refused) in [(2, false), (16, true)] {
        let mut lab = masters(2, 0);
        lab.wait_ms(2_000);
        for _ in 0..late_samples {
            lab.wait_ms(250);
            sample_all(&mut lab, 1_500, 0);
        }

        assert_eq!(states(&lab), [SubscriptionState::Silent; 2]);
        lab.command("conflict update-update a b");
        assert_eq!(
            lab.has(refusal_of("conflict update-update a b"), Tone::Bad),
            is_refused,
            "{late_samples}"
        );
        assert_eq!(lab.model.shared.ops.is_empty(), is_refused, "{late_samples}");
    }
}

#[test]
fn a_change_that_cannot_be_applied_holds_back_all_later_ones() {
    let mut lab = masters(2, 0);
    let text = "duplicate key value violates unique constraint \"writes_pkey\"".to_owned();
    let lines = vec![LogLine::new("ERROR", text)];
    lab.msg(Msg::Observed(Observation::Node(name("b"), NodeObservation::Log(lines))));
    sample_all(&mut lab, 50, 3);
    assert_eq!(states(&lab), [SubscriptionState::Failing; 2]);
    for errors in 4..10 {
        lab.wait_ms(250);
        sample_all(&mut lab, 50, errors);
    }
    assert_eq!(lab.tones(&finding("b", Symptom::CannotApply)), [Tone::Warn]);
    drawn("masters", &lab);
    assert_snapshot!(journals());
}

#[test]
fn a_worker_that_starts_before_the_last_one_has_exited_is_only_not_connected() {
    let mut lab = masters(2, 0);
    let text = "replication origin with ID 1 is already active for PID 28".to_owned();
    let lines = vec![LogLine::new("ERROR", text)];
    lab.msg(Msg::Observed(Observation::Node(name("b"), NodeObservation::Log(lines))));
    for _ in 0..8 {
        sample_all(&mut lab, 5_000, 1);
        lab.wait_ms(250);
    }

    assert_eq!(lab.tones(&finding("b", Symptom::CannotApply)), []);
    assert_eq!(lab.tones(&finding("b", Symptom::NotConnected)), [Tone::Warn]);
}

fn drawn(label: &str, lab: &Lab) {
    let view = View { group: 1, ..view() };
    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("{label}_{width}x{height}"),
            picture(&lab.model, &view, (width, height))
        );
    }
}

/// The groups in whose column a primary's bars have this character, at 200x50.
fn cells_of(lab: &Lab, primary: &str, symbol: char) -> Vec<&'static str> {
    let screen = picture(&lab.model, &view(), (200, 50));
    let lines: Vec<&str> = screen.lines().collect();
    let column_of = |line: &str, text: &str| Some(line[..line.find(text)?].chars().count());
    let title = lines
        .iter()
        .position(|line| line.contains(&format!("◆ {primary} primary")));
    let bars = lines[title.unwrap() + 1];

    let groups = ["a", "b", "c", "d"];
    let starts = groups.map(|group| Some(column_of(&format!("{} ", lines[3]), &format!(" {group} "))? + 1));
    let group_at = |column: usize| {
        groups[starts
            .iter()
            .rposition(|start| start.is_some_and(|at| at <= column))
            .unwrap()]
    };
    let found = bars.chars().enumerate().filter(|(_, c)| *c == symbol);
    let mut found: Vec<&str> = found.map(|(column, _)| group_at(column)).collect();
    found.dedup();
    found
}

#[test]
fn all_groups_are_drawn_with_their_subscriptions() {
    let mut lab = masters(2, 1);
    lab.command_ok("cut a b");
    drawn("two_cut", &lab);
    let mut lab = masters(4, 1);
    lab.command_ok("cut a c");
    drawn("four", &lab);
    let cuts = ["a", "b", "c", "d"].map(|to| cells_of(&lab, to, '╳'));
    assert_eq!(cuts, [vec!["c"], vec![], vec!["a"], vec![]]);
    drawn("three", &masters(3, 0));
}

/// Each server sends to its neighbour only, and a cut is on its own bar.
#[test]
fn a_ring_has_bars_only_for_its_subscriptions() {
    let mut topology = Topology::with_primaries(3, 0);
    topology
        .subscriptions
        .retain(|sub| ["a b", "b c", "c a"].contains(&format!("{} {}", sub.from, sub.to).as_str()));
    let mut lab = Lab::of(topology, None, 0);
    lab.finish_startup();
    sample_all(&mut lab, 100, 0);
    lab.wait_ms(1_000);
    sample_all(&mut lab, 100, 0);

    for size in [(80, 24), (120, 35)] {
        assert_snapshot!(
            format!("ring_{}x{}", size.0, size.1),
            picture(&lab.model, &view(), size)
        );
    }

    let bars = ["a", "b", "c"].map(|to| cells_of(&lab, to, '█'));
    assert_eq!(bars, [["a", "c"], ["a", "b"], ["b", "c"]]);
    lab.command_ok("cut c a");
    assert_eq!(
        ["a", "b", "c"].map(|to| cells_of(&lab, to, '╳')),
        [vec!["c"], vec![], vec![]]
    );
}

#[test]
fn a_bar_has_a_length_only_with_a_heartbeat() {
    let mut lab = masters(2, 0);
    lab.wait_ms(2_000);
    sample_all(&mut lab, 3_000, 0);
    assert_eq!(
        (cells_of(&lab, "a", '█'), cells_of(&lab, "a", '·')),
        (vec!["a", "b"], vec!["b"])
    );

    lab.command("heartbeat off");
    sample_all(&mut lab, 3_000, 0);
    assert_eq!(
        (cells_of(&lab, "a", '█'), cells_of(&lab, "a", '·')),
        (vec!["a"], vec![])
    );
}

#[test]
fn the_lag_of_a_subscription_leaves_out_the_time_between_beats() {
    let mut lab = masters(2, 0);
    let mut lags_ms = Vec::new();
    for age_ms in [170, 90, 140, 85, 165, 120, 900, 90] {
        sample_all(&mut lab, age_ms, 0);
        lags_ms.push(lab.model.shared.subscription_status[0].lag_us.unwrap() / 1_000);
    }
    assert_eq!(lags_ms, [70, 70, 70, 70, 70, 70, 800, 90]);
}

#[test]
fn beyond_four_primaries_each_has_the_bar_of_its_worst_origin() {
    let mut lab = masters(5, 0);
    lab.command_ok("cut a e");
    assert_snapshot!("five_80x24", picture(&lab.model, &view(), (80, 24)));
}

#[test]
fn arrow_keys_go_from_group_to_group() {
    let lab = masters(2, 1);
    let mut view = view();
    let mut names = Vec::new();
    for _ in 0..4 {
        names.push(format!(
            "{} of {}",
            view.selected_node(lab.model.group_at(view.group)).unwrap().name,
            view.group
        ));
        view.handle_input(&lab.model, KeyInput::Key(Key::Down));
    }

    assert_eq!(names, ["a of 0", "a1 of 0", "b of 1", "b1 of 1"]);
    let size = (160, 45);
    let mut view = View { size, ..view };
    let picture = picture(&lab.model, &view, size);
    let (y, line) = picture
        .lines()
        .enumerate()
        .find(|(_, line)| line.contains("◆ a "))
        .unwrap();
    let x = line.chars().position(|c| c == '◆').unwrap();
    view.handle_input(&lab.model, KeyInput::Click(x as u16, y as u16));
    assert_eq!((view.group, view.node), (0, Some(name("a"))));
}

#[test]
fn link_between_primaries_can_be_cut_and_healed() {
    let mut lab = masters(2, 1);
    lab.command_ok("cut a b");
    assert!(lab.has(result_of("cut a b"), Tone::Warn));
    assert!(
        lab.model
            .shared
            .links
            .is_cut(&LinkEnd::Node(name("a")), &LinkEnd::Node(name("b")))
    );
    lab.command_ok("heal b a");
    assert!(lab.model.shared.links.is_healthy());
    assert!(lab.command("cut a b1").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("cut a b1"));
    assert_snapshot!(journals());
}

fn item(value: &str, writer: &str, version: &str, made_from: Option<&str>) -> SharedRow {
    let text = str::to_owned;
    SharedRow {
        id: 1,
        value: text(value),
        writer: text(writer),
        version: text(version),
        made_from: made_from.map(text),
        code: None,
        deleted: false,
        at: String::new(),
        changed: 0,
        home: String::new(),
        added: None,
    }
}

/// Both have changed one row without knowing of each other, and each has the other's value now.
fn swapped() -> DiffResult {
    let sides = [
        Some(item("red", "b", "b 9", Some("a 7"))),
        Some(item("blue", "a", "a 8", Some("a 7"))),
    ];
    DiffResult {
        drained: [true; 2],
        identical: 3,
        differences: vec![RowDifference { id: 1, sides }],
        differing: 1,
        ..DiffResult::default()
    }
}

#[test]
fn conflict_outcome_shows_both_values() {
    let mut lab = masters(2, 0);
    lab.command("conflict update-update a b");
    let counted = ["a", "b"].map(|_| vec!["update_origin_differs".to_owned()]);
    lab.complete_last(OpOutput::ConflictMade(Box::new(ConflictOutcome {
        copies: swapped(),
        stopped: [false; 2],
        counted,
        counts: true,
        survivor: None,
        refused: None,
    })));

    assert_eq!(lab.last_kind(), result_of("conflict update-update a b"));
    lab.command("resolve a b keep a");
    lab.complete_last(OpOutput::Diffed(DiffResult {
        differences: Vec::new(),
        differing: 0,
        identical: 4,
        ..swapped()
    }));

    assert_eq!(lab.last_kind(), result_of("resolve a b keep a"));
    assert_snapshot!(journals());
}

#[test]
fn a_difference_stays_until_its_own_table_compares_clean() {
    for (compared, remaining) in [("other", 1), ("mine", 0)] {
        let mut lab = masters(2, 0);
        for (table, differing) in [("mine", 1), (compared, 0)] {
            lab.command(&format!("diff a b {table}"));
            lab.complete_last(OpOutput::Diffed(DiffResult {
                drained: [true; 2],
                differing,
                compared_tables: vec![format!("public.{table}")],
                ..DiffResult::default()
            }));
        }
        assert_eq!(lab.model.shared.differences.len(), remaining, "{compared}");
    }
}

#[test]
fn writer_that_saw_the_other_value_is_not_called_blind() {
    let seen = RowDifference {
        id: 1,
        sides: [
            Some(item("red", "b", "b 9", Some("a 8"))),
            Some(item("blue", "a", "a 8", None)),
        ],
    };

    assert_eq!(
        seen.describe([&name("a"), &name("b")]),
        "Row 1: a has \"red\" from b, b has \"blue\" from a"
    );
    let in_flight = DiffResult {
        drained: [false, true],
        ..swapped()
    };
    let text = "it is not known yet whether a and b are identical: some changes from a have not reached b";
    assert_eq!(in_flight.describe([&name("a"), &name("b")]), text);
}

#[test]
fn copies_are_compared_only_between_groups_that_share_rows() {
    let mut lab = masters(2, 1);
    for command in ["diff a a", "conflict unique a x"] {
        assert!(lab.command(command).is_empty());
        assert_eq!(lab.last_kind(), refusal_of(command));
    }

    lab.command_ok("cut a b");
    lab.command("conflict unique a b");
    assert_eq!(lab.last_kind(), refusal_of("conflict unique a b"));
    let mut one = Lab::opened(2, None, 0);
    one.finish_startup();
    one.command("diff a b");
    assert_eq!(one.last_kind(), refusal_of("diff a b"));
    assert_snapshot!(journals());
}

/// The writer plan of each group: client count and writes per second.
fn writer_plans(effects: &[Effect]) -> Vec<(usize, u32, Rate)> {
    let order = |effect: &Effect| match effect {
        Effect::Writer(plan) => Some((0, plan.clients, plan.rate)),
        Effect::Of(group, effect) => match &**effect {
            Effect::Writer(plan) => Some((*group, plan.clients, plan.rate)),
            _ => None,
        },
        _ => None,
    };
    effects.iter().filter_map(order).collect()
}

#[test]
fn clients_of_a_dead_primary_move_and_return() {
    let mut lab = masters(2, 0);
    lab.command_ok("kill a");
    lab.state("a", NodeState::Exited(Some(137)));
    assert_eq!(
        lab.model.first_group().writer.away,
        None,
        "it may only have been restarted"
    );
    let later = Stamp(lab.model.shared.now.0 + 1_000_000);
    lab.model.advance_clock(later);
    let orders = writer_plans(&lab.msg(Msg::Tick));
    assert_eq!(orders, [(0, 0, Rate::PerSecond(20)), (1, 8, Rate::PerSecond(40))]);
    assert_eq!(lab.last_kind(), EntryKind::WriterTarget);
    assert_eq!(
        writer_plans(&lab.command("rate 50 by b")),
        [(1, 8, Rate::PerSecond(70))]
    );

    // Writer settings for its clients apply wherever they are connected.
    assert!(writer_plans(&lab.command("rate 30 by a")).contains(&(1, 8, Rate::PerSecond(80))));
    assert!(writer_plans(&lab.command("pause by b")).contains(&(1, 4, Rate::PerSecond(30))));
    lab.command("resume by b");
    lab.command("rate 20 by a");
    lab.state("a", NodeState::Running);
    let orders = writer_plans(&lab.observe(
        "a",
        Sample {
            system_identifier: 7,
            ..sample(Role::Primary, 200)
        },
    ));
    assert_eq!(orders, [(0, 4, Rate::PerSecond(20)), (1, 4, Rate::PerSecond(50))]);
    assert_eq!(lab.last_kind(), EntryKind::WriterTarget);
    assert_snapshot!(journals());
}

#[test]
fn where_a_standby_can_take_over_the_clients_wait_for_it() {
    let mut lab = masters(2, 1);
    lab.observe(
        "a1",
        Sample {
            system_identifier: 7,
            ..standby(100)
        },
    );
    lab.command_ok("kill a");
    lab.state("a", NodeState::Exited(Some(137)));
    lab.wait_ms(3_000);
    assert_eq!(lab.model.first_group().writer.away, None);

    // The other group still takes writes.
    let screen = picture(&lab.model, &view(), (120, 30));
    assert!(screen.contains("promote a1") && !screen.contains("Nobody"), "{screen}");
}

/// a is down, and its standby is promoted.
fn promoted(lab: &mut Lab, master: &str) -> Vec<Effect> {
    let follower = format!("{master}1");
    lab.observe(
        &follower,
        Sample {
            system_identifier: 7,
            ..standby(100)
        },
    );
    lab.command_ok(&format!("kill {master}"));
    lab.state(master, NodeState::Exited(Some(137)));
    lab.command(&format!("promote {follower}"));
    lab.observe(
        &follower,
        Sample {
            timeline: 2,
            system_identifier: 7,
            ..sample(Role::Primary, 200)
        },
    );

    lab.complete_last(OpOutput::Promoted {
        timeline: 2,
        fork: None,
        names: String::new(),
    })
}

#[test]
fn promoted_standby_replaces_its_primary_among_the_groups() {
    for (master, ends) in [("a", [("b", "a1"), ("a1", "b")]), ("b", [("b1", "a"), ("a", "b1")])] {
        let mut lab = masters(2, 1);
        let effects = promoted(&mut lab, master);
        let new = name(&format!("{master}1"));
        let led = effects.iter().find_map(|effect| match effect {
            Effect::Run(_, Action::Reconnect { node, subscriptions }) => Some((node.clone(), subscriptions.clone())),
            _ => None,
        });
        let (node, subscriptions) = led.unwrap_or_else(|| panic!("{master}: {effects:?}"));
        assert_eq!(node, new);
        let found: Vec<_> = subscriptions
            .iter()
            .map(|wire| (wire.publisher.as_str(), wire.subscriber.as_str()))
            .collect();
        assert_eq!(found, ends);

        // Once; and until it is through, the old ends hold.
        assert!(
            lab.observe(
                new.as_str(),
                Sample {
                    timeline: 2,
                    system_identifier: 7,
                    ..sample(Role::Primary, 210)
                }
            )
            .is_empty()
        );

        assert!(
            lab.model
                .shared
                .subscription_status
                .iter()
                .all(|flow| flow.publisher != new && flow.subscriber != new)
        );

        lab.complete_last(OpOutput::Reconnected {
            moved: subscriptions,
            new_slots: vec![name("b")],
            missed: Vec::new(),
        });

        assert!(
            lab.model
                .shared
                .subscription_status
                .iter()
                .all(|flow| flow.publisher == new || flow.subscriber == new)
        );

        assert_eq!(lab.last_kind(), result_of("reconnect"));
    }
    assert_snapshot!(journals());
}

#[test]
fn skip_waits_briefly_for_the_log() {
    let mut lab = masters(2, 0);
    sample_all(&mut lab, 50, 3);
    lab.command("skip a b");
    assert_eq!(lab.count(&refusal_of("skip a b")), 0);

    lab.settle();
    lab.wait_ms(3_000);
    assert_eq!(lab.count(&refusal_of("skip a b")), 1);
}

#[test]
fn only_failing_changes_are_skipped() {
    let mut lab = masters(2, 0);
    assert!(lab.command("skip a b").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("skip a b"));
    let line = |severity: &str, text: &str| LogLine::new(severity, text);
    let context = "processing remote data for replication origin \"pg_a_to_b\" during message type \"INSERT\" for replication target \
                   relation \"replab.items\" in transaction 742, finished at 0/14F3EE8";
    let lines = vec![
        line("ERROR", "duplicate key value violates unique constraint"),
        line("CONTEXT", context),
    ];
    lab.msg(Msg::Observed(Observation::Node(name("b"), NodeObservation::Log(lines))));
    sample_all(&mut lab, 50, 3);
    let effects = lab.command("skip a b");

    let [
        ..,
        Effect::Run(
            _,
            Action::Skip {
                subscription,
                node,
                end,
            },
        ),
    ] = &effects[..]
    else {
        panic!("{effects:?}")
    };

    assert_eq!(
        (subscription.as_str(), node, end.to_string().as_str()),
        ("a_to_b", &name("b"), "0/14F3EE8")
    );
    assert_snapshot!(journals());
}

#[test]
fn lost_publisher_is_not_an_apply_error() {
    let mut lab = masters(2, 0);
    let line = |severity: &str, text: &str| LogLine::new(severity, text);
    let lines = vec![
        line(
            "LOG",
            "conflict detected on relation \"replab.items\": conflict=update_origin_differs",
        ),
        line("DETAIL", "Updating the row that was modified locally"),
        line(
            "CONTEXT",
            "processing remote data for replication origin \"pg_a_to_b\" in transaction 7, finished at 0/14F3EE8",
        ),
        line(
            "ERROR",
            "could not receive data from WAL stream: server closed the connection unexpectedly",
        ),
    ];
    lab.msg(Msg::Observed(Observation::Node(name("b"), NodeObservation::Log(lines))));
    sample_all(&mut lab, 50, 1);
    assert_eq!(
        lab.model
            .shared
            .subscription_status
            .iter()
            .find(|flow| flow.to == name("b"))
            .unwrap()
            .state,
        SubscriptionState::Streaming
    );
    assert_snapshot!(journals());
}

/// PostgreSQL's counters say how it handled a change, not whether one was lost.
#[test]
fn conflict_counters_are_reported_by_kind() {
    let mut lab = masters(2, 0);
    let kinds = [
        ("insert_exists", 32),
        ("update_missing", 1),
        ("delete_missing", 2),
        ("update_origin_differs", 4),
        ("delete_origin_differs", 8),
    ];
    let conflicts = kinds.map(|(kind, count)| (kind.to_owned(), count)).into();
    let row = SubscriptionRow {
        name: "b_to_a".into(),
        enabled: true,
        running: true,
        conflicts,
        ..Default::default()
    };

    let found = SubscriberSample {
        rows: vec![row],
        counts_conflicts: true,
        beats_us: [(1, 1_000)].into(),
    };

    lab.msg(Msg::Observed(Observation::Node(
        name("a"),
        NodeObservation::Subscriptions(found),
    )));
    for holds in ["conflicts(a) = 47", "no_row(a) = 3", "origin_differs(a) = 12"] {
        let condition: replab_lesson::condition::Condition = holds.parse().unwrap();
        assert!(condition.holds_with_value(lab.model.first_group().state()).0, "{holds}");
    }
}

#[test]
fn groups_can_resolve_conflicts_automatically() {
    let mut lab = masters(2, 1);
    let effects = lab.command("conflict-policy last-writer");
    let [.., Effect::Run(_, Action::SetConflictPolicy { nodes, .. })] = &effects[..] else {
        panic!("{effects:?}")
    };

    assert_eq!(
        nodes,
        &[name("a"), name("b")],
        "a follower gets the triggers from its master"
    );
    lab.complete_last(OpOutput::Plain);
    assert_eq!(lab.model.shared.conflict_policy, ConflictPolicy::LastWriter);
    lab.command("conflict update-update a b");
    let copies = DiffResult {
        differences: Vec::new(),
        differing: 0,
        identical: 4,
        ..swapped()
    };
    let left = Some((item("red", "b", "b 9", Some("a 7")), 1));
    let counted = [Vec::new(), Vec::new()];
    lab.complete_last(OpOutput::ConflictMade(Box::new(ConflictOutcome {
        copies,
        stopped: [false; 2],
        counted,
        counts: false,
        survivor: left,
        refused: None,
    })));
    assert_eq!(lab.last_kind(), result_of("conflict update-update a b"));
    lab.command_ok("reset");
    assert_eq!(
        lab.model.shared.conflict_policy,
        ConflictPolicy::Off,
        "new servers have no triggers"
    );
    assert_snapshot!(journals());
}

/// By key, as at the prompt: the first action compares, and what throws rows away is asked first.
#[test]
fn a_key_leads_to_the_rows_that_groups_share() {
    let lab = masters(3, 0);
    let mut view = view();
    let mut press = |key| view.handle_input(&lab.model, KeyInput::Key(key));
    press(Key::Char('G'));
    press(Key::Tab);
    assert_eq!(press(Key::Enter), Some(Intent::Command("diff a c".parse().unwrap())));
    press(Key::Char('G'));
    press(Key::Down);
    assert_eq!(press(Key::Enter), None, "it asks first");
    assert!(press(Key::Char('y')).is_some());
    press(Key::Char('G'));

    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("copies_{width}x{height}"),
            picture(&lab.model, &view, (width, height))
        );
    }
}

#[test]
fn the_key_for_the_next_shell_reaches_every_primary() {
    let mut lab = masters(3, 0).model;
    lab.set_lesson(Some(Script::default()));
    let mut view = view();
    let mut node = name("a");
    let mut visited = Vec::new();
    for _ in 0..3 {
        enter_terminal(&mut view, &lab, Program::Shell, &node, "");
        let screen = picture(&lab, &view, (120, 30));
        node = name(&screen.split_once("F2 shell on ").unwrap().1[..1]);
        visited.push(node.to_string());
    }
    assert_eq!(visited, ["b", "c", "a"]);
}

#[test]
fn a_turn_in_psql_names_the_primary_of_its_group() {
    let lab = masters(2, 1);
    let command = "sync first 1 (b1) in b".parse().unwrap();
    let action = Step {
        by_learner: true,
        ..Step::new("do", StepKind::Do(vec![command]))
    };
    let steps = vec![Step::new("say", StepKind::Say("Wait for b1".into())), action];
    let progress = StepProgress::AwaitingLearner(lab.model.shared.now);
    let script = waiting_at(steps, 1, progress);

    let asks = |group| {
        let mut model = lab.model.clone();
        model.set_lesson(Some(script.clone()));
        let mut view = View { group, ..view() };
        press(&mut view, &model, Key::Char('i'));
        picture(&model, &view, (250, 45))
    };
    let elsewhere = asks(0);
    let there = asks(1);
    assert!(elsewhere.contains("psql on b (F2 goes"), "{elsewhere}");
    assert!(there.contains("psql on b: ALTER SYSTEM"), "{there}");
}

#[test]
fn dead_publisher_is_not_blamed_for_another_subscriptions_conflict() {
    let mut lab = masters(4, 0);
    lab.command_ok("kill c");
    let line = |severity: &str, text: &str| LogLine::new(severity, text);

    for round in 1..=4 {
        let context = "processing remote data for replication origin \"pg_b_to_d\" in transaction 7, finished at 0/64";
        let lines = vec![
            line("ERROR", "could not connect to the publisher: connection refused"),
            line(
                "ERROR",
                "conflict detected on relation \"replab.items\": conflict=insert_exists",
            ),
            line("CONTEXT", context),
        ];
        lab.msg(Msg::Observed(Observation::Node(name("d"), NodeObservation::Log(lines))));
        let row = |from: &str| {
            let name = format!("{from}_to_d");
            let errors = if from == "a" { 0 } else { round };
            let origin = format!("pg_{name}");
            let running = from == "a" || round % 2 == 0;
            SubscriptionRow {
                origin,
                name,
                enabled: true,
                running,
                errors,
                ..Default::default()
            }
        };
        let beats_us = [(0, 1_000), (1, 9_000_000), (2, 9_000_000)].into();
        let found = SubscriberSample {
            rows: ["a", "b", "c"].map(row).into(),
            counts_conflicts: true,
            beats_us,
        };

        lab.msg(Msg::Observed(Observation::Node(
            name("d"),
            NodeObservation::Subscriptions(found),
        )));
        lab.wait_ms(600);
    }

    let to_d = lab.model.group_at(3).incoming_subscriptions();
    let errors: Vec<_> = to_d
        .map(|status| {
            (
                status.from.as_str(),
                status.stuck_at.is_some(),
                status.last_error.is_some(),
            )
        })
        .collect();
    assert_eq!(errors, [("a", false, false), ("b", true, true), ("c", false, false)]);
    assert_snapshot!(journals());
}

#[test]
fn header_and_heal_cover_all_groups() {
    let mut lab = masters(4, 0);
    lab.command_ok("kill c");
    for group in 0..4 {
        let mut view = View { group, ..view() };
        let drawn = picture(&lab.model, &view, (80, 24));
        assert!(drawn.lines().nth(1).unwrap().contains("c is down"), "{drawn}");
        let intents = crate::ui::screens::press(&mut view, &lab.model, Key::Char('B'));
        assert!(
            intents
                .into_iter()
                .any(|intent| matches!(intent, Intent::Command(c) if c.to_string() == "heal"))
        );
    }

    let effects = lab.command("heal");
    assert!(
        effects
            .iter()
            .any(|e| matches!(e, Effect::Run(_, Action::Power(_, node)) if *node == name("c")))
    );

    assert_eq!(lab.count(&accepted("heal")), 1, "not once for each group");
    assert_eq!(lab.count(&result_of("heal")), 0);
}

/// Types a command at the prompt while group a is shown, and returns what its Enter asks for.
fn enter_at_prompt(lab: &Lab, view: &mut View, text: &str) -> Option<Intent> {
    view.handle_input(&lab.model, KeyInput::Paste(format!(":{text}")));
    view.handle_input(&lab.model, KeyInput::Key(Key::Enter))
}

#[test]
fn the_prompt_treats_every_group_in_the_same_way() {
    let mut lab = masters(2, 1);
    for (standby_name, system_identifier) in [("a1", 7), ("b1", 8)] {
        let promoted = Sample {
            system_identifier,
            timeline: 2,
            ..sample(Role::Primary, 100)
        };
        lab.observe(standby_name, promoted);
    }
    lab.settle();

    let reaction = |text: &str| {
        let mut view = view();
        let intent = enter_at_prompt(&lab, &mut view, text);
        (intent.is_some(), view.overlay_name())
    };
    for template in [
        "fence @1",
        "kill @",
        "thaw @",
        "why @",
        "rejoin @",
        "write 5 by @",
        "cut @ @1",
    ] {
        let [shown, other] = ["a", "b"].map(|group| reaction(&template.replace('@', group)));
        assert_eq!(shown, other, "{template}");
    }

    let mut view = view();
    assert_eq!(enter_at_prompt(&lab, &mut view, "fence b1"), None, "it asks first");
    let confirmed = view.handle_input(&lab.model, KeyInput::Key(Key::Char('y')));
    assert_eq!(confirmed, Some(Intent::Command("fence b1".parse().unwrap())));
}
