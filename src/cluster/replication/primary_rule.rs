//! The synchronous rule of a group's primary.

use replab_data::sync_rule::SyncRule;

use crate::{Group, Node};

impl Group {
    /// `synchronous_standby_names` of the primary, by its last sample.
    pub(crate) fn sync_rule_text(&self) -> Option<&str> {
        let sample = self.primary_node()?.sample.as_ref()?;
        Some(&sample.settings.synchronous_standby_names)
    }

    /// The rule in force on the primary; None if it is unknown or the lab can't read it.
    pub fn primary_sync_rule(&self) -> Option<SyncRule> {
        SyncRule::from_setting(self.sync_rule_text()?)
    }

    /// [`Self::primary_sync_rule`], with each `application_name` replaced by the names of the standbys that connect
    /// with it. The primary's own name is left out, unless a standby connects with it.
    pub(crate) fn sync_rule_without_primary(&self) -> Option<SyncRule> {
        let primary = self.primary.as_ref()?;
        let nodes_named = |name: &String| self.standbys_listed_as(name);

        let rule = match self.primary_sync_rule()? {
            SyncRule::Off => SyncRule::Off,
            SyncRule::First(k, names) => SyncRule::First(k, names.iter().flat_map(nodes_named).collect()),
            SyncRule::Any(k, names) => SyncRule::Any(k, names.iter().flat_map(nodes_named).collect()),
        };
        Some(rule.effective_on(primary.as_str()))
    }

    /// The names of the standbys that connect with this `application_name`, including one that was just promoted. If
    /// there are none, the `application_name` itself.
    fn standbys_listed_as(&self, application_name: &str) -> Vec<String> {
        let promotion = self.seen_promotion.as_ref();
        let has_name = |node: &Node| node.is_standby() && node.connects_as(application_name);
        let was_promoted_with_name =
            |node: &Node| promotion.is_some_and(|promotion| promotion.is_of(node, application_name));

        let matching = self
            .nodes
            .iter()
            .filter(|node| has_name(node) || was_promoted_with_name(node));
        let names: Vec<String> = matching.map(|node| node.name.to_string()).collect();
        if names.is_empty() {
            vec![application_name.to_owned()]
        } else {
            names
        }
    }
}
