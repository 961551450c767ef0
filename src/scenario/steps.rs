//! Parses one `[[step]]` of a file.

use std::str::FromStr;

use replab_cluster::command::{Command, SettingContext, ShellLine};
use replab_cluster::nodes::sql_sessions::SESSION_NAME_RULE;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::text::joined;
use replab_lesson::script::{ExpectedResult, LessonQuery, QuizQuestion, Step, StepKind};
use toml::de::DeValue;

use crate::field_errors::USE_PAUSE;
use crate::fields::{ACTIONS, ANNOTATIONS, FieldKind, STEP};
use crate::spanned::{SpannedStep, TextSpans};
use crate::student_copy::answers;
use crate::table::{self, Span, SpannedText, TomlTable};
use crate::tree::FileReader;
use crate::vars::{self, Vars};
use crate::{markdown, settings};

mod command_errors;
mod feedback;
mod goals;

pub(crate) const STEPS_MAX: usize = 1_000;
/// `within` of a wait by default.
const WITHIN_MS: u64 = 10_000;

/// One repetition of a `[[step]]`.
#[derive(Clone)]
pub(crate) struct ParsedStep {
    pub annotations: Annotations,
    pub has_action: bool,
    /// The position of the whole step.
    pub span: Span,
    /// None if it has no action, or an error.
    pub spanned: Option<SpannedStep>,
    /// For a task: the step that checks its goal.
    pub goal: Option<SpannedStep>,
    /// The size of its texts, variables replaced.
    pub bytes: usize,
}

/// Fields that may stand alone in a step, and then belong to the next one.
#[derive(Clone, Default)]
pub(crate) struct Annotations {
    pub chapter: Option<String>,
    pub hints: Vec<String>,
    pub notes: Vec<String>,
    pub heading: Span,
}

impl Annotations {
    pub(crate) fn merge(&mut self, later: Self) {
        self.chapter = later.chapter.or(self.chapter.take());
        self.hints.extend(later.hints);
        self.notes.extend(later.notes);
        self.heading = later.heading;
    }
}

/// One repetition of a step. A repeated step has the variable `n` or `it`, with this value.
type Repetition = Option<(&'static str, String)>;

pub(crate) fn read_repetitions(reader: &mut FileReader<'_>, step: &TomlTable<'_>) -> Vec<Repetition> {
    match (step.number("repeat"), step.key_span("each")) {
        (Some(_), Some(each)) => {
            reader.error(each, "use either repeat or each, not both");
            Vec::new()
        }
        // One more than a lesson may have is enough for the diagnostic.
        (Some(n), None) => (1..=n)
            .take(STEPS_MAX + 1)
            .map(|n| Some(("n", n.to_string())))
            .collect(),
        (None, Some(_)) => {
            let texts = step.texts("each");
            for text in &texts {
                vars::refuse_nested_variable(reader, text);
            }
            texts
                .into_iter()
                .take(STEPS_MAX + 1)
                .map(|t| Some(("it", t.text)))
                .collect()
        }
        (None, None) => vec![None],
    }
}

/// Parses one repetition of a step. `task_hints` are the hints of the task that the step may be a solution of.
pub(crate) fn parse(
    reader: &mut FileReader<'_>,
    table: &TomlTable<'_>,
    vars: &Vars,
    repetition: Repetition,
    task_hints: &[String],
) -> ParsedStep {
    let mut vars = vars.clone();
    if let Some((name, value)) = repetition {
        vars.insert(name.into(), value.into());
    }
    let mut parser = StepParser {
        reader,
        table,
        vars,
        task_hints,
        bytes: 0,
    };

    let annotations = Annotations {
        hints: parser.expanded_texts("hint").into_iter().map(|t| t.text).collect(),
        notes: parser.expanded_string("note").into_iter().collect(),
        chapter: parser.expanded_string("chapter"),
        heading: table.heading.clone(),
    };
    // Reading a malformed step would report the same mistake again, as a missing field.
    let is_malformed = parser.reader.is_malformed(table);
    let spanned = if is_malformed { None } else { parser.parse_step() };
    let goal = match &spanned {
        Some(task) if matches!(task.step.kind, StepKind::Task(_)) => Some(parser.parse_task_goal(&task.span)),
        _ => None,
    };

    ParsedStep {
        annotations,
        has_action: is_malformed || ACTIONS.iter().any(|a| table.has(a)),
        span: table.span(),
        spanned,
        goal,
        bytes: parser.bytes,
    }
}

/// Reads the fields of one step, with variables replaced.
struct StepParser<'r, 'a> {
    reader: &'r mut FileReader<'a>,
    table: &'r TomlTable<'r>,
    vars: Vars,
    task_hints: &'r [String],
    bytes: usize,
}

impl StepParser<'_, '_> {
    fn expand_vars(&mut self, SpannedText { text, span }: SpannedText) -> Option<SpannedText> {
        match vars::expand(&text, &self.vars) {
            Ok(text) => {
                self.bytes += text.len();
                Some(SpannedText { text, span })
            }
            Err((name, why)) => {
                let name_span = self.reader.span_of_word_within(&span, name);
                self.reader.error(name_span, why);
                None
            }
        }
    }

    fn expanded_text(&mut self, field: &str) -> Option<SpannedText> {
        self.expand_vars(without_indentation(field, self.table.text(field)?))
    }

    fn expanded_texts(&mut self, field: &str) -> Vec<SpannedText> {
        self.table
            .texts(field)
            .into_iter()
            .filter_map(|text| self.expand_vars(without_indentation(field, text)))
            .collect()
    }

    fn expanded_string(&mut self, field: &str) -> Option<String> {
        Some(self.expanded_text(field)?.text)
    }

    fn trimmed_string(&mut self, field: &str) -> Option<String> {
        Some(self.expanded_string(field)?.trim().to_owned())
    }

    fn parse_field<T: FromStr<Err: ToString>>(&mut self, field: &str) -> Option<T> {
        let text = self.expanded_text(field)?;
        Some(self.reader.parse(text)?.0)
    }

    fn parse_texts<T: FromStr<Err: ToString>>(&mut self, texts: Vec<SpannedText>) -> (Vec<T>, Vec<Span>) {
        texts.into_iter().filter_map(|text| self.reader.parse(text)).unzip()
    }

    /// An invalid time was already reported by `check_shape`, unless a variable made it wrong.
    fn parse_duration_ms(&mut self, field: &str) -> Option<u64> {
        let has_variables = self.table.text(field)?.text.contains("${");
        let text = self.expanded_text(field)?;
        let time = table::parse_duration_ms(&text.text);
        if time.is_none() && has_variables {
            self.reader.error(
                text.span,
                format!("`{field}` is {}", FieldKind::Time.describe_expected_value()),
            );
        }
        time
    }

    /// The step's one action. Reports none or several, and fields that belong to other actions.
    fn find_action_field(&mut self) -> Option<&'static str> {
        let table = self.table;
        let mut actions: Vec<&str> = ACTIONS.into_iter().filter(|action| table.has(action)).collect();
        actions.sort_by_key(|action| table.key_span(action).map(|span| span.start));
        let action = match actions[..] {
            [action] => action,
            [first, second, ..] => {
                let message = format!(
                    "a step has one action, but this one has {first} and {second}: start a new [[step]] before \
                     `{second}`"
                );
                self.reader.error(table.key_span(second)?, message);
                return None;
            }
            [] => {
                let has_other_fields = table
                    .fields
                    .keys()
                    .any(|key| !ANNOTATIONS.contains(&key.get_ref().as_ref()));
                if has_other_fields || table.fields.is_empty() {
                    let message = format!(
                        "a step needs exactly one of {}; this one has none of them",
                        ACTIONS.join(", ")
                    );
                    self.reader.error(table.heading.clone(), message);
                }
                return None;
            }
        };

        for key in table.fields.keys() {
            if let Some(field) = STEP.field(key.get_ref())
                && !field.with.is_empty()
                && !field.with.contains(&action)
            {
                let message = format!("`{}` belongs to {}, not to {action}", field.name, field.with.join(", "));
                self.reader.error(key.span(), message);
            }
        }
        Some(action)
    }

    fn parse_step(&mut self) -> Option<SpannedStep> {
        let table = self.table;
        let action = self.find_action_field()?;
        let span = table::span_without_quotes(table.source, table.value_span(action)?);

        let mut spans = Vec::new();
        let kind = match action {
            "say" => {
                let text = self.trimmed_string("say")?;
                if text.is_empty() {
                    self.reader.warning(span.clone(), "there is nothing to read here");
                }
                StepKind::Say(text)
            }
            "observe" => StepKind::Observe(self.trimmed_string("observe")?),
            "do" => {
                let (commands, command_spans) = self.parse_commands()?;
                spans = command_spans;
                if table.flag("together") {
                    StepKind::Together(commands)
                } else {
                    StepKind::Do(commands)
                }
            }
            "wait" if table::parse_duration_ms(&table.text("wait")?.text).is_some() => {
                self.reader
                    .error(span, format!("`wait` takes a condition; {USE_PAUSE}"));
                return None;
            }
            "wait" => StepKind::Wait {
                condition: self.parse_field("wait")?,
                within_ms: self.parse_duration_ms("within").unwrap_or(WITHIN_MS),
            },
            "expect" => StepKind::Expect {
                condition: self.parse_field("expect")?,
                within_ms: self.parse_duration_ms("within").unwrap_or(0),
                during_ms: self.parse_duration_ms("during").unwrap_or(0),
            },
            "ask" => StepKind::Ask(self.parse_question(&span)?),
            "sql" => {
                spans = ["on", "session"]
                    .map(|field| table.text(field).map_or(span.clone(), |t| t.span))
                    .to_vec();
                StepKind::Sql(self.parse_query(&span)?)
            }
            "task" => StepKind::Task(self.trimmed_string("task")?),
            _ => StepKind::Pause(self.parse_duration_ms("pause")?),
        };

        let name = self.expanded_string("name").unwrap_or_else(|| default_step_name(&kind));
        let mut step = Step {
            refused: self.expanded_string("refused"),
            may_fail: table.flag("may_fail"),
            within_ms: if action == "do" {
                self.parse_duration_ms("within")
            } else {
                None
            },
            by_learner: table.flag("you"),
            tool: self.expanded_string("tool"),
            is_solution: table.has("solution"),
            hides_journal: table.flag("hides_journal"),
            hides_panels: table.flag("hides_panels"),
            reveals_causes: table.flag("reveals_causes"),
            points: table.number("points"),
            ..Step::new(name, kind)
        };

        let mut text_spans = TextSpans::default();
        let holds = self.expanded_texts("holds");
        (step.holds, text_spans.holds) = self.parse_texts(holds);
        self.parse_target_state(&mut step, &mut text_spans, &span);

        let at = self.expanded_texts("at");
        let show = self.expanded_texts("show");
        (step.highlights, text_spans.at) = self.parse_texts(at);
        (step.show, text_spans.show) = self.parse_texts(show);

        Some(SpannedStep {
            step,
            span,
            spans,
            text_spans,
            has_name: table.has("name"),
            has_within: table.has("within"),
            names_node: table.has("on"),
            unreadable_before: None,
        })
    }

    fn parse_commands(&mut self) -> Option<(Vec<Command>, Vec<Span>)> {
        let mut texts = Vec::new();
        for text in self.expanded_texts("do") {
            texts.extend(self.expand_hint_reference(text)?);
            if texts.len() > STEPS_MAX {
                break;
            }
        }

        if let Some(first_excess) = texts.get(STEPS_MAX) {
            self.reader.error(
                first_excess.span.clone(),
                format!("a step can have at most {STEPS_MAX} commands"),
            );
            return None;
        }

        let count = texts.len();
        let (commands, spans): (Vec<_>, Vec<_>) = texts.into_iter().filter_map(|text| self.parse_command(text)).unzip();
        (commands.len() == count && count > 0).then_some((commands, spans))
    }

    /// In a solution, "hint 3" stands for the shell commands that the task's third hint shows. Any other text stands
    /// for itself.
    fn expand_hint_reference(&mut self, text: SpannedText) -> Option<Vec<SpannedText>> {
        if !self.table.has("solution") {
            return Some(vec![text]);
        }

        let number = text
            .text
            .strip_prefix("hint ")
            .and_then(|number| number.trim().parse::<usize>().ok());
        let Some(number) = number else {
            return Some(vec![text]);
        };

        let hint = number.checked_sub(1).and_then(|index| self.task_hints.get(index));
        let lines = hint.map_or_default(|hint| ShellLine::all_in(hint));
        if lines.is_empty() {
            let why = format!("the task has no hint {number} with a code block of commands such as `p$ pg_ctl reload`");
            self.reader.error(text.span, why);
            return None;
        }

        self.bytes += hint.map_or(0, String::len);
        let as_command = |line| SpannedText {
            text: Command::from(line).to_string(),
            span: text.span.clone(),
        };
        Some(lines.into_iter().map(as_command).collect())
    }

    fn parse_command(&mut self, text: SpannedText) -> Option<(Command, Span)> {
        if self.reader.is_error_limit_reached() && !Command::starts_with_verb(&text.text) {
            self.reader.count_omitted_diagnostic();
            return None;
        }

        let SpannedText { text, span } = text;
        let command = match text.parse::<Command>() {
            Ok(command) => command,
            Err(error) => {
                self.reader.error(span, command_errors::explain(&text, &error));
                return None;
            }
        };
        if let Some(script) = command.shell_script() {
            self.reader.require_shell_consent(span.clone(), script);
        }
        if command.watches_other_database() {
            self.reader
                .error(span.clone(), "a lesson can only watch the lab's database");
        }
        if let Some(setting) = command.changed_setting() {
            self.check_setting(&span, setting);
        }

        Some((command, span))
    }

    fn check_setting(&mut self, span: &Span, (name, value, when): (&str, &str, SettingContext)) {
        let may_be_wrong = self.table.has("refused") || self.table.has("may_fail");
        if let Err(why) = settings::check_name(name, self.reader.allows_shell) {
            self.reader.error(self.reader.span_of_word_within(span, name), why);
        } else if !may_be_wrong && let Err((severity, why)) = settings::check_value(name, value, when) {
            self.reader
                .report(self.reader.span_of_word_within(span, value), why, severity);
        }
    }

    fn parse_question(&mut self, span: &Span) -> Option<QuizQuestion> {
        let text = self.trimmed_string("ask")?;
        let choices: Vec<String> = self.expanded_texts("choices").into_iter().map(|t| t.text).collect();
        let why = self.trimmed_string("why");
        if text.is_empty() {
            self.reader.error(span.clone(), "the question is empty");
        }

        let missing: Vec<&str> = ["choices", "answer", "why"]
            .into_iter()
            .filter(|f| !self.table.has(f))
            .collect();
        if let Some(encoded) = self.table.value_span(answers::FIELD) {
            self.reader.error(
                encoded,
                "this was edited, and can't be decoded: get the student's copy again",
            );
        } else if !missing.is_empty() {
            let fields = missing.iter().filter_map(|name| STEP.field(name));
            let described = fields.map(|field| format!("`{}` ({})", field.name, field.help));
            self.reader.error(
                span.clone(),
                format!("this question is missing {}", joined(described, ", ")),
            );
        }

        let choices_span = self.table.value_span("choices")?;
        let repeated = choices
            .iter()
            .enumerate()
            .find(|(n, choice)| choices[..*n].contains(choice));
        if let Some((_, twice)) = repeated {
            self.reader.error(
                self.reader.span_of_word_within(&choices_span, twice),
                "two choices are the same",
            );
        }
        if !(2..=9).contains(&choices.len()) {
            self.reader.error(choices_span, "a question must have 2 to 9 choices");
            return None;
        }

        // The answer 0 was already reported by `check_shape`.
        let answer = self.table.number("answer")?.checked_sub(1)? as usize;
        let why = why?;
        if answer >= choices.len() {
            let message = format!("there are {} choices; answer must be from 1 to {0}", choices.len());
            self.reader.error(self.table.value_span("answer")?, message);
            return None;
        }

        Some(QuizQuestion {
            text,
            choices,
            answer,
            why,
        })
    }

    fn parse_query(&mut self, span: &Span) -> Option<LessonQuery> {
        let table = self.table;
        let text = self.trimmed_string("sql")?;
        if text.is_empty() {
            self.reader.error(span.clone(), "there is no SQL here");
            return None;
        }

        let session = self.parse_session_name();
        // The outer None means that `on` is missing, and the inner one that it is invalid.
        let node = self
            .expanded_text("on")
            .map(|text| Some(self.reader.parse_node(text)?.0));
        let background = table.flag("background");
        if background && !table.has("session") {
            let why = "background SQL needs a session, so that it can be checked later";
            self.reader.error(table.key_span("background")?, why);
        }

        if node.is_none() && !table.has("session") {
            self.reader.error(span.clone(), "sql needs a node: on = \"p\"");
            return None;
        }

        let expected = self.expected_result(span);
        let expectation_key = ["value", "rows", "error", "notice", "within"]
            .iter()
            .find_map(|field| table.key_span(field));
        if background && let Some(key_span) = expectation_key {
            let why = "check the result of background SQL in a later step: expect = \"session_value(a) = …\"";
            self.reader.error(key_span, why);
        }

        // If only the session is named, `flow` fills in its node.
        let node = node.unwrap_or(session.clone())?;
        Some(LessonQuery {
            sql: Sql { node, session, text },
            background,
            within_ms: self.parse_duration_ms("within"),
            expected,
        })
    }

    fn parse_session_name(&mut self) -> Option<NodeName> {
        let SpannedText { text, span } = self.expanded_text("session")?;
        let name = text.parse().ok();
        if name.is_none() {
            self.reader.error(span, SESSION_NAME_RULE);
        }
        name
    }

    fn expected_result(&mut self, span: &Span) -> ExpectedResult {
        let one = self.table.value("value");
        let many = self.table.value("rows").and_then(DeValue::as_array);
        if one.is_some() && many.is_some() {
            self.reader.error(span.clone(), "use either value or rows, not both");
        }

        let cells = |row: &DeValue<'_>| -> Vec<String> {
            let Some(row) = row.as_array() else {
                return Vec::new();
            };
            row.iter()
                .filter_map(|cell| table::scalar_as_sql_text(cell.get_ref()))
                .collect()
        };

        let mut rows = match one.and_then(table::scalar_as_sql_text) {
            Some(value) => Some(vec![vec![value]]),
            None => many.map(|rows| rows.iter().map(|row| cells(row.get_ref())).collect()),
        };
        let value_span = self
            .table
            .value_span("value")
            .or(self.table.value_span("rows"))
            .unwrap_or(span.clone());

        if let Some(rows) = &mut rows {
            for cell in rows.iter_mut().flatten() {
                let text = SpannedText {
                    text: std::mem::take(cell),
                    span: value_span.clone(),
                };
                *cell = self.expand_vars(text).map_or(String::new(), |t| t.text);
            }
        }

        let error = self.expanded_text("error");
        if let Some(SpannedText { text, span }) = &error {
            if rows.is_some() {
                self.reader.error(
                    span.clone(),
                    "a failing statement returns no rows: use either error or value and rows",
                );
            }
            if !is_sqlstate(text) {
                self.reader.error(
                    span.clone(),
                    "an SQLSTATE is five characters from 0-9 and A-Z, like \"25006\"",
                );
            }
        }

        ExpectedResult {
            rows,
            error: error.map(|t| t.text),
            notice: self.expanded_string("notice"),
        }
    }
}

/// Removes the common indentation from a field that is shown as Markdown, because editors indent the lines of a text.
fn without_indentation(field: &str, text: SpannedText) -> SpannedText {
    if field != "note" && !markdown::FIELDS.contains(&field) {
        return text;
    }
    SpannedText {
        text: markdown::remove_common_indentation(&text.text),
        span: text.span,
    }
}

fn is_sqlstate(text: &str) -> bool {
    text.len() == 5 && text.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_uppercase())
}

/// What reports call a step that has no `name`.
pub(crate) fn default_step_name(kind: &StepKind) -> String {
    let short = |text: &str| format!("{:.80}", text.replace(['*', '`'], ""));
    let heading = |text: &str| short(text.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']));

    // The question itself is the last sentence.
    let asked = |text: &str| {
        let text = text.trim().trim_end_matches('.').replace('\n', " ");
        short(text.rsplit(". ").next().unwrap_or_default()).trim().to_owned()
    };
    let list = |commands: &[Command]| commands.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");

    match kind {
        StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => heading(text),
        StepKind::Do(commands) | StepKind::Together(commands) => list(commands),
        StepKind::Wait { condition, .. } | StepKind::Expect { condition, .. } => condition.to_string(),
        StepKind::Pause(ms) => format!("pause of {ms} ms"),
        StepKind::Ask(question) => asked(&question.text),
        StepKind::Sql(query) => query.sql.to_string().chars().take(120).collect(),
        StepKind::Goal { .. } | StepKind::Reveal(_) => String::new(),
    }
}
