//! The files in which the lab saves the user's rows before one of its commands discards them.
//!
//! The model names the file, so that a dialog can show it beforehand. `drive/dump.rs` writes it. If that fails, so does
//! the command, unless the user has run `discard NODE`.

use std::collections::BTreeSet;

use replab_data::NodeName;
use replab_data::tone::Tone;
use replab_data::work::dumps::{DumpFile, DumpRequest};
use serde::{Deserialize, Serialize};

use crate::Shared;
use crate::journal::EntryKind;
use crate::work::other_writers::Authors;

/// Where a lab's dumps go, on the user's machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DumpDirectory {
    /// It begins with `~/` if it is in the home directory, because recordings get published.
    pub path: String,
    /// Whether the lab is thrown away with all that it has written.
    pub is_throwaway: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dumps {
    pub directory: Option<DumpDirectory>,
    /// The files that were written, oldest first. A reset keeps them.
    pub saved: Vec<(NodeName, DumpFile)>,
    /// The nodes whose last dump has failed.
    failed: BTreeSet<NodeName>,
    /// The nodes whose next dump may fail.
    given_up: BTreeSet<NodeName>,
}

impl Dumps {
    pub fn has_failed(&self, node: &NodeName) -> bool {
        self.failed.contains(node)
    }

    pub fn is_given_up(&self, node: &NodeName) -> bool {
        self.given_up.contains(node)
    }

    /// Lets the next command that discards this node's rows continue if it can't save them.
    pub fn give_up(&mut self, node: &NodeName) {
        self.failed.remove(node);
        self.given_up.insert(node.clone());
    }

    pub(crate) fn forget_failures(&mut self) {
        self.failed.clear();
        self.given_up.clear();
    }

    /// The files that outlive the lab.
    pub fn kept_files(&self) -> impl Iterator<Item = &DumpFile> {
        self.saved
            .iter()
            .map(|(_, file)| file)
            .filter(|file| !file.is_temporary)
    }
}

impl Shared {
    /// The directory of the dumps that go with this lab.
    pub fn temporary_dump_directory(&self) -> Option<String> {
        Some(format!("{}/{}", self.dumps.directory.as_ref()?.path, self.lab))
    }

    /// The file that a node's next dump goes to.
    pub fn next_dump_file(&self, node: &NodeName) -> Option<DumpFile> {
        let directory = self.dumps.directory.as_ref()?;
        let number = self.dumps.saved.iter().filter(|(saved, _)| saved == node).count() + 1;
        let has_only_lessons_rows = self.lesson.is_loaded && self.other_writers.authors < Authors::User;
        let is_temporary = directory.is_throwaway || has_only_lessons_rows;
        let path = if is_temporary {
            format!("{}/{node}-{number}.sql", self.temporary_dump_directory()?)
        } else {
            format!("{}/{}-{node}-{number}.sql", directory.path, self.lab)
        };
        Some(DumpFile { path, is_temporary })
    }

    /// The request for a command that is starting. It uses up a `discard`.
    pub fn request_dump(&mut self, node: &NodeName) -> DumpRequest {
        DumpRequest {
            node: node.clone(),
            file: self.next_dump_file(node),
            may_fail: self.dumps.given_up.remove(node),
            has_other_authors: self.other_writers.authors > Authors::Lab,
        }
    }

    pub fn record_dump(&mut self, node: &NodeName, result: Result<DumpFile, String>) {
        let kind = EntryKind::Dumped(node.clone());
        let file = match result {
            Ok(file) => file,
            Err(why) => {
                self.dumps.failed.insert(node.clone());
                return self.log(kind, Tone::Bad, format!("{node}'s rows could not be saved: {why}"));
            }
        };

        self.dumps.failed.remove(node);
        // A command that repairs several times appends to one file.
        if self.dumps.saved.iter().all(|(_, known)| *known != file) {
            let text = format!(
                "{node}'s rows are saved in {}. {}",
                file.quoted_path(),
                file.describe_use()
            );
            self.log(kind, Tone::Warn, text);
            self.dumps.saved.push((node.clone(), file));
        }
    }
}
