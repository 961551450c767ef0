//! Actions that the lesson leaves to the learner, and what happens when the learner does something else.

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::journal::EntryKind;
use replab_cluster::work::verdict::Verification;
use replab_data::action::{Action, PowerAction};
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::StepProgress;

use super::{Lab, name};
use crate::support::journal::HasJournal as _;

const FREEZE: &str = r#"
[[step]]
say = "A frozen server is silent"
[[step]]
do = "freeze s1"
you = true
[[step]]
observe = "s1 is frozen"
holds = "state(s1) = frozen"
[[step]]
say = "Later"
"#;

impl Lab {
    pub(super) fn asked(&mut self, command: &str) {
        self.msg(Msg::Command(command.parse().unwrap(), CommandOrigin::User));
    }

    pub(super) fn is_yours(&self) -> bool {
        matches!(self.script().playback.progress, StepProgress::AwaitingLearner(_))
    }

    pub(super) fn set_state(&mut self, node: &str, state: NodeState) {
        self.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::State(state),
        )));
    }

    /// The last action is done, and its effect was seen.
    fn complete_freeze(&mut self) {
        let (id, _) = self.actions.pop().expect("an action in progress");
        self.frozen("s1");
        self.done(id, Ok(OpOutput::Plain));
        self.wait(3_000);
    }

    pub(super) fn last(&self) -> &str {
        &self.model.shared.journal.entries().last().unwrap().text
    }
}

#[test]
fn the_text_stays_until_the_learner_has_acted() {
    let mut lab = Lab::live(FREEZE, true);
    assert_eq!(
        (
            lab.is_yours(),
            lab.script().playback.at,
            lab.script().displayed_text_index()
        ),
        (true, 1, Some(0))
    );
    lab.wait(600_000);
    assert!(lab.is_yours() && lab.actions.is_empty(), "the learner has all the time");
    lab.asked("freeze s1");
    assert_eq!(lab.actions.len(), 1, "the lab doesn't do it once more");
    lab.complete_freeze();
    assert_eq!(
        (lab.script().playback.at, lab.script().playback.results[1].ok),
        (2, true)
    );
    assert_eq!(
        lab.script().suspending_command(lab.model.shared.now),
        None,
        "this was the lesson's own action"
    );
}

#[test]
fn space_autoplay_and_headless_runs_perform_the_action() {
    let mut lab = Lab::live(FREEZE, true);
    lab.key(Playback::Next);
    assert_eq!(lab.actions.len(), 1);
    let mut lab = Lab::live(FREEZE, true);
    lab.key(Playback::Auto);
    assert!(lab.is_yours(), "the text is read first");
    lab.wait(20_000);
    assert_eq!(lab.actions.len(), 1);
    assert_eq!(Lab::live(FREEZE, false).actions.len(), 1);
}

#[test]
fn unexpected_action_is_reported_with_how_to_undo_it() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    assert!(lab.is_yours());
    let reported = lab.last();
    for part in [
        "asks for `freeze s1`",
        "`replay resume s1` undoes yours",
        "`[` restarts the chapter",
    ] {
        assert!(reported.contains(part), "{reported}");
    }

    let before = lab.model.shared.journal.total_entries_written();
    lab.asked("verify");
    assert!(
        !lab.last().contains("asks for"),
        "only looking disturbs nothing; {before}"
    );
    lab.asked("freeze s1");
    assert!(!lab.is_yours());
}

#[test]
fn back_from_the_learners_turn_shows_the_previous_text() {
    let steps = format!("[[step]]\nsay = \"First\"\n{FREEZE}");
    let mut lab = Lab::live(&steps, true);
    lab.key(Playback::Next);
    assert_eq!((lab.is_yours(), lab.script().displayed_text_index()), (true, Some(1)));
    lab.key(Playback::Back);
    assert_eq!(lab.script().displayed_text_index(), Some(0));
    lab.key(Playback::Next);
    assert_eq!(
        (lab.script().playback.reread, lab.is_yours()),
        (None, true),
        "and on again the learner's turn stands"
    );
}

#[test]
fn failed_learner_action_can_be_retried() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err("the engine is busy".to_owned()));
    assert!(
        lab.is_yours() && lab.last().contains("the engine is busy"),
        "{}",
        lab.last()
    );
    lab.asked("freeze s1");
    lab.complete_freeze();
    assert_eq!(lab.script().playback.at, 2);
}

/// After a detour, the lesson waits and continues as soon as its text is true again.
#[test]
fn lesson_resumes_after_a_detour() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    lab.complete_freeze();
    lab.asked("thaw s1");
    lab.set_state("s1", NodeState::Running);
    lab.wait(5_000);
    assert_eq!(lab.script().suspending_command(lab.model.shared.now), Some("thaw s1"));
    lab.asked("freeze s1");
    lab.frozen("s1");
    lab.wait(5_000);
    assert_eq!(
        (
            lab.script().suspending_command(lab.model.shared.now),
            lab.script().playback.at
        ),
        (None, 2)
    );
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 3);
}

#[test]
fn space_brings_the_cluster_back_to_the_lesson() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    lab.complete_freeze();
    lab.asked("thaw s1");
    lab.set_state("s1", NodeState::Running);
    lab.wait(5_000);
    lab.actions.clear();
    lab.key(Playback::Next);
    lab.complete_reset();
    lab.complete_freeze();
    assert_eq!(
        (
            lab.script().playback.at,
            lab.script().suspending_command(lab.model.shared.now)
        ),
        (2, None)
    );
}

/// What the learner did instead may make the lesson's action harmful: a second promotion creates a second primary.
#[test]
fn lab_performs_the_action_only_when_unblocked() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    lab.actions.clear();
    lab.key(Playback::Next);
    assert!(!lab.is_yours());
    lab.complete_reset();

    // An undone action blocks nothing.
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    lab.asked("replay resume s1");
    lab.actions.clear();
    lab.key(Playback::Next);
    assert_eq!(
        lab.actions.last().map(|(_, action)| action.clone()),
        Some(Action::Power(PowerAction::Freeze, name("s1")))
    );
}

/// The lesson's own action may be refused for what the learner did before: that doesn't end the lesson either.
#[test]
fn action_blocked_by_the_learner_waits() {
    let mut lab = Lab::live(
        "[[step]]\nsay = \"One\"\n[[step]]\ndo = \"freeze s1\"\n[[step]]\nsay = \"Two\"\n",
        true,
    );
    lab.asked("freeze s1");
    let (id, _) = lab.actions.pop().unwrap();
    lab.frozen("s1");
    lab.done(id, Ok(OpOutput::Plain));
    lab.key(Playback::KeepCluster);
    lab.key(Playback::Next);
    assert_eq!(
        (
            lab.script().is_over(),
            lab.script().suspending_command(lab.model.shared.now)
        ),
        (false, Some("freeze s1"))
    );
    lab.key(Playback::Next);
    lab.complete_reset();
    assert_eq!(lab.actions.len(), 1, "the lab freezes s1 while advancing");
}

#[test]
fn equivalent_actions_count() {
    let nodes = ["p", "s1", "s2"].map(name);
    let same = |a: &str, b: &str| {
        let [a, b]: [Command; 2] = [a, b].map(|text| text.parse().unwrap());
        a.is_equivalent(&b, nodes.iter())
    };
    for (a, b) in [
        ("sync first 1 (s1)", "sync any 1 (s1)"),
        ("sync first 2 (s1, s2)", "sync any 2 (s2, S1)"),
        ("sync any 1 (s1, s2)", "sync any 1 (s2, s1)"),
        ("cut p s1", "cut s1 p"),
        ("thaw s1", "heal"),
        ("heal p s1", "heal"),
        ("add s3", "add s3 from p"),
        ("rejoin p", "rejoin p rebuild"),
        ("sql p SELECT 1", "sql p  SELECT   1;"),
        ("diff a b", "diff b a"),
        ("resolve a b keep a", "resolve b a keep a"),
    ] {
        assert!(same(a, b), "{a} = {b}");
    }

    for (a, b) in [
        ("sync first 1 (s1, s2)", "sync first 1 (s2, s1)"),
        ("sync first 1 (s1, s2)", "sync any 1 (s1, s2)"),
        ("sync first 1 (s1)", "sync off"),
        ("sync first 1 (*)", "sync any 1 (*)"),
        ("cut p s1", "cut p -> s1"),
        ("stop s1", "kill s1"),
        ("sql p SELECT 1", "sql s1 SELECT 1"),
        ("heal", "thaw s1"),
        ("diff a b", "diff a c"),
        ("resolve a b keep a", "resolve b a keep b"),
        ("conflict three-updates a b", "conflict three-updates b a"),
    ] {
        assert!(!same(a, b), "{a} /= {b}");
    }
}

const LOSES: &str = r#"
[[step]]
task = "Lose nothing."
goal = ["lost = 0", "state(p) = frozen"]
hint = ["mild"]
[[step]]
solution = 1
do = ["freeze s1", "freeze p"]
"#;

/// Steps that the learner has already done are skipped, and the rest of the solution is still shown.
#[test]
fn solution_skips_completed_steps() {
    let mut lab = Lab::live(LOSES, true);
    lab.frozen("s1");
    lab.key(Playback::Hint);
    lab.key(Playback::Hint);
    assert_eq!(
        lab.actions.last().map(|(_, action)| action.clone()),
        Some(Action::Power(PowerAction::Freeze, name("p")))
    );
    let skipped = EntryKind::Skipped(vec!["freeze s1".parse().unwrap()]);
    assert_eq!(lab.model.tones(&skipped), [Tone::Plain]);
}

/// Another failover would only lose more.
#[test]
fn no_solution_is_shown_once_writes_are_lost() {
    let mut lab = Lab::live(LOSES, true);
    lab.wait(1_000);
    let lost = Verification {
        at: lab.model.shared.now,
        lost: 81,
        ..Verification::default()
    };
    lab.model.groups[0].verification = Some(lost.clone());
    lab.key(Playback::Hint);
    lab.key(Playback::Hint);
    assert!(
        lab.actions.is_empty() && lab.last().contains("writes are lost"),
        "{}",
        lab.last()
    );

    // What is on another server can come back.
    lab.model.groups[0].verification = Some(Verification { stranded: 81, ..lost });
    lab.key(Playback::Hint);
    assert_eq!(lab.actions.len(), 1);
}
