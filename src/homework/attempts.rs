//! Groups a student's hand-ins for a lesson into attempts, and chooses the attempt that counts.
//!
//! A *hand-in* is the recording of one lab. An *attempt* is one pass through the lesson, and has several hand-ins if
//! the student quit and resumed it. `app/progress/tracker.rs` saves a `Bookmark` whenever the chapter or a result
//! changes, and `Msg::Resume` carries the bookmark into the next lab and its recording. The bookmark holds the results
//! so far (the *carried* results), and `first_lab`, the ID of the lab in which the attempt began.
//!
//! # Scoring
//!
//! `score` expects the hand-ins in the order in which they were started.
//!
//! 1. Carried results come from a progress file that the student can edit, so they are compared with the attempt's
//!    earlier hand-ins. If none has the same outcomes, the resumed hand-in keeps its points, but is flagged.
//! 2. A resumed hand-in joins the attempt with the same `first_lab`. Any other hand-in begins a new attempt, even if
//!    the student did nothing in it.
//! 3. Each attempt is represented by its hand-in with the most points, or the latest of those in a tie. The attempt is
//!    *intact* unless that file is damaged or its lesson was changed.
//! 4. The `AttemptRule` chooses an attempt. Every rule except `Highest` prefers the intact ones.
//! 5. For the points that were earned on time, the rule chooses again among the attempts that began by the due date.
//!    Whatever the first choice has beyond those points counts as late.
//!
//! # Invariants
//!
//! - If a student has any hand-ins for a lesson, exactly one is marked as counting.
//! - The points of several hand-ins are never added up, because a resumed hand-in already includes the earlier results.
//! - An attempt that begins after the due date can't change the points that were earned on time.
//!
//! # Example
//!
//! A student earns 2 points, quits, resumes, and finishes with 5. Later they start again, and earn 3. These three
//! hand-ins form two attempts, worth 5 and 3 points. `First` and `Best` give 5. `Last`, the default, gives 3, and flags
//! the hand-in for the teacher because another attempt scored more.

use std::cmp::Reverse;

use jiff::Timestamp;
use replab_model::vocabulary::text::joined;
use serde::Serialize;

use crate::{Flag, FlagKind, GradedHandIn, LessonScore, Student};

/// Which of a student's attempts at one lesson counts. Those with a damaged file or a changed lesson count only if
/// there is no other, except with [`Self::Highest`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AttemptRule {
    /// The one that was started first.
    First,
    /// The one that was started last.
    #[default]
    Last,
    /// The one with the most points; of several, the first.
    Best,
    /// The same, even if its file is damaged or its lesson was changed.
    Highest,
}

impl AttemptRule {
    fn word(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Last => "last",
            Self::Best => "best",
            Self::Highest => "highest",
        }
    }

    /// The index of the attempt that counts. They are in the order in which they began.
    fn choose(self, attempts: &[Attempt], points: fn(&Attempt) -> u32) -> Option<usize> {
        (0..attempts.len()).max_by_key(|&number| {
            let attempt = &attempts[number];
            let rank = match self {
                Self::First => 0,
                Self::Last => number,
                Self::Best | Self::Highest => points(attempt) as usize,
            };
            (self == Self::Highest || attempt.is_intact, rank, Reverse(number))
        })
    }
}

#[derive(Default)]
struct Attempt {
    first_lab: String,
    started: Option<Timestamp>,
    /// The index of its latest hand-in with the most points.
    hand_in: usize,
    is_intact: bool,
    points: u32,
    points_on_time: u32,
}

/// Marks the hand-in that counts for a lesson, and returns the student's score. None without a hand-in.
pub(super) fn score(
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

    let mut attempts = group_into_attempts(&hand_ins);
    let number = rule.choose(&attempts, |attempt| attempt.points)?;
    let points = attempts[number].points;
    let chosen = &mut *hand_ins[attempts[number].hand_in];
    chosen.counts = true;
    if attempts.len() > 1 {
        let all = joined(attempts.iter().map(|attempt| attempt.points), ", ");
        let word = rule.word();
        chosen.flags.push(Flag {
            kind: FlagKind::SeveralAttempts,
            why: format!(
                "the attempts scored {all}; attempt {} counts (--attempt {word})",
                number + 1
            ),
            needs_attention: attempts.iter().any(|attempt| attempt.points > points),
        });
    }

    // Practising after the due date must not replace the result from before it.
    attempts.retain(|attempt| due.is_none() || attempt.started <= due);
    let on_time = rule.choose(&attempts, |attempt| attempt.points_on_time);
    let points_on_time = on_time.map_or(0, |number| attempts[number].points_on_time);

    let mut reports = hand_ins.iter().filter_map(|hand_in| hand_in.learner.as_ref());
    Some(LessonScore {
        lesson: lesson.to_owned(),
        points_on_time,
        points_late: points.saturating_sub(points_on_time),
        finished: reports.any(|learner| learner.finished),
    })
}

fn group_into_attempts(hand_ins: &[&mut GradedHandIn]) -> Vec<Attempt> {
    let mut attempts: Vec<Attempt> = Vec::new();
    for (at, hand_in) in hand_ins.iter().enumerate() {
        let part = &hand_in.part;
        let is_continued = |attempt: &Attempt| part.carried.is_some() && attempt.first_lab == part.first_lab;
        let number = attempts.iter().position(is_continued).unwrap_or(attempts.len());
        if number == attempts.len() {
            attempts.push(Attempt {
                first_lab: part.first_lab.clone(),
                started: hand_in.started.parse().ok(),
                ..Attempt::default()
            });
        }

        let attempt = &mut attempts[number];
        attempt.points_on_time = attempt.points_on_time.max(hand_in.points_on_time);
        if hand_in.points() >= attempt.points {
            let is_flaw = |flag: &Flag| matches!(flag.kind, FlagKind::DamagedFile | FlagKind::ChangedLesson);
            attempt.hand_in = at;
            attempt.points = hand_in.points();
            attempt.is_intact = !hand_in.flags.iter().any(is_flaw);
        }
    }
    attempts
}

/// Carried results come from the student's progress file, which is easy to edit, so an earlier hand-in must show them.
fn check_carried_results(hand_ins: &mut [&mut GradedHandIn]) {
    for at in 0..hand_ins.len() {
        let (earlier, rest) = hand_ins.split_at_mut(at);
        let resumed = &mut *rest[0];
        let Some(carried) = &resumed.part.carried else { continue };

        let source = earlier
            .iter_mut()
            .rfind(|other| other.part.first_lab == resumed.part.first_lab && other.part.outcomes == *carried);
        match source {
            Some(source) => source.excuse_damage(),
            None => resumed.flags.push(Flag::new(
                FlagKind::UnconfirmedResults,
                "it resumes a lesson with results that no earlier hand-in shows: ask for the earlier file",
            )),
        }
    }
}
