//! How a sandbox's view follows the lab.

use replab_model::cluster::nodes::sample::NodeState;
use replab_ui::input::keys::Key;
use replab_ui::suggestions::{Suggestion, Suggestions};
use replab_ui::{Panel, View};

use super::{both, picture, press, view};
use crate::support::simulated::Lab;

fn sandbox() -> (Lab, View) {
    let mut lab = Lab::opened(2, None, 0);
    lab.finish_startup();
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
    view.sync_with_sandbox(&lab.model);
    view.suggestions.as_ref().unwrap().at
}

#[test]
fn suggestion_advances_only_when_its_effect_is_seen() {
    let (mut lab, mut view) = sandbox();
    both("suggestion", &lab.model, &view);
    lab.command_ok("cut p s1");
    assert_eq!(position(&mut lab, &mut view), 0);

    lab.state("s1", NodeState::Exited(None));
    assert_eq!(position(&mut lab, &mut view), 1);
    lab.command_ok("cut p s2");
    assert_eq!(position(&mut lab, &mut view), 1);
    lab.command_ok("freeze s2");
    assert_eq!(position(&mut lab, &mut view), 2);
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
    lab.command("verify");
    view.sync_with_sandbox(&lab.model);
    assert_eq!(view.focus, Panel::Cluster);
    assert!(picture(&lab.model, &view, (80, 24)).contains("[Writes]"));

    lab.command("readers 2");
    view.sync_with_sandbox(&lab.model);
    assert!(picture(&lab.model, &view, (80, 24)).contains("[Reads]"));
}
