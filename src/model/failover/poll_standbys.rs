//! How a failover runs: the primary is watched, the standbys are polled, one is elected.
//! `detector` and `election` judge; here that becomes effects, timestamps and sentences.

use crate::model::basics::text::{one_or, things};
use crate::model::commands::act::Act;
use crate::model::commands::{Command, HandoverCommand, Origin, Power};
use crate::model::failover::detector::{AutoFailover, Cause, Probe};
use crate::model::failover::election::{Answer, Choice, Race};
use crate::model::failover::handover::{Handover, Kind, Question};
use crate::model::failover::promotion::{get_ready, handover};
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::Effect;
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{ExactStep, Model, ModelMut, Node, NodeName, Op, OpId};

/// An election that waits polls again after this long.
const ASK_AGAIN_MS: u64 = 250;
/// An election waits this long for a primary that was started meanwhile: crash recovery takes a second or two.
const COMES_UP_MS: u64 = 10_000;
/// An automatic failover that failed isn't tried again before this.
const TRY_AGAIN_MS: u64 = 5_000;

/// Carries out `auto-failover`: probes begin or end.
pub fn set_detector(model: &mut ModelMut, auto: Option<AutoFailover>) -> Effect {
    // What was seen before stays valid if only the settings change.
    if model.detector.auto.is_none() {
        model.group.detector.begin_anew(model.shared.now);
    }
    model.detector.auto.clone_from(&auto);
    Effect::Probe(auto.map(|a| a.probe_ms()))
}

/// Takes in a probe, and begins a failover if the primary is gone.
pub fn probed(model: &mut ModelMut, node: &NodeName, probe: &Probe) -> Vec<Effect> {
    if model.detector.fills(node, probe) {
        let text = format!(
            "{node} is full (too many clients). It counts as alive; the failure detector tries again and again to get in"
        );
        model.say(Who::Lab, Tone::Warn, text);
    }
    model.group.detector.probed(model.shared.now, node, probe, model.group.primary.as_ref());
    watch(model)
}

/// Asks the detector, and begins a failover when the primary is gone.
pub fn watch(model: &mut ModelMut) -> Vec<Effect> {
    let Some(primary) = model.primary.clone().filter(|_| model.detector.auto.is_some()) else { return Vec::new() };
    let now = model.shared.now;
    let busy = model.view().is_unsettled();
    if busy || model.view().begun().any(|c| c.facts().repoints || c.facts().severs) {
        model.detector.forgive(now);
    }
    let witnesses = model.witnesses(&primary);
    let Some(cause) = model.detector.judge(now, &primary, &witnesses) else { return Vec::new() };
    let failed = |h: &Handover| {
        h.failed.is_some()
            && !h.called_off
            && h.kind != Kind::Failover(Cause::Ordered)
            && now.ms_since(h.detected.unwrap_or(h.began)) < TRY_AGAIN_MS
    };
    if busy || model.handovers.last().is_some_and(failed) || !model.nodes.iter().any(is_standby) {
        return Vec::new();
    }
    let exact = model.fault_behind(cause);
    let began = exact.or_else(|| model.detector.last_good(&primary)).unwrap_or(now);
    let allow_loss = model.detector.auto.as_ref().is_some_and(|a| a.allow_loss);
    let then = if cause == Cause::CutOff { "a failover begins" } else { "it is taken for dead" };
    model.say(Who::Lab, Tone::Bad, format!("{primary} {}: {then}", cause.words()));
    let id = model.book(Some(HandoverCommand::Failover { allow_loss }.into()), Origin::Lab);
    let mut handover = Handover::new(id, Kind::Failover(cause), Some(primary), began, exact.is_some());
    (handover.detected, handover.question) = (Some(now), question(model.view(), 0));
    model.handovers.push(handover);
    vec![Effect::Run(id, poll_act(model.view(), 0))]
}

fn is_standby(node: &Node) -> bool {
    node.role() == Some(Role::Standby)
}

/// A user's `failover` or `switchover` begins.
pub fn by_order(model: &mut ModelMut, id: OpId, kind: Kind) {
    let old = model.primary.clone();
    let mut handover = Handover::new(id, kind, old, model.shared.now, true);
    if kind != Kind::Switchover {
        let fault = model.fault_behind(Cause::Ordered);
        let seen = model.primary_node().and_then(|n| n.seen);
        (handover.began, handover.exact) = (fault.or(seen).unwrap_or(model.shared.now), fault.is_some());
        (handover.detected, handover.question) = (Some(model.shared.now), question(model.view(), 0));
    }
    model.handovers.push(handover);
}

/// The act that polls the standbys. A primary that has ended is fenced before the first poll, if wanted, so that it
/// stays down. One that may still run isn't fenced for an election that may come to nothing (see `fence_and_poll`).
pub fn poll_act(model: Model, after_ms: u64) -> Act {
    let fence = after_ms == 0 && wants_fencing(model) && has_ended(model, after_ms);
    let counts = question(model, after_ms) == Question::Counts;
    Act::PollStandbys { standbys: candidates(model), fence: model.primary.clone().filter(|_| fence), after_ms, counts }
}

/// What a poll that begins now is for.
fn question(model: Model, after_ms: u64) -> Question {
    if wants_fencing(model) && !has_ended(model, after_ms) { Question::Counts } else { Question::Decides }
}

fn wants_fencing(model: Model) -> bool {
    model.detector.auto.as_ref().is_none_or(|a| a.fence)
}

/// Whether the primary can write nothing more once a poll that begins now is answered. One that
/// is just being killed by order may be fenced with the first poll, which takes nothing away.
fn has_ended(model: Model, after_ms: u64) -> bool {
    let killed = |p: &Node| model.begun().any(|c| *c == Power::Kill.of(p.name.clone()));
    let ended = |p: &Node| matches!(p.state, NodeState::Exited(_)) || (after_ms == 0 && killed(p));
    model.primary_node().is_some_and(ended)
}

fn poll_again(model: &mut ModelMut, id: OpId) -> Vec<Effect> {
    let question = question(model.view(), ASK_AGAIN_MS);
    if let Some(h) = handover(model, id) {
        h.question = question;
    }
    vec![Effect::Run(id, poll_act(model.view(), ASK_AGAIN_MS))]
}

/// Enough standbys have answered: fences the old primary, and polls once more, since it
/// may have written on. What it has sent by then still arrives, and nothing more can come.
fn fence_and_poll(model: &mut ModelMut, id: OpId) -> Vec<Effect> {
    if let Some(h) = handover(model, id) {
        h.question = Question::Fences;
        h.waits_for.clear();
    }
    let act = Act::PollStandbys {
        standbys: candidates(model.view()),
        fence: model.primary.clone(),
        after_ms: 0,
        counts: false,
    };
    vec![Effect::Run(id, act)]
}

/// Precedes the reason why an election fails or waits, if the old primary is fenced already.
fn fencing_note(model: Model, asked: Question) -> String {
    let fenced = model.primary.as_ref().filter(|_| asked == Question::Fences);
    fenced.map_or_else(String::new, |old| format!("{old} is fenced, and "))
}

/// The handover whose election waits, also while its operation's result is being processed (unlike `Model::waiting_election`).
fn waiting(model: Model<'_>) -> Option<&Handover> {
    model.group.handovers.last().filter(|h| !h.waits_for.is_empty())
}

/// Whether the primary was started or thawed while the election waited.
fn is_revived(model: Model, waiting: &Handover) -> bool {
    let since = waiting.detected.unwrap_or(waiting.began);
    model.primary_node().is_some_and(|p| p.state == NodeState::Running && p.state_since > since)
}

/// Whether the primary was revived and may still be coming up: then it isn't fenced, and no other node promoted.
fn may_be_starting(model: Model, waiting: &Handover) -> bool {
    let in_time = |p: &Node| model.shared.now.ms_since(p.state_since) < COMES_UP_MS;
    is_revived(model, waiting) && model.primary_node().is_some_and(in_time)
}

/// Whether the old primary answers as a primary again, and the reason for the failover is over.
fn is_back(model: Model, waiting: &Handover) -> bool {
    let since = waiting.detected.unwrap_or(waiting.began);
    let Some(primary) = model.primary_node().filter(|p| p.answers() && p.is_primary_now()) else { return false };
    let over = if waiting.kind == Kind::Failover(Cause::CutOff) {
        model.followers_of(&primary.name).any(|n| model.detector.is_fed(&n.name))
    } else {
        model.detector.last_good(&primary.name) > Some(since)
    };
    over || is_revived(model, waiting)
}

/// Calls off an election that is no longer needed, and returns why.
pub fn called_off(model: &mut ModelMut, id: OpId) -> Option<String> {
    let why = format!("{}: no failover", why_needless(model.view(), id)?);
    // What the detector has seen led to this failover, and must not lead to the next.
    model.group.detector.begin_anew(model.shared.now);
    handover(model, id)?.called_off = true;
    model.say(Who::Lab, Tone::Good, why.clone());
    Some(why)
}

/// Why an election is no longer needed: another node has become the primary, or the old one is back.
fn why_needless(model: Model, id: OpId) -> Option<String> {
    let election = model.handovers.last().filter(|h| h.op == id)?;
    let primary = model.primary.as_ref()?;
    if election.old.as_ref() != Some(primary) {
        return Some(format!("{primary} has become the primary meanwhile"));
    }
    (!election.waits_for.is_empty() && is_back(model, election)).then(|| format!("{primary} is back"))
}

/// The standbys of this cluster whose history hasn't parted from the primary's.
fn candidates(model: Model) -> Vec<NodeName> {
    let ours = |n: &&Node| n.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
    model
        .nodes
        .iter()
        .filter(|n| is_standby(n) && !model.has_diverged(n))
        .filter(ours)
        .map(|n| n.name.clone())
        .collect()
}

/// The standbys have answered: one is elected, the old primary is fenced first, or more answers are needed. An error ends the operation.
pub fn polled(
    model: &mut ModelMut,
    id: OpId,
    op: &Op,
    answers: &[Answer],
    steps: Vec<ExactStep>,
) -> Result<Vec<Effect>, String> {
    let by_itself = op.origin == Origin::Lab;
    let asked = handover(model, id).map(|h| h.question).unwrap_or_default();
    // The old primary was killed before this poll. The engine may be slow to say so, or never do.
    if let Some(old) = model.primary.clone().filter(|_| asked == Question::Fences) {
        model.set_state(&old, NodeState::Exited(Some(137)));
    }
    let cost = fencing_note(model.view(), asked);
    if by_itself && model.detector.auto.is_none() {
        return Err(format!("{cost}automatic failover was switched off"));
    }
    // `failover allow-loss` may have come while the election waited: for this election, or as a setting of the detector.
    let allow_loss = op.command == Some(failover_allow_loss())
        || (by_itself && model.detector.auto.as_ref().is_some_and(|a| a.allow_loss));
    // Promoting by hand is allowed while an election waits: then no second node is promoted.
    if model.view().is_promoting() || waiting(model.view()).is_some_and(|h| may_be_starting(model.view(), h)) {
        return Ok(poll_again(model, id));
    }
    for answer in answers {
        model.seen_on(&answer.node, answer.timeline);
    }
    let (rule, effective, standbys) = (model.rule(), model.rule_at_work(), candidates(model.view()));
    let race = Race { rule: effective.as_ref(), standbys: &standbys, answers };
    match race.elect(allow_loss) {
        Choice::Nobody => Err(format!("{cost}there is no standby left")),
        Choice::Wait { have, need, whom } if by_itself => {
            let way_out = if answers.is_empty() { "" } else { " (`failover allow-loss` goes on without them)" };
            report_wait(model, id, &format!("{cost}{}", too_few_answered(have, need)), whom, way_out);
            Ok(poll_again(model, id))
        }
        Choice::Wait { have, need, whom } => Err(format!(
            "{cost}{}. {} missing. `failover allow-loss` goes on without",
            too_few_answered(have, need),
            listed(&whom)
        )),
        Choice::Elected { node, .. } if model.stopped_by(&node).is_some() => Err(format!(
            "{cost}{node} has most of the log, and PostgreSQL doesn't promote it: it has stopped replaying ({}). `raise {node}`, \
             then `failover`",
            model.stopped_by(&node).unwrap_or_default()
        )),
        Choice::Elected { .. } if asked == Question::Counts && wants_fencing(model.view()) => {
            Ok(fence_and_poll(model, id))
        }
        Choice::Elected { node, doubt } => {
            let mut text = elected(answers, &node, doubt.as_deref());
            if let Some(other) = model.primary_node().and_then(|old| model.view().impostors(old).into_iter().next()) {
                text += &format!(
                    "; a connection called {} counted too, and {node} may lack what it alone confirmed",
                    other.name
                );
            }
            let tone = if doubt.is_some() { Tone::Warn } else { Tone::Plain };
            model.note(Who::Lab, tone, text, steps);
            let now = model.shared.now;
            if let Some(h) = handover(model, id) {
                (h.elected, h.new, h.doubt) = (Some(now), Some(node.clone()), doubt);
                h.waits_for.clear();
            }
            let mut effects = get_ready(model.view(), &node);
            effects.push(Effect::Run(id, take_over(model.view(), rule.as_ref(), node)));
            Ok(effects)
        }
    }
}

/// The rule for the next primary: without its own name. None if it has that already, or if the rule isn't known.
fn rule_for_next(model: Model, rule: Option<&SyncRule>, node: &NodeName) -> Option<SyncRule> {
    let rule = rule?.without(node.as_str());
    let has = model.node(node).and_then(|n| n.sample.as_ref()).map(|s| s.settings.synchronous_standby_names.as_str());
    (has != Some(rule.setting().as_str())).then_some(rule)
}

/// The act that carries out a switchover.
pub fn switchover(model: Model, old: NodeName, node: NodeName) -> Act {
    let followers = model.followers_of(&old).map(|n| n.name.clone()).filter(|n| *n != node).collect();
    let rule = rule_for_next(model, model.rule().as_ref(), &node);
    Act::Switchover { old, node, rule, followers }
}

/// `failover allow-loss` while an election waits: from the next poll on, any answer is enough.
pub fn makes_do(model: &mut ModelMut, origin: Origin) -> Option<OpId> {
    let id = model.view().waiting_election()?.op;
    let (op, command) = (model.shared.ops.get_mut(&id)?, failover_allow_loss());
    op.command = Some(command.clone());
    model.say(origin.into(), Tone::Plain, format!("{command}: the election makes do with the standbys that answer"));
    Some(id)
}

fn report_wait(model: &mut ModelMut, id: OpId, so_far: &str, whom: Vec<String>, way_out: &str) {
    let waited_for = handover(model, id).map(|h| std::mem::replace(&mut h.waits_for, whom.clone()));
    if waited_for.as_ref() != Some(&whom) {
        let whom = whom.join(", ");
        let text =
            format!("the election waits for {whom}: {so_far}; without them acknowledged writes could be lost{way_out}");
        model.say(Who::Lab, Tone::Warn, text);
    }
}

fn too_few_answered(have: usize, need: usize) -> String {
    format!("only {have} of the {need} required {} answered", things(need as u64, "standby"))
}

/// "s2 is", "s1 and s2 are".
fn listed(whom: &[String]) -> String {
    format!("{} {}", whom.join(" and "), one_or(whom.len() as u64, "is", "are"))
}

fn elected(answers: &[Answer], node: &NodeName, doubt: Option<&str>) -> String {
    let places: Vec<String> = answers.iter().map(|a| format!("{} at {}", a.node, a.wal)).collect();
    let but = doubt.map_or(String::new(), |why| format!("; acknowledged writes may be lost: {why}"));
    format!("{node} is elected ({}){but}", places.join(", "))
}

fn take_over(model: Model, rule: Option<&SyncRule>, node: NodeName) -> Act {
    let primary = model.primary.clone();
    let others = |n: &&Node| n.name != node && n.state == NodeState::Running && !model.has_diverged(n);
    let followers = primary.iter().flat_map(|p| model.followers_of(p)).filter(others).map(|n| n.name.clone());
    Act::TakeOver { followers: followers.collect(), rule: rule_for_next(model, rule, &node), node }
}

fn failover_allow_loss() -> Command {
    HandoverCommand::Failover { allow_loss: true }.into()
}
