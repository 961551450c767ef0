//! The cluster after each step, as far as a file alone can tell. What depends on how things turn out is unknown, and refuses nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::NodeName;
use crate::model::commands::{Command, HandoverCommand, LabCommand, LinkCommand, MemberCommand, NodeCommand, Power};
use crate::model::lessons::condition::Condition;
use crate::model::network::links::{End, Harm, Links, Which};
use crate::model::network::places::Places;
use crate::model::nodes::sample::Role;
use crate::model::nodes::topology::Topology;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Runs,
    Frozen,
    Down,
}

/// What is known of the cluster after a step.
#[derive(Clone, Debug)]
pub struct Cluster<'t> {
    topology: &'t Topology,
    /// The nodes that exist now.
    pub nodes: Vec<NodeName>,
    /// Every node so far: a condition may name one that was removed.
    pub known: BTreeSet<NodeName>,
    /// In `states` and `roles` a missing node may have any state or role.
    states: BTreeMap<NodeName, State>,
    roles: BTreeMap<NodeName, Role>,
    /// Only those that are certain.
    upstreams: BTreeMap<NodeName, NodeName>,
    replay_paused: BTreeMap<NodeName, bool>,
    links: Links,
    /// Whether `links` has exactly the faults that there are.
    links_known: bool,
    heartbeat: Option<bool>,
    /// Automatic failover may be on: it kills and promotes nodes by itself.
    auto: bool,
    /// Something other than links and frozen nodes is or may be broken.
    broken: bool,
}

impl<'t> Cluster<'t> {
    /// The cluster at the beginning of a lesson.
    pub fn new(topology: &'t Topology) -> Self {
        let plans = || topology.nodes.iter();
        let nodes: Vec<NodeName> = plans().map(|n| n.name.clone()).collect();
        let role = |up: Option<&NodeName>| if up.is_some() { Role::Standby } else { Role::Primary };
        Self {
            topology,
            known: nodes.iter().cloned().collect(),
            states: nodes.iter().map(|n| (n.clone(), State::Runs)).collect(),
            roles: plans().map(|n| (n.name.clone(), role(n.upstream.as_ref()))).collect(),
            upstreams: plans().filter_map(|n| Some((n.name.clone(), n.upstream.clone()?))).collect(),
            replay_paused: nodes.iter().map(|n| (n.clone(), false)).collect(),
            nodes,
            links: Links::default(),
            links_known: true,
            heartbeat: Some(true),
            auto: false,
            broken: false,
        }
    }

    /// Whether the node certainly runs.
    pub fn runs(&self, node: &NodeName) -> bool {
        self.states.get(node) == Some(&State::Runs)
    }

    /// The primary, if there is certainly exactly one.
    pub fn primary(&self) -> Option<&NodeName> {
        let mut primaries = self.nodes.iter().filter(|n| self.roles.get(*n) == Some(&Role::Primary));
        let all = self.nodes.iter().all(|n| self.roles.contains_key(n));
        primaries.next().filter(|_| all && primaries.next().is_none())
    }

    /// Whether `heal` has nothing to do.
    pub fn is_whole(&self) -> bool {
        let frozen = self.states.values().any(|s| *s == State::Frozen);
        self.links_known && self.links.is_healthy() && !frozen && !self.broken
    }

    /// Why a command can't succeed, however the steps before it end.
    pub fn refuses(&self, command: &Command) -> Option<String> {
        // With several groups the lab itself decides: this module tracks only one.
        if self.topology.groups().len() > 1 {
            return None;
        }
        let primary_is_away = || self.primary().and_then(|p| self.runs_not(p));
        match command {
            Command::Node(command) => self.refuses_of_node(command),
            Command::Handover(command) => self.refuses_handover(command),
            Command::Member(command) => self.refuses_member(command),
            Command::Link(LinkCommand::Harm(harm, which)) => self.refuses_harm(*harm, which),
            Command::Link(LinkCommand::Heal(which)) => self.refuses_heal(which),
            Command::Rule(_) | Command::Compare(_) | Command::Exam(_) => primary_is_away(),
            Command::Lab(LabCommand::Heartbeat(on)) if self.heartbeat == Some(*on) => {
                Some(format!("the heartbeat is {} here already", if *on { "on" } else { "off" }))
            }
            Command::Aimed(aimed) => self.refuses(aimed.command()),
            Command::Link(LinkCommand::HealAll)
            | Command::SharedRows(_)
            | Command::Subscriptions(_)
            | Command::Lab(_)
            | Command::Region(_)
            | Command::Workload(_) => None,
        }
    }

    fn refuses_of_node(&self, command: &NodeCommand) -> Option<String> {
        match command {
            NodeCommand::Power(Power::Kill, n) => self.is_down(n),
            NodeCommand::Power(Power::Stop | Power::Restart | Power::Freeze, n) | NodeCommand::Files(n) => {
                self.runs_not(n)
            }
            NodeCommand::Power(Power::Start, n) => match self.states.get(n)? {
                State::Runs => Some(format!("{n} runs here already: nothing stopped or killed it")),
                State::Frozen => Some(format!("{n} is frozen here, not down: `thaw {n}`")),
                State::Down => None,
            },
            NodeCommand::Power(Power::Thaw, n) => {
                let other = self.states.get(n).is_some_and(|s| *s != State::Frozen);
                other.then(|| format!("{n} is thawed here, but nothing froze it"))
            }
            NodeCommand::Raise(n) => self.runs_not(n).filter(|_| self.is_down(n).is_none()),
            NodeCommand::PauseReplay(n) => self.replay(n, true),
            NodeCommand::ResumeReplay(n) => self.replay(n, false),
            NodeCommand::Set { .. } | NodeCommand::File { .. } => None,
        }
    }

    fn refuses_handover(&self, command: &HandoverCommand) -> Option<String> {
        match command {
            HandoverCommand::Promote(n) => self.runs_not(n).or_else(|| self.is_primary(n)),
            HandoverCommand::Switchover(n) => {
                let gone = || self.primary().and_then(|p| self.runs_not(p));
                self.runs_not(n).or_else(|| self.is_primary(n)).or_else(gone)
            }
            HandoverCommand::Failover { .. } => self
                .primary()
                .filter(|_| self.is_whole() && !self.auto)
                .map(|p| format!("nothing is broken here: {p} answers, and `switchover` is the planned way")),
            HandoverCommand::AutoFailover(auto) => {
                (auto.is_none() && !self.auto).then(|| "automatic failover is off here already".to_owned())
            }
            HandoverCommand::Fence(n) => (self.roles.get(n) == Some(&Role::Standby))
                .then(|| format!("{n} is a standby here: only one of two primaries is fenced")),
        }
    }

    fn refuses_member(&self, command: &MemberCommand) -> Option<String> {
        let taken = |name: &NodeName| self.nodes.contains(name).then(|| format!("there is a node {name} already"));
        match command {
            MemberCommand::Follow { standby, upstream } => self.cant_follow(standby, upstream),
            MemberCommand::FollowAll(n) => self.runs_not(n),
            MemberCommand::Rejoin { node, .. } => self
                .is_primary(node)
                .filter(|_| self.runs(node))
                .map(|_| format!("{node} runs here as a primary: it is fenced before it comes back")),
            MemberCommand::Add { name, from } => {
                from.as_ref().or(self.primary()).and_then(|up| self.runs_not(up)).or_else(|| taken(name))
            }
            MemberCommand::AddFresh(name) => taken(name),
            MemberCommand::Remove(n) => {
                (self.primary() == Some(n)).then(|| format!("{n} is the primary here: it can't go"))
            }
        }
    }

    fn is_down(&self, node: &NodeName) -> Option<String> {
        let down = self.states.get(node) == Some(&State::Down);
        down.then(|| format!("{node} is down here, and nothing started it"))
    }

    fn runs_not(&self, node: &NodeName) -> Option<String> {
        let frozen = || format!("{node} is frozen here, and nothing thawed it");
        self.is_down(node).or_else(|| (self.states.get(node) == Some(&State::Frozen)).then(frozen))
    }

    fn is_primary(&self, node: &NodeName) -> Option<String> {
        (self.roles.get(node) == Some(&Role::Primary)).then(|| format!("{node} is a primary here already"))
    }

    fn replay(&self, node: &NodeName, pause: bool) -> Option<String> {
        let same = || (self.replay_paused.get(node) == Some(&pause)).then_some(if pause { "" } else { "not " });
        let primary = || self.is_primary(node).map(|_| format!("{node} is a primary here: it replays nothing"));
        self.runs_not(node).or_else(primary).or_else(|| Some(format!("replay on {node} is {}paused here", same()?)))
    }

    fn cant_follow(&self, standby: &NodeName, upstream: &NodeName) -> Option<String> {
        if standby == upstream {
            return Some(format!("{standby} can't follow itself"));
        }
        let ring = || {
            let up = |n: &&NodeName| self.upstreams.get(*n);
            let mut above = std::iter::successors(Some(upstream), up).take(self.nodes.len() + 1);
            above
                .any(|n| n == standby)
                .then(|| format!("{upstream} itself follows {standby} here: that would be a ring"))
        };
        let primary =
            || self.is_primary(standby).map(|_| format!("{standby} is a primary here: it can't simply follow"));
        self.runs_not(standby).or_else(primary).or_else(ring)
    }

    fn pairs(&self, which: &Which) -> Result<Vec<(End, End)>, String> {
        let pairs = which.pairs(self.nodes.iter());
        if pairs.iter().any(|(a, b)| a == b) { Err("no link leads back to its own end".to_owned()) } else { Ok(pairs) }
    }

    fn refuses_harm(&self, harm: Harm, which: &Which) -> Option<String> {
        let pairs = match self.pairs(which) {
            Ok(pairs) => pairs,
            Err(why) => return Some(why),
        };
        let done = !pairs.is_empty() && pairs.iter().all(|(a, b)| self.links.lane(a, b).has(harm));
        (self.links_known && done).then(|| format!("{} is {} here already", which.in_words(), harm.word()))
    }

    fn refuses_heal(&self, which: &Which) -> Option<String> {
        let pairs = match self.pairs(which) {
            Ok(pairs) => pairs,
            Err(why) => return Some(why),
        };
        let healthy = !pairs.iter().any(|(a, b)| self.links.touches(a, b));
        (self.links_known && healthy)
            .then(|| format!("nothing was done to {} that could be healed here", which.in_words()))
    }

    /// Updates the cluster after a command. If it isn't `sure`, the command may have failed.
    pub fn after(&mut self, command: &Command, sure: bool) {
        if let Some(parts) = command.in_parts(&Places::of(self.topology)) {
            return parts.iter().for_each(|part| self.after(part, sure));
        }
        match command {
            Command::Node(command) => self.after_node(command),
            Command::Handover(command) => self.after_handover(command),
            Command::Member(command) => self.after_member(command, sure),
            Command::Link(command) => self.after_link(command),
            Command::Aimed(aimed) => self.after(aimed.command(), sure),
            Command::Lab(LabCommand::Heartbeat(on)) => self.heartbeat = Some(*on).filter(|_| sure),
            Command::Lab(LabCommand::Reset) => {
                let known = std::mem::take(&mut self.known);
                let heartbeat = self.heartbeat;
                *self = Self { known, heartbeat, ..Self::new(self.topology) };
            }
            // Cuts between regions aren't tracked: from here on the state of the links is unknown.
            Command::Region(_) => self.links_known = false,
            Command::Lab(LabCommand::Verify | LabCommand::Sql(_))
            | Command::Compare(_)
            | Command::Exam(_)
            | Command::SharedRows(_)
            | Command::Subscriptions(_)
            | Command::Rule(_)
            | Command::Workload(_) => {}
        }
        if !sure {
            self.unsure_of(command);
        }
    }

    fn after_node(&mut self, command: &NodeCommand) {
        match command {
            NodeCommand::Power(Power::Freeze, n) if self.auto => self.may_be_any(n),
            NodeCommand::Power(Power::Freeze, n) => self.is(n, State::Frozen),
            NodeCommand::Power(Power::Thaw, n) => self.is(n, State::Runs),
            NodeCommand::Power(Power::Kill | Power::Stop, n) => self.goes_down(n),
            NodeCommand::Power(Power::Start | Power::Restart, n) | NodeCommand::Raise(n) => {
                self.is(n, State::Runs);
                self.replay_paused.insert(n.clone(), false);
            }
            NodeCommand::PauseReplay(n) => self.replay_is(n, true),
            NodeCommand::ResumeReplay(n) => self.replay_is(n, false),
            NodeCommand::Set { .. } | NodeCommand::File { .. } | NodeCommand::Files(_) => {}
        }
    }

    fn replay_is(&mut self, node: &NodeName, paused: bool) {
        self.broken = true;
        self.replay_paused.insert(node.clone(), paused);
    }

    fn after_member(&mut self, command: &MemberCommand, sure: bool) {
        match command {
            MemberCommand::Follow { standby, upstream } => {
                self.upstreams.insert(standby.clone(), upstream.clone());
            }
            MemberCommand::FollowAll(_) => self.upstreams.clear(),
            MemberCommand::Rejoin { node, .. } => self.comes_back(node),
            MemberCommand::Add { name, from } => {
                let upstream = from.clone().or_else(|| self.primary().cloned());
                self.appears(name);
                self.roles.insert(name.clone(), Role::Standby);
                self.upstreams.extend(upstream.map(|up| (name.clone(), up)));
            }
            MemberCommand::AddFresh(name) => self.appears(name),
            MemberCommand::Remove(n) if sure => self.goes(n),
            MemberCommand::Remove(_) => {}
        }
    }

    fn after_link(&mut self, command: &LinkCommand) {
        match command {
            LinkCommand::Harm(harm, which) => {
                self.links.harm(which.pairs(self.nodes.iter()), *harm);
                if self.auto {
                    // Automatic failover may kill a primary that is cut off.
                    self.states.retain(|_, state| *state == State::Down);
                }
            }
            LinkCommand::Heal(which) => self.links.heal(&which.pairs(self.nodes.iter())),
            LinkCommand::HealAll => self.healed(),
        }
    }

    fn unsure_of(&mut self, command: &Command) {
        let facts = command.facts();
        for node in facts.names.iter().chain(&facts.makes) {
            self.may_be_any(node);
        }
        self.links_known &= !matches!(command, Command::Link(_));
        self.broken = true;
    }

    fn may_be_any(&mut self, node: &NodeName) {
        self.states.remove(node);
        self.roles.remove(node);
        self.upstreams.remove(node);
        self.replay_paused.remove(node);
    }

    fn is(&mut self, node: &NodeName, state: State) {
        self.states.insert(node.clone(), state);
    }

    fn goes_down(&mut self, node: &NodeName) {
        self.is(node, State::Down);
        self.replay_paused.remove(node);
        self.broken = true;
        if self.auto {
            self.moved_by_itself();
        }
    }

    fn comes_back(&mut self, node: &NodeName) {
        self.is(node, State::Runs);
        self.roles.insert(node.clone(), Role::Standby);
        self.replay_paused.insert(node.clone(), false);
        match self.primary().cloned() {
            Some(primary) => drop(self.upstreams.insert(node.clone(), primary)),
            None => drop(self.upstreams.remove(node)),
        }
    }

    fn appears(&mut self, node: &NodeName) {
        self.nodes.push(node.clone());
        self.known.insert(node.clone());
        self.is(node, State::Runs);
        self.replay_paused.insert(node.clone(), false);
    }

    fn goes(&mut self, node: &NodeName) {
        self.nodes.retain(|name| name != node);
        self.links.forget(node);
        self.may_be_any(node);
        self.upstreams.retain(|_, up| up != node);
    }

    fn after_handover(&mut self, command: &HandoverCommand) {
        match command {
            HandoverCommand::Promote(n) => {
                self.broken = true;
                self.roles.insert(n.clone(), Role::Primary);
                self.upstreams.remove(n);
                self.replay_paused.insert(n.clone(), false);
            }
            HandoverCommand::Switchover(n) => {
                let old = self.primary().cloned();
                self.roles.retain(|_, role| *role == Role::Standby);
                self.roles.extend(old.map(|old| (old, Role::Standby)));
                self.roles.insert(n.clone(), Role::Primary);
                self.upstreams.clear();
                self.replay_paused.remove(n);
            }
            HandoverCommand::Failover { .. } => {
                self.broken = true;
                self.moved_by_itself();
            }
            HandoverCommand::AutoFailover(auto) => {
                (self.broken, self.auto) = (true, auto.is_some());
                self.moved_by_itself();
            }
            HandoverCommand::Fence(n) => self.goes_down(n),
        }
    }

    /// The primary may have changed. The new one isn't known, nor the node that was killed so that there is only one.
    fn moved_by_itself(&mut self) {
        let primaries: Vec<NodeName> =
            self.nodes.iter().filter(|n| self.roles.get(*n) != Some(&Role::Standby)).cloned().collect();
        self.states.retain(|n, state| *state == State::Down || (*state == State::Runs && !primaries.contains(n)));
        self.roles.clear();
        self.upstreams.clear();
        self.replay_paused.clear();
    }

    /// `heal` starts every node that is down, except a former primary.
    fn healed(&mut self) {
        self.links = Links::default();
        self.links_known = true;
        let primary = self.primary().cloned();
        let roles = &self.roles;
        self.states.retain(|n, state| {
            let comes_up = roles.get(n) == Some(&Role::Standby) || primary.as_ref() == Some(n);
            let known = *state != State::Down || comes_up;
            *state = State::Runs;
            known
        });
        for paused in self.replay_paused.values_mut() {
            *paused = false;
        }
        self.broken = false;
    }

    /// A condition that a lesson waits for or expects holds from then on: the learner may have made it true.
    pub fn learns(&mut self, condition: &Condition) {
        let word = condition.is();
        match (condition.quantity(), condition.node(), word) {
            ("state", Some(n), Some("frozen")) => self.is(n, State::Frozen),
            ("state", Some(n), Some("down")) => self.is(n, State::Down),
            ("state", Some(n), Some("running")) => self.is(n, State::Runs),
            ("state" | "link" | "reachable" | "idle", Some(n), _) => {
                let runs = self.runs(n);
                self.states.retain(|name, _| name != n || runs);
            }
            ("role", Some(n), Some(role)) => {
                let role = if role == "primary" { Role::Primary } else { Role::Standby };
                if self.roles.insert(n.clone(), role) != Some(role) {
                    self.upstreams.clear();
                }
            }
            ("replay_paused", Some(n), Some(word)) => drop(self.replay_paused.insert(n.clone(), word == "yes")),
            ("primary", ..) => {
                if word.is_none() || self.primary().map(NodeName::as_str) != word {
                    self.moved_by_itself();
                }
                let named = self.nodes.iter().find(|n| Some(n.as_str()) == word).cloned();
                self.roles.extend(named.map(|n| (n, Role::Primary)));
            }
            ("primaries" | "handover" | "waits_for", ..) => self.moved_by_itself(),
            ("faults" | "streaming" | "lagging", ..) => {
                self.states.retain(|_, state| *state == State::Runs);
                self.replay_paused.clear();
                self.links_known = false;
            }
            _ => {}
        }
    }
}
