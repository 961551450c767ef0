//! Finds the questions and goals of the teacher's lesson ("ours") in the lesson that a student played ("theirs"). They
//! are found even if the teacher has corrected the wording since.

use std::collections::BTreeMap;

use replab_model::lessons::script::{Experiment, QuizQuestion, Script, Step, StepKind};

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

/// Maps the step index of each of our questions to that of theirs: the question with the same text, or else the one at
/// the same position among the questions.
///
/// Positions count only if both lessons have as many questions. Paired questions have as many choices.
pub(super) fn pair_questions(ours: &Script, theirs: &Script) -> BTreeMap<usize, usize> {
    let ours = questions(ours);
    let theirs = questions(theirs);
    let rules: [Rule; 3] = [
        |ours, theirs, _| ours.text == theirs.text && ours.choices == theirs.choices,
        |ours, theirs, _| ours.text == theirs.text,
        |_, _, is_same_position| is_same_position,
    ];

    let mut pairs = BTreeMap::new();
    for is_match in rules {
        for (position, (at, question)) in ours.iter().enumerate() {
            let found = theirs.iter().enumerate().find(|(other_position, (other_at, other))| {
                let is_same_position = position == *other_position && ours.len() == theirs.len();
                let is_free = !pairs.values().any(|taken| taken == other_at);
                is_free && question.choices.len() == other.choices.len() && is_match(question, other, is_same_position)
            });
            if let Some((_, (other_at, _))) = found {
                pairs.entry(*at).or_insert(*other_at);
            }
        }
    }
    pairs
}

/// Whether our question is theirs, given whether they have the same position.
type Rule = fn(&QuizQuestion, &QuizQuestion, bool) -> bool;

fn questions(script: &Script) -> Vec<(usize, &QuizQuestion)> {
    (0..script.steps.len())
        .filter_map(|at| Some((at, script.question_at_step(at)?)))
        .collect()
}

/// Our choice for the one that the student gave. Choices pair up by their text, else by its letters and digits, and the
/// rest in order.
pub(super) fn translate_choice(ours: &QuizQuestion, theirs: &QuizQuestion, choice: usize) -> Option<usize> {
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

    *pairs.get(choice)?
}

/// The step indexes of each of our goals and of theirs, as long as the goals and all that was done to the cluster
/// before them are the same.
pub(super) fn pair_goals(ours: &Script, theirs: &Script) -> Vec<(usize, usize)> {
    let actions = |script: &Script| -> Vec<(usize, Step)> {
        shared_steps(script)
            .filter(|(_, step)| !step.is_text())
            .map(|(at, step)| (at, without_wording(step)))
            .collect()
    };

    let mut pairs = Vec::new();
    for ((our_index, our_step), (their_index, their_step)) in actions(ours).into_iter().zip(actions(theirs)) {
        if our_step != their_step {
            break;
        }
        if matches!(our_step.kind, StepKind::Goal { .. }) {
            pairs.push((our_index, their_index));
        }
    }
    pairs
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
