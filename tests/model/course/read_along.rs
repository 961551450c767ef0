//! The lab at each text and turn of a built-in lesson, from its recording.

use std::fs;
use std::sync::Mutex;

use replab_data::Stamp;
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Step, StepKind, StepProgress};
use replab_pg::versions::major_of;
use replab_scenario::Edition;

use crate::support::recordings::messages;

type Messages = Vec<(Stamp, Msg)>;

/// The recorded lesson with the texts that it has today; None if its actions have changed since.
fn with_current_texts(name: &str, messages: &Messages) -> Option<Messages> {
    let up = messages.iter().find_map(|(_, msg)| match msg {
        Msg::Done(
            _,
            OpOutcome {
                result: Ok(OpOutput::BroughtUp { postgres, .. }),
                ..
            },
        ) => major_of(postgres),
        _ => None,
    });

    let today = replab_scenario::load_for_edition(
        name,
        Edition {
            major: up?,
            ..Edition::default()
        },
    )
    .unwrap()
    .script
    .steps;

    let actions = |steps: &[Step]| -> Vec<StepKind> {
        steps
            .iter()
            .filter(|step| !step.is_text())
            .map(|step| step.kind.clone())
            .collect()
    };
    let mut recording_bytes = messages.clone();
    let opened = |msg: &mut Msg| {
        if let Msg::Open(opening) = msg {
            opening.script.take()
        } else {
            None
        }
    };

    let (at, mut script) = recording_bytes
        .iter_mut()
        .enumerate()
        .find_map(|(at, (_, msg))| Some((at, opened(msg)?)))?;
    if actions(&script.steps) != actions(&today) {
        return None;
    }

    script.steps = today;
    if let Msg::Open(opening) = &mut recording_bytes[at].1 {
        opening.script = Some(script);
    }

    Some(recording_bytes)
}

fn at(lab: &Lab) -> usize {
    lab.script().map_or(0, |script| script.playback.at)
}

/// A recorded lesson that played automatically passes a text at once: the number of the message that did it, and the
/// texts and turns. None if it doesn't end.
fn texts(messages: &Messages) -> Option<Vec<(usize, Vec<usize>)>> {
    let mut lab = Lab::default();
    let mut passed = Vec::new();
    for (number, (now, msg)) in messages.iter().enumerate() {
        let before = at(&lab);
        update(&mut lab, *now, msg.clone());
        if at(&lab) > before {
            let steps = &lab.script()?.steps;
            let is_passed_text = |step: usize| step < at(&lab) && steps[step].is_text();
            let is_new_turn = |step: usize| step > before && steps.get(step).is_some_and(|step| step.by_learner);
            let texts: Vec<usize> = (before..=at(&lab))
                .filter(|step| is_passed_text(*step) || is_new_turn(*step))
                .collect();
            passed.extend((!texts.is_empty()).then_some((number, texts)));
        }
    }

    lab.script()
        .is_some_and(|script| script.playback.results.len() == script.steps.len())
        .then_some(passed)
}

/// Makes the lesson wait for keys. A recorded lab may be waiting at a text for its panels, which a reader's doesn't.
fn become_reader(lab: &mut Lab, now: Stamp) {
    lab.edit_lesson(|script| script.file.interactive = true);
    let script = lab.script().unwrap();
    if !matches!(script.playback.progress, StepProgress::Refreshing { .. }) {
        return;
    }

    let step = &script.steps[script.playback.at];
    let announces_turn = step.kind_name() == "say"
        && script
            .steps
            .get(script.playback.at + 1)
            .is_some_and(|next| next.by_learner);
    let needs_no_key = announces_turn || step.kind_name() == "task";
    let progress = match step.kind {
        StepKind::Ask(_) => StepProgress::Asking(now),
        _ => StepProgress::Reading(now),
    };
    lab.edit_lesson(|script| script.playback.progress = progress);
    if needs_no_key {
        update(lab, now, Msg::Play(Playback::Next));
    }
}

/// The lab at each text and turn of a lesson, as a learner sees it who reads along.
pub fn read_along(name: &str) -> Vec<(usize, Lab)> {
    let recording_bytes = fs::read(format!("{}/tests/recordings/{name}.replab", crate::ROOT)).unwrap();
    let recording_bytes: Messages = messages(&recording_bytes).collect();

    let (passed, recording_bytes) = with_current_texts(name, &recording_bytes)
        .and_then(|recording_bytes| Some((texts(&recording_bytes)?, recording_bytes)))
        .unwrap_or_else(|| {
            panic!(
                "the actions or conditions of {name} have changed, so record it again: see docs/development/testing.md"
            )
        });
    let mut lab = Lab::default();
    let mut next = passed.into_iter().peekable();
    let mut seen = Vec::new();

    for (number, (now, msg)) in recording_bytes.into_iter().enumerate() {
        if let Some((_, texts)) = next.next_if(|(at, _)| *at == number) {
            let mut read = lab.clone();
            become_reader(&mut read, now);
            update(&mut read, now, msg.clone());

            for text in texts {
                while at(&read) < text {
                    let asks = matches!(read.script().unwrap().playback.progress, StepProgress::Asking(_));
                    let before = at(&read);
                    update(
                        &mut read,
                        now,
                        Msg::Play(if asks { Playback::Answer(0) } else { Playback::Next }),
                    );

                    assert!(
                        at(&read) > before,
                        "{name} stands at step {before}, before the text of step {text}"
                    );
                }
                seen.push((text, read.clone()));
            }
        }
        update(&mut lab, now, msg);
    }
    seen
}

/// Fails with the faults that `check` finds in these lessons. It gets the lab at each text, task and turn.
pub fn check_lessons<'a>(
    names: impl Iterator<Item = &'a str> + Send,
    check: impl Fn(&str, &[(usize, Lab)]) -> Vec<String> + Sync,
) {
    let left = Mutex::new(names);
    let found = Mutex::new(Vec::new());
    let read_some = || {
        loop {
            let next = left.lock().unwrap().next();
            let Some(name) = next else { return };
            let faults = check(name, &read_along(name));
            found.lock().unwrap().extend(faults);
        }
    };

    std::thread::scope(|scope| {
        scope.spawn(read_some);
        read_some();
    });
    let found = found.into_inner().unwrap();
    assert!(found.is_empty(), "{} screens:\n{}", found.len(), found.join("\n"));
}
