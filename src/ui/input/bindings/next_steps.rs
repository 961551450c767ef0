//! The next steps in the sandbox: the keys for the commands that `why` advises, or a way to create lag. The key line
//! offers them, and such a key acts on the step's node where it can do nothing with the selected one.

use replab_cluster::Node;
use replab_cluster::command::{Command, HandoverCommand, MemberCommand, NodeCommand, PatroniCommand};
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_lab::LabModel;

use crate::input::keys::Key;

/// A key of `bindings::TABLE` that leads on from the present state.
pub(crate) struct NextStep<'a> {
    pub key: Key,
    /// What it does, in the words before the node's name.
    pub verb: &'static str,
    /// The node to do it with; None for the whole group.
    pub node: Option<&'a NodeName>,
    /// Whether it repairs the cluster; else it is a suggestion for a healthy one.
    pub repairs: bool,
}

const ASK_WHY: NextStep = NextStep {
    key: Key::Char('Y'),
    verb: "why",
    node: None,
    repairs: true,
};

/// The next steps, the most urgent first, each with a different key. Empty in a lesson, which has its own steps.
pub(crate) fn next_steps(model: LabModel<'_>) -> Vec<NextStep<'_>> {
    if model.script().is_some() {
        return Vec::new();
    }

    let advice = model.advice();
    if advice.is_empty() {
        return Vec::from_iter(lag_step(model));
    }

    let mut steps: Vec<NextStep> = Vec::new();
    for (index, command) in advice.iter().enumerate() {
        match repair_step(model, command) {
            Some(step) if steps.iter().all(|earlier| earlier.key != step.key) => steps.push(step),
            // The other steps mustn't seem to come before this one.
            None if index == 0 => steps.push(ASK_WHY),
            Some(_) | None => {}
        }
    }
    steps
}

/// The node that one of these keys acts on, if it can do nothing with the selected one. Where `why` offers two repairs,
/// the key line only shows the first one's next step, but the keys of both work.
pub(crate) fn node_for_keys<'a>(model: LabModel<'a>, keys: &[Key]) -> Option<&'a NodeName> {
    if model.script().is_some() {
        return None;
    }

    let others = model.other_repair_commands().into_iter();
    let others = others.filter_map(|command| repair_step(model, &command));
    let mut steps = next_steps(model).into_iter().chain(others);
    steps.find(|step| keys.contains(&step.key))?.node
}

/// The key that runs a repair in the sandbox.
pub(crate) fn key_for(command: &Command) -> Option<Key> {
    let (key, ..) = key_verb_and_node(command)?;
    Some(Key::Char(key))
}

fn key_verb_and_node(command: &Command) -> Option<(char, &'static str, Option<&NodeName>)> {
    let (_, command) = command.split_group();
    Some(match command {
        Command::Handover(HandoverCommand::Failover { allow_loss: false }) => ('O', "failover", None),
        Command::Handover(HandoverCommand::Fence(node)) => ('k', "kill", Some(node)),
        Command::Patroni(PatroniCommand::SkipLease) => ('K', "skip the lease", None),
        Command::Node(NodeCommand::PowerAction(PowerAction::Start, node)) => ('o', "start", Some(node)),
        Command::Node(NodeCommand::PowerAction(PowerAction::Thaw, node)) => ('f', "thaw", Some(node)),
        Command::Node(NodeCommand::ResumeReplay(node)) => ('z', "resume", Some(node)),
        Command::Member(MemberCommand::Follow { standby, .. }) => ('F', "repoint", Some(standby)),
        Command::Member(MemberCommand::Rejoin { node, method: None }) => ('j', "rejoin", Some(node)),
        _ if *command == Command::HEAL => ('B', "heal all", None),
        _ => return None,
    })
}

/// None if the command has no key. The key line then offers `Y`, which shows the command.
fn repair_step<'a>(model: LabModel<'a>, command: &Command) -> Option<NextStep<'a>> {
    let (key, verb, name) = key_verb_and_node(command)?;
    let node = name.and_then(|name| model.group.node(name));
    Some(NextStep {
        key: Key::Char(key),
        verb,
        node: node.map(|node| &node.name),
        repairs: true,
    })
}

/// In a healthy cluster, offers to pause a standby's replay. Patroni would resume it at once.
fn lag_step(model: LabModel<'_>) -> Option<NextStep<'_>> {
    let is_healthy = !model.primary_node()?.has_failed() && model.faults().is_empty() && !model.has_blocked_commits();
    if !is_healthy || model.primary_may_change() || model.patroni.is_some() {
        return None;
    }

    let can_lag = |node: &&Node| node.is_standby() && node.is_responding() && node.phase.is_none();
    let standby = model.group.nodes.iter().find(can_lag)?;
    Some(NextStep {
        key: Key::Char('z'),
        verb: "lag",
        node: Some(&standby.name),
        repairs: false,
    })
}
