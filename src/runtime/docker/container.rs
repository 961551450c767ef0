//! Operations on one container: create, start, stop, freeze, limit and remove.

use std::net::IpAddr;
use std::pin::pin;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error;
use bollard::models::{
    ContainerCreateBody, ContainerInspectResponse, ContainerState, ContainerStateStatusEnum, ContainerUpdateBody,
};
use bollard::query_parameters::{
    CreateContainerOptions, CreateContainerOptionsBuilder, KillContainerOptionsBuilder, RemoveContainerOptionsBuilder,
    WaitContainerOptionsBuilder,
};
use futures_util::StreamExt as _;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::task::TaskTracker;

use super::connection::podman_version;
use super::failure::{
    Cause as _, ErrorContext as _, engine_error_message, error_with_hint, is_refusal, none_if_not_found, runtime_error,
    timeout_error,
};
use super::labels::Labels;
use crate::runtime::Result;

/// A signal is lost if the server hasn't set its handlers yet, so it is sent again after this time.
const SIGNAL_RETRY_INTERVAL: Duration = Duration::from_secs(1);
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
/// CPU quota period in microseconds. It is short, so that a throttled container doesn't wait long.
const CPU_PERIOD: i64 = 10_000;

/// A container during one operation.
#[derive(Debug)]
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
    pub(super) async fn create(docker: &Docker, body: ContainerCreateBody, operation: &str) -> Result<Self> {
        let created = docker
            .create_container(None::<CreateContainerOptions>, body)
            .await
            .failed(operation)?;
        Ok(Self::new(docker, &created.id, operation))
    }

    pub(super) async fn start(&self) -> Result<()> {
        self.docker.start_container(&self.id, None).await.failed(&self.what)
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

    async fn is_frozen(&self) -> Result<bool> {
        Ok(self.state().await?.paused == Some(true))
    }

    /// Its address in the network with this id; with None, in its only network.
    pub(super) async fn address(&self, network_id: Option<&str>) -> Result<IpAddr> {
        let endpoints = self
            .inspect()
            .await?
            .network_settings
            .and_then(|settings| settings.networks);
        let endpoints = endpoints.unwrap_or_default().into_values();
        let mut wanted =
            endpoints.filter(|endpoint| network_id.is_none() || endpoint.network_id.as_deref() == network_id);
        let address = wanted.find_map(|endpoint| endpoint.ip_address?.parse().ok());
        address.ok_or_else(|| runtime_error(&self.what, "it has no address: it isn't running"))
    }

    /// Sends a signal to the first process; false if the container is down. Engines word refusals differently, but report states identically.
    async fn signal_if_running(&self, signal_name: &str) -> Result<bool> {
        let options = KillContainerOptionsBuilder::new().signal(signal_name).build();
        let is_down = |state: ContainerState| state.running != Some(true) && state.paused != Some(true);
        match self.docker.kill_container(&self.id, Some(options)).await {
            Err(err) if is_refusal(&err) && self.state().await.is_ok_and(is_down) => Ok(false),
            sent => sent.map(|()| true).failed(&self.what),
        }
    }

    /// Asks the server for a fast shutdown and waits for it. Refuses a frozen container, because a signal would thaw it silently.
    pub(super) async fn stop(&self, limit: Duration) -> Result<()> {
        let state = self.state().await?;
        if state.paused == Some(true) {
            return Err(error_with_hint(&self.what, "it is frozen", "thaw it first, or kill it"));
        }
        if state.running == Some(true) {
            self.request_stop(limit, || self.wait_for_exit_code())
                .await?
                .transpose()?;
        }
        Ok(())
    }

    /// Asks the first process for a fast shutdown, repeatedly, until `ended` returns; None if the container is down.
    pub(super) async fn request_stop<F: Future>(
        &self,
        limit: Duration,
        ended: impl Fn() -> F,
    ) -> Result<Option<F::Output>> {
        let deadline = Instant::now() + limit;
        while self.signal_if_running("SIGINT").await? {
            match timeout_at(deadline.min(Instant::now() + SIGNAL_RETRY_INTERVAL), ended()).await {
                Ok(end) => return Ok(Some(end)),
                Err(_) if Instant::now() >= deadline => return Err(timeout_error(&self.what, limit)),
                Err(_) => {}
            }
        }
        Ok(None)
    }

    pub(super) async fn kill(&self) -> Result<()> {
        // Podman reports a frozen container as killed but leaves it frozen, with its port taken (seen with 5.8). Thawed, it dies at once.
        if self.is_frozen().await.unwrap_or(false) && podman_version(&self.docker).await.is_some() {
            self.set_frozen(false).await?;
        }
        if !self.signal_if_running("SIGKILL").await? {
            return Ok(());
        }
        // Some engines leave a frozen container frozen with the signal pending; once thawed, it dies before it does anything else.
        if timeout(SIGNAL_RETRY_INTERVAL, self.wait_for_exit_code()).await.is_err() && self.is_frozen().await? {
            self.set_frozen(false).await?;
        }
        self.wait_for_exit_code_within(KILL_TIMEOUT).await.map(drop)
    }

    /// Freezes or thaws the container; succeeds if it is already in that state.
    pub(super) async fn set_frozen(&self, frozen: bool) -> Result<()> {
        let Self { docker, id, what } = self;
        let asked = if frozen {
            docker.pause_container(id).await
        } else {
            docker.unpause_container(id).await
        };
        match asked {
            Err(err) if is_refusal(&err) && self.state().await?.paused == Some(frozen) => Ok(()),
            asked => asked.failed(what),
        }
    }

    /// Limits the container to this share of one processor, in thousandths; None removes the limit. False if it isn't set:
    /// without a cpu controller some engines refuse, and others report success but change nothing.
    pub(super) async fn try_limit_cpu(&self, millicores: Option<u32>) -> Result<bool> {
        let quota = millicores.map_or(-1, |share| CPU_PERIOD * i64::from(share) / 1_000);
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
        let is_being_removed = |state: ContainerState| state.status == Some(ContainerStateStatusEnum::REMOVING);
        match self.docker.remove_container(&self.id, Some(options)).await {
            // Another program is removing it: wait, so that it is gone afterwards.
            Err(err) if is_refusal(&err) && self.state().await.is_ok_and(is_being_removed) => {
                self.wait_until_removed(REMOVAL_TIMEOUT).await;
                Ok(())
            }
            removed => none_if_not_found(removed, &self.what).map(drop),
        }
    }

    /// Removes the container by its exact id if its labels are `ours`; returns whether they were.
    pub(super) async fn remove_if_labels_match(&self, labels_match: impl Fn(&Labels) -> bool) -> Result<bool> {
        let found = self.inspect().await?;
        let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
        let Some(id) = found.id.filter(|_| labels_match(&labels)) else {
            return Ok(false);
        };
        Self::new(&self.docker, &id, &self.what).remove().await.map(|()| true)
    }
}

/// Creates a container with a name, and returns its id or the engine's error. An engine finishes the request even if the caller has been
/// cancelled, so `tasks` tracks it: a cleanup must wait for it first.
pub(super) fn spawn_create_container(
    docker: &Docker,
    tasks: &TaskTracker,
    name: &str,
    body: ContainerCreateBody,
) -> JoinHandle<std::result::Result<String, Error>> {
    let (docker, options) = (docker.clone(), CreateContainerOptionsBuilder::new().name(name).build());
    tasks.spawn(async move { Ok(docker.create_container(Some(options), body).await?.id) })
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;
    use super::*;

    /// An engine that refuses every signal, pause and thaw with this status, and reports this state.
    fn refusing_engine(status: u16, state: &str) -> ScriptedEngine {
        let refusal = |end| ("POST", end, status, br#"{"message":"nie da rady"}"#.to_vec());
        let state = format!(r#"{{"Id":"c1","State":{state}}}"#).into_bytes();
        let state = ("GET", "/containers/c1/json", 200, state);
        ScriptedEngine::new(vec![refusal("/kill"), refusal("/pause"), refusal("/unpause"), state])
    }

    const RUNNING: &str = r#"{"Running":true,"Paused":false}"#;
    const FROZEN: &str = r#"{"Running":true,"Paused":true}"#;
    const DOWN: &str = r#"{"Running":false,"Paused":false}"#;
    const LIMIT: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn cpu_limit_is_verified_by_inspection() {
        let (yes, no) = (br#"{"Warnings":[]}"#, br#"{"message":"no such thing"}"#);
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
    async fn refusal_is_evaluated_by_container_state() {
        for status in [409, 500] {
            let kill = async |state| refusing_engine(status, state).container().kill().await;
            assert!(kill(DOWN).await.is_ok(), "what is down needs no signal: {status}");
            assert!(kill(RUNNING).await.is_err() && kill(FROZEN).await.is_err(), "{status}");
            let stop = async |state| {
                refusing_engine(status, state)
                    .container()
                    .request_stop(LIMIT, std::future::pending::<()>)
                    .await
            };
            assert!(
                matches!(stop(DOWN).await, Ok(None)) && stop(RUNNING).await.is_err(),
                "{status}"
            );
            let pause = async |state, frozen| {
                refusing_engine(status, state)
                    .container()
                    .set_frozen(frozen)
                    .await
                    .is_ok()
            };
            assert!(
                pause(FROZEN, true).await && pause(RUNNING, false).await,
                "it is so already: {status}"
            );
            assert!(!pause(RUNNING, true).await && !pause(FROZEN, false).await, "{status}");
        }
    }
}
