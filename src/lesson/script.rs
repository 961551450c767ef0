//! A lesson in progress: its steps, the current one, and the results. Only `update` advances it, after each message.

use std::collections::{BTreeMap, BTreeSet};

use replab_cluster::command::{Command, CompareCommand};
use replab_data::nodes::topology::Topology;
use replab_data::text::toml_file_stem;
use replab_data::work::comparison::ComparisonSubject;
use replab_data::{NodeName, OpId, Stamp};
use serde::{Deserialize, Serialize};

use crate::condition::{Condition, Metric};

mod bookmark;
pub mod debrief;
mod detour;
mod disclosure;
mod drill;
mod fault_experiment;
mod feedback;
mod goal;
mod highlight;
mod learner;
mod mistake;
mod pace;
mod query;
mod question;
mod repair_check;
mod revision;
mod screens;
mod side_effect;
mod statements;
mod step;
mod task;
mod typed;

pub use bookmark::{Bookmark, SavedResult};
pub use debrief::{RepairCosts, ShortestRepair};
pub use detour::DetourCommand;
pub use drill::Drill;
pub use fault_experiment::{FaultTest, FaultTestRun};
pub use feedback::{Feedback, FeedbackSource};
pub use goal::GoalProgress;
pub use highlight::{HighlightTarget, SCREEN_PARTS, ScreenPart};
pub use learner::{HandIn, LearnerCommand, LearnerRecord};
pub use mistake::{ExpectedRole, Mistake, MistakeKind};
pub use query::{ExpectedResult, LessonQuery};
pub use question::QuizQuestion;
pub use repair_check::RepairTest;
pub use revision::{Outdated, Revision};
pub use screens::{ScreenWait, TextMoment, TextScreen};
pub use side_effect::SideEffect;
pub use statements::LessonStatement;
pub use step::{LEFT_TO_LEARNER, RECIPE_HEADING, Step, StepKind, StepResult};
pub use typed::TranscriptEntry;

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

/// A lesson and its progress.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Script {
    /// The name of a shipped lesson, or the path of a file.
    pub name: String,
    pub title: String,
    /// A one-line description.
    pub summary: String,
    pub steps: Vec<Step>,
    /// Whether texts wait for the user.
    pub interactive: bool,
    /// Whether the user is presenting it to a class. Their detours are never mistakes.
    #[serde(skip_serializing_if = "is_default")]
    pub has_presenter: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub screen_wait: ScreenWait,
    /// Whether the learner has left it for the sandbox. It can be resumed.
    #[serde(skip_serializing_if = "is_default")]
    pub is_suspended: bool,
    /// The index of the current step; `steps.len()` when the lesson is over.
    pub at: usize,
    pub progress: StepProgress,
    /// The results so far, one for each step.
    pub results: Vec<StepResult>,
    /// The SQL that the steps have run, in their order.
    pub statements: Vec<LessonStatement>,
    /// The answers given: step and choice.
    pub answers: BTreeMap<usize, usize>,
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
    #[serde(skip_serializing_if = "is_default")]
    pub text_moments: Vec<TextMoment>,
    #[serde(skip_serializing_if = "is_default")]
    pub text_screen: Option<TextScreen>,
    /// Whether the lesson has run SQL since the watched query was last read on its request.
    #[serde(skip_serializing_if = "is_default")]
    pub has_unwatched_sql: bool,
    /// When it has asked for such a reading, before it takes a server down.
    #[serde(skip_serializing_if = "is_default")]
    pub last_rows_asked_at: Option<Stamp>,
    /// The jump in progress.
    pub jump: Option<Jump>,
    /// The step for which the cluster was last rebuilt.
    #[serde(skip_serializing_if = "is_default")]
    pub rebuilt_to: Option<usize>,
    /// The user's changes since then that the lesson offers to take back.
    #[serde(skip_serializing_if = "is_default")]
    pub detour: Vec<DetourCommand>,
    /// Whether a change of the file has made the cluster outdated.
    #[serde(skip_serializing_if = "is_default")]
    pub outdated: Option<Outdated>,
    /// What was wrong with the last result of repeated SQL.
    pub last_mismatch: Option<String>,
    /// The furthest step that was reached.
    pub furthest: usize,
    /// Which conditions of the current goal hold now.
    pub met: Vec<bool>,
    /// The last goal that was seen to hold. Unlike the scores, a replay never takes this from its recording.
    #[serde(skip_serializing_if = "is_default")]
    pub last_held_goal: Option<usize>,
    /// The learner's progress in the current step.
    #[serde(skip_serializing_if = "is_default")]
    pub goal: GoalProgress,
    /// The variant that was drawn, if the lesson is a drill.
    pub drill: Option<Drill>,
    /// What the learner's repair has cost, for a drill's debrief.
    #[serde(skip_serializing_if = "is_default")]
    pub costs: Box<RepairCosts>,
    /// The nodes that were healthy when the last task with a test began.
    pub healthy_before_task: Vec<NodeName>,
    /// Whether the learner may have changed the cluster in a way that the lesson didn't plan, since the last rebuild or
    /// goal.
    pub learner_acted: bool,
    /// The last turn, if its target state has ended it. The learner may still be about to give its command.
    pub turn_ended_by_effect: Option<usize>,
    /// Whether the learner's SQL has only the lesson's rights: an untrusted file could have left a function or trigger
    /// for a superuser to run.
    pub limits_learner_sql: bool,
    /// Whether the user has passed `--allow-shell`. The limit then stays only where the student's copy has it.
    pub has_consent: bool,
    /// Whether the lab shows its own solution for the current goal.
    pub showing_solution: bool,
    /// Whether the learner has given up a task since the cluster was last rebuilt. Later steps may then fail, and are
    /// passed over.
    pub has_given_up: bool,
    /// The texts that a jump has passed over, and that the learner hasn't gone back to.
    pub skipped_texts: BTreeSet<usize>,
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
    /// [`Script::reading_speed_factor`].
    pub speed: i8,
    /// When its first step began.
    pub started_at: Option<Stamp>,
    /// The chapters in the order they were reached: the first step of each, and when it began.
    pub chapter_starts: Vec<(usize, Stamp)>,
    /// A one-line summary of the cluster for each entry of `chapter_starts`, as it was at that time.
    pub scenes: Vec<String>,
    /// What the learner has done, in all attempts.
    #[serde(skip_serializing_if = "is_default")]
    pub learner: LearnerRecord,
    /// Whether it is a student's copy, which has no solutions.
    pub is_student_copy: bool,
    /// Whose homework it is, if its recording is to be handed in.
    pub hand_in: Option<HandIn>,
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

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Script {
    /// A lesson that has not started.
    pub fn new(name: &str, title: &str, summary: &str, steps: Vec<Step>) -> Self {
        Self {
            name: name.to_owned(),
            title: title.to_owned(),
            summary: summary.to_owned(),
            steps,
            ..Self::default()
        }
    }

    /// Its name without directory and extension, safe to share.
    pub fn file_stem(&self) -> &str {
        toml_file_stem(&self.name)
    }

    /// Whether links between nodes need relays: the lesson adds faults to them, regions have latency between them, or
    /// groups subscribe to each other.
    pub fn needs_link_relays(&self, topology: &Topology) -> bool {
        let nodes = || topology.nodes.iter().map(|plan| &plan.name);
        let faults_link_between_nodes = |command: &Command| {
            command.facts().cuts_links
                || command
                    .link_fault()
                    .is_some_and(|(_, which)| which.includes_node_to_node_link(nodes()))
        };
        topology.needs_relays() || self.required_commands().any(faults_link_between_nodes)
    }

    /// Whether each server gets its share of the processors, as `compare reads` needs it.
    pub fn needs_cpu_shares(&self) -> bool {
        self.required_commands()
            .any(|command| *command.split_group().1 == CompareCommand(ComparisonSubject::Reads).into())
    }

    /// The commands that must succeed for the lesson to work.
    fn required_commands(&self) -> impl Iterator<Item = &Command> {
        let actions = self
            .steps
            .iter()
            .filter(|step| step.refused.is_none() && !step.may_fail);
        actions.flat_map(Step::commands)
    }

    /// Whether all steps are over, or one failed and the lesson ended there.
    pub fn is_over(&self) -> bool {
        self.at >= self.steps.len()
    }

    /// The failed step that ended the lesson early.
    pub fn fatal_step_index(&self) -> Option<usize> {
        let has_ended_early = self.is_over() && self.results.len() < self.steps.len();
        has_ended_early.then(|| self.results.len().saturating_sub(1))
    }

    /// Whether a step after the current one checks the last SQL result, before other SQL runs.
    pub(crate) fn later_step_checks_sql_result(&self) -> bool {
        self.later_step_checks(&["sqlstate", "sql_value", "sql_rows"])
    }

    /// Whether the SQL of the current step is meant to fail, or may.
    pub(crate) fn expects_sql_error(&self) -> bool {
        let Some(step) = self.current_step() else { return false };
        let has_error = step.query().is_some_and(|query| query.expected.error.is_some());
        has_error || step.refused.is_some() || step.may_fail || self.later_step_checks(&["sqlstate", "session_error"])
    }

    /// Whether a step after the current one uses one of these quantities, before other SQL runs.
    fn later_step_checks(&self, quantities: &[&str]) -> bool {
        let runs_sql = |step: &Step| step.query().is_some() || step.commands().iter().any(|c| c.sql().is_some());
        let uses_quantity = |step: &Step| {
            let mut metrics = step
                .conditions()
                .iter()
                .chain(&step.holds)
                .map(Condition::metric)
                .chain(&step.show);
            metrics.any(|metric| quantities.contains(&metric.quantity_name()))
        };

        self.steps
            .iter()
            .skip(self.at + 1)
            .take_while(|step| !runs_sql(step))
            .any(uses_quantity)
    }

    /// The current step; the failed one if the lesson ended early.
    pub fn current_index(&self) -> usize {
        self.fatal_step_index().unwrap_or(self.at)
    }

    pub fn current_step(&self) -> Option<&Step> {
        self.steps.get(self.at)
    }

    /// The current step's commands. In a turn, they name the server that `primary` stood for when the turn began.
    pub fn current_commands(&self) -> &[Command] {
        match self.current_step() {
            Some(step) if self.goal.turn_commands.is_empty() => step.commands(),
            _ => &self.goal.turn_commands,
        }
    }

    /// Makes a step the current one, not yet started.
    pub(crate) fn go_to(&mut self, step: usize) {
        self.at = step;
        self.progress = StepProgress::NotStarted;
        self.hints = 0;
        self.reread = None;
        self.last_mismatch = None;
        self.condition_broken_at = None;
        self.goal = GoalProgress::default();
        self.expected_roles = None;
        self.is_ahead_of_recording = false;
        self.proposed_result = None;
    }

    /// Whether a user is reading: false in a headless run and during a jump.
    pub fn is_interactive(&self) -> bool {
        self.interactive && !self.is_fast_forwarding()
    }

    /// Whether a jump is replaying the steps before its target.
    pub fn is_fast_forwarding(&self) -> bool {
        self.jump.as_ref().is_some_and(|jump| self.at < jump.to)
    }

    /// The metrics below the displayed text: those of `show`, or else those that its `holds` relies on. The metrics of
    /// a question belong to its answer.
    pub fn shown_metrics(&self) -> Vec<&Metric> {
        let Some(step) = self
            .displayed_text_step()
            .filter(|step| !matches!(step.kind, StepKind::Ask(_)))
        else {
            return Vec::new();
        };

        // A condition may name the fault that the learner is about to look for.
        if !step.show.is_empty() || matches!(step.kind, StepKind::Task(_)) || self.disclosure().hides_faults {
            return step.show.iter().collect();
        }
        let mut metrics: Vec<&Metric> = step.holds.iter().map(Condition::metric).collect();
        metrics.retain(|metric| !["watched", "log"].contains(&metric.quantity_name()));
        metrics.dedup();
        metrics
    }

    /// The step whose text is on the screen: the current one, the last one before it, or the one read again.
    pub fn displayed_text_index(&self) -> Option<usize> {
        if self.is_preparing_task() {
            return self
                .reread
                .or_else(|| self.steps[..self.at].iter().rposition(Step::is_text));
        }
        self.reread.or_else(|| self.latest_text_index())
    }

    /// Whether the current step is a task that isn't shown yet, because the lab is waiting for its fault or its baseline.
    fn is_preparing_task(&self) -> bool {
        let is_task = self
            .current_step()
            .is_some_and(|step| matches!(step.kind, StepKind::Task(_)));
        is_task && matches!(self.progress, StepProgress::Watching { .. })
    }

    /// The current step if it is a text, else the last text before it.
    pub(crate) fn latest_text_index(&self) -> Option<usize> {
        self.steps
            .iter()
            .take(self.current_index() + 1)
            .rposition(Step::is_text)
    }

    /// Checks that held, and those that failed. Any other step that failed counts as a failed check.
    pub fn passed_and_failed_counts(&self) -> (usize, usize) {
        let done = self.steps.iter().zip(&self.results);
        let checks: Vec<bool> = done
            .filter(|(s, r)| s.has_check() || !r.ok)
            .map(|(_, r)| r.ok)
            .collect();
        let passed = checks.iter().filter(|ok| **ok).count();
        (passed, checks.len() - passed)
    }

    /// The chapters: the first step of each, and its name.
    pub fn chapters(&self) -> impl Iterator<Item = (usize, &str)> {
        self.steps
            .iter()
            .enumerate()
            .filter_map(|(at, step)| Some((at, step.chapter.as_deref()?)))
    }

    /// Records the time if the current step starts a chapter.
    pub(crate) fn record_chapter(&mut self, now: Stamp) {
        let begins = self.current_step().is_some_and(|step| step.chapter.is_some());
        if begins && !self.is_fast_forwarding() && self.chapter_starts.last().is_none_or(|(at, _)| *at != self.at) {
            self.chapter_starts.push((self.at, now));
        }
    }

    /// The chapter that a step belongs to: its number from 1, and its name.
    pub fn chapter_of(&self, step: usize) -> Option<(usize, &str)> {
        self.chapters()
            .enumerate()
            .take_while(|(_, (at, _))| *at <= step)
            .last()
            .map(|(n, (_, name))| (n + 1, name))
    }

    /// The step that `[` and `]` start from: the current one, the target of a jump, or the one where the lesson ended
    /// early.
    pub fn navigation_step_index(&self) -> usize {
        self.jump
            .as_ref()
            .map_or(self.current_index().min(self.results.len()), |jump| jump.to)
    }

    /// Where `[` goes: to the beginning of this chapter; from there, to the chapter before. 0 is the lesson's
    /// beginning.
    pub fn previous_chapter(&self) -> usize {
        let current = self.navigation_step_index().min(self.steps.len());
        let chapter_start_before = |at: usize| {
            self.chapters()
                .map(|(step, _)| step)
                .take_while(|step| *step < at)
                .last()
                .unwrap_or(0)
        };

        let start = chapter_start_before((current + 1).min(self.steps.len()));
        let has_passed_text = self.steps[start..current.max(start)].iter().any(Step::is_text);
        if has_passed_text {
            start
        } else {
            chapter_start_before(start)
        }
    }

    /// Where `]` goes: to the next chapter.
    pub fn next_chapter(&self) -> Option<usize> {
        self.chapters()
            .map(|(step, _)| step)
            .find(|step| *step > self.navigation_step_index())
    }
}
