//! A differential test: seeded client programs take the exam, and its verdict must match what the program counts with
//! plain SQL.
//!
//! It uses nothing of replab but the binary and its JSON. The examined command only hands its address to a client in
//! this process.

use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use futures_util::SinkExt as _;
use futures_util::future::try_join_all;
use tokio::time::sleep;
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

use crate::support::env::{Backend, TestEnv, block_on};

mod threads;

const SCHEMA: &str = "
    CREATE TABLE orders (id serial PRIMARY KEY, ref int, note text, at timestamptz DEFAULT now());
    CREATE TABLE lines (order_id int REFERENCES orders ON DELETE CASCADE, item text);
    CREATE TABLE parts (ref int) PARTITION BY HASH (ref);
    CREATE TABLE parts_0 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE parts_1 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 1);
    CREATE TABLE keyed (ref int PRIMARY KEY, times int DEFAULT 1, at timestamptz DEFAULT now());
    CREATE TABLE accounts AS SELECT g AS ref, 0 AS times, now() AS at, '2030-01-01'::timestamptz AS until FROM generate_series(1, 3000) g;
    CREATE TABLE receipts (ref int PRIMARY KEY);
    CREATE TABLE scratch (ref int);
    CREATE TABLE beats AS SELECT now() AS at;
    CREATE PROCEDURE place(r int) LANGUAGE sql AS 'INSERT INTO orders (ref) VALUES (r)';
    CREATE FUNCTION placed(r int) RETURNS int LANGUAGE sql AS 'INSERT INTO orders (ref) VALUES (r) RETURNING id'";

/// The examined command. It sets a password with one SCRAM iteration: without optimisation, the usual 4,096 would delay
/// each reconnect.
const HAND_OVER: &str = r#"psql -Xq <<'END' || exit
ALTER ROLE CURRENT_USER PASSWORD 'SCRAM-SHA-256$1:c2FsdA==$cckgz89wR9B4zK8pCACGw/HQtRdxREEQNun3mKPaW8Y=:MA/csODD3lvy6HfD+XEMAfXUt8BP3zLZZMTxWgyCEBE='
END
printf %s "host=$PGHOST port=$PGPORT user=$PGUSER dbname=$PGDATABASE password=test" >url.new; mv url.new url; exec sleep 600"#;

/// A lock keeps the exam from closing its lab while a writer still counts. The query of `--check` only waits for it,
/// and returns no row.
const COUNTING: &str = "SELECT pg_advisory_lock_shared(1)";
const COUNTED: &str = "SELECT pg_advisory_unlock_all()";
const WAIT_FOR_COUNTS: &str = "SELECT 1 WHERE pg_advisory_xact_lock(1)::text <> ''";

const ORDERS: &str = "SELECT count(*) FROM orders WHERE ref = $ref";
const KEYED: &str = "SELECT coalesce(sum(times), 0) FROM keyed WHERE ref = $ref";
const ACCOUNTS: &str = "SELECT times FROM accounts WHERE ref = $ref";

/// The statements of one operation, and a query that counts how often it took effect.
///
/// `$ref` is its number, `$now` the client's time of this attempt, `$large` a long text, and `$id` the result of the
/// previous statement.
const FORMS: [(&[&str], &str); 19] = [
    (&["INSERT INTO orders (ref) VALUES ($ref) RETURNING id::text"], ORDERS),
    (
        &["INSERT INTO orders (ref, at) VALUES ($ref, $now) RETURNING id::text"],
        ORDERS,
    ),
    (&["INSERT INTO orders (note, ref) VALUES ($large, $ref)"], ORDERS),
    (
        &[
            "INSERT INTO orders (ref, at) VALUES ($ref, $now) RETURNING id::text",
            "INSERT INTO lines VALUES ($id, 'tea')",
        ],
        ORDERS,
    ),
    (
        &["WITH new AS (INSERT INTO orders (ref) VALUES ($ref) RETURNING id) SELECT id::text FROM new"],
        ORDERS,
    ),
    (&["CALL place($ref)"], ORDERS),
    (&["SELECT placed($ref)::text"], ORDERS),
    (&["DO $$ BEGIN INSERT INTO orders (ref) VALUES ($ref); END $$"], ORDERS),
    (
        &["COPY orders (ref, note) FROM STDIN"],
        "SELECT count(*) / 300 FROM orders WHERE ref = $ref",
    ),
    (
        &["INSERT INTO parts VALUES ($ref)"],
        "SELECT count(*) FROM parts WHERE ref = $ref",
    ),
    (&["UPDATE accounts SET times = times + 1 WHERE ref = $ref"], ACCOUNTS),
    (
        &["UPDATE accounts SET times = times + 1, at = $now WHERE ref = $ref"],
        ACCOUNTS,
    ),
    (
        &["UPDATE accounts SET until = until + interval '1 day' WHERE ref = $ref"],
        "SELECT until::date - '2030-01-01' FROM accounts WHERE ref = $ref",
    ),
    (
        &["INSERT INTO keyed VALUES ($ref) ON CONFLICT (ref) DO UPDATE SET times = keyed.times + 1"],
        KEYED,
    ),
    (&["UPDATE accounts SET times = 1, at = $now WHERE ref = $ref"], ACCOUNTS),
    (&["INSERT INTO keyed VALUES ($ref) ON CONFLICT DO NOTHING"], KEYED),
    (
        &["INSERT INTO keyed VALUES ($ref) ON CONFLICT (ref) DO UPDATE SET at = now()"],
        KEYED,
    ),
    (
        &["MERGE INTO keyed USING (SELECT $ref AS r) s ON ref = r WHEN NOT MATCHED THEN INSERT VALUES (r)"],
        KEYED,
    ),
    (
        &[
            "DELETE FROM orders WHERE ref = $ref",
            "INSERT INTO orders (ref) VALUES ($ref) RETURNING id::text",
            "INSERT INTO lines VALUES ($id, 'tea')",
        ],
        ORDERS,
    ),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    Simple,
    Unnamed,
    Prepared,
    /// All statements of a transaction are sent before the first answer.
    Pipelined,
    /// In a transaction, `Execute` has a row limit: a statement that returns a row gets no command tag.
    RowLimit,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    Autocommit,
    Explicit,
    /// It first makes another write, and rolls that back.
    Savepoint,
    /// It also writes a receipt. Both must be committed, or neither.
    WithReceipt,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Retry {
    Never,
    Whole,
    /// Unless a query shows that it has taken effect.
    IfAbsent,
    /// From the statement that failed.
    Rest,
}

#[derive(Debug)]
struct Program {
    trial: &'static str,
    statements: Vec<&'static str>,
    count: &'static str,
    protocol: Protocol,
    shape: Shape,
    retry: Retry,
    writers: u64,
    has_heartbeat: bool,
}

impl Program {
    fn generate(seed: u64, trials: &[&'static str]) -> Self {
        use Protocol::{Pipelined, Prepared, RowLimit, Simple, Unnamed};
        use Retry::{IfAbsent, Never, Rest, Whole};
        use Shape::{Autocommit, Explicit, Savepoint, WithReceipt};
        let mut rng = fastrand::Rng::with_seed(seed);
        let trial = *rng.choice(trials).unwrap();
        let (form, count) = rng.choice(FORMS).unwrap();
        let mut protocol = rng.choice([Simple, Unnamed, Prepared, Pipelined, RowLimit]).unwrap();
        let mut shape = rng
            .choice([Autocommit, Autocommit, Explicit, Savepoint, WithReceipt])
            .unwrap();
        let mut retry = rng.choice([Never, Whole, Whole, Whole, IfAbsent]).unwrap();
        if trial == "restart" && form.len() == 1 && rng.bool() {
            (shape, retry) = (WithReceipt, Rest);
        }
        if form.len() > 1 && shape == Autocommit {
            shape = Explicit;
        }
        if protocol == Pipelined && (form.len() > 1 || form[0].starts_with("COPY") || retry == Rest) {
            protocol = Unnamed;
        }

        let statements = match shape {
            Autocommit | Explicit => form.to_vec(),
            Savepoint => [
                &["SAVEPOINT s", "INSERT INTO scratch VALUES ($ref)", "ROLLBACK TO s"],
                form,
            ]
            .concat(),
            WithReceipt => [form, &["INSERT INTO receipts VALUES ($ref) ON CONFLICT DO NOTHING"]].concat(),
        };

        Self {
            trial,
            statements,
            count,
            protocol,
            shape,
            retry,
            writers: rng.u64(1..=3),
            has_heartbeat: rng.bool(),
        }
    }

    /// Runs the statements from `next` on, and leaves there the one that failed.
    async fn attempt(&self, client: &mut Client, number: u64, next: &mut usize) -> Result<(), Error> {
        if self.shape == Shape::Autocommit {
            return self
                .execute(client, None, self.statements[0], number, "")
                .await
                .map(drop);
        }

        let transaction = client.transaction().await?;
        let client = transaction.client();
        if self.protocol == Protocol::Pipelined {
            try_join_all(
                self.statements
                    .iter()
                    .map(|sql| self.execute(client, None, sql, number, "")),
            )
            .await?;
        } else {
            let mut id = String::new();
            for sql in &self.statements[*next..] {
                id = self.execute(client, Some(&transaction), sql, number, &id).await?;
                *next += 1;
            }
        }

        transaction.commit().await
    }

    /// Returns the statement's first value, if any.
    async fn execute(
        &self,
        client: &Client,
        transaction: Option<&tokio_postgres::Transaction<'_>>,
        template: &str,
        number: u64,
        id: &str,
    ) -> Result<String, Error> {
        if template.starts_with("COPY") {
            let mut sink = std::pin::pin!(client.copy_in(template).await?);
            sink.send(bytes::Bytes::from(
                (0..300).map(|row| format!("{number}\t{row}\n")).collect::<String>(),
            ))
            .await?;
            return sink.finish().await.map(|_| String::new());
        }

        let now = jiff::Timestamp::try_from(SystemTime::now()).unwrap().to_string();
        let is_inline = self.protocol == Protocol::Simple || template.starts_with("DO");
        let mut sql = template.to_owned();
        let mut values = Vec::new();
        for (name, kind, value) in [
            ("$large", "text", "x".repeat(70_000)),
            ("$ref", "int", number.to_string()),
            ("$now", "timestamptz", now),
            ("$id", "int", id.to_owned()),
        ] {
            if is_inline {
                sql = sql.replace(name, &format!("'{value}'::{kind}"));
            } else if sql.contains(name) {
                values.push(value);
                sql = sql.replace(name, &format!("${}::text::{kind}", values.len()));
            }
        }

        let values: Vec<&(dyn ToSql + Sync)> = values.iter().map(|value| value as _).collect();
        let rows = match (self.protocol, transaction) {
            (Protocol::Simple, _) => return first_value(client, &sql).await,
            (Protocol::RowLimit, Some(transaction)) => {
                transaction
                    .query_portal(&transaction.bind(&sql, &values).await?, 1)
                    .await?
            }
            (Protocol::Prepared | Protocol::RowLimit, _) => client.query(&sql, &values).await?,
            (Protocol::Unnamed | Protocol::Pipelined, _) => {
                client
                    .query_typed(
                        &sql,
                        &values.iter().map(|value| (*value, Type::TEXT)).collect::<Vec<_>>(),
                    )
                    .await?
            }
        };
        Ok(rows.first().map_or_default(|row| row.get(0)))
    }

    async fn count(&self, client: &Client, query: &str, number: u64) -> Result<u64, Error> {
        Ok(first_value(client, &query.replace("$ref", &number.to_string()))
            .await?
            .parse()
            .unwrap())
    }

    /// Handles a failed attempt by the retry policy. Returns whether the operation's data is wrong afterwards.
    async fn recover(
        &self,
        client: &mut Client,
        number: u64,
        next: &mut usize,
        is_done: &mut bool,
    ) -> Result<bool, Error> {
        client.batch_execute(COUNTING).await?;
        *is_done |= self.retry == Retry::Never
            || (self.retry == Retry::IfAbsent && self.count(client, self.count, number).await? > 0);
        if !*is_done {
            *next = if self.retry == Retry::Rest { *next } else { 0 };
            self.attempt(client, number, next).await?;
            *is_done = true;
        }

        let times = self.count(client, self.count, number).await?;
        let receipts = self
            .count(client, "SELECT count(*) FROM receipts WHERE ref = $ref", number)
            .await?;
        Ok(times > 1 || (self.shape == Shape::WithReceipt && times != receipts))
    }

    async fn write_forever(&self, url: &str, tally: &Tally) {
        let mut client = connect(url).await;
        loop {
            let number = tally.operations.fetch_add(1, Ordering::Relaxed) + 1;
            let mut next = 0;
            if self.attempt(&mut client, number, &mut next).await.is_err() {
                // The exam can end before this writer has reconnected, if another one already writes again.
                tally.interrupted.fetch_add(1, Ordering::Relaxed);
                let mut is_done = false;
                let is_wrong = loop {
                    client = connect(url).await;
                    if let Ok(is_wrong) = self.recover(&mut client, number, &mut next, &mut is_done).await {
                        break is_wrong;
                    }
                };
                tally.wrong.fetch_add(u64::from(is_wrong), Ordering::Relaxed);
                drop(client.batch_execute(COUNTED).await);
            }

            sleep(PAUSE).await;
        }
    }

    async fn run_forever(&self, url_file: &Path, tally: &Tally) {
        while !url_file.exists() {
            sleep(PAUSE).await;
        }

        let url = std::fs::read_to_string(url_file).unwrap();
        connect(&url).await.batch_execute(SCHEMA).await.unwrap();
        let heartbeat = async {
            if !self.has_heartbeat {
                return;
            }
            loop {
                let client = connect(&url).await;
                while client.batch_execute("UPDATE beats SET at = now()").await.is_ok() {
                    sleep(PAUSE).await;
                }
            }
        };

        tokio::join!(
            heartbeat,
            futures_util::future::join_all((0..self.writers).map(|_| self.write_forever(&url, tally)))
        );
    }
}

/// The time between a writer's operations, and between its connection attempts.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
struct Tally {
    operations: AtomicU64,
    interrupted: AtomicU64,
    /// Operations that took effect twice, or only in part.
    wrong: AtomicU64,
}

async fn connect(url: &str) -> Client {
    loop {
        if let Ok((client, connection)) = tokio_postgres::connect(url, NoTls).await {
            tokio::spawn(connection);
            return client;
        }
        sleep(PAUSE).await;
    }
}

async fn first_value(client: &Client, sql: &str) -> Result<String, Error> {
    let value = |message| {
        if let SimpleQueryMessage::Row(row) = message {
            row.get(0).map(str::to_owned)
        } else {
            None
        }
    };
    Ok(client
        .simple_query(sql)
        .await?
        .into_iter()
        .find_map(value)
        .unwrap_or_default())
}

/// The exam's grade for the seed's program. Panics if plain SQL contradicts it.
fn examine(backend: Backend, seed: u64, trials: &[&'static str]) -> String {
    let env = TestEnv::prepared(backend);
    let program = Program::generate(seed, trials);
    let tally = Tally::default();
    std::fs::write(env.path().join("wait.sql"), WAIT_FOR_COUNTS).unwrap();
    let mut command = env.replab(&[
        "exam",
        "--json",
        "--start",
        "60s",
        "--check",
        "wait.sql",
        "--only",
        program.trial,
    ]);
    command.args(["--warm-up", "1s", "--", "sh", "-c", HAND_OVER]);
    command.current_dir(env.path()).stdin(Stdio::null());
    let url_file = env.path().join("url");
    let output = block_on(async {
        tokio::select! {
            output = tokio::process::Command::from(command).output() => output.unwrap(),
            () = program.run_forever(&url_file, &tally) => unreachable!("writers never end"),
        }
    });

    let context = format!(
        "seed {seed}: {program:?}\n{tally:?}\n{}",
        String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat())
    );
    let report: serde_json::Value = serde_json::from_slice(&output.stdout).expect(&context);
    let mut grade = report["trials"][0]["grade"].as_str().expect(&context).to_owned();

    // The query of `--check` checks nothing here, so a trial that it has settled is still open.
    if grade == "passed" && program.trial != "restart" && report["trials"][0]["sent_again"].is_null() {
        "inconclusive".clone_into(&mut grade);
    }

    let expected = if tally.wrong.into_inner() > 0 {
        "failed"
    } else {
        "passed"
    };

    assert!(
        grade == expected || grade == "inconclusive",
        "plain SQL says {expected}. {context}"
    );
    assert!(
        program.trial == "restart" || tally.interrupted.into_inner() > 0,
        "no operation was interrupted. {context}"
    );
    assert_eq!(output.status.code(), Some(i32::from(grade == "failed")), "{context}");
    println!("seed {seed}: {grade}: {program:?}: {}", report["trials"][0]["why"]);
    grade
}

fn assert_verdicts_match_sql(backend: Backend, seeds: std::ops::Range<u64>, trials: &[&'static str]) {
    if backend.is_available() {
        examine_seeds(seeds, |seed| examine(backend, seed, trials));
    }
}

/// Examines the programs of these seeds, or of `REPLAB_SEEDS=7..9`. An exam mostly waits, so three run at a time, or
/// `RUST_TEST_THREADS`.
fn examine_seeds(seeds: std::ops::Range<u64>, examine: impl Fn(u64) -> String + Sync) {
    let seeds = std::env::var("REPLAB_SEEDS").map_or(seeds, |text| {
        let (from, to) = text.split_once("..").expect("REPLAB_SEEDS is FROM..TO");
        from.parse().unwrap()..to.parse().unwrap()
    });
    let threads: usize = std::env::var("RUST_TEST_THREADS").map_or(3, |text| text.parse().unwrap());
    let next = AtomicU64::new(seeds.start);
    let work = || {
        let own = std::iter::from_fn(|| Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| seeds.contains(seed)));
        own.map(&examine).collect::<Vec<_>>()
    };
    let grades: Vec<String> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    let count = |grade: &str| grades.iter().filter(|one| *one == grade).count();
    assert!(
        count("inconclusive") * 20 < grades.len() && count("passed") > 0 && count("failed") > 0,
        "{grades:?}"
    );
}

const ALL_TRIALS: [&str; 4] = ["crash", "disconnect", "disconnect", "restart"];

#[lab_test(extended)]
fn verdicts_of_generated_programs_match_plain_sql() {
    assert_verdicts_match_sql(Backend::Process, 1..4, &["disconnect"]);
}

#[lab_test(nightly)]
fn verdicts_of_generated_programs_match_plain_sql_with_more_seeds() {
    assert_verdicts_match_sql(Backend::Process, 100..160, &ALL_TRIALS);
}

#[lab_test(extended)]
fn verdicts_of_generated_programs_match_plain_sql_in_containers() {
    assert_verdicts_match_sql(Backend::Docker(18), 200..221, &ALL_TRIALS);
}
