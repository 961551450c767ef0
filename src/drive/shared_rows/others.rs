//! After a conflict or a repair between two primaries, compares both with the others.

use replab_data::nodes::topology::GroupName;
use replab_data::outcome::OpOutput;
use replab_data::primaries::shared_rows::{DiffResult, ReplicationPair};

use super::{compare_item_copies, diff, peer_servers_of, read_conflict_counters, wait_which_writes_arrive};
use crate::{Operation, Result};

type Pairs = [([GroupName; 2], ReplicationPair)];

/// Adds a result for each pair to the comparison in `output`. That of a pair which can't be compared shows nothing.
pub(crate) async fn compare(
    op: &Operation,
    mut output: OpOutput,
    pairs: &Pairs,
    tables: Option<&str>,
    can_compare: bool,
) -> OpOutput {
    let Some(copies) = copies_in(&mut output) else {
        return output;
    };

    // A write that is still on its way from one side would look like a difference from the other.
    let has_all_arrived =
        can_compare && copies.drained == [true; 2] && have_writes_arrived(op, pairs).await.unwrap_or(false);
    for (groups, pair) in pairs {
        let result = if has_all_arrived {
            compare_pair(op, pair, tables).await.unwrap_or_default()
        } else {
            DiffResult::default()
        };
        copies.others.push((groups.clone(), result));
    }
    output
}

#[expect(clippy::wildcard_enum_match_arm, reason = "few outputs have a comparison")]
fn copies_in(output: &mut OpOutput) -> Option<&mut DiffResult> {
    match output {
        OpOutput::ConflictMade(outcome) => Some(&mut outcome.copies),
        OpOutput::Contended(contest) => Some(&mut contest.copies),
        OpOutput::Diffed(copies) => Some(copies),
        _ => None,
    }
}

async fn have_writes_arrived(op: &Operation, pairs: &Pairs) -> Result<bool> {
    for (_, pair) in pairs {
        let sides = peer_servers_of(&op.lab, pair)?;
        let before = read_conflict_counters(&sides).await?;
        if wait_which_writes_arrive(&sides, &before).await? != [true; 2] {
            return Ok(false);
        }
    }
    Ok(true)
}

async fn compare_pair(op: &Operation, pair: &ReplicationPair, tables: Option<&str>) -> Result<DiffResult> {
    if let Some(tables) = tables {
        return diff::diff_tables(op, &pair.nodes, tables).await;
    }
    let before = read_conflict_counters(&peer_servers_of(&op.lab, pair)?).await?;
    compare_item_copies(&op.lab, pair, &before).await
}
