//! The shares of inserts, updates and deletes that the lab's clients make.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::text::quote_input;

/// What the writers do besides inserting: some writes also change or delete a row that all groups share.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteMix {
    /// Percentage of writes that also change a shared row.
    pub updates: u32,
    /// Percentage that also delete one.
    pub deletes: u32,
    /// How many shared rows to maintain; if there are fewer, a change inserts a new one.
    pub rows: u32,
}

/// The number of shared rows if a mix names none.
const DEFAULT_ROWS: u32 = 100;
const MAX_ROWS: u32 = 10_000;

impl fmt::Display for WriteMix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { updates, deletes, rows } = self;
        write!(f, "{}/{updates}/{deletes} over {rows} rows", 100 - updates - deletes)
    }
}

impl FromStr for WriteMix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let (shares, rows) = match words[..] {
            [shares] => (shares, Some(DEFAULT_ROWS)),
            [shares, "over", rows, "row" | "rows"] | [shares, "over", rows] => (shares, rows.parse().ok()),
            _ => return Err("write three shares, and optionally the rows, as in `60/30/10 over 100 rows`".to_owned()),
        };
        let rows = rows.filter(|rows| (1..=MAX_ROWS).contains(rows));
        let rows = rows.ok_or_else(|| format!("the number of rows must be from 1 to {MAX_ROWS}"))?;

        let share = |part: &str| part.parse::<u32>().ok().filter(|n| *n <= 100);
        let percentages: Option<Vec<u32>> = shares.split('/').map(share).collect();
        match percentages.unwrap_or_default()[..] {
            [inserts, updates, deletes] if inserts + updates + deletes == 100 => Ok(Self { updates, deletes, rows }),
            _ => Err(format!(
                "{} is not three shares that add up to 100, such as 60/30/10",
                quote_input(shares)
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mix_round_trips() {
        let mix: WriteMix = "60/30/10 over 50 rows".parse().unwrap();
        assert_eq!(
            mix,
            WriteMix {
                updates: 30,
                deletes: 10,
                rows: 50
            }
        );
        assert_eq!(mix.to_string().parse(), Ok(mix));
        assert_eq!(
            "0/100/0".parse(),
            Ok(WriteMix {
                updates: 100,
                deletes: 0,
                rows: 100
            })
        );

        for wrong in [
            "",
            "60/30",
            "60/30/20",
            "60/x/30/10",
            "60/30/10 over",
            "60/30/10 over 0 rows",
            "a/b/c",
            "300/1/1",
            "1/1/98/0",
        ] {
            assert!(wrong.parse::<WriteMix>().is_err(), "{wrong}");
        }
    }
}
