//! Seeded runs that mix wrong actions by hand with the lab's commands. After each step an oracle checks what the lab
//! says. It asks the servers with `psql`, and reads their logs itself.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use replab_model::NodeName;
use replab_model::cluster::command::Rate;
use replab_model::cluster::journal::{Actor, Tone};
use replab_model::cluster::messages::WriterPlan;
use replab_model::diagnosis::explanation::NodeStatus;

use crate::support::harness::Harness;

const NODES: [&str; 3] = ["p", "s1", "s2"];
const ROUNDS: u32 = 3;
/// After so many steps little is left of a cluster, and it is reset.
const STEPS: u32 = 8;
/// The lab must have noticed within this time, also on a busy machine.
const NOTICE_WITHIN: Duration = Duration::from_secs(20);
const PSQL_WITHIN: Duration = Duration::from_secs(5);

/// What a user may type on any node. `pg_ctl` waits only briefly, because the server may never accept connections.
const MISTAKES: [&str; 17] = [
    "echo 'shared_bufers = 1GB' >> postgresql.conf; restart",
    "echo 'max_connections = 30' >> postgresql.auto.conf; restart",
    "echo 'max_connections = 300' >> postgresql.auto.conf; restart",
    "echo 'hot_standby = off' >> postgresql.conf; restart",
    "echo \"primary_slot_name = 'other'\" >> postgresql.auto.conf; pg_ctl reload",
    "echo \"primary_conninfo = 'host=$P_HOST port=$P_PORT user=replab_repl password=no'\" >> postgresql.auto.conf; pg_ctl reload",
    "printf '%s\\n' 'recovery_target = immediate' 'recovery_target_action = promote' >> postgresql.conf; restart",
    "sed -i /replication/d pg_hba.conf; restart",
    "rm standby.signal; restart",
    "touch standby.signal; restart",
    "cp $BACKUPS/b1/postgresql.auto.conf .; restart",
    "stop; rm pg_wal/0*; start",
    "stop; rm -rf ./*; cp -R $BACKUPS/b1/. .; touch recovery.signal; \
     echo \"restore_command = 'cp $ARCHIVE/%f %p'\" >> postgresql.auto.conf; start",
    "psql -c 'SELECT pg_terminate_backend(active_pid, 1000), pg_drop_replication_slot(slot_name) FROM pg_replication_slots'",
    "psql -c 'SELECT pg_wal_replay_pause()'",
    "pg_ctl promote -t 3",
    "pg_ctl stop -m immediate",
];
const FUNCTIONS: &str =
    "cd $PGDATA; start() { pg_ctl start -t 3; }; stop() { pg_ctl stop -m fast -t 10; }; restart() { stop; start; }";

const COMMANDS: [&str; 9] = [
    "switchover A",
    "switchover A",
    "failover",
    "rejoin A",
    "rejoin A",
    "follow A B",
    "restart A",
    "start A",
    "heal",
];

everywhere! { WriterPlan { clients: 2, rate: Rate::PerSecond(20), ..WriterPlan::default() };
    ;
    seed_1
    seed_2
    seed_3
    seed_4
}

async fn seed_1(harness: Harness) {
    play(harness, 1).await;
}

async fn seed_2(harness: Harness) {
    play(harness, 2).await;
}

async fn seed_3(harness: Harness) {
    play(harness, 3).await;
}

async fn seed_4(harness: Harness) {
    play(harness, 4).await;
}

/// `MISTAKES_SEED=100` adds 100 to each seed.
async fn play(mut harness: Harness, seed: u64) {
    let offset: u64 = std::env::var("MISTAKES_SEED").map_or(0, |text| text.parse().unwrap());
    let mut rng = fastrand::Rng::with_seed(seed + offset);
    for round in 0..ROUNDS {
        if round > 0 {
            harness.command("reset").await;
        }
        for command in ["archive on", "restart p", "backup b1", "archive switch"] {
            harness.command(command).await;
        }

        for _ in 0..STEPS {
            let mut nodes = NODES;
            rng.shuffle(&mut nodes);
            if rng.u32(..5) < 2 {
                let mistake = rng.choice(MISTAKES).unwrap();
                harness
                    .command(&format!("shell {} {FUNCTIONS}; {mistake}; true", nodes[0]))
                    .await;
            } else {
                let command = rng.choice(COMMANDS).unwrap();
                let command = command.replace('A', nodes[0]).replace('B', nodes[1]);
                check_command(&mut harness, &command).await;
            }
            check_status(&mut harness).await;
        }
    }

    println!("{}", harness.journal());
    harness.close().await;
}

/// For each node that answers, whether it is in recovery.
async fn recovery_states(harness: &mut Harness) -> BTreeMap<String, bool> {
    let nodes = NODES.map(str::to_owned);
    let answers = harness
        .psql_of_all(&nodes, "SELECT pg_is_in_recovery()", PSQL_WITHIN)
        .await;
    answers
        .into_iter()
        .map(|(node, text)| (node, text.trim() == "t"))
        .collect()
}

/// Runs a command. If it succeeds, it must have announced each new second primary, and each node that no longer answers.
async fn check_command(harness: &mut Harness, command: &str) {
    let before = recovery_states(harness).await;
    let first_entry = harness.model().shared.journal.total_entries_written();
    let old_primary = harness.model().primary.clone();
    if let Err(why) = harness.try_command(command).await {
        println!("{command}: {why}");
        return;
    }

    check_new_standby(harness, command, old_primary, first_entry).await;

    let after = recovery_states(harness).await;
    let primaries = |states: &BTreeMap<String, bool>| states.values().filter(|in_recovery| !**in_recovery).count();
    let has_new_second_primary = primaries(&after) > primaries(&before).max(1);
    let is_harmed = |node: &&str| match (before.get(*node), after.get(*node)) {
        (Some(_), None) => true,
        (Some(true) | None, Some(false)) => has_new_second_primary,
        _ => false,
    };

    for node in NODES.iter().copied().filter(is_harmed) {
        let mut entries = harness.model().shared.journal.entries_since(first_entry);
        let is_announced = entries.any(|entry| {
            entry.actor == Actor::Lab && matches!(entry.tone, Tone::Warn | Tone::Bad) && has_word(&entry.text, node)
        });
        assert!(
            is_announced,
            "`{command}` has harmed {node} silently: {before:?}, then {after:?}\n{}",
            harness.journal()
        );
    }
}

/// The node that a command was to make a standby must stream, unless the command has said that it doesn't.
async fn check_new_standby(harness: &mut Harness, command: &str, old_primary: Option<NodeName>, first_entry: usize) {
    let words: Vec<&str> = command.split(' ').collect();
    let node = match words[0] {
        "switchover" => old_primary.unwrap().to_string(),
        "follow" | "rejoin" => words[1].to_owned(),
        _ => return,
    };

    let mut entries = harness.model().shared.journal.entries_since(first_entry);
    let is_announced = entries.any(|entry| {
        matches!(entry.tone, Tone::Warn | Tone::Bad) && entry.text.contains("stream") && has_word(&entry.text, &node)
    });
    drop(entries);
    if !is_announced {
        harness
            .until_psql(&node, "SELECT status FROM pg_stat_wal_receiver", "streaming")
            .await;
    }
}

fn has_word(text: &str, word: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric()).any(|found| found == word)
}

/// Waits until the oracle finds nothing untrue in the status.
async fn check_status(harness: &mut Harness) {
    let end = Instant::now() + NOTICE_WITHIN;
    loop {
        let Some(untrue) = find_untrue(harness).await else {
            return;
        };
        assert!(
            Instant::now() < end,
            "{untrue}\n{:#?}\n{}",
            harness.session.lab.status(),
            harness.journal()
        );
    }
}

async fn find_untrue(harness: &mut Harness) -> Option<String> {
    let states = recovery_states(harness).await;
    let reported = harness.session.lab.status();
    for node in &reported.nodes {
        let log = harness.raw_log(node.name.as_str()).await;
        if let Some(untrue) = find_stale_evidence(&log, node) {
            return Some(untrue);
        }
    }

    let mut healthy_primaries = 0;
    for node in reported.nodes.iter().filter(|node| node.healthy) {
        let name = node.name.as_str();
        let works = match (node.role.as_deref(), states.get(name)) {
            (Some("restored copy"), Some(_)) => true,
            (Some("primary"), Some(false)) => {
                healthy_primaries += 1;
                healthy_primaries == 1
            }
            (Some("standby"), Some(true)) => replays_upstream(harness, node, &states).await,
            _ => false,
        };
        if !works {
            return Some(format!("{name} is called healthy, and isn't"));
        }
    }
    None
}

/// Whether a standby gets what its upstream has. A primary writes a row for that.
async fn replays_upstream(harness: &mut Harness, node: &NodeStatus, states: &BTreeMap<String, bool>) -> bool {
    let standby = node.name.as_str();
    let streams = "EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";
    let upstream = node.upstream.as_ref().and_then(|up| states.get_key_value(up.as_str()));
    let has_arrived = match upstream {
        Some((upstream, false)) => {
            let mark = fastrand::u32(..);
            let write = format!("CREATE TABLE public.mark{mark} ()");
            harness.psql_within(PSQL_WITHIN, upstream, &write).await;
            format!("to_regclass('public.mark{mark}') IS NOT NULL")
        }
        Some((upstream, true)) => {
            let position = harness.try_psql(upstream, "SELECT pg_last_wal_replay_lsn()").await;
            format!(
                "{streams} AND pg_last_wal_replay_lsn() >= '{}'",
                position.unwrap_or_default()
            )
        }
        // Its upstream can't be asked, or it reads the archive.
        None => format!("{streams} OR current_setting('primary_conninfo') = ''"),
    };

    let end = Instant::now() + Duration::from_secs(2);
    while Instant::now() < end {
        if harness
            .try_psql(standby, &format!("SELECT {has_arrived}"))
            .await
            .as_deref()
            == Ok("t")
        {
            return true;
        }
    }
    false
}

/// Finds an error that the lab quotes, although the node hasn't logged it since its last start.
fn find_stale_evidence(log: &str, node: &NodeStatus) -> Option<String> {
    let with_single_blanks = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let this_run = with_single_blanks(log.rsplit("starting PostgreSQL").next()?);

    let mut evidence = node.problems.iter().flat_map(|problem| &problem.evidence);
    let is_from_log = |line: &str| {
        ["LOG: ", "ERROR: ", "FATAL: ", "PANIC: "]
            .iter()
            .any(|start| line.starts_with(start))
    };
    let stale = evidence.find(|line| is_from_log(line) && !this_run.contains(&with_single_blanks(line)))?;
    Some(format!(
        "{} is explained by a line of an earlier run: {stale}",
        node.name
    ))
}
