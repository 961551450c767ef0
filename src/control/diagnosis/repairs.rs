//! The repairs for a cluster with two histories, of which only one can be kept. `why`, the key line, the journal, the
//! dialogs and `replab do` all read this one list.
//!
//! The server that has commits which the lab's primary lacks, or that runs as a second primary, is the *challenger*.
//!
//! | module | job |
//! |---|---|
//! | `rule` | decides which of the two to keep first |
//! | `going_back` | the commands that make the challenger the primary |
//! | `saving` | what a rejoin discards, and when the lab or a recipe saves that first |
//! | `planning` | puts all that into a plan |
//! | `wording` | the sentences for a diagnosis, a warning or a suggestion |
//!
//! One finding presents both repairs. If going back comes first, every other finding that would rebuild or repoint a
//! server refers to that one, so a report never leads both ways.
//!
//! # Example
//!
//! p has 70 rows that s1 lacks, is killed, and s1 is promoted. The clients use s1, so the first repair keeps s1: it rejoins
//! p, which saves those rows first. The second one stops s1, and starts p.

mod going_back;
mod planning;
pub mod rule;
pub mod saving;
mod wording;

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_data::failover::transactions::TransactionCount;

use self::rule::{Facts, Reason, Side, SideFacts};
use self::saving::Discard;
use crate::Diagnoser;

/// One way to end up with a single history.
#[derive(Clone, Debug)]
pub struct Repair<'a> {
    pub keeps: &'a Node,
    pub rebuilds: &'a Node,
    /// What only the rebuilt server has; None if that is nothing.
    pub discards: Option<Discard>,
}

/// The two repairs, the one to prefer first.
#[derive(Clone, Debug)]
pub struct Repairs<'a> {
    pub list: [Repair<'a>; 2],
    /// Why they are in this order.
    reason: Reason,
    sides: Sides<'a>,
}

#[derive(Clone, Copy, Debug)]
struct Sides<'a> {
    primary: &'a Node,
    challenger: &'a Node,
    /// Whether the primary has gone back in time.
    is_after_restore: bool,
}

impl<'a> Repairs<'a> {
    fn goes_back_first(&self) -> bool {
        self.list[0].keeps.name == self.sides.challenger.name
    }

    /// The node whose finding presents them.
    fn presenting_node(&self) -> &'a Node {
        if self.sides.is_after_restore {
            self.sides.primary
        } else {
            self.sides.challenger
        }
    }
}

impl<'a> Diagnoser<'a> {
    /// None if there is only one history, or only one that the lab could keep.
    pub fn repairs(self) -> Option<Repairs<'a>> {
        let sides = self.sides()?;
        let repair = |keeps: &'a Node, rebuilds: &'a Node| Repair {
            keeps,
            rebuilds,
            discards: self.discard(rebuilds, keeps),
        };
        let mut list = [
            repair(sides.primary, sides.challenger),
            repair(sides.challenger, sides.primary),
        ];

        let facts = Facts {
            challenger: self.facts_of_side(&list[0]),
            primary: self.facts_of_side(&list[1]),
            is_accidental: self.is_accidental_promotion(sides),
            can_go_back: self.can_go_back(sides),
        };
        let (first, reason) = rule::choose(&facts);
        if first == Side::Challenger {
            list.reverse();
        }
        Some(Repairs { list, reason, sides })
    }

    /// The challenger, if it is known to have transactions that aren't the lab's own.
    pub fn holder_of_users_rows(self) -> Option<&'a Node> {
        let sides = self.sides()?;
        let own = self.transactions_only_on(sides.challenger, sides.primary)?;
        (own.transactions > 0).then_some(sides.challenger)
    }

    /// The lab commands of the repairs that the key line doesn't offer now. Their keys work all the same.
    pub fn other_repair_commands(self) -> Vec<Command> {
        let Some(repairs) = self.repairs() else {
            return Vec::new();
        };
        let findings = self.findings_of(repairs.presenting_node());
        let finding = findings.iter().find(|finding| self.presents(&repairs, finding));
        let second = finding.and_then(|finding| self.plan_for(finding).other?.command);

        let last_step = super::analysis::rejoin(&repairs.list[0].rebuilds.name).into();
        [last_step].into_iter().chain(second).collect()
    }

    fn sides(self) -> Option<Sides<'a>> {
        if self.patroni.is_some() {
            return None;
        }

        let primary = self.group.primary_node()?;
        if let Some(challenger) = self.server_ahead_of_restored_primary() {
            return (!self.is_overwritten(challenger)).then_some(Sides {
                primary,
                challenger,
                is_after_restore: true,
            });
        }

        // Among several groups, going back to a server that is down is no simple repair.
        let is_offered = |node: &&Node| self.group_name.is_none() || (node.is_running() && node.is_primary());
        // A second primary has all that its standbys have, even if their counts are more recent.
        let is_copy_of_rival = |node: &Node| {
            let mut rivals = self.rival_primaries();
            node.is_standby() && rivals.any(|rival| rival.history == node.history)
        };
        // Among equals, the first node wins.
        let nodes = self.group.nodes.iter().rev();
        let challengers = nodes.filter(|node| self.is_challenger(node) && !is_copy_of_rival(node));
        let challenger = challengers.filter(is_offered).max_by_key(|node| {
            let size = self.transactions_only_on(node, primary).as_ref().map(size_of);
            (self.has_clients(node), size, node.is_primary(), node.wal_position())
        })?;
        Some(Sides {
            primary,
            challenger,
            is_after_restore: false,
        })
    }

    fn has_clients(self, node: &Node) -> bool {
        self.write_target_name() == Some(&node.name) && is_working(node)
    }

    /// The facts of the server that this repair would rebuild.
    fn facts_of_side(self, repair: &Repair) -> SideFacts {
        let (own_rows, may_have_more) = match &repair.discards {
            None => (0, false),
            Some(Discard::Uncounted) => (0, true),
            Some(Discard::Counted(count)) => (size_of(count), count.may_have_uncounted_rows()),
        };
        SideFacts {
            has_data: repair.rebuilds.has_sampled_data(),
            is_working: is_working(repair.rebuilds),
            has_clients: self.has_clients(repair.rebuilds),
            own_rows,
            may_have_more,
        }
    }

    /// Whether the primary was promoted beside the challenger, which has been working ever since.
    fn is_accidental_promotion(self, sides: Sides) -> bool {
        let challenger = sides.challenger;
        self.last_promotion().is_some_and(|change| {
            let has_kept_running = is_working(challenger) && challenger.state_since <= change.at;
            change.is_beside_working_primary && change.old.as_ref() == Some(&challenger.name) && has_kept_running
        })
    }

    /// Among several groups, the subscriptions have moved to the new primary. The old one's slots are stale, so going back
    /// to it would stop the subscribers with a conflict for each change that they already have.
    fn can_go_back(self, sides: Sides) -> bool {
        let would_resend_changes = self.group_name.is_some() && !sides.is_after_restore;
        let has_failed = self.steps_back(sides).iter().all(|step| self.has_just_failed(step));
        !would_resend_changes && !has_failed
    }
}

fn is_working(node: &Node) -> bool {
    node.is_primary() && !node.has_failed()
}

/// The rows of the user and of the lab's clients. A transaction that only has DDL counts as one row.
fn size_of(count: &TransactionCount) -> u64 {
    count.rows().max(count.transactions) + count.client_writes
}
