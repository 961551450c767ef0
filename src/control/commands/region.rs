//! Regions: outages, partitions and the delays between regions.

use replab_cluster::command::{CommandOrigin, RegionAction, RegionCommand};
use replab_cluster::{Model, ModelMut};
use replab_data::action::Action;
use replab_data::network::links::LinkFaultKind;
use replab_data::nodes::topology::RegionName;
use replab_data::tone::Tone;
use replab_data::units::{TIMES, format_exact};

use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for RegionCommand {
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
                    (RegionAction::Cut, Some(why)) => {
                        Err(format!("links can't be cut here because they are direct: {why}"))
                    }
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
                (Tone::Good, format!("{region} can reach all other regions again"))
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
        "the servers in this lab have no regions; `replab up --topology abroad` opens a lab with regions".to_owned()
    } else {
        let names: Vec<&str> = all.iter().map(|name| name.as_str()).collect();
        format!("there is no region {region}; the regions are {}", names.join(", "))
    })
}
