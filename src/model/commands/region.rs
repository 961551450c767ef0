//! Regions: outages, partitions and the delays between regions.

use crate::model::basics::units::{self, TIMES, exact};
use crate::model::commands::act::Act;
use crate::model::commands::facts::{Facts, NodeScope, Reach};
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::commands::{Command, Origin, Power};
use crate::model::lab::journal::Tone;
use crate::model::network::links::Harm;
use crate::model::network::places::Places;
use crate::model::nodes::topology::PlaceName;
use crate::model::{Model, ModelMut};

/// The longest round trip, in microseconds: by satellite it takes 600 ms.
pub const LONGEST_US: u64 = 2_000_000;

/// A command about regions.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in the table")]
pub enum RegionCommand {
    Region(What, PlaceName),
    Distance { between: [PlaceName; 2], round_trip_us: u64 },
}

/// What happens to a region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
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
        ["cut" place] => Region(What::Cut, place);
        ["heal" place] => Region(What::Heal, place);
        ["down" place] => Region(What::Down, place);
        ["up" place] => Region(What::Up, place);
    "distance" "REGION REGION TIME" "set the round-trip time between two regions (80ms: 40 ms each way)" by distance:
    display {
        Self::Distance { between: [a, b], round_trip_us } => ("distance {a} {b} {}", exact(*round_trip_us, TIMES)),
    }
}

impl C {
    pub(super) fn facts(&self) -> Facts {
        let shows_on =
            if matches!(self, Self::Region(What::Heal, _)) { NodeScope::Everybody } else { NodeScope::Nobody };
        Facts { reach: Reach::Lab, shows_on, ..Facts::default() }
    }
}

impl Command {
    /// For `region down` and `region up`: the commands for each server there.
    pub fn in_parts(&self, places: &Places) -> Option<Vec<Self>> {
        let Self::Region(C::Region(what, place)) = self else { return None };
        let power = match what {
            What::Down => Power::Kill,
            What::Up => Power::Start,
            What::Cut | What::Heal => return None,
        };
        Some(places.nodes_at(place).map(|node| power.of(node.clone())).collect())
    }
}

fn distance(a: &str) -> Option<C> {
    let [one, other, time] = a.split_whitespace().collect::<Vec<_>>()[..] else { return None };
    let round_trip_us = units::measured(time, TIMES).filter(|us| (1..=LONGEST_US).contains(us))?;
    Some(C::Distance { between: [one.parse().ok()?, other.parse().ok()?], round_trip_us })
}

impl Handler for C {
    fn judge(&self, model: Model) -> Admission {
        match self {
            Self::Region(what, place) => {
                there_is(model, place)?;
                let crossing = model.shared.places.crossing(place);
                if crossing.is_empty() {
                    return Err(format!("all servers and clients are in {place}"));
                }
                let cut = crossing.iter().all(|(a, b)| model.shared.links.lane(a, b).cut);
                match (what, &model.shared.platform.direct_links) {
                    (What::Cut, Some(why)) => Err(format!("links can't be cut here, they are direct: {why}")),
                    (What::Cut, None) if cut => Err(format!("{place} is already cut off")),
                    (What::Heal, _) if !crossing.iter().any(|(a, b)| model.shared.links.touches(a, b)) => {
                        Err(format!("no link between {place} and another region has a fault"))
                    }
                    _ => Ok(()),
                }
            }
            Self::Distance { between: [a, b], .. } => {
                there_is(model, a)?;
                there_is(model, b)?;
                if a == b { Err(format!("{a} has no distance to itself")) } else { Ok(()) }
            }
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        match self {
            Self::Region(What::Cut, place) => model.shared.links.harm(model.shared.places.crossing(place), Harm::Cut),
            Self::Region(What::Heal, place) => model.shared.links.heal(&model.shared.places.crossing(place)),
            Self::Region(What::Down | What::Up, place) => return Err(format!("{place} has no server")),
            Self::Distance { between, round_trip_us } => {
                model.shared.places.move_apart(between, *round_trip_us);
                return Ok(Begun::Work(Act::Places(model.shared.places.clone())));
            }
        }
        Ok(Begun::Work(Act::Links(model.shared.links.clone())))
    }

    fn tell(&self, _: Model, _: &Ended<'_>) -> (Tone, String) {
        match self {
            Self::Region(What::Heal, place) => (Tone::Good, format!("{place} reaches all other regions again")),
            Self::Region(_, place) => {
                (Tone::Warn, format!("{place} is cut off from all other regions. No server gets an error"))
            }
            Self::Distance { between: [a, b], round_trip_us } => {
                let (both, one) = (exact(*round_trip_us, TIMES), exact(round_trip_us / 2, TIMES));
                (Tone::Plain, format!("the round trip between {a} and {b} now takes {both}: {one} each way"))
            }
        }
    }
}

pub(super) fn there_is(model: Model, place: &PlaceName) -> Admission {
    let all = model.shared.places.all();
    if all.contains(&place) {
        return Ok(());
    }
    Err(if all.is_empty() {
        "the servers of this lab have no regions; `replab up --topology abroad` opens a lab with regions".to_owned()
    } else {
        let names: Vec<&str> = all.iter().map(|name| name.as_str()).collect();
        format!("there is no region {place}; the regions are {}", names.join(", "))
    })
}
