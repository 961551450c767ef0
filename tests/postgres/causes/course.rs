//! If the course teaches a failure, `status` reports it and `checks.sql` shows the deciding fact. Neither raises a
//! false alarm in a healthy setup. The cases are in `tests/course/failures.toml`.

mod list;

use std::time::Instant;

use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use self::list::{Fact, Finding, HealthySetup, LIST, LabShape, ProvokedFailure};
use crate::runner::{Declaration, Test, Tier, on_two_workers};
use crate::support::harness::{DEADLINE, Harness};
use crate::support::patroni::INSTALLED;

/// For how long a healthy setup must have no finding.
const QUIET_MS: u64 = 15_000;

/// The extended suite's tests: one for each provoked failure and each healthy setup.
pub fn generate() -> Vec<Test> {
    let mut tests = Vec::new();
    for failure in &LIST.provoked {
        let name = format!("course/failure/{}", failure.name);
        let run = move || on_two_workers(Box::pin(check_failure(failure)));
        tests.push(Test::new(name, Declaration::of(failure.tier), run));
    }
    for healthy in &LIST.healthy {
        let name = format!("course/healthy/{}", healthy.name);
        let run = move || on_two_workers(Box::pin(check_healthy(healthy)));
        tests.push(Test::new(name, Declaration::of(Tier::Extended), run));
    }
    tests
}

async fn check_failure(failure: &ProvokedFailure) {
    let Some(mut harness) = Box::pin(start_lab(failure.lab)).await else {
        return;
    };
    let is_reported = |lab: &Lab| all_findings(lab).contains(&failure.finding);

    play(&mut harness, &failure.setup).await;
    harness
        .until_lab("the finding to be absent before the fault", |lab| {
            (!is_reported(lab)).then_some(())
        })
        .await;
    if !failure.facts.is_empty() {
        let end = Instant::now() + DEADLINE;
        while unmet_fact(&mut harness, &failure.facts).await.is_none() {
            assert!(Instant::now() < end, "the facts hold even without the fault");
        }
    }

    play(&mut harness, &failure.fault).await;
    let expected = format!("{:?}", failure.finding);
    harness.until_lab(&expected, |lab| is_reported(lab).then_some(())).await;
    until_facts(&mut harness, &failure.facts).await;
    harness.close().await;
}

async fn check_healthy(healthy: &HealthySetup) {
    let Some(mut harness) = Box::pin(start_lab(healthy.lab)).await else {
        return;
    };
    play(&mut harness, &healthy.setup).await;
    until_facts(&mut harness, &healthy.facts).await;
    until_no_problems(&mut harness).await;

    let end = harness.model().shared.now.plus_ms(QUIET_MS);
    let has_stayed_quiet = |lab: &Lab| {
        for finding in all_findings(lab) {
            assert!(healthy.true_warnings.contains(&finding), "{:#?}", lab.status());
        }
        (lab.shared.now >= end).then_some(())
    };
    harness.until_lab("the quiet period to end", has_stayed_quiet).await;

    let nodes = harness.session.lab.status().nodes;
    for node in nodes {
        for line in run_checks(&mut harness, node.name.as_str()).await {
            let is_alarm = LIST.alarms.iter().any(|pattern| has_match(&line, pattern));
            let is_true = healthy.true_alarms.iter().any(|pattern| has_match(&line, pattern));
            assert!(!is_alarm || is_true, "a false alarm on {}: {line}", node.name);
        }
    }
    harness.close().await;
}

/// Starts a lab with an open socket, or skips the test.
async fn start_lab(shape: LabShape) -> Option<Harness> {
    let topology = match shape {
        LabShape::Primary => Topology::primary_with_standbys(0),
        LabShape::OneStandby => Topology::primary_with_standbys(1),
        LabShape::TwoStandbys => Topology::primary_with_standbys(2),
        LabShape::Archive => Topology::primary_with_standbys(1)
            .with_archive(ArchiveMode::On)
            .unwrap(),
        LabShape::TwoGroups => Topology::with_primaries(2, 1),
        LabShape::Patroni => Topology::under_patroni(PatroniPlan {
            etcd_members: 1,
            haproxy: false,
        }),
    };
    let writer = WriterPlan::default();
    let mut harness = match shape {
        LabShape::TwoGroups => Harness::in_docker(18, topology, writer).await,
        LabShape::Patroni => Harness::under_patroni(INSTALLED, (topology, writer), None).await,
        _ => Harness::of_processes(topology, writer).await,
    }?;

    // A lab under Patroni is already listening.
    if !matches!(shape, LabShape::Patroni) {
        harness.listen();
    }
    until_no_problems(&mut harness).await;
    Some(harness)
}

async fn until_no_problems(harness: &mut Harness) {
    harness
        .until_lab("a healthy lab", |lab| lab.status().healthy.then_some(()))
        .await;
}

async fn play(harness: &mut Harness, steps: &[String]) {
    for step in steps {
        let words: Vec<&str> = step.splitn(3, ' ').collect();
        match words[..] {
            ["include", name] => Box::pin(play(harness, &LIST.shared_steps[name])).await,
            ["until", node, query] => {
                harness.until_psql(node, query, "t").await;
            }
            ["background", node, script] => {
                // The script needs a session of its own, because `shell` ends its jobs.
                let detached = format!("setsid -w sh -c '({script}) > ~/background.log 2>&1 < /dev/null &'");
                harness.command(&format!("shell {node} {detached}")).await;
            }
            _ => {
                harness.command(step).await;
            }
        }
    }
}

fn all_findings(lab: &Lab) -> Vec<Finding> {
    let mut findings = Vec::new();
    for node in lab.status().nodes {
        findings.extend(node.findings().map(|found| Finding {
            node: node.name.to_string(),
            state: found.state.clone(),
            cause: found.cause.to_string(),
        }));
    }
    findings
}

async fn until_facts(harness: &mut Harness, facts: &[Fact]) {
    let end = Instant::now() + DEADLINE;
    while let Some(mismatch) = unmet_fact(harness, facts).await {
        assert!(Instant::now() < end, "{mismatch}");
    }
}

/// Describes the first fact that doesn't hold.
async fn unmet_fact(harness: &mut Harness, facts: &[Fact]) -> Option<String> {
    for fact in facts {
        let lines = run_checks(harness, &fact.node).await;
        let is_absent = !lines.iter().any(|line| has_match(line, &fact.line));
        if is_absent != fact.is_absent {
            return Some(format!("expected {fact:?} in:\n{}", lines.join("\n")));
        }
    }
    None
}

/// The lines that `checks.sql` prints on a node, without padding and with a bar at each end.
async fn run_checks(harness: &mut Harness, node: &str) -> Vec<String> {
    let output = harness.try_shell(node, "psql -X -f ~/checks.sql").await.unwrap();
    let normalize = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        format!("| {} |", words.join(" "))
    };
    output.lines().map(normalize).collect()
}

/// Whether a part of the line matches a pattern in which `*` stands for any text, and `#` for a digit.
fn has_match(line: &str, pattern: &str) -> bool {
    starts_with_match(line.as_bytes(), format!("*{pattern}").as_bytes())
}

fn starts_with_match(text: &[u8], pattern: &[u8]) -> bool {
    match pattern {
        [] => true,
        [b'*', rest @ ..] => (0..=text.len()).any(|skipped| starts_with_match(&text[skipped..], rest)),
        [b'#', rest @ ..] => text.first().is_some_and(u8::is_ascii_digit) && starts_with_match(&text[1..], rest),
        [byte, rest @ ..] => text.first() == Some(byte) && starts_with_match(&text[1..], rest),
    }
}
