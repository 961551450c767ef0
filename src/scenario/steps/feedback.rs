//! Parses the `feedback` of a task or a "Your turn".

use replab_data::goal_query::GoalQuery;
use replab_lesson::script::{Feedback, FeedbackSource, Step};

use crate::spanned::TextSpans;
use crate::steps::StepParser;
use crate::steps::goals::QUERIES_MAX;
use crate::table::{Span, TomlTable};

impl StepParser<'_, '_> {
    /// Reads `feedback` into the step that waits for the learner.
    pub(super) fn parse_feedback(&mut self, step: &mut Step, text_spans: &mut TextSpans) {
        for entry in self.table.tables("feedback") {
            let texts = entry
                .texts("when")
                .into_iter()
                .filter_map(|text| self.expand_vars(text))
                .collect();
            let (when, spans) = self.parse_texts(texts);
            let Some((source, node_span)) = self.parse_feedback_source(&entry) else {
                continue;
            };

            step.feedback.push(Feedback { when, source });
            text_spans.conditions.extend(spans);
            if let Some(span) = node_span {
                text_spans.queries.push(span);
            }
        }

        if step.feedback.iter().filter_map(Feedback::query).count() > QUERIES_MAX
            && let Some(span) = self.table.key_span("feedback")
        {
            self.reader
                .error(span, format!("feedback can have at most {QUERIES_MAX} queries"));
        }
    }

    /// Reads where an entry of `feedback` gets its sentence. For a query, also returns the position of its node.
    fn parse_feedback_source(&mut self, entry: &TomlTable<'_>) -> Option<(FeedbackSource, Option<Span>)> {
        let (text, on) = match ["say", "sql", "shell", "on"].map(|field| entry.text(field)) {
            [Some(say), None, None, None] => {
                let sentence = self.expand_vars(say)?.text.trim().to_owned();
                return Some((FeedbackSource::Text(sentence), None));
            }
            [None, Some(text), None, Some(on)] | [None, None, Some(text), Some(on)] => (text, on),
            _ => {
                self.reader.error(
                    entry.heading.clone(),
                    "feedback needs `say`, or else `on` with `sql` or `shell`",
                );
                return None;
            }
        };

        let text = self.expand_vars(text)?;
        let in_shell = entry.has("shell");
        if in_shell {
            self.reader.require_shell_consent(text.span, &text.text);
        }

        let on = self.expand_vars(on)?;
        let (node, span) = self.reader.parse_node(on)?;
        let text = text.text.trim().to_owned();
        let query = GoalQuery {
            name: None,
            node,
            text,
            in_shell,
            gives_sentence: true,
            value: String::new(),
        };
        Some((FeedbackSource::Query(query), Some(span)))
    }
}
