//! Records a running lab: writes each message to a file, with an index for seeking. On failure the recording ends and the lab continues.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr};

use crate::app::{files, places};
use crate::cli::Common;
use crate::model::lab::messages::{Msg, Opening};
use crate::model::{Lab, Stamp};
use crate::recording::keyframes::Film;
use crate::recording::{Chain, FORMAT, Header, Part, PartIndex, Reel, head, read_head};

/// The file name extension of recordings.
pub const ENDING: &str = "replab";
/// A recording without `--record` ends at this size: about ten hours of a busy lab.
const KEPT_MAX: u64 = 200 << 20;
/// How many recordings without `--record` are retained, including this lab's.
const KEPT: usize = 20;
/// The maximum total size in bytes of the other retained recordings.
const KEPT_TOGETHER: u64 = 500 << 20;

const HEAD_MAX: u64 = 64 << 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shelf {
    /// Into this file, without a size limit.
    File(PathBuf),
    /// Into this directory of recent recordings.
    Last(PathBuf),
}

/// A recording in progress.
#[derive(Debug)]
pub struct Recorder {
    /// The index of the file's chunks.
    pub reel: Reel,
    /// The file, open for reading too.
    pub film: File,
    pub path: PathBuf,
    /// Why it ended early, if it did.
    pub ended: Option<String>,
    closed: bool,
    full: bool,
    part: Part,
    chain: Chain,
    written: u64,
    limit: u64,
}

impl Recorder {
    /// Starts a lab's recording, in the `--record` file or among the recent recordings. Only a failure with `--record` is an error.
    pub fn of(common: &Common, opening: &Opening, seed: Option<u64>) -> Result<Option<Self>> {
        let header = Header {
            replab_recording: FORMAT,
            replab: env!("CARGO_PKG_VERSION").to_owned(),
            lab: opening.lab.clone(),
            runtime: opening.runtime.clone(),
            source: opening.source.clone(),
            title: opening.script.as_ref().map(|script| script.title.clone()),
            began: jiff::Timestamp::now().to_string(),
            seed,
        };
        if let Some(path) = &common.record {
            let begun = Self::begin(&Shelf::File(path.clone()), header);
            return begun.map(Some).wrap_err_with(|| format!("can't record into {}", path.display()));
        }
        let begun = places::recordings().and_then(|folder| Ok(Self::begin(&Shelf::Last(folder), header)?));
        Ok(begun.inspect_err(|error| tracing::warn!(%error, "this lab is not recorded")).ok())
    }

    /// Creates the file and writes its header.
    pub fn begin(shelf: &Shelf, header: Header) -> io::Result<Self> {
        let (path, limit) = match shelf {
            Shelf::File(path) => (path.clone(), u64::MAX),
            Shelf::Last(folder) => {
                fs::create_dir_all(folder)?;
                make_room(folder)?;
                (folder.join(format!("{}.{ENDING}", header.lab)), KEPT_MAX)
            }
        };
        // Only the owner may read it: the user's own SQL may be in it.
        let mut film = File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(&path)?;
        // The lock keeps other labs from pruning this file. Some file systems don't support locks.
        if let Err(error) = film.try_lock() {
            tracing::debug!(%error, "the recording is not locked");
        }
        let bytes = head(&header);
        film.write_all(&bytes)?;
        let written = bytes.len() as u64;
        Ok(Self {
            reel: Reel::new(header),
            film,
            path,
            ended: None,
            closed: false,
            full: false,
            part: Part::default(),
            chain: Chain::of(&bytes),
            written,
            limit,
        })
    }

    /// Records a message. Must be called before the message is applied to the lab.
    pub fn take(&mut self, before: &Lab, at: Stamp, msg: &Msg) {
        if self.ended.is_some() {
            return;
        }
        if self.part.is_empty() {
            self.reel.note(&before.shared);
            self.reel.begin(before);
        }
        let full = self.part.add(at, msg).map_err(io::Error::from);
        if let Err(error) = full.and_then(|full| if full { self.write_part() } else { Ok(()) }) {
            self.end(error.to_string());
        }
    }

    /// Writes what is still in memory, so that it can be replayed.
    pub fn flush(&mut self) {
        if self.ended.is_none()
            && let Err(error) = self.write_part()
        {
            self.end(error.to_string());
        }
    }

    fn write_part(&mut self) -> io::Result<()> {
        let Some((place, bytes)) = self.part.seal(self.written, &self.chain) else { return Ok(()) };
        if self.written + bytes.len() as u64 > self.limit {
            self.full = true;
            return Err(io::Error::other(format!("it has reached {} MB", self.limit >> 20)));
        }
        self.film.write_all(&bytes)?;
        self.written += bytes.len() as u64;
        self.chain.add(&bytes);
        self.reel.push(place);
        Ok(())
    }

    /// Ends the recording. Returns why it is incomplete, if `--record` asked for it.
    pub fn finish(mut self) -> Option<String> {
        self.close();
        let why = self.ended.take().filter(|_| self.limit == u64::MAX);
        why.map(|why| format!("the recording into {} ended early: {why}", self.path.display()))
    }

    fn close(&mut self) {
        self.flush();
        // A recording that reached its size limit is still complete.
        let whole = self.ended.is_none() || self.full;
        if whole && !std::mem::replace(&mut self.closed, true) {
            let marked = self.film.write_all(&self.chain.tail());
            marked.unwrap_or_else(|error| self.end(error.to_string()));
        }
    }

    fn end(&mut self, why: String) {
        tracing::warn!(%why, "the recording ends here");
        self.part = Part::default();
        self.ended = Some(why);
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        self.close();
    }
}

impl Film for File {
    fn part(&self, place: &PartIndex) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; place.len];
        self.read_exact_at(&mut bytes, place.offset)?;
        Ok(bytes)
    }
}

/// Recordings in a directory, newest first.
pub fn recordings(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let ours = entries.map(|e| e.path()).filter(|p| p.extension().is_some_and(|e| e == ENDING));
    let mut all: Vec<(std::time::SystemTime, PathBuf)> =
        ours.filter_map(|p| Some((fs::metadata(&p).ok()?.modified().ok()?, p))).collect();
    all.sort();
    all.into_iter().rev().map(|(_, path)| path).collect()
}

/// Reads the header of a recording; the error says why it can't be read.
pub fn header_of(path: &Path) -> Result<Header> {
    let mut first = Vec::new();
    File::open(path)?.take(HEAD_MAX).read_to_end(&mut first)?;
    Ok(read_head(&first)?.0)
}

/// Removes the oldest recordings, except those of running labs. Another lab may be pruning concurrently.
fn make_room(folder: &Path) -> io::Result<()> {
    let mut together = 0;
    let is_too_much = |(n, path): (usize, PathBuf)| {
        together += fs::metadata(&path).map_or(0, |file| file.len());
        (n >= KEPT - 1 || together > KEPT_TOGETHER).then_some(path)
    };
    let old = recordings(folder).into_iter().enumerate().filter_map(is_too_much);
    old.filter(|path| !is_under_way(path)).try_for_each(|path| files::remove(&path))
}

/// A running lab holds a lock on its recording.
fn is_under_way(path: &Path) -> bool {
    File::open(path).is_ok_and(|film| matches!(film.try_lock_shared(), Err(fs::TryLockError::WouldBlock)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::Player;

    fn header(lab: &str) -> Header {
        Header { replab_recording: FORMAT, lab: lab.into(), ..Header::default() }
    }

    #[test]
    fn what_was_taken_is_found_again_while_it_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        let mut recorder = Recorder::begin(&Shelf::Last(folder.path().to_owned()), header("a")).unwrap();
        let mut model = Lab::default();
        for tenth in 0..200 {
            let at = Stamp(tenth * 100_000);
            recorder.take(&model, at, &Msg::Tick);
            crate::model::update(&mut model, at, Msg::Tick);
        }
        recorder.flush();
        let mut player = Player::default();
        player.seek(&recorder.reel, &recorder.film, Stamp(7_000_000)).unwrap();
        assert_eq!(player.model.shared.now, Stamp(7_000_000));
        player.seek(&recorder.reel, &recorder.film, Stamp(19_900_000)).unwrap();
        assert_eq!(player.model, model);
        let (reel, end) = Reel::load(&fs::read(&recorder.path).unwrap()).unwrap();
        assert_eq!((reel.end(), end), (Stamp(19_900_000), model));
    }

    #[test]
    fn only_the_last_few_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("other.txt"), "mine").unwrap();
        for lab in 0..KEPT + 3 {
            drop(Recorder::begin(&Shelf::Last(folder.path().to_owned()), header(&lab.to_string())).unwrap());
        }
        assert_eq!(recordings(folder.path()).len(), KEPT);
        assert!(folder.path().join("other.txt").exists());
        let large = folder.path().join("large.replab");
        File::create(&large).unwrap().set_len(KEPT_TOGETHER).unwrap();
        drop(Recorder::begin(&Shelf::Last(folder.path().to_owned()), header("new")).unwrap());
        let left = recordings(folder.path());
        assert!(left.len() == 2 && left.contains(&large), "recordings older than a large one are pruned: {left:?}");
    }

    #[test]
    fn those_of_labs_that_run_stay() {
        let folder = tempfile::tempdir().unwrap();
        let begin = |lab: &str| Recorder::begin(&Shelf::Last(folder.path().to_owned()), header(lab)).unwrap();
        let running: Vec<_> = (0..=KEPT).map(|lab| begin(&lab.to_string())).collect();
        assert!(running.iter().all(|recorder| recorder.path.exists()));
        drop(running);
        drop(begin("new"));
        assert_eq!(recordings(folder.path()).len(), KEPT);
    }

    #[test]
    fn its_end_is_marked() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.replab");
        let mut recorder = Recorder::begin(&Shelf::File(path.clone()), header("a")).unwrap();
        recorder.take(&Lab::default(), Stamp(0), &Msg::Tick);
        recorder.flush();
        assert!(Reel::load(&fs::read(&path).unwrap()).unwrap().0.damage.unwrap().contains("the lab still runs"));
        drop(recorder);
        assert_eq!(Reel::load(&fs::read(&path).unwrap()).unwrap().0.damage, None);
    }

    #[test]
    fn a_full_disk_ends_the_recording_alone() {
        let mut recorder = Recorder::begin(&Shelf::File("/dev/full".into()), header("a"));
        // The device accepts nothing, not even the header.
        assert!(recorder.is_err());
        let folder = tempfile::tempdir().unwrap();
        recorder = Recorder::begin(&Shelf::Last(folder.path().to_owned()), header("a"));
        let mut recorder = recorder.unwrap();
        recorder.limit = recorder.written;
        recorder.take(&Lab::default(), Stamp(0), &Msg::Tick);
        recorder.take(&Lab::default(), Stamp(3_000_000), &Msg::Tick);
        assert!(recorder.ended.as_ref().is_some_and(|why| why.contains("reached")), "{:?}", recorder.ended);
        recorder.take(&Lab::default(), Stamp(6_000_000), &Msg::Tick);
        recorder.flush();
        let path = recorder.path.clone();
        assert_eq!(recorder.finish(), None, "--record was not given");
        assert_eq!(Reel::load(&fs::read(path).unwrap()).unwrap().0.damage, None, "it ends cleanly");
    }

    #[test]
    fn one_that_was_asked_for_and_ended_early_is_told() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("mine.replab");
        let mut recorder = Recorder::begin(&Shelf::File(path.clone()), header("a")).unwrap();
        // As a full disk would: nothing more can be written.
        recorder.film = File::open("/dev/full").unwrap();
        recorder.take(&Lab::default(), Stamp(0), &Msg::Tick);
        let said = recorder.finish().unwrap();
        assert!(said.contains("ended early") && said.contains(&path.display().to_string()), "{said}");
        let whole = Recorder::begin(&Shelf::File(path), header("a")).unwrap();
        assert_eq!(whole.finish(), None);
    }
}
