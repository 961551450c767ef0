//! How long a text stays, and when it comes.

use super::{Lab, name};

use replab::model::lab::messages::{Happened, Msg, Playback};
use replab::model::lessons::script::Progress;
use replab::model::nodes::sample::{Look, NodeState, Observation};
use replab::model::{self, Stamp, update};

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
    while lab.script().at != step {
        lab.wait_ms(100);
        assert!(lab.at - begun < 60_000_000, "the lesson stays at step {}", lab.script().at);
    }
    (lab.at - begun) / 1_000
}

#[test]
fn in_auto_play_texts_give_way_after_a_time_for_their_words_and_questions_wait() {
    let mut lab = Lab::live(TEXTS, true);
    lab.wait_ms(60_000);
    assert_eq!(lab.script().at, 0, "without auto-play a text waits for ever");
    lab.key(Playback::Auto);
    let (left, whole) = lab.script().goes_on_in(lab.model.shared.now).unwrap();
    assert!(left == whole, "what was read before doesn't count: {left} of {whole}");
    let long = until_step(&mut lab, 1);
    let short = until_step(&mut lab, 2);
    assert!(long.abs_diff(whole) < 300 && long > short + 3_000, "{long} ms, {short} ms");
    lab.wait_ms(120_000);
    assert!(matches!(lab.script().progress, Progress::Asking(_)), "a question waits");
    lab.key(Playback::Answer(1));
    assert_eq!(until_step(&mut lab, 4).min(1), 1, "the answer is told for its time");
    lab.wait_ms(120_000);
    assert!(lab.script().over(), "the answer and the last text give way too");
    assert_eq!(lab.script().score(), (1, 1));
}

#[test]
fn the_pace_of_auto_play_can_be_changed_and_it_can_be_left() {
    let time = |faster: bool, keys: usize| {
        let mut lab = Lab::live(TEXTS, true);
        lab.key(Playback::Auto);
        for _ in 0..keys {
            lab.key(Playback::Pace { faster });
        }
        (lab.script().pace(), until_step(&mut lab, 1))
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
    assert_eq!(lab.script().at, 0);
    lab.key(Playback::Next);
    assert_eq!(lab.script().at, 1, "Space goes on as ever");
}

#[test]
fn auto_play_waits_for_one_who_reads_an_earlier_text_again() {
    let mut lab = Lab::live(TEXTS, true);
    lab.key(Playback::Next);
    lab.key(Playback::Auto);
    lab.key(Playback::Back);
    lab.wait_ms(60_000);
    assert_eq!((lab.script().at, lab.script().reread), (1, Some(0)));
    lab.key(Playback::Next);
    assert_eq!(lab.script().at, 1, "back at its own text it begins anew");
    assert!(until_step(&mut lab, 2) > 2_000);
}

#[test]
fn a_recording_of_auto_play_goes_the_same_way() {
    let mut lab = Lab::live(TEXTS, true);
    for key in [Playback::Auto, Playback::Pace { faster: true }] {
        lab.key(key);
    }
    until_step(&mut lab, 2);
    let mut again = model::Lab::default();
    for (at, msg) in serde_json::from_str::<Vec<(Stamp, Msg)>>(&serde_json::to_string(&lab.told).unwrap()).unwrap() {
        update(&mut again, at, msg);
    }
    assert_eq!(again, lab.model);
}

const LOOKS: &str = r#"
[[step]]
do = "freeze s1"
[[step]]
look = "s1 is frozen"
at = ["s1"]
show = ["state(s1)"]
holds = "state(s1) = frozen"
[[step]]
say = "Later"
"#;

/// The lesson with s1 frozen, as its text says.
fn looks(by_hand: bool) -> Lab {
    let mut lab = Lab::live(LOOKS, by_hand);
    lab.frozen("s1");
    let (id, _) = lab.acts.pop().unwrap();
    lab.done(id, Ok(Happened::Plain));
    lab.wait(3_000);
    lab
}

#[test]
fn a_text_of_what_is_so_comes_when_it_is_and_stays_until_it_was_read() {
    let mut lab = looks(true);
    let reads = |lab: &Lab| matches!(lab.script().progress, Progress::Reading(_)).then_some(lab.script().at);
    assert_eq!((reads(&lab), lab.script().looks_at().len()), (Some(1), 1));
    lab.wait(60_000);
    assert!(reads(&lab) == Some(1) && !lab.script().tells_of_the_past(lab.model.shared.now));
    // The condition ends on its own: that is reported, and the text stays.
    lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::State(NodeState::Running))));
    lab.wait(5_000);
    assert!(reads(&lab) == Some(1) && lab.script().tells_of_the_past(lab.model.shared.now));
    lab.msg(Msg::Play(Playback::Next));
    assert_eq!(reads(&lab), Some(2));
}

/// In unattended play, a text's condition is an expectation.
#[test]
fn a_text_of_what_is_not_so_fails() {
    let lab = looks(false);
    assert!(lab.script().over() && lab.script().tally() == (1, 0), "{:?}", lab.script().results);
    let mut lab = Lab::live(&LOOKS.replace("= frozen", "= down"), false);
    let (id, _) = lab.acts.pop().unwrap();
    lab.done(id, Ok(Happened::Plain));
    lab.wait(15_000);
    assert!(lab.script().over() && lab.script().tally() == (0, 1), "{:?}", lab.script().results);
}
