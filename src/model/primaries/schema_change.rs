//! What `ddl` found on the primaries when they committed a change.

use serde::{Deserialize, Serialize};

use crate::model::basics::text::{count_with_noun, joined};

/// The most items of a list that a message names.
const MAX_ITEMS_SHOWN: usize = 3;

/// A schema change that all primaries have committed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SchemaChange {
    /// The tables that it touched, and whose rows are identical on all servers.
    pub compared: Vec<String>,
    /// The rows in them, on each server.
    pub rows: u64,
    /// The tables that it added to the publication.
    pub published: Vec<String>,
    /// The touched tables and columns that aren't replicated, each with the reason.
    pub unreplicated: Vec<String>,
    /// How the servers differ in what it touched. They did so before.
    pub differences: Vec<String>,
    /// Sentences about what the command could not clean up.
    pub leftovers: Vec<String>,
}

impl SchemaChange {
    /// Whether all that the change touched is identical and replicated.
    pub fn is_clean(&self) -> bool {
        self.differences.is_empty() && self.unreplicated.is_empty() && self.leftovers.is_empty()
    }

    pub fn describe(&self) -> String {
        let list = |lead: &str, items: &[String], separator: &str| {
            let shown = joined(items.iter().take(MAX_ITEMS_SHOWN), separator);
            let more = items.len().saturating_sub(MAX_ITEMS_SHOWN);
            let more = if more > 0 {
                format!(" and {more} more")
            } else {
                String::new()
            };
            (!items.is_empty()).then(|| format!("{lead}{shown}{more}"))
        };
        let identical = format!("{} identical in ", count_with_noun(self.rows, "row"));
        let sentences = [
            Some("every group has the change".to_owned()),
            list("The servers differed before, and still do: ", &self.differences, "; "),
            list("Not replicated: ", &self.unreplicated, ", "),
            self.differences
                .is_empty()
                .then(|| "What it touched has the same definitions and publications".to_owned()),
            list(&identical, &self.compared, ", ").filter(|_| self.rows > 0 || self.compared != self.published),
            list("Replicated from now on: ", &self.published, ", "),
        ];
        joined(sentences.iter().flatten().chain(&self.leftovers), ". ")
    }
}
