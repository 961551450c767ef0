//! Labs under real Patroni and etcd.

use std::collections::HashSet;
use std::time::Duration;

use replab_cluster::work::verdict::Verdict;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::work::write_ids::ids_union;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_lesson::condition::Condition;

use crate::support::harness::{Harness, name};
use crate::support::patroni::PatroniSetup;

/// Long tests of each `async fn name(&mut Harness)`, with so many members of etcd: on the installed PostgreSQL, and on
/// 18. The former is in the extended suite, unless brackets give it another tier.
macro_rules! on_both_versions {
    ($($name:ident $([$tier:ident])?: $etcd:literal,)*) => {$(
        mod $name {
            use crate::support::patroni::{INSTALLED, ON_18};

            #[lab_test(extended, $(tier = crate::runner::Tier::$tier,)? multi_thread, without_docker)]
            async fn installed() {
                crate::patroni::run(INSTALLED, $etcd, super::$name).await;
            }

            #[lab_test(nightly, multi_thread, without_docker)]
            async fn on_18() {
                crate::patroni::run(ON_18, $etcd, super::$name).await;
            }
        }
    )*};
}

mod chaos;
mod commands;
mod events;
mod mistakes;
mod reports;

/// Runs a test in a new lab, once its clients write.
async fn run(setup: PatroniSetup, etcd_members: u8, test: impl AsyncFnOnce(&mut Harness)) {
    let topology = Topology::under_patroni(PatroniPlan {
        etcd_members,
        haproxy: false,
    });
    let Some(mut lab) = Harness::under_patroni(setup, (topology, WriterPlan::default()), None).await else {
        return;
    };
    if let Some(major) = setup.major {
        assert!(lab.model().shared.postgres.starts_with(&major.to_string()));
    }

    until_writes(&mut lab, 10).await;
    test(&mut lab).await;
    println!("{}", lab.journal());
    lab.close().await;
}

fn holds(model: LabModel, condition: &str) -> bool {
    let condition: Condition = condition.parse().unwrap();
    condition.holds_with_value(model.state()).0
}

/// Waits for a condition of the scenario format.
async fn until(lab: &mut Harness, condition: &str) {
    lab.until_true(condition, |model| holds(model, condition)).await;
}

#[track_caller]
fn assert_holds(lab: &Harness, condition: &str) {
    assert!(holds(lab.model(), condition), "{condition}\n{}", lab.journal());
}

/// Asserts that a condition holds throughout so many seconds.
async fn assert_holds_for(lab: &mut Harness, condition: &str, seconds: u64) {
    let mut has_held = true;
    let time = tokio::time::sleep(Duration::from_secs(seconds));
    lab.during(time, |model| has_held &= holds(model, condition)).await;
    assert!(has_held, "{condition} for {seconds} s\n{}", lab.journal());
}

/// Waits for so many more acknowledged writes.
async fn until_writes(lab: &mut Harness, count: u64) {
    let wanted = lab.model().ledger.counts().acked + count;
    until(lab, &format!("acked >= {wanted}")).await;
}

/// Waits until the clients write to a promoted standby.
async fn until_failed_over(lab: &mut Harness) {
    until(lab, "clients_at != p").await;
    until(lab, "rto > 0s").await;
}

async fn run_all(lab: &mut Harness, commands: &[&str]) {
    for command in commands {
        lab.command(command).await;
    }
}

async fn shell(lab: &mut Harness, node: &str, script: &str) -> String {
    let printed = lab.try_shell(node, script).await;
    printed.unwrap_or_else(|why| panic!("{script}: {why}\n{}", lab.journal()))
}

/// Sets a tag in a node's `patroni.yml`, and waits until etcd has it.
async fn set_tag(lab: &mut Harness, node: &str, tag: &str) {
    let edit = format!("sed -i 's/{tag}: false/{tag}: true/' ~/patroni.yml && patronictl reload lab {node} --force");
    let wait = format!("until etcdctl get /service/lab/members/{node} | grep -q '{tag}.:true'; do sleep 0.1; done");
    shell(lab, node, &format!("{edit} && timeout 30 sh -c \"{wait}\"")).await;
}

async fn until_cause(lab: &mut Harness, node: &str, cause: &str) -> Diagnosis {
    let find = |model: LabModel| {
        let findings = model.findings_of(model.node(&name(node))?);
        let mut diagnoses = findings.iter().map(|finding| model.diagnose(finding));
        diagnoses.find(|diagnosis| diagnosis.cause.word() == cause)
    };
    lab.until(&format!("the cause {cause} on {node}"), find).await
}

/// Pauses the writer, and returns the lab's count of lost writes with its verdict. That count must equal the number of
/// acknowledged rows that `psql` doesn't find on the primary.
async fn count_lost(lab: &mut Harness) -> (u64, Verdict) {
    lab.quiesce_writer().await;
    lab.command("verify").await;
    let primary = lab.model().primary.clone().unwrap();
    assert_eq!(lab.psql(primary.as_str(), "SELECT pg_is_in_recovery()").await, "f");
    let rows = lab
        .psql(primary.as_str(), "SELECT client, seq FROM replab.writes")
        .await;
    let rows: HashSet<&str> = rows.lines().collect();

    let ledger = &lab.model().group.ledger;
    let mut missing = 0;
    for (client, ranges) in ids_union(&ledger.acked, &ledger.warned) {
        let numbers = ranges.as_slice().iter().flat_map(|(first, last)| *first..=*last);
        missing += numbers
            .filter(|seq| !rows.contains(format!("{client}|{seq}").as_str()))
            .count() as u64;
    }

    let verification = lab.model().group.verification.as_ref().unwrap();
    assert_eq!(verification.lost, missing, "{}", lab.journal());
    println!("lost: {missing}");
    (missing, verification.verdict.clone())
}

/// Like [`count_lost`], for a sound verdict.
async fn count_lost_soundly(lab: &mut Harness) -> u64 {
    let (lost, verdict) = count_lost(lab).await;
    assert_eq!(verdict, Verdict::Sound, "{}", lab.journal());
    lost
}
