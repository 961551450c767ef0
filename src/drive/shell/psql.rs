//! Starts the psql that `i` opens. It runs on its node, and connects through a proxy in the lab, which reports its
//! statements.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};

use replab_data::event::Event;
use replab_data::nodes::psql::{ConnectionId, PsqlEvent};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::conf;
use replab_pg::quote::conninfo_value;
use replab_pg::sql::{DATABASE, LESSON_ROLE, learner};
use replab_relay::psql::PsqlProxy;
use replab_relay::{DialTarget, RelaySite};
use replab_runtime::{Shell, ShellSpec};
use tokio::sync::mpsc;

use crate::link::Link;
use crate::{Context, Result, open_shell};

/// The events that may wait for the lab.
const EVENT_QUEUE: usize = 64;

/// Each node's proxy, and the relay through which the node reaches it.
#[derive(Debug, Default)]
pub(crate) struct PsqlRoutes(Mutex<BTreeMap<NodeName, (PsqlProxy, Arc<Link>)>>);

impl Context {
    /// Whether the lab sees the statements of psql. It doesn't where the nodes can't reach it.
    pub fn can_record_psql(&self) -> bool {
        self.no_relay_reason().is_none()
    }
}

/// The lines that psql begins with, if it differs from the usual one.
pub fn psql_banner(lab: &Context, is_limited: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if is_limited {
        lines.push(format!(
            "This lesson isn't built in, so you are {LESSON_ROLE}, and not a superuser."
        ));
    }
    if !lab.can_record_psql() {
        lines.push("The node can't reach the lab, so these statements aren't recorded.".to_owned());
    }
    lines
}

/// Starts psql in a terminal. With `is_limited`, it has the lessons' role, and its node doesn't get the superuser's
/// password.
pub async fn open_psql(lab: &Arc<Context>, node: &NodeName, is_limited: bool, mut spec: ShellSpec) -> Result<Shell> {
    spec.argv = vec!["psql".to_owned(), format!("--variable=replab_node={node}")];
    // The history would store passwords.
    spec.env.push(("PSQL_HISTORY".to_owned(), "/dev/null".to_owned()));
    if lab.can_record_psql() {
        let (site, host) = lab.runtime.relay_site_and_host().await?;
        let link = ensure_route(lab, node, site)?;
        link.relay.wait_for_faults_applied().await;
        link.wait_until_reachable(&lab.runtime).await?;
        spec.argv.push(format!("--host={host}"));
        spec.argv.push(format!("--port={}", link.relay.port()));
    }
    if !is_limited {
        return open_shell(lab, node, spec).await;
    }

    let passfile = conf::learner_passfile(&lab.passwords);
    let path = lab.runtime.server_side_path(node, &passfile.path);
    lab.runtime.write_files(node, &[passfile]).await?;

    let login = format!(
        "dbname={DATABASE} user={LESSON_ROLE} passfile={}",
        conninfo_value(&path)
    );
    spec.argv.push(format!("--dbname={login}"));
    let options = format!("-c search_path={}", learner::SEARCH_PATH.replace(' ', ""));
    spec.env.push(("PGOPTIONS".to_owned(), options));
    Ok(lab.runtime.open_shell(node, &spec).await?)
}

/// The relay to a node's proxy. Both are started if they are missing, or if the relays have moved to the sidecar since.
fn ensure_route(lab: &Arc<Context>, node: &NodeName, site: RelaySite) -> Result<Arc<Link>> {
    let mut routes = lock_ignoring_poison(&lab.psql_routes.0);
    if let Some((_, link)) = routes.get(node)
        && link.relay.helper().is_some() == matches!(site, RelaySite::Sidecar(_))
    {
        return Ok(Arc::clone(link));
    }

    let (events, received) = mpsc::channel(EVENT_QUEUE);
    tokio::spawn(report_events(Arc::downgrade(lab), node.clone(), received));
    let find_control = {
        let lab = Arc::downgrade(lab);
        let node = node.clone();
        move || lab.upgrade()?.control_connection(&node).ok()
    };
    let proxy = PsqlProxy::start(node.clone(), Box::new(find_control), events)?;

    let link = Arc::new(Link::start(site)?);
    link.set_target(DialTarget::Lab(proxy.address()));
    routes.insert(node.clone(), (proxy, Arc::clone(&link)));
    Ok(link)
}

async fn report_events(lab: Weak<Context>, node: NodeName, mut events: mpsc::Receiver<(ConnectionId, PsqlEvent)>) {
    while let Some((connection, mut event)) = events.recv().await
        && let Some(lab) = lab.upgrade()
    {
        if let PsqlEvent::Ended(_, execution) = &mut event {
            *execution = lab.with_server_clock(&node, std::mem::take(execution)).await;
        }
        lab.send_to_model(Event::Psql(connection, event)).await;
    }
}
