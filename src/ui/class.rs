//! A class: its lessons in the teacher's order, each with a share of the time, and the audience's feedback.

use std::collections::BTreeMap;

use replab_data::escape_control_chars;
use replab_data::text::{count_with_noun, joined, singular_or_plural};
use replab_lesson::script::{QuizQuestion, Script, StepKind};
use replab_scenario::markdown::plain_text;
use serde::{Deserialize, Serialize};

pub mod agenda;
pub mod notes;
pub(crate) mod presenter;

/// Where a lesson stands in a class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The lesson's number in the class, from 1.
    pub lesson: usize,
    /// How many lessons the class has.
    pub lessons: usize,
    /// The next lesson, as `replab play` takes it; None for the last one.
    pub next: Option<String>,
    /// The minute of the class in which the lesson should begin.
    pub from_min: u64,
    /// The minute of the class in which it should end.
    pub to_min: u64,
    /// How long the class had been running when this lesson's lab started, in microseconds.
    pub before_us: u64,
}

impl Schedule {
    /// The schedules of all lessons of a class, given each lesson's name and minutes. If `class_minutes` is given, it
    /// is shared out in proportion.
    pub fn for_lessons(lesson_minutes: &[(String, u64)], class_minutes: Option<u64>) -> Vec<Self> {
        let sum = lesson_minutes.iter().map(|(_, minutes)| minutes).sum::<u64>().max(1);
        let length = class_minutes.unwrap_or(sum);

        let mut schedules = Vec::with_capacity(lesson_minutes.len());
        let mut minutes_before = 0;
        for (n, (_, minutes)) in lesson_minutes.iter().enumerate() {
            schedules.push(Self {
                lesson: n + 1,
                lessons: lesson_minutes.len(),
                next: lesson_minutes.get(n + 1).map(|(name, _)| name.clone()),
                from_min: minutes_before * length / sum,
                to_min: (minutes_before + minutes) * length / sum,
                before_us: 0,
            });
            minutes_before += minutes;
        }
        schedules
    }

    /// The clock of the class against its plan. `lab_age_us` is the age of this lesson's lab.
    pub fn describe_time_vs_plan(&self, lab_age_us: u64) -> String {
        let minute = (self.before_us + lab_age_us) / 60_000_000;
        let late = match minute.saturating_sub(self.to_min) {
            0 => String::new(),
            late => format!(" · {late} min late"),
        };
        let Self {
            lesson,
            lessons,
            from_min,
            to_min,
            ..
        } = self;
        format!("lesson {lesson} of {lessons} · minute {minute}, planned {from_min} to {to_min}{late}")
    }
}

/// What the presenter knows about the audience while the lab is shared.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassStatus {
    /// The address for browsers, with its access word.
    pub url: String,
    /// Whether the lab runs in a seat of a hosted class, which only other seats can reach.
    pub is_hosted: bool,
    /// How many browsers are connected.
    pub viewers: usize,
    /// For the step of each question: how many took each choice, which count from 0.
    pub votes: BTreeMap<usize, BTreeMap<usize, usize>>,
    /// For the number of a text: how many viewers are stuck there.
    pub stuck: BTreeMap<usize, usize>,
    /// The pairs, in the order in which they joined.
    pub pairs: Vec<PairProgress>,
}

/// How far a pair is with its exercise.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PairProgress {
    /// The login name of a seat. Other pairs are anonymous.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub login: Option<String>,
    /// A seat's first answers, each as a hash of the question and the choice.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub answers: Vec<u64>,
    /// The name of its lesson; empty before it has opened one.
    pub lesson: String,
    /// The number of the text that it reads, from 1.
    pub text: usize,
    /// How many goals it has reached.
    pub reached: usize,
    /// How many goals the lesson has.
    pub goals: usize,
    /// Its last commands while it had a task.
    pub commands: Vec<String>,
    /// Whether the lab showed its own solution.
    pub saw_solution: bool,
    /// Whether the learner reported being stuck.
    pub is_stuck: bool,
    /// Whether it has stopped reporting.
    pub is_away: bool,
    /// Its best result in each lesson in which it reached a goal. Only the teacher's side has them.
    #[serde(skip)]
    pub results: Vec<PairProgress>,
}

/// A question, and how the audience voted on it.
#[derive(Clone, Debug, PartialEq)]
pub struct Poll {
    pub question: QuizQuestion,
    /// How many took each choice, which count from 0.
    pub votes: BTreeMap<usize, usize>,
}

impl Poll {
    pub fn total(&self) -> usize {
        self.votes.values().sum()
    }

    /// Each choice's text in Markdown, its votes, and whether it is the right one.
    pub fn choices(&self) -> impl Iterator<Item = (&str, usize, bool)> {
        let choices = self.question.choices.iter().enumerate();
        choices.map(|(n, text)| {
            let votes = self.votes.get(&n).copied().unwrap_or(0);
            (text.as_str(), votes, n == self.question.answer)
        })
    }

    /// The question, and below it a line for each choice.
    pub fn summary_lines(&self) -> Vec<String> {
        let mut lines = vec![plain_text(&self.question.text)];
        for (text, votes, is_right) in self.choices() {
            let mark = if is_right { "✔" } else { " " };
            lines.push(format!("{votes:>5} {mark} {}", plain_text(text)));
        }
        lines
    }
}

impl ClassStatus {
    /// The status without the students' names, for the projector.
    #[must_use]
    pub fn anonymous(mut self) -> Self {
        for pair in &mut self.pairs {
            pair.login = None;
        }
        self
    }

    /// The votes on the question that is asked or answered now, and whether its answer is shown. None if nobody voted.
    pub fn current_poll(&self, script: &Script) -> Option<(Poll, bool)> {
        let at = script.displayed_text_index()?;
        let asked_at = match script.steps.get(at)?.kind {
            StepKind::Reveal(asked_at) => asked_at,
            _ => at,
        };

        let poll = Poll {
            question: script.question_at_step(asked_at)?.clone(),
            votes: self.votes.get(&asked_at)?.clone(),
        };
        let is_answer_shown = asked_at != at;
        Some((poll, is_answer_shown))
    }

    /// The votes of the current poll by the numbers of the choices, in a line for the presenter's notes.
    pub fn describe_votes(&self, script: &Script) -> Option<String> {
        let (poll, _) = self.current_poll(script)?;
        let choices = (1..).zip(poll.choices()).map(|(number, (_, votes, is_right))| {
            format!("{votes} for choice {number}{}", if is_right { " ✔" } else { "" })
        });
        let all = count_with_noun(poll.total() as u64, "vote");
        Some(format!("{all}: {}", joined(choices, ", ")))
    }

    /// How many follow, and how many are stuck.
    pub fn attendance_summary(&self) -> String {
        let viewers = count_with_noun(self.viewers as u64, "viewer");
        match self.stuck.values().sum::<usize>() + self.stuck_pairs().count() {
            0 => viewers,
            stuck => format!("{viewers}, {stuck} stuck"),
        }
    }

    /// Each with its number.
    fn stuck_pairs(&self) -> impl Iterator<Item = (usize, &PairProgress)> {
        (1..)
            .zip(&self.pairs)
            .filter(|(_, pair)| pair.is_stuck && !pair.is_away)
    }

    /// The teacher's list: how many viewers and which pairs are stuck, then each pair.
    pub fn teacher_overview_lines(&self) -> Vec<String> {
        let stuck = |count: usize, who: &str, text: usize| {
            let position = if text == 0 {
                String::new()
            } else {
                format!(" at text {text}")
            };
            format!(
                "{} {} stuck{position}",
                count_with_noun(count as u64, who),
                singular_or_plural(count as u64, "is", "are")
            )
        };

        let mut positions: BTreeMap<(&str, usize), Vec<String>> = BTreeMap::new();
        for (number, pair) in self.stuck_pairs() {
            positions
                .entry((&pair.lesson, pair.text))
                .or_default()
                .push(pair.label(number));
        }

        let viewers = self.stuck.iter().map(|(text, count)| stuck(*count, "viewer", *text));
        let pairs = positions.iter().map(|((lesson, text), names)| {
            format!(
                "{} of {lesson}: {}",
                stuck(names.len(), "pair", *text),
                names.join(", ")
            )
        });
        viewers
            .chain(pairs)
            .chain(self.pair_lines())
            .map(|line| escape_control_chars(&line))
            .collect()
    }

    /// For each pair: its results in earlier lessons, and where it is now.
    pub fn pair_lines(&self) -> impl Iterator<Item = String> {
        (1_usize..).zip(&self.pairs).flat_map(|(number, pair)| {
            let earlier = pair
                .results
                .iter()
                .filter(move |kept| kept.lesson != pair.lesson || kept.is_better_than(pair));
            earlier
                .chain([pair])
                .map(move |result| format!("{}  {}", pair.label(number), result.describe()))
        })
    }
}

impl PairProgress {
    /// Whether it has more goals, or as many without the lab's solution.
    pub fn is_better_than(&self, other: &Self) -> bool {
        (self.reached, !self.saw_solution) > (other.reached, !other.saw_solution)
    }

    fn label(&self, number: usize) -> String {
        match &self.login {
            Some(login) => format!("{login:.64}"),
            None => format!("pair {number}"),
        }
    }

    fn describe(&self) -> String {
        let Self {
            lesson,
            text,
            reached,
            goals,
            ..
        } = self;

        let solution = if self.saw_solution {
            "the lab's solution".to_owned()
        } else if self.commands.is_empty() {
            "no lab commands (shells aren't recorded)".to_owned()
        } else {
            self.commands.join("; ")
        };
        let away = if self.is_away { " (away)" } else { "" };

        match reached {
            _ if lesson.is_empty() => format!("has no lesson open{away}"),
            0 => format!("{lesson}  at text {text}{away}"),
            _ if reached == goals => format!("{lesson}  ✔ goal reached by: {solution}"),
            _ => format!("{lesson}  {reached} of {goals} goals{away}: {solution}"),
        }
    }
}
