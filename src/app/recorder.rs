//! Records a running lab: writes each message to a file, with an index for seeking. On failure the recording ends and
//! the lab continues. Only a hand-in is kept in memory instead, until it can be written.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek as _, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr};
use replab_data::Stamp;
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::{Applied, Lab, apply};
use replab_recording::{ChainLink, FORMAT, Header, Home, RecordingChunk, RecordingIndex, encode_header, read_header};
use replab_scenario::regular_file;

use self::backlog::Backlog;
use crate::app::{files, paths};
use crate::cli::GlobalOptions;

mod backlog;

/// The file name extension of recordings.
pub(crate) const EXTENSION: &str = "replab";
/// A recording without `--record` ends at this size: about ten hours of a busy lab.
const MAX_FILE_BYTES: u64 = 200 << 20;
/// How many recordings without `--record` are retained, including this lab's.
const RETAINED_COUNT: usize = 20;
/// The maximum total size in bytes of the other retained recordings.
const RETAINED_BYTES: u64 = 500 << 20;

const MAX_HEADER_BYTES: u64 = 64 << 10;
const ACCOUNT_FILE: &str = "account-id";

#[derive(Debug)]
pub enum RecordingTarget {
    /// Into this file, without a size limit.
    File(PathBuf),
    /// The same for a hand-in, whose empty file is open for reading and writing.
    Open(PathBuf, File),
    /// Into this directory of recent recordings.
    Recent(PathBuf),
}

/// A recording in progress.
#[derive(Debug)]
pub struct Recorder {
    /// The index of the file's chunks.
    pub index: RecordingIndex,
    /// The file, open for reading too.
    pub file: File,
    pub path: PathBuf,
    /// What was at `path` before. It stays until the lab has started, and `file` is a temporary one until then.
    earlier_file: Option<File>,
    /// Where that file was copied to.
    pub backup: Option<PathBuf>,
    /// Why it ended early, if it did.
    pub ended: Option<String>,
    /// Whether the end marker was written.
    closed: bool,
    /// Whether it ended because it reached `limit`.
    full: bool,
    /// None unless this is a hand-in.
    backlog: Option<Backlog>,
    chunk: RecordingChunk,
    chain: ChainLink,
    /// The size of the recording in bytes, including the backlog.
    written: u64,
    /// The maximum size in bytes; `u64::MAX` with `--record`.
    limit: u64,
}

impl Recorder {
    /// Starts a lab's recording: in `target`, else in the `--record` file, else among the recent recordings. A failure
    /// of the last is no error.
    pub(crate) fn for_lab(
        common: &GlobalOptions,
        target: Option<&RecordingTarget>,
        lab_config: &LabConfig,
        seed: Option<u64>,
    ) -> Result<Option<Self>> {
        let is_hand_in = lab_config
            .script
            .as_ref()
            .is_some_and(|script| script.hand_in.is_some());
        let header = Header {
            replab_recording: FORMAT,
            replab: env!("CARGO_PKG_VERSION").to_owned(),
            lab: lab_config.lab.clone(),
            runtime: lab_config.runtime.clone(),
            source: lab_config.source.clone(),
            title: lab_config.script.as_ref().map(|script| script.title.clone()),
            started: jiff::Timestamp::now().to_string(),
            seed,
            account: if is_hand_in { account_id() } else { None },
        };

        if let Some(target) = target {
            return Self::start(target, header).map(Some).wrap_err("can't record the lab");
        }
        if let Some(path) = &common.record {
            let started = Self::start(&RecordingTarget::File(path.clone()), header);
            return started
                .map(Some)
                .wrap_err_with(|| format!("can't record to {}", path.display()));
        }

        let started = paths::recordings_dir().and_then(|dir| Ok(Self::start(&RecordingTarget::Recent(dir), header)?));
        match started {
            Ok(recorder) => Ok(Some(recorder)),
            Err(error) => {
                tracing::warn!(%error, "this lab is not being recorded");
                Ok(None)
            }
        }
    }

    /// Creates the file and writes its header.
    pub fn start(target: &RecordingTarget, mut header: Header) -> io::Result<Self> {
        let home = home_directory();
        header.source = home.hide(&header.source).into_owned();
        let (mut file, path, limit) = match target {
            RecordingTarget::File(path) => (create_locked(path)?, path.clone(), u64::MAX),
            RecordingTarget::Open(path, file) => (file.try_clone()?, path.clone(), u64::MAX),
            RecordingTarget::Recent(dir) => {
                fs::create_dir_all(dir)?;
                prune_old_recordings(dir)?;
                let path = dir.join(format!("{}.{EXTENSION}", header.lab));
                (create_locked(&path)?, path, MAX_FILE_BYTES)
            }
        };

        let mut earlier_file = None;
        if file.metadata()?.len() > 0 {
            let temporary = tempfile::tempfile_in(path.with_file_name(".")).or_else(|_| tempfile::tempfile())?;
            earlier_file = Some(std::mem::replace(&mut file, temporary));
        }

        let bytes = encode_header(&header);
        file.write_all(&bytes)?;
        let written = bytes.len() as u64;
        Ok(Self {
            index: RecordingIndex::new(header),
            file,
            path,
            earlier_file,
            backup: None,
            ended: None,
            closed: false,
            full: false,
            backlog: matches!(target, RecordingTarget::Open(..)).then(|| Backlog::after(written)),
            chunk: RecordingChunk::hiding(home),
            chain: ChainLink::after_header(&bytes),
            written,
            limit,
        })
    }

    /// Backs up and overwrites the file that had the recording's name, if there was one. Call this once the lab has started.
    pub(crate) fn replace_earlier_file(&mut self) {
        if let Some(target) = self.earlier_file.take()
            && let Err(error) = self.move_into(target)
        {
            self.stop_recording_early(error.to_string());
        }
    }

    fn move_into(&mut self, mut target: File) -> io::Result<()> {
        self.backup = Some(files::copy_to_backup(&self.path)?);
        target.set_len(0)?;
        self.file.rewind()?;
        io::copy(&mut self.file, &mut target)?;
        self.file = target;
        Ok(())
    }

    /// Where the recording is; None while an earlier file is still there.
    pub(crate) fn written_path(&self) -> Option<PathBuf> {
        self.earlier_file.is_none().then(|| self.path.clone())
    }

    /// Applies a message to the lab, and records it with the lab's decisions.
    pub fn record_and_apply(&mut self, lab: &mut Lab, at: Stamp, msg: Msg) -> Applied {
        self.record_message(lab, at, &msg);
        let applied = apply(lab, at, msg, None);
        match self.chunk.push_decisions(&applied.decisions) {
            Ok(()) if self.chunk.is_full() => self.flush(),
            Ok(()) => {}
            Err(error) => self.stop_recording_early(error.to_string()),
        }
        applied
    }

    fn record_message(&mut self, before: &Lab, at: Stamp, msg: &Msg) {
        if self.ended.is_some() {
            return;
        }

        if self.chunk.is_empty() {
            self.index.update_marks(before);
            self.index.start_chunk(before);
        }

        if let Err(error) = self.chunk.push(at, msg) {
            self.stop_recording_early(error.to_string());
        }
    }

    /// Writes what is still in memory, so that it can be replayed.
    pub fn flush(&mut self) {
        if self.ended.is_none()
            && let Err(error) = self.write_chunk()
        {
            self.stop_recording_early(error.to_string());
        }
    }

    fn write_chunk(&mut self) -> io::Result<()> {
        let Some((entry, bytes)) = self.chunk.take_compressed(self.written, &self.chain) else {
            return Ok(());
        };

        if self.written + bytes.len() as u64 > self.limit {
            self.full = true;
            return Err(io::Error::other(format!("it has reached {} MB", self.limit >> 20)));
        }

        self.append(&bytes)?;
        self.written += bytes.len() as u64;
        self.chain.advance_past(&bytes);
        self.index.push_chunk(entry);
        Ok(())
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.backlog {
            Some(backlog) => backlog.append(&self.file, bytes),
            None => self.file.write_all(bytes)?,
        }
        Ok(())
    }

    /// Why the end of a hand-in isn't in its file yet; None if all of it is saved.
    pub(crate) fn hand_in_error(&self) -> Option<&str> {
        self.backlog.as_ref()?.error.as_deref()
    }

    /// Ends the recording. Returns why it is incomplete, if `--record` asked for it.
    pub(crate) fn finish(mut self) -> Option<String> {
        self.close();
        if let Some(backlog) = &mut self.backlog
            && let Err(why) = backlog.finish(&self.file, &self.path)
        {
            return Some(why);
        }

        let why = self.ended.as_ref()?;
        let was_requested = self.limit == u64::MAX;
        if !was_requested {
            return None;
        }

        Some(format!("the recording to {} ended early: {why}", self.path.display()))
    }

    /// Writes the end of the recording.
    pub(crate) fn close(&mut self) {
        self.flush();

        // A recording that reached its size limit is still complete.
        let is_complete = self.ended.is_none() || self.full;
        if !is_complete || self.closed {
            return;
        }

        self.closed = true;
        if let Err(error) = self.append(&self.chain.encode_end_of_recording()) {
            self.stop_recording_early(error.to_string());
        }
    }

    fn stop_recording_early(&mut self, why: String) {
        tracing::warn!(%why, "the recording ends here");
        self.chunk = RecordingChunk::default();
        self.ended = Some(why);
    }
}

/// Creates or opens a file, unless another lab is recording into it.
fn create_locked(path: &Path) -> io::Result<File> {
    if is_in_use(path) {
        return Err(io::Error::other("a running lab is writing it; choose another name"));
    }

    // Only the owner may read it: the user's own SQL may be in it.
    let file = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;
    let existing = file.metadata()?;
    if existing.is_file() && existing.mode() & 0o077 != 0 {
        // Some file systems have no permissions.
        let changed = file.set_permissions(Permissions::from_mode(0o600));
        if changed.is_err() && existing.uid() != rustix::process::geteuid().as_raw() {
            return Err(io::Error::other("it belongs to another user; choose another name"));
        }
    }

    // The lock keeps other labs from pruning or overwriting this file. Some file systems don't support locks.
    if let Err(error) = file.try_lock() {
        tracing::debug!(%error, "the recording is not locked");
    }
    Ok(file)
}

/// The ID in the state directory, which is created when it is first needed. None if that can't be written.
fn account_id() -> Option<String> {
    let dir = paths::xdg_base_dirs().ok()?.state;
    let path = dir.join(ACCOUNT_FILE);
    if !path.exists() {
        fs::create_dir_all(&dir).ok()?;
        let mut new = tempfile::NamedTempFile::new_in(&dir).ok()?;
        write!(new, "{:016x}", fastrand::u64(..)).ok()?;
        // Another lab may have created it meanwhile.
        let _ = new.persist_noclobber(&path);
    }
    fs::read_to_string(path).ok()
}

/// The user's home directory, as `HOME` names it and with its symbolic links resolved.
fn home_directory() -> Home {
    let named = std::env::home_dir();
    let resolved = named.as_ref().and_then(|home| home.canonicalize().ok());
    Home::new(named.iter().chain(&resolved).map(PathBuf::as_path))
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.close();
        // Closing the file isn't enough while a child that is just starting holds a copy of its descriptor.
        let _ = self.earlier_file.as_ref().unwrap_or(&self.file).unlock();
    }
}

/// Recordings in a directory, newest first.
pub(crate) fn list_recordings_newest_first(dir: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };

    let mut recordings: Vec<(std::time::SystemTime, PathBuf)> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == EXTENSION))
        .filter_map(|path| Some((fs::metadata(&path).ok()?.modified().ok()?, path)))
        .collect();
    recordings.sort();
    recordings.into_iter().rev().map(|(_, path)| path).collect()
}

/// Reads the header of a recording; the error says why it can't be read.
pub(crate) fn read_file_header(path: &Path) -> Result<Header> {
    let mut first = Vec::new();
    regular_file::open(path)?
        .take(MAX_HEADER_BYTES)
        .read_to_end(&mut first)?;
    Ok(read_header(&first)?.0)
}

/// Removes the oldest recordings, except those of running labs. Another lab may be pruning concurrently.
fn prune_old_recordings(dir: &Path) -> io::Result<()> {
    let mut total_bytes = 0;
    for (newer_count, path) in list_recordings_newest_first(dir).into_iter().enumerate() {
        total_bytes += fs::metadata(&path).map_or(0, |file| file.len());
        let exceeds_limits = newer_count >= RETAINED_COUNT - 1 || total_bytes > RETAINED_BYTES;
        if exceeds_limits && !is_in_use(&path) {
            files::remove_if_exists(&path)?;
        }
    }
    Ok(())
}

/// A running lab holds a lock on its recording.
pub(crate) fn is_in_use(path: &Path) -> bool {
    regular_file::open(path).is_ok_and(|file| matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

#[cfg(test)]
mod tests {
    use replab_recording::RecordingPlayer;

    use super::*;

    fn header(lab: &str) -> Header {
        Header {
            replab_recording: FORMAT,
            lab: lab.into(),
            ..Header::default()
        }
    }

    #[test]
    fn recording_in_progress_is_seekable() {
        let dir = tempfile::tempdir().unwrap();
        let mut recorder = Recorder::start(&RecordingTarget::Recent(dir.path().to_owned()), header("a")).unwrap();
        let mut lab = Lab::default();
        for tenth in 0..200 {
            let at = Stamp(tenth * 100_000);
            recorder.record_and_apply(&mut lab, at, Msg::Tick);
        }

        recorder.flush();
        let mut player = RecordingPlayer::default();
        player.seek(&recorder.index, &recorder.file, Stamp(7_000_000)).unwrap();
        assert_eq!(player.lab.shared.now, Stamp(7_000_000));
        player.seek(&recorder.index, &recorder.file, Stamp(19_900_000)).unwrap();
        assert_eq!(player.lab, lab);
        let (index, end) = RecordingIndex::load(&fs::read(&recorder.path).unwrap()).unwrap();
        assert_eq!((index.last_message_at(), end), (Stamp(19_900_000), lab));
    }

    #[test]
    fn old_recordings_are_pruned() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("other.txt"), "mine").unwrap();
        for lab in 0..RETAINED_COUNT + 3 {
            drop(
                Recorder::start(
                    &RecordingTarget::Recent(dir.path().to_owned()),
                    header(&lab.to_string()),
                )
                .unwrap(),
            );
        }

        assert_eq!(list_recordings_newest_first(dir.path()).len(), RETAINED_COUNT);
        assert!(dir.path().join("other.txt").exists());
        let large = dir.path().join("large.replab");
        File::create(&large).unwrap().set_len(RETAINED_BYTES).unwrap();
        drop(Recorder::start(&RecordingTarget::Recent(dir.path().to_owned()), header("new")).unwrap());
        let left = list_recordings_newest_first(dir.path());
        assert!(
            left.len() == 2 && left.contains(&large),
            "recordings older than a large one are pruned: {left:?}"
        );
    }

    #[test]
    fn recordings_of_running_labs_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let start = |lab: &str| Recorder::start(&RecordingTarget::Recent(dir.path().to_owned()), header(lab)).unwrap();
        let running: Vec<_> = (0..=RETAINED_COUNT).map(|lab| start(&lab.to_string())).collect();
        assert!(running.iter().all(|recorder| recorder.path.exists()));
        drop(running);
        drop(start("new"));
        assert_eq!(list_recordings_newest_first(dir.path()).len(), RETAINED_COUNT);
    }

    #[test]
    fn closing_writes_end_marker() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.replab");
        let mut recorder = Recorder::start(&RecordingTarget::File(path.clone()), header("a")).unwrap();
        recorder.record_and_apply(&mut Lab::default(), Stamp(0), Msg::Tick);
        recorder.flush();
        assert!(
            RecordingIndex::load(&fs::read(&path).unwrap())
                .unwrap()
                .0
                .damage
                .unwrap()
                .contains("the lab is still running")
        );
        drop(recorder);
        assert_eq!(RecordingIndex::load(&fs::read(&path).unwrap()).unwrap().0.damage, None);
    }

    #[test]
    fn failed_recording_gets_no_end_marker() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.replab");
        let mut recorder = Recorder::start(&RecordingTarget::File(path.clone()), header("a")).unwrap();
        recorder.record_and_apply(&mut Lab::default(), Stamp(0), Msg::Tick);
        recorder.flush();
        recorder.stop_recording_early("the disk was full".to_owned());
        let before = fs::read(&path).unwrap();

        assert!(recorder.finish().is_some());
        assert_eq!(fs::read(&path).unwrap(), before);
    }

    #[test]
    fn full_disk_ends_only_the_recording() {
        let mut recorder = Recorder::start(&RecordingTarget::File("/dev/full".into()), header("a"));
        // The device accepts nothing, not even the header.
        assert!(recorder.is_err());
        let dir = tempfile::tempdir().unwrap();
        recorder = Recorder::start(&RecordingTarget::Recent(dir.path().to_owned()), header("a"));
        let mut recorder = recorder.unwrap();
        recorder.limit = recorder.written;
        recorder.record_and_apply(&mut Lab::default(), Stamp(0), Msg::Tick);
        recorder.record_and_apply(&mut Lab::default(), Stamp(3_000_000), Msg::Tick);
        assert!(
            recorder.ended.as_ref().is_some_and(|why| why.contains("reached")),
            "{:?}",
            recorder.ended
        );
        recorder.record_and_apply(&mut Lab::default(), Stamp(6_000_000), Msg::Tick);
        recorder.flush();
        let path = recorder.path.clone();
        assert_eq!(recorder.finish(), None, "--record was not given");
        assert_eq!(
            RecordingIndex::load(&fs::read(path).unwrap()).unwrap().0.damage,
            None,
            "it ends cleanly"
        );
    }

    #[test]
    fn a_hand_in_survives_failed_writes() {
        for does_disk_recover in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("a.replab");
            let target = RecordingTarget::Open(path.clone(), create_locked(&path).unwrap());
            let mut recorder = Recorder::start(&target, header("a")).unwrap();
            let writable = std::mem::replace(&mut recorder.file, File::open(&path).unwrap());
            for at in 0..3 {
                recorder.record_and_apply(&mut Lab::default(), Stamp(at), Msg::Tick);
                recorder.flush();
                assert!(recorder.hand_in_error().is_some());
            }

            let saved = if does_disk_recover {
                recorder.file = writable;
                assert_eq!(recorder.finish(), None);
                path
            } else {
                recorder.close();
                recorder
                    .backlog
                    .as_ref()
                    .unwrap()
                    .copy_into(dir.path(), &recorder.file)
                    .unwrap()
            };
            let (index, _) = RecordingIndex::load(&fs::read(saved).unwrap()).unwrap();
            assert_eq!((index.last_message_at(), index.damage), (Stamp(2), None));
        }
    }

    #[test]
    fn truncated_explicit_recording_is_reported() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("mine.replab");
        let mut recorder = Recorder::start(&RecordingTarget::File(path.clone()), header("a")).unwrap();

        // As a full disk would: nothing more can be written.
        recorder.file = File::open("/dev/full").unwrap();
        recorder.record_and_apply(&mut Lab::default(), Stamp(0), Msg::Tick);
        let message = recorder.finish().unwrap();
        assert!(
            message.contains("ended early") && message.contains(&path.display().to_string()),
            "{message}"
        );
        let complete = Recorder::start(&RecordingTarget::File(path), header("a")).unwrap();
        assert_eq!(complete.finish(), None);
    }
}
