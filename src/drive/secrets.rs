//! The lab's passwords: which to log in with, and how to keep them out of logs.

use crate::Context;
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

impl Context {
    /// All passwords of this lab.
    pub fn secrets(&self) -> [&Secret; 5] {
        let Passwords {
            control,
            writer,
            replication,
            lesson,
        } = &self.passwords;
        [control, writer, replication, lesson, &self.key.secret]
    }

    /// A line of a log without the lab's passwords, and without those in connection strings.
    pub(super) fn without_secrets(&self, line: &str) -> String {
        let mut line = passwords::without_passwords(line);
        for secret in self.secrets() {
            line = line.replace(secret.reveal(), passwords::HIDDEN);
        }
        line
    }

    /// The passwords that may be valid on a server of this lab, in the order to try them.
    pub(super) fn control_passwords(&self) -> Vec<Secret> {
        vec![self.passwords.control.clone(), self.key.secret.clone()]
    }

    /// The same passwords, in the order to try them on a copy of the template that has not run yet. Each refused log-in
    /// costs time and a line in the server's log.
    pub(super) fn template_passwords(&self) -> Vec<Secret> {
        vec![self.key.secret.clone(), self.passwords.control.clone()]
    }

    pub(super) fn sql_privileges(&self, is_lesson: bool) -> Privileges<'_> {
        if is_lesson {
            Privileges::Lesson(&self.passwords.lesson)
        } else {
            Privileges::Owner
        }
    }

    /// The path of a node's password file, as its server sees it.
    pub(super) fn passfile_path(&self, node: &NodeName) -> String {
        self.runtime
            .server_side_path(node, &NodePath::Private(PASSFILE.to_owned()))
    }
}
