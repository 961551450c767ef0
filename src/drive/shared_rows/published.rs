//! Compares the published tables of two groups: all of them for a plain `diff`, and the user's for the lab's own checks.

use std::sync::Arc;

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::nodes::topology::GroupName;
use replab_data::outcome::OpOutput;
use replab_data::primaries::shared_rows::{ALL_TABLES, CheckProgress, DiffResult, ITEMS, ReplicationPair};
use replab_pg::sql::{shared_rows, tables};

use super::tables::{Catalogs, is_users};
use super::{compare_item_copies, diff, peer_servers_of, read_conflict_counters};
use crate::{ActionResult, Context, Operation, Result, boxed};

/// The lab's own table comes first, because that comparison also works while a subscription has stopped.
pub(crate) async fn diff_all(op: &Operation, pair: &ReplicationPair) -> ActionResult {
    for node in &pair.nodes {
        op.steps.record_sql(node, shared_rows::ALL);
    }
    let items = diff_items(&op.lab, pair).await?;
    if items.drained != [true; 2] {
        return Ok(OpOutput::Diffed(items));
    }

    let all = diff::diff_tables(&op.with_hidden_steps(), &pair.nodes, ALL_TABLES).await?;
    Ok(OpOutput::Diffed(with_writers_of_items(all, items)))
}

/// Answers `Effect::CheckRows`.
pub async fn check_rows_in_background(
    lab: Arc<Context>,
    sides: [GroupName; 2],
    pair: ReplicationPair,
    includes_clients_rows: bool,
) {
    let report = |progress| lab.send_to_model(Event::RowsChecked(sides.clone(), progress));
    let check = async {
        report(CheckProgress::Started).await;
        report(boxed(|| check_rows(&lab, &pair, includes_clients_rows)).await).await;
    };
    lab.shutdown.run_until_cancelled(check).await;
}

async fn check_rows(lab: &Arc<Context>, pair: &ReplicationPair, includes_clients_rows: bool) -> CheckProgress {
    let mut unreplicated = Vec::new();
    let result: Result<DiffResult> = async {
        let catalogs = Catalogs::read(lab, &pair.nodes).await?;
        unreplicated = catalogs.unreplicated_tables();
        unreplicated.extend(unreplicated_databases(lab, pair).await?);

        let tables = catalogs.select_published(|name| includes_clients_rows || is_users(name))?;
        let found = diff::diff_selected(&Operation::unreported(lab), &pair.nodes, &tables).await?;
        if !found.other_tables.iter().any(|row| row.table == ITEMS) {
            return Ok(found);
        }
        Ok(with_writers_of_items(found, diff_items(lab, pair).await?))
    }
    .await;

    CheckProgress::Finished {
        result: result.map(Box::new).map_err(|why| why.to_string()),
        unreplicated,
    }
}

/// The databases of the user's that no subscription on either primary uses.
async fn unreplicated_databases(lab: &Context, pair: &ReplicationPair) -> Result<Vec<(NodeName, String)>> {
    let mut found = Vec::new();
    let mut subscribed = Vec::new();
    for node in &pair.nodes {
        let control = lab.control_connection(node)?;
        let databases = control.query_column(tables::OWN_DATABASES).await?;
        found.extend(databases.into_iter().map(|database| (node.clone(), database)));
        subscribed.extend(control.query_column(tables::SUBSCRIBED_DATABASES).await?);
    }

    found.retain(|(_, database)| !subscribed.contains(database));
    Ok(found
        .into_iter()
        .map(|(node, name)| (node, format!("the database {name}")))
        .collect())
}

async fn diff_items(lab: &Context, pair: &ReplicationPair) -> Result<DiffResult> {
    let before = read_conflict_counters(&peer_servers_of(lab, pair)?).await?;
    compare_item_copies(lab, pair, &before).await
}

/// For the lab's own table, it is also known who wrote each version.
fn with_writers_of_items(mut all: DiffResult, items: DiffResult) -> DiffResult {
    if all.differing > 0 && !items.differences.is_empty() {
        all.other_tables.retain(|row| row.table != ITEMS);
        all.differences = items.differences;
    }
    all
}
