//! Operations on one container: create, start, signal, unpause, limit and remove.

use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, ContainerUpdateBody,
};
use bollard::query_parameters::{
    KillContainerOptionsBuilder, RemoveContainerOptionsBuilder, WaitContainerOptionsBuilder,
};
use futures_util::StreamExt as _;
use replab_pg::polling::Polling;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use super::connection::{Engine, podman_version};
use super::failure::{
    Cause as _, ErrorContext as _, engine_error_message, http_status, is_not_found, is_refusal, none_if_not_found,
    runtime_error, timeout_error,
};
use super::labels::Labels;
use crate::Result;

/// A killed container that hasn't ended after this time may be frozen.
const THAW_AFTER: Duration = Duration::from_secs(1);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
/// An engine reports the exit of a container's first process within this time.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(1);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// CPU quota period in microseconds. It is short, so that a throttled container doesn't wait long.
const CPU_PERIOD: i64 = 10_000;
/// A quota of more processors than a lab's server can use.
const AMPLE_CPU_QUOTA: i64 = 256 * CPU_PERIOD;

/// A container during one operation.
#[derive(Clone, Debug)]
pub(super) struct Container {
    pub(super) docker: Docker,
    /// Its id or its name.
    pub(super) id: String,
    /// The operation, for errors: "start s1".
    pub(super) what: String,
}

impl Container {
    pub(super) fn new(docker: &Docker, id: &str, what: &str) -> Self {
        Self {
            docker: docker.clone(),
            id: id.to_owned(),
            what: what.to_owned(),
        }
    }

    /// Creates a container without a name.
    pub(super) async fn create(engine: &Engine, body: ContainerCreateBody, operation: &str) -> Result<Self> {
        let id = engine.create_container(None, body).await.failed(operation)?;
        Ok(Self::new(&engine.docker, &id, operation))
    }

    pub(super) async fn start(&self) -> Result<()> {
        self.docker.start_container(&self.id, None).await.failed(&self.what)?;
        Ok(())
    }

    pub(super) async fn inspect(&self) -> Result<ContainerInspectResponse> {
        self.docker.inspect_container(&self.id, None).await.failed(&self.what)
    }

    /// Its exact id and its labels; None if it doesn't exist.
    pub(super) async fn inspect_id_and_labels(&self) -> Result<Option<(Option<String>, Labels)>> {
        let found = none_if_not_found(self.docker.inspect_container(&self.id, None).await, &self.what)?;
        Ok(found.map(|found| {
            (
                found.id,
                found.config.and_then(|config| config.labels).unwrap_or_default(),
            )
        }))
    }

    pub(super) async fn state(&self) -> Result<ContainerState> {
        Ok(self.inspect().await?.state.unwrap_or_default())
    }

    /// A frozen container counts as running.
    pub(super) async fn is_running(&self) -> Result<bool> {
        Ok(self.state().await?.running == Some(true))
    }

    pub(super) async fn is_frozen(&self) -> Result<bool> {
        Ok(self.state().await?.paused == Some(true))
    }

    /// Its address in the network with this id; with None, in its only network.
    pub(super) async fn address(&self, network_id: Option<&str>) -> Result<IpAddr> {
        let endpoints = self
            .inspect()
            .await?
            .network_settings
            .and_then(|settings| settings.networks);
        let mut endpoints_in_network = endpoints
            .unwrap_or_default()
            .into_values()
            .filter(|endpoint| network_id.is_none() || endpoint.network_id.as_deref() == network_id);

        let address = endpoints_in_network.find_map(|endpoint| endpoint.ip_address?.parse().ok());
        address.ok_or_else(|| runtime_error(&self.what, "it has no address: it isn't running"))
    }

    /// Sends a signal to the first process; false if the container is down. Engines word refusals differently, but
    /// report states identically.
    pub(super) async fn signal_if_running(&self, signal_name: &str) -> Result<bool> {
        let options = KillContainerOptionsBuilder::new().signal(signal_name).build();
        match self.docker.kill_container(&self.id, Some(options)).await {
            Err(err) if is_not_found(&err) => Ok(false),
            Err(err) if is_refusal(&err) && self.is_down_soon().await => Ok(false),
            sent => sent.map(|()| true).failed(&self.what),
        }
    }

    /// Whether the container is down, or is reported so within a moment. Podman refuses a signal as soon as the first
    /// process has exited, and may still report the container as running.
    async fn is_down_soon(&self) -> bool {
        let polling = Polling::new(EXIT_REPORT_TIMEOUT, STATE_POLL_INTERVAL);
        loop {
            let Ok(state) = self.state().await else { return false };
            if state.running != Some(true) && state.paused != Some(true) {
                return true;
            }
            if !polling.retry().await {
                return false;
            }
        }
    }

    pub(super) async fn kill(&self) -> Result<()> {
        // Podman reports a frozen container as killed but leaves it frozen, with its port taken (seen with 5.8).
        // Thawed, it dies at once.
        if self.is_frozen().await.unwrap_or(false) && podman_version(&self.docker).await.is_some() {
            self.unpause().await?;
        }
        if !self.signal_if_running("SIGKILL").await? {
            return Ok(());
        }

        // Some engines leave a frozen container frozen with the signal pending; once thawed, it dies before it does
        // anything else.
        if timeout(THAW_AFTER, self.wait_for_exit_code()).await.is_err() && self.is_frozen().await? {
            self.unpause().await?;
        }

        self.wait_for_exit_code_within(KILL_TIMEOUT).await.map(drop)
    }

    /// Thaws a paused container; succeeds if it isn't paused.
    pub(super) async fn unpause(&self) -> Result<()> {
        match self.docker.unpause_container(&self.id).await {
            Err(err) if is_refusal(&err) && !self.is_frozen().await? => Ok(()),
            asked => asked.failed(&self.what),
        }
    }

    /// Limits the container to this share of one processor, in thousandths; None removes the limit. False if it isn't
    /// set: without a cpu controller some engines refuse, and others report success but change nothing.
    pub(super) async fn try_limit_cpu(&self, millicores: Option<u32>) -> Result<bool> {
        if let Some(share) = millicores {
            return self.try_set_cpu_quota(CPU_PERIOD * i64::from(share) / 1_000).await;
        }

        // Under systemd, Podman leaves the last quota on the container's parent cgroup when it is given -1.
        self.try_set_cpu_quota(AMPLE_CPU_QUOTA).await?;
        self.try_set_cpu_quota(-1).await
    }

    async fn try_set_cpu_quota(&self, quota: i64) -> Result<bool> {
        let limits = ContainerUpdateBody {
            cpu_period: Some(CPU_PERIOD),
            cpu_quota: Some(quota),
            ..Default::default()
        };

        match self.docker.update_container(&self.id, limits).await {
            Err(err) if is_refusal(&err) => {
                tracing::info!(id = self.id, why = engine_error_message(&err), "CPU limit refused");
            }
            updated => updated.failed(&self.what)?,
        }

        Ok(self.inspect().await?.host_config.and_then(|config| config.cpu_quota) == Some(quota))
    }

    /// Waits until the container isn't running, and returns its exit code.
    pub(super) async fn wait_for_exit_code(&self) -> Result<i64> {
        let options = WaitContainerOptionsBuilder::new().condition("not-running").build();
        match pin!(self.docker.wait_container(&self.id, Some(options))).next().await {
            Some(Ok(answer)) => Ok(answer.status_code),
            Some(Err(Error::DockerContainerWaitError { code, .. })) => Ok(code),
            Some(Err(err)) => Err(err.to_runtime_error(&self.what)),
            None => Err(runtime_error(&self.what, "the engine closed the connection")),
        }
    }

    pub(super) async fn wait_for_exit_code_within(&self, limit: Duration) -> Result<i64> {
        timeout(limit, self.wait_for_exit_code())
            .await
            .map_err(|_| timeout_error(&self.what, limit))?
    }

    /// Podman unmounts a container's files a moment after its exit, even during an upload, which is then lost. It takes
    /// the container's address away in the same step. Waits for that, at most for [`CLEANUP_TIMEOUT`].
    pub(super) async fn wait_for_cleanup_if_exited(&self) -> Result<()> {
        let polling = Polling::new(CLEANUP_TIMEOUT, STATE_POLL_INTERVAL);
        let has_ended = |status| {
            matches!(
                status,
                ContainerStateStatusEnum::EXITED | ContainerStateStatusEnum::STOPPED
            )
        };
        while self.state().await?.status.is_some_and(has_ended)
            && self.address(None).await.is_ok()
            && polling.retry().await
        {}
        Ok(())
    }

    /// Waits until the container is removed, or was before; false after `limit`.
    pub(super) async fn wait_until_removed(&self, limit: Duration) -> bool {
        let options = WaitContainerOptionsBuilder::new().condition("removed").build();
        timeout(limit, pin!(self.docker.wait_container(&self.id, Some(options))).next())
            .await
            .is_ok()
    }

    /// Removes the container, running or not, with its anonymous volumes; succeeds if it is gone.
    pub(super) async fn remove(&self) -> Result<()> {
        let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
        match self.docker.remove_container(&self.id, Some(options)).await {
            Err(err) if self.is_being_removed(&err).await => {
                self.wait_until_removed(REMOVAL_TIMEOUT).await;
                match self.inspect_id_and_labels().await? {
                    Some(_) => Err(err.to_runtime_error(&self.what)),
                    None => Ok(()),
                }
            }
            removed => none_if_not_found(removed, &self.what).map(drop),
        }
    }

    /// Whether a removal was refused because of an earlier one. Docker reports that as a conflict, while the container's
    /// state may still be "running".
    async fn is_being_removed(&self, refusal: &Error) -> bool {
        let is_removing = |state: ContainerState| state.status == Some(ContainerStateStatusEnum::REMOVING);
        http_status(refusal) == Some(409) || (is_refusal(refusal) && self.state().await.is_ok_and(is_removing))
    }

    /// Removes the container by its exact id if `labels_match` accepts its labels; returns whether it did.
    pub(super) async fn remove_if_labels_match(&self, labels_match: impl Fn(&Labels) -> bool) -> Result<bool> {
        let found = self.inspect().await?;
        let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
        if !labels_match(&labels) {
            return Ok(false);
        }

        let Some(id) = found.id else { return Ok(false) };
        Self::new(&self.docker, &id, &self.what).remove().await?;
        Ok(true)
    }
}

/// Creates a container with a name, and returns its id or the engine's error. An engine finishes the request even if
/// the caller has been cancelled, so `tasks` tracks it: a cleanup must wait for it first.
pub(super) fn spawn_create_container(
    engine: &Engine,
    tasks: &TaskTracker,
    name: &str,
    body: ContainerCreateBody,
) -> JoinHandle<std::result::Result<String, Error>> {
    let engine = engine.clone();
    let name = name.to_owned();
    tasks.spawn(async move { engine.create_container(Some(&name), body).await })
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;

    /// An engine that refuses every signal and thaw with this status, and reports this state.
    fn refusing_engine(status: u16, state: &str) -> ScriptedEngine {
        let refusal = |end| ("POST", end, status, br#"{"message":"nie da rady"}"#.to_vec());
        let state = format!(r#"{{"Id":"c1","State":{state}}}"#).into_bytes();
        let state = ("GET", "/containers/c1/json", 200, state);
        ScriptedEngine::new(vec![refusal("/kill"), refusal("/unpause"), state])
    }

    #[tokio::test]
    async fn removal_during_an_earlier_one_succeeds_only_if_the_container_is_gone() {
        for (status_afterwards, is_gone) in [(404, true), (200, false)] {
            let engine = ScriptedEngine::new(vec![
                (
                    "DELETE",
                    "/containers/c1",
                    409,
                    br#"{"message":"in progress"}"#.to_vec(),
                ),
                ("POST", "/wait", 200, br#"{"StatusCode":137}"#.to_vec()),
                (
                    "GET",
                    "/containers/c1/json",
                    status_afterwards,
                    br#"{"message":""}"#.to_vec(),
                ),
            ]);
            assert_eq!(engine.container().remove().await.is_ok(), is_gone);
        }
    }

    const RUNNING: &str = r#"{"Running":true,"Paused":false}"#;
    const FROZEN: &str = r#"{"Running":true,"Paused":true}"#;
    const DOWN: &str = r#"{"Running":false,"Paused":false}"#;

    #[tokio::test]
    async fn cpu_limit_is_verified_by_inspection() {
        let yes = br#"{"Warnings":[]}"#;
        let no = br#"{"message":"no such thing"}"#;
        for (status, body, quota, has) in [
            (200, &yes[..], 1_000, true),
            (200, &yes[..], 0, false),
            (404, &no[..], 0, false),
            (500, &no[..], 0, false),
        ] {
            let container = format!(r#"{{"Id":"c1","HostConfig":{{"CpuQuota":{quota}}}}}"#).into_bytes();
            let engine = ScriptedEngine::new(vec![
                ("POST", "/containers/c1/update", status, body.to_vec()),
                ("GET", "/containers/c1/json", 200, container),
            ]);
            assert_eq!(
                engine.container().try_limit_cpu(Some(100)).await.expect("an answer"),
                has,
                "{status} {quota}"
            );
        }
    }

    #[tokio::test]
    async fn cpu_limit_is_raised_before_it_is_removed() {
        let engine = ScriptedEngine::new(vec![
            ("POST", "/update", 200, br#"{"Warnings":[]}"#.to_vec()),
            ("GET", "/json", 200, br#"{"HostConfig":{"CpuQuota":-1}}"#.to_vec()),
        ]);
        assert!(engine.container().try_limit_cpu(None).await.expect("an answer"));

        let quota_of = |body: String| serde_json::from_str::<serde_json::Value>(&body).ok()?["CpuQuota"].as_i64();
        let quotas: Vec<i64> = engine.received_requests().into_iter().filter_map(quota_of).collect();
        assert_eq!(quotas, [super::AMPLE_CPU_QUOTA, -1]);
    }

    #[tokio::test]
    async fn refused_signal_waits_for_the_exit_to_be_reported() {
        let state = |state: &str| {
            let body = format!(r#"{{"Id":"c1","State":{state}}}"#).into_bytes();
            ("GET", "/containers/c1/json", 200, body)
        };
        let refusal = ("POST", "/kill", 500, br#"{"message":"state improper"}"#.to_vec());
        let engine = ScriptedEngine::new(vec![refusal, state(RUNNING), state(RUNNING), state(DOWN)]);

        let was_running = engine.container().signal_if_running("SIGINT").await;
        assert!(matches!(was_running, Ok(false)), "{was_running:?}");
    }

    #[tokio::test]
    async fn refusal_is_evaluated_by_container_state() {
        for status in [409, 500] {
            let kill = async |state| refusing_engine(status, state).container().kill().await;
            assert!(kill(DOWN).await.is_ok(), "what is down needs no signal: {status}");
            assert!(kill(RUNNING).await.is_err() && kill(FROZEN).await.is_err(), "{status}");
            let stop = async |state| {
                refusing_engine(status, state)
                    .container()
                    .signal_if_running("SIGINT")
                    .await
            };

            assert!(
                matches!(stop(DOWN).await, Ok(false)) && stop(RUNNING).await.is_err(),
                "{status}"
            );
            let unpause = async |state| refusing_engine(status, state).container().unpause().await;
            assert!(unpause(RUNNING).await.is_ok(), "it isn't paused: {status}");
            assert!(unpause(FROZEN).await.is_err(), "{status}");
        }
    }
}
