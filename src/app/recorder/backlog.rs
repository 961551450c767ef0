//! The end of a hand-in that couldn't be written yet, for example because the disk is full.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use replab_data::text::{shell_quote_if_needed, without_os_error_code};

use super::EXTENSION;

#[derive(Debug)]
pub(super) struct Backlog {
    /// How many bytes of the file are complete. A failed write may have left more, which the next one overwrites.
    saved_bytes: u64,
    unsaved: Vec<u8>,
    /// Why the last write failed; None if it succeeded.
    pub error: Option<String>,
}

impl Backlog {
    pub(super) fn after(saved_bytes: u64) -> Self {
        Self {
            saved_bytes,
            unsaved: Vec::new(),
            error: None,
        }
    }

    /// Tries to write everything that is unsaved, including these bytes.
    pub(super) fn append(&mut self, file: &File, bytes: &[u8]) {
        self.unsaved.extend_from_slice(bytes);
        match file.write_all_at(&self.unsaved, self.saved_bytes) {
            Ok(()) => *self = Self::after(self.saved_bytes + self.unsaved.len() as u64),
            Err(why) => self.error = Some(without_os_error_code(&why.to_string())),
        }
    }

    /// Tries one last time, and then saves a copy elsewhere. The error tells the student where their work is.
    pub(super) fn finish(&mut self, file: &File, path: &Path) -> Result<(), String> {
        self.append(file, &[]);
        let Some(why) = &self.error else { return Ok(()) };

        let quote = |path: &Path| shell_quote_if_needed(&path.to_string_lossy());
        let mut folders = std::env::home_dir().into_iter().chain([std::env::temp_dir()]);
        let advice = match folders.find_map(|folder| self.copy_into(&folder, file).ok()) {
            Some(copy) => format!(
                "Your work is in a copy. As soon as there is space, run: cp {} {}",
                quote(&copy),
                quote(path)
            ),
            None => "No copy could be saved either, so tell your teacher".to_owned(),
        };
        Err(format!("the hand-in is incomplete: {why}. {advice}"))
    }

    pub(super) fn copy_into(&self, folder: &Path, file: &File) -> io::Result<PathBuf> {
        let mut bytes = vec![0; self.saved_bytes as usize];
        file.read_exact_at(&mut bytes, 0)?;
        bytes.extend_from_slice(&self.unsaved);

        let suffix = format!(".{EXTENSION}");
        let mut copy = tempfile::Builder::new()
            .prefix("hand-in-")
            .suffix(&suffix)
            .tempfile_in(folder)?;
        copy.write_all(&bytes)?;
        Ok(copy.into_temp_path().keep()?)
    }
}
