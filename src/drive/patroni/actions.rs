//! Executes the actions of a lab under Patroni, and waits for their effect.

use std::time::Duration;

use futures_util::future::join_all;
use hyper::Method;
use replab_data::NodeName;
use replab_data::action::{PatroniAction, PowerAction, ServiceAction};
use replab_data::outcome::OpOutput;
use replab_data::patroni::log::WAITS_FOR_ETCD;
use replab_data::patroni::{PatroniObservation, SCOPE, Service, ServiceState};
use replab_data::sync_rule::SyncRule;
use replab_pg::patroni::{self as config, CONFIG_FILE};
use replab_pg::sql;
use replab_runtime::NodePath;
use serde_json::{Value, json};

use super::{Patroni, takeover};
use crate::polling::poll_until_true;
use crate::{ActionResult, Context, Failure, Operation, Result, link, node};

/// Patroni applies a change within a few of its cycles.
const APPLY_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) async fn execute(op: &Operation, action: &PatroniAction) -> ActionResult {
    let patroni = op.lab.patroni();
    let patroni = patroni.ok_or_else(|| Failure::Other("Patroni isn't started".to_owned()))?;
    match action {
        PatroniAction::Services(action, services) => {
            let each = services
                .iter()
                .map(|service| act_on_service(op, &patroni, *action, service));
            join_all(each).await.into_iter().collect::<Result<()>>()?;
        }
        PatroniAction::Node(action, node) => act_on_node(op, &patroni, *action, node).await?,
        PatroniAction::Switchover { leader, candidate } => switch_over(op, &patroni, leader, candidate).await?,
        PatroniAction::Configure { via, name, value } => {
            let value = match value.as_str() {
                "on" => json!(true),
                "off" => json!(false),
                word => word.parse::<u64>().map_or_else(|_| json!(word), Value::from),
            };
            configure(op, &patroni, via, &json!({name: value})).await?;
        }
        PatroniAction::Synchronize { via, rule } => synchronize(op, &patroni, via, rule).await?,
        PatroniAction::SetParameter { via, name, value } => set_parameter(op, &patroni, via, name, value).await?,
        PatroniAction::Watchdog(on) => switch_watchdog(op, &patroni, *on).await?,
        PatroniAction::RevokeLease => {
            op.steps.record_note("etcd: the leader key's lease is revoked");
            patroni.etcd.revoke_leader_lease().await?;
        }
    }
    Ok(OpOutput::Plain)
}

async fn act_on_service(op: &Operation, patroni: &Patroni, action: ServiceAction, service: &Service) -> Result<()> {
    let lab = &op.lab;
    let services = lab.runtime.services()?;

    // A command for a whole node may find only its PostgreSQL, and must not report a Patroni that doesn't exist.
    if action != ServiceAction::Start && !services.is_up(service) {
        return Ok(());
    }

    let step = match action {
        ServiceAction::Kill => "SIGKILL",
        ServiceAction::Stop => "SIGTERM",
        ServiceAction::Start => "started",
        ServiceAction::Freeze => "SIGSTOP",
        ServiceAction::Thaw => "SIGCONT",
    };
    op.steps.record_note(format!("{service}: {step}"));

    match action {
        ServiceAction::Kill => services.kill(service).await?,
        ServiceAction::Stop => services.stop(service, node::STOP_TIMEOUT).await?,
        ServiceAction::Freeze => services.set_frozen(service, true).await?,
        ServiceAction::Thaw => services.set_frozen(service, false).await?,
        ServiceAction::Start => return start_service(lab, patroni, service).await,
    }

    // The runtime's own event may reach the model after the next command.
    lab.report_patroni(PatroniObservation::Process(service.clone(), action.outcome()))
        .await;

    // The model forgot the API's answer at the freeze. After a short one, the observer sees no change to report.
    if let (ServiceAction::Thaw, Service::Patroni(node)) = (action, service) {
        report_status(lab, patroni, node).await;
    }
    Ok(())
}

/// Starts a service, and waits until it is at work. Without etcd, a Patroni only waits for that.
async fn start_service(lab: &Context, patroni: &Patroni, service: &Service) -> Result<()> {
    let services = lab.runtime.services()?;
    patroni.start(lab, service).await?;

    let is_at_work = || async {
        match service {
            Service::Etcd(number) => patroni.etcd.is_listening(*number).await,
            Service::Patroni(node) => {
                let log = services.log_of_last_run(service).concat();
                let waits_for_etcd = WAITS_FOR_ETCD.iter().any(|part| log.contains(part));
                waits_for_etcd || report_status(lab, patroni, node).await
            }
        }
    };
    takeover::wait_for(lab, service, "isn't responding", is_at_work).await
}

/// Tells the model what a node's API answers now, so that the next command knows it. False if it doesn't answer.
async fn report_status(lab: &Context, patroni: &Patroni, node: &NodeName) -> bool {
    let Ok(member) = patroni.member(node) else { return false };
    let Some(status) = member.api.status().await else {
        return false;
    };
    lab.report_patroni(PatroniObservation::Status(node.clone(), Some(status)))
        .await;
    true
}

/// Kills a node's Patroni and its PostgreSQL, as a loss of power would.
pub(super) async fn turn_off(lab: &Context, patroni: &Patroni, node: &NodeName) -> Result<()> {
    let service = Service::Patroni(node.clone());
    lab.runtime.services()?.kill(&service).await?;
    lab.runtime.kill(node).await?;
    lab.report_patroni(PatroniObservation::Process(service, ServiceState::Down))
        .await;
    link::on_node_stopped(lab, node);
    patroni.member(node)?.turned_off.notify_one();
    Ok(())
}

async fn act_on_node(op: &Operation, patroni: &Patroni, action: PowerAction, node: &NodeName) -> Result<()> {
    let lab = &op.lab;
    let service = Service::Patroni(node.clone());
    let on_patroni = |action| act_on_service(op, patroni, action, &service);
    let on_postgres = || async {
        if lab.runtime.is_up(node).await? {
            node::apply_power_action(op, action, node).await?;
        }
        Ok(())
    };

    match action {
        PowerAction::Kill => {
            op.steps.record_note(format!(
                "{node}: kill -9 of Patroni, the postmaster and all their children"
            ));
            node::take_final_sample(lab, node).await;
            turn_off(lab, patroni, node).await
        }
        // Patroni stops its server itself, unless it is down or paused.
        PowerAction::Stop => on_patroni(ServiceAction::Stop).await.and(on_postgres().await),
        PowerAction::Freeze => on_patroni(ServiceAction::Freeze).await.and(on_postgres().await),
        PowerAction::Thaw => on_postgres().await.and(on_patroni(ServiceAction::Thaw).await),
        PowerAction::Start => on_patroni(ServiceAction::Start).await,
        PowerAction::Restart => {
            request(op, patroni, node, (Method::POST, "/restart"), &json!({})).await?;
            lab.runtime.is_up(node).await?;
            lab.sample_all_nodes().await;
            Ok(())
        }
    }
}

/// Sends a request to a node's API, and shows it among the steps. Returns the answer's text.
async fn request(
    op: &Operation,
    patroni: &Patroni,
    node: &NodeName,
    (method, path): (Method, &str),
    body: &Value,
) -> Result<String> {
    op.steps
        .record_note(format!("Patroni on {node}: {method} {path} {body}"));
    Ok(patroni.member(node)?.api.change(method, path, body).await?.text())
}

/// Waits until `has_effect`; `effect` says what is missing after a timeout.
async fn wait_until<F: Future<Output = bool>>(effect: &str, has_effect: impl Fn() -> F) -> Result<()> {
    let check = || async { Ok::<_, Failure>(has_effect().await) };
    if poll_until_true(APPLY_TIMEOUT, POLL_INTERVAL, check).await? {
        return Ok(());
    }

    let seconds = APPLY_TIMEOUT.as_secs();
    Err(Failure::Other(format!(
        "Patroni has accepted the request, but after {seconds} s {effect}; `why` or ~/patroni.log may say why"
    )))
}

async fn switch_over(op: &Operation, patroni: &Patroni, leader: &NodeName, candidate: &NodeName) -> Result<()> {
    crate::handover::archiver::wait_for_backlog(&op.lab, leader).await?;
    let body = json!({"leader": leader, "candidate": candidate});
    let answer = request(op, patroni, leader, (Method::POST, "/switchover"), &body).await?;
    if !answer.starts_with("Successfully") {
        return Err(Failure::Other(format!("Patroni replied: \"{answer}\"")));
    }

    let api = &patroni.member(candidate)?.api;
    let is_primary = || async {
        let status = api.status().await;
        status.is_some_and(|status| status.passes_primary_check && status.role == "primary")
    };
    wait_until(&format!("{candidate} is not a primary"), is_primary).await?;
    op.lab.sample_all_nodes().await;
    Ok(())
}

/// Changes the dynamic configuration, and waits until the Patroni of `via` has read the result.
async fn configure(op: &Operation, patroni: &Patroni, via: &NodeName, changes: &Value) -> Result<()> {
    request(op, patroni, via, (Method::PATCH, "/config"), changes).await?;
    let api = &patroni.member(via)?.api;
    let has_read = || async {
        let config = api.get("/config").await.and_then(|response| response.json());
        config.is_ok_and(|config| contains(&config, changes))
    };
    wait_until(&format!("{via} hasn't read it"), has_read).await?;

    if let Ok(keys) = patroni.keys(&op.lab).await {
        op.lab.report_patroni(PatroniObservation::Keys(Ok(keys))).await;
    }
    Ok(())
}

/// Whether a configuration has all these changes. A null removes a setting.
fn contains(config: &Value, changes: &Value) -> bool {
    match changes.as_object() {
        Some(fields) => fields.iter().all(|(name, value)| contains(&config[name], value)),
        None => config == changes,
    }
}

async fn synchronize(op: &Operation, patroni: &Patroni, leader: &NodeName, wanted: &SyncRule) -> Result<()> {
    let changes = match wanted {
        SyncRule::Off => json!({"synchronous_mode": false}),
        SyncRule::First(count, _) => json!({"synchronous_mode": true, "synchronous_node_count": count}),
        SyncRule::Any(count, _) => json!({"synchronous_mode": "quorum", "synchronous_node_count": count}),
    };
    configure(op, patroni, leader, &changes).await?;

    // Patroni asks for no more standbys than it has.
    let has_rule = || async {
        let Some(sample) = op.lab.read_sample(leader).await else {
            return false;
        };
        let rule = SyncRule::from_setting(&sample.settings.synchronous_standby_names);
        let count = wanted.required_confirmations().min(sample.senders.len() as u32);
        rule.is_some_and(|rule| {
            let is_same_kind = std::mem::discriminant(&rule) == std::mem::discriminant(wanted);
            sample.senders.is_empty() || (is_same_kind && rule.required_confirmations() == count)
        })
    };
    wait_until(&format!("{leader} has a different rule"), has_rule).await?;
    op.lab.sample_all_nodes().await;
    Ok(())
}

async fn set_parameter(op: &Operation, patroni: &Patroni, via: &NodeName, name: &str, value: &str) -> Result<()> {
    let control = op.lab.control_connection(via)?;
    if control.has_row(&sql::needs_restart(name)).await? {
        return Err(Failure::Other(format!(
            "{name} takes effect only when a server starts. In a shell, type `patronictl edit-config -p {name}=VALUE`, \
             then `patronictl restart {SCOPE} --role replica`, and the same with `--role primary`"
        )));
    }

    let change_to = |value: &Value| json!({"postgresql": {"parameters": {name: value}}});
    let previous: Value = patroni.member(via)?.api.get("/config").await?.json()?;
    let value = (!value.eq_ignore_ascii_case("default")).then_some(value);
    configure(op, patroni, via, &change_to(&json!(value))).await?;

    // A node that is down, or whose Patroni is, gets it later.
    let query = config::has_loaded(name, value);
    let have_loaded = || async {
        for (node, member) in &patroni.members {
            let has_loaded = async { op.lab.control_connection(node).ok()?.has_row(&query).await.ok() };
            if member.api.status().await.is_some() && has_loaded.await == Some(false) {
                return false;
            }
        }
        true
    };
    let loaded = wait_until(
        &format!("{name} isn't in force, so the lab has reverted the change"),
        have_loaded,
    )
    .await;
    if loaded.is_err() {
        configure(
            op,
            patroni,
            via,
            &change_to(&previous["postgresql"]["parameters"][name]),
        )
        .await?;
    }
    op.lab.sample_all_nodes().await;
    loaded
}

async fn switch_watchdog(op: &Operation, patroni: &Patroni, on: bool) -> Result<()> {
    let lab = &op.lab;
    for (node, member) in &patroni.members {
        let text = lab
            .runtime
            .read(node, &NodePath::Private(CONFIG_FILE.to_owned()))
            .await?;
        let Some(file) = config::with_watchdog(&text.unwrap_or_default(), on) else {
            return Err(Failure::Other(format!(
                "the watchdog lines in {node}'s {CONFIG_FILE} were edited; `reset` restores them"
            )));
        };
        lab.runtime.write_files(node, &[file]).await?;

        // A Patroni that is down reads the file when it starts.
        if member.api.status().await.is_some() {
            request(op, patroni, node, (Method::POST, "/reload"), &json!({})).await?;
        }
    }

    let is_switched = || async {
        for member in patroni.members.values() {
            let is_leader = member
                .api
                .status()
                .await
                .is_some_and(|status| status.passes_primary_check);
            if is_leader && member.is_watchdog_armed() != on {
                return false;
            }
        }
        true
    };
    wait_until("the leader's watchdog hasn't changed", is_switched).await
}
