//! Finding lesson files, and reading and writing their parts.

mod course_file;
mod diagnostics;
mod draft;
mod due_date;
mod mistakes;
mod settings;
mod talks;

use replab_lesson::script::{Step, StepKind};
use replab_scenario::vars::{Vars, expand};
use replab_scenario::{Consent, Edition, SHIPPED, load, parse_with};

#[test]
fn every_shipped_lesson_is_valid_and_found_by_its_number() {
    for (name, _) in SHIPPED {
        let lesson = load(&name[..2]).unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_eq!(lesson.script.name, *name);
        // Typing real commands takes longer than pressing keys.
        let limit = if lesson.script.steps.iter().any(Step::runs_shell) {
            30
        } else {
            12
        };
        assert!(
            lesson.minutes.is_some_and(|minutes| minutes <= limit),
            "{name} is too long for a class"
        );
        assert!(load(&name[3..]).is_ok());
    }

    assert!(load("no-such").is_err());
    assert!(
        load("/dev/zero")
            .unwrap_err()
            .to_string()
            .contains("a device, not a regular file")
    );
    let missing = load("/no/such.toml").unwrap_err().to_string();
    assert!(missing.starts_with("/no/such.toml: No such file"), "{missing}");
    assert!(
        load("sync-block")
            .unwrap_err()
            .to_string()
            .contains("did you mean `sync-blocks`")
    );
}

#[test]
fn steps_depend_on_postgres_version() {
    let ask = |which: &str, answer: u32| {
        format!("[[step]]\n{which}\nask = \"When?\"\nchoices = [\"a\", \"b\"]\nanswer = {answer}\nwhy = \"{which}\"\n")
    };
    let say = "[[step]]\nsay = \"All\"\n";
    let text = [
        "title = \"T\"\nsummary = \"S\"\n",
        &ask("until = 18", 1),
        &ask("since = 19", 2),
        say,
    ]
    .concat();

    for (major, answer) in [(15, 0), (18, 0), (19, 1), (20, 1)] {
        let lesson = parse_with(
            "t",
            &text,
            Edition {
                major,
                ..Edition::default()
            },
            Consent::Withheld,
        )
        .unwrap();
        assert!(lesson.by_version.keys().eq(&[18, 19]));
        let kinds: Vec<_> = lesson.script.steps.into_iter().map(|step| step.kind).collect();
        let [StepKind::Ask(question), StepKind::Reveal(0), StepKind::Say(_)] = &kinds[..] else {
            panic!("{major}: {kinds:?}");
        };
        assert_eq!(question.answer, answer, "{major}");
    }
}

#[test]
fn every_lesson_file_is_embedded() {
    let here: Vec<String> = std::fs::read_dir(format!("{}/scenarios", crate::ROOT))
        .unwrap()
        .map(|e| e.unwrap().file_name().to_string_lossy().replace(".toml", ""))
        .collect();
    for file in here {
        assert!(
            SHIPPED.iter().any(|(name, _)| *name == file),
            "scenarios/{file}.toml is not embedded"
        );
    }
}

#[test]
fn variables_are_expanded() {
    let vars = Vars::from([("n".into(), "3".into()), ("node".into(), "s1".into())]);
    assert_eq!(expand("kill ${node} ${n}", &vars).as_deref(), Ok("kill s1 3"));
    assert_eq!(expand("DO $$ $${n} $$", &vars).as_deref(), Ok("DO $$ ${n} $$"));
    assert_eq!(expand("plain $1", &vars).as_deref(), Ok("plain $1"));
    assert!(expand("${nod}", &vars).unwrap_err().1.contains("did you mean `node`"));
    assert!(expand("${node", &vars).is_err());
}
