//! `watch` on real servers, against `psql`.

use replab_cluster::nodes::watch::comparison::Comparison;
use replab_cluster::nodes::watch::{ServerRows, row_text};
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};
use replab_pg::watch::{WATCH_ROW_LIMIT, WATCH_TIMEOUT};

use crate::support::harness::{Harness, name};

const ORDERS: &str = "SELECT id, item FROM replab.orders ORDER BY id";
const SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'replab watch'";

fn server<'a>(model: LabModel<'a>, node: &str) -> Option<&'a ServerRows> {
    model.shared.watch.as_ref()?.servers.get(&name(node))
}

/// Waits until the watch shows these rows of a node, live.
async fn until_shown(harness: &mut Harness, node: &str, rows: &str) {
    let shown = |m: LabModel| m.shared.watch.as_ref()?.live_text(m.node(&name(node))?);
    harness
        .until_true(&format!("{rows} on {node}"), |m| shown(m).as_deref() == Some(rows))
        .await;
}

/// The marked cells, as "key on node".
fn marked(lab: &Lab) -> Vec<String> {
    let comparison = Comparison::of(lab, lab.shared.watch.as_ref().unwrap());
    let mut found = Vec::new();
    for row in &comparison.rows {
        let cells = row
            .cells
            .iter()
            .zip(&comparison.servers)
            .filter(|(cell, _)| cell.differs);
        found.extend(cells.map(|(_, server)| format!("{} on {}", row_text(row.key), server.node.name)));
    }
    found
}

/// While a sample of the primary is overdue, there is no reference, and the primary's cells are marked too.
async fn until_marked(harness: &mut Harness, cells: &[&str]) {
    harness
        .until_lab(&format!("the marks {cells:?}"), |lab| {
            (marked(lab) == cells).then_some(())
        })
        .await;
}

async fn watched_rows_match_psql(mut harness: Harness) {
    harness
        .psql("p", "INSERT INTO replab.orders (item) VALUES ('tea')")
        .await;
    harness.command(&format!("watch {ORDERS}")).await;
    until_shown(&mut harness, "s1", "1, tea").await;

    harness.command("replay pause s1").await;
    harness
        .psql(
            "p",
            "UPDATE replab.orders SET item = 'jam'; INSERT INTO replab.orders (item) VALUES ('milk')",
        )
        .await;
    harness.until_psql("s2", ORDERS, "1|jam\n2|milk").await;
    for node in ["p", "s1", "s2"] {
        let plain = harness.psql(node, ORDERS).await;
        until_shown(&mut harness, node, &plain.replace('|', ", ").replace('\n', "; ")).await;
    }

    until_marked(&mut harness, &["1 on s1", "2 on s1"]).await;

    // A refused query changes nothing, and the earlier one is still watched.
    harness
        .psql(
            "p",
            "CREATE FUNCTION public.wipe() RETURNS int LANGUAGE sql AS 'DELETE FROM replab.orders RETURNING id'",
        )
        .await;

    for (query, why) in [
        (
            "WITH gone AS (DELETE FROM replab.orders RETURNING id) TABLE gone",
            "25006",
        ),
        ("SELECT public.wipe()", "25006"),
        ("SELECT nextval('replab.orders_id_seq')", "25006"),
        ("/* no query */ DELETE FROM replab.orders", "25006"),
        ("SELECT 1; COMMIT; DELETE FROM replab.orders", "multiple commands"),
        ("SELECT rolpassword FROM pg_authid", "42501"),
        ("DELETE FROM replab.orders", "takes one query"),
    ] {
        let refusal = harness.try_command(&format!("watch {query}")).await.unwrap_err();
        assert!(refusal.contains(why), "{query}: {refusal}");
    }

    assert_eq!(harness.psql("p", ORDERS).await, "1|jam\n2|milk");

    // A dead node keeps its last rows, with their age.
    harness.command("kill s2").await;
    let read = harness
        .until("s2 to be unreadable", |m| server(m, "s2")?.last_read)
        .await;
    assert!(
        read <= harness.model().node(&name("s2")).unwrap().state_since,
        "it was read before it died"
    );
    harness.command("replay resume s1").await;
    until_shown(&mut harness, "s1", "1, jam; 2, milk").await;
    assert_eq!(server(harness.model(), "s2").unwrap().results[0].rows.len(), 2);
    assert_eq!(marked(&harness.session.lab), [""; 0]);

    // The server stops at the row limit: the whole series would exceed the timeout.
    harness
        .command("watch SELECT generate_series(1, 10000000000), E'a\\tb\\n\\x1b[2J', current_user")
        .await;
    let result = &server(harness.model(), "p").unwrap().results[0];
    assert_eq!((result.rows.len(), result.is_truncated), (WATCH_ROW_LIMIT, true));
    assert_eq!(row_text(&result.rows[0]), "1, a\\tb\\n\\u{1b}[2J, replab_lesson");
    assert!(
        server(harness.model(), "s2").unwrap().results.is_empty(),
        "s2 is unknown"
    );

    // Values that differ only after the part that is kept.
    harness
        .command("watch SELECT 1, repeat('x', 500) || pg_is_in_recovery()")
        .await;
    until_marked(&mut harness, &["1 on s1"]).await;

    harness.command("watch off").await;
    harness.until_psql("p", SESSIONS, "0").await;
    harness.close().await;
}

async fn watch_survives_timeouts_and_faults(mut harness: Harness) {
    let began = std::time::Instant::now();
    let sampled = harness.model().shared.now;
    let refusal = harness.try_command("watch SELECT pg_sleep(600)").await.unwrap_err();
    assert!(
        refusal.contains("57014") && began.elapsed() >= WATCH_TIMEOUT,
        "{refusal}"
    );
    let is_sampled = |seen| seen > sampled.plus_ms(500);
    assert!(
        harness
            .model()
            .nodes
            .iter()
            .all(|node| node.sampled_at.is_some_and(is_sampled)),
        "sampling continued"
    );

    // A table that one standby doesn't have yet.
    harness.command("replay pause s1").await;
    harness
        .psql("p", "CREATE TABLE public.notes AS SELECT 1 AS id, 'a' AS note")
        .await;
    harness.command("watch TABLE notes").await;
    let error = harness
        .until("the error on s1", |m| server(m, "s1")?.error.clone())
        .await;
    assert!(error.contains("42P01"), "{error}");
    harness.command("replay resume s1").await;
    until_shown(&mut harness, "s1", "1, a").await;

    // The others are still read while a node is frozen or dead. A restarted or new node is read too.
    for (fault, repair, note) in [("freeze s1", "thaw s1", "b"), ("kill s1", "start s1", "c")] {
        harness.command(fault).await;
        harness.psql("p", &format!("UPDATE notes SET note = '{note}'")).await;
        until_shown(&mut harness, "s2", &format!("1, {note}")).await;
        harness
            .until("s1 to be unreadable", |m| server(m, "s1")?.last_read)
            .await;
        harness.command(repair).await;
        until_shown(&mut harness, "s1", &format!("1, {note}")).await;
    }

    harness.command("add s3").await;
    until_shown(&mut harness, "s3", "1, c").await;

    harness.command("reset").await;
    assert!(harness.model().shared.watch.is_none());
    harness.until_psql("p", SESSIONS, "0").await;
    harness.close().await;
}

everywhere! { WriterPlan { paused: true, ..WriterPlan::default() };
    watched_rows_match_psql [as_processes: Quick];
    watch_survives_timeouts_and_faults;
}
