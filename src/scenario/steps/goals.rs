//! Parses what the learner is to reach: the goal of a task, and the target state of a "Your turn".

use replab_data::experiment::Experiment;
use replab_data::goal_query::GoalQuery;
use replab_lesson::condition::{Condition, QuantityValue};
use replab_lesson::script::{FaultTest, Step, StepKind};

use crate::spanned::{SpannedStep, TextSpans};
use crate::steps::StepParser;
use crate::table::{self, Span, SpannedText, TomlTable};

/// `within` of a goal by default, counted from the last step of the built-in solution.
const GOAL_WITHIN_MS: u64 = 60_000;
/// `within` of a lesson's own experiment by default.
const EXPERIMENT_WITHIN_MS: u64 = 15_000;
/// The most queries that a step may have. Each needs a connection of its own.
pub(super) const QUERIES_MAX: usize = 8;
/// The screen lists all experiments of a test.
const EXPERIMENTS_MAX: usize = 8;

impl StepParser<'_, '_> {
    pub(super) fn parse_task_goal(&mut self, task_span: &Span) -> SpannedStep {
        if !self.table.has("goal") {
            self.reader
                .error(task_span.clone(), "a task needs a goal: goal = \"waiting = 0\"");
        }

        let (conditions, spans) = self.parse_conditions("goal");
        let within_ms = self.parse_duration_ms("within").unwrap_or(GOAL_WITHIN_MS);
        let kind = StepKind::Goal {
            conditions,
            within_ms,
            during_ms: self.parse_duration_ms("during").unwrap_or(0),
        };

        let mut step = Step {
            shell_only: self.table.flag("shell_only"),
            ..Step::new("the goal is reached", kind)
        };
        let mut text_spans = TextSpans::default();
        (step.queries, text_spans.queries) = self.parse_queries("goal");
        (step.forbidden, text_spans.conditions) = self.parse_conditions("forbid");
        self.parse_experiments(&mut step, &mut text_spans);
        self.parse_feedback(&mut step, &mut text_spans);
        SpannedStep {
            spans,
            text_spans,
            ..SpannedStep::implied_by_text(step, task_span)
        }
    }

    /// Reads `test` and the lesson's own experiments, in the order in which they run.
    fn parse_experiments(&mut self, step: &mut Step, text_spans: &mut TextSpans) {
        let texts = self.expanded_texts("test");
        let tables = self.table.tables("experiment");
        let mut spans = texts
            .iter()
            .map(|text| &text.span)
            .chain(tables.iter().map(|table| &table.heading));
        if let Some(first_excess) = spans.nth(EXPERIMENTS_MAX) {
            let why = format!("a test can have at most {EXPERIMENTS_MAX} experiments");
            self.reader.error(first_excess.clone(), why);
        }

        let texts = texts.into_iter().take(EXPERIMENTS_MAX);
        let mut parsed: Vec<(Experiment, Span)> = texts.filter_map(|text| self.reader.parse(text)).collect();
        for (index, table) in tables.iter().take(EXPERIMENTS_MAX).enumerate() {
            let mut parser = StepParser {
                reader: self.reader,
                table,
                vars: self.vars.clone(),
                task_hints: &[],
                bytes: self.bytes,
            };
            let claim = parser.trimmed_string("claim").unwrap_or_default();
            step.fault_tests.push(parser.parse_fault_test());
            self.bytes = parser.bytes;
            parsed.push((Experiment::Fault { index, claim }, table.heading.clone()));
        }

        parsed.sort_by_key(|(experiment, _)| experiment.clone());
        (step.experiments, text_spans.experiments) = parsed.into_iter().unzip();
    }

    fn parse_fault_test(&mut self) -> FaultTest {
        let [fault, undo] = ["fault", "undo"].map(|field| {
            let texts = self.expanded_texts(field).into_iter();
            texts.filter_map(|text| Some(self.parse_command(text)?.0)).collect()
        });
        FaultTest {
            fault,
            conditions: self.parse_conditions("expect").0,
            queries: self.parse_queries("expect").0,
            within_ms: self.parse_duration_ms("within").unwrap_or(EXPERIMENT_WITHIN_MS),
            during_ms: self.parse_duration_ms("during").unwrap_or(0),
            undo,
            failure: self.trimmed_string("failure").unwrap_or_default(),
        }
    }

    /// Reads `done` into the step, and checks that the learner can do it.
    pub(super) fn parse_target_state(&mut self, step: &mut Step, text_spans: &mut TextSpans, span: &Span) {
        (step.done, text_spans.conditions) = self.parse_conditions("done");
        (step.queries, text_spans.queries) = self.parse_queries("done");

        match self.table.key_span("feedback") {
            Some(_) if step.by_learner => self.parse_feedback(step, text_spans),
            Some(key) if !self.table.has("task") => {
                self.reader
                    .error(key, "`feedback` belongs to a task, or to a step with you = true");
            }
            _ => {}
        }

        let is_sequence = matches!(&step.kind, StepKind::Do(_));
        match self.table.key_span("done") {
            Some(key) if !step.by_learner => self.reader.error(key, "`done` belongs to a step with you = true"),
            Some(key) if step.refused.is_some() => self.reader.error(key, "use either done or refused, not both"),
            None if step.by_learner && !(is_sequence && step.commands().len() == 1) => {
                let why =
                    "the learner gives one command at a time: `you` needs a `do` with a single command, or else `done`";
                self.reader.error(span.clone(), why);
            }
            None if step.by_learner && step.commands().iter().any(|command| command.shell_script().is_some()) => {
                self.reader.warning(
                    span.clone(),
                    "the lab can't see what is typed in a shell: describe the expected result in `done`",
                );
            }
            _ => {}
        }
    }

    fn parse_conditions(&mut self, field: &str) -> (Vec<Condition>, Vec<Span>) {
        let texts = self.expanded_texts(field);
        let (conditions, spans): (Vec<Condition>, _) = self.parse_texts(texts);
        if field == "forbid" {
            return (conditions, spans);
        }

        for (condition, span) in conditions.iter().zip(&spans) {
            let name = condition.quantity_name();
            let is_any_success = name == "sqlstate" && condition.accepts(&QuantityValue::Text("ok".to_owned()));
            if !is_any_success && !matches!(name, "sql_value" | "sql_rows") {
                continue;
            }

            let query = r#"{ sql = "SELECT …", on = "p", value = … }"#;
            let why =
                format!("`{name}` is the latest result of any query on any node; give the goal its own query: {query}");
            // Only a task's goal earns points.
            if field == "goal" {
                self.reader.error_for_author(span.clone(), why);
            } else {
                self.reader.warning(span.clone(), why);
            }
        }

        (conditions, spans)
    }

    /// The queries among the items of a field, and the positions of their nodes.
    fn parse_queries(&mut self, field: &str) -> (Vec<GoalQuery>, Vec<Span>) {
        let tables = self.table.inline_tables(field);
        if let Some(first_excess) = tables.get(QUERIES_MAX) {
            self.reader.error(
                first_excess.heading.clone(),
                format!("a step can have at most {QUERIES_MAX} queries"),
            );
        }

        tables
            .iter()
            .take(QUERIES_MAX)
            .filter_map(|query| self.parse_goal_query(query))
            .unzip()
    }

    /// Reads a query of a goal, and the position of its node. A missing node was already reported by `check_shape`.
    fn parse_goal_query(&mut self, query: &TomlTable<'_>) -> Option<(GoalQuery, Span)> {
        let name = query
            .text("name")
            .and_then(|name| self.expand_vars(name))
            .map(|name| name.text);
        let (text, value, in_shell) = match (query.text("sql"), query.value("value"), query.text("shell")) {
            (Some(sql), Some(value), None) => (sql, table::scalar_as_sql_text(value)?, false),
            (None, None, Some(script)) => (script, "yes".to_owned(), true),
            _ => {
                self.reader.error(
                    query.heading.clone(),
                    "a goal's query needs `value` and `sql`, or else `shell` alone",
                );
                return None;
            }
        };

        let SpannedText { text, span } = self.expand_vars(text)?;
        if text.trim().is_empty() {
            self.reader.error(span, "there is nothing to run here");
            return None;
        }

        if in_shell {
            self.reader.require_shell_consent(span.clone(), &text);
        }

        let value = SpannedText {
            text: value,
            span: query.value_span("value").unwrap_or(span),
        };
        let value = self.expand_vars(value)?.text;
        let on = self.expand_vars(query.text("on")?)?;
        let (node, span) = self.reader.parse_node(on)?;

        let goal_query = GoalQuery {
            name,
            node,
            text: text.trim().to_owned(),
            in_shell,
            gives_sentence: false,
            value,
        };
        Some((goal_query, span))
    }
}
