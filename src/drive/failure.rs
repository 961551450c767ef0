//! The error of an action.

use crate::archive::store::StoreWatch;
use crate::halts::Halts;
use crate::lab::consoles::Consoles;
use crate::link::Network;
use crate::patroni::Patroni;
use crate::repair_check::SharedBaseline;
use crate::running_actions::RunningActions;
use crate::server_clock::ServerClock;
use crate::shell::psql::PsqlRoutes;
use crate::stream_errors::StreamErrors;
use crate::subscriptions::Subscriptions;
use crate::trace::TraceGeneration;
use crate::watch::Readers;
use crate::workload::Clients;
use crate::{Result, ShellActivity};
use futures_util::future::join_all;
use replab_data::error_report::ErrorReport;
use replab_data::event::Event;
use replab_data::nodes::sample::{NodeObservation, Observation, Sample};
use replab_data::text::summarize_output;
use replab_data::work::comparison::{BenchTarget, ComparisonSubject};
use replab_data::{NodeName, OpId, Stamp, lock_ignoring_poison, passwords};
use replab_observe::addresses::AddressBook;
use replab_observe::idle::IdleMode;
use replab_observe::inspect::Controls;
use replab_pg::conf::{InvalidSetting, PASSFILE, Setting};
use replab_pg::console::Privileges;
use replab_pg::control::{Control, ControlError};
use replab_pg::secret::{Passwords, Secret, TemplateKey};
use replab_pg::versions::major_of;
use replab_runtime::{AnyRuntime, NodePath, RuntimeError};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Why an action failed, as a message for the user, with the next step if known.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A session's statement didn't get a lock. It may succeed later.
    #[error("{0}")]
    Lock(String),
    /// A node was to become a standby, and won't stream until somebody repairs it or its upstream.
    #[error("{0}")]
    BrokenStandby(String),
    /// A program has failed for this reason, after it has printed these last lines.
    #[error("{why}: {}", summarize_output(printed))]
    Program { why: String, printed: String },
    /// A call to a server failed.
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("{0}")]
    Other(String),
}

impl From<Failure> for ErrorReport {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Control(error) => error.into(),
            Failure::Program { ref why, ref printed } => Self {
                output: Some(format!("{why}: {printed}")),
                ..failure.to_string().into()
            },
            Failure::Lock(message) | Failure::BrokenStandby(message) | Failure::Other(message) => message.into(),
        }
    }
}

impl From<RuntimeError> for Failure {
    fn from(error: RuntimeError) -> Self {
        let hint = error.hint.as_ref().map_or(String::new(), |hint| format!(" ({hint})"));
        Self::Other(format!("{error}{hint}"))
    }
}

impl From<InvalidSetting> for Failure {
    fn from(error: InvalidSetting) -> Self {
        Self::Other(error.to_string())
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::Other(error.to_string())
    }
}
