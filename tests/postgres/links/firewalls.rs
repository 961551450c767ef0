//! Containers that can't reach this host.

use std::time::Duration;

use bollard::query_parameters::KillContainerOptionsBuilder;
use replab_cluster::journal::EntryKind;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_runtime::docker::RelayMode;

use super::{arrives, blocked};
use crate::support::env::raw_engine;
use crate::support::firewall::Firewall;
use crate::support::harness::{Harness, name};
use crate::support::journal::HasJournal as _;

/// A firewall drops traffic from containers to this host, so the lab uses sidecar relays and says so. Killing the
/// sidecar cuts all links until it is replaced.
#[lab_test(extended, multi_thread)]
async fn firewalled_containers_use_sidecar_relays() {
    if !Firewall::is_available() {
        return;
    }

    let walled = Harness::in_docker_firewalled(
        18,
        RelayMode::Auto,
        Topology::primary_with_standbys(2),
        WriterPlan::default(),
    )
    .await;
    let Some((mut harness, _proxy, _firewall)) = walled else {
        return;
    };

    let why = harness
        .model()
        .shared
        .platform
        .sidecar_reason
        .clone()
        .expect("the relays run as a sidecar");

    assert!(
        why.contains("is reaching this host at") && harness.model().shared.platform.direct_links.is_none(),
        "{why}"
    );
    harness.command("heartbeat off").await;
    harness.command("cut p s1").await;
    blocked(&mut harness, &["s1"]).await;
    let helper = format!("replab-{}-relay-helper", harness.model().shared.lab);
    let kill = KillContainerOptionsBuilder::new().signal("SIGKILL").build();
    raw_engine()
        .await
        .expect("an engine")
        .kill_container(&helper, Some(kill))
        .await
        .unwrap();

    harness.until_entry(EntryKind::RelayContainer, Tone::Good).await;
    blocked(&mut harness, &["s1"]).await;
    harness.command("heal").await;
    arrives(&mut harness, &["s1", "s2"]).await;
    harness.close().await;
}

/// The same where relays must be on the host: the lab comes up with direct links, says why, and refuses their faults.
#[lab_test(extended, multi_thread)]
async fn containers_that_cannot_reach_the_host_are_linked_directly() {
    if !Firewall::is_available() {
        return;
    }

    let walled = Harness::in_docker_firewalled(
        17,
        RelayMode::Host,
        Topology::primary_with_standbys(2),
        WriterPlan::default(),
    )
    .await;
    let Some((mut harness, _proxy, firewall)) = walled else {
        return;
    };

    let why = harness
        .model()
        .shared
        .platform
        .direct_links
        .clone()
        .expect("the links are direct");

    assert!(
        why.contains("is reaching this host at") && why.contains("Allow TCP from the lab's network"),
        "{why}"
    );
    harness.assert_entry(EntryKind::Platform, Tone::Warn);
    harness.command("heartbeat off").await;
    arrives(&mut harness, &["s1", "s2"]).await;
    for fault in ["cut p s1", "isolate s1", "slow p s1 80ms"] {
        let refused = harness.try_command(fault).await.unwrap_err();
        assert!(refused.contains("they are direct: no connection from s"), "{refused}");
    }

    // Traffic from the host to containers still passes, so client link faults work.
    harness.command("slow client p 80ms").await;
    harness
        .until_true("slow writes", |m| m.writer.pulse.p50_us.is_some_and(|us| us > 160_000))
        .await;
    harness.command("heal").await;
    harness.command("follow s2 s1").await;
    arrives(&mut harness, &["s2"]).await;
    drop(firewall);
    harness.command("reset").await;
    harness.command("heartbeat off").await;
    assert_eq!(
        harness.model().shared.platform.direct_links,
        None,
        "once they can, they have relays"
    );
    harness.command("cut p s1").await;
    blocked(&mut harness, &["s1"]).await;
    harness.close().await;
}

/// A firewall that appears later is reported as the reason why a standby can't reach its new upstream.
#[lab_test(extended, multi_thread)]
async fn late_firewall_is_reported() {
    if !Firewall::is_available() {
        return;
    }

    let Some(mut harness) = Harness::in_docker(18, Topology::primary_with_standbys(2), WriterPlan::default()).await
    else {
        return;
    };

    let firewall = Firewall::around(&harness.model().shared.lab).await;
    harness.command("kill p").await;
    harness.command("failover").await;

    harness.assert_mentions("sudo iptables -I INPUT");
    drop(firewall);
    harness.close().await;
}

/// A standby that has given up on a frozen upstream connects again and gets no answer: it has reached this host all the
/// same.
#[lab_test(extended, multi_thread)]
async fn frozen_upstream_is_not_a_firewall() {
    let Some(mut harness) = Harness::in_docker(18, Topology::primary_with_standbys(1), WriterPlan::default()).await
    else {
        return;
    };

    harness.command("set wal_receiver_timeout 2s").await;
    let given_up = |m: LabModel| {
        let node = m.node(&name("s1"));
        node.is_some_and(|n| {
            n.logs
                .iter()
                .any(|l| l.line.text.contains("terminating walreceiver due to timeout"))
        })
    };
    harness.until_psql("s1", "SHOW wal_receiver_timeout", "2s").await;
    harness.command("freeze p").await;
    harness.until_true("s1 to give up", given_up).await;

    // It connects again, and is asked what it does some seconds later.
    harness.during(tokio::time::sleep(Duration::from_secs(9)), |_| ()).await;
    let connecting = "SELECT count(*) FROM pg_stat_activity WHERE lower(wait_event) = 'libpqwalreceiverconnect'";
    harness.until_psql("s1", connecting, "1").await;
    assert_eq!(harness.count(&EntryKind::HostReachability), 0, "{}", harness.journal());
    harness.command("thaw p").await;
    harness.close().await;
}
