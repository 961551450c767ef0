//! The psql that `i` opens, on real servers.

use std::fs;

use replab_lab::messages::Msg;

use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::recordings::messages;
use crate::support::terminal::Terminal;

pub const ESC: &str = "\x1b";
const CTRL_C: &str = "\x03";
const DOWN: &str = "\x1b[B";
const NEXT_NODE: &str = "\x1bOQ";
const OTHER_TERMINAL: &str = "\x1b[17~";

/// A lab on a screen, and what other programs see of it.
pub struct User {
    pub env: TestEnv,
    pub terminal: Terminal,
}

impl User {
    pub fn start(env: TestEnv, words: &[&str], size: (u16, u16)) -> Self {
        let terminal = Terminal::start_in(&env, &[("LANG", "C.UTF-8")], words, size);
        terminal.until_text(phrases::LIVE);
        Self { env, terminal }
    }

    fn in_sandbox(backend: Backend, options: &[&str], size: (u16, u16)) -> Option<Self> {
        let env = TestEnv::on(backend)?;
        let recording = env.path().join("lab.replab").display().to_string();
        let words = [&["up", "--standbys", "1", "--record", &recording], options].concat();
        Some(Self::start(env, &words, size))
    }

    /// Presses this key, and waits until psql waits for a statement on this node.
    #[track_caller]
    pub fn open(&mut self, key: &str, node: &str) {
        self.terminal.keys(key);
        self.terminal.until("psql's prompt", |screen| {
            let (above, pane) = screen.split_once(&format!("{}{node} ", phrases::FOCUSED_PSQL))?;
            let column = above.rsplit('\n').next()?.chars().count();
            let is_connected = !pane.lines().next()?.contains(phrases::DISCONNECTED);
            let mut lines = pane.lines().map(|line| line.chars().skip(column).collect::<String>());
            (is_connected && lines.any(|line| line.contains(&format!("@{node}=")))).then_some(())
        });
    }

    /// Types a line, and waits for this output.
    #[track_caller]
    pub fn run(&mut self, line: &str, output: &str) {
        self.terminal.keys(&format!("{line}\r"));
        self.terminal.until(output, |screen| {
            let lines: Vec<&str> = screen.lines().map(str::trim_end).collect();
            lines.join("\n").contains(output).then_some(())
        });
    }

    fn paste(&mut self, text: &str) {
        self.terminal.keys(&format!("\x1b[200~{text}\x1b[201~"));
        self.terminal.keys("\r");
    }

    /// What this command of replab has printed. It must succeed.
    #[track_caller]
    pub fn replab(&self, words: &[&str]) -> String {
        let output = self.env.replab(words).current_dir(self.env.path()).output().unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    #[track_caller]
    pub fn value(&self, sql: &str) -> String {
        self.replab(&["psql", "p", "--", "-XAtqc", sql])
    }

    pub fn leave_terminal(&mut self) {
        self.terminal.keys(ESC);
        self.terminal.until_no(phrases::LEAVE_SHELL);
    }

    pub fn quit(&mut self) {
        self.leave_terminal();
        leave(&self.env, &mut self.terminal);
    }

    fn recorded(&self) -> Vec<Msg> {
        let bytes = fs::read(self.env.path().join("lab.replab")).unwrap();
        messages(&bytes).map(|(_, msg)| msg).collect()
    }
}

/// What an imitation of psql gets wrong.
const PASTED: &str = "CREATE FUNCTION purge() RETURNS void LANGUAGE sql AS $$
  DELETE FROM public.seats  -- only the first one; don't drop this line break
\tWHERE id = 1
$$;
SELECT purge();
INSERT INTO seats VALUES (201, 7, 'a\ttab, ü, 漢;
and a line'); /* ; */
ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'; SELECT pg_reload_conf();
SELECT 'pasted' || 1;";

fn it_is_the_real_psql(backend: Backend, options: &[&str]) {
    let Some(mut user) = User::in_sandbox(backend, options, SMALL) else {
        return;
    };
    user.value("CREATE TABLE public.seats AS SELECT n AS id, 50 AS price, '' AS note FROM generate_series(1, 200) n");
    user.open("i", "p");
    user.run("UPDATE seats SET price = 0", "lab@p-#");
    user.run("WHERE id = 2;", "UPDATE 1\nTime:");
    user.run(r"\d seats", "price  | integer");
    user.run(r"\! echo history:$PSQL_HISTORY", "history:/dev/null");
    user.run("SELECT repeat('a', 50) AS x, repeat('b', 50) AS y;", "RECORD 1");
    user.run("SELECT 'row' || n FROM generate_series(1, 300) n;", "(300 rows)");
    user.run(
        "ALTER SYSTEM SET synchronous_commit = 'remote';",
        "HINT:  Available values",
    );

    user.paste(PASTED);
    user.terminal.until_text("pasted1");
    assert_eq!(user.value("SELECT count(*), sum(price) FROM seats"), "200|9907");
    assert_eq!(
        user.value("SELECT note FROM seats WHERE id = 201"),
        "a\ttab, ü, 漢;\nand a line"
    );
    user.terminal.until_text("replab · FIRST 1 (s1)");

    // Ctrl-C cancels the wait of a commit, and the word after it is psql's too.
    user.replab(&["do", "freeze s1"]);
    user.run("DELETE FROM seats WHERE id = 3;", "the commit is waiting for s1");
    user.terminal.keys(CTRL_C);
    user.terminal.until_text("already committed locally");
    user.terminal.keys(CTRL_C);
    user.terminal.type_word("yq");
    user.terminal.until_text("lab@p=# yq");
    user.terminal.keys(CTRL_C);
    user.replab(&["do", "thaw s1"]);

    // Ctrl-C also ends a flood of rows.
    user.run(
        r"COPY (SELECT 'flood' || generate_series(1, 1000000000)) TO STDOUT;",
        "flood1",
    );
    user.terminal.keys(CTRL_C);
    user.terminal.until_text("canceling statement");

    // What is typed after psql has ended goes nowhere.
    user.run(r"\q", phrases::START_AGAIN);
    // The arrows keep the keys from being read as one paste.
    user.terminal.keys("k\x1b[Dq\x1b[D");
    user.terminal.keys("\r");
    user.terminal.until_text(phrases::LEAVE_SHELL);
    user.run("SELECT 'again' || 2;", "again2");
    user.terminal.until_text(phrases::ALL_IS_WELL);
    user.quit();
}

#[lab_test]
fn it_is_the_real_psql_in_processes() {
    it_is_the_real_psql(Backend::Process, &[]);
}

#[lab_test(ci)]
fn it_is_the_real_psql_in_containers() {
    it_is_the_real_psql(Backend::Docker(18), &[]);
}

#[lab_test(extended)]
fn it_is_the_real_psql_with_relays_in_a_sidecar() {
    it_is_the_real_psql(Backend::Docker(18), &["--relays", "sidecar"]);
}

fn two_terminals_and_a_crash(backend: Backend) {
    let Some(mut user) = User::in_sandbox(backend, &[], (120, 30)) else {
        return;
    };
    user.value("CREATE TABLE public.orders (seat int UNIQUE)");
    user.replab(&["do", "sync first 1 (s1)"]);
    user.replab(&["do", "freeze s1"]);
    user.open("i", "p");
    user.run("INSERT INTO orders VALUES (1);", "the commit is waiting for s1");
    user.open(OTHER_TERMINAL, "p");
    user.run("INSERT INTO orders SELECT 1;", phrases::WAITING_FOR_LOCK);
    let screen = user.terminal.text();
    let (left, right) = screen.split_once(phrases::FOCUSED_PSQL).unwrap();
    assert!(
        left.rsplit('\n').next().unwrap().contains("the commit is waiting"),
        "{screen}"
    );
    assert!(!right.lines().next().unwrap().contains("commit"), "{screen}");

    user.replab(&["do", "thaw s1"]);
    user.terminal.until_text("duplicate key");
    user.open(NEXT_NODE, "s1");
    user.run("SELECT 'standby:' || pg_is_in_recovery();", "standby:true");

    // `i` waits for a server that is down.
    user.replab(&["do", "sync off"]);
    user.replab(&["do", "kill s1"]);
    user.terminal.until_text(phrases::DISCONNECTED);
    user.leave_terminal();
    user.terminal.keys("i");
    user.terminal.until_text("when s1 is up");
    user.replab(&["do", "start s1"]);
    user.terminal.until_text("You are now connected");
    user.run("SELECT 'back' || count(*) FROM orders;", "back1");

    // After a reset, both terminals have a new psql.
    user.replab(&["do", "reset"]);
    user.terminal.until_no("waiting for");
    user.run(
        "SELECT 'new' || count(*) FROM pg_tables WHERE schemaname = 'public';",
        "new0",
    );
    user.quit();
}

#[lab_test(ci)]
fn two_terminals_and_a_crash_in_processes() {
    two_terminals_and_a_crash(Backend::Process);
}

#[lab_test(extended)]
fn two_terminals_and_a_crash_in_containers() {
    two_terminals_and_a_crash(Backend::Docker(18));
}

#[lab_test(ci)]
fn psql_in_a_shell_names_its_node_but_is_not_recorded() {
    let Some(mut user) = User::in_sandbox(Backend::Process, &[], SMALL) else {
        return;
    };
    user.terminal.keys(DOWN);
    super::shell_pane::enter(&mut user.terminal, "s1");
    user.run("psql -c 'SELECT 6 * 7'; echo done$?", "(1 row)\n\ndone0");
    user.run("psql -h $P_HOST -p $P_PORT", "lab@p=#");
    user.run("SELECT 'PRIVATE' || 1;", "(1 row)\n\nTime:");
    user.run(r"\q", "\ns1$");
    user.run(
        "printf '%s\\n' '\\echo my' '\\echo psqlrc' > ~/.psqlrc; psql",
        "my\npsqlrc",
    );
    user.terminal.until_text("lab@s1=#");
    assert_eq!(user.replab(&["shell", "p", "--", "psql", "-Atc", "SELECT 1"]), "1");
    assert_eq!(user.value(r"\! echo $PSQL_HISTORY"), "/dev/null");
    user.quit();
    assert!(!format!("{:?}", user.recorded()).contains("PRIVATE"));
}

#[lab_test(ci)]
fn statements_are_recorded_without_passwords_and_can_be_played_again() {
    let Some(mut user) = User::in_sandbox(Backend::Process, &[], (100, 30)) else {
        return;
    };
    user.open("i", "p");
    for (line, output) in [
        ("CREATE ROLE app LOGIN PASSWORD 'zq7x-one';", "CREATE ROLE\n"),
        (r"\password app", "Enter new password"),
        ("zq7x-two", "Enter it again"),
        ("zq7x-two", "again:\nlab@p=#"),
        (
            "ALTER SYSTEM SET primary_conninfo = 'host=h password=zq7x-three';",
            "ALTER SYSTEM\n",
        ),
        ("SELECT pg_reload_conf();", " t\n"),
        (r"SHOW primary_conninfo \watch 0.1", "\n host=h password=zq7x-three"),
        (CTRL_C, "lab@p=#"),
        ("SELEC 1;", "syntax error"),
        (
            "CREATE TABLE kept (id int); BEGIN; INSERT INTO kept VALUES (1); ROLLBACK;",
            "ROLLBACK\n",
        ),
        ("CREATE DATABASE shop;", "CREATE DATABASE\n"),
        (r"\c shop", "shop@p=#"),
        (
            "CREATE TABLE orders (id int); BEGIN; INSERT INTO orders VALUES (1); ROLLBACK;",
            "ROLLBACK\nTime",
        ),
        (
            "INSERT INTO orders VALUES (2); SELECT sum(id) + 100 FROM orders;",
            " 102",
        ),
    ] {
        user.run(line, output);
    }

    user.leave_terminal();
    user.terminal.keys("D");
    user.terminal.until_text("dbname=shop");
    user.terminal.keys("\r");
    user.terminal.until("the sum on both servers", |screen| {
        screen
            .lines()
            .any(|line| line.matches(" 102").count() == 2)
            .then_some(())
    });
    leave(&user.env, &mut user.terminal);

    let recorded = format!("{:?}", user.recorded());
    assert!(recorded.contains("ALTER USER") && recorded.contains("hidden_password_3"));
    assert!(!recorded.contains("zq7x") && !recorded.contains("SCRAM-SHA-256$"));

    user.replab(&["export", "lab.replab", "--scenario", "talk.toml"]);
    let mut talk = fs::read_to_string(user.env.path().join("talk.toml")).unwrap();
    assert!(!talk.contains("SELEC 1"), "{talk}");
    talk += "\n[[step]]\nsql = 'SELECT count(*) FROM kept'\non = 'p'\nvalue = 0\n\
             [[step]]\ndo = '''shell p [ $(psql -d shop -Atc 'TABLE orders') = 2 ]'''\n";
    fs::write(user.env.path().join("talk.toml"), talk).unwrap();
    user.replab(&["play", "talk.toml", "--headless", "--allow-shell"]);
}

#[lab_test(ci)]
fn a_lost_transaction_is_named_by_its_statements() {
    let Some(mut user) = User::in_sandbox(Backend::Process, &[], (120, 40)) else {
        return;
    };
    for command in ["clients 0", "sql p CREATE TABLE orders (id int)", "cut p s1"] {
        user.replab(&["do", command]);
    }
    user.open("i", "p");
    user.run("INSERT INTO orders VALUES (71);", "INSERT 0 1");
    user.run("BEGIN; INSERT INTO orders VALUES (72); ROLLBACK;", "ROLLBACK\nTime");
    user.run("BEGIN; INSERT INTO orders VALUES (73); COMMIT;", "COMMIT\nTime");
    user.leave_terminal();
    user.terminal.keys(ESC);
    user.terminal.until_no(&fill(phrases::PSQL_TITLE, &["p"]));

    for command in ["kill p", "promote s1"] {
        user.replab(&["do", command]);
    }
    user.terminal.until_text("public.orders: 2 inserted");
    user.terminal.keys("V");
    user.terminal.until_text("VALUES (71)");
    user.terminal.until_text("BEGIN; INSERT INTO orders VALUES (73)");
    assert!(!user.terminal.text().contains("(72)"), "{}", user.terminal.text());
}
