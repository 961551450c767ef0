//! The files with rows that a repair has discarded. Those that outlive their lab are directly in the directory of dumps.
//! The others are in a subdirectory for each lab, which names its owner, so that `clean` can tell when it is left over.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use replab_data::work::dumps::DumpFile;

use crate::{Leftover, Owner, dir_entry_paths, owner};

/// A file that outlives its lab.
pub const KEPT: &str = "dump";
/// The directory of the files that go with a lab.
pub const TEMPORARY: &str = "temporary dumps";

const OWNER_FILE: &str = "owner.json";

/// A path as the model has it: the home directory is written as `~`.
pub fn abbreviate(path: &Path) -> String {
    let home = std::env::home_dir().filter(|home| home.parent().is_some());
    match home.and_then(|home| path.strip_prefix(home).ok()) {
        Some(rest) => format!("~/{}", rest.display()),
        None => path.display().to_string(),
    }
}

/// The reverse of [`abbreviate`].
pub fn expand(path: &str) -> PathBuf {
    match path.strip_prefix("~/").zip(std::env::home_dir()) {
        Some((rest, home)) => home.join(rest),
        None => PathBuf::from(path),
    }
}

/// Appends to a dump. Unless it is finished, what it has written is removed again, so no file looks complete that isn't.
#[derive(Debug)]
pub struct DumpWriter {
    dump: DumpFile,
    file: File,
    /// The length to go back to; None once it is finished.
    first_length: Option<u64>,
}

impl DumpWriter {
    pub fn open(dump: DumpFile, lab: &str) -> io::Result<Self> {
        let path = expand(&dump.path);
        let open = || {
            let directory = path.parent().ok_or(io::ErrorKind::NotFound)?;
            DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
            if dump.is_temporary {
                fs::write(
                    directory.join(OWNER_FILE),
                    serde_json::to_vec(&owner::this_process_as_owner(lab))?,
                )?;
            }
            OpenOptions::new().create(true).append(true).mode(0o600).open(&path)
        };

        let file = open().map_err(|why| with_path(&dump, &why))?;
        let first_length = Some(file.metadata()?.len());
        Ok(Self {
            dump,
            file,
            first_length,
        })
    }

    /// Returns once the file is on the disk.
    pub fn finish(mut self) -> io::Result<DumpFile> {
        self.file.sync_all().map_err(|why| with_path(&self.dump, &why))?;
        self.first_length = None;
        Ok(self.dump.clone())
    }
}

impl Write for DumpWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes).map_err(|why| with_path(&self.dump, &why))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for DumpWriter {
    fn drop(&mut self) {
        // The error that has ended the dump is the one to report.
        let _ = match self.first_length {
            None => Ok(()),
            Some(0) => fs::remove_file(expand(&self.dump.path)),
            Some(length) => self.file.set_len(length),
        };
    }
}

fn with_path(dump: &DumpFile, why: &io::Error) -> io::Error {
    io::Error::new(why.kind(), format!("{} can't be written: {}", dump.path, why.kind()))
}

/// The files that outlive their labs.
pub fn list_kept(directory: &Path) -> Vec<Leftover> {
    let is_dump = |path: &PathBuf| path.is_file() && path.extension().is_some_and(|end| end == "sql");
    let mut paths: Vec<PathBuf> = dir_entry_paths(directory).filter(is_dump).collect();
    paths.sort();
    let leftover = |path: &PathBuf| Leftover::shared_cache_entry(KEPT, path.display().to_string(), abbreviate(path));
    paths.iter().map(leftover).collect()
}

/// The directories of the files that go with their labs, running or not.
pub fn list_temporary(directory: &Path) -> Vec<Leftover> {
    let leftover = |path: PathBuf| {
        let owner: Owner = serde_json::from_slice(&fs::read(path.join(OWNER_FILE)).ok()?).ok()?;
        Some(Leftover {
            kind: TEMPORARY.to_owned(),
            id: path.display().to_string(),
            name: format!("of lab {}", owner.lab),
            alive: owner::is_alive(&owner),
            owner: Some(owner),
        })
    };
    dir_entry_paths(directory).filter_map(leftover).collect()
}

/// Removes a lab's directory of temporary dumps, if it has one.
pub fn remove_temporary(directory: &Path) -> io::Result<()> {
    if directory.join(OWNER_FILE).exists() {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}
