//! Decides whether a command may run now, for keys, prompt, scripts and lessons. Each family has its own checks in
//! `validate`.

use replab_cluster::command::{Command, HandoverCommand, SubscriptionCommand};
use replab_cluster::old_rules::OldRule;
use replab_cluster::primaries::subscriptions::SubscriptionState;
use replab_cluster::{LabStage, Model, Node, Shared};

use crate::commands::checks::{is_streaming, require_stable_topology};
use crate::commands::handler::{self, ValidationResult};
use crate::commands::routing;

/// How long to wait for the next sample, which normally arrives within 250 ms.
const SAMPLE_TIMEOUT_MS: u64 = 2_000;

/// Whether a command may run now. A refusal by an outdated sample doesn't count; any other error says why not and what
/// would help.
pub fn check_admission(model: Model, command: &Command) -> ValidationResult {
    check_task_allows(model.shared, command)?;

    let command = &routing::resolve_primary(model, command)?;
    match admit_by_latest_samples(model, command) {
        Err(_) if needs_fresh_sample(model, command) => Ok(()),
        admission => admission,
    }
}

/// Whether the lesson's task lets the learner run the command.
pub fn check_task_allows(shared: &Shared, command: &Command) -> ValidationResult {
    shared.lesson.why_task_refuses(command).map_or(Ok(()), Err)
}

/// What the user should know before confirming the command.
pub fn confirmation_warning(model: Model, command: &Command) -> String {
    handler::handler_of(&model, command).confirmation_warning(model)
}

/// Whether the command may run, going by the latest samples even if they are outdated.
pub fn admit_by_latest_samples(model: Model, command: &Command) -> ValidationResult {
    let facts = command.facts();
    if model.shared.read_only && !facts.read_only {
        return Err("this lab is read-only: it was started with `--read-only`".to_owned());
    }

    match &model.shared.stage {
        LabStage::Starting => return Err("the lab is still starting".to_owned()),
        LabStage::Failed(why) => return Err(format!("the lab did not start: {why}")),
        LabStage::Live => {}
    }

    if facts.needs_engine
        && let Some((_, why)) = &model.shared.engine_down
    {
        return Err(format!("the engine isn't responding ({why})"));
    }
    if model.shared.is_resetting() {
        return Err("the lab is being reset".to_owned());
    }

    handler::handler_of(&model, command).validate(model)
}

/// Whether the next sample may change what is decided about this command: its nodes were acted on after their last
/// sample.
pub(crate) fn needs_fresh_sample(model: Model, command: &Command) -> bool {
    let facts = command.facts();
    // No sample is needed to know that another command is in progress.
    if !facts.is_rejoin() && require_stable_topology(model).is_err() {
        return false;
    }

    let scope = model.nodes_in_scope(&facts, facts.validated_against);
    let mut concerned = scope.iter().filter_map(|name| model.node(name));
    concerned.any(|node| has_stale_sample(model, node))
        || model.seen_promotion.is_some()
        || is_next_primary_connecting(model, command)
        || is_failure_unread(model, command)
        || (facts.uses_subscriptions && has_unsampled_subscription(model))
}

/// Whether the command is a `skip`, and the log line that names the failed transaction may still be on its way.
fn is_failure_unread(model: Model, command: &Command) -> bool {
    let Command::Subscriptions(SubscriptionCommand::Skip { to, .. }) = command else {
        return false;
    };
    let has_just_stopped = model.shared.subscription_status.iter().any(|status| {
        let is_stopped = matches!(status.state, SubscriptionState::Failing | SubscriptionState::Disabled);
        status.to == *to && is_stopped && model.shared.now.ms_since(status.since) < SAMPLE_TIMEOUT_MS
    });
    has_just_stopped && !model.shared.has_old_rule(OldRule::EarlySkipIsRefused)
}

/// Whether a subscription was just created, and no sample shows it yet.
fn has_unsampled_subscription(model: Model) -> bool {
    model.shared.subscription_status.iter().any(|subscription| {
        subscription.state == SubscriptionState::Unseen
            && model.shared.now.ms_since(subscription.since) < SAMPLE_TIMEOUT_MS
    })
}

/// Whether no sample shows yet what the last action on this node did.
fn has_stale_sample(model: Model, node: &Node) -> bool {
    let is_unsampled = node
        .last_action_at
        .is_some_and(|acted| node.sample_started_at().is_none_or(|began| began < acted));
    is_unsampled && node.is_running() && recently_acted_on(model, node)
}

fn recently_acted_on(model: Model, node: &Node) -> bool {
    node.last_action_at
        .is_some_and(|acted| model.shared.now.ms_since(acted) < SAMPLE_TIMEOUT_MS)
}

/// Whether the command is a switchover to a standby that was just repointed to the primary, and doesn't stream yet.
fn is_next_primary_connecting(model: Model, command: &Command) -> bool {
    let Command::Handover(HandoverCommand::Switchover(name)) = command else {
        return false;
    };
    let Some(node) = model.node(name) else {
        return false;
    };

    let was_just_repointed = node.is_running() && node.upstream == model.primary && recently_acted_on(model, node);
    was_just_repointed && !is_streaming(model, node)
}
