//! Promotion, switchover, failover and fencing. `failover/poll_standbys` continues a failover once the standbys have
//! answered.

use replab_cluster::command::{CommandOrigin, HandoverCommand, PrimaryEffect};
use replab_cluster::effect::Effect;
use replab_cluster::failover::detector::{AutoFailover, FailoverCause};
use replab_cluster::failover::handover::HandoverKind;
use replab_cluster::failover::primary_change::ChangeKind;
use replab_cluster::failover::{poll_standbys, promotion};
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_cluster::{Model, ModelMut, Node, Op};
use replab_data::action::{Action, PowerAction};
use replab_data::nodes::sample::{NodeState, Role};
use replab_data::outcome::{HandoverResult, OpOutput};
use replab_data::sync_rule::SyncRule;
use replab_data::text::format_bytes;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use crate::Diagnoser;
use crate::commands::checks::{
    is_streaming, require_member, require_node, require_none_in_progress, require_promotable, require_running,
    require_stable_topology, require_up,
};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::{restore, role_changes};

impl CommandHandler for HandoverCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        match self {
            Self::Promote(n) => validate_promote(model, n),
            Self::Switchover(n) => validate_switchover(model, n),
            Self::Failover { allow_loss } => validate_failover(model, *allow_loss),
            Self::AutoFailover(None) if model.detector.auto.is_none() => {
                Err("automatic failover is already off".to_owned())
            }
            Self::AutoFailover(_) => Ok(()),
            Self::Fence(n) => validate_fence(model, n),
        }
    }

    fn confirmation_warning(&self, model: Model) -> String {
        match self {
            Self::Promote(n) if model.is_restored_copy(n) => {
                format!(
                    "{n} will end recovery here, and won't be able to replay later WAL. The cluster is not affected."
                )
            }
            Self::Promote(n) => {
                let text = match model.promotion_warning(n, format_bytes) {
                    Some(ahead) => format!("{} {n} can still be promoted", ahead.text),
                    None => format!("No standby is known to be ahead of {n}"),
                };
                format!("{text}{}.", describe_loss_risk(promotion_risk(model, n).as_ref()))
            }
            Self::Fence(n) => {
                format!(
                    "{n} will be killed, so that only one primary is left. Its clients will lose their connections."
                )
            }
            Self::Failover { .. } => model
                .primary_node()
                .map_or_default(|primary| Diagnoser(model).warn_of_failover_from(primary)),
            Self::Switchover(_) | Self::AutoFailover(_) => String::new(),
        }
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        Ok(match self {
            Self::Promote(node) if model.is_restored_copy(node) => {
                Started::Work(restore::promote_copy(model.view(), node))
            }
            Self::Promote(node) => Started::Work(Action::Promote(node.clone())),
            Self::Switchover(node) => {
                let old = model.primary.clone().ok_or("there is no primary")?;
                let switchover = poll_standbys::switchover_action(model.view(), old.clone(), node.clone());
                Started::Work(role_changes::protect_old_primary(model.view(), &old, switchover))
            }
            Self::Failover { allow_loss } => {
                if *allow_loss && let Some(waiting) = poll_standbys::allow_loss_in_election(model, origin) {
                    Started::Merged(waiting)
                } else {
                    Started::Work(poll_standbys::poll_action(model.view(), 0))
                }
            }
            Self::AutoFailover(auto) => {
                let effect = poll_standbys::set_auto_failover(model, auto.clone());
                Started::Immediate(describe_auto_failover(auto.as_ref()), vec![effect])
            }
            Self::Fence(node) => Started::Work(Action::Power(PowerAction::Kill, node.clone())),
        })
    }

    fn prepare_operation(&self, model: &mut ModelMut, id: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            // A standby that is behind another may be promoted; the journal warns.
            Self::Promote(node) => {
                if let Some(ahead) = model.promotion_warning(node, |bytes| format!("{bytes} bytes")) {
                    model.log(EntryKind::StandbyAhead, Tone::Warn, ahead);
                }
                op.unsafe_election = why_promotion_is_unsafe(model.view(), node);
                op.loss_risk = promotion_risk(model.view(), node);
            }
            Self::Switchover(node) => {
                role_changes::warn_before_switchover(model, node);
                poll_standbys::start_requested_handover(model, id, HandoverKind::Switchover);
            }
            Self::Failover { .. } => {
                poll_standbys::start_requested_handover(model, id, HandoverKind::Failover(FailoverCause::Ordered));
            }
            Self::Fence(node) => op.loss_risk = successor_of_fenced(model.view(), node).map(|(_, why)| why),
            Self::AutoFailover(_) => {}
        }
        Vec::new()
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        match (self, ended.outcome) {
            (Self::Promote(node), _) if model.is_restored_copy(node) => restore::on_copy_promoted(model, node, ended),
            (Self::Promote(node), output) => {
                // This must come before `become_primary`, which forgets the node's upstream, and with it the history
                // that the new timeline came from.
                if let OpOutput::Promoted { timeline, fork, names } = output {
                    promotion::record_promotion(model, node, *timeline, *fork, names);
                }
                let loss_risk = promotion::record_split_brain(model, node).or(ended.op.unsafe_election.clone());
                return promotion::become_primary(model, node, ChangeKind::Failover, loss_risk);
            }
            (Self::Fence(node), _) => {
                model.set_node_state_after(ended.id, node, NodeState::Exited(Some(137)));
                if let Some((other, why)) = successor_of_fenced(model.view(), node) {
                    return promotion::become_primary(model, &other, ChangeKind::Kept, Some(why));
                }
            }
            (Self::Switchover(_) | Self::Failover { .. }, OpOutput::HandedOver(handover)) => {
                promotion::on_handover_succeeded(model, ended.id, handover);
            }
            (Self::Switchover(_) | Self::Failover { .. } | Self::AutoFailover(_), _) => {}
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match (self, ended.outcome) {
            (Self::Promote(n), OpOutput::Restore(output)) => restore::describe_copy_promotion(model, n, output),
            (Self::Promote(n), OpOutput::Promoted { timeline, fork, names }) => {
                let (tone, text) = model.describe_promotion(n, *timeline, *fork, names);
                (tone, text + &describe_loss_risk(ended.op.loss_risk.as_ref()))
            }
            (_, OpOutput::HandedOver(handover)) => describe_handover(model, handover),
            (Self::Fence(n), _) => (
                Tone::Warn,
                describe_fence(model, n) + &describe_loss_risk(ended.op.loss_risk.as_ref()),
            ),
            _ => (Tone::Plain, format!("{self}: done")),
        }
    }
}

fn describe_auto_failover(auto: Option<&AutoFailover>) -> String {
    let Some(auto) = auto else {
        return "auto-failover off: a failed primary won't be replaced".to_owned();
    };

    let fence = if auto.fence {
        "fenced first"
    } else {
        "not fenced: it may continue as a second primary"
    };

    format!(
        "auto-failover on {auto}: the primary is probed every {} ms; if it fails it is {fence}",
        auto.probe_interval_ms()
    )
}

/// A manual promotion ends a waiting election. Any other handover forbids it, because that creates its own primary.
fn validate_promote(model: Model, name: &NodeName) -> ValidationResult {
    if model.waiting_election().is_none() {
        require_none_in_progress(model, |c| {
            c.facts().primary_effect == PrimaryEffect::Changes && c.promoted_standby().is_none()
        })?;
    }
    require_promotable(model, name)
}

fn validate_switchover(model: Model, name: &NodeName) -> ValidationResult {
    require_member(model, name)?;
    require_stable_topology(model)?;
    require_promotable(model, name)?;

    let primary = model
        .primary_node()
        .ok_or("there is no primary to switch over from; `promote` a standby")?;
    require_running(model, &primary.name)
        .map_err(|why| format!("{why}; use `failover` to replace a failed primary"))?;
    role_changes::require_stoppable(model, primary)?;
    let node = require_node(model, name)?;

    // A paused standby is refused later, with the way to resume it.
    if let Some(target) = node.recovery_target()
        && model.replay_pause_reason(node).is_none()
    {
        return Err(format!(
            "{name} has {target}, so it would crash if it were promoted before it gets there. {}",
            target.removal_advice(name)
        ));
    }

    if !node.follows(&primary.name) {
        return Err(format!(
            "{name} doesn't follow {0} directly; `follow {name} {0}` first",
            primary.name
        ));
    }

    if !is_streaming(model, node) {
        let fix = advice_to_resume_streaming(model, node, &primary.name);
        return Err(format!(
            "{name} isn't streaming from {}, so it can't receive all WAL; {fix}",
            primary.name
        ));
    }

    match model
        .replication_status()
        .iter()
        .find(|r| r.upstream.as_ref() == Some(&primary.name) && is_standby_behind_cut(model, r))
    {
        Some(r) => Err(format!(
            "{0} is silent: {1} would wait for it until wal_sender_timeout before it stops; `heal` or `kill {0}` first",
            r.name, primary.name
        )),
        None => Ok(()),
    }
}

fn advice_to_resume_streaming(model: Model, node: &Node, from: &NodeName) -> String {
    let name = &node.name;
    if model.is_link_cut(from, name) {
        return format!("`heal {from} {name}` first");
    }
    if model.is_fetching_from_archive(node) {
        return format!("{name} is catching up from the archive: wait until it is streaming");
    }
    if model.standby_status(node).link == LinkStatus::Forked || model.slot_of(node).is_some_and(|slot| slot.is_lost()) {
        return Diagnoser(model).suggest_rejoin(name, "makes it stream again");
    }

    format!("`why {name}` shows the cause and the next step")
}

/// Whether the standby still counts as connected although its link is cut, noticed yet or not. A shutdown waits until
/// each connected standby has confirmed everything, and such a standby can't.
fn is_standby_behind_cut(model: Model, standby: &StandbyStatus) -> bool {
    let cut = |up: &NodeName| model.is_link_cut(up, &standby.name);
    match standby.link {
        LinkStatus::LastKnown { .. } => true,
        LinkStatus::Connected(_) => standby.upstream.as_ref().is_some_and(cut),
        LinkStatus::Disconnected | LinkStatus::Forked | LinkStatus::Unseen => false,
    }
}

fn validate_failover(model: Model, allow_loss: bool) -> ValidationResult {
    // A waiting election continues with the answers that it has.
    if allow_loss && model.waiting_election().is_some() {
        return Ok(());
    }

    require_stable_topology(model)?;
    let primary = model
        .primary_node()
        .ok_or("there is no primary to replace; `promote` a standby")?;
    let is_candidate = |n: &&Node| n.is_standby() && !model.has_other_history_than_primary(n);
    let standbys: Vec<&Node> = model.nodes.iter().filter(is_candidate).collect();

    if standbys.is_empty() {
        let first = suggest_start_or_thaw(primary).map_or(String::new(), |fix| fix + " first, then ");
        return Err(format!(
            "there is no standby to fail over to; {first}`add NODE` creates one"
        ));
    }

    if !standbys.iter().any(|n| n.is_responding()) {
        let fixes: Vec<String> = standbys.iter().filter_map(|n| suggest_start_or_thaw(n)).collect();
        let fixes = if fixes.is_empty() {
            "their logs say why".to_owned()
        } else {
            fixes.join(" or ") + " first"
        };
        return Err(format!("no standby is responding, so failover is impossible: {fixes}"));
    }

    if !primary.is_responding() {
        return Ok(());
    }

    match standbys
        .iter()
        .find(|n| n.follows(&primary.name) && is_streaming(model, n))
    {
        Some(n) => Err(format!(
            "{p} is responding and {n} is streaming from it; use `switchover {n}`, or `kill {p}` first",
            p = primary.name,
            n = n.name
        )),
        None => Ok(()),
    }
}

fn suggest_start_or_thaw(node: &Node) -> Option<String> {
    match node.state {
        NodeState::Frozen => Some(format!("`thaw {}`", node.name)),
        NodeState::Exited(_) => Some(format!("`start {}`", node.name)),
        NodeState::Created | NodeState::Running | NodeState::Unknown => None,
    }
}

fn validate_fence(model: Model, name: &NodeName) -> ValidationResult {
    require_member(model, name)?;
    require_up(model, name)?;
    if require_node(model, name)?.role() != Some(Role::Primary) {
        return Err(format!(
            "{name} is not a primary: there is nothing to fence; `kill {name}` kills it"
        ));
    }
    if other_primary(model, name).is_none() {
        return Err(format!(
            "{name} is the only primary; fencing is for stopping a second primary. `kill {name}` kills it"
        ));
    }
    Ok(())
}

/// Another running primary of this cluster.
fn other_primary(model: Model, name: &NodeName) -> Option<NodeName> {
    let is_same_cluster = |n: &Node| n.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
    let other = model
        .nodes
        .iter()
        .find(|n| n.name != *name && runs_as_primary(n) && is_same_cluster(n))?;
    Some(other.name.clone())
}

fn runs_as_primary(node: &Node) -> bool {
    node.is_running() && node.is_primary()
}

/// If the fenced node is the lab's primary, the other primary replaces it. Returns that one, and the loss risk.
fn successor_of_fenced(model: Model, name: &NodeName) -> Option<(NodeName, String)> {
    if model.primary.as_ref() != Some(name) {
        return None;
    }
    let other = other_primary(model, name)?;
    let why = format!("{name} was fenced, and {other} was kept");
    Some((other, why))
}

fn describe_handover(model: Model, handover: &HandoverResult) -> (Tone, String) {
    let name = model.primary.as_ref().map_or("no node", NodeName::as_str);
    let fork = handover
        .fork
        .map_or(String::new(), |lsn| format!(", forked off at {lsn}"));
    let last = model.handovers.last();
    let risk = last.and_then(|last| last.loss_risk.as_ref().or(last.earlier_rule_risk.as_ref()));
    let (tone, rule) = describe_carried_rule(last.map_or("", |last| &last.old_rule), &handover.names);

    let text = format!(
        "{name} is the primary on timeline {}{fork}; {rule}{}",
        handover.timeline,
        describe_loss_risk(risk)
    );
    (if risk.is_some() { Tone::Warn } else { tone }, text)
}

/// Compares the new primary's `synchronous_standby_names` with the old primary's.
fn describe_carried_rule(earlier: &str, names: &str) -> (Tone, String) {
    let [old, new] = [earlier, names].map(|text| SyncRule::from_setting(text).unwrap_or_default());
    if new.required_confirmations() < old.required_confirmations() {
        let text = if names.is_empty() {
            format!("the rule {earlier} lists no other standby and was removed: commits won't wait for a standby")
        } else {
            format!("the rule was weakened from {earlier} to {names}, because too few of its standbys are left")
        };
        return (Tone::Warn, text);
    }
    if names.is_empty() {
        return (Tone::Plain, "there is no synchronous rule".to_owned());
    }

    let has_spare =
        |rule: &SyncRule| rule.has_wildcard() || rule.names().len() > rule.required_confirmations() as usize;
    if has_spare(&old) && !has_spare(&new) {
        return (
            Tone::Warn,
            format!("the rule was carried over: {names}, with no spare standby left"),
        );
    }
    (Tone::Good, format!("the rule was carried over: {names}"))
}

/// Why promoting this standby now would count as an unsafe election.
fn why_promotion_is_unsafe(model: Model, node: &NodeName) -> Option<String> {
    let split_brain = model.split_brain_risk(node);
    split_brain.or_else(|| model.promotion_loss_risk(node, None, model.shared))
}

/// Why promoting this standby now could lose acknowledged writes. Even a safe election only considers the current rule.
fn promotion_risk(model: Model, node: &NodeName) -> Option<String> {
    why_promotion_is_unsafe(model, node).or_else(|| model.sampled_earlier_rule_risk(node))
}

/// The sentence that ends the result of a promotion with this risk.
pub(super) fn describe_loss_risk(risk: Option<&String>) -> String {
    risk.map_or(String::new(), |why| format!(". Acknowledged writes may be lost: {why}"))
}

fn describe_fence(model: Model, name: &NodeName) -> String {
    let primaries = model.primary_node().into_iter().chain(model.rival_primaries());
    let remaining: Vec<&str> = primaries
        .filter(|n| n.name != *name && runs_as_primary(n))
        .map(|n| n.name.as_str())
        .collect();

    match remaining.as_slice() {
        [] => format!("{name} is fenced: no primary is running"),
        [only] => format!(
            "{name} is fenced: {only} is the only running primary. {}",
            Diagnoser(model).suggest_rejoin(name, "brings it back")
        ),
        several => format!("{name} is fenced; {} are still primaries", several.join(" and ")),
    }
}
