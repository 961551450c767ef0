//! The random number by which the teacher's list recognises a pair, also after the pair has restarted replab.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::path::Path;

use replab_runtime::hash::{FNV_BASIS, fnv};

use crate::app::paths;

/// How many pairs may work in one account on one machine at once, and still be recognised.
const SLOTS: usize = 100;

#[derive(Debug)]
pub(super) struct PairIdentity {
    pub id: u32,
    /// Locked while the pair runs, so that another pair in the same account takes another file.
    _slot: Option<File>,
}

impl PairIdentity {
    /// The identity in the class at `address`; it differs between classes. Without a writable state directory it is new
    /// each time.
    pub(super) fn for_class(address: &str) -> Self {
        // Pairs that log in to one account are distinguished by the machines that they come from.
        let ssh = std::env::var("SSH_CONNECTION").unwrap_or_default();
        let machine = fnv(FNV_BASIS, ssh.split(' ').next().unwrap_or_default().as_bytes());
        let dir = paths::xdg_base_dirs().ok().map(|dirs| dirs.state.join("pairs"));
        match dir.and_then(|dir| take_slot(&dir, machine).ok()) {
            Some((file, seed)) => {
                let hash = fnv(fnv(FNV_BASIS, &seed), address.to_ascii_lowercase().as_bytes());
                Self {
                    id: (hash >> 32) as u32,
                    _slot: Some(file),
                }
            }
            None => Self {
                id: fastrand::u32(..),
                _slot: None,
            },
        }
    }
}

/// Locks the first free file of this machine, and returns it with its random bytes.
fn take_slot(dir: &Path, machine: u64) -> io::Result<(File, Vec<u8>)> {
    fs::create_dir_all(dir)?;
    for slot in 0..SLOTS {
        let path = dir.join(format!("{machine:016x}-{slot}"));
        let mut file = File::options().read(true).append(true).create(true).open(path)?;
        if file.try_lock().is_err() {
            continue;
        }

        let mut seed = Vec::new();
        file.read_to_end(&mut seed)?;
        if seed.is_empty() {
            seed = fastrand::u64(..).to_string().into_bytes();
            file.write_all(&seed)?;
        }

        return Ok((file, seed));
    }

    Err(io::ErrorKind::ResourceBusy.into())
}
