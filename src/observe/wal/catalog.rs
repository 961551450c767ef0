//! Which table each file belongs to. It starts with a running server's catalogs, and follows the changes that the WAL
//! makes to `pg_class`, `pg_namespace` and `pg_database`.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::escape_control_chars;
use replab_pg::control::{DatabaseCatalog, Relation};

use super::heap::{self, Change};
use super::record::{Block, Cursor, File, Record};

// The oids that are the same in every database. A catalog's file has the same number until it is rewritten.
const PG_TOAST_SCHEMA: u32 = 99;
const PG_CLASS: u32 = 1259;
const PG_DATABASE: u32 = 1262;
const PUBLIC_SCHEMA: u32 = 2200;
const PG_NAMESPACE: u32 = 2615;
const FIRST_USER_OID: u32 = 16384;
/// The catalogs that change without any DDL of the user's, and their TOAST tables: statistics, which autovacuum
/// collects, and the state of subscriptions, which the lab and the apply workers change.
const SELF_MAINTAINED: [u32; 10] = [1214, 2619, 2840, 3429, 3430, 4181, 4183, 6000, 6100, 6102];

const NAME_BYTES: usize = 64;
/// The columns of `pg_class` between `relnamespace` and `relfilenode`.
const BYTES_BEFORE_FILENODE: usize = 16;

/// What the rows in a file mean for the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A table of the user's, or a file of which nothing is known.
    Table,
    Catalog,
    /// `replab.writes`, which gets one row for each write of the lab's clients.
    Writes,
    /// `replab.items`, which both the lab's clients and the user change.
    SharedRows,
    /// TOAST tables, the lab's bookkeeping, and the copy that a rewrite of a table is filling.
    Ignored,
}

/// A new version of a row, which only counts once its transaction has committed.
#[derive(Debug)]
pub(super) struct CatalogUpdate {
    file: File,
    columns: Vec<u8>,
}

/// The keys of the maps begin with the oid of the database.
#[derive(Debug, Default)]
pub(super) struct Catalog {
    databases: BTreeMap<u32, String>,
    schemas: BTreeMap<(u32, u32), String>,
    /// The oid of each file's table.
    files: BTreeMap<File, u32>,
    tables: BTreeMap<(u32, u32), Relation>,
    /// The files that a rewrite is filling. They belong to the rewritten table once the copy has been dropped.
    copies: BTreeSet<File>,
    /// Whether a change to a catalog couldn't be decoded, so that some names may be missing or outdated.
    pub(super) has_missed_change: bool,
    /// The rows of the three catalogs that the WAL has shown, by page and item.
    rows: BTreeMap<(File, u32, u16), Vec<u8>>,
}

impl Catalog {
    pub(super) fn new(databases: &[DatabaseCatalog]) -> Self {
        let mut catalog = Self::default();
        for database in databases {
            catalog.databases.insert(database.oid, database.name.clone());
            for (oid, name) in &database.schemas {
                catalog.schemas.insert((database.oid, *oid), name.clone());
            }
            for relation in &database.relations {
                catalog.add_relation(database.oid, relation.clone(), true);
            }
        }
        catalog
    }

    fn oid_of(&self, file: File) -> Option<u32> {
        let own_number = (file.filenode < FIRST_USER_OID).then_some(file.filenode);
        own_number.or_else(|| self.files.get(&file).copied())
    }

    fn table_of(&self, file: File) -> Option<&Relation> {
        self.tables.get(&(file.database, self.oid_of(file)?))
    }

    fn schema_name(&self, database: u32, oid: u32) -> Option<&str> {
        let name = self.schemas.get(&(database, oid)).map(String::as_str);
        name.or((oid == PUBLIC_SCHEMA).then_some("public"))
    }

    pub(super) fn database_name(&self, file: File) -> Option<String> {
        self.databases.get(&file.database).cloned()
    }

    /// With its schema, if that is known.
    pub(super) fn table_name(&self, file: File) -> Option<String> {
        let table = self.table_of(file)?;
        Some(match self.schema_name(file.database, table.schema) {
            Some(schema) => format!("{schema}.{}", table.name),
            None => table.name.clone(),
        })
    }

    pub(super) fn is_toast(&self, file: File) -> bool {
        self.table_of(file).is_some_and(|table| table.schema == PG_TOAST_SCHEMA)
    }

    pub(super) fn kind_of(&self, file: File) -> Kind {
        let oid = self.oid_of(file);
        if self.copies.contains(&file) || oid.is_some_and(|oid| SELF_MAINTAINED.contains(&oid)) {
            return Kind::Ignored;
        }
        if file.database == 0 || oid.is_some_and(|oid| oid < FIRST_USER_OID) {
            return Kind::Catalog;
        }

        let Some(table) = self.table_of(file) else {
            return Kind::Table;
        };
        match (self.schema_name(file.database, table.schema), table.name.as_str()) {
            _ if table.schema == PG_TOAST_SCHEMA => Kind::Ignored,
            (Some("replab"), "writes") => Kind::Writes,
            (Some("replab"), "items") => Kind::SharedRows,
            (Some("replab"), "heartbeat" | "marker" | "changes" | "passed") | (Some("replab_exam"), _) => Kind::Ignored,
            _ => Kind::Table,
        }
    }

    /// A file with this number was created. The server whose catalogs were read may have another one.
    pub(super) fn forget_file(&mut self, file: File) {
        self.files.remove(&file);
        self.copies.remove(&file);
    }

    fn is_followed(&self, block: &Block) -> bool {
        block.is_main_fork && matches!(self.oid_of(block.file), Some(PG_CLASS | PG_NAMESPACE | PG_DATABASE))
    }

    /// Keeps the rows in a record's images of the three catalogs, because a later update may only log what it changes.
    pub(super) fn read_images(&mut self, record: &Record) {
        for block in record.blocks.iter().flatten() {
            if !block.image.is_empty() && self.is_followed(block) {
                for (item, columns) in heap::rows_on_page(block.image) {
                    self.rows.insert((block.file, block.number, item), columns.to_vec());
                }
            }
        }
    }

    /// Follows a change to a catalog. Call [`Self::read_images`] first.
    pub(super) fn follow(&mut self, record: &Record, change: Change) -> Option<CatalogUpdate> {
        let block = record.blocks[0].filter(|block| self.is_followed(block))?;
        let file = block.file;
        match change {
            Change::Insert { item, .. } => {
                let columns = self.store_row(&block, item, 0, None)?;
                self.learn(file, &columns, true);
                let (copy, _) = self.copy_described_by(file, &columns)?;
                self.copies.insert(copy);
            }
            Change::Delete { item } => {
                let columns = self.rows.get(&(file, block.number, item))?.clone();
                self.learn(file, &columns, false);
                // The update that gives a rewritten table its new file may only log the changed bytes. Dropping the copy
                // comes right after it, and its row is always known.
                let (copy, table) = self.copy_described_by(file, &columns)?;
                self.copies.remove(&copy);
                self.files.insert(copy, table);
            }
            Change::Update {
                old_item,
                new_item,
                flags,
            } => {
                let old_page = record.blocks[1].unwrap_or(block).number;
                let old = self.rows.get(&(file, old_page, old_item)).cloned();
                if let Some(old) = &old {
                    self.learn(file, old, false);
                }
                let columns = self.store_row(&block, new_item, flags, old.as_deref())?;
                self.learn(file, &columns, false);
                return Some(CatalogUpdate { file, columns });
            }
            Change::MultiInsert { .. } | Change::UndoInsert => {}
        }
        None
    }

    pub(super) fn commit(&mut self, update: &CatalogUpdate) {
        self.learn(update.file, &update.columns, true);
    }

    /// If this row of a catalog is that of a rewrite's copy: its first file, and the oid of the rewritten table.
    fn copy_described_by(&self, catalog: File, columns: &[u8]) -> Option<(File, u32)> {
        if self.oid_of(catalog) != Some(PG_CLASS) {
            return None;
        }

        let relation = parse_relation(columns)?;
        let file = File {
            database: catalog.database,
            filenode: relation.oid,
        };
        Some((file, rewritten_table(&relation)?))
    }

    /// Returns the columns of a record's new row. A record with an image of the page doesn't log the row again.
    fn store_row(&mut self, block: &Block, item: u16, flags: u8, old: Option<&[u8]>) -> Option<Vec<u8>> {
        let key = (block.file, block.number, item);
        if block.image.is_empty() {
            match heap::new_row(block, flags, old) {
                Some(columns) => self.rows.insert(key, columns),
                None => self.rows.remove(&key),
            };
        }
        self.has_missed_change |= !self.rows.contains_key(&key);
        self.rows.get(&key).cloned()
    }

    /// A name that is known already only changes if `replaces` is set.
    fn learn(&mut self, file: File, columns: &[u8], replaces: bool) -> Option<()> {
        let (oid, name) = parse_oid_and_name(&mut Cursor(columns))?;
        match self.oid_of(file)? {
            PG_DATABASE => insert(&mut self.databases, oid, name, replaces),
            PG_NAMESPACE => insert(&mut self.schemas, (file.database, oid), name, replaces),
            _ => self.add_relation(file.database, parse_relation(columns)?, replaces),
        }
        Some(())
    }

    fn add_relation(&mut self, database: u32, relation: Relation, replaces: bool) {
        let file = File {
            database,
            filenode: relation.filenode,
        };
        // A rewrite ends by giving its copy the table's old file, whose rows still belong to the table.
        insert(
            &mut self.files,
            file,
            relation.oid,
            rewritten_table(&relation).is_none(),
        );
        insert(&mut self.tables, (database, relation.oid), relation, replaces);
    }
}

fn insert<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V, replaces: bool) {
    if replaces || !map.contains_key(&key) {
        map.insert(key, value);
    }
}

/// All three catalogs begin with these two columns.
fn parse_oid_and_name(columns: &mut Cursor) -> Option<(u32, String)> {
    let oid = columns.u32()?;
    let name = columns.take(NAME_BYTES)?.split(|byte| *byte == 0).next()?;
    Some((oid, escape_control_chars(&String::from_utf8_lossy(name))))
}

/// Reads a row of `pg_class`.
fn parse_relation(columns: &[u8]) -> Option<Relation> {
    let mut columns = Cursor(columns);
    let (oid, name) = parse_oid_and_name(&mut columns)?;
    let schema = columns.u32()?;
    columns.take(BYTES_BEFORE_FILENODE)?;
    Some(Relation {
        oid,
        filenode: columns.u32()?,
        schema,
        name,
    })
}

/// `ALTER TABLE`, `VACUUM FULL` and `REFRESH MATERIALIZED VIEW` copy the rows into a table that is named after the
/// original's oid. None for any other table.
fn rewritten_table(copy: &Relation) -> Option<u32> {
    copy.name.strip_prefix("pg_temp_")?.parse().ok()
}
