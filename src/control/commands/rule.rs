//! The synchronous rule, and commits that wait for it. These commands act on the server that the clients write to.

use replab_cluster::command::{CommandOrigin, RuleCommand};
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::{Model, ModelMut, Op};
use replab_data::action::Action;
use replab_data::network::links::LinkEnd;
use replab_data::outcome::OpOutput;
use replab_data::sentences::Sentences;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::SyncState;
use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use crate::commands::checks::require_primary;
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for RuleCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if model.is_comparing_rules() {
            return Err("`compare rules` is in progress and sets its own rules".to_owned());
        }
        require_primary(model.write_target_node())
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let node = model.write_target_name().cloned().ok_or("there is no primary")?;
        Ok(Started::Work(match self {
            Self::Sync(rule) => Action::ApplyRule {
                node,
                rule: rule.clone(),
                nudge: model.heartbeat,
            },
            Self::Cancel => Action::CancelWaiting { node, terminate: false },
            Self::Terminate => Action::CancelWaiting { node, terminate: true },
        }))
    }

    fn prepare_operation(&self, model: &mut ModelMut, _: OpId, _: &mut Op) -> Vec<Effect> {
        if let Self::Sync(rule) = self {
            model.sampled_rule = None;
            warn_of_unknown_standbys(model, rule);
        }
        // A sample may show that the wait has ended before the command's result arrives.
        if *self == Self::Cancel && is_other_session_waiting(model.view()) {
            model.shared.record_other_writer();
        }
        Vec::new()
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        if let OpOutput::Rule { names } = ended.outcome {
            record_applied_sync_rule(model, names);
            // From now on, even an empty rule is the user's choice.
            if model.write_target_name() == model.primary.as_ref() {
                model.rule_before_promotion = None;
            }
        }
        if *self == Self::Cancel && may_have_released_other_sessions(model.view(), ended.outcome) {
            model.ledger.acked_wal.record_cancelled_wait();
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        let sessions = if let OpOutput::Sessions(n) = ended.outcome {
            *n
        } else {
            0
        };
        match self {
            Self::Sync(rule) if rule.is_on() => (Tone::Good, "the rule is in effect.".to_owned()),
            Self::Sync(_) => {
                let server = model.write_target_name().map_or("the primary", NodeName::as_str);
                (
                    Tone::Plain,
                    format!("the rule is off: commits return when {server} has flushed them"),
                )
            }
            Self::Cancel | Self::Terminate if sessions == 0 => (
                Tone::Plain,
                format!("{self}: no commit was waiting for a standby, so nothing was done"),
            ),
            Self::Cancel => (Tone::Warn, describe_cancel(model, sessions)),
            Self::Terminate => (Tone::Warn, describe_terminate(sessions)),
        }
    }

    fn describe_consequences(&self, model: Model) -> Sentences {
        match self {
            Self::Sync(rule) if rule.is_on() => model.describe_rule(),
            Self::Sync(_) | Self::Cancel | Self::Terminate => Sentences::default(),
        }
    }
}

/// Whether `cancel` may have released a commit on the primary that isn't in the ledger.
fn may_have_released_other_sessions(model: Model, outcome: &OpOutput) -> bool {
    let has_released = matches!(outcome, OpOutput::Sessions(1..));
    let has_others = is_other_session_waiting(model) || model.may_have_other_writers();
    has_released && has_others && model.write_target_name() == model.primary.as_ref()
}

fn is_other_session_waiting(model: Model) -> bool {
    let waiting = model.commits_awaiting_standby();
    waiting.iter().any(|commit| commit.writer_client().is_none())
}

/// Warns of each name in the rule that is no standby's. PostgreSQL accepts such names, and says nothing.
fn warn_of_unknown_standbys(model: &mut ModelMut, rule: &SyncRule) {
    let effective = model.effective_rule(rule);
    let candidates = model.view().sync_candidates(rule);
    let known_standbys = candidates.iter().filter(|c| c.state.is_some()).count();
    let has_enough_standbys =
        effective.names().iter().any(|n| n == "*") || known_standbys >= rule.required_confirmations() as usize;
    let mut warnings = Vec::new();

    let names_server_itself = effective.names().len() < rule.names().len();
    if names_server_itself && let Some(name) = model.write_target_name() {
        let (tone, consequence) = if has_enough_standbys {
            (Tone::Plain, "commits will wait for the other standbys in the rule")
        } else {
            (
                Tone::Warn,
                "without it the rule names fewer standbys than it asks for, and commits will wait",
            )
        };
        let text = format!("{name} is the server itself, not one of its standbys: {consequence}");
        warnings.push((tone, text));
    }

    let whom = if has_enough_standbys {
        "the others alone"
    } else {
        "a standby that never connects"
    };
    for candidate in candidates.iter().filter(|c| c.state.is_none()) {
        let name = &candidate.name;
        let node = model
            .nodes
            .iter()
            .find(|node| node.name.as_str().eq_ignore_ascii_case(name));
        let hint = node.map_or(String::new(), |n| {
            format!(" ({} connects as {})", n.name, n.application_name())
        });
        let text = format!(
            "no standby is called {name}{hint}: PostgreSQL accepts such a rule, and commits will wait for {whom}"
        );
        warnings.push((Tone::Warn, text));
    }

    for (tone, text) in warnings {
        model.log(EntryKind::UnknownNameInRule, tone, text);
    }
}

fn record_applied_sync_rule(model: &mut ModelMut, sync_standby_names: &str) {
    model.sampled_rule = None;
    model.ledger.had_sync_rule |= !sync_standby_names.is_empty();

    let server = model.write_target_name().cloned();
    if let Some(sample) = server.and_then(|p| model.node_mut(&p)).and_then(|n| n.sample.as_mut()) {
        if sample.settings.synchronous_standby_names != sync_standby_names {
            // The next sample shows which standbys count under the new rule.
            for sender in &mut sample.senders {
                sender.sync_state = SyncState::Async;
            }
        }
        sync_standby_names.clone_into(&mut sample.settings.synchronous_standby_names);
    }
}

/// The journal message for `cancel`. The server answers the clients whose waits were cancelled, but a cut link blocks
/// the answer.
fn describe_cancel(model: Model, cancelled_waits: u64) -> String {
    let server = model.write_target_name();
    let cut = server.is_some_and(|s| {
        model
            .shared
            .links
            .direction_faults(&LinkEnd::Node(s.clone()), &LinkEnd::Client)
            .cut
    });

    let but = match (cut, cancelled_waits) {
        (false, _) => "",
        (true, 1) => ", which the cut keeps from reaching the client",
        (true, _) => ", which the cut keeps from reaching the clients",
    };
    let server = server.map_or("the primary", NodeName::as_str);
    let (those, they) = if cancelled_waits == 1 {
        ("that commit was", "it is")
    } else {
        ("those commits were", "they are")
    };

    format!(
        "{} cancelled: {those} acknowledged with a warning{but}; {they} committed on {server}, perhaps nowhere else",
        count_with_noun(cancelled_waits, "wait")
    )
}

fn describe_terminate(sessions: u64) -> String {
    let whose = if sessions == 1 {
        "its client will never learn that the commit"
    } else {
        "their clients will never learn that the commits"
    };
    format!("{} ended: {whose} succeeded", count_with_noun(sessions, "session"))
}
