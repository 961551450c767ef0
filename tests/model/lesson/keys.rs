//! Exercises need only actions that the learner has performed before.

use std::collections::BTreeSet;

use replab_lesson::script::{Step, StepKind};
use replab_scenario::SHIPPED;

/// Typed at the prompt; the tasks or their hints name them.
const ONLY_TYPED: [&str; 8] = [
    "conflict-policy",
    "diff",
    "file",
    "isolate",
    "raise",
    "resolve",
    "restart",
    "verify",
];

/// This task is where the learner finds the key for it.
const INTRODUCED_BY_TASK: [&str; 1] = ["01-first-steps: kill"];

/// The first words of the commands in these steps; SQL is one, too.
fn verbs<'a>(steps: impl Iterator<Item = &'a Step>) -> BTreeSet<String> {
    let words = |step: &Step| match &step.kind {
        StepKind::Sql(_) => vec!["sql".to_owned()],
        _ => step
            .commands()
            .iter()
            .filter_map(|c| c.to_string().split(' ').next().map(ToOwned::to_owned))
            .collect(),
    };
    steps.flat_map(words).collect()
}

#[test]
fn exercises_need_only_what_learners_have_done() {
    let mut done = BTreeSet::new();
    let mut missing = Vec::new();
    for (name, text) in SHIPPED {
        let script = replab_scenario::parse(name, text).unwrap().script;
        let own = verbs(
            script
                .steps
                .iter()
                .take_while(|step| step.kind_name() != "task")
                .filter(|step| step.by_learner),
        );
        done.extend(own.clone());
        let is_exercise = script.steps.iter().any(|step| matches!(step.kind, StepKind::Task(_)));

        if is_exercise {
            let needed = verbs(script.steps.iter().filter(|step| step.is_solution));
            missing.extend(
                needed
                    .difference(&done)
                    .filter(|verb| !ONLY_TYPED.contains(&verb.as_str()))
                    .map(|verb| format!("{name}: {verb}")),
            );
        } else {
            assert!(!own.is_empty(), "{name} leaves no action to the learner");
        }
        done.extend(verbs(script.steps.iter().filter(|step| step.by_learner)));
    }

    assert!(
        missing == INTRODUCED_BY_TASK,
        "no lesson before has these as the learner's own action: {missing:?}"
    );
}
