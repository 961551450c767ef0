//! Checks that a subscriber would also get the changes that the test can't make and take back: a TRUNCATE, or a value
//! that would stop the subscription.

use replab_data::experiment::FailureKind;
use replab_pg::sql::test_rows::{self, UserTable};

use super::test_session::TestSession;
use super::{TestResult, refusal};

/// The subscribed publications must send every kind of change to every row.
pub(super) async fn check_publications(
    table: &UserTable,
    source: &mut TestSession,
    target: &mut TestSession,
) -> TestResult {
    let publications = target.values(test_rows::SUBSCRIBED_PUBLICATIONS).await?;
    let left_out = source.values(&table.select_unpublished_changes(&publications)).await?;
    if left_out.is_empty() {
        return Ok(());
    }

    let changes = left_out.join(" or ");
    let text = format!("{} wasn't subscribed to every {changes} on {}", target.node, table.name);
    Err(refusal(FailureKind::ChangeNotReplicated, text))
}

/// The copy must keep whatever the published table accepts.
pub(super) async fn check_copy(table: &UserTable, copy: &UserTable, target: &mut TestSession) -> TestResult {
    let node = target.node.clone();
    if copy.is_unlogged {
        let text = format!("{} was unlogged on {node}, so a crash would empty it", copy.name);
        return Err(refusal(FailureKind::ChangeNotReplicated, text));
    }

    for (published, copied) in table.columns_paired_with(copy) {
        let keeps_values = match published.select_whether_values_fit(copied) {
            Some(query) => target.is_true_without_data_error(&query).await?,
            None => true,
        };
        let restriction = if keeps_values {
            copied.constraint_missing_from(published)
        } else {
            Some("type")
        };
        if let Some(restriction) = restriction {
            let column = format!("{}.{}", copy.name, copied.name);
            let text =
                format!("the {restriction} of {column} on {node} didn't allow every value that the publisher does");
            return Err(refusal(FailureKind::ChangeNotReplicated, text));
        }
    }
    Ok(())
}
