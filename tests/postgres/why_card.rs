//! `Y` and the Try line for the most common faults, on a screen of 80x24.

use replab::app::sandboxes::prepare_view;
use replab_cluster::command::{Command, WhyCommand};
use replab_control::commands::why::diagnoses;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};
use replab_ui::input::keys::{Intent, Key, KeyInput};

use crate::support::harness::Harness;
use crate::support::screen::{picture, view};

const SIZE: (u16, u16) = (80, 24);
const MAX_WORDS: usize = 60;

/// Declares a test for each fault: its commands, the cause that comes first, and the key and command of its repair.
macro_rules! faults {
    ($($name:ident $([$($tiers:tt)*])?: $commands:expr, $cause:expr, $repair:expr;)*) => {
        $(async fn $name(harness: Harness) {
            check(harness, $commands, $cause, $repair).await;
        })*
        everywhere! { WriterPlan::default(); $($name $([$($tiers)*])?;)* }
    };
}

faults! {
    killed_standby: "kill s1", "killed", ('o', "start s1");
    frozen_synchronous_standby: "sync first 1 (s1); freeze s1", "frozen", ('f', "thaw s1");
    cut_link: "cut p s1", "link-fault", ('B', "heal");
    paused_replay: "replay pause s1", "replay-paused", ('z', "replay resume s1");
    killed_primary: "kill p", "killed", ('O', "failover");
    old_primary_with_the_users_rows [as_processes: Short]:
        "cut p | s1 s2; sql p CREATE TABLE acc AS SELECT generate_series(1, 7); write 20; kill p; failover; heal",
        "killed", ('j', "rejoin p");
    split_brain: "promote s1; sql p CREATE TABLE acc (id int); sql s1 CREATE TABLE other (id int)", "own-history", ('k', "fence p");
    diverged_standby:
        "stop s1; sql p CREATE TABLE acc AS SELECT 1 AS n; write 20; stop p; start s1; promote s1; rejoin p; shell s2 psql -c \"ALTER SYSTEM SET primary_conninfo = 'host=$S1_HOST port=$S1_PORT user=replab_repl application_name=s2'\" -c \"ALTER SYSTEM RESET primary_slot_name\" -c 'SELECT pg_reload_conf()'",
        "timeline-forked", ('j', "rejoin s2");
    missing_slot: "set primary_slot_name standby_1 on s1", "slot-missing", ('F', "follow s1 p");
    rule_without_its_standby: "sync first 1 (s1); remove s1", "synchronous-rule", ('r', "add s1");
}

fn first_finding(model: LabModel) -> Option<Diagnosis> {
    let (_, first) = diagnoses(&WhyCommand::Cluster, model.state()).into_iter().next()?;
    Some(first)
}

/// The text of the window on a screen, with its title and its foot.
fn window_text(screen: &str) -> String {
    let mut rows = screen.lines().skip_while(|row| !row.contains("┏▸Why")).peekable();
    let title = rows.peek().unwrap();
    let left = title.split("┏▸Why").next().unwrap().chars().count();

    let mut text = String::new();
    for row in rows {
        let inside: String = row.chars().skip(left + 1).take_while(|c| !"┓┃┛".contains(*c)).collect();
        text += &format!("{}\n", inside.replace('━', " "));
        if row.chars().nth(left) == Some('┗') {
            break;
        }
    }
    text
}

async fn check(mut harness: Harness, commands: &str, cause: &str, (key, repair): (char, &str)) {
    for command in commands.split("; ") {
        harness.try_command(command).await.ok();
    }
    let repair: Command = repair.parse().unwrap();
    let is_advised = |found: &Diagnosis| {
        let is_counted = found.discards.as_ref().is_none_or(|text| !text.contains("whatever"));
        found.cause.word() == cause && found.lab_commands().any(|command| *command == repair) && is_counted
    };
    let finding = harness
        .until("the finding", |model| first_finding(model).filter(is_advised))
        .await;

    let lab = &harness.session.lab;
    let mut view = view();
    let mut press = |key: char| {
        let intent = view.handle_input(lab, KeyInput::Key(Key::Char(key)));
        (intent, picture(lab, &view, SIZE))
    };
    let (_, card) = press('Y');
    let (_, details) = press('M');
    println!("{card}\n{details}");

    let card = window_text(&card);
    assert!(card.split_whitespace().count() <= MAX_WORDS, "{card}");
    assert!(!card.contains(['…', '$', '|']), "{card}");

    let without_wrapping = |text: &str| text.replace([' ', '\n', '\\', '\''], "");
    let shown = without_wrapping(&window_text(&details));
    for line in &finding.fix {
        assert!(shown.contains(&without_wrapping(&line.script)), "{line}");
        assert!(
            shown.contains(&without_wrapping(&line.purpose)) && !line.purpose.is_empty(),
            "{line}"
        );
    }

    press('M');
    let (intent, dialog) = press(key);
    assert!(
        intent == Some(Intent::Command(repair.clone())) || dialog.contains(&repair.to_string()),
        "{dialog}"
    );
    harness.close().await;
}

everywhere! { WriterPlan::default();
    the_try_line_only_suggests_a_failover_that_works;
    the_try_line_counts_and_repairs_before_it_goes_on;
}

/// Waits until the Try line suggests the first of each pair, and then runs the second.
async fn follow_try_line(harness: &mut Harness, steps: &[(&str, &str)]) {
    let view = std::cell::RefCell::new(view());
    prepare_view(&mut view.borrow_mut(), &harness.session.lab.shared.topology, false).unwrap();
    let shown = |lab: &Lab| {
        let mut view = view.borrow_mut();
        view.sync_with_sandbox(lab);
        let suggestions = view.suggestions.as_ref().filter(|all| !all.is_done())?;
        Some(suggestions.shown()?.command.to_string())
    };

    for (command, typed) in steps {
        let last = std::cell::RefCell::new(None);
        let is_shown = |lab: &Lab| {
            let now = shown(lab);
            if last.replace(now.clone()) != now {
                println!("Try: {now:?}");
            }
            now.filter(|now| now == command)
        };
        harness.until_lab(command, is_shown).await;
        for command in typed.split("; ") {
            harness.command(command).await;
        }
    }
}

async fn the_try_line_only_suggests_a_failover_that_works(mut harness: Harness) {
    let steps = [
        ("sync first 1 (s1, s2)", "sync first 1 (s1, s2)"),
        ("freeze s1", "freeze s2; kill p"),
        ("start p", "start p"),
        ("thaw s2", "thaw s2"),
    ];
    follow_try_line(&mut harness, &steps).await;
    harness.close().await;
}

async fn the_try_line_counts_and_repairs_before_it_goes_on(mut harness: Harness) {
    let steps = [
        ("sync first 1 (s1, s2)", "cut p | s1 s2; write 20; kill p; failover"),
        ("verify", "verify"),
        ("heal", "heal"),
        ("rejoin p", "rejoin p"),
    ];
    follow_try_line(&mut harness, &steps).await;
    harness.close().await;
}
