//! Members of the cluster: the commands that repoint, rejoin, add and remove a node. `follow` and `rejoin` have the
//! checks and reports of those two commands.

use replab_cluster::command::{CommandOrigin, MemberCommand};
use replab_cluster::effect::Effect;
use replab_cluster::failover::wal_counts;
use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::roles;
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Model, ModelMut, Node, Op};
use replab_data::action::Action;
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::MAX_STANDBYS;
use replab_data::outcome::OpOutput;
use replab_data::sentences::Sentences;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use crate::Diagnoser;
use crate::commands::checks::{
    require_member, require_no_pending_start, require_node, require_primary, require_running, require_unused_name,
};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::diagnosis::repairs::saving::after_dump_of;

mod follow;
mod rejoin;

pub use rejoin::report_stranded_rows;

impl CommandHandler for MemberCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if !matches!(self, Self::Remove(_)) {
            for name in &self.facts().names {
                require_member(model, name)?;
            }
        }

        match self {
            Self::Follow { standby, upstream } => follow::validate_follow(model, standby, upstream),
            Self::FollowAll(upstream) => follow::validate_follow_all(model, upstream),
            Self::Rejoin { node, method } => rejoin::validate_rejoin(model, node, *method),
            Self::Add { name, from } => validate_add(model, name, from.as_ref()),
            Self::AddFresh(name) | Self::AddEmpty(name) => require_room_for(model, name),
            Self::Remove(n) => validate_remove(model, n),
        }
    }

    fn confirmation_warning(&self, model: Model) -> String {
        match self {
            Self::Rejoin { node, .. } => rejoin::confirmation_warning(model, node),
            Self::Remove(n) => format!(
                "{n} will be removed with all its data. {}This can't be undone.",
                Diagnoser(model)
                    .warn_of_discard(n)
                    .map_or_default(|warning| warning + " ")
            ),
            Self::Follow { .. } | Self::FollowAll(_) | Self::Add { .. } | Self::AddFresh(_) | Self::AddEmpty(_) => {
                String::new()
            }
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = || model.primary.clone().ok_or("there is no primary");
        let action = match self.clone() {
            Self::Follow { standby, upstream } => Action::Follow { standby, upstream },
            Self::FollowAll(upstream) => Action::FollowAll {
                standbys: follow::standbys_to_repoint(model.view(), &upstream),
                upstream,
            },
            Self::Rejoin { node, method } => {
                let view = model.view();
                let source = Diagnoser(view).primary_to_follow().ok_or("there is no primary")?;
                let wal = view.wal_work(view.group.node(&node), Some(source));
                let source = source.name.clone();
                Action::Rejoin {
                    wal,
                    histories: model.history_pair(&node, &source),
                    clients: model.client_id_range(),
                    node,
                    source,
                    method,
                }
            }
            Self::Add { name, from } => Action::Add {
                name,
                upstream: from.map_or_else(primary, Ok)?,
            },
            Self::AddFresh(name) => Action::AddFresh(name),
            Self::AddEmpty(name) => Action::AddEmpty(name),
            Self::Remove(node) => Action::Remove {
                upstream: model.node(&node).and_then(|n| n.upstream.clone()),
                node,
            },
        };
        Ok(Started::Work(match self {
            Self::Rejoin { node, .. } | Self::Remove(node) => after_dump_of(model, node, action),
            Self::Follow { .. } | Self::FollowAll(_) | Self::Add { .. } | Self::AddFresh(_) | Self::AddEmpty(_) => {
                action
            }
        }))
    }

    fn prepare_operation(&self, model: &mut ModelMut, _: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            Self::FollowAll(upstream) => op.targets = follow::standbys_to_repoint(model.view(), upstream),
            Self::Rejoin { node, .. } => {
                let effects = rejoin::adopt_running_primary(model);
                rejoin::warn_of_timeline_id_clash(model, node);
                wal_counts::readings::record_discard(model, node);
                return effects;
            }
            Self::Add { name, from } => add_node_to_model(model, name, from.clone().or_else(|| model.primary.clone())),
            Self::AddFresh(name) | Self::AddEmpty(name) => add_node_to_model(model, name, None),
            Self::Follow { .. } | Self::Remove(_) => {}
        }
        Vec::new()
    }

    fn on_failure(&self, model: &mut ModelMut) {
        if let Self::Add { name, .. } | Self::AddFresh(name) | Self::AddEmpty(name) = self {
            // `drive` has removed the node again, but its slot may be left.
            let has_responded = model.node(name).is_some_and(|node| node.sample.is_some());
            if !has_responded || !model.shared.has_old_rule(OldRule::FailedAdditionStays) {
                model.nodes.retain(|n| n.name != *name);
            }
            model.removed_nodes.insert(name.clone());
        }
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        match self {
            Self::Follow { standby, upstream } => roles::set_upstream(model, standby, Some(upstream)),
            Self::FollowAll(upstream) => follow::on_followed_all(model, upstream, ended.outcome, ended.op),
            Self::Rejoin { node, .. } => rejoin::on_rejoined(model, ended.id, node, ended.outcome),
            Self::Add { name, .. } | Self::AddFresh(name) => {
                model.set_node_state_after(ended.id, name, NodeState::Running);
                if let Some(node) = model.node_mut(name) {
                    node.phase = None;
                }
            }
            Self::AddEmpty(_) => {}
            Self::Remove(n) => return on_removed(model, n),
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match (self, ended.outcome) {
            (Self::Follow { standby, upstream }, OpOutput::NotStreaming) => (
                Tone::Warn,
                format!("repointed {standby} to {upstream}, but it isn't streaming: `why {standby}` says more"),
            ),
            (Self::Follow { standby, upstream }, _) => (Tone::Plain, format!("repointed {standby} to {upstream}")),
            (Self::FollowAll(upstream), output) => follow::describe_followed_all(upstream, output),
            (Self::Rejoin { node, .. }, OpOutput::Rejoined(rejoined)) => {
                rejoin::describe_rejoin(model, node, rejoined, ended.op.since)
            }
            (Self::Rejoin { .. }, _) => (Tone::Plain, format!("{self}: done")),
            (Self::Add { name, .. }, _) => (Tone::Good, format!("{name} is a standby created by pg_basebackup")),
            (Self::AddFresh(n), _) => {
                let text = format!(
                    "{n} is a separately initialised server: it has a different system identifier, so it can never \
                     replicate physically"
                );
                (Tone::Good, text)
            }
            (Self::AddEmpty(n), _) => (
                Tone::Good,
                format!("{n} has an empty data directory and no server: fill it in `replab shell {n}`"),
            ),
            (Self::Remove(n), OpOutput::SlotLeft(upstream)) => {
                let text = format!(
                    "{n} and its data were removed, but its slot on {upstream} could not be dropped. It keeps WAL \
                     there: once {upstream} is responding, `why` shows how to drop it"
                );
                (Tone::Warn, text)
            }
            (Self::Remove(n), _) => (Tone::Warn, format!("{n} and its data were removed")),
        }
    }

    fn describe_consequences(&self, model: Model) -> Sentences {
        match (self, model.removed_standbys_in_rule()) {
            (Self::Remove(name), Some(awaited)) if awaited.contains(&name.to_string()) => {
                format!("The rule still lists {name}, so a failover would wait for it. Set a new one with `sync`")
                    .into()
            }
            _ => Sentences::default(),
        }
    }
}

fn require_room_for(model: Model, name: &NodeName) -> ValidationResult {
    require_unused_name(model, name)?;
    if model.members().count() > MAX_STANDBYS as usize {
        return Err(format!(
            "a primary can have at most {MAX_STANDBYS} other servers; `remove` one first"
        ));
    }
    Ok(())
}

fn validate_add(model: Model, name: &NodeName, from: Option<&NodeName>) -> ValidationResult {
    require_room_for(model, name)?;
    match from {
        Some(from) => require_running(model, from),
        None => require_primary(model.primary_node()),
    }
}

fn validate_remove(model: Model, name: &NodeName) -> ValidationResult {
    if require_node(model, name)?.is_restored {
        return require_no_pending_start(model, name);
    }
    if model.primary.as_ref() == Some(name) {
        Err(format!("{name} is the primary; promote a standby first, or `reset`"))
    } else {
        Ok(())
    }
}

/// Adds a node before it exists, so that the screen shows it while it is being created.
fn add_node_to_model(model: &mut ModelMut, name: &NodeName, upstream: Option<NodeName>) {
    if model.node(name).is_some() {
        return;
    }

    let mut history = None;
    if let Some(upstream) = &upstream {
        model.shared.regions.place_with_upstream(name, upstream);
        history = model.node(upstream).and_then(|n| n.history);
    }
    model.nodes.push(Node {
        history,
        ..Node::new(name.clone(), upstream)
    });
}

/// Forgets a removed node. If the writer was fixed to it, the writer follows the primary again.
fn on_removed(model: &mut ModelMut, name: &NodeName) -> Vec<Effect> {
    if model.write_target_name() == Some(name) {
        // The commits that waited on this node ended with it.
        model.reported_waiting = 0;
    }

    let has_wildcard = model.primary_sync_rule().is_some_and(|rule| rule.has_wildcard());
    let could_confirm = model
        .node(name)
        .is_some_and(|node| node.is_standby() && node.upstream == model.primary);
    if has_wildcard && could_confirm && !model.shared.has_old_rule(OldRule::WildcardOmitsAbsentStandbys) {
        model.rule_coverage.record_removal(name);
    }

    model.removed_nodes.insert(name.clone());
    model.nodes.retain(|n| n.name != *name);
    model.shared.links.remove_faults_of_node(name);
    model.shared.regions.forget(name);
    model.forget_replaced_data(name);
    if model.writer.plan.target.as_ref() != Some(name) {
        return Vec::new();
    }

    model.writer.follows = true;
    model.group.writer.plan.target.clone_from(&model.group.primary);
    model.log(
        EntryKind::WriterTarget,
        Tone::Plain,
        "the writer follows the primary again: its target is gone",
    );
    vec![Effect::Writer(model.writer.plan.clone())]
}
