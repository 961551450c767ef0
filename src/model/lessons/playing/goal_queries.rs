//! Polls the queries of a goal. They are no commands: the journal doesn't report them.

use crate::model::Lab;
use crate::model::lab::messages::Effect;
use crate::model::lessons::playing::LessonRunner;
use crate::model::lessons::script::{QueryReading, QueryRun};

/// The time between an answer and the next run of its query.
const POLL_INTERVAL_MS: u64 = 700;

/// Stores the answer to a goal's query, unless its step is over.
pub fn on_goal_answer(lab: &mut Lab, run: QueryRun, answer: Result<String, String>) -> Vec<Effect> {
    let reading = lab.shared.script.as_mut().and_then(|script| script.goal.readings.get_mut(run.index));
    if let Some(reading) = reading.filter(|reading| reading.running == Some(run)) {
        *reading = QueryReading { running: None, answer: Some((lab.shared.now, answer)) };
    }
    Vec::new()
}

impl LessonRunner<'_> {
    /// Starts the current step's queries that are due, and notes which of its conditions hold.
    pub(super) fn refresh_goal(&mut self) {
        let (now, step, count) = (self.now(), self.script().at, self.current_step().queries.len());
        self.script_mut().goal.readings.resize_with(count, QueryReading::default);
        for index in 0..count {
            let reading = &mut self.script_mut().goal.readings[index];
            let is_due = reading.answer.as_ref().is_none_or(|(at, _)| now.ms_since(*at) >= POLL_INTERVAL_MS);
            if is_due && reading.running.is_none() {
                let run = QueryRun { step, index, asked: now };
                reading.running = Some(run);
                self.effects.push(Effect::Query(run, self.current_step().queries[index].clone()));
            }
        }
        let met = self.current_step().conditions().iter().map(|condition| self.check(condition).0).collect();
        self.script_mut().met = met;
    }
}
