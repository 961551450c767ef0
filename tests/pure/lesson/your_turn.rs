//! Actions that the lesson leaves to the learner, and what happens when the learner does something else.

use replab::model::commands::act::Act;
use replab::model::commands::{Command, Origin, Power};
use replab::model::lab::journal::Tone;
use replab::model::lab::messages::{Happened, Msg, Playback};
use replab::model::lessons::script::Progress;
use replab::model::nodes::sample::{Look, NodeState, Observation};
use replab::model::work::verdict::Verification;

use super::{Lab, name};

const FREEZE: &str = r#"
[[step]]
say = "A frozen server is silent"
[[step]]
do = "freeze s1"
you = true
[[step]]
look = "s1 is frozen"
holds = "state(s1) = frozen"
[[step]]
say = "Later"
"#;

impl Lab {
    fn asked(&mut self, command: &str) {
        self.msg(Msg::Command(command.parse().unwrap(), Origin::You));
    }

    fn is_yours(&self) -> bool {
        matches!(self.script().progress, Progress::Yours(_))
    }

    fn turns(&mut self, node: &str, state: NodeState) {
        self.msg(Msg::Observed(Observation::Node(name(node), Look::State(state))));
    }

    /// The last action is done, and its effect was seen.
    fn is_frozen(&mut self) {
        let (id, _) = self.acts.pop().expect("an act under way");
        self.frozen("s1");
        self.done(id, Ok(Happened::Plain));
        self.wait(3_000);
    }

    fn last(&self) -> &str {
        &self.model.shared.journal.entries().last().unwrap().text
    }
}

#[test]
fn the_text_stays_until_the_learner_has_acted() {
    let mut lab = Lab::live(FREEZE, true);
    assert_eq!((lab.is_yours(), lab.script().at, lab.script().text_at()), (true, 1, Some(0)));
    lab.wait(600_000);
    assert!(lab.is_yours() && lab.acts.is_empty(), "the learner has all the time");
    lab.asked("freeze s1");
    assert_eq!(lab.acts.len(), 1, "the lab doesn't do it once more");
    lab.is_frozen();
    assert_eq!((lab.script().at, lab.script().results[1].ok), (2, true));
    assert_eq!(lab.script().stands_by(lab.model.shared.now), None, "this was the lesson's own act");
}

#[test]
fn space_autoplay_and_a_run_without_a_reader_let_the_lab_act() {
    let mut lab = Lab::live(FREEZE, true);
    lab.key(Playback::Next);
    assert_eq!(lab.acts.len(), 1);
    let mut lab = Lab::live(FREEZE, true);
    lab.key(Playback::Auto);
    assert!(lab.is_yours(), "the text is read first");
    lab.wait(20_000);
    assert_eq!(lab.acts.len(), 1);
    assert_eq!(Lab::live(FREEZE, false).acts.len(), 1);
}

#[test]
fn another_act_is_told_with_what_was_asked_and_how_to_undo_it() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    assert!(lab.is_yours());
    let said = lab.last();
    for part in ["asks for `freeze s1`", "`replay resume s1` undoes yours", "`[` begins the chapter anew"] {
        assert!(said.contains(part), "{said}");
    }
    let before = lab.model.shared.journal.written();
    lab.asked("verify");
    assert!(!lab.last().contains("asks for"), "only looking disturbs nothing; {before}");
    lab.asked("freeze s1");
    assert!(!lab.is_yours());
}

#[test]
fn back_from_the_learners_turn_comes_to_the_text_before_the_one_on_the_screen() {
    let steps = format!("[[step]]\nsay = \"First\"\n{FREEZE}");
    let mut lab = Lab::live(&steps, true);
    lab.key(Playback::Next);
    assert_eq!((lab.is_yours(), lab.script().text_at()), (true, Some(1)));
    lab.key(Playback::Back);
    assert_eq!(lab.script().text_at(), Some(0));
    lab.key(Playback::Next);
    assert_eq!((lab.script().reread, lab.is_yours()), (None, true), "and on again the learner's turn stands");
}

#[test]
fn a_failed_act_of_the_learner_is_free_to_try_again() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    let (id, _) = lab.acts.pop().unwrap();
    lab.done(id, Err("the engine is busy".to_owned()));
    assert!(lab.is_yours() && lab.last().contains("the engine is busy"), "{}", lab.last());
    lab.asked("freeze s1");
    lab.is_frozen();
    assert_eq!(lab.script().at, 2);
}

/// After a detour, the lesson waits and continues as soon as its text is true again.
#[test]
fn who_leads_the_cluster_away_finds_the_lesson_again() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    lab.is_frozen();
    lab.asked("thaw s1");
    lab.turns("s1", NodeState::Running);
    lab.wait(5_000);
    assert_eq!(lab.script().stands_by(lab.model.shared.now), Some("thaw s1"));
    lab.asked("freeze s1");
    lab.frozen("s1");
    lab.wait(5_000);
    assert_eq!((lab.script().stands_by(lab.model.shared.now), lab.script().at), (None, 2));
    lab.key(Playback::Next);
    assert_eq!(lab.script().at, 3);
}

#[test]
fn space_brings_the_cluster_back_to_the_lesson() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("freeze s1");
    lab.is_frozen();
    lab.asked("thaw s1");
    lab.turns("s1", NodeState::Running);
    lab.wait(5_000);
    lab.acts.clear();
    lab.key(Playback::Next);
    lab.is_reset();
    lab.is_frozen();
    assert_eq!((lab.script().at, lab.script().stands_by(lab.model.shared.now)), (2, None));
}

/// What the learner did instead may make the lesson's action harmful: a second promotion creates a second primary.
#[test]
fn the_lab_acts_only_where_nothing_is_in_the_way() {
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    lab.acts.clear();
    lab.key(Playback::Next);
    assert!(!lab.is_yours());
    lab.is_reset();
    // An undone action blocks nothing.
    let mut lab = Lab::live(FREEZE, true);
    lab.asked("replay pause s1");
    lab.asked("replay resume s1");
    lab.acts.clear();
    lab.key(Playback::Next);
    assert_eq!(lab.acts.last().map(|(_, act)| act.clone()), Some(Act::Power(Power::Freeze, name("s1"))));
}

/// The lesson's own action may be refused for what the learner did before: that doesn't end the lesson either.
#[test]
fn an_act_that_the_learner_has_made_impossible_waits() {
    let mut lab = Lab::live("[[step]]\nsay = \"One\"\n[[step]]\ndo = \"freeze s1\"\n[[step]]\nsay = \"Two\"\n", true);
    lab.asked("freeze s1");
    let (id, _) = lab.acts.pop().unwrap();
    lab.frozen("s1");
    lab.done(id, Ok(Happened::Plain));
    lab.key(Playback::Next);
    assert_eq!((lab.script().over(), lab.script().stands_by(lab.model.shared.now)), (false, Some("freeze s1")));
    lab.key(Playback::Next);
    lab.is_reset();
    assert_eq!(lab.acts.len(), 1, "the lab freezes s1 on its way");
}

#[test]
fn what_comes_to_the_same_counts() {
    let nodes = ["p", "s1", "s2"].map(name);
    let same = |a: &str, b: &str| {
        let [a, b]: [Command; 2] = [a, b].map(|text| text.parse().unwrap());
        a.comes_to_the_same(&b, nodes.iter())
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
way = 1
do = ["freeze s1", "freeze p"]
"#;

/// Steps that the learner has already done are skipped, and the rest of the solution is still shown.
#[test]
fn the_labs_way_passes_over_what_is_done() {
    let mut lab = Lab::live(LOSES, true);
    lab.frozen("s1");
    lab.key(Playback::Hint);
    lab.key(Playback::Hint);
    assert_eq!(lab.acts.last().map(|(_, act)| act.clone()), Some(Act::Power(Power::Freeze, name("p"))));
    let told = lab.model.shared.journal.entries().find(|entry| entry.text.contains("goes on without `freeze s1`"));
    assert_eq!(told.map(|entry| entry.tone), Some(Tone::Plain));
}

/// Another failover would only lose more.
#[test]
fn no_way_is_shown_once_writes_are_lost() {
    let mut lab = Lab::live(LOSES, true);
    lab.wait(1_000);
    let lost = Verification { at: lab.model.shared.now, lost: 81, ..Verification::default() };
    lab.model.groups[0].verification = Some(lost.clone());
    lab.key(Playback::Hint);
    lab.key(Playback::Hint);
    assert!(lab.acts.is_empty() && lab.last().contains("writes are lost"), "{}", lab.last());
    // What is on another server can come back.
    lab.model.groups[0].verification = Some(Verification { stranded: 81, ..lost });
    lab.key(Playback::Hint);
    assert_eq!(lab.acts.len(), 1);
}
