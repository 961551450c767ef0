//! The steps of a lesson, and their results.

use replab_cluster::command::Command;
use replab_data::experiment::Experiment;
use replab_data::goal_query::GoalQuery;
use serde::{Deserialize, Serialize};

use crate::condition::{Condition, Metric};
use crate::script::{ExpectedResult, FaultTest, Feedback, HighlightTarget, LessonQuery, QuizQuestion, ShortestRepair};

/// The heading and the name of the texts that say how to do it without replab.
pub const RECIPE_HEADING: &str = "On your own server";
/// The result of a solution's step that didn't run.
pub const LEFT_TO_LEARNER: &str = "left to the learner";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StepKind {
    /// Narration (markdown).
    Say(String),
    /// What an action has done to the cluster (markdown). It stays until it was read.
    Observe(String),
    /// Commands, one after another.
    Do(Vec<Command>),
    /// Commands, all at once; the step is over when the last of them is done.
    Together(Vec<Command>),
    /// Continues when the condition holds; fails when the time is up.
    Wait {
        /// What must come to hold.
        condition: Condition,
        /// The time limit, from the step's start.
        within_ms: u64,
    },
    /// The condition must hold: now (both times 0), within a time, or for a time.
    Expect {
        /// What must hold.
        condition: Condition,
        /// How long it may take until it holds.
        within_ms: u64,
        /// How long it must then hold.
        during_ms: u64,
    },
    /// Waits for so many milliseconds.
    Pause(u64),
    /// SQL on a node, and the expected result.
    Sql(LessonQuery),
    /// A question about what will happen, put before the fault.
    Ask(QuizQuestion),
    /// The answer to the question of that step, after the learner has seen what happened.
    Reveal(usize),
    /// What the learner is to reach (markdown). The steps of the lab's own solution follow, then the goal.
    Task(String),
    /// The goal of the task before it: all conditions must hold at once. A learner has unlimited time.
    Goal {
        /// What must hold.
        conditions: Vec<Condition>,
        /// In a headless run: how long it may take until they hold.
        within_ms: u64,
        /// How long they must then hold.
        during_ms: u64,
    },
}

/// A step that does nothing.
impl Default for StepKind {
    fn default() -> Self {
        Self::Pause(0)
    }
}

/// One step of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// Its name in reports: given, or made from what it does.
    pub name: String,
    pub kind: StepKind,
    /// For a `do` that must fail or be refused: a part of the expected message.
    pub refused: Option<String>,
    /// For a `do` or `sql`: whether the lesson continues if a command fails or is refused.
    #[serde(default)]
    pub may_fail: bool,
    /// For a `do`: the time limit of each command, if the file sets one.
    pub within_ms: Option<u64>,
    /// For a `do`: whether the learner runs it in an interactive lesson.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_learner: bool,
    /// For a text: the label of the key that it introduces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tool: Option<String>,
    /// The name of the chapter that begins here.
    pub chapter: Option<String>,
    /// Hints for the learner, the mildest first.
    #[serde(default)]
    pub hints: Vec<String>,
    /// A note that only the presenter sees.
    pub note: Option<String>,
    /// For a text: what to highlight.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub highlights: Vec<HighlightTarget>,
    /// For a text: the metrics that it mentions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub show: Vec<Metric>,
    /// Whether it belongs to the lab's own solution of a task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_solution: bool,
    /// For a task: whether earlier journal entries stay hidden until its goal is reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_journal: bool,
    /// For a task: whether the screen has only the lesson and the shells for as long as the journal is hidden.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_panels: bool,
    /// For a task: whether the journal reports causes while it is open, and `why` is no hint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reveals_causes: bool,
    /// For a text: what must hold while it is read.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub holds: Vec<Condition>,
    /// For a `do` that the learner runs: the conditions of its target state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub done: Vec<Condition>,
    /// For a goal or a target state: the queries that must give their values, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<GoalQuery>,
    /// For a goal: the task fails as soon as one of these holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forbidden: Vec<Condition>,
    /// For a goal: the experiments that must pass once it holds, in the order in which they run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub experiments: Vec<Experiment>,
    /// The definitions of the lesson's own experiments among them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault_tests: Vec<FaultTest>,
    /// For a drill's debrief: what the learner's repair is compared with.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shortest_repair: Option<ShortestRepair>,
    /// For a goal: whether the learner may change the cluster only in the shell and with SQL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shell_only: bool,
    /// For a question or a task: what it is worth, if the file says so.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub points: Option<u32>,
    /// For a goal or a turn of the learner: the state of their work in words.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub feedback: Vec<Feedback>,
    /// For a lesson's last text: the names of the shipped recipes that a key shows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub related_recipes: Vec<String>,
}

impl Step {
    /// A step with nothing but a name and a kind.
    pub fn new(name: impl Into<String>, kind: StepKind) -> Self {
        Self {
            name: name.into(),
            kind,
            ..Self::default()
        }
    }

    /// Its `kind` in reports and pages, such as "say" or "do". `observe` keeps its released name, and "reveal" follows
    /// an `ask`.
    pub fn kind_name(&self) -> &'static str {
        match self.kind {
            StepKind::Say(_) => "say",
            StepKind::Observe(_) => "look",
            StepKind::Do(_) | StepKind::Together(_) => "do",
            StepKind::Wait { .. } => "wait",
            StepKind::Expect { .. } => "expect",
            StepKind::Pause(_) => "pause",
            StepKind::Sql(_) => "sql",
            StepKind::Ask(_) => "ask",
            StepKind::Reveal(_) => "reveal",
            StepKind::Task(_) => "task",
            StepKind::Goal { .. } => "goal",
        }
    }

    /// Whether it checks something: an expectation, a goal, a certain result of SQL, or the condition of a text.
    pub fn has_check(&self) -> bool {
        let expects = matches!(self.kind, StepKind::Expect { .. } | StepKind::Goal { .. }) || !self.holds.is_empty();
        let expects_result = self
            .query()
            .is_some_and(|query| query.expected != ExpectedResult::default());
        !self.is_solution && (expects || expects_result)
    }

    /// The conditions that it waits for or checks.
    pub fn conditions(&self) -> &[Condition] {
        use StepKind::{Ask, Do, Expect, Goal, Observe, Pause, Reveal, Say, Sql, Task, Together, Wait};
        match &self.kind {
            Wait { condition, .. } | Expect { condition, .. } => std::slice::from_ref(condition),
            Goal { conditions, .. } => conditions,
            Do(_) | Together(_) => &self.done,
            Say(_) | Observe(_) | Pause(_) | Sql(_) | Ask(_) | Reveal(_) | Task(_) => &[],
        }
    }

    /// Its name in a sentence about its result.
    pub(crate) fn name_for_result(&self, ok: bool) -> &str {
        if !ok && matches!(self.kind, StepKind::Goal { .. }) {
            "the goal was not reached"
        } else {
            &self.name
        }
    }

    /// The commands that it runs.
    pub fn commands(&self) -> &[Command] {
        if let StepKind::Do(commands) | StepKind::Together(commands) = &self.kind {
            commands
        } else {
            &[]
        }
    }

    /// The SQL of an `sql` step.
    pub fn query(&self) -> Option<&LessonQuery> {
        if let StepKind::Sql(query) = &self.kind {
            Some(query)
        } else {
            None
        }
    }

    /// Whether it sends SQL of its own.
    pub fn has_own_sql(&self) -> bool {
        self.query().is_some()
            || self.polled_queries().next().is_some()
            || self.all_commands().any(Command::carries_sql)
    }

    /// Whether it runs a line of `sh`.
    pub fn runs_shell(&self) -> bool {
        let has_command = self.all_commands().any(|command| command.shell_script().is_some());
        has_command || self.polled_queries().any(|query| query.in_shell)
    }

    /// Its own commands, and those of its experiments.
    fn all_commands(&self) -> impl Iterator<Item = &Command> {
        self.commands()
            .iter()
            .chain(self.fault_tests.iter().flat_map(FaultTest::commands))
    }

    /// The queries of its goal, its experiments and its feedback.
    fn polled_queries(&self) -> impl Iterator<Item = &GoalQuery> {
        self.queries
            .iter()
            .chain(self.fault_tests.iter().flat_map(|test| &test.queries))
            .chain(self.feedback.iter().filter_map(Feedback::query))
    }

    /// The step of the question that it answers.
    pub fn revealed_question_index(&self) -> Option<usize> {
        if let StepKind::Reveal(question) = self.kind {
            Some(question)
        } else {
            None
        }
    }

    /// The first line of its text without markdown; its name if it has no text.
    pub fn headline(&self) -> String {
        use StepKind::{Ask, Do, Expect, Goal, Observe, Pause, Reveal, Say, Sql, Task, Together, Wait};
        let text = match &self.kind {
            Say(text) | Observe(text) | Task(text) | Ask(QuizQuestion { text, .. }) => text,
            Do(_) | Together(_) | Wait { .. } | Expect { .. } | Pause(_) | Sql(_) | Goal { .. } | Reveal(_) => {
                &self.name
            }
        };

        let line = text
            .lines()
            .map(|line| line.trim().trim_start_matches(['#', '>', '-', ' ']))
            .find(|l| !l.is_empty());
        let bare: String = line
            .unwrap_or_default()
            .chars()
            .filter(|c| !"*`".contains(*c))
            .collect();
        bare.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Whether it is one of the recipes that a lesson ends with.
    pub fn is_recipe(&self) -> bool {
        self.name.starts_with(RECIPE_HEADING)
    }

    /// Whether it is there to be read.
    pub fn is_text(&self) -> bool {
        use StepKind::{Ask, Observe, Reveal, Say, Task};
        matches!(self.kind, Say(_) | Observe(_) | Ask(_) | Reveal(_) | Task(_))
    }
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct StepResult {
    /// Whether it went as the lesson expects.
    pub ok: bool,
    /// How long it took.
    pub ms: u64,
    /// The value seen, or why it failed.
    pub detail: String,
    /// `detail` worded for the user; empty if there is no such wording.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub wording: String,
    /// The line of a server's log that it has found, if it looks for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_line: Option<String>,
    /// How many journal entries there were when it ended: its position among them.
    pub after: usize,
}

impl StepResult {
    /// The result of a check for the user, such as "acknowledged writes: 21, after 250 ms". If the check has a name of
    /// its own, that comes first.
    pub fn describe(&self, step: &Step) -> String {
        let condition = if let [condition] = step.conditions() {
            condition.text.as_str()
        } else {
            ""
        };

        let name = if step.name == condition {
            ""
        } else {
            step.name_for_result(self.ok)
        };

        let observed = if self.wording.is_empty() {
            self.detail.as_str()
        } else {
            self.wording.as_str()
        };
        let observed = observed
            .strip_prefix(name)
            .unwrap_or(observed)
            .trim_start_matches([':', ' ']);

        if name.is_empty() {
            observed.to_owned()
        } else if self.ok && !self.wording.is_empty() {
            // The wording ends with the time, such as "after 250 ms".
            let time = self.wording.rsplit(", ").next().unwrap_or_default();
            format!("{name}, {time}")
        } else if observed.is_empty() {
            name.to_owned()
        } else {
            format!("{name}: {observed}")
        }
    }
}
