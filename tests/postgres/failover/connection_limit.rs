//! A server at its connection limit still answers, so it counts as alive; failover works when it dies.

use std::time::Duration;

use replab_cluster::journal::EntryKind;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_pg::sql::{CONTROL_ROLE, DATABASE};
use tokio_postgres::{Client, NoTls};

use crate::support::harness::{Harness, name};

/// Takes every session that the server has left.
async fn fill(harness: &Harness, node: &str) -> Vec<Client> {
    let address = harness
        .session
        .context
        .runtime
        .control_address(&name(node))
        .await
        .unwrap();
    let mut config = tokio_postgres::Config::new();
    config
        .host(address.ip().to_string())
        .port(address.port())
        .user(CONTROL_ROLE)
        .dbname(DATABASE);
    config.password(harness.session.context.passwords.control.reveal());
    let mut clients = Vec::new();

    loop {
        match config.connect(NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                clients.push(client);
            }
            Err(why) if why.code().is_some_and(|code| code.code() == "53300") => return clients,
            Err(why) => panic!("{why}"),
        }
    }
}

#[lab_test(multi_thread)]
async fn a_full_primary_counts_as_alive() {
    let quiet = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(1), quiet).await else {
        return;
    };
    for setting in ["max_connections = 20", "superuser_reserved_connections = 0"] {
        harness.command(&format!("file p postgresql.conf {setting}")).await;
    }

    harness.command("restart p").await;
    let clients = fill(&harness, "p").await;
    assert!(clients.len() > 5, "{}", clients.len());
    harness.command("auto-failover on timeout 1s").await;
    harness.until_entry(EntryKind::ProbeRefused, Tone::Warn).await;

    // Twice its timeout.
    harness
        .during(tokio::time::sleep(Duration::from_secs(2)), |m| {
            assert!(m.handovers.is_empty());
        })
        .await;
    harness.command("kill p").await;
    harness
        .until_true("s1 to take over", |m| m.primary == Some(name("s1")))
        .await;
    drop(clients);
    harness.close().await;
}
