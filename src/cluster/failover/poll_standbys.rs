//! How a failover runs: the primary is watched, the standbys are polled, one is elected.
//! `detector` and `election` decide; this module turns their decisions into effects, timestamps and journal entries.

use replab_data::action::{Action, PowerAction};
use replab_data::durations::format_delay;
use replab_data::failover::{PollAnswer, Probe};
use replab_data::nodes::sample::NodeState;
use replab_data::text::{joined, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::{ExactStep, NodeName, OpId, Stamp};

use crate::command::{Command, CommandOrigin, HandoverCommand};
use crate::decisions::{Decision, ElectionStep};
use crate::effect::Effect;
use crate::failover::detector::{AutoFailover, FailoverCause};
use crate::failover::election::{Election, ElectionResult, describe_missing_quorum};
use crate::failover::handover::{Handover, HandoverKind, PollPurpose};
use crate::failover::promotion::prepare_writer;
use crate::journal::{EntryKind, JournalEntry};
use crate::old_rules::OldRule;
use crate::{Model, ModelMut, Node, Op};

/// An election that waits polls again after this long.
const POLL_INTERVAL_MS: u64 = 250;
/// An election waits this long for a primary that was started meanwhile: crash recovery takes a second or two.
const STARTUP_GRACE_MS: u64 = 10_000;
/// A user's failover keeps polling for this long while a standby that it needs is only slow.
const SLOW_STANDBY_GRACE_MS: u64 = 5_000;
/// An automatic failover that failed isn't tried again before this.
const RETRY_DELAY_MS: u64 = 5_000;

/// Applies `auto-failover`: starts or stops the probes.
pub fn set_auto_failover(model: &mut ModelMut, auto: Option<AutoFailover>) -> Effect {
    // What was seen before stays valid if only the settings change.
    if model.detector.auto.is_none() {
        model.group.detector.reset(model.shared.now);
    }
    model.detector.auto.clone_from(&auto);
    Effect::Probe(auto.map(|a| a.probe_interval_ms()))
}

/// Records a probe, and starts a failover if the primary is gone.
pub fn on_probe(model: &mut ModelMut, node: &NodeName, probe: &Probe) -> Vec<Effect> {
    let primary = model.group.primary.as_ref();
    let is_newly_full = model
        .group
        .detector
        .record_probe_is_newly_full(model.shared.now, node, probe, primary);
    if is_newly_full {
        let text = format!(
            "{node} is full (too many clients). It counts as alive; the failure detector keeps trying to connect"
        );
        model.log(EntryKind::ProbeRefused, Tone::Warn, text);
    }
    fail_over_if_primary_dead(model)
}

/// Asks the detector, and begins a failover when the primary is gone.
pub fn fail_over_if_primary_dead(model: &mut ModelMut) -> Vec<Effect> {
    if model.detector.auto.is_none() {
        return Vec::new();
    }
    let Some(primary) = model.primary.clone() else {
        return Vec::new();
    };

    let now = model.shared.now;
    let busy = model.view().primary_may_change() || model.seen_promotion.is_some();
    let interrupts_streaming = |c: &Command| c.facts().repoints || c.facts().cuts_links;
    if busy || model.view().active_commands().any(interrupts_streaming) {
        model.detector.reset_lag_timers(now);
    }

    let witnesses = model.standbys_able_to_stream(&primary);
    let Some(cause) = model.detector.detect_primary_failure(now, &primary, &witnesses) else {
        return Vec::new();
    };

    let failed =
        |h: &Handover| h.failed.is_some() && !h.cancelled && h.kind != HandoverKind::Failover(FailoverCause::Ordered);
    let too_soon = |h: &Handover| failed(h) && now.ms_since(h.detected_or_started_at()) < RETRY_DELAY_MS;
    if busy || model.handovers.last().is_some_and(too_soon) || !model.nodes.iter().any(Node::is_standby) {
        return Vec::new();
    }

    let proposal = Decision::Failover {
        group: model.number,
        op: OpId(model.shared.next_op),
        cause,
    };
    match model.shared.decisions.decide(proposal) {
        Some(Decision::Failover { op, cause, .. }) => start_automatic_failover(model, op, cause),
        _ => Vec::new(),
    }
}

pub fn start_automatic_failover(model: &mut ModelMut, id: OpId, cause: FailoverCause) -> Vec<Effect> {
    let Some(primary) = model.primary.clone() else {
        return Vec::new();
    };

    let allow_loss = model.detector.auto.as_ref().is_some_and(|a| a.allow_loss);
    let then = if cause == FailoverCause::CutOff {
        "starting a failover"
    } else {
        "it is presumed dead"
    };

    model.log(
        EntryKind::PrimaryFailed,
        Tone::Bad,
        format!("{primary} {}: {then}", cause.description()),
    );

    model.register_op(
        id,
        Some(HandoverCommand::Failover { allow_loss }.into()),
        CommandOrigin::Lab,
    );
    start_failover(model, id, cause, model.detector.last_answered_at(&primary));
    vec![Effect::Run(id, poll_action(model.view(), 0))]
}

/// A user's `failover` or `switchover` begins.
pub fn start_requested_handover(model: &mut ModelMut, id: OpId, kind: HandoverKind) {
    if let HandoverKind::Failover(cause) = kind {
        return start_failover(model, id, cause, model.primary_node().and_then(|n| n.sampled_at));
    }

    let old = model.primary.clone();
    let now = model.shared.now;
    model.handovers.push(Handover {
        op: id,
        kind,
        old,
        started_at: now,
        exact: true,
        ..Handover::default()
    });
}

/// Records a failover. It starts at its fault if the lab injected one, else when the primary last answered.
fn start_failover(model: &mut ModelMut, id: OpId, cause: FailoverCause, last_healthy: Option<Stamp>) {
    let now = model.shared.now;
    let fault = model.fault_start(cause);
    let failover = Handover {
        op: id,
        kind: HandoverKind::Failover(cause),
        old: model.primary.clone(),
        started_at: fault.or(last_healthy).unwrap_or(now),
        exact: fault.is_some(),
        detected: Some(now),
        purpose: next_poll_purpose(model.view(), 0),
        ..Handover::default()
    };
    model.handovers.push(failover);
}

/// The action that polls the standbys. A primary that has ended is fenced before the first poll, if wanted, so that it
/// stays down. One that may still run isn't fenced for an election that may come to nothing (see `fence_and_poll`).
pub fn poll_action(model: Model, delay_ms: u64) -> Action {
    let fence = delay_ms == 0 && wants_fencing(model) && will_primary_have_stopped(model, delay_ms);
    let count_only = next_poll_purpose(model, delay_ms) == PollPurpose::Quorum;
    Action::PollStandbys {
        standbys: election_candidates(model),
        fence: if fence { model.primary.clone() } else { None },
        after_ms: delay_ms,
        count_only,
    }
}

/// What a poll that begins now is for.
fn next_poll_purpose(model: Model, delay_ms: u64) -> PollPurpose {
    if wants_fencing(model) && !will_primary_have_stopped(model, delay_ms) {
        PollPurpose::Quorum
    } else {
        PollPurpose::Elect
    }
}

fn wants_fencing(model: Model) -> bool {
    model.detector.auto.as_ref().is_none_or(|a| a.fence)
}

/// Whether the primary can write nothing more by the time that a poll is answered which begins after `delay_ms`. A
/// primary that a command is just killing counts for the first poll: fencing it then does no further damage.
fn will_primary_have_stopped(model: Model, delay_ms: u64) -> bool {
    let killed = |p: &Node| {
        model
            .active_commands()
            .any(|c| *c == Command::power(PowerAction::Kill, p.name.clone()))
    };
    let ended = |p: &Node| p.is_down() || (delay_ms == 0 && killed(p));
    model.primary_node().is_some_and(ended)
}

fn poll_again(model: &mut ModelMut, id: OpId) -> Vec<Effect> {
    let purpose = next_poll_purpose(model.view(), POLL_INTERVAL_MS);
    if let Some(h) = model.handover_mut(id) {
        h.purpose = purpose;
    }
    vec![Effect::Run(id, poll_action(model.view(), POLL_INTERVAL_MS))]
}

/// Enough standbys have answered: fences the old primary, and polls once more, since it
/// may have written on. What it has sent by then still arrives, and nothing more can come.
fn fence_and_poll(model: &mut ModelMut, id: OpId) -> Vec<Effect> {
    if let Some(old) = model.primary_node().filter(|node| node.is_responding()) {
        let text = format!(
            "{} is still responding, so it is being fenced: killed before a standby is promoted",
            old.name
        );
        model.log(EntryKind::Fencing, Tone::Warn, text);
    }

    if let Some(h) = model.handover_mut(id) {
        h.purpose = PollPurpose::FenceAndElect;
        h.waits_for.clear();
    }

    let standbys = election_candidates(model.view());
    let fence = model.primary.clone();
    vec![Effect::Run(
        id,
        Action::PollStandbys {
            standbys,
            fence,
            after_ms: 0,
            count_only: false,
        },
    )]
}

/// Whether the primary was started or thawed while the election waited.
fn was_primary_revived(model: Model, waiting: &Handover) -> bool {
    model
        .primary_node()
        .is_some_and(|p| p.is_running() && p.state_since > waiting.detected_or_started_at())
}

/// Whether the primary was revived while the election waited, and may still be coming up: then it isn't fenced, and no
/// other node promoted.
fn may_old_primary_be_starting(model: Model) -> bool {
    // `Model::waiting_election` misses the election while the result of its operation is being processed.
    let waiting = model.handovers.last().filter(|h| !h.waits_for.is_empty());
    let in_time = |p: &Node| model.shared.now.ms_since(p.state_since) < STARTUP_GRACE_MS;
    waiting.is_some_and(|h| was_primary_revived(model, h)) && model.primary_node().is_some_and(in_time)
}

/// Whether a standby has missed the poll although it answers the lab's samples, as happens on a busy machine.
fn may_standby_be_slow(model: Model, standbys: &[NodeName], answers: &[PollAnswer]) -> bool {
    let is_recent = |h: &Handover| model.shared.now.ms_since(h.detected_or_started_at()) < SLOW_STANDBY_GRACE_MS;
    let is_slow = |name: &NodeName| {
        let has_answered = answers.iter().any(|answer| answer.node == *name);
        !has_answered && model.node(name).is_some_and(Node::is_responding)
    };
    !model.shared.has_old_rule(OldRule::SlowStandbyFailsElection)
        && model.handovers.last().is_some_and(is_recent)
        && standbys.iter().any(is_slow)
}

/// Whether the old primary answers as a primary again, and the reason for the failover is over.
fn is_old_primary_back(model: Model, waiting: &Handover) -> bool {
    let Some(primary) = model.primary_node().filter(|p| p.accepts_writes()) else {
        return false;
    };

    let is_cause_gone = if waiting.kind == HandoverKind::Failover(FailoverCause::CutOff) {
        model
            .standbys_of(&primary.name)
            .any(|n| model.detector.is_caught_up(&n.name))
    } else {
        model.detector.last_answered_at(&primary.name) > Some(waiting.detected_or_started_at())
    };
    is_cause_gone || was_primary_revived(model, waiting)
}

fn cancel_election(model: &mut ModelMut, id: OpId, why: &str) {
    // What the detector has seen led to this failover, and must not lead to the next.
    model.group.detector.reset(model.shared.now);
    if let Some(handover) = model.handover_mut(id) {
        handover.cancelled = true;
    }
    model.log(EntryKind::ElectionCancelled, Tone::Good, why);
}

/// Why an election is no longer needed: another node has become the primary, or the old one is back.
fn obsolete_election_reason(model: Model, id: OpId) -> Option<String> {
    let election = model.handovers.last().filter(|h| h.op == id)?;
    let primary = model.primary.as_ref()?;
    if election.old.as_ref() != Some(primary) {
        return Some(format!("{primary} has become the primary in the meantime"));
    }
    (!election.waits_for.is_empty() && is_old_primary_back(model, election)).then(|| format!("{primary} is back"))
}

/// The standbys of this cluster whose history hasn't diverged from the primary's.
fn election_candidates(model: Model) -> Vec<NodeName> {
    let ours = |n: &Node| n.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
    model
        .nodes
        .iter()
        .filter(|n| n.is_standby() && !model.has_other_history_than_primary(n) && ours(n))
        .map(|n| n.name.clone())
        .collect()
}

/// Why an election has promoted nobody.
pub enum ElectionEnd {
    Cancelled(String),
    Failed(String),
}

/// The standbys have answered: one is elected, the old primary is fenced first, or more answers are needed. An error
/// ends the operation.
pub fn on_poll_result(
    model: &mut ModelMut,
    id: OpId,
    op: &Op,
    answers: &[PollAnswer],
    steps: Vec<ExactStep>,
) -> Result<Vec<Effect>, ElectionEnd> {
    let (proposal, loss_risk) = match obsolete_election_reason(model.view(), id) {
        Some(why) => (ElectionStep::Cancel(format!("{why}: no failover")), None),
        None => evaluate_poll(model, id, op, answers).unwrap_or_else(|why| (ElectionStep::Fail(why), None)),
    };
    let Some(Decision::Election(_, step)) = model.shared.decisions.decide(Decision::Election(id, proposal)) else {
        model.shared.report_drift("the result of an election is missing");
        return Ok(Vec::new());
    };

    match step {
        ElectionStep::PollAgain => Ok(poll_again(model, id)),
        ElectionStep::Fence => Ok(fence_and_poll(model, id)),
        ElectionStep::Promote(node) => {
            let positions = promotable_positions(model.view(), answers);
            report_election(model, id, &positions, &node, loss_risk.as_deref(), steps);
            Ok(promote_elected_standby(model, id, node, loss_risk))
        }
        ElectionStep::Cancel(why) => {
            cancel_election(model, id, &why);
            Err(ElectionEnd::Cancelled(why))
        }
        ElectionStep::Fail(why) => Err(ElectionEnd::Failed(why)),
    }
}

/// Records the answers, and proposes the next step. A promotion comes with the reason why it may lose writes, if any.
fn evaluate_poll(
    model: &mut ModelMut,
    id: OpId,
    op: &Op,
    answers: &[PollAnswer],
) -> Result<(ElectionStep, Option<String>), String> {
    let is_automatic = op.origin == CommandOrigin::Lab;
    let purpose = model.handover_mut(id).map_or_default(|h| h.purpose);

    // Precedes the reason why the election fails or waits.
    let mut cost = String::new();
    if purpose == PollPurpose::FenceAndElect
        && let Some(old) = model.primary.clone()
    {
        // The old primary was killed before this poll. The engine may be slow to say so, or never do.
        model.set_node_state(&old, NodeState::Exited(Some(137)));
        cost = format!("{old} is fenced, and ");
    }

    if is_automatic && model.detector.auto.is_none() {
        return Err(format!("{cost}automatic failover was switched off"));
    }

    // `failover allow-loss` may have come while the election waited: for this election, or as a setting of the
    // detector.
    let allow_loss = op.command == Some(lossy_failover_command())
        || (is_automatic && model.detector.auto.as_ref().is_some_and(|a| a.allow_loss));

    // Manual promotion is allowed while an election waits: then no second node is promoted.
    if model.view().is_promoting() || model.seen_promotion.is_some() || may_old_primary_be_starting(model.view()) {
        return Ok((ElectionStep::PollAgain, None));
    }

    for answer in answers {
        model.record_standby_timeline(&answer.node, answer.timeline);
    }

    let rule = model.sync_rule_without_primary();
    let standbys = election_candidates(model.view());
    let received = answers;
    let delayed = model.standbys_that_stay_behind();
    let answers = &promotable_positions(model.view(), received);
    let election = Election {
        rule: rule.as_ref(),
        standbys: &standbys,
        answers,
        delayed: &delayed,
    };
    let mut result = election.elect(allow_loss);

    if let ElectionResult::Elected { node, loss_risk } = &mut result
        && let Some((why, advice)) = wal_beyond_recovery_target(model.view(), received, answers, node)
    {
        if !allow_loss {
            return Err(format!(
                "{cost}{why}. {advice}, then `failover`; `failover allow-loss` discards that WAL"
            ));
        }
        loss_risk.get_or_insert(why);
    }

    match result {
        ElectionResult::NoStandby => Err(format!("{cost}there is no standby left")),
        ElectionResult::Wait {
            have,
            need,
            missing_standbys: whom,
        } if is_automatic => {
            let hint = if answers.is_empty() {
                ""
            } else {
                " (`failover allow-loss` continues without them)"
            };

            report_election_wait(
                model,
                id,
                &format!("{cost}{}", describe_missing_quorum(have, need)),
                whom,
                hint,
            );
            Ok((ElectionStep::PollAgain, None))
        }
        ElectionResult::Wait { .. } if may_standby_be_slow(model.view(), &standbys, received) => {
            Ok((ElectionStep::PollAgain, None))
        }
        ElectionResult::Wait {
            have,
            need,
            missing_standbys: whom,
        } => {
            let so_far = describe_missing_quorum(have, need);
            let them = singular_or_plural(whom.len() as u64, "it", "them");
            Err(format!(
                "{cost}{so_far}. {} may have the newest writes. Thaw or start {them}, or risk losing those writes with \
                 `failover allow-loss`",
                whom.join(" and ")
            ))
        }
        ElectionResult::Elected { node, .. } if let Some(why) = model.describe_pausing_shortfall(&node) => {
            Err(format!(
                "{cost}{node} has the most WAL, but PostgreSQL can't promote it: it has stopped replaying ({why}). `raise {node}`, \
             then `failover`"
            ))
        }
        ElectionResult::Elected { .. } if purpose == PollPurpose::Quorum && wants_fencing(model.view()) => {
            Ok((ElectionStep::Fence, None))
        }
        ElectionResult::Elected { node, loss_risk } => Ok((ElectionStep::Promote(node), loss_risk)),
    }
}

/// The answers, each with the WAL that its standby would surely replay if it were promoted.
fn promotable_positions(model: Model, answers: &[PollAnswer]) -> Vec<PollAnswer> {
    let limit = |answer: &PollAnswer| model.node(&answer.node)?.sample.as_ref()?.promotion_limit();
    answers
        .iter()
        .map(|a| PollAnswer {
            wal: limit(a).map_or(a.wal, |at| at.min(a.wal)),
            ..a.clone()
        })
        .collect()
}

/// If a standby has received WAL that `elected` would lack, but can't replay it: that fact, and the repair.
fn wal_beyond_recovery_target(
    model: Model,
    received: &[PollAnswer],
    promotable: &[PollAnswer],
    elected: &NodeName,
) -> Option<(String, String)> {
    let winner = promotable.iter().find(|a| a.node == *elected)?;
    let ahead = received
        .iter()
        .find(|a| (a.timeline, a.wal) > (winner.timeline, winner.wal))?;
    let name = &ahead.node;
    let target = model.node(name)?.recovery_target()?;
    Some((
        format!("only {name} has the last WAL, and it stops replaying at {target}"),
        target.removal_advice(name),
    ))
}

/// Records the result of the election, and has the elected standby promoted.
fn promote_elected_standby(model: &mut ModelMut, id: OpId, node: NodeName, loss_risk: Option<String>) -> Vec<Effect> {
    if let Some(h) = model.group.handover_mut(id) {
        h.elected = Some(model.shared.now);
        h.new = Some(node.clone());
        h.loss_risk = loss_risk;
        h.waits_for.clear();
    }

    let mut effects = prepare_writer(model.view(), &node);
    let can_follow = |n: &&Node| n.name != node && n.is_running() && !model.has_other_history_than_primary(n);
    let standbys = match &model.primary {
        Some(old) => model
            .standbys_of(old)
            .filter(can_follow)
            .map(|n| n.name.clone())
            .collect(),
        None => Vec::new(),
    };

    let action = Action::Failover {
        standbys,
        rule: model.rule_for_next_primary(&node, None),
        node,
    };
    effects.push(Effect::Run(id, action));
    effects
}

/// The action that carries out a switchover.
pub fn switchover_action(model: Model, old: NodeName, node: NodeName) -> Action {
    let standbys = model
        .standbys_of(&old)
        .map(|n| n.name.clone())
        .filter(|n| *n != node)
        .collect();
    let rule = model.rule_for_next_primary(&node, Some(&old));
    Action::Switchover {
        old,
        node,
        rule,
        standbys,
    }
}

/// `failover allow-loss` while an election waits: from the next poll on, any answer is enough.
pub fn allow_loss_in_election(model: &mut ModelMut, origin: CommandOrigin) -> Option<OpId> {
    let id = model.view().waiting_election()?.op;
    let op = model.shared.ops.get_mut(&id)?;
    let command = lossy_failover_command();
    op.command = Some(command.clone());
    model.add_entry(
        JournalEntry::new(
            EntryKind::Command(command.clone()),
            Tone::Plain,
            format!("{command}: the election continues with the standbys that are responding"),
        )
        .by(origin.into()),
    );
    Some(id)
}

fn report_election_wait(model: &mut ModelMut, id: OpId, progress_text: &str, whom: Vec<String>, hint: &str) {
    let waited_for = model
        .handover_mut(id)
        .map(|h| std::mem::replace(&mut h.waits_for, whom.clone()));
    if waited_for.as_ref() != Some(&whom) {
        let whom = whom.join(", ");
        let text = format!(
            "the election is waiting for {whom}: {progress_text}; without them acknowledged writes could be lost{hint}"
        );
        model.log(EntryKind::ElectionWaits, Tone::Warn, text);
    }
}

/// Logs the winner of an election, with a warning if it may be missing acknowledged writes.
fn report_election(
    model: &mut ModelMut,
    id: OpId,
    answers: &[PollAnswer],
    node: &NodeName,
    loss_risk: Option<&str>,
    steps: Vec<ExactStep>,
) {
    let winner = answers.iter().find(|answer| answer.node == *node);
    let earlier_rule_risk = winner.and_then(|winner| model.view().earlier_rule_risk(node, winner.wal));
    let risk = loss_risk.or(earlier_rule_risk.as_deref());

    let tone = if risk.is_some() { Tone::Warn } else { Tone::Plain };
    let text = describe_election(model.view(), answers, node, risk);
    model.add_entry(JournalEntry::new(EntryKind::Elected, tone, text).with_steps(steps));
    if let Some(handover) = model.handover_mut(id) {
        handover.earlier_rule_risk = earlier_rule_risk;
        handover.elected_at_lsn = winner.map(|winner| winner.wal);
    }
}

fn describe_election(model: Model, answers: &[PollAnswer], node: &NodeName, loss_risk: Option<&str>) -> String {
    let positions = joined(answers.iter().map(|a| format!("{} at {}", a.node, a.wal)), ", ");
    let mut text = format!("{node} was elected ({positions})");
    text += &describe_delays(model, answers, node);
    if let Some(why) = loss_risk {
        text += &format!("; acknowledged writes may be lost: {why}");
    }

    if let Some(old) = model.primary_node()
        && let Some(sender) = model.foreign_senders(old).first()
    {
        let other = &sender.name;
        text += &format!(
            "; a connection called {other} also counted as a synchronous standby, so {node} may be missing writes \
             that only it confirmed"
        );
    }
    text
}

/// What apply delays meant for the election: the winner stops being a delayed copy, or a delayed standby with the same
/// WAL was passed over.
fn describe_delays(model: Model, answers: &[PollAnswer], elected: &NodeName) -> String {
    let delay = |name| model.node(name).and_then(Node::apply_delay_ms).map(format_delay);
    if let Some(delay) = delay(elected) {
        return format!(
            "; {elected} is delayed by {delay}, but no undelayed standby that answered has as much WAL. It is \
             replaying all that WAL now, and is no longer a delayed copy"
        );
    }

    let position = answers.iter().find(|a| a.node == *elected).map(|a| (a.timeline, a.wal));
    let equals = answers.iter().filter(|a| Some((a.timeline, a.wal)) == position);
    equals
        .filter_map(|a| {
            Some(format!(
                "; {} has the same WAL, but is delayed by {}",
                a.node,
                delay(&a.node)?
            ))
        })
        .collect()
}

fn lossy_failover_command() -> Command {
    HandoverCommand::Failover { allow_loss: true }.into()
}
