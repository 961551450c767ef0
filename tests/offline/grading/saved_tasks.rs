//! The task that 02284adf has saved in lesson 71, resumed in other editions of that lesson.

use replab_homework::SavedAttempt;
use replab_lesson::script::{Bookmark, Script, ScriptFile};
use replab_scenario::{Consent, Edition, Scenario};

use super::editions::text_of;
use super::*;

const NAME: &str = "71-an-order-of-checks";

fn stored_attempt() -> Value {
    let progress: Value =
        serde_json::from_str(&read_released("02284adf/lesson-71/state/replab/progress.json")).unwrap();
    progress["bookmarks"][NAME][0].clone()
}

fn parse(name: &str, text: &str) -> Scenario {
    replab_scenario::parse_with(name, text, Edition::default(), Consent::Given).unwrap()
}

fn resume(stored: Value, mut script: ScriptFile) -> Bookmark {
    let saved: SavedAttempt = serde_json::from_value(stored).unwrap();
    script.hand_in.clone_from(&saved.bookmark.hand_in);
    saved.bookmark_for(&script).unwrap()
}

fn assert_keeps_everything(stored: Value, script: ScriptFile) {
    let bookmark = resume(stored, script.clone());
    assert_eq!(bookmark.chapter.as_deref(), Some("Old reports"));
    let mut lab = Lab::of_script(script, true);
    lab.msg(Msg::Resume(Box::new(bookmark)));
    assert_eq!(
        (lab.learner().points, lab.learner().tasks[0].solved_by),
        (4, Some(Solver::Learner))
    );
}

/// Lesson 71 with a new step before its first task, and with another goal and heading for that task.
fn new_edition() -> String {
    let text = edited(
        text_of("02284adf", "71"),
        "[[step]]",
        "[[step]]\npause = '1s'\n[[step]]",
    );
    let text = edited(&text, "commits_per_s > 0", "commits_per_s > 1");
    edited(&text, "# Repair s1", "# Get s1 streaming")
}

#[test]
fn the_task_is_kept_in_todays_edition_and_in_a_new_one() {
    assert_keeps_everything(stored_attempt(), replab_scenario::load("71").unwrap().script);
    assert_keeps_everything(stored_attempt(), parse(NAME, &new_edition()).script);
    assert_keeps_everything(
        stored_attempt(),
        parse("copy.toml", &copy_of(&new_edition()).text).script,
    );
}

/// Under another name and title, only the stored digest can identify the task.
#[test]
fn the_stored_digest_does_not_depend_on_the_other_fields_of_a_step() {
    let mut script = parse("own.toml", text_of("02284adf", "71")).script;
    script.title = "A teacher's own lesson".to_owned();
    for step in &mut script.steps {
        // No command or goal had this field in its JSON, so it stands for a new one.
        step.tool = Some("x".to_owned());
    }
    assert_keeps_everything(stored_attempt(), script);
}

#[test]
fn a_task_from_an_edited_copy_is_dropped() {
    let mut stored = stored_attempt();
    stored["outline"]["goals"][0]["digest"] = json!("0");
    let bookmark = resume(stored, replab_scenario::load("71").unwrap().script);
    assert_eq!(
        (bookmark.results.len(), bookmark.chapter.as_deref()),
        (3, Some("The log"))
    );
}

#[test]
fn the_earlier_hand_in_confirms_a_task_that_was_carried_into_another_edition() {
    let text = text_of("901b8b00", "71");
    let lesson = parse(NAME, text);
    let bookmark = resume(stored_attempt(), lesson.script.clone());
    let who = bookmark.hand_in.clone().unwrap();
    let mut lab = Lab::of_script(lesson.script, true);
    lab.msg(Msg::Resume(Box::new(bookmark)));
    if let (_, Msg::Open(config)) = &mut lab.text[0] {
        config.topology = lesson.topology;
        config.writer = lesson.writer;
    }

    let desk = Desk::with_released(&["02284adf/lesson-71/first-task.replab"]);
    desk.add(
        "resumed",
        &encode_hand_in(&who, "lab2", "2028-01-01T00:00:00Z", &lab.text),
    );
    assert_eq!(desk.outcome(""), json!([4, 9, false]));
    assert_eq!(
        desk.grades("")["students"][0]["hand_ins"][1]["learner"]["tasks"][0]["points"],
        1
    );
}

#[test]
fn self_study_resumes_in_the_same_chapter_of_a_rewritten_lesson() {
    let renamed = [
        ("Wrong host", "The first error"),
        ("Two clusters", "The second error"),
        ("The rule again", "The result"),
        ("The check", "On your own"),
    ];
    for number in ["02", "20", "22", "23", "25", "35", "38", "64", "71"] {
        let today = replab_scenario::load(number).unwrap().script;
        let mut played = Script::from(parse(&today.name, text_of("535975fd", number)).script);
        let chapters: Vec<(usize, String)> = played.chapters().map(|(at, name)| (at, name.to_owned())).collect();
        for (at, chapter) in chapters.into_iter().skip(1) {
            played.playback.at = at;
            let saved = SavedAttempt::new(played.bookmark("lab"), Some(&played));
            let step = today.step_of_bookmark(&saved.bookmark_for(&today).unwrap());
            let new_name = renamed.iter().find(|(old, _)| number == "02" && *old == chapter);
            let expected = new_name.map_or(chapter.as_str(), |(_, new)| new);
            assert_eq!(today.steps[step].chapter.as_deref(), Some(expected), "{number}");
        }
    }
}
