//! Connects the clients to the servers: directly, or through a relay while the clients' link to a node has a fault or
//! that node is far away.
//!
//! Clients move before the fault takes effect and after it is healed, if possible while no write
//! is in flight: the outcome of a write must come from the fault, not from the lab's rerouting.

use std::sync::Arc;

use replab_data::NodeName;

use crate::link::{self, Link, client_link_ends, describe_faults};
use crate::workload::ClientConfig;
use crate::{Operation, Result};

/// Creates the relays that clients need after a change of faults, and removes those that they don't need any more.
pub(crate) async fn update_client_relays(op: &Operation) -> Result<()> {
    let lab = &op.lab;
    lab.apply_faults_to_endpoints();
    let mut configs = lab.clients.configs.lock().await;
    for node in lab.node_names() {
        let pair = client_link_ends(&node);
        let writers = configs
            .values_mut()
            .find(|config| config.target.as_ref().is_some_and(|(at, _)| *at == node));
        let has_relay = lab.links().contains_key(&pair);
        let needs_relay = lab.network_conditions().has_fault_or_distance(&pair);

        if needs_relay && !has_relay {
            add_relay(op, writers, &node).await?;
        } else if has_relay && !needs_relay {
            if let Some(writers) = writers {
                let direct_address = lab.runtime.control_address(&node).await?;
                lab.move_writers(writers, &node, direct_address).await;
                op.steps
                    .record_note(format!("the clients connect to {node} directly again"));
            }
            lab.links().remove(&pair);
        }
    }

    for config in configs.values().filter(|config| config.reads.clients > 0) {
        lab.send_read_plan(config).await;
    }
    Ok(())
}

/// Starts the clients' relay to a node. `writers` are the clients that write to this node, if any: they move to the
/// relay.
async fn add_relay(op: &Operation, writers: Option<&mut ClientConfig>, node: &NodeName) -> Result<()> {
    let lab = &op.lab;
    let pair = client_link_ends(node);
    let link = Link::start_on_localhost()?;

    // A server that is down is dialled when it starts.
    if let Ok(address) = lab.runtime.relay_dial_target(node).await {
        link.set_target(address);
    }

    if let Some(writers) = writers {
        lab.move_writers(writers, node, link.relay.address()).await;
        op.steps
            .record_note(format!("the clients connect to {node} through a relay"));
    }

    let conditions = lab.network_conditions().clone();
    link.apply_network_conditions(&pair, &conditions);
    lab.links().insert(pair.clone(), Arc::new(link));

    // The server may have started or ended meanwhile.
    if link::point_relays_at_node(lab, node).await.is_err() {
        link::refresh_relay_targets(lab, node).await;
    }

    op.steps.record_note(format!(
        "relay client to {node}: {}",
        describe_faults(&pair, &conditions.faults)
    ));
    Ok(())
}
