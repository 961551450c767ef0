//! A step that runs SQL: once, or repeatedly until it returns the expected result.

use crate::model::lessons::playing::Playing;
use crate::model::lessons::script::{Query, in_a_line};

/// The time between two attempts.
const AGAIN_MS: u64 = 250;

impl Playing<'_> {
    /// Runs the query, or keeps waiting for it.
    pub(super) fn run_query(&mut self, query: &Query) -> bool {
        let sql = &query.sql;
        let waited = self.now().ms_since(self.step_began());
        let tries = self.script().progress.index();
        let Some(ops) = self.script().progress.ops() else {
            return waited >= tries as u64 * AGAIN_MS && self.begin_query(query, tries);
        };
        let is_overdue = query.within_ms.is_some_and(|ms| waited >= ms);
        let logged = if is_overdue { self.last_logged(Some(&sql.node)) } else { String::new() };
        if self.is_under_way(ops) {
            return match &self.script().amiss {
                // A statement without a limit of its own has the console's.
                _ if !is_overdue => false,
                // An earlier attempt had an answer: what was wrong with that is reported. Only this last one is late.
                Some(why) => self.finish(false, format!("{why} after {waited} ms{logged}")),
                None => self.fail(format!("{sql}: no answer after {waited} ms{logged}")),
            };
        }
        if let Some(why) = self.first_error(ops) {
            return self.act_failed(format!("{sql}: {why}"));
        }
        let Some(got) = ops.iter().find_map(|id| self.lab.shared.answers.get(id)) else {
            return self.finish(false, format!("{sql}: no answer"));
        };
        let Some(why) = query.wanted.mismatch(got) else { return self.act_succeeded(in_a_line(got)) };
        // Without a reader a wrong result doesn't stop the lesson. An unexpected error does: it has changed the lesson's course.
        let is_only_wrong = got.error.is_none() || query.wanted.error.is_some();
        if query.within_ms.is_some() && !is_overdue {
            self.script_mut().amiss = is_only_wrong.then_some(why);
            return self.go_on_with(tries + 1, None);
        }
        let goes_on = self.shows_solution() || (is_only_wrong && !self.script().by_hand);
        self.finish(false, format!("{why} after {waited} ms{logged}"));
        goes_on || self.end_early()
    }

    fn begin_query(&mut self, query: &Query, tries: usize) -> bool {
        if tries == 0 {
            self.begin_act();
        }
        match self.request(&query.sql.clone().into()) {
            Ok(_) if query.background => self.act_succeeded(String::new()),
            Ok(ops) => self.go_on_with(tries, Some(ops)),
            Err(why) => self.act_failed(format!("{}: {why}", query.sql)),
        }
    }
}
