//! Runs the experiments that test a learner's repair. Each has its own file, and undoes its own faults.

mod can_restore;
mod commits_wait;
mod future_changes;
mod no_writes;
mod nothing_lost;
mod rows_arrive;
mod slots_in_use;
mod survives_restart;
mod test_session;
mod wal_is_recycled;

use std::sync::Arc;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::experiment::{Experiment, ExperimentRequest, FailureKind, TestFailure};
use replab_data::goal_query::QueryRun;
use replab_pg::control::Control;
use replab_pg::polling::Polling;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::{Context, Failure, Operation, boxed};

/// How long a working cluster may take to react. By default, a standby tries to connect only every five seconds.
const PATIENCE: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// It is locked while an experiment runs.
pub(crate) type SharedBaseline = Mutex<Baseline>;

/// The primary's tables from before the task.
#[derive(Debug, Default)]
pub(crate) struct Baseline {
    tables: Vec<nothing_lost::SavedTable>,
    /// Why they couldn't be read.
    error: Option<String>,
}

impl Baseline {
    /// Fails if they couldn't be read, because an empty list would pass any comparison.
    fn tables(&self) -> TestResult<&[nothing_lost::SavedTable]> {
        let Some(why) = &self.error else {
            return Ok(&self.tables);
        };
        let text = format!("the tables couldn't be read before the task ({why}). Please start the chapter again");
        Err(Failure::Other(text).into())
    }
}

/// Why an experiment has not passed.
#[derive(Debug)]
enum TestError {
    Refused(TestFailure),
    /// The lab couldn't carry it out.
    Inconclusive(Failure),
}

impl<E: Into<Failure>> From<E> for TestError {
    fn from(error: E) -> Self {
        Self::Inconclusive(error.into())
    }
}

type TestResult<T = ()> = Result<T, TestError>;

fn refusal(kind: FailureKind, text: String) -> TestError {
    TestError::Refused(TestFailure::new(kind, text))
}

/// A refusal to which the model adds this node's last error.
fn refusal_with_log(node: &NodeName, kind: FailureKind, text: String) -> TestError {
    TestError::Refused(TestFailure::new(kind, text).explained_by_log_of(node))
}

/// Saves the primary's rows for later experiments, and sends `Event::Tested`. Without a primary nothing is compared.
pub async fn save_baseline(lab: Arc<Context>, run: QueryRun, primary: Option<NodeName>) {
    let work = async {
        let mut baseline = lab.baseline.lock().await;
        *baseline = Baseline::default();
        if let Some(primary) = &primary {
            match nothing_lost::save_tables(&lab, primary).await {
                Ok(tables) => baseline.tables = tables,
                Err(why) => baseline.error = Some(why.to_string()),
            }
        }
        Ok(())
    };
    report(&lab, run, work).await;
}

/// Runs one experiment, and sends `Event::Tested`.
pub async fn run_experiment(lab: Arc<Context>, run: QueryRun, request: Box<ExperimentRequest>) {
    report(&lab, run, boxed(|| execute(&lab, &request))).await;
}

async fn execute(lab: &Arc<Context>, request: &ExperimentRequest) -> TestResult {
    let op = Operation::unreported(lab);
    let baseline = lab.baseline.lock().await;
    let primary = &request.primary;
    for node in request.experiment.nodes().iter().chain([primary]) {
        require_running(lab, node).await?;
    }

    match &request.experiment {
        Experiment::NothingLost => boxed(|| nothing_lost::run(lab, request, &baseline)).await,
        Experiment::RowsArrive(nodes) => boxed(|| rows_arrive::run(lab, primary, nodes, &baseline)).await,
        Experiment::CommitsWait(standbys) => boxed(|| commits_wait::run(lab, primary, standbys)).await,
        Experiment::WalIsRecycled(limit) => boxed(|| wal_is_recycled::run(lab, primary, *limit)).await,
        Experiment::CanRestore(backup) => boxed(|| can_restore::run(lab, request, backup.as_ref())).await,
        Experiment::SlotsInUse(nodes) => boxed(|| slots_in_use::run(lab, nodes, &request.stopped)).await,
        Experiment::NoWrites(nodes) => boxed(|| no_writes::run(lab, nodes)).await,
        Experiment::Fault { .. } => unreachable!("the model runs a lesson's own experiments"),
        Experiment::SurvivesRestart(nodes) => boxed(|| survives_restart::run(&op, nodes, request.is_interactive)).await,
    }
}

async fn report(lab: &Context, run: QueryRun, work: impl Future<Output = TestResult>) {
    let Some(result) = lab.shutdown.run_until_cancelled(work).await else {
        return;
    };

    let result = result.map_err(|error| match error {
        TestError::Refused(failure) => failure,
        TestError::Inconclusive(why) => TestFailure::inconclusive(&lab.without_secrets(&why.to_string())),
    });
    lab.send_to_model(Event::Tested(run, result)).await;
}

/// The test never starts or thaws a node that it hasn't stopped or frozen, because that would be a repair.
async fn require_running(lab: &Context, node: &NodeName) -> TestResult {
    if !lab.node_names().contains(node) || !lab.runtime.is_up(node).await? {
        return Err(refusal(FailureKind::NodeBroken, format!("{node} wasn't running")));
    }

    let polling = Polling::new(PATIENCE, POLL_INTERVAL);
    while let Err(why) = control_of(lab, node)?.is_in_recovery().await {
        if why.is_permanent() || !polling.retry().await {
            return Err(refusal(FailureKind::NodeBroken, format!("{node} didn't answer: {why}")));
        }
    }
    Ok(())
}

fn control_of(lab: &Context, node: &NodeName) -> Result<Control, Failure> {
    Ok(lab.control_connection(node)?.with_long_timeout())
}

/// Waits until a query gives a row. False after [`PATIENCE`], or as soon as the node logs that it can't stream.
async fn gets_row(lab: &Context, node: &NodeName, query: &str) -> TestResult<bool> {
    let control = control_of(lab, node)?;
    let started = Instant::now();
    let polling = Polling::new(PATIENCE, POLL_INTERVAL);
    loop {
        let answer = control.has_row(query).await;
        if answer == Ok(true) || lab.lasting_stream_error(node, started).is_some() || !polling.retry().await {
            return Ok(answer?);
        }
    }
}
