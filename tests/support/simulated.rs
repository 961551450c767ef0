//! A lab driven by messages alone: nothing runs, and time advances with each message. Test binaries add their own
//! accessors.

#![allow(dead_code, reason = "each test program uses another part")]

use std::cell::RefCell;
use std::collections::BTreeMap;

use replab_cluster::Group;
use replab_cluster::command::CommandOrigin;
use replab_cluster::effect::Effect;
use replab_cluster::journal::{EntryKind, Journal};
use replab_cluster::work::dumps::DumpDirectory;
use replab_data::action::Action;
use replab_data::failover::transactions::{RowChanges, TableChanges, TransactionCount};
use replab_data::failover::wal_reading::{CountedWal, WalRange, WalReading, WalRequest};
use replab_data::nodes::sample::{
    NodeObservation, NodeSettings, NodeState, Observation, ReceiverRow, Role, Sample, SenderRow, WaitingCommit,
};
use replab_data::nodes::topology::Topology;
use replab_data::outcome::{OpOutcome, OpOutput, Platform};
use replab_data::work::writer::WriterPlan;
use replab_data::{Lsn, NodeName, OpId, Stamp};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::update;

use super::journal::HasJournal;

thread_local! {
    /// Each test has a thread of its own.
    static JOURNALS: RefCell<String> = RefCell::default();
}

/// What all labs of this test have written to their journals, for a snapshot of the wording. A blank line separates
/// two labs.
pub fn journals() -> String {
    JOURNALS.with_borrow(|text| text.trim_start().to_owned())
}

pub fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

/// Startup or a reset is done; each group has one of these system identifiers.
pub fn brought_up(identifiers: impl IntoIterator<Item = u64>) -> OpOutput {
    let mut all = identifiers.into_iter();
    OpOutput::BroughtUp {
        ms: 500,
        postgres: "18.6".into(),
        system_identifier: all.next().unwrap(),
        others: all.collect(),
        samples: Vec::new(),
        platform: Platform::default(),
    }
}

pub struct Lab {
    pub model: replab_lab::Lab,
    pub at: u64,
    /// How many rows the user has inserted in the WAL beyond each node's fork; None if that WAL is unreadable. A node
    /// that isn't listed only has a write of the lab's clients in each kilobyte.
    pub own_rows: BTreeMap<NodeName, Option<u64>>,
}

impl Lab {
    /// A lab that is starting.
    pub fn opened(standbys: u32, script: Option<&str>, disk_floor: u64) -> Self {
        Self::of(Topology::primary_with_standbys(standbys), script, disk_floor)
    }

    /// The same with any topology.
    pub fn of(topology: Topology, script: Option<&str>, disk_floor: u64) -> Self {
        let script = script.map(|text| replab_scenario::parse("test", text).unwrap().script);
        let mut lab = Self {
            model: replab_lab::Lab::default(),
            at: 0,
            own_rows: BTreeMap::new(),
        };
        let opening = LabConfig {
            lab: "lab".into(),
            runtime: "fake".into(),
            source: String::new(),
            topology,
            script,
            read_only: false,
            writer: WriterPlan::default(),
            readers: None,
            disk_floor,
            dump_directory: Some(DumpDirectory {
                path: "~/dumps".to_owned(),
                is_throwaway: false,
            }),
            old_rules: None,
        };
        JOURNALS.with_borrow_mut(|text| text.push('\n'));
        lab.msg(Msg::Open(Box::new(opening)));
        lab
    }

    /// Starts all servers and completes startup; no node has been sampled yet.
    pub fn finish_startup(&mut self) {
        let names: Vec<String> = self
            .model
            .groups
            .iter()
            .flat_map(Group::node_names)
            .map(ToString::to_string)
            .collect();
        for node in &names {
            self.state(node, NodeState::Running);
        }

        self.done(0, Ok(brought_up(7..7 + self.model.group_count() as u64)));
    }

    pub fn msg(&mut self, msg: Msg) -> Vec<Effect> {
        self.at += 1_000;
        let first_entry = self.model.shared.journal.total_entries_written();
        let effects = update(&mut self.model, Stamp(self.at), msg);

        let entries = self.model.shared.journal.entries_since(first_entry);
        for entry in entries.filter(|entry| entry.kind != EntryKind::BringUp) {
            let line = format!("{:5} {}\n", format!("{:?}", entry.tone), entry.text);
            JOURNALS.with_borrow_mut(|text| text.push_str(&line));
        }

        for effect in &effects {
            match effect {
                Effect::CountTransactions(request) => self.read_wal(request),
                Effect::Run(_, action) => {
                    if let Action::Verify(_, wal) | Action::Rejoin { wal, .. } = action.without_dump() {
                        wal.requests.iter().for_each(|request| self.read_wal(request));
                    }
                }
                _ => {}
            }
        }
        effects
    }

    fn read_wal(&mut self, request: &WalRequest) {
        let mut groups = self.model.groups.iter();
        let node = groups.find_map(|group| group.node(&request.node)).unwrap();
        let own_rows = self.own_rows.get(&node.name).copied().unwrap_or(Some(0));
        let read = |range: &WalRange| {
            let sampled = node.sample.as_ref().map_or(range.from, |sample| sample.wal);
            let end = range.until.unwrap_or(sampled).max(range.from);
            let count = TransactionCount {
                client_writes: (end.0 - range.from.0).div_ceil(1_024),
                ..inserts(own_rows.ok_or("the WAL is gone")?)
            };
            Ok(CountedWal { count, end })
        };

        let reading = WalReading {
            ranges: request
                .ranges
                .iter()
                .map(|range| (range.clone(), read(range)))
                .collect(),
            was_server_up: node.is_running(),
            took_us: 0,
        };
        // The answer takes no time, so that it doesn't move the times in the snapshots.
        self.at -= 1_000;
        let observation = Observation::Node(request.node.clone(), NodeObservation::Wal(Box::new(reading)));
        self.msg(Msg::Observed(observation));
    }

    pub fn wait_ms(&mut self, ms: u64) {
        self.at += ms * 1_000;
        self.msg(Msg::Tick);
    }

    /// Lets enough time pass for a symptom to count and to be reported, or to be over.
    pub fn settle(&mut self) {
        self.wait_ms(0);
        self.wait_ms(3_000);
    }

    /// The summaries of the findings in the header.
    pub fn badges(&self) -> Vec<String> {
        let badges = self.model.first_group().badges();
        badges.into_iter().map(|badge| badge.summary).collect()
    }

    pub fn command(&mut self, text: &str) -> Vec<Effect> {
        self.msg(Msg::Command(text.parse().unwrap(), CommandOrigin::User))
    }

    pub fn done(&mut self, id: u64, result: Result<OpOutput, String>) -> Vec<Effect> {
        self.msg(Msg::Done(
            OpId(id),
            OpOutcome {
                result: result.map_err(Into::into),
                steps: Vec::new(),
            },
        ))
    }

    /// The last command's operation ends.
    pub fn complete_last(&mut self, happened: OpOutput) -> Vec<Effect> {
        self.done(self.model.shared.next_op - 1, Ok(happened))
    }

    /// Issues a command and completes it successfully.
    pub fn command_ok(&mut self, text: &str) {
        let begun = self.model.shared.next_op;
        self.command(text);
        assert!(self.model.shared.next_op > begun, "{text}: {}", self.last_message());
        self.complete_last(OpOutput::Plain);
    }

    pub fn state(&mut self, node: &str, state: NodeState) {
        self.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::State(state),
        )));
    }

    pub fn observe(&mut self, node: &str, sample: Sample) -> Vec<Effect> {
        self.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::Sample(Box::new(sample)),
        )))
    }

    /// For the message of a failed assertion.
    pub fn last_message(&self) -> String {
        self.model
            .shared
            .journal
            .entries()
            .next_back()
            .map_or_default(|e| e.text.clone())
    }
}

impl HasJournal for Lab {
    fn journal_entries(&self) -> &Journal {
        &self.model.shared.journal
    }
}

/// One transaction that inserts so many rows into `mine`, or none for 0.
pub fn inserts(rows: u64) -> TransactionCount {
    let table = TableChanges {
        database: Some("lab".into()),
        table: Some("public.mine".into()),
        rows: RowChanges {
            inserted: rows,
            ..RowChanges::default()
        },
    };
    TransactionCount {
        transactions: rows.min(1),
        tables: (rows > 0).then_some(table).into_iter().collect(),
        ..TransactionCount::zero()
    }
}

pub fn sample(role: Role, wal: u64) -> Sample {
    Sample {
        role,
        timeline: 1,
        system_identifier: 7,
        lab_marker: Some("lab".into()),
        wal: Lsn(wal),
        flushed: Some(Lsn(wal)),
        replayed: (role == Role::Standby).then_some(Lsn(wal)),
        replay_paused: false,
        replay_age_us: None,
        start_epoch_us: 1,
        checkpoint: None,
        senders: Vec::new(),
        receiver: None,
        slots: Vec::new(),
        waiting: Vec::new(),
        limits: None,
        archiver: None,
        settings: NodeSettings {
            synchronous_commit: "on".into(),
            wal_sender_timeout_ms: 60_000,
            wal_receiver_timeout_ms: 60_000,
            wal_receiver_status_interval_ms: 10_000,
            ..NodeSettings::default()
        },
        setup: None,
        took_us: 0,
    }
}

/// A primary at 100 with this rule, and no standby connected.
pub fn primary_with_rule(rule: &str) -> Sample {
    let mut sample = sample(Role::Primary, 100);
    rule.clone_into(&mut sample.settings.synchronous_standby_names);
    sample
}

pub fn standby(wal: u64) -> Sample {
    let receiver = ReceiverRow {
        status: "streaming".into(),
        sender: String::new(),
        slot: None,
        received_tli: Some(1),
        last_msg_age_us: None,
    };
    Sample {
        receiver: Some(receiver),
        ..sample(Role::Standby, wal)
    }
}

/// A standby that has all up to here, of what a primary at 100 has sent.
pub fn sender(name: &str, sync: &str, at: u64, reply_age_ms: i64) -> SenderRow {
    let at = Some(Lsn(at));
    SenderRow {
        name: name.to_owned(),
        pid: 1,
        state: "streaming".into(),
        sync_state: sync.into(),
        sent: Some(Lsn(100)),
        write: at,
        flush: at,
        replay: at,
        write_lag_us: None,
        flush_lag_us: None,
        replay_lag_us: None,
        reply_age_us: Some(reply_age_ms * 1_000),
    }
}

/// The n-th commit that waits.
pub fn waiting(n: i32, age_ms: i64) -> WaitingCommit {
    WaitingCommit {
        pid: 4_000 + n,
        age_us: age_ms * 1_000,
        application: format!("replab writer {n}"),
        query: "INSERT".into(),
        xid: None,
    }
}
