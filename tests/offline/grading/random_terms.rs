//! Seeded terms of students who open a lesson, answer, quit, crash and resume, while the teacher corrects it. The points
//! of `grade` are compared with a model that only knows what each student did, and on which day.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use fastrand::Rng;
use replab_homework::SavedAttempt;
use replab_lesson::script::StepProgress;
use replab_report::learner::LearnerReport;

use super::*;

const STUDENTS: u64 = 40;
pub(super) const DAYS: u32 = 8;
pub(super) const DUE_DAY: u32 = 4;
const EXTENDED_DAY: u32 = 6;
/// Each step is worth another power of two, so a sum shows which steps counted.
const TASK_POINTS: u32 = 4;

/// The lesson on this day. Every second day, the teacher corrects the title and some texts, swaps two choices, renames
/// a chapter, and adds or removes a text.
fn lesson_on(day: u32) -> String {
    let edition = day / 2;
    let (choices, added) = if edition.is_multiple_of(2) {
        ("choices = ['right', 'wrong'], answer = 1", "")
    } else {
        ("choices = ['wrong', 'right'], answer = 2", "{ say = 'Welcome.' },")
    };
    format!(
        "title = 'Homework v{edition}'\nsummary = 'S'\ncluster.standbys = 1\nstep = [{added}
        {{ chapter = 'One', ask = 'Is a standby a backup v{edition}?', {choices}, why = 'No.', hint = 'Think.' }},
        {{ chapter = 'Two v{edition}', ask = 'Do commits wait?', {choices}, why = 'Yes.', hint = 'Think.', points = 2 }},
        {{ chapter = 'Three', task = 'Freeze it.', goal = 'state(s1) = frozen', points = {TASK_POINTS} }},
        {{ solution = 1, do = 'freeze s1' }},
        {{ say = 'The end v{edition}.' }}]"
    )
}

#[derive(Clone, Debug, Default)]
pub(super) struct Attempt {
    first_day_of_work: Option<u32>,
    /// The day and the earned points of each step's first result, by the step's worth.
    results: BTreeMap<u32, (u32, u32)>,
    /// Whether its lab crashed, for each day on which it was played.
    crashes: BTreeMap<u32, bool>,
}

impl Attempt {
    fn has_crashed(&self, today: u32) -> bool {
        self.crashes
            .range(..=today)
            .next_back()
            .is_some_and(|(_, has_crashed)| *has_crashed)
    }

    fn points(&self, due: u32) -> u32 {
        self.results
            .values()
            .filter(|(day, _)| *day <= due)
            .map(|(_, points)| points)
            .sum()
    }
}

fn expected_points(attempts: &[Attempt], rule: &str, due: u32, today: u32) -> u32 {
    let mut attempts = attempts.to_vec();
    attempts.retain(|attempt| attempt.first_day_of_work.is_some_and(|day| day <= due));
    if rule == "first-answer" {
        let results = attempts.into_iter().rev().flat_map(|attempt| attempt.results).collect();
        return Attempt {
            results,
            ..Attempt::default()
        }
        .points(due);
    }

    if rule != "highest" && attempts.iter().any(|attempt| !attempt.has_crashed(today)) {
        attempts.retain(|attempt| !attempt.has_crashed(today));
    }
    let mut points = attempts.iter().map(|attempt| attempt.points(due));
    let chosen = match rule {
        "first" => points.next(),
        "last" => points.next_back(),
        _ => points.max(),
    };
    chosen.unwrap_or(0)
}

/// Reads on to the next question or task, and does something there.
fn work(lab: &mut Lab, attempt: &mut Attempt, day: u32, rng: &mut Rng) {
    while matches!(lab.script().playback.progress, StepProgress::Reading(_)) {
        lab.key(Playback::Next);
    }
    let Some(step) = lab.script().current_step().cloned() else {
        return;
    };

    attempt.first_day_of_work.get_or_insert(day);
    let is_right = rng.bool();
    let has_result = rng.u8(..4) > 0;
    let mut worth = TASK_POINTS;
    match step.kind {
        StepKind::Ask(question) if has_result => {
            worth = step.points.unwrap_or(1);
            let choice = question.choices.iter().position(|text| (text == "right") == is_right);
            lab.key(Playback::Answer(choice.unwrap()));
        }
        StepKind::Ask(_) => lab.key(Playback::Hint),
        _ if !has_result => lab.msg(Msg::ShellOpened),
        _ if is_right => {
            lab.wait(3_000);
            lab.frozen("s1");
        }
        _ => lab.key(Playback::GiveUp),
    }
    if has_result {
        attempt
            .results
            .entry(worth)
            .or_insert((day, if is_right { worth } else { 0 }));
    }
}

/// One hand-in, and how it came about.
pub(super) struct Played {
    pub day: u32,
    /// The ID of its lab.
    pub id: String,
    pub file: Vec<u8>,
    /// The results that the student saw.
    pub learner: LearnerReport,
}

/// What a student does in a term. The student's name is the seed.
pub(super) fn play_term(seed: u64, lesson_on: &dyn Fn(u32) -> String) -> (Vec<Attempt>, Vec<Played>) {
    let mut hand_ins = Vec::new();
    let mut rng = Rng::with_seed(seed);
    let mut attempts: Vec<Attempt> = Vec::new();
    let mut saved: Option<(String, usize)> = None;
    for day in 1..=DAYS {
        if rng.u8(..3) == 0 {
            continue;
        }

        let copy = copy_of(&lesson_on(day));
        let mut lab = Lab::of_file(&copy.text, true);
        let mut current = attempts.len();
        if let Some((stored, index)) = &saved
            && rng.u8(..3) > 0
        {
            let stored: SavedAttempt = serde_json::from_str(stored).unwrap();
            lab.msg(Msg::Resume(Box::new(
                stored.bookmark_for(lab.script()).expect("the place is kept"),
            )));
            if lab.script().playback.jump.is_some() {
                lab.complete_reset();
            }
            current = *index;
        } else {
            attempts.push(Attempt::default());
        }

        let attempt = &mut attempts[current];
        for _ in 0..rng.u8(..5) {
            work(&mut lab, attempt, day, &mut rng);
        }

        let id = format!("lab-{seed}-{day}");
        let bookmark = lab.script().bookmark(&id);
        if lab.script().is_over() {
            saved = None;
        } else if attempt.first_day_of_work.is_some() && bookmark.has_work() {
            let stored = SavedAttempt::new(bookmark, Some(lab.script()));
            saved = Some((serde_json::to_string(&stored).unwrap(), current));
        }

        let who = HandIn {
            name: seed.to_string(),
            fingerprint: copy.fingerprint,
        };
        let mut file = encode_hand_in(&who, &id, &format!("2026-01-0{day}T10:00:00Z"), &lab.text);
        attempt.crashes.insert(day, rng.u8(..5) == 0);
        if attempt.has_crashed(day) {
            file.pop();
        }
        let learner = lab.learner();
        hand_ins.push(Played { day, id, file, learner });
    }
    (attempts, hand_ins)
}

#[test]
fn the_points_are_those_of_a_simple_model() {
    let desk = Desk::new(&[]);
    let (terms, hand_ins): (Vec<_>, Vec<_>) = (0..STUDENTS).map(|seed| play_term(seed, &lesson_on)).unzip();
    for played in hand_ins.iter().flatten() {
        desk.add(&played.id, &played.file);
    }

    let has_extension = |seed: usize| seed.is_multiple_of(3) && !terms[seed].is_empty();
    let mut extensions = String::new();
    for seed in (0..terms.len()).filter(|seed| has_extension(*seed)) {
        let _ = writeln!(
            extensions,
            "[[extension]]\nstudent = '{seed}'\npart = 'P'\ndue = '2026-01-0{EXTENDED_DAY} 24:00 UTC'"
        );
    }
    fs::write(desk.path().join("later.txt"), extensions).unwrap();
    fs::write(desk.path().join("hw.toml"), lesson_on(DAYS)).unwrap();

    for rule in ["first", "last", "best", "highest", "first-answer"] {
        let course = format!(
            "title = 'C'\nattempt = '{rule}'\n[[part]]\ntitle = 'P'\nlessons = 'hw.toml'\ndue = '2026-01-0{DUE_DAY} 24:00 UTC'"
        );
        fs::write(desk.path().join("course.toml"), course).unwrap();

        let grades = desk.grades(" --course . --extensions later.txt");
        let students = grades["students"].as_array().unwrap();
        assert_eq!(students.len(), terms.iter().filter(|term| !term.is_empty()).count());
        for student in students {
            let seed: usize = student["name"].as_str().unwrap().parse().unwrap();
            let due = if has_extension(seed) { EXTENDED_DAY } else { DUE_DAY };
            // Resuming a crashed attempt after the due date can only help.
            let on_time =
                expected_points(&terms[seed], rule, due, due).max(expected_points(&terms[seed], rule, due, DAYS));
            let expected = [on_time, expected_points(&terms[seed], rule, DAYS, DAYS)];
            let found = json!([student["points_on_time"], student["points"]]);
            assert_eq!(found, json!(expected), "seed {seed}, {rule}: {:?}", terms[seed]);

            let hand_ins = student["hand_ins"].as_array().unwrap().iter();
            for flag in hand_ins.flat_map(|hand_in| hand_in["flags"].as_array().unwrap()) {
                let is_expected = flag["kind"] == "damaged_file" || flag["kind"] == "several_attempts";
                assert!(is_expected || flag["needs_attention"] == false, "seed {seed}: {flag}");
            }
        }
    }
}
