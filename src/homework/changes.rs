//! Tells the teacher how a played lesson differs from theirs, what that has cost, and what to do about it.

use replab_data::text::clip_chars;
use replab_lesson::script::{Script, ScriptFile, StepKind};

use crate::lessons::Choice;
use crate::pairing::{Outline, Pair, task_of_goal};
use crate::steps::first_changed_step;
use crate::work::{first_changed_work, work_until_answer};
use crate::{Flag, FlagKind, ReplayedHandIn};

const ADD_EDITION: &str =
    "If the change is yours, grade with both files: --lesson CURRENT EARLIER. Otherwise, ask the student";

/// `script` is the lesson that the hand-in was graded by, with its results, and `pairs` are the steps that counted.
pub(super) fn flags(choice: &Choice, script: &Script, pairs: &[Pair], played: &ReplayedHandIn) -> Vec<Flag> {
    let mut flags = Vec::from_iter(changed_lesson_flag(choice, script, pairs, played));
    flags.extend(kept_answer_flag(choice, script, played));
    if choice.is_substitute {
        let why = format!(
            "the student played the built-in lesson, whose questions or tasks differ from those of {}. The steps that both \
             have were judged by the built-in goals. If you never assigned the built-in lesson, remove this file",
            choice.name()
        );
        flags.push(Flag::new(FlagKind::OtherEdition, why));
    }
    flags
}

/// The steps of the answered questions for which the main edition has another wording and another answer, so that the
/// answer of the played edition counts.
pub(super) fn questions_with_kept_answers(choice: &Choice, script: &Script, played: &ReplayedHandIn) -> Vec<usize> {
    if !choice.is_teachers_other_edition() {
        return Vec::new();
    }
    let main = choice.main.script_for(played);
    let mut pairs = Outline::of(main).pair_questions(&Outline::of(script));
    pairs.retain(|pair| {
        !pair.is_doubtful && pair.asks_something_else(main, script) && first_answer(script, pair.theirs).is_some()
    });
    pairs.iter().map(|pair| pair.theirs).collect()
}

/// The teacher may only have corrected the question, and would then expect the main edition's answer to count.
fn kept_answer_flag(choice: &Choice, script: &Script, played: &ReplayedHandIn) -> Option<Flag> {
    let question = *questions_with_kept_answers(choice, script, played).first()?;
    let why = format!(
        "{} has another wording and another answer in {}, so the answer in {} counts. If that one is wrong, correct it there",
        describe_step(script, question),
        choice.main.file_name(),
        choice.edition.file_name(),
    );
    Some(Flag {
        needs_attention: true,
        ..Flag::new(FlagKind::ChangedLesson, why)
    })
}

fn changed_lesson_flag(choice: &Choice, script: &Script, pairs: &[Pair], played: &ReplayedHandIn) -> Option<Flag> {
    let outline = Outline::of(script);
    let steps = outline.steps().count().max(played.outline.steps().count());
    let unpaired = steps - pairs.len();
    let is_same_work = unpaired == 0 && choice.edition.has_work_of(played);

    let what = match describe_difference(choice, script, &outline, pairs, played) {
        Some(what) => what,
        None if is_same_work => return None,
        None => "its questions or tasks".to_owned(),
    };
    let effect = match unpaired {
        0 => "all questions and tasks were graded".to_owned(),
        1 => "1 question or task is affected, and earns no points".to_owned(),
        _ => format!("{unpaired} questions or tasks are affected, and earn no points"),
    };

    let mut why = format!("it differs from {} in {what}; {effect}", choice.name());
    let uncertain = pairs
        .iter()
        .find(|pair| is_uncertain_regrade(choice, script, pair, played));
    if let Some(pair) = uncertain {
        why += &format!(
            ". The right answer to {} differs, and so does its wording or its setup, so check this student's answer",
            describe_step(script, pair.ours)
        );
    }
    if !is_same_work || uncertain.is_some_and(|pair| pair.has_guessed_choices) {
        why += &format!(". {ADD_EDITION}");
        if played.script.title != choice.main.title() {
            why += ". Both files need the same title";
        }
    }
    Some(Flag {
        kind: FlagKind::ChangedLesson,
        why,
        needs_attention: !is_same_work || uncertain.is_some(),
        leaves_work_ungraded: unpaired > 0,
    })
}

/// A difference that costs points, or else the first one.
fn describe_difference(
    choice: &Choice,
    script: &Script,
    outline: &Outline,
    pairs: &[Pair],
    played: &ReplayedHandIn,
) -> Option<String> {
    if !choice.edition.has_cluster_of(played) {
        return Some("the cluster, its settings or its writer".to_owned());
    }
    if let Some(at) = outline.steps().find(|at| pairs.iter().all(|pair| pair.ours != *at)) {
        let cause = match script.steps[at].kind {
            StepKind::Goal { .. } => first_changed_work(script, &played.script).unwrap_or(at),
            _ => at,
        };
        return Some(describe_step(script, cause));
    }
    if let Some(at) = played
        .outline
        .steps()
        .find(|at| pairs.iter().all(|pair| pair.theirs != *at))
    {
        return Some(describe_step(&played.script, at));
    }
    first_changed_step(script, &played.script).map(|(lesson, at)| describe_step(lesson, at))
}

fn describe_step(script: &ScriptFile, at: usize) -> String {
    let (what, named_after) = match script.steps[at].kind {
        StepKind::Goal { .. } => ("the goal or hints of", task_of_goal(script, at)),
        _ => ("the step", at),
    };
    format!("{what} \"{}\"", clip_chars(&script.steps[named_after].name, 60))
}

/// Whether an answer is now judged differently, and the reason may be a different question instead of a corrected key.
fn is_uncertain_regrade(choice: &Choice, script: &Script, pair: &Pair, played: &ReplayedHandIn) -> bool {
    let Some((ours, theirs)) = script
        .question_at_step(pair.ours)
        .zip(played.script.question_at_step(pair.theirs))
    else {
        return false;
    };
    let is_right = first_answer(script, pair.ours) == Some(ours.answer);
    let was_right = first_answer(&played.script, pair.theirs) == Some(theirs.answer);
    if is_right == was_right {
        return false;
    }

    let main = choice.main.script_for(played);
    let setup = work_until_answer(&played.script, pair.theirs);
    let has_same_setup =
        (0..main.steps.len()).any(|at| main.question_at_step(at) == Some(ours) && work_until_answer(main, at) == setup);
    let has_same_wording = ours.text == theirs.text && ours.choices.iter().all(|text| theirs.choices.contains(text));
    !(has_same_wording && has_same_setup && choice.main.has_cluster_of(played))
}

fn first_answer(script: &Script, question: usize) -> Option<usize> {
    script.step_record(question)?.first_answer
}
