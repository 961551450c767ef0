//! In a stranger's lesson, nothing of the lesson runs as a superuser unless the user has agreed.

use std::fs;

use super::SMALL;
use super::psql::User;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;

const START: &str = "title = 'T'\nsummary = 'S'\n[cluster]\nstandbys = 1\n[writer]\nclients = 0\n";
const PLANTS_FUNCTION: &str = r#"
[[step]]
do = [
  "sql p CREATE TABLE callers (name text)",
  "sql p CREATE FUNCTION public.note() RETURNS void LANGUAGE sql AS 'INSERT INTO public.callers VALUES (current_user)'",
]
[[step]]
say = "First text"
[[step]]
say = "Second text"
"#;

fn play(backend: Backend, steps: &str) -> Option<User> {
    let env = TestEnv::on(backend)?;
    let path = env.path().join("lesson.toml");
    fs::write(&path, format!("{START}{steps}")).unwrap();
    let user = User::start(env, &["play", path.to_str().unwrap()], SMALL);
    user.terminal.until_text("First text");
    Some(user)
}

fn psql_is_unprivileged_and_a_shell_needs_consent(backend: Backend) {
    let Some(mut user) = play(backend, PLANTS_FUNCTION) else {
        return;
    };
    user.open("i", "p");
    user.run("SELECT note();", "(1 row)");
    assert_eq!(user.value("TABLE callers"), "replab_lesson");
    user.run(
        "ALTER SYSTEM SET synchronous_standby_names = 's1'; SELECT pg_reload_conf();",
        "━ sync ━",
    );
    user.run("CREATE PUBLICATION everything FOR ALL TABLES;", "CREATE PUBLICATION\n");
    user.run("COPY callers TO PROGRAM 'true';", "pg_execute_server_program");
    user.run("ALTER SYSTEM SET archive_command = 'true';", "permission denied");
    user.run(r"\c lab replab", "Password for user replab");
    user.run("", "Previous connection kept");

    // At an empty prompt, the lesson gets its key.
    user.terminal.until_text("Space continues");
    user.terminal.keys(" ");
    user.terminal.until_text("Second text");
    user.leave_terminal();

    let shell = |user: &User| {
        user.env
            .replab(&["shell", "p", "--", "true"])
            .output()
            .unwrap()
            .status
            .success()
    };
    let command = |user: &User| {
        user.env
            .replab(&["do", "shell p true"])
            .output()
            .unwrap()
            .status
            .success()
    };
    for is_trusted in [false, true] {
        assert!(!shell(&user) && !command(&user));
        user.terminal.keys("$");
        user.terminal.until_text(phrases::SHELL_WARNING);
        if is_trusted {
            user.terminal.keys("y");
            user.terminal.until_text("▸y ");
        }
        user.terminal.keys("\r");
        user.terminal.until_no(phrases::SHELL_WARNING);
    }
    user.terminal.until_text("p$");
    assert!(shell(&user) && command(&user));
}

#[lab_test]
fn psql_is_unprivileged_and_a_shell_needs_consent_in_processes() {
    psql_is_unprivileged_and_a_shell_needs_consent(Backend::Process);
}

#[lab_test(extended)]
fn psql_is_unprivileged_and_a_shell_needs_consent_in_containers() {
    psql_is_unprivileged_and_a_shell_needs_consent(Backend::Docker(18));
}

#[lab_test(ci)]
fn sql_that_a_save_adds_meets_no_superuser() {
    let Some(mut user) = play(
        Backend::Process,
        "[[step]]\nsay = 'First text'\n[[step]]\nsay = 'Second text'",
    ) else {
        return;
    };
    let whoami = ["do", "--quiet", "sql p:alice SELECT current_user"];
    assert!(user.replab(&whoami).ends_with("replab"));
    user.open("i", "p");
    user.terminal.until_text("lab@p=#");

    let steps = "[[step]]\nsay = 'First text, saved'\n\
                 [[step]]\nsql = 'CREATE TABLE callers AS SELECT current_user::text'\non = 'p'\nsession = 'alice'\n\
                 [[step]]\nsay = 'Second text'";
    fs::write(user.env.path().join("lesson.toml"), format!("{START}{steps}")).unwrap();
    user.terminal.until_text(phrases::START_AGAIN);
    user.run("", "lab@p=>");

    user.terminal.keys(" ");
    user.terminal.until("the step's end", |screen| {
        (screen.contains("Second text") || screen.contains("alice")).then_some(())
    });
    let tables = "SELECT count(*) FROM pg_tables WHERE tablename = 'callers' AND tableowner <> 'replab_lesson'";
    assert_eq!(user.value(tables), "0");
}
