//! The built-in lessons as earlier releases had them. People keep those files, their student's copies and their
//! hand-ins, so the files stay trusted, and hand-ins are graded by them.

use std::io;
use std::sync::LazyLock;

use flate2::read::GzDecoder;

use crate::{SHIPPED, resolve_renamed_lesson};

macro_rules! archives {
    ($($release:literal),*) => {
        &[$(($release, include_bytes!(concat!("assets/released-lessons/", $release, ".tar.gz")))),*]
    };
}

/// The output of `git archive RELEASE scenarios` for each release since hand-ins exist, the newest first.
const ARCHIVES: &[(&str, &[u8])] = archives![
    "d2ef36e8", "6d6c0c47", "a266514c", "535975fd", "02284adf", "901b8b00", "e77a63f5", "7f14deec", "015e2af0"
];

/// A lesson file of a release.
#[derive(Debug)]
pub struct ReleasedLesson {
    /// The release's commit or tag.
    pub release: &'static str,
    /// The name that the lesson has today, as in [`SHIPPED`].
    pub name: String,
    pub text: String,
}

/// Every lesson of every release, the newest release first.
pub fn lessons() -> &'static [ReleasedLesson] {
    static LESSONS: LazyLock<Vec<ReleasedLesson>> = LazyLock::new(|| {
        ARCHIVES
            .iter()
            .flat_map(|(release, archive)| unpack(release, archive).expect("the embedded archives are valid"))
            .collect()
    });
    &LESSONS
}

/// The name and the text of each built-in lesson: first today's, then those of the releases. The archives are unpacked
/// only if the iterator gets that far.
pub fn current_and_released() -> impl Iterator<Item = (&'static str, &'static str)> {
    let released = std::iter::once_with(lessons).flatten();
    let released = released.map(|lesson| (lesson.name.as_str(), lesson.text.as_str()));
    SHIPPED.iter().copied().chain(released)
}

fn unpack(release: &'static str, archive: &[u8]) -> io::Result<Vec<ReleasedLesson>> {
    let mut lessons = Vec::new();
    for entry in tar::Archive::new(GzDecoder::new(archive)).entries()? {
        let entry = entry?;
        let path = entry.path()?.display().to_string();
        if let Some(name) = path.trim_start_matches("scenarios/").strip_suffix(".toml") {
            lessons.push(ReleasedLesson {
                release,
                name: resolve_renamed_lesson(name).to_owned(),
                text: io::read_to_string(entry)?,
            });
        }
    }
    Ok(lessons)
}
