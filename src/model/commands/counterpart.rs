//! Relations between commands: equivalence and inverse.

use crate::model::commands::{
    Command, LabCommand, LinkCommand, MemberCommand, NodeCommand, Power, RuleCommand, WorkloadCommand,
};
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Model, NodeName};

impl Command {
    /// Whether another command does the same in a lab with these nodes: a rule that means the same, a link named from its other end, a
    /// statement with different whitespace. `heal` does what a single repair does.
    pub fn comes_to_the_same<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let ((group, wanted), (other_group, given)) = (self.aim(), other.aim());
        if group.zip(other_group).is_some_and(|(a, b)| a != b) {
            return false;
        }
        match (wanted, given) {
            (Self::Rule(RuleCommand::Sync(a)), Self::Rule(RuleCommand::Sync(b))) => a.means_the_same_as(b),
            (
                Self::Link(LinkCommand::Heal(_))
                | Self::Node(NodeCommand::Power(Power::Thaw | Power::Start, _) | NodeCommand::ResumeReplay(_)),
                Self::Link(LinkCommand::HealAll),
            ) => true,
            (Self::Link(LinkCommand::Heal(a)), Self::Link(LinkCommand::Heal(b))) => a.is_same_as(b, nodes),
            (Self::Link(LinkCommand::Harm(x, a)), Self::Link(LinkCommand::Harm(y, b))) => {
                x == y && a.is_same_as(b, nodes)
            }
            (Self::Lab(LabCommand::Sql(a)), Self::Lab(LabCommand::Sql(b))) => {
                (&a.node, &a.session) == (&b.node, &b.session) && bare(&a.text) == bare(&b.text)
            }
            (
                Self::Member(MemberCommand::Add { name, from }),
                Self::Member(MemberCommand::Add { name: other, from: source }),
            ) => name == other && from.as_ref().zip(source.as_ref()).is_none_or(|(a, b)| a == b),
            (
                Self::Member(MemberCommand::Rejoin { node, way }),
                Self::Member(MemberCommand::Rejoin { node: other, way: by }),
            ) => node == other && (way.is_none() || way == by),
            (Self::SharedRows(a), Self::SharedRows(b)) => a.comes_to_the_same(b),
            _ => wanted == given,
        }
    }

    /// The command that undoes this one, if a single one does; `model` is as it was before.
    #[expect(clippy::wildcard_enum_match_arm, reason = "no single command undoes any other")]
    pub fn undone_by(&self, model: Model) -> Option<Self> {
        let power = |power: Power, node: &NodeName| Some(power.of(node.clone()));
        match self.aim().1 {
            Self::Node(NodeCommand::Power(done, node)) => match done {
                Power::Kill | Power::Stop => power(Power::Start, node),
                Power::Start => power(Power::Stop, node),
                Power::Freeze => power(Power::Thaw, node),
                Power::Thaw => power(Power::Freeze, node),
                Power::Restart => None,
            },
            Self::Node(NodeCommand::PauseReplay(node)) => Some(NodeCommand::ResumeReplay(node.clone()).into()),
            Self::Node(NodeCommand::ResumeReplay(node)) => Some(NodeCommand::PauseReplay(node.clone()).into()),
            Self::Rule(RuleCommand::Sync(_)) if model.called.is_none() => Some(RuleCommand::Sync(model.rule()?).into()),
            Self::Link(LinkCommand::Harm(_, which)) => Some(LinkCommand::Heal(which.clone()).into()),
            Self::Workload(WorkloadCommand::Pause) => Some(WorkloadCommand::Resume.into()),
            Self::Workload(WorkloadCommand::Resume) => Some(WorkloadCommand::Pause.into()),
            Self::Workload(WorkloadCommand::Commit(_)) if model.called.is_none() => {
                Some(WorkloadCommand::Commit(model.writer.plan.level).into())
            }
            Self::Lab(LabCommand::Heartbeat(on)) => Some(LabCommand::Heartbeat(!on).into()),
            Self::Member(MemberCommand::Add { name, .. }) => Some(MemberCommand::Remove(name.clone()).into()),
            _ => None,
        }
    }
}

/// A statement without what makes no difference to PostgreSQL: whitespace around and between words, and the last semicolon.
fn bare(sql: &str) -> String {
    sql.trim().trim_end_matches(';').split_whitespace().collect::<Vec<_>>().join(" ")
}

impl SyncRule {
    /// Whether two rules make commits wait for the same standbys. The order matters only where FIRST has a choice.
    fn means_the_same_as(&self, other: &Self) -> bool {
        let sorted = |rule: &Self| {
            let mut names: Vec<String> = rule.names().iter().map(|name| name.to_ascii_lowercase()).collect();
            names.sort();
            names
        };
        let has_choice = |rule: &Self| rule.needed() < rule.names().len() as u32 || rule.lists("*");
        let is_any = |rule: &Self| matches!(rule, Self::Any(..));
        let is_free = !has_choice(self) || (is_any(self) && is_any(other));
        self == other || (is_free && self.needed() == other.needed() && sorted(self) == sorted(other))
    }
}
