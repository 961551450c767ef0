//! Containers that can't reach this host.

use std::time::Duration;

use super::{arrives, blocked};
use crate::kit::firewall::Firewall;
use crate::kit::house::bare;
use crate::kit::stage::{Stage, name};
use replab::model::Model;
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::topology::Topology;
use replab::runtime::docker::Relays;

use bollard::query_parameters::KillContainerOptionsBuilder;

/// A firewall drops traffic from containers to this host, so the lab uses sidecar relays and says so. Killing the sidecar cuts all links until
/// it is replaced.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn containers_that_cannot_reach_the_host_have_their_relays_beside_them() {
    if !Firewall::can_be() {
        return;
    }
    let walled = Stage::in_docker_walled(18, Relays::Auto, Topology::primary_with(2), WriterPlan::default()).await;
    let Some((mut stage, _way, _firewall)) = walled else { return };
    let why = stage.model().shared.platform.relays_beside.clone().expect("they are beside the nodes");
    assert!(why.contains("reaches this host at") && stage.model().shared.platform.direct_links.is_none(), "{why}");
    stage.command("heartbeat off").await;
    stage.command("cut p s1").await;
    blocked(&mut stage, &["s1"]).await;
    let helper = format!("replab-{}-relay-helper", stage.model().shared.lab);
    let kill = KillContainerOptionsBuilder::new().signal("SIGKILL").build();
    bare().await.expect("an engine").kill_container(&helper, Some(kill)).await.unwrap();
    stage
        .until_so("they are back", |m| {
            m.shared.journal.entries().any(|e| e.text.contains("a new container carries the links"))
        })
        .await;
    blocked(&mut stage, &["s1"]).await;
    stage.command("heal").await;
    arrives(&mut stage, &["s1", "s2"]).await;
    stage.close().await;
}

/// The same where relays must be on the host: the lab comes up with direct links, says why, and refuses their faults.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn containers_that_cannot_reach_the_host_are_linked_directly() {
    if !Firewall::can_be() {
        return;
    }
    let walled = Stage::in_docker_walled(17, Relays::Here, Topology::primary_with(2), WriterPlan::default()).await;
    let Some((mut stage, _way, firewall)) = walled else { return };
    let why = stage.model().shared.platform.direct_links.clone().expect("the links are direct");
    assert!(why.contains("reaches this host at") && why.contains("Allow TCP from the lab's network"), "{why}");
    assert!(stage.journal().contains("links between nodes are direct and can't be faulted"), "{}", stage.journal());
    stage.command("heartbeat off").await;
    arrives(&mut stage, &["s1", "s2"]).await;
    for fault in ["cut p s1", "isolate s1", "slow p s1 80ms"] {
        let refused = stage.try_command(fault).await.unwrap_err();
        assert!(refused.contains("they are direct: no connection of s"), "{refused}");
    }
    // Traffic from the host to containers still passes, so client link faults work.
    stage.command("slow client p 80ms").await;
    stage.until_so("slow writes", |m| m.writer.pulse.p50_us.is_some_and(|us| us > 160_000)).await;
    stage.command("heal").await;
    stage.command("follow s2 s1").await;
    arrives(&mut stage, &["s2"]).await;
    drop(firewall);
    stage.command("reset").await;
    stage.command("heartbeat off").await;
    assert_eq!(stage.model().shared.platform.direct_links, None, "once they can, they have relays");
    stage.command("cut p s1").await;
    blocked(&mut stage, &["s1"]).await;
    stage.close().await;
}

/// A firewall that appears later is reported as the reason why a standby can't reach its new upstream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn a_firewall_that_comes_later_is_told() {
    if !Firewall::can_be() {
        return;
    }
    let Some(mut stage) = Stage::in_docker(18, Topology::primary_with(2), WriterPlan::default()).await else { return };
    let firewall = Firewall::around(&stage.model().shared.lab).await;
    stage.command("kill p").await;
    stage.command("failover").await;
    let why = "no connection of s2 has reached this host, though nothing is wrong with its link to s1; a firewall";
    let journal = stage.journal();
    assert!(journal.contains(why) && journal.contains("sudo iptables -I INPUT"), "{journal}");
    drop(firewall);
    stage.close().await;
}

/// A standby that has given up on a frozen upstream connects again and gets no answer: it has reached this host all the same.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn a_frozen_upstream_is_no_firewall() {
    let Some(mut stage) = Stage::in_docker(18, Topology::primary_with(1), WriterPlan::default()).await else { return };
    stage.command("set wal_receiver_timeout 2s").await;
    let given_up = |m: Model| {
        let node = m.node(&name("s1"));
        node.is_some_and(|n| n.logs.iter().any(|l| l.line.text.contains("terminating walreceiver due to timeout")))
    };
    stage.until_psql("s1", "SHOW wal_receiver_timeout", "2s").await;
    stage.command("freeze p").await;
    stage.until_so("s1 to give up", given_up).await;
    // It connects again, and is asked what it does some seconds later.
    stage.during(tokio::time::sleep(Duration::from_secs(9)), |_| ()).await;
    let connecting = "SELECT count(*) FROM pg_stat_activity WHERE lower(wait_event) = 'libpqwalreceiverconnect'";
    stage.until_psql("s1", connecting, "1").await;
    assert!(!stage.journal().contains("has reached this host"), "{}", stage.journal());
    stage.command("thaw p").await;
    stage.close().await;
}
