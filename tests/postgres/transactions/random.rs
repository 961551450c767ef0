//! Random transactions of a user's, of which a failover loses the later ones. The generator keeps its own log of the rows
//! that each of them changes, and the lab's count has to equal that log.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use replab_data::failover::transactions::{RowChanges, TransactionCount};
use replab_data::work::writer::WriterPlan;

use super::{until_caught_up, until_counted};
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::harness::{Harness, usual_shape};

const DATABASES: [&str; 2] = ["lab", "shop"];
const TRANSACTIONS_BEFORE_FORK: usize = 25;
const TRANSACTIONS_AFTER_FORK: usize = 80;
/// It can't be compressed, so it goes into the TOAST table.
const LARGE_VALUE: &str = "(SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 400))";

/// The changed rows, by database and table.
type Log = BTreeMap<(String, String), RowChanges>;

#[derive(Clone)]
struct Table {
    database: &'static str,
    /// With its schema.
    name: String,
    /// If so, it has the partitions `NAME_0` and `NAME_1`, for the even and the odd ids.
    is_partitioned: bool,
    ids: BTreeSet<u32>,
}

/// What a rollback restores.
#[derive(Clone, Default)]
struct State {
    tables: Vec<Table>,
    log: Log,
    /// How many statements have changed rows or the schema.
    changes: u64,
}

impl State {
    fn rows(&mut self, table: usize, id: u32) -> &mut RowChanges {
        let table = &self.tables[table];
        let mut name = table.name.clone();
        if table.is_partitioned {
            name += ["_0", "_1"][id as usize % 2];
        }
        self.changes += 1;
        self.log.entry((table.database.to_owned(), name)).or_default()
    }

    fn insert(&mut self, table: usize, id: u32) {
        self.tables[table].ids.insert(id);
        self.rows(table, id).inserted += 1;
    }

    fn delete(&mut self, table: usize, id: u32) {
        self.tables[table].ids.remove(&id);
        self.rows(table, id).deleted += 1;
    }
}

struct Generator {
    rng: Rng,
    state: State,
    /// For ids and names, none of which is used twice.
    next_number: u32,
    committed: u64,
}

impl Generator {
    fn numbers(&mut self, count: u32) -> (u32, u32) {
        self.next_number += count;
        (self.next_number - count, self.next_number - 1)
    }

    fn create_table(&mut self, database: &'static str, is_partitioned: bool) -> String {
        let (number, _) = self.numbers(1);
        let (schema, mut sql) = match self.rng.u8(..3) {
            0 => (format!("s{number}"), format!("CREATE SCHEMA s{number}; ")),
            _ => ("public".to_owned(), String::new()),
        };
        let name = format!("{schema}.t{number}");
        sql += &format!("CREATE TABLE {name} (id int, half int, note text, PRIMARY KEY (id, half))");
        if is_partitioned {
            sql += " PARTITION BY LIST (half)";
            for half in 0..2 {
                sql += &format!("; CREATE TABLE {name}_{half} PARTITION OF {name} FOR VALUES IN ({half})");
            }
        }

        self.state.changes += 1;
        self.state.tables.push(Table {
            database,
            name,
            is_partitioned,
            ids: BTreeSet::new(),
        });
        sql
    }

    fn change_schema(&mut self, index: usize) -> String {
        let table = self.state.tables[index].clone();
        let name = &table.name;
        let (number, _) = self.numbers(1);
        let is_last = self.tables_of(table.database).len() == 1;
        self.state.changes += 1;
        match self.rng.u8(..7) {
            0 => {
                self.state.tables[index].ids.clear();
                format!("TRUNCATE {name}")
            }
            // This copies every row into a new file.
            1 => format!("ALTER TABLE {name} ADD c{number} float DEFAULT random()"),
            2 => format!("CREATE INDEX ON {name} (half)"),
            3 if !is_last => {
                self.state.tables.remove(index);
                format!("DROP TABLE {name}")
            }
            4 if !table.is_partitioned => {
                let renamed = format!("{}.t{number}", name.split('.').next().unwrap());
                if let Some(rows) = self.state.log.remove(&(table.database.to_owned(), name.clone())) {
                    self.state
                        .log
                        .insert((table.database.to_owned(), renamed.clone()), rows);
                }
                self.state.tables[index].name = renamed;
                format!("ALTER TABLE {name} RENAME TO t{number}")
            }
            _ => {
                let is_partitioned = self.rng.bool();
                self.create_table(table.database, is_partitioned)
            }
        }
    }

    fn tables_of(&self, database: &str) -> Vec<usize> {
        let all = 0..self.state.tables.len();
        all.filter(|index| self.state.tables[*index].database == database)
            .collect()
    }

    fn statement(&mut self, database: &str) -> String {
        let table = self.rng.choice(self.tables_of(database)).unwrap();
        let name = self.state.tables[table].name.clone();
        let old = self.state.tables[table].ids.clone().into_iter();
        let count = self.rng.usize(1..20);
        let old = self.rng.choose_multiple(old, count);
        let listed = old.iter().fold("0".to_owned(), |list, id| format!("{list}, {id}"));
        let note = if self.rng.u8(..4) == 0 { LARGE_VALUE } else { "'short'" };

        let kind = self.rng.u8(..8);
        let count = self.rng.u32(1..if kind == 1 { 900 } else { 12 });
        let (first, last) = self.numbers(count);
        let new_rows = format!("SELECT g, g % 2, {note} FROM generate_series({first}, {last}) g");
        if kind < 4 {
            (first..=last).for_each(|id| self.state.insert(table, id));
        }
        if matches!(kind, 2 | 4) {
            for id in &old {
                self.state.rows(table, *id).updated += 1;
            }
        }

        let upsert = format!(
            "INSERT INTO {name} (id, half, note) {new_rows} UNION ALL SELECT id, half, 'again' FROM {name} \
             WHERE id IN ({listed}) ON CONFLICT (id, half)"
        );
        match kind {
            0 => format!("INSERT INTO {name} (id, half, note) {new_rows}"),
            1 => format!(
                "COPY {name} (id, half) FROM PROGRAM 'for i in $(seq {first} {last}); do echo $i,$((i % 2)); done' CSV"
            ),
            2 => format!("{upsert} DO UPDATE SET note = {note}"),
            3 => format!("{upsert} DO NOTHING"),
            4 => format!("UPDATE {name} SET note = {note} WHERE id IN ({listed})"),
            5 => {
                for id in old {
                    self.state.delete(table, id);
                }
                format!("DELETE FROM {name} WHERE id IN ({listed})")
            }
            6 => format!("SELECT FROM {name} WHERE id IN ({listed}) FOR UPDATE"),
            _ => self.change_schema(table),
        }
    }

    /// Statements, some of them within savepoints that are released or rolled back.
    fn block(&mut self, database: &str, depth: u8) -> String {
        let mut statements = Vec::new();
        for _ in 0..self.rng.u8(1..4) {
            if depth == 2 || self.rng.u8(..4) > 0 {
                statements.push(self.statement(database));
                continue;
            }

            let before = self.state.clone();
            statements.push(format!("SAVEPOINT s; {}", self.block(database, depth + 1)));
            if self.rng.bool() {
                self.state = before;
                statements.push("ROLLBACK TO s".to_owned());
            }
            statements.push("RELEASE s".to_owned());
        }
        statements.join("; ")
    }

    async fn run_transaction(&mut self, harness: &mut Harness) {
        let database = self.rng.choice(DATABASES).unwrap();
        let before = self.state.clone();
        let block = self.block(database, 0);
        let is_committed = self.rng.u8(..5) > 0;
        if is_committed {
            self.committed += u64::from(self.state.changes > before.changes);
        } else {
            self.state = before;
        }

        let sql = format!("BEGIN; {block}; {}", if is_committed { "COMMIT" } else { "ROLLBACK" });
        run(harness, database, &sql).await;
        // None of these is a transaction of the user's, as far as the WAL goes.
        if let Some(sql) = ["CHECKPOINT", "VACUUM"].get(self.rng.usize(..30)) {
            run(harness, database, sql).await;
        }
    }
}

async fn run(harness: &mut Harness, database: &str, sql: &str) {
    println!("{database}: {sql}");
    harness.psql_in(database, "p", sql, |_| ()).await.unwrap();
}

fn log_of(count: &TransactionCount) -> Log {
    let name = |name: &Option<String>| name.clone().unwrap_or_default();
    let tables = count.tables.iter();
    tables
        .map(|table| ((name(&table.database), name(&table.table)), table.rows))
        .collect()
}

/// With an odd seed, s1 is promoted first and creates tables too, which get the same oids as p's.
async fn counts_equal_the_log(mut harness: Harness, seed: u64) {
    let mut generator = Generator {
        rng: Rng::with_seed(seed),
        state: State::default(),
        next_number: 1,
        committed: 0,
    };
    run(&mut harness, "lab", "CREATE DATABASE shop").await;
    run(&mut harness, "lab", "CREATE TABLE public.slow (id int)").await;
    for (database, is_partitioned) in DATABASES.into_iter().flat_map(|name| [(name, false), (name, true)]) {
        run(
            &mut harness,
            database,
            &generator.create_table(database, is_partitioned),
        )
        .await;
    }

    // Two transactions begin several segments before the fork. Only one of them will commit.
    for session in ["long", "open"] {
        harness.command(&format!("sql p:{session} BEGIN")).await;
        let insert = format!("sql p:{session} INSERT INTO public.slow SELECT generate_series(1, 25000)");
        harness.command(&insert).await;
    }
    for _ in 0..TRANSACTIONS_BEFORE_FORK {
        generator.run_transaction(&mut harness).await;
    }
    until_caught_up(&mut harness, "s1").await;
    harness.command("cut p | s1 s2").await;

    let is_promoted_first = seed % 2 == 1;
    if is_promoted_first {
        harness.command("promote s1").await;
        let others = (0..40).map(|number| format!("CREATE TABLE public.other{number} AS SELECT 'text'::text;"));
        harness.psql("s1", &others.collect::<Vec<_>>().concat()).await;
    }

    generator.state.log.clear();
    generator.committed = 0;
    for _ in 0..TRANSACTIONS_AFTER_FORK {
        generator.run_transaction(&mut harness).await;
    }
    harness
        .command("sql p:long DELETE FROM public.slow WHERE id <= 7")
        .await;
    harness.command("sql p:long COMMIT").await;
    let slow = RowChanges {
        inserted: 25_000,
        updated: 0,
        deleted: 7,
    };
    let mut log = generator.state.log;
    log.insert(("lab".to_owned(), "public.slow".to_owned()), slow);

    harness.command("kill p").await;
    if !is_promoted_first {
        harness.command("failover").await;
    }
    let count = until_counted(&mut harness, "p").await;
    assert_eq!(log_of(&count), log, "seed {seed}");
    assert_eq!((count.transactions, count.is_exact), (generator.committed + 1, true));
    assert_eq!(log_of(&harness.model().lost_transactions().unwrap()), log);
    harness.close().await;
}

/// `REPLAB_SEED` chooses other transactions.
async fn check(in_docker: bool, major: u32, default_seed: u64) {
    let (topology, writer) = usual_shape(WriterPlan::default());
    let harness = if in_docker {
        Harness::in_docker(major, topology, writer).await
    } else {
        Harness::of_processes_on(major, topology, writer).await
    };
    let seed = std::env::var("REPLAB_SEED").map_or(default_seed, |seed| seed.parse().unwrap());
    if let Some(harness) = harness {
        counts_equal_the_log(harness, seed).await;
    }
}

#[lab_test(short, multi_thread, without_docker)]
async fn as_processes_15() {
    check(false, 15, 1).await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn as_processes_18() {
    check(false, 18, 2).await;
}

#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn in_docker_15() {
    check(true, 15, 4).await;
}

#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn in_docker_18() {
    check(true, 18, 3).await;
}

#[lab_test(nightly, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn in_docker_19() {
    check(true, 19, 5).await;
}
