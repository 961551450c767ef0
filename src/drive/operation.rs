//! An action in progress and the exact steps it has taken.

use std::fmt::Display;
use std::sync::{Arc, Mutex};

use replab_data::event::Event;
use replab_data::outcome::Milestone;
use replab_data::{ExactStep, NodeName, OpId, lock_ignoring_poison};
use replab_pg::sql;
use replab_runtime::{NodeFile, NodeJob, NodePath};
use tokio::time::Instant;

use crate::{Context, Result, session};

/// An action in progress.
pub(crate) struct Operation {
    pub lab: Arc<Context>,
    pub id: OpId,
    pub started_at: Instant,
    pub steps: Steps,
}

impl Operation {
    pub(crate) fn new(lab: &Arc<Context>, id: OpId) -> Self {
        let steps = Steps {
            engine_cli_and_name_prefix: lab.runtime.engine_cli_and_name_prefix(),
            all: Mutex::default(),
        };
        Self {
            lab: Arc::clone(lab),
            id,
            started_at: Instant::now(),
            steps,
        }
    }

    /// Work that the model doesn't know as an action, such as the test of a repair. It must not report progress.
    pub(crate) fn unreported(lab: &Arc<Context>) -> Self {
        Self::new(lab, OpId(u64::MAX))
    }

    /// The same operation, for a part whose steps are not shown.
    pub(crate) fn with_hidden_steps(&self) -> Self {
        Self {
            started_at: self.started_at,
            ..Self::new(&self.lab, self.id)
        }
    }

    pub(crate) async fn report_progress(&self, milestone: Milestone) {
        self.lab.send_to_model(Event::Reached(self.id, milestone)).await;
    }

    /// Runs SQL on a node, and shows it among the steps.
    pub(crate) async fn run_and_show_sql(&self, node: &NodeName, text: &str) -> Result<()> {
        let control = self.lab.control_connection(node)?;
        self.steps.record_sql(node, text);
        Ok(control.execute(text).await?)
    }

    /// Runs and shows SQL that may wait for a lock or for another server: it gets a [`session`] of its own.
    pub(crate) async fn run_apart_and_show_sql(&self, node: &NodeName, text: &str) -> Result<()> {
        self.steps.record_sql(node, text);
        session::run_apart(&self.lab, node, text).await.map(drop)
    }
}

/// The steps so far.
pub(crate) struct Steps {
    /// The container engine's program, and what precedes a node's name in its container's name; None without one.
    engine_cli_and_name_prefix: Option<(&'static str, String)>,
    all: Mutex<Vec<ExactStep>>,
}

impl Steps {
    pub(crate) fn push(&self, step: ExactStep) {
        lock_ignoring_poison(&self.all).push(step);
    }

    /// SQL exactly as it is sent, without prose: the user may paste it.
    pub(crate) fn record_sql(&self, node: &NodeName, text: impl Display) {
        self.push(ExactStep::Sql {
            node: node.clone(),
            text: text.to_string(),
        });
    }

    /// A setting that is set or (None) reset, and the reload.
    pub(crate) fn record_setting_change(&self, node: &NodeName, name: &str, value: Option<&str>) {
        self.record_sql(node, sql::alter_system(name, value));
        self.record_sql(node, sql::RELOAD);
    }

    /// Files in a node's data directory. Private files are left out, because they hold passwords.
    pub(crate) fn record_written_files(&self, node: &NodeName, files: &[NodeFile]) {
        for file in files {
            let NodePath::Data(path) = &file.path else { continue };
            let lines = file
                .text
                .lines()
                .filter(|line| !line.is_empty() && !line.starts_with('#'));
            let lines = lines.map(str::to_owned).collect();
            self.push(ExactStep::File {
                node: node.clone(),
                path: path.clone(),
                lines,
            });
        }
    }

    /// A PostgreSQL program that runs for a node.
    pub(crate) fn record_program_run(&self, node: &NodeName, job: &NodeJob) {
        let argv = std::iter::once(&job.program)
            .chain(&job.args)
            .map(ToString::to_string)
            .collect();
        self.push(ExactStep::Program {
            node: node.clone(),
            argv,
        });
    }

    /// Something done to the lab's own parts, or a remark about the steps, in prose.
    pub(crate) fn record_note(&self, text: impl Display) {
        self.push(ExactStep::Note(text.to_string()));
    }

    /// Records a command of the container engine ("kill", "stop") for a node. Where there is no such program, it
    /// records `process_equivalent` as a note.
    pub(crate) fn record_container_command(&self, node: &NodeName, docker_verb: &str, process_equivalent: &str) {
        self.push(match &self.engine_cli_and_name_prefix {
            Some((program, prefix)) => ExactStep::Engine(format!("{program} {docker_verb} {prefix}{node}")),
            None => ExactStep::Note(format!("{node}: {process_equivalent}")),
        });
    }

    pub(crate) fn take_all(&self) -> Vec<ExactStep> {
        std::mem::take(&mut lock_ignoring_poison(&self.all))
    }
}
