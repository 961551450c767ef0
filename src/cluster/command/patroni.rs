//! The commands of a lab under Patroni.

use ServiceAction::{Freeze, Kill, Start, Stop, Thaw};
use replab_data::action::{EtcdMembers, ServiceAction};
use replab_data::patroni::{Service, ServiceState, SynchronousMode};
use replab_data::{NodeName, worded};

use crate::command::Command;
use crate::command::arguments::Argument;
use crate::command::facts::{CommandFacts, NodeScope, ProcessEffect};
use crate::command::syntax::spellings;
use crate::patroni::Patroni;

/// Patroni raises a lower `ttl` to this many seconds.
const MIN_TTL_S: u64 = 20;

worded! {
    /// The settings that `patroni set` changes. None of them runs a program, so lessons may use all.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum PatroniSetting {
        Ttl = "ttl",
        MaximumLagOnFailover = "maximum_lag_on_failover",
        SynchronousMode = "synchronous_mode",
        SynchronousModeStrict = "synchronous_mode_strict",
        FailsafeMode = "failsafe_mode",
    }
}

impl PatroniSetting {
    fn accepts(self, value: &str) -> bool {
        let number = value.parse::<u32>().map(u64::from);
        match self {
            Self::Ttl => number.is_ok_and(|seconds| seconds >= MIN_TTL_S),
            Self::MaximumLagOnFailover => number.is_ok(),
            Self::SynchronousMode => value.parse::<SynchronousMode>().is_ok(),
            Self::SynchronousModeStrict | Self::FailsafeMode => ["on", "off"].contains(&value),
        }
    }
}

impl Argument for EtcdMembers {
    fn parse_argument(text: &str) -> Result<Self, String> {
        match text.parse() {
            Ok(number @ 1..=3) => Ok(Self::One(number)),
            _ if text == "all" => Ok(Self::All),
            _ => Err("the etcd member must be 1, 2, 3 or all".to_owned()),
        }
    }
}

/// A command that only a lab under Patroni has.
#[derive(Clone, Debug, PartialEq)]
pub enum PatroniCommand {
    Patroni(ServiceAction, NodeName),
    Postgres(ServiceAction, NodeName),
    Etcd(ServiceAction, EtcdMembers),
    Set(PatroniSetting, String),
    Pause,
    Resume,
    Watchdog(bool),
    SkipLease,
}

spellings! {
    PatroniCommand;
    "patroni" "kill|stop|start|freeze|thaw NODE | set NAME VALUE | pause | resume" "act on a node's Patroni alone, or change the dynamic configuration (needs --patroni)"
        with { keywords: &[(0..1, &["kill", "stop", "start", "freeze", "thaw", "set", "pause", "resume"])] }:
        ["set" setting value] if PatroniSetting::accepts(setting, String::as_str(&value)), "ttl must be at least 20 seconds, and maximum_lag_on_failover is in bytes. The other settings take on or off; synchronous_mode also accepts quorum" => Set(setting, value);
        ["pause"] => Pause;
        ["resume"] => Resume;
        [action node] => Patroni(action, node);
    "postgres" "kill|freeze|thaw NODE" "act on a node's PostgreSQL alone, while its Patroni keeps running (needs --patroni)"
        with { keywords: &[(0..1, &["kill", "freeze", "thaw"])] }:
        [action node] if matches!(action, Kill | Freeze | Thaw), "only Patroni stops and starts PostgreSQL" => Postgres(action, node);
    "etcd" "kill|stop|start|freeze|thaw N|all" "act on one etcd member, or on all (needs --patroni)"
        with { keywords: &[(0..1, ServiceAction::WORDS), (1..2, &["all", "1", "2", "3"])] }:
        [action members] => Etcd(action, members);
    "watchdog" "on | off" "let a watchdog kill a leader whose Patroni has stopped working (needs --patroni)"
        with { keywords: &[(0..1, &["on", "off"])] }:
        ["on"] => Watchdog(true);
        ["off"] => Watchdog(false);
    "lease" "skip" "end the lease of a leader whose Patroni is down, instead of waiting for it (needs --patroni)"
        with { only_sets_drawn_state: true, keywords: &[(0..1, &["skip"])] }:
        ["skip"] => SkipLease;
}

/// The command that makes a service run again; None if it runs.
pub fn repair_command(patroni: &Patroni, service: &Service) -> Option<Command> {
    let action = match patroni.state_of(service)? {
        ServiceState::Running => return None,
        ServiceState::Frozen => Thaw,
        ServiceState::Down => Start,
    };
    Some(Command::from(match service {
        Service::Patroni(node) => PatroniCommand::Patroni(action, node.clone()),
        Service::Etcd(number) => PatroniCommand::Etcd(action, EtcdMembers::One(*number)),
    }))
}

impl PatroniCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let with_effect = |effect, node| CommandFacts {
            observed_on: NodeScope::TargetAndUpstream,
            ..CommandFacts::with_process_effect(effect, node)
        };
        match self {
            Self::Postgres(Freeze, node) => with_effect(ProcessEffect::Freezes, node),
            Self::Postgres(Thaw, node) => with_effect(ProcessEffect::Thaws, node),
            Self::Postgres(_, node) | Self::Patroni(Stop, node) => with_effect(ProcessEffect::Terminates, node),
            Self::Patroni(_, node) => CommandFacts::naming_nodes(&[node]),
            Self::Set(..) => CommandFacts {
                configures: true,
                ..CommandFacts::default()
            },
            Self::Etcd(..) | Self::Pause | Self::Resume | Self::Watchdog(_) | Self::SkipLease => {
                CommandFacts::default()
            }
        }
    }
}
