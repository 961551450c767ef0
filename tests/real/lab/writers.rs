//! Writers, heartbeat, settings and the SQL behind actions.

use std::time::Instant;

use super::{ROWS, acked, nobody_waits, rest, steady};
use crate::kit::stage::{DEADLINE, Stage, name};

use replab::model::{ExactStep, Model, Stamp};
use replab::runtime::Runtime;

everywhere! { steady();
    ;
    writers_and_settings
}

async fn writers_and_settings<R: Runtime>(mut stage: Stage<R>) {
    stage.until_so("writes", |m| acked(m) > 20).await;
    let before = rest(&mut stage).await;
    stage.command("write").await;
    stage.command("write 5").await;
    stage.until_so("six writes", |m| acked(m) == before + 6).await;
    assert_eq!(stage.psql("p", ROWS).await, (before + 6).to_string());
    stage.command("clients 7").await;
    stage.command("rate max").await;
    stage.command("resume").await;
    let writers = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE 'replab writer%'";
    stage.until_psql("p", writers, "7").await;
    nobody_waits(&mut stage).await;
    stage.command("rate 50").await;
    stage.command("target s1").await;
    stage.until_so("refused writes", |m| m.ledger.counts().failed > 0).await;
    stage.until_psql("p", writers, "0").await;
    stage.command("target primary").await;
    nobody_waits(&mut stage).await;
    stage.command("clients 0").await;
    stage.until_psql("p", writers, "0").await;
    // Their last answers are in flight when their connections are gone.
    stage.books_are_up_to_date().await;
    stage.command("verify").await;
    let judged = stage.model().verification.clone().unwrap();
    assert_eq!((judged.lost, judged.verdict.word()), (0, "sound"));
    assert_eq!(judged.nodes[&name("p")].present, acked(stage.model()));
    the_heart_beats(&mut stage).await;
    idle_is_that_nobody_writes(&mut stage).await;
    shown_steps_are_what_ran(&mut stage).await;
    settings_and_sql(&mut stage).await;
    stage.close().await;
}

async fn the_heart_beats<R: Runtime>(stage: &mut Stage<R>) {
    let beat = "SELECT beat FROM replab.heartbeat WHERE id = 1";
    stage.command("heartbeat off").await;
    // A beat or two may be in flight; then twenty samples, far longer than a beat, must find the same.
    let (mut last, mut same, end) = (stage.psql("p", beat).await, 0, Instant::now() + DEADLINE);
    while same < 20 {
        let now = stage.psql("p", beat).await;
        same = if now == last { same + 1 } else { 0 };
        last = now;
        assert!(Instant::now() < end, "it goes on beating");
    }
    stage.command("heartbeat on").await;
    let again = format!("SELECT beat <> {last} FROM replab.heartbeat WHERE id = 1");
    stage.until_psql("p", &again, "t").await;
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

/// The lab's writer is paused while psql writes: a caught-up standby is idle only afterwards.
async fn idle_is_that_nobody_writes<R: Runtime>(stage: &mut Stage<R>) {
    let s1 = |m: Model| m.rung(m.node(&name("s1")).unwrap());
    stage.until_so("s1 to be idle", |m| s1(m).idle).await;
    stage.psql("p", "CREATE TABLE others (turn int, payload text)").await;
    let mut looks: Vec<(Option<Stamp>, bool, bool)> = Vec::new();
    let look = |m: Model| {
        let seen = m.node(&name("p")).unwrap().seen;
        if looks.last().is_none_or(|(last, ..)| *last != seen) {
            looks.push((seen, s1(m).behind == Some(0), s1(m).idle));
        }
    };
    stage.psql_while("p", OTHER_WRITER, look).await.unwrap();
    let counted = |wanted| looks.iter().filter(|(_, level, idle)| (*level, *idle) == wanted).count();
    println!("{} looks: {} level, {} idle", looks.len(), counted((true, false)), counted((true, true)));
    assert!(looks.len() >= 6 && counted((true, false)) > 0, "{looks:?}");
    // Before the writing, across its beginning, across its end.
    assert!(counted((true, true)) <= 3, "{looks:?}");
    stage.until_so("s1 to be idle again", |m| s1(m).idle).await;
    stage.psql("p", "DROP TABLE others").await;
}

/// `J` shows the SQL that an action ran: the server's statement log has the same text, and the user can run it verbatim.
async fn shown_steps_are_what_ran<R: Runtime>(stage: &mut Stage<R>) {
    stage.command("set log_statement ddl").await;
    for node in ["p", "s1", "s2"] {
        stage.until_psql(node, "SHOW log_statement", "ddl").await;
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
        stage.command(command).await;
        let steps = stage.model().shared.journal.entries().rev().find(|e| !e.steps.is_empty()).unwrap().steps.clone();
        let sql = steps.iter().filter_map(|deed| match deed {
            ExactStep::Sql { node, text } => Some((node.as_str(), text.as_str())),
            _ => None,
        });
        let sql: Vec<(&str, &str)> = sql.collect();
        assert!(!sql.is_empty(), "{command}: {steps:?}");
        for (node, text) in sql {
            if text.starts_with("ALTER SYSTEM") {
                let ran = format!("statement: {text}");
                let logged = |m: Model| m.node(&name(node)).unwrap().logs.iter().any(|l| l.line.text == ran);
                stage.until_so(&ran, logged).await;
            }
            stage.psql(node, text).await;
        }
    }
    stage.command("set log_statement default").await;
}

async fn settings_and_sql<R: Runtime>(stage: &mut Stage<R>) {
    let at_first = stage.psql("s2", "SHOW work_mem").await;
    stage.command("set work_mem '9MB' on s1").await;
    stage.until_psql("s1", "SHOW work_mem", "9MB").await;
    assert_eq!(stage.psql("s2", "SHOW work_mem").await, at_first);
    stage.command("set work_mem 7MB").await;
    for node in ["p", "s1", "s2"] {
        stage.until_psql(node, "SHOW work_mem", "7MB").await;
    }
    stage.command("set work_mem default").await;
    stage.until_psql("s2", "SHOW work_mem", &at_first).await;
    assert!(stage.try_command("set work_mem lots").await.is_err(), "PostgreSQL refuses that");
    assert!(stage.try_command("set nosuch_setting 1").await.is_err(), "PostgreSQL knows no such setting");
    stage.command("sql p CREATE TABLE seen AS SELECT 40 + 2 AS answer").await;
    stage.until_psql("s1", "SELECT answer FROM seen", "42").await;
    stage.command("sql s1 SELECT answer FROM seen").await;
    let (node, result) = stage.model().shared.sql.clone().unwrap();
    assert_eq!((node, result.rows), (name("s1"), vec![vec![Some("42".to_owned())]]));
    stage.command("sql s1 DROP TABLE seen").await;
    let (_, result) = stage.model().shared.sql.clone().unwrap();
    assert_eq!(result.error.map(|(state, _)| state).as_deref(), Some("25006"));
}
