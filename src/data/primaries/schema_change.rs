//! What `ddl` found on the primaries when they committed a change.

use serde::{Deserialize, Serialize};

use crate::text::{count_with_noun, joined};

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
        let mut sentences = vec!["every group has the change".to_owned()];
        if !self.differences.is_empty() {
            let differences = list_first_items(&self.differences, "; ");
            sentences.push(format!("The servers differed before, and still do: {differences}"));
        }
        if !self.unreplicated.is_empty() {
            sentences.push(format!(
                "Not replicated: {}",
                list_first_items(&self.unreplicated, ", ")
            ));
        }
        if self.differences.is_empty() {
            sentences.push("The affected objects have the same definitions and publications".to_owned());
        }

        let compared_only_new_empty_tables = self.rows == 0 && self.compared == self.published;
        if !self.compared.is_empty() && !compared_only_new_empty_tables {
            let rows = count_with_noun(self.rows, "row");
            sentences.push(format!(
                "{rows} identical in {}",
                list_first_items(&self.compared, ", ")
            ));
        }
        if !self.published.is_empty() {
            sentences.push(format!(
                "Replicated from now on: {}",
                list_first_items(&self.published, ", ")
            ));
        }

        sentences.extend_from_slice(&self.leftovers);
        sentences.join(". ")
    }
}

/// "a, b, c and 2 more"
fn list_first_items(items: &[String], separator: &str) -> String {
    let shown = joined(items.iter().take(MAX_ITEMS_SHOWN), separator);
    match items.len().saturating_sub(MAX_ITEMS_SHOWN) {
        0 => shown,
        hidden => format!("{shown} and {hidden} more"),
    }
}
