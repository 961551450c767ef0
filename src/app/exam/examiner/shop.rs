//! The lesson command `exam`: runs the built-in shop through one trial, then restores the cluster.

use std::net::SocketAddr;
use std::time::Duration;

use replab_cluster::command::{HandoverCommand, PRIMARY_HOST};
use replab_data::event::Event;
use replab_data::work::exam::{Grade, Trial};
use replab_data::work::shop::ShopActivity;
use replab_exam::TrialReport;
use replab_exam::tap::PRIMARY;
use replab_pg::sql::DATABASE;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep};

use super::addresses::ExamAddresses;
use super::cluster::LabHandle;
use super::trials::is_healthy;
use super::{ExamAbort, Examiner};
use crate::app::cmd::run::node_variable;
use crate::app::setup;
use crate::cli::ExamLimits;

const SCRIPT: &str = include_str!("../../../../assets/exam/shop.sh");
const REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// Short, because a learner waits.
const LIMITS: ExamLimits = ExamLimits {
    recover: Duration::from_secs(8),
    start: Duration::from_secs(8),
    warm_up: Duration::ZERO,
    outage: Duration::from_secs(5),
    ttl: Duration::from_secs(2),
};

/// Runs the trial and reports the result without the advice, since finding the fix is the exercise. A `reset` cancels
/// it.
pub(crate) async fn run_trial_and_report_grade(cluster: LabHandle, trial: Trial, conninfo: Vec<(String, String)>) {
    let mut states = cluster.states.clone();
    let reset = async {
        let _ = states
            .wait_for(|lab| lab.shared.exam.is_none() || lab.shared.is_resetting())
            .await;
    };

    let (grade, why) = tokio::select! {
        () = reset => return,
        tried = run_audited_trial(&cluster, trial, &conninfo) => match tried {
            Ok(report) => (report.grade, report.why),
            Err(abort) => (Grade::Skipped, abort.to_string()),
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

    let report = report?;
    removed?;
    Ok(report)
}

async fn run_trial(cluster: &LabHandle, trial: Trial, conninfo: &[(String, String)]) -> Result<TrialReport, ExamAbort> {
    let original_primary = cluster.lab().first_group().primary.clone();
    let mut addresses = ExamAddresses::open(cluster).await?;
    if let Some(programs) = setup::client_programs()
        && programs.path("psql").is_file()
    {
        let psql = programs
            .environment()
            .into_iter()
            .chain([("PSQL", programs.path("psql").into())]);
        addresses
            .variables
            .extend(psql.map(|(name, value)| (name.to_owned(), value.to_string_lossy().into_owned())));
    }

    let conninfo = conninfo_with_exam_addresses(conninfo, &addresses);
    let argv = ["sh", "-c", SCRIPT, "shop", &conninfo].map(str::to_owned);
    let mut examiner = Examiner::start(cluster, addresses, &argv, LIMITS, None)?;
    let output = examiner.program.chunks.resubscribe();
    let report = tokio::select! {
        report = examiner.run_trial(trial, Duration::ZERO) => report?,
        never = report_activity(cluster, output) => match never {},
    };

    examiner.repair_cluster().await?;
    drop(examiner);
    if let Some(primary) = original_primary
        && cluster.lab().first_group().primary.as_ref() != Some(&primary)
    {
        cluster.execute(HandoverCommand::Switchover(primary)).await?;
        cluster.wait_until("all standbys to stream", is_healthy).await?;
    }
    Ok(report)
}

/// Counts the orders and errors in the shop's output, and reports them regularly.
async fn report_activity(cluster: &LabHandle, mut output: broadcast::Receiver<Vec<u8>>) -> ! {
    let mut activity = ShopActivity::default();
    let mut line = Vec::new();
    let mut ordered_at = Instant::now();
    loop {
        sleep(REPORT_INTERVAL).await;
        for byte in std::iter::from_fn(|| output.try_recv().ok()).flatten() {
            if byte != b'\n' {
                line.push(byte);
            } else if activity.count_line(&String::from_utf8_lossy(&std::mem::take(&mut line))) {
                if activity.orders > 1 {
                    activity.longest_gap_ms = activity.longest_gap_ms.max(ordered_at.elapsed().as_millis() as u64);
                }
                ordered_at = Instant::now();
            }
        }

        activity.idle_ms = ordered_at.elapsed().as_millis() as u64;
        // The lab may be closing.
        let _ = cluster.inbox.send(Event::Shop(activity.clone())).await;
    }
}

/// The connection string, with the hosts and ports of the exam's taps in place of the learner's host names.
fn conninfo_with_exam_addresses(conninfo: &[(String, String)], addresses: &ExamAddresses) -> String {
    let address_of_host = |host: &str| {
        if host == PRIMARY_HOST {
            addresses.address_of(PRIMARY)
        } else {
            addresses.address_of(&node_variable(host))
        }
    };

    let mut text = String::new();
    for (keyword, value) in conninfo {
        if keyword == "host" {
            let taps: Vec<SocketAddr> = value.split(',').filter_map(address_of_host).collect();
            let hosts: Vec<String> = taps.iter().map(|tap| tap.ip().to_string()).collect();
            let ports: Vec<String> = taps.iter().map(|tap| tap.port().to_string()).collect();
            text += &format!("host={} port={} ", hosts.join(","), ports.join(","));
        } else {
            text += &format!("{keyword}={value} ");
        }
    }
    text
}
