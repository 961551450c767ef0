//! A differential test of `ddl`, `diff` and `resolve`: generated schemas and operations, while clients write to both
//! servers. What the lab reports must agree with `pg_dump`.

use super::servers::{Dump, LARGE_VALUE, NODES, Servers};

/// A kind of table. `@` stands for its name.
struct Shape {
    create: &'static str,
    /// The tables that it consists of. Each has the columns `id` and `v`.
    tables: &'static [&'static str],
}

const fn shape(create: &'static str, tables: &'static [&'static str]) -> Shape {
    Shape { create, tables }
}

const SHAPES: [Shape; 10] = [
    shape("CREATE TABLE @ (id int PRIMARY KEY, v text)", &["@"]),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY, v text) PARTITION BY HASH (id); \
         CREATE TABLE @_0 PARTITION OF @ FOR VALUES WITH (MODULUS 2, REMAINDER 0); \
         CREATE TABLE @_1 PARTITION OF @ FOR VALUES WITH (MODULUS 4, REMAINDER 1)",
        &["@"],
    ),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY, v text); \
         CREATE TABLE @_child (note text DEFAULT md5(random()::text), PRIMARY KEY (id)) INHERITS (@)",
        &["@", "@_child"],
    ),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY, v text); \
         CREATE TABLE @_line (id int PRIMARY KEY, v text, parent int DEFAULT 1 REFERENCES @ ON DELETE CASCADE)",
        &["@", "@_line"],
    ),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY, v text); ALTER TABLE @ OWNER TO replab_lesson, ENABLE ROW LEVEL SECURITY; \
         CREATE POLICY nobody ON @ USING (false)",
        &["@"],
    ),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY, v text); ALTER TABLE @ ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
        &["@"],
    ),
    shape("CREATE UNLOGGED TABLE @ (id int PRIMARY KEY, v text)", &["@"]),
    shape(
        "CREATE TABLE @ (id int PRIMARY KEY DEFERRABLE, v text); ALTER TABLE @ REPLICA IDENTITY FULL",
        &["@"],
    ),
    shape(
        "CREATE TABLE @ (id int, v text); ALTER TABLE @ REPLICA IDENTITY FULL",
        &["@"],
    ),
    shape(
        "CREATE TABLE @ (id int NOT NULL, v text); CREATE UNIQUE INDEX @_key ON @ (id); ALTER TABLE @ REPLICA IDENTITY USING INDEX @_key",
        &["@"],
    ),
];

/// Operations on the table `@` that must succeed, whatever its shape. `#` is a fresh number.
const SAFE: [&str; 8] = [
    "ALTER TABLE @ ADD COLUMN c# int NOT NULL DEFAULT 7",
    "ALTER TABLE @ ALTER COLUMN v TYPE varchar(10000#)",
    "ALTER TABLE @ ADD CHECK (id > -#)",
    "ALTER TABLE @ RENAME TO renamed#; CREATE VIEW @ AS SELECT * FROM renamed#; DROP VIEW @; ALTER TABLE renamed# RENAME TO @",
    "CREATE INDEX ON @ (id)",
    "TRUNCATE @ CASCADE",
    "CREATE TABLE new# (id int PRIMARY KEY, v text DEFAULT 'x'); INSERT INTO new# VALUES (1)",
    "ALTER TABLE @ ALTER COLUMN v SET DEFAULT random()::text",
];

/// Operations that would make some servers differ or stop, or that don't fit every shape.
const RISKY: [&str; 16] = [
    "ALTER TABLE @ ADD COLUMN c# timestamptz DEFAULT clock_timestamp()",
    "ALTER TABLE @ ADD COLUMN c# timestamptz DEFAULT 'now'",
    "ALTER TABLE @ ADD COLUMN c# serial",
    "ALTER TABLE @ ADD COLUMN c# json DEFAULT '{}'",
    "ALTER TABLE @ ADD COLUMN c# int GENERATED ALWAYS AS (id + 1) STORED",
    "ALTER TABLE @ ALTER COLUMN v TYPE text USING CASE WHEN id % 50 = 2 THEN random()::text ELSE v END",
    "ALTER TABLE @ RENAME COLUMN v TO old#; ALTER TABLE @ ADD COLUMN v text",
    "ALTER TABLE @ DROP COLUMN v; ALTER TABLE @ ADD COLUMN v text",
    "ALTER TABLE @ REPLICA IDENTITY NOTHING",
    "ALTER TABLE @ SET LOGGED",
    "UPDATE @ SET v = 'twice'",
    "CREATE TABLE new# AS SELECT id, v FROM @; ALTER TABLE new# REPLICA IDENTITY FULL",
    "CREATE TABLE new# (id int PRIMARY KEY DEFERRABLE, v text)",
    "CREATE TABLE new# (id int, v text)",
    "CREATE TABLE new# (id int PRIMARY KEY, v text); ALTER TABLE new# OWNER TO replab_lesson, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    "CREATE TABLE new# PARTITION OF @ FOR VALUES WITH (MODULUS 4, REMAINDER 3)",
];

/// A table that is published with a row filter.
const FILTERED: &str = "filtered";

struct Run {
    servers: Servers,
    rng: fastrand::Rng,
    /// The first table of each shape.
    roots: Vec<String>,
    /// All tables that clients write to.
    tables: Vec<String>,
    /// The schema after the last operation.
    schema: Vec<String>,
    written: u32,
}

impl Run {
    async fn start(major: u32, seed: u64) -> Option<Self> {
        let mut servers = Servers::start(major).await?;
        let rng = fastrand::Rng::with_seed(seed);
        let mut roots = vec![FILTERED.to_owned()];
        let mut tables = vec![FILTERED.to_owned()];
        let mut create = vec![SHAPES[0].create.replace('@', FILTERED)];
        for (number, shape) in SHAPES.iter().enumerate() {
            let name = format!("t{number}");
            create.push(shape.create.replace('@', &name));
            tables.extend(shape.tables.iter().map(|table| table.replace('@', &name)));
            roots.push(name);
        }

        servers.must(&format!("ddl {}", create.join("; "))).await;
        let filter = format!(
            "ALTER PUBLICATION replab DROP TABLE {FILTERED}; ALTER PUBLICATION replab ADD TABLE {FILTERED} WHERE (id > 0)"
        );
        servers.on_both(&filter).await;
        let mut run = Self {
            servers,
            rng,
            roots,
            tables,
            schema: Vec::new(),
            written: 0,
        };
        run.insert_first_rows().await;
        run.schema = run.check_identical("creating the tables").await.schema;
        Some(run)
    }

    /// Rows with keys below those of the load, where there are none.
    async fn insert_first_rows(&mut self) {
        let insert = |table: &String| {
            format!(
                "FOR n IN 1..12 LOOP BEGIN INSERT INTO {table} (id, v) SELECT n, CASE WHEN n = 2 THEN {LARGE_VALUE} ELSE 'first' END \
                 WHERE NOT EXISTS (SELECT FROM ONLY {table} WHERE id = n); \
                 EXCEPTION WHEN integrity_constraint_violation THEN NULL; END; END LOOP;"
            )
        };
        let inserts: String = self.tables.iter().map(insert).collect();
        self.servers
            .lab
            .psql("a", &format!("DO $$ BEGIN {inserts} END $$"))
            .await;
    }

    /// Also checks that the row filter holds, and that every table takes updates.
    async fn check_identical(&mut self, after: &str) -> Dump {
        self.servers.drain().await;
        let updates: String = self
            .tables
            .iter()
            .map(|table| format!("UPDATE {table} SET v = v WHERE id = 1;"))
            .collect();
        let local = format!("SET search_path = public; {updates} INSERT INTO {FILTERED} (id, v) VALUES (0, 'local')");
        self.servers.lab.psql("a", &local).await;
        let [mut a, b] = self.servers.dumps().await;
        assert_eq!(a.rows.extract_if(.., |row| row.contains("'local'")).count(), 1);
        assert!(
            a == b,
            "a and b differ after {after}: {:#?}\n{}",
            a.differences(&b),
            self.servers.lab.journal()
        );

        self.servers
            .lab
            .psql("a", &format!("DELETE FROM {FILTERED} WHERE id = 0"))
            .await;
        a
    }

    async fn under_load(&mut self, command: &str, new_table: Option<&String>) -> Result<String, String> {
        // The table that the command names gets half of the writes.
        let named = self
            .tables
            .iter()
            .chain(new_table)
            .filter(|table| command.contains(table.as_str()));

        let tables = self
            .tables
            .iter()
            .chain(named.cycle().take(self.tables.len()))
            .cloned()
            .collect();
        let load = self.servers.start_load(tables, self.rng.u64(..)).await;
        let result = self.servers.run(command).await;
        self.written += self.servers.stop_load(load).await;
        println!("  {result:.300?}");
        result
    }

    async fn change_schema(&mut self, number: u32, is_safe: bool) {
        let operations = if is_safe { &SAFE[..] } else { &RISKY[..] };
        let table = self.rng.choice(&self.roots).unwrap();
        let text = self
            .rng
            .choice(operations)
            .unwrap()
            .replace('@', table)
            .replace('#', &number.to_string());
        let new_table = Some(format!("new{number}")).filter(|name| text.contains(name));
        let result = self.under_load(&format!("ddl {text}"), new_table.as_ref()).await;
        self.tables.extend(new_table.filter(|_| result.is_ok()));
        let schema = self.check_identical(&text).await.schema;
        if let Err(why) = result {
            assert!(!is_safe, "{text}: {why}");
            assert!(schema == self.schema, "{text} failed, and changed the schema: {why}");
        }

        self.schema = schema;
    }

    /// Makes rows of one shape differ, then has them found and repaired.
    async fn diverge_and_resolve(&mut self) {
        self.insert_first_rows().await;
        self.servers.drain().await;
        let root = self.rng.choice(&self.roots[1..]).unwrap().clone();
        for node in NODES {
            let table = self
                .rng
                .choice(
                    self.tables
                        .iter()
                        .filter(|table| table.starts_with(&root))
                        .collect::<Vec<_>>(),
                )
                .unwrap();
            let id = self.rng.u32(1..6);
            let change = match self.rng.u32(0..3) {
                0 => format!("DELETE FROM {table} WHERE id = {id}"),
                1 => format!("UPDATE {table} SET v = {LARGE_VALUE} WHERE id = {id}"),
                _ => format!("UPDATE {table} SET v = 'of {node}' WHERE id <= {id}"),
            };

            // Without the cascade, which would delete rows of the load.
            let keep_lines = format!("UPDATE {root}_line SET parent = NULL WHERE parent = {id} AND id < 100;");
            let is_referenced = *table == root && self.tables.contains(&format!("{root}_line"));
            let change = match (is_referenced, id) {
                (true, 1) => format!(
                    "INSERT INTO {root} (id, v) VALUES (20, '{node}') ON CONFLICT DO NOTHING; UPDATE {root}_line SET parent = 20 WHERE id = 3"
                ),
                (true, _) => keep_lines + &change,
                (false, _) => change,
            };
            self.servers.write_unreplicated(node, &change).await;
        }

        let before = self.servers.dumps().await;
        self.servers.must("diff a b all").await;
        let truth = if before[0] == before[1] {
            "converged"
        } else {
            "diverged"
        };
        assert_eq!(self.servers.copies(), truth, "{:#?}", before[0].differences(&before[1]));
        let keep = self.rng.usize(0..2);
        let result = self
            .under_load(&format!("resolve a b keep {} all", NODES[keep]), None)
            .await;
        result.unwrap_or_else(|why| panic!("{why}\n{}", self.servers.lab.journal()));
        let after = self.check_identical("resolve").await;

        // The load touches only the rows that it inserts itself.
        let lost: Vec<_> = before[keep]
            .rows
            .iter()
            .filter(|row| after.rows.binary_search(row).is_err())
            .collect();
        assert!(lost.is_empty(), "rows of the kept server are gone: {lost:.200?}");
        assert!(after.schema == self.schema, "resolve changed the schema");
    }
}

async fn run(major: u32, seed: u64, operations: u32) {
    println!("seed {seed}");
    let Some(mut run) = Run::start(major, seed).await else {
        return;
    };

    for number in 1..=operations {
        match number % 4 {
            0 => run.diverge_and_resolve().await,
            1 => run.change_schema(number, true).await,
            _ => run.change_schema(number, false).await,
        }
    }

    assert!(run.written > operations, "the clients wrote only {} times", run.written);
    let errors = run
        .servers
        .on_both("SELECT sum(apply_error_count) FROM pg_stat_subscription_stats")
        .await;
    assert_eq!(errors, ["0", "0"], "{}", run.servers.lab.journal());
    run.servers.lab.close().await;
}

#[lab_test(ci, multi_thread)]
async fn dumps_agree_with_what_is_reported() {
    run(18, 1, 4).await;
}

#[lab_test(nightly, multi_thread)]
async fn dumps_agree_with_what_is_reported_with_more_seeds() {
    for seed in 2..5 {
        run(18, seed, 32).await;
    }
}
