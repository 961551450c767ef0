//! A step that runs SQL: once, or repeatedly until it returns the expected result.

use replab_data::nodes::sql_result::summarize_result;

use crate::playing::LessonRunner;
use crate::script::LessonQuery;

/// The time between two attempts.
const RETRY_INTERVAL_MS: u64 = 250;

impl LessonRunner<'_> {
    /// Runs the query, or keeps waiting for it.
    pub(super) fn poll_query_step(&mut self, query: &LessonQuery) -> bool {
        let sql = &query.sql;
        let waited = self.now().ms_since(self.step_started_at());
        let tries = self.script.playback.progress.command_or_attempt_index();
        let Some(ops) = self.script.playback.progress.submitted_ops() else {
            let is_due = waited >= tries as u64 * RETRY_INTERVAL_MS;
            if !is_due {
                return false;
            }
            return self.start_query(query, tries);
        };

        let is_overdue = query.within_ms.is_some_and(|ms| waited >= ms);
        let logged = if is_overdue {
            self.recent_log_excerpt(Some(&sql.node))
        } else {
            String::new()
        };

        if self.is_in_progress(ops) {
            // A statement without a time limit of its own has the console's.
            if !is_overdue {
                return false;
            }
            if self.offer_rebuild_for_detour(&format!("{sql}: no answer after {waited} ms")) {
                return false;
            }
            return match &self.script.playback.last_mismatch {
                // An earlier attempt had an answer: what was wrong with that is reported. Only this last one is late.
                Some(why) => self.finish_step(false, format!("{why} after {waited} ms{logged}")),
                None => self.fail_step_and_end_lesson(format!("{sql}: no answer after {waited} ms{logged}")),
            };
        }

        if let Some(why) = self.first_error(ops) {
            return self.on_query_failed(query, &why);
        }
        let Some(result) = ops.iter().find_map(|id| self.cluster.shared.sql_results.get(id)) else {
            return self.finish_step(false, format!("{sql}: no answer"));
        };
        let Some(why) = query.expected.describe_mismatch(result) else {
            return self.on_action_succeeded(summarize_result(result));
        };

        // In a headless run a wrong result doesn't stop the lesson. An unexpected error does: it has changed the
        // lesson's course.
        let is_only_wrong = result.error.is_none() || query.expected.error.is_some();
        if query.within_ms.is_some() && !is_overdue {
            self.script.playback.last_mismatch = is_only_wrong.then_some(why);
            return self.move_to_command_index(tries + 1, None);
        }

        if !is_only_wrong && self.current_step().may_fail {
            return self.on_query_failed(query, &why);
        }
        if self.offer_rebuild_if_learner_acted(&why) {
            return false;
        }

        let continues = self.is_step_in_shown_solution() || (is_only_wrong && !self.script.interactive);
        self.finish_step(false, format!("{why} after {waited} ms{logged}"));

        if continues {
            return true;
        }
        self.end_lesson_early()
    }

    fn start_query(&mut self, query: &LessonQuery, previous_attempts: usize) -> bool {
        if previous_attempts == 0 {
            self.mark_action_start();
        }
        match self.submit_command(&query.sql.clone().into()) {
            Ok(_) if query.background => self.on_action_succeeded(String::new()),
            Ok(ops) => self.move_to_command_index(previous_attempts, Some(ops)),
            Err(why) => self.on_query_failed(query, &why),
        }
    }

    /// The statement was refused, or has ended in an error.
    fn on_query_failed(&mut self, query: &LessonQuery, why: &str) -> bool {
        let sql = query.sql.to_string();
        if !self.current_step().may_fail {
            return self.on_action_failed(format!("{sql}: {why}"));
        }
        self.log_skipped_commands(&[query.sql.clone().into()], why);
        self.finish_step(true, why.to_owned())
    }
}
