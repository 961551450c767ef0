//! Commands as data: everything that a user, a script or a lesson can ask of the lab.
//!
//! `kill p` reads the same in a lesson, at the `:` prompt, on the command line, in the journal and in a recording. Each
//! family of commands has a file here, with its syntax table and its [`CommandFacts`]. The file of the same name in
//! `replab-control` validates and runs it.

use std::fmt;
use std::str::FromStr;

use replab_data::text::clip_chars;
use serde::{Deserialize, Serialize};

use crate::journal::Actor;

mod archive;
mod arguments;
mod compare;
pub mod config_line;
pub mod equivalence;
pub mod exam;
mod facts;
mod for_group;
mod handover;
mod lab;
mod link;
mod member;
mod node;
pub mod patroni;
mod primary_alias;
mod redaction;
mod region;
mod restore;
mod rule;
mod shared_rows;
mod shell;
mod shell_line;
mod subscriptions;
mod suggestion;
mod syntax;
mod trace;
mod watch;
mod why;
mod workload;

pub use archive::ArchiveCommand;
pub use compare::CompareCommand;
pub use exam::{ExamCommand, PRIMARY_HOST};
pub use facts::{CommandFacts, CommandScope, NodeScope, PrimaryEffect, ProcessEffect};
pub use for_group::GroupCommand;
pub use handover::HandoverCommand;
pub use lab::LabCommand;
pub use link::LinkCommand;
pub use member::MemberCommand;
pub use node::{NodeCommand, SettingContext};
pub use patroni::{PatroniCommand, PatroniSetting};
pub use redaction::FreeText;
pub use region::{MAX_ROUND_TRIP_US, RegionAction, RegionCommand};
pub use restore::RestoreCommand;
pub use rule::RuleCommand;
pub use shared_rows::SharedRowsCommand;
pub use shell::ShellCommand;
pub use shell_line::ShellLine;
pub use subscriptions::SubscriptionCommand;
pub use suggestion::{Synonyms, closest_spelling, meanings_of};
pub use syntax::{CommandSpec, VerbProperties};
pub use trace::TraceCommand;
pub use watch::{WATCH_EXAMPLE, WatchCommand};
pub use why::WhyCommand;
pub use workload::WorkloadCommand;

macro_rules! families {
    ($($family:ident $command:ident $module:ident $help:literal;)*) => {
        /// A command. The `help` of its [`CommandSpec`] says what it does.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub enum Command {
            $(#[doc = $help] $family($command)),*
        }

        $(impl From<$command> for Command {
            fn from(command: $command) -> Self {
                Self::$family(command)
            }
        })*

        impl Command {
            /// What the command does, whatever state the cluster is in.
            pub fn facts(&self) -> CommandFacts {
                match self { $(Self::$family(command) => command.facts()),* }
            }
        }

        impl fmt::Display for Command {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self { $(Self::$family(command) => command.fmt(f)),* }
            }
        }

        const FAMILIES: &[&[CommandSpec]] = &[$($module::SPELLINGS),*];
    };
}

families! {
    Rule RuleCommand rule "Changes the synchronous rule.";
    Workload WorkloadCommand workload "Controls the workload.";
    Node NodeCommand node "Acts on one node.";
    Handover HandoverCommand handover "Changes the primary.";
    Member MemberCommand member "Changes cluster membership.";
    Restore RestoreCommand restore "Takes base backups, and restores them.";
    Link LinkCommand link "Injects or heals link faults.";
    Archive ArchiveCommand archive "Acts on the WAL archive.";
    Watch WatchCommand watch "Shows a query's rows on every server.";
    SharedRows SharedRowsCommand shared_rows "Acts on the rows that groups share.";
    Subscriptions SubscriptionCommand subscriptions "Manages subscriptions between groups.";
    Region RegionCommand region "Acts on regions.";
    Compare CompareCommand compare "Runs a benchmark comparison.";
    Trace TraceCommand trace "Traces one commit.";
    Exam ExamCommand exam "Runs an exam trial.";
    Shell ShellCommand shell "Runs a program on a node.";
    Why WhyCommand why "Asks why something is broken.";
    Patroni PatroniCommand patroni "Acts on Patroni or etcd.";
    Lab LabCommand lab "Acts on the whole lab.";
    Aimed GroupCommand for_group "Targets one of several groups.";
}

/// The table of all commands: parsing, help, completion and docs use it.
pub fn all_command_specs() -> impl Iterator<Item = &'static CommandSpec> {
    FAMILIES.iter().copied().flatten()
}

/// Why a text is not a command. The message says what was expected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseCommandError {
    /// Nothing was typed.
    #[error("type a command, for example `stop s1`")]
    Empty,
    /// There is no such verb.
    #[error("unknown command `{verb}`{}", .near.map_or_default(|n| format!("; did you mean `{n}`?")))]
    Verb {
        /// What was typed.
        verb: String,
        /// The command that was probably meant.
        near: Option<&'static str>,
    },
    /// The first two words are in the wrong order. This is the command with the right one.
    #[error("did you mean `{0:.80}`?")]
    WordOrder(String),
    /// The verb is right, the arguments are not.
    #[error("{}usage: {verb} {usage} ({help})", .why.as_ref().map_or_default(|why| format!("{why}; ")))]
    Usage {
        /// What is wrong with the arguments; None if no arguments were given.
        why: Option<String>,
        verb: &'static str,
        /// The arguments that the verb takes, as help shows them.
        usage: &'static str,
        /// What it does, with the limits.
        help: &'static str,
    },
}

impl Command {
    /// Restores the lab's initial state.
    pub const RESET: Self = Self::Lab(LabCommand::Reset);
    /// Heals every fault.
    pub const HEAL: Self = Self::Link(LinkCommand::HealAll);
    /// Reads every node, and compares the rows with the ledger.
    pub const VERIFY: Self = Self::Lab(LabCommand::Verify);

    /// Its row in the table of commands.
    #[expect(clippy::missing_panics_doc, reason = "the table also writes the command")]
    pub fn spec(&self) -> &'static CommandSpec {
        let text = self.to_string();
        let verb = text.split(' ').next();
        let spec = all_command_specs().find(|spec| Some(spec.verb) == verb);
        spec.expect("every command begins with its verb")
    }

    /// Whether a text begins with a verb. Unlike parsing, this doesn't search for a similar one.
    pub fn starts_with_verb(text: &str) -> bool {
        let verb = text.split_whitespace().next();
        all_command_specs().any(|s| Some(s.verb) == verb)
    }
}

/// Corrects a command whose first two words are swapped: the verb `pause` with the arguments "replay s2" gives "replay
/// pause s2". None if swapping them gives no valid command.
fn with_verb_second(verb: &str, args: &str) -> Option<String> {
    let (first, rest) = args.trim().split_once(char::is_whitespace)?;
    let spec = all_command_specs().find(|spec| spec.verb == first && spec.usage.contains(verb))?;
    (spec.parse)(&format!("{verb} {rest}"))
        .ok()
        .map(|command| command.to_string())
}

impl FromStr for Command {
    type Err = ParseCommandError;

    fn from_str(text: &str) -> Result<Self, ParseCommandError> {
        let text = text.trim();
        let (verb, args) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        if verb.is_empty() {
            return Err(ParseCommandError::Empty);
        }

        let Some(spec) = all_command_specs().find(|spec| spec.verb == verb) else {
            return Err(ParseCommandError::Verb {
                verb: clip_chars(verb, 30),
                near: suggestion::suggest_verb(verb),
            });
        };

        let error = match (spec.parse)(args.trim()) {
            Ok(command) if command.misuses_primary_alias() => {
                "`primary` can't be a name: that word stands for the current primary"
                    .to_owned()
                    .into()
            }
            Ok(command) => return Ok(command),
            Err(error) => error,
        };
        if let Some(corrected) = with_verb_second(verb, args) {
            return Err(ParseCommandError::WordOrder(corrected));
        }
        if let Some(parsed) = for_group::parse_with_group_suffix(text) {
            return parsed;
        }

        Err(ParseCommandError::Usage {
            why: error.describe(args),
            verb: spec.verb,
            usage: spec.usage,
            help: spec.help,
        })
    }
}

impl TryFrom<String> for Command {
    type Error = ParseCommandError;

    fn try_from(text: String) -> Result<Self, ParseCommandError> {
        text.parse()
    }
}

impl From<Command> for String {
    fn from(command: Command) -> Self {
        command.to_string()
    }
}

/// Where a command came from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandOrigin {
    /// The user, by key or at the prompt.
    User,
    /// A step of a lesson.
    Script,
    #[default]
    Lab,
    /// Another program, through the lab's socket (`replab do`), with the number of its request.
    External(u64),
}

impl From<CommandOrigin> for Actor {
    fn from(origin: CommandOrigin) -> Self {
        match origin {
            CommandOrigin::User => Self::User,
            CommandOrigin::Script => Self::Script,
            CommandOrigin::Lab => Self::Lab,
            CommandOrigin::External(_) => Self::External,
        }
    }
}
