//! What a crash may have cost the primary, although it has started again and nothing has replaced it.
//!
//! Crash recovery empties the unlogged tables, and can't replay a commit that hadn't reached the disk. Neither leaves any
//! evidence, so the lab can only say that rows may be lost. A lesson says that itself.

use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::effect::Effect;
use crate::work::loss_status::Doubt;
use crate::work::other_writers::Authors;
use crate::{Model, ModelMut, Node};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub node: NodeName,
    /// When its recovery began.
    pub at: Stamp,
    /// Whether somebody else's last commits may have been acknowledged before they were in the WAL.
    may_have_unflushed_commits: bool,
    /// The same for the lab's clients.
    may_have_unflushed_writes: bool,
    unlogged_tables: Vec<String>,
    /// Whether those still have to be listed.
    needs_listing: bool,
}

impl ModelMut<'_> {
    /// Call this when a server logs the start of a crash recovery.
    pub fn record_crash(&mut self, name: &NodeName) {
        if self.primary.as_ref() != Some(name) || self.shared.lesson.is_playing {
            return;
        }
        let Some(node) = self.node(name) else { return };

        let crash = Crash {
            node: name.clone(),
            at: self.shared.now,
            may_have_unflushed_commits: self.shared.may_have_unflushed_commits(node),
            may_have_unflushed_writes: self.ledger.had_unflushed_commits,
            unlogged_tables: Vec::new(),
            needs_listing: self.shared.other_writers.authors > Authors::Lab,
        };
        self.crashes.push(crash);
    }

    pub fn record_emptied_tables(&mut self, name: &NodeName, tables: Vec<String>) {
        if let Some(crash) = self.crashes.iter_mut().rfind(|crash| crash.node == *name) {
            crash.unlogged_tables = tables;
        }
    }
}

/// Asks for the unlogged tables once the server has recovered.
pub fn follow_crash(model: &mut ModelMut) -> Vec<Effect> {
    let Some(crash) = model.crashes.last().filter(|crash| crash.needs_listing) else {
        return Vec::new();
    };
    let has_recovered = |node: &Node| node.accepts_writes() && node.sampled_at > Some(crash.at);
    if !model.node(&crash.node).is_some_and(has_recovered) {
        return Vec::new();
    }

    let node = crash.node.clone();
    for crash in &mut model.crashes {
        crash.needs_listing = false;
    }
    vec![Effect::ListUnloggedTables(node)]
}

impl Crash {
    /// Why others than the lab's clients may have lost rows in it.
    fn doubt(&self) -> Option<Doubt> {
        if self.unlogged_tables.is_empty() {
            self.may_have_unflushed_commits.then_some(Doubt::UnflushedCommits)
        } else {
            Some(Doubt::UnloggedTables(self.unlogged_tables.clone()))
        }
    }
}

impl<'a> Model<'a> {
    /// The last crash that may have lost rows, unless `verify` has reported it.
    pub fn unverified_crash(self) -> Option<(&'a Crash, Doubt)> {
        let verification = self.current_verification();
        let verified_at = verification.map(|verification| verification.asked);
        let crashes = self.group.crashes.iter().rev();
        crashes
            .take_while(|crash| Some(crash.at) > verified_at)
            .find_map(|crash| {
                let of_clients = crash.may_have_unflushed_writes.then_some(Doubt::Unverified);
                Some((crash, crash.doubt().or(of_clients)?))
            })
    }

    /// The last crash that may have lost rows which `verify` doesn't read.
    pub fn unverifiable_crash(self) -> Option<(&'a Crash, Doubt)> {
        let mut crashes = self.group.crashes.iter().rev();
        crashes.find_map(|crash| Some((crash, crash.doubt()?)))
    }
}
