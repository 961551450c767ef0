//! The lab's usual commands under Patroni. Some go through its REST API or include its process, and those that would
//! fight it are refused.

use replab_cluster::command::{
    Command, CommandOrigin, HandoverCommand, MemberCommand, NodeCommand, RuleCommand, ShellLine,
};
use replab_cluster::effect::Effect;
use replab_cluster::old_rules::OldRule;
use replab_cluster::{Model, ModelMut, Op};
use replab_data::action::{Action, PatroniAction, PowerAction};
use replab_data::nodes::sample::NodeState;
use replab_data::patroni::{SCOPE, ServiceState};
use replab_data::sync_rule::SyncRule;
use replab_data::text::shell_quote_if_needed;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use super::{edit_config, require_api, require_patroni};
use crate::commands::checks::{require_no_handover, require_no_pending_start, require_node, require_running};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::role_changes;
use crate::diagnosis::repairs::saving::after_dump_of;

/// A usual command, as it works under Patroni.
#[derive(Clone, Debug, PartialEq)]
pub enum ManagedCommand {
    Power(PowerAction, NodeName),
    Switchover(NodeName),
    Sync(SyncRule),
    Set {
        name: String,
        value: String,
    },
    /// Why it can't run, and what to type instead.
    Refused(String),
}

/// Why a lab under Patroni refuses it, whatever state that is in.
pub fn why_patroni_refuses(command: &Command) -> Option<String> {
    if let ManagedCommand::Refused(why) = under_patroni(command)? {
        Some(why)
    } else {
        None
    }
}

/// None if it works as in any other lab.
pub(crate) fn under_patroni(command: &Command) -> Option<ManagedCommand> {
    let refused = |why: &str| Some(ManagedCommand::Refused(why.to_owned()));
    match command {
        Command::Node(command) => node_command(command),
        Command::Handover(command) => Some(handover_command(command)),
        Command::Member(command) => Some(member_command(command)),
        Command::Rule(RuleCommand::Sync(rule)) => Some(ManagedCommand::Sync(rule.clone())),
        Command::Restore(_)
        | Command::Archive(_)
        | Command::SharedRows(_)
        | Command::Subscriptions(_)
        | Command::Region(_)
        | Command::Compare(_)
        | Command::Exam(_) => refused("a lab under Patroni can't do that; `replab up` starts one that can"),
        Command::Aimed(aimed) => under_patroni(aimed.command()),
        Command::Rule(_)
        | Command::Workload(_)
        | Command::Link(_)
        | Command::Watch(_)
        | Command::Trace(_)
        | Command::Shell(_)
        | Command::Why(_)
        | Command::Patroni(_)
        | Command::Lab(_) => None,
    }
}

fn instead(why: &str, line: &str) -> ManagedCommand {
    ManagedCommand::Refused(format!("{why}; in a shell, type `{line}`"))
}

fn node_command(command: &NodeCommand) -> Option<ManagedCommand> {
    Some(match command {
        NodeCommand::PowerAction(action, node) => ManagedCommand::Power(*action, node.clone()),
        NodeCommand::Set { name, .. } if name == "synchronous_standby_names" => {
            instead("Patroni sets the rule", &edit_config("-s synchronous_mode=on"))
        }
        NodeCommand::Set {
            name,
            value,
            node: None,
        } => ManagedCommand::Set {
            name: name.clone(),
            value: value.clone(),
        },
        NodeCommand::Set { name, value, .. } => instead(
            "Patroni keeps one configuration for all nodes",
            &set_parameter(name, value),
        ),
        NodeCommand::File { .. } | NodeCommand::Raise(_) => {
            instead("Patroni writes the servers' files", &edit_config("-p NAME=VALUE"))
        }
        NodeCommand::PauseReplay(node) => ManagedCommand::Refused(format!(
            "Patroni resumes a paused replay at once; to create lag, `slow` or `throttle` the link of {node}"
        )),
        NodeCommand::ResumeReplay(_) | NodeCommand::Files(_) => return None,
    })
}

fn handover_command(command: &HandoverCommand) -> ManagedCommand {
    let failover = |node: &str| format!("patronictl failover --candidate {node} --force");
    match command {
        HandoverCommand::Switchover(node) => ManagedCommand::Switchover(node.clone()),
        HandoverCommand::Promote(node) => instead("Patroni would demote it again", &failover(node.as_str())),
        HandoverCommand::Failover { .. } => instead("Patroni decides when to fail over", &failover("NODE")),
        HandoverCommand::AutoFailover(Some(_)) => instead("Patroni does that unless it is paused", "patronictl resume"),
        HandoverCommand::AutoFailover(None) => instead("Patroni does that unless it is paused", "patronictl pause"),
        HandoverCommand::Fence(node) => ManagedCommand::Refused(format!(
            "Patroni demotes a primary that isn't the leader, if it is running there: `patroni start {node}`, or \
             `kill {node}`"
        )),
    }
}

fn member_command(command: &MemberCommand) -> ManagedCommand {
    match command {
        MemberCommand::Rejoin { node, .. } => {
            let methods = format!("Patroni rewinds a node when it starts: `start {node}`. To copy it again");
            instead(
                &format!("a rewind or a new copy discards any rows that only {node} has. {methods}"),
                &format!("patronictl reinit {SCOPE} {node} --force"),
            )
        }
        MemberCommand::Follow { .. } | MemberCommand::FollowAll(_) => {
            instead("Patroni points each standby to the leader", "patronictl list")
        }
        MemberCommand::Add { .. }
        | MemberCommand::AddFresh(_)
        | MemberCommand::AddEmpty(_)
        | MemberCommand::Remove(_) => ManagedCommand::Refused("a lab under Patroni keeps its three nodes".to_owned()),
    }
}

fn set_parameter(name: &str, value: &str) -> String {
    let value = if value.eq_ignore_ascii_case("default") {
        "null"
    } else {
        value
    };
    edit_config(&format!("-p {}", shell_quote_if_needed(&format!("{name}={value}"))))
}

impl ManagedCommand {
    /// The `patronictl` line with the same effect, and that effect.
    fn patronictl_line(&self) -> Option<(String, String)> {
        Some(match self {
            Self::Power(PowerAction::Restart, node) => (
                format!("patronictl restart {SCOPE} {node} --force"),
                format!("{node} has stopped and started again"),
            ),
            Self::Switchover(node) => (
                format!("patronictl switchover --candidate {node} --force"),
                format!("{node} is the primary"),
            ),
            Self::Sync(rule) => {
                let count = |k| format!("-s synchronous_node_count={k}");
                let options = match rule {
                    SyncRule::Off => "-s synchronous_mode=off".to_owned(),
                    SyncRule::First(k, _) => format!("-s synchronous_mode=on {}", count(k)),
                    SyncRule::Any(k, _) => format!("-s synchronous_mode=quorum {}", count(k)),
                };
                (edit_config(&options), "Patroni has set the rule".to_owned())
            }
            Self::Set { name, value } => (set_parameter(name, value), format!("{name} = {value} is in effect")),
            Self::Power(..) | Self::Refused(_) => return None,
        })
    }

    /// That line for the shell of a node whose Patroni answers, and its effect.
    pub(crate) fn by_hand(&self, model: Model) -> Option<(ShellLine, String)> {
        let (script, effect) = self.patronictl_line()?;
        Some((ShellLine::new(require_api(model).ok()?, script), effect))
    }

    /// How to do it on servers of one's own, unless [`Self::by_hand`] says so.
    pub(crate) fn example(&self) -> Option<String> {
        let Self::Power(action, node) = self else { return None };
        let how = match action {
            PowerAction::Kill => "turn the machine off",
            PowerAction::Freeze => "pause the virtual machine",
            PowerAction::Thaw => "resume the virtual machine",
            PowerAction::Stop => "`systemctl stop patroni`",
            PowerAction::Start => "`systemctl start patroni`",
            PowerAction::Restart => return None,
        };
        Some(format!("on {node}: {how}"))
    }

    /// Its action, or why it is refused.
    fn action(&self, model: Model) -> Result<PatroniAction, String> {
        Ok(match self.clone() {
            Self::Refused(why) => return Err(why),
            Self::Power(action, node) => {
                validate_power(model, action, &node)?;
                PatroniAction::Node(action, node)
            }
            Self::Switchover(candidate) => {
                require_no_handover(model)?;
                let leader = require_leader(model)?.clone();
                if leader == candidate {
                    return Err(format!("{candidate} is already the leader"));
                }
                require_running(model, &candidate)?;
                role_changes::require_stoppable(model, require_node(model, &leader)?)?;
                PatroniAction::Switchover { leader, candidate }
            }
            Self::Sync(rule) => {
                let via = require_leader(model)?.clone();
                validate_rule(model, &rule, &via)?;
                PatroniAction::Synchronize { via, rule }
            }
            Self::Set { name, value } => {
                let via = require_api(model)?.clone();
                PatroniAction::SetParameter { via, name, value }
            }
        })
    }
}

/// The node that holds the leader key, if its Patroni runs.
fn require_leader(model: Model<'_>) -> Result<&NodeName, String> {
    require_api(model)?;
    let patroni = require_patroni(model)?;
    let keys = patroni
        .current_keys()
        .ok_or("etcd isn't responding, so the leader is unknown; try again")?;
    let lease = keys.lease.as_ref().ok_or("there is no leader; `why` says why")?;
    if patroni.manages(&lease.holder) {
        Ok(&lease.holder)
    } else {
        Err(format!("Patroni isn't running on the leader, {}", lease.holder))
    }
}

/// Patroni chooses among all standbys, so a rule must name them all.
fn validate_rule(model: Model, rule: &SyncRule, leader: &NodeName) -> ValidationResult {
    let mut standbys = model.node_names().filter(|name| *name != leader);
    match standbys.find(|name| rule.is_on() && !rule.matches_standby(name.as_str())) {
        Some(left_out) => Err(format!(
            "Patroni chooses the synchronous standbys itself: name all of them. To leave {left_out} out, give it the tag \
             `nosync: true` in its patroni.yml"
        )),
        None => Ok(()),
    }
}

fn validate_power(model: Model, action: PowerAction, name: &NodeName) -> ValidationResult {
    let node = require_node(model, name)?;
    let member = require_patroni(model)?.member(name).ok_or("it has no Patroni")?;
    let is_frozen = node.is_frozen() || member.process == ServiceState::Frozen;
    let is_down = node.is_down() && member.process == ServiceState::Down;
    match action {
        PowerAction::Thaw if is_frozen => Ok(()),
        PowerAction::Thaw => Err(format!("{name} is not frozen")),
        PowerAction::Kill if !is_down => Ok(()),
        _ if is_frozen => Err(format!("{name} is frozen; `thaw {name}` first")),
        PowerAction::Start if member.is_running() && node.is_down() => Err(format!(
            "Patroni is running on {name}, and decides when PostgreSQL starts: `why {name}`"
        )),
        PowerAction::Start if member.is_running() => Err(format!("{name} is already running")),
        PowerAction::Start => require_no_pending_start(model, name),
        _ if is_down => Err(format!("{name} is down; `start {name}` starts it")),
        PowerAction::Restart if !member.is_running() => {
            Err(format!("Patroni isn't running on {name}; `patroni start {name}` first"))
        }
        PowerAction::Kill | PowerAction::Stop | PowerAction::Restart | PowerAction::Freeze => Ok(()),
    }
}

impl CommandHandler for ManagedCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        self.action(model).map(drop)
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let action = Action::Patroni(self.action(model.view())?);
        Ok(Started::Work(match (self, &model.primary) {
            (Self::Switchover(_), Some(old)) => role_changes::protect_old_primary(model.view(), old, action),
            (Self::Power(PowerAction::Start, node), _) => after_dump_of(model, node, action),
            _ => action,
        }))
    }

    fn prepare_operation(&self, model: &mut ModelMut, _: OpId, _: &mut Op) -> Vec<Effect> {
        if let Self::Switchover(candidate) = self {
            role_changes::warn_before_switchover(model, candidate);
        }
        Vec::new()
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        let Self::Power(action, name) = self else {
            return Vec::new();
        };
        let applies_freeze = !model.shared.has_old_rule(OldRule::PatroniFreezeAwaitsEvent);
        match (action, model.view().node(name).map(|node| &node.state)) {
            (PowerAction::Kill | PowerAction::Stop, _) => {
                let code = if *action == PowerAction::Kill { 137 } else { 0 };
                model.set_node_state(name, NodeState::Exited(Some(code)));
                // The runtime knows no exit code of a server that Patroni has started.
                if let Some(node) = model.node_mut(name) {
                    node.state = NodeState::Exited(Some(code));
                }
            }
            // A server that was down is neither frozen nor thawed.
            (PowerAction::Freeze, Some(NodeState::Running)) if applies_freeze => {
                model.set_node_state_after(ended.id, name, NodeState::Frozen);
            }
            (PowerAction::Thaw, Some(NodeState::Frozen)) if applies_freeze => {
                model.set_node_state_after(ended.id, name, NodeState::Running);
            }
            _ => {}
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, _: &Completed<'_>) -> (Tone, String) {
        if let Some((line, effect)) = self.patronictl_line() {
            return (Tone::Good, format!("{effect}, through Patroni's API: `{line}`"));
        }
        let Self::Power(action, node) = self else {
            return (Tone::Plain, "done".to_owned());
        };

        let lease = model.patroni.as_ref().and_then(|patroni| patroni.lease());
        let wait = match lease.filter(|lease| lease.holder == *node) {
            Some(lease) => format!(
                ": no standby will be promoted before its lease ends, in {} s",
                lease.left_s
            ),
            None => String::new(),
        };
        let member = model.patroni.as_ref().and_then(|patroni| patroni.member(node));
        let is_patroni_down = member.is_some_and(|member| member.process == ServiceState::Down);
        match action {
            PowerAction::Freeze if is_patroni_down => {
                (Tone::Warn, format!("{node} is frozen, and its Patroni is down{wait}"))
            }
            PowerAction::Thaw if is_patroni_down => {
                (Tone::Warn, format!("{node} was thawed, but its Patroni is still down"))
            }
            PowerAction::Kill => (Tone::Warn, format!("{node} was killed, along with its Patroni{wait}")),
            PowerAction::Freeze => (Tone::Warn, format!("{node} is frozen, along with its Patroni{wait}")),
            PowerAction::Stop => (
                Tone::Warn,
                format!("{node} was shut down cleanly, along with its Patroni"),
            ),
            PowerAction::Thaw => (Tone::Good, format!("{node} was thawed and is running again")),
            PowerAction::Start | PowerAction::Restart => (
                Tone::Good,
                format!("Patroni on {node} was started, and decides how PostgreSQL starts"),
            ),
        }
    }
}
