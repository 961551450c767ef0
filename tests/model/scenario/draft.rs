//! Scenarios that a program writes.

use replab_cluster::command::Command;
use replab_data::nodes::topology::Topology;
use replab_lesson::script::StepKind;
use replab_scenario::draft::{Draft, DraftStep};
use replab_scenario::{Diagnostics, check, parse};

fn draft(commands: &[&str]) -> Draft {
    let entry = |text: &&str| DraftStep::Do {
        commands: vec![text.parse().unwrap()],
        together: false,
        may_fail: false,
    };
    Draft {
        title: "T".into(),
        summary: "S".into(),
        topology: Topology::primary_with_standbys(2),
        entries: commands.iter().map(entry).collect(),
        ..Draft::default()
    }
}

#[test]
fn invalid_steps_are_omitted_and_reported() {
    let draft = draft(&[
        "set work_mem '8MB'",
        "start s1",
        "kill s1",
        "start s1",
        "set archive_command 'x'",
        "verify",
    ]);
    let (text, out) = draft
        .to_valid_toml_and_omissions(replab_scenario::Consent::Withheld)
        .unwrap();
    assert_eq!(check("export", &text), Diagnostics::default(), "{text}");
    assert!(
        out.len() == 2 && out[0].starts_with("start s1: ") && out[1].starts_with("set archive_command"),
        "{out:?}"
    );
    assert!(
        text.contains("# left out: start s1\n") && text.matches("do = \"start s1\"").count() == 1,
        "{text}"
    );
}

#[test]
fn texts_round_trip() {
    let narration = "# A \"heading\"\n\nwith ${a} variable, a \\ and '''quotes''' and \"\"\"more\"\"\"";
    let command: Command = "sql p SELECT '${x}', E'\\n' \"q\"".parse().unwrap();
    let entries = vec![
        DraftStep::Say(narration.to_owned()),
        DraftStep::Do {
            commands: vec![command.clone()],
            together: false,
            may_fail: true,
        },
    ];
    let text = Draft { entries, ..draft(&[]) }.to_toml();
    let lesson = parse("t", &text).unwrap_or_else(|e| panic!("{e}"));
    let kinds: Vec<_> = lesson.script.steps.iter().map(|s| s.kind.clone()).collect();
    assert_eq!(
        kinds,
        [StepKind::Say(narration.to_owned()), StepKind::Do(vec![command])]
    );
}
