//! The journal's sentences about changes of roles and rules that no command has made.

use replab_data::NodeName;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::sentences::Sentences;
use replab_data::tone::Tone;

use super::is_settled;
use crate::ModelMut;
use crate::command::Command;
use crate::journal::EntryKind;

/// Reports a synchronous rule that no command has set.
pub(super) fn report_rule_change(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else {
        return;
    };

    let Some(previous) = previous.filter(|old| old.role == Role::Primary) else {
        return;
    };
    let Some(rule) = node.sync_rule_text() else { return };
    if rule == previous.settings.synchronous_standby_names {
        return;
    }

    let view = model.view();
    let may_set_rule = |command: &Command| command.facts().configures || command.facts().cuts_links;
    if !is_settled(view, node) || view.active_commands().any(may_set_rule) {
        return;
    }

    let text = match rule.trim() {
        "" => format!("the rule on {name} is off now: commits return when {name} has flushed them").into(),
        rule if model.write_target_name() == Some(name) => {
            let renamed = view.standbys_of(name).filter(|n| !n.connects_as(n.name.as_str()));
            let aliases: Vec<String> = renamed
                .map(|n| format!("The standby {} connects as {}.", n.name, n.application_name()))
                .collect();
            Sentences::from(format!("the rule on {name} is {rule} now."))
                .then(view.describe_rule())
                .then(aliases.join(" "))
        }
        rule => format!("the rule on {name} is {rule} now").into(),
    };
    model.log(EntryKind::RuleChanged(name.clone()), Tone::Plain, text);
    if model.primary.as_ref() == Some(name) {
        model.rule_before_promotion = None;
    }
}

pub(super) fn report_role_or_timeline_change(
    model: &mut ModelMut,
    name: &NodeName,
    previous: &Sample,
    role: Role,
    timeline: u32,
) {
    // A sample that was taken during a promotion may still show the new primary as a standby.
    let is_new_primary = model.primary.as_ref() == Some(name);
    if is_new_primary && model.node(name).is_some_and(|node| !is_settled(model.view(), node)) {
        return;
    }

    let text = match ((previous.role, previous.timeline), (role, timeline)) {
        ((Role::Standby, _), (Role::Primary, tl)) => format!("{name} says that it is a primary now, on timeline {tl}"),
        ((Role::Primary, _), (Role::Standby, tl)) => format!("{name} says that it is a standby now, on timeline {tl}"),
        ((_, old), (_, new)) => format!("{name} went from timeline {old} to {new}"),
    };
    model.log(EntryKind::RoleChanged(name.clone()), Tone::Plain, text);
}

/// A server may silently initialise an empty data directory and continue as if nothing had happened.
pub(super) fn report_other_system_identifier(model: &mut ModelMut, name: &NodeName) {
    let text = format!(
        "{name} is a different cluster now: its system identifier has changed, so its data directory was \
         reinitialised outside the lab. Writes can no longer be verified; `reset` rebuilds the lab"
    );
    model.log(EntryKind::OtherCluster(name.clone()), Tone::Bad, text.clone());
    model.foreign_node.get_or_insert(text);
}

/// Reports a second primary once; not during a handover, when the last sample may be outdated.
pub fn report_second_primary(model: &mut ModelMut, name: &NodeName) {
    if model.view().primary_may_change() || model.seen_promotion.is_some() {
        return;
    }

    let is_rival = model
        .split_brain_primaries()
        .is_some_and(|all| all.contains(&name) && model.primary.as_ref() != Some(name));
    let Some(node) = model.node_mut(name) else { return };
    let was_reported = std::mem::replace(&mut node.reported.rival, is_rival);
    if was_reported || !is_rival {
        return;
    }

    let primary_name = model.primary.as_ref().map_or("no other", NodeName::as_str);
    let next_step = if model.patroni.is_some() {
        "Patroni demotes the one without the leader key, if it is running there".to_owned()
    } else {
        format!("`fence {name}` kills one of them")
    };
    let text = format!(
        "{name} is a primary too, alongside {primary_name}: their histories are diverging, and each may acknowledge \
         writes that the other doesn't have. {next_step}; `verify` says which rows only one of them has"
    );
    model.log(EntryKind::SecondPrimary(name.clone()), Tone::Bad, text);
}
