//! Connects to the engine on this machine or another one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bollard::models::{ContainerCreateBody, SystemInfo};
use bollard::query_parameters::CreateContainerOptionsBuilder;
use bollard::{API_DEFAULT_VERSION, ClientVersion, Docker};
use tokio::sync::OnceCell;

use super::connect_error::{ConnectError, EngineState, Failure, OPERATION, is_installed};
use super::failure::{ErrorContext as _, error_with_hint};
use super::host::{self, DEFAULT_SOCKET, EngineHost, HostSource};
use super::ssh::SshForward;
use super::{network, podman};
use crate::Result;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// systemd starts Podman's service only when the first request arrives.
const PODMAN_CONNECT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the answer to an ordinary request; streams may take longer.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MIN_API_VERSION: (usize, usize) = (1, 41);

/// A connection to a Docker engine.
#[derive(Clone, Debug)]
pub struct Engine {
    pub(super) docker: Docker,
    host: EngineHost,
    /// Its socket on this machine; empty if it has none.
    socket: PathBuf,
    /// Whether it is Ubuntu's Docker snap, once the engine has been asked.
    is_snap: Arc<OnceCell<bool>>,
    _forward: Option<Arc<SshForward>>,
}

impl Engine {
    /// Connects to the engine that `docker` itself would use: `DOCKER_HOST`, else the current context, else the usual
    /// socket.
    pub async fn connect() -> Result<Self> {
        Self::try_connect().await.map_err(|error| error.cause)
    }

    /// Like [`Self::connect`], but the error says whether waiting would help.
    pub async fn try_connect() -> Result<Self, ConnectError> {
        Self::connect_to_configured_host(CONNECT_TIMEOUT).await
    }

    /// Keeps trying for as long as waiting may help, without a time limit. `on_failure` gets each failed attempt.
    pub async fn connect_when_ready(mut on_failure: impl FnMut(ConnectError)) -> Result<Self, ConnectError> {
        loop {
            // Docker Desktop changes the context when it starts.
            match Self::connect_to_configured_host(REQUEST_TIMEOUT).await {
                Err(error) if error.state != EngineState::Unusable => on_failure(error),
                result => return result,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn connect_to_configured_host(timeout: Duration) -> Result<Self, ConnectError> {
        Self::connect_to_host(host::configured_engine_host()?, &host::configured_source(), timeout).await
    }

    /// Whether there is no Docker: none is installed, and no setting names one.
    pub fn is_absent() -> bool {
        Self::lacks_socket() && !is_installed(Path::new(DEFAULT_SOCKET))
    }

    /// Whether no setting names an engine, and the usual socket doesn't exist.
    fn lacks_socket() -> bool {
        Self::has_usual_socket() && !Path::new(DEFAULT_SOCKET).exists()
    }

    /// Whether the machine has Docker, but not for this user: no setting names an engine, and the usual socket is
    /// closed to the user.
    pub fn is_forbidden() -> bool {
        let access = rustix::fs::access(DEFAULT_SOCKET, rustix::fs::Access::WRITE_OK);
        Self::has_usual_socket() && access == Err(rustix::io::Errno::ACCESS)
    }

    fn has_usual_socket() -> bool {
        host::configured_engine_host().is_ok_and(|host| host == EngineHost::Socket(PathBuf::from(DEFAULT_SOCKET)))
    }

    /// Like `connect`, but None if no setting names an engine and the usual socket doesn't exist.
    pub async fn connect_if_any() -> Result<Option<Self>> {
        if Self::lacks_socket() {
            Ok(None)
        } else {
            Self::connect().await.map(Some)
        }
    }

    /// Connects to the engine behind this socket.
    pub async fn connect_to_socket(socket: &Path) -> Result<Self> {
        let host = EngineHost::Socket(socket.to_owned());
        let connected = Self::connect_to_host(host, &HostSource::Default, CONNECT_TIMEOUT).await;
        connected.map_err(|error| error.cause)
    }

    async fn connect_to_host(host: EngineHost, source: &HostSource, timeout: Duration) -> Result<Self, ConnectError> {
        let (socket, forward) = match &host {
            EngineHost::Socket(path) => (path.clone(), None),
            EngineHost::Ssh(login) => {
                let forward = SshForward::open(login).await?;
                (forward.socket().to_owned(), Some(Arc::new(forward)))
            }
            EngineHost::Tcp(..) => (PathBuf::new(), None),
        };

        let docker = negotiate_version(&host, &socket, timeout)
            .await
            .map_err(|failure| failure.explain(&host, source))?;

        let api = docker.client_version();
        if (api.major_version, api.minor_version) < MIN_API_VERSION {
            let why = format!(
                "its API is {api}, and {}.{} is needed",
                MIN_API_VERSION.0, MIN_API_VERSION.1
            );
            return Err(error_with_hint(OPERATION, why, "install Docker 20.10 or newer").into());
        }

        Ok(Self {
            docker,
            host,
            socket,
            is_snap: Arc::default(),
            _forward: forward,
        })
    }

    /// Creates a container, and returns its id or the engine's error.
    pub(super) async fn create_container(
        &self,
        name: Option<&str>,
        mut body: ContainerCreateBody,
    ) -> std::result::Result<String, bollard::errors::Error> {
        // With `no-new-privileges`, AppArmor refuses to start a container's first program (snapd bug 1908448).
        if self.is_snap().await
            && let Some(host_config) = &mut body.host_config
        {
            host_config.security_opt = None;
        }

        let options = name.map(|name| CreateContainerOptionsBuilder::new().name(name).build());
        Ok(self.docker.create_container(options, body).await?.id)
    }

    async fn is_snap(&self) -> bool {
        let has_snap_dir = |info: SystemInfo| info.docker_root_dir.is_some_and(|dir| dir.starts_with("/var/snap/"));
        let ask = async || self.docker.info().await.map(has_snap_dir);
        matches!(self.is_snap.get_or_try_init(ask).await, Ok(true))
    }

    /// A new connection that shares nothing with the existing ones, for the calling thread.
    pub(super) fn new_client(&self) -> Result<Docker> {
        build_client(&self.host, &self.socket, &self.docker.client_version())
    }

    /// The engine's socket on this machine, or the local end of the ssh connection; empty if there is none.
    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// The engine's address, for messages.
    pub fn address(&self) -> String {
        self.host.to_string()
    }

    pub(super) fn docker_host_url(&self) -> String {
        match &self.host {
            EngineHost::Tcp(address, _) => format!("tcp://{address}"),
            EngineHost::Socket(_) | EngineHost::Ssh(_) => format!("unix://{}", self.socket.display()),
        }
    }

    /// Whether its address is on another machine, or may be.
    pub(super) fn is_remote(&self) -> bool {
        !matches!(self.host, EngineHost::Socket(_))
    }

    /// Whether it listens at the usual socket and its networks are on this host: then the ports of its containers are
    /// too.
    pub(super) async fn is_local(&self) -> bool {
        let usual = [DEFAULT_SOCKET, "/run/docker.sock"]
            .iter()
            .any(|usual| self.socket == Path::new(usual));
        usual && network::is_default_network_local(&self.docker).await
    }

    /// The directory of the engine's images and containers, if this machine can see it.
    pub async fn local_storage_dir(&self) -> Option<PathBuf> {
        if self.is_remote() {
            return None;
        }
        let info = self.docker.info().await.ok()?;
        image_storage_dir(&info).filter(|path| path.exists())
    }

    /// Why containers can't be limited to a share of the processors, and what helps, if that is known beforehand.
    pub async fn cpu_limit_problem_and_hint(&self) -> Option<(&'static str, &'static str)> {
        let podman = podman_version(&self.docker).await;
        let mut info = self.docker.info().await.unwrap_or_default();
        if podman.is_some() {
            podman::correct_quota_support(&mut info, &self.socket, Path::new("/sys/fs/cgroup"));
        }
        cpu_limit_problem_and_hint(&info, podman.as_deref())
    }

    pub(super) fn client_with_timeout(&self, limit: Duration) -> Docker {
        self.docker.clone().with_timeout(limit)
    }
}

async fn negotiate_version(host: &EngineHost, socket: &Path, timeout: Duration) -> Result<Docker, Failure> {
    let timeout = if podman::owns_socket(socket) {
        timeout.max(PODMAN_CONNECT_TIMEOUT)
    } else {
        timeout
    };

    let docker = build_client(host, socket, API_DEFAULT_VERSION).map_err(Failure::NoClient)?;
    tokio::time::timeout(timeout, docker.negotiate_version())
        .await
        .map_err(|_| Failure::Timeout)?
        .map_err(Failure::Request)
}

/// Creates a client for this engine. As with `docker`, a TCP connection uses TLS only if there are certificates.
fn build_client(host: &EngineHost, socket: &Path, version: &ClientVersion) -> Result<Docker> {
    let limit = REQUEST_TIMEOUT.as_secs();
    match host {
        EngineHost::Tcp(address, Some(certificates)) => with_certificates(address, certificates, limit, version),
        EngineHost::Tcp(address, None) => Docker::connect_with_http(address, limit, version).failed(OPERATION),
        EngineHost::Socket(_) | EngineHost::Ssh(_) => {
            Docker::connect_with_unix(&socket.to_string_lossy(), limit, version).failed(OPERATION)
        }
    }
}

#[cfg(feature = "tls")]
fn with_certificates(address: &str, dir: &Path, limit: u64, version: &ClientVersion) -> Result<Docker> {
    let key = dir.join("key.pem");
    let certificate = dir.join("cert.pem");
    let authority = dir.join("ca.pem");

    // An engine may not ask for a client certificate: then there is neither a key nor a certificate.
    let mut needed = vec![&authority];
    if key.exists() || certificate.exists() {
        needed.extend([&key, &certificate]);
    }

    if let Some(missing) = needed.into_iter().find(|file| !file.exists()) {
        let hint =
            "set DOCKER_CERT_PATH=DIR to the directory with ca.pem, and cert.pem and key.pem if the engine needs them";
        return Err(error_with_hint(
            OPERATION,
            format!("there is no certificate {}", missing.display()),
            hint,
        ));
    }

    Docker::connect_with_ssl(address, &key, &certificate, &authority, limit, version).failed(OPERATION)
}

#[cfg(not(feature = "tls"))]
fn with_certificates(address: &str, _dir: &Path, _limit: u64, _version: &ClientVersion) -> Result<Docker> {
    let why = format!("tcp://{address} needs certificates, but this replab was built without TLS");
    Err(error_with_hint(
        OPERATION,
        why,
        "install it again with its default features; or use ssh://USER@HOST",
    ))
}

/// Where the images are: in Docker's data directory or, since Docker 29, in containerd's. If Docker started containerd,
/// containerd's directory is inside Docker's.
fn image_storage_dir(info: &SystemInfo) -> Option<PathBuf> {
    let root = PathBuf::from(info.docker_root_dir.as_ref()?);
    let mut driver = info.driver_status.iter().flatten().flatten();
    if !driver.any(|word| word.starts_with("io.containerd.snapshotter")) {
        return Some(root);
    }

    let socket = info
        .containerd
        .as_ref()
        .and_then(|containerd| containerd.address.as_deref())
        .unwrap_or_default();

    Some(if socket.contains("/docker/") {
        root.join("containerd/daemon")
    } else {
        "/var/lib/containerd".into()
    })
}

fn cpu_limit_problem_and_hint(info: &SystemInfo, podman: Option<&str>) -> Option<(&'static str, &'static str)> {
    let mut numbers = podman
        .unwrap_or_default()
        .split('.')
        .map_while(|part| part.parse::<u32>().ok());
    if let Some(major) = numbers.next()
        && let Some(minor) = numbers.next()
        && (major, minor) < (5, 1)
    {
        return Some((
            "Podman can do that from version 5.1 on",
            "use Podman 5.1 or newer, or Docker",
        ));
    }

    let hint = "a rootless engine needs the cpu controller: see \"Limiting resources\" in Docker's rootless mode guide";
    (info.cpu_cfs_quota == Some(false)).then_some(("it has no cpu controller", hint))
}

/// None if the engine isn't Podman.
pub(super) async fn podman_version(docker: &Docker) -> Option<String> {
    let parts = docker.version().await.ok()?.components?;
    parts
        .into_iter()
        .find(|part| part.name.contains("Podman"))
        .map(|part| part.version)
}

#[cfg(test)]
mod tests {
    use super::super::confine;
    use super::super::scripted::ScriptedEngine;
    use super::*;

    #[test]
    fn image_store_follows_storage_driver() {
        let store_for = |driver: &str, socket: &str| {
            let info = format!(
                r#"{{"DockerRootDir":"/d","DriverStatus":[["driver-type","{driver}"]],"Containerd":{{"Address":"{socket}"}}}}"#
            );
            image_storage_dir(&serde_json::from_str(&info).expect("JSON")).expect("a directory")
        };
        let containerd = "io.containerd.snapshotter.v1";
        assert_eq!(store_for("xfs", "/run/containerd/containerd.sock"), Path::new("/d"));
        assert_eq!(
            store_for(containerd, "/run/containerd/containerd.sock"),
            Path::new("/var/lib/containerd")
        );
        assert_eq!(
            store_for(containerd, "/var/run/docker/containerd/containerd.sock"),
            Path::new("/d/containerd/daemon")
        );
    }

    #[test]
    fn cpu_limit_support_is_detected() {
        let info_with = |cpu_cfs_quota| SystemInfo {
            cpu_cfs_quota,
            ..SystemInfo::default()
        };
        for (quota, podman, can) in [
            (Some(true), None, true),
            (None, None, true),
            (Some(false), None, false),
            (Some(true), Some("4.9.4-rhel"), false),
            (Some(true), Some("5.0.3"), false),
            (Some(true), Some("5.4.2"), true),
        ] {
            assert_eq!(
                cpu_limit_problem_and_hint(&info_with(quota), podman).is_none(),
                can,
                "{quota:?} {podman:?}"
            );
        }
    }

    #[tokio::test]
    async fn only_the_snap_gets_containers_without_no_new_privileges() {
        for (root, has_option) in [
            ("/var/lib/docker", true),
            ("/var/snap/docker/common/var-lib-docker", false),
        ] {
            let scripted = ScriptedEngine::new(vec![
                (
                    "GET",
                    "/info",
                    200,
                    format!(r#"{{"DockerRootDir":"{root}"}}"#).into_bytes(),
                ),
                ("POST", "/create", 201, br#"{"Id":"c1","Warnings":[]}"#.to_vec()),
            ]);
            let engine = Engine {
                docker: scripted.docker.clone(),
                host: EngineHost::Socket(PathBuf::new()),
                socket: PathBuf::new(),
                is_snap: Arc::default(),
                _forward: None,
            };

            let body = confine::networked_container_body("image", &[], &[], "network".into(), None);
            engine.create_container(None, body).await.expect("an id");
            let request = scripted.received_requests().concat();
            assert_eq!(request.contains("no-new-privileges"), has_option, "{request}");
            assert!(request.contains(r#""CapDrop":["ALL"]"#), "{request}");
        }
    }

    #[tokio::test]
    async fn the_socket_tells_a_stopped_engine_from_a_starting_one() {
        let dir = tempfile::tempdir().expect("a directory");
        let socket = dir.path().join("docker.sock");
        let state = async || {
            let host = EngineHost::Socket(socket.clone());
            let connected = Engine::connect_to_host(host, &HostSource::Default, Duration::from_millis(10)).await;
            connected.expect_err("no engine").state
        };

        assert_eq!(state().await, EngineState::Stopped);
        let listener = std::os::unix::net::UnixListener::bind(&socket).expect("a socket");
        assert_eq!(state().await, EngineState::Starting);
        drop(listener);
        assert_eq!(state().await, EngineState::Stopped);
    }
}
