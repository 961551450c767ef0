//! Compares the lab's reports on an application and on its own clients with the application's results and plain `psql`.
//! The application writes through the lab's primary endpoint and reads through its standby endpoint.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use ratatui::buffer::Cell;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_ui::{ColourMode, Panel, Shade, View};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use tempfile::NamedTempFile;

use super::compare::Finding;
use super::servers::snapshot_with;
use crate::support::harness::Harness;

/// A program that writes by one address and reads by another one, and retries after a disconnect.
const SCRIPT: &str = r#"
unset PGTARGETSESSIONATTRS
export PGAPPNAME=mine
again() {
    while :; do
        printf '%s \\watch 0.05\n' "$1" | psql -XAtq "$2"
        sleep 0.1
    done
}
until psql -XAtqc 'CREATE TABLE IF NOT EXISTS mine (id uuid PRIMARY KEY DEFAULT gen_random_uuid())' "$DATABASE_URL"; do sleep 0.1; done
again "SELECT 'read', current_setting('cluster_name')" "host=${REPLAB_STANDBY%:*} port=${REPLAB_STANDBY#*:}" &
again "INSERT INTO mine DEFAULT VALUES RETURNING id, current_setting('cluster_name')" "$DATABASE_URL""#;

const QUERY: &str = "
SELECT json_build_object(
  'recovery', pg_is_in_recovery(),
  'sessions', (SELECT coalesce(json_agg(pid ORDER BY pid), '[]') FROM pg_stat_activity WHERE application_name = 'mine'),
  'rows', (SELECT count(*) FROM replab.writes))";
/// Counts of connections come twice a second.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Deserialize)]
struct AppSnapshot {
    recovery: bool,
    /// Those of the program.
    sessions: Vec<i32>,
    /// Of the lab's own clients.
    rows: u64,
}

/// The program, until this is dropped.
pub struct Application {
    child: Child,
    out: NamedTempFile,
}

impl Application {
    pub fn start(harness: &mut Harness) -> Self {
        harness.listen();
        let out = NamedTempFile::new().unwrap();
        let mut command = harness.run(SCRIPT);
        command
            .stdin(Stdio::null())
            .stdout(out.reopen().unwrap())
            .stderr(Stdio::null());
        Self {
            child: command.process_group(0).spawn().unwrap(),
            out,
        }
    }

    /// Its results, oldest first.
    fn results(&self) -> AppResults {
        let text = std::fs::read_to_string(self.out.path()).unwrap();
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        let answers = whole.lines().filter_map(|line| line.split_once('|'));
        let answers = answers.map(|(what, server)| (what.to_owned(), server.to_owned()));
        let (reads, rows) = answers.partition(|(what, _)| what == "read");
        AppResults { rows, reads }
    }

    /// Waits for more results of both kinds.
    async fn wait_for_progress(&self, harness: &mut Harness) {
        let before = self.results();
        let more =
            |now: &AppResults| now.rows.len() >= before.rows.len() + 5 && now.reads.len() >= before.reads.len() + 5;
        harness
            .until_true("answers to the program", |_| more(&self.results()))
            .await;
    }
}

/// The answers to a program, each with the name of the server that it came from.
#[derive(Clone, Debug)]
struct AppResults {
    /// The keys of its rows whose commits were acknowledged.
    rows: Vec<(String, String)>,
    reads: Vec<(String, String)>,
}

impl Drop for Application {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::TERM);
        drop(self.child.wait());
    }
}

/// What the screen says.
#[derive(Clone, Debug)]
struct AppClaims {
    primary: Option<String>,
    /// Of all programs: connections, those that wait, round trips.
    programs: Option<[u64; 3]>,
    /// What `verify` read of the lab's own clients on each node, and rows that none of them wrote.
    rows: BTreeMap<String, u64>,
    strays: u64,
}

/// The answers before, what the screen showed, the answers after.
#[derive(Clone, Debug)]
pub struct AppCapture {
    before: BTreeMap<String, AppSnapshot>,
    claims: AppClaims,
    after: BTreeMap<String, AppSnapshot>,
    /// How many rows were acknowledged to the program by then.
    written: u64,
    /// Where the last row was written, and where the last read was answered.
    wrote_to: String,
    read_from: String,
}

/// The application metrics as shown on the screen.
fn programs(harness: &Harness) -> Option<[u64; 3]> {
    let mut view = View {
        size: (160, 45),
        zoom: true,
        ..View::new(ColourMode::None, Shade::Dark)
    };
    view.focus_on(Panel::Writes);
    let picture = replab_ui::render_to_buffer(&harness.session.lab, &view);
    let text: String = picture.content.iter().map(Cell::symbol).collect();
    let (_, summary) = text.split_once("your apps: ")?;
    let number = |part: &str| part.split(' ').next()?.replace(',', "").parse().ok();
    let metrics: Vec<u64> = summary.splitn(4, ", ").take(3).filter_map(number).collect();
    Some(
        metrics
            .try_into()
            .unwrap_or_else(|metrics| panic!("{metrics:?} of {summary}")),
    )
}

/// Pauses the lab's clients while the application continues, verifies, and queries the servers before and after.
pub async fn capture(harness: &mut Harness, program: &Application) -> AppCapture {
    program.wait_for_progress(harness).await;
    harness.quiesce_writer().await;
    let before = snapshot_with(harness, QUERY).await;
    harness.command("verify").await;

    // The next report may have been counted earlier.
    for _ in 0..2 {
        let last = harness.model().shared.traffic.clone();
        let end = Instant::now() + REPORT_TIMEOUT;
        harness
            .until_true("new counts", |m| m.shared.traffic != last || Instant::now() > end)
            .await;
    }

    let got = program.results();
    let model: LabModel = harness.model();
    let verification = model.verification.as_ref().expect("it was asked for");
    let readable = verification
        .nodes
        .iter()
        .filter(|(_, tally)| tally.unreadable.is_none());
    let claims = AppClaims {
        primary: model.primary.as_ref().map(ToString::to_string),
        programs: programs(harness),
        rows: readable.map(|(node, tally)| (node.to_string(), tally.rows)).collect(),
        strays: verification.strays,
    };
    let after = snapshot_with(harness, QUERY).await;
    let last = |answers: &[(String, String)]| answers.last().expect("an answer").1.clone();
    let wrote_to = last(&got.rows);
    let read_from = last(&got.reads);
    AppCapture {
        before,
        claims,
        after,
        written: got.rows.len() as u64,
        wrote_to,
        read_from,
    }
}

impl AppCapture {
    /// Everything that both answers contradict, or the program.
    pub fn findings(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        let mut find = |untrue: bool, kind, text: String| {
            if untrue {
                all.push(Finding { kind, text });
            }
        };
        let claims = &self.claims;
        let wrote_to = &self.wrote_to;
        let read_from = &self.read_from;
        let text = format!(
            "{:?} is reported to be the primary, and the program writes to {wrote_to}",
            claims.primary
        );
        find(claims.primary.as_ref() != Some(wrote_to), "address", text);
        let role = |node: &str| {
            Some(self.before.get(node)?.recovery).filter(|r| Some(*r) == self.after.get(node).map(|s| s.recovery))
        };
        find(
            role(wrote_to) == Some(true),
            "address",
            format!("{wrote_to} is not a primary"),
        );

        find(
            role(read_from) == Some(false),
            "address",
            format!("{read_from} is no standby"),
        );

        find(
            claims.strays > 0,
            "verify",
            format!("{} rows are reported as written by no client", claims.strays),
        );

        for (node, reported) in &claims.rows {
            let rows = [&self.before, &self.after].map(|answers| answers.get(node).map(|s| s.rows));
            let is_untrue = rows[0] == rows[1] && rows[0].is_some_and(|rows| rows != *reported);
            find(
                is_untrue,
                "verify",
                format!("{node} is reported to have {reported} rows of the lab's clients, and has {rows:?}"),
            );
        }

        // A connection that was dropped meanwhile has another backend now.
        let sessions = |answers: &BTreeMap<String, AppSnapshot>| {
            answers.values().flat_map(|s| s.sessions.clone()).collect::<Vec<_>>()
        };
        let before = sessions(&self.before);
        let after = sessions(&self.after);
        if before == after && !before.is_empty() {
            let [open, waiting, trips] = claims.programs.unwrap_or_default();
            let text = format!(
                "{:?} is reported, with sessions {before:?} and {} rows",
                claims.programs, self.written
            );
            find(
                open != before.len() as u64 || waiting > open,
                "connections",
                text.clone(),
            );

            // Some were acknowledged since they were counted.
            find(trips + 20 < self.written, "round trips", text);
        }
        all
    }
}

fn assert_detected(captured: &AppCapture, kind: &str, inject: impl FnOnce(&mut AppClaims)) {
    let mut planted = captured.clone();
    inject(&mut planted.claims);
    let found = planted.findings();
    assert!(found.iter().any(|f| f.kind == kind), "{kind} was not caught: {found:?}");
}

/// A failover while the application writes, with mismatches injected before and after it.
pub async fn injected_mismatches_are_detected() {
    let writer = WriterPlan {
        clients: 2,
        rate: Rate::PerSecond(100),
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), writer).await else {
        return;
    };

    harness.command("sync first 1 (s1, s2)").await;
    let program = Application::start(&mut harness);
    for is_first in [true, false] {
        let captured = capture(&mut harness, &program).await;
        assert!(
            captured.findings().is_empty(),
            "{:?}\n{captured:?}\n{}",
            captured.findings(),
            harness.journal()
        );
        assert_detected(&captured, "address", |s| s.primary = Some(captured.read_from.clone()));
        let mut planted = captured.clone();
        planted.read_from.clone_from(&captured.wrote_to);
        assert!(planted.findings().iter().any(|f| f.kind == "address"), "{planted:?}");
        assert_detected(&captured, "connections", |s| s.programs = None);
        assert_detected(&captured, "connections", |s| {
            s.programs.as_mut().expect("they are shown")[0] += 1;
        });
        assert_detected(&captured, "round trips", |s| {
            s.programs.as_mut().expect("they are shown")[2] = 0;
        });
        assert_detected(&captured, "verify", |s| {
            *s.rows.get_mut("s1").expect("it was read") += captured.written;
        });
        assert_detected(&captured, "verify", |s| s.strays = captured.written);
        if is_first {
            harness.command("resume").await;
            harness.command("kill p").await;
            harness.command("failover").await;
        }
    }

    // A standby had each of them before it was acknowledged.
    let primary = harness.model().primary.clone().expect("a new one");
    let text = program.results().rows;
    let there = harness.psql(primary.as_str(), "SELECT id FROM mine").await;
    let lost: Vec<_> = text.iter().filter(|(id, _)| !there.contains(id.as_str())).collect();
    assert!(lost.is_empty(), "{lost:?} were acknowledged\n{}", harness.journal());
    drop(program);
    harness.close().await;
}
