//! The commands for regions.

use replab_data::action::PowerAction;
use replab_data::network::regions::Regions;
use replab_data::nodes::topology::RegionName;
use replab_data::units::{TIMES, format_exact};

use crate::command::Command;
use crate::command::arguments::{ArgCursor, ArgumentError, parse_time};
use crate::command::facts::{CommandFacts, CommandScope, NodeScope};
use crate::command::syntax::spellings;

/// The longest round trip, in microseconds: by satellite it takes 600 ms.
pub const MAX_ROUND_TRIP_US: u64 = 2_000_000;

#[derive(Clone, Debug, PartialEq)]
pub enum RegionCommand {
    Region(RegionAction, RegionName),
    Distance {
        between: [RegionName; 2],
        round_trip_us: u64,
    },
}

/// What happens to a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RegionAction {
    /// Its links to all other regions are cut.
    Cut,
    /// These links work again.
    Heal,
    /// All its servers are killed.
    Down,
    /// All its servers are started.
    Up,
}

spellings! {
    RegionCommand;
    "region" "cut | heal | down | up REGION" "cut: nothing passes between the region and others. heal: remove all \
         faults on these links. down: kill all servers there. up: start them"
        with { only_sets_drawn_state: true }:
        ["cut" region] => Region(RegionAction::Cut, region);
        ["heal" region] => Region(RegionAction::Heal, region);
        ["down" region] => Region(RegionAction::Down, region);
        ["up" region] => Region(RegionAction::Up, region);
    "distance" "REGION REGION TIME" "set the round-trip time between two regions (80ms: 40 ms each way)" by parse_distance:
    display {
        Self::Distance { between: [a, b], round_trip_us } => ("distance {a} {b} {}", format_exact(*round_trip_us, TIMES)),
    }
}

impl RegionCommand {
    pub(crate) fn facts(&self) -> CommandFacts {
        let observed_on = if matches!(self, Self::Region(RegionAction::Heal, _)) {
            NodeScope::AllNodes
        } else {
            NodeScope::NoNodes
        };
        CommandFacts {
            scope: CommandScope::Lab,
            observed_on,
            ..CommandFacts::default()
        }
    }
}

impl Command {
    /// For `region down` and `region up`: the commands for each server there.
    pub fn expand_region_to_nodes(&self, regions: &Regions) -> Option<Vec<Self>> {
        let Self::Region(RegionCommand::Region(what, region)) = self else {
            return None;
        };

        let power = match what {
            RegionAction::Down => PowerAction::Kill,
            RegionAction::Up => PowerAction::Start,
            RegionAction::Cut | RegionAction::Heal => return None,
        };

        Some(
            regions
                .nodes_in(region)
                .map(|node| Command::power(power, node.clone()))
                .collect(),
        )
    }
}

fn parse_distance(args: &str) -> Result<RegionCommand, ArgumentError> {
    let (one, rest) = ArgCursor(args).parse_next_word()?;
    let (other, rest) = rest.parse_next_word()?;
    let (time, rest): (String, _) = rest.parse_next_word()?;
    let round_trip_us = parse_time(&time, 1..=MAX_ROUND_TRIP_US)?;
    rest.require_end()?;
    Ok(RegionCommand::Distance {
        between: [one, other],
        round_trip_us,
    })
}
