//! What matters most in a lab right now. The state line and the large text show it.
//!
//! It is derived from the model whenever it is needed, so it can't outlive its truth. Only two situations are about the
//! past: a failover's result, and lost writes. They last until the next action, which is any command that a read-only
//! lab would refuse. In a sandbox, they also give way to a present fault once they are old.
//!
//! # Example
//!
//! Under `FIRST 1 (s1, s2)`, `freeze s1` is a `Fault` until a commit waits for s1, and then the lab is `Blocked`. After
//! `thaw s1` it is `Ok`, after `kill p` it has `NoPrimary`, and after `failover` it has `FailedOver`. That p is still
//! down becomes a `Fault` with the next action.

mod unsettled;

pub use self::unsettled::Unsettled;
use replab_cluster::failover::lost_writes::{CountedLoss, EarlierLoss};
use replab_cluster::failover::primary_change::{ChangeKind, PrimaryChange};
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_cluster::symptom::{Badge, Level};
use replab_cluster::work::loss_status::{ChangeLoss, ClientLoss, Loss, LostWork};
use replab_cluster::work::stale_share::StaleShare;
use replab_cluster::work::verdict::Verification;
use replab_cluster::{Cluster, Fault, Node};
use replab_data::network::links::LinkEnd;
use replab_data::nodes::topology::{GroupName, RegionName};
use replab_data::{NodeName, Stamp};

use crate::Diagnoser;

/// For this long after a promotion, clients that fail are still on their way to the new primary.
const RECONNECT_MS: u64 = 5_000;

/// A result is old after this long.
const NEWS_MS: u64 = 15_000;

/// The variants are in the order of their importance.
#[derive(Clone, Debug, PartialEq)]
pub enum Situation {
    /// The container engine hasn't answered since then, so everything else may be out of date.
    Stale(Stamp),
    Resetting,
    /// These servers all run as primaries, the lab's primary first.
    SplitBrain(Vec<NodeName>),
    /// No server accepts the clients' writes. This one should, if any.
    NoPrimary(Option<NodeName>),
    Blocked {
        commits: u64,
        /// How long the oldest has waited, in microseconds.
        longest_us: u64,
    },
    /// There is a primary, but the clients only get errors.
    WritesFail,
    /// The primary has started from older data, and this server has WAL that it has lost.
    WentBack(NodeName),
    /// This failover has lost acknowledged writes or other committed transactions. Without one, the last `verify` has
    /// found the primary to lack some.
    LostWrites(Option<Failover>, LostWork),
    /// This failover is not known to have lost anything. A lesson may withhold the answer.
    FailedOver(Failover, Option<ChangeLoss>),
    /// The group's primary is down, and its clients write to this group meanwhile.
    ClientsMoved(GroupName),
    /// So many of the latest reads have missed acknowledged writes.
    StaleReads(StaleShare),
    /// The clients can write, but something is wrong. The list is never empty.
    Fault(Vec<Trouble>),
    /// Something isn't working yet, or has only just stopped, so it is no finding.
    Settling(Unsettled),
    /// Every server is up, every link is whole, and no rows are known or suspected to differ.
    Ok,
}

/// A finished failover or switchover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failover {
    pub primary: NodeName,
    pub is_switchover: bool,
    /// For how many microseconds nobody could write. None until a write succeeds, and if the clients were paused.
    pub outage_us: Option<u64>,
    /// What had been lost before it.
    pub earlier_loss: Option<EarlierLoss>,
    /// How many other committed transactions had been lost before it.
    pub earlier_transactions: u64,
}

impl Failover {
    pub fn has_earlier_loss(&self) -> bool {
        self.earlier_loss.is_some() || self.earlier_transactions > 0
    }
}

/// Something that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The writer is paused, because the disk has only so many free bytes.
    LowDisk(u64),
    Fault(Fault),
    /// All servers of this region are down. It has several, and this stands for their faults.
    RegionDown(RegionName),
    /// The holder of Patroni's leader key isn't renewing it.
    LeaseNotRenewed(NodeName),
    NoLeader,
    Finding(Badge),
}

impl Trouble {
    /// Whether everything still works.
    pub fn is_warning(&self) -> bool {
        matches!(self, Self::Finding(badge) if badge.level == Level::Warning)
    }
}

/// What a situation means for the clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// They can't write, or their writes are lost.
    Suffering,
    AtRisk,
    /// Something has happened, but it does them no harm now.
    Notice,
    Fine,
}

impl Situation {
    /// 0 for the most important.
    fn rank(&self) -> u8 {
        match self {
            Self::Stale(_) => 0,
            Self::Resetting => 1,
            Self::SplitBrain(_) => 2,
            Self::NoPrimary(_) => 3,
            Self::Blocked { .. } => 4,
            Self::WritesFail => 5,
            Self::WentBack(_) => 6,
            Self::LostWrites(..) => 7,
            Self::FailedOver(..) => 8,
            Self::ClientsMoved(_) => 9,
            Self::StaleReads(_) => 10,
            Self::Fault(_) => 11,
            Self::Settling(_) => 12,
            Self::Ok => 13,
        }
    }

    pub fn severity(&self) -> Severity {
        match self {
            Self::SplitBrain(_)
            | Self::NoPrimary(_)
            | Self::Blocked { .. }
            | Self::WritesFail
            | Self::WentBack(_)
            | Self::LostWrites(..) => Severity::Suffering,
            Self::Stale(_) | Self::ClientsMoved(_) | Self::StaleReads(_) | Self::Fault(_) => Severity::AtRisk,
            Self::Resetting | Self::FailedOver(..) | Self::Settling(_) => Severity::Notice,
            Self::Ok => Severity::Fine,
        }
    }
}

/// The most important situation of all groups, and its group. Among equals, the one numbered `preferred` wins.
pub fn most_important_situation(cluster: &Cluster, preferred: usize) -> (Diagnoser<'_>, Situation) {
    let first = Diagnoser(cluster.group_at(preferred));
    let mut worst = (first, first.situation());
    for model in cluster
        .iter()
        .map(Diagnoser)
        .filter(|model| model.number != first.number)
    {
        // Every group's troubles include those of the others.
        let situation = model.situation_of_clients();
        if let Some(situation) = situation.or_else(|| model.unsettled().map(Situation::Settling))
            && situation.rank() < worst.1.rank()
        {
            worst = (model, situation);
        }
    }
    if worst.1 == Situation::Ok && unsettled::do_watched_primaries_differ(cluster) {
        worst.1 = Situation::Settling(Unsettled::RowsDiffer);
    }
    worst
}

impl Diagnoser<'_> {
    /// The situation of this group.
    pub fn situation(self) -> Situation {
        if let Some((since, _)) = self.shared.engine_down {
            return Situation::Stale(since);
        }
        if self.shared.is_resetting() {
            return Situation::Resetting;
        }
        if let Some(situation) = self.situation_of_clients() {
            return situation;
        }

        let troubles = self.troubles();
        if troubles.is_empty() {
            self.unsettled().map_or(Situation::Ok, Situation::Settling)
        } else {
            Situation::Fault(troubles)
        }
    }

    /// None if the clients can write where they should, and nothing has happened to their writes or reads.
    fn situation_of_clients(self) -> Option<Situation> {
        if let Some(primaries) = self.split_brain_primaries() {
            return Some(Situation::SplitBrain(primaries.into_iter().cloned().collect()));
        }
        if let Some(host) = &self.writer.away {
            return Some(Situation::ClientsMoved(host.clone()));
        }
        if self.lacks_primary() {
            return Some(Situation::NoPrimary(self.primary.clone()));
        }

        let blocked = self.blocked_commits();
        if let Some(oldest) = blocked.first() {
            return Some(Situation::Blocked {
                commits: blocked.len() as u64,
                longest_us: oldest.age_us,
            });
        }
        if self.are_writes_failing() && !self.are_clients_moving() {
            return Some(Situation::WritesFail);
        }
        match self.server_ahead_of_restored_primary() {
            Some(ahead) if !self.shared.disclosure().hides_faults => Some(Situation::WentBack(ahead.name.clone())),
            _ => self.recent_result().or_else(|| self.stale_reads()),
        }
    }

    /// A lesson may ask how many reads are stale, so only a sandbox says it.
    fn stale_reads(self) -> Option<Situation> {
        let share = self.readers.last_seconds.share()?;
        (share.is_notable() && !self.shared.lesson.is_playing).then_some(Situation::StaleReads(share))
    }

    /// Whether neither the primary nor the server that the clients write to accepts writes.
    fn lacks_primary(self) -> bool {
        let is_out = |node: &Node| {
            let is_starting = !node.is_responding() && node.sampled_at < Some(node.state_since);
            // A server may refuse the lab's connections, and still serve the clients.
            let is_silent = node.reported.unreachable && self.writer.pulse.commits == 0;
            node.is_down() || node.is_frozen() || is_starting || is_silent
        };
        self.primary_node().is_none_or(is_out) && self.write_target_node().is_none_or(is_out)
    }

    /// Whether the clients want to write, and get nothing but errors.
    pub fn are_writes_failing(self) -> bool {
        let plan = &self.writer.plan;
        let are_active = plan.clients > 0 && !plan.paused && !plan.held && self.writer.away.is_none();
        // At a low rate, most reports have no commit, even if only one of the clients fails.
        are_active && self.writer.failure.is_some() && self.incidents.are_clients_failing()
    }

    /// Whether the clients haven't reached a server yet that was promoted a moment ago.
    fn are_clients_moving(self) -> bool {
        let is_recent = |at: Stamp| self.shared.now.ms_since(at) < RECONNECT_MS;
        self.last_promotion().is_some_and(|change| is_recent(change.at))
    }

    /// The failover or the loss that no action has followed, unless a task hides what has happened.
    fn recent_result(self) -> Option<Situation> {
        if self.shared.disclosure().hides_faults {
            return None;
        }

        let verification = self.current_verification();
        let verification = verification.filter(|verification| !self.has_action_since(verification.asked));
        let change = self
            .last_promotion()
            .filter(|change| self.is_news(change, verification));
        let news_at = change
            .map(|change| change.at)
            .max(verification.map(|verification| verification.at))?;
        if self.is_outranked(news_at) {
            return None;
        }

        let Some(change) = change else {
            let verification = verification.filter(|verification| verification.has_loss())?;
            let work = LostWork {
                writes: ClientLoss::Counted(verification.lost),
                transactions: verification.lost_transactions.clone().map(Box::new),
            };
            return Some(Situation::LostWrites(None, work));
        };
        let failover = self.result_of(change);
        Some(match self.disclosed_loss_of(change) {
            Some(Loss::Lost(work)) => Situation::LostWrites(Some(failover), work),
            loss => Situation::FailedOver(failover, loss),
        })
    }

    /// Whether a result from this time is old, and something else is wrong now. A lesson's text may be about it for longer.
    fn is_outranked(self, news_at: Stamp) -> bool {
        if self.shared.lesson.is_playing || self.shared.now.ms_since(news_at) < NEWS_MS {
            return false;
        }
        self.stale_reads().is_some() || !self.other_troubles().iter().all(Trouble::is_warning)
    }

    fn result_of(self, change: &PrimaryChange) -> Failover {
        // A lesson may ask what was lost, so it gets no estimates.
        let has_estimates = !self.shared.lesson.is_playing;
        let lost_now = self.transactions_lost_by(change).map_or(0, |count| count.transactions);
        let lost_in_all = match self.disclosed_lost_transactions() {
            Some(count) if has_estimates || change.counted.is_some() => count.transactions,
            _ => 0,
        };
        Failover {
            earlier_transactions: lost_in_all.saturating_sub(lost_now),
            primary: change.new.clone(),
            is_switchover: change.kind == ChangeKind::Switchover,
            outage_us: change.outage_us,
            earlier_loss: self.earlier_loss().filter(|loss| loss.is_counted || has_estimates),
        }
    }

    /// Whether the state line is about this promotion. After an action, a new `verify` brings the promotion back only
    /// to keep its result apart from an earlier loss. A loss that no change explains comes first.
    fn is_news(self, change: &PrimaryChange, verification: Option<&Verification>) -> bool {
        let is_recent = !self.has_action_since(change.at);
        let Some(verification) = verification else {
            return is_recent;
        };

        let earlier = self.earlier_loss().filter(|loss| loss.is_counted);
        let earlier = earlier.map_or(0, |loss| loss.writes);
        let own = change.counted.as_ref().map_or(0, CountedLoss::at_most);
        own + earlier == verification.lost && (is_recent || earlier > 0)
    }

    pub(super) fn has_action_since(self, since: Stamp) -> bool {
        let is_action = |entry: &JournalEntry| {
            let EntryKind::Command(command) = &entry.kind else {
                return false;
            };
            // A lesson pauses the clients so that it can count what a failover has lost.
            let prepares_count = entry.actor == Actor::Script && command.is_for_clients();
            entry.actor != Actor::Lab && !command.facts().read_only && !prepares_count
        };
        let entries = self.shared.journal.entries().rev();
        entries.take_while(|entry| entry.at > since).any(is_action)
    }

    /// What is wrong, besides the failure of a primary that a failover has answered, or that the clients have left.
    pub fn other_troubles(self) -> Vec<Trouble> {
        let is_failed_primary = |name: &NodeName| {
            self.node(name)
                .is_some_and(|node| node.is_primary() && node.has_failed())
        };
        let is_its_end = |end: &LinkEnd| end.node().is_some_and(is_failed_primary);
        let mut troubles = self.troubles();
        troubles.retain(|trouble| match trouble {
            Trouble::Fault(Fault::Down(name) | Fault::Frozen(name)) => !is_failed_primary(name),
            Trouble::Fault(Fault::Link(fault)) => !is_its_end(&fault.from) && !is_its_end(&fault.to),
            Trouble::Fault(Fault::Isolated(end)) => !is_its_end(end),
            Trouble::LowDisk(_)
            | Trouble::Fault(_)
            | Trouble::RegionDown(_)
            | Trouble::LeaseNotRenewed(_)
            | Trouble::NoLeader
            | Trouble::Finding(_) => true,
        });
        troubles
    }

    /// The faults of the whole lab. Those of a region's servers are one, if all are down.
    fn faults_by_region(self) -> Vec<Trouble> {
        let mut faults = self.lab_faults();
        let mut troubles = Vec::new();
        for region in self.shared.regions.region_names() {
            let nodes = self.shared.regions.nodes_in(region);
            let parts: Vec<Fault> = nodes.cloned().map(Fault::Down).collect();
            if parts.len() > 1 && parts.iter().all(|part| faults.contains(part)) {
                faults.retain(|fault| !parts.contains(fault));
                troubles.push(Trouble::RegionDown(region.clone()));
            }
        }
        troubles.extend(faults.into_iter().map(Trouble::Fault));
        troubles
    }

    /// What is wrong in the whole lab: faults before the findings that they don't explain. A task may hide the faults.
    pub fn troubles(self) -> Vec<Trouble> {
        let mut troubles = Vec::new();
        if self.shared.disk_low {
            troubles.extend(self.shared.disk_free.map(Trouble::LowDisk));
        }
        if !self.shared.disclosure().hides_faults {
            troubles.extend(self.faults_by_region());
        }
        if let Some(patroni) = &self.patroni {
            if let Some(lease) = patroni.expiring_lease() {
                troubles.push(Trouble::LeaseNotRenewed(lease.holder.clone()));
            } else if patroni.current_keys().is_some_and(|keys| keys.lease.is_none()) {
                troubles.push(Trouble::NoLeader);
            }
        }

        let mut badges = self.badges();
        if self.shared.disclosure().hides_diagnosis {
            // A warning names a cause, or predicts what will happen.
            badges.retain(|badge| badge.level == Level::Problem);
        }
        troubles.extend(badges.into_iter().map(Trouble::Finding));
        troubles
    }
}
