//! The table of all quantities that a condition can use, and how each is read from the model.
//!
//! To add one, add a row to `quantities!`, and regenerate the manual's tables.

use std::fmt;

use replab_cluster::archive::archiver::{ArchiverState, WalSource};
use replab_cluster::failover::handover::PhaseTimes;
use replab_cluster::nodes::slots::Slot;
use replab_cluster::nodes::sql_sessions::SqlSessionStatus;
use replab_cluster::nodes::standby_settings::PauseReason;
use replab_cluster::patroni::Member;
use replab_cluster::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_cluster::work::trace_wording::released_by;
use replab_cluster::work::verdict::{NodeTally, SplitBrainSide};
use replab_cluster::{Model, Node};
use replab_data::NodeName;
use replab_data::failover::histories::Rejoined;
use replab_data::network::links::{LinkEnd, Traffic};
use replab_data::nodes::sample::{NodeState, Role, Sample};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::patroni::EtcdKeys;
use replab_data::terms::{Stream, SyncState, WalStatus};
use replab_data::text::format_bytes;
use replab_data::units::Dimension;
use replab_data::work::comparison::{ComparisonColumn, find_value};
use replab_data::work::reads::ReadStats;
use replab_data::work::write_ids::count_ids;

use crate::condition::words;

/// The value of a quantity.
#[derive(Clone, Debug, PartialEq)]
pub enum QuantityValue {
    /// A number, in the base unit of its quantity: bytes, milliseconds, writes.
    Number(f64),
    /// A word.
    Text(String),
    /// Several lines; the last one is shown.
    Lines(Vec<String>),
    /// It can't be known now.
    Unknown,
}

impl fmt::Display for QuantityValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(n) if n.fract() == 0.0 => write!(f, "{n:.0}"),
            Self::Number(n) if (n * 10.0).fract() == 0.0 => write!(f, "{n:.1}"),
            Self::Number(n) => write!(f, "{n:.3}"),
            Self::Text(t) => f.write_str(t),
            Self::Lines(lines) => write!(f, "\"{}\"", lines.last().map_or("", String::as_str)),
            Self::Unknown => f.write_str("unknown"),
        }
    }
}

/// The kind of argument that a quantity takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArgumentKind {
    /// The lab, or a group: `name` or `name(group)`.
    Lab,
    /// A node: `name(node)`.
    Node,
    /// A kept SQL session: `name(session)`.
    Session,
    /// A case that `compare` has measured: `name(case)`.
    Case,
}

impl ArgumentKind {
    /// What must stand in the parentheses; None if nothing must.
    pub fn placeholder_name(self) -> Option<&'static str> {
        match self {
            Self::Lab => None,
            Self::Node => Some("node"),
            Self::Session => Some("session"),
            Self::Case => Some("case"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum ValueReader {
    Lab(fn(Model) -> QuantityValue),
    Node(fn(Model, &Node) -> QuantityValue),
    Session(fn(&SqlSessionStatus) -> QuantityValue),
    Case(ComparisonColumn),
}

/// A quantity that conditions can use.
#[derive(Debug)]
pub struct Quantity {
    pub name: &'static str,
    /// The kind of argument that it takes.
    pub of: ArgumentKind,
    /// What it is measured in.
    pub(crate) dimension: Dimension,
    /// The text on the screen: `@` stands for the node, session or case, `#` for the value.
    pub(super) template: &'static str,
    pub help: &'static str,
    read: ValueReader,
}

/// Compares only the names, which are unique.
impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Quantity {
    /// A value with its unit.
    pub(crate) fn format_value(&self, value: &QuantityValue) -> String {
        match (value, self.dimension) {
            (QuantityValue::Number(_), Dimension::Time) => format!("{value} ms"),
            (QuantityValue::Number(n), Dimension::Bytes) => format_bytes(n.max(0.0) as u64),
            _ => value.to_string(),
        }
    }

    /// A value in a sentence for the screen.
    pub(crate) fn describe(&self, argument: Option<&NodeName>, value: &QuantityValue) -> String {
        // A template such as "@ is # behind" makes no sentence with "unknown" in it.
        let can_show_unknown = self.template.contains(": #");
        if *value == QuantityValue::Unknown
            && !can_show_unknown
            && let Some(argument) = argument
        {
            return format!("{} of {argument}: unknown", self.name.replace('_', " "));
        }
        self.fill_template(argument, &self.format_rounded(value))
    }

    /// A value alone, for the screen: rounded, with its unit.
    pub(super) fn format_rounded(&self, value: &QuantityValue) -> String {
        let rounded = |n: f64| if n < 10.0 { (n * 10.0).round() / 10.0 } else { n.round() };
        match (value, self.dimension) {
            (QuantityValue::Number(ms), Dimension::Time) if *ms >= 1_000.0 => format!("{:.1} s", ms / 1e3),
            (QuantityValue::Number(n), Dimension::Time | Dimension::Count) => {
                self.format_value(&QuantityValue::Number(rounded(*n)))
            }
            _ => self.format_value(value),
        }
    }

    /// Its sentence with these words as the value.
    pub(super) fn fill_template(&self, argument: Option<&NodeName>, value: &str) -> String {
        match (self.name, value) {
            ("copies", "converged") => return "converged: the two copies have the same rows".to_owned(),
            ("copies", "diverged") => return "diverged: the two copies have different rows".to_owned(),
            _ => {}
        }

        let subject = argument.map_or("", |name| name.as_str());
        // A case is named by words, with `_` between them.
        let subject = if self.of == ArgumentKind::Case {
            subject.replace('_', " ")
        } else {
            subject.to_owned()
        };
        self.template.replace('@', &subject).replace('#', value)
    }

    /// Its value now; `argument` is the node, session or case.
    pub fn current_value(&self, model: Model, argument: Option<&NodeName>) -> QuantityValue {
        match self.read {
            ValueReader::Lab(read) => read(model),
            ValueReader::Node(read) => match (argument.and_then(|name| model.node(name)), self.name) {
                (Some(node), _) => read(model, node),
                (None, "state") => text_or_unknown("gone"),
                (None, "reachable") => yes_no_value(false),
                (None, _) => QuantityValue::Unknown,
            },
            ValueReader::Session(read) => argument
                .and_then(|n| model.shared.sessions.get(n))
                .map_or(QuantityValue::Unknown, read),
            ValueReader::Case(column) => {
                number_or_unknown(argument.and_then(|name| find_value(&model.shared.comparisons, name, column)))
            }
        }
    }
}

/// A row has the name, [`ArgumentKind`], the dimension, the sentence for the screen, the help, and how the value is
/// read.
macro_rules! quantities {
    ($($name:literal $of:ident $dim:ident $sentence:literal $help:literal => $read:expr;)*) => {
        pub const QUANTITIES: &[Quantity] = &[$(Quantity { name: $name, of: ArgumentKind::$of, dimension: Dimension::$dim, template: $sentence, help: $help, read: ValueReader::$of($read) }),*];
    };
}

quantities! {
    "state" Node Text "@ is #" "created, running, frozen, down, gone or unknown" => |_, n| text_or_unknown(state_word(n));
    "role" Node Text "@ is a #" "primary or standby, as the node last reported" => |_, n| text_or_unknown(fresh_sample_of(n).map(|s| match s.role { Role::Primary => "primary", Role::Standby => "standby" }));
    "upstream" Node Text "@ follows #" "the node that its primary_conninfo points to; none for a primary" => |_, n| text_or_unknown(fresh_sample_of(n).and_then(|_| n.upstream.as_ref().map(NodeName::as_str).or(n.is_primary().then_some("none"))));
    "subscription" Node Text "subscription on @: #" "the worst state among its manually created subscriptions: none, \
         streaming, copying, failing, disconnected, cut or disabled" => |m, n| text_or_unknown(fresh_sample_of(n).map(|_| m.worst_subscription(n).map_or("none", |(_, state)| state)));
    "link" Node Text "@'s link: #" "streaming, catchup, last-known, disconnected or forked, as its upstream reports it" => |m, n| text_or_unknown(link_status_name(&m.standby_status(n).link));
    "sync_state" Node Text "@ in the rule: #" "async, potential, sync or quorum" => |m, n| text_or_unknown(m.standby_status(n).sync_state.map(SyncState::word));
    "replay_lag" Node Bytes "@ is # behind" "replay lag behind the upstream, in bytes" => |m, n| count_or_unknown(m.standby_status(n).behind);
    "replay_age" Node Time "@ is behind by #" "replay lag behind the upstream, as a time" => |m, n| number_or_unknown(m.standby_status(n).lag_us.map(|us| us as f64 / 1e3));
    "sender_gives_up" Node Time "@'s WAL sender times out in #" "time until its upstream gives up on the silent standby (wal_sender_timeout)" => |m, n| count_or_unknown(m.sender_countdown(n).and_then(|c| c.left_ms()));
    "receiver_gives_up" Node Time "@ gives up on its upstream in #" "time until the standby gives up on its silent upstream (wal_receiver_timeout)" => |m, n| count_or_unknown(m.receiver_countdown(n).and_then(|c| c.left_ms()));
    "slot_status" Node Text "@'s slot: #" "wal_status of the standby's slot on the upstream: reserved, extended, unreserved or lost" => |m, n| text_or_unknown(fresh_slot_of(m, n).and_then(|s| s.row.wal_status).map(WalStatus::word));
    "slot_kept" Node Bytes "@'s slot is keeping # of WAL" "WAL retained by the standby's slot on the upstream" => |m, n| count_or_unknown(fresh_slot_of(m, n).and_then(|s| s.retained_wal_bytes()));
    "kept_for_slots" Node Bytes "@ is keeping # of WAL for slots" "the most WAL retained by any physical or logical slot on the node; 0 without slots" => |_, n| count_or_unknown(fresh_sample_of(n).map(|s| s.slots.iter().filter_map(|row| row.kept_bytes).max().unwrap_or(0).max(0).unsigned_abs()));
    "slot_safe" Node Bytes "WAL until @'s slot may be lost: #" "how much more WAL can be written before the standby's slot risks being lost (safe_wal_size)" => |m, n| number_or_unknown(fresh_slot_of(m, n).and_then(|s| s.row.safe_bytes).map(|bytes| bytes as f64));
    "ready_slots" Node Count "slots that @ would keep as a primary: #" "subscription slots synchronised to the standby that would survive its promotion (PostgreSQL 17 and later)" => |_, n| count_or_unknown(fresh_sample_of(n).map(|s| s.slots.iter().filter(|slot| slot.copy == Some(true)).count() as u64));
    "archive_mode" Node Text "archive_mode on @: #" "the archive_mode in effect: off, on or always" => |_, n| text_or_unknown(fresh_sample_of(n).map(|_| n.archive_mode().word()));
    "archiver" Node Text "archiver on @: #" "off, idle (a standby with archive_mode = on), working, behind, stalled or failing" => |_, n| text_or_unknown(n.archiver_state().map(ArchiverState::word));
    "archive_waiting" Node Count "files that @ has not archived: #" "its .ready files: completed segments waiting for the archiver" => |_, n| count_or_unknown(fresh_sample_of(n).map(|s| s.archiver.as_ref().map_or(0, |a| a.waiting)));
    "archive_failures" Node Count "archiver's failed_count on @: #" "failed_count in its pg_stat_archiver; unknown with archive_mode = off" => |_, n| count_or_unknown(fresh_sample_of(n).and(n.archiver()).map(|a| a.failed));
    "wal_source" Node Text "@'s WAL source: #" "where the standby gets its WAL: stream, archive or none" => |m, n| text_or_unknown(m.wal_source(n).map(WalSource::word));
    "fetched_segments" Node Count "segments that @ has read from the archive: #" "segments that its log has reported as restored from an archive" => |_, n| count_or_unknown(n.archive.fetched);
    "archived_segments" Lab Count "segments in the archive: #" "complete segments in the lab's archive, of all timelines" => |m| count_or_unknown(m.archive.store.segment_count());
    "archive_holes" Lab Count "segments missing from the archive: #" "segments missing from the archive, although it has later ones" => |m| count_or_unknown(m.archive.store.missing_segment_count());
    "archive_timeline" Lab Count "newest timeline in the archive: #" "the timeline that a restore follows by default" => |m| count_or_unknown(m.archive.store.newest_timeline().map(u64::from));
    "unarchived_writes" Lab Count "acknowledged writes missing from the archive: #" "acknowledged writes in or after the first segment that a restore wouldn't find; an estimate if clients were writing when that segment began" => |m| count_or_unknown(m.unarchived_writes());
    "lsn" Node Text "@ is at #" "the node's WAL position: the write LSN on a primary, the replay LSN on a standby" => |_, n| text_or_unknown(fresh_sample_of(n).map(format_wal_position).as_deref());
    "timeline" Node Count "@ is on timeline #" "the timeline it is on" => |_, n| count_or_unknown(fresh_sample_of(n).map(|s| u64::from(s.timeline)));
    "replay_paused" Node Text "replay on @ is paused: #" "yes or no" => |_, n| fresh_sample_of(n).map_or(QuantityValue::Unknown, |s| yes_no_value(s.replay_paused));
    "replay_paused_by" Node Text "replay on @ is paused by: #" "nobody, person (`replay pause`, or its function), postgresql (a setting is lower than on the primary) or target (it has reached its recovery target)" => |m, n| text_or_unknown(fresh_sample_of(n).and_then(|_| who_paused_replay(m, n)));
    "apply_delay" Node Time "@ delays replay by #" "its recovery_min_apply_delay; 0 on a primary" => |_, n| count_or_unknown(fresh_sample_of(n).map(|s| s.apply_delay_ms().unwrap_or(0)));
    "idle" Node Text "@ is idle: #" "yes when only the heartbeat is writing and nothing is lagging" => |m, n| yes_no_value(m.standby_status(n).idle);
    "reachable" Node Text "@ responds to SQL: #" "whether it responds to SQL" => |_, n| yes_no_value(n.is_responding());
    "streaming" Lab Count "streaming standbys: #" "standbys that stream from the server that the clients write to" => |m| count_standbys_where(m, |r| r.link == LinkStatus::Connected(Stream::Streaming));
    "lagging" Lab Count "standbys that are behind: #" "standbys that haven't replayed all WAL from the server that the clients write to" => |m| count_standbys_where(m, |r| r.behind != Some(0));
    "rule" Lab Text "rule: #" "synchronous_standby_names of the server that the clients write to, or off" => |m| text_or_unknown(m.write_target_rule_text().map(|rule| if rule.is_empty() { "off" } else { rule }));
    "level" Lab Text "synchronous_commit: #" "the writer's synchronous_commit" => |m| text_or_unknown(m.writer.level().word());
    "level_flushes" Lab Text "commit level is on or stronger: #" "yes if the writer's synchronous_commit is on or remote_apply" => |m| yes_no_value(["on", "remote_apply"].contains(&m.writer.level().word()));
    "waiting" Lab Count "waiting commits: #" "commits waiting for a standby on the server that the clients write to" => |m| count_or_unknown(responsive_write_target(m).map(|_| m.commits_awaiting_standby().len() as u64));
    "tried" Lab Count "writes tried: #" "writes attempted" => |m| count_or_unknown(m.ledger.counts().tried);
    "acked" Lab Count "writes acknowledged: #" "writes acknowledged" => |m| count_or_unknown(m.ledger.counts().acked);
    "warned" Lab Count "writes acknowledged with a warning: #" "writes acknowledged with a warning" => |m| count_or_unknown(m.ledger.counts().acked_with_warning);
    "failed" Lab Count "writes refused: #" "writes refused" => |m| count_or_unknown(m.ledger.counts().failed);
    "unknown" Lab Count "writes without an answer: #" "writes without an answer" => |m| count_or_unknown(m.ledger.counts().unknown);
    "pending" Lab Count "writes in progress: #" "writes in progress" => |m| count_or_unknown(m.ledger.counts().pending);
    "commits_per_s" Lab Count "commits per second: #" "commits completed per second, over the last 250 ms" => |m| QuantityValue::Number(commits_per_second(m));
    "p50" Lab Time "median commit latency: #" "median commit latency, over the last 250 ms" => |m| millis_from_micros(m.writer.pulse.p50_us);
    "p99" Lab Time "99th percentile of commit latency: #" "99th percentile of commit latency, over the last 250 ms" => |m| millis_from_micros(m.writer.pulse.p99_us);
    "lost" Lab Count "acknowledged writes that are lost: #" "acknowledged writes missing from the primary at the last verify" => |m| count_or_unknown(m.verification.as_ref().map(|v| v.lost));
    "acked_lost" Lab Count "acknowledged writes that are lost: #" "the same as `lost`" => |m| count_or_unknown(m.verification.as_ref().map(|v| v.lost));
    "lost_transactions" Lab Count "other committed transactions that are lost: #" "committed transactions that aren't the lab's own and that the primary lacks; unknown until all their WAL has been read" => |m| count_or_unknown(m.lost_transactions().filter(|count| count.is_exact).map(|count| count.transactions));
    "stranded" Lab Count "lost writes that another node still has: #" "lost writes that another node still holds" => |m| count_or_unknown(m.verification.as_ref().map(|v| v.stranded));
    "verdict" Lab Text "guarantees: #" "sound, unknown or broken, at the last verify" => |m| text_or_unknown(m.verification.as_ref().map(|v| v.verdict.word()));
    "present" Node Count "acknowledged writes on @: #" "acknowledged writes that the node had at the last verify" => |m, n| count_or_unknown(last_verify_tally(m, n).map(|t| t.present));
    "missing" Node Count "acknowledged writes missing on @: #" "acknowledged writes missing from the node at the last verify" => |m, n| count_or_unknown(last_verify_tally(m, n).map(|t| t.missing));
    "only_on" Node Count "rows that only @ has: #" "writer rows that no other primary had, at the last verify with two primaries" => |m, n| count_or_unknown(split_brain_side(m, n).map(|s| count_ids(&s.only)));
    "lost_if_it_loses" Node Count "acknowledged rows that only @ has: #" "acknowledged rows that only this primary has, which are lost if another primary is kept" => |m, n| count_or_unknown(split_brain_side(m, n).map(|s| s.acked_only));
    "backups" Lab Count "base backups: #" "base backups in the store, including those taken by hand" => |m| count_or_unknown(m.recovery.available_backups().count() as u64);
    "restore" Node Text "restore of @: #" "none (not a restored copy), recovering, paused (at its target) or promoted" => |m, n| text_or_unknown(restore_stage(m, n));
    "restored" Node Count "acknowledged writes on @: #" "acknowledged writes that the restored copy has" => |m, n| count_or_unknown(m.restored_writes(n).map(|w| w.present));
    "left_out" Node Count "writes that @ leaves out on purpose: #" "acknowledged writes after its recovery target" => |m, n| count_or_unknown(m.restored_writes(n).map(|w| w.left_out));
    "restore_missing" Node Count "writes that are missing on @: #" "acknowledged writes missing from the restored copy, excluding any after its recovery target" => |m, n| count_or_unknown(m.restored_writes(n).map(|w| w.missing));
    "locked_tables" Node Count "tables on @ that can be read only after its promotion: #" "tables that recovery keeps locked on the restored copy" => |m, n| count_or_unknown(m.restore_of(n).filter(|r| r.end.is_some()).map(|r| r.locked.len() as u64));
    "rto" Lab Time "time without writes: #" "time from the fault to the first acknowledged write on the new primary, at the last handover, including any time in which commits were blocked before the fault" => |m| last_handover_phase_time(m, |s| s.rto_ms);
    "detection" Lab Time "detection time: #" "time from the fault until it was noticed, at the last handover (switchover: until the old primary was down)" => |m| last_handover_phase_time(m, |s| s.detection_ms);
    "election" Lab Time "election time: #" "time from detection until the new primary was chosen, fencing included" => |m| last_handover_phase_time(m, |s| s.election_ms);
    "promotion" Lab Time "promotion time: #" "time from the election until the new primary accepted writes" => |m| last_handover_phase_time(m, |s| s.promotion_ms);
    "repoint" Lab Time "time until the others followed: #" "time from the promotion until the other standbys followed the new primary" => |m| last_handover_phase_time(m, |s| s.repoint_ms);
    "handover" Lab Text "last handover: #" "none, waiting (for standbys), running, done or failed: the last failover or switchover" => |m| text_or_unknown(handover_status_name(m));
    "waits_for" Lab Text "the election is waiting for: #" "the standbys that the election is waiting for" => |m| text_or_unknown(m.active_handover().map(|h| h.waits_for.join(" ")).as_deref());
    "primaries" Lab Count "running primaries: #" "running nodes in the cluster that report being a primary" => |m| count_or_unknown(count_running_primaries(m) as u64);
    "leader" Lab Text "leader key: #" "the node that holds Patroni's leader key, or none" => |m| text_or_unknown(patroni_keys(m).map(|keys| keys.lease.as_ref().map_or("none", |lease| lease.holder.as_str())));
    "lease" Lab Time "the lease ends in #" "time until the leader key's lease expires, in whole seconds" => |m| count_or_unknown(patroni_keys(m).and_then(|keys| Some(keys.lease.as_ref()?.left_s * 1_000)));
    "etcd_members" Lab Count "running etcd members: #" "etcd members that are running" => |m| count_or_unknown(m.patroni.as_ref().map(|patroni| patroni.running_etcd_members() as u64));
    "patroni" Node Text "Patroni on @: #" "what its Patroni says: leader, replica, primary (without the leader key) or a state such as starting; else no answer, frozen or down" => |m, n| text_or_unknown(patroni_member(m, n).map(Member::belief));
    "patroni_log" Node Lines "Patroni on @ logs: #" "what the node's Patroni has logged since it was last idle" => |m, n| patroni_member(m, n).map_or(QuantityValue::Unknown, |member| QuantityValue::Lines(member.messages.clone()));
    "pending_restart" Node Text "@ needs a restart: #" "yes if its Patroni reports a changed setting that needs a restart" => |m, n| patroni_member(m, n).and_then(|member| member.status.as_ref()).map_or(QuantityValue::Unknown, |status| yes_no_value(status.needs_restart));
    "longest_outage" Lab Time "longest time without writes: #" "the longest write outage since the lab was built, including an ongoing outage" => |m| count_or_unknown(m.incidents.longest_outage_ms());
    "discarded" Node Count "rows discarded when @ rejoined: #" "the clients' rows that this node's last rejoin discarded" => |m, n| count_or_unknown(last_rejoin_of(m, n).and_then(|r| r.discarded_rows.as_ref().ok()).map(count_ids));
    "rejoin_method" Node Text "@ rejoined: #" "straight, rewound or rebuilt: how it last rejoined" => |m, n| text_or_unknown(last_rejoin_of(m, n).map(|r| r.method.word()));
    "sql_value" Lab Text "the query returns: #" "the first column of the first row that the last `sql` returned" => |m| text_or_unknown(last_sql(m).and_then(first_value));
    "sql_rows" Lab Count "rows that the query returns: #" "how many rows the last `sql` returned" => |m| count_or_unknown(last_sql(m).map(row_count));
    "watched" Node Text "rows on @: #" "the live result of the `watch` query on the node, such as `1, tea; 2, milk` or `no rows`" => |m, n| text_or_unknown(m.shared.watch.as_ref().and_then(|watch| watch.live_text(n)).as_deref());
    "sqlstate" Lab Text "SQLSTATE: #" "the error code of the last `sql`, or ok" => |m| text_or_unknown(last_sql(m).map(sqlstate));
    "exam" Lab Text "exam: #" "the last `exam` trial and its status (running, passed, failed, inconclusive or skipped), as in `exam = cut passed`; none before the first trial" => |m| m.shared.exam.as_ref().map_or(text_or_unknown("none"), |(trial, grade, _)| QuantityValue::Text(format!("{trial} {}", grade.word())));
    "exam_reason" Lab Text "the exam says: #" "the reason for the last trial's result" => |m| text_or_unknown(m.shared.exam.as_ref().map(|(.., why)| why.as_str()));
    "faults" Lab Count "faults: #" "active faults on links, nodes and the archive" => |m| count_or_unknown(m.faults().len() as u64);
    "throttle" Node Bytes "throttle towards @: # a second" "the lowest bandwidth limit on any link from another node to this node, in bytes per second; 0 without a throttle" => |m, n| count_or_unknown(m.nodes.iter().filter_map(|from| m.shared.links.faults_between_nodes(&from.name, &n.name).rate).min().unwrap_or(0));
    "client_bytes" Node Bytes "between the clients and @: #" "bytes exchanged between the clients and the node, while their link goes through a relay" => |m, n| count_or_unknown(client_traffic_to(m, n).map(|t| t.up.bytes + t.down.bytes));
    "client_messages" Node Count "messages between the clients and @: #" "protocol messages over the clients' link, while a relay carries it" => |m, n| count_or_unknown(client_traffic_to(m, n).and_then(|t| Some(t.up.messages? + t.down.messages?)));
    "round_trips" Node Count "round trips between the clients and @: #" "round trips over the clients' link, while a relay carries it" => |m, n| count_or_unknown(client_traffic_to(m, n).map(|t| t.round_trips));
    "disk_free" Lab Bytes "free disk: #" "free space on the nodes' data disk, in bytes" => |m| count_or_unknown(m.shared.disk_free);
    "writer_held" Lab Text "the writer is paused for low disk: #" "yes while the writer is paused because disk space is low" => |m| yes_no_value(m.shared.disk_low);
    "longest_wait" Lab Time "longest commit wait: #" "how long the oldest blocked commit has been waiting for a standby" => |m| number_or_unknown(responsive_write_target(m).map(|_| m.commits_awaiting_standby().iter().map(|w| w.age_us).max().unwrap_or(0) as f64 / 1e3));
    "trace_wait" Lab Time "the traced commit waited #" "how long the client of the last `trace` waited for its answer, or has waited so far" => |m| millis_from_micros(m.shared.traces.last().map(|trace| trace.wait_us(m.shared.now)));
    "released_by" Lab Text "traced commit released by: #" "the standby whose reply released the last traced commit; otherwise none (no reply was needed), waiting, rule-change or cancel" => |m| text_or_unknown(m.shared.traces.last().and_then(released_by));
    "slowest" Lab Time "slowest commit: #" "the longest commit latency, over the last 250 ms" => |m| millis_from_micros(m.writer.pulse.max_us);
    "rows" Node Count "writer rows on @: #" "writer rows that the node had at the last verify" => |m, n| count_or_unknown(last_verify_tally(m, n).map(|t| t.rows));
    "differing" Lab Count "rows that differ: #" "writer rows that are on a node but not on the primary, or vice versa, across all nodes at the last verify" => |m| count_or_unknown(differing_row_count(m));
    "unexpected_rows" Lab Count "rows that no client tried to write: #" "writer rows on the primary that no client tried to write, at the last verify" => |m| count_or_unknown(m.verification.as_ref().filter(|v| v.evaluated).map(|v| v.strays));
    "elections_safe" Lab Text "elections safe: #" "yes until an election goes ahead with too few responses, or a standby is promoted while it lags or the primary is running; then no" => |m| yes_no_value(m.unsafe_election.is_none());
    "only_here" Node Count "rows that only @ has: #" "rows that this primary had and the other primary didn't, at the last verify" => |m, n| count_or_unknown(split_brain_side(m, n).map(|s| count_ids(&s.only)));
    "log" Node Lines "@ logged: #" "the node's log lines since the lesson's last action started, without the lab's own successful logins; compare with ~ (a line contains the text) or !~ (no line does)" => words::log_since_last_action;
    "session" Session Text "session @: #" "running, idle, in_transaction, failed (a transaction that can only be rolled back) or closed" => |s| text_or_unknown(s.state_label());
    "session_value" Session Text "session @ got: #" "the first column of the first row of the session's last statement" => |s| text_or_unknown(s.result.as_ref().and_then(first_value));
    "session_rows" Session Count "rows that session @ got: #" "how many rows the session's last statement returned" => |s| count_or_unknown(s.result.as_ref().map(row_count));
    "session_error" Session Text "SQLSTATE in session @: #" "the error code of the session's last statement, or ok" => |s| text_or_unknown(s.result.as_ref().map(sqlstate));
    "session_notice" Session Lines "notice in session @: #" "the notices and warnings from the session's last statement" => |s| s.result.as_ref().map_or(QuantityValue::Unknown, |r| QuantityValue::Lines(r.notices.clone()));
    "streaming_subscriptions" Lab Count "groups whose writes are arriving: #" "other groups whose writes are arriving here" => |m| count_or_unknown(m.incoming_subscriptions().filter(|subscription| subscription.state == SubscriptionState::Streaming).count() as u64);
    "subscription_lag" Lab Time "the newest write from elsewhere is # old" "the age of the newest write received from the group that lags the most" => |m| millis_from_micros(m.incoming_subscriptions().map(|subscription| subscription.age_us).max_by_key(|age| age.unwrap_or(u64::MAX)).flatten());
    "not_arrived" Lab Count "writes not received: #" "acknowledged writes of other groups that had not arrived here at the last verify" => |m| sum_incoming_subscriptions(m, |subscription| subscription.missing.map(|(_, n)| n));
    "conflict_policy" Lab Text "conflict policy: #" "off, last-writer, first-writer or owners, as `conflict-policy` has set it" => |m| text_or_unknown(Some(m.shared.conflict_policy.word()));
    "copies" Lab Text "state of the two copies: #" "converged, diverged or unknown (changes are in transit), as of the last `conflict`, `diff` or `resolve` command" => |m| text_or_unknown(m.shared.copies.as_ref().map(|(_, copies)| copies.convergence_label()));
    "overwritten" Lab Count "changes to shared rows that lost a conflict here: #" "changes to shared rows that lost a conflict here, at the last verify" => |m| count_or_unknown(m.verification.as_ref().and_then(|v| v.written.as_ref()).map(|all| all.iter().map(|of| of.lost).sum::<u64>()));
    "apply_errors" Lab Count "errors while applying: #" "errors that PostgreSQL counted while applying changes from other groups, including lost connections" => |m| sum_incoming_subscriptions(m, |subscription| Some(subscription.errors));
    "conflicts" Lab Count "conflicts that PostgreSQL counted: #" "conflicts while applying changes from other groups (PostgreSQL 18 and later). This includes `no_row`, `origin_differs` and every attempt that fails on a duplicate key" => |m| sum_incoming_subscriptions(m, |subscription| subscription.conflicts);
    "no_row" Lab Count "changes whose row was not there: #" "changes from other groups that PostgreSQL 18 and later skipped because the target row was missing" => |m| sum_incoming_subscriptions(m, |subscription| subscription.no_row);
    "origin_differs" Lab Count "applied changes to rows of another origin: #" "changes from other groups to a row last written by a different server, even if the writer had already seen that version (PostgreSQL 18 and later)" => |m| sum_incoming_subscriptions(m, |subscription| subscription.origin_differs);
    "reads" Lab Count "reads: #" "reads since the readers were last set" => |m| read_stats_value(m, |t| t.reads);
    "stale_reads" Lab Count "stale reads: #" "reads that missed an acknowledged write that the primary has, since the readers were last set" => |m| read_stats_value(m, |t| t.stale);
    "own_missing" Lab Count "reads that missed the client's own write: #" "stale reads that missed the client's own write" => |m| read_stats_value(m, |t| t.missing_own_write);
    "reads_back" Lab Count "reads that went back in time: #" "reads that returned older data than the same client had already seen" => |m| read_stats_value(m, |t| t.went_back_in_time);
    "stale_age" Lab Time "age of the oldest missing write: #" "age of the oldest acknowledged write that a read missed" => |m| read_stats_value(m, |t| t.oldest_us.div_ceil(1_000));
    "reads_of" Node Count "reads on @: #" "reads that the node answered, since the readers were last set" => |m, n| count_or_unknown(m.readers.totals_by_node.get(&n.name).map(|t| t.reads));
    "stale_of" Node Count "stale reads on @: #" "reads on the node that missed an acknowledged write" => |m, n| count_or_unknown(m.readers.totals_by_node.get(&n.name).map(|t| t.stale));
    "seen_after" Node Time "99 of 100 reads on @ show all writes after #" "how long writes take to become visible: 99 of 100 reads on the node show every write at least this old" => |m, n| millis_from_micros(m.readers.totals_by_node.get(&n.name).and_then(|t| t.visibility_delay_us(99)));
    "far" Case Time "@, 80 ms per round trip: #" "how long this `compare statements` case took with an 80 ms round trip" => ComparisonColumn::Far;
    "expected" Case Time "@, expected time: #" "the case's expected time: 80 ms per round trip, plus its time on a link with no delay" => ComparisonColumn::Expected;
    "trips" Case Count "round trips of @: #" "its round trips" => ComparisonColumn::Trips;
    "rate_of" Case Count "@: # per second" "reads or commits per second in this `compare reads` or `compare rules` case" => ComparisonColumn::Rate;
    "times_of" Case Count "reads with @, compared with one server: # times as many" "read throughput in this `compare reads` case, as a multiple of a single server's" => ComparisonColumn::Times;
    "writes_of" Case Count "after reads from @: # writes per second" "writes per second on the primary, measured after this case's reads" => ComparisonColumn::Writes;
    "median" Case Time "median commit, @: #" "median commit latency under this rule in `compare rules`" => ComparisonColumn::Median;
    "would_lose" Case Count "@: # acknowledged writes on no other server" "acknowledged writes that no standby had when the primary was cut off under this rule" => ComparisonColumn::Lost;
    "without_one" Case Count "commits per second with a standby down, @: #" "commits per second under this rule while one standby is down" => ComparisonColumn::WithoutOne;
    "unseen" Case Count "of 100 own writes not yet seen, @: #" "how many writes out of 100 weren't visible on a standby right after the commit, under this rule" => ComparisonColumn::Unseen;
    "wal_of" Case Bytes "@: # per changed row" "bytes per changed row in this `compare wal` case" => ComparisonColumn::PerRow;
    "write_of" Case Time "a write from @ takes #" "write latency for a client in this region, as measured by `compare regions`" => ComparisonColumn::Write;
    "read_of" Case Time "a read from @ takes #" "read latency from the nearest server for a client in this region" => ComparisonColumn::Read;
    "at_risk" Case Time "@: writes younger than # are in no other region yet" "the maximum age of this region's writes that haven't reached any other region" => ComparisonColumn::AtRisk;
    "clients_at" Lab Text "the clients write to: #" "the node that the clients write to, or the group they moved to because their own group has no server left" => |m| text_or_unknown(m.writer.away.as_ref().or(m.writer.plan.target.as_ref()).map(NodeName::as_str));
    "primary" Lab Text "primary: #" "the node that the lab considers the primary" => |m| text_or_unknown(m.primary.as_ref().map(NodeName::as_str));
}

fn number_or_unknown(known: Option<f64>) -> QuantityValue {
    known.map_or(QuantityValue::Unknown, QuantityValue::Number)
}

fn count_or_unknown(known: impl Into<Option<u64>>) -> QuantityValue {
    number_or_unknown(known.into().map(|n| n as f64))
}

/// Microseconds, as a value in milliseconds.
fn millis_from_micros(known: Option<u64>) -> QuantityValue {
    number_or_unknown(known.map(|us| us as f64 / 1e3))
}

fn text_or_unknown<'a>(known: impl Into<Option<&'a str>>) -> QuantityValue {
    known
        .into()
        .map_or(QuantityValue::Unknown, |word| QuantityValue::Text(word.to_owned()))
}

fn yes_no_value(flag: bool) -> QuantityValue {
    text_or_unknown(if flag { "yes" } else { "no" })
}

/// One counter, summed over all reads; unknown while no readers run.
fn read_stats_value(model: Model, select_counter: fn(&ReadStats) -> u64) -> QuantityValue {
    if model.readers.plan.is_none() {
        return QuantityValue::Unknown;
    }
    count_or_unknown(select_counter(&model.readers.total_stats()))
}

fn sum_incoming_subscriptions(model: Model, select_counter: fn(&SubscriptionStatus) -> Option<u64>) -> QuantityValue {
    count_or_unknown(model.incoming_subscriptions().map(select_counter).sum::<Option<u64>>())
}

/// What the last `verify` counted on this node; None if it could not read the node.
fn last_verify_tally<'a>(model: Model<'a>, node: &Node) -> Option<&'a NodeTally> {
    model
        .group
        .verification
        .as_ref()?
        .nodes
        .get(&node.name)
        .filter(|tally| tally.unreadable.is_none())
}

/// The rows that differ from the primary's at the last `verify`, summed over all nodes; None if a node could not be
/// read.
fn differing_row_count(model: Model) -> Option<u64> {
    let nodes = &model.verification.as_ref().filter(|v| v.evaluated)?.nodes;
    nodes
        .values()
        .map(|tally| tally.unreadable.is_none().then_some(tally.differing))
        .sum()
}

fn patroni_keys(model: Model<'_>) -> Option<&EtcdKeys> {
    model.group.patroni.as_ref()?.current_keys()
}

fn patroni_member<'a>(model: Model<'a>, node: &Node) -> Option<&'a Member> {
    model.group.patroni.as_ref()?.member(&node.name)
}

fn last_handover_phase_time(model: Model, select_phase: fn(&PhaseTimes) -> Option<f64>) -> QuantityValue {
    number_or_unknown(model.handovers.last().and_then(|h| select_phase(&h.phase_times())))
}

/// What only this primary has, if the last `verify` read two.
fn split_brain_side<'a>(model: Model<'a>, node: &Node) -> Option<&'a SplitBrainSide> {
    model.group.verification.as_ref()?.sides.get(&node.name)
}

/// How far the node's restore is, or "none" if it is no restored copy. None for a node that has never answered: it may
/// yet become one.
fn restore_stage(model: Model, node: &Node) -> Option<&'static str> {
    Some(match model.restore_of(node) {
        None if node.sample.is_none() => return None,
        None => "none",
        Some(restore) if restore.promoted_to.is_some() => "promoted",
        Some(restore) if restore.finished.is_some() => "paused",
        Some(_) => "recovering",
    })
}

fn handover_status_name(model: Model) -> &'static str {
    match (model.handovers.last(), model.active_handover()) {
        (None, _) => "none",
        (_, Some(h)) if !h.waits_for.is_empty() => "waiting",
        (_, Some(_)) => "running",
        (Some(h), None) if h.failed.is_some() => "failed",
        _ => "done",
    }
}

fn count_running_primaries(model: Model) -> usize {
    let runs_as_primary = |n: &&Node| n.is_running() && n.is_primary_now();
    let is_of_cluster = |n: &&Node| n.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
    model.nodes.iter().filter(runs_as_primary).filter(is_of_cluster).count()
}

fn last_rejoin_of<'a>(model: Model<'a>, node: &Node) -> Option<&'a Rejoined> {
    model
        .group
        .rejoins
        .iter()
        .rev()
        .find(|(_, name, _)| *name == node.name)
        .map(|(_, _, rejoined)| rejoined)
}

/// The node's last sample, if the node still responds.
fn fresh_sample_of(node: &Node) -> Option<&Sample> {
    if node.is_responding() {
        node.sample.as_ref()
    } else {
        None
    }
}

/// The server that the clients write to, if it answers.
fn responsive_write_target(model: Model<'_>) -> Option<&Node> {
    model
        .group
        .node(model.write_target_name()?)
        .filter(|node| node.is_responding())
}

/// The position that a standby has replayed, or that a primary has written.
fn format_wal_position(sample: &Sample) -> String {
    match sample.replayed {
        Some(replayed) if sample.role != Role::Primary => replayed.to_string(),
        _ => sample.wal.to_string(),
    }
}

fn who_paused_replay(model: Model, node: &Node) -> Option<&'static str> {
    match model.replay_pause_reason(node) {
        None => Some("nobody"),
        Some(PauseReason::Unknown) => None,
        Some(pause) => Some(pause.word()),
    }
}

fn client_traffic_to<'a>(model: Model<'a>, node: &Node) -> Option<&'a Traffic> {
    model
        .shared
        .traffic
        .iter()
        .find(|t| !t.external && t.from == LinkEnd::Client && t.to.node() == Some(&node.name))
}

fn last_sql(model: Model<'_>) -> Option<&SqlResult> {
    model.shared.sql.as_ref().map(|(_, result)| result)
}

fn first_value(result: &SqlResult) -> Option<&str> {
    result.rows.first()?.first()?.as_deref()
}

fn row_count(result: &SqlResult) -> u64 {
    result.rows.len() as u64 + result.more
}

fn sqlstate(result: &SqlResult) -> &str {
    result.error.as_ref().map_or("ok", |(state, _)| state)
}

fn state_word(node: &Node) -> &'static str {
    match node.state {
        NodeState::Created => "created",
        NodeState::Running => "running",
        NodeState::Frozen => "frozen",
        NodeState::Exited(_) => "down",
        NodeState::Unknown => "unknown",
    }
}

/// Counts standbys of the server that the clients write to.
fn count_standbys_where(model: Model, predicate: fn(&StandbyStatus) -> bool) -> QuantityValue {
    let Some(server) = responsive_write_target(model) else {
        return QuantityValue::Unknown;
    };

    let count = model
        .replication_status()
        .iter()
        .filter(|status| status.upstream.as_ref() == Some(&server.name) && predicate(status))
        .count();
    count_or_unknown(count as u64)
}

fn fresh_slot_of(model: Model, node: &Node) -> Option<Slot> {
    model.slot_of(node).filter(|slot| slot.fresh)
}

fn link_status_name(link: &LinkStatus) -> Option<&'static str> {
    match link {
        LinkStatus::Connected(state) => Some(state.word()),
        LinkStatus::LastKnown { .. } => Some("last-known"),
        LinkStatus::Disconnected => Some("disconnected"),
        LinkStatus::Forked => Some("forked"),
        LinkStatus::Unseen => None,
    }
}

fn commits_per_second(model: Model) -> f64 {
    let pulse = &model.writer.pulse;
    if pulse.interval_us == 0 {
        0.0
    } else {
        pulse.commits as f64 * 1e6 / pulse.interval_us as f64
    }
}
