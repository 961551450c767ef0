//! Adds up the rows of each open transaction, and counts them when it commits (`xact.h`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;

use replab_data::Lsn;
use replab_data::failover::transactions::{MAX_LISTED, RowChanges, TableChanges, Transaction, TransactionCount};
use replab_data::failover::wal_reading::CountedWal;

use super::catalog::{Catalog, CatalogUpdate, Kind};
use super::heap::Change;
use super::record::{Cursor, File, Record, STANDBY, STORAGE, TRANSACTION, XLOG};
use super::{ScanPlan, ScanResult};

const CHECKPOINT_SHUTDOWN: u8 = 0x00;
const END_OF_RECOVERY: u8 = 0x90;
const STORAGE_CREATE: u8 = 0x10;
const RUNNING_XACTS: u8 = 0x10;
/// Where `xl_running_xacts` has the next transaction id.
const NEXT_XID_OFFSET: usize = 12;

const KIND_MASK: u8 = 0x70;
const COMMIT: u8 = 0x00;
const ABORT: u8 = 0x20;
const COMMIT_PREPARED: u8 = 0x30;
const ABORT_PREPARED: u8 = 0x40;
const HAS_INFO: u8 = 0x80;

const HAS_DATABASE: u32 = 1 << 0;
const HAS_SUBTRANSACTIONS: u32 = 1 << 1;
const HAS_DROPPED_FILES: u32 = 1 << 2;
const HAS_INVALIDATIONS: u32 = 1 << 3;
const HAS_TWO_PHASE: u32 = 1 << 4;
const HAS_DROPPED_STATISTICS: u32 = 1 << 8;

/// PostgreSQL counts time from the year 2000.
const POSTGRES_EPOCH_US: i64 = 946_684_800_000_000;

type RowsByFile = BTreeMap<File, RowChanges>;

/// A transaction that the count lists.
#[derive(Debug)]
struct Committed {
    xid: u32,
    lsn: Lsn,
    time_us: i64,
    rows: Vec<(File, RowChanges)>,
}

/// What a transaction, or one of its subtransactions, has done so far.
#[derive(Debug, Default)]
struct Work {
    /// Most transactions change few tables, so a list is smaller and faster than a map.
    rows: Vec<(File, RowChanges)>,
    has_ddl: bool,
    has_ignored_rows: bool,
    catalog_updates: Vec<CatalogUpdate>,
}

impl Work {
    fn rows_of(&mut self, file: File) -> &mut RowChanges {
        let known = self.rows.iter().rposition(|(known, _)| *known == file);
        let index = known.unwrap_or_else(|| {
            self.rows.push((file, RowChanges::default()));
            self.rows.len() - 1
        });
        &mut self.rows[index].1
    }

    fn add(&mut self, other: Self) {
        for (file, rows) in other.rows {
            self.rows_of(file).add(rows);
        }
        self.has_ddl |= other.has_ddl;
        self.has_ignored_rows |= other.has_ignored_rows;
        self.catalog_updates.extend(other.catalog_updates);
    }
}

/// A commit or an abort record.
struct Ending<'a> {
    time_us: i64,
    xid: u32,
    is_prepared: bool,
    /// The ids of the subtransactions that end with it. A commit leaves out those that were rolled back.
    subtransactions: &'a [u8],
}

impl<'a> Ending<'a> {
    fn parse(record: &Record<'a>, major_version: u32) -> Option<Self> {
        let mut data = Cursor(record.data);
        let time_us = data.u64()?.cast_signed().saturating_add(POSTGRES_EPOCH_US);
        let parts = if record.info & HAS_INFO == 0 { 0 } else { data.u32()? };
        if parts & HAS_DATABASE != 0 {
            data.u64()?;
        }

        let mut array_if = |part: u32, item_bytes: usize| {
            if parts & part == 0 {
                Some(&[][..])
            } else {
                data.counted_array(item_bytes)
            }
        };
        let subtransactions = array_if(HAS_SUBTRANSACTIONS, 4)?;
        array_if(HAS_DROPPED_FILES, 12)?;
        array_if(HAS_DROPPED_STATISTICS, if major_version >= 18 { 16 } else { 12 })?;
        array_if(HAS_INVALIDATIONS, 16)?;

        let is_prepared = parts & HAS_TWO_PHASE != 0;
        Some(Self {
            time_us,
            xid: if is_prepared { data.u32()? } else { record.xid },
            is_prepared,
            subtransactions,
        })
    }

    fn xids(&self) -> impl Iterator<Item = u32> {
        let subtransactions = self.subtransactions.as_chunks().0.iter();
        std::iter::once(self.xid).chain(subtransactions.map(|bytes| u32::from_le_bytes(*bytes)))
    }
}

#[derive(Debug)]
pub(super) struct Tally {
    from: Lsn,
    until: Option<Lsn>,
    major_version: u32,
    overwritten_since_us: Option<i64>,
    catalog: Catalog,
    /// Files without a known table, whose inserts are marked as those of a TOAST table.
    toast_files: BTreeSet<File>,
    open: BTreeMap<u32, Work>,
    /// This transaction and all later ones have begun within the scan.
    first_whole_xid: Option<u32>,
    /// Whether the scan has passed a restart, which only prepared transactions survive.
    has_passed_restart: bool,

    transactions: u64,
    client_writes: u64,
    rows: RowsByFile,
    latest: VecDeque<Committed>,
    /// See [`TransactionCount::unlisted_times_us`].
    unlisted_times_us: VecDeque<i64>,
    /// Whether a transaction may have begun before the scan.
    is_any_partial: bool,
    is_overwritten: bool,
    unlogged_tables: Vec<String>,
    /// A database that can't be asked may have unlogged tables too.
    has_unread_database: bool,
}

impl Tally {
    pub(super) fn new(plan: &ScanPlan, catalog: Catalog) -> Self {
        Self {
            from: plan.range.from,
            until: plan.range.until,
            major_version: plan.major_version,
            overwritten_since_us: plan.overwritten_since_us,
            catalog,
            toast_files: BTreeSet::new(),
            open: BTreeMap::new(),
            first_whole_xid: None,
            has_passed_restart: false,
            transactions: 0,
            client_writes: 0,
            rows: RowsByFile::new(),
            latest: VecDeque::new(),
            unlisted_times_us: VecDeque::new(),
            is_any_partial: false,
            is_overwritten: false,
            unlogged_tables: plan
                .catalogs
                .iter()
                .flat_map(|database| database.unlogged_tables.clone())
                .collect(),
            has_unread_database: plan.catalogs.iter().any(|database| database.has_refused),
        }
    }

    /// Call this at a gap in the WAL.
    pub(super) fn forget_open_transactions(&mut self) {
        self.open.clear();
        self.first_whole_xid = None;
        self.has_passed_restart = false;
    }

    /// It breaks at the first record that doesn't belong to the range.
    pub(super) fn add(&mut self, record: &Record) -> ControlFlow<()> {
        if self.until.is_some_and(|until| record.lsn >= until) {
            return ControlFlow::Break(());
        }

        self.catalog.read_images(record);
        match (record.manager, record.info) {
            (XLOG, CHECKPOINT_SHUTDOWN | END_OF_RECOVERY) => self.has_passed_restart = true,
            (STANDBY, RUNNING_XACTS) if self.first_whole_xid.is_none() => {
                self.first_whole_xid = record.data.get(NEXT_XID_OFFSET..).and_then(|rest| Cursor(rest).u32());
            }
            (STORAGE, STORAGE_CREATE) => {
                if let Some(file) = Cursor(record.data).file() {
                    self.catalog.forget_file(file);
                }
            }
            (TRANSACTION, info) if matches!(info & KIND_MASK, COMMIT | COMMIT_PREPARED) => self.commit(record),
            (TRANSACTION, info) if matches!(info & KIND_MASK, ABORT | ABORT_PREPARED) => {
                for xid in Ending::parse(record, self.major_version).iter().flat_map(Ending::xids) {
                    self.open.remove(&xid);
                }
            }
            _ => {
                if let Some((change, block)) = Change::of(record).zip(record.blocks[0].as_ref()) {
                    self.add_change(record, block.file, change);
                }
            }
        }

        if self.is_overwritten {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn add_change(&mut self, record: &Record, file: File, change: Change) {
        let work = self.open.entry(record.xid).or_default();
        match self.catalog.kind_of(file) {
            Kind::Ignored => work.has_ignored_rows = true,
            Kind::Catalog => {
                work.has_ddl = true;
                work.catalog_updates.extend(self.catalog.follow(record, change));
            }
            Kind::Table | Kind::Writes | Kind::SharedRows => {
                let rows = work.rows_of(file);
                match change {
                    Change::Insert { is_toast: true, .. } => _ = self.toast_files.insert(file),
                    Change::Insert { .. } => rows.inserted += 1,
                    Change::MultiInsert { rows: count } => rows.inserted += u64::from(count),
                    Change::Update { .. } => rows.updated += 1,
                    Change::Delete { .. } => rows.deleted += 1,
                    Change::UndoInsert => rows.inserted = rows.inserted.saturating_sub(1),
                }
            }
        }
    }

    fn commit(&mut self, record: &Record) {
        let Some(ending) = Ending::parse(record, self.major_version) else {
            self.is_any_partial = true;
            return;
        };

        let mut work = Work::default();
        for part in ending.xids().filter_map(|xid| self.open.remove(&xid)) {
            work.add(part);
        }
        for update in &work.catalog_updates {
            self.catalog.commit(update);
        }
        let (client_writes, is_labs_own) = self.take_client_writes(&mut work);
        if record.lsn < self.from {
            if !is_labs_own {
                self.add_unlisted(ending.time_us);
            }
            return;
        }

        self.is_overwritten = self.overwritten_since_us.is_some_and(|since| ending.time_us >= since);
        self.client_writes += client_writes;
        if is_labs_own {
            return;
        }

        // A transaction that seems to have done nothing may have done it all before the scan.
        self.is_any_partial |= !self.has_begun_within_scan(&ending);
        work.rows.retain(|(_, rows)| rows.total() > 0);
        if work.rows.is_empty() && !work.has_ddl {
            return self.add_unlisted(ending.time_us);
        }

        self.transactions += 1;
        for (file, rows) in &work.rows {
            self.rows.entry(*file).or_default().add(*rows);
        }
        if self.latest.len() == MAX_LISTED
            && let Some(oldest) = self.latest.pop_front()
        {
            self.add_unlisted(oldest.time_us);
        }
        self.latest.push_back(Committed {
            xid: ending.xid,
            lsn: record.lsn,
            time_us: ending.time_us,
            rows: work.rows,
        });
    }

    fn add_unlisted(&mut self, time_us: i64) {
        let times = &mut self.unlisted_times_us;
        times.insert(times.partition_point(|earlier| *earlier <= time_us), time_us);
        if times.len() > MAX_LISTED {
            times.pop_front();
        }
    }

    /// Removes the rows of the lab's clients from `work`. Returns their number, and whether it has nothing else.
    fn take_client_writes(&self, work: &mut Work) -> (u64, bool) {
        let mut writes = 0;
        for (file, rows) in &mut work.rows {
            if self.catalog.kind_of(*file) == Kind::Writes {
                writes += std::mem::take(&mut rows.inserted);
            }
        }

        if writes > 0 {
            // A client may change shared rows in the same transaction.
            work.rows
                .retain(|(file, rows)| rows.total() > 0 && self.catalog.kind_of(*file) != Kind::SharedRows);
        }
        let is_labs_own = (writes > 0 || work.has_ignored_rows) && work.rows.is_empty() && !work.has_ddl;
        (writes, is_labs_own)
    }

    fn has_begun_within_scan(&self, ending: &Ending) -> bool {
        // Transaction ids wrap around.
        let is_later = |first: u32| ending.xid.wrapping_sub(first).cast_signed() >= 0;
        self.first_whole_xid.is_some_and(is_later) || (self.has_passed_restart && !ending.is_prepared)
    }

    /// The table of a file may only have become known after its rows were counted.
    fn name_tables(&self, rows: impl IntoIterator<Item = (File, RowChanges)>, has_names: bool) -> Vec<TableChanges> {
        let mut tables = Vec::new();
        for (file, rows) in rows {
            if !self.toast_files.contains(&file) && !self.catalog.is_toast(file) {
                let table = TableChanges {
                    database: self.catalog.database_name(file),
                    table: self.catalog.table_name(file).filter(|_| has_names),
                    rows,
                };
                table.add_to(&mut tables);
            }
        }
        tables
    }

    /// Unless the scan `has_all_ddl` since the catalogs' own fork, their names may belong to other tables. Some rows may
    /// then have been taken for the lab's own.
    pub(super) fn finish(self, end: Lsn, has_all_ddl: bool) -> ScanResult {
        if self.is_overwritten {
            return ScanResult {
                wal: CountedWal::default(),
                needs_earlier_wal: false,
            };
        }

        let listed = |committed: &Committed| Transaction {
            xid: committed.xid,
            lsn: committed.lsn,
            time_us: Some(committed.time_us),
            tables: self.name_tables(committed.rows.iter().copied(), has_all_ddl),
            statement: None,
            is_acknowledged: false,
        };
        let count = TransactionCount {
            transactions: self.transactions,
            tables: self.name_tables(self.rows.clone(), has_all_ddl),
            latest: self.latest.iter().map(listed).collect(),
            unlisted_times_us: self.unlisted_times_us.into(),
            client_writes: self.client_writes,
            is_exact: has_all_ddl && !self.is_any_partial && !self.has_unread_database,
            unlogged_tables: self.unlogged_tables,
        };
        let lacks_name = count.tables.iter().any(|table| table.table.is_none());
        ScanResult {
            needs_earlier_wal: self.is_any_partial || self.catalog.has_missed_change || lacks_name,
            wal: CountedWal { count, end },
        }
    }
}
