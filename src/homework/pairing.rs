//! Finds the questions and goals of the teacher's lesson ("ours") in the lesson that a student played ("theirs"). They
//! are found even if the teacher has corrected the wording since.

use std::collections::{BTreeMap, BTreeSet};

use replab_model::lessons::script::{Experiment, Script, Step, StepKind, StepRecord};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// A question that has kept less than this percentage of its words has been replaced, and not corrected.
const SAME_QUESTION_PERCENT: usize = 50;

/// What a lesson asks of a student. It has no answers, so a bookmark can store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
}

/// A question or a goal that both lessons have, by the indexes of its steps.
pub(super) struct Pair {
    pub ours: usize,
    pub theirs: usize,
    /// Our choice for each of theirs; empty for a goal.
    choices: Vec<Option<usize>>,
    /// Whether two questions have little more in common than their position.
    pub is_doubtful: bool,
}

impl Pair {
    /// Their result, with our number for the choice.
    pub fn translate(&self, record: StepRecord) -> StepRecord {
        StepRecord {
            first_answer: record.first_answer.and_then(|choice| *self.choices.get(choice)?),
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

/// The steps that a lesson shares with its student's copy, with their indexes. Recipes are left out: they come with the
/// program. So is feedback, which changes no result.
pub(super) fn shared_steps(script: &Script) -> impl Iterator<Item = (usize, Step)> {
    let is_recipe = |step: &Step| step.is_recipe() && matches!(step.kind, StepKind::Say(_));
    script
        .steps
        .iter()
        .enumerate()
        .filter(move |(_, step)| !step.is_solution && !is_recipe(step))
        .map(|(at, step)| {
            // The index of a question depends on the solutions before it.
            let kind = if step.revealed_question_index().is_some() {
                StepKind::Reveal(0)
            } else {
                step.kind.clone()
            };
            let shared = Step {
                kind,
                note: None,
                points: None,
                feedback: Vec::new(),
                related_recipes: Vec::new(),
                ..step.clone()
            };
            (at, shared)
        })
}

impl Outline {
    pub fn of(script: &Script) -> Self {
        let mut questions = Vec::new();
        let mut goals = Vec::new();
        let mut actions = Sha256::new();
        let mut actions_before = 0;
        for (at, step) in shared_steps(script) {
            if let StepKind::Ask(question) = step.kind {
                questions.push(Question {
                    step: at,
                    text: question.text,
                    choices: question.choices,
                    actions_before,
                });
            } else if !step.is_text() {
                actions_before += usize::from(!step.commands().is_empty() || step.query().is_some());
                let mut action = without_wording(step);
                remove_timeouts(&mut action, script.drill.is_some());
                actions.update(serde_json::to_vec(&action).expect("a recording holds any step"));
                if matches!(action.kind, StepKind::Goal { .. }) {
                    let digest = actions
                        .clone()
                        .finalize()
                        .iter()
                        .map(|byte| format!("{byte:02x}"))
                        .collect();
                    goals.push(Goal { step: at, digest });
                }
            }
        }
        Self { questions, goals }
    }

    /// The indexes of the questions and goals.
    pub fn steps(&self) -> impl Iterator<Item = usize> {
        let questions = self.questions.iter().map(|question| question.step);
        questions.chain(self.goals.iter().map(|goal| goal.step))
    }

    /// Whether these pairs leave no doubt that both lessons ask for the same work. An extra question, or one that comes
    /// after its demonstration, could give an answer away.
    pub fn is_same_work(&self, theirs: &Self, pairs: &[Pair]) -> bool {
        let certain = pairs.iter().filter(|pair| !pair.is_doubtful).count();
        let mut questions = self.questions.iter().zip(&theirs.questions);
        let is_any_later = questions.any(|(ours, theirs)| theirs.actions_before > ours.actions_before);
        certain == self.steps().count() && self.questions.len() == theirs.questions.len() && !is_any_later
    }

    /// Pairs each question with the one that has the same text, or else with the one at the same position.
    ///
    /// Positions count only if both lessons have as many questions. Paired questions have as many choices.
    pub fn pair_questions(&self, theirs: &Self) -> Vec<Pair> {
        let ours = &self.questions;
        let theirs = &theirs.questions;
        let rules: [Rule; 3] = [
            |ours, theirs, _| ours.text == theirs.text && ours.choices == theirs.choices,
            |ours, theirs, _| ours.text == theirs.text,
            |_, _, is_same_position| is_same_position,
        ];

        let mut pairs: BTreeMap<usize, Pair> = BTreeMap::new();
        for is_match in rules {
            for (position, question) in ours.iter().enumerate() {
                let found = theirs.iter().enumerate().find(|(other_position, other)| {
                    let is_same_position = position == *other_position && ours.len() == theirs.len();
                    let is_free = !pairs.values().any(|pair| pair.theirs == other.step);
                    is_free
                        && question.choices.len() == other.choices.len()
                        && is_match(question, other, is_same_position)
                });
                if let Some((_, other)) = found {
                    pairs.entry(question.step).or_insert_with(|| question.pair_with(other));
                }
            }
        }
        pairs.into_values().collect()
    }

    /// Pairs the goals for as long as they, and all that was done to the cluster before them, are the same.
    pub fn pair_goals(&self, theirs: &Self) -> Vec<Pair> {
        let both = self.goals.iter().zip(&theirs.goals);
        both.filter(|(ours, theirs)| ours.digest == theirs.digest)
            .map(|(ours, theirs)| Pair {
                ours: ours.step,
                theirs: theirs.step,
                choices: Vec::new(),
                is_doubtful: false,
            })
            .collect()
    }
}

/// Whether our question is theirs, given whether they have the same position.
type Rule = fn(&Question, &Question, bool) -> bool;

impl Question {
    fn pair_with(&self, theirs: &Self) -> Pair {
        let wording = |question: &Self| format!("{} {}", question.text, question.choices.join(" "));
        let is_similar =
            self.text == theirs.text || shared_words_percent(&wording(self), &wording(theirs)) >= SAME_QUESTION_PERCENT;
        Pair {
            ours: self.step,
            theirs: theirs.step,
            choices: pair_choices(self, theirs),
            is_doubtful: !is_similar,
        }
    }
}

/// Our choice for each of theirs. Choices pair up by their text, else by its letters and digits, and the rest in order.
fn pair_choices(ours: &Question, theirs: &Question) -> Vec<Option<usize>> {
    let keys: [fn(&str) -> String; 3] = [
        str::to_owned,
        |text| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), ""),
        |_| String::new(),
    ];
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

/// Removes the time limits that can only make the lesson fail. A drill's goal also limits the wait for its fault.
fn remove_timeouts(step: &mut Step, is_drill: bool) {
    if step.may_fail || step.refused.is_some() {
        return;
    }

    step.within_ms = None;
    match &mut step.kind {
        StepKind::Wait { within_ms, .. } | StepKind::Expect { within_ms, .. } => *within_ms = 0,
        StepKind::Goal { within_ms, .. } if !is_drill => *within_ms = 0,
        StepKind::Sql(query) => query.within_ms = None,
        _ => {}
    }
}

fn without_wording(mut step: Step) -> Step {
    for experiment in &mut step.experiments {
        if let Experiment::Fault { claim, .. } = experiment {
            claim.clear();
        }
    }
    for test in &mut step.fault_tests {
        test.failure.clear();
    }
    let of_experiments = step.fault_tests.iter_mut().flat_map(|test| &mut test.queries);
    for query in step.queries.iter_mut().chain(of_experiments) {
        query.name = None;
    }
    Step {
        name: String::new(),
        chapter: None,
        hints: Vec::new(),
        ..step
    }
}
