//! `replab exam` with applications whose faults are known. tests/clients has real drivers and pools.

use std::process::{Command, Stdio};

use replab_data::work::exam::Grade;
use replab_exam::ExamReport;
use rustix::process::Signal;

use crate::support::env::{Backend, TestEnv};
use crate::support::terminal::{DEADLINE, Terminal};

/// Three connections, each kept for as long as its server keeps it.
const BAD_POOL: &str = r#"for _ in 1 2 3; do sh "$SHOP" "$DATABASE_URL" & done; wait"#;
/// Asks all hosts, gives up in time, repeats an order until it is in, and reads from the standby. During a cut,
/// each attempt first waits two seconds for the old primary, and on a busy machine the rest takes longer than that.
const GOOD: &str = r#"
    all="postgresql://$REPLAB_HOSTS/lab?target_session_attrs=read-write&connect_timeout=2"
    while :; do timeout 2 psql -X "postgresql://$REPLAB_STANDBY/lab" -c 'TABLE keyed'; sleep 0.1; done &
    n=0; while n=$((n + 1)); do
        until timeout 10 psql -X "$all" -c BEGIN -c "INSERT INTO keyed VALUES ($n) ON CONFLICT DO NOTHING" -c COMMIT; do sleep 0.1; done
        sleep 0.1
    done"#;
/// Repeats an order without a key, and notes what plain SQL says of that.
const REPEATS: &str = r#"n=0; while n=$((n + 1)); do
        until psql -X -c "INSERT INTO loose VALUES ($n)"; do sleep 0.1; done
        psql -XAt -c 'SELECT n FROM loose GROUP BY n HAVING count(*) > 1' >>twice
    done"#;
const SCHEMA: &str = "\u{feff}-- Aufträge\r\nCREATE TABLE keyed (n int PRIMARY KEY);\r\nCREATE TABLE loose (n int, id uuid PRIMARY KEY DEFAULT gen_random_uuid());\r\n";

fn command(env: &TestEnv, options: &str, script: &str) -> Command {
    std::fs::write(env.path().join("schema.sql"), SCHEMA).unwrap();
    let mut command = env.replab(&[
        "exam",
        "--schema",
        "schema.sql",
        "--outage",
        "3s",
        "--report",
        "exam.json",
    ]);

    // `--warm-up` may be given only once. Tests of the default say "default".
    let options = match options.strip_suffix("--warm-up default") {
        Some(others) => others.to_owned(),
        None => format!("{options} --warm-up 1s"),
    };
    command
        .args(options.split_whitespace())
        .args(["--", "timeout", "900", "sh", "-c", script])
        .current_dir(env.path())
        .stdin(Stdio::null());
    command.env("SHOP", concat!(env!("CARGO_MANIFEST_DIR"), "/assets/exam/shop.sh"));
    command
}

pub(super) fn exam(env: &TestEnv, options: &str, script: &str, code: i32) -> ExamReport {
    let out = command(env, options, script).output().unwrap();
    assert_eq!(
        out.status.code(),
        Some(code),
        "{}",
        String::from_utf8_lossy(&[out.stdout, out.stderr].concat())
    );
    assert!(env.lab_dirs_are_empty());
    serde_json::from_str(&read(env, "exam.json")).unwrap()
}

pub(super) fn read(env: &TestEnv, file: &str) -> String {
    std::fs::read_to_string(env.path().join(file)).unwrap()
}

fn with(report: &ExamReport, grade: Grade) -> String {
    let mut names: Vec<String> = report
        .trials
        .iter()
        .filter(|one| one.grade == grade)
        .map(|one| one.trial.to_string())
        .collect();
    names.sort();
    names.join(" ")
}

#[lab_test(ci)]
fn resent_commit_is_detected_and_confirmed_by_sql() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let report = exam(&env, "--only crash --report exam.xml --report exam.html", REPEATS, 1);
    assert_eq!(report.trials[0].metrics.sent_again, Some(1), "{report:?}");
    assert!(!read(&env, "twice").is_empty());
    for (file, element) in [("exam.xml", "failure"), ("exam.html", "td")] {
        let text = read(&env, file).replace("<!DOCTYPE html>", "");
        let page = roxmltree::Document::parse(&text).unwrap();
        let mut texts = page
            .descendants()
            .filter(|node| node.has_tag_name(element))
            .filter_map(|node| node.text());
        assert!(texts.any(|text| text.contains("inserted twice")), "{text}");
    }
}

#[lab_test(extended)]
fn a_bad_pool_fails_exactly_where_no_server_closes_its_connections() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let report = exam(&env, "--recover 5s", BAD_POOL, 1);
    assert_eq!(
        [Grade::Failed, Grade::Skipped].map(|grade| with(&report, grade)),
        ["cut frozen switchover", "promotion"]
    );
    let of = |name: &str| {
        &report
            .trials
            .iter()
            .find(|one| one.trial.to_string() == name)
            .unwrap()
            .metrics
    };

    assert_eq!(
        (of("switchover").stale_connections, of("frozen").hanging_connections),
        (3, 3)
    );
    assert_eq!(of("cut").hanging_connections, 3);
    assert!(
        of("full").errors.contains_key("53300") && of("outage").outage_ms >= 3_000,
        "{report:?}"
    );
}

#[lab_test(extended)]
fn standby_accepts_clients_that_a_full_primary_rejects() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    // As psycopg does with a list of hosts. libpq itself tries no other host after an error of a server.
    let script = r#"for host in $REPLAB_NODE_P $REPLAB_NODE_P $REPLAB_NODE_S1; do
        while echo 'INSERT INTO loose VALUES (1);'; do sleep 0.1; done | psql -X "postgresql://$host/lab"
    done"#;
    let report = exam(&env, "--only full --recover 2s", script, 1);
    assert!(report.trials[0].why.contains("to the standby s1"), "{report:?}");
}

#[lab_test(extended)]
fn correct_application_passes_all_trials_in_containers() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    assert_eq!(
        exam(&env, "--seed 2", GOOD, 0).count_trials_with_grade(Grade::Passed),
        8
    );
}

#[lab_test(extended)]
fn application_must_switch_to_another_primary() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    assert_eq!(
        with(&exam(&env, "--masters 2", GOOD, 0), Grade::Skipped),
        "promotion switchover"
    );
    exam(
        &env,
        "--masters 2 --only crash --recover 3s",
        &GOOD.replace("$REPLAB_HOSTS", "${REPLAB_HOSTS%%,*}"),
        1,
    );
}

#[lab_test(extended)]
fn application_that_gives_up_or_only_reads_fails() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let report = exam(
        &env,
        "--only restart",
        "while psql -Xc 'INSERT INTO loose VALUES (1)'; do :; done",
        1,
    );
    assert!(report.trials[0].why.contains("ended with exit code 0"), "{report:?}");
    let picky = GOOD.replace(
        "$REPLAB_STANDBY/lab",
        "$REPLAB_NODE_S1/lab?target_session_attrs=standby",
    );
    // On a busy machine, a short warm-up sees the query too rarely to call it regular work.
    let report = exam(&env, "--only promotion --recover 5s --warm-up default", &picky, 1);
    assert!(
        report.trials[0].why.contains("`table keyed` no longer runs"),
        "{report:?}"
    );
}

/// It asks for encryption first, as pgx does; then it migrates for a while, and then it writes seldom, by a function.
#[lab_test(extended)]
fn slow_application_is_examined_after_its_migrations() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let script = r#"psql -X sslmode=require
        for n in 1 2 3 4 5 6; do psql -X -c "CREATE TABLE t$n ()" -c "INSERT INTO keyed VALUES ($n)" || exit 9; sleep 0.4; done
        psql -Xc "CREATE FUNCTION buy() RETURNS void LANGUAGE sql AS 'INSERT INTO loose VALUES (1)'"
        while sleep 3; do while echo 'SELECT buy();'; do sleep 1; done | psql -X; done"#;
    let report = exam(&env, "--only switchover --ttl 1s --recover 3s", script, 1);
    assert_eq!(report.trials[0].metrics.stale_connections, 1, "{report:?}");
}

#[lab_test(extended)]
fn unexaminable_application_fails_no_trial() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let other = other.local_addr().unwrap();
    for (script, text) in [
        (
            "echo no config; exit 3",
            "ended with exit code 3. It printed:\nno config",
        ),
        ("sleep 600", "did not connect"),
        (
            &format!("psql -X postgresql://{other}/lab"),
            &format!("connects to {other}"),
        ),
        (
            "while psql -Xc 'TABLE loose'; do :; done",
            "wrote nothing to a table within 3.0 s (--start). It connected to the database lab on p.",
        ),
        (
            "while psql -X postgres -c 'SELECT 1'; do :; done",
            "database postgres on p, where the exam sees no writes",
        ),
        ("while :; do psql -Xc 'INSERT INTO absent VALUES (1)'; done", "42P01"),
        ("psql -X sslmode=require", "sslmode=disable"),
    ] {
        let report = exam(&env, "--start 3s", script, 2);
        assert!(
            report.trials.is_empty() && report.error.as_ref().unwrap().contains(text),
            "{report:?}"
        );
    }
}

#[lab_test(extended)]
fn screen_shows_trial_and_application_exits_when_replab_is_killed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = format!(
        "sh {}/assets/exam/shop.sh '' & echo $! >{}/pid; wait",
        env!("CARGO_MANIFEST_DIR"),
        env.path().display()
    );

    let words = [
        env!("CARGO_BIN_EXE_replab"),
        "exam",
        "--runtime",
        "process",
        "--watch",
        "--only",
        "outage",
        "--",
        "sh",
        "-c",
        &script,
    ];
    let mut screen = Terminal::start_program(&env, &[], words.map(str::to_owned).into(), (160, 45));
    screen.until_text("exam outage running");
    let command_line = format!("/proc/{}/cmdline", read(&env, "pid").trim());
    let runs = || std::fs::read(&command_line).is_ok_and(|words| !words.is_empty());
    assert!(runs());
    let labs = env.labs_of(screen.pid());
    screen.signal(Signal::KILL);
    screen.exit();
    let began = std::time::Instant::now();
    while runs() {
        assert!(began.elapsed() < DEADLINE, "the program's child still runs");
        std::thread::yield_now();
    }

    let _turn = crate::support::env::lock_leftovers();
    assert!(env.replab(&["clean"]).output().unwrap().status.success());
    env.assert_gone(&labs);
}

/// With the highest default TTL, the kernel accepts the option that should drop packets, and drops none.
#[lab_test]
fn cut_is_skipped_where_packets_cannot_be_dropped() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    if !super::reachability::can_unshare_network() {
        return;
    }

    let exam = command(&env, "--only cut", GOOD);
    let setup = r#"ip link set lo up && echo 255 >/proc/sys/net/ipv4/ip_default_ttl && exec "$0" "$@""#;
    let mut isolated = Command::new("unshare");
    isolated
        .args(["--net", "sh", "-c", setup])
        .arg(exam.get_program())
        .args(exam.get_args());
    let status = isolated.envs(env.env()).current_dir(env.path()).status().unwrap();

    let report: ExamReport = serde_json::from_str(&read(&env, "exam.json")).unwrap();
    assert_eq!(with(&report, Grade::Skipped), "cut");
    assert!(!status.success(), "no trial has run");
}
