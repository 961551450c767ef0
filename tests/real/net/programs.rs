//! Compares the lab's reports on an application and on its own clients with the application's results and plain `psql`. The application writes
//! through the lab's primary endpoint and reads through its standby endpoint.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use ratatui::buffer::Cell;
use replab::model::Model;
use replab::model::commands::Rate;
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::topology::Topology;
use replab::runtime::Runtime;
use replab::ui::{self, ColourMode, Panel, Shade, View};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;
use tempfile::NamedTempFile;

use super::judge::Finding;
use super::servers::ask_for;
use crate::kit::stage::Stage;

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
const TOLD_WITHIN: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Deserialize)]
struct Server {
    recovery: bool,
    /// Those of the program.
    sessions: Vec<i32>,
    /// Of the lab's own clients.
    rows: u64,
}

/// The program, until this is dropped.
pub struct Program {
    child: Child,
    out: NamedTempFile,
}

impl Program {
    pub fn start<R: Runtime>(stage: &mut Stage<R>) -> Self {
        stage.listen();
        let out = NamedTempFile::new().unwrap();
        let mut command = stage.run(SCRIPT);
        command.stdin(Stdio::null()).stdout(out.reopen().unwrap()).stderr(Stdio::null());
        Self { child: command.process_group(0).spawn().unwrap(), out }
    }

    /// Its results, oldest first.
    fn got(&self) -> Got {
        let text = std::fs::read_to_string(self.out.path()).unwrap();
        let whole = text.rsplit_once('\n').map_or("", |(whole, _)| whole);
        let answers = whole.lines().filter_map(|line| line.split_once('|'));
        let answers = answers.map(|(what, server)| (what.to_owned(), server.to_owned()));
        let (reads, rows) = answers.partition(|(what, _)| what == "read");
        Got { rows, reads }
    }

    /// Waits for more results of both kinds.
    async fn goes_on<R: Runtime>(&self, stage: &mut Stage<R>) {
        let before = self.got();
        let more = |now: &Got| now.rows.len() >= before.rows.len() + 5 && now.reads.len() >= before.reads.len() + 5;
        stage.until_so("answers to the program", |_| more(&self.got())).await;
    }
}

/// The answers to a program, each with the name of the server that it came from.
#[derive(Clone, Debug)]
struct Got {
    /// The keys of its rows whose commits were acknowledged.
    rows: Vec<(String, String)>,
    reads: Vec<(String, String)>,
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::TERM);
        drop(self.child.wait());
    }
}

/// What the screen says.
#[derive(Clone, Debug)]
struct Says {
    primary: Option<String>,
    /// Of all programs: connections, those that wait, round trips.
    programs: Option<[u64; 3]>,
    /// What `verify` read of the lab's own clients on each node, and rows that none of them wrote.
    rows: BTreeMap<String, u64>,
    strays: u64,
}

/// The answers before, what the screen said, the answers after.
#[derive(Clone, Debug)]
pub struct Haul {
    before: BTreeMap<String, Server>,
    says: Says,
    after: BTreeMap<String, Server>,
    /// How many rows were acknowledged to the program by then.
    written: u64,
    /// Where the last row was written, and where the last read was answered.
    wrote_to: String,
    read_from: String,
}

/// The application metrics as shown on the screen.
fn programs<R: Runtime>(stage: &Stage<R>) -> Option<[u64; 3]> {
    let mut view = View { size: (160, 45), zoom: true, ..View::new(ColourMode::None, Shade::Dark) };
    view.focus_on(Panel::Writes);
    let picture = ui::picture(&stage.session.model, &view);
    let text: String = picture.content.iter().map(Cell::symbol).collect();
    let (_, told) = text.split_once("your programs: ")?;
    let number = |part: &str| part.split(' ').next()?.replace(',', "").parse().ok();
    let figures: Vec<u64> = told.splitn(4, ", ").take(3).filter_map(number).collect();
    Some(figures.try_into().unwrap_or_else(|figures| panic!("{figures:?} of {told}")))
}

/// Pauses the lab's clients while the application continues, verifies, and queries the servers before and after.
pub async fn cast<R: Runtime>(stage: &mut Stage<R>, program: &Program) -> Haul {
    program.goes_on(stage).await;
    stage.rest().await;
    let before = ask_for(stage, QUERY).await;
    stage.command("verify").await;
    // The next report may have been counted earlier.
    for _ in 0..2 {
        let (last, end) = (stage.model().shared.traffic.clone(), Instant::now() + TOLD_WITHIN);
        stage.until_so("new counts", |m| m.shared.traffic != last || Instant::now() > end).await;
    }
    let got = program.got();
    let model: Model = stage.model();
    let verification = model.verification.as_ref().expect("it was asked for");
    let readable = verification.nodes.iter().filter(|(_, tally)| tally.unreadable.is_none());
    let says = Says {
        primary: model.primary.as_ref().map(ToString::to_string),
        programs: programs(stage),
        rows: readable.map(|(node, tally)| (node.to_string(), tally.rows)).collect(),
        strays: verification.strays,
    };
    let after = ask_for(stage, QUERY).await;
    let last = |answers: &[(String, String)]| answers.last().expect("an answer").1.clone();
    let (wrote_to, read_from) = (last(&got.rows), last(&got.reads));
    Haul { before, says, after, written: got.rows.len() as u64, wrote_to, read_from }
}

impl Haul {
    /// Everything that both answers contradict, or the program.
    pub fn findings(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        let mut find = |untrue: bool, kind, text: String| {
            if untrue {
                all.push(Finding { kind, text });
            }
        };
        let (says, wrote_to, read_from) = (&self.says, &self.wrote_to, &self.read_from);
        let text = format!("{:?} is said to be the primary, and the program writes to {wrote_to}", says.primary);
        find(says.primary.as_ref() != Some(wrote_to), "address", text);
        let role = |node: &str| {
            Some(self.before.get(node)?.recovery).filter(|r| Some(*r) == self.after.get(node).map(|s| s.recovery))
        };
        find(role(wrote_to) == Some(true), "address", format!("{wrote_to} is no primary"));
        find(role(read_from) == Some(false), "address", format!("{read_from} is no standby"));

        find(says.strays > 0, "verify", format!("{} rows are said to be nobody's", says.strays));
        for (node, said) in &says.rows {
            let rows = [&self.before, &self.after].map(|answers| answers.get(node).map(|s| s.rows));
            let is_untrue = rows[0] == rows[1] && rows[0].is_some_and(|rows| rows != *said);
            find(
                is_untrue,
                "verify",
                format!("{node} is said to have {said} rows of the lab's clients, and has {rows:?}"),
            );
        }

        // A connection that was dropped meanwhile has another backend now.
        let sessions =
            |answers: &BTreeMap<String, Server>| answers.values().flat_map(|s| s.sessions.clone()).collect::<Vec<_>>();
        let (before, after) = (sessions(&self.before), sessions(&self.after));
        if before == after && !before.is_empty() {
            let [open, waiting, trips] = says.programs.unwrap_or_default();
            let text = format!("{:?} is said, with sessions {before:?} and {} rows", says.programs, self.written);
            find(open != before.len() as u64 || waiting > open, "connections", text.clone());
            // Some were acknowledged since they were counted.
            find(trips + 20 < self.written, "round trips", text);
        }
        all
    }
}

fn caught(haul: &Haul, kind: &str, plant: impl FnOnce(&mut Says)) {
    let mut planted = haul.clone();
    plant(&mut planted.says);
    let found = planted.findings();
    assert!(found.iter().any(|f| f.kind == kind), "{kind} was not caught: {found:?}");
}

/// A failover while the application writes, with mismatches injected before and after it.
pub async fn all_are_caught() {
    let writer = WriterPlan { clients: 2, rate: Rate::PerSecond(100), ..WriterPlan::default() };
    let Some(mut stage) = Stage::of_processes(Topology::primary_with(2), writer).await else { return };
    stage.command("sync first 1 (s1, s2)").await;
    let program = Program::start(&mut stage);
    for is_first in [true, false] {
        let haul = cast(&mut stage, &program).await;
        assert!(haul.findings().is_empty(), "{:?}\n{haul:?}\n{}", haul.findings(), stage.journal());
        caught(&haul, "address", |s| s.primary = Some(haul.read_from.clone()));
        let mut planted = haul.clone();
        planted.read_from.clone_from(&haul.wrote_to);
        assert!(planted.findings().iter().any(|f| f.kind == "address"), "{planted:?}");
        caught(&haul, "connections", |s| s.programs = None);
        caught(&haul, "connections", |s| s.programs.as_mut().expect("they are told")[0] += 1);
        caught(&haul, "round trips", |s| s.programs.as_mut().expect("they are told")[2] = 0);
        caught(&haul, "verify", |s| *s.rows.get_mut("s1").expect("it was read") += haul.written);
        caught(&haul, "verify", |s| s.strays = haul.written);
        if is_first {
            stage.command("resume").await;
            stage.command("kill p").await;
            stage.command("failover").await;
        }
    }
    // A standby had each of them before it was acknowledged.
    let primary = stage.model().primary.clone().expect("a new one");
    let told = program.got().rows;
    let there = stage.psql(primary.as_str(), "SELECT id FROM mine").await;
    let lost: Vec<_> = told.iter().filter(|(id, _)| !there.contains(id.as_str())).collect();
    assert!(lost.is_empty(), "{lost:?} were acknowledged\n{}", stage.journal());
    drop(program);
    stage.close().await;
}
