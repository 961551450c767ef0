//! Do subscriptions that were created by hand send a change back to the server that made it?

use replab_cluster::Node;
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;

use crate::Diagnoser;
use crate::diagnosis::analysis::explained;
use crate::diagnosis::findings::Finding;

impl<'a> Diagnoser<'a> {
    pub(super) fn check_subscription_loop(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let Some(inspections) = node.inspections() else { return };
        for subscription in &inspections.last.subscriptions {
            let mut tables = subscription.forwardable_tables.iter();
            if let Some(table) = tables.find(|table| self.gets_own_changes(node, &subscription.database, table)) {
                let text = format!(
                    "The subscriptions to {table} form a circle, and each forwards what it receives. An UPDATE goes \
                     around forever, and so does an INSERT unless a key stops it. Between two servers, set \
                     origin = none on both subscriptions, which needs PostgreSQL 16. Otherwise drop one of them. Then \
                     look for duplicate rows."
                );
                let evidence = format!("the subscription {} has origin = any", subscription.name);
                let analysis = explained(CauseName::ForwardingLoop, text).with_evidence([evidence]);
                found.push(Finding::new(node, Symptom::SubscriptionLoop, analysis.into()));
                return;
            }
        }
    }

    /// Follows a table's publishers, and theirs, to see whether they lead back to this node's database.
    fn gets_own_changes(self, node: &'a Node, database: &str, table: &String) -> bool {
        let mut visited = Vec::new();
        let mut pending = self.publishers_of(node, database, table);
        while let Some((publisher, its_database)) = pending.pop() {
            if !visited.contains(&(&publisher.name, its_database)) {
                visited.push((&publisher.name, its_database));
                pending.extend(self.publishers_of(publisher, its_database, table));
            }
        }
        visited.contains(&(&node.name, database))
    }

    /// The nodes and databases from which a table gets changes of any origin.
    fn publishers_of(self, node: &'a Node, database: &str, table: &String) -> Vec<(&'a Node, &'a str)> {
        let mut publishers = Vec::new();
        for row in node.subscriptions() {
            if row.database == database
                && let Some(progress) = node
                    .inspections()
                    .and_then(|known| known.last.subscription(&row.name, database))
                && progress.forwardable_tables.contains(table)
                && let Some(publisher) = row.publisher.node.as_ref().and_then(|name| self.group.node(name))
            {
                publishers.push((publisher, row.source_database()));
            }
        }
        publishers
    }
}
