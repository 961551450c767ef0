//! What a step does to the cluster or asks of it, without its wording. Two tasks are the same if their goals, and all
//! the work before them, are the same.

use replab_data::experiment::Experiment;
use replab_data::goal_query::GoalQuery;
use replab_lesson::condition::Condition;
use replab_lesson::script::{FaultTest, ScriptFile, Step, StepKind};
use replab_recording::migration;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

use crate::steps::{normalized, shared_steps};

/// Progress files store a hash of its JSON, which therefore must not change: skip a new field while it has its default.
/// The empty fields are part of that JSON too.
#[derive(PartialEq, Serialize)]
pub(super) struct Work {
    name: &'static str,
    kind: StepKind,
    refused: Option<String>,
    may_fail: bool,
    within_ms: Option<u64>,
    #[serde(rename = "you", skip_serializing_if = "std::ops::Not::not")]
    by_learner: bool,
    chapter: (),
    hints: [(); 0],
    note: (),
    #[serde(skip_serializing_if = "Vec::is_empty")]
    done: Vec<Condition>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    queries: Vec<GoalQuery>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forbidden: Vec<Condition>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    experiments: Vec<Experiment>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    fault_tests: Vec<FaultTest>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    shell_only: bool,
}

impl Work {
    /// The work of one of this lesson's steps.
    pub(crate) fn of(step: &Step, script: &ScriptFile) -> Self {
        Self::as_written(&normalized(step), script)
    }

    /// The same with the step's layout. A progress file may have the digest of either.
    pub(crate) fn as_written(step: &Step, script: &ScriptFile) -> Self {
        let mut step = step.clone();
        remove_wording(&mut step);
        remove_timeouts(&mut step, script.drill.is_some());

        // Every field is named, so that whoever adds one has to decide whether it can make a task easier.
        let Step {
            kind,
            refused,
            may_fail,
            within_ms,
            by_learner,
            done,
            queries,
            forbidden,
            experiments,
            fault_tests,
            shell_only,
            name: _,
            tool: _,
            chapter: _,
            hints: _,
            note: _,
            highlights: _,
            show: _,
            is_solution: _,
            hides_journal: _,
            hides_panels: _,
            reveals_causes: _,
            holds: _,
            shortest_repair: _,
            points: _,
            feedback: _,
            related_recipes: _,
        } = step;

        Self {
            name: "",
            kind,
            refused,
            may_fail,
            within_ms,
            by_learner,
            chapter: (),
            hints: [],
            note: (),
            done,
            queries,
            forbidden,
            experiments,
            fault_tests,
            shell_only,
        }
    }
}

/// The steps that aren't texts, with their indexes.
fn working_steps(script: &ScriptFile) -> impl Iterator<Item = (usize, &Step)> {
    shared_steps(script).filter(|(_, step)| !step.is_text())
}

/// The index of our first step that does something else in their lesson.
pub(super) fn first_changed_work(ours: &ScriptFile, theirs: &ScriptFile) -> Option<usize> {
    let mut their_work = working_steps(theirs).map(|(_, step)| Work::of(step, theirs));
    let (at, _) = working_steps(ours).find(|(_, step)| their_work.next() != Some(Work::of(step, ours)))?;
    Some(at)
}

/// The work that is done until the answer to this question is shown.
pub(super) fn work_until_answer(script: &ScriptFile, question: usize) -> Vec<Work> {
    let steps = shared_steps(script).map(|(_, step)| step);
    steps
        .take_while(|step| step.revealed_question_index() != Some(question))
        .filter(|step| !step.is_text())
        .map(|step| Work::of(step, script))
        .collect()
}

/// The index of each goal, with a hash of the work up to and including it.
pub(super) fn goal_digests(script: &ScriptFile, work_of: fn(&Step, &ScriptFile) -> Work) -> Vec<(usize, String)> {
    let mut digests = Vec::new();
    let mut hasher = Sha256::new();
    for (at, step) in working_steps(script) {
        let json = serde_json::to_string(&work_of(step, script)).expect("a recording holds any step");
        hasher.update(migration::step_in_format_2(&json));
        if matches!(step.kind, StepKind::Goal { .. }) {
            let digest = hasher.clone().finalize();
            digests.push((at, hex::encode(digest)));
        }
    }
    digests
}

/// Removes the time limits that can only make the lesson fail. A drill's goal also limits the wait for its fault.
fn remove_timeouts(step: &mut Step, is_drill: bool) {
    if step.may_fail || step.refused.is_some() {
        return;
    }

    step.within_ms = None;
    match &mut step.kind {
        StepKind::Wait { within_ms, .. } | StepKind::Expect { within_ms, .. } => *within_ms = 0,
        StepKind::Goal { within_ms, .. } if !is_drill => *within_ms = 0,
        StepKind::Sql(query) => query.within_ms = None,
        _ => {}
    }
}

fn remove_wording(step: &mut Step) {
    for experiment in &mut step.experiments {
        if let Experiment::Fault { claim, .. } = experiment {
            claim.clear();
        }
    }
    for test in &mut step.fault_tests {
        test.failure.clear();
    }
    let of_experiments = step.fault_tests.iter_mut().flat_map(|test| &mut test.queries);
    for query in step.queries.iter_mut().chain(of_experiments) {
        query.name = None;
    }
}
