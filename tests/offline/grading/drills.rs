//! A drill's hand-in is graded by its recorded test, whatever the order of its choices and the name of its variant.

use replab_data::experiment::{FailureKind, TestFailure};

use super::*;

const DRILL: &str = r#"
title = "T"
summary = "S"
cluster.standbys = 1
step = [{ task = "Freeze s1.", goal = "state(s1) = frozen", test = "nothing-lost" }]
variant = [
    { name = "one", cause = "First", explanation = "x", evidence = "x", step = [{ do = "clients 1" }] },
    { name = "two", cause = "Second", explanation = "x", evidence = "x", step = [{ do = "clients 2" }] },
    { name = "three", cause = "Third", explanation = "x", evidence = "x", step = [{ do = "clients 3" }] },
]"#;

/// A play of the first variant, whose cause is shown last.
fn played_drill(student: &str, result: Result<(), TestFailure>, choice: usize) -> Vec<u8> {
    let mut script = replab_scenario::parse("drill", DRILL).unwrap().script;
    script.show_causes_in_order(&[1, 2, 0]);
    let mut lab = Lab::of_script(script, true);
    lab.wait(2_000);
    lab.frozen("s1");
    lab.wait(2_000);
    let (run, _) = lab.experiments.pop().unwrap();
    lab.msg(Msg::Tested(run, result));
    lab.key(Playback::Answer(choice));

    let who = HandIn {
        name: student.into(),
        fingerprint: copy_of(DRILL).fingerprint,
    };
    encode_hand_in(&who, student, "", &lab.text)
}

#[test]
fn points_survive_shuffled_choices_and_renamed_variants() {
    let swapped_names = DRILL.replace("\"one\"", "\"uno\"").replace("\"two\"", "\"one\"");
    let reworded = DRILL.replace("cause = \"", "cause = \"The ");
    let failure = TestFailure::new(FailureKind::DataLost(1), "lost");
    for (text, flag_count) in [(DRILL, 0), (&swapped_names, 0), (&reworded, 1)] {
        let desk = Desk::new(&[
            ("a", played_drill("A", Ok(()), 2)),
            ("b", played_drill("B", Ok(()), 0)),
            ("c", played_drill("C", Err(failure.clone()), 2)),
        ]);
        let lesson = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
        std::fs::write(&lesson, text).unwrap();

        let results = desk.results(&format!(" --lesson {}", lesson.path().display()));
        assert_eq!(
            [0, 1, 2].map(|student| results[student][1].clone()),
            [2, 1, 0],
            "{results}"
        );
        assert_eq!(results[0][2].as_array().unwrap().len(), flag_count, "{results}");
    }
}
