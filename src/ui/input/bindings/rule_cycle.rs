//! The `S` key, which steps through the synchronous rules: off, `FIRST 1`, `FIRST 2` and `ANY 1`.

use replab_cluster::Node;
use replab_cluster::command::{Command, RuleCommand};
use replab_cluster::journal::EntryKind;
use replab_data::patroni::{DynamicConfig, SynchronousMode};
use replab_data::sync_rule::SyncRule;
use replab_lab::LabModel;

use crate::view::{KeyResult, View};

/// For this long after a rule was set, a sample that began earlier may still show the previous one.
const SETTLING_MS: u64 = 1_000;

pub(super) fn next_rule(model: LabModel, _: &View) -> KeyResult<Command> {
    let server = model.write_target_name().ok_or("there is no primary")?;
    // Patroni chooses among all other members, even those that are down now.
    let is_listed = |node: &&Node| node.follows(server) || (model.patroni.is_some() && node.name != *server);
    let standbys = model.nodes.iter().filter(is_listed);
    let names: Vec<String> = standbys.map(|node| node.name.to_string()).collect();
    if names.is_empty() {
        return Err(format!("{server} has no standby to wait for"));
    }

    let current = requested_rule(model).or_else(|| match &model.patroni {
        Some(patroni) => Some(rule_of_mode(&patroni.keys.config, &names)),
        None => model.write_target_rule(),
    });

    let mut rules = vec![SyncRule::Off, SyncRule::First(1, names.clone())];
    if names.len() > 1 {
        rules.push(SyncRule::First(2, names.clone()));
        rules.push(SyncRule::Any(1, names));
    }
    let position = rules.iter().position(|rule| Some(rule) == current.as_ref());
    let next = position.map_or(0, |position| (position + 1) % rules.len());
    Ok(RuleCommand::Sync(rules.swap_remove(next)).into())
}

/// The rule that was asked for last, if the samples may not show it yet.
fn requested_rule(model: LabModel) -> Option<SyncRule> {
    let rule_of = |command: &Command| {
        let (group, _) = command.split_group();
        let is_for_this_group = group.is_none() || group == model.group_name.as_ref();
        is_for_this_group.then(|| command.requested_rule().cloned())?
    };

    let mut own_ops = model.shared.ops.values().rev().filter(|op| op.group == model.number);
    if let Some(rule) = own_ops.find_map(|op| rule_of(op.command.as_ref()?)) {
        return Some(rule);
    }

    let entries = model.shared.journal.entries().rev();
    let mut recent = entries.take_while(|entry| model.shared.now.ms_since(entry.at) < SETTLING_MS);
    let is_own = |rule: &SyncRule| model.group_name.is_none() || model.write_target_rule().as_ref() == Some(rule);
    recent.find_map(|entry| match &entry.kind {
        EntryKind::CommandDone(command) => rule_of(command).filter(is_own),
        _ => None,
    })
}

/// The rule that asks for Patroni's present mode. The one that Patroni writes only names the standbys it has chosen.
fn rule_of_mode(config: &DynamicConfig, names: &[String]) -> SyncRule {
    let count = config.synchronous_node_count.unwrap_or(1);
    match config.synchronous_mode {
        SynchronousMode::Off => SyncRule::Off,
        SynchronousMode::On => SyncRule::First(count, names.to_vec()),
        SynchronousMode::Quorum => SyncRule::Any(count, names.to_vec()),
    }
}
