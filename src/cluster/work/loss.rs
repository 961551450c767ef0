//! Describes the losses of a verification: "lost" if the primary lacks an acknowledged write, also "stranded" while a
//! node is known to have it, "unknown" if it was never answered; what each node has and lacks; and why that breaks no
//! durability guarantee.

use replab_data::NodeName;
use replab_data::text::{capitalize, count_with_noun, joined, singular_or_plural};

use crate::work::loss_status::Doubt;
use crate::work::verdict::{Verdict, Verification};

/// The severity of a part of the description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossSeverity {
    /// Nothing is missing.
    Intact,
    /// Missing on some server, or perhaps lost.
    Missing,
    Lost,
    /// Neither good nor bad.
    Info,
}

impl Verification {
    /// The parts of the sentence about losses, each with its severity.
    pub fn loss_phrases(&self) -> Vec<(LossSeverity, String)> {
        let primary = match &self.primary {
            Some(primary) if self.evaluated => primary,
            _ => return vec![(LossSeverity::Info, "it is unknown whether writes are lost".to_owned())],
        };

        let mut parts = Vec::new();
        if let Some(text) = self.describe_split_brain_costs() {
            parts.push((LossSeverity::Missing, text));
        }

        // The worst news comes first, because the end may be cut off.
        let mut differences = self.describe_differences_between_primaries();
        let mut transactions = self.describe_lost_transactions(primary);
        if self.lost == 0 {
            let severity = if differences.is_empty() && transactions.is_none() && self.are_changes_lossless {
                LossSeverity::Intact
            } else {
                LossSeverity::Info
            };
            parts.extend(transactions.take());
            parts.append(&mut differences);
            let whose = if self.foreign.is_empty() {
                "the lab's"
            } else {
                "this group's"
            };
            parts.push((
                severity,
                format!("every acknowledged write from {whose} clients is on {primary}"),
            ));
        }

        let is_explained = self.split_brain_explains_stranded(primary);
        if self.lost > 0 && !(is_explained && self.stranded == self.lost) {
            parts.push((LossSeverity::Lost, self.describe_lost_writes(primary)));
        }
        if self.stranded > 0 && !is_explained {
            let stranded = self.stranded;
            let are = singular_or_plural(stranded, "is", "are");
            let on = joined(self.held.keys(), " and ");
            let text = format!("{stranded} of them {are} stranded: on {on}, not on {primary}");
            parts.push((LossSeverity::Missing, text));
        }

        if let Some(writes) = self.lost_by_last_change {
            let which = if writes == 0 {
                "none".to_owned()
            } else {
                writes.to_string()
            };
            parts.push((
                LossSeverity::Info,
                format!("the last change of the primary lost {which} of them"),
            ));
        }

        if self.lost_warned > 0 {
            let were = singular_or_plural(self.lost_warned, "was", "were");
            parts.push((
                LossSeverity::Info,
                format!("{} of them {were} acknowledged with a warning", self.lost_warned),
            ));
        }

        parts.extend(transactions);
        parts.extend(differences);

        if let Some(text) = self.describe_unknown_outcomes() {
            parts.push((LossSeverity::Info, text));
        }

        if self.pending > 0 {
            parts.push((
                LossSeverity::Info,
                format!("{} still in progress and not checked", self.pending),
            ));
        }
        parts
    }

    /// Whether the primary is known to lack acknowledged writes, or other committed transactions.
    pub fn has_loss(&self) -> bool {
        self.lost > 0
            || self
                .lost_transactions
                .as_ref()
                .is_some_and(|count| count.transactions > 0)
    }

    fn describe_lost_transactions(&self, primary: &NodeName) -> Option<(LossSeverity, String)> {
        if let Some(count) = &self.lost_transactions
            && let Some(transactions) = count.describe_transactions()
        {
            let are = singular_or_plural(count.transactions, "is", "are");
            let they_are = singular_or_plural(count.transactions, "it is", "they are");
            let text = format!("{transactions} {are} not on {primary}, so {they_are} lost");
            return Some((LossSeverity::Lost, text));
        }

        let is_inexact = self.lost_transactions.as_ref().is_some_and(|count| !count.is_exact);
        let doubt = self.doubt.as_ref().or(is_inexact.then_some(&Doubt::WalUnread))?;
        let text = format!(
            "it is unknown whether other transactions are lost, because {}",
            doubt.describe()
        );
        Some((LossSeverity::Missing, text))
    }

    fn describe_differences_between_primaries(&self) -> Vec<(LossSeverity, String)> {
        if self.undelivered.is_empty() && self.primaries_may_differ {
            return vec![(LossSeverity::Missing, "the primaries' rows may differ".to_owned())];
        }
        self.undelivered
            .iter()
            .map(|rows| (LossSeverity::Missing, rows.describe()))
            .collect()
    }

    fn describe_unknown_outcomes(&self) -> Option<String> {
        let present = self.unknown_present;
        let are = singular_or_plural(present, "is", "are");
        Some(match present + self.unknown_absent {
            0 => return None,
            1 if present == 0 => "1 write has an unknown outcome: it is not there".to_owned(),
            1 => "1 write has an unknown outcome: it is there".to_owned(),
            all => format!("{all} writes have an unknown outcome, {present} of them {are} there"),
        })
    }

    fn describe_lost_writes(&self, primary: &NodeName) -> String {
        let writes = format_acked_write_count(self.lost);
        let are = singular_or_plural(self.lost, "is", "are");
        // Another group's primary may have them.
        let scope = if self.foreign.is_empty() { "" } else { " in this group" };
        let unread = joined(self.unread_that_may_have_them(), " and ");
        if unread.is_empty() {
            return format!("{writes} {are} lost{scope}");
        }

        let they_are = singular_or_plural(self.lost, "it is", "they are");
        let them = singular_or_plural(self.lost, "it", "them");
        format!(
            "{writes} {are} not on {primary}, so {they_are} lost{scope}; {unread} could not be read and may still hold {them}"
        )
    }

    /// The nodes that couldn't be read, and whose history allows them to have lost writes.
    pub fn unread_that_may_have_them(&self) -> impl Iterator<Item = &NodeName> {
        self.unread
            .iter()
            .filter(|name| !self.unread_without_them.contains(name))
    }

    /// Acknowledged writes that no node has any more; None if a node wasn't read or writes were in progress meanwhile.
    pub fn count_writes_on_no_node(&self) -> Option<u64> {
        let all_read = self.evaluated && self.unread.is_empty() && self.pending == 0;
        all_read.then(|| self.lost.saturating_sub(self.stranded))
    }

    /// Why lost writes break no durability guarantee; None if none is lost, or the verdict isn't `Sound`.
    pub fn why_not_guaranteed(&self) -> Option<String> {
        if self.verdict != Verdict::Sound || self.lost == 0 {
            return None;
        }
        if let Some(reason) = self.other_cause.clone().or_else(|| self.unsafe_election_reason()) {
            return Some(reason);
        }

        let reason = if self.lost == self.lost_warned {
            "writes acknowledged with a warning are not guaranteed"
        } else if self.asynchronous {
            "asynchronous commits are not guaranteed"
        } else {
            "no rule guaranteed the missing writes"
        };
        Some(reason.to_owned())
    }

    /// Whether the durability guarantees held, and the reason. Shown after the losses.
    pub fn guarantee_status(&self) -> (&'static str, Option<String>) {
        match &self.verdict {
            Verdict::Sound if self.lost > 0 && self.other_cause.is_none() => {
                ("The settings allowed this loss", self.why_not_guaranteed())
            }
            Verdict::Sound if self.lost == 0 && self.has_loss() => {
                ("No guarantee to the lab's clients was broken", None)
            }
            Verdict::Sound => ("No guarantee was broken", self.why_not_guaranteed()),
            Verdict::Unknown(why) => ("Unknown whether a guarantee was broken", Some(why.clone())),
            Verdict::Broken(why) if self.lost_guaranteed > 0 => {
                let reasons = why.iter().chain(&self.other_cause);
                ("A guarantee was broken", Some(joined(reasons, "; ")))
            }
            Verdict::Broken(why) => ("The ledger and the servers disagree", Some(why.join("; "))),
        }
    }

    /// [`Self::guarantee_status`] as a sentence, without its full stop.
    pub fn describe_guarantee(&self) -> String {
        match self.guarantee_status() {
            (text, None) => text.to_owned(),
            (text, Some(why)) => format!("{text}: {why}"),
        }
    }

    /// The verdict without its full stop: the loss first, if there is one, then whether that was guaranteed.
    pub fn headline(&self) -> String {
        if !self.has_loss() {
            return self.describe_guarantee();
        }
        format!("{}. {}", self.describe_losses(), self.describe_guarantee())
    }

    /// Whether every guarantee held and no acknowledged write is known to be missing, whichever node is the primary or
    /// becomes it.
    pub fn is_healthy(&self) -> bool {
        let missing =
            |(severity, _): (LossSeverity, String)| matches!(severity, LossSeverity::Missing | LossSeverity::Lost);
        self.verdict == Verdict::Sound && self.are_changes_lossless && !self.loss_phrases().into_iter().any(missing)
    }

    /// The reason if an unsafe election voided the guarantee: then the rule isn't to blame.
    fn unsafe_election_reason(&self) -> Option<String> {
        let why = self.uncovered.join("; ");
        if why.is_empty() {
            None
        } else if self.asynchronous {
            Some(format!("asynchronous commits are not guaranteed, and {why}"))
        } else {
            Some(format!("the rule didn't guarantee the missing writes, because {why}"))
        }
    }

    /// The sentences that explain the verdict.
    pub fn findings(&self) -> Vec<String> {
        if self.verdict == Verdict::Sound {
            return self.unsafe_election_reason().into_iter().collect();
        }
        self.verdict.findings()
    }

    /// Which acknowledged writes are lost if each of several primaries is kept; None without a split brain.
    fn describe_split_brain_costs(&self) -> Option<String> {
        let sides: Vec<(&NodeName, u64)> = self.sides.iter().map(|(name, side)| (name, side.acked_only)).collect();
        match sides[..] {
            [] | [_] => None,
            [(a, of_a), (b, of_b)] => {
                let writes = format_acked_write_count(of_b);
                let are = singular_or_plural(of_b, "is", "are");
                Some(format!(
                    "two primaries. Keep {a}: {writes} on {b} {are} lost. Keep {b}: {of_a} on {a}"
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

    /// Whether the stranded writes are just those that only the other of two primaries has, which
    /// `describe_split_brain_costs` has reported.
    fn split_brain_explains_stranded(&self, primary: &NodeName) -> bool {
        if self.sides.len() != 2 || !self.sides.contains_key(primary) {
            return false;
        }

        let other_side = self.sides.iter().find(|(name, _)| *name != primary);
        other_side.is_some_and(|(name, side)| {
            side.acked_only == self.stranded && self.held.keys().all(|holder| holder == name)
        })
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

    /// All of [`Self::loss_phrases`], joined by semicolons. After a phrase that contains a full stop, they are
    /// sentences.
    pub fn describe_losses(&self) -> String {
        let mut all = String::new();
        for (_, text) in self.loss_phrases() {
            if all.is_empty() {
                all.push_str(&text);
            } else if all.contains(". ") {
                all.push_str(&format!(". {}", capitalize(&text)));
            } else {
                all.push_str(&format!("; {text}"));
            }
        }
        all
    }
}

fn format_acked_write_count(n: u64) -> String {
    count_with_noun(n, "acknowledged write")
}
