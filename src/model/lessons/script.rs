//! A lesson as it plays: its steps, the present one, and the results. Only `update` moves it on, after each message.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::commands::{Command, CompareCommand, Fate};
use crate::model::lessons::condition::{Condition, Figure};
use crate::model::nodes::topology::Topology;
use crate::model::work::comparison::Subject;
use crate::model::{OpId, Stamp};

mod evidence;
mod highlight;
mod pace;
mod query;
mod question;
mod statements;
mod task;

pub use highlight::{PARTS, Part, Spot};
pub use pace::SPEEDS;
pub use query::{Query, Wanted, in_a_line};
pub use question::{Hidden, without_outlook};
pub use statements::Statement;

/// What a step does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum StepKind {
    /// Narration (markdown).
    Say(String),
    /// What an act has done to the cluster (markdown). It stays until it was read.
    Look(String),
    /// Commands, one after another.
    Do(Vec<Command>),
    /// Commands, all at once; the step is over when the last of them is done.
    Together(Vec<Command>),
    /// Goes on when the condition holds; fails when the time is up.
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
    Sql(Query),
    /// A question about what will happen, put before the fault.
    Ask(Question),
    /// The answer to the question of that step, after everybody has seen what happened.
    Reveal(usize),
    /// What the learner is to reach (markdown). The steps of the lab's own solution follow, then the goal.
    Task(String),
    /// The goal of the task before it: all conditions must hold at once. A learner has unlimited time.
    Goal {
        /// What must hold.
        conditions: Vec<Condition>,
        /// If nobody reads: how long it may take until they hold.
        within_ms: u64,
        /// How long they must then hold.
        during_ms: u64,
    },
}

/// A question to the learner.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// The question (markdown).
    pub text: String,
    /// The possible answers.
    pub choices: Vec<String>,
    /// The index of the right one.
    pub answer: usize,
    /// The reason (markdown), shown with the answer.
    pub why: String,
}

/// One step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Step {
    /// Its name in reports: given, or made from what it does.
    pub name: String,
    /// What it does.
    pub kind: StepKind,
    /// For a `do` that must fail or be refused: a part of the expected message.
    pub refused: Option<String>,
    /// For a `do`: whether the lesson goes on if a command fails or is refused.
    #[serde(default)]
    pub may_fail: bool,
    /// For a `do`: the time limit of each command, if the file sets one.
    #[serde(default)]
    pub within_ms: Option<u64>,
    /// For a `do` with one command: whether the learner gives it, if one reads along.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub you: bool,
    /// For a text: the label of the key that it introduces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool: Option<String>,
    /// The name of the chapter that begins here.
    #[serde(default)]
    pub chapter: Option<String>,
    /// Hints for the learner, the mildest first.
    #[serde(default)]
    pub hints: Vec<String>,
    /// A note that only the presenter sees.
    #[serde(default)]
    pub note: Option<String>,
    /// For a text: what to look at.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub at: Vec<Spot>,
    /// For a text: the figures that it mentions.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub show: Vec<Figure>,
    /// Whether it belongs to the lab's own solution of a task.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub solves: bool,
    /// For a task: whether earlier journal entries stay hidden until its goal is reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hides_journal: bool,
    /// For a text: what must hold while it is read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds: Option<Condition>,
}

impl Step {
    /// A step with nothing but a name and a kind.
    pub fn new(name: impl Into<String>, kind: StepKind) -> Self {
        let name = name.into();
        Self {
            name,
            kind,
            refused: None,
            may_fail: false,
            within_ms: None,
            you: false,
            tool: None,
            chapter: None,
            hints: Vec::new(),
            note: None,
            at: Vec::new(),
            show: Vec::new(),
            solves: false,
            hides_journal: false,
            holds: None,
        }
    }

    /// Its field in the file, such as "say" or "do"; "reveal" for what follows from an `ask`.
    pub fn word(&self) -> &'static str {
        match self.kind {
            StepKind::Say(_) => "say",
            StepKind::Look(_) => "look",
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
    pub fn checks(&self) -> bool {
        match &self.kind {
            _ if self.solves => false,
            _ if self.holds.is_some() => true,
            StepKind::Expect { .. } | StepKind::Goal { .. } => true,
            StepKind::Sql(query) => query.wanted.is_something(),
            StepKind::Say(_)
            | StepKind::Look(_)
            | StepKind::Do(_)
            | StepKind::Together(_)
            | StepKind::Wait { .. }
            | StepKind::Pause(_)
            | StepKind::Ask(_)
            | StepKind::Reveal(_)
            | StepKind::Task(_) => false,
        }
    }

    /// The conditions that it waits for or checks.
    pub fn conditions(&self) -> &[Condition] {
        match &self.kind {
            StepKind::Wait { condition, .. } | StepKind::Expect { condition, .. } => std::slice::from_ref(condition),
            StepKind::Goal { conditions, .. } => conditions,
            StepKind::Say(_)
            | StepKind::Look(_)
            | StepKind::Do(_)
            | StepKind::Together(_)
            | StepKind::Pause(_)
            | StepKind::Sql(_)
            | StepKind::Ask(_)
            | StepKind::Reveal(_)
            | StepKind::Task(_) => &[],
        }
    }

    /// The commands that it runs.
    pub fn commands(&self) -> &[Command] {
        if let StepKind::Do(commands) | StepKind::Together(commands) = &self.kind { commands } else { &[] }
    }

    /// The first line of its text without markdown; its name if it has no text.
    pub fn headline(&self) -> String {
        let text = match &self.kind {
            StepKind::Say(text) | StepKind::Look(text) | StepKind::Task(text) => text,
            StepKind::Ask(question) => &question.text,
            StepKind::Do(_)
            | StepKind::Together(_)
            | StepKind::Wait { .. }
            | StepKind::Expect { .. }
            | StepKind::Pause(_)
            | StepKind::Sql(_)
            | StepKind::Goal { .. }
            | StepKind::Reveal(_) => &self.name,
        };
        let line =
            text.lines().map(|line| line.trim().trim_start_matches(['#', '>', '-', ' '])).find(|l| !l.is_empty());
        let bare: String = line.unwrap_or_default().chars().filter(|c| !"*`".contains(*c)).collect();
        bare.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Whether it is there to be read.
    pub fn is_text(&self) -> bool {
        use StepKind::{Ask, Look, Reveal, Say, Task};
        matches!(self.kind, Say(_) | Look(_) | Ask(_) | Reveal(_) | Task(_))
    }
}

/// The result of a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepResult {
    /// Whether it went as the lesson expects.
    pub ok: bool,
    /// How long it took.
    pub ms: u64,
    /// The value seen, or why it failed.
    pub detail: String,
    /// `detail` in words for a person; empty if there are none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub told: String,
    /// How many journal entries there were when it ended: its place among them.
    pub after: usize,
}

/// The state of the present step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Progress {
    /// Not begun.
    #[default]
    Fresh,
    /// Its text has been on the screen since then.
    Reading(Stamp),
    /// Its question has waited for an answer since then.
    Asking(Stamp),
    /// Its command has been the learner's to give since then.
    Yours(Stamp),
    /// Commands, or attempts of SQL, are under way.
    Doing {
        /// The index of the present command or attempt.
        index: usize,
        /// Its operations; None before it was asked for.
        ops: Option<Vec<OpId>>,
        /// When the step began.
        since: Stamp,
    },
    /// It waits for a condition.
    Watching {
        /// When the step began.
        since: Stamp,
        /// Since when the condition has held without a break.
        held: Option<Stamp>,
    },
}

impl Progress {
    /// The index of the present command or attempt, and its operations.
    pub fn under_way(self) -> (usize, Option<Vec<OpId>>) {
        if let Self::Doing { index, ops, .. } = self { (index, ops) } else { (0, None) }
    }
}

/// The lesson is taken to another step: the cluster is reset, and all steps up to there run again without reading.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jump {
    /// The step to stop at.
    pub to: usize,
    /// The reset's operations; None before it was asked for.
    pub reset: Option<Vec<OpId>>,
}

/// A lesson and how far it is.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Script {
    /// The name of a shipped lesson, or the path of a file.
    pub name: String,
    /// Its title.
    pub title: String,
    /// What one will see, in one line.
    pub summary: String,
    /// The steps.
    pub steps: Vec<Step>,
    /// Whether texts wait for the person.
    pub by_hand: bool,
    /// The index of the present step; `steps.len()` when the lesson is over.
    pub at: usize,
    /// The state of the present step.
    pub progress: Progress,
    /// The results so far, one for each step.
    pub results: Vec<StepResult>,
    /// The SQL that the steps have run, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub statements: Vec<Statement>,
    /// The answers given: step and choice.
    #[serde(default)]
    pub answers: BTreeMap<usize, usize>,
    /// How many hints of the present step are shown.
    #[serde(default)]
    pub hints: usize,
    /// How many hints were taken in all.
    #[serde(default)]
    pub hints_taken: usize,
    /// The earlier text that the person went back to.
    #[serde(default)]
    pub reread: Option<usize>,
    /// The jump under way.
    #[serde(default)]
    pub jump: Option<Jump>,
    /// What was wrong with the last result of repeated SQL.
    #[serde(default)]
    pub amiss: Option<String>,
    /// The furthest step that was reached.
    #[serde(default)]
    pub furthest: usize,
    /// Which conditions of the present goal hold now.
    #[serde(default)]
    pub met: Vec<bool>,
    /// Whether the lab shows its own solution for the present goal.
    #[serde(default)]
    pub shows_way: bool,
    /// Whether a jump has passed over steps since the beginning.
    #[serde(default)]
    pub skipped: bool,
    /// When the last act of the lesson began: `log` conditions see only later lines.
    #[serde(default)]
    pub acted: Stamp,
    /// The last command since then that was not the lesson's own, given while the condition of the text still held.
    #[serde(default)]
    pub meddled: Option<String>,
    /// The last such command since the cluster was last made anew: why a later check may fail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub strayed: Option<String>,
    /// Since when the condition of the present text or check no longer holds.
    #[serde(default)]
    pub gone: Option<Stamp>,
    /// Since when auto-play goes on after a reading time; None if each text waits for the person.
    #[serde(default)]
    pub auto: Option<Stamp>,
    /// Steps faster (or slower, below 0) than the usual pace: see [`Script::pace`].
    #[serde(default)]
    pub speed: i8,
    /// When its first step began.
    #[serde(default)]
    pub began: Option<Stamp>,
    /// The chapters in the order they were reached: the first step of each, and when it began.
    #[serde(default)]
    pub chapters_begun: Vec<(usize, Stamp)>,
    /// The cluster when each of them began, in one line.
    #[serde(default)]
    pub scenes: Vec<String>,
}

impl Script {
    /// A lesson that has not begun.
    pub fn new(name: &str, title: &str, summary: &str, steps: Vec<Step>) -> Self {
        let [name, title, summary] = [name, title, summary].map(str::to_owned);
        Self { name, title, summary, steps, ..Self::default() }
    }

    /// Its name without folder and ending, as other people may see it.
    pub fn stem(&self) -> &str {
        self.name.rsplit('/').next().unwrap_or_default().trim_end_matches(".toml")
    }

    /// Whether links between nodes need relays: the lesson adds faults to them, places are apart, or groups subscribe to each other.
    pub fn faults_links(&self, topology: &Topology) -> bool {
        let nodes = || topology.nodes.iter().map(|plan| &plan.name);
        let between = |command: &Command| {
            command.facts().severs || command.harm().is_some_and(|(_, which)| which.is_between_nodes(nodes()))
        };
        topology.needs_relays() || self.counted_on().any(between)
    }

    /// Whether it freezes nodes.
    pub fn freezes(&self) -> bool {
        self.counted_on().any(|command| command.facts().fate.is_some_and(|(fate, _)| fate == Fate::Freezes))
    }

    /// Whether each server gets its share of the processors, as `compare reads` needs it.
    pub fn shares_processors(&self) -> bool {
        self.counted_on().any(|command| *command.aim().1 == CompareCommand(Subject::Reads).into())
    }

    /// The commands that must succeed for the lesson to work.
    fn counted_on(&self) -> impl Iterator<Item = &Command> {
        let acts = self.steps.iter().filter(|step| step.refused.is_none() && !step.may_fail);
        acts.flat_map(Step::commands)
    }

    /// Whether all steps are over, or one failed and the lesson ended there.
    pub fn over(&self) -> bool {
        self.at >= self.steps.len()
    }

    /// The failed step that ended the lesson early.
    pub fn stopped_at(&self) -> Option<usize> {
        (self.over() && self.results.len() < self.steps.len()).then(|| self.results.len().saturating_sub(1))
    }

    /// Whether a step after the present one asks for what the last SQL gave, before other SQL runs.
    pub fn asks_for_sql_result(&self) -> bool {
        const RESULT: [&str; 3] = ["sqlstate", "sql_value", "sql_rows"];
        let runs_sql = |step: &&Step| {
            matches!(step.kind, StepKind::Sql(_)) || step.commands().iter().any(|command| command.sql().is_some())
        };
        let asks = |step: &Step| {
            let figures = step.conditions().iter().chain(&step.holds).map(Condition::figure).chain(&step.show);
            figures.into_iter().any(|figure| RESULT.contains(&figure.quantity()))
        };
        self.steps.iter().skip(self.at + 1).take_while(|step| !runs_sql(step)).any(asks)
    }

    /// The present step; the failed one if the lesson ended early.
    pub fn stands_at(&self) -> usize {
        self.stopped_at().unwrap_or(self.at)
    }

    /// The present step.
    pub fn step(&self) -> Option<&Step> {
        self.steps.get(self.at)
    }

    /// Whether nobody reads now: the lesson is on the way to another step.
    pub fn skims(&self) -> bool {
        self.jump.as_ref().is_some_and(|jump| self.at < jump.to)
    }

    /// The step whose text is on the screen: the present one, the last one before it, or the one read again.
    pub fn text_at(&self) -> Option<usize> {
        self.reread.or_else(|| self.present_text())
    }

    /// The present step if it is a text, else the last text before it.
    pub fn present_text(&self) -> Option<usize> {
        let last = self.stands_at().min(self.steps.len().saturating_sub(1));
        (0..=last).rev().find(|at| self.steps.get(*at).is_some_and(Step::is_text))
    }

    /// Checks that held, and those that failed. Any other step that failed counts as a failed check.
    pub fn tally(&self) -> (usize, usize) {
        let done = self.steps.iter().zip(&self.results);
        let checks: Vec<bool> = done.filter(|(s, r)| s.checks() || !r.ok).map(|(_, r)| r.ok).collect();
        let good = checks.iter().filter(|ok| **ok).count();
        (good, checks.len() - good)
    }

    /// The chapters: the first step of each, and its name.
    pub fn chapters(&self) -> impl Iterator<Item = (usize, &str)> {
        self.steps.iter().enumerate().filter_map(|(at, step)| Some((at, step.chapter.as_deref()?)))
    }

    /// Notes the time if the present step begins a chapter.
    pub fn enter(&mut self, now: Stamp) {
        let begins = self.step().is_some_and(|step| step.chapter.is_some());
        if begins && !self.skims() && self.chapters_begun.last().is_none_or(|(at, _)| *at != self.at) {
            self.chapters_begun.push((self.at, now));
        }
    }

    /// The chapter that a step belongs to: its number from 1, and its name.
    pub fn chapter_of(&self, step: usize) -> Option<(usize, &str)> {
        self.chapters().enumerate().take_while(|(_, (at, _))| *at <= step).last().map(|(n, (_, name))| (n + 1, name))
    }

    /// The step that `[` and `]` start from: the present one, the target of a jump, or the one where the lesson ended early.
    pub fn here(&self) -> usize {
        self.jump.as_ref().map_or(self.stands_at().min(self.results.len()), |jump| jump.to)
    }

    /// Where `[` goes: to the beginning of this chapter; from there, to the chapter before. 0 is the lesson's beginning.
    pub fn chapter_back(&self) -> usize {
        let here = self.here().min(self.steps.len());
        let begins =
            |at: usize| self.chapters().map(|(step, _)| step).take_while(|step| *step < at).last().unwrap_or(0);
        let this = begins((here + 1).min(self.steps.len()));
        let read = self.steps[this..here.max(this)].iter().any(Step::is_text);
        if read { this } else { begins(this) }
    }

    /// Where `]` goes: to the next chapter.
    pub fn chapter_on(&self) -> Option<usize> {
        self.chapters().map(|(step, _)| step).find(|step| *step > self.here())
    }

    /// The question of a step.
    pub fn question(&self, step: usize) -> Option<&Question> {
        if let StepKind::Ask(question) = &self.steps.get(step)?.kind { Some(question) } else { None }
    }

    /// Right answers and all answers, to the questions whose answer was shown.
    pub fn score(&self) -> (usize, usize) {
        let revealed = |s: &Step| if let StepKind::Reveal(question) = s.kind { Some(question) } else { None };
        let told = self.steps.iter().take(self.at).filter_map(revealed);
        let answered: Vec<bool> =
            told.filter_map(|q| Some(*self.answers.get(&q)? == self.question(q)?.answer)).collect();
        (answered.iter().filter(|right| **right).count(), answered.len())
    }
}
