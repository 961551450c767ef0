//! Polls the queries of a goal. They are no commands: the journal doesn't report them.
//!
//! Each query has a [`QueryReading`]. When it is due, a run starts, and `Msg::Queried` brings the answer with that run's
//! identity. `feedback` polls its queries in the same way.

use replab_cluster::effect::Effect;
use replab_data::Stamp;
use replab_data::goal_query::{GoalQuery, QueryReading, QueryRun};

use crate::playing::LessonRunner;
use crate::script::Script;

/// The time between an answer and the next run of its query.
const POLL_INTERVAL_MS: u64 = 700;

/// One of the things that a step polls, with its position among those of its kind.
#[derive(Clone, Copy)]
pub(super) enum Polled {
    GoalQuery(usize),
    FeedbackEntry(usize),
    ConfigFiles(usize),
}

/// Stores the answer to a run, unless its step is over.
pub fn on_goal_answer(script: &mut Script, now: Stamp, run: QueryRun, answer: Result<String, String>) {
    let goal = &mut script.playback.goal;
    let of_feedback = goal
        .feedback_readings
        .iter_mut()
        .chain(goal.config_readings.values_mut());
    let mut readings = goal.readings.iter_mut().chain(of_feedback);
    if let Some(reading) = readings.find(|reading| reading.running == Some(run)) {
        reading.running = None;
        reading.answer = Some((now, answer));
    }
}

/// Records this run as started and returns true, unless the query is running or its answer is recent.
pub(super) fn start_if_due(reading: &mut QueryReading, run: QueryRun) -> bool {
    let is_recent = |(at, _): &(Stamp, _)| run.asked.ms_since(*at) < POLL_INTERVAL_MS;
    let is_due = reading.running.is_none() && !reading.answer.as_ref().is_some_and(is_recent);
    if is_due {
        reading.running = Some(run);
    }
    is_due
}

impl LessonRunner<'_> {
    /// Starts the current step's queries that are due, and notes which of its conditions hold.
    pub(super) fn refresh_goal(&mut self) {
        self.poll_queries_of(self.script.playback.at);
        let conditions = self.current_step().conditions().iter();
        self.script.playback.met = conditions.map(|condition| self.check(condition).0).collect();
        self.refresh_feedback();
    }

    /// Starts this step's queries that are due.
    pub(super) fn poll_queries_of(&mut self, step: usize) {
        let queries = self.script.file.steps[step].queries_during(self.script.playback.goal.test.fault.as_ref());
        self.script
            .playback
            .goal
            .readings
            .resize_with(queries.len(), QueryReading::default);

        for (number, query) in queries.iter().enumerate() {
            let run = self.new_run(Polled::GoalQuery(number));
            if start_if_due(&mut self.script.playback.goal.readings[number], run) {
                self.effects.push(self.query_effect(run, query));
            }
        }
    }

    /// The identity of a run that would start now. Recordings hold it, so the numbering can't change.
    pub(super) fn new_run(&self, polled: Polled) -> QueryRun {
        let step = self.current_step();
        let index = match polled {
            Polled::GoalQuery(number) => number,
            Polled::FeedbackEntry(number) => step.queries.len() + number,
            Polled::ConfigFiles(number) => step.queries.len() + step.feedback.len() + number,
        };
        QueryRun {
            step: self.script.playback.at,
            index,
            asked: self.now(),
        }
    }

    /// The query may name its node as `primary`.
    pub(super) fn query_effect(&self, run: QueryRun, query: &GoalQuery) -> Effect {
        let node = self.cluster.groups[0].resolve_name(&query.node).clone();
        Effect::Query(run, GoalQuery { node, ..query.clone() })
    }
}
