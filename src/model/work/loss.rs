//! Describes the losses of a verification: "lost" only if every node that may still have a write was read, "stranded" while a node
//! is known to have it, "unknown" if it was never answered; what each node has and lacks; and why that breaks no durability guarantee.

use crate::model::NodeName;
use crate::model::basics::text::{capitalize, count_with_noun, joined, singular_or_plural};
use crate::model::work::verdict::{Verdict, Verification};

/// The severity of a part of the description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossSeverity {
    /// Nothing is missing.
    Intact,
    /// Missing on the primary, but not gone.
    Missing,
    Lost,
    /// Neither good nor bad.
    Info,
}

impl Verification {
    /// The parts of the sentence, each with its severity.
    pub fn loss_phrases(&self) -> Vec<(LossSeverity, String)> {
        let Some(primary) = self.primary.as_ref().filter(|_| self.evaluated) else {
            return vec![(LossSeverity::Info, "it is unknown whether writes are lost".to_owned())];
        };
        let mut parts = Vec::new();
        parts.extend(
            self.describe_split_brain_costs()
                .map(|text| (LossSeverity::Missing, text)),
        );
        let (stranded, rest) = (self.stranded, self.lost.saturating_sub(self.stranded));
        if self.lost == 0 {
            parts.push((
                LossSeverity::Intact,
                format!("every acknowledged write of the lab's clients is on {primary}"),
            ));
        }
        let reports_stranded = stranded > 0 && !self.split_brain_explains_stranded(primary);
        // Only with the stranded ones it is the number that is missing on the primary.
        let together = reports_stranded && rest > 0 && !self.unread.is_empty();
        if rest > 0 {
            parts.push(self.describe_missing_writes(primary, if together { self.lost } else { rest }));
        }
        if reports_stranded {
            let many = if rest > 0 {
                stranded.to_string()
            } else {
                format_acked_write_count(stranded)
            };
            let (are, on) = (
                singular_or_plural(stranded, "is", "are"),
                joined(self.held.keys(), " and "),
            );
            let text = if together {
                format!("{many} of them {are} on {on}")
            } else {
                format!("{many} {are} stranded: on {on}, not on {primary}")
            };
            parts.push((LossSeverity::Missing, text));
        }
        if self.lost_warned > 0 {
            let were = singular_or_plural(self.lost_warned, "was", "were");
            parts.push((
                LossSeverity::Info,
                format!("{} of them {were} acknowledged with a warning", self.lost_warned),
            ));
        }
        parts.extend(
            self.missing_wal
                .as_ref()
                .map(|wal| (LossSeverity::Missing, wal.describe(primary))),
        );
        parts.extend(self.describe_unknown_outcomes().map(|text| (LossSeverity::Info, text)));
        if self.pending > 0 {
            parts.push((
                LossSeverity::Info,
                format!("{} still in progress and not checked", self.pending),
            ));
        }
        parts
    }

    fn describe_unknown_outcomes(&self) -> Option<String> {
        let (there, are) = (
            self.unknown_present,
            singular_or_plural(self.unknown_present, "is", "are"),
        );
        Some(match there + self.unknown_absent {
            0 => return None,
            1 if there == 0 => "1 write has an unknown outcome: it is not there".to_owned(),
            1 => "1 write has an unknown outcome: it is there".to_owned(),
            all => format!("{all} writes have an unknown outcome, {there} of them {are} there"),
        })
    }

    /// Writes that no node was found to have: gone only if every node was read, and no write was in progress meanwhile.
    fn describe_missing_writes(&self, primary: &NodeName, n: u64) -> (LossSeverity, String) {
        let (writes, are) = (format_acked_write_count(n), singular_or_plural(n, "is", "are"));
        let elsewhere = match joined(&self.unread, " and ").as_str() {
            _ if self.count_writes_on_no_node().is_some() => {
                return (LossSeverity::Lost, format!("{writes} {are} lost"));
            }
            "" => ", nor on any other node".to_owned(),
            unread => format!("; {unread} could not be read and may still hold them"),
        };
        (
            LossSeverity::Missing,
            format!("{writes} {are} not on {primary}{elsewhere}"),
        )
    }

    /// Acknowledged writes that no node has any more; None if a node wasn't read or writes were in progress meanwhile.
    pub fn count_writes_on_no_node(&self) -> Option<u64> {
        let all_read = self.evaluated && self.unread.is_empty() && self.pending == 0;
        all_read.then(|| self.lost.saturating_sub(self.stranded))
    }

    /// Why lost writes break no durability guarantee; None if none is lost, or the verdict isn't `Sound`.
    pub fn why_not_guaranteed(&self) -> Option<String> {
        let is_allowed_loss = self.verdict == Verdict::Sound && self.lost > 0;
        let without_rule = || match (self.lost == self.lost_warned, self.asynchronous) {
            (true, _) => "writes acknowledged with a warning are not guaranteed",
            (false, true) => "asynchronous commits are not guaranteed",
            (false, false) => "no rule guaranteed the missing writes",
        };
        is_allowed_loss.then(|| {
            self.unsafe_election_reason("the rule")
                .unwrap_or_else(|| without_rule().to_owned())
        })
    }

    /// Whether the durability guarantees held, and the reason. Shown after the losses.
    pub fn guarantee_status(&self) -> (&'static str, Option<String>) {
        match &self.verdict {
            Verdict::Sound => ("No guarantee was broken", self.why_not_guaranteed()),
            Verdict::Unknown(why) => ("Unknown whether a guarantee was broken", Some(why.clone())),
            Verdict::Broken(why) if self.lost_guaranteed > 0 => ("A guarantee was broken", Some(why.join("; "))),
            Verdict::Broken(why) => ("The ledger and the servers disagree", Some(why.join("; "))),
        }
    }

    /// The same as a sentence, without its full stop.
    pub fn describe_guarantee(&self) -> String {
        match self.guarantee_status() {
            (text, None) => text.to_owned(),
            (text, Some(why)) => format!("{text}: {why}"),
        }
    }

    /// The verdict without its full stop: the loss first, if there is one, then whether that was guaranteed.
    pub fn headline(&self) -> String {
        if self.lost == 0 {
            return self.describe_guarantee();
        }
        format!("{}. {}", self.describe_losses(), self.describe_guarantee())
    }

    /// Whether every guarantee held and no acknowledged write is known to be missing, whichever node is the primary or becomes it.
    pub fn is_healthy(&self) -> bool {
        let missing =
            |(severity, _): (LossSeverity, String)| matches!(severity, LossSeverity::Missing | LossSeverity::Lost);
        self.verdict == Verdict::Sound && !self.loss_phrases().into_iter().any(missing)
    }

    /// The reason if an unsafe election voided the guarantee: then the rule isn't to blame.
    fn unsafe_election_reason(&self, subject: &str) -> Option<String> {
        let why = self.uncovered.join("; ");
        (!why.is_empty()).then(|| format!("{subject} didn't guarantee the missing writes, because {why}"))
    }

    /// The sentences that explain the verdict.
    pub fn findings(&self) -> Vec<String> {
        if self.verdict == Verdict::Sound {
            return self.unsafe_election_reason("the rule").into_iter().collect();
        }
        self.verdict.findings()
    }

    /// What each choice between several primaries costs. Until one is chosen, all count.
    fn describe_split_brain_costs(&self) -> Option<String> {
        let sides: Vec<(&NodeName, u64)> = self.sides.iter().map(|(name, side)| (name, side.acked_only)).collect();
        match sides[..] {
            [] | [_] => None,
            [(a, of_a), (b, of_b)] => {
                let (writes, are) = (format_acked_write_count(of_b), singular_or_plural(of_b, "is", "are"));
                Some(format!(
                    "two primaries. Keep {a}: {writes} of {b} {are} lost. Keep {b}: {of_a} of {a}"
                ))
            }
            _ => {
                let each = sides
                    .iter()
                    .map(|(name, n)| format!("only {name} has {}", format_acked_write_count(*n)));
                Some(format!(
                    "{} primaries, and only one can keep its writes: {}",
                    sides.len(),
                    joined(each, ", ")
                ))
            }
        }
    }

    /// Whether the stranded writes are just those that only the other of two primaries has, which `describe_split_brain_costs` has reported.
    fn split_brain_explains_stranded(&self, primary: &NodeName) -> bool {
        let other = self.sides.iter().find(|(name, _)| *name != primary);
        let other_side = other.filter(|_| self.sides.len() == 2 && self.sides.contains_key(primary));
        other_side.is_some_and(|(name, side)| side.acked_only == self.stranded && self.held.keys().all(|n| n == name))
    }

    /// What each node has and lacks of the acknowledged writes.
    pub fn describe_writes_per_node(&self) -> impl Iterator<Item = (LossSeverity, String)> {
        self.nodes
            .iter()
            .map(|(name, tally)| match (&tally.unreadable, tally.missing) {
                (Some(_), _) => (LossSeverity::Missing, format!("{name} not read")),
                (None, 0) => (
                    LossSeverity::Info,
                    format!("{name} {} present, 0 missing", tally.present),
                ),
                (None, missing) => (
                    LossSeverity::Missing,
                    format!("{name} {} present, {missing} missing", tally.present),
                ),
            })
    }

    /// All parts, joined by semicolons; once a part has full stops, as sentences.
    pub fn describe_losses(&self) -> String {
        let mut all = String::new();
        for (_, text) in self.loss_phrases() {
            match all.contains(". ") {
                _ if all.is_empty() => all.push_str(&text),
                true => all.push_str(&format!(". {}", capitalize(&text))),
                false => all.push_str(&format!("; {text}")),
            }
        }
        all
    }
}

fn format_acked_write_count(n: u64) -> String {
    count_with_noun(n, "acknowledged write")
}
