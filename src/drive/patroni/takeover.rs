//! Hands a running cluster to Patroni, without a restart: etcd starts, then the primary's Patroni takes the leader key,
//! then the standbys' Patronis point them to the leader's address.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use replab_data::patroni::log::fatal_error_in;
use replab_data::patroni::{PatroniObservation, PatroniPlan, SCOPE, Service};
use replab_data::terms::Stream;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::conf::Setting;
use replab_pg::patroni::{self as config, MemberConfig};
use replab_pg::polling::Polling;
use replab_pg::sql;
use tokio::sync::Notify;

use super::api::Api;
use super::etcd::{Etcd, TOKEN_KEY_FILE};
use super::network::ServiceRelays;
use super::{Member, Patroni, observe, watchdog};
use crate::{Context, Failure, Operation, Result};

/// How long a service may take to do what it was started for, on a busy machine.
const SERVICE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The settings with which a server starts, so that Patroni finds nothing that needs a restart.
pub(crate) fn node_settings(plan: Option<PatroniPlan>) -> Result<Vec<Setting>> {
    Ok(match plan {
        Some(_) => vec![Setting::new("cluster_name", SCOPE)?],
        None => Vec::new(),
    })
}

/// Returns when all standbys stream under Patroni, and the model knows that.
pub(crate) async fn take_over(op: &Operation, plan: PatroniPlan, primary: &NodeName) -> Result<()> {
    let lab = &op.lab;
    let patroni = Arc::new(prepare(lab, plan).await?);
    *lock_ignoring_poison(&lab.patroni) = Some(Arc::clone(&patroni));

    lab.show_node_activity(primary, "starting etcd").await;
    let configs = patroni.members.keys().map(|node| write_config(lab, &patroni, node));
    tokio::try_join!(
        start_etcd(lab, &patroni, plan.etcd_members),
        try_join_all(configs),
        move_settings_to_base_file(lab, primary)
    )?;

    // A standby's Patroni exits if it finds no cluster in etcd.
    start_member(lab, &patroni, primary, primary).await?;
    let standbys = patroni.members.keys().filter(|node| *node != primary);
    try_join_all(standbys.map(|node| start_member(lab, &patroni, node, primary))).await?;
    op.steps.record_note("etcd, and on each node `patroni ~/patroni.yml`");

    lab.report_patroni(PatroniObservation::Keys(Ok(patroni.keys(lab).await?)))
        .await;
    for (node, member) in &patroni.members {
        let status = member.api.status().await;
        lab.report_patroni(PatroniObservation::Status(node.clone(), status))
            .await;
    }
    observe::spawn_observers(lab, &patroni);
    Ok(())
}

/// Chooses the addresses, and starts the links.
async fn prepare(lab: &Context, plan: PatroniPlan) -> Result<Patroni> {
    let services = lab.runtime.services()?;
    let new_address = || Ok(SocketAddr::from((Ipv4Addr::LOCALHOST, services.claim_port()?)));
    let etcd: Vec<SocketAddr> = (0..plan.etcd_members).map(|_| new_address()).collect::<Result<_>>()?;

    let mut apis = BTreeMap::new();
    for node in lab.node_names() {
        apis.insert(node, new_address()?);
    }

    let password = &lab.passwords.control;
    let member = |address: &SocketAddr| Member {
        api: Api {
            address: *address,
            password: password.clone(),
        },
        turned_off: Notify::new(),
        watchdog_is_armed: false.into(),
    };
    Ok(Patroni {
        network: ServiceRelays::start(lab, &apis, &etcd).await?,
        etcd: Etcd::new(etcd, password.clone()),
        members: apis.iter().map(|(node, api)| (node.clone(), member(api))).collect(),
        proxy_port: plan.haproxy.then(|| services.claim_port()).transpose()?,
        stop: lab.shutdown.child_token(),
    })
}

async fn start_etcd(lab: &Context, patroni: &Patroni, members: u8) -> Result<()> {
    let services = lab.runtime.services()?;
    services.create_etcd_dir(TOKEN_KEY_FILE, &lab.passwords.control)?;
    for number in 1..=members {
        patroni.start(lab, &Service::Etcd(number)).await?;
    }
    wait_for(lab, &Service::Etcd(1), "isn't responding", || patroni.etcd.is_ready()).await?;
    patroni.etcd.require_password().await
}

/// Does what the primary's Patroni would do first. That would then sleep for a second.
async fn move_settings_to_base_file(lab: &Context, primary: &NodeName) -> Result<()> {
    let text = lab.runtime.read(primary, &config::main_file_path()).await?;
    let text = text.ok_or_else(|| Failure::Other(format!("{primary} has no postgresql.conf")))?;
    lab.runtime.write_files(primary, &config::files_with_base(text)).await?;
    Ok(lab.control_connection(primary)?.execute(sql::RELOAD).await?)
}

/// Writes a node's `patroni.yml`, and starts the watchdog that it names.
async fn write_config(lab: &Arc<Context>, patroni: &Arc<Patroni>, node: &NodeName) -> Result<()> {
    let services = lab.runtime.services()?;
    let (pipe_path, pipe) = services.create_watchdog_pipe(node).await?;
    watchdog::spawn_watchdog(lab, patroni, node, pipe);

    let advertised = patroni.network.advertised_addresses(node);
    let [server_for_others, api_for_others] =
        advertised.ok_or_else(|| Failure::Other(format!("{node} has no links")))?;
    let [data_dir, home_dir] = services.data_and_home_dirs(node);
    let config = MemberConfig {
        name: node,
        passwords: &lab.passwords,
        settings: &lab.settings(),
        etcd: &patroni.network.etcd_addresses(node),
        api: [patroni.member(node)?.api.address, api_for_others],
        postgres: [lab.runtime.control_address(node).await?, server_for_others],
        data_dir: &data_dir.to_string_lossy(),
        home_dir: &home_dir.to_string_lossy(),
        socket_dirs: &lab
            .control_connection(node)?
            .query_value::<String>(config::SOCKET_DIRS)
            .await?,
        bin_dir: &services.postgres_bin_dir().to_string_lossy(),
        watchdog_pipe: &pipe_path.to_string_lossy(),
    };
    Ok(lab.runtime.write_files(node, &[config.file()]).await?)
}

/// Starts a node's Patroni, and waits until that is the leader, or until its server streams from the leader's address.
async fn start_member(lab: &Context, patroni: &Patroni, node: &NodeName, leader: &NodeName) -> Result<()> {
    lab.show_node_activity(node, "starting Patroni").await;
    let service = Service::Patroni(node.clone());
    patroni.start(lab, &service).await?;

    let api = &patroni.member(node)?.api;
    let leader_address = patroni
        .network
        .advertised_addresses(leader)
        .map(|[server, _]| server.to_string());
    let has_joined = || async {
        if node == leader {
            return api.status().await.is_some_and(|status| status.passes_primary_check);
        }

        let receiver = lab.read_sample(node).await.and_then(|sample| sample.receiver);
        receiver.is_some_and(|row| row.status == Stream::Streaming && Some(row.sender) == leader_address)
    };
    wait_for(lab, &service, "hasn't taken over its server", has_joined).await?;
    lab.show_node_activity(node, "").await;
    Ok(())
}

/// Waits until a service that was just started has done something. Fails with its last error as soon as it has
/// ended; after a timeout, `failure` says what it hasn't done.
pub(super) async fn wait_for<F: Future<Output = bool>>(
    lab: &Context,
    service: &Service,
    failure: &str,
    is_done: impl Fn() -> F,
) -> Result<()> {
    let services = lab.runtime.services()?;
    let polling = Polling::new(SERVICE_TIMEOUT, POLL_INTERVAL);
    while !is_done().await {
        let has_ended = !services.is_up(service);
        if has_ended || !polling.retry().await {
            let quote = lab.without_secrets(&fatal_error_in(&services.log_of_last_run(service)).join(" "));
            let what = if has_ended { "has exited" } else { failure };
            return Err(Failure::Other(format!("{service} {what}. Its log says: {quote}")));
        }
    }
    Ok(())
}
