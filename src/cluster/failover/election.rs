//! The election: picks the most advanced standby once enough have answered.
//!
//! FIRST or ANY k of n listed standbys: every acknowledged write is on at least k of them, so of any n-k+1
//! at least one has it, and the most advanced of those that answer has it too (`docs/reference/facts.md`, "Electing
//! safely"). Fewer answers prove nothing. "Most advanced" is the greatest of received and replayed.

use replab_data::NodeName;
use replab_data::failover::PollAnswer;
use replab_data::sync_rule::SyncRule;
use replab_data::text::pluralize;

use crate::replication::sync_candidates::unique_names;

/// An election: the rule, the standbys, and their answers.
#[derive(Clone, Debug)]
pub struct Election<'a> {
    /// The rule as it worked on the old primary, so without that one's name (`SyncRule::effective_on`); None if the lab
    /// doesn't understand it.
    pub(crate) rule: Option<&'a SyncRule>,
    /// All standbys of the lab, in the order they are shown.
    pub(crate) standbys: &'a [NodeName],
    pub(crate) answers: &'a [PollAnswer],
    /// Standbys that stay behind on purpose. One is elected only if it has more WAL than all others.
    pub(crate) delayed: &'a [NodeName],
}

/// The result of an election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ElectionResult {
    /// This standby takes over.
    Elected {
        /// The most advanced.
        node: NodeName,
        /// Why it may lack writes under a durability guarantee, if so.
        loss_risk: Option<String>,
    },
    /// Too few answers.
    Wait {
        /// Listed standbys that answered.
        have: usize,
        /// How many must answer.
        need: usize,
        /// The listed standbys that didn't.
        missing_standbys: Vec<String>,
    },
    NoStandby,
}

impl Election<'_> {
    /// Elects a standby. With `allow_loss` a single answer is enough.
    pub(crate) fn elect(&self, allow_loss: bool) -> ElectionResult {
        if self.standbys.is_empty() {
            return ElectionResult::NoStandby;
        }

        let Some(best) = self.most_advanced_standby() else {
            let missing_standbys = self.standbys.iter().map(ToString::to_string).collect();
            return ElectionResult::Wait {
                have: 0,
                need: self.required_answer_count().max(1),
                missing_standbys,
            };
        };

        let have = self.count_sync_standby_answers();
        let need = self.required_answer_count();
        if have < need && !allow_loss {
            let missing = self
                .sync_standby_names()
                .into_iter()
                .filter(|name| !self.has_answered(name));
            return ElectionResult::Wait {
                have,
                need,
                missing_standbys: missing.map(str::to_owned).collect(),
            };
        }

        ElectionResult::Elected {
            loss_risk: self.data_loss_risk_reason(best),
            node: best.clone(),
        }
    }

    /// Why `chosen` may lack writes under a durability guarantee; None if it surely has them all.
    pub(crate) fn data_loss_risk_reason(&self, chosen: &NodeName) -> Option<String> {
        let Some(rule) = self.rule else {
            return Some("the lab doesn't understand the current rule".to_owned());
        };
        if !rule.is_on() {
            return None;
        }

        let chosen_position = self
            .answers
            .iter()
            .find(|a| a.node == *chosen)
            .map(|a| (a.timeline, a.wal));
        if let Some(ahead) = self
            .answers
            .iter()
            .find(|a| Some((a.timeline, a.wal)) > chosen_position)
        {
            return Some(format!("{} is ahead of {chosen}", ahead.node));
        }

        let have = self.count_sync_standby_answers();
        let need = self.required_answer_count();
        (have < need).then(|| describe_missing_quorum(have, need))
    }

    /// The most advanced; of equals an undelayed one, then one that the rule lists, then the first shown.
    fn most_advanced_standby(&self) -> Option<&NodeName> {
        let order = |a: &PollAnswer| std::cmp::Reverse(self.standbys.iter().position(|n| *n == a.node));
        let is_listed = |a: &PollAnswer| self.rule.is_some_and(|rule| rule.matches_standby(a.node.as_str()));
        self.answers
            .iter()
            .max_by_key(|a| {
                (
                    a.timeline,
                    a.wal,
                    !self.delayed.contains(&a.node),
                    is_listed(a),
                    order(a),
                )
            })
            .map(|a| &a.node)
    }

    /// The names that count: those of the rule, or every standby for `*`.
    fn sync_standby_names(&self) -> Vec<&str> {
        let names = self.rule.map_or(&[][..], SyncRule::names);
        if names.iter().any(|n| n == "*") {
            self.standbys.iter().map(NodeName::as_str).collect()
        } else {
            unique_names(names.iter().map(String::as_str))
        }
    }

    /// How many listed standbys must answer, so that one of them surely has every acknowledged write: n-k+1.
    fn required_answer_count(&self) -> usize {
        match self.rule {
            // A rule that asks for more standbys than it lists has let no commit return.
            Some(rule) if rule.is_on() => {
                (self.sync_standby_names().len() + 1).saturating_sub(rule.required_confirmations() as usize)
            }
            _ => 0,
        }
    }

    fn has_answered(&self, name: &str) -> bool {
        self.answers.iter().any(|a| a.node.as_str().eq_ignore_ascii_case(name))
    }

    fn count_sync_standby_answers(&self) -> usize {
        self.sync_standby_names()
            .into_iter()
            .filter(|n| self.has_answered(n))
            .count()
    }
}

/// "only 1 of the 2 required standbys answered"
pub(crate) fn describe_missing_quorum(have: usize, need: usize) -> String {
    format!(
        "only {have} of the {need} required {} answered",
        pluralize(need as u64, "standby")
    )
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use replab_data::Lsn;

    use super::*;

    fn name(n: usize) -> NodeName {
        format!("s{n}").parse().unwrap()
    }

    fn answer(n: usize, wal: u64) -> PollAnswer {
        PollAnswer {
            node: name(n),
            timeline: 1,
            wal: Lsn(wal),
        }
    }

    fn elect(rule: &str, standbys: usize, answers: &[(usize, u64)], allow_loss: bool) -> ElectionResult {
        let rule: SyncRule = rule.parse().unwrap();
        let standbys: Vec<NodeName> = (1..=standbys).map(name).collect();
        let answers: Vec<PollAnswer> = answers.iter().map(|(n, wal)| answer(*n, *wal)).collect();
        Election {
            rule: Some(&rule),
            standbys: &standbys,
            answers: &answers,
            delayed: &[],
        }
        .elect(allow_loss)
    }

    fn shown(choice: &ElectionResult) -> String {
        match choice {
            ElectionResult::Elected { node, loss_risk: None } => node.to_string(),
            ElectionResult::Elected {
                node,
                loss_risk: Some(why),
            } => format!("{node}, but {why}"),
            ElectionResult::Wait {
                have,
                need,
                missing_standbys,
            } => {
                format!("{have} of {need}, waits for {}", missing_standbys.join(" "))
            }
            ElectionResult::NoStandby => "no standby".to_owned(),
        }
    }

    #[test]
    fn elects_most_advanced_once_enough_answer() {
        for (rule, answers, loss, expected) in [
            ("off", &[(1, 5), (2, 9)][..], false, "s2"),
            ("off", &[(1, 5)], false, "s1"),
            ("off", &[], false, "0 of 1, waits for s1 s2 s3"),
            ("off", &[(1, 5), (2, 5), (3, 5)], false, "s1"),
            ("first 1 (s2, s3)", &[(1, 5), (2, 5), (3, 5)], false, "s2"),
            ("first 1 (s1)", &[(1, 5)], false, "s1"),
            ("first 1 (s1)", &[(1, 5), (2, 9)], false, "s2"),
            ("first 1 (s1)", &[(2, 9)], false, "0 of 1, waits for s1"),
            (
                "first 1 (s1)",
                &[(2, 9)],
                true,
                "s2, but only 0 of the 1 required standby answered",
            ),
            ("any 1 (s1, s2)", &[(2, 9)], false, "1 of 2, waits for s1"),
            ("any 2 (s1, s2, s3)", &[(2, 9), (3, 4)], false, "s2"),
            ("any 2 (s1, s2, s3)", &[(3, 4)], false, "1 of 2, waits for s1 s2"),
            ("first 1 (*)", &[(1, 3), (2, 9)], false, "2 of 3, waits for s3"),
            ("any 2 (s1)", &[(2, 9)], false, "s2"),
            ("first 1 (nobody)", &[(1, 3)], false, "0 of 1, waits for nobody"),
        ] {
            assert_eq!(shown(&elect(rule, 3, answers, loss)), expected, "{rule} {answers:?}");
        }
        assert_eq!(elect("off", 0, &[], true), ElectionResult::NoStandby);
    }

    /// No standby can have acknowledged under the primary's own name.
    #[test]
    fn primary_in_rule_need_not_answer() {
        let rule: SyncRule = "any 1 (p, s1, s2)".parse().unwrap();
        let rule = rule.effective_on("p");
        let standbys = [name(1), name(2)];
        let election = |answers: &[PollAnswer]| {
            shown(
                &Election {
                    rule: Some(&rule),
                    standbys: &standbys,
                    answers,
                    delayed: &[],
                }
                .elect(false),
            )
        };
        assert_eq!(election(&[answer(1, 3), answer(2, 9)]), "s2");
        assert_eq!(election(&[answer(2, 9)]), "1 of 2, waits for s1");
    }

    #[test]
    fn later_timeline_wins_regardless_of_lsn() {
        let rule = SyncRule::Off;
        let answers = [
            answer(1, 99),
            PollAnswer {
                timeline: 2,
                ..answer(2, 5)
            },
        ];

        let election = Election {
            rule: Some(&rule),
            standbys: &[name(1), name(2)],
            answers: &answers,
            delayed: &[],
        };
        assert_eq!(shown(&election.elect(false)), "s2");
        let election = Election { rule: None, ..election };
        assert!(shown(&election.elect(false)).contains("doesn't understand"));
    }

    proptest! {
        /// Each write reaches some k of the n listed standbys; a standby elected without a risk has them all. WAL is
        /// linear, so a standby that has a write has all earlier ones.
        #[test]
        fn safe_election_loses_no_acknowledged_write(
            n in 1usize..6, k in 1usize..6, acks in prop::collection::vec(any::<u8>(), 0..20), answering: u8, any: bool, loss: bool
        ) {
            let k = k.min(n);
            let names: Vec<String> = (1..=n).map(|i| format!("s{i}")).collect();
            let rule = if any { SyncRule::Any(k as u32, names) } else { SyncRule::First(k as u32, names) };
            let mut wal = vec![0u64; n];
            for (i, seed) in acks.iter().enumerate() {
                for step in 0..k {
                    wal[(*seed as usize + step) % n] = i as u64 + 1;
                }
            }
            let standbys: Vec<NodeName> = (1..=n).map(name).collect();
            let answers: Vec<PollAnswer> = (0..n).filter(|i| answering >> i & 1 == 1).map(|i| answer(i + 1, wal[i])).collect();
            let election = Election { rule: Some(&rule), standbys: &standbys, answers: &answers, delayed: &[] };
            match election.elect(loss) {
                ElectionResult::Elected { node, loss_risk: None } => {
                    let i = standbys.iter().position(|s| *s == node).unwrap();
                    prop_assert_eq!(wal[i], acks.len() as u64);
                }
                ElectionResult::Elected { .. } => prop_assert!(loss && answers.len() < n - k + 1),
                ElectionResult::Wait { have, need, missing_standbys } => {
                    prop_assert!(have < need && (!loss || have == 0));
                    prop_assert_eq!(missing_standbys.len(), n - have);
                }
                ElectionResult::NoStandby => prop_assert!(false),
            }
        }
    }
}
