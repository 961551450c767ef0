//! Follows the file of a lesson that is playing, so that saving it changes the screen.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lesson::script::ScriptFile;
use replab_scenario::{Edition, LoadError, Severity};
use tokio::sync::mpsc;

use crate::app::lab_spec::LabSpec;
use crate::cli::GlobalOptions;

/// Unlike a notification, polling works for any editor, through symbolic links and on shared folders. A file is read
/// once it has been the same twice, because an editor may first empty or remove it.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A lesson's file, and what the lab that plays it has been opened with.
#[derive(Clone, Debug)]
pub(super) struct LessonFile {
    pub path: String,
    pub edition: Edition,
    pub topology: Topology,
    pub writer: WriterPlan,
}

/// The file as it was saved.
#[derive(Debug)]
pub(super) struct SavedLesson {
    pub script: ScriptFile,
    pub needs_new_lab: bool,
}

/// The saved lesson, or its first error.
pub(super) type Saved = Result<SavedLesson, String>;

#[derive(Debug)]
pub(super) struct FileFollower {
    saves: mpsc::Receiver<Saved>,
}

impl FileFollower {
    /// The next version of the file. Cancel safe.
    pub(super) async fn next_save(&mut self) -> Option<Saved> {
        self.saves.recv().await
    }
}

impl LessonFile {
    /// Starts to follow it, for a lab with this major version of PostgreSQL. The first version is the file as it is now.
    pub(super) fn follow(self, common: &GlobalOptions, major: u32) -> FileFollower {
        let (sender, saves) = mpsc::channel(1);
        let common = common.clone();
        let poll = move || {
            let mut previous = None;
            let mut loaded = None;
            while !sender.is_closed() {
                let current = Some(self.fingerprint());
                if current == previous && current != loaded {
                    loaded = current;
                    _ = sender.blocking_send(self.load(&common, major));
                }
                previous = current;
                std::thread::sleep(POLL_INTERVAL);
            }
        };
        tokio::task::spawn_blocking(poll);
        FileFollower { saves }
    }

    /// None while the file is missing.
    fn fingerprint(&self) -> Option<(u64, u64, i64, i64)> {
        let file = std::fs::metadata(&self.path).ok()?;
        Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
    }

    /// Reads it as at the start, so it has no more consent than the command line has given.
    fn load(&self, common: &GlobalOptions, major: u32) -> Saved {
        let spec = LabSpec::lesson_edition(common, &self.path, self.edition).map_err(|error| describe(&error))?;
        let Some(script) = spec.script_for(major).filter(|script| !script.is_student_copy) else {
            return Err("the file has been replaced by a student's copy".to_owned());
        };

        let is_too_old = spec.needs.min_version.is_some_and(|version| version > major);
        Ok(SavedLesson {
            script,
            needs_new_lab: is_too_old || spec.topology != self.topology || spec.writer != self.writer,
        })
    }
}

fn describe(error: &LoadError) -> String {
    let LoadError::Invalid(diagnostics) = error else {
        return error.to_string();
    };
    let mut errors = diagnostics.shown.iter();
    errors
        .find(|diagnostic| diagnostic.severity == Severity::Error)
        .map_or_default(|first| {
            let name = Path::new(&first.file).file_name().unwrap_or_default().display();
            format!("{name}:{}:{}: {}", first.line, first.column, first.message)
        })
}
