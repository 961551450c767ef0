//! Routes the addresses that client applications use to the current primary and standby.

use std::sync::Arc;

use replab_cluster::patroni::Patroni;
use replab_drive::{Context, RoleHolders};
use replab_lab::Lab;
use replab_pg::sql::{DATABASE, LESSON_ROLE};
use tokio::sync::mpsc;

use super::LabSession;
use crate::app::cmd::run;
use crate::app::exam::testdb;
use crate::app::socket::{PendingRequest, Reply};

/// The servers that client applications are currently routed to, and the pending request for their addresses, if any.
pub(super) type Routing = (RoleHolders, Option<EnvRequest>);

#[derive(Debug)]
pub(super) struct EnvRequest {
    pub request: PendingRequest,
    pub passfile: String,
    pub journal: Vec<String>,
}

impl LabSession {
    pub(super) fn update_endpoint_routing(&mut self, request: Option<EnvRequest>) {
        let targets = routing_targets(&self.lab);
        self.targets = Some(targets.clone());
        let _ = self.routings.send((targets, request));
    }
}

/// The nodes that client applications are routed to. They connect to the first group.
pub(super) fn routing_targets(lab: &Lab) -> RoleHolders {
    let group = lab.first_group();
    // A primary that is frozen or cut off keeps its clients waiting, as it would without a lab.
    let standby = group
        .nodes
        .iter()
        .find(|node| node.is_responding() && node.is_standby());
    // Under Patroni, applications reach the node that passes its check, as through a load balancer.
    let checked = group.patroni.as_ref().and_then(Patroni::node_passing_primary_check);
    RoleHolders {
        primary: checked.or(group.primary.as_ref()).cloned(),
        standby: standby.map(|node| node.name.clone()),
    }
}

/// Points the applications' addresses at each new set of targets, and answers the requests for those addresses.
pub(super) async fn route_application_endpoints(context: Arc<Context>, mut routings: mpsc::UnboundedReceiver<Routing>) {
    while let Some((targets, env_request)) = routings.recv().await {
        let Some(EnvRequest {
            request,
            passfile,
            journal,
        }) = env_request
        else {
            context.route_endpoints(&targets).await;
            continue;
        };

        let reply = match context.ensure_endpoint_addresses(&targets).await {
            Ok(addresses) => {
                let variables = if context.has_test_database() {
                    testdb::env_variables(&addresses, &context.id, &passfile)
                } else {
                    run::libpq_env_variables(&addresses, (LESSON_ROLE, DATABASE, &passfile))
                };
                Reply {
                    journal,
                    rows: variables.into_iter().map(Vec::from).collect(),
                    ..Reply::empty_success()
                }
            }
            Err(why) => Reply::failed(why.to_string()),
        };
        request.answer(reply);
    }
}
