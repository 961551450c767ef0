//! Relations between commands: equivalence and inverse.

use crate::model::commands::{
    Command, LabCommand, LinkCommand, MemberCommand, NodeCommand, PowerAction, RuleCommand, WorkloadCommand,
};
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Model, NodeName};

impl Command {
    /// Whether another command does the same in a lab with these nodes: a rule that means the same, a link named from its other end, a
    /// statement with different whitespace. `heal` does what a single repair does.
    pub fn is_equivalent<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let ((group, wanted), (other_group, given)) = (self.split_group(), other.split_group());
        if group.zip(other_group).is_some_and(|(a, b)| a != b) {
            return false;
        }
        match (wanted, given) {
            (Self::Rule(RuleCommand::Sync(a)), Self::Rule(RuleCommand::Sync(b))) => a.is_equivalent(b),
            (
                Self::Link(LinkCommand::Heal(_))
                | Self::Node(
                    NodeCommand::PowerAction(PowerAction::Thaw | PowerAction::Start, _) | NodeCommand::ResumeReplay(_),
                ),
                Self::Link(LinkCommand::HealAll),
            ) => true,
            (Self::Link(LinkCommand::Heal(a)), Self::Link(LinkCommand::Heal(b))) => a.is_same_as(b, nodes),
            (Self::Link(LinkCommand::Inject(x, a)), Self::Link(LinkCommand::Inject(y, b))) => {
                x == y && a.is_same_as(b, nodes)
            }
            (Self::Lab(LabCommand::Sql(a)), Self::Lab(LabCommand::Sql(b))) => {
                (&a.node, &a.session) == (&b.node, &b.session) && normalize_sql(&a.text) == normalize_sql(&b.text)
            }
            (
                Self::Member(MemberCommand::Add { name, from }),
                Self::Member(MemberCommand::Add { name: other, from: source }),
            ) => name == other && from.as_ref().zip(source.as_ref()).is_none_or(|(a, b)| a == b),
            (
                Self::Member(MemberCommand::Rejoin { node, method }),
                Self::Member(MemberCommand::Rejoin { node: other, method: other_method }),
            ) => node == other && (method.is_none() || method == other_method),
            (Self::SharedRows(a), Self::SharedRows(b)) => a.is_equivalent(b),
            _ => wanted == given,
        }
    }

    /// The command that undoes this one, if a single one does; `model` is as it was before.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no single command undoes any other")]
    pub fn inverse(&self, model: Model) -> Option<Self> {
        let power = |power: PowerAction, node: &NodeName| Some(power.command_for(node.clone()));
        match self.split_group().1 {
            Self::Node(NodeCommand::PowerAction(done, node)) => match done {
                PowerAction::Kill | PowerAction::Stop => power(PowerAction::Start, node),
                PowerAction::Start => power(PowerAction::Stop, node),
                PowerAction::Freeze => power(PowerAction::Thaw, node),
                PowerAction::Thaw => power(PowerAction::Freeze, node),
                PowerAction::Restart => None,
            },
            Self::Node(NodeCommand::PauseReplay(node)) => Some(NodeCommand::ResumeReplay(node.clone()).into()),
            Self::Node(NodeCommand::ResumeReplay(node)) => Some(NodeCommand::PauseReplay(node.clone()).into()),
            Self::Rule(RuleCommand::Sync(_)) if model.group_name.is_none() => {
                Some(RuleCommand::Sync(model.primary_sync_rule()?).into())
            }
            Self::Link(LinkCommand::Inject(_, which)) => Some(LinkCommand::Heal(which.clone()).into()),
            Self::Workload(WorkloadCommand::Pause) => Some(WorkloadCommand::Resume.into()),
            Self::Workload(WorkloadCommand::Resume) => Some(WorkloadCommand::Pause.into()),
            Self::Workload(WorkloadCommand::Commit(_)) if model.group_name.is_none() => {
                Some(WorkloadCommand::Commit(model.writer.plan.level).into())
            }
            Self::Lab(LabCommand::Heartbeat(on)) => Some(LabCommand::Heartbeat(!on).into()),
            Self::Member(MemberCommand::Add { name, .. }) => Some(MemberCommand::Remove(name.clone()).into()),
            _ => None,
        }
    }
}

/// A statement without what makes no difference to PostgreSQL: whitespace around and between words, and the last semicolon.
fn normalize_sql(sql: &str) -> String {
    sql.trim().trim_end_matches(';').split_whitespace().collect::<Vec<_>>().join(" ")
}

impl SyncRule {
    /// Whether two rules make commits wait for the same standbys. The order matters only where FIRST has a choice.
    fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |rule: &Self| {
            let mut names: Vec<String> = rule.names().iter().map(|name| name.to_ascii_lowercase()).collect();
            names.sort();
            names
        };
        let has_choice =
            |rule: &Self| rule.required_confirmations() < rule.names().len() as u32 || rule.matches_standby("*");
        let is_any = |rule: &Self| matches!(rule, Self::Any(..));
        let is_free = !has_choice(self) || (is_any(self) && is_any(other));
        self == other
            || (is_free
                && self.required_confirmations() == other.required_confirmations()
                && sorted(self) == sorted(other))
    }
}
