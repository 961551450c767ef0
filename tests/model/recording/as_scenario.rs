//! Converting a recording to a scenario.

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_data::{OpId, Stamp};
use replab_lab::messages::Msg;
use replab_recording::Header;
use replab_recording::as_scenario::{ExtractedScenario, extract_scenario};
use replab_scenario::draft::DraftStep;

use super::{brought_up_message, lab_config};

fn open() -> Msg {
    Msg::Open(Box::new(lab_config(1)))
}

fn runs(node: &str) -> Msg {
    Msg::Observed(Observation::Node(
        node.parse().unwrap(),
        NodeObservation::State(NodeState::Running),
    ))
}

fn user_command(text: &str) -> Msg {
    Msg::Command(text.parse().unwrap(), CommandOrigin::User)
}

fn done(id: u64, result: Result<OpOutput, String>) -> Msg {
    Msg::Done(
        OpId(id),
        OpOutcome {
            result: result.map_err(Into::into),
            steps: Vec::new(),
        },
    )
}

/// The scenario of these messages, each with its time in milliseconds.
fn scenario_of(messages: Vec<(u64, Msg)>) -> Result<ExtractedScenario, String> {
    let header = Header {
        lab: "lab".into(),
        started: "2026-01-02T03:04".into(),
        ..Header::default()
    };
    let messages = messages.into_iter().map(|(ms, msg)| (Stamp(ms * 1_000), msg));
    extract_scenario(&header, crate::support::recordings::decide(messages).into_iter())
}

fn command_step(commands: &[&str], together: bool, may_fail: bool) -> DraftStep {
    DraftStep::Do {
        commands: commands.iter().map(|c| c.parse().unwrap()).collect(),
        together,
        may_fail,
    }
}

#[test]
fn commands_become_steps_in_their_order_and_a_text_follows_what_was_watched() {
    let found = scenario_of(vec![
        (0, open()),
        (100, user_command("pause")),
        (400, runs("p")),
        (400, runs("s1")),
        (500, brought_up_message(0)),
        (2_500, user_command("rate 50")),
        (
            2_600,
            Msg::Command(
                replab_cluster::command::WorkloadCommand::Pause.into(),
                CommandOrigin::Lab,
            ),
        ),
        (
            3_400,
            Msg::Command("commit on".parse().unwrap(), CommandOrigin::External(7)),
        ),
        (3_500, user_command("kill s1")),
        (3_600, user_command("kill p")),
        (3_700, done(1, Ok(OpOutput::Plain))),
        (3_900, done(2, Err("no".into()))),
        (5_900, user_command("resume")),
        (13_900, runs("p")),
    ]);
    let (texts, steps) = texts_and_other_steps(found.unwrap());
    assert_eq!(texts, [0, 4, 6]);
    assert_eq!(
        steps,
        [
            command_step(&["rate 50"], false, false),
            command_step(&["commit on"], false, false),
            command_step(&["kill s1", "kill p"], true, true),
            command_step(&["resume"], false, false),
            command_step(&["verify"], false, false),
            DraftStep::Expect("verdict != broken".into()),
        ]
    );
}

/// The positions of the texts, and all other steps.
fn texts_and_other_steps(found: ExtractedScenario) -> (Vec<usize>, Vec<DraftStep>) {
    let is_text = |step: &DraftStep| matches!(step, DraftStep::Say(_) | DraftStep::Observe { .. });
    let mut steps = found.draft.entries;
    let texts = (0..steps.len()).filter(|at| is_text(&steps[*at])).collect();
    steps.retain(|step| !is_text(step));
    (texts, steps)
}

#[test]
fn a_typo_is_left_out_and_another_error_is_checked() {
    let error = |code: &str| {
        Ok(OpOutput::Sql(SqlResult {
            error: Some((code.to_owned(), String::new())),
            ..SqlResult::default()
        }))
    };
    let found = scenario_of(vec![
        (0, open()),
        (400, runs("p")),
        (400, runs("s1")),
        (500, brought_up_message(0)),
        (600, user_command("sql s1 DELTE FROM t")),
        (610, done(1, error("42601"))),
        (700, user_command("sql s1 DELETE FROM t")),
        (710, done(2, error("25006"))),
    ]);
    assert_eq!(
        texts_and_other_steps(found.unwrap()).1[..2],
        [
            command_step(&["sql s1 DELETE FROM t"], false, false),
            DraftStep::Expect("sqlstate = 25006".into())
        ]
    );
}

#[test]
fn recording_without_commands_gives_no_scenario() {
    let why = scenario_of(vec![
        (0, open()),
        (500, brought_up_message(0)),
        (600, user_command("thaw s1")),
    ])
    .unwrap_err();
    assert_eq!(why, "nothing was done by hand in this recording");
}
