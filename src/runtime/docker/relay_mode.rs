//! Decides where the lab's relays run: in this process if nodes reach it directly, else in a container on their
//! network. All links of a lab use the same mode.

use std::path::PathBuf;

use replab_data::lock_ignoring_poison;
use replab_relay::helper::RelayHelper;

use super::failure::{error_with_hint, runtime_error};
use super::network::{self, PendingNetwork};
use super::relay_container::{RelayContainer, SidecarScope};
use super::{DockerRuntime, program, reachability};
use crate::{Nodes as _, Result};

/// A reason to use the sidecar, found by the connectivity probe.
pub const NO_PORTS: &str = "this host can't reach container ports";
/// See [`NO_PORTS`].
pub const NO_ROUTE: &str = "containers can't reach this host";
/// See [`NO_PORTS`].
const FORWARDED_ROUTE: &str = "containers can't reach this host directly";

/// Where relays may run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RelayMode {
    /// In this process if nodes reach this host, else in a container.
    #[default]
    Auto,
    /// Only in this process.
    Host,
    /// In a container on the nodes' network, even if nodes reach this host.
    Sidecar,
}

impl DockerRuntime {
    /// Sets where relays may run.
    #[must_use]
    pub fn with_relay_mode(mut self, relays: RelayMode) -> Self {
        self.relays = relays;
        self
    }

    /// Sets the program for the relay container, for programs that aren't replab but were built together with it.
    #[must_use]
    pub fn with_relay_program(mut self, program: PathBuf) -> Self {
        self.program = Some(program);
        self
    }

    /// Refuses an engine that can't run the lab as requested: one whose containers can't be reached from here or, with
    /// `needs_link_faults`, can't reach this host. If relays may run in a container, they do so from then on instead.
    /// May create the lab's network, which `destroy_all` removes.
    pub async fn check_connectivity(&self, needs_link_faults: bool) -> Result<()> {
        if let Some(why) = self.forced_sidecar_reason() {
            return self.use_relay_container(SidecarScope::All, &why).await;
        }

        let may_use_sidecar = self.relays == RelayMode::Auto;
        // A local network needs no probe then: the first standby's own connection shows whether a firewall blocks it.
        let may_skip_probe = !needs_link_faults || may_use_sidecar;
        if may_skip_probe && self.engine.is_local().await {
            return Ok(());
        }

        let network = self.network().await?;
        if may_skip_probe && network.shared {
            return Ok(());
        }

        let found = self.probe_reachability(&network).await?;
        if !found.ports {
            if may_use_sidecar {
                return self.use_relay_container(SidecarScope::All, NO_PORTS).await;
            }
            return Err(reachability::ports_unreachable_error(&self.engine.address()));
        }

        // WSL 2 forwards new listeners late, and holds back small packets, which adds 40 ms to a synchronous commit.
        let prefers_sidecar = cfg!(target_os = "linux") && found.forwarded_listen_address().is_some();
        if prefers_sidecar && self.can_use_sidecar().await {
            if let Err(error) = self.move_relays_to_sidecar(FORWARDED_ROUTE).await {
                tracing::warn!(%error, "the relays stay on this host");
            }
            return Ok(());
        }

        match found.listen_address {
            Err(_) if may_use_sidecar => self.use_relay_container(SidecarScope::All, NO_ROUTE).await,
            Err(err) if needs_link_faults => Err(err),
            _ => Ok(()),
        }
    }

    pub(super) async fn can_use_sidecar(&self) -> bool {
        self.relays != RelayMode::Host && program::has_relay_program(&self.engine, self.program.as_deref()).await
    }

    /// The reason to use the sidecar without probing, if any.
    pub fn forced_sidecar_reason(&self) -> Option<String> {
        match self.relays {
            RelayMode::Sidecar => Some("`--relays sidecar` asks for it".to_owned()),
            RelayMode::Auto if self.engine.is_remote() => Some(format!(
                "replab reaches the engine over the network ({})",
                self.engine.address()
            )),
            RelayMode::Auto | RelayMode::Host => None,
        }
    }

    /// Tests two things, and returns a result for each: whether containers' ports are on this host, and whether
    /// containers reach this host. `destroy_all` removes the network that this creates.
    pub async fn probe_ports_and_host_route(&self) -> Result<(Result<()>, Result<()>)> {
        if let Some(why) = self.forced_sidecar_reason() {
            let why = runtime_error("link nodes through this host", why);
            return Ok((Err(why.clone()), Err(why)));
        }

        let network = self.network().await?;
        let found = self.probe_reachability(&network).await?;
        let ports = if found.ports {
            Ok(())
        } else {
            Err(reachability::ports_unreachable_error(&self.engine.address()))
        };
        Ok((ports, found.listen_address.map(drop)))
    }

    /// Starts the relay container and waits until it runs.
    pub async fn start_sidecar_and_wait(&self) -> Result<()> {
        self.use_relay_container(SidecarScope::All, "it is tried").await?;
        self.wait_for_relay_container().await
    }

    /// Makes relays run in a container from now on. Returns once the image exists; the container starts in the
    /// background.
    pub(super) async fn use_relay_container(&self, scope: SidecarScope, why: &str) -> Result<()> {
        if self.relays == RelayMode::Host {
            let hint = "omit --relays, or use --relays sidecar";
            return Err(error_with_hint(
                "run relays in a sidecar",
                "`--relays host` keeps them in this process",
                hint,
            ));
        }

        if let Err(mut error) = program::find_or_build_relay_image(&self.engine, self.program.as_deref()).await {
            error.what = format!("{} (needed because {why})", error.what);
            return Err(error);
        }
        self.wait_for_probe_removal().await;
        let network = self.network();

        let mut relay_container = lock_ignoring_poison(&self.relay_container);
        if relay_container.is_none() {
            *lock_ignoring_poison(&self.early_network) = Some(network.clone());
            *relay_container = Some(RelayContainer::start(self, network, scope, why));
        }
        Ok(())
    }

    /// Waits until the relay container runs, if one is needed.
    pub(super) async fn wait_for_relay_container(&self) -> Result<()> {
        let Some(started) = lock_ignoring_poison(&self.relay_container)
            .as_ref()
            .map(RelayContainer::wait_until_started)
        else {
            return Ok(());
        };
        started.await
    }

    /// The relay container, if links go through one.
    pub(super) fn sidecar_for_links(&self) -> Option<RelayHelper> {
        lock_ignoring_poison(&self.relay_container)
            .as_ref()
            .map(|container| container.helper.clone())
    }

    /// The relay container, if all connections go through it.
    pub(super) fn sidecar_for_all_connections(&self) -> Option<RelayHelper> {
        let container = lock_ignoring_poison(&self.relay_container);
        container
            .as_ref()
            .filter(|container| container.scope == SidecarScope::All)
            .map(|container| container.helper.clone())
    }

    /// The lab's network: the one being created, otherwise looked up or created.
    pub(super) fn network(&self) -> PendingNetwork {
        let pending = lock_ignoring_poison(&self.early_network).take();
        pending.unwrap_or_else(|| network::spawn_find_or_create(&self.engine.docker, &self.owner, &self.tasks))
    }
}
