//! A student's points for the start screen. They come from grading the hand-ins, so they are those that the teacher sees.
//! The result of each file is cached, because replaying a term's hand-ins takes many seconds.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use color_eyre::eyre::Result;
use replab_homework::{AttemptPart, Lessons, Score, score};
use replab_runtime::hash::{FNV_BASIS, fnv};
use replab_scenario::Scenario;
use replab_scenario::course::{Course, DueDate};
use serde::{Deserialize, Serialize};

use super::files::find_files;
use super::grade_file_catching_panics;
use crate::app::class::share::seat;
use crate::app::paths;

const CACHE_FILE: &str = "points.json";
const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Serialize, Deserialize)]
struct CachedResult {
    student: String,
    lesson: String,
    part: AttemptPart,
}

/// By a hash of replab's version, the course, and the file's name, size and time. None for a file that has no grade.
type Cache = BTreeMap<u64, Option<CachedResult>>;

/// The student's points by the name of the lesson. Fails if the folder or a lesson can't be read.
pub(crate) fn own_points(
    folder: &Path,
    student: &str,
    course: &Course,
    scenarios: &[Scenario],
) -> Result<BTreeMap<String, Score>> {
    let cache_path = paths::xdg_base_dirs()?.cache.join(CACHE_FILE);
    let mut cached: Cache = serde_json::from_slice(&fs::read(&cache_path).unwrap_or_default()).unwrap_or_default();
    let course_hash = fnv(
        FNV_BASIS,
        format!("{VERSION} {:?} {scenarios:?}", course.lessons).as_bytes(),
    );

    let mut results = Cache::new();
    let mut ungraded = Vec::new();
    for file in find_files(&[folder.to_owned()])?.files {
        let version = fs::metadata(&file.path).map(|found| (found.len(), found.modified()));
        let key = fnv(course_hash, format!("{} {version:?}", file.path.display()).as_bytes());
        match cached.remove(&key) {
            Some(result) => _ = results.insert(key, result),
            None => ungraded.push((key, file)),
        }
    }

    if !ungraded.is_empty() {
        let lessons = Lessons::load(&[], course)?;
        for (key, file) in ungraded {
            let result = grade_file_catching_panics(&file, &lessons)
                .ok()
                .flatten()
                .and_then(|graded| {
                    Some(CachedResult {
                        lesson: graded.result.lesson?,
                        part: graded.result.part,
                        student: graded.student,
                    })
                });
            results.insert(key, result);
        }
        if let Err(error) = fs::write(&cache_path, serde_json::to_vec(&results)?) {
            tracing::debug!(%error, "the points are not cached");
        }
    }

    // A seat has a folder of its own, but other students may share one.
    let is_own = |result: &CachedResult| seat::login().is_some() || result.student == student;
    let mut own: Vec<CachedResult> = results.into_values().flatten().filter(is_own).collect();
    own.sort_by_key(|result| result.part.started);

    let mut scores = BTreeMap::new();
    for lesson in &course.lessons {
        let results = own.iter().filter(|result| result.lesson == lesson.name);
        let mut parts: Vec<AttemptPart> = results.map(|result| result.part.clone()).collect();
        let Some(maximum) = parts.iter().map(AttemptPart::max_points).max() else {
            continue;
        };
        for part in &mut parts {
            part.scale_to(maximum);
        }

        let due = lesson.due.as_ref().map(DueDate::timestamp);
        let score = score(&Vec::from_iter(&parts), due, course.attempt.unwrap_or_default());
        scores.insert(lesson.name.clone(), score);
    }
    Ok(scores)
}
