//! The acknowledged writes that a server has and another lacks, and so what a rewind or a rebuild discards.
//!
//! Only a current `verify` gives a number that may be shown. Without one, the servers' timelines and last positions give
//! an estimate, which only decides which repair comes first.

use crate::cluster::failover::primary_change::PrimaryChange;
use crate::cluster::failover::reach::Reach;
use crate::cluster::work::ledger::{WriteIds, count, ids_difference};
use crate::cluster::work::loss_estimate::LossEstimate;
use crate::cluster::work::verdict::Verification;
use crate::vocabulary::text::count_with_noun;
use crate::{Model, Node};

/// The writes that only one of two servers has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OwnWrites {
    /// Those of the lab's clients, counted or estimated.
    pub writes: u64,
    /// What `verify` has counted. The clients may have added more since.
    pub counted: Option<u64>,
    /// Whether other sessions may have committed there too. The lab can't count their commits.
    pub may_have_others: bool,
}

impl OwnWrites {
    pub(super) fn may_be_any(self) -> bool {
        self.writes > 0 || self.may_have_others
    }

    /// What is lost with `server`'s data, as the object of "discards". `lacking` is the server that is kept.
    pub(super) fn describe(self, server: &Node, lacking: &Node) -> String {
        let (server, lacking) = (&server.name, &lacking.name);
        let Some(counted) = self.counted else {
            return format!("the writes that {server} may have and {lacking} lacks");
        };

        let least = if self.writes > counted { "at least " } else { "" };
        let writes = count_with_noun(counted, "acknowledged write");
        let text = format!("{least}{writes} that {server} has and {lacking} lacks");
        if self.may_have_others {
            format!("{text}, and any such commits of your own")
        } else {
            text
        }
    }
}

impl<'a> Model<'a> {
    /// What only `node` has, and what only the lab's primary has.
    pub(super) fn own_writes(self, node: &Node, primary: &Node) -> [OwnWrites; 2] {
        let counts = self.verification_of(node, primary).and_then(|verification| {
            let held = verification.held.get(&node.name).map_or(0, count);
            let missing_on_both = verification.lost - held;
            let missing = verification.nodes.get(&node.name)?.missing;
            Some((verification, [held, missing.saturating_sub(missing_on_both)]))
        });

        [(0, node, primary), (1, primary, node)].map(|(side, server, other)| {
            let mut own = self.estimate_own_writes(server, other);
            if let Some((verification, counts)) = counts {
                own.counted = Some(counts[side]);
                own.writes = counts[side] + self.writes_since(verification, server);
            }
            own
        })
    }

    /// The current verification, if it has read both servers, and neither has changed its data since.
    fn verification_of(self, node: &Node, primary: &Node) -> Option<&'a Verification> {
        let verification = self.group.current_verification()?;
        let was_read = |server: &Node| {
            let has_restarted = server.is_running() && server.state_since > verification.at;
            verification.nodes.contains_key(&server.name)
                && !verification.unread.contains(&server.name)
                && !has_restarted
        };
        (was_read(node) && was_read(primary)).then_some(verification)
    }

    /// How many writes were acknowledged on a server's timeline since the verification.
    fn writes_since(self, verification: &Verification, server: &Node) -> u64 {
        let counts = self.ledger.counts();
        let target = self.write_target_node().and_then(|target| target.history);
        if target == server.history {
            (counts.acked + counts.acked_with_warning).saturating_sub(verification.acked_count)
        } else {
            0
        }
    }

    fn estimate_own_writes(self, server: &Node, other: &Node) -> OwnWrites {
        let mut own = OwnWrites {
            writes: 0,
            counted: None,
            may_have_others: false,
        };
        let Some(history) = other.history else { return own };

        let no_writes = WriteIds::new();
        for timeline in self.timelines_beyond(server, history) {
            let writes = self
                .ledger
                .timeline_writes
                .by_timeline
                .get(&timeline)
                .unwrap_or(&no_writes);
            let branch = self.branch_from(timeline, history).map(|index| &self.timelines[index]);
            let parted_at = branch.unwrap_or(&self.timelines[timeline]).at;

            // These are the writes from after the lab saw the two part.
            own.writes += match branch {
                Some(_) => count(&ids_difference(writes, &self.incidents.writes_until(parted_at))),
                None => count(writes),
            };
            let was_active = self.shared.other_writers.last_active_at > Some(parted_at);
            let may_be_active = was_active || self.shared.other_writers.has_open_shell;
            own.may_have_others |= may_be_active && server.sampled_at > Some(parted_at);

            if let Some(change) = self.change_that_left(timeline, history) {
                own.writes += self.writes_lost_by(change, server, timeline);
                own.may_have_others |= self.uncounted_loss_by(change).is_some_and(LossEstimate::is_loss);
            }
        }
        own
    }

    /// The timeline of this history that has forked off `timeline`; None if the history doesn't have that one.
    fn branch_from(self, timeline: usize, history: usize) -> Option<usize> {
        let mut ancestry = self.timeline_ancestry(history).into_iter();
        ancestry.find(|index| self.timelines[*index].parent_index == Some(timeline))
    }

    fn change_that_left(self, timeline: usize, history: usize) -> Option<&'a PrimaryChange> {
        let branch = self.branch_from(timeline, history)?;
        let mut changes = self.group.primary_changes.iter();
        changes.find(|change| change.old_history == Some(timeline) && change.history == Some(branch))
    }

    /// About how many of the writes that a change has lost are on this server.
    fn writes_lost_by(self, change: &PrimaryChange, server: &Node, timeline: usize) -> u64 {
        let lost = match (&change.counted, self.estimate_loss_by(change)) {
            (Some(counted), _) => counted.at_most(),
            (None, LossEstimate::About(writes) | LossEstimate::AtLeast(writes)) => writes,
            (None, _) => 0,
        };
        match self.reach_of_node(server, timeline) {
            Some(Reach::Until(end)) if change.old.as_ref() != Some(&server.name) => {
                lost.saturating_sub(change.acked_wal.writes_after(end, true))
            }
            _ => lost,
        }
    }

    /// Says what a rewind or a rebuild of this node discards. `action` is the sentence's subject.
    pub(super) fn describe_discarded_writes(self, action: &str, node: &Node) -> String {
        let name = &node.name;
        let Some(primary) = self.primary_node().filter(|primary| primary.name != *name) else {
            return format!(" {action} discards any rows that only {name} has.");
        };
        if !self.may_have_writes_that_primary_lacks(node) {
            return format!(" {name} has no WAL that {} lacks, so no write is lost.", primary.name);
        }

        let [own, _] = self.own_writes(node, primary);
        format!(" {action} discards {}.", own.describe(node, primary))
    }
}
