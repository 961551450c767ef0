//! When a task's test starts, for a learner who works in the shell pane.

use super::learner::TEST;
use super::shell_pane::LEAVE;
use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

#[lab_test(short, lesson = "75")]
fn test_waits_for_its_key_whatever_the_prompt_looks_like() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let on = |node: &str, sql: &str| {
        env.replab(&["shell", node, "--", "psql", "-c", sql])
            .status()
            .unwrap()
            .success()
    };

    let mut terminal = Terminal::start(&env, &["play", "75", "--seed", "6"], SMALL);
    terminal.until_text(phrases::HINT_OFFER);
    terminal.keys("$");
    terminal.until_text(&format!("{}p ", phrases::FOCUSED_SHELL));
    terminal.keys("PS1='new> '; psql\r");
    terminal.until_text("lab@p=#");
    terminal.keys("begin; create table public.incident ();\r");
    terminal.until_text("lab@p=*#");
    terminal.keys("DO $$ BEGIN ");

    assert!(on("x", "ALTER SUBSCRIPTION sub ENABLE"));
    terminal.until_text(phrases::TEST_OFFER);
    terminal.keys("NULL; END $$; commit; \\q\r");
    terminal.until_text("COMMIT");
    assert!(on("p", "TABLE public.incident"));

    terminal.keys(TEST);
    terminal.until_text("What was the cause?");
    terminal.keys(LEAVE);
    terminal.until_no(phrases::LEAVE_SHELL);
    leave(&env, &mut terminal);
}
