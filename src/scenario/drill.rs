//! Drills: lessons with `[[variant]]` tables. Each variant gives the lesson's one task another cause, and a play draws
//! one of them by its seed.

use replab_lesson::script::{HighlightTarget, QuizQuestion, ScreenPart, ShortestRepair, Step, StepKind};

use crate::markdown::{self, remove_common_indentation};
use crate::steps::default_step_name;
use crate::student_copy;
use crate::table::TomlTable;
use crate::tree::FileReader;

/// The causes are the choices of a question, and each choice needs a digit.
const VARIANTS_MAX: usize = 9;

/// A `[[variant]]`.
pub(super) struct Variant<'t> {
    pub name: String,
    cause: String,
    table: TomlTable<'t>,
}

/// What a variant adds to its lesson's task.
#[derive(Clone)]
pub(super) struct TaskAdditions {
    /// They follow the task's own hints.
    pub hints: Vec<String>,
    /// The question about the cause, which follows the goal.
    pub question: Step,
    /// The text that follows the question's answer.
    pub evidence: Step,
    /// The comparison with the shortest safe repair, if the variant describes that.
    pub debrief: Option<Step>,
}

/// Reads the variants of a lesson with these steps; none if it is no drill.
pub(super) fn read_variants<'t>(
    reader: &mut FileReader<'_>,
    file: &TomlTable<'t>,
    steps: &[TomlTable<'_>],
) -> Vec<Variant<'t>> {
    if let Some(span) = file.key_span(student_copy::variants::FIELD) {
        reader.error(span, "the variants can't be decoded: ask for the file again");
    }
    let Some(span) = file.key_span("variant") else {
        return Vec::new();
    };

    let tables = file.tables("variant");
    if !(2..=VARIANTS_MAX).contains(&tables.len()) {
        reader.error(span, format!("a drill must have 2 to {VARIANTS_MAX} variants"));
        return Vec::new();
    }
    if steps.iter().filter(|step| step.has("task")).count() != 1 {
        reader.error(span, "a lesson with variants needs exactly one task");
        return Vec::new();
    }

    let mut variants: Vec<Variant> = Vec::new();
    for table in tables {
        // A missing field was already reported by `check_shape`.
        let (Some(name), Some(cause)) = (table.text("name"), table.text("cause")) else {
            continue;
        };
        if variants.iter().any(|earlier| earlier.name == name.text) {
            reader.error(name.span, "an earlier variant has the same name");
        }
        if variants.iter().any(|earlier| earlier.cause == cause.text) {
            reader.error(cause.span, "an earlier variant has the same cause");
        }

        let own_steps = table.tables("step");
        markdown::check_steps(reader, &own_steps);
        for step in &own_steps {
            if let Some(text) = ["say", "observe", "ask", "task"]
                .iter()
                .find_map(|field| step.key_span(field))
            {
                reader.error(
                    text,
                    "a variant's steps can only break the cluster or solve the task: they can't show text",
                );
            }
        }
        if own_steps.iter().all(|step| step.has("solution")) {
            reader.error(
                table.heading.clone(),
                "this variant breaks nothing: add a [[variant.step]] without `solution`",
            );
        }

        variants.push(Variant {
            name: name.text,
            cause: cause.text,
            table,
        });
    }
    variants
}

impl<'t> Variant<'t> {
    /// The lesson's steps with this variant's. Those that break the cluster come right before the task, and its
    /// solution right after it.
    pub(crate) fn merge_steps(&self, lesson_steps: &[TomlTable<'t>]) -> Vec<TomlTable<'t>> {
        let own_steps = self.table.tables("step").into_iter();
        let (solution, fault): (Vec<_>, Vec<_>) = own_steps.partition(|step| step.has("solution"));

        let mut steps = Vec::new();
        for step in lesson_steps {
            if step.has("task") {
                steps.extend_from_slice(&fault);
                steps.push(step.clone());
                steps.extend_from_slice(&solution);
            } else {
                steps.push(step.clone());
            }
        }
        steps
    }

    /// `all` are the lesson's variants, including this one.
    pub(crate) fn task_additions(&self, all: &[Self]) -> TaskAdditions {
        let question = StepKind::Ask(QuizQuestion {
            text: "It works again. **What was the cause?**".to_owned(),
            choices: all.iter().map(|variant| variant.cause.clone()).collect(),
            answer: all.iter().position(|variant| variant.name == self.name).unwrap_or(0),
            why: self.markdown_of("explanation"),
        });
        let evidence = StepKind::Say(format!(
            // Hand-ins contain this heading, so rewording it would flag them as changed.
            "# The shortest way to the evidence\n\n{}",
            self.markdown_of("evidence")
        ));

        let hints = self.table.texts("hint").into_iter();
        TaskAdditions {
            hints: hints.map(|hint| remove_common_indentation(&hint.text)).collect(),
            question: Step::new(default_step_name(&question), question),
            debrief: self.table.has("repair").then(|| self.debrief()),
            evidence: Step {
                highlights: vec![HighlightTarget::Part(ScreenPart::Timeline)],
                ..Step::new(default_step_name(&evidence), evidence)
            },
        }
    }

    fn debrief(&self) -> Step {
        let text = StepKind::Say(format!("# The shortest safe repair\n\n{}", self.markdown_of("repair")));
        Step {
            shortest_repair: Some(ShortestRepair {
                restarts: self.table.number("restarts").unwrap_or(0),
                rebuilds: self.table.number("rebuilds").unwrap_or(0),
            }),
            ..Step::new(default_step_name(&text), text)
        }
    }

    fn markdown_of(&self, field: &str) -> String {
        match self.table.text(field) {
            Some(value) => remove_common_indentation(&value.text).trim().to_owned(),
            None => String::new(),
        }
    }
}
