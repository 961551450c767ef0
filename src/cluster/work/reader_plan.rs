//! What the readers are asked to do, as the `readers` command spells it.

use std::fmt;
use std::str::FromStr;

use replab_data::NodeName;
use replab_data::nodes::topology::RegionName;
use replab_data::text::quote_input;
use serde::{Deserialize, Serialize};

/// Reads a second by default.
const DEFAULT_RATE: u32 = 100;
const MAX_CLIENTS: u32 = 64;

/// Which servers are read from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum ReadRoute {
    /// The primary, whichever node it is.
    Primary,
    /// Each standby in turn.
    Standbys,
    /// The server nearest to the clients.
    Nearest,
    /// The standby that is least behind.
    Freshest,
    /// Each client stays with one standby.
    Sticky,
    /// Each standby in turn, once it has replayed the client's own last write.
    Token,
    Node(NodeName),
}

const ROUTES: [(ReadRoute, &str); 6] = [
    (ReadRoute::Primary, "primary"),
    (ReadRoute::Standbys, "standbys"),
    (ReadRoute::Nearest, "nearest"),
    (ReadRoute::Freshest, "freshest"),
    (ReadRoute::Sticky, "sticky"),
    (ReadRoute::Token, "token"),
];

impl fmt::Display for ReadRoute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Node(name) = self {
            return name.fmt(f);
        }

        let found = ROUTES.iter().find(|(route, _)| route == self);
        f.write_str(found.map_or("", |(_, word)| word))
    }
}

impl FromStr for ReadRoute {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match ROUTES.iter().find(|(_, word)| *word == text) {
            Some((route, _)) => Ok(route.clone()),
            None => text
                .parse()
                .map(Self::Node)
                .map_err(|_| format!("{} is neither a read route nor a node", quote_input(text))),
        }
    }
}

impl TryFrom<String> for ReadRoute {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ReadRoute> for String {
    fn from(route: ReadRoute) -> Self {
        route.to_string()
    }
}

/// What the readers are asked to do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReaderPlan {
    /// Number of clients, 1 to 64.
    pub clients: u32,
    /// Reads a second of all clients together; None: as fast as they are answered.
    pub(crate) per_second: Option<u32>,
    /// Which servers they read from.
    pub route: ReadRoute,
    /// Where the clients are; None: where the writers are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<RegionName>,
}

impl ReaderPlan {
    /// So many clients that read from the standbys in turn, at the default rate.
    pub fn from_standbys(clients: u32) -> Self {
        Self {
            clients,
            per_second: Some(DEFAULT_RATE),
            route: ReadRoute::Standbys,
            region: None,
        }
    }
}

impl fmt::Display for ReaderPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rate = self.per_second.map_or("max".to_owned(), |n| format!("{n}/s"));
        write!(f, "{} at {rate} from {}", self.clients, self.route)?;
        if let Some(region) = &self.region {
            write!(f, " in {region}")?;
        }
        Ok(())
    }
}

impl FromStr for ReaderPlan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (count, rest) = words.split_first().unwrap_or((&"", &[]));
        let clients = count.parse().ok().filter(|n| (1..=MAX_CLIENTS).contains(n));
        let clients = clients.ok_or_else(|| {
            format!(
                "{} is not a number of readers from 1 to {MAX_CLIENTS}",
                quote_input(count)
            )
        })?;

        let mut plan = Self::from_standbys(clients);
        for pair in rest.chunks(2) {
            match pair {
                ["at", "max"] => plan.per_second = None,
                ["at", rate] => {
                    let digits = rate.strip_suffix("/s").unwrap_or(rate);
                    let number = digits.parse().ok().filter(|n| (1..=1_000_000).contains(n));
                    let not_a_rate = || format!("{} is not a rate from 1/s to 1000000/s, or max", quote_input(rate));
                    plan.per_second = Some(number.ok_or_else(not_a_rate)?);
                }
                ["from", route] => plan.route = route.parse()?,
                ["in", region] => plan.region = Some(region.parse::<RegionName>().map_err(|why| why.to_string())?),
                [keyword @ ("at" | "from" | "in")] => return Err(format!("an argument is missing after `{keyword}`")),
                _ => return Err(format!("expected `at`, `from` or `in`, not {}", quote_input(pair[0]))),
            }
        }
        Ok(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_round_trips() {
        for text in [
            "4 at 100/s from standbys",
            "1 at max from primary",
            "64 at 5/s from s1",
            "2 at 100/s from token",
        ] {
            assert_eq!(text.parse::<ReaderPlan>().unwrap().to_string(), text);
        }

        assert_eq!(
            "4".parse::<ReaderPlan>().unwrap().to_string(),
            "4 at 100/s from standbys"
        );
        for text in ["", "0", "65", "4 at", "4 at 0/s", "4 from S1", "4 standbys", "four"] {
            assert!(text.parse::<ReaderPlan>().is_err(), "{text}");
        }
    }
}
