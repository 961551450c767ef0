//! Finds the questions and goals of the teacher's lesson ("ours") in the lesson that a student played ("theirs"). They
//! are found even if the teacher has corrected the wording since.

use std::collections::{BTreeMap, BTreeSet};

use replab_cluster::decisions::step_record::StepRecord;
use replab_lesson::script::{ScriptFile, Step, StepKind};
use serde::{Deserialize, Serialize};

use crate::steps::shared_steps;
use crate::work::{Work, goal_digests};

/// A question or task that has kept less than this percentage of its words has been replaced, and not corrected.
const SAME_STEP_PERCENT: usize = 50;

/// What a lesson asks of a student. It has no answers, so a bookmark can store it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Outline {
    questions: Vec<Question>,
    goals: Vec<Goal>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Question {
    step: usize,
    text: String,
    choices: Vec<String>,
    /// How many steps with commands or SQL come before it.
    actions_before: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Goal {
    step: usize,
    /// A hash of the goal and of all that is done to the cluster before it, without the wording.
    digest: String,
    /// The text of its task. It isn't stored, so it is None until the goal has been found in a known lesson.
    #[serde(skip)]
    task: Option<String>,
}

/// A question or a goal that both lessons have, by the indexes of its steps.
pub(super) struct Pair {
    pub ours: usize,
    pub theirs: usize,
    /// Our choice for each of theirs; empty for a goal.
    choices: Vec<Option<usize>>,
    /// Whether the two have little more in common than their position.
    pub is_doubtful: bool,
    /// Whether several choices were reworded, and could only be paired by their order.
    pub has_guessed_choices: bool,
}

impl Pair {
    /// Whether both the question's text and its answer differ, so that it probably asks something else. Another
    /// article doesn't make another text.
    pub(crate) fn asks_something_else(&self, ours: &ScriptFile, theirs: &ScriptFile) -> bool {
        let questions = ours
            .question_at_step(self.ours)
            .zip(theirs.question_at_step(self.theirs));
        questions.is_some_and(|(ours, theirs)| {
            let has_same_text = without_articles(&ours.text) == without_articles(&theirs.text);
            let has_same_answer = self.choices.get(theirs.answer) == Some(&Some(ours.answer));
            !has_same_text && !has_same_answer
        })
    }

    /// Our number for their choice.
    pub(crate) fn our_choice(&self, theirs: usize) -> Option<usize> {
        *self.choices.get(theirs)?
    }

    /// Their result, with our number for the choice.
    pub(crate) fn translate(&self, record: StepRecord) -> StepRecord {
        StepRecord {
            first_answer: record.first_answer.and_then(|choice| self.our_choice(choice)),
            ..record
        }
    }
}

/// The percentage of two texts' different words that both of them have.
pub(super) fn shared_words_percent(one: &str, other: &str) -> usize {
    let words = |text: &str| -> BTreeSet<String> {
        let all = text.split(|c: char| !c.is_alphanumeric());
        all.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
    };
    let one = words(one);
    let other = words(other);
    100 * one.intersection(&other).count() / one.union(&other).count().max(1)
}

/// The index of the task that has its goal at this step.
pub(super) fn task_of_goal(script: &ScriptFile, goal: usize) -> usize {
    let is_task = |step: &Step| matches!(step.kind, StepKind::Task(_));
    script.steps[..goal].iter().rposition(is_task).unwrap_or(goal)
}

impl Outline {
    pub(crate) fn of(script: &ScriptFile) -> Self {
        let mut outline = Self::default();
        let mut actions_before = 0;
        for (at, step) in shared_steps(script) {
            actions_before += usize::from(!step.commands().is_empty() || step.query().is_some());
            if let StepKind::Ask(question) = &step.kind {
                outline.questions.push(Question {
                    step: at,
                    text: question.text.clone(),
                    choices: question.choices.clone(),
                    actions_before,
                });
            }
        }

        for (step, digest) in goal_digests(script, Work::of) {
            let task = match &script.steps[task_of_goal(script, step)].kind {
                StepKind::Task(text) => Some(text.clone()),
                _ => None,
            };
            outline.goals.push(Goal { step, digest, task });
        }
        outline
    }

    /// The outline as a progress file has it, with all its goals unidentified.
    pub(crate) fn for_storage(script: &ScriptFile) -> Self {
        let mut outline = Self::of(script);
        for goal in &mut outline.goals {
            goal.task = None;
        }
        outline
    }

    /// Completes those goals of a stored outline that this lesson has too, and normalises their digests.
    pub(crate) fn identify_goals(&mut self, script: &ScriptFile) {
        let known = Self::of(script)
            .goals
            .into_iter()
            .zip(goal_digests(script, Work::as_written));
        for (stored, (goal, (_, digest_as_written))) in self.goals.iter_mut().zip(known) {
            if stored.digest == goal.digest || stored.digest == digest_as_written {
                stored.digest = goal.digest;
                stored.task = goal.task;
            }
        }
    }

    pub(crate) fn has_unidentified_goal(&self) -> bool {
        self.goals.iter().any(|goal| goal.task.is_none())
    }

    /// The indexes of the questions and goals.
    pub(crate) fn steps(&self) -> impl Iterator<Item = usize> {
        let questions = self.questions.iter().map(|question| question.step);
        questions.chain(self.goals.iter().map(|goal| goal.step))
    }

    /// Whether these pairs leave no doubt that both lessons ask for the same work. An extra question, or one that comes
    /// after its demonstration, could give an answer away.
    pub(crate) fn is_same_work(&self, theirs: &Self, pairs: &[Pair]) -> bool {
        let certain = pairs.iter().filter(|pair| !pair.is_doubtful).count();
        let mut questions = self.questions.iter().zip(&theirs.questions);
        let is_any_later = questions.any(|(ours, theirs)| theirs.actions_before > ours.actions_before);
        certain == self.steps().count() && self.questions.len() == theirs.questions.len() && !is_any_later
    }

    /// Pairs each question with the one that has the same text, or else with the one at the same position. Paired
    /// questions have as many choices.
    pub(crate) fn pair_questions(&self, theirs: &Self) -> Vec<Pair> {
        let rules: [Rule<Question>; 3] = [
            |ours, theirs, _| ours.text == theirs.text && ours.choices == theirs.choices,
            |ours, theirs, _| ours.text == theirs.text && ours.choices.len() == theirs.choices.len(),
            |ours, theirs, is_same_position| is_same_position && ours.choices.len() == theirs.choices.len(),
        ];
        let pairs = pair_by_rules(&self.questions, &theirs.questions, &rules);
        pairs.map(|(ours, theirs)| ours.pair_with(theirs)).collect()
    }

    /// Pairs the goals for as long as they, and all that was done to the cluster before them, are the same.
    pub(crate) fn pair_goals(&self, theirs: &Self) -> Vec<Pair> {
        let both = self.goals.iter().zip(&theirs.goals);
        both.filter(|(ours, theirs)| ours.digest == theirs.digest)
            .map(|(ours, theirs)| ours.pair_with(theirs))
            .collect()
    }

    /// Also pairs the goals that have changed, unless theirs is unidentified. Such a goal may be easier than ours.
    pub(crate) fn pair_goals_across_editions(&self, theirs: &Self) -> Vec<Pair> {
        let rules: [Rule<Goal>; 5] = [
            |ours, theirs, _| ours.digest == theirs.digest,
            |ours, theirs, _| ours.task == theirs.task,
            |ours, theirs, is_same_position| is_same_position && ours.is_similar_to(theirs),
            |ours, theirs, _| ours.is_similar_to(theirs),
            |_, theirs, is_same_position| is_same_position && theirs.task.is_some(),
        ];
        let pairs = pair_by_rules(&self.goals, &theirs.goals, &rules);
        pairs.map(|(ours, theirs)| ours.pair_with(theirs)).collect()
    }

    /// The questions and goals that are the same, apart from a corrected wording.
    pub(crate) fn certain_pairs(&self, theirs: &Self) -> Vec<Pair> {
        let mut pairs = self.pair_questions(theirs);
        pairs.retain(|pair| !pair.is_doubtful);
        pairs.extend(self.pair_goals(theirs));
        pairs
    }

    /// The position among our questions of each of theirs.
    pub(crate) fn question_positions(&self, theirs: &Self) -> Vec<usize> {
        positions(
            &self.questions,
            &theirs.questions,
            &self.pair_questions(theirs),
            |question| question.step,
        )
    }

    /// The position among our tasks of each of theirs.
    pub(crate) fn task_positions(&self, theirs: &Self) -> Vec<usize> {
        positions(
            &self.goals,
            &theirs.goals,
            &self.pair_goals_across_editions(theirs),
            |goal| goal.step,
        )
    }
}

/// Whether our item is theirs, given whether they have the same position in lists of the same length.
type Rule<T> = fn(&T, &T, bool) -> bool;

/// Each rule pairs the items that the earlier ones have left.
fn pair_by_rules<'a, T>(ours: &'a [T], theirs: &'a [T], rules: &[Rule<T>]) -> impl Iterator<Item = (&'a T, &'a T)> {
    let mut pairs = BTreeMap::new();
    let mut unpaired: Vec<usize> = (0..theirs.len()).collect();
    for is_match in rules {
        for (position, item) in ours.iter().enumerate() {
            let found = unpaired.iter().position(|&other| {
                let is_same_position = position == other && ours.len() == theirs.len();
                !pairs.contains_key(&position) && is_match(item, &theirs[other], is_same_position)
            });
            if let Some(found) = found {
                pairs.insert(position, unpaired.remove(found));
            }
        }
    }
    pairs
        .into_iter()
        .map(|(position, other)| (&ours[position], &theirs[other]))
}

/// Items without a pair take the free positions in order, so that a step and its replacement never both count.
fn positions<T>(ours: &[T], theirs: &[T], pairs: &[Pair], step_of: fn(&T) -> usize) -> Vec<usize> {
    let paired: Vec<Option<usize>> = theirs
        .iter()
        .map(|item| {
            let pair = pairs.iter().find(|pair| pair.theirs == step_of(item))?;
            ours.iter().position(|own| step_of(own) == pair.ours)
        })
        .collect();
    let mut free = (0..theirs.len()).filter(|position| !paired.contains(&Some(*position)));
    paired
        .iter()
        .filter_map(|position| position.or_else(|| free.next()))
        .collect()
}

impl Question {
    fn pair_with(&self, theirs: &Self) -> Pair {
        let wording = |question: &Self| format!("{} {}", question.text, question.choices.join(" "));
        let is_similar =
            self.text == theirs.text || shared_words_percent(&wording(self), &wording(theirs)) >= SAME_STEP_PERCENT;
        let kept: Vec<String> = self.choices.iter().map(|choice| letters_and_digits(choice)).collect();
        let reworded = theirs
            .choices
            .iter()
            .filter(|choice| !kept.contains(&letters_and_digits(choice)));
        Pair {
            ours: self.step,
            theirs: theirs.step,
            choices: pair_choices(self, theirs),
            is_doubtful: !is_similar,
            has_guessed_choices: reworded.count() > 1,
        }
    }
}

impl Goal {
    fn is_similar_to(&self, theirs: &Self) -> bool {
        let tasks = self.task.as_ref().zip(theirs.task.as_ref());
        tasks.is_some_and(|(ours, theirs)| shared_words_percent(ours, theirs) >= SAME_STEP_PERCENT)
    }

    fn pair_with(&self, theirs: &Self) -> Pair {
        Pair {
            ours: self.step,
            theirs: theirs.step,
            choices: Vec::new(),
            is_doubtful: self.digest != theirs.digest && !self.is_similar_to(theirs),
            has_guessed_choices: false,
        }
    }
}

fn letters_and_digits(text: &str) -> String {
    text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "")
}

fn without_articles(text: &str) -> String {
    let words = text.split_whitespace().map(letters_and_digits);
    words
        .filter(|word| !["a", "an", "the"].contains(&word.as_str()))
        .collect()
}

/// Our choice for each of theirs. Choices pair up by their text, else by its letters and digits, and the rest in order.
fn pair_choices(ours: &Question, theirs: &Question) -> Vec<Option<usize>> {
    let keys: [fn(&str) -> String; 3] = [str::to_owned, letters_and_digits, |_| String::new()];
    let mut pairs = vec![None; theirs.choices.len()];

    for key in keys {
        for (at, given) in theirs.choices.iter().enumerate() {
            if pairs[at].is_some() {
                continue;
            }

            let is_match =
                |ours_at: &usize| !pairs.contains(&Some(*ours_at)) && key(&ours.choices[*ours_at]) == key(given);
            pairs[at] = (0..ours.choices.len()).find(is_match);
        }
    }

    pairs
}
