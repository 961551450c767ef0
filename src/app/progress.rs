//! The learner's progress: which lessons were completed, when, and with what score; where others were left; and which
//! causes of drills were met. One file for each course, written atomically. A corrupt file is kept.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use replab_model::Shared;
use replab_model::lessons::script::{SavedResult, Script, StepKind};
use replab_model::vocabulary::text::{count_with_noun, escape_control_chars};
use replab_runtime::hash::{FNV_BASIS, fnv};
use replab_scenario::course::{Course, CourseLesson};
use serde::{Deserialize, Serialize};

use crate::app::paths;

/// The version of the file's format. A newer file is left unchanged.
const FORMAT: u32 = 1;
const FILE: &str = "progress.json";
/// Locked while the file is read and rewritten: two labs may end at once.
const LOCK: &str = ".progress.lock";

/// The most recent completion of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LessonCompletion {
    /// The completion time, in RFC 3339.
    pub done: String,
    /// The number of completions.
    pub times: u32,
    #[serde(rename = "held")]
    pub passed: usize,
    pub failed: usize,
    /// Questions answered correctly.
    #[serde(rename = "right")]
    pub correct: usize,
    /// Total questions in the lesson.
    pub questions: usize,
    /// Hints taken.
    pub hints: usize,
}

impl LessonCompletion {
    /// The date, and the score if there is one.
    pub fn summary(&self) -> String {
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

/// The content of the progress file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CourseProgress {
    replab_progress: u32,
    /// By name.
    pub lessons: BTreeMap<String, LessonCompletion>,
    /// The chapter at which a lesson was left, by the lesson's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    left_at: BTreeMap<String, String>,
    /// The learner's results in each lesson of `left_at`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    results_so_far: BTreeMap<String, Vec<SavedResult>>,
    /// The variants of a drill that were played to the end, by the drill's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    variants_met: BTreeMap<String, BTreeSet<String>>,
}

impl Default for CourseProgress {
    fn default() -> Self {
        Self {
            replab_progress: FORMAT,
            lessons: BTreeMap::new(),
            left_at: BTreeMap::new(),
            results_so_far: BTreeMap::new(),
            variants_met: BTreeMap::new(),
        }
    }
}

impl CourseProgress {
    /// The last completion of a lesson.
    pub fn of(&self, lesson: &CourseLesson) -> Option<&LessonCompletion> {
        self.lessons.get(replab_scenario::resolve_renamed_lesson(&lesson.name))
    }

    /// The chapter at which this lesson was left, counted from 0, if it still has a chapter of that name.
    pub fn chapter_to_resume(&self, script: &Script) -> Option<usize> {
        let left_at = self.left_at.get(key_of(script))?;
        script.chapters().position(|(_, name)| name == left_at)
    }

    /// The learner's results at the time when they left this lesson.
    pub fn results_to_restore(&self, script: &Script) -> Vec<SavedResult> {
        self.results_so_far.get(key_of(script)).cloned().unwrap_or_default()
    }

    /// A seed for each variant of a drill that the learner hasn't met; none for another lesson.
    pub fn seeds_of_new_variants(&self, script: &Script) -> Vec<u64> {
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
fn key_of(script: &Script) -> &str {
    replab_scenario::resolve_renamed_lesson(script.file_stem())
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

/// The saved progress, and a warning if the file is corrupt or unreadable.
pub fn saved_progress_and_warning(course: &Course) -> (CourseProgress, Option<String>) {
    match progress_dir(course).and_then(|dir| load_progress_and_warning(&dir)) {
        Ok(loaded) => loaded,
        Err(why) => {
            let warning = format!("your progress can't be read: {why}");
            (CourseProgress::default(), Some(warning))
        }
    }
}

/// Reads the progress file in a directory. A corrupt file is renamed, with a warning.
pub fn load_progress_and_warning(dir: &Path) -> io::Result<(CourseProgress, Option<String>)> {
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
        Ok(saved) => {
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
            let backup = move_to_backup(&path)?;
            let path = path.display();
            let backup = backup.display();
            let warning = format!("{path} is damaged ({why}): it was moved to {backup}, and your progress is reset");
            Ok((CourseProgress::default(), Some(warning)))
        }
    }
}

fn move_to_backup(path: &Path) -> io::Result<PathBuf> {
    let unused_name = (1..1_000)
        .map(|n| path.with_extension(format!("damaged-{n}.json")))
        .find(|name| !name.exists());
    let backup =
        unused_name.ok_or_else(|| io::Error::other(format!("too many damaged files next to {}", path.display())))?;
    fs::rename(path, &backup)?;
    Ok(backup)
}

/// Records that a lesson was just completed. Returns the warning of [`load_progress_and_warning`].
pub fn record_completion(dir: &Path, script: &Script) -> io::Result<Option<String>> {
    change_progress(dir, |progress| {
        let lesson = progress.lessons.entry(key_of(script).to_owned()).or_default();
        *lesson = LessonCompletion {
            times: lesson.times.saturating_add(1),
            ..completion_from_script(script)
        };
    })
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
    let hints = script.hints_taken;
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

/// How far the lesson on the screen has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
enum Position {
    /// In its first chapter, or in a lesson that can't be resumed.
    #[default]
    Beginning,
    /// In the chapter of this name, with these results so far.
    Chapter(String, Vec<SavedResult>),
    End,
}

/// Saves the position of the lesson on the screen whenever that changes.
#[derive(Debug, Default)]
pub struct ProgressTracker {
    saved: Position,
    has_save_failed: bool,
    /// Whether the drill that has ended has a cause that the learner hasn't met.
    pub has_another_cause: bool,
}

impl ProgressTracker {
    /// Saves the position if it has changed. Returns a warning for the user, if there is one.
    pub fn record_position(&mut self, lab: &Shared, course: &Course) -> Option<String> {
        let script = lab
            .lesson()
            .filter(|script| script.interactive && script.jump.is_none())?;
        let position = match script.chapter_of(script.current_index()) {
            _ if script.is_over() && script.results.len() == script.steps.len() => Position::End,
            Some((2.., name)) if can_be_resumed(script, course) => {
                Position::Chapter(name.to_owned(), script.results_to_save())
            }
            _ => Position::Beginning,
        };
        if position == self.saved {
            return None;
        }

        self.saved = position;
        let recorded = progress_dir(course).and_then(|dir| self.save(&dir, script, course));
        self.has_save_failed = recorded.is_err();
        recorded.unwrap_or_else(|why| Some(format!("your progress could not be saved: {why}")))
    }

    /// Whether the lesson could be resumed if the learner quit now.
    pub fn is_place_saved(&self) -> bool {
        matches!(self.saved, Position::Chapter(..)) && !self.has_save_failed
    }

    fn save(&mut self, dir: &Path, script: &Script, course: &Course) -> io::Result<Option<String>> {
        if script.drill.is_none() && course.lesson_of(&script.name).is_none() {
            return Ok(None);
        }

        let name = key_of(script).to_owned();
        let warning = change_progress(dir, |progress| {
            progress.left_at.remove(&name);
            progress.results_so_far.remove(&name);
            match (&self.saved, &script.drill) {
                (Position::Chapter(chapter, results), _) => {
                    progress.left_at.insert(name.clone(), chapter.clone());
                    progress.results_so_far.insert(name, results.clone());
                }
                (Position::End, Some(drill)) => {
                    let met = progress.variants_met.entry(name).or_default();
                    met.insert(drill.variant().to_owned());
                    self.has_another_cause = !progress.seeds_of_new_variants(script).is_empty();
                }
                (Position::End | Position::Beginning, _) => {}
            }
        })?;

        if self.saved == Position::End && counts_as_completed(script, course) {
            record_completion(dir, script)?;
        }
        Ok(warning)
    }
}

/// A drill draws another cause each time. In a hand-in, the questions that a jump passes would earn no points.
pub fn can_be_resumed(script: &Script, course: &Course) -> bool {
    course.lesson_of(&script.name).is_some() && script.drill.is_none() && script.hand_in.is_none()
}

/// Only completed lessons of the course count: none that was aborted or had chapters skipped.
fn counts_as_completed(script: &Script, course: &Course) -> bool {
    !script.skipped && script.results.len() == script.steps.len() && course.lesson_of(&script.name).is_some()
}

#[cfg(test)]
mod tests {
    use replab_model::lessons::script::{Step, StepResult};

    use super::*;

    fn script(name: &str) -> Script {
        let steps = vec![Step::new("say", StepKind::Say("Hello".into()))];
        let result = StepResult {
            ok: true,
            ms: 1,
            detail: String::new(),
            wording: String::new(),
            after: 0,
        };

        Script {
            at: 1,
            results: vec![result],
            interactive: true,
            ..Script::new(name, "T", "S", steps)
        }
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
    fn results_are_added_to_an_older_file_and_removed_at_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let older = r#"{"replab_progress": 1, "lessons": {}, "left_at": {"01-first-steps": "Idle"}}"#;
        fs::write(dir.path().join(FILE), older).unwrap();
        let mut script = script("01-first-steps");
        script.learner.steps.entry(0).or_default().first_answer = Some(1);
        let results = script.results_to_save();

        let in_chapter = Position::Chapter("Idle".to_owned(), results.clone());
        for (saved, expected) in [(in_chapter, results), (Position::End, Vec::new())] {
            let mut tracker = ProgressTracker {
                saved,
                ..ProgressTracker::default()
            };
            let warning = tracker
                .save(dir.path(), &script, &replab_scenario::course::BUILT_IN)
                .unwrap();
            assert_eq!(warning, None);

            let (progress, _) = load_progress_and_warning(dir.path()).unwrap();
            assert_eq!(progress.results_to_restore(&script), expected);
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
        let broken = Script {
            results: Vec::new(),
            ..script("01-first-steps")
        };
        let skipped = Script {
            skipped: true,
            ..script("01-first-steps")
        };
        let counts = |script: &Script| counts_as_completed(script, &replab_scenario::course::BUILT_IN);
        assert_eq!([&own, &broken, &skipped].map(counts), [false, false, false]);
        assert!(counts(&script("01-first-steps")));
    }
}
