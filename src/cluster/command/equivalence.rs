//! Whether two commands do the same, and which kinds of command a lesson tells apart.

use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::sql::{self, TokenKind};

use crate::command::{
    ArchiveCommand, Command, LabCommand, LinkCommand, MemberCommand, NodeCommand, RuleCommand, SubscriptionCommand,
    WatchCommand, WorkloadCommand,
};

impl Command {
    /// Whether another command does the same in a lab with these nodes: a rule that means the same, a link named from
    /// its other end, a statement with different whitespace or case. `heal` does what a single repair does.
    pub fn is_equivalent<'a>(&self, other: &Self, nodes: impl Iterator<Item = &'a NodeName> + Clone) -> bool {
        let (group, wanted) = self.split_group();
        let (other_group, given) = other.split_group();
        if group.zip(other_group).is_some_and(|(a, b)| a != b) {
            return false;
        }

        match (wanted, given) {
            (Self::Rule(RuleCommand::Sync(a)), Self::Rule(RuleCommand::Sync(b))) => a.is_equivalent(b),
            (
                Self::Link(LinkCommand::Heal(_))
                | Self::Archive(ArchiveCommand::HealNode(_) | ArchiveCommand::HealSegment(_))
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
                a.node == b.node && a.session == b.session && normalize_sql(&a.text) == normalize_sql(&b.text)
            }
            (
                Self::Member(MemberCommand::Add { name, from }),
                Self::Member(MemberCommand::Add {
                    name: other,
                    from: source,
                }),
            ) => name == other && from.as_ref().zip(source.as_ref()).is_none_or(|(a, b)| a == b),
            (
                Self::Member(MemberCommand::Rejoin { node, method }),
                Self::Member(MemberCommand::Rejoin {
                    node: other,
                    method: other_method,
                }),
            ) => node == other && (method.is_none() || method == other_method),
            // `l` and the writer's window leave PostgreSQL's usual level to the server.
            (Self::Workload(WorkloadCommand::Commit(a)), Self::Workload(WorkloadCommand::Commit(b))) => {
                a.unwrap_or_default() == b.unwrap_or_default()
            }
            (Self::Restore(a), Self::Restore(b)) => a.is_equivalent(b),
            (Self::Watch(WatchCommand::Query(a)), Self::Watch(WatchCommand::Query(b))) => {
                normalize_sql(a) == normalize_sql(b)
            }
            (Self::SharedRows(a), Self::SharedRows(b)) => a.is_equivalent(b),
            _ => wanted == given,
        }
    }

    /// Whether it is SQL or a shell command: people also run these on servers of their own, and the lab can't foresee
    /// their effect.
    pub fn is_by_hand(&self) -> bool {
        self.sql().is_some() || self.shell_script().is_some()
    }

    /// Whether it crashes or freezes a server, which a DBA wouldn't do.
    pub fn is_server_fault(&self) -> bool {
        matches!(
            self.split_group().1,
            Self::Node(NodeCommand::PowerAction(PowerAction::Kill | PowerAction::Freeze, _))
        )
    }

    /// Whether it asks why a node is broken.
    pub fn is_why(&self) -> bool {
        matches!(self.split_group().1, Self::Why(_))
    }

    /// Whether it has SQL that its author wrote.
    pub fn carries_sql(&self) -> bool {
        matches!(
            self.split_group().1,
            Self::Lab(LabCommand::Sql(_)) | Self::Subscriptions(SubscriptionCommand::Ddl(_))
        )
    }

    /// Whether it lets the lab change the cluster. Commands for the clients don't, except for their
    /// `synchronous_commit`.
    pub fn is_shortcut(&self) -> bool {
        let command = self.split_group().1;
        let is_for_clients = matches!(command, Self::Workload(one) if !matches!(one, WorkloadCommand::Commit(_)));
        !(command.facts().read_only || command.is_by_hand() || is_for_clients)
    }
}

/// A statement without what makes no difference to PostgreSQL: comments, case and whitespace outside quotes, and the
/// last semicolon.
fn normalize_sql(text: &str) -> Vec<String> {
    let normalize = |(kind, token): (TokenKind, &str)| match kind {
        TokenKind::Whitespace | TokenKind::Comment => None,
        TokenKind::String | TokenKind::QuotedName => Some(token.to_owned()),
        TokenKind::Other => Some(token.to_ascii_lowercase()),
    };
    sql::tokens(text.trim().trim_end_matches(';'))
        .filter_map(normalize)
        .collect()
}
