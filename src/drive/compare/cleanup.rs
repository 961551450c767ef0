//! Reverts a comparison's temporary changes, even if the comparison failed.

use replab_data::work::comparison::{BenchTarget, ComparisonSubject};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::sql::compare;

use crate::compare::query_with_local_commit;
use crate::{Context, Result, link};

/// Undoes, on a primary that has started, what a comparison left there when the server died.
pub(crate) async fn undo_comparison_after_restart(lab: &Context, node: &NodeName) {
    let was_interrupted_here = lock_ignoring_poison(&lab.comparison)
        .as_ref()
        .is_some_and(|(_, bench)| bench.primary == *node);
    if was_interrupted_here && let Err(why) = undo_pending_comparison(lab).await {
        tracing::warn!(%why, "could not revert the comparison's changes");
    }
}

/// Undoes what a comparison has changed: links, CPU limits, the rule, the table. If that fails because the primary is
/// down, the comparison stays pending for [`undo_comparison_after_restart`].
pub(crate) async fn undo_pending_comparison(lab: &Context) -> Result<()> {
    let Some((subject, bench)) = lock_ignoring_poison(&lab.comparison).take() else {
        return Ok(());
    };

    let done = revert_comparison_changes(lab, subject, &bench).await;
    if done.is_err() && !lab.runtime.is_up(&bench.primary).await.unwrap_or(true) {
        *lock_ignoring_poison(&lab.comparison) = Some((subject, bench));
    }
    done
}

async fn revert_comparison_changes(lab: &Context, subject: ComparisonSubject, bench: &BenchTarget) -> Result<()> {
    for standby in &bench.standbys {
        link::set_link_severed(lab, standby, &bench.primary, false);
    }

    if subject == ComparisonSubject::Reads {
        for node in std::iter::once(&bench.primary).chain(&bench.standbys) {
            // A removed node has no CPU limit to reset.
            drop(lab.runtime.try_limit_cpu(node, None).await);
        }
    }

    if subject == ComparisonSubject::Rules {
        lab.control_connection(&bench.primary)?
            .set_sync_standby_names(&bench.rule)
            .await?;
        lab.sample_node(&bench.primary).await;
    }

    query_with_local_commit(lab, &bench.primary, &[compare::DROP])
        .await
        .map(drop)
}
