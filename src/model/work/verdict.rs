//! The verdict: what the rows on the nodes say about the durability guarantees.
//!
//! `Broken` means that a guaranteed write was lost, that a failed write is present, or that the ledger is inconsistent. A loss
//! that the rule allowed, or of writes whose guarantee an unsafe election voided, is reported, and the verdict stays `Sound`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::basics::text::{one_or, plural, things};
use crate::model::primaries::row_changes::Written;
use crate::model::work::ledger::{Ids, Ledger, and, count, minus, or};
use crate::model::work::missing_wal::MissingWal;
use crate::model::work::node_rows::{NodeReading, Reading};
use crate::model::{NodeName, Stamp};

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
    pub fn findings(&self) -> Vec<String> {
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
    pub apart: u64,
}

/// The result of a verification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// When it was evaluated.
    pub at: Stamp,
    /// The primary it was evaluated against.
    pub primary: Option<NodeName>,
    /// By node.
    pub nodes: BTreeMap<NodeName, NodeTally>,
    /// Acknowledged writes that the primary lacks.
    pub lost: u64,
    /// Lost writes that another node still has, outside the primary's history.
    pub stranded: u64,
    /// Lost writes that were acknowledged with a warning.
    pub lost_warned: u64,
    /// The ids of the lost writes.
    pub lost_ids: Ids,
    /// The ids of the stranded writes.
    pub stranded_ids: Ids,
    /// The lost writes that each node was found to have; nodes with none are left out.
    pub held: BTreeMap<NodeName, Ids>,
    /// Nodes that couldn't be read, and may have more.
    pub unread: Vec<NodeName>,
    /// Writes with unknown outcome that are there.
    pub unknown_present: u64,
    /// Writes with unknown outcome that aren't there.
    pub unknown_absent: u64,
    /// Rows on the primary that the writers hadn't tried to write when the reading ended.
    pub strays: u64,
    /// When it was asked for: the same for all groups that were read together.
    pub asked: Stamp,
    /// This group's acknowledged writes when the reading began, if other groups get them.
    pub acked: Ids,
    /// The rows on the primary that came from other groups.
    pub foreign: Ids,
    /// The changes of shared rows that the primary has; None if it couldn't say.
    pub written: Option<Vec<Written>>,
    /// WAL of the old primary that the primary lacks, if programs wrote there whose writes aren't in the ledger.
    pub missing_wal: Option<MissingWal>,
    /// Writes that were in progress when the reading began: not evaluated.
    pub pending: u64,
    /// Whether the primary's rows were read at all: if not, losses aren't known.
    pub judged: bool,
    /// Each side of a split brain, the lab's primary among them; empty otherwise.
    pub sides: BTreeMap<NodeName, Side>,
    /// Why elections didn't cover the guarantees of lost writes; empty if those had none.
    pub uncovered: Vec<String>,
    /// Lost writes that were guaranteed.
    pub lost_promised: u64,
    /// Whether no synchronous rule was ever seen active: all commits were asynchronous.
    pub asynchronous: bool,
    pub verdict: Verdict,
}

/// One side of a split brain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Side {
    /// Rows that no other side has.
    pub only: Ids,
    /// The acknowledged ones among them: lost if this side isn't kept.
    pub acked_only: u64,
}

/// The input of an evaluation.
#[derive(Clone, Debug)]
pub struct Case<'a> {
    /// When it is evaluated.
    pub at: Stamp,
    /// The ledger before the first row was read.
    pub ledger: &'a Ledger,
    /// The ledger after the last row was read: rows may be read before it has them as tried, and an election may void guarantees meanwhile.
    pub now: &'a Ledger,
    /// What was read.
    pub reading: &'a Reading,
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
pub fn judge(case: &Case<'_>) -> Verification {
    let (acked, nodes) = (or(&case.ledger.acked, &case.ledger.warned), &case.reading.nodes);
    let tally = |reading: &NodeReading| match reading {
        NodeReading::Rows { present, .. } => {
            let missing = count(&minus(&acked, present));
            NodeTally { rows: count(present), present: count(&acked) - missing, missing, ..NodeTally::default() }
        }
        NodeReading::Unreadable(why) => NodeTally { unreadable: Some(why.clone()), ..NodeTally::default() },
    };
    let mut result = Verification {
        at: case.at,
        primary: case.primary.cloned(),
        nodes: nodes.iter().map(|(name, r)| (name.clone(), tally(r))).collect(),
        unread: nodes.iter().filter(|(_, r)| r.rows().is_none()).map(|(name, _)| name.clone()).collect(),
        pending: case.ledger.counts().pending,
        sides: sides(case, &acked),
        written: case.primary.and_then(|name| case.reading.written.get(name)).cloned(),
        ..Verification::default()
    };
    match rows_that_count(case) {
        Err(why) => result.verdict = Verdict::Unknown(why),
        Ok(present) => count_losses(case, present, &acked, &mut result),
    }
    result
}

/// The rows that only one of several primaries has, for each.
fn sides(case: &Case<'_>, acked: &Ids) -> BTreeMap<NodeName, Side> {
    if case.rivals.is_empty() {
        return BTreeMap::new();
    }
    let names: Vec<&NodeName> = case.primary.into_iter().chain(case.rivals).collect();
    let rows = |name: &NodeName| case.reading.nodes.get(name)?.rows();
    let side = |name: &&NodeName| {
        let own = rows(name)?;
        let others = names.iter().filter(|n| n != &name).filter_map(|n| rows(n));
        let only = others.fold(own.clone(), |left, other| minus(&left, other));
        Some(((*name).clone(), Side { acked_only: count(&and(&only, acked)), only }))
    };
    names.iter().filter_map(side).collect()
}

fn rows_that_count<'a>(case: &Case<'a>) -> Result<&'a Ids, String> {
    let name = case.primary.ok_or("there is no primary to read")?;
    let reading = case.reading.nodes.get(name).ok_or_else(|| format!("the primary {name} was not read"))?;
    own_rows(case, reading).map_err(|why| format!("the primary {name} {why}"))
}

/// A node's rows, or why they don't count: ids are the same in every lab, so they alone prove nothing.
fn own_rows<'a>(case: &Case<'_>, reading: &'a NodeReading) -> Result<&'a Ids, String> {
    match reading {
        NodeReading::Unreadable(why) => Err(format!("could not be read: {why}")),
        NodeReading::Rows { system_identifier: id, .. } if case.system_identifier.is_some_and(|own| own != *id) => {
            Err("has another system identifier: it is not this lab's database any more".to_owned())
        }
        NodeReading::Rows { present, marker, .. } if marker.as_deref() == Some(case.marker) => Ok(present),
        NodeReading::Rows { .. } => Err("doesn't carry this lab's marker row".to_owned()),
    }
}

fn count_losses(case: &Case<'_>, present: &Ids, acked: &Ids, result: &mut Verification) {
    let lost = minus(acked, present);
    result.lost = count(&lost);
    result.lost_warned = count(&and(&lost, &case.ledger.warned));
    result.unknown_present = count(&and(&case.ledger.unknown, present));
    result.unknown_absent = count(&case.ledger.unknown) - result.unknown_present;
    result.strays = count(&minus(present, &or(&case.ledger.tried, &case.now.tried)));
    for (name, reading) in &case.reading.nodes {
        if let (Some(own), Some(tally)) = (reading.rows(), result.nodes.get_mut(name)) {
            tally.apart = count(&minus(own, present)) + count(&minus(present, own));
        }
        let held = own_rows(case, reading).map(|own| and(&lost, own)).unwrap_or_default();
        if !held.is_empty() {
            result.held.insert(name.clone(), held);
        }
    }
    result.count_stranded();
    result.judged = true;
    let ended = case.now.ended.iter().filter(|(_, ids)| count(&and(&lost, ids)) > 0);
    result.uncovered = ended.map(|(why, _)| why.clone()).collect();
    result.lost_promised = count(&and(&lost, &case.now.promised));
    result.asynchronous = !case.now.ruled;
    result.verdict = verdict(case, present, &lost);
    result.lost_ids = lost;
}

impl Verification {
    /// What still holds once this node is gone or a copy of the present primary:
    /// writes that only it had are nowhere. None if that takes a new reading.
    pub fn without(mut self, node: &NodeName, primary: Option<&NodeName>) -> Option<Self> {
        let concerned = self.held.contains_key(node) || self.sides.contains_key(node) || self.unread.contains(node);
        // It was evaluated against a primary that isn't there any more.
        if self.primary.as_ref() == Some(node) || (concerned && self.primary.as_ref() != primary) {
            return None;
        }
        self.nodes.remove(node);
        self.held.remove(node);
        self.sides.remove(node);
        self.unread.retain(|n| n != node);
        if self.sides.len() < 2 {
            self.sides.clear();
        }
        self.count_stranded();
        Some(self)
    }

    fn count_stranded(&mut self) {
        self.stranded_ids = self.held.values().fold(Ids::new(), |all, held| or(&all, held));
        self.stranded = count(&self.stranded_ids);
    }
}

fn verdict(case: &Case<'_>, present: &Ids, lost: &Ids) -> Verdict {
    let broken = count(&and(lost, &case.now.promised));
    let unsettled = count(&and(lost, &case.now.unsettled()));
    let ghosts = count(&and(&case.ledger.failed, present));
    let mut findings = Vec::new();
    if broken > 0 {
        let (writes, were) = (things(broken, "write"), one_or(broken, "was", "were"));
        findings.push(format!("{broken} lost {writes} {were} guaranteed by the synchronous rule"));
    }
    if ghosts > 0 {
        let (writes, are) = (plural(ghosts, "write"), one_or(ghosts, "is", "are"));
        findings.push(format!("{writes} that failed {are} present anyway"));
    }
    if !case.ledger.adds_up() {
        findings.push("the ledger is inconsistent: tried is not acked + warned + failed + unknown + pending".to_owned());
    }
    if !findings.is_empty() {
        Verdict::Broken(findings)
    } else if unsettled > 0 {
        let why = format!("no sample of the primary shows which rule applied to {unsettled} of the lost writes");
        Verdict::Unknown(why)
    } else {
        Verdict::Sound
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::work::ledger::{Ack, IdRange};
    use crate::model::work::loss::Weight;

    fn ledger_of(acked: (u64, u64), promised: bool) -> Ledger {
        let mut ledger = Ledger::default();
        let range = IdRange { client: 1, first: acked.0, last: acked.1 };
        ledger.tried(&[range]);
        ledger.wrote(&[(range, Ack::Acked)]);
        ledger.settle_promise(promised);
        ledger
    }

    fn rows(first: u64, last: u64) -> NodeReading {
        let present = Ids::from([(1, [(first, last)].into_iter().collect())]);
        NodeReading::Rows { present, system_identifier: 7, marker: Some("lab".into()) }
    }

    fn verdict_of(ledger: &Ledger, nodes: &[(&str, NodeReading)]) -> Verification {
        read_while(ledger, ledger, nodes)
    }

    /// `ledger` is the state when the reading began, `now` when it ended.
    fn read_while(ledger: &Ledger, now: &Ledger, nodes: &[(&str, NodeReading)]) -> Verification {
        let reading = Reading {
            nodes: nodes.iter().map(|(n, r)| (n.parse().unwrap(), r.clone())).collect(),
            ..Reading::default()
        };
        let primary = "s1".parse().unwrap();
        judge(&Case {
            at: Stamp(0),
            ledger,
            now,
            reading: &reading,
            primary: Some(&primary),
            system_identifier: Some(7),
            marker: "lab",
            rivals: &[],
        })
    }

    #[test]
    fn a_loss_that_nothing_promised_is_sound() {
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", rows(1, 9))]);
        assert_eq!((v.lost, v.stranded, v.verdict.clone()), (3, 2, Verdict::Sound));
        assert_eq!(v.in_words(), "1 acknowledged write is lost; 2 are stranded: on p, not on s1");
    }

    #[test]
    fn rows_of_another_cluster_or_lab_are_not_stranded() {
        let present = Ids::from([(1, [(1, 9)].into_iter().collect())]);
        for (system_identifier, marker) in [(8, Some("lab")), (7, Some("another")), (7, None)] {
            let marker = marker.map(str::to_owned);
            let other = NodeReading::Rows { present: present.clone(), system_identifier, marker };
            let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", other)]);
            assert_eq!((v.lost, v.stranded, v.held.len()), (3, 0, 0));
        }
    }

    #[test]
    fn what_an_unread_node_may_hold_is_said() {
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("p", dead)]);
        let words = "3 acknowledged writes are not on s1; p could not be read and may still hold them";
        assert_eq!((v.in_words().as_str(), v.parts()[0].0), (words, Weight::Held));
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 7)), ("s2", rows(1, 8)), ("p", dead)]);
        assert_eq!(v.in_words(), format!("{words}; 1 of them is on s2"), "as many as are missing on s1");
        let dead = NodeReading::Unreadable("connection refused".into());
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", dead)]);
        assert_eq!(v.in_words(), "it is unknown whether writes are lost", "the primary was not read");
    }

    #[test]
    fn nothing_is_lost_for_sure_while_writes_are_under_way() {
        let mut ledger = ledger_of((1, 10), false);
        let said = |ledger: &Ledger| verdict_of(ledger, &[("s1", rows(1, 9)), ("p", rows(1, 9))]).parts();
        assert_eq!(said(&ledger), [(Weight::Gone, "1 acknowledged write is lost".to_owned())]);
        ledger.tried(&[IdRange { client: 2, first: 1, last: 1 }]);
        let words = "1 acknowledged write is not on s1, nor on any other node";
        assert_eq!(said(&ledger)[0], (Weight::Held, words.to_owned()));
    }

    #[test]
    fn unknown_writes_are_kept_apart() {
        let mut ledger = ledger_of((1, 6), false);
        let range = IdRange { client: 1, first: 7, last: 10 };
        ledger.tried(&[range, IdRange { client: 2, first: 1, last: 1 }]);
        ledger.wrote(&[(range, Ack::Unknown)]);
        let v = verdict_of(&ledger, &[("s1", rows(1, 8))]);
        assert_eq!((v.lost, v.unknown_present, v.unknown_absent, v.pending), (0, 2, 2, 1));
        let words = "every acknowledged write of the lab's clients is on s1; 4 writes have an unknown outcome, 2 of them are there; 1 still in progress and not checked";
        assert_eq!(v.in_words(), words);
    }

    #[test]
    fn a_promised_loss_is_broken_unless_the_election_was_unsafe() {
        let v = verdict_of(&ledger_of((1, 10), true), &[("s1", rows(1, 7))]);
        assert_eq!((v.lost, v.verdict.word()), (3, "broken"));
        let mut ended = ledger_of((1, 10), true);
        ended.end_promises("s2 was ahead");
        let v = verdict_of(&ended, &[("s1", rows(1, 7))]);
        assert_eq!((v.lost, v.verdict.word()), (3, "sound"));
        assert_eq!(v.findings(), ["the rule didn't guarantee the missing writes, because s2 was ahead"]);
        // Where nothing is lost there is nothing to explain.
        let v = verdict_of(&ended, &[("s1", rows(1, 10))]);
        assert_eq!((v.findings(), v.excuse()), (vec![], None));
        // Each write is evaluated by its own guarantee: a later one still counts.
        let range = IdRange { client: 2, first: 1, last: 1 };
        ended.tried(&[range]);
        ended.wrote(&[(range, Ack::Acked)]);
        ended.settle_promise(true);
        let v = verdict_of(&ended, &[("s1", rows(1, 7))]);
        assert_eq!(v.findings(), ["1 lost write was guaranteed by the synchronous rule"]);
    }

    /// The rows are read for a while; an election meanwhile voids guarantees that the ledger had when the reading began.
    #[test]
    fn a_promise_that_ends_during_the_reading_counts_no_more() {
        let (before, mut now) = (ledger_of((1, 10), true), ledger_of((1, 10), true));
        now.end_promises("p was fenced, and s1 kept");
        let judged = |now: &Ledger| read_while(&before, now, &[("s1", rows(1, 7))]).verdict.word();
        assert_eq!((judged(&before), judged(&now)), ("broken", "sound"));
    }

    #[test]
    fn rows_that_differ_or_that_nobody_tried_are_counted() {
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 12)), ("p", rows(3, 13))]);
        assert_eq!((v.strays, v.nodes["p"].apart, v.nodes["s1"].apart), (2, 3, 0));
        let v = verdict_of(&ledger_of((1, 10), false), &[("s1", rows(1, 10)), ("p", rows(1, 10))]);
        assert_eq!((v.strays, v.nodes["p"].apart), (0, 0));
    }

    #[test]
    fn what_is_read_before_the_ledger_hears_of_it_is_no_stray() {
        let (before, now) = (ledger_of((1, 10), false), ledger_of((1, 12), false));
        let strays = |now: &Ledger| read_while(&before, now, &[("s1", rows(1, 12))]).strays;
        assert_eq!((strays(&before), strays(&now)), (2, 0));
    }

    #[test]
    fn what_cannot_be_read_is_unknown() {
        for reading in [
            NodeReading::Unreadable("timed out".into()),
            NodeReading::Rows { present: Ids::new(), system_identifier: 8, marker: Some("lab".into()) },
            NodeReading::Rows { present: Ids::new(), system_identifier: 7, marker: None },
        ] {
            assert_eq!(verdict_of(&ledger_of((1, 10), true), &[("s1", reading)]).verdict.word(), "unknown");
        }
        assert_eq!(verdict_of(&ledger_of((1, 10), true), &[]).verdict.word(), "unknown");
    }

    #[test]
    fn a_failed_write_that_is_there_breaks_it() {
        let mut ledger = Ledger::default();
        let range = IdRange { client: 1, first: 1, last: 2 };
        ledger.tried(&[range]);
        ledger.wrote(&[(range, Ack::Failed)]);
        let v = verdict_of(&ledger, &[("s1", rows(1, 2))]);
        assert_eq!(
            (v.verdict.word(), v.findings()),
            ("broken", vec!["2 writes that failed are present anyway".into()])
        );
        let v = verdict_of(&ledger, &[("s1", rows(1, 1))]);
        assert_eq!(v.findings(), ["1 write that failed is present anyway"]);
    }
}
