//! Marks on the screen and keys that have misled people, in a simulated lab.

use replab_cluster::command::Command;
use replab_cluster::incident::lanes::{LaneOwner, LaneState};
use replab_control::commands::admit::check_admission;
use replab_control::diagnosis::clients::ClientsState;
use replab_control::diagnosis::situation::{Severity, Situation, Unsettled};
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::MAX_STANDBYS;
use replab_lab::messages::Msg;
use replab_ui::input::keys::{Key, KeyInput};
use replab_ui::suggestions::{Suggestion, Suggestions};

use crate::cluster::timeline::story::Story;
use crate::support::simulated::name;
use crate::ui::screens::{picture, view};

fn healthy() -> Story {
    let mut story = Story::new(2);
    story.run(4);
    story
}

fn situation(story: &Story) -> Situation {
    story.lab.model.situation(0).1
}

#[test]
fn the_line_is_not_green_while_a_server_is_starting() {
    let mut story = healthy();
    story.lab.command("add s3");
    assert_eq!(situation(&story), Situation::Settling(Unsettled::Starting(name("s3"))));
}

#[test]
fn a_counted_failover_is_not_green_and_gives_way_to_a_present_fault() {
    let mut story = healthy();
    story.command("kill p").run(1).promote("s1").run(1).verify();
    assert!(matches!(situation(&story), Situation::FailedOver(..)));
    assert_eq!(situation(&story).severity(), Severity::Notice);

    // No command announces this.
    story.set_state("s2", NodeState::Exited(Some(137))).run(1);
    let screen = picture(&story.lab.model, &view(), (120, 30));
    assert!(screen.lines().take(3).any(|line| line.contains("s2")), "{screen}");
    story.run(16);
    assert!(matches!(situation(&story), Situation::Fault(_)));
}

#[test]
fn nothing_is_acknowledged_while_replab_is_suspended() {
    for has_tick_first in [true, false] {
        let mut story = healthy();
        story.lab.at += 30_000_000;
        if has_tick_first {
            story.lab.msg(Msg::Tick);
            assert_eq!(story.lab.model.first_group().clients_state(), ClientsState::Idle);
        }
        story.run(1);

        let mut lanes = story.lab.model.groups[0].incidents.lanes.iter();
        let lane = lanes.find(|lane| lane.owner == LaneOwner::Clients).unwrap();
        let states: Vec<LaneState> = lane.spans.iter().map(|span| span.state).collect();
        assert_eq!(
            states,
            [LaneState::Acknowledged, LaneState::Idle, LaneState::Acknowledged]
        );
    }
}

#[test]
fn no_kind_of_server_is_added_beyond_the_limit() {
    for (standbys, is_accepted) in [(MAX_STANDBYS - 1, true), (MAX_STANDBYS, false)] {
        let story = Story::new(standbys);
        for command in ["add n", "add n from s1", "add n fresh", "add n empty"] {
            let admission = check_admission(story.lab.model.first_group().state(), &command.parse().unwrap());
            assert_eq!(admission.is_ok(), is_accepted, "{command}: {admission:?}");
        }
    }
}

#[test]
fn a_held_key_gives_no_backlog_of_commands() {
    let story = healthy();
    let held: Vec<u64> = [0].into_iter().chain((500..5_000).step_by(33)).collect();
    let delayed_by_a_network = vec![0, 500, 533, 566, 600, 900, 901, 1_200];
    let tapped = vec![0, 150, 300, 450, 600];
    for (times_ms, expected) in [(held, 4), (delayed_by_a_network, 4), (tapped, 5), (vec![0; 3], 3)] {
        for key in ['a', 'f', '1', 'l'] {
            let mut view = view();
            let intents = times_ms.iter().filter_map(|at_ms| {
                view.key_pressed_at_ms = Some(*at_ms);
                view.handle_input(&story.lab.model, KeyInput::Key(Key::Char(key)))
            });
            assert_eq!(intents.count(), expected, "{key}");
        }
    }
}

#[test]
fn suggestions_lead_out_of_a_fault_that_they_do_not_foresee() {
    let freeze = Suggestion {
        text: String::new(),
        command: "freeze s1".parse().unwrap(),
        until: Vec::new(),
        needs: vec!["faults = 0".parse().unwrap()],
    };
    for (faults, expected) in [(&["cut p | s1 s2"][..], "heal"), (&["kill s1"], "start s1")] {
        let mut suggestions = Suggestions::new(
            vec![freeze.clone()],
            String::new(),
            vec!["primary != p".parse().unwrap()],
        );
        let mut story = healthy();
        for fault in faults {
            story.command(fault);
        }
        for _ in 0..8 {
            suggestions.follow(&story.run(1).lab.model);
        }
        let expected: Command = expected.parse().unwrap();
        assert_eq!(suggestions.shown().map(|shown| &shown.command), Some(&expected));
    }
}
