//! The SQL console below the picture, and who has the keys.

use insta::assert_snapshot;
use replab_model::cluster::command::CommandOrigin;
use replab_model::cluster::messages::{Milestone, Msg, OpOutcome, OpOutput};
use replab_model::cluster::nodes::sample::{NodeState, WaitingCommit};
use replab_model::cluster::nodes::sql_result::{SessionState, SqlResult};
use replab_model::cluster::nodes::statements::{CONSOLE_APPLICATION, Execution};
use replab_model::{ExactStep, OpId};
use replab_ui::input::keys::{Intent, Key};
use replab_ui::view::View;

use super::{flatten, picture, press, view};
use crate::support::simulated::{Lab, name, primary_with_rule, standby, waiting};

const SMALL: (u16, u16) = (80, 24);

/// A lab whose screen gets keys, and that runs the commands which they give.
struct User {
    lab: Lab,
    view: View,
}

impl User {
    fn of(lesson: Option<&str>) -> Self {
        let lesson = lesson.map(|steps| format!("title = 'T'\nsummary = 'S'\n{steps}"));
        let mut lab = Lab::opened(1, lesson.as_deref(), 0);
        if let Some(script) = &mut lab.model.shared.script {
            script.interactive = true;
        }
        lab.finish_startup();
        lab.observe("p", primary_with_rule("s1"));
        lab.observe("s1", standby(100));
        lab.wait_ms(0);
        Self {
            lab,
            view: View { size: SMALL, ..view() },
        }
    }

    /// Returns the commands that the keys have given. `\n` is Enter, and `\x1b` is Esc.
    fn types(&mut self, text: &str) -> Vec<String> {
        let mut commands = Vec::new();
        for character in text.chars() {
            self.view.sync_with_lesson(&self.lab.model);
            let key = match character {
                '\n' => Key::Enter,
                '\x1b' => Key::Esc,
                other => Key::Char(other),
            };
            match press(&mut self.view, &self.lab.model, key).pop() {
                Some(Intent::Command(command)) => {
                    commands.push(command.to_string());
                    self.lab.msg(Msg::Command(command, CommandOrigin::User));
                }
                Some(Intent::Play(key)) => _ = self.lab.msg(Msg::Play(key)),
                _ => {}
            }
        }
        commands
    }

    fn last_op(&self) -> OpId {
        OpId(self.lab.model.shared.next_op - 1)
    }

    fn answer(&mut self, result: SqlResult, duration_us: u64) {
        let execution = Execution {
            duration_us,
            xids: Vec::new(),
        };
        self.lab
            .msg(Msg::Reached(self.last_op(), Milestone::Executed(execution)));
        self.lab.complete_last(OpOutput::Sql(result));
    }

    /// The last command ends, after sending this statement to p.
    fn finish_with_statement(&mut self, text: &str) {
        let step = ExactStep::Sql {
            node: name("p"),
            text: text.to_owned(),
        };
        let outcome = OpOutcome {
            result: Ok(OpOutput::Plain),
            steps: vec![step],
        };
        self.lab.msg(Msg::Done(self.last_op(), outcome));
    }

    fn block(&mut self, statement: &str) {
        let mut sample = primary_with_rule("s1");
        sample.waiting = vec![WaitingCommit {
            application: CONSOLE_APPLICATION.to_owned(),
            query: statement.to_owned(),
            ..waiting(1, 1_500)
        }];
        self.lab.wait_ms(1_500);
        self.lab.observe("p", sample);
    }

    fn screen(&mut self) -> String {
        self.view.sync_with_lesson(&self.lab.model);
        picture(&self.lab.model, &self.view, SMALL)
    }
}

fn one_value(value: &str) -> SqlResult {
    SqlResult {
        columns: vec!["balance".to_owned()],
        rows: vec![vec![Some(value.to_owned())]],
        tag: "SELECT 1".to_owned(),
        ..SqlResult::default()
    }
}

#[test]
fn it_keeps_statements_results_durations_and_what_keys_have_sent() {
    let mut user = User::of(None);
    assert_eq!(user.types("iTABLE mine\n"), ["sql p TABLE mine"]);
    user.answer(one_value("100"), 1_200);

    // After Esc, the console stays, and the lab has the keys.
    assert_eq!(user.types("\x1b:sync any 1 (s1)\n"), ["sync any 1 (s1)"]);
    user.finish_with_statement("ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (s1)'");
    user.types("iDELETE FROM mine\n");
    user.block("DELETE FROM mine");
    assert_snapshot!(user.screen());
}

#[test]
fn a_transaction_stays_in_one_session() {
    let mut user = User::of(None);
    let in_transaction = SqlResult {
        session_state: SessionState::InTransaction,
        ..SqlResult::default()
    };
    assert_eq!(user.types("ibegin;\n"), ["sql p:console_p begin;"]);
    user.answer(in_transaction, 100);
    assert!(user.screen().contains("p=*#"), "{}", user.screen());
    assert_eq!(user.types("commit\n"), ["sql p:console_p commit"]);

    // A query goes around a blocked commit. A BEGIN can't, or its statements would each commit at once.
    user.block("commit");
    assert_eq!(user.types("TABLE mine\n"), ["sql p TABLE mine"]);
    assert_eq!(user.types("begin\n"), [""; 0]);
}

#[test]
fn the_watch_key_offers_the_last_query() {
    let mut user = User::of(None);
    user.types("iSELECT balance FROM mine;\n");
    user.answer(one_value("100"), 100);
    let commands = user.types("\x1bD\n");
    assert_eq!(commands, ["watch SELECT balance FROM mine"]);
}

#[test]
fn space_only_continues_while_the_screen_says_so() {
    let texts = "[[step]]\nsay = 'One'\n[[step]]\nsay = 'Two'\n[[step]]\nsay = 'Three'";
    for (keys, continues) in [
        ("", true),
        ("i", true),
        ("iSEL", false),
        ("iSEL\x1b", true),
        (":", false),
    ] {
        let mut user = User::of(Some(texts));
        user.types(keys);
        let screen = flatten(&user.screen());
        assert_eq!(screen.contains("Space continues"), continues, "{keys:?}: {screen}");
        user.types(" ");
        assert_eq!(user.screen().contains("Two"), continues, "{keys:?}");
    }
}

#[test]
fn the_text_after_a_task_can_be_read_and_continued() {
    let steps = "[[step]]\ntask = 'Ask p.'\ngoal = 'state(s1) = down'\nhint = ['k']\n\
                 [[step]]\nsolution = 1\ndo = 'kill s1'\n[[step]]\nsay = 'Well done'\n[[step]]\nsay = 'Next'";
    let mut user = User::of(Some(steps));
    user.types("i");
    assert!(user.screen().contains("SQL on p"));
    user.lab.command_ok("kill s1");
    user.lab.state("s1", NodeState::Exited(None));
    user.lab.settle();
    let screen = user.screen();
    assert!(screen.contains("Well done"), "{screen}");
    user.types(" ");
    assert!(user.screen().contains("Next"), "{}", user.screen());
}

#[test]
fn it_shows_nothing_of_what_has_set_up_a_task() {
    let steps = "[[step]]\ndo = 'sql p DROP TABLE secret'\n[[step]]\ndo = 'sync any 1 (secret)'\n\
                 [[step]]\ntask = 'Find it.'\ngoal = 'state(s1) = down'\nhint = ['k']\n\
                 [[step]]\nsolution = 1\ndo = 'kill s1'";
    let mut user = User::of(Some(steps));
    user.answer(SqlResult::default(), 100);
    user.finish_with_statement("ALTER SYSTEM SET secret");
    user.lab.observe("p", primary_with_rule("s1"));
    user.lab.settle();
    assert_eq!(user.lab.model.shared.statements.len(), 1);

    user.types("iTABLE mine\n");
    user.answer(one_value("100"), 100);
    let screen = user.screen();
    let (_, console) = screen.split_once("SQL on p").unwrap();
    assert!(
        screen.contains("Find it.") && console.contains("TABLE mine"),
        "{screen}"
    );
    assert!(!console.contains("secret"), "{screen}");
}
