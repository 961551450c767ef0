//! How far a lesson has been played, and what its steps have left for the screen.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::{NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{
    DetourCommand, ExpectedRole, GoalProgress, LessonStatement, Mistake, Outdated, RepairCosts, StepId, StepResult,
    TextMoment, TextScreen, TranscriptEntry,
};

/// A position in the lesson is an index, which a revision has to move. Anything else refers to its step by a [`StepId`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PlaybackState {
    /// Whether the learner has left it for the sandbox. It can be resumed.
    pub is_suspended: bool,
    /// The index of the current step; `steps.len()` when the lesson is over.
    pub at: usize,
    pub progress: StepProgress,
    /// The results so far, one for each step.
    pub results: Vec<StepResult>,
    /// The SQL that the steps have run, in their order.
    pub statements: Vec<LessonStatement>,
    /// The choice with which each question was answered.
    pub answers: BTreeMap<StepId, usize>,
    /// How many hints of the current step are shown.
    pub hints: usize,
    /// How many hints were taken in all.
    pub hints_taken: usize,
    /// The earlier text that the user went back to.
    pub reread: Option<usize>,
    /// Whether the lab around this script is the one from that text's time. See `Lab::with_earlier_screen`.
    #[serde(skip)]
    pub has_earlier_screen: bool,
    /// When each text was on the screen, oldest first.
    pub text_moments: Vec<TextMoment>,
    pub text_screen: Option<TextScreen>,
    /// Whether the lesson has run SQL since the watched query was last read on its request.
    pub has_unwatched_sql: bool,
    /// When it has asked for such a reading, before it takes a server down.
    pub last_rows_asked_at: Option<Stamp>,
    /// The jump in progress.
    pub jump: Option<Jump>,
    /// The step for which the cluster was last rebuilt.
    pub rebuilt_to: Option<usize>,
    /// The user's changes since then that the lesson offers to take back.
    pub detour: Vec<DetourCommand>,
    /// Whether a change of the file has made the cluster outdated.
    pub outdated: Option<Outdated>,
    /// What was wrong with the last result of repeated SQL.
    pub last_mismatch: Option<String>,
    /// The furthest step that was reached.
    pub furthest: usize,
    /// Which conditions of the current goal hold now.
    pub met: Vec<bool>,
    /// The last goal that was seen to hold. Unlike the scores, a replay never takes this from its recording.
    pub last_held_goal: Option<StepId>,
    /// The learner's progress in the current step.
    pub goal: GoalProgress,
    /// What the learner's repair has cost, for a drill's debrief.
    pub costs: Box<RepairCosts>,
    /// The nodes that were healthy when the last task with a test began.
    pub healthy_before_task: Vec<NodeName>,
    /// Whether the learner may have changed the cluster in a way that the lesson didn't plan, since the last rebuild or
    /// goal.
    pub learner_acted: bool,
    /// The last turn, if its target state has ended it. The learner may still be about to give its command.
    pub turn_ended_by_effect: Option<StepId>,
    /// Whether the lab shows its own solution for the current goal.
    pub showing_solution: bool,
    /// Whether the learner has given up a task since the cluster was last rebuilt. Later steps may then fail, and are
    /// passed over.
    pub has_given_up: bool,
    /// The texts that a jump has passed over, and that the learner hasn't gone back to.
    pub skipped_texts: BTreeSet<StepId>,
    /// When the last lesson action started: `log` conditions see only later lines.
    pub action_started_at: Stamp,
    /// The last command since `action_started_at` that was not the lesson's own, given while the condition of the text
    /// still held.
    pub interfering_command: Option<String>,
    /// The last such command since the cluster was last rebuilt: why a later check may fail.
    pub deviating_command: Option<String>,
    /// Since when the condition of the current text or check no longer holds.
    pub condition_broken_at: Option<Stamp>,
    /// Since when autoplay is on; None if each text waits for the user.
    pub autoplay_since: Option<Stamp>,
    /// How many levels faster than the usual pace autoplay is, or slower if negative: see
    /// [`super::Script::reading_speed_factor`].
    pub speed: i8,
    /// When its first step began.
    pub started_at: Option<Stamp>,
    /// The chapters in the order they were reached: the first step of each, and when it began.
    pub chapter_starts: Vec<(usize, Stamp)>,
    /// A one-line summary of the cluster for each entry of `chapter_starts`, as it was at that time.
    pub scenes: Vec<String>,
    /// What the lab has typed in shells for the learner, in order.
    pub transcript: Vec<TranscriptEntry>,
    /// The running nodes when the lesson began to wait for the learner; None while it doesn't wait.
    pub expected_roles: Option<BTreeMap<NodeName, ExpectedRole>>,
    /// Why the lesson's texts no longer apply.
    pub mistake: Option<Mistake>,
    /// Whether a replay waits for its recording to end the step, because today's code has proposed something too early.
    pub is_ahead_of_recording: bool,
    /// The result that it has proposed.
    pub proposed_result: Option<StepResult>,
    /// Why the last attempt at the current step failed.
    pub last_error: Option<String>,
}

/// The state of the current step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum StepProgress {
    #[default]
    NotStarted,
    /// Its text has been on the screen since then.
    Reading(Stamp),
    /// Its question has waited for an answer since then.
    Asking(Stamp),
    /// It has waited for the learner's command since then.
    AwaitingLearner(Stamp),
    /// Commands, or attempts of SQL, are in progress.
    Running {
        /// The index of the current command or attempt.
        index: usize,
        /// Its operations; None before it was submitted.
        ops: Option<Vec<OpId>>,
        /// When the step began.
        since: Stamp,
    },
    /// It waits for a condition.
    Watching {
        /// When the step began.
        since: Stamp,
        /// Since when the condition has held without a break.
        held: Option<Stamp>,
    },
    /// Nobody is reading its text, which only waits for its screen to be up to date.
    Refreshing {
        /// When the step began.
        since: Stamp,
        /// What its [`StepResult`] will have.
        detail: String,
        wording: String,
    },
}

impl StepProgress {
    /// When the step began; None if it hasn't.
    pub fn started_at(&self) -> Option<Stamp> {
        match *self {
            Self::NotStarted => None,
            Self::Reading(since)
            | Self::Asking(since)
            | Self::AwaitingLearner(since)
            | Self::Running { since, .. }
            | Self::Watching { since, .. }
            | Self::Refreshing { since, .. } => Some(since),
        }
    }

    /// The index of the current command or attempt.
    pub(crate) fn command_or_attempt_index(&self) -> usize {
        if let Self::Running { index, .. } = self {
            *index
        } else {
            0
        }
    }

    /// The operations of the current command or attempt, once submitted.
    pub(crate) fn submitted_ops(&self) -> Option<&[OpId]> {
        if let Self::Running { ops, .. } = self {
            ops.as_deref()
        } else {
            None
        }
    }
}

/// A jump to another step: the cluster is reset, and all earlier steps run again without showing their texts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jump {
    /// The step to stop at.
    pub to: usize,
    /// The reset's operations; None before it was requested.
    pub reset: Option<Vec<OpId>>,
}
