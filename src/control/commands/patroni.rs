//! Commands of a lab under Patroni: faults of its programs, its dynamic configuration, the watchdog and the lease.
//! `managed` has the commands that every lab has, and that work differently here.

use ServiceAction::{Freeze, Kill, Start, Stop, Thaw};
use replab_cluster::command::{CommandOrigin, PatroniCommand, PatroniSetting, ShellLine};
use replab_cluster::effect::Effect;
use replab_cluster::patroni::Patroni;
use replab_cluster::{Model, ModelMut};
use replab_data::NodeName;
use replab_data::action::{Action, EtcdMembers, PatroniAction, ServiceAction};
use replab_data::nodes::sample::NodeState;
use replab_data::patroni::{Service, ServiceState};
use replab_data::tone::Tone;

use crate::commands::checks::{require_node, require_running, require_up};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::diagnosis::repairs::saving::after_dump_of;

pub mod managed;

fn past_participle(action: ServiceAction) -> &'static str {
    match action {
        Kill => "killed",
        Stop => "shut down",
        Start => "started",
        Freeze => "frozen",
        Thaw => "thawed",
    }
}

/// How to do it to a service on one's own server.
fn service_example(action: ServiceAction, unit: &str) -> String {
    match action {
        Stop | Start => format!("`systemctl {action} {unit}`"),
        Kill => format!("`kill -KILL` the {unit} process"),
        Freeze => format!("`kill -STOP` the {unit} process"),
        Thaw => format!("`kill -CONT` the {unit} process"),
    }
}

fn require_patroni(model: Model<'_>) -> Result<&Patroni, String> {
    let patroni = model.group.patroni.as_ref();
    patroni.ok_or_else(|| "this lab has no Patroni; `replab up --patroni` starts a lab with Patroni".to_owned())
}

/// The node whose REST API takes a change of the dynamic configuration.
fn require_api(model: Model<'_>) -> Result<&NodeName, String> {
    let patroni = require_patroni(model)?;
    if !patroni.has_quorum() {
        return Err("etcd has no quorum, and Patroni keeps its configuration there; `heal` first".to_owned());
    }
    let node = patroni.answering_node();
    node.ok_or_else(|| "no Patroni is responding; `heal` first".to_owned())
}

/// The `patronictl` line that changes the dynamic configuration with these options.
fn edit_config(options: &str) -> String {
    format!("patronictl edit-config -q --force {options}")
}

/// The services that it names, whatever their state.
fn named_services(command: &PatroniCommand, patroni: &Patroni) -> Option<(ServiceAction, Vec<Service>)> {
    match command {
        PatroniCommand::Patroni(action, node) => Some((*action, vec![Service::Patroni(node.clone())])),
        PatroniCommand::Etcd(action, EtcdMembers::One(number)) => Some((*action, vec![Service::Etcd(*number)])),
        PatroniCommand::Etcd(action, EtcdMembers::All) => {
            let members = (1..).map(Service::Etcd).take(patroni.etcd.len());
            Some((*action, members.collect()))
        }
        PatroniCommand::Postgres(..)
        | PatroniCommand::Set(..)
        | PatroniCommand::Pause
        | PatroniCommand::Resume
        | PatroniCommand::Watchdog(_)
        | PatroniCommand::SkipLease => None,
    }
}

/// The work on those of its services to which its action applies. Fails if there is none.
fn service_action(command: &PatroniCommand, patroni: &Patroni) -> Result<PatroniAction, String> {
    let (action, named) = named_services(command, patroni).ok_or("it names no service")?;
    let applies = |service: &Service| patroni.state_of(service).is_some_and(|state| action.applies_to(state));
    let (services, others): (Vec<Service>, Vec<Service>) = named.into_iter().partition(applies);
    match others.first() {
        Some(other) if services.is_empty() => Err(match patroni.state_of(other) {
            Some(state) => format!("{other} is {state}"),
            None => "etcd has only one member here; `replab up --patroni --etcd 3` starts three".to_owned(),
        }),
        _ => Ok(PatroniAction::Services(action, services)),
    }
}

/// Its action, or why it is refused.
fn action_of(command: &PatroniCommand, model: Model) -> Result<Action, String> {
    let patroni = require_patroni(model)?;
    let configure = |name: &str, value: &str| {
        require_api(model).map(|via| PatroniAction::Configure {
            via: via.clone(),
            name: name.to_owned(),
            value: value.to_owned(),
        })
    };

    let is_paused = patroni.keys.config.is_paused;
    let action = match command {
        PatroniCommand::Postgres(action, node) => {
            validate_postgres(model, *action, node)?;
            return Ok(Action::Power(action.power(), node.clone()));
        }
        PatroniCommand::Patroni(_, node) => require_node(model, node).and_then(|_| service_action(command, patroni))?,
        PatroniCommand::Etcd(..) => service_action(command, patroni)?,
        PatroniCommand::Set(setting, value) => configure(setting.word(), value)?,
        PatroniCommand::Pause if is_paused => return Err("the cluster is already paused".to_owned()),
        PatroniCommand::Resume if !is_paused => return Err("the cluster is not paused".to_owned()),
        PatroniCommand::Pause => configure("pause", "on")?,
        PatroniCommand::Resume => configure("pause", "off")?,
        PatroniCommand::Watchdog(on) => PatroniAction::Watchdog(*on),
        PatroniCommand::SkipLease => validate_skip(model, patroni).map(|()| PatroniAction::RevokeLease)?,
    };
    Ok(Action::Patroni(action))
}

/// The `patronictl` line with the same effect, and that effect.
pub(super) fn by_hand(command: &PatroniCommand, model: Model) -> Option<(ShellLine, String)> {
    let (script, effect) = match command {
        PatroniCommand::Set(setting, value) => (
            edit_config(&format!("-s {setting}={value}")),
            format!("{setting} is {value}"),
        ),
        PatroniCommand::Pause => ("patronictl pause".to_owned(), "the cluster is paused".to_owned()),
        PatroniCommand::Resume => (
            "patronictl resume".to_owned(),
            "the cluster is no longer paused".to_owned(),
        ),
        PatroniCommand::Patroni(..)
        | PatroniCommand::Postgres(..)
        | PatroniCommand::Etcd(..)
        | PatroniCommand::Watchdog(_)
        | PatroniCommand::SkipLease => {
            return None;
        }
    };
    Some((ShellLine::new(require_api(model).ok()?, script), effect))
}

/// How to do it on servers of one's own, unless [`PatroniCommand::by_hand`] says so.
pub(super) fn example(command: &PatroniCommand) -> Option<String> {
    Some(match command {
        PatroniCommand::Patroni(action, node) => format!("on {node}: {}", service_example(*action, "patroni")),
        PatroniCommand::Postgres(action, node) => format!("on {node}: {}", service_example(*action, "postgres")),
        PatroniCommand::Etcd(action, _) => format!("on etcd's server: {}", service_example(*action, "etcd")),
        PatroniCommand::Watchdog(on) => {
            let mode = if *on { "required" } else { "off" };
            format!(
                "on each node: `modprobe softdog`, `chown postgres /dev/watchdog`, and in patroni.yml `watchdog: {{mode: {mode}}}`"
            )
        }
        PatroniCommand::SkipLease => "on a real cluster: wait. Only a lab knows that the leader is dead".to_owned(),
        PatroniCommand::Set(..) | PatroniCommand::Pause | PatroniCommand::Resume => return None,
    })
}

/// Whether the cluster is in the state that it leads to; None if that can't be seen.
pub(super) fn is_in_effect(command: &PatroniCommand, model: Model) -> Option<bool> {
    let patroni = model.patroni.as_ref()?;
    if let Some((action, services)) = named_services(command, patroni) {
        let has_outcome = |service| patroni.state_of(service) == Some(action.outcome());
        return Some(services.iter().all(has_outcome));
    }

    let config = &patroni.keys.config;
    match command {
        PatroniCommand::Set(PatroniSetting::Ttl, value) => Some(config.ttl_s.to_string() == *value),
        PatroniCommand::Set(PatroniSetting::SynchronousMode, value) => Some(config.synchronous_mode.word() == value),
        PatroniCommand::Set(PatroniSetting::SynchronousModeStrict, value) => Some(config.is_strict == (value == "on")),
        PatroniCommand::Set(PatroniSetting::FailsafeMode, value) => Some(config.has_failsafe_mode == (value == "on")),
        PatroniCommand::Pause => Some(config.is_paused),
        PatroniCommand::Resume => Some(!config.is_paused),
        PatroniCommand::Set(PatroniSetting::MaximumLagOnFailover, _)
        | PatroniCommand::Patroni(..)
        | PatroniCommand::Postgres(..)
        | PatroniCommand::Etcd(..)
        | PatroniCommand::Watchdog(_)
        | PatroniCommand::SkipLease => None,
    }
}

fn validate_postgres(model: Model, action: ServiceAction, name: &NodeName) -> ValidationResult {
    match action {
        Thaw if require_node(model, name)?.is_frozen() => Ok(()),
        Thaw => Err(format!("PostgreSQL on {name} is not frozen")),
        Freeze => require_running(model, name),
        Kill | Stop | Start => require_up(model, name),
    }
}

/// Skipping must not change what would have happened, so nothing may be left that could still renew the lease or stop
/// the old primary.
fn validate_skip(model: Model, patroni: &Patroni) -> ValidationResult {
    let keys = patroni.current_keys().ok_or("etcd isn't responding")?;
    let holder = &keys.lease.as_ref().ok_or("no node holds the leader key")?.holder;
    let member = patroni.member(holder).ok_or("the leader is not a node in this lab")?;
    if member.process != ServiceState::Down {
        return Err(format!("Patroni on {holder} isn't down, and may still renew its lease"));
    }
    if member.watchdog_deadline.is_some() && !require_node(model, holder)?.is_down() {
        return Err(format!("{holder}'s watchdog must fire before the lease ends"));
    }
    Ok(())
}

impl CommandHandler for PatroniCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        action_of(self, model).map(drop)
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let action = action_of(self, model.view())?;
        if let Some(patroni) = &mut model.patroni {
            patroni.leadership.is_skipped |= *self == Self::SkipLease;
        }
        // Patroni rewinds a node that has WAL of its own.
        if let Self::Patroni(ServiceAction::Start, node) = self {
            return Ok(Started::Work(after_dump_of(model, node, action)));
        }
        Ok(Started::Work(action))
    }

    fn on_failure(&self, model: &mut ModelMut) {
        if let Some(patroni) = &mut model.patroni {
            patroni.leadership.is_skipped &= *self != Self::SkipLease;
        }
    }

    fn on_success(&self, model: &mut ModelMut, _: &Completed<'_>) -> Vec<Effect> {
        match self {
            Self::Postgres(Freeze, node) => model.set_node_state(node, NodeState::Frozen),
            Self::Postgres(Thaw, node) => model.set_node_state(node, NodeState::Running),
            Self::Postgres(_, node) => model.set_node_state(node, NodeState::Exited(Some(137))),
            Self::Watchdog(on) => {
                if let Some(patroni) = &mut model.patroni {
                    patroni.has_watchdog = *on;
                }
            }
            Self::Patroni(..) | Self::Etcd(..) | Self::Set(..) | Self::Pause | Self::Resume | Self::SkipLease => {}
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, _: &Completed<'_>) -> (Tone, String) {
        let done = |action: &ServiceAction, text: String| {
            let is_repair = action.outcome() == ServiceState::Running;
            (if is_repair { Tone::Good } else { Tone::Warn }, text)
        };

        match self {
            Self::Patroni(action @ (Kill | Freeze), node) => {
                let what = past_participle(*action);
                done(
                    action,
                    format!("Patroni on {node} was {what}; PostgreSQL there won't notice"),
                )
            }
            Self::Patroni(action, node) => done(action, format!("Patroni on {node} was {}", past_participle(*action))),
            Self::Postgres(action, node) => {
                done(action, format!("PostgreSQL on {node} was {}", past_participle(*action)))
            }
            Self::Etcd(action, EtcdMembers::All) => done(action, format!("etcd was {}", past_participle(*action))),
            Self::Etcd(action, member) => done(action, format!("etcd {member} was {}", past_participle(*action))),
            Self::Watchdog(true) => (
                Tone::Plain,
                "the watchdog is on: it kills a leader whose Patroni stops, 5 s before its lease ends".to_owned(),
            ),
            Self::Watchdog(false) => (Tone::Plain, "the watchdog is off".to_owned()),
            Self::SkipLease => (
                Tone::Warn,
                "skipped the rest of the lease, by revoking it in etcd: a real cluster waits until it expires"
                    .to_owned(),
            ),
            Self::Set(..) | Self::Pause | Self::Resume => match by_hand(self, model) {
                Some((line, _)) => (Tone::Plain, format!("Patroni has loaded the change: `{}`", line.script)),
                None => (Tone::Plain, "Patroni has loaded the change".to_owned()),
            },
        }
    }
}
