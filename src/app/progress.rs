//! The learner's progress: which lessons were completed, when, and with what score; where others were left; and which
//! causes of drills were met. One file for each course, written atomically. A corrupt file is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use replab_data::escape_control_chars;
use replab_data::text::count_with_noun;
use replab_homework::SavedAttempt;
use replab_lesson::script::{Bookmark, Script, ScriptFile, StepKind};
use replab_runtime::hash::{FNV_BASIS, fnv};
use replab_scenario::course::{BUILT_IN, Course, CourseLesson};
use serde::{Deserialize, Serialize};

use crate::app::{files, paths};

mod stages;
mod tracker;

pub(super) use tracker::ProgressTracker;

/// The version of the file's format. A newer file is left unchanged.
const FORMAT: u32 = 1;
const FILE: &str = "progress.json";
const TITLE_PREFIX: &str = "title/";
/// Locked while the file is read and rewritten: two labs may end at once.
const LOCK: &str = ".progress.lock";

/// The most recent completion of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LessonCompletion {
    /// The completion time, in RFC 3339.
    done: String,
    /// The number of completions.
    times: u32,
    #[serde(rename = "held")]
    passed: usize,
    failed: usize,
    /// Questions answered correctly.
    #[serde(rename = "right")]
    correct: usize,
    /// Total questions in the lesson.
    questions: usize,
    /// Hints taken.
    hints: usize,
}

impl LessonCompletion {
    /// The date, and the score if there is one.
    pub(super) fn summary(&self) -> String {
        let day = self.done.get(..10).unwrap_or(&self.done);
        let score = match self.questions {
            0 => String::new(),
            questions => format!(", {} of {questions} questions right", self.correct),
        };
        let failed = match self.failed {
            0 => String::new(),
            n => format!(", {} failed", count_with_noun(n as u64, "expectation")),
        };
        escape_control_chars(&format!("done {day}{score}{failed}"))
    }
}

/// The lesson that the learner has worked on most recently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LatestLesson {
    /// [`CourseLesson::name`].
    pub name: String,
    /// Whether they reached its end, even if they skipped chapters.
    pub is_over: bool,
}

/// The content of the progress file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CourseProgress {
    replab_progress: u32,
    /// By name.
    lessons: BTreeMap<String, LessonCompletion>,
    /// What released files have in place of `bookmarks`: the chapter at which each lesson was left.
    #[serde(default, skip_serializing)]
    left_at: BTreeMap<String, String>,
    /// The unfinished attempts at each lesson: one for each student, because they may share an account.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    bookmarks: BTreeMap<String, Vec<SavedAttempt>>,
    /// The variants of a drill that were played to the end, by the drill's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    variants_met: BTreeMap<String, BTreeSet<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latest: Option<LatestLesson>,
}

impl Default for CourseProgress {
    fn default() -> Self {
        Self {
            replab_progress: FORMAT,
            lessons: BTreeMap::new(),
            left_at: BTreeMap::new(),
            bookmarks: BTreeMap::new(),
            variants_met: BTreeMap::new(),
            latest: None,
        }
    }
}

impl CourseProgress {
    /// The last completion of a lesson.
    pub(super) fn of(&self, lesson: &CourseLesson) -> Option<&LessonCompletion> {
        self.lessons.get(replab_scenario::resolve_renamed_lesson(&lesson.name))
    }

    /// The unfinished attempts at this lesson.
    pub(super) fn bookmarks_of(&self, script: &ScriptFile, course: &Course) -> Vec<&SavedAttempt> {
        let own_key = bookmark_key(script, course);
        let mut found = Vec::new();
        for (key, attempts) in &self.bookmarks {
            found.extend(attempts.iter().filter(|saved| belongs_to(saved, key, script, &own_key)));
        }
        found
    }

    /// Replaces or removes the bookmark of whoever is playing this lesson.
    fn set_bookmark(&mut self, script: &ScriptFile, course: &Course, bookmark: Option<Bookmark>) {
        let own_key = bookmark_key(script, course);
        for (key, attempts) in &mut self.bookmarks {
            attempts.retain(|saved| {
                saved.bookmark.student() != script.student() || !belongs_to(saved, key, script, &own_key)
            });
        }

        let saved = bookmark.map(|bookmark| SavedAttempt::new(bookmark, Some(script)));
        self.bookmarks.entry(own_key).or_default().extend(saved);
        self.bookmarks.retain(|_, attempts| !attempts.is_empty());
    }

    fn migrate_left_at(&mut self) {
        for (lesson, chapter) in std::mem::take(&mut self.left_at) {
            let bookmark = Bookmark {
                chapter: Some(chapter),
                ..Bookmark::default()
            };
            self.bookmarks
                .entry(lesson)
                .or_default()
                .push(SavedAttempt::new(bookmark, None));
        }
    }

    /// A seed for each variant of a drill that the learner hasn't met; none for another lesson.
    fn seeds_of_new_variants(&self, script: &ScriptFile) -> Vec<u64> {
        let met = self.variants_met.get(key_of(script));
        let variants = script.drill.iter().flat_map(|drill| &drill.variants);
        (1..)
            .zip(variants)
            .filter(|(_, name)| !met.is_some_and(|met| met.contains(*name)))
            .map(|(seed, _)| seed)
            .collect()
    }
}

/// What the file calls a lesson.
fn key_of(script: &ScriptFile) -> &str {
    replab_scenario::resolve_renamed_lesson(script.file_stem())
}

/// Outside a course, each week's homework may have the same file name, and a browser may rename a download.
fn bookmark_key(script: &ScriptFile, course: &Course) -> String {
    match course.lesson_of(&script.name) {
        Some(_) => key_of(script).to_owned(),
        None => format!("{TITLE_PREFIX}{}", script.title),
    }
}

/// Whether the attempt that is stored under `key` is one at this lesson. The teacher may have corrected a typo in the
/// title since, but "Homework 2" is no correction of "Homework 1".
fn belongs_to(saved: &SavedAttempt, key: &str, script: &ScriptFile, own_key: &str) -> bool {
    let (Some(old_title), Some(title)) = (key.strip_prefix(TITLE_PREFIX), own_key.strip_prefix(TITLE_PREFIX)) else {
        return key == own_key;
    };

    let has_same_digits = old_title.matches(char::is_numeric).eq(title.matches(char::is_numeric));
    let is_similar = has_same_digits && strsim::normalized_levenshtein(old_title, title) >= 0.7;
    old_title == title || (is_similar && saved.has_work_of(script))
}

/// The directory of a course's progress file. For a course in a folder it depends on the title, so that the folder may
/// move.
fn progress_dir(course: &Course) -> io::Result<PathBuf> {
    let state = paths::xdg_base_dirs().map_err(io::Error::other)?.state;
    let id = fnv(FNV_BASIS, course.title.as_bytes());
    Ok(if course.dir.is_some() {
        state.join(format!("courses/{id:016x}"))
    } else {
        state
    })
}

/// The directory of the file that has this lesson's progress.
fn progress_dir_of(script: &ScriptFile, course: &Course) -> io::Result<PathBuf> {
    let is_shared = course.extends_built_in && BUILT_IN.lesson_of(&script.name).is_some();
    progress_dir(if is_shared { &BUILT_IN } else { course })
}

/// The content of the file that has this lesson's progress; empty if it can't be read.
pub(super) fn saved_progress_of(script: &ScriptFile, course: &Course) -> CourseProgress {
    let (saved, _) = load_or_warn(progress_dir_of(script, course));
    saved
}

/// The saved progress, and a warning if a file is corrupt or unreadable.
pub(super) fn saved_progress_and_warning(course: &Course) -> (CourseProgress, Option<String>) {
    let (mut saved, warning) = load_or_warn(progress_dir(course));
    if !course.extends_built_in {
        return (saved, warning);
    }

    let (mut shared, shared_warning) = load_or_warn(progress_dir(&BUILT_IN));
    shared.lessons.retain(|name, _| course.lesson_of(name).is_some());
    saved.lessons.extend(shared.lessons);
    shared.bookmarks.retain(|name, _| course.lesson_of(name).is_some());
    saved.bookmarks.extend(shared.bookmarks);
    (saved, warning.or(shared_warning))
}

fn load_or_warn(dir: io::Result<PathBuf>) -> (CourseProgress, Option<String>) {
    match dir.and_then(|dir| load_progress_and_warning(&dir)) {
        Ok(loaded) => loaded,
        Err(why) => {
            let warning = format!("your progress can't be read: {why}");
            (CourseProgress::default(), Some(warning))
        }
    }
}

/// Reads the progress file in a directory. A corrupt file is renamed, with a warning.
fn load_progress_and_warning(dir: &Path) -> io::Result<(CourseProgress, Option<String>)> {
    let path = dir.join(FILE);
    let bytes = match fs::read(&path) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok((CourseProgress::default(), None)),
        read => read?,
    };

    let version = serde_json::from_slice::<serde_json::Value>(&bytes).ok();
    let version = version.and_then(|value| value.get("replab_progress")?.as_u64());

    if version.is_some_and(|version| version > u64::from(FORMAT)) {
        return Err(io::Error::other(format!(
            "{} was written by a newer replab",
            path.display()
        )));
    }

    match serde_json::from_slice::<CourseProgress>(&bytes) {
        Ok(mut saved) => {
            saved.migrate_left_at();
            let renamed = |(name, lesson): (String, LessonCompletion)| {
                (replab_scenario::resolve_renamed_lesson(&name).to_owned(), lesson)
            };
            let progress = CourseProgress {
                lessons: saved.lessons.into_iter().map(renamed).collect(),
                ..saved
            };
            Ok((progress, None))
        }
        Err(why) => {
            let backup = files::move_to_backup(&path, "damaged")?;
            let path = path.display();
            let backup = backup.display();
            let warning =
                format!("{path} is damaged ({why}), so it was moved to {backup}, and your progress has been reset");
            Ok((CourseProgress::default(), Some(warning)))
        }
    }
}

/// Records that a lesson was just completed. Returns the warning of [`load_progress_and_warning`].
fn record_completion(dir: &Path, script: &Script) -> io::Result<Option<String>> {
    change_progress(dir, |progress| {
        let lesson = progress.lessons.entry(key_of(script).to_owned()).or_default();
        *lesson = LessonCompletion {
            times: lesson.times.saturating_add(1),
            ..completion_from_script(script)
        };
    })
}

/// Records where "Continue the course" picks up. Returns the warning of [`load_progress_and_warning`].
pub(super) fn record_latest_lesson(course: &Course, latest: LatestLesson) -> io::Result<Option<String>> {
    change_progress(&progress_dir(course)?, |progress| progress.latest = Some(latest))
}

/// Reads the file, changes it, and writes it back. Returns the warning of [`load_progress_and_warning`].
fn change_progress(dir: &Path, change: impl FnOnce(&mut CourseProgress)) -> io::Result<Option<String>> {
    fs::create_dir_all(dir)?;
    let lock = File::options().create(true).append(true).open(dir.join(LOCK))?;
    lock.lock()?;

    let (mut progress, warning) = load_progress_and_warning(dir)?;
    change(&mut progress);

    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    serde_json::to_writer_pretty(&mut file, &progress)?;
    file.write_all(b"\n")?;
    file.as_file().sync_all()?;
    file.persist(dir.join(FILE)).map_err(|e| e.error)?;
    Ok(warning)
}

fn completion_from_script(script: &Script) -> LessonCompletion {
    let (passed, failed) = script.passed_and_failed_counts();
    let (correct, _) = script.correct_and_total_answers();
    let questions = script
        .steps
        .iter()
        .filter(|step| matches!(step.kind, StepKind::Ask(_)))
        .count();
    let done = jiff::Timestamp::now().to_string();
    let hints = script.playback.hints_taken;
    LessonCompletion {
        done,
        times: 0,
        passed,
        failed,
        correct,
        questions,
        hints,
    }
}

/// A lesson file outside a course is resumed only as homework, because its author wants to see it from the start.
fn can_be_resumed(script: &ScriptFile, course: &Course) -> bool {
    course.lesson_of(&script.name).is_some() || script.is_student_copy || script.hand_in.is_some()
}

/// The unfinished attempt that this play of a lesson can resume.
pub(super) fn bookmark_to_resume(script: &ScriptFile, course: &Course) -> Option<Bookmark> {
    if !can_be_resumed(script, course) {
        return None;
    }

    let saved = saved_progress_of(script, course);
    let attempts = saved.bookmarks_of(script, course);
    attempts.iter().find_map(|attempt| attempt.bookmark_for(script))
}

/// Only completed lessons of the course count: none that was aborted or had chapters skipped.
fn counts_as_completed(script: &Script, course: &Course) -> bool {
    !script.has_skipped_texts()
        && script.playback.results.len() == script.steps.len()
        && course.lesson_of(&script.name).is_some()
}

#[cfg(test)]
mod tests {
    use replab_lesson::script::{HandIn, Step, StepResult};

    use super::*;

    fn script(name: &str) -> Script {
        let steps = vec![Step::new("say", StepKind::Say("Hello".into()))];
        let result = StepResult {
            ok: true,
            ms: 1,
            detail: String::new(),
            wording: String::new(),
            log_line: None,
            after: 0,
        };

        let mut script = Script::from(ScriptFile::new(name, "T", "S", steps));
        script.file.interactive = true;
        script.playback.at = 1;
        script.playback.results = vec![result];
        script
    }

    #[test]
    fn completions_are_saved_and_counted() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(
            load_progress_and_warning(dir.path()).unwrap(),
            (CourseProgress::default(), None)
        );
        for name in ["01-first-steps", "08-sync-blocks", "01-first-steps"] {
            assert_eq!(record_completion(dir.path(), &script(name)).unwrap(), None);
        }

        let (progress, warning) = load_progress_and_warning(dir.path()).unwrap();
        let times: Vec<_> = progress
            .lessons
            .iter()
            .map(|(name, l)| (name.as_str(), l.times))
            .collect();

        assert_eq!(
            (times, warning),
            (vec![("01-first-steps", 2), ("08-sync-blocks", 1)], None)
        );
        assert!(progress.lessons["08-sync-blocks"].summary().starts_with("done 20"));
    }

    #[test]
    fn an_older_files_chapter_survives_a_students_bookmark() {
        let dir = tempfile::tempdir().unwrap();
        let older = r#"{"replab_progress": 1, "lessons": {}, "left_at": {"01-first-steps": "Idle"}}"#;
        fs::write(dir.path().join(FILE), older).unwrap();
        let mut script = script("01-first-steps");
        script.file.hand_in = Some(HandIn {
            name: "Ada".to_owned(),
            fingerprint: String::new(),
        });

        for bookmark in [Some(script.bookmark("first")), Some(script.bookmark("second")), None] {
            change_progress(dir.path(), |saved| {
                saved.set_bookmark(&script, &BUILT_IN, bookmark.clone());
            })
            .unwrap();
            let (saved, _) = load_progress_and_warning(dir.path()).unwrap();
            let attempts = saved.bookmarks_of(&script, &BUILT_IN);
            let bookmarks: Vec<_> = attempts.iter().map(|saved| saved.bookmark.clone()).collect();
            let (migrated, adas) = bookmarks.split_first().unwrap();
            assert_eq!(migrated.chapter.as_deref(), Some("Idle"));
            assert_eq!(adas, bookmark.as_slice());
        }
    }

    #[test]
    fn a_bookmark_outside_a_course_survives_a_corrected_title() {
        let lesson = |title: &str, question: &str| {
            let text = format!(
                "title = '{title}'\nsummary = 'S'\nstep = [{{ ask = '{question}', choices = ['a', 'b'], answer = 1, why = 'So.' }}]"
            );
            replab_scenario::parse("hw.toml", &text).unwrap().script
        };
        let played = Script::from(lesson("Standbis 1", "Is it a backup?"));
        let mut progress = CourseProgress::default();
        progress.set_bookmark(&played, &BUILT_IN, Some(played.bookmark("lab")));

        for (title, question, count) in [
            ("Standbys 1", "Is it a backup?", 1),
            ("Standbis 2", "Is it a backup?", 0),
            ("Standbys 1", "Do commits wait?", 0),
        ] {
            assert_eq!(
                progress.bookmarks_of(&lesson(title, question), &BUILT_IN).len(),
                count,
                "{title}: {question}"
            );
        }
    }

    #[test]
    fn corrupt_file_is_reported_once_and_kept() {
        let dir = tempfile::tempdir().unwrap();
        record_completion(dir.path(), &script("01-first-steps")).unwrap();
        let path = dir.path().join(FILE);
        let intact = fs::read(&path).unwrap();
        for (n, damaged) in [&intact[..intact.len() / 2], b"{}", b"\xff\x00"]
            .into_iter()
            .enumerate()
        {
            fs::write(&path, damaged).unwrap();
            let (progress, warning) = load_progress_and_warning(dir.path()).unwrap();
            let backup = dir.path().join(format!("progress.damaged-{}.json", n + 1));
            assert_eq!(
                (progress, fs::read(&backup).unwrap().as_slice()),
                (CourseProgress::default(), damaged)
            );
            assert!(warning.unwrap().contains(&backup.display().to_string()));
            assert_eq!(
                load_progress_and_warning(dir.path()).unwrap(),
                (CourseProgress::default(), None),
                "reported once"
            );
        }
    }

    #[test]
    fn newer_file_is_left_unchanged() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE);
        let newer = r#"{"replab_progress": 2, "more": []}"#;
        fs::write(&path, newer).unwrap();
        assert!(
            record_completion(dir.path(), &script("01-first-steps"))
                .unwrap_err()
                .to_string()
                .contains("newer replab")
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), newer);
    }

    #[test]
    fn only_completed_course_lessons_count() {
        let own = script("mine.toml");
        let mut broken = script("01-first-steps");
        broken.playback.results.clear();
        let mut skipped = script("01-first-steps");
        skipped.playback.skipped_texts.extend(skipped.step_id(0));
        let counts = |script: &Script| counts_as_completed(script, &replab_scenario::course::BUILT_IN);
        assert_eq!([&own, &broken, &skipped].map(counts), [false, false, false]);
        assert!(counts(&script("01-first-steps")));
    }
}
