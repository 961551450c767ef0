//! Copies files into and out of containers as tar archives.

use std::io::Read;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bollard::errors::Error;
use bollard::query_parameters::{DownloadFromContainerOptionsBuilder, UploadToContainerOptionsBuilder};
use bytes::Bytes;
use futures_util::TryStreamExt;

use super::container::Container;
use super::failure::{ErrorContext as _, none_if_not_found, runtime_error};
use crate::{NodeFile, NodePath, Result, job};

/// The first process of a node's container.
pub(super) const ENTRYPOINT: [&str; 2] = ["/bin/sh", "/replab/node.sh"];
pub(super) const DATA: &str = "/replab/data";
pub(super) const PRIVATE: &str = "/replab/private";
/// Where the lab's store is mounted.
pub(super) const STORE: &str = "/replab/store";
/// Exists once a node's first files are written: see `node.sh`.
const FILES_WRITTEN_MARK: &str = "/replab/laid";
/// Not empty if the container is to start without its server: see `node.sh`.
const IDLE_MARK: &str = "/replab/held";
const MAX_READ_BYTES: usize = 16 * 1024 * 1024;
/// How often a file is requested if the answer makes no sense, and the pause between.
const READ_TRIES: usize = 5;
const READ_RETRY_DELAY: Duration = Duration::from_millis(200);

/// The server's account in the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) uid: u32,
    pub(super) gid: u32,
}

pub(super) fn path_in_container(node_path: &NodePath) -> String {
    match node_path {
        NodePath::Data(name) => format!("{DATA}/{name}"),
        NodePath::Private(name) => format!("{PRIVATE}/{name}"),
    }
}

/// An archive under construction; one account owns all its entries.
pub(super) struct TarArchive {
    tar: tar::Builder<Vec<u8>>,
    account: Account,
    /// The modification time of every entry, in seconds since 1970.
    modified_secs: u64,
}

impl TarArchive {
    pub(super) fn new(account: Account) -> Self {
        let modified_secs = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_secs());
        Self {
            tar: tar::Builder::new(Vec::new()),
            account,
            modified_secs,
        }
    }

    pub(super) fn add_dir(self, path: &str) -> Result<Self> {
        self.add_entry(path, 0o700, tar::EntryType::Directory, "")
    }

    pub(super) fn add_file(self, path: &str, text: &str) -> Result<Self> {
        self.add_entry(path, 0o600, tar::EntryType::Regular, text)
    }

    pub(super) fn add_node_files(mut self, files: &[NodeFile]) -> Result<Self> {
        for NodeFile { path: node_path, text } in files {
            let name = job::checked_name(node_path)?;
            let path = path_in_container(node_path);

            // Each directory in the name needs an entry of its own.
            let name_start = path.len() - name.len();
            for (slash, _) in name.match_indices('/') {
                self = self.add_dir(&path[..name_start + slash])?;
            }

            self = self.add_file(&path, text)?;
        }
        Ok(self)
    }

    /// Adds a node's first files, and then the mark that they are complete.
    pub(super) fn add_initial_files(self, files: &[NodeFile]) -> Result<Self> {
        self.add_node_files(files)?.add_file(FILES_WRITTEN_MARK, "")
    }

    /// The directories of a node without data, and the script of its first process.
    pub(super) fn add_dirs_and_entrypoint(self) -> Result<Self> {
        let dirs = self
            .add_dir("/replab")?
            .add_dir(DATA)?
            .add_dir(PRIVATE)?
            .add_dir(STORE)?;
        dirs.add_entry(
            "/replab/node.sh",
            0o500,
            tar::EntryType::Regular,
            include_str!("node.sh"),
        )
    }

    /// Sets or clears the mark that makes the container's next start one without its server.
    pub(super) fn add_idle_mark(self, is_idle: bool) -> Result<Self> {
        self.add_file(IDLE_MARK, if is_idle { "idle" } else { "" })
    }

    fn add_entry(mut self, path: &str, mode: u32, kind: tar::EntryType, text: &str) -> Result<Self> {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(self.account.uid.into());
        header.set_gid(self.account.gid.into());
        header.set_mtime(self.modified_secs);
        header.set_size(text.len() as u64);
        self.tar
            .append_data(&mut header, path.trim_start_matches('/'), text.as_bytes())
            .failed(&format!("pack {path}"))?;
        Ok(self)
    }

    pub(super) async fn upload(self, container: &Container) -> Result<()> {
        container.wait_for_cleanup_if_exited().await?;

        let Container { docker, id, what } = container;
        let bytes = Bytes::from(self.tar.into_inner().failed(what)?);
        let options = UploadToContainerOptionsBuilder::new().path("/").build();
        docker
            .upload_to_container(id, Some(options), bollard::body_full(bytes))
            .await
            .failed(what)
    }
}

/// A shell script that writes a node's first files, run by the server's own user.
pub(super) fn first_files_script(files: &[NodeFile]) -> Result<String> {
    let script = job::file_writing_script(files, DATA, PRIVATE)?;
    Ok(format!("{script}: >{FILES_WRITTEN_MARK}\n"))
}

/// The text of one file of a container. None only if the engine answers "not found". An answer without
/// a complete file is requested again, and in the end it is an error.
pub(super) async fn read_container_file(container: &Container, path: &str) -> Result<Option<String>> {
    let what = &container.what;
    let mut tries_left = READ_TRIES;
    loop {
        tries_left -= 1;
        let Some(packed) = none_if_not_found(download_tar(container, path).await, what)? else {
            // The container itself may be the missing thing.
            return container.inspect().await.map(|_| None);
        };

        if packed.len() > MAX_READ_BYTES {
            return Err(runtime_error(
                what,
                format!("{path} is larger than {MAX_READ_BYTES} bytes"),
            ));
        }

        match unpack_single_file(&packed) {
            Ok(text) => return Ok(Some(text)),
            Err(why) if tries_left == 0 => {
                return Err(runtime_error(
                    what,
                    format!("the engine's response can't be parsed: {why}"),
                ));
            }
            Err(why) => tracing::debug!(what, path, %why, "the engine's response can't be parsed"),
        }

        tokio::time::sleep(READ_RETRY_DELAY).await;
    }
}

/// Downloads a path as a tar archive, and stops as soon as that is larger than `MAX_READ_BYTES`.
async fn download_tar(container: &Container, path: &str) -> std::result::Result<Vec<u8>, Error> {
    let options = DownloadFromContainerOptionsBuilder::new().path(path).build();
    let mut parts = Box::pin(container.docker.download_from_container(&container.id, Some(options)));
    let mut packed = Vec::new();
    while let Some(part) = parts.try_next().await? {
        packed.extend_from_slice(&part);
        if packed.len() > MAX_READ_BYTES {
            break;
        }
    }
    Ok(packed)
}

fn unpack_single_file(tar_bytes: &[u8]) -> std::io::Result<String> {
    let mut archive = tar::Archive::new(tar_bytes);
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_file() {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            if bytes.len() as u64 != entry.size() {
                return Err(std::io::Error::other("the file in it is cut short"));
            }
            return Ok(String::from_utf8_lossy(&bytes).into_owned());
        }
    }

    Err(std::io::Error::other("there is no file in it"))
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;
    use super::*;

    fn file(node_path: NodePath) -> NodeFile {
        NodeFile {
            path: node_path,
            text: "x".into(),
        }
    }

    #[test]
    fn files_are_private_to_server_account() {
        let files = [
            file(NodePath::Data("conf.d/a.conf".into())),
            file(NodePath::Private("passfile".into())),
        ];
        let pack = TarArchive::new(Account { uid: 70, gid: 71 })
            .add_node_files(&files)
            .expect("good names");
        let bytes = pack.tar.into_inner().expect("in memory");
        let mut archive = tar::Archive::new(bytes.as_slice());
        let listed = archive.entries().expect("entries").map(|entry| {
            let entry = entry.expect("an entry");
            let header = entry.header();
            let ids = (header.uid().expect("uid"), header.gid().expect("gid"));
            assert_eq!(ids, (70, 71));
            (
                entry.path().expect("a path").display().to_string(),
                header.mode().expect("a mode"),
            )
        });
        let listed: Vec<_> = listed.collect();
        let want = [
            ("replab/data/conf.d", 0o700),
            ("replab/data/conf.d/a.conf", 0o600),
            ("replab/private/passfile", 0o600),
        ];
        assert_eq!(listed, want.map(|(path, mode)| (path.to_owned(), mode)));
    }

    #[test]
    fn script_writes_marker_last() {
        let script = first_files_script(&[file(NodePath::Data("a.conf".into()))]).expect("a script");
        assert_eq!(
            script,
            "printf %s 'x' >/replab/data/'a.conf' || exit 125\n: >/replab/laid\n"
        );
    }

    fn packed(text: &str) -> Vec<u8> {
        let pack = TarArchive::new(Account { uid: 1, gid: 1 })
            .add_file("/replab/x", text)
            .expect("a file");
        pack.tar.into_inner().expect("in memory")
    }

    async fn read_of(answers: Vec<(u16, Vec<u8>)>, container: u16) -> Result<Option<String>> {
        let mut all: Vec<_> = answers
            .into_iter()
            .map(|(status, body)| ("GET", "/containers/c1/archive", status, body))
            .collect();
        all.push(("GET", "/containers/c1/json", container, br#"{"Id":"c1"}"#.to_vec()));
        read_container_file(&ScriptedEngine::new(all).container(), "/replab/x").await
    }

    #[tokio::test]
    async fn only_not_found_means_that_a_file_is_missing() {
        let missing = || (404, br#"{"message":"whatever"}"#.to_vec());
        assert_eq!(
            read_of(vec![(200, packed("a"))], 200).await.unwrap().as_deref(),
            Some("a")
        );
        assert_eq!(read_of(vec![missing()], 200).await.unwrap(), None);
        assert!(read_of(vec![missing()], 404).await.is_err(), "the container is missing");
        assert!(read_of(vec![(500, b"{}".to_vec())], 200).await.is_err());

        // Nothing at all, no file, half a file: the first may succeed on retry, otherwise it is an error.
        let empty = (200, Vec::new());
        assert_eq!(
            read_of(vec![empty.clone(), (200, packed("b"))], 200)
                .await
                .unwrap()
                .as_deref(),
            Some("b")
        );
        let why = read_of(vec![empty], 200).await.unwrap_err();
        assert!(why.why.contains("there is no file in it"), "{why}");
        let short = packed(&"x".repeat(2000))[..1024].to_vec();
        assert!(read_of(vec![(200, short)], 200).await.is_err());
    }
}
