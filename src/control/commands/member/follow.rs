//! `follow`: which standbys may be repointed to another upstream, and the record of those that were.

use replab_cluster::nodes::roles;
use replab_cluster::{Model, ModelMut, Node, Op};
use replab_data::NodeName;
use replab_data::nodes::sample::Role;
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;

use crate::commands::checks::{require_node, require_running};
use crate::commands::handler::ValidationResult;

pub(super) fn validate_follow(model: Model, standby: &NodeName, upstream: &NodeName) -> ValidationResult {
    require_node(model, upstream)?;
    if standby == upstream {
        return Err(format!("{standby} can't follow itself"));
    }

    require_running(model, standby)?;
    match require_node(model, standby)?.role() {
        Some(Role::Primary) => {
            let other = require_node(model, upstream)?;
            let is_reversed = model.primary.as_ref() == Some(standby) && other.role() != Some(Role::Primary);
            let fix = if is_reversed && other.upstream.as_ref() == Some(standby) {
                format!("`switchover {upstream}` makes it the standby")
            } else if is_reversed {
                format!("The standby is named first: `follow {upstream} {standby}`")
            } else {
                format!("`fence {standby}`, then `rejoin {standby}` makes it a standby")
            };
            Err(format!(
                "{standby} is a primary; it can't simply follow: its history may have forked. {fix}"
            ))
        }
        Some(Role::Standby) if has_other_history_than(model, standby, upstream) => Err(format!(
            "{standby} has diverged from {upstream}: their histories have forked; `rejoin {standby}` makes it a copy of the primary"
        )),
        Some(Role::Standby) if is_downstream_of(model, upstream, standby) => {
            let first = match &model.primary {
                Some(primary) if primary != standby => format!("; `follow {upstream} {primary}` first"),
                _ => String::new(),
            };
            Err(format!(
                "{upstream} itself follows {standby}; that would create a cycle{first}"
            ))
        }
        Some(Role::Standby) => Ok(()),
        None => Err(format!("{standby} has not responded yet")),
    }
}

fn has_other_history_than(model: Model, node: &NodeName, from: &NodeName) -> bool {
    model
        .node(node)
        .zip(model.node(from))
        .is_some_and(|(node, from)| model.has_other_history_than(node, from))
}

/// Whether `node` follows `other`, directly or through other nodes.
fn is_downstream_of(model: Model, node: &NodeName, other: &NodeName) -> bool {
    let mut current = model.node(node);
    for _ in 0..model.nodes.len() {
        match current.filter(|n| !n.is_primary()).and_then(|n| n.upstream.as_ref()) {
            Some(upstream) if upstream == other => return true,
            Some(upstream) => current = model.node(upstream),
            None => return false,
        }
    }
    false
}

pub(super) fn validate_follow_all(model: Model, upstream: &NodeName) -> ValidationResult {
    require_running(model, upstream)?;
    if standbys_to_repoint(model, upstream).is_empty() {
        Err(format!("every eligible standby already follows {upstream}"))
    } else {
        Ok(())
    }
}

/// The standbys that `follow all` repoints: all running ones, except those that follow `upstream` already, those that
/// it follows itself, and those that have diverged from it.
pub(super) fn standbys_to_repoint(model: Model, upstream: &NodeName) -> Vec<NodeName> {
    let can_repoint = |n: &&Node| !n.follows(upstream) && validate_follow(model, &n.name, upstream).is_ok();
    model.members().filter(can_repoint).map(|n| n.name.clone()).collect()
}

/// Records the new upstream of each standby that `follow all` has repointed.
pub(super) fn on_followed_all(model: &mut ModelMut, upstream: &NodeName, output: &OpOutput, op: &Op) {
    let OpOutput::Followed { missed, .. } = output else {
        return;
    };
    for standby in standbys_to_repoint(model.view(), upstream) {
        if op.targets.contains(&standby) && !missed.iter().any(|(n, _)| *n == standby) {
            roles::set_upstream(model, &standby, Some(upstream));
        }
    }
}

/// The journal's sentence about a `follow all`.
pub(super) fn describe_followed_all(upstream: &NodeName, output: &OpOutput) -> (Tone, String) {
    let mut text = format!("repointed all eligible standbys to {upstream}");
    let OpOutput::Followed { missed, waiting } = output else {
        return (Tone::Plain, text);
    };

    if !missed.is_empty() {
        let list: Vec<String> = missed.iter().map(|(name, why)| format!("{name} ({why})")).collect();
        text = format!("repointed all standbys to {upstream} except {}", list.join(", "));
    }
    for standby in waiting {
        text += &format!("; {standby} isn't streaming: `why {standby}` says more");
    }

    let do_all_stream = missed.is_empty() && waiting.is_empty();
    (if do_all_stream { Tone::Plain } else { Tone::Warn }, text)
}
