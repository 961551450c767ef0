//! The terms of `random_terms`, but the teacher also changes the questions, the task and the points, and keeps only some
//! of the files. Some students edit their copy. No simple model gives those points, so these tests check rules.

use fastrand::Rng;

use super::random_terms::{DAYS, DUE_DAY, Played, play_term};
use super::*;

const TERMS: u64 = 3;
const STUDENTS: u64 = 12;
const RULES: [&str; 5] = ["first", "last", "best", "highest", "first-answer"];

fn random_edition(rng: &mut Rng) -> String {
    let mut questions = vec![
        rng.choice(["Is a standby a backup?", "Can replicas replace your dumps?"])
            .unwrap(),
        rng.choice(["Do commits wait?", "Do commits wait here?"]).unwrap(),
    ];
    if rng.bool() {
        questions.insert(0, "What does WAL contain?");
    }

    let mut steps = Vec::new();
    for (number, text) in questions.iter().enumerate() {
        let choices = [
            "['right', 'wrong'], answer = 1",
            "['wrong', 'right'], answer = 2",
            "['wrong', 'no', 'right'], answer = 3",
        ];
        let choices = rng.choice(choices).unwrap();
        let points = rng.u8(1..4);
        steps.push(format!(
            "{{ chapter = 'Q{number}', ask = '{text}', choices = {choices}, why = 'So.', hint = 'Think.', points = {points} }}"
        ));
    }

    let goal = rng
        .choice(["state(s1) = frozen", "state(s1)=frozen", "state(s1) != running"])
        .unwrap();
    let points = rng.u8(1..6);
    steps.push(format!(
        "{{ chapter = 'T', task = 'Freeze it.', goal = '{goal}', shell_only = true, points = {points} }}"
    ));
    steps.push("{ solution = 1, do = 'freeze s1' }, { say = 'The end.' }".to_owned());
    format!(
        "title = 'Homework'\nsummary = 'S'\ncluster.standbys = 1\nstep = [{}]",
        steps.join(",\n")
    )
}

fn edition_on(day: u32) -> usize {
    day as usize / 2
}

fn has_made_task_easier(student: u64, day: u32) -> bool {
    student.is_multiple_of(4) && day.is_multiple_of(2)
}

struct Term {
    desk: Desk,
    /// With the student's name.
    hand_ins: Vec<(u64, Played)>,
    /// The editions that the teacher has, with the course's last.
    kept: Vec<usize>,
}

impl Term {
    fn play(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let editions: Vec<String> = (0..=edition_on(DAYS)).map(|_| random_edition(&mut rng)).collect();
        let mut kept: Vec<usize> = (0..editions.len()).collect();
        rng.shuffle(&mut kept);
        kept.truncate([editions.len(), 2, 1][seed as usize % 3]);

        let desk = Desk::new(&[]);
        for (number, text) in editions.iter().enumerate() {
            desk.write(&format!("e{number}.toml"), text);
        }
        let part = format!(
            "title = 'P', lessons = 'e{}.toml', due = '2026-01-0{DUE_DAY} 24:00 UTC'",
            kept.last().unwrap()
        );
        desk.write("course.toml", &format!("title = 'C'\npart = [{{ {part} }}]"));

        let mut hand_ins = Vec::new();
        for student in seed * STUDENTS..(seed + 1) * STUDENTS {
            let lesson_on = |day| match &editions[edition_on(day)] {
                text if has_made_task_easier(student, day) => edited(text, "shell_only = true,", ""),
                text => text.clone(),
            };
            hand_ins.extend(
                play_term(student, &lesson_on)
                    .1
                    .into_iter()
                    .map(|played| (student, played)),
            );
        }
        Self { desk, hand_ins, kept }
    }

    fn grades_on(&self, day: u32, rule: &str) -> Value {
        for (_, played) in self.hand_ins.iter().filter(|(_, played)| played.day <= day) {
            self.desk.add(&played.id, &played.file);
        }
        let (_, given) = self.kept.split_last().unwrap();
        let given: Vec<String> = given.iter().map(|number| format!(" --lesson e{number}.toml")).collect();
        self.desk
            .grades(&format!(" --course . --attempt {rule}{}", given.concat()))
    }

    /// Returns whether the hand-in has lost a result.
    fn check_hand_in(&self, student: u64, played: &Played, grades: &Value) -> bool {
        let hand_ins = &find(&grades["students"], "name", &json!(student.to_string()))["hand_ins"];
        let result = find(hand_ins, "file", &json!(format!("in/{}", played.id)));
        let flags = urgent_flags(result);
        let has_lost = count_earned(&result["learner"]) < count_earned(&json!(played.learner));

        if has_made_task_easier(student, played.day) {
            assert_eq!(result["learner"]["tasks"][0]["points"], 0, "{result}");
            assert!(flags.contains(&"changed_lesson"), "{result}");
        } else if self.kept.contains(&edition_on(played.day)) {
            assert!(!has_lost && !flags.contains(&"changed_lesson"), "{result}");
        }
        if has_lost {
            let why = find(&result["flags"], "kind", &json!("changed_lesson"))["why"]
                .as_str()
                .unwrap();
            assert!(
                flags.contains(&"changed_lesson") && why.contains("--lesson"),
                "{result}"
            );
        }
        if self.kept.len() > edition_on(DAYS) {
            assert!(!flags.contains(&"unconfirmed_results"), "{result}");
        }
        has_lost
    }
}

fn find<'a>(list: &'a Value, field: &str, value: &Value) -> &'a Value {
    let found = list.as_array().unwrap().iter().find(|item| item[field] == *value);
    found.unwrap_or_else(|| panic!("no {field} is {value} in {list}"))
}

fn count_earned(learner: &Value) -> usize {
    let steps = ["questions", "tasks"]
        .into_iter()
        .flat_map(|kind| learner[kind].as_array().unwrap());
    steps.filter(|step| step["points"] != 0).count()
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn the_rules_hold_however_the_lesson_changes() {
    let mut lost_results = 0;
    for seed in 0..TERMS {
        let term = Term::play(seed);
        let at_due_date = RULES.map(|rule| term.grades_on(DUE_DAY, rule));
        let at_end = RULES.map(|rule| term.grades_on(DAYS, rule));

        for (earlier, grades) in at_due_date.iter().zip(&at_end) {
            assert_eq!(grades["lessons"].as_array().unwrap().len(), 1);
            for student in grades["students"].as_array().unwrap() {
                let points = student["points"].as_u64().max(student["points_on_time"].as_u64());
                assert!(points <= grades["max_points"].as_u64(), "{student}");
            }
            for student in earlier["students"].as_array().unwrap() {
                let later = find(&grades["students"], "name", &student["name"]);
                assert!(
                    later["points_on_time"].as_u64() >= student["points_on_time"].as_u64(),
                    "{later}"
                );
            }
        }
        for (student, played) in &term.hand_ins {
            lost_results += usize::from(term.check_hand_in(*student, played, &at_end[0]));
        }
    }
    assert!(lost_results > 0, "the terms must exercise the flags");
}
