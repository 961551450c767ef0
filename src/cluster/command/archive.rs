//! The commands for the WAL archive.

use replab_data::NodeName;
use replab_data::archive::ArchiveMode;
use replab_data::archive::segment::Segment;
use replab_data::text::quote_input;
use replab_data::units::{SIZES, parse_quantity};

use crate::command::arguments::{ArgCursor, ArgumentError};
use crate::command::facts::{CommandFacts, CommandScope, NodeScope};
use crate::command::syntax::spellings;

/// A command about the WAL archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveCommand {
    Status,
    Mode(ArchiveMode),
    Switch,
    /// Gives a standby the lab's `restore_command`, or (false) takes it away.
    Fetch(NodeName, bool),
    /// Breaks the `archive_command` of this node, or of the primary.
    Fail(Option<NodeName>),
    /// Takes this segment out of the archive, or the newest one.
    Lose(Option<Segment>),
    HealNode(NodeName),
    HealSegment(Segment),
    /// The store's size limit, in bytes.
    Limit(u64),
}

spellings! {
    ArchiveCommand;
    "archive" "[on | always | off | switch | fetch NODE [off] | fail [NODE] | lose [SEGMENT] | heal NODE | heal SEGMENT | limit SIZE]"
        "manage the WAL archive: set archive_mode, switch segments, let a standby fetch WAL, or inject a fault; with \
         no argument, show its contents"
        with { keywords: &[(0..1, &["on", "always", "off", "switch", "fetch", "fail", "lose", "heal", "limit"])] } by parse_limit:
        [] => Status;
        [mode] => Mode(mode);
        ["switch"] => Switch;
        ["fetch" node] => Fetch(node, true);
        ["fetch" node "off"] => Fetch(node, false);
        ["fail"] => Fail(None);
        ["fail" node] => Fail(Some(node));
        ["lose"] => Lose(None);
        ["lose" segment] => Lose(Some(segment));
        ["heal" segment] => HealSegment(segment);
        ["heal" node] => HealNode(node);
    display {
        Self::Limit(bytes) => ("archive limit {}MB", bytes >> 20),
    }
}

/// A limit has whole megabytes, and at least one.
fn parse_limit(args: &str) -> Result<ArchiveCommand, ArgumentError> {
    let (size, _): (String, _) = ArgCursor(args).skip_keyword("limit")?.parse_remainder()?;
    match parse_quantity(&size, SIZES).map(|bytes| bytes >> 20 << 20) {
        Some(0) => Err(format!("{} is less than the lowest limit, 1MB", quote_input(&size)).into()),
        Some(bytes) => Ok(ArchiveCommand::Limit(bytes)),
        None => Err(format!("{} is not a size such as 100MB or 2GB", quote_input(&size)).into()),
    }
}

impl ArchiveCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let facts = match self {
            Self::Status => CommandFacts {
                read_only: true,
                ..CommandFacts::default()
            },
            Self::Mode(_) | Self::Fail(None) => CommandFacts {
                needs_engine: true,
                ..CommandFacts::default()
            },
            Self::Fail(Some(node)) | Self::HealNode(node) => CommandFacts {
                needs_engine: true,
                ..CommandFacts::naming_nodes(&[node])
            },
            Self::Fetch(node, _) => CommandFacts {
                validated_against: NodeScope::Named,
                ..CommandFacts::naming_nodes(&[node])
            },
            Self::Switch | Self::Lose(_) | Self::HealSegment(_) | Self::Limit(_) => CommandFacts::default(),
        };
        CommandFacts {
            scope: CommandScope::Lab,
            ..facts
        }
    }
}
