//! Writers, heartbeat, settings and the SQL behind actions.

use std::time::Instant;

use replab_data::{ExactStep, Stamp};
use replab_lab::LabModel;

use super::{ROWS, acked, no_commit_waits, quiesce, steady};
use crate::support::harness::{DEADLINE, Harness, name};

everywhere! { steady();
    writers_and_settings [as_processes: Short];
}

async fn writers_and_settings(mut harness: Harness) {
    harness.until_true("writes", |m| acked(m) > 20).await;
    let before = quiesce(&mut harness).await;
    harness.command("write").await;
    harness.command("write 5").await;
    harness.until_true("six writes", |m| acked(m) == before + 6).await;
    assert_eq!(harness.psql("p", ROWS).await, (before + 6).to_string());
    harness.command("clients 7").await;
    harness.command("rate max").await;
    harness.command("resume").await;
    let writers = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'replab writer%'";
    harness.until_psql("p", writers, "7").await;
    no_commit_waits(&mut harness).await;
    harness.command("rate 50").await;
    harness.command("target s1").await;
    harness
        .until_true("refused writes", |m| m.ledger.counts().failed > 0)
        .await;
    harness.until_psql("p", writers, "0").await;
    harness.command("target primary").await;
    no_commit_waits(&mut harness).await;
    harness.command("clients 0").await;
    harness.until_psql("p", writers, "0").await;

    // Their last answers are in flight when their connections are gone.
    harness.sync_ledger().await;
    harness.command("verify").await;
    let evaluated = harness.model().verification.clone().unwrap();
    assert_eq!((evaluated.lost, evaluated.verdict.word()), (0, "sound"));
    assert_eq!(evaluated.nodes[&name("p")].present, acked(harness.model()));
    heartbeat_runs(&mut harness).await;
    idle_means_no_writes(&mut harness).await;
    shown_steps_match_executed_sql(&mut harness).await;
    settings_and_sql(&mut harness).await;
    harness.close().await;
}

async fn heartbeat_runs(harness: &mut Harness) {
    let beat = "SELECT beat FROM replab.heartbeat WHERE id = 1";
    harness.command("heartbeat off").await;

    // A beat or two may be in flight; then twenty samples, far longer than a beat, must find the same.
    let mut last = harness.psql("p", beat).await;
    let mut same = 0;
    let end = Instant::now() + DEADLINE;
    while same < 20 {
        let now = harness.psql("p", beat).await;
        same = if now == last { same + 1 } else { 0 };
        last = now;
        assert!(Instant::now() < end, "the heartbeat continues");
    }

    harness.command("heartbeat on").await;
    let again = format!("SELECT beat <> {last} FROM replab.heartbeat WHERE id = 1");
    harness.until_psql("p", &again, "t").await;
}

/// Some 200 small commits a second for two seconds, by psql: the standby is level again after each.
const OTHER_WRITER: &str = "\
DO $$ BEGIN
    FOR turn IN 1..400 LOOP
        INSERT INTO others VALUES (turn, repeat('x', 200));
        COMMIT;
        PERFORM pg_sleep(0.005);
    END LOOP;
END $$";

/// Each sample's time, and whether s1 is level and idle in it, while psql writes without a gap. A gap, as on a busy
/// machine, is a real idle period, so such a run is repeated. So is one in which s1 was always behind.
async fn sample_during_steady_writes(harness: &mut Harness) -> Vec<(Option<Stamp>, bool, bool)> {
    const WAS_STEADY: &str = "\
        SELECT max(gap) < '200 ms' FROM (
            SELECT at - lag(at) OVER (ORDER BY at) AS gap
            FROM (SELECT at FROM others UNION ALL SELECT clock_timestamp()) times
        ) gaps";

    let end = Instant::now() + DEADLINE;
    loop {
        harness
            .psql("p", "TRUNCATE others; INSERT INTO others VALUES (0, '')")
            .await;
        let mut samples: Vec<(Option<Stamp>, bool, bool)> = Vec::new();
        let on_sample = |m: LabModel| {
            let seen = m.node(&name("p")).unwrap().sampled_at;
            if samples.last().is_none_or(|(last, ..)| *last != seen) {
                let s1 = m.standby_status(m.node(&name("s1")).unwrap());
                samples.push((seen, s1.behind == Some(0), s1.idle));
            }
        };
        harness.psql_while("p", OTHER_WRITER, on_sample).await.unwrap();

        let was_level_and_busy = samples.iter().any(|(_, level, idle)| *level && !idle);
        if harness.psql("p", WAS_STEADY).await == "t" && was_level_and_busy {
            return samples;
        }
        assert!(Instant::now() < end, "no steady run with s1 level: {samples:?}");
    }
}

/// The lab's writer is paused while psql writes: a caught-up standby is idle only afterwards.
async fn idle_means_no_writes(harness: &mut Harness) {
    let s1 = |m: LabModel| m.standby_status(m.node(&name("s1")).unwrap());
    harness.until_true("s1 to be idle", |m| s1(m).idle).await;
    let table = "CREATE TABLE others (turn int, payload text, at timestamptz DEFAULT clock_timestamp())";
    harness.psql("p", table).await;
    let samples = sample_during_steady_writes(harness).await;
    let counted = |wanted| {
        samples
            .iter()
            .filter(|(_, level, idle)| (*level, *idle) == wanted)
            .count()
    };

    println!(
        "{} samples: {} level, {} idle",
        samples.len(),
        counted((true, false)),
        counted((true, true))
    );
    assert!(samples.len() >= 6, "{samples:?}");

    // Before the writing, across its beginning, across its end.
    assert!(counted((true, true)) <= 3, "{samples:?}");
    harness.until_true("s1 to be idle again", |m| s1(m).idle).await;
    harness.psql("p", "DROP TABLE others").await;
}

/// `J` shows the SQL that an action ran: the server's statement log has the same text, and the user can run it
/// verbatim.
async fn shown_steps_match_executed_sql(harness: &mut Harness) {
    harness.command("set log_statement ddl").await;
    for node in ["p", "s1", "s2"] {
        harness.until_psql(node, "SHOW log_statement", "ddl").await;
    }

    for command in [
        "set log_filename it's\\.log on s1",
        "sync first 1 (s1)",
        "sync off",
        "cancel",
        "terminate",
        "replay pause s1",
        "replay resume s1",
        "follow s2 s1",
        "follow s2 p",
        "set log_filename default on s1",
    ] {
        harness.command(command).await;
        let steps = harness
            .model()
            .shared
            .journal
            .entries()
            .rev()
            .find(|e| !e.steps.is_empty())
            .unwrap()
            .steps
            .clone();

        let sql = steps.iter().filter_map(|deed| match deed {
            ExactStep::Sql { node, text } => Some((node.as_str(), text.as_str())),
            _ => None,
        });
        let sql: Vec<(&str, &str)> = sql.collect();
        assert!(!sql.is_empty(), "{command}: {steps:?}");

        for (node, text) in sql {
            if text.starts_with("ALTER SYSTEM") {
                let ran = format!("statement: {text}");
                let logged = |m: LabModel| m.node(&name(node)).unwrap().logs.iter().any(|l| l.line.text == ran);
                harness.until_true(&ran, logged).await;
            }
            harness.psql(node, text).await;
        }
    }

    harness.command("set log_statement default").await;
}

async fn settings_and_sql(harness: &mut Harness) {
    let at_first = harness.psql("s2", "SHOW work_mem").await;
    harness.command("set work_mem '9MB' on s1").await;
    harness.until_psql("s1", "SHOW work_mem", "9MB").await;
    assert_eq!(harness.psql("s2", "SHOW work_mem").await, at_first);
    harness.command("set work_mem 7MB").await;
    for node in ["p", "s1", "s2"] {
        harness.until_psql(node, "SHOW work_mem", "7MB").await;
    }

    harness.command("set work_mem default").await;
    harness.until_psql("s2", "SHOW work_mem", &at_first).await;
    assert!(
        harness.try_command("set work_mem lots").await.is_err(),
        "PostgreSQL refuses that"
    );
    assert!(
        harness.try_command("set nosuch_setting 1").await.is_err(),
        "PostgreSQL knows no such setting"
    );
    harness
        .command("sql p CREATE TABLE seen AS SELECT 40 + 2 AS answer")
        .await;
    harness.until_psql("s1", "SELECT answer FROM seen", "42").await;
    harness.command("sql s1 SELECT answer FROM seen").await;
    let (node, result) = harness.model().shared.sql.clone().unwrap();
    assert_eq!((node, result.rows), (name("s1"), vec![vec![Some("42".to_owned())]]));
    harness.command("sql s1 DROP TABLE seen").await;
    let (_, result) = harness.model().shared.sql.clone().unwrap();
    assert_eq!(result.error.map(|(state, _)| state).as_deref(), Some("25006"));
}
