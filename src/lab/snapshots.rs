//! The lab as a lesson shows it: the values of its metrics, copies for earlier texts, and a copy without secrets.

use std::collections::BTreeMap;

use replab_cluster::Shared;
use replab_data::nodes::sql_result::SqlResult;
use replab_lesson::condition::{Condition, Metric};
use replab_lesson::script::{LessonStatement, Script, Step, StepProgress, TextMoment};

use crate::Lab;

impl Lab {
    /// The value of each metric that the lesson's step shows or waits for, keyed by the metric's text.
    pub fn lesson_metric_values(&self) -> BTreeMap<String, String> {
        let script = self.script();
        let shown = script.map_or_default(Script::shown_metrics);
        let watched = script
            .and_then(Script::current_step)
            .map_or(&[][..], Step::conditions)
            .iter()
            .map(Condition::metric);

        let value_of = |metric: &Metric| {
            let group_model = self
                .iter()
                .find(|group| metric.belongs_to_group(group.state()))
                .unwrap_or(self.first_group());
            (metric.to_string(), metric.describe_current(group_model.state()))
        };
        shown.into_iter().chain(watched).map(value_of).collect()
    }

    /// The lab as a learner would see it at this text of the lesson, even if the text was skipped.
    #[must_use]
    pub fn snapshot_at_lesson_step(&self, step: usize) -> Self {
        let mut lab = self.clone();
        let Some(script) = lab.lesson.as_mut().filter(|lesson| !lesson.playback.is_suspended) else {
            return lab;
        };
        let Shared { now, ops, journal, .. } = &mut lab.cluster.shared;

        let asks = script.question_at_step(step).is_some();
        // If the text was skipped, the next actions have already started. They could reveal the answer.
        let was_passed = script.playback.at > step;
        script.playback.at = step;
        script.playback.reread = None;
        script.playback.jump = None;
        script.file.interactive = true;
        script.playback.hints = 0;
        if let Some(result) = script.playback.results.get(step) {
            journal.truncate(result.after);
        }

        script.playback.results.truncate(step);
        script.playback.progress = if asks {
            StepProgress::Asking(*now)
        } else {
            StepProgress::Reading(*now)
        };
        ops.retain(|_, op| !was_passed || op.since < *now);
        lab.update_lesson_policy();
        lab
    }

    /// The lab with the text of this moment on the screen. It must be the lab from the moment's time.
    #[must_use]
    pub fn snapshot_at_moment(&self, moment: &TextMoment) -> Self {
        let step = self.script().and_then(|script| script.step_index(moment.step));
        step.map_or_else(|| self.clone(), |step| self.snapshot_at_lesson_step(step))
    }

    /// The screen for going back to an earlier text: the `earlier` lab from that text's time, with the present lesson.
    /// So it has the latest words, and hides whatever the current task or question hides.
    #[must_use]
    pub fn with_earlier_screen(&self, mut earlier: Self) -> Self {
        let Some(mut script) = self.script().cloned() else {
            return self.clone();
        };

        // Since then, a rebuild may have run the statements again, and a revision may have replaced their steps.
        let step = script.step_id(script.steps_behind_shown_text().start);
        let statements = earlier
            .script()
            .into_iter()
            .flat_map(Script::statements_before_shown_text);
        let move_to_step = |statement: &LessonStatement| {
            Some(LessonStatement {
                step: step?,
                ..statement.clone()
            })
        };
        script.playback.statements = statements.filter_map(move_to_step).collect();
        script.playback.has_earlier_screen = true;
        earlier.set_lesson(Some(script));
        earlier
    }

    /// A redacted copy, without the journal entries, running commands and results of SQL and steps whose text
    /// `is_secret`.
    #[must_use]
    pub fn redacted(&self, is_secret: impl Fn(&str) -> bool) -> Self {
        let mut lab = self.clone();
        lab.shared
            .watch
            .take_if(|watch| watch.texts().any(|text| is_secret(text)));
        let Shared {
            journal,
            ops,
            statements,
            sql_results,
            sql,
            ..
        } = &mut lab.cluster.shared;

        let shows_secret = |result: &SqlResult| {
            let error = result.error.iter().map(|(_, text)| text);
            result
                .rows
                .iter()
                .flatten()
                .flatten()
                .chain(error)
                .any(|text| is_secret(text))
        };

        journal.redact(&is_secret);
        ops.retain(|_, op| {
            op.command
                .as_ref()
                .is_none_or(|command| !is_secret(&command.to_string()))
        });
        statements.retain(|statement| !is_secret(&statement.sql.text));
        sql_results.retain(|_, result| !shows_secret(result));
        sql.take_if(|(_, result)| shows_secret(result));

        if let Some(script) = lab.lesson.as_mut().filter(|lesson| !lesson.playback.is_suspended) {
            script.playback.transcript.clear();
            script
                .playback
                .statements
                .retain(|statement| !is_secret(statement.sql.text.as_str()));
            script.playback.last_error.take_if(|text| is_secret(text));
            script.playback.goal.feedback.take_if(|text| is_secret(text));
            script
                .playback
                .goal
                .test
                .failure
                .take_if(|failure| is_secret(&failure.text));
            for result in &mut script.playback.results {
                for text in [&mut result.detail, &mut result.wording] {
                    if is_secret(text) {
                        text.clear();
                    }
                }
            }
        }
        lab
    }
}
