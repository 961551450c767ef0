//! `rejoin`: whether a node may become a standby again, which primary it follows, and what it loses.

use replab_cluster::command::{Command, MemberCommand};
use replab_cluster::effect::Effect;
use replab_cluster::failover::primary_change::ChangeKind;
use replab_cluster::failover::promotion;
use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::roles;
use replab_cluster::old_rules::OldRule;
use replab_cluster::symptom::Symptom;
use replab_cluster::{Model, ModelMut};
use replab_data::action::RejoinMethod;
use replab_data::durations::format_seconds;
use replab_data::failover::histories::{Rejoined, RejoinedBy};
use replab_data::failover::transactions::TransactionCount;
use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_data::text::{count_with_noun, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::work::write_ids::{WriteIds, count_ids, format_first_ids, ids_intersection, ids_union};
use replab_data::{NodeName, OpId, Stamp};

use crate::Diagnoser;
use crate::commands::checks::{
    is_streaming, require_no_handover, require_no_pending_start, require_node, require_running,
};
use crate::commands::handler::ValidationResult;
use crate::commands::handover::describe_loss_risk;
use crate::commands::role_changes::require_usable_source;
use crate::diagnosis::findings::Finding;

/// What the user should know before confirming that this node rejoins.
pub(super) fn confirmation_warning(model: Model, node: &NodeName) -> String {
    let replacement = match old_and_replacement_primary(model) {
        Some((old, new)) => format!("{old} is down: {new} becomes the lab's primary. "),
        None => String::new(),
    };
    let discard = Diagnoser(model)
        .warn_of_discard(node)
        .unwrap_or_else(|| "It has no committed transaction that the primary lacks.".to_owned());
    format!(
        "{replacement}{node} will become a standby. {discard} Its unarchived WAL and its changes to pg_hba.conf are not \
         kept. This can't be undone."
    )
}

/// The lab's primary and the one that replaces it, if a rejoining server follows another one.
fn old_and_replacement_primary(model: Model) -> Option<(NodeName, NodeName)> {
    let new = &Diagnoser(model).primary_to_follow()?.name;
    let old = model.primary.as_ref()?;
    (old != new).then(|| (old.clone(), new.clone()))
}

/// If the lab's primary is down and exactly one other primary runs, makes that one the lab's primary.
pub(super) fn adopt_running_primary(model: &mut ModelMut) -> Vec<Effect> {
    let Some((old, new)) = old_and_replacement_primary(model.view()) else {
        return Vec::new();
    };
    let why = format!("{old} was down, and {new} was kept");
    let text = format!("{old} is down: {new} becomes the lab's primary");
    model.log(
        EntryKind::PrimaryChanged,
        Tone::Warn,
        text + &describe_loss_risk(Some(&why)),
    );
    promotion::become_primary(model, &new, ChangeKind::Kept, Some(why))
}

/// Checks that this node may rejoin. Another rejoin is no obstacle: several nodes may rejoin the same primary at once.
pub(super) fn validate_rejoin(model: Model, name: &NodeName, method: Option<RejoinMethod>) -> ValidationResult {
    require_no_handover(model)?;
    let node = require_node(model, name)?;
    require_no_pending_start(model, name)?;

    let primary = Diagnoser(model)
        .primary_to_follow()
        .ok_or("there is no primary to follow; promote a standby first")?;
    if primary.name == *name {
        let rival = model.rival_primaries().map(|n| &n.name).find(|n| *n != name);
        return Err(match (&node.state, rival) {
            (NodeState::Running, Some(rival)) => format!(
                "{name} is the lab's primary, and {rival} is a primary too; `why` shows how to keep either, and what \
                 that discards"
            ),
            (NodeState::Running, None) => {
                format!("{name} is the only running primary: there is no node for it to follow")
            }
            (_, Some(rival)) => {
                format!("several other primaries are running besides {name}: `fence {rival}`, or another one, first")
            }
            _ if Diagnoser(model).repairs().is_some() => {
                format!("{name} was the last primary, and another server has commits of its own; ask `why` first")
            }
            _ => format!("{name} was the last primary: `start {name}`, or promote a standby first"),
        });
    }

    if node.is_gone {
        return Err(format!(
            "{name}'s container was removed, and its data with it; `remove {name}`, then `add {name}`"
        ));
    }
    require_running(model, &primary.name)?;
    require_usable_source(model, primary)?;
    if model.rival_primaries().any(|rival| rival.name == *name) {
        return Err(format!(
            "{name} is running as a primary alongside {} and may still acknowledge writes; `fence {name}` first",
            primary.name
        ));
    }

    if node.is_frozen() {
        return Err(format!("{name} is frozen; `thaw {name}` or `kill {name}` first"));
    }

    if let Some(sample) = &node.sample
        && Some(sample.system_identifier) != model.system_identifier
    {
        return Err(format!(
            "{name} is a separate cluster: its system identifier differs, so it can never follow; `remove {name}` removes it"
        ));
    }

    if model
        .shared
        .links
        .is_cut(&name.clone().into(), &primary.name.clone().into())
    {
        return Err(format!(
            "the link between {name} and {0} is cut; `heal {name} {0}` first",
            primary.name
        ));
    }

    if method == Some(RejoinMethod::Rewind)
        && let Some(why) = model.history_pair(name, &primary.name).describe_timeline_id_clash()
    {
        return Err(format!(
            "pg_rewind would confuse the timelines: {why}; `rejoin {name}` rebuilds it"
        ));
    }

    // A pause is no reason to rejoin.
    let breaks_it = |finding: &Finding| {
        const OF_REPLICATION: [Symptom; 5] = [
            Symptom::Stopping,
            Symptom::NoAnswer,
            Symptom::Diverged,
            Symptom::NotConnected,
            Symptom::NotReplaying,
        ];
        let is_of_no_use = matches!(finding.symptom, Symptom::NoLogin | Symptom::FollowsRival)
            && !model.shared.has_old_rule(OldRule::StreamingStandbyCannotRejoin);
        (OF_REPLICATION.contains(&finding.symptom) || is_of_no_use) && Diagnoser(model).needs_badge(finding)
    };
    let is_broken = Diagnoser(model).findings_of(node).iter().any(breaks_it);
    // A standby that is past the fork may stream for a moment before PostgreSQL notices.
    let own = model.transactions_only_on(node, primary);
    let has_diverged = model.has_other_history_than_primary(node) || own.is_some_and(|own| own.transactions > 0);
    let healthy = node.is_standby() && is_streaming(model, node) && !is_broken && !has_diverged;
    if healthy {
        let upstream = node.upstream.as_ref().unwrap_or(&primary.name);
        let follow = if *upstream == primary.name {
            String::new()
        } else {
            format!("; `follow {name} {}` repoints it", primary.name)
        };
        return Err(format!(
            "{name} is a healthy standby: it is streaming from {upstream}{follow}"
        ));
    }
    Ok(())
}

/// Warns before the rejoin begins if a timeline that only the node has shares its number with one of the primary's.
pub(super) fn warn_of_timeline_id_clash(model: &mut ModelMut, node: &NodeName) {
    let Some(source) = model.primary.clone() else { return };
    if let Some(why) = model.history_pair(node, &source).describe_timeline_id_clash() {
        let text = format!(
            "{node} has diverged from {source}: {why}. PostgreSQL compares only timeline numbers, so neither \
             streaming nor pg_rewind would notice. The rows that only {node} has are counted where they can be read, \
             then {node} is rebuilt"
        );
        model.log(EntryKind::TimelineIdClash, Tone::Warn, text);
    }
}

/// Records that the node is a running standby again, and forgets what was known about its old data.
pub(super) fn on_rejoined(model: &mut ModelMut, id: OpId, name: &NodeName, output: &OpOutput) {
    let OpOutput::Rejoined(rejoined) = output else { return };
    let old_write_target = model.write_target_name().cloned();
    let rejoined = Rejoined {
        discarded_transactions: model.wal_counts.take_discard(name),
        ..rejoined.clone()
    };
    roles::set_standby_of(model, name, &rejoined.source);
    model.set_node_state_after(id, name, NodeState::Running);
    if let Some(node) = model.node_mut(name) {
        node.phase = None;
    }

    model.leave_waiting_behind(old_write_target.as_ref());
    model.group.rejoins.push((model.shared.now, name.clone(), rejoined));
    model.forget_replaced_data(name);
}

/// Reports the rows that only the rejoining node has, before they are discarded.
pub fn report_stranded_rows(model: &mut ModelMut, id: OpId, stranded_ids: &WriteIds) {
    if stranded_ids.is_empty() {
        return;
    }
    let command = model.shared.ops.get(&id).and_then(|op| op.command.as_ref());
    let Some(Command::Member(MemberCommand::Rejoin { node, .. })) = command else {
        return;
    };

    let node = node.clone();
    let text = describe_stranded(model.view(), &node, stranded_ids);
    model.log(EntryKind::StrandedRows, Tone::Warn, text);
}

fn describe_stranded(model: Model, node: &NodeName, stranded_ids: &WriteIds) -> String {
    let rows = count_ids(stranded_ids);
    let acked = count_acknowledged(model, stranded_ids);
    format!(
        "{} from the writer {} only on {node}: stranded ({}), {acked} of them acknowledged",
        count_with_noun(rows, "row"),
        singular_or_plural(rows, "is", "are"),
        format_first_ids(stranded_ids)
    )
}

/// How many of these writes were acknowledged, with or without a warning.
fn count_acknowledged(model: Model, ids: &WriteIds) -> u64 {
    let acknowledged = ids_union(&model.ledger.acked, &model.ledger.warned);
    count_ids(&ids_intersection(ids, &acknowledged))
}

/// The journal message for a rejoin that began at `started`: its method, where the histories had forked, and what was
/// discarded.
pub(super) fn describe_rejoin(model: Model, node: &NodeName, rejoined: &Rejoined, started: Stamp) -> (Tone, String) {
    let source = &rejoined.source;
    let method = match rejoined.method {
        RejoinedBy::Straight => format!("{node} had nothing that {source} doesn't have"),
        RejoinedBy::Rewound => format!("pg_rewind rewound {node}"),
        RejoinedBy::Rebuilt => format!("pg_basebackup rebuilt {node}"),
    };
    let fallback = rejoined
        .fallback_reason
        .as_ref()
        .map_or(String::new(), |why| format!(" ({why})"));

    let fork = match rejoined.fork.zip(rejoined.end) {
        Some((fork, end)) if end > fork => format!("; {node}'s history had forked from {source}'s at {fork}"),
        _ => String::new(),
    };

    let rows = match &rejoined.discarded_rows {
        Err(why) => format!("; the writer's rows that only {node} had could not be counted: {why}"),
        Ok(only) if only.is_empty() && matches!(rejoined.method, RejoinedBy::Straight) => String::new(),
        Ok(only) if only.is_empty() => format!("; {node} had no row from the writer that {source} doesn't have"),
        Ok(only) => {
            let row_count = count_ids(only);
            let acked = count_acknowledged(model, only);
            let rows = count_with_noun(row_count, "row");
            let are = singular_or_plural(row_count, "is", "are");
            format!(
                "; {rows} from the writer that only {node} had ({}) {are} discarded, {acked} of them acknowledged",
                format_first_ids(only)
            )
        }
    };

    let stored = model.rejoins.iter().rfind(|(_, name, _)| name == node);
    let discarded = stored.and_then(|(.., how)| how.discarded_transactions.as_ref());
    let unlogged = match discarded.and_then(TransactionCount::describe_unlogged_rows) {
        Some(rows) if !model.shared.disclosure().hides_causes => format!("; {rows} are discarded"),
        _ => String::new(),
    };
    let discarded = discarded.filter(|count| count.may_have_transactions());
    let transactions = match discarded {
        Some(_) if model.shared.disclosure().hides_causes => String::new(),
        Some(count) => match count.describe_transactions() {
            Some(text) => format!(
                "; {text} {} discarded",
                singular_or_plural(count.transactions, "is", "are")
            ),
            None => "; it is unknown whether other transactions were discarded".to_owned(),
        },
        None => String::new(),
    };

    let is_lossless =
        rejoined.discarded_rows.as_ref().is_ok_and(WriteIds::is_empty) && discarded.is_none() && unlogged.is_empty();
    let tone = if is_lossless { Tone::Good } else { Tone::Warn };
    let seconds = format_seconds(model.shared.now.ms_since(started));
    let text =
        format!("{node} follows {source} after {seconds}: {method}{fallback}{fork}{transactions}{unlogged}{rows}");
    (tone, text)
}
