//! Works out what is wrong with each node, why, and since when.
//!
//! The evidence consists of samples, logged errors, the lab's own faults and commands, and the wait events and catalogs
//! that `observe/inspect.rs` reads every two seconds, or every four in an idle lab.
//!
//! # Terms
//!
//! - A `Symptom` is what can be observed, such as a standby that isn't streaming. `cluster/symptom/table.rs`
//!   defines each symptom's level, grace period and evidence.
//! - The level is *problem* if something isn't working now, and *warning* if it works but is at risk.
//! - A `Cause` is the reason for a symptom, such as a logged error, a link fault or a command in progress.
//! - A `Finding` combines a symptom and its cause with a *subject*: a node, or a part of it such as a slot.
//! - An `Analysis` explains a finding's cause, and names the usual fix for it.
//! - A `Plan` is that fix, adapted to the cluster, as typed steps. *Advice* is its lab command, which `advice` chooses and
//!   validates. If a server has writes that the primary lacks, `repairs` decides which of the two to keep.
//! - A `Diagnosis` is an analysis and its plan, which `explanation` has put into words.
//!
//! # The life of a finding
//!
//! 1. Each file in `health/` answers one of the questions under "What the lab checks" in `docs/reference/findings.md`.
//!    It looks for a symptom first, and only then for its cause.
//! 2. On each tick, `journal` records when each new symptom began, as an `OngoingSymptom` of the node.
//! 3. Once the symptom has lasted for its grace period, `Diagnoser::findings` lists it. The header, `why`, `replab status`
//!    and reports all read that list, the last three through `status`.
//! 4. `journal` reports the finding after at least a second, again if its cause changes, and for many symptoms when it
//!    is over. It leaves out most findings that merely follow from a fault or a command, since those have their own
//!    entries.
//!
//! Findings describe the present. `incident` records what has happened over time, for the timeline.
//!
//! # Invariants
//!
//! - Findings aren't stored. Each call derives them from the current state of the model.
//! - A symptom that nothing explains is still listed, with `Cause::Unknown`. Its grace period grows while the machine
//!   is overloaded, because the overload may be the cause.
//! - If a server isn't responding, the checks that rely on its last sample are skipped.
//!
//! # Example
//!
//! After `cut p s1`, s1 has the symptom `NotConnected` with `Cause::LinkFault`. A timeout in its log doesn't change the
//! cause, because the lab's own fault takes precedence over the errors that it leads to. If p rejects s1's password
//! instead, the symptom is the same, but the cause is `Cause::Logged`, and `why s1` quotes the error.

use std::ops::Deref;

use replab_cluster::Model;

mod advice;
pub mod analysis;
pub mod clients;
pub mod divergence;
pub mod explanation;
pub mod findings;
pub mod health;
pub mod journal;
mod known_fixes;
pub mod old_errors;
mod patroni;
mod patroni_advice;
pub mod plan;
mod refused_backup;
pub mod repairs;
mod repointing;
pub mod situation;
pub mod status;
mod stopped;
mod undone_wal;
mod waits;

/// Answers the questions about a group that need a diagnosis, as in `Diagnoser(model).findings()`.
#[derive(Clone, Copy, Debug)]
pub struct Diagnoser<'a>(pub Model<'a>);

impl<'a> Deref for Diagnoser<'a> {
    type Target = Model<'a>;

    fn deref(&self) -> &Model<'a> {
        &self.0
    }
}
