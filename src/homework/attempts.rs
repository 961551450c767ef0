//! Groups a student's hand-ins for a lesson into attempts, and computes the points that count. Both `grade` and the
//! student's start screen use [`score`].
//!
//! A *hand-in* is the recording of one lab. An *attempt* is one pass through the lesson, and has several hand-ins if
//! the student quit and resumed it. `app/progress/tracker.rs` saves a `Bookmark` whenever the chapter or a result
//! changes, and `Msg::Resume` carries the bookmark into the next lab and its recording. The bookmark holds the results
//! so far (the *carried* results), and `first_lab`, the ID of the lab in which the attempt began.
//!
//! # Scoring
//!
//! 1. A resumed hand-in joins the attempt with the same `first_lab`, and any other begins a new one.
//! 2. An attempt begins with an answer, a hint or work on a task. Those that never began are ignored, unless the student
//!    has no other.
//! 3. Each attempt is represented by its hand-in with the most points, or the latest of those in a tie. The attempt is
//!    *intact* unless that file is damaged, or its questions or tasks differ from every known edition.
//! 4. The `AttemptRule` chooses an attempt. `FirstAnswer` instead takes each step's earliest outcome, and adds up
//!    those of one edition.
//! 5. For the points that were earned on time, the rule is applied again to what had happened by the due date.
//!
//! # Invariants
//!
//! - If a student has any hand-ins for a lesson, at least one counts. Only `FirstAnswer` counts several.
//! - Nothing that happens after the due date lowers the points that were earned on time.
//! - The points never exceed the maximum of the editions that the student played, unless they are scaled.
//!
//! # Example
//!
//! A student earns 2 points, quits, resumes, and finishes with 5. Later they start again, and earn 3. These three
//! hand-ins form two attempts, worth 5 and 3 points. `First` and `Best` give 5, and `Last` gives 3.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use replab_scenario::course::AttemptRule;
use serde::{Deserialize, Serialize};

/// What the points depend on in one hand-in.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptPart {
    /// The ID of the lab in which the attempt began.
    pub(super) first_lab: String,
    pub(super) is_resumed: bool,
    /// When its lab started.
    pub started: Option<Timestamp>,
    /// None if the student has only read.
    pub(super) work_began: Option<Timestamp>,
    /// Whether its questions and tasks are those of a known edition.
    pub(super) is_same_work: bool,
    /// When its file breaks off; None if that is complete.
    pub(super) damaged_at: Option<Timestamp>,
    pub(super) max_points: u32,
    /// Whether the student played a built-in lesson in place of the teacher's version of it.
    pub(super) is_substitute: bool,
    /// The maximum that its points are scaled to; None if they count as they are.
    #[serde(skip)]
    pub(super) scaled_max_points: Option<u32>,
    /// The questions and tasks of its edition.
    pub(super) steps: Vec<GradedStep>,
    pub(super) outcomes: Vec<Outcome>,
}

/// A question or a task, by its position among the questions or tasks of the lesson's main edition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum GradedStep {
    Question(usize),
    Task(usize),
}

/// The points that a step has earned, and when that was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outcome {
    pub step: GradedStep,
    /// The step's index in the edition that it was graded by.
    pub edition_step: usize,
    pub points: u32,
    /// The first answer to a question, as an index into the choices of that edition.
    pub choice: Option<usize>,
    pub at: Timestamp,
    pub is_carried: bool,
    /// Whether it answers a question that seems to have been replaced since. A bookmark drops such a result.
    pub is_doubtful: bool,
    /// Whether the teacher's main edition has another question or task in its place.
    pub is_replaced: bool,
}

impl AttemptPart {
    /// The maximum of its own edition.
    pub fn max_points(&self) -> u32 {
        self.max_points
    }

    /// A built-in lesson that stands in for the teacher's is never scaled, because it lacks some of the work.
    fn is_scalable(&self) -> bool {
        !self.is_substitute && self.max_points > 0
    }

    /// Lets its points count as a share of this maximum, if they can be scaled.
    pub fn scale_to(&mut self, maximum: u32) {
        self.scaled_max_points = self.is_scalable().then_some(maximum);
    }

    pub(super) fn points_until(&self, due: Timestamp) -> u32 {
        self.sum_until(&self.outcomes, due)
    }

    /// The points of those outcomes that belong to its edition, and were decided in time.
    fn sum_until(&self, outcomes: &[Outcome], due: Timestamp) -> u32 {
        let counting = outcomes
            .iter()
            .filter(|outcome| outcome.at <= due && self.steps.contains(&outcome.step));
        // Two editions may divide their points differently.
        let sum = counting.map(|outcome| outcome.points).fold(0, u32::saturating_add);
        sum.min(self.max_points)
    }

    /// Rounds to the nearest point. The new maximum is never lower, so only full marks become full marks.
    fn scaled(&self, points: u32) -> u32 {
        match self.scaled_max_points {
            Some(maximum) => {
                let own = u64::from(self.max_points);
                let rounded = (u64::from(points) * u64::from(maximum) + own / 2) / own;
                u32::try_from(rounded).unwrap_or(maximum)
            }
            None => points,
        }
    }
}

/// A student's result in one lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Score {
    /// Including late work.
    pub points: u32,
    pub points_on_time: u32,
    /// The highest maximum of the editions that were played.
    pub max_points: u32,
    /// The indexes of the parts that `points` come from.
    pub(super) counting_parts: BTreeSet<usize>,
    /// The points of each attempt.
    pub(super) attempts: Vec<u32>,
    /// An index into `attempts`; None if the rule combines them.
    pub(super) chosen_attempt: Option<usize>,
}

/// The score for these parts, which must be in the order in which their labs started.
pub fn score(parts: &[&AttemptPart], due: Option<Timestamp>, rule: AttemptRule) -> Score {
    let due = due.unwrap_or(Timestamp::MAX);
    let attempts = group_into_attempts(parts, due, Timestamp::MAX);
    let Some(number) = choose(rule, &attempts, |attempt| attempt.points) else {
        return Score::default();
    };
    let mut score = Score {
        points: attempts[number].points,
        points_on_time: 0,
        max_points: parts.iter().map(|part| part.max_points).max().unwrap_or(0),
        counting_parts: BTreeSet::from([attempts[number].part]),
        attempts: attempts.iter().map(|attempt| attempt.points).collect(),
        chosen_attempt: Some(number),
    };

    if rule == AttemptRule::FirstAnswer {
        let (sources, outcomes): (BTreeSet<usize>, Vec<Outcome>) = first_outcomes(parts, Timestamp::MAX).unzip();
        let on_time: Vec<Outcome> = first_outcomes(parts, due).map(|(_, outcome)| outcome).collect();
        // The steps of two editions don't add up, or an extra one would hide a wrong answer.
        let in_best_edition = |outcomes: &[Outcome], due| {
            let sums = parts.iter().map(|part| part.scaled(part.sum_until(outcomes, due)));
            sums.max().unwrap_or(0)
        };
        score.points = in_best_edition(&outcomes, Timestamp::MAX);
        score.points_on_time = in_best_edition(&on_time, due);
        score.chosen_attempt = None;
        if !sources.is_empty() {
            score.counting_parts = sources;
        }
    } else {
        // Resuming a crashed attempt late still lets it count, but must not displace a better result.
        let at_due_date = group_into_attempts(parts, due, due);
        score.points_on_time = points_on_time(at_due_date, due, rule).max(points_on_time(attempts, due, rule));
    }
    score
}

fn points_on_time(mut attempts: Vec<Attempt>, due: Timestamp, rule: AttemptRule) -> u32 {
    attempts.retain(|attempt| attempt.began.is_some_and(|began| began <= due));
    let chosen = choose(rule, &attempts, |attempt| attempt.points_on_time);
    chosen.map_or(0, |number| attempts[number].points_on_time)
}

/// The earliest outcome of each step, with the index of its part. Two labs may have been open at once.
fn first_outcomes(parts: &[&AttemptPart], until: Timestamp) -> impl Iterator<Item = (usize, Outcome)> {
    let mut first = BTreeMap::new();
    for (index, part) in parts.iter().enumerate() {
        for outcome in part.outcomes.iter().filter(|outcome| outcome.at <= until) {
            let (source, earliest) = first.entry(outcome.step).or_insert((index, *outcome));
            // The teacher may have replaced a step because nobody could get it right.
            let is_second_chance = earliest.is_replaced && earliest.points == 0 && !outcome.is_replaced;
            if is_second_chance || (outcome.is_doubtful, outcome.at) < (earliest.is_doubtful, earliest.at) {
                *source = index;
                *earliest = *outcome;
            }
        }
    }
    first.into_values()
}

#[derive(Default)]
struct Attempt<'a> {
    first_lab: &'a str,
    began: Option<Timestamp>,
    /// The index of its latest part with the most points.
    part: usize,
    is_intact: bool,
    points: u32,
    points_on_time: u32,
}

/// The index of the attempt that counts.
fn choose(rule: AttemptRule, attempts: &[Attempt], points: fn(&Attempt) -> u32) -> Option<usize> {
    (0..attempts.len()).max_by_key(|&number| {
        let attempt = &attempts[number];
        let rank = match rule {
            AttemptRule::First | AttemptRule::FirstAnswer => 0,
            AttemptRule::Last => number,
            AttemptRule::Best | AttemptRule::Highest => points(attempt) as usize,
        };
        (rule == AttemptRule::Highest || attempt.is_intact, rank, Reverse(number))
    })
}

/// The attempts as they stood at `now`.
fn group_into_attempts<'a>(parts: &[&'a AttemptPart], due: Timestamp, now: Timestamp) -> Vec<Attempt<'a>> {
    let mut attempts: Vec<Attempt> = Vec::new();
    for (index, part) in parts.iter().enumerate() {
        if part.started > Some(now) {
            break;
        }

        let is_continued = |attempt: &Attempt| part.is_resumed && attempt.first_lab == part.first_lab;
        let number = attempts.iter().position(is_continued).unwrap_or(attempts.len());
        if number == attempts.len() {
            attempts.push(Attempt {
                first_lab: &part.first_lab,
                ..Attempt::default()
            });
        }

        let attempt = &mut attempts[number];
        attempt.began = attempt.began.or(part.work_began);
        attempt.points_on_time = attempt.points_on_time.max(part.scaled(part.points_until(due)));
        let points = part.scaled(part.points_until(now));
        if points >= attempt.points {
            attempt.part = index;
            attempt.points = points;
            attempt.is_intact = part.is_same_work && part.damaged_at.is_none_or(|at| at > now);
        }
    }

    if attempts.iter().any(|attempt| attempt.began.is_some()) {
        attempts.retain(|attempt| attempt.began.is_some());
    }
    attempts
}
