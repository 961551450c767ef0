//! Seeded runs that mix wrong actions by hand with the lab's commands. After each step `oracle` checks what the lab says.

use std::collections::BTreeMap;

use replab_cluster::journal::Actor;
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::tone::Tone;
use replab_data::work::writer::{Rate, WriterPlan};

use super::oracle::{NODES, TABLES, check_status, recovery_states};
use crate::support::harness::Harness;
use crate::support::patroni::INSTALLED;

const ROUNDS: u32 = 3;
/// After so many steps little is left of a cluster, and it is reset.
const STEPS: u32 = 8;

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

/// The same for mistakes that log no error.
const SILENT_MISTAKES: [&str; 4] = [
    "set_and_reload recovery_min_apply_delay 1h",
    "set_and_reload synchronous_standby_names nobody",
    "set_and_reload default_transaction_read_only on",
    // Replay of the TRUNCATE waits for the lock. On a primary the TRUNCATE fails.
    "set_and_reload max_standby_streaming_delay -1; hold 'SELECT FROM public.other'; \
     psql -h $P_HOST -p $P_PORT -c 'SET lock_timeout = 500' -c 'SET synchronous_commit = local' -c 'TRUNCATE public.other'",
];

/// Mistakes with the subscription of x to p, each with its node. At first only `notes` is published.
const SUBSCRIPTION_MISTAKES: [(&str, &str); 9] = [
    ("p", "psql -c 'ALTER PUBLICATION pub ADD TABLE public.tags'"),
    ("p", "psql -c 'ALTER TABLE public.notes ADD extra int'"),
    (
        "p",
        "psql -c 'DROP PUBLICATION pub' -c 'CREATE PUBLICATION pub FOR TABLE public.notes, public.tags'",
    ),
    ("x", "psql -c 'ALTER SUBSCRIPTION sub DISABLE'"),
    (
        "x",
        "psql -c 'ALTER SUBSCRIPTION sub SET PUBLICATION replab WITH (refresh = false)'",
    ),
    (
        "x",
        "psql -c 'SET lock_timeout = 500' -c 'ALTER TABLE notes ADD CHECK (id < 0) NOT VALID'",
    ),
    ("x", "hold 'LOCK notes IN SHARE MODE'"),
    (
        "x",
        "hold 'LOCK tags IN SHARE MODE'; psql -h $P_HOST -p $P_PORT lab -c 'ALTER PUBLICATION pub ADD TABLE public.tags' \
           && psql -c 'ALTER SUBSCRIPTION sub REFRESH PUBLICATION'",
    ),
    (
        "x",
        "psql -c \"ALTER SUBSCRIPTION sub CONNECTION 'host=$S1_HOST port=$S1_PORT dbname=lab user=replab'\"",
    ),
];

/// Mistakes on any node under Patroni.
const PATRONI_MISTAKES: [&str; 7] = [
    "patronictl pause",
    "patronictl edit-config -q --force -s synchronous_mode=on -s synchronous_mode_strict=true",
    "sed -i 's/nofailover: false/nofailover: true/' ~/patroni.yml; patronictl reload lab --force",
    "sed -i /replication/d pg_hba.conf; pg_ctl reload; psql -c 'SELECT pg_terminate_backend(pid) FROM pg_stat_replication'",
    "pg_ctl stop -m immediate",
    "pg_ctl promote -t 3",
    "etcdctl del /service/lab/leader",
];
const PATRONI_COMMANDS: [&str; 5] = ["switchover A", "kill A", "patroni kill A", "heal", "heal"];

/// `hold` keeps a transaction with this statement open, until the server ends.
const FUNCTIONS: &str = "cd $PGDATA; start() { pg_ctl start -t 3; }; stop() { pg_ctl stop -m fast -t 10; }; restart() { stop; start; }; \
    set_and_reload() { echo \"$1 = '$2'\" >> postgresql.auto.conf; pg_ctl reload; }; \
    hold() { psql -c BEGIN -c \"$1\" -c '\\! touch ~/held' -c 'SELECT pg_sleep(600)' > /dev/null 2>&1 < /dev/null & \
    for n in $(seq 30); do rm ~/held && break; sleep 0.1; done; }";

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
    seed_1;
    seed_2 [as_processes: Nightly];
    seed_3 [as_processes: Nightly];
    seed_4 [as_processes: Nightly];
    subscriber_seed_1;
    subscriber_seed_2 [as_processes: Nightly];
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

async fn subscriber_seed_1(harness: Harness) {
    play_with_subscriber(harness, 1).await;
}

async fn subscriber_seed_2(harness: Harness) {
    play_with_subscriber(harness, 2).await;
}

#[lab_test(extended, multi_thread)]
async fn patroni_seed_1() {
    play_under_patroni(1).await;
}

#[lab_test(nightly, multi_thread)]
async fn patroni_seed_2() {
    play_under_patroni(2).await;
}

/// `MISTAKES_SEED=100` adds 100 to each seed.
fn generator(seed: u64) -> fastrand::Rng {
    let offset: u64 = std::env::var("MISTAKES_SEED").map_or(0, |text| text.parse().unwrap());
    fastrand::Rng::with_seed(seed + offset)
}

async fn create_tables(harness: &mut Harness, node: &str) {
    for table in TABLES.into_iter().chain(["other"]) {
        harness
            .psql(node, &format!("CREATE TABLE public.{table} (id int PRIMARY KEY)"))
            .await;
    }
}

async fn make_mistake(harness: &mut Harness, node: &str, mistake: &str) {
    println!("{node}$ {mistake}");
    harness
        .command(&format!("shell {node} {FUNCTIONS}; {mistake}; true"))
        .await;
}

async fn play(mut harness: Harness, seed: u64) {
    let mut rng = generator(seed);
    for round in 0..ROUNDS {
        if round > 0 {
            harness.command("reset").await;
        }
        create_tables(&mut harness, "p").await;
        for command in ["archive on", "restart p", "backup b1", "archive switch"] {
            harness.command(command).await;
        }

        for _ in 0..STEPS {
            let mut nodes = NODES;
            rng.shuffle(&mut nodes);
            match rng.u32(..6) {
                0 | 1 => make_mistake(&mut harness, nodes[0], rng.choice(MISTAKES).unwrap()).await,
                2 => make_mistake(&mut harness, nodes[0], rng.choice(SILENT_MISTAKES).unwrap()).await,
                _ => {
                    let command = rng.choice(COMMANDS).unwrap();
                    check_command(&mut harness, &command.replace('A', nodes[0]).replace('B', nodes[1])).await;
                }
            }
            check_status(&mut harness).await;
        }
    }

    println!("{}", harness.journal());
    harness.close().await;
}

/// The first mistake usually stops the subscription, so each round has only two.
async fn play_with_subscriber(mut harness: Harness, seed: u64) {
    let subscribe = "psql -c \"CREATE SUBSCRIPTION sub CONNECTION 'host=$P_HOST port=$P_PORT dbname=lab user=replab' PUBLICATION pub\"";
    let mut rng = generator(seed);
    let mut mistakes = SUBSCRIPTION_MISTAKES;
    rng.shuffle(&mut mistakes);
    for (round, pair) in mistakes.chunks(2).enumerate() {
        if round > 0 {
            harness.command("reset").await;
        }
        harness.command("add x fresh").await;
        create_tables(&mut harness, "p").await;
        create_tables(&mut harness, "x").await;
        harness.psql("p", "CREATE PUBLICATION pub FOR TABLE public.notes").await;
        harness.command(&format!("shell x {subscribe}")).await;
        harness
            .until_psql("x", "SELECT srsubstate FROM pg_subscription_rel", "r")
            .await;
        check_status(&mut harness).await;

        for (node, mistake) in pair {
            make_mistake(&mut harness, node, mistake).await;
            check_status(&mut harness).await;
        }
        println!("{}", harness.journal());
    }
    harness.close().await;
}

async fn play_under_patroni(seed: u64) {
    let topology = Topology::under_patroni(PatroniPlan {
        etcd_members: 1,
        haproxy: false,
    });
    let Some(mut harness) = Harness::under_patroni(INSTALLED, (topology, WriterPlan::default()), None).await else {
        return;
    };
    create_tables(&mut harness, "p").await;

    let mut rng = generator(seed);
    for _ in 0..STEPS {
        let node = rng.choice(NODES).unwrap();
        match rng.u32(..4) {
            0 => make_mistake(&mut harness, node, rng.choice(SILENT_MISTAKES).unwrap()).await,
            1 | 2 => make_mistake(&mut harness, node, rng.choice(PATRONI_MISTAKES).unwrap()).await,
            _ => {
                let command = rng.choice(PATRONI_COMMANDS).unwrap().replace('A', node);
                println!("{command}: {:?}", harness.try_command(&command).await);
            }
        }
        check_status(&mut harness).await;
    }

    println!("{}", harness.journal());
    harness.close().await;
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
