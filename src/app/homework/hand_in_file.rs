//! The file that `play --hand-in` writes. Students may share an account, so the file stays open and locked from its
//! creation on. Its content then survives even if somebody deletes or replaces it.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Seek as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use replab_homework::{MAX_FILE_BYTES, replay_hand_in};
use replab_scenario::regular_file;

use crate::app::recorder::{self, EXTENSION, RecordingTarget};
use crate::cli::UsageError;

pub(super) struct HandInFile {
    pub path: PathBuf,
    file: File,
}

impl HandInFile {
    /// Creates the file. If it exists, the error says whose it is.
    pub(super) fn create(path: &Path) -> Result<Self, UsageError> {
        let created = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path);
        let file = created.map_err(|why| match why.kind() {
            ErrorKind::AlreadyExists => UsageError(describe_existing_file(path)),
            _ => UsageError(format!("can't write {}: {why}", path.display())),
        })?;

        // Some file systems don't support locks.
        if let Err(error) = file.try_lock() {
            tracing::debug!(%error, "the hand-in is not locked");
        }
        Ok(Self {
            path: path.to_owned(),
            file,
        })
    }

    pub(super) fn recording_target(&self) -> io::Result<RecordingTarget> {
        Ok(RecordingTarget::Open(self.path.clone(), self.file.try_clone()?))
    }

    /// What was recorded, wherever the file is now. The recording must have ended.
    pub(super) fn read(&self) -> io::Result<Vec<u8>> {
        let mut file = &self.file;
        let mut bytes = Vec::new();
        file.rewind()?;
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Whether its path still leads to this file.
    pub(super) fn is_at_its_path(&self) -> bool {
        match (self.file.metadata(), fs::metadata(&self.path)) {
            (Ok(ours), Ok(there)) => ours.dev() == there.dev() && ours.ino() == there.ino(),
            _ => false,
        }
    }

    /// Saves the recording under a new name, and returns its path. That is in the same folder, or in the home directory
    /// if that folder is gone too.
    pub(super) fn save_again(&self, bytes: &[u8]) -> io::Result<PathBuf> {
        let folder = self.path.parent().unwrap_or(Path::new(""));
        self.save_in(folder, bytes)
            .or_else(|why| self.save_in(&std::env::home_dir().ok_or(why)?, bytes))
    }

    fn save_in(&self, folder: &Path, bytes: &[u8]) -> io::Result<PathBuf> {
        let prefix = format!("{}-", self.path.file_stem().unwrap_or_default().display());
        let suffix = format!(".{EXTENSION}");
        let mut copy = tempfile::Builder::new()
            .prefix(&prefix)
            .suffix(&suffix)
            .tempfile_in(folder)?;
        copy.write_all(bytes)?;
        Ok(copy.into_temp_path().keep()?)
    }
}

fn describe_existing_file(path: &Path) -> String {
    let what = match student_of(path) {
        Some(student) => format!("is {student}'s hand-in"),
        None => "exists".to_owned(),
    };
    let in_use = if recorder::is_in_use(path) {
        ", and a running lab is writing it"
    } else {
        ""
    };
    format!("{} {what}{in_use}: give --hand-in another name", path.display())
}

fn student_of(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    regular_file::open(path)
        .ok()?
        .take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)
        .ok()?;
    let played = replay_hand_in(&bytes)?.ok()?;
    Some(played.hand_in.name)
}
