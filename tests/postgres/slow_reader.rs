//! A learner waits a minute at each text of the first stage, and its evidence is still on the smallest screen.

use replab_lab::LabModel;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, StepProgress};
use replab_ui::{Omissions, View, render_and_report};

use crate::support::built_in::{script, script_of, shape_of};
use crate::support::harness::Harness;
use crate::support::models::interactive;
use crate::support::screen::{text, view};

const READING_MS: u64 = 60_000;

/// The key that continues the lesson; None while the lab is working.
fn expected_key(script: &Script) -> Option<Playback> {
    match script.playback.progress {
        StepProgress::Reading(_) | StepProgress::AwaitingLearner(_) => Some(Playback::Next),
        StepProgress::Asking(_) => Some(Playback::Answer(0)),
        _ => (script.has_open_task() && script.can_pass()).then_some(Playback::Pass),
    }
}

/// Returns the screens, each after its minute. None if the test is skipped.
async fn read_slowly(lesson: &str, variant: &str) -> Option<Vec<String>> {
    let (topology, writer) = shape_of(lesson);
    let mut harness = Harness::in_docker(18, topology, writer).await?;
    harness.listen();
    harness
        .session
        .lab
        .set_lesson(Some(interactive(script_of(lesson, variant))));

    let mut view = View {
        size: (80, 24),
        ..view()
    };
    let mut screens = Vec::new();
    let mut faults = Vec::new();
    loop {
        let is_waiting = |model: LabModel| script(model).is_over() || expected_key(script(model)).is_some();
        harness.until_true("the next text", is_waiting).await;
        let played = script(harness.model());
        let Some(key) = expected_key(played).filter(|_| !played.is_over()) else {
            break;
        };

        let at = played.playback.at;
        if played.page_number_and_total().0 > screens.len() {
            let until = harness.model().shared.now.plus_ms(READING_MS);
            harness.until_true("a minute", |model| model.shared.now >= until).await;

            let lab = &harness.session.lab;
            view.sync_with_lesson(lab);
            let (buffer, omissions) = render_and_report(lab, &view);
            let played = script(harness.model());
            println!("{}", text(&buffer));
            screens.push(text(&buffer));
            if omissions != Omissions::default() || played.is_text_stale(lab.shared.now) || played.playback.at != at {
                faults.push((screens.len(), omissions));
            }
        }
        harness.session.handle_message(Msg::Play(key));
    }

    let played = script(harness.model());
    assert_eq!(
        (faults, played.passed_and_failed_counts().1),
        (vec![], 0),
        "{}",
        harness.journal()
    );
    assert_eq!(screens.len(), played.page_number_and_total().1);
    harness.close().await;
    Some(screens)
}

#[lab_test(nightly, multi_thread, lesson = "06")]
async fn lesson_06() {
    let Some(screens) = read_slowly("06", "").await else {
        return;
    };
    let graph = screens
        .iter()
        .find(|screen| screen.contains("The lag is gone"))
        .unwrap();
    assert!(graph.contains("replay resume"), "{graph}");
}

#[lab_test(nightly, multi_thread, lesson = "73")]
async fn lesson_73() {
    read_slowly("73", "synchronous-rule").await;
}

macro_rules! lessons {
    ($($name:ident: $lesson:literal,)*) => {$(
        #[lab_test(nightly, multi_thread, lesson = $lesson)]
        async fn $name() {
            read_slowly($lesson, "").await;
        }
    )*};
}

lessons! {
    lesson_01: "01",
    lesson_02: "02",
    lesson_03: "03",
    lesson_07: "07",
    lesson_08: "08",
    lesson_09: "09",
    lesson_11: "11",
    lesson_28: "28",
    lesson_31: "31",
    lesson_32: "32",
    lesson_51: "51",
}
