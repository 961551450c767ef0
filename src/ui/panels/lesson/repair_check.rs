//! The test of a repair: its list while it runs, and afterwards why it has failed.

use ratatui::style::Style;
use replab_data::experiment::TestFailure;
use replab_lesson::script::Script;

use crate::view::View;

/// A sign with its style, and a text.
type Item = (&'static str, Style, String);

/// Whether the test has more to say than the goal's own parts.
pub(super) fn replaces_goal(script: &Script) -> bool {
    script.is_testing_repair() || (!script.experiments().is_empty() && script.is_goal_met())
}

/// Empty unless the open task has a test, and the learner has reached its goal now or earlier.
pub(super) fn items(script: &Script, view: &View) -> Vec<Item> {
    let theme = &view.theme;
    let test = &script.playback.goal.test;
    let mut items = Vec::new();

    if let Some(passed) = test.passed {
        items.push(("◆\u{a0}", theme.key, "Testing the repair:".to_owned()));
        for (index, experiment) in script.experiments().iter().enumerate() {
            // A restart has passed only when everything else has passed again, and then the task is over.
            let claim = experiment.claim().to_owned();
            if index < passed && !experiment.is_restart() {
                items.push(("✔\u{a0}", theme.good, claim));
            } else {
                items.push(("○\u{a0}", theme.warn, claim));
            }
        }
    } else if let Some(failure) = &test.failure {
        items.push(("✖\u{a0}", theme.bad, describe_failure(failure, view)));
    }

    if replaces_goal(script)
        && let Some(text) = describe_wait(script)
    {
        items.push(("◆\u{a0}", theme.key, text));
    }
    items
}

fn describe_failure(failure: &TestFailure, view: &View) -> String {
    if !failure.kind.may_be_permanent() {
        return failure.text.clone();
    }

    let keys = if view.focused_terminal().is_some() {
        "Esc and then ["
    } else {
        "["
    };
    format!(
        "{}. Unless that data still exists somewhere, it is gone for good: press {keys} to start again",
        failure.text
    )
}

fn describe_wait(script: &Script) -> Option<String> {
    let test = &script.playback.goal.test;
    match &test.busy_shell {
        _ if test.running.is_some() => None,
        Some(node) => Some(format!("The test is waiting until your command on {node} ends")),
        None if script.offers_test() => {
            let offer = if script.is_testing_repair() {
                "You have typed, so press F4 to continue the test"
            } else if test.failure.is_some() {
                "No points are lost. Press F4 to test again"
            } else {
                "That works for now. Press F4 to test your solution"
            };
            Some(format!("{offer}; it may restart servers"))
        }
        None if script.is_testing_repair() => None,
        None => Some("That works for now, so the lab is about to test it".to_owned()),
    }
}
