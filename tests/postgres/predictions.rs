//! Compares the four numbers of the sandbox with what a failover then does, counted with plain SQL.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Instant;

use replab_cluster::command::Command;
use replab_control::diagnosis::situation::Situation;
use replab_data::POSTGRES;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{WriterPlan, client_id_range_of};
use replab_lab::LabModel;

use crate::runner::{Declaration, Test, Tier, on_two_workers};
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::harness::Harness;
use crate::support::screen::{picture, view};

const TOPOLOGIES: [&str; 4] = ["standbys", "cascade", "primaries", "regions"];
const RULES: [&str; 3] = ["async", "first", "any"];
const LEVELS: [&str; 3] = ["local", "on", "remote_apply"];
const FAULTS: [&str; 4] = ["none", "cut", "slow", "paused"];
const WRITERS: [&str; 4] = ["lab", "sql", "shell", "outside"];

/// Every pair of values occurs in some row. The lab's clients are paused while someone else writes.
const SITUATIONS: [[&str; 5]; 22] = [
    ["standbys", "async", "on", "cut", "sql"],
    ["primaries", "first", "on", "cut", "lab"],
    ["standbys", "first", "on", "slow", "outside"],
    ["standbys", "any", "remote_apply", "none", "lab"],
    ["standbys", "first", "local", "paused", "shell"],
    ["cascade", "async", "remote_apply", "cut", "shell"],
    ["cascade", "first", "local", "none", "outside"],
    ["cascade", "any", "on", "slow", "sql"],
    ["cascade", "first", "remote_apply", "paused", "lab"],
    ["primaries", "any", "remote_apply", "slow", "shell"],
    ["primaries", "async", "local", "none", "sql"],
    ["primaries", "async", "remote_apply", "paused", "outside"],
    ["regions", "async", "local", "slow", "lab"],
    ["regions", "any", "local", "cut", "outside"],
    ["regions", "first", "on", "none", "shell"],
    ["regions", "any", "on", "paused", "sql"],
    ["regions", "first", "remote_apply", "slow", "sql"],
    ["standbys", "first", "local", "cut", "sql"],
    ["standbys", "async", "on", "slow", "lab"],
    ["standbys", "first", "on", "slow", "lab"],
    ["standbys", "any", "local", "cut", "lab"],
    ["regions", "async", "on", "cut", "lab"],
];

const OWN_ROWS: usize = 100;
const LABS_ROWS: &str = "SELECT client, seq FROM replab.writes";

pub fn generate() -> Vec<Test> {
    let mut tests = Vec::new();
    for (number, situation) in SITUATIONS.into_iter().enumerate() {
        let tier = if number < 2 { Tier::Short } else { Tier::Extended };
        let declaration = Declaration::of(tier).servers(DOCKER_LAB_SERVERS);
        let run = move || on_two_workers(Box::pin(run(situation)));
        tests.push(Test::new(
            format!("prediction/{}", situation.join("-")),
            declaration,
            run,
        ));
    }
    tests
}

#[lab_test(ci)]
fn situations_cover_every_pair() {
    let factors: [&[&str]; 5] = [&TOPOLOGIES, &RULES, &LEVELS, &FAULTS, &WRITERS];
    for second in 0..factors.len() {
        for first in 0..second {
            let pairs = BTreeSet::from(SITUATIONS.map(|row| (row[first], row[second])));
            assert_eq!(pairs.len(), factors[first].len() * factors[second].len(), "{pairs:?}");
        }
    }
}

/// The texts of the four numbers.
#[derive(Debug)]
struct Numbers {
    latency: String,
    rate: String,
    lag: String,
    /// Empty if the screen predicts none.
    loss: String,
}

impl Numbers {
    fn read(harness: &Harness) -> Self {
        let screen = picture(&harness.session.lab, &view(), (160, 45));
        let is_summary = |line: &&str| line.contains("latency ") && line.contains("  commits ");
        let line = screen.lines().find(is_summary).expect(&screen);
        let after = |label: &str| {
            let (_, rest) = line.split_once(label)?;
            Some(rest.split("  ").next().unwrap().trim().to_owned())
        };
        Self {
            latency: after("latency ").expect(line),
            rate: after("commits ").expect(line),
            lag: after("lag ").expect(line),
            loss: after(" would lose ").unwrap_or_default(),
        }
    }
}

fn number_in(text: &str) -> f64 {
    let digits: String = text.chars().filter(|c| c.is_ascii_digit() || *c == '.').collect();
    digits.parse().unwrap_or_else(|_| panic!("no number in {text}"))
}

/// What the failover did.
#[derive(Clone, Copy, Debug)]
struct Outcome {
    /// Acknowledged rows of the lab's clients that the new primary never gets.
    lost: usize,
    /// The same for the user's rows.
    own_lost: usize,
    /// Whether the commits waited for a standby.
    is_synchronous: bool,
    /// By how many writes an estimate may be off, because clients kept writing after it was read.
    tolerance: f64,
}

fn is_right(loss: &str, outcome: Outcome) -> bool {
    let Outcome { lost, own_lost, .. } = outcome;
    let is_close = |estimate: f64| (estimate - lost as f64).abs() <= outcome.tolerance + lost as f64 / 10.0;
    match loss {
        "nothing" => lost + own_lost == 0,
        "no synchronous commit" => lost == 0 && (own_lost == 0 || !outcome.is_synchronous),
        _ if loss.ends_with("of WAL") => is_close(0.0),
        _ if loss.ends_with("or more") || loss.ends_with('+') => is_close(number_in(loss)),
        _ => is_close(number_in(loss)) && own_lost == 0,
    }
}

#[lab_test(ci)]
fn wrong_predictions_are_noticed() {
    for (loss, lost, own_lost) in [
        ("nothing", 1, 0),
        ("~0 writes", 0, 1),
        ("~80 writes", 160, 0),
        ("~80 writes or more", 10, 0),
        ("no synchronous commit", 0, 1),
    ] {
        let outcome = Outcome {
            lost,
            own_lost,
            is_synchronous: true,
            tolerance: 5.0,
        };
        assert!(!is_right(loss, outcome), "{loss}");
    }
}

async fn start_lab(topology: &str) -> Option<Harness> {
    let mut cluster = Topology::primary_with_standbys(2);
    match topology {
        "cascade" => cluster.nodes[2].upstream = Some(cluster.nodes[1].name.clone()),
        "primaries" => cluster = Topology::with_primaries(2, 1),
        "regions" => cluster = replab_scenario::load_topology(Path::new(topology)).unwrap(),
        _ => {}
    }
    Harness::of_processes_on(POSTGRES, cluster, WriterPlan::default()).await
}

async fn command_in(harness: &mut Harness, group: usize, text: &str) {
    let group = harness.session.lab.group_at(group).group_name.clone();
    let command = text.parse::<Command>().unwrap().for_group(group.as_ref());
    harness.command(&command.to_string()).await;
}

async fn pause_all(harness: &mut Harness) {
    for group in 0..harness.session.lab.group_count() {
        command_in(harness, group, "pause").await;
    }
    harness.sync_ledger().await;
}

/// Waits for twice this many of the writer's reports, of which there are four a second.
async fn observe(harness: &mut Harness, rounds: usize) {
    for _ in 0..rounds {
        harness.sync_ledger().await;
    }
}

async fn set_up(harness: &mut Harness, primary: &str, [_, rule, level, fault, writer]: [&str; 5]) {
    let model = harness.model();
    let standbys = model.group.standbys_of(model.group.primary.as_ref().unwrap());
    let standbys: Vec<String> = standbys.map(|node| node.name.to_string()).collect();

    let create = "CREATE TABLE replab.own (n int); GRANT ALL ON replab.own TO PUBLIC";
    harness.psql(primary, create).await;
    if rule != "async" {
        command_in(harness, 0, &format!("sync {rule} 1 ({})", standbys.join(", "))).await;
    }
    if writer == "lab" {
        command_in(harness, 0, &format!("commit {level}")).await;
    } else {
        pause_all(harness).await;
    }
    observe(harness, 3).await;

    for standby in standbys {
        let command = match fault {
            "cut" => format!("cut {primary} {standby}"),
            "slow" => format!("slow {primary} {standby} 400ms"),
            "paused" => format!("replay pause {standby}"),
            _ => continue,
        };
        harness.command(&command).await;
    }
    observe(harness, 6).await;
}

async fn write_own_rows(harness: &mut Harness, primary: &str, level: &str, writer: &str) {
    let sql = format!("SET synchronous_commit = {level}; INSERT INTO replab.own SELECT generate_series(1, {OWN_ROWS})");
    let psql = format!("psql -d lab -c '{sql}'");
    harness.listen();
    match writer {
        "sql" => drop(harness.command(&format!("sql {primary} {sql}")).await),
        "shell" => drop(harness.try_shell(primary, &psql).await.unwrap()),
        _ => {
            let mut client = tokio::process::Command::from(harness.run(&psql));
            assert!(harness.during(client.status(), |_| ()).await.unwrap().success());
        }
    }
    observe(harness, 2).await;
}

/// The rows that each group's clients have written to its primary.
async fn count_written_rows(harness: &mut Harness) -> f64 {
    let mut rows = 0.0;
    for group in 0..harness.session.lab.group_count() {
        let primary = harness.session.lab.group_at(group).primary.clone().unwrap();
        let (first, last) = client_id_range_of(group).into_inner();
        let query = format!("SELECT count(*) FROM replab.writes WHERE client BETWEEN {first} AND {last}");
        rows += number_in(&harness.psql(primary.as_str(), &query).await);
    }
    rows
}

/// Reads the screen several times, and compares the rate with the rows that were added in the whole lab meanwhile.
async fn check_rate(harness: &mut Harness) {
    let rows_before = count_written_rows(harness).await;
    let started = Instant::now();
    let mut shown = Vec::new();
    for _ in 0..8 {
        observe(harness, 1).await;
        shown.push(number_in(&Numbers::read(harness).rate));
    }

    let added_rows = count_written_rows(harness).await - rows_before;
    let counted = added_rows / started.elapsed().as_secs_f64();
    let is_close = |rate: &f64| (rate - counted).abs() <= counted * 0.4;
    assert!(shown.iter().all(is_close), "{shown:?} instead of {counted}");
}

/// Counts the acknowledged rows that the new primary lacks, once the other primaries have sent it all that they will.
async fn count_lost_rows(harness: &mut Harness, successor: &str) -> usize {
    pause_all(harness).await;
    let others = harness.session.lab.iter().skip(1);
    let others: Vec<String> = others
        .map(|group| group.primary.as_ref().unwrap().to_string())
        .collect();
    for (number, other) in others.iter().enumerate() {
        let now = harness.psql(other, "SELECT now()").await;
        let has_caught_up = format!("SELECT at > '{now}' FROM replab.heartbeat WHERE id = {}", number + 2);
        harness.until_psql(successor, &has_caught_up, "t").await;
    }

    let mut acknowledged = Vec::new();
    for (client, ranges) in harness.session.lab.groups.iter().flat_map(|group| &group.ledger.acked) {
        let numbers = ranges.as_slice().iter().flat_map(|(first, last)| *first..=*last);
        acknowledged.extend(numbers.map(|number| format!("{client}|{number}")));
    }
    let rows = harness.psql(successor, LABS_ROWS).await;
    let present: BTreeSet<&str> = rows.lines().collect();
    acknowledged.iter().filter(|id| !present.contains(id.as_str())).count()
}

async fn run(situation: [&str; 5]) {
    let [topology, rule, level, fault, writer] = situation;
    let Some(mut harness) = Box::pin(start_lab(topology)).await else {
        return;
    };
    let primary = harness.model().primary.as_ref().unwrap().to_string();
    let groups = harness.session.lab.group_count();
    let is_synchronous = rule != "async" && level != "local";

    set_up(&mut harness, &primary, situation).await;
    if writer == "lab" {
        check_rate(&mut harness).await;
    } else {
        write_own_rows(&mut harness, &primary, level, writer).await;
    }

    let mut numbers = Numbers::read(&harness);
    let read_at = Instant::now();
    harness.command(&format!("kill {primary}")).await;
    if groups > 1 {
        // Several groups have no common failover, so the prediction only appears once a primary has failed.
        assert_eq!(numbers.loss, "");
        observe(&mut harness, 1).await;
        numbers.loss = Numbers::read(&harness).loss;
    }
    // The last sample is up to a quarter of a second old, and each group writes 20 rows a second.
    let tolerance = (read_at.elapsed().as_secs_f64() + 0.3) * 20.0 * groups as f64;
    command_in(&mut harness, 0, "failover").await;
    harness
        .until_true("no command", |model: LabModel| model.shared.ops.is_empty())
        .await;

    let successor = harness.model().primary.as_ref().unwrap().to_string();
    let own_rows = harness.psql(&successor, "TABLE replab.own").await.lines().count();
    let outcome = Outcome {
        lost: count_lost_rows(&mut harness, &successor).await,
        own_lost: if writer == "lab" { 0 } else { OWN_ROWS - own_rows },
        is_synchronous,
        tolerance,
    };
    println!("{numbers:?}\n{outcome:?}");
    assert!(is_right(&numbers.loss, outcome));
    if is_synchronous && groups == 1 {
        assert!(["nothing", "no synchronous commit"].contains(&numbers.loss.as_str()));
    }

    let is_stuck = fault == "cut" || (fault == "paused" && level == "remote_apply");
    assert_eq!(
        numbers.latency == "blocked",
        writer == "lab" && is_synchronous && is_stuck
    );
    if ["cut", "paused"].contains(&fault) {
        assert!(number_in(&numbers.lag) > 0.0 && !numbers.lag.starts_with('<'));
    }
    harness.close().await;
}

async fn fail_over(harness: &mut Harness) -> String {
    harness.command("kill p").await;
    harness.command("failover").await;
    harness.model().primary.as_ref().unwrap().to_string()
}

#[lab_test(short)]
async fn a_cancelled_wait_does_not_look_free() {
    let Some(mut harness) = Box::pin(start_lab("standbys")).await else {
        return;
    };
    set_up(&mut harness, "p", ["standbys", "first", "on", "cut", "outside"]).await;
    harness.listen();
    let insert = harness.run("psql -d lab -c 'INSERT INTO replab.own VALUES (1)'");
    let mut client = tokio::process::Command::from(insert).spawn().unwrap();
    let is_blocked = |model: LabModel| matches!(model.situation(), Situation::Blocked { commits: 1, .. });
    harness.until_true("the blocked commit", is_blocked).await;

    harness.command("cancel").await;
    assert!(harness.during(client.wait(), |_| ()).await.unwrap().success());
    observe(&mut harness, 2).await;
    let loss = Numbers::read(&harness).loss;
    assert!(loss.ends_with("of WAL"), "{loss}");

    let successor = fail_over(&mut harness).await;
    assert_eq!(harness.psql(&successor, "SELECT count(*) FROM replab.own").await, "0");
    assert_eq!(harness.until("the count", lost_own_rows).await, 1);
    harness.close().await;
}

/// How many rows of the user's the state line reports as lost.
fn lost_own_rows(model: LabModel) -> Option<u64> {
    match model.situation() {
        Situation::LostWrites(Some(_), work) => Some(work.transactions?.rows()),
        _ => None,
    }
}

/// With `commit off`, a crash loses the commits of up to one interval of the heartbeat, which flushes the WAL.
#[lab_test(short)]
async fn commit_off_does_not_look_free() {
    let Some(mut harness) = Box::pin(start_lab("standbys")).await else {
        return;
    };
    harness.command("commit off").await;
    harness.command("rate 200").await;
    observe(&mut harness, 4).await;
    for _ in 0..5 {
        observe(&mut harness, 1).await;
        let loss = Numbers::read(&harness).loss;
        assert!(number_in(&loss) >= 3.0, "{loss}");
    }

    fail_over(&mut harness).await;
    let situation = harness.model().situation();
    assert!(matches!(situation, Situation::LostWrites(Some(_), _)), "{situation:?}");
    harness.close().await;
}

#[lab_test(short)]
async fn commit_off_loses_nothing_in_a_clean_shutdown() {
    let Some(mut harness) = Box::pin(start_lab("standbys")).await else {
        return;
    };
    harness.command("commit off").await;
    harness.command("rate 200").await;
    observe(&mut harness, 4).await;
    harness.command("stop p").await;
    harness.command("failover").await;

    let situation = harness.model().situation();
    assert!(matches!(situation, Situation::FailedOver(..)), "{situation:?}");
    let successor = harness.model().primary.as_ref().unwrap().to_string();
    assert_eq!(count_lost_rows(&mut harness, &successor).await, 0);
    harness.close().await;
}

#[lab_test(short)]
async fn verify_counts_the_commits_that_have_opted_out() {
    let Some(mut harness) = Box::pin(start_lab("standbys")).await else {
        return;
    };
    set_up(&mut harness, "p", ["standbys", "first", "on", "cut", "lab"]).await;
    write_own_rows(&mut harness, "p", "local", "sql").await;
    let successor = fail_over(&mut harness).await;
    harness.command("verify").await;

    assert_eq!(harness.psql(&successor, "SELECT count(*) FROM replab.own").await, "0");
    assert_eq!(lost_own_rows(harness.model()), Some(100));
    harness.close().await;
}
