//! Warns of a synchronous rule that lists a standby which the lesson never has. PostgreSQL accepts any name.

use std::collections::{BTreeSet, HashSet};

use replab_cluster::command::Command;
use replab_data::NodeName;
use replab_data::nodes::topology::Subscription;
use replab_data::sync_rule::SyncRule;
use replab_data::text::joined;
use replab_lesson::script::StepKind;

use super::{LessonHeader, advise_on_unknown_node};
use crate::spanned::SpannedStep;
use crate::table::Span;
use crate::tree::FileReader;

pub(super) const SETTING: &str = "synchronous_standby_names";

/// `nodes` are all those that the lesson has at any time.
pub(super) fn check(
    reader: &mut FileReader<'_>,
    header: &LessonHeader<'_>,
    steps: &[SpannedStep],
    nodes: &BTreeSet<NodeName>,
) {
    let mut names = header.extra_standby_names.clone();
    names.push("*".to_owned());
    names.extend(nodes.iter().map(NodeName::to_string));
    names.extend(header.topology.subscriptions.iter().map(Subscription::name));
    let mut known: HashSet<String> = names.iter().map(|name| name.to_ascii_lowercase()).collect();

    for (rule, span) in rules_in(header, steps) {
        for name in rule.names() {
            // One warning for each name is enough.
            if !known.insert(name.to_ascii_lowercase()) {
                continue;
            }
            // Finding the name in a long rule takes time.
            if reader.has_omitted_diagnostics() {
                reader.count_omitted_diagnostic();
                continue;
            }

            let message = format!(
                "the rule lists `{name}`, but the nodes are {}{} (if the name is intended, write \
                 extra_standby_names = [\"{name}\"] below the title)",
                joined(nodes, ", "),
                advise_on_unknown_node(name, nodes.iter().map(NodeName::as_str)),
            );
            reader.warning(reader.span_of_word_within(&span, name), message);
        }
    }
}

fn rules_in(header: &LessonHeader<'_>, steps: &[SpannedStep]) -> Vec<(SyncRule, Span)> {
    let mut rules = Vec::new();
    if let Some(setting) = &header.rule
        && let Some(rule) = SyncRule::from_setting(&setting.text)
    {
        rules.push((rule, setting.span.clone()));
    }

    for spanned in steps.iter().filter(|spanned| spanned.step.refused.is_none()) {
        let (StepKind::Do(commands) | StepKind::Together(commands)) = &spanned.step.kind else {
            continue;
        };
        for (command, span) in commands.iter().zip(&spanned.spans) {
            if let Some(rule) = rule_set_by(command) {
                rules.push((rule, span.clone()));
            }
        }
    }
    rules
}

fn rule_set_by(command: &Command) -> Option<SyncRule> {
    if let Some(rule) = command.requested_rule() {
        return Some(rule.clone());
    }
    match command.changed_setting()? {
        (SETTING, value, _) => SyncRule::from_setting(value.trim_matches('\'')),
        _ => None,
    }
}
