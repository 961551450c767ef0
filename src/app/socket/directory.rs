//! The socket directory: which of this user's labs respond, and which sockets are leftovers. Several machines may share
//! the directory.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use replab_runtime::{Leftover, Owner, owner};

use super::{EXTENSION, OWNER_EXTENSION, PASSFILE_EXTENSION, ShortPath};
use crate::app::files;

/// The leftover kind for sockets.
pub(crate) const KIND: &str = "socket";

/// The id and socket of each lab that responds.
pub(crate) fn list_reachable_labs(dir: &Path) -> Vec<(String, PathBuf)> {
    list_lab_sockets(dir)
        .into_iter()
        .filter(|(_, path)| accepts_connections(path))
        .collect()
}

/// The lab id and the path of each socket in the directory, sorted by id.
fn list_lab_sockets(dir: &Path) -> Vec<(String, PathBuf)> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };

    let mut found: Vec<(String, PathBuf)> = entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|extension| extension == EXTENSION))
        .filter_map(|path| Some((path.file_stem()?.to_str()?.to_owned(), path)))
        .filter(|(lab, _)| owner::is_lab_id(lab))
        .collect();
    found.sort();
    found
}

fn accepts_connections(path: &Path) -> bool {
    ShortPath::to(path).is_ok_and(|short| std::os::unix::net::UnixStream::connect(&short.path).is_ok())
}

/// All sockets, each marked as alive or not. One that doesn't respond may belong to another machine's lab, so it counts
/// as dead only if its owner file shows that.
pub(crate) fn list_socket_leftovers(dir: &Path) -> Vec<Leftover> {
    list_lab_sockets(dir)
        .into_iter()
        .filter_map(|(lab, path)| socket_as_leftover(&lab, &path))
        .collect()
}

/// None if the socket was removed in the meantime.
fn socket_as_leftover(lab: &str, path: &Path) -> Option<Leftover> {
    let recorded = fs::read_to_string(path.with_extension(OWNER_EXTENSION)).ok();
    let recorded = recorded.and_then(|text| serde_json::from_str::<Owner>(&text).ok());
    let may_be_alive = |owner: &Owner| !owner::is_in_other_container(owner) && owner::is_alive(owner);
    let alive = accepts_connections(path) || recorded.as_ref().is_none_or(may_be_alive);

    let uid = fs::symlink_metadata(path).ok()?.uid();
    let owner = Owner {
        lab: lab.to_owned(),
        uid,
        ..recorded.unwrap_or_else(|| Owner::of_user(uid))
    };

    Some(Leftover {
        kind: KIND.to_owned(),
        id: path.to_string_lossy().into_owned(),
        name: format!("of lab {lab}"),
        owner: Some(owner),
        alive,
    })
}

/// Removes a socket, unless a lab listens on it again.
pub(crate) fn remove_stale_socket(leftover: &Leftover) -> io::Result<()> {
    let path = Path::new(&leftover.id);
    if !leftover.alive && accepts_connections(path) {
        return Err(io::Error::other("it is in use again"));
    }
    remove_socket_and_its_files(path)
}

pub(super) fn remove_socket_and_its_files(path: &Path) -> io::Result<()> {
    for extension in [PASSFILE_EXTENSION, OWNER_EXTENSION] {
        let _ = fs::remove_file(path.with_extension(extension));
    }
    files::remove_if_exists(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// None of these sockets responds.
    #[test]
    fn socket_is_leftover_only_if_owner_is_known_dead() {
        let dir = tempfile::tempdir().expect("a directory");
        let here = owner::this_process_as_owner("0000000a");
        let gone = Owner {
            pid: -1,
            ..here.clone()
        };
        let elsewhere = Owner {
            boot_id: "another".to_owned(),
            machine: "another".to_owned(),
            ..gone.clone()
        };

        for (lab, owner) in [
            ("0000000a", Some(here)),
            ("0000000b", Some(gone)),
            ("0000000c", Some(elsewhere)),
            ("0000000d", None),
        ] {
            let path = dir.path().join(lab).with_extension(EXTENSION);
            std::os::unix::net::UnixDatagram::bind(&path).expect("a socket");
            if let Some(owner) = owner {
                fs::write(path.with_extension(OWNER_EXTENSION), super::super::json_line(&owner)).expect("a file");
            }
        }

        let left = list_socket_leftovers(dir.path());
        let lab = |left: &Leftover| left.owner.as_ref().map(|owner| owner.lab.clone());
        let gone: Vec<_> = left.iter().filter(|left| !left.alive).filter_map(lab).collect();
        assert_eq!((left.len(), gone), (4, vec!["0000000b".to_owned()]));
        for left in &left {
            remove_stale_socket(left).expect("removed");
        }

        assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 0);
    }
}
