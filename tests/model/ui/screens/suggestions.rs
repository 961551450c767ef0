//! How a sandbox's view follows the lab.

use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_ui::input::keys::Key;
use replab_ui::suggestions::{Suggestion, Suggestions};
use replab_ui::{Panel, View};

use super::{both, picture, press, view};
use crate::support::lesson_lab::name;
use crate::support::simulated::{Lab, primary_with_rule, sender, standby};

fn sandbox() -> (Lab, View) {
    let mut lab = Lab::opened(2, None, 0);
    lab.finish_startup();
    sample_running_nodes(&mut lab);
    let suggestion = |command: &str, until: &[&str]| Suggestion {
        text: "See what happens.".to_owned(),
        command: command.parse().unwrap(),
        needs: Vec::new(),
        until: until.iter().map(|text| text.parse().unwrap()).collect(),
    };
    let list = vec![
        suggestion("kill s1", &["state(s1) = down"]),
        suggestion("freeze s2", &[]),
    ];
    let suggestions = Some(Suggestions::new(list, "That is all.".to_owned(), Vec::new()));
    (lab, View { suggestions, ..view() })
}

/// The index of the suggestion that is shown a while later.
fn position(lab: &mut Lab, view: &mut View) -> usize {
    view.sync_with_sandbox(&lab.model);
    lab.wait_ms(3_000);
    sample_running_nodes(lab);
    view.sync_with_sandbox(&lab.model);
    view.suggestions.as_ref().unwrap().at
}

fn sample_running_nodes(lab: &mut Lab) {
    let mut primary = primary_with_rule("");
    for node in ["s1", "s2"] {
        if lab.model.first_group().node(&name(node)).unwrap().state == NodeState::Running {
            lab.observe(node, standby(100));
            primary.senders.push(sender(node, "async", 100, 1));
        }
    }
    lab.observe("p", primary);
}

#[test]
fn suggestion_advances_only_when_its_effect_is_seen() {
    let (mut lab, mut view) = sandbox();
    both("suggestion", &lab.model, &view);
    lab.command("rate 10");
    assert_eq!(position(&mut lab, &mut view), 0);

    lab.state("s1", NodeState::Exited(None));
    assert_eq!(position(&mut lab, &mut view), 1);
    lab.command("rate 20");
    assert_eq!(position(&mut lab, &mut view), 1);
    lab.command_ok("freeze s2");
    assert_eq!(position(&mut lab, &mut view), 2);
}

#[test]
fn a_command_for_the_clients_is_done_at_once_and_the_closing_text_goes_with_the_next_command() {
    let (mut lab, mut view) = sandbox();
    let list = &mut view.suggestions.as_mut().unwrap().list;
    list.remove(0);
    list[0].command = "write 1".parse().unwrap();
    lab.command("write 1");
    assert_eq!(position(&mut lab, &mut view), 1);
    assert!(picture(&lab.model, &view, (80, 24)).contains("That is all."));

    lab.command_ok("kill s2");
    position(&mut lab, &mut view);
    assert!(!picture(&lab.model, &view, (80, 24)).contains("That is all."));
}

#[test]
fn suggestions_can_be_hidden_and_shown_again() {
    let (lab, mut view) = sandbox();
    for is_shown in [false, true] {
        press(&mut view, &lab.model, Key::Char('X'));
        assert_eq!(picture(&lab.model, &view, (60, 16)).contains(":kill s1"), is_shown);
    }
}

#[test]
fn newest_result_comes_to_the_front() {
    let (mut lab, mut view) = sandbox();
    view.focus_on(Panel::Trace);
    lab.command("readers 2");
    view.sync_with_sandbox(&lab.model);
    assert_eq!(view.focus, Panel::Cluster);
    assert!(
        picture(&lab.model, &view, (80, 24)).contains("[History]"),
        "the picture has the readers"
    );

    lab.command("watch SELECT 1");
    lab.complete_last(OpOutput::Watched(Vec::new()));
    view.sync_with_sandbox(&lab.model);
    assert!(picture(&lab.model, &view, (80, 24)).contains("[Rows]"));
}

#[test]
fn suggestion_is_skipped_while_it_makes_no_sense() {
    let (mut lab, mut view) = sandbox();
    let suggestions = view.suggestions.as_mut().unwrap();
    suggestions.list[0].needs = vec!["level != local".parse().unwrap()];

    lab.command("commit local");
    assert_eq!(position(&mut lab, &mut view), 1);
    lab.command("commit on");
    assert_eq!(position(&mut lab, &mut view), 0);
}

#[test]
fn a_fault_outranks_the_suggestions_until_it_is_repaired() {
    let (mut lab, mut view) = sandbox();
    lab.command_ok("cut p s2");
    position(&mut lab, &mut view);
    assert_eq!(
        view.suggestions.as_ref().unwrap().shown().unwrap().command.to_string(),
        "heal"
    );

    lab.command_ok("heal p s2");
    assert_eq!(position(&mut lab, &mut view), 0);
}

#[test]
fn keys_during_startup_leave_nothing_behind() {
    let mut lab = Lab::opened(2, None, 0);
    let mut view = view();
    press(&mut view, &lab.model, Key::Enter);
    press(&mut view, &lab.model, Key::Char('k'));
    view.sync_with_lesson(&lab.model);
    assert!(view.toast.is_some());

    lab.finish_startup();
    view.sync_with_lesson(&lab.model);
    assert_eq!((view.zoom, view.toast), (false, None));
}

#[test]
fn a_notice_makes_way_for_news() {
    let (mut lab, mut view) = sandbox();
    press(&mut view, &lab.model, Key::Char('m'));
    for _ in 0..3 {
        position(&mut lab, &mut view);
    }
    assert!(view.toast.is_some());
    lab.command_ok("kill s2");
    view.sync_with_sandbox(&lab.model);
    assert_eq!(view.toast, None);
}

#[test]
fn a_second_enter_does_not_zoom() {
    let (lab, mut view) = sandbox();
    for letter in ":verify".chars() {
        press(&mut view, &lab.model, Key::Char(letter));
    }
    for (ms, is_zoomed) in [(1_000, false), (1_200, false), (3_000, true)] {
        view.key_pressed_at_ms = Some(ms);
        press(&mut view, &lab.model, Key::Enter);
        assert_eq!(view.zoom, is_zoomed);
    }
}

#[test]
fn a_second_start_does_not_stop_the_node() {
    let (mut lab, mut view) = sandbox();
    lab.command_ok("kill p");
    lab.command_ok("start p");
    assert_eq!(press(&mut view, &lab.model, Key::Char('o')), []);
    lab.wait_ms(1_000);
    assert_eq!(press(&mut view, &lab.model, Key::Char('o')).len(), 1);
}

#[test]
fn the_selection_never_moves_to_the_primary_by_itself() {
    let (mut lab, mut view) = sandbox();
    view.sync_with_sandbox(&lab.model);
    lab.model.groups[0].primary = Some("s1".parse().unwrap());
    view.sync_with_sandbox(&lab.model);
    assert_eq!(view.selected_node(lab.model.first_group()).unwrap().name.as_str(), "p");

    lab.command_ok("remove p");
    view.sync_with_sandbox(&lab.model);
    assert_eq!(press(&mut view, &lab.model, Key::Char('k')), []);
}
