//! The commands that inject and heal link faults.

use replab_data::NodeName;
use replab_data::network::links::{self, LinkDelay, LinkFaultKind, LinkSelector};
use replab_data::text::quote_input;

use crate::command::Command;
use crate::command::arguments::{Argument as _, ArgumentError, parse_time, require};
use crate::command::facts::{CommandFacts, CommandScope, NodeScope};
use crate::command::syntax::spellings;

#[derive(Clone, Debug, PartialEq)]
pub enum LinkCommand {
    Inject(LinkFaultKind, LinkSelector),
    Heal(LinkSelector),
    /// Heals every fault, those of nodes too.
    HealAll,
}

/// The shortest time that `expire` accepts. A connection with a shorter life could do nothing, and each costs its
/// server a process.
const MIN_LIFETIME_US: u64 = 100_000;

spellings! {
    LinkCommand;
    "cut" "A B | A -> B | 'A... | B...'" "cut links silently: both ways, one way, or between two sets of nodes; an end is a node or client"
        with { is_destructive: true, only_sets_drawn_state: true, keywords: &[(1..2, &["->", "|"])] } by (|a| parse_fault_command(LinkFaultKind::Cut, a)):
    "isolate" "A" "cut all of a node's links, including the client link"
        with { is_destructive: true, only_sets_drawn_state: true }:
        [(end..)] => Inject(LinkFaultKind::Cut, LinkSelector::Of(end));
    "refuse" "A B | A -> B" "refuse new connections, and reset open ones"
        with { is_destructive: true, only_sets_drawn_state: true, keywords: &[(1..2, &["->", "|"])] } by (|a| parse_fault_command(LinkFaultKind::Refuse, a)):
    "slow" "A B TIME [±TIME] | A -> B TIME [±TIME]" "delay every byte by TIME each way, with optional jitter (80ms ±10ms)"
        with {
            only_sets_drawn_state: true,
            keywords: &[(1..2, &["->"]), (2..4, &["20ms", "80ms", "80ms ±10ms", "500ms"])],
        } by parse_slow:
    "throttle" "A B RATE | A -> B RATE" "limit bandwidth to RATE in each direction (1MB/s)"
        with { only_sets_drawn_state: true, keywords: &[(1..2, &["->"]), (2..4, &["100kB/s", "1MB/s"])] } by parse_throttle:
    "expire" "A B TIME | A -> B TIME" "reset each connection TIME after it was opened, as some firewalls do (30s)"
        with { only_sets_drawn_state: true, keywords: &[(1..2, &["->"]), (2..4, &["5s", "30s", "300s"])] } by parse_expire:
    "heal" "[A | A B | A -> B]" "heal a node's links, one link, or all faults"
        with { only_sets_drawn_state: true, keywords: &[(1..2, &["->", "|"])] }:
        [] => HealAll;
        [(which..)] => Heal(which);
    display {
        Self::Inject(fault_kind @ (LinkFaultKind::Cut | LinkFaultKind::Refuse), which) => ("{} {which}", fault_kind.command_verb()),
        Self::Inject(fault_kind, which) => ("{} {which} {}", fault_kind.command_verb(), fault_kind.format_amount()),
    }
}

impl LinkCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let about = |which: &LinkSelector| {
            let nodes: Vec<&NodeName> = which
                .named_ends()
                .into_iter()
                .filter_map(links::LinkEnd::node)
                .collect();
            CommandFacts {
                crosses_groups: true,
                ..CommandFacts::naming_nodes(&nodes)
            }
        };
        match self {
            Self::Inject(_, which) => about(which),
            Self::Heal(which) => CommandFacts {
                observed_on: NodeScope::AllNodes,
                ..about(which)
            },
            Self::HealAll => CommandFacts {
                scope: CommandScope::EachGroup,
                observed_on: NodeScope::AllNodes,
                ..CommandFacts::default()
            },
        }
    }
}

impl Command {
    /// The fault that it adds, and the links.
    pub fn link_fault(&self) -> Option<(LinkFaultKind, &LinkSelector)> {
        if let Self::Link(LinkCommand::Inject(kind, which)) = self {
            Some((*kind, which))
        } else {
            None
        }
    }
}

/// Reads the links that get this fault. A single end is refused: it would mean all its links, and that is `isolate`.
fn parse_fault_command(fault: LinkFaultKind, args: &str) -> Result<LinkCommand, ArgumentError> {
    let which = LinkSelector::parse_argument(args)?;
    require(
        !matches!(which, LinkSelector::Of(_)),
        "a link has two ends, as in `p s1`",
    )?;
    Ok(LinkCommand::Inject(fault, which))
}

/// Splits the arguments into the links and the amount. The amount starts at the first word that begins with a digit,
/// since names begin with a letter.
fn split_links_and_amount<'a>(args: &'a str, example: &str) -> Result<(&'a str, &'a str), ArgumentError> {
    let starts_number =
        |(at, blank): &(usize, &str)| args[at + blank.len()..].starts_with(|c: char| c.is_ascii_digit());
    let Some((at, _)) = args.match_indices(char::is_whitespace).find(starts_number) else {
        return Err(format!("the link must be followed by a positive number with its unit, such as {example}").into());
    };
    let (links, amount) = args.split_at(at);
    Ok((links, amount.trim()))
}

fn parse_slow(args: &str) -> Result<LinkCommand, ArgumentError> {
    let (which, time) = split_links_and_amount(args, "80ms")?;
    parse_fault_command(LinkFaultKind::Slow(LinkDelay::parse_argument(time)?), which)
}

fn parse_expire(args: &str) -> Result<LinkCommand, ArgumentError> {
    let (which, time) = split_links_and_amount(args, "30s")?;
    parse_fault_command(
        LinkFaultKind::Expire(parse_time(time, MIN_LIFETIME_US..=u64::MAX)?),
        which,
    )
}

fn parse_throttle(args: &str) -> Result<LinkCommand, ArgumentError> {
    let (which, rate) = split_links_and_amount(args, "1MB/s")?;
    let bytes = links::rate(rate)
        .ok_or_else(|| format!("{} is not a rate above 0, such as 1MB/s or 64kB/s", quote_input(rate)))?;
    parse_fault_command(LinkFaultKind::Throttle(bytes), which)
}
