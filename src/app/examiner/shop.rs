//! The lesson command `exam`: runs the built-in shop through one trial, then restores the cluster.

use std::net::SocketAddr;
use std::time::Duration;

use super::addresses::ExamAddresses;
use super::cluster::LabHandle;
use super::trials::is_healthy;
use super::{ExamAbort, Examiner};
use crate::app::cmd::run::node_variable;
use crate::app::setup;
use crate::cli::ExamLimits;
use crate::exam::TrialReport;
use crate::model::commands::{HandoverCommand, PRIMARY_HOST};
use crate::model::work::exam::{Grade, Trial};
use crate::relay::tap::PRIMARY;

const SCRIPT: &str = include_str!("../../../assets/exam/shop.sh");
/// Short, because a learner waits.
const LIMITS: ExamLimits = ExamLimits {
    recover: Duration::from_secs(8),
    start: Duration::from_secs(8),
    outage: Duration::from_secs(5),
    ttl: Duration::from_secs(2),
};

/// Runs the trial and reports the result without the advice, since finding the fix is the exercise. A `reset` cancels it.
pub async fn run_trial_and_report_grade(cluster: LabHandle, trial: Trial, conninfo: Vec<(String, String)>) {
    let mut states = cluster.states.clone();
    let is_reset = async { drop(states.wait_for(|lab| lab.shared.exam.is_none() || lab.shared.is_resetting()).await) };
    let (grade, why) = tokio::select! {
        () = is_reset => return,
        tried = run_trial(&cluster, trial, &conninfo) => match tried {
            Ok(report) => (report.grade, report.why),
            Err(ExamAbort(_, why)) => (Grade::Skipped, why),
        },
    };
    cluster.report_grade(trial, grade, &why).await;
}

async fn run_trial(cluster: &LabHandle, trial: Trial, conninfo: &[(String, String)]) -> Result<TrialReport, ExamAbort> {
    let first = cluster.lab().first_group().primary.clone();
    let mut addresses = ExamAddresses::open(cluster, &[]).await?;
    if let Some(programs) = setup::client_programs().filter(|programs| programs.path("psql").is_file()) {
        let psql = programs.environment().into_iter().chain([("PSQL", programs.path("psql").into())]);
        addresses.variables.extend(psql.map(|(name, value)| (name.to_owned(), value.to_string_lossy().into_owned())));
    }
    let words = ["sh", "-c", SCRIPT, "shop", &conninfo_with_exam_addresses(conninfo, &addresses)].map(str::to_owned);
    let mut examiner = Examiner::start(cluster, addresses, &words, LIMITS)?;
    let report = examiner.run_trial(trial, Duration::ZERO).await?;
    examiner.repair_cluster().await?;
    drop(examiner);
    if let Some(first) = first.filter(|first| cluster.lab().first_group().primary.as_ref() != Some(first)) {
        cluster.execute(HandoverCommand::Switchover(first)).await?;
        cluster.wait_until("all standbys to stream", is_healthy).await?;
    }
    Ok(report)
}

fn conninfo_with_exam_addresses(conninfo: &[(String, String)], addresses: &ExamAddresses) -> String {
    let address =
        |host: &str| addresses.address_of(&if host == PRIMARY_HOST { PRIMARY.to_owned() } else { node_variable(host) });
    let one = |(keyword, value): &(String, String)| {
        let each = |part: fn(SocketAddr) -> String| {
            value.split(',').filter_map(address).map(part).collect::<Vec<_>>().join(",")
        };
        match keyword.as_str() {
            "host" => format!("host={} port={} ", each(|at| at.ip().to_string()), each(|at| at.port().to_string())),
            _ => format!("{keyword}={value} "),
        }
    };
    conninfo.iter().map(one).collect()
}
