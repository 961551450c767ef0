//! The word `primary` in place of a node's name, as in `kill primary`.

use replab_data::NodeName;

use crate::command::{Command, RestoreCommand};

impl Command {
    /// Whether it refers to a node as `primary`.
    pub fn has_primary_alias(&self) -> bool {
        self.facts().names.iter().any(NodeName::is_primary_alias)
    }

    /// Whether it would give that word as a name to a new node or a backup.
    pub(super) fn misuses_primary_alias(&self) -> bool {
        let new_name = if let Self::Restore(RestoreCommand::Backup { name, .. }) = self {
            name.clone()
        } else {
            self.facts().creates
        };
        new_name.is_some_and(|name| name.is_primary_alias())
    }

    /// The same command, with `to` wherever it names the node `from`. The same word in its SQL or script stays.
    #[must_use]
    pub fn with_node_replaced(&self, from: &str, to: &str) -> Self {
        let mentions = |command: &Self| {
            command
                .facts()
                .names
                .iter()
                .filter(|name| name.as_str() == from)
                .count()
        };
        let before = mentions(self);
        if before == 0 {
            return self.clone();
        }

        let text = self.to_string();
        let replace_at = |(at, _)| {
            format!("{}{to}{}", &text[..at], &text[at + from.len()..])
                .parse::<Self>()
                .ok()
        };
        let is_new_name = |command: &Self| command.facts().names.iter().any(|name| name.as_str() == to);
        let mut candidates = text.match_indices(from).filter_map(replace_at);
        match candidates.find(|command| mentions(command) < before && is_new_name(command)) {
            Some(command) => command.with_node_replaced(from, to),
            None => self.clone(),
        }
    }

    /// The same command for this primary.
    #[must_use]
    pub fn on_primary(&self, primary: &NodeName) -> Self {
        self.with_node_replaced(NodeName::PRIMARY_ALIAS, primary.as_str())
    }
}
