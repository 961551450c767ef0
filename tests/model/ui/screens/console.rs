//! psql below the picture: its room, its title, who has the keys, and the transcript of its statements.

use insta::assert_snapshot;
use replab_cluster::command::CommandOrigin;
use replab_data::nodes::inspection::BlockedSession;
use replab_data::nodes::psql::{PsqlConnection, PsqlEvent};
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation, WaitingCommit};
use replab_data::nodes::sql_result::{Execution, SqlResult};
use replab_data::outcome::OpOutput;
use replab_lab::messages::Msg;
use replab_ui::input::keys::{Intent, Key};
use replab_ui::panels::terminal::{Program, RunState};
use replab_ui::view::{Medium, View};

use super::{picture, press, view};
use crate::support::screen::print_in_terminal;
use crate::support::simulated::{Lab, name, primary_with_rule, standby, waiting};

const SMALL: (u16, u16) = (80, 24);

const TASK: &str = "[[step]]\ngoal = 'state(s1) = down'\nhint = ['k']\ntask = '''\n# Find the cause\n\n\
    Every order of the shop is hanging, although the primary is up and answers queries. Find out what the commits are \
    waiting for, and repair it without losing an order or weakening the guarantee for the customers.'''\n\
    [[step]]\nsolution = 1\ndo = 'kill s1'\n[[step]]\nsay = 'Well done'\n[[step]]\nsay = 'Next'";

/// A lab of three servers whose screen gets keys, and that runs the commands which they give.
struct User {
    lab: Lab,
    view: View,
}

impl User {
    fn of(lesson: Option<&str>, size: (u16, u16)) -> Self {
        let lesson = lesson.map(|steps| format!("title = 'T'\nsummary = 'S'\n{steps}"));
        let mut lab = Lab::opened(2, lesson.as_deref(), 0);
        lab.model.edit_lesson(|script| {
            script.file.interactive = true;
        });
        lab.finish_startup();
        lab.observe("p", primary_with_rule("s1"));
        lab.observe("s1", standby(100));
        lab.observe("s2", standby(100));
        lab.wait_ms(0);
        Self {
            lab,
            view: View { size, ..view() },
        }
    }

    /// Returns the command that the key has given.
    fn press(&mut self, key: Key) -> Option<String> {
        self.view.sync_with_lesson(&self.lab.model);
        let Intent::Command(command) = press(&mut self.view, &self.lab.model, key).pop()? else {
            return None;
        };
        self.lab.msg(Msg::Command(command.clone(), CommandOrigin::User));
        Some(command.to_string())
    }

    /// Opens a psql on p with this key. Its backend has this process id, which is also the number of its connection.
    fn open_psql(&mut self, key: Key, pid: i32, database: &str) {
        self.press(key);
        let connection = PsqlConnection {
            node: name("p"),
            database: database.to_owned(),
            pid,
        };
        self.lab.msg(Msg::Psql(pid as u64, PsqlEvent::Connected(connection)));
        let prompt = format!("\x1b]replab-backend;p;{pid}\x07{database}@p=# ");
        print_in_terminal(&mut self.view, &self.lab.model, &prompt);
    }

    fn send(&mut self, pid: i32, text: &str) {
        print_in_terminal(&mut self.view, &self.lab.model, &format!("{text}\r\n"));
        self.lab.msg(Msg::Psql(pid as u64, PsqlEvent::Sent(text.to_owned())));
    }

    fn answer(&mut self, pid: i32, value: &str) {
        let result = SqlResult {
            columns: vec!["balance".to_owned()],
            rows: vec![vec![Some(value.to_owned())]],
            tag: "SELECT 1".to_owned(),
            ..SqlResult::default()
        };
        let ended = PsqlEvent::Ended(Ok(result), Execution::default());
        self.lab.msg(Msg::Psql(pid as u64, ended));
    }

    /// The first psql's commit waits for s1, and the second psql waits for its lock.
    fn block_two_sessions(&mut self) {
        self.open_psql(Key::Char('i'), 71, "lab");
        self.send(71, "INSERT INTO seats VALUES (1);");
        self.open_psql(Key::F6, 72, "lab");
        self.send(72, "INSERT INTO seats SELECT 1;");

        let mut sample = primary_with_rule("s1");
        sample.waiting = vec![WaitingCommit {
            pid: 71,
            application: "psql".to_owned(),
            ..waiting(1, 1_500)
        }];
        self.lab.wait_ms(1_500);
        self.lab.observe("p", sample);
        let blocked = NodeObservation::Blocked(vec![BlockedSession { pid: 72, blocker: 71 }]);
        self.lab.msg(Msg::Observed(Observation::Node(name("p"), blocked)));
    }

    fn screen(&mut self) -> String {
        self.view.sync_with_lesson(&self.lab.model);
        picture(&self.lab.model, &self.view, self.view.size)
    }
}

#[test]
fn two_terminals_say_what_their_sessions_are_waiting_for() {
    for (label, lesson) in [("sandbox", None), ("task", Some(TASK))] {
        for (columns, rows) in [SMALL, (120, 30), (71, 37)] {
            let mut user = User::of(lesson, (columns, rows));
            user.block_two_sessions();
            let screen = user.screen();
            let (first, second) = screen.split_once("▸psql on p").unwrap();
            let title_of_first = first.rsplit_once("psql on p").unwrap().1.lines().next().unwrap();
            let title_of_second = second.lines().next().unwrap();
            assert!(
                title_of_first.contains("waiting for") && !title_of_first.contains("lock"),
                "{screen}"
            );
            assert!(
                title_of_second.contains("lock") && !title_of_second.contains("commit"),
                "{screen}"
            );
            assert_snapshot!(format!("two_in_{label}_{columns}x{rows}"), screen);
        }
    }
}

#[test]
fn a_terminal_gets_the_rows_that_the_servers_and_the_text_leave() {
    for lesson in [None, Some(TASK)] {
        for (size, least) in [(SMALL, 10), ((100, 30), 15)] {
            for key in ['i', '$'] {
                let mut user = User::of(lesson, size);
                user.press(Key::Char(key));
                let screen = user.screen();
                let [(_, (_, rows))] = user.view.terminal_sizes(&user.lab.model)[..] else {
                    panic!("{screen}")
                };
                assert!(rows >= least, "{rows} rows:\n{screen}");
                assert!(screen.contains(" s2 "), "{screen}");
                assert!(lesson.is_none() || screen.contains("customers."), "{screen}");
            }
        }
    }
}

#[test]
fn a_key_shows_the_statements_of_a_dba_until_the_user_types_again() {
    let mut user = User::of(None, SMALL);
    user.open_psql(Key::Char('i'), 71, "lab");
    user.view.leave_terminal();
    user.screen();
    user.lab.msg(Msg::Command(
        "sync any 1 (s1, s2)".parse().unwrap(),
        CommandOrigin::User,
    ));
    let screen = user.screen();
    assert!(
        screen.contains("= 'ANY 1 (s1, s2)';") && screen.contains("pg_reload_conf();"),
        "{screen}"
    );

    user.view.terminals.record_input();
    assert!(!user.screen().contains("ALTER SYSTEM"));
}

#[test]
fn the_watch_key_offers_the_last_query_with_its_database() {
    for (database, command) in [
        ("lab", "watch SELECT balance FROM mine"),
        ("shop", "watch dbname=shop SELECT balance FROM mine"),
    ] {
        let mut user = User::of(None, SMALL);
        user.open_psql(Key::Char('i'), 71, database);
        user.send(71, "SELECT balance -- in euros\nFROM mine;");
        user.answer(71, "100");
        user.view.leave_terminal();
        user.press(Key::Char('D'));
        assert_eq!(user.press(Key::Enter).as_deref(), Some(command));
    }
}

#[test]
fn psql_keeps_its_place_and_the_keys_when_a_task_succeeds() {
    let mut user = User::of(Some(TASK), SMALL);
    user.open_psql(Key::Char('i'), 71, "lab");
    user.lab.command_ok("kill s1");
    user.lab.state("s1", NodeState::Exited(None));
    user.lab.settle();
    let screen = user.screen();
    assert!(screen.contains("Well done") && screen.contains("lab@p=#"), "{screen}");
    assert!(user.view.focused_program(Program::Psql).is_some());
}

#[test]
fn psql_is_asked_to_reconnect_only_when_its_connection_has_ended() {
    let mut user = User::of(None, SMALL);
    user.open_psql(Key::Char('i'), 71, "lab");
    for (event, state) in [
        (None, RunState::Running),
        (Some(PsqlEvent::Closed), RunState::Requested),
    ] {
        user.screen();
        if let Some(event) = event {
            user.lab.msg(Msg::Psql(71, event));
        }
        user.view.leave_terminal();
        user.press(Key::Char('i'));
        assert_eq!(user.view.terminals.all[0].state, state);
    }
}

#[test]
fn a_viewer_gets_the_statements_but_nothing_that_has_set_up_a_task() {
    let steps = format!("[[step]]\ndo = 'sql p DROP TABLE secret'\n{TASK}");
    let mut user = User::of(Some(&steps), SMALL);
    user.lab.complete_last(OpOutput::Sql(SqlResult::default()));
    user.lab.observe("p", primary_with_rule("s1"));
    user.lab.settle();
    assert_eq!(user.lab.model.shared.statements.len(), 1);

    user.open_psql(Key::Char('i'), 71, "shop");
    user.send(71, "TABLE mine;");
    user.answer(71, "100");
    let mut viewer = view();
    viewer.medium = Medium::Page;
    viewer.copy_focus_from(&user.view);
    viewer.sync_with_lesson(&user.lab.model);
    let screen = picture(&user.lab.model, &viewer, SMALL);
    assert!(
        screen.contains("shop@p=# TABLE mine;") && screen.contains("100"),
        "{screen}"
    );
    assert!(!screen.contains("secret"), "{screen}");
}

#[test]
fn an_export_has_the_transcript_while_psql_is_in_use() {
    for medium in [Medium::Animation, Medium::Page, Medium::Slide] {
        let mut user = User::of(Some(TASK), SMALL);
        user.open_psql(Key::Char('i'), 71, "shop");
        user.send(71, "TABLE mine;");
        user.answer(71, "4711");
        assert!(!user.screen().contains("4711"), "only psql itself shows the result");

        user.view = View {
            medium,
            size: SMALL,
            ..view()
        };
        for (ms, is_shown) in [(1_000, true), (60_000, false)] {
            user.lab.wait_ms(ms);
            let screen = user.screen();
            assert_eq!(screen.contains("shop@p=# TABLE mine;"), is_shown, "{screen}");
        }
    }
}

#[test]
fn a_statement_completes_a_turn_and_another_one_is_a_detour() {
    let steps = "[[step]]\nsay = 'One'\n[[step]]\ndo = 'sql p DELETE FROM mine'\nyou = true\n[[step]]\nsay = 'Two'";
    let mut user = User::of(Some(steps), SMALL);
    user.lab.settle();
    user.open_psql(Key::Char('i'), 71, "lab");
    for (typed, detours) in [("delete\n  from mine;", 0), ("DROP TABLE mine;", 1)] {
        user.send(71, typed);
        let result = SqlResult {
            tag: "DELETE 1".to_owned(),
            ..SqlResult::default()
        };
        user.lab
            .msg(Msg::Psql(71, PsqlEvent::Ended(Ok(result), Execution::default())));
        user.lab.observe("p", primary_with_rule("s1"));
        user.lab.settle();
        let script = user.lab.model.script().unwrap();
        assert_eq!(
            (script.playback.detour.len(), script.playback.at),
            (detours, 2),
            "{typed}"
        );
    }
}
