//! `replab shell` and the command `shell`, on real servers: what is done by hand works, and the lab still controls the
//! node.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use replab_cluster::command::ShellLine;
use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};
use crate::support::terminal::{DEADLINE, Terminal};

/// One test for each runtime, each with its tier.
macro_rules! on_both_runtimes {
    ($($name:ident [as_processes: $processes:ident, in_docker_18: $docker:ident];)*) => {$(
        mod $name {
            #[lab_test(tier = crate::runner::Tier::$processes, without_docker)]
            fn as_processes() {
                super::TestEnv::on(super::Backend::Process).inspect(|env| super::$name(env));
            }

            #[lab_test(tier = crate::runner::Tier::$docker)]
            fn in_docker_18() {
                super::TestEnv::on(super::Backend::Docker(18)).inspect(|env| super::$name(env));
            }
        }
    )*};
}

on_both_runtimes! {
    server_started_by_hand_obeys_the_lab [as_processes: Quick, in_docker_18: Extended];
    terminal_has_job_control_and_outlives_the_server [as_processes: Quick, in_docker_18: Short];
    lock_files_with_a_reused_process_id_do_not_block_a_start [as_processes: Quick, in_docker_18: Extended];
    one_file_has_the_log_whoever_has_started_the_server [as_processes: Quick, in_docker_18: Short];
    standby_failover_and_rewind_by_hand [as_processes: Extended, in_docker_18: Extended];
    subscription_by_hand_goes_through_the_link [as_processes: Extended, in_docker_18: Extended];
    clean_removes_servers_started_by_hand [as_processes: Extended, in_docker_18: Extended];
    a_commit_that_skips_the_flush_makes_the_loss_unknown [as_processes: Extended, in_docker_18: Nightly];
    commands_in_the_manual_work [as_processes: Extended, in_docker_18: Extended];
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

fn try_sh(env: &TestEnv, node: &str, script: &str) -> Output {
    env.replab(&["shell", node, "--", "sh", "-ec", script])
        .stdin(Stdio::null())
        .output()
        .unwrap()
}

#[track_caller]
fn succeeded(what: &str, output: &Output) -> String {
    assert!(
        output.status.success(),
        "{what}: {}\n{}\n{}",
        output.status,
        text(&output.stdout),
        text(&output.stderr)
    );
    text(&output.stdout)
}

#[track_caller]
fn sh(env: &TestEnv, node: &str, script: &str) -> String {
    succeeded(script, &try_sh(env, node, script))
}

#[track_caller]
fn until(what: &str, holds: impl Fn() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds() {
        assert!(Instant::now() < end, "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Runs a command of the lab.
#[track_caller]
fn order(env: &TestEnv, command: &str) -> String {
    succeeded(command, &env.replab(&["do", command]).output().unwrap())
}

#[track_caller]
fn until_answer(env: &TestEnv, node: &str, sql: &str, answer: &str) {
    until(&format!("{answer} from {sql}"), || {
        text(&try_sh(env, node, &format!("psql -Atc \"{sql}\"")).stdout) == answer
    });
}

fn server_started_by_hand_obeys_the_lab(env: &TestEnv) {
    let mut lab = BackgroundLab::start(env, &["--standbys", "1"]);
    assert_eq!(
        sh(env, "s1", "psql -Atc 'SHOW is_superuser' -c 'SHOW cluster_name'"),
        "on\ns1"
    );
    assert_eq!(
        sh(env, "s1", "psql -h $P_HOST -p $P_PORT -Atc 'SHOW cluster_name'"),
        "p"
    );
    assert!(
        !try_sh(env, "s1", "psql -U replab_writer -c ''").status.success(),
        "nobody can type a password"
    );
    let failed = try_sh(env, "s1", "echo out; echo err >&2; exit 7");
    assert_eq!(
        (failed.status.code(), text(&failed.stdout), text(&failed.stderr)),
        (Some(7), "out".into(), "err".into())
    );
    let mut cat = env
        .replab(&["shell", "p", "--", "cat"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    cat.stdin.take().unwrap().write_all(b"\x01\xff\n\0").unwrap();
    assert_eq!(cat.wait_with_output().unwrap().stdout, b"\x01\xff\n\0");

    // Neither a port in its files nor one on the command line moves the server.
    let port = sh(env, "s1", "echo $PGPORT");
    sh(
        env,
        "s1",
        "pg_ctl stop; echo 'port = 1' >>$PGDATA/postgresql.conf; pg_ctl -l own.log -o '-p 2' start",
    );
    assert_eq!(sh(env, "s1", "psql -Atc 'SHOW port'"), port);
    assert!(sh(env, "s1", "cat own.log").contains("ready to accept read-only connections"));
    until_answer(env, "p", "SELECT state FROM pg_stat_replication", "streaming");

    let answers = || try_sh(env, "s1", "pg_isready -t 2").status.success();
    order(env, "freeze s1");
    assert!(!answers());
    order(env, "thaw s1");
    sh(env, "s1", "pg_ctl restart; pg_ctl reload; pg_controldata");
    order(env, "kill s1");
    sh(env, "s1", "pg_ctl start");
    order(env, "kill s1");
    assert!(!answers());
    assert_eq!(try_sh(env, "s1", "pg_ctl status").status.code(), Some(3));

    let refused = try_sh(env, "s1", "pg_ctl -o '-c no_such_setting=1' start");
    assert!(
        !refused.status.success() && text(&refused.stderr).contains("no_such_setting"),
        "{refused:?}"
    );
    order(env, "start s1");
    assert!(order(env, "shell s1 pg_ctl restart -s && echo again").contains("shell on s1: again"));
    let failed = env.replab(&["do", "shell s1 cat ~/.pgpass; exit 3"]).output().unwrap();
    assert!(
        text(&failed.stderr).contains("exit code 3: *:*:*:replab:(password)"),
        "{failed:?}"
    );
    order(env, "stop s1");
    sh(env, "s1", "pg_ctl start");

    lab.terminate(Signal::TERM);
    env.assert_gone(&BTreeSet::from([lab.lab.clone()]));
}

fn a_commit_that_skips_the_flush_makes_the_loss_unknown(env: &TestEnv) {
    let _lab = BackgroundLab::start(env, &["--standbys", "1"]);
    for command in ["pause", "heartbeat off", "set wal_writer_delay 10s"] {
        order(env, command);
    }
    sh(env, "p", "psql -c 'CREATE TABLE t (n int)'");
    until_answer(env, "s1", "SELECT count(*) FROM t", "0");
    sh(
        env,
        "p",
        "psql -c 'SET synchronous_commit = off' -c 'INSERT INTO t VALUES (1)'",
    );
    order(env, "kill p");
    order(env, "failover");

    let state = || {
        let status = env.replab(&["status", "--json"]).output().unwrap();
        let status: serde_json::Value = serde_json::from_slice(&status.stdout).unwrap();
        status["losses"][0]["state"].as_str().unwrap().to_owned()
    };
    until("the count", || state() != "counting");
    assert_ne!(state(), "nothing");
}

fn lock_files_with_a_reused_process_id_do_not_block_a_start(env: &TestEnv) {
    // The lock files of a killed server, whose id now belongs to a `sleep`.
    const REUSE_ID: &str = r"sleep 600 >/dev/null 2>&1 & echo $! >~/other
        for lock in $PGDATA/postmaster.pid ${PGHOST}/.s.PGSQL.$PGPORT.lock; do printf '%s\n' $! $PGDATA >$lock; done";
    let _lab = BackgroundLab::start(env, &["--standbys", "1"]);
    let rewind =
        r#"rm $PGDATA/standby.signal; pg_rewind -D $PGDATA --source-server "host=$P_HOST port=$P_PORT"; pg_ctl start"#;
    for start in ["pg_ctl start", "pg_ctl restart", "postgres >/dev/null 2>&1 &", rewind] {
        order(env, "kill s1");
        let lock_is_kept = "until pg_isready -q; do sleep 0.1; done; pg_ctl status; kill $(cat ~/other)";
        sh(env, "s1", &format!("{REUSE_ID}\n{start}\n{lock_is_kept}"));
    }
}

/// Learners type `rm -r $PGDATA`. Split at its space, the path would name the directory `my`.
#[lab_test(extended)]
fn paths_in_a_shell_are_safe_without_quotes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let precious = env.path().join("my");
    std::fs::create_dir(&precious).unwrap();
    std::fs::set_permissions(&precious, Permissions::from_mode(0o777)).unwrap();
    std::fs::write(precious.join("keep.txt"), "mine").unwrap();
    for name in ["my state", "m*", "José"] {
        let home = env.path().join(name);
        let replab = |words: &[&str]| {
            let mut command = env.replab(words);
            command
                .env("HOME", &home)
                .env_remove("XDG_STATE_HOME")
                .env("XDG_CACHE_HOME", home.join("ca che"));
            command
        };
        let mut lab = BackgroundLab::spawn(&env, &mut replab(&["up", "--headless", "--standbys", "1"]));
        let sh = |script: &str| {
            succeeded(
                script,
                &replab(&["shell", "s1", "--", "sh", "-ec", script]).output().unwrap(),
            )
        };

        let paths = sh("printf '%s\\n' $PGDATA $ARCHIVE $BACKUPS $HOME $PGPASSFILE $PGHOST");
        let is_plain = |path: &str| path.starts_with('/') && path.is_ascii() && !path.contains('*');
        assert!(
            paths.lines().count() == 6 && paths.lines().all(is_plain),
            "{name}: {paths}"
        );
        sh(r#"pg_ctl stop; rm -r $PGDATA; test ! -e "$PGDATA""#);
        assert!(precious.join("keep.txt").exists(), "{name}");

        let _turn = crate::support::env::lock_leftovers();
        lab.terminate(Signal::KILL);
        succeeded("clean", &replab(&["clean", &lab.lab]).output().unwrap());
        env.assert_gone(&BTreeSet::from([lab.lab.clone()]));
    }
}

fn one_file_has_the_log_whoever_has_started_the_server(env: &TestEnv) {
    let mut lab = BackgroundLab::start(env, &["--standbys", "1"]);
    let starts = || sh(env, "p", "grep -c 'ready to accept connections' ~/server.log");
    assert_eq!(starts(), "1");

    for (restart, expected) in [
        ("pg_ctl restart", "2"),
        ("pg_ctl restart -l ~/server.log", "3"),
        ("pg_ctl restart -l ~/other.log", "4"),
    ] {
        sh(env, "p", restart);
        until(restart, || starts() == expected);
    }
    lab.terminate(Signal::TERM);
}

/// The drills show that the queries find the faults. Here even those run that have nothing to show.
#[lab_test(extended)]
fn every_query_of_the_checklist_runs_on_each_version_for_pg_monitor() {
    const ALL_QUERIES: &str = r"sed -E 's/if :checks_has_[a-z_]+/if true/' ~/checks.sql";
    for backend in [Backend::Process, Backend::Docker(17), Backend::Docker(19)] {
        let Some(env) = TestEnv::on(backend) else { return };
        let mut lab = BackgroundLab::start(&env, &["--standbys", "1"]);
        for node in ["p", "s1"] {
            let script = format!("{ALL_QUERIES} | PGOPTIONS='-c role=pg_monitor' psql -X -v ON_ERROR_STOP=1");
            let output = sh(&env, node, &script);
            assert!(
                output.contains("segments_waiting") && output.contains("copied"),
                "{output}"
            );
        }
        lab.terminate(Signal::TERM);
    }
}

/// The image of the tests has no editor.
#[lab_test(extended)]
fn vi_nano_and_psql_open_an_editor_in_a_container() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let mut lab = BackgroundLab::start(&env, &["--standbys", "1"]);
    let editor = ("EDITOR", "sh -c 'echo \"SELECT 6 * 7;\" >>\"$0\"'");
    let mut terminal = Terminal::start_anywhere(&env, &[editor, ("VISUAL", "")], &["shell", "p"], (80, 24));
    terminal.until_text("p$");
    terminal.keys("vi note && nano note && echo lines=$(grep -c SELECT note)\r");
    terminal.until_text("lines=2");
    terminal.keys("psql\r");
    terminal.until_text("lab@p=#");
    terminal.keys("\\e\r");
    terminal.until_text("  42");
    lab.terminate(Signal::TERM);
}

fn terminal_has_job_control_and_outlives_the_server(env: &TestEnv) {
    let recording = env.path().join("lab.replab");
    let mut lab = BackgroundLab::start(env, &["--standbys", "1", "--record", recording.to_str().unwrap()]);
    let editor = ("EDITOR", "sh -c 'echo \"# mine\" >>\"$0\"'");
    let mut terminal = Terminal::start_anywhere(env, &[editor, ("VISUAL", "")], &["shell", "s1"], (80, 24));
    terminal.until_text("-h $P_HOST -p $P_PORT");
    terminal.until_text("s1$");
    terminal.keys("stty size\r");
    terminal.until_text("24 80");
    terminal.resize(100, 30);
    terminal.keys("until stty size | grep 30; do sleep 0.1; done\r");
    terminal.until_text("30 100");
    terminal.keys("sh -c 'echo job$((1+1)); exec sleep 600'\r");
    terminal.until_text("job2");
    terminal.keys("\x1a");
    terminal.until_text("Stopped");
    terminal.keys("kill -9 %1; pg_ctl stop\r");
    terminal.until_text("server stopped");
    terminal.keys("pg_ctl start\r");
    terminal.until_text("server started");
    // While the shell is open, the lab finds the server only by polling.
    until("the lab to see the server", || {
        env.replab(&["do", "files s1"]).output().unwrap().status.success()
    });
    order(env, "kill s1");
    terminal.keys("clear; edit $PGDATA/pg_hba.conf && tail -n 1 $PGDATA/pg_hba.conf\r");
    terminal.until_text("# mine");
    terminal.keys("exit 5\r");
    assert_eq!(terminal.exit(), 5);

    succeeded(
        "--edit",
        &env.replab(&["shell", "s1", "--edit", "new.conf"])
            .envs([editor, ("VISUAL", "")])
            .output()
            .unwrap(),
    );
    assert_eq!(sh(env, "s1", "cat $PGDATA/new.conf"), "# mine");

    // A client that goes away takes its shell with it.
    let terminal = Terminal::start_anywhere(
        env,
        &[],
        &["shell", "p", "--", "sh", "-c", "echo $$ >pid; echo up; sleep 600"],
        (80, 24),
    );
    terminal.until_text("up");
    terminal.signal(Signal::KILL);
    until("the hangup", || {
        !try_sh(env, "p", "kill -0 $(cat pid)").status.success()
    });

    lab.terminate(Signal::TERM);
    let replay = env
        .replab(&["replay", "--headless", recording.to_str().unwrap()])
        .output()
        .unwrap();
    let journal = text(&replay.stdout);
    assert!(
        journal.contains("s1 was killed") && !journal.contains("stty"),
        "{journal}"
    );
}

fn standby_failover_and_rewind_by_hand(env: &TestEnv) {
    let _lab = BackgroundLab::start(env, &["--standbys", "1"]);
    order(env, "add s2 empty");
    assert_eq!(sh(env, "s2", "ls -A $PGDATA"), "");
    sh(
        env,
        "s2",
        "rm -r $PGDATA; pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast; pg_ctl start",
    );

    until_answer(
        env,
        "p",
        "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'",
        "2",
    );
    assert!(order(env, "sql s2 SELECT pg_is_in_recovery()").contains("s2 answers: t"));

    sh(env, "s1", "pg_ctl promote");
    sh(
        env,
        "p",
        "psql -c 'CREATE TABLE only_on_p ()'; pg_ctl stop -m immediate",
    );

    sh(
        env,
        "s1",
        "psql -c 'CREATE TABLE only_on_s1 ()' -c 'ALTER SYSTEM RESET primary_slot_name' -c CHECKPOINT",
    );
    let rewind = r#"pg_rewind -D $PGDATA --source-server "host=$S1_HOST port=$S1_PORT" -R"#;
    sh(env, "s2", &format!("pg_ctl stop; {rewind}"));
    sh(env, "p", &format!("{rewind}; pg_ctl start"));
    until_answer(
        env,
        "p",
        "SELECT string_agg(tablename, ' ') FROM pg_tables WHERE tablename ~ 'only'",
        "only_on_s1",
    );

    // The lab starts what was made by hand, and a connection string without a password works.
    order(env, "start s2");
    let follow = "ALTER SYSTEM SET primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl application_name=s2'";
    sh(
        env,
        "s2",
        &format!(r#"psql -c "{follow}" -c 'SELECT pg_reload_conf()'"#),
    );

    until_answer(
        env,
        "p",
        "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'",
        "s2",
    );
}

fn subscription_by_hand_goes_through_the_link(env: &TestEnv) {
    let _lab = BackgroundLab::start(env, &["--standbys", "1"]);
    order(env, "add x fresh");
    let verifier = sh(env, "x", "psql -Atc 'SELECT rolpassword FROM pg_authid WHERE rolsuper'");
    assert!(verifier.starts_with("SCRAM-SHA-256$1:"), "a log-in must be cheap");
    sh(
        env,
        "p",
        "psql -c 'CREATE TABLE t AS SELECT 1 AS n' -c 'CREATE PUBLICATION t FOR TABLE t'",
    );
    let subscribe = "CREATE SUBSCRIPTION t CONNECTION 'host=$P_HOST port=$P_PORT dbname=lab user=replab' PUBLICATION t";
    sh(
        env,
        "x",
        &format!(r#"psql -c 'CREATE TABLE t (n int)' -c "{subscribe}""#),
    );
    until_answer(env, "x", "SELECT n FROM t", "1");
    order(env, "cut x p");
    assert!(
        !try_sh(env, "x", "pg_isready -h $P_HOST -p $P_PORT -t 2")
            .status
            .success()
    );
    sh(env, "x", "pg_isready -h $S1_HOST -p $S1_PORT");
    order(env, "heal");
    sh(env, "x", "pg_isready -h $P_HOST -p $P_PORT");

    // The lab's own programs still run on nodes that have had a shell.
    sh(env, "s1", "true");
    for command in ["kill p", "promote s1", "rejoin p", "stop p", "rejoin p rebuild"] {
        order(env, command);
    }

    until_answer(
        env,
        "s1",
        "SELECT application_name FROM pg_stat_replication WHERE state = 'streaming'",
        "p",
    );
}

/// Runs the `console` blocks between this heading and the next: the lab's commands, then those for shells. Returns what
/// they print.
fn type_section(env: &TestEnv, page: &str, heading: &str) -> String {
    let section = page.split_once(heading).unwrap().1.split("\n#").next().unwrap();
    let mut printed = String::new();
    for block in section
        .split("```console")
        .skip(1)
        .map(|rest| rest.split("```").next().unwrap())
    {
        printed.extend(
            block
                .lines()
                .filter_map(|line| line.strip_prefix(':'))
                .map(|command| order(env, command)),
        );
        let lines = ShellLine::all_in(&format!("```{block}```"));
        printed.extend(lines.iter().map(|line| sh(env, line.node.as_str(), &line.script)));
    }
    printed
}

fn commands_in_the_manual_work(env: &TestEnv) {
    const STREAMING: &str = "SELECT string_agg(application_name, ' ' ORDER BY application_name) FROM pg_stat_replication WHERE state = 'streaming'";
    let shell = include_str!("../../docs/learning/shell.md");
    let archive = include_str!("../../docs/learning/archive.md");
    let mut lab = BackgroundLab::start(env, &["--standbys", "1"]);
    type_section(env, shell, "### A standby");
    until_answer(env, "p", STREAMING, "s1 s2");
    type_section(env, shell, "### A subscription");
    until_answer(env, "x", "SELECT note FROM notes", "hello");
    type_section(env, shell, "### A failover and a rewind");
    until_answer(env, "s1", STREAMING, "p s2");
    lab.terminate(Signal::TERM);

    let _lab = BackgroundLab::start(env, &["--archive"]);
    let printed = type_section(env, archive, "## Backups and restores");
    assert!(
        printed.contains("r answers: 1") && printed.contains("; rels:"),
        "{printed}"
    );
}

fn clean_removes_servers_started_by_hand(env: &TestEnv) {
    let _turn = crate::support::env::lock_leftovers();
    let mut lab = BackgroundLab::start(env, &["--standbys", "1"]);
    sh(env, "s1", "pg_ctl restart");
    let mut terminal = Terminal::start_anywhere(env, &[], &["shell", "s1"], (80, 24));
    terminal.until_text("s1$");
    lab.terminate(Signal::KILL);
    assert_eq!(terminal.exit(), 4);
    assert!(!env.leftovers(&lab.lab).is_empty());
    succeeded("clean", &env.replab(&["clean", &lab.lab]).output().unwrap());
    env.assert_gone(&BTreeSet::from([lab.lab.clone()]));
}

/// The lab checks the files as a superuser, and a stranger's lesson may have left this function.
#[lab_test]
fn check_of_the_configuration_calls_no_function_of_a_lesson() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let _lab = BackgroundLab::start(&env, &["--standbys", "1"]);
    order(
        &env,
        "sql p CREATE FUNCTION public.unnest(text[]) RETURNS SETOF text LANGUAGE sql AS 'SELECT (1 / 0)::text'",
    );
    let query = replab_pg::sql::files::FIRST_PROBLEM.replace('\n', " ");
    assert!(order(&env, &format!("sql p {query}")).contains("p answers: NULL"));
}

#[lab_test]
fn shell_is_refused_with_the_reason() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let refusal = |words: &[&str], code: i32, why: &str| {
        let output = env.replab(words).stdin(Stdio::null()).output().unwrap();
        assert!(
            output.status.code() == Some(code) && text(&output.stderr).contains(why),
            "{words:?}: {output:?}"
        );
    };
    refusal(&["shell", "p"], 2, "replab up");
    let _lab = BackgroundLab::start(&env, &["--standbys", "1", "--read-only"]);
    refusal(&["shell", "p", "--", "true"], 2, "read-only");
    refusal(&["shell", "p", "--edit", "pg_hba.conf"], 2, "read-only");
    refusal(&["shell", "p", "--read-only"], 2, "omit --read-only");
    refusal(&["do", "shell p true"], 1, "read-only");
    refusal(&["shell", "../p"], 2, "name");
}
