//! What a lesson hides, for each kind of step and each field of a task that changes it.

use replab_cluster::lesson_policy::Disclosure;
use replab_lesson::playback::Playback;

use super::Lab;

const QUESTION: &str = "[[step]]\nask = \"Why?\"\nchoices = [\"a\", \"b\"]\nanswer = 1\nwhy = \"So.\"\n";
const TEXT: &str = "[[step]]\nsay = \"Read\"\n";

fn task(fields: &str) -> String {
    format!(
        "[[step]]\ntask = \"Freeze s1.\"\ngoal = \"state(s1) = frozen\"\nhint = [\"f\"]\n{fields}\n\
         [[step]]\nsolution = 1\ndo = \"freeze s1\"\n{TEXT}"
    )
}

fn hidden(lab: &Lab) -> String {
    let Disclosure {
        hides_panels,
        hides_preparation,
        hides_faults,
        hides_causes,
        hides_diagnosis,
        hides_highlights,
    } = lab.model.shared.disclosure();
    let all = [
        (hides_panels, "panels"),
        (hides_preparation, "preparation"),
        (hides_faults, "faults"),
        (hides_causes, "causes"),
        (hides_diagnosis, "diagnosis"),
        (hides_highlights, "highlights"),
    ];
    let names = all.iter().filter(|(is_hidden, _)| *is_hidden).map(|(_, name)| *name);
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_kind_of_step_hides_what_would_answer_it() {
    let preparation = "[[step]]\npause = \"5s\"\n";
    for (steps, expected) in [
        (TEXT.to_owned(), ""),
        (format!("{QUESTION}{TEXT}"), "diagnosis"),
        (format!("{TEXT}{QUESTION}{TEXT}"), "diagnosis"),
        (task(""), "causes diagnosis highlights"),
        (task("reveals_causes = true"), "highlights"),
        (task("hides_journal = true"), "faults causes diagnosis highlights"),
        (
            task("hides_journal = true\nhides_panels = true"),
            "panels faults causes diagnosis highlights",
        ),
        (
            format!("{preparation}{}", task("hides_journal = true")),
            "preparation faults causes diagnosis",
        ),
    ] {
        assert_eq!(hidden(&Lab::live(&steps, true)), expected, "{steps}");
    }
}

#[test]
fn a_hint_shows_the_highlights_and_the_solution_shows_everything() {
    let mut lab = Lab::live(&task("hides_journal = true"), true);
    lab.key(Playback::Hint);
    assert_eq!(hidden(&lab), "faults causes diagnosis");
    lab.frozen("s1");
    assert_eq!(hidden(&lab), "");
}
