//! What a server's catalogs say about its tables and their replication.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::escape_control_chars;
use serde::Deserialize;

use crate::sql::rows::TextRows;

/// The databases that neither `initdb` nor the lab has created.
pub const OWN_DATABASES: &str =
    "SELECT datname::text FROM pg_database WHERE NOT datistemplate AND datname NOT IN ('postgres', current_database())";

pub const SUBSCRIBED_DATABASES: &str =
    "SELECT datname::text FROM pg_database d JOIN pg_subscription s ON s.subdbid = d.oid";

/// A server's tables by their full names, which are quoted where necessary.
pub type Tables = BTreeMap<String, Table>;

/// A table as one server has it.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Table {
    pub name: String,
    /// Survives a rename. It differs between servers.
    pub oid: u32,
    /// False for a partitioned table, whose partitions hold its rows.
    pub holds_rows: bool,
    /// False for an unlogged table, which can't be published.
    pub is_logged: bool,
    /// Whether the lab's publication includes it: by name, by its schema, or as a partition.
    pub is_published: bool,
    /// The entries of `pg_publication_rel` that give it a row filter or a column list.
    pub filters: BTreeSet<u32>,
    /// The subscriptions of this server that apply changes to it.
    pub subscriptions: Vec<String>,
    /// Whether row security applies to its owner. Apply workers run as the owner, and refuse such a table (manual,
    /// "Logical Replication", "Security").
    pub restricts_owner: bool,
    /// Whether a lesson owns it: reading it may run the lesson's functions.
    pub is_lesson_owned: bool,
    /// The columns of its replica identity index, or else of its primary key.
    pub key: Vec<String>,
    /// Whether a subscriber finds its rows by all their columns: REPLICA IDENTITY FULL, without a primary key that it
    /// could use.
    pub matches_whole_rows: bool,
    /// The tables that it inherits from, or is a partition of.
    pub parents: Vec<u32>,
    /// The planner's estimate of its size.
    pub pages: i64,
    /// Its columns, without generated ones, which each server computes.
    pub columns: Vec<Column>,
}

/// A column of a table.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Column {
    /// Quoted where necessary.
    pub name: String,
    /// Survives a rename.
    pub number: i16,
    /// Its type, if that is one of PostgreSQL's own and no array.
    pub builtin_type: Option<String>,
    /// False if the publication has a column list without it.
    pub is_sent: bool,
    /// Whether an insert must supply it: it is NOT NULL without a default.
    pub is_required: bool,
    /// Whether it is a serial or identity column.
    pub owns_sequence: bool,
}

impl Table {
    /// Sorted, because another server may have the columns in another order.
    pub fn column_names(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.columns.iter().map(|column| column.name.as_str()).collect();
        names.sort_unstable();
        names
    }
}

/// Reads the rows of [`ALL`]. Names are made safe for a terminal.
pub fn parse_tables(rows: &TextRows) -> Result<Tables, serde_json::Error> {
    let parse = |json: &String| {
        let mut table: Table = serde_json::from_str(json)?;
        let columns = table.columns.iter_mut().map(|column| &mut column.name);
        for name in columns.chain(&mut table.key).chain([&mut table.name]) {
            *name = escape_control_chars(name);
        }
        Ok((table.name.clone(), table))
    };
    rows.iter().flatten().flatten().map(parse).collect()
}

/// The names of the tables that hold the rows of `table`: itself, its partitions and its inheritance children.
pub fn tables_holding_rows_of<'a>(all: &'a Tables, table: &'a Table) -> BTreeSet<&'a str> {
    let children = all.values().filter(|child| child.parents.contains(&table.oid));
    let mut names: BTreeSet<&str> = children.flat_map(|child| tables_holding_rows_of(all, child)).collect();
    if table.holds_rows {
        names.insert(&table.name);
    }
    names
}

/// Each [`Table`] of this database as JSON, except the heartbeat and the markers, which the lab itself writes all the
/// time. It reads only catalogs and locks no table, unlike the view `pg_publication_tables`.
pub const ALL: &str = "\
SELECT jsonb_build_object('name', format('%I.%I', n.nspname, c.relname), 'oid', c.oid::bigint, 'pages', c.relpages,
    'holds_rows', c.relkind = 'r', 'is_logged', c.relpersistence = 'p',
    'is_published', c.relpersistence = 'p' AND coalesce(p.puballtables
        OR EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = ANY (family.oids))
        OR EXISTS (SELECT FROM pg_publication_namespace s JOIN pg_class f ON f.relnamespace = s.pnnspid
                   WHERE s.pnpubid = p.oid AND f.oid = ANY (family.oids)), false),
    'filters', ARRAY(SELECT r.oid::bigint FROM pg_publication_rel r
        WHERE r.prpubid = p.oid AND r.prrelid = ANY (family.oids) AND (r.prqual IS NOT NULL OR r.prattrs IS NOT NULL)),
    'subscriptions', ARRAY(SELECT s.subname FROM pg_subscription_rel r JOIN pg_subscription s ON s.oid = r.srsubid WHERE r.srrelid = ANY (family.oids)),
    'restricts_owner', c.relrowsecurity AND c.relforcerowsecurity AND NOT (o.rolsuper OR o.rolbypassrls),
    'is_lesson_owned', o.rolname = 'replab_lesson',
    'key', ARRAY(SELECT quote_ident(a.attname)
        FROM (SELECT * FROM pg_index i WHERE i.indrelid = c.oid AND (i.indisprimary OR i.indisreplident) ORDER BY i.indisreplident DESC LIMIT 1) i,
            unnest(i.indkey::int2[]) WITH ORDINALITY k(attnum, place), pg_attribute a
        WHERE a.attrelid = c.oid AND a.attnum = k.attnum AND k.place <= i.indnkeyatts ORDER BY k.place),
    'matches_whole_rows', c.relreplident = 'f' AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND i.indimmediate),
    'parents', ARRAY(SELECT inhparent::bigint FROM pg_inherits WHERE inhrelid = c.oid),
    'columns', ARRAY(SELECT jsonb_build_object('name', quote_ident(a.attname), 'number', a.attnum,
            'builtin_type', CASE WHEN t.typnamespace = 'pg_catalog'::regnamespace AND t.typcategory <> 'A' THEN format_type(t.oid, a.atttypmod) END,
            'is_sent', NOT EXISTS (SELECT FROM pg_publication_rel r WHERE r.prpubid = p.oid AND r.prrelid = c.oid AND a.attnum <> ALL (r.prattrs::int2[])),
            'is_required', a.attnotnull AND NOT a.atthasdef AND a.attidentity = '',
            'owns_sequence', EXISTS (SELECT FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid
                WHERE d.classid = 'pg_class'::regclass AND d.refclassid = d.classid AND d.refobjid = c.oid AND d.refobjsubid = a.attnum))
        FROM pg_attribute a JOIN pg_type t ON t.oid = a.atttypid
        WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped AND a.attgenerated = '' ORDER BY a.attnum))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_roles o ON o.oid = c.relowner
    LEFT JOIN pg_publication p ON p.pubname = 'replab',
    LATERAL (SELECT c.oid || ARRAY(SELECT relid::oid FROM pg_partition_ancestors(c.oid)) AS oids) family
WHERE c.relkind IN ('r', 'p') AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND NOT (n.nspname = 'replab' AND c.relname IN ('heartbeat', 'passed'))";
