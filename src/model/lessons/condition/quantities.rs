//! The table of all quantities that a condition can use, and how each is read from the model.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::basics::terms::Stream;
use crate::model::basics::units::Dimension;
use crate::model::failover::handover::Split;
use crate::model::failover::lineage::Rejoined;
use crate::model::lessons::condition::words;
use crate::model::network::links::{End, Traffic};
use crate::model::network::timeouts::Countdown;
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::nodes::slots::Slot;
use crate::model::nodes::sql_sessions::Session;
use crate::model::nodes::standby_settings::Pause;
use crate::model::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use crate::model::replication::status::{Link, Rung};
use crate::model::work::comparison::{Column, find_figure};
use crate::model::work::ledger;
use crate::model::work::readers::Tally;
use crate::model::work::verdict::{NodeTally, Side};
use crate::model::{Model, Node, NodeName};

/// The value of a quantity.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Value {
    /// A number, in the base unit of its quantity: bytes, milliseconds, writes.
    Number(f64),
    /// A word.
    Text(String),
    /// Several lines; the last one is shown.
    Lines(Vec<String>),
    /// It can't be known now.
    Unknown,
}

impl fmt::Display for Value {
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

/// What a quantity is asked of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Of {
    /// The lab, or a group: `name` or `name(group)`.
    Lab,
    /// A node: `name(node)`.
    Node,
    /// A kept SQL session: `name(session)`.
    Session,
    /// A case that `compare` has measured: `name(case)`.
    Case,
}

impl Of {
    /// What must stand in the parentheses; None if nothing must.
    pub fn word(self) -> Option<&'static str> {
        match self {
            Self::Lab => None,
            Self::Node => Some("node"),
            Self::Session => Some("session"),
            Self::Case => Some("case"),
        }
    }
}

#[derive(Clone, Copy, Debug)]
enum Read {
    Lab(fn(Model, Option<&Node>) -> Value),
    Session(fn(&Session) -> Value),
    Case(Column),
}

/// A quantity that conditions can use.
#[derive(Debug)]
pub struct Quantity {
    /// Its name.
    pub name: &'static str,
    /// What it is asked of.
    pub of: Of,
    /// What it is measured in.
    pub dimension: Dimension,
    /// The text on the screen: `@` stands for the node, session or case, `#` for the value.
    pub(super) told: &'static str,
    /// What it means.
    pub help: &'static str,
    read: Read,
}

/// Names are unique.
impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Quantity {
    /// A value with its unit.
    pub fn shown(&self, value: &Value) -> String {
        match (value, self.dimension) {
            (Value::Number(_), Dimension::Time) => format!("{value} ms"),
            (Value::Number(n), Dimension::Bytes) => crate::model::basics::text::size(n.max(0.0) as u64),
            _ => value.to_string(),
        }
    }

    /// A value in a sentence for the screen.
    pub fn in_words(&self, of: Option<&NodeName>, value: &Value) -> String {
        if let (Value::Unknown, Some(of), false) = (value, of, self.told.contains(": #")) {
            return format!("{} of {of}: unknown", self.name.replace('_', " "));
        }
        self.told_with(of, &self.value_in_words(value))
    }

    /// A value alone, for the screen: rounded, with its unit.
    pub(super) fn value_in_words(&self, value: &Value) -> String {
        let rounded = |n: f64| if n < 10.0 { (n * 10.0).round() / 10.0 } else { n.round() };
        match (value, self.dimension) {
            (Value::Number(ms), Dimension::Time) if *ms >= 1_000.0 => format!("{:.1} s", ms / 1e3),
            (Value::Number(n), Dimension::Time | Dimension::Count) => self.shown(&Value::Number(rounded(*n))),
            _ => self.shown(value),
        }
    }

    /// Its sentence with these words as the value.
    pub(super) fn told_with(&self, of: Option<&NodeName>, value: &str) -> String {
        let of = of.map_or("", |name| name.as_str());
        // A case is named by words, with `_` between them.
        let of = if self.of == Of::Case { of.replace('_', " ") } else { of.to_owned() };
        self.told.replace('@', &of).replace('#', value)
    }

    /// Its value now; `of` is the node, session or case that it is asked of.
    pub fn now(&self, model: Model, of: Option<&NodeName>) -> Value {
        match self.read {
            Read::Lab(read) => read(model, of.and_then(|name| model.node(name))),
            Read::Session(read) => of.and_then(|n| model.shared.sessions.get(n)).map_or(Value::Unknown, read),
            Read::Case(column) => of
                .and_then(|name| find_figure(&model.shared.measured, name, column))
                .map_or(Value::Unknown, Value::Number),
        }
    }
}

macro_rules! quantities {
    ($($name:literal $of:tt $dim:ident $told:literal $help:literal => $read:expr;)*) => {
        /// All quantities.
        pub const QUANTITIES: &[Quantity] = &[$(Quantity { name: $name, of: quantities!(@of $of), dimension: Dimension::$dim, told: $told, help: $help, read: quantities!(@read $of $read) }),*];
    };
    (@of true) => { Of::Node };
    (@of false) => { Of::Lab };
    (@of session) => { Of::Session };
    (@of case) => { Of::Case };
    (@read session $read:expr) => { Read::Session($read) };
    (@read case $column:expr) => { Read::Case($column) };
    (@read $of:tt $read:expr) => { Read::Lab($read) };
}

quantities! {
    "state" true Text "@ is #" "created, running, frozen, down, gone or unknown" => |_, n| text(n.map_or("gone", state_word));
    "role" true Text "@ is a #" "primary or standby, by its last answer" => |_, n| fresh(n).and_then(Node::role).map_or(Value::Unknown, |r| text(match r { Role::Primary => "primary", Role::Standby => "standby" }));
    "link" true Text "link of @: #" "streaming, catchup, last-known, disconnected or forked, as its upstream has it" => |m, n| n.map_or(Value::Unknown, |n| link_word(&m.rung(n).link));
    "sync_state" true Text "@ in the rule: #" "async, potential, sync or quorum" => |m, n| n.and_then(|n| m.rung(n).sync_state).map_or(Value::Unknown, |state| text(state.word()));
    "replay_lag" true Bytes "@ is # behind" "bytes that replay is behind the upstream" => |m, n| n.and_then(|n| m.rung(n).behind).map_or(Value::Unknown, |b| Value::Number(b as f64));
    "replay_age" true Time "@ is behind by a time of #" "time that replay is behind the upstream" => |m, n| n.and_then(|n| m.rung(n).lag_us).map_or(Value::Unknown, |us| Value::Number(us as f64 / 1e3));
    "sender_gives_up" true Time "the upstream of @ gives up on it in #" "time until its upstream gives up on the silent standby (wal_sender_timeout)" => |m, n| left(n.and_then(|n| m.sender_countdown(n)));
    "receiver_gives_up" true Time "@ gives up on its upstream in #" "time until the standby gives up on its silent upstream (wal_receiver_timeout)" => |m, n| left(n.and_then(|n| m.receiver_countdown(n)));
    "slot_status" true Text "slot of @: #" "wal_status of its slot on its upstream: reserved, extended, unreserved or lost" => |m, n| slot(m, n).and_then(|s| s.row.wal_status).map_or(Value::Unknown, |status| text(status.word()));
    "slot_kept" true Bytes "the slot of @ keeps # of WAL" "WAL that its slot on its upstream holds back" => |m, n| slot(m, n).and_then(|s| s.kept()).map_or(Value::Unknown, |b| Value::Number(b as f64));
    "slot_safe" true Bytes "WAL until the slot of @ may be lost: #" "WAL that may still be written before its slot may be lost (safe_wal_size)" => |m, n| slot(m, n).and_then(|s| s.row.safe_bytes).map_or(Value::Unknown, |b| Value::Number(b as f64));
    "ready_slots" true Count "slots that @ would keep as a primary: #" "copies of subscriptions' slots on the standby that would outlast its promotion (PostgreSQL 17 and later)" => |_, n| fresh(n).and_then(|n| n.sample.as_ref()).map_or(Value::Unknown, |s| Value::Number(s.slots.iter().filter(|slot| slot.copy == Some(true)).count() as f64));
    "lsn" true Text "@ is at #" "where it is in the WAL: written by a primary, replayed by a standby" => |_, n| position(n);
    "timeline" true Count "@ is on timeline #" "the timeline it is on" => |_, n| fresh(n).and_then(|n| n.sample.as_ref()).map_or(Value::Unknown, |s| Value::Number(f64::from(s.timeline)));
    "replay_paused" true Text "replay on @ is paused: #" "yes or no" => |_, n| fresh(n).and_then(|n| n.sample.as_ref()).map_or(Value::Unknown, |s| text(yes(s.replay_paused)));
    "replay_paused_by" true Text "replay on @ is paused by: #" "nobody, person (`replay pause`, or its function) or postgresql (a setting is lower than on the primary)" => |m, n| fresh(n).map_or(Value::Unknown, |n| paused_by(m, n));
    "idle" true Text "@ is idle: #" "yes when nothing but the heartbeat is written and nothing is behind" => |m, n| n.map_or(Value::Unknown, |n| text(yes(m.rung(n).idle)));
    "reachable" true Text "@ answers SQL: #" "whether SQL answers" => |_, n| text(yes(n.is_some_and(Node::answers)));
    "streaming" false Count "standbys that stream: #" "standbys that stream from the server that the clients write to" => |m, _| standbys(m, |r| r.link == Link::Connected(Stream::Streaming));
    "lagging" false Count "standbys that are behind: #" "standbys of that server that have not replayed all that it has written" => |m, _| standbys(m, |r| r.behind != Some(0));
    "rule" false Text "rule: #" "synchronous_standby_names of the server that the clients write to, or off" => |m, _| m.serving_rule_text().map_or(Value::Unknown, |r| text(if r.is_empty() { "off" } else { r }));
    "level" false Text "synchronous_commit: #" "synchronous_commit of the writer" => |m, _| text(m.writer.plan.level.word());
    "waiting" false Count "commits that wait: #" "commits that wait for a standby on the server that the clients write to" => |m, _| fresh(m.serving_node()).map_or(Value::Unknown, |_| Value::Number(m.waiting().len() as f64));
    "tried" false Count "writes tried: #" "writes attempted" => |m, _| Value::Number(m.ledger.counts().tried as f64);
    "acked" false Count "writes acknowledged: #" "writes acknowledged" => |m, _| Value::Number(m.ledger.counts().acked as f64);
    "warned" false Count "writes acknowledged with a warning: #" "writes acknowledged with a warning" => |m, _| Value::Number(m.ledger.counts().acked_with_warning as f64);
    "failed" false Count "writes refused: #" "writes refused" => |m, _| Value::Number(m.ledger.counts().failed as f64);
    "unknown" false Count "writes without an answer: #" "writes without an answer" => |m, _| Value::Number(m.ledger.counts().unknown as f64);
    "pending" false Count "writes under way: #" "writes under way" => |m, _| Value::Number(m.ledger.counts().pending as f64);
    "commits_per_s" false Count "commits per second: #" "commits that return per second, over the last pulse" => |m, _| Value::Number(per_second(m));
    "p50" false Time "median commit latency: #" "median commit latency, over the last pulse" => |m, _| m.writer.pulse.p50_us.map_or(Value::Unknown, |us| Value::Number(us as f64 / 1e3));
    "p99" false Time "99th percentile of commit latency: #" "99th percentile of commit latency, over the last pulse" => |m, _| m.writer.pulse.p99_us.map_or(Value::Unknown, |us| Value::Number(us as f64 / 1e3));
    "lost" false Count "acknowledged writes that are lost: #" "acknowledged writes that the primary lacked at the last verify" => |m, _| m.verification.as_ref().map_or(Value::Unknown, |v| Value::Number(v.lost as f64));
    "acked_lost" false Count "acknowledged writes that are lost: #" "the same as `lost`" => |m, _| m.verification.as_ref().map_or(Value::Unknown, |v| Value::Number(v.lost as f64));
    "stranded" false Count "lost writes that another node still has: #" "lost ones that another node still holds" => |m, _| m.verification.as_ref().map_or(Value::Unknown, |v| Value::Number(v.stranded as f64));
    "verdict" false Text "promises: #" "sound, unknown or broken, at the last verify" => |m, _| m.verification.as_ref().map_or(Value::Unknown, |v| text(v.verdict.word()));
    "present" true Count "acknowledged writes on @: #" "acknowledged writes that the node had at the last verify" => |m, n| tally(m, n).map_or(Value::Unknown, |t| Value::Number(t.present as f64));
    "missing" true Count "acknowledged writes that @ lacks: #" "acknowledged writes that the node lacked at the last verify" => |m, n| tally(m, n).map_or(Value::Unknown, |t| Value::Number(t.missing as f64));
    "only_on" true Count "rows that only @ has: #" "rows of the writer that no other primary had, at the last verify with two primaries" => |m, n| side(m, n, |s| ledger::count(&s.only));
    "lost_if_it_loses" true Count "acknowledged rows that only @ has: #" "the acknowledged ones among them: lost when another primary is kept" => |m, n| side(m, n, |s| s.acked_only);
    "rto" false Time "time without writes: #" "from the fault to the first acknowledged write on the new primary, at the last handover" => |m, _| split(m, |s| s.rto_ms);
    "detection" false Time "time until the fault was noticed: #" "from the fault until it was noticed, at the last handover (switchover: until the old primary was down)" => |m, _| split(m, |s| s.detection_ms);
    "election" false Time "time of the election: #" "from then until the successor was chosen, fencing included" => |m, _| split(m, |s| s.election_ms);
    "promotion" false Time "time of the promotion: #" "from then until the successor accepted writes" => |m, _| split(m, |s| s.promotion_ms);
    "repoint" false Time "time until the others followed: #" "from the promotion until the others followed" => |m, _| split(m, |s| s.repoint_ms);
    "handover" false Text "last handover: #" "none, waiting (for standbys), running, done or failed: the last failover or switchover" => |m, _| text(handover_word(m));
    "waits_for" false Text "the election waits for: #" "the standbys that the election waits for" => |m, _| m.handover().map_or(Value::Unknown, |h| Value::Text(h.waits_for.join(" ")));
    "primaries" false Count "primaries that run: #" "running nodes of the cluster that call themselves primary" => |m, _| Value::Number(primaries(m) as f64);
    "thrown_away" true Count "rows thrown away when @ came back: #" "rows of the writer that only this node had when it came back last" => |m, n| rejoin(m, n).and_then(|r| r.only.as_ref().ok()).map_or(Value::Unknown, |ids| Value::Number(ledger::count(ids) as f64));
    "came_back" true Text "@ came back: #" "straight, rewound or rebuilt: how it came back last" => |m, n| rejoin(m, n).map_or(Value::Unknown, |r| text(r.road.word()));
    "sql_value" false Text "the query gives: #" "the first column of the first row that the last `sql` gave" => |m, _| m.shared.sql.as_ref().and_then(|(_, r)| r.rows.first()?.first()?.clone()).map_or(Value::Unknown, Value::Text);
    "sql_rows" false Count "rows that the query gives: #" "how many rows the last `sql` gave" => |m, _| m.shared.sql.as_ref().map_or(Value::Unknown, |(_, r)| Value::Number((r.rows.len() as u64 + r.more) as f64));
    "sqlstate" false Text "SQLSTATE: #" "the error code of the last `sql`, or ok" => |m, _| m.shared.sql.as_ref().map_or(Value::Unknown, |(_, r)| text(r.error.as_ref().map_or("ok", |e| &e.0)));
    "exam" false Text "exam: #" "none, or the last trial of `exam` with running, passed, failed or skipped: `exam = cut passed`" => |m, _| m.shared.exam.as_ref().map_or(text("none"), |(trial, grade, _)| Value::Text(format!("{trial} {}", grade.word())));
    "exam_reason" false Text "the exam says: #" "why that trial ended so" => |m, _| m.shared.exam.as_ref().map_or(Value::Unknown, |(.., why)| text(why));
    "faults" false Count "faults: #" "faults in force: of links and nodes" => |m, _| Value::Number(m.faults().len() as f64);
    "client_bytes" true Bytes "between the clients and @: #" "what went to the node and back over the clients' link, while a relay carries it" => |m, n| clients(m, n).map_or(Value::Unknown, |t| Value::Number((t.up.bytes + t.down.bytes) as f64));
    "client_messages" true Count "messages between the clients and @: #" "protocol messages over the clients' link, while a relay carries it" => |m, n| clients(m, n).and_then(|t| Some(t.up.messages? + t.down.messages?)).map_or(Value::Unknown, |n| Value::Number(n as f64));
    "round_trips" true Count "round trips between the clients and @: #" "round trips over the clients' link, while a relay carries it" => |m, n| clients(m, n).map_or(Value::Unknown, |t| Value::Number(t.round_trips as f64));
    "disk_free" false Bytes "free disk: #" "bytes free where the nodes' data is" => |m, _| m.shared.disk_free.map_or(Value::Unknown, |b| Value::Number(b as f64));
    "writer_held" false Text "the writer is held: #" "yes while the writer is held because the disk is low" => |m, _| text(yes(m.shared.disk_low));
    "longest_wait" false Time "longest wait of a commit: #" "how long the commit that waits longest has waited for a standby" => |m, _| fresh(m.serving_node()).map_or(Value::Unknown, |_| Value::Number(m.waiting().iter().map(|w| w.age_us).max().unwrap_or(0) as f64 / 1e3));
    "slowest" false Time "slowest commit: #" "the longest commit latency, over the last pulse" => |m, _| m.writer.pulse.max_us.map_or(Value::Unknown, |us| Value::Number(us as f64 / 1e3));
    "rows" true Count "rows of the writer on @: #" "rows of the writer that the node had at the last verify" => |m, n| tally(m, n).map_or(Value::Unknown, |t| Value::Number(t.rows as f64));
    "differing" false Count "rows that differ: #" "writer rows present on only one of the two: a node or the primary; over all nodes, at the last verify" => |m, _| differing(m).map_or(Value::Unknown, |n| Value::Number(n as f64));
    "strays" false Count "rows that nobody tried to write: #" "rows of the writer on the primary that nobody tried to write, at the last verify" => |m, _| m.verification.as_ref().filter(|v| v.judged).map_or(Value::Unknown, |v| Value::Number(v.strays as f64));
    "elections_safe" false Text "elections safe: #" "no once an election was not covered by enough answers, or a laggard was promoted" => |m, _| text(yes(m.unsafe_election.is_none()));
    "only_here" true Count "rows that only @ has: #" "rows that this one of two primaries has to itself, at the last verify" => |m, n| m.verification.as_ref().zip(n).and_then(|(v, n)| v.sides.get(&n.name)).map_or(Value::Unknown, |s| Value::Number(ledger::count(&s.only) as f64));
    "log" true Lines "@ logged: #" "the lines it has logged since the lesson's last act began; compare with ~ (one has it) or !~ (none has)" => |m, n| n.map_or(Value::Unknown, |n| words::lines(m, n));
    "session" session Text "session @: #" "running, idle, in_transaction, failed (a transaction that can only be rolled back) or closed" => |s| text(s.word());
    "session_value" session Text "session @ got: #" "the first column of the first row of its last statement" => |s| s.result.as_ref().and_then(|r| r.rows.first()?.first()?.clone()).map_or(Value::Unknown, Value::Text);
    "session_rows" session Count "rows that session @ got: #" "how many rows its last statement gave" => |s| s.result.as_ref().map_or(Value::Unknown, |r| Value::Number((r.rows.len() as u64 + r.more) as f64));
    "session_error" session Text "SQLSTATE in session @: #" "the error code of its last statement, or ok" => |s| s.result.as_ref().map_or(Value::Unknown, |r| text(r.error.as_ref().map_or("ok", |e| &e.0)));
    "session_notice" session Lines "notice in session @: #" "what its last statement brought as notices and warnings" => |s| s.result.as_ref().map_or(Value::Unknown, |r| Value::Lines(r.notices.clone()));
    "inflows" false Count "groups whose writes arrive: #" "other groups whose writes arrive here" => |m, _| Value::Number(m.inflows().filter(|flow| flow.state == SubscriptionState::Flows).count() as f64);
    "inflow_age" false Time "the newest write from elsewhere is # old" "how old the newest is that has arrived, of the group whose writes come latest" => |m, _| m.inflows().map(|flow| flow.age_us).max_by_key(|age| age.unwrap_or(u64::MAX)).flatten().map_or(Value::Unknown, |us| Value::Number(us as f64 / 1e3));
    "not_arrived" false Count "writes not arrived: #" "acknowledged writes of other groups that had not arrived here at the last verify" => |m, _| m.inflows().map(|flow| flow.missing.map(|(_, n)| n)).sum::<Option<u64>>().map_or(Value::Unknown, |n| Value::Number(n as f64));
    "copies" false Text "copies of two groups: #" "converged, diverged or unknown (something is on its way), at the last conflict, diff or resolve" => |m, _| m.shared.copies.as_ref().map_or(Value::Unknown, |(_, copies)| text(copies.word()));
    "overwritten" false Count "changes to shared rows that lost a conflict here: #" "changes to shared rows that lost a conflict here, at the last verify" => |m, _| m.verification.as_ref().and_then(|v| v.written.as_ref()).map_or(Value::Unknown, |all| Value::Number(all.iter().map(|of| of.lost).sum::<u64>() as f64));
    "apply_errors" false Count "errors while applying: #" "errors that PostgreSQL counted while it applied what other groups write, a lost connection among them" => |m, _| Value::Number(m.inflows().map(|flow| flow.errors).sum::<u64>() as f64);
    "conflicts" false Count "conflicts that PostgreSQL counted: #" "all that PostgreSQL 18 and later counts as conflicts with changes from other groups: each attempt at a duplicate key, `no_row` and `origin_differs`" => |m, _| inflows(m, |flow| flow.conflicts);
    "no_row" false Count "changes whose row was not there: #" "changes from other groups that PostgreSQL 18 and later skipped, because their row was not there" => |m, _| inflows(m, |flow| flow.no_row);
    "origin_differs" false Count "changes of rows that another server had written last: #" "changes from other groups to a row that another server had written last; their writer may have seen that (counted by PostgreSQL 18 and later)" => |m, _| inflows(m, |flow| flow.origin_differs);
    "reads" false Count "reads: #" "reads since the readers were asked last" => |m, _| counted(m, |t| t.reads);
    "stale_reads" false Count "stale reads: #" "reads that lacked an acknowledged write that the primary has, since the readers were asked last" => |m, _| counted(m, |t| t.stale);
    "own_missing" false Count "reads that lacked the client's own write: #" "stale reads whose client had made the missing write itself" => |m, _| counted(m, |t| t.own);
    "reads_back" false Count "reads that went back in time: #" "reads that showed less than the same client had seen before" => |m, _| counted(m, |t| t.back);
    "stale_age" false Time "age of the oldest missing write: #" "age of the oldest acknowledged write that a read lacked" => |m, _| counted(m, |t| t.oldest_us.div_ceil(1_000));
    "reads_of" true Count "reads of @: #" "reads that the node answered, since the readers were asked last" => |m, n| counted_of(m, n, |t| Some(t.reads as f64));
    "stale_of" true Count "stale reads of @: #" "those of them that lacked an acknowledged write" => |m, n| counted_of(m, n, |t| Some(t.stale as f64));
    "seen_after" true Time "99 of 100 reads of @ show all writes after #" "the age from which writes are visible: 99 of 100 reads on the node show every write at least this old" => |m, n| counted_of(m, n, |t| Some(t.shown_after(99)? as f64 / 1e3));
    "far" case Time "@, 80 ms a round trip: #" "time that this way of `compare statements` took with a round trip of 80 ms" => Column::Far;
    "expected" case Time "@, expected time: #" "expected time: its round trips times 80 ms, plus its time on a link without delay" => Column::Expected;
    "trips" case Count "round trips of @: #" "its round trips" => Column::Trips;
    "rate_of" case Count "@: # per second" "reads or commits a second of this way of `compare reads` or `compare rules`" => Column::Rate;
    "times_of" case Count "reads with @, compared with one server: # times as many" "reads a second of this way of `compare reads`, divided by those of one server" => Column::Times;
    "writes_of" case Count "after reads from @: # writes per second" "writes a second on the primary, measured after the reads of this way" => Column::Writes;
    "median" case Time "median commit, @: #" "median commit latency under this rule of `compare rules`" => Column::Median;
    "would_lose" case Count "@: # acknowledged writes on no other server" "acknowledged writes that no standby had when the primary was cut off under this rule" => Column::Lost;
    "without_one" case Count "commits per second with a standby away, @: #" "commits a second under this rule while one standby is away" => Column::WithoutOne;
    "unseen" case Count "of 100 own writes not yet seen, @: #" "of 100 writes, those that a standby did not show right after the commit under this rule" => Column::Unseen;
    "wal_of" case Bytes "@: # for each changed row" "bytes for each changed row of this way of `compare wal`" => Column::PerRow;
    "write_of" case Time "a write from @ takes #" "time that a client of this region waits for a write, by `compare regions`" => Column::Write;
    "read_of" case Time "a read from @ takes #" "time that a client of this region waits for a read from the nearest server" => Column::Read;
    "at_risk" case Time "@: writes younger than # are in no other region yet" "writes of this region that have not reached any other region are younger than this" => Column::AtRisk;
    "clients_at" false Text "the clients write to: #" "the node that the clients write to, or the group to which they went because their own has no server left" => |m, _| m.writer.away.as_ref().or(m.writer.plan.target.as_ref()).map_or(Value::Unknown, |at| text(at.as_str()));
    "primary" false Text "primary: #" "the node the lab takes for the primary" => |m, _| m.primary.as_ref().map_or(Value::Unknown, |p| text(p.as_str()));
}

fn counted(model: Model, of: fn(&Tally) -> u64) -> Value {
    model.readers.plan.as_ref().map_or(Value::Unknown, |_| Value::Number(of(&model.readers.all()) as f64))
}

fn inflows(model: Model, of: fn(&SubscriptionStatus) -> Option<u64>) -> Value {
    model.inflows().map(of).sum::<Option<u64>>().map_or(Value::Unknown, |n| Value::Number(n as f64))
}

fn counted_of(model: Model, node: Option<&Node>, of: fn(&Tally) -> Option<f64>) -> Value {
    node.and_then(|node| of(model.readers.nodes.get(&node.name)?)).map_or(Value::Unknown, Value::Number)
}

/// None if the last `verify` could not read the node.
fn tally<'a>(model: Model<'a>, node: Option<&Node>) -> Option<&'a NodeTally> {
    let tally = model.group.verification.as_ref()?.nodes.get(&node?.name)?;
    tally.unreadable.is_none().then_some(tally)
}

/// None if a node could not be read.
fn differing(model: Model) -> Option<u64> {
    let nodes = &model.verification.as_ref().filter(|v| v.judged)?.nodes;
    nodes.values().map(|tally| tally.unreadable.is_none().then_some(tally.apart)).sum()
}

fn split(model: Model, part: fn(&Split) -> Option<f64>) -> Value {
    model.handovers.last().and_then(|h| part(&h.split())).map_or(Value::Unknown, Value::Number)
}

/// What only this primary has, if the last `verify` read two.
fn side(model: Model, node: Option<&Node>, of: fn(&Side) -> u64) -> Value {
    let side = model.verification.as_ref().zip(node).and_then(|(v, n)| v.sides.get(&n.name));
    side.map_or(Value::Unknown, |s| Value::Number(of(s) as f64))
}

fn handover_word(model: Model) -> &'static str {
    match (model.handovers.last(), model.handover()) {
        (None, _) => "none",
        (_, Some(h)) if !h.waits_for.is_empty() => "waiting",
        (_, Some(_)) => "running",
        (Some(h), None) if h.failed.is_some() => "failed",
        _ => "done",
    }
}

fn primaries(model: Model) -> usize {
    let is = |n: &&Node| n.state == NodeState::Running && n.is_primary_now();
    let ours = |n: &&Node| n.sample.as_ref().map(|s| s.system_identifier) == model.system_identifier;
    model.nodes.iter().filter(is).filter(ours).count()
}

fn rejoin<'a>(model: Model<'a>, node: Option<&Node>) -> Option<&'a Rejoined> {
    let name = &node?.name;
    model.group.rejoins.iter().rev().find(|(_, n, _)| n == name).map(|(_, _, how)| how)
}

fn text(word: &str) -> Value {
    Value::Text(word.to_owned())
}

fn yes(it_is: bool) -> &'static str {
    if it_is { "yes" } else { "no" }
}

fn fresh(node: Option<&Node>) -> Option<&Node> {
    node.filter(|n| n.answers())
}

fn position(node: Option<&Node>) -> Value {
    let sample = fresh(node).and_then(|n| n.sample.as_ref());
    let at = sample.map(|s| if s.role == Role::Primary { s.wal } else { s.replayed.unwrap_or(s.wal) });
    at.map_or(Value::Unknown, |lsn| Value::Text(lsn.to_string()))
}

fn paused_by(model: Model, node: &Node) -> Value {
    match model.pause_of(node) {
        None => text("nobody"),
        Some(Pause::Unknown) => Value::Unknown,
        Some(pause) => text(pause.word()),
    }
}

fn clients<'a>(model: Model<'a>, node: Option<&Node>) -> Option<&'a Traffic> {
    model.shared.traffic.iter().find(|t| !t.programs && t.from == End::Client && t.to.node() == node.map(|n| &n.name))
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
fn standbys(model: Model, so: impl Fn(&Rung) -> bool) -> Value {
    let Some(server) = fresh(model.serving_node()) else { return Value::Unknown };
    let ladder = model.ladder();
    Value::Number(ladder.iter().filter(|r| r.upstream.as_ref() == Some(&server.name) && so(r)).count() as f64)
}

fn slot(model: Model, node: Option<&Node>) -> Option<Slot> {
    model.slot_of(node?).filter(|s| s.fresh)
}

fn left(countdown: Option<Countdown>) -> Value {
    countdown.and_then(|c| c.left_ms()).map_or(Value::Unknown, |ms| Value::Number(ms as f64))
}

fn link_word(link: &Link) -> Value {
    match link {
        Link::Connected(state) => text(state.word()),
        Link::LastKnown { .. } => text("last-known"),
        Link::Disconnected => text("disconnected"),
        Link::Forked => text("forked"),
        Link::Unseen => Value::Unknown,
    }
}

fn per_second(model: Model) -> f64 {
    let pulse = &model.writer.pulse;
    if pulse.interval_us == 0 { 0.0 } else { pulse.commits as f64 * 1e6 / pulse.interval_us as f64 }
}
