//! How long a text stays, and when it comes.

use replab_data::Stamp;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;
use replab_lab::update;
use replab_lesson::playback::Playback;
use replab_lesson::script::StepProgress;

use super::{Lab, name};

const TEXTS: &str = r#"
[[step]]
say = "One two three four five six seven eight nine ten - **eleven** twelve"
note = "notes delay nobody"
[[step]]
say = "Two"
[[step]]
ask = "Which?"
choices = ["this", "that"]
answer = 2
why = "So."
[[step]]
say = "Three"
"#;

/// Waits in steps of 100 ms until the lesson is at that step; gives the time it took.
fn until_step(lab: &mut Lab, step: usize) -> u64 {
    let begun = lab.at;
    while lab.script().playback.at != step {
        lab.wait_ms(100);
        assert!(
            lab.at - begun < 60_000_000,
            "the lesson stays at step {}",
            lab.script().playback.at
        );
    }

    (lab.at - begun) / 1_000
}

#[test]
fn autoplay_times_texts_by_length_and_waits_at_questions() {
    let mut lab = Lab::live(TEXTS, true);
    lab.wait_ms(60_000);
    assert_eq!(lab.script().playback.at, 0, "without auto-play a text waits for ever");
    lab.key(Playback::Auto);
    let (left, whole) = lab.script().autoplay_left_and_total_ms(lab.model.shared.now).unwrap();
    assert!(left == whole, "what was read before doesn't count: {left} of {whole}");
    let long = until_step(&mut lab, 1);
    let short = until_step(&mut lab, 2);
    assert!(
        long.abs_diff(whole) < 300 && long > short + 3_000,
        "{long} ms, {short} ms"
    );
    lab.wait_ms(120_000);
    assert!(
        matches!(lab.script().playback.progress, StepProgress::Asking(_)),
        "a question waits"
    );
    lab.key(Playback::Answer(1));
    assert_eq!(
        until_step(&mut lab, 4).min(1),
        1,
        "the answer is shown for its duration"
    );
    lab.wait_ms(120_000);
    assert!(lab.script().is_over(), "the answer and the last text advance too");
    assert_eq!(lab.script().correct_and_total_answers(), (1, 1));
}

#[test]
fn autoplay_can_change_pace_and_be_stopped() {
    let time = |faster: bool, keys: usize| {
        let mut lab = Lab::live(TEXTS, true);
        lab.key(Playback::Auto);
        for _ in 0..keys {
            lab.key(Playback::Pace { faster });
        }
        (lab.script().reading_speed_factor(), until_step(&mut lab, 1))
    };
    let (_, usual) = time(true, 0);

    for (faster, keys, pace) in [(true, 2, 2.0), (true, 9, 4.0), (false, 9, 0.5)] {
        let (got, took) = time(faster, keys);
        assert!(
            (got - pace).abs() < f64::EPSILON && took.abs_diff((usual as f64 / pace) as u64) < 300,
            "×{got}: {took} of {usual} ms"
        );
    }

    let mut lab = Lab::live(TEXTS, true);
    lab.key(Playback::Auto);
    lab.wait_ms(3_000);
    lab.key(Playback::Auto);
    lab.wait_ms(60_000);
    assert_eq!(lab.script().playback.at, 0);
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 1, "Space continues as usual");
}

#[test]
fn autoplay_pauses_while_rereading() {
    let mut lab = Lab::live(TEXTS, true);
    lab.key(Playback::Next);
    lab.key(Playback::Auto);
    lab.key(Playback::Back);
    lab.wait_ms(60_000);
    assert_eq!((lab.script().playback.at, lab.script().playback.reread), (1, Some(0)));
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 1, "back at its own text it restarts");
    assert!(until_step(&mut lab, 2) > 2_000);
}

#[test]
fn autoplay_recording_replays_identically() {
    let mut lab = Lab::live(TEXTS, true);
    for key in [Playback::Auto, Playback::Pace { faster: true }] {
        lab.key(key);
    }

    until_step(&mut lab, 2);
    let mut again = replab_lab::Lab::default();
    for (at, msg) in serde_json::from_str::<Vec<(Stamp, Msg)>>(&serde_json::to_string(&lab.text).unwrap()).unwrap() {
        update(&mut again, at, msg);
    }

    assert_eq!(again, lab.model);
}

const CONDITIONAL_TEXT: &str = r#"
[[step]]
do = "freeze s1"
[[step]]
observe = "s1 is frozen"
at = ["s1"]
show = ["state(s1)"]
holds = "state(s1) = frozen"
[[step]]
say = "Later"
"#;

/// The lesson with s1 frozen, as its text says.
fn conditional_lesson(by_hand: bool) -> Lab {
    let mut lab = Lab::live(CONDITIONAL_TEXT, by_hand);
    lab.frozen("s1");
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Ok(OpOutput::Plain));
    lab.wait(3_000);
    lab
}

#[test]
fn conditional_text_appears_when_true_and_stays_until_read() {
    let mut lab = conditional_lesson(true);
    let reads = |lab: &Lab| {
        matches!(lab.script().playback.progress, StepProgress::Reading(_)).then_some(lab.script().playback.at)
    };
    assert_eq!((reads(&lab), lab.script().highlights().len()), (Some(1), 1));
    lab.wait(60_000);
    assert!(reads(&lab) == Some(1) && !lab.script().is_text_stale(lab.model.shared.now));

    // The condition ends on its own: that is reported, and the text stays.
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::State(NodeState::Running),
    )));
    lab.wait(5_000);
    assert!(reads(&lab) == Some(1) && lab.script().is_text_stale(lab.model.shared.now));
    lab.msg(Msg::Play(Playback::Next));
    assert_eq!(reads(&lab), Some(2));
}

/// In unattended play, a text's condition is an expectation.
#[test]
fn conditional_text_fails_when_false() {
    let lab = conditional_lesson(false);
    assert!(
        lab.script().is_over() && lab.script().passed_and_failed_counts() == (1, 0),
        "{:?}",
        lab.script().playback.results
    );
    let mut lab = Lab::live(&CONDITIONAL_TEXT.replace("= frozen", "= down"), false);
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Ok(OpOutput::Plain));
    lab.wait(15_000);
    assert!(
        lab.script().is_over() && lab.script().passed_and_failed_counts() == (0, 1),
        "{:?}",
        lab.script().playback.results
    );
}
