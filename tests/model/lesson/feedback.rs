//! What a lesson says about the learner's progress and mistakes.

use replab_data::nodes::sample::NodeState;
use replab_lab::messages::Msg;
use replab_lesson::script::Step;
use replab_scenario::{Consent, Edition};

use super::Lab;
use crate::ui::screens::{picture, view};

const TASK: &str = r#"
[[step]]
task = "Stop s1."
goal = "state(s1) = down"
forbid = "state(p) = down"

[[step.feedback]]
when = "state(p) = down"
say = "That was the primary"

[[step.feedback]]
when = "state(s1) = frozen"
say = "s1 is only frozen"

[[step.feedback]]
on = "p"
sql = "SELECT why FROM reasons"

[[step.feedback]]
say = "s1 still runs"

[[step]]
solution = 1
do = "stop s1"
"#;

impl Lab {
    fn feedback_after(&mut self, answer: Result<&str, &str>) -> String {
        self.wait_ms(1_000);
        for run in std::mem::take(&mut self.queries) {
            self.msg(Msg::Queried(run, answer.map(str::to_owned).map_err(str::to_owned)));
        }
        self.wait_ms(1);
        self.script().playback.goal.feedback.clone().unwrap_or_default()
    }
}

#[test]
fn the_first_entry_with_a_sentence_is_shown() {
    let mut lab = Lab::live(TASK, true);
    lab.wait_ms(1);
    let before_answer = lab.script().playback.goal.feedback.as_deref();
    assert!(before_answer.is_some_and(|sentence| sentence != "s1 still runs"));

    assert_eq!(lab.feedback_after(Ok("the server says so")), "the server says so");
    assert!(picture(&lab.model, &view(), (80, 24)).contains("○ the server says so"));
    for silent in [Ok("NULL"), Ok(""), Err("no such table")] {
        assert_eq!(lab.feedback_after(silent), "s1 still runs");
    }

    assert!(!lab.feedback_after(Ok("\x1b[2Jclean")).contains('\x1b'));

    lab.set_state("s1", NodeState::Frozen);
    assert_eq!(lab.feedback_after(Ok("the server says so")), "s1 is only frozen");
}

#[test]
fn nobody_is_asked_for_feedback_without_a_learner() {
    let mut lab = Lab::live(TASK, false);
    lab.wait(5_000);
    assert_eq!(lab.queries, []);
}

#[test]
fn a_solution_takes_its_commands_from_a_hint() {
    let lesson = |reference: &str| {
        let hint = "'''So:\n```\np$ psql -c \\\n     CHECKPOINT\ns1$ pg_ctl stop\n```'''";
        format!(
            "title = 'T'\nsummary = 'S'\n[[step]]\ntask = 'Stop s1.'\ngoal = 'state(s1) = down'\nhint = ['Think', {hint}]\n\
             [[step]]\nsolution = 1\ndo = '{reference}'"
        )
    };
    let parse = |text: &str, consent| replab_scenario::parse_with("t", text, Edition::default(), consent);
    let steps = parse(&lesson("hint 2"), Consent::Given).unwrap().script.steps;
    let commands: Vec<String> = steps.iter().flat_map(Step::commands).map(ToString::to_string).collect();
    assert_eq!(commands, ["shell p psql -c CHECKPOINT", "shell s1 pg_ctl stop"]);

    for missing in ["hint 0", "hint 1", "hint 3"] {
        assert!(
            parse(&lesson(missing), Consent::Given)
                .unwrap_err()
                .to_string()
                .contains("the task has no hint")
        );
    }

    assert!(
        replab_scenario::parse("t", &lesson("hint 2"))
            .unwrap_err()
            .to_string()
            .contains("--allow-shell")
    );
}

#[test]
fn feedback_that_runs_a_program_needs_consent() {
    let lesson = format!("title = 'T'\nsummary = 'S'\n{}", TASK.replace("sql = ", "shell = "));
    assert!(
        replab_scenario::parse("t", &lesson)
            .unwrap_err()
            .to_string()
            .contains("--allow-shell")
    );
}
