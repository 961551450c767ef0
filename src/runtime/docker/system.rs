//! Advice about the engine that depends on the user's operating system.

use std::path::Path;

use super::host::DEFAULT_SOCKET;
use crate::install;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum System {
    Linux,
    /// Linux, with an engine that runs as the user's own service.
    Rootless,
    /// Linux, with an engine at another socket, such as that of Docker Desktop.
    OtherEngine,
    /// The engine is usually Docker Desktop on Windows, but it may be installed in the distribution too.
    Wsl,
    Mac,
}

impl System {
    pub(super) fn current() -> Self {
        if cfg!(target_os = "macos") {
            Self::Mac
        } else if std::env::var_os("WSL_DISTRO_NAME").is_some() {
            Self::Wsl
        } else {
            Self::Linux
        }
    }

    /// The system, as far as it decides how the engine behind this socket is started.
    pub(super) fn of_engine_at(socket: &Path) -> Self {
        Self::current().with_socket(socket)
    }

    fn with_socket(self, socket: &Path) -> Self {
        let is_usual = socket == Path::new(DEFAULT_SOCKET) || socket == Path::new("/run/docker.sock");
        let is_rootless = socket.starts_with("/run/user") && socket.ends_with("docker.sock");
        match self {
            Self::Linux | Self::Wsl if is_rootless => Self::Rootless,
            Self::Linux if !is_usual => Self::OtherEngine,
            _ => self,
        }
    }

    /// Whether an engine is installed. On Linux, the `docker` client is often there without one.
    pub(super) fn has_engine_program(self) -> bool {
        let (program, usual_path) = match self {
            Self::Linux | Self::Rootless | Self::OtherEngine => ("dockerd", "/usr/sbin/dockerd"),
            Self::Wsl => ("docker", "/usr/sbin/dockerd"),
            Self::Mac => ("docker", "/Applications/Docker.app/Contents/Info.plist"),
        };
        install::find_in_path(program).is_some() || Path::new(usual_path).is_file()
    }

    pub(super) fn how_to_start(self) -> &'static str {
        match self {
            Self::Linux => "start it: sudo systemctl start docker (or your Docker application)",
            Self::Rootless => "start it: systemctl --user start docker",
            Self::OtherEngine => "start your Docker application",
            Self::Wsl => {
                "start Docker Desktop and turn on its WSL integration (for an engine inside WSL: sudo service docker start)"
            }
            Self::Mac => "start your Docker application (for Colima: colima start)",
        }
    }

    pub(super) fn how_to_restart(self) -> &'static str {
        match self {
            Self::Linux => "restart it: sudo systemctl restart docker (or your Docker application)",
            Self::Rootless => "restart it: systemctl --user restart docker",
            Self::OtherEngine => "restart your Docker application",
            Self::Wsl => "restart Docker Desktop (for an engine inside WSL: sudo service docker restart)",
            Self::Mac => "restart your Docker application (for Colima: colima restart)",
        }
    }

    /// What to do if the engine's socket is missing. Docker Desktop removes it whenever it isn't running.
    pub(super) fn how_to_get_socket(self) -> String {
        match install::docker_install_command() {
            Some(command) if self == Self::Linux => format!("install it: {command}"),
            _ => self.how_to_start().to_owned(),
        }
    }

    pub(super) fn how_to_get_access(self) -> &'static str {
        match self {
            Self::Linux | Self::Wsl => {
                "give your user access to the engine: sudo usermod -aG docker $USER, then log in again"
            }
            Self::Rootless | Self::OtherEngine | Self::Mac => "start your Docker application from your own account",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_system_service_is_started_with_sudo() {
        for (socket, command) in [
            ("/var/run/docker.sock", Some("sudo systemctl start docker")),
            ("/run/user/1000/docker.sock", Some("systemctl --user start docker")),
            ("/home/me/.docker/desktop/docker.sock", None),
        ] {
            let advice = System::Linux.with_socket(Path::new(socket)).how_to_start();
            match command {
                Some(command) => assert!(advice.contains(command), "{advice}"),
                None => assert!(!advice.contains("systemctl"), "{advice}"),
            }
        }
    }

    #[test]
    fn advice_names_no_command_that_the_system_lacks() {
        for (system, foreign) in [(System::Mac, ["sudo", "WSL"]), (System::Wsl, ["systemctl", "apt-get"])] {
            let advice = [
                system.how_to_start(),
                system.how_to_restart(),
                &system.how_to_get_socket(),
                system.how_to_get_access(),
            ]
            .join("\n");
            assert!(foreign.iter().all(|word| !advice.contains(word)), "{advice}");
        }
    }
}
