//! Enters a student's score in their hand-ins: which of them count, and what the teacher should know about them.

use jiff::Timestamp;
use replab_data::text::joined;
use replab_scenario::course::AttemptRule;

use crate::attempts::{self, Outcome};
use crate::pairing::{Outline, Pair};
use crate::{Flag, FlagKind, GradedHandIn, LessonScore, Score, Student};

/// None if the student has no hand-in for this lesson.
pub(super) fn score_and_mark(
    student: &mut Student,
    lesson: &str,
    due: Option<Timestamp>,
    rule: AttemptRule,
) -> Option<LessonScore> {
    let mut hand_ins: Vec<&mut GradedHandIn> = student
        .hand_ins
        .iter_mut()
        .filter(|hand_in| hand_in.lesson.as_deref() == Some(lesson))
        .collect();
    check_carried_results(&mut hand_ins);

    let parts: Vec<_> = hand_ins.iter().map(|hand_in| &hand_in.part).collect();
    let score = attempts::score(&parts, due, rule);
    let last_counting = *score.counting_parts.last()?;
    if score.attempts.len() > 1 {
        hand_ins[last_counting].flags.push(several_attempts_flag(&score, rule));
    }
    for (index, hand_in) in hand_ins.iter_mut().enumerate() {
        hand_in.counts = score.counting_parts.contains(&index);
        hand_in.points_on_time = hand_in.part.points_until(due.unwrap_or(Timestamp::MAX));
    }

    let mut reports = hand_ins.iter().filter_map(|hand_in| hand_in.learner.as_ref());
    Some(LessonScore {
        lesson: lesson.to_owned(),
        points: score.points,
        points_on_time: score.points_on_time,
        points_late: score.points.saturating_sub(score.points_on_time),
        finished: reports.any(|learner| learner.finished),
    })
}

fn several_attempts_flag(score: &Score, rule: AttemptRule) -> Flag {
    let choice = match score.chosen_attempt {
        Some(index) => format!("attempt {} counts", index + 1),
        None => "each first result counts".to_owned(),
    };
    let has_better_attempt = score.attempts.iter().any(|points| *points > score.points);
    let why = format!(
        "the attempts scored {}; {choice} (--attempt {})",
        joined(&score.attempts, ", "),
        rule.word()
    );
    Flag {
        needs_attention: has_better_attempt && score.chosen_attempt.is_some(),
        ..Flag::new(FlagKind::SeveralAttempts, why)
    }
}

/// Carried results come from the student's progress file, which is easy to edit, so an earlier hand-in must show them.
fn check_carried_results(hand_ins: &mut [&mut GradedHandIn]) {
    for at in 0..hand_ins.len() {
        let (earlier, rest) = hand_ins.split_at_mut(at);
        let resumed = &mut *rest[0];
        if !resumed.part.is_resumed {
            continue;
        }

        match earlier.iter_mut().rfind(|other| confirms(other, resumed)) {
            Some(source) => {
                source.excuse_damage();
                keep_grades_of_answers(source, resumed);
            }
            None => resumed.flags.push(Flag::new(
                FlagKind::UnconfirmedResults,
                "it resumes a lesson with results that no earlier hand-in shows: ask for the earlier file",
            )),
        }
    }
}

/// Whether `resumed` carries only results of `earlier`, and has dropped no failure unless its step has changed.
fn confirms(earlier: &GradedHandIn, resumed: &GradedHandIn) -> bool {
    if earlier.part.first_lab != resumed.part.first_lab {
        return false;
    }

    let mut pairs = resumed.outline.pair_questions(&earlier.outline);
    pairs.extend(resumed.outline.pair_goals_across_editions(&earlier.outline));
    let mut carried = resumed.part.outcomes.iter().filter(|outcome| outcome.is_carried);
    let shows_all = carried.all(|outcome| {
        let pair = pairs.iter().find(|pair| pair.ours == outcome.edition_step);
        pair.is_some_and(|pair| {
            let source = outcome_at(earlier, pair.theirs);
            source
                .is_some_and(|source| source.points > 0 || outcome.points == 0 || is_same_answer(pair, source, outcome))
        })
    });

    let drops_failure = resumed.outline.certain_pairs(&earlier.outline).iter().any(|pair| {
        let has_failed =
            outcome_at(earlier, pair.theirs).is_some_and(|outcome| outcome.points == 0 && !outcome.is_doubtful);
        has_failed && !outcome_at(resumed, pair.ours).is_some_and(|outcome| outcome.is_carried)
    });
    shows_all && !drops_failure
}

fn is_same_answer(pair: &Pair, earlier: &Outcome, carried: &Outcome) -> bool {
    carried.choice.is_some() && earlier.choice.and_then(|choice| pair.our_choice(choice)) == carried.choice
}

/// A carried answer keeps the grade that it has where it was given, even if the later edition has another right answer.
fn keep_grades_of_answers(earlier: &GradedHandIn, resumed: &mut GradedHandIn) {
    let (Some(their_report), Some(report)) = (&earlier.learner, &mut resumed.learner) else {
        return;
    };
    let number_of = |outline: &Outline, step| outline.steps().position(|at| at == step);

    for pair in resumed.outline.pair_questions(&earlier.outline) {
        let is_carried = |outcome: &&mut Outcome| outcome.edition_step == pair.ours && outcome.is_carried;
        if let Some(carried) = resumed.part.outcomes.iter_mut().find(is_carried)
            && let Some(source) = outcome_at(earlier, pair.theirs)
            && is_same_answer(&pair, source, carried)
            && let Some(theirs) = number_of(&earlier.outline, pair.theirs)
            && let Some(ours) = number_of(&resumed.outline, pair.ours)
        {
            let question = &mut report.questions[ours];
            question.right = their_report.questions[theirs].right;
            question.effort.points = if question.right { question.effort.max_points } else { 0 };
            report.points = report.points - carried.points + question.effort.points;
            carried.points = question.effort.points;
        }
    }
}

fn outcome_at(hand_in: &GradedHandIn, edition_step: usize) -> Option<&Outcome> {
    hand_in
        .part
        .outcomes
        .iter()
        .find(|outcome| outcome.edition_step == edition_step)
}
