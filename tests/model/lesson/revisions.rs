//! Saving the file of a lesson that is playing.

use proptest::prelude::*;
use replab_data::work::writer::Rate;
use replab_lesson::script::{HandIn, Revision};
use replab_recording::{Header, RecordingIndex, rewrite};
use replab_scenario::revision_between;

use super::*;
use crate::support::recordings::encode;

const ONE: &str = r#"{ say = "One" }"#;
const TWO: &str = r#"{ say = "Two" }"#;
const THREE: &str = r#"{ say = "Three" }"#;
const NEW: &str = r#"{ say = "New", note = "private" }"#;
const ACTION: &str = r#"{ do = "rate 50" }"#;
const OTHER_ACTION: &str = r#"{ do = "rate 60" }"#;
const ASK: &str = r#"{ ask = "Which?", choices = ["a", "b"], answer = 1, why = "So." }"#;
const ORIGINAL: [&str; 5] = [ONE, ACTION, TWO, OTHER_ACTION, THREE];

fn toml(steps: &[&str]) -> String {
    format!("step = [{}]", steps.join(", "))
}

impl Lab {
    fn after_presses(steps: &[&str], presses: usize) -> Self {
        let mut lab = Self::live(&toml(steps), true);
        (0..presses).for_each(|_| lab.key(Playback::Next));
        lab
    }

    fn revision(&self, steps: &[&str]) -> Option<Revision> {
        let saved = replab_scenario::parse("test", &format!("title = 'T'\nsummary = 'S'\n{}", toml(steps)));
        revision_between(self.script(), &saved.unwrap().script, false)
    }

    fn save(&mut self, steps: &[&str]) {
        if let Some(revision) = self.revision(steps) {
            self.msg(Msg::Revise(Box::new(revision)));
        }
    }

    fn text_and_is_outdated(&self) -> (&str, bool) {
        let script = self.script();
        (
            &script.displayed_text_step().unwrap().name,
            script.playback.outdated.is_some(),
        )
    }
}

#[test]
fn the_lesson_stays_at_its_text_and_is_outdated_only_by_earlier_steps() {
    let check = r#"{ observe = "One", holds = "acked = 0" }"#;
    let named_action = r#"{ do = "rate 50", chapter = "Rate", note = "Slowly" }"#;
    for (saved, expected) in [
        (&[ONE, ACTION, NEW, OTHER_ACTION, THREE][..], ("New", false)),
        (&[NEW, ONE, named_action, NEW, TWO, THREE], ("Two", false)),
        (&[ACTION, TWO], ("Two", false)),
        (&[ONE, ACTION, THREE], ("Three", false)),
        (&[ONE, ACTION, TWO, ACTION, ACTION, THREE], ("Two", false)),
        (&[ONE, OTHER_ACTION, TWO, OTHER_ACTION, THREE], ("Two", true)),
        (&[ONE, TWO], ("Two", true)),
        (&[check, ACTION, TWO], ("Two", true)),
        (&[ONE, ACTION, OTHER_ACTION, THREE], ("One", true)),
    ] {
        let mut lab = Lab::after_presses(&ORIGINAL, 1);
        lab.save(saved);
        assert_eq!(lab.text_and_is_outdated(), expected, "{saved:?}");
    }
}

#[test]
fn one_key_replays_the_changed_steps_and_undoing_the_change_needs_none() {
    let mut lab = Lab::after_presses(&ORIGINAL, 1);
    lab.save(&[ONE, OTHER_ACTION, TWO]);
    lab.save(&ORIGINAL);
    assert_eq!(lab.text_and_is_outdated(), ("Two", false));

    lab.save(&[ONE, OTHER_ACTION, TWO]);
    lab.key(Playback::Next);
    lab.complete_reset();
    assert_eq!(lab.text_and_is_outdated(), ("Two", false));
    assert_eq!(lab.model.first_group().writer.plan.rate, Rate::PerSecond(60));
}

#[test]
fn a_lesson_that_has_ended_or_failed_can_continue() {
    let mut ended = Lab::after_presses(&[ONE], 1);
    ended.save(&[ONE, ACTION, TWO]);
    assert_eq!(ended.text_and_is_outdated(), ("One", false));
    ended.key(Playback::Next);
    assert_eq!(ended.text_and_is_outdated(), ("Two", false));

    let mut failed = Lab::after_presses(&[ONE, r#"{ expect = "acked > 5" }"#, TWO], 1);
    failed.wait(3_000);
    assert!(failed.script().fatal_step_index().is_some());
    failed.save(&[ONE, r#"{ expect = "acked = 0" }"#, TWO]);
    assert_eq!(failed.text_and_is_outdated(), ("One", true));
}

#[test]
fn an_answer_moves_with_its_question_and_the_recording_replays() {
    let mut lab = Lab::after_presses(&[ASK, TWO], 0);
    lab.key(Playback::Answer(1));
    lab.save(&[NEW, ASK, TWO]);
    assert_eq!(lab.script().first_answer(1), Some(1));
    lab.key(Playback::Next);

    let header = Header {
        replab_recording: replab_recording::FORMAT,
        ..Header::default()
    };
    let bytes = encode(&header, &lab.text);
    let (index, replayed) = RecordingIndex::load(&bytes).unwrap();
    assert_eq!((index.warning(), replayed.script()), (None, Some(lab.script())));
    let (_, published) = RecordingIndex::load(&rewrite::without_notes_and_drafts(&bytes)).unwrap();
    assert_eq!(published.script().cloned().unwrap().steps[0].note, None);

    lab.save(&[NEW, &ASK.replace("\"b\"", "\"c\""), TWO]);
    assert_eq!(lab.script().first_answer(1), None);
}

#[test]
fn a_published_recording_has_no_drafts() {
    const DRAFT: &str = r#"{ say = "My secret draft" }"#;
    const DRAFT_OF_SQL: &str = r#"{ sql = "SELECT 'secret'", on = "p" }"#;
    let mut lab = Lab::after_presses(&[DRAFT, ONE, ACTION, TWO, DRAFT_OF_SQL], 2);
    lab.save(&[ONE, ACTION, TWO, DRAFT]);
    lab.save(&[ONE, ACTION, TWO, THREE]);
    lab.key(Playback::Next);

    let header = Header {
        replab_recording: replab_recording::FORMAT,
        ..Header::default()
    };
    let published = rewrite::without_notes_and_drafts(&encode(&header, &lab.text));
    let entries: Vec<_> = replab_recording::entries(&published).collect();
    assert!(!format!("{entries:?}").contains("secret"));

    let (index, replayed) = RecordingIndex::load(&published).unwrap();
    let script = replayed.script().cloned().unwrap();
    assert_eq!(index.warning(), None);
    assert_eq!(
        (&script.steps, script.playback.at),
        (&lab.script().steps, lab.script().playback.at)
    );
}

#[test]
fn homework_ignores_a_revision() {
    let mut lab = Lab::after_presses(&ORIGINAL, 0);
    lab.model.edit_lesson(|script| {
        script.file.hand_in = Some(HandIn {
            name: "Ada".into(),
            fingerprint: String::new(),
        });
    });
    lab.save(&[NEW]);
    assert_eq!(lab.script().steps.len(), ORIGINAL.len());
}

#[test]
fn the_learners_sql_stays_limited_once_the_file_has_had_sql() {
    let mut lab = Lab::after_presses(&[ONE], 0);
    assert!(!lab.script().limits_learner_sql);
    lab.save(&[ONE, r#"{ sql = "SELECT 1", on = "p" }"#]);
    assert!(lab.script().limits_learner_sql);
    lab.save(&[ONE]);
    assert!(lab.script().limits_learner_sql);
}

fn any_steps() -> impl Strategy<Value = Vec<&'static str>> {
    const TURN: &str = r#"{ do = "pause", you = true }"#;
    const WAIT: &str = r#"{ pause = "1h" }"#;
    const TASK: &str = r#"{ task = "Do it", goal = "acked > 5" }, { solution = 1, do = "rate 70" }"#;
    let step = prop::sample::select(vec![ONE, TWO, THREE, NEW, ACTION, OTHER_ACTION, ASK, TURN, WAIT, TASK]);
    prop::collection::vec(step, 1..7)
}

proptest! {
    #[test]
    fn saving_never_runs_a_command(old in any_steps(), new in any_steps(), presses in 0..5_usize, goes_back: bool) {
        let mut lab = Lab::after_presses(&old, presses);
        if goes_back {
            lab.key(Playback::Back);
        }
        let commands = |lab: &Lab| lab.model.shared.journal.entries().flat_map(|entry| entry.kind.commands()).count();
        let before = commands(&lab);

        lab.save(&new);
        lab.wait(3_000);
        prop_assert_eq!(commands(&lab), before);
        prop_assert_eq!(lab.script().playback.results.len(), lab.script().playback.at);
        crate::ui::screens::picture(&lab.model, &crate::ui::screens::view(), (80, 24));
    }
}
