//! The verdict: what the rows on the nodes say about the durability guarantees in the ledger (`ledger.rs`).
//!
//! An acknowledged write is *lost* if the lab's primary doesn't have it. A lost write is also *stranded* if another
//! node still has it. Losses are reported separately from the verdict, which only says whether a guarantee was broken:
//!
//! - `Broken` means that a guaranteed write was lost, that a failed write is present, or that the ledger is
//!   inconsistent.
//! - `Unknown` means that the primary's rows couldn't be read or aren't this lab's, or that no sample shows whether a
//!   lost write was guaranteed. `verify` also gives this verdict while a promotion is in progress.
//! - `Sound` covers everything else, including a loss that the settings allowed, and the loss of writes whose guarantee
//!   an unsafe election voided.
//!
//! Clients keep writing while the nodes are read, so `evaluate` takes the ledger from both before and after the
//! reading. Only writes that were acknowledged before it can count as lost. The guarantees come from the later ledger,
//! because an election may have voided them in the meantime.
//!
//! # Example
//!
//! With asynchronous replication, p acknowledges 100 writes, and s1 is promoted with only 90 of them. Ten writes are
//! lost, and they are stranded if p can still be read. The verdict is `Sound`, because none of them was guaranteed.

use std::collections::BTreeMap;

use replab_data::failover::transactions::TransactionCount;
use replab_data::primaries::row_changes::WriterChanges;
use replab_data::text::{count_with_noun, pluralize, singular_or_plural};
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{WriteIds, count_ids, ids_difference, ids_intersection, ids_union};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::primaries::row_gaps::UndeliveredRows;
use crate::work::ledger::Ledger;
use crate::work::loss_status::Doubt;

/// The verdict on the durability guarantees.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// Every guarantee held.
    #[default]
    Sound,
    /// It can't be known, for this reason.
    Unknown(String),
    /// Guarantees were broken; one sentence for each finding.
    Broken(Vec<String>),
}

impl Verdict {
    /// "sound", "unknown" or "broken", as in reports.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Sound => "sound",
            Self::Unknown(_) => "unknown",
            Self::Broken(_) => "broken",
        }
    }

    /// The sentences that explain it.
    pub(crate) fn findings(&self) -> Vec<String> {
        match self {
            Self::Sound => Vec::new(),
            Self::Unknown(why) => vec![why.clone()],
            Self::Broken(findings) => findings.clone(),
        }
    }
}

/// What one node has and lacks, by the ledger as it was when the reading began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeTally {
    /// Rows of the writer that are there, however their commits were answered.
    pub rows: u64,
    /// Acknowledged writes (with or without warning) that are there.
    pub present: u64,
    /// Acknowledged writes that are missing there.
    pub missing: u64,
    /// Why it couldn't be read.
    pub unreadable: Option<String>,
    /// Rows that only this node or only the primary has; 0 if either couldn't be read.
    pub differing: u64,
}

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// When it was evaluated.
    pub at: Stamp,
    /// The primary it was evaluated against.
    pub primary: Option<NodeName>,
    pub nodes: BTreeMap<NodeName, NodeTally>,
    /// How many writes were acknowledged when the reading began.
    pub acked_count: u64,
    /// Acknowledged writes that the primary lacks.
    pub lost: u64,
    /// Lost writes that another node still has, outside the primary's history.
    pub stranded: u64,
    /// Lost writes that were acknowledged with a warning.
    pub lost_warned: u64,
    /// The ids of the lost writes.
    pub lost_ids: WriteIds,
    /// The ids of the stranded writes.
    pub stranded_ids: WriteIds,
    /// The lost writes that each node was found to have; nodes with none are left out.
    pub held: BTreeMap<NodeName, WriteIds>,
    /// Nodes that couldn't be read, and may have more.
    pub unread: Vec<NodeName>,
    /// Those of them whose history rules out that they have any of the lost writes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unread_without_them: Vec<NodeName>,
    /// How many of `lost` the last change of the primary has lost, if an earlier change has lost others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_by_last_change: Option<u64>,
    /// Writes with unknown outcome that are there.
    pub unknown_present: u64,
    /// Writes with unknown outcome that aren't there.
    pub unknown_absent: u64,
    /// Rows on the primary that the writers hadn't tried to write when the reading ended.
    pub strays: u64,
    /// When it was asked for: the same for all groups that were read together.
    pub asked: Stamp,
    /// This group's acknowledged writes when the reading began, if other groups get them.
    pub acked: WriteIds,
    /// The rows on the primary that came from other groups.
    pub foreign: WriteIds,
    /// The rows of this group's clients on the primary, if other groups get them.
    pub own_rows: WriteIds,
    /// Their writes that the primary lacks, but that another group may have got before a failover.
    pub absent_rows: WriteIds,
    /// How the primary differs from the other groups' for good. It doesn't affect the verdict.
    pub undelivered: Vec<UndeliveredRows>,
    /// Whether a difference from another group is known, or hasn't been ruled out since a failover.
    pub primaries_may_differ: bool,
    /// The changes of shared rows that the primary has; None if it couldn't say.
    pub written: Option<Vec<WriterChanges>>,
    /// The other committed transactions that the primary lacks. They don't affect the verdict, because the lab doesn't
    /// know their commit level. None if they weren't counted, or if a task hides them.
    pub lost_transactions: Option<TransactionCount>,
    /// Whether every change of the primary is known to have lost nothing.
    pub are_changes_lossless: bool,
    /// Why that isn't known of one of them.
    pub doubt: Option<Doubt>,
    /// Writes that were in progress when the reading began: not evaluated.
    pub pending: u64,
    /// Whether the primary's rows were read at all: if not, losses aren't known.
    pub evaluated: bool,
    /// Each side of a split brain, the lab's primary among them; empty otherwise.
    pub sides: BTreeMap<NodeName, SplitBrainSide>,
    /// Why elections didn't cover the guarantees of lost writes; empty if those had none.
    pub uncovered: Vec<String>,
    /// Lost writes that were guaranteed.
    pub lost_guaranteed: u64,
    /// Whether no synchronous rule was ever seen active: all commits were asynchronous.
    pub asynchronous: bool,
    /// What may have removed lost writes that the rule should have kept, or that replication can't have lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_cause: Option<String>,
    pub verdict: Verdict,
}

/// One side of a split brain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitBrainSide {
    /// Rows that no other side has.
    pub only: WriteIds,
    /// The acknowledged ones among them: lost if this side isn't kept.
    pub acked_only: u64,
}

/// The input of an evaluation.
#[derive(Clone, Debug)]
pub struct VerificationInput<'a> {
    /// When it is evaluated.
    pub at: Stamp,
    /// The ledger before the first row was read.
    pub ledger: &'a Ledger,
    /// The ledger after the last row was read: rows may be read before it has them as tried, and an election may void
    /// guarantees meanwhile.
    pub ledger_after: &'a Ledger,
    /// What was read.
    pub reading: &'a ClusterReading,
    /// The current primary, whose rows count.
    pub primary: Option<&'a NodeName>,
    /// The lab's system identifier.
    pub system_identifier: Option<u64>,
    /// What the lab's marker row says (`topology::marker`).
    pub marker: &'a str,
    /// Other primaries that ran when the nodes were read.
    pub rivals: &'a [NodeName],
}

/// Evaluates a reading of the nodes.
pub fn evaluate(input: &VerificationInput<'_>) -> Verification {
    let acked = ids_union(&input.ledger.acked, &input.ledger.warned);
    let nodes = &input.reading.nodes;
    let tally = |reading: &NodeReading| match reading {
        NodeReading::Rows { present, .. } => {
            let missing = count_ids(&ids_difference(&acked, present));
            NodeTally {
                rows: count_ids(present),
                present: count_ids(&acked) - missing,
                missing,
                ..NodeTally::default()
            }
        }
        NodeReading::Unreadable(why) => NodeTally {
            unreadable: Some(why.clone()),
            ..NodeTally::default()
        },
    };

    let mut result = Verification {
        at: input.at,
        primary: input.primary.cloned(),
        acked_count: count_ids(&acked),
        nodes: nodes
            .iter()
            .map(|(name, reading)| (name.clone(), tally(reading)))
            .collect(),
        unread: nodes
            .iter()
            .filter(|(_, reading)| reading.rows().is_none())
            .map(|(name, _)| name.clone())
            .collect(),
        pending: input.ledger.counts().pending,
        sides: split_brain_sides(input, &acked),
        written: input.primary.and_then(|name| input.reading.written.get(name)).cloned(),
        ..Verification::default()
    };

    match primary_rows(input) {
        Err(why) => result.verdict = Verdict::Unknown(why),
        Ok(present) => count_losses(input, present, &acked, &mut result),
    }
    result
}

/// The rows that only one of several primaries has, for each.
fn split_brain_sides(input: &VerificationInput<'_>, acked: &WriteIds) -> BTreeMap<NodeName, SplitBrainSide> {
    if input.rivals.is_empty() {
        return BTreeMap::new();
    }

    let names: Vec<&NodeName> = input.primary.into_iter().chain(input.rivals).collect();
    let rows = |name: &NodeName| input.reading.nodes.get(name)?.rows();

    let mut sides = BTreeMap::new();
    for &name in &names {
        let Some(present) = rows(name) else { continue };
        let others = names
            .iter()
            .filter(|other| **other != name)
            .filter_map(|other| rows(other));
        let only = others.fold(present.clone(), |left, other| ids_difference(&left, other));
        let acked_only = count_ids(&ids_intersection(&only, acked));
        sides.insert(name.clone(), SplitBrainSide { only, acked_only });
    }
    sides
}

fn primary_rows<'a>(input: &VerificationInput<'a>) -> Result<&'a WriteIds, String> {
    let name = input.primary.ok_or("there is no primary to read")?;
    let reading = input
        .reading
        .nodes
        .get(name)
        .ok_or_else(|| format!("the primary {name} was not read"))?;
    rows_if_from_this_lab(input, reading).map_err(|why| format!("the primary {name} {why}"))
}

/// A node's rows, or why they don't count: ids are the same in every lab, so they alone prove nothing.
fn rows_if_from_this_lab<'a>(input: &VerificationInput<'_>, reading: &'a NodeReading) -> Result<&'a WriteIds, String> {
    match reading {
        NodeReading::Unreadable(why) => Err(format!("could not be read: {why}")),
        NodeReading::Rows {
            system_identifier: id, ..
        } if input.system_identifier.is_some_and(|expected| expected != *id) => {
            Err("has a different system identifier: it is not this lab's database any more".to_owned())
        }
        NodeReading::Rows { present, marker, .. } if marker.as_deref() == Some(input.marker) => Ok(present),
        NodeReading::Rows { .. } => Err("doesn't carry this lab's marker row".to_owned()),
    }
}

/// Completes `result` by comparing the primary's rows, `present`, with the acknowledged writes.
fn count_losses(input: &VerificationInput<'_>, present: &WriteIds, acked: &WriteIds, result: &mut Verification) {
    let lost = ids_difference(acked, present);
    result.lost = count_ids(&lost);
    result.lost_warned = count_ids(&ids_intersection(&lost, &input.ledger.warned));
    result.unknown_present = count_ids(&ids_intersection(&input.ledger.unknown, present));
    result.unknown_absent = count_ids(&input.ledger.unknown) - result.unknown_present;
    let tried = ids_union(&input.ledger.tried, &input.ledger_after.tried);
    result.strays = count_ids(&ids_difference(present, &tried));

    for (name, reading) in &input.reading.nodes {
        if let Some(rows) = reading.rows()
            && let Some(tally) = result.nodes.get_mut(name)
        {
            tally.differing = count_ids(&ids_difference(rows, present)) + count_ids(&ids_difference(present, rows));
        }

        let held = rows_if_from_this_lab(input, reading).map_or_default(|rows| ids_intersection(&lost, rows));
        if !held.is_empty() {
            result.held.insert(name.clone(), held);
        }
    }

    result.recount_stranded_writes();
    result.evaluated = true;

    let voided_and_lost = input
        .ledger_after
        .voided
        .iter()
        .filter(|(_, ids)| count_ids(&ids_intersection(&lost, ids)) > 0);
    result.uncovered = voided_and_lost.map(|(why, _)| why.clone()).collect();
    result.lost_guaranteed = count_ids(&ids_intersection(&lost, &input.ledger_after.guaranteed));
    result.asynchronous = !input.ledger_after.had_sync_rule;
    result.verdict = decide_verdict(input, present, &lost);
    result.lost_ids = lost;
}

impl Verification {
    /// What still holds once `node` is gone, or has become a copy of the present `primary`: the writes that only it had
    /// are then on no node. None if only a new reading can show what holds.
    pub(crate) fn without_node(mut self, node: &NodeName, primary: Option<&NodeName>) -> Option<Self> {
        let is_involved = self.held.contains_key(node) || self.sides.contains_key(node) || self.unread.contains(node);
        // The verification was evaluated against a primary that isn't the primary any more.
        if self.primary.as_ref() == Some(node) || (is_involved && self.primary.as_ref() != primary) {
            return None;
        }

        self.nodes.remove(node);
        self.held.remove(node);
        self.sides.remove(node);
        self.unread.retain(|n| n != node);
        if self.sides.len() < 2 {
            self.sides.clear();
        }

        self.recount_stranded_writes();
        Some(self)
    }

    fn recount_stranded_writes(&mut self) {
        self.stranded_ids = self
            .held
            .values()
            .fold(WriteIds::new(), |all, held| ids_union(&all, held));
        self.stranded = count_ids(&self.stranded_ids);
    }
}

fn decide_verdict(input: &VerificationInput<'_>, present: &WriteIds, lost: &WriteIds) -> Verdict {
    let broken = count_ids(&ids_intersection(lost, &input.ledger_after.guaranteed));
    let undecided = count_ids(&ids_intersection(
        lost,
        &input.ledger_after.ids_with_unknown_guarantee(),
    ));
    let failed_but_present = count_ids(&ids_intersection(&input.ledger.failed, present));

    let mut findings = Vec::new();
    if broken > 0 {
        let writes = pluralize(broken, "write");
        let were = singular_or_plural(broken, "was", "were");
        findings.push(format!(
            "{broken} lost {writes} {were} guaranteed by the synchronous rule"
        ));
    }

    if failed_but_present > 0 {
        let writes = count_with_noun(failed_but_present, "write");
        let are = singular_or_plural(failed_but_present, "is", "are");
        findings.push(format!("{writes} that failed {are} present anyway"));
    }

    if !input.ledger.is_consistent() {
        findings
            .push("the ledger is inconsistent: tried is not acked + warned + failed + unknown + pending".to_owned());
    }

    if !findings.is_empty() {
        Verdict::Broken(findings)
    } else if undecided > 0 {
        let why = format!("no sample of the primary shows which rule applied to {undecided} of the lost writes");
        Verdict::Unknown(why)
    } else {
        Verdict::Sound
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::loss::LossSeverity;
    use replab_data::work::write_ids::{Ack, IdRange};

    fn ledger_of(acked: (u64, u64), guaranteed: bool) -> Ledger {
        let mut ledger = Ledger::default();
        let range = IdRange {
            client: 1,
            first: acked.0,
            last: acked.1,
        };
        ledger.record_attempts(&[range]);
        ledger.record_acks(&[(range, Ack::Acked)]);
        ledger.resolve_guarantee(guaranteed);
        ledger
    }

    fn rows(first: u64, last: u64) -> NodeReading {
        let present = WriteIds::from([(1, [(first, last)].into_iter().collect())]);
        NodeReading::Rows {
            present,
            system_identifier: 7,
            marker: Some("lab".into()),
        }
    }

    fn verdict_of(ledger: &Ledger, nodes: &[(&str, NodeReading)]) -> Verification {
        read_while(ledger, ledger, nodes)
    }

    /// `ledger` is the state when the reading began, `ledger_after` when it ended.
    fn read_while(ledger: &Ledger, ledger_after: &Ledger, nodes: &[(&str, NodeReading)]) -> Verification {
        let reading = ClusterReading {
            nodes: nodes.iter().map(|(n, r)| (n.parse().unwrap(), r.clone())).collect(),
            ..ClusterReading::default()
        };
        let primary = "s1".parse().unwrap();
        evaluate(&VerificationInput {
            at: Stamp(0),
            ledger,
            ledger_after,
            reading: &reading,
            primary: Some(&primary),
            system_identifier: Some(7),
            marker: "lab",
            rivals: &[],
        })
    }

    #[test]
    fn unguaranteed_loss_is_sound() {
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", rows(1, 9))]);
        assert_eq!((v.lost, v.stranded, v.verdict.clone()), (3, 2, Verdict::Sound));
        assert_eq!(
            v.describe_losses(),
            "3 acknowledged writes are lost; 2 of them are stranded: on p, not on s1"
        );
    }

    #[test]
    fn rows_of_another_cluster_or_lab_are_not_stranded() {
        let present = WriteIds::from([(1, [(1, 9)].into_iter().collect())]);
        for (system_identifier, marker) in [(8, Some("lab")), (7, Some("another")), (7, None)] {
            let marker = marker.map(str::to_owned);
            let other = NodeReading::Rows {
                present: present.clone(),
                system_identifier,
                marker,
            };
            let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", other)]);
            assert_eq!((v.lost, v.stranded, v.held.len()), (3, 0, 0));
        }
    }

    #[test]
    fn unread_nodes_are_mentioned() {
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", dead)]);
        let words =
            "3 acknowledged writes are not on s1, so they are lost; p could not be read and may still hold them";
        assert_eq!(
            (v.describe_losses().as_str(), v.loss_phrases()[0].0),
            (words, LossSeverity::Lost)
        );
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(
            &ledger_of((1, 10), false),
            &[("s1", rows(1, 7)), ("s2", rows(1, 8)), ("p", dead)],
        );
        assert_eq!(
            v.describe_losses(),
            format!("{words}; 1 of them is stranded: on s2, not on s1"),
            "as many as are missing on s1"
        );
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", dead)]);
        assert_eq!(
            v.describe_losses(),
            "it is unknown whether writes are lost",
            "the primary was not read"
        );
    }

    #[test]
    fn unknown_writes_are_counted_separately() {
        let mut ledger = ledger_of((1, 6), false);
        let range = IdRange {
            client: 1,
            first: 7,
            last: 10,
        };

        ledger.record_attempts(&[
            range,
            IdRange {
                client: 2,
                first: 1,
                last: 1,
            },
        ]);
        ledger.record_acks(&[(range, Ack::Unknown)]);
        let v = verdict_of(&ledger, &[("s1", rows(1, 8))]);
        assert_eq!((v.lost, v.unknown_present, v.unknown_absent, v.pending), (0, 2, 2, 1));
        let words = "every acknowledged write from the lab's clients is on s1; 4 writes have an unknown outcome, 2 of them are there; 1 still in progress and not checked";
        assert_eq!(v.describe_losses(), words);
    }

    #[test]
    fn guaranteed_loss_is_broken_unless_the_election_was_unsafe() {
        let v = verdict_of(&ledger_of((1, 10), true), &[("s1", rows(1, 7))]);
        assert_eq!((v.lost, v.verdict.word()), (3, "broken"));
        let mut ended = ledger_of((1, 10), true);
        ended.had_sync_rule = true;
        ended.void_guarantees("s2 was ahead");
        let v = verdict_of(&ended, &[("s1", rows(1, 7))]);
        assert_eq!((v.lost, v.verdict.word()), (3, "sound"));
        assert_eq!(
            v.findings(),
            ["the rule didn't guarantee the missing writes, because s2 was ahead"]
        );

        // Where nothing is lost there is nothing to explain.
        let v = verdict_of(&ended, &[("s1", rows(1, 10))]);
        assert_eq!((v.findings(), v.why_not_guaranteed()), (vec![], None));

        // Each write is evaluated by its own guarantee: a later one still counts.
        let range = IdRange {
            client: 2,
            first: 1,
            last: 1,
        };
        ended.record_attempts(&[range]);
        ended.record_acks(&[(range, Ack::Acked)]);
        ended.resolve_guarantee(true);
        let v = verdict_of(&ended, &[("s1", rows(1, 7))]);
        assert_eq!(v.findings(), ["1 lost write was guaranteed by the synchronous rule"]);
    }

    /// The rows are read for a while; an election meanwhile voids guarantees that the ledger had when the reading
    /// began.
    #[test]
    fn guarantee_voided_during_the_reading_does_not_count() {
        let before = ledger_of((1, 10), true);
        let mut ledger_after = ledger_of((1, 10), true);
        ledger_after.void_guarantees("p was fenced, and s1 kept");
        let evaluated = |ledger_after: &Ledger| read_while(&before, ledger_after, &[("s1", rows(1, 7))]).verdict.word();
        assert_eq!((evaluated(&before), evaluated(&ledger_after)), ("broken", "sound"));
    }

    #[test]
    fn differing_and_stray_rows_are_counted() {
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 12)), ("p", rows(3, 13))]);
        assert_eq!((v.strays, v.nodes["p"].differing, v.nodes["s1"].differing), (2, 3, 0));
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 10)), ("p", rows(1, 10))]);
        assert_eq!((v.strays, v.nodes["p"].differing), (0, 0));
    }

    #[test]
    fn row_read_before_it_is_recorded_is_not_a_stray() {
        let before = ledger_of((1, 10), false);
        let ledger_after = ledger_of((1, 12), false);
        let strays = |ledger_after: &Ledger| read_while(&before, ledger_after, &[("s1", rows(1, 12))]).strays;
        assert_eq!((strays(&before), strays(&ledger_after)), (2, 0));
    }

    #[test]
    fn unreadable_primary_gives_unknown() {
        for reading in [
            NodeReading::Unreadable("timed out".into()),
            NodeReading::Rows {
                present: WriteIds::new(),
                system_identifier: 8,
                marker: Some("lab".into()),
            },
            NodeReading::Rows {
                present: WriteIds::new(),
                system_identifier: 7,
                marker: None,
            },
        ] {
            assert_eq!(
                verdict_of(&ledger_of((1, 10), true), &[("s1", reading)]).verdict.word(),
                "unknown"
            );
        }
        assert_eq!(verdict_of(&ledger_of((1, 10), true), &[]).verdict.word(), "unknown");
    }

    #[test]
    fn present_failed_write_gives_broken() {
        let mut ledger = Ledger::default();
        let range = IdRange {
            client: 1,
            first: 1,
            last: 2,
        };
        ledger.record_attempts(&[range]);
        ledger.record_acks(&[(range, Ack::Failed)]);
        let v = verdict_of(&ledger, &[("s1", rows(1, 2))]);
        assert_eq!(
            (v.verdict.word(), v.findings()),
            ("broken", vec!["2 writes that failed are present anyway".into()])
        );
        let v = verdict_of(&ledger, &[("s1", rows(1, 1))]);
        assert_eq!(v.findings(), ["1 write that failed is present anyway"]);
    }
}
