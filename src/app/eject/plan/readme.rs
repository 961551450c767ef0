//! The README of an ejected cluster, whose commands have that cluster's names.

use replab_data::NodeName;
use replab_data::sync_rule::SyncRule;
use replab_data::text::quote_conf_value;

use super::{EjectPlan, PORT};

/// Comes first in each section that changes the primary.
const SUBSCRIPTIONS_NOTE: &str = "**These steps break the subscriptions, and the primaries' rows will differ** until you \
                                  have followed \"Repair the subscriptions\".\n\n";

impl EjectPlan<'_> {
    /// The sections about the rule and about failovers; None if the first primary has no standby.
    fn failover_instructions(&self) -> Option<String> {
        let primary = self.topology().primary()?;
        let nodes = &self.topology().nodes;
        let successor = &nodes.iter().find(|node| node.upstream.as_ref() == Some(primary))?.name;
        let group = nodes.iter().filter(|node| self.primary_of(node) == primary);
        let all_except = |name: &NodeName| -> Vec<&str> {
            group
                .clone()
                .filter(|node| node.name != *name)
                .map(|node| node.name.as_str())
                .collect()
        };
        let standbys = all_except(primary);

        let mut rule = match self
            .cluster
            .rules
            .get(primary)
            .and_then(|text| SyncRule::from_setting(text))
        {
            Some(rule) if rule.is_on() => rule,
            _ => SyncRule::Any(1, standbys.iter().map(ToString::to_string).collect()),
        };
        if !rule.matches_standby(primary.as_str())
            && let SyncRule::First(_, names) | SyncRule::Any(_, names) = &mut rule
        {
            names.push(primary.to_string());
        }

        let archive_note = if self.has_archive() {
            "\nFirst read the end of \"Backups and restores\"."
        } else {
            ""
        };
        let (subscriptions_note, repair_step) = if self.has_subscriptions() {
            (SUBSCRIPTIONS_NOTE, "Follow \"Repair the subscriptions\". ")
        } else {
            ("", "")
        };
        let text = include_str!("../../../../assets/eject/failover.md")
            .replace("{subscriptions_note}", subscriptions_note)
            .replace("{repair_step}", repair_step)
            .replace("{archive_note}", archive_note)
            .replace("{standby}", successor.as_str())
            .replace("{standbys}", &standbys.join(" "))
            .replace("{new_standbys}", &all_except(successor).join(" "))
            .replace("{list}", &format!("{}, {primary}", standbys.join(", ")))
            .replace(
                "{rule}",
                &escape_for_double_quotes(&quote_conf_value(&rule.to_setting_value())),
            );
        Some(text)
    }

    /// How to add a standby to the first primary, under a name and on a port that are still free.
    fn add_standby_instructions(&self) -> Option<String> {
        let primary = self.topology().primary()?;
        let nodes = &self.topology().nodes;
        let name = (1..=nodes.len() + 1)
            .map(|number| format!("s{number}"))
            .find(|name| nodes.iter().all(|node| node.name.as_str() != name))?;
        let service = self.render_service(&name, Some(primary), primary, self.restored_copy_port() + 1);

        let text = include_str!("../../../../assets/eject/add-standby.md")
            .replace("{name}", &name)
            .replace("{service}", &service);
        Some(text)
    }

    /// How to add a table later: a subscription ignores it until it is refreshed.
    fn add_table_instructions(&self) -> String {
        let psql = |node: &NodeName, sql: &str| format!("    docker compose exec {node} psql -U postgres{sql}\n");
        let mut text = "\n## A new table\n\nCreate it on every primary, and refresh the subscriptions, before the first row is written:\n\n".to_owned();
        let primaries: Vec<&NodeName> = self.topology().primaries().collect();
        for node in &primaries {
            text += &psql(node, " -c 'CREATE TABLE t (id int PRIMARY KEY)'");
        }

        for node in primaries {
            let incoming = self.subscription_pairs().filter(|(_, to, _)| *to == node);
            let refresh = |(from, to, _)| {
                format!(" -c 'ALTER SUBSCRIPTION {from}_to_{to} REFRESH PUBLICATION WITH (copy_data = false)'")
            };
            let refreshes: String = incoming.map(refresh).collect();
            if !refreshes.is_empty() {
                text += &psql(node, &refreshes);
            }
        }

        text += "\nIf a row arrives for a missing table, the subscription stops, and its publisher keeps all WAL from then on. \
                 The same commands resume it. Rows written before that may be missing there.\n";
        text
    }

    pub(super) fn render_readme(&self) -> String {
        let first = self.first_primary();
        let mut text = format!(
            "# Your cluster\n\nPostgreSQL {}, with Docker Compose. replab is not needed.\n\n    docker compose up -d        # or docker-compose up -d\n",
            self.major
        );
        if self.has_subscriptions() {
            text += "    sh subscribe.sh             # once: the primaries get each other's writes\n";
        }

        text += include_str!("../../../../assets/eject/first-steps.md");
        for (number, node) in self.topology().nodes.iter().enumerate() {
            let follows = node.upstream.as_ref().map_or("none (primary)", |name| name.as_str());
            text += &format!("| {} | {} | {follows} |\n", node.name, PORT + number);
        }

        for distance in &self.topology().distances {
            let [a, b] = &distance.between;
            let ms = distance.round_trip_us as f64 / 1e3;
            text += &format!(
                "\nIn the lab a round trip between {a} and {b} took {ms} ms. Here there is no added latency.\n"
            );
        }

        if self.image.starts_with("replab/") {
            let image = self.image;
            let major = self.major;
            text += &format!(
                "\nreplab built the image `{image}`, and no registry has it. On another machine write `image: postgres:{major}` in `compose.yaml`.\n"
            );
        }

        text += include_str!("../../../../assets/eject/settings.md");
        text.extend(self.add_standby_instructions());
        text.extend(self.failover_instructions());
        text += include_str!("../../../../assets/eject/trouble.md");
        if self.has_subscriptions() {
            text += include_str!("../../../../assets/eject/subscriptions.md");
            text += &self.add_table_instructions();
        }

        if self.has_archive() {
            let port = self.restored_copy_port().to_string();
            text += &include_str!("../../../../assets/eject/archive.md").replace("{port}", &port);
        }
        text.replace("{primary}", first)
    }
}

/// A rule may come from a recording, so it must stay text in the reader's shell.
fn escape_for_double_quotes(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        if "\"$`\\".contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}
