//! The synchronous rule, and commits that wait for it. These commands act on the server that the clients write to.

use crate::model::basics::terms::SyncState;
use crate::model::basics::text::plural;
use crate::model::commands::Origin;
use crate::model::commands::act::Act;
use crate::model::commands::checks::answers;
use crate::model::commands::facts::Facts;
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::{Effect, Happened};
use crate::model::network::links::End;
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Model, ModelMut, NodeName, Op, OpId};

/// A command about the synchronous rule.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in the table")]
pub enum RuleCommand {
    Sync(SyncRule),
    Cancel,
    Terminate,
}

spellings! {
    RuleCommand;
    "sync" "off | first N (s1, s2) | any N (s1, s2)" "set synchronous_standby_names on the primary and reload":
        [(rule..)] => Sync(rule);
    "cancel" "" "cancel the commits that wait for a standby (they stay committed on the primary)":
        [] => Cancel;
    "terminate" "" "end the sessions whose commits wait for a standby":
        [] => Terminate;
}

impl RuleCommand {
    pub(super) fn facts(&self) -> Facts {
        Facts { configures: matches!(self, Self::Sync(_)), ..Facts::default() }
    }
}

impl Handler for RuleCommand {
    fn judge(&self, model: Model) -> Admission {
        if model.is_trying_rules() {
            return Err("`compare rules` is in progress and sets its own rules".to_owned());
        }
        answers(model.serving_node())
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        let node = model.serving().cloned().ok_or("there is no primary")?;
        Ok(Begun::Work(match self {
            Self::Sync(rule) => Act::ApplyRule { node, rule: rule.clone(), nudge: model.heartbeat },
            Self::Cancel => Act::CancelWaiting { node, terminate: false },
            Self::Terminate => Act::CancelWaiting { node, terminate: true },
        }))
    }

    fn book(&self, model: &mut ModelMut, _: OpId, _: &mut Op) -> Vec<Effect> {
        if let Self::Sync(rule) = self {
            model.rule_seen = None;
            warn_of_unknown_names(model, rule);
        }
        Vec::new()
    }

    fn end(&self, model: &mut ModelMut, ended: &Ended<'_>) -> Vec<Effect> {
        if let Happened::Rule { names } = ended.happened {
            rule_applied(model, names);
        }
        Vec::new()
    }

    fn tell(&self, model: Model, ended: &Ended<'_>) -> (Tone, String) {
        let sessions = if let Happened::Sessions(n) = ended.happened { *n } else { 0 };
        match self {
            Self::Sync(rule) if rule.is_on() => {
                (Tone::Good, format!("the rule is in force. {}", model.rule_in_words()))
            }
            Self::Sync(_) => {
                let server = model.serving().map_or("the primary", NodeName::as_str);
                (Tone::Plain, format!("the rule is off: commits return when {server} has flushed them"))
            }
            Self::Cancel | Self::Terminate if sessions == 0 => {
                (Tone::Plain, format!("{self}: no commit waited for a standby, so nothing was done"))
            }
            Self::Cancel => (Tone::Warn, cancelled(model, sessions)),
            Self::Terminate => (Tone::Warn, terminated(sessions)),
        }
    }
}

/// PostgreSQL accepts names that no standby has, and says nothing.
fn warn_of_unknown_names(model: &mut ModelMut, rule: &SyncRule) {
    let (effective, candidates) = (model.effective_rule(rule), model.view().sync_candidates(rule));
    let there = candidates.iter().filter(|c| c.standing.is_some()).count();
    let enough = effective.names().iter().any(|n| n == "*") || there >= rule.needed() as usize;
    let server = model.serving().filter(|_| effective.names().len() < rule.names().len());
    let (tone, then) = if enough {
        (Tone::Plain, "commits wait for the others of the rule")
    } else {
        (Tone::Warn, "without it the rule names fewer standbys than it asks for, and commits wait")
    };
    let own = server.map(|name| (tone, format!("{name} is the server itself, not one of its standbys: {then}")));
    let whom = if enough { "the others alone" } else { "a standby that never connects" };
    let strangers = candidates.iter().filter(|c| c.standing.is_none()).map(|c| {
        let name = &c.name;
        (
            Tone::Warn,
            format!("no standby is called {name}: PostgreSQL accepts such a rule, and commits wait for {whom}"),
        )
    });
    let texts: Vec<(Tone, String)> = own.into_iter().chain(strangers).collect();
    for (tone, text) in texts {
        model.say(Who::Lab, tone, text);
    }
}

fn rule_applied(model: &mut ModelMut, names: &str) {
    model.rule_seen = None;
    model.ledger.ruled |= !names.is_empty();
    let server = model.serving().cloned();
    if let Some(sample) = server.and_then(|p| model.node_mut(&p)).and_then(|n| n.sample.as_mut()) {
        if sample.settings.synchronous_standby_names != names {
            // The next sample shows which standbys count under the new rule.
            sample.senders.iter_mut().for_each(|row| row.sync_state = SyncState::Async);
        }
        names.clone_into(&mut sample.settings.synchronous_standby_names);
    }
}

/// The server answers the clients whose waits were cancelled, but a cut link blocks the answer.
fn cancelled(model: Model, waits: u64) -> String {
    let server = model.serving();
    let cut = server.is_some_and(|s| model.shared.links.lane(&End::Node(s.clone()), &End::Client).cut);
    let but = match (cut, waits) {
        (false, _) => "",
        (true, 1) => ", which the cut keeps from the client",
        (true, _) => ", which the cut keeps from the clients",
    };
    let server = server.map_or("the primary", NodeName::as_str);
    let (those, they) = if waits == 1 { ("that commit is", "it is") } else { ("those commits are", "they are") };
    format!(
        "{} cancelled: {those} acknowledged with a warning{but}; {they} there on {server}, perhaps nowhere else",
        plural(waits, "wait")
    )
}

fn terminated(sessions: u64) -> String {
    let whose = if sessions == 1 {
        "its client never learns that the commit is"
    } else {
        "their clients never learn that the commits are"
    };
    format!("{} ended: {whose} there", plural(sessions, "session"))
}
