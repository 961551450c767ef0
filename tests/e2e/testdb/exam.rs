//! What `replab exam` shares with `replab testdb`, and what it reports about the program: schema, variables, output and
//! pooler.

use std::fs;
use std::process::{Command, Stdio};

use replab_exam::ExamReport;

use super::output;
use super::schema::DUMP;
use crate::support::env::{Backend, TestEnv};
use crate::support::skip::require;

const CLIENTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");
/// Writes over a new connection each time.
const WRITER: &str = r#"n=0; while n=$((n + 1)); do psql -Xqc "INSERT INTO shop.orders VALUES ($n) ON CONFLICT DO NOTHING"; sleep 0.2; done"#;

fn exam(env: &TestEnv, options: &str, argv: &[&str]) -> Command {
    fs::write(env.path().join("dump.sql"), DUMP).unwrap();
    let mut command = env.replab(&[
        "exam",
        "--schema",
        "dump.sql",
        "--warm-up",
        "1s",
        "--report",
        "exam.json",
    ]);

    command
        .args(options.split_whitespace())
        .arg("--")
        .args(argv)
        .current_dir(env.path())
        .stdin(Stdio::null());
    command
}

fn report(env: &TestEnv) -> ExamReport {
    serde_json::from_slice(&fs::read(env.path().join("exam.json")).unwrap()).unwrap()
}

#[lab_test(ci)]
fn program_gets_the_dump_and_its_settings_and_its_whole_output_is_kept() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    // Go's lib/pq requires TLS unless PGSSLMODE says otherwise.
    let script = r#"PGSSLMODE=${PGSSLMODE:-require} psql -XAtq -c 'ALTER TABLE shop.orders ADD price int' \
            -c "SELECT count(*), nextval('shop.orders_id_seq'), current_setting('work_mem') FROM shop.orders"
        echo 'Error: nobody caught this'; seq -f '  at frame %g' 1000; exit 1"#;
    let mut command = exam(&env, "--only restart", &["sh", "-c", script]);
    let (code, _, err) = output(command.env("PGSSLMODE", "disable").env("PGOPTIONS", "-c work_mem=77MB"));
    let file = report(&env).output.expect(&err);
    let saved = fs::read_to_string(&file).unwrap();
    assert!(
        saved.starts_with("2|1|77MB\nError: nobody caught this\n") && saved.ends_with(" 1000\n"),
        "{saved}"
    );
    assert!(code == 2 && err.contains(&file), "{err}");
}

#[lab_test(extended)]
fn program_on_a_dump_passes_and_a_broken_schema_stops_the_exam() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut command = exam(&env, "--only restart", &["sh", "-c", WRITER]);
    let (code, out, err) = output(&mut command);
    assert_eq!(
        (code, report(&env).trials[0].grade.word()),
        (0, "passed"),
        "{out}\n{err}"
    );
    fs::write(env.path().join("dump.sql"), "\nSELEC;").unwrap();
    assert_eq!(output(&mut command).0, 2);
    assert!(report(&env).error.unwrap().starts_with("dump.sql:2: ERROR"));
}

#[lab_test(extended)]
fn several_primaries_replicate_the_tables_of_a_dump() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let script = r#"psql -Xq "postgresql://$REPLAB_NODE_A" -c 'INSERT INTO shop.orders VALUES (1)'
        until psql -XAt "postgresql://$REPLAB_NODE_B" -c 'SELECT count(*) FROM shop.orders' | grep -x 3; do sleep 0.1; done"#;
    let mut command = exam(&env, "--masters 2 --only restart", &["sh", "-c", script]);
    let (_, out, err) = output(&mut command);
    assert_eq!(
        fs::read_to_string(report(&env).output.expect(&err)).unwrap(),
        "3\n",
        "{out}\n{err}"
    );
    fs::write(env.path().join("dump.sql"), "CREATE TABLE keyless (a int);").unwrap();
    assert_eq!(output(&mut command).0, 2);
    assert!(report(&env).error.unwrap().contains("keyless needs a primary key"));
}

#[lab_test(extended)]
fn advice_names_the_pooler_and_following_it_passes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let unpacked = Command::new(format!("{CLIENTS}/unpack.sh"))
        .arg(env.path())
        .arg("pgbouncer")
        .status()
        .unwrap();
    if !require(unpacked.success(), "needs apt-get, for PgBouncer") {
        return;
    }

    let behind_pooler = |settings: &str| {
        let argv = [&format!("{CLIENTS}/pgbouncer.sh"), settings, "sh", "-c", WRITER];
        let (code, out, err) = output(&mut exam(&env, "--only switchover --recover 8s", &argv));
        println!("{out}\n{err}");
        (code, report(&env).trials.remove(0).advice)
    };
    let (code, advice) = behind_pooler("server_login_retry=1");
    assert!(
        code == 1 && advice.contains("PgBouncer") && advice.contains("server_lifetime"),
        "{advice}"
    );
    assert_eq!(
        behind_pooler("server_login_retry=1 server_lifetime=2"),
        (0, String::new())
    );
}
