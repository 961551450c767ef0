//! The lesson command `exam`: runs the built-in shop through one trial, then restores the cluster.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::time::{Instant, sleep};

use super::addresses::ExamAddresses;
use super::cluster::LabHandle;
use super::trials::is_healthy;
use super::{ExamAbort, Examiner};
use crate::app::cmd::run::node_variable;
use crate::app::setup;
use crate::cli::ExamLimits;
use crate::exam::TrialReport;
use crate::model::commands::{HandoverCommand, PRIMARY_HOST};
use crate::model::lab::messages::Msg;
use crate::model::work::exam::{Grade, Trial};
use crate::model::work::shop::ShopActivity;
use crate::pg::sql::DATABASE;
use crate::relay::tap::PRIMARY;

const SCRIPT: &str = include_str!("../../../assets/exam/shop.sh");
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Short, because a learner waits.
const LIMITS: ExamLimits = ExamLimits {
    recover: Duration::from_secs(8),
    start: Duration::from_secs(8),
    warm_up: Duration::ZERO,
    outage: Duration::from_secs(5),
    ttl: Duration::from_secs(2),
};

/// Runs the trial and reports the result without the advice, since finding the fix is the exercise. A `reset` cancels it.
pub async fn run_trial_and_report_grade(cluster: LabHandle, trial: Trial, conninfo: Vec<(String, String)>) {
    let mut states = cluster.states.clone();
    let is_reset = async {
        drop(
            states
                .wait_for(|lab| lab.shared.exam.is_none() || lab.shared.is_resetting())
                .await,
        )
    };
    let (grade, why) = tokio::select! {
        () = is_reset => return,
        tried = run_audited_trial(&cluster, trial, &conninfo) => match tried {
            Ok(report) => (report.grade, report.why),
            Err(ExamAbort(_, why)) => (Grade::Skipped, why),
        },
    };
    cluster.report_grade(trial, grade, &why).await;
}

/// The learner's database has the exam's triggers only during the trial.
async fn run_audited_trial(
    cluster: &LabHandle,
    trial: Trial,
    conninfo: &[(String, String)],
) -> Result<TrialReport, ExamAbort> {
    cluster.install_audit(&[DATABASE]).await?;
    let report = run_trial(cluster, trial, conninfo).await;
    let removed = cluster.remove_audit().await;
    report.and_then(|report| Ok(removed.map(|()| report)?))
}

async fn run_trial(cluster: &LabHandle, trial: Trial, conninfo: &[(String, String)]) -> Result<TrialReport, ExamAbort> {
    let first = cluster.lab().first_group().primary.clone();
    let mut addresses = ExamAddresses::open(cluster).await?;
    if let Some(programs) = setup::client_programs().filter(|programs| programs.path("psql").is_file()) {
        let psql = programs
            .environment()
            .into_iter()
            .chain([("PSQL", programs.path("psql").into())]);
        addresses
            .variables
            .extend(psql.map(|(name, value)| (name.to_owned(), value.to_string_lossy().into_owned())));
    }
    let words = [
        "sh",
        "-c",
        SCRIPT,
        "shop",
        &conninfo_with_exam_addresses(conninfo, &addresses),
    ]
    .map(str::to_owned);
    let mut examiner = Examiner::start(cluster, addresses, &words, LIMITS, None)?;
    let output = examiner.program.chunks.resubscribe();
    let report = tokio::select! {
        report = examiner.run_trial(trial, Duration::ZERO) => report?,
        never = report_activity(cluster, output) => match never {},
    };
    examiner.repair_cluster().await?;
    drop(examiner);
    if let Some(first) = first.filter(|first| cluster.lab().first_group().primary.as_ref() != Some(first)) {
        cluster.execute(HandoverCommand::Switchover(first)).await?;
        cluster.wait_until("all standbys to stream", is_healthy).await?;
    }
    Ok(report)
}

/// Counts the orders and errors in the shop's output, and reports them regularly.
async fn report_activity(cluster: &LabHandle, mut output: broadcast::Receiver<Vec<u8>>) -> Infallible {
    let (mut activity, mut line, mut ordered_at) = (ShopActivity::default(), Vec::new(), Instant::now());
    loop {
        sleep(REPORT_INTERVAL).await;
        for byte in std::iter::from_fn(|| output.try_recv().ok()).flatten() {
            if byte != b'\n' {
                line.push(byte);
            } else if activity.count_line(&String::from_utf8_lossy(&std::mem::take(&mut line))) {
                ordered_at = Instant::now();
            }
        }
        activity.idle_ms = ordered_at.elapsed().as_millis() as u64;
        // The lab may be closing.
        drop(cluster.inbox.send(Msg::Shop(activity.clone())).await);
    }
}

fn conninfo_with_exam_addresses(conninfo: &[(String, String)], addresses: &ExamAddresses) -> String {
    let address = |host: &str| {
        addresses.address_of(&if host == PRIMARY_HOST {
            PRIMARY.to_owned()
        } else {
            node_variable(host)
        })
    };
    let one = |(keyword, value): &(String, String)| {
        let each = |part: fn(SocketAddr) -> String| {
            value
                .split(',')
                .filter_map(address)
                .map(part)
                .collect::<Vec<_>>()
                .join(",")
        };
        match keyword.as_str() {
            "host" => format!(
                "host={} port={} ",
                each(|at| at.ip().to_string()),
                each(|at| at.port().to_string())
            ),
            _ => format!("{keyword}={value} "),
        }
    };
    conninfo.iter().map(one).collect()
}
