//! Turns the rows that `verify` has read into a verdict, and puts that into words.

use replab_cluster::work::loss_status::{ChangeLoss, Doubt, Loss};
use replab_cluster::work::verdict::{self, SplitBrainSide, Verdict, Verification, VerificationInput};
use replab_cluster::{Model, ModelMut, Op};
use replab_data::NodeName;
use replab_data::nodes::topology::lab_identity_text;
use replab_data::primaries::row_changes;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::node_rows::ClusterReading;
use replab_data::work::write_ids::{WriteIds, count_ids, format_first_ids, ids_difference, ids_union};

/// Compares the rows that `verify` has read with the ledger, and keeps the verdict.
pub(super) fn record_verification(model: &mut ModelMut, reading: &ClusterReading, op: &Op) {
    let mut reading = reading.clone();
    let has_subscriptions = !model.shared.subscription_status.is_empty();
    let foreign = if has_subscriptions {
        reading.take_other_groups_rows(&model.client_id_range(), model.primary.as_ref())
    } else {
        WriteIds::default()
    };

    let ledger = op.ledger.clone().unwrap_or_else(|| model.ledger.clone());
    let rivals: Vec<NodeName> = model.rival_primaries().map(|n| n.name.clone()).collect();
    let mut verification = verdict::evaluate(&VerificationInput {
        at: model.shared.now,
        ledger: &ledger,
        ledger_after: &model.ledger,
        reading: &reading,
        primary: model.primary.as_ref(),
        system_identifier: model.system_identifier,
        marker: &lab_identity_text(&model.shared.lab, model.group_name.as_ref()),
        rivals: &rivals,
    });

    verification.asked = op.since;
    if verification.lost > 0 {
        verification.other_cause = describe_deletes(&reading)
            .or_else(|| describe_loss_without_failover(model.view()))
            .or_else(|| describe_patronis_rule_changes(model.view(), &verification));
    }
    verification.lost_transactions = model.view().disclosed_lost_transactions();
    if has_subscriptions {
        verification.acked = ids_union(&ledger.acked, &ledger.warned);
        verification.foreign = foreign;
        let own_rows = model.primary.as_ref().and_then(|name| reading.nodes.get(name)?.rows());
        verification.own_rows = own_rows.cloned().unwrap_or_default();
        // Subscribers already get a commit that is still waiting for a standby, and that is invisible here.
        let finished_writes = if model.view().has_long_waits() {
            verification.acked.clone()
        } else {
            ids_union(&verification.acked, &ledger.unknown)
        };
        if model.timelines.len() > 1 {
            verification.absent_rows = ids_difference(&finished_writes, &verification.own_rows);
        }
    }

    if model.view().is_changing_primary() {
        let why = "a promotion is in progress".to_owned();
        verification = Verification {
            evaluated: false,
            lost: 0,
            stranded: 0,
            lost_transactions: None,
            verdict: Verdict::Unknown(why),
            ..verification
        };
    }

    // The lab can't tell which rows a DELETE has removed.
    if verification.evaluated && reading.deleted.is_empty() {
        model.assign_lost_writes(&mut verification);
    }
    add_other_losses(model.view(), &mut verification);
    model.verification = Some(verification);
}

/// Adds what the rows of the lab's clients don't show.
fn add_other_losses(model: Model, verification: &mut Verification) {
    let changes = model.primary_changes.iter();
    let losses: Vec<Option<ChangeLoss>> = changes.map(|change| model.disclosed_loss_of(change)).collect();
    verification.are_changes_lossless = losses.iter().all(|loss| loss.as_ref().is_some_and(Loss::is_nothing));
    verification.primaries_may_differ |= model.may_users_rows_differ();
    for loss in losses {
        // The verdict describes a split brain itself.
        if let Some(Loss::Unknown(doubt)) = loss
            && !matches!(doubt, Doubt::SecondPrimary(_))
        {
            verification.doubt = Some(doubt);
        }
    }
    if let Some((_, doubt)) = model.unverifiable_crash() {
        verification.are_changes_lossless = false;
        verification.doubt = Some(doubt);
    }
}

/// The `DELETE`s on the writer's table that the servers have counted.
fn describe_deletes(reading: &ClusterReading) -> Option<String> {
    if reading.deleted.is_empty() {
        return None;
    }

    let of_node = |(node, rows): (&NodeName, &u64)| format!("{} on {node}", count_with_noun(*rows, "row"));
    let deletes: Vec<String> = reading.deleted.iter().map(of_node).collect();
    Some(format!(
        "a DELETE has removed {}, which no rule protects against",
        deletes.join(" and ")
    ))
}

/// What may have removed acknowledged writes, if no other node has ever been a primary and no crash can have.
fn describe_loss_without_failover(model: Model) -> Option<String> {
    let primary = model.primary.as_ref()?;
    let had_other_primary = model.timelines.iter().any(|timeline| timeline.node != *primary);
    if had_other_primary || model.ledger.had_unflushed_commits {
        return None;
    }

    Some(if model.timelines.len() > 1 {
        format!("there was no failover, but {primary} has gone through a restore, which no rule protects against")
    } else {
        format!("there was no failover, so the rows were deleted on {primary}, or its files were changed")
    })
}

/// How Patroni came to promote a standby that was missing guaranteed writes.
fn describe_patronis_rule_changes(model: Model, verification: &Verification) -> Option<String> {
    let changes = &model.patroni.as_ref()?.leadership.rule_changes;
    (verification.lost_guaranteed > 0 && !changes.is_empty()).then(|| changes.join("; "))
}

pub(super) fn describe_verdict(model: Model) -> (Tone, String) {
    let Some(verification) = &model.verification else {
        return (Tone::Bad, "nothing was read".to_owned());
    };

    let tone = match verification.verdict {
        Verdict::Sound if verification.is_healthy() && !model.has_row_gap() => Tone::Good,
        Verdict::Sound => Tone::Warn,
        Verdict::Unknown(_) | Verdict::Broken(_) => Tone::Bad,
    };

    let verdict = if verification.has_loss() {
        verification.headline()
    } else {
        format!(
            "{}; {}",
            verification.describe_guarantee(),
            verification.describe_losses()
        )
    };

    let mut parts = vec![verdict];
    for (node, side) in &verification.sides {
        parts.push(describe_split_brain_side(node, side));
    }
    for (_, writes) in verification.describe_writes_per_node() {
        parts.push(writes);
    }
    if let Some(lost_changes) = verification
        .written
        .as_deref()
        .and_then(row_changes::describe_lost_changes)
    {
        parts.push(lost_changes);
    }
    (tone, parts.join("; "))
}

fn describe_split_brain_side(node: &NodeName, side: &SplitBrainSide) -> String {
    match count_ids(&side.only) {
        0 => format!("{node} has no writer rows that the others don't have"),
        rows => format!(
            "only {node} has {} from the writer ({})",
            count_with_noun(rows, "row"),
            format_first_ids(&side.only)
        ),
    }
}
