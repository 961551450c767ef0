//! The commands that install PostgreSQL or Docker with this machine's package manager, if that has them.

use std::path::PathBuf;
use std::process::{Command, Stdio};

/// A package manager: its program, its command that installs, its package of PostgreSQL, and that of Docker if it has
/// one.
type PackageManager = (&'static str, &'static str, &'static str, Option<&'static str>);

const MANAGERS: [PackageManager; 6] = [
    ("apt-get", "sudo apt-get install", "postgresql", Some("docker.io")),
    ("dnf", "sudo dnf install", "postgresql-server", None),
    ("zypper", "sudo zypper install", "postgresql-server", Some("docker")),
    ("pacman", "sudo pacman -S", "postgresql", Some("docker")),
    ("apk", "sudo apk add", "postgresql", Some("docker")),
    ("brew", "brew install", "postgresql@18", None),
];

/// The path of a program that the shell would find.
pub fn find_in_path(program: &str) -> Option<PathBuf> {
    which::which(program).ok()
}

/// All programs of this name in the PATH, in its order.
pub(crate) fn find_all_in_path(program: &str) -> Vec<PathBuf> {
    which::which_all(program).into_iter().flatten().collect()
}

fn detect_package_manager() -> Option<PackageManager> {
    MANAGERS
        .into_iter()
        .find(|(program, ..)| find_in_path(program).is_some())
}

/// The command that installs PostgreSQL; None if the machine's packages lack that major version, or if that can't be
/// found out.
pub fn postgres_install_command(major: Option<u32>) -> Option<String> {
    let (program, install, postgres, _) = detect_package_manager()?;
    let package = match (major, program) {
        (None, _) => postgres.to_owned(),
        (Some(major), "apt-get") => format!("postgresql-{major}"),
        (Some(major), "brew") => format!("postgresql@{major}"),
        (Some(_), _) => return None,
    };
    (major.is_none() || has_package(program, &package)).then(|| format!("{install} {package}"))
}

fn has_package(package_manager: &str, package: &str) -> bool {
    let (client, subcommand) = if package_manager == "brew" {
        ("brew", "info")
    } else {
        ("apt-cache", "show")
    };

    let answer = Command::new(client)
        .args([subcommand, package])
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output();
    answer.is_ok_and(|answer| answer.status.success() && !answer.stdout.is_empty())
}

/// The command that installs Docker, if this machine has none.
pub(crate) fn docker_install_command() -> Option<String> {
    if find_in_path("docker").is_some() {
        return None;
    }

    let (_, install, _, docker) = detect_package_manager()?;
    docker.map(|package| format!("{install} {package}"))
}
