//! Where Podman differs from Docker: the commands that start it, and what it reports about CPU quotas.

use std::path::Path;
use std::{env, fs};

use bollard::models::{SystemInfo, SystemInfoCgroupVersionEnum};

use super::host::DEFAULT_SOCKET;
use crate::RuntimeError;

const USER_SOCKET: &str = "podman/podman.sock";

/// The podman-docker package makes Docker's socket a link to Podman's.
pub(super) fn owns_socket(socket: &Path) -> bool {
    let is_podmans = |path: &Path| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().starts_with("podman"))
    };
    is_podmans(socket) || socket.read_link().is_ok_and(|target| is_podmans(&target))
}

/// On cgroup v2, Podman denies supporting CPU quotas even where they work. For a user's socket, this looks up below
/// `cgroup_root` whether systemd has delegated the controller. Otherwise the support is unknown, and the lab tries.
pub(super) fn correct_quota_support(info: &mut SystemInfo, socket: &Path, cgroup_root: &Path) {
    if info.cgroup_version != Some(SystemInfoCgroupVersionEnum::_2) {
        return;
    }

    let delegated_controllers = || {
        let uid = socket.strip_prefix("/run/user").ok()?.iter().next()?.to_str()?;
        let file = format!("user.slice/user-{uid}.slice/user@{uid}.service/cgroup.controllers");
        fs::read_to_string(cgroup_root.join(file)).ok()
    };
    info.cpu_cfs_quota = delegated_controllers().map(|names| names.split_whitespace().any(|name| name == "cpu"));
}

/// The commands that let replab use this user's Podman; None if there is no Podman, or no systemd session to run it.
pub fn how_to_use_podman() -> Option<String> {
    let export = format!("export DOCKER_HOST=unix://$XDG_RUNTIME_DIR/{USER_SOCKET}");
    if Path::new(&env::var_os("XDG_RUNTIME_DIR")?).join(USER_SOCKET).exists() {
        return Some(format!("to use Podman: {export}"));
    }

    let is_installed = which::which("podman").is_ok();
    is_installed.then(|| format!("to use Podman: systemctl --user enable --now podman.socket && {export}"))
}

/// Gives a failed connection to this socket the advice for Podman, where that applies.
pub(super) fn improve_hint(mut error: RuntimeError, socket: &Path) -> RuntimeError {
    error.hint = hint_for(socket, error.hint, how_to_use_podman());
    error
}

fn hint_for(socket: &Path, docker_hint: Option<String>, how_to_use_podman: Option<String>) -> Option<String> {
    let is_system_socket = socket == Path::new(DEFAULT_SOCKET) || socket.ends_with("run/podman/podman.sock");
    let hint = if !owns_socket(socket) {
        docker_hint
    } else if cfg!(target_os = "macos") {
        Some("start Podman: podman machine start".to_owned())
    } else if is_system_socket {
        Some("only root can use this socket, after: sudo systemctl restart podman.socket".to_owned())
    } else {
        Some("restart Podman's service: systemctl --user restart podman.socket".to_owned())
    };

    match (how_to_use_podman, hint) {
        (Some(podman), Some(hint)) if is_system_socket => Some(format!("{podman}; otherwise, {hint}")),
        (_, hint) => hint,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_support_on_cgroup_v2_is_what_systemd_delegates() {
        let root = tempfile::tempdir().expect("a directory");
        let service = root.path().join("user.slice/user-1000.slice/user@1000.service");
        fs::create_dir_all(&service).expect("a directory");

        for (version, socket, controllers, support) in [
            (2, "/run/user/1000/podman/podman.sock", "cpu memory pids\n", Some(true)),
            (2, "/run/user/1000/podman/podman.sock", "cpuset memory\n", Some(false)),
            (2, "/run/podman/podman.sock", "", None),
            (1, "/run/user/1000/podman/podman.sock", "cpu\n", Some(false)),
        ] {
            fs::write(service.join("cgroup.controllers"), controllers).expect("a file");
            let json = format!(r#"{{"CpuCfsQuota":false,"CgroupVersion":"{version}"}}"#);
            let mut info = serde_json::from_str(&json).expect("JSON");

            correct_quota_support(&mut info, Path::new(socket), root.path());
            assert_eq!(info.cpu_cfs_quota, support, "{version} {socket} {controllers}");
        }
    }

    #[test]
    fn advice_names_the_engine_behind_the_socket() {
        for (socket, wanted, unwanted) in [
            (DEFAULT_SOCKET, "USE PODMAN", "--user restart"),
            (
                "/run/user/1000/podman/podman.sock",
                "--user restart podman.socket",
                "DOCKER",
            ),
            (
                "/run/podman/podman.sock",
                "sudo systemctl restart podman.socket",
                "DOCKER",
            ),
            ("/run/user/1000/docker.sock", "DOCKER", "USE PODMAN"),
        ] {
            let hint = hint_for(Path::new(socket), Some("DOCKER".into()), Some("USE PODMAN".into())).expect("a hint");
            assert!(hint.contains(wanted) && !hint.contains(unwanted), "{socket}: {hint}");
        }
    }
}
