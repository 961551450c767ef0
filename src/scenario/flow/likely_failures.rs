//! Steps that are valid, but will fail unless the learner does something that the lesson doesn't mention.

use replab_cluster::command::{Command, PrimaryEffect};
use replab_data::nodes::sample::Role;
use replab_lesson::condition::{Condition, ReadingCommand};
use replab_lesson::script::{Step, StepKind};

use super::commit_setup::CommitSetup;
use super::dry_run::DryRun;

const WRITING_KEYWORDS: [&str; 6] = ["insert", "update", "delete", "create", "drop", "truncate"];

/// `run` and `setup` have the cluster's state at the step, and `has_verified` is the result of [`has_verified_after`].
pub(super) fn explain(step: &Step, run: &DryRun, setup: &CommitSetup, has_verified: bool) -> Option<String> {
    let needs_verify = |condition: &Condition| condition.metric().reading_command() == Some(ReadingCommand::Verify);
    if let StepKind::Expect { condition, .. } = &step.kind
        && needs_verify(condition)
        && !has_verified
    {
        let name = condition.quantity_name();
        return Some(format!(
            "`{name}` needs a count of the present primary's rows: add a step with do = \"verify\" before this one"
        ));
    }

    let mut conditions = step.conditions().iter().chain(&step.holds);
    conditions
        .find_map(|condition| explain_rule(condition).or_else(|| setup.explain(condition)))
        .or_else(|| explain_statement(step, run))
}

/// Whether `verify` may have run since the primary last changed. A learner or a task's test may run it too.
pub(super) fn has_verified_after(step: &Step, has_verified_before: bool) -> bool {
    let mut has_verified = has_verified_before || matches!(step.kind, StepKind::Task(_));
    for command in step.commands() {
        if *command == Command::VERIFY {
            has_verified = true;
        } else if command.facts().primary_effect == PrimaryEffect::Changes {
            has_verified = false;
        }
    }
    has_verified
}

/// A learner may have promoted a standby during any wait, so the dry run admits this command.
pub(super) fn explain_command(command: &Command, run: &DryRun) -> Option<String> {
    let facts = command.facts();
    let name = facts.names.first()?;
    let group = run.lab.first_group();
    let is_last_primary = run.knows_primary && group.primary.as_ref() == Some(name) && group.node(name)?.is_down();
    let has_successor = group
        .nodes
        .iter()
        .any(|node| node.name != *name && node.role() != Some(Role::Standby));
    (facts.is_rejoin() && is_last_primary && !has_successor).then(|| {
        format!("{name} is still the primary here: add a `failover` before this step, or write `start {name}`")
    })
}

fn explain_rule(condition: &Condition) -> Option<String> {
    let word = condition.expected_word()?.to_lowercase();
    let is_mode = ["on", "sync", "async", "first", "any"].contains(&word.as_str());
    (condition.quantity_name() == "rule" && is_mode).then(|| {
        format!("`rule` is off or a whole rule, such as ANY 1 (s1, s2), but not `{word}`; to accept any rule, write rule != off")
    })
}

fn explain_statement(step: &Step, run: &DryRun) -> Option<String> {
    let query = step.query()?;
    let expects_failure = step.may_fail || step.refused.is_some() || query.expected.error.is_some();
    if expects_failure || query.within_ms.is_some() || run.is_under_patroni() {
        return None;
    }

    let name = &query.sql.node;
    let node = run.lab.groups.iter().find_map(|group| group.node(name))?;
    if node.is_down() {
        return Some(format!(
            "{name} is down here: start it first, or name another node in `on`"
        ));
    }

    let keyword = query.sql.text.split_whitespace().next()?.to_lowercase();
    let is_refused = node.role() == Some(Role::Standby) && WRITING_KEYWORDS.contains(&keyword.as_str());
    is_refused.then(|| {
        format!(
            "{name} is a read-only standby here: write to the primary, or expect the refusal with error = \"25006\""
        )
    })
}
