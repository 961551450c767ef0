//! Resource limits and privileges of every container that replab creates: no more than a server needs.

use std::collections::HashMap;
use std::net::Ipv4Addr;

use bollard::models::{
    ContainerCreateBody, HealthConfig, HostConfig, HostConfigLogConfig, PortBinding, RestartPolicy,
    RestartPolicyNameEnum,
};

use super::labels;
use crate::Owner;

pub(super) const USER: &str = "postgres";
/// The server's port in its container.
pub(super) const PORT: u16 = 5432;
/// The same, as engines name it.
pub(super) const TCP_PORT: &str = "5432/tcp";
/// Limits of every container with PostgreSQL.
pub(super) const SERVER_LIMITS: ContainerLimits = ContainerLimits {
    memory_mb: 512,
    processes: 512,
    shared_mb: 128,
};
const MEGABYTE: i64 = 1024 * 1024;

#[derive(Clone, Copy, Debug)]
pub(super) struct ContainerLimits {
    /// Includes the page cache of the container's files.
    pub(super) memory_mb: u32,
    pub(super) processes: u32,
    pub(super) shared_mb: u32,
}

/// No capabilities, no new privileges, and these limits. The caller adds network and mounts.
pub(super) fn restricted_host_config(limits: ContainerLimits) -> HostConfig {
    let log = [("max-size", "5m"), ("max-file", "2")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    HostConfig {
        cap_drop: Some(vec!["ALL".to_owned()]),
        security_opt: Some(vec!["no-new-privileges".to_owned()]),
        memory: Some(i64::from(limits.memory_mb) * MEGABYTE),
        pids_limit: Some(i64::from(limits.processes)),
        shm_size: Some(i64::from(limits.shared_mb) * MEGABYTE),
        log_config: Some(HostConfigLogConfig {
            typ: Some("json-file".to_owned()),
            config: Some(log.into()),
        }),
        restart_policy: Some(RestartPolicy {
            name: Some(RestartPolicyNameEnum::NO),
            maximum_retry_count: None,
        }),
        auto_remove: Some(false),
        ..HostConfig::default()
    }
}

/// A container of an image with PostgreSQL. The directories that the image declares as `volumes` get small empty tmpfs
/// mounts: without them each container would get volumes that nothing uses.
fn postgres_container_body(
    image: &str,
    volumes: &[String],
    entrypoint: &[&str],
    host: HostConfig,
) -> ContainerCreateBody {
    let tmpfs = volumes.iter().map(|dir| (dir.clone(), "size=64k".to_owned())).collect();
    ContainerCreateBody {
        image: Some(image.to_owned()),
        user: Some(USER.to_owned()),
        entrypoint: Some(entrypoint.iter().map(|word| (*word).to_owned()).collect()),
        cmd: Some(Vec::new()),
        host_config: Some(HostConfig {
            tmpfs: Some(tmpfs),
            ..host
        }),
        ..ContainerCreateBody::default()
    }
}

/// A container without a network that isn't a node. `clean` finds it by its label once its creator is gone.
pub(super) fn offline_container_body(
    image: &str,
    volumes: &[String],
    entrypoint: &[&str],
    creator: &Owner,
) -> ContainerCreateBody {
    let host = HostConfig {
        network_mode: Some("none".to_owned()),
        ..restricted_host_config(SERVER_LIMITS)
    };
    ContainerCreateBody {
        labels: Some(labels::creator_labels(creator)),
        ..postgres_container_body(image, volumes, entrypoint, host)
    }
}

/// A container in a lab's network. `host_port` publishes the server's port at 127.0.0.1; if it is empty, the engine
/// chooses one.
pub(super) fn networked_container_body(
    image: &str,
    volumes: &[String],
    entrypoint: &[&str],
    network: String,
    host_port: Option<String>,
) -> ContainerCreateBody {
    let binding = |port| PortBinding {
        host_ip: Some(Ipv4Addr::LOCALHOST.to_string()),
        host_port: Some(port),
    };
    let port_bindings = host_port.map(|port| HashMap::from([(TCP_PORT.to_owned(), Some(vec![binding(port)]))]));
    let host = HostConfig {
        network_mode: Some(network),
        port_bindings,
        ..restricted_host_config(SERVER_LIMITS)
    };

    ContainerCreateBody {
        exposed_ports: Some(vec![TCP_PORT.to_owned()]),
        healthcheck: Some(HealthConfig {
            test: Some(vec!["NONE".to_owned()]),
            ..HealthConfig::default()
        }),
        ..postgres_container_body(image, volumes, entrypoint, host)
    }
}
