//! Writers of two groups that change the same rows, with faults between them, and an independent reader that counts
//! what is lost.

mod repairs;
mod schemas;
mod servers;

use std::collections::{BTreeMap, BTreeSet};

use replab_cluster::primaries::subscriptions::SubscriptionState;
use replab_data::nodes::topology::Topology;
use replab_data::primaries::row_changes::WriterChanges;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_pg::sql::shared_rows;

use crate::support::harness::Harness;

const CHANGES: &str = "SELECT version, made_from, item, deletes, writer FROM replab.changes";
const ROWS: &str = "SELECT id, version FROM replab.items";

/// What a server has of everybody's changes: every version is followed back from the rows that are there, and from
/// deletions of those that aren't.
async fn counted(harness: &mut Harness, node: &str) -> Vec<WriterChanges> {
    let changes = harness.psql(node, CHANGES).await;
    let rows = harness.psql(node, ROWS).await;
    let rows: BTreeMap<&str, &str> = rows.lines().filter_map(|line| line.split_once('|')).collect();
    let mut made_from = BTreeMap::new();
    let mut writers = BTreeMap::new();
    let mut ends: Vec<&str> = rows.values().copied().collect();

    for line in changes.lines() {
        let fields: Vec<&str> = line.split('|').collect();
        let [version, from, item, deletes, writer] = fields[..] else {
            panic!("{line}")
        };
        made_from.insert(version, from);
        writers.insert(version, writer);
        if deletes == "t" && !rows.contains_key(item) {
            ends.push(version);
        }
    }

    let mut alive = BTreeSet::new();
    while let Some(version) = ends.pop() {
        if alive.insert(version) {
            ends.extend(made_from.get(version));
        }
    }

    let mut all: BTreeMap<&str, WriterChanges> = BTreeMap::new();
    for (version, writer) in writers {
        let of = all.entry(writer).or_insert_with(|| WriterChanges {
            writer: writer.to_owned(),
            ..WriterChanges::default()
        });
        of.changes += 1;
        of.lost += u64::from(!alive.contains(version));
    }

    all.into_values().collect()
}

/// Faults between or on the two primaries, with the commands that heal them.
const FAULTS: [&[&str]; 5] = [
    &["slow a b 60ms", "heal"],
    &["cut a b", "heal"],
    &["cut a -> b", "heal"],
    &["kill b", "start b"],
    &["freeze a", "thaw a"],
];

async fn run(major: u32, seed: u64) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let writer = WriterPlan {
        rate: Rate::PerSecond(60),
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(major, Topology::with_primaries(2, 0), writer).await else {
        return;
    };

    let rows = rng.u32(3..30);
    let policy = rng.choice(["off", "last-writer", "first-writer"]).unwrap();
    println!("seed {seed}: conflict policy {policy}, {rows} rows");
    harness.command(&format!("conflict-policy {policy}")).await;
    for group in ["a", "b"] {
        harness
            .command(&format!("mix 10/75/15 over {rows} rows by {group}"))
            .await;
    }

    for _ in 0..3 {
        let fault = rng.choice(FAULTS).unwrap();
        for command in fault {
            harness.command(command).await;
            let past = harness.model().shared.now;
            harness
                .until_true("a while", |m| m.shared.now.ms_since(past) > 700)
                .await;
        }
    }

    harness.command("pause by a").await;
    harness.command("pause by b").await;
    // `diff` is refused until a server that was just started has reported its subscriptions.
    let are_sampled = |m: LabModel| {
        let mut subscriptions = m.shared.subscription_status.iter();
        subscriptions.all(|one| one.state != SubscriptionState::Unseen)
    };
    harness.until_true("a sample of each subscription", are_sampled).await;
    harness.command("diff a b").await;

    harness
        .until_true("the last writes", |m| m.ledger.counts().pending == 0)
        .await;
    let copies = harness.model().shared.copies.clone().expect("a comparison").1;
    assert_eq!(copies.drained, [true; 2], "{}", harness.journal());
    harness.command("verify").await;

    for (number, node) in ["a", "b"].into_iter().enumerate() {
        let own = counted(&mut harness, node).await;
        let reported = harness
            .session
            .lab
            .group_at(number)
            .verification
            .clone()
            .expect("a verdict");

        assert_eq!(
            reported.written.as_ref(),
            Some(&own),
            "{node}, seed {seed}\n{}",
            harness.journal()
        );
        assert!(own.iter().map(|of| of.changes).sum::<u64>() > 100, "{own:?}");
        assert_eq!(reported.lost, 0, "{node}");
    }

    // A write is a row in replab.writes, whatever else it changes: both have the same ones.
    let all = "SELECT count(*), sum(hashtext(client || ' ' || seq)) FROM replab.writes";
    assert_eq!(harness.psql("a", all).await, harness.psql("b", all).await);
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn an_independent_reader_counts_the_same_on_17() {
    run(17, 1).await;
}

#[lab_test(short, multi_thread)]
async fn an_independent_reader_counts_the_same_on_18() {
    run(18, 2).await;
}

#[lab_test(extended, multi_thread)]
async fn an_independent_reader_counts_the_same_on_19() {
    run(19, 3).await;
}

/// 22 more, on each version in turn.
#[lab_test(nightly, multi_thread)]
async fn an_independent_reader_counts_the_same_with_more_seeds() {
    for seed in 4..26 {
        run(17 + (seed % 3) as u32, seed).await;
    }
}

/// Tables change on all servers while both write: no row comes to a server that lacks a column for it.
#[lab_test(short, multi_thread)]
async fn tables_change_everywhere_under_load() {
    let writer = WriterPlan {
        rate: Rate::PerSecond(300),
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), writer).await else {
        return;
    };

    harness.until_true("writes", |m| m.ledger.counts().acked > 100).await;
    for text in [
        "ALTER TABLE replab.writes ADD COLUMN note text DEFAULT 'none'",
        "ALTER TABLE replab.writes ALTER COLUMN payload TYPE varchar",
        "ALTER TABLE replab.writes DROP COLUMN note",
        "CREATE TABLE replab.notes (id int PRIMARY KEY, text text)",
    ] {
        harness.command(&format!("ddl {text}")).await;
    }

    harness.psql("a", "INSERT INTO replab.notes VALUES (1, 'from a')").await;
    harness.until_psql("b", "SELECT text FROM replab.notes", "from a").await;

    // An impossible change is rejected and has no effect.
    for (text, why) in [
        ("CREATE TABLE keyless (id int)", "primary key"),
        ("ALTER TABLE nowhere ADD a int", "42P01"),
    ] {
        // On a busy machine, the last change may still be holding a subscription up, which is another reason to refuse.
        let are_healthy = |model: LabModel| model.shared.subscription_status.iter().all(|it| it.state.is_healthy());
        harness.until_true("healthy subscriptions", are_healthy).await;
        let refused = harness.try_command(&format!("ddl {text}")).await.unwrap_err();
        assert!(refused.contains(why), "{refused}");
        assert_eq!(harness.psql("a", "SELECT to_regclass('keyless') IS NULL").await, "t");
    }

    for command in ["pause by a", "pause by b", "diff a b"] {
        harness.command(command).await;
    }

    for node in ["a", "b"] {
        let errors = "SELECT sum(apply_error_count) FROM pg_stat_subscription_stats";
        assert_eq!(harness.psql(node, errors).await, "0", "{}", harness.journal());
        let lists = "SELECT count(*) FROM pg_publication_rel WHERE prattrs IS NOT NULL";
        assert_eq!(harness.psql(node, lists).await, "0", "all columns are sent again");
    }

    let all = "SELECT count(*), sum(hashtext(w::text)) FROM replab.writes w";
    assert_eq!(harness.psql("a", all).await, harness.psql("b", all).await);
    harness.close().await;
}

/// Rows that differ are found, and only those: whatever the databases are set to, in whatever order the columns stand.
#[lab_test(extended, multi_thread)]
async fn any_table_is_compared() {
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), WriterPlan::default()).await else {
        return;
    };

    let fill = "INSERT INTO t (id, v, f, n, d, i, b) SELECT g, 'row ' || g, g / 7.0, 1.0, \
        '2026-12-21 12:00+00'::timestamptz + g * interval '1 min', g * interval '1 day', decode(lpad(to_hex(g), 8, '0'), 'hex') \
        FROM generate_series(1, 20000) g";
    let tables = [
        (
            "a",
            "CREATE TABLE t (id int PRIMARY KEY, v text, f float8, n numeric, d timestamptz, i interval, b bytea)",
        ),
        (
            "b",
            "CREATE TABLE t (b bytea, i interval, d timestamptz, n numeric, f float8, v text, id int PRIMARY KEY)",
        ),
    ];

    for (node, table) in tables {
        harness.psql(node, table).await;
        harness.psql(node, fill).await;
        // Without a key, and with rows that are there several times.
        harness
            .psql(
                node,
                "CREATE TABLE bag AS SELECT g % 10 AS v FROM generate_series(1, 1000) g",
            )
            .await;
    }

    for setting in [
        "datestyle = 'German'",
        "timezone = 'Asia/Tokyo'",
        "extra_float_digits = 0",
        "bytea_output = 'escape'",
    ] {
        harness.psql("b", &format!("ALTER DATABASE lab SET {setting}")).await;
    }

    harness.command("diff a b t").await;
    let copies = |harness: &Harness| harness.model().shared.copies.clone().expect("a comparison").1;
    let found = copies(&harness);
    assert_eq!(
        (found.convergence_label(), found.identical),
        ("converged", 20_000),
        "{found:?}"
    );

    for change in [
        "INSERT INTO t (id) VALUES (0), (20001)",
        "DELETE FROM t WHERE id = 20000",
        "UPDATE t SET v = CASE id WHEN 77 THEN 'row 15077' ELSE 'row 77' END WHERE id IN (77, 15077)",
        "UPDATE t SET n = 1.00 WHERE id = 5000",
        "UPDATE t SET v = NULL WHERE id = 9000",
        "DELETE FROM bag WHERE ctid = (SELECT min(ctid) FROM bag WHERE v = 3)",
    ] {
        harness.psql("b", change).await;
    }

    harness.command("diff a b t").await;
    let found = copies(&harness);
    assert_eq!(
        (found.convergence_label(), found.identical, found.differing),
        ("diverged", 19_995, 7),
        "{found:?}"
    );
    let mut keys: Vec<&str> = found.other_tables.iter().map(|row| row.key.as_str()).collect();
    keys.sort_unstable();
    assert_eq!(
        keys,
        ["(0)", "(15077)", "(20000)", "(20001)", "(5000)", "(77)", "(9000)"]
    );
    let mut columns = found.other_tables[0].columns.clone();
    columns.sort();
    assert_eq!(columns, ["b", "d", "f", "i", "id", "n", "v"]);
    harness.command("diff a b bag").await;
    let found = copies(&harness);
    assert_eq!(
        (found.convergence_label(), found.differing),
        ("diverged", 1),
        "{found:?}"
    );

    assert_eq!(
        found.other_tables[0].sides,
        ["(3), 100 times", "(3), 99 times"].map(|text| Some(text.to_owned()))
    );
    let refused = harness.try_command("diff a b nothing").await.unwrap_err();
    assert!(refused.contains("a has no ordinary table nothing"), "{refused}");

    // Two rows have each other's value there.
    harness.psql("a", "CREATE UNIQUE INDEX ON t (v)").await;
    harness.command("resolve a b keep b t").await;
    let found = copies(&harness);
    assert_eq!(
        (found.convergence_label(), found.identical),
        ("converged", 20_001),
        "{found:?}"
    );
    let refused = harness.try_command("resolve a b keep a bag").await.unwrap_err();
    assert!(refused.contains("it has no primary key"), "{refused}");
    harness.close().await;
}

/// A column that the user has added to the lab's own table is compared, and kept where rows are repaired.
#[lab_test(multi_thread)]
async fn rows_are_repaired_with_all_columns() {
    let quiet = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), quiet).await else {
        return;
    };

    let word = |harness: &Harness| {
        harness
            .model()
            .shared
            .copies
            .clone()
            .expect("a comparison")
            .1
            .convergence_label()
    };
    let row = "SELECT value, note FROM replab.items WHERE id = 7";
    harness
        .command("ddl ALTER TABLE replab.items ADD COLUMN note text")
        .await;
    harness
        .psql(
            "a",
            "INSERT INTO replab.items (id, value, note) VALUES (7, 'x', E'two\\tparts')",
        )
        .await;
    harness.command("diff a b").await;
    assert_eq!(
        (word(&harness), harness.psql("b", row).await),
        ("converged", "x|two\tparts".to_owned())
    );

    // One column of the lab's own, and one that was added.
    for (column, kept) in [("value", "a"), ("note", "b")] {
        let change = |node: &str| {
            shared_rows::without_replication(&format!("UPDATE replab.items SET {column} = 'of {node}' WHERE id = 7"))
        };
        for node in ["a", "b"] {
            harness.psql(node, &change(node)).await;
        }

        harness.command("diff a b").await;
        assert_eq!(word(&harness), "diverged", "{column}");
        harness.command(&format!("resolve a b keep {kept}")).await;
        assert_eq!(word(&harness), "converged", "{column}\n{}", harness.journal());
    }

    assert_eq!(
        [harness.psql("a", row).await, harness.psql("b", row).await],
        ["of a|of b", "of a|of b"]
    );

    // Keys that sort in another order than their text does.
    for node in ["a", "b"] {
        let keys = "SELECT chr(65 + g % 26 + 32 * (g % 2)) || g FROM generate_series(1, 3000) g";
        harness
            .psql(
                node,
                &format!(
                    "CREATE EXTENSION citext; CREATE TABLE words (id citext PRIMARY KEY); INSERT INTO words {keys}"
                ),
            )
            .await;
    }

    harness.command("diff a b words").await;
    assert_eq!(
        harness.model().shared.copies.as_ref().map(|(_, found)| found.identical),
        Some(3_000)
    );
    harness.close().await;
}

/// One change after the other, each writer having seen what was there: PostgreSQL counts a conflict all the same, and
/// the lab says what it counted.
#[lab_test(extended, multi_thread)]
async fn sequential_update_from_another_server_is_not_a_lost_change() {
    let quiet = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), quiet).await else {
        return;
    };

    harness
        .command("ddl CREATE TABLE tea (id int PRIMARY KEY, v text)")
        .await;
    harness
        .psql("a", "INSERT INTO tea SELECT g, 'a' FROM generate_series(1, 2) g")
        .await;
    harness.until_psql("b", "SELECT count(*) FROM tea", "2").await;
    harness.psql("b", "UPDATE tea SET v = 'b' WHERE id = 1").await;
    harness.until_psql("a", "SELECT v FROM tea WHERE id = 1", "b").await;
    harness.psql("b", "DELETE FROM tea WHERE id = 2").await;
    let counted = |harness: &Harness| {
        let to_a = harness
            .model()
            .shared
            .subscription_status
            .iter()
            .find(|flow| flow.to.as_str() == "a")
            .unwrap();
        [to_a.conflicts, to_a.no_row, to_a.origin_differs].map(Option::unwrap_or_default)
    };

    harness
        .until_true("both counted", |m| {
            m.shared
                .subscription_status
                .iter()
                .any(|flow| flow.origin_differs == Some(2))
        })
        .await;
    assert_eq!(counted(&harness), [2, 0, 2]);
    let by_hand = "SELECT confl_update_origin_differs, confl_delete_origin_differs, confl_update_missing FROM pg_stat_subscription_stats";
    assert_eq!(harness.psql("a", by_hand).await, "1|1|0");

    // One duplicate key is tried again and again.
    harness.command("conflict insert-insert a b").await;
    harness
        .until_true("several attempts", |m| {
            m.shared.subscription_status.iter().any(|flow| flow.conflicts > Some(4))
        })
        .await;
    assert_eq!(counted(&harness)[1..], [0, 2]);
    harness.close().await;
}

/// Orders in which two servers change one row behind a cut.
const ORDERS: [&str; 6] = ["ab", "ba", "aab", "aba", "bab", "abb"];

/// The write orders after which the copies differ although everything has been applied.
async fn diverging_orders(harness: &mut Harness, policy: &str) -> Vec<&'static str> {
    harness.command(&format!("conflict-policy {policy}")).await;
    let mut parting = Vec::new();
    for order in ORDERS {
        harness.command("cut a b").await;
        for (number, node) in order.chars().enumerate() {
            let text = format!("UPDATE replab.items SET value = '{order} {number}' WHERE id = 1");
            harness.psql(&node.to_string(), &text).await;
        }

        harness.command("heal").await;
        harness
            .until_true("both to be joined again", |m| {
                m.shared.subscription_status.iter().all(|flow| flow.state.is_healthy())
            })
            .await;
        harness.command("diff a b").await;

        match harness
            .model()
            .shared
            .copies
            .as_ref()
            .expect("a comparison")
            .1
            .convergence_label()
        {
            "converged" => {}
            "diverged" => {
                parting.push(order);
                harness.command("resolve a b keep a").await;
            }
            other => panic!("{order}: {other}\n{}", harness.journal()),
        }
    }
    parting
}

/// Which is why `rehearse` has a row for three updates.
#[lab_test(extended, multi_thread)]
async fn the_earlier_write_stays_unless_it_is_followed_by_another() {
    let writer = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), writer).await else {
        return;
    };

    harness
        .psql("a", "INSERT INTO replab.items (id, value) VALUES (1, 'first')")
        .await;
    harness.until_psql("b", "SELECT count(*) FROM replab.items", "1").await;
    assert_eq!(diverging_orders(&mut harness, "last-writer").await, [""; 0]);
    assert_eq!(diverging_orders(&mut harness, "first-writer").await, ["aba", "bab"]);
    harness.close().await;
}

#[lab_test(ci)]
async fn harness_reports_a_refused_command_with_several_primaries() {
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), WriterPlan::default()).await else {
        return;
    };

    for refused in ["kill nobody", "sync off", "promote b"] {
        assert!(harness.try_command(refused).await.is_err(), "{refused}");
    }
    harness.close().await;
}
