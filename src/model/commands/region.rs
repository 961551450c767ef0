//! Regions: outages, partitions and the delays between regions.

use crate::basics::units::{TIMES, format_exact};
use crate::commands::action::Action;
use crate::commands::arguments::{ArgCursor, ArgumentError, parse_time};
use crate::commands::facts::{CommandFacts, CommandScope, NodeScope};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::syntax::spellings;
use crate::commands::{Command, CommandOrigin, PowerAction};
use crate::lab::journal::Tone;
use crate::network::links::LinkFaultKind;
use crate::network::regions::Regions;
use crate::nodes::topology::RegionName;
use crate::{Model, ModelMut};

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

use RegionCommand as C;

spellings! {
    RegionCommand;
    "region" "cut | heal | down | up REGION" "cut: nothing passes between the region and others. heal: remove all faults of these links. down: kill all servers there. up: start them":
        ["cut" region] => Region(RegionAction::Cut, region);
        ["heal" region] => Region(RegionAction::Heal, region);
        ["down" region] => Region(RegionAction::Down, region);
        ["up" region] => Region(RegionAction::Up, region);
    "distance" "REGION REGION TIME" "set the round-trip time between two regions (80ms: 40 ms each way)" by parse_distance:
    display {
        Self::Distance { between: [a, b], round_trip_us } => ("distance {a} {b} {}", format_exact(*round_trip_us, TIMES)),
    }
}

impl C {
    pub(super) fn facts(&self) -> CommandFacts {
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
        let Self::Region(C::Region(what, region)) = self else {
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
                .map(|node| power.command_for(node.clone()))
                .collect(),
        )
    }
}

fn parse_distance(args: &str) -> Result<C, ArgumentError> {
    let (one, rest) = ArgCursor(args).parse_next_word()?;
    let (other, rest) = rest.parse_next_word()?;
    let (time, rest): (String, _) = rest.parse_next_word()?;
    let round_trip_us = parse_time(&time, 1..=MAX_ROUND_TRIP_US)?;
    rest.require_end()?;
    Ok(C::Distance {
        between: [one, other],
        round_trip_us,
    })
}

impl CommandHandler for C {
    fn validate(&self, model: Model) -> ValidationResult {
        match self {
            Self::Region(what, region) => {
                require_region(model, region)?;
                let crossing = model.shared.regions.directions_crossing(region);
                if crossing.is_empty() {
                    return Err(format!("all servers and clients are in {region}"));
                }

                let cut = crossing
                    .iter()
                    .all(|(a, b)| model.shared.links.direction_faults(a, b).cut);
                match (what, &model.shared.platform.direct_links) {
                    (RegionAction::Cut, Some(why)) => Err(format!("links can't be cut here, they are direct: {why}")),
                    (RegionAction::Cut, None) if cut => Err(format!("{region} is already cut off")),
                    (RegionAction::Heal, _) if !crossing.iter().any(|(a, b)| model.shared.links.has_fault(a, b)) => {
                        Err(format!("no link between {region} and another region has a fault"))
                    }
                    _ => Ok(()),
                }
            }
            Self::Distance { between: [a, b], .. } => {
                require_region(model, a)?;
                require_region(model, b)?;
                if a == b {
                    Err(format!("{a} has no distance to itself"))
                } else {
                    Ok(())
                }
            }
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        match self {
            Self::Region(RegionAction::Cut, region) => {
                model
                    .shared
                    .links
                    .inject(model.shared.regions.directions_crossing(region), LinkFaultKind::Cut);
            }
            Self::Region(RegionAction::Heal, region) => {
                model
                    .shared
                    .links
                    .heal(&model.shared.regions.directions_crossing(region));
            }
            Self::Region(RegionAction::Down | RegionAction::Up, region) => {
                return Err(format!("{region} has no server"));
            }
            Self::Distance { between, round_trip_us } => {
                model.shared.regions.set_distance(between, *round_trip_us);
                return Ok(Started::Work(Action::SetRegions(model.shared.regions.clone())));
            }
        }
        Ok(Started::Work(Action::Links(model.shared.links.clone())))
    }

    fn describe_completion(&self, _: Model, _: &Completed<'_>) -> (Tone, String) {
        match self {
            Self::Region(RegionAction::Heal, region) => {
                (Tone::Good, format!("{region} reaches all other regions again"))
            }
            Self::Region(_, region) => (
                Tone::Warn,
                format!("{region} is cut off from all other regions. No server gets an error"),
            ),
            Self::Distance {
                between: [a, b],
                round_trip_us,
            } => {
                let round_trip = format_exact(*round_trip_us, TIMES);
                let one_way = format_exact(round_trip_us / 2, TIMES);
                (
                    Tone::Plain,
                    format!("the round trip between {a} and {b} now takes {round_trip}: {one_way} each way"),
                )
            }
        }
    }
}

pub(super) fn require_region(model: Model, region: &RegionName) -> ValidationResult {
    let all = model.shared.regions.region_names();
    if all.contains(&region) {
        return Ok(());
    }

    Err(if all.is_empty() {
        "the servers of this lab have no regions; `replab up --topology abroad` opens a lab with regions".to_owned()
    } else {
        let names: Vec<&str> = all.iter().map(|name| name.as_str()).collect();
        format!("there is no region {region}; the regions are {}", names.join(", "))
    })
}
