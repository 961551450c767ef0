//! How each package client installs PostgreSQL, or other packages.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use replab_data::POSTGRES;
use replab_pg::versions::{FETCHABLE, VersionRequirement};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::time::timeout;

use super::OPERATION;
use super::apt::{self, next_release};
use crate::process::{ProcessErrorContext, Programs, directories, run_blocking, runtime_error};
use crate::{Result, install};

/// A client that takes longer probably has no network.
const TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PackageClientKind {
    Conda,
    Pixi,
    Apt,
    Brew,
}

const CLIENTS: [(&str, PackageClientKind); 6] = [
    ("micromamba", PackageClientKind::Conda),
    ("mamba", PackageClientKind::Conda),
    ("conda", PackageClientKind::Conda),
    ("pixi", PackageClientKind::Pixi),
    ("apt-get", PackageClientKind::Apt),
    ("brew", PackageClientKind::Brew),
];

/// A package client that can do this without root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackageClient {
    /// Its name: "micromamba".
    pub name: &'static str,
    program: PathBuf,
    kind: PackageClientKind,
}

impl PackageClient {
    /// The first client that this machine has.
    pub fn find() -> Option<Self> {
        Self::find_of_kind(|_| true)
    }

    pub(super) fn find_for_conda_forge() -> Option<Self> {
        Self::find_of_kind(|kind| matches!(kind, PackageClientKind::Conda | PackageClientKind::Pixi))
    }

    pub(super) fn find_apt() -> Option<Self> {
        Self::find_of_kind(|kind| kind == PackageClientKind::Apt)
    }

    pub(super) fn is_apt(&self) -> bool {
        self.kind == PackageClientKind::Apt
    }

    fn find_of_kind(is_wanted: impl Fn(PackageClientKind) -> bool) -> Option<Self> {
        let mut wanted = CLIENTS.into_iter().filter(|(_, kind)| is_wanted(*kind));
        wanted.find_map(|(name, kind)| {
            let program = install::find_in_path(name)?;
            if kind == PackageClientKind::Apt && install::find_in_path("dpkg-deb").is_none() {
                return None;
            }
            Some(Self { name, program, kind })
        })
    }

    /// Whether it installs for the whole machine, which the user must have allowed.
    pub fn installs_system_wide(&self) -> bool {
        self.kind == PackageClientKind::Brew
    }

    /// Roughly how many megabytes a fetched installation takes.
    pub fn installed_size_mb(&self, wanted: VersionRequirement) -> u32 {
        if self.is_apt() && !next_release::is_needed_for(wanted) {
            60
        } else {
            160
        }
    }

    /// Checks without the network whether the client has a wanted version. Returns an error if it hasn't, None if it
    /// has, and the reason for doubt if only a fetch can show it.
    pub fn check_offer_with_doubt(&self, wanted: VersionRequirement) -> Result<Option<String>> {
        if self.kind != PackageClientKind::Apt {
            let name = self.name;
            let oldest = FETCHABLE.start();
            let newest = FETCHABLE.end();
            let doubt = format!("{name} is only known to have PostgreSQL {oldest} to {newest}");
            return Ok((!wanted.accepts_any_of(FETCHABLE)).then_some(doubt));
        }

        let majors = apt::offered_majors();
        if majors.is_empty() {
            return Ok(Some(
                "apt-get has no package lists to look up its version in".to_owned(),
            ));
        }

        if next_release::is_needed_for(wanted) {
            return Ok(None);
        }
        apt::require_one_of(majors, wanted).map(|()| None)
    }

    /// Fetches PostgreSQL into this directory, and returns the subdirectory with the programs. `lock` is the client's
    /// standard input.
    pub(super) async fn download_postgres(
        &self,
        lock: &File,
        dir: &Path,
        wanted: VersionRequirement,
    ) -> Result<PathBuf> {
        match self.kind {
            PackageClientKind::Conda | PackageClientKind::Pixi => {
                let package = format!("postgresql={}", major_version_to_request(wanted));
                self.download_from_conda_forge(lock, dir, &[&package]).await
            }
            PackageClientKind::Apt if next_release::is_needed_for(wanted) => next_release::fetch(self, lock, dir).await,
            PackageClientKind::Apt => apt::fetch(self, lock, dir, wanted).await,
            PackageClientKind::Brew => Err(runtime_error(
                OPERATION,
                "Homebrew can't install into replab's directory",
            )),
        }
    }

    /// Fetches packages into this directory, and returns the subdirectory with their programs.
    pub(super) async fn download_from_conda_forge(&self, lock: &File, dir: &Path, wanted: &[&str]) -> Result<PathBuf> {
        if self.kind == PackageClientKind::Pixi {
            fetch_with_pixi(self, lock, dir, wanted).await
        } else {
            fetch_with_conda(self, lock, dir, wanted).await
        }
    }

    /// Unpacks packages into this directory, and returns the subdirectory that stands for `/`.
    pub(super) async fn download_from_apt(&self, lock: &File, dir: &Path, wanted: &[&str]) -> Result<PathBuf> {
        apt::fetch_packages(self, lock, dir, wanted).await
    }

    pub(super) async fn install_with_homebrew(&self, wanted: VersionRequirement) -> Result<Programs> {
        let package = format!("postgresql@{}", major_version_to_request(wanted));
        let nothing = File::open("/dev/null").failed(OPERATION)?;
        let brew = |words: &[&str]| {
            let mut command = self.command();
            command.args(words).arg(&package);
            command
        };
        run(brew(&["install"]), self.name, &nothing).await?;
        let prefix = run(brew(&["--prefix"]), self.name, &nothing).await?;
        Programs::find(Some(&Path::new(prefix.trim()).join("bin")), wanted)
    }

    pub(super) fn command(&self) -> Command {
        readable_command(&self.program)
    }
}

/// A command that runs a program with messages in English, and lets it create files that the servers' user can read.
pub(super) fn readable_command(program: &Path) -> Command {
    let mut command = Command::new("sh");
    command
        .args(["-c", "umask 022; exec \"$@\"", "sh"])
        .arg(program)
        .env("LC_ALL", "C");
    command
}

/// The version to request from clients that have several.
fn major_version_to_request(wanted: VersionRequirement) -> u32 {
    wanted
        .exact
        .unwrap_or_else(|| POSTGRES.max(wanted.minimum.unwrap_or(POSTGRES)))
}

/// Runs the client to its end and returns its output. Dropping this ends the client too.
pub(super) async fn run(mut command: Command, client: &str, lock: &File) -> Result<String> {
    command.stdin(lock.try_clone().failed(OPERATION)?).process_group(0);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = tokio::process::Command::from(command)
        .kill_on_drop(true)
        .spawn()
        .failed(OPERATION)?;
    let mut group = ProcessGroupGuard(child.id().and_then(|id| Pid::from_raw(id.cast_signed())));

    let Ok(output) = timeout(TIMEOUT, child.wait_with_output()).await else {
        return Err(runtime_error(
            OPERATION,
            format!("{client} did not finish within 10 minutes"),
        ));
    };

    group.0 = None;
    let output = output.failed(OPERATION)?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let out = text(&output.stdout);
    let err = text(&output.stderr);
    if output.status.success() {
        return Ok(out);
    }

    let why = failure_reason_from_output(&err)
        .or_else(|| failure_reason_from_output(&out))
        .unwrap_or("it gave no reason".to_owned());
    Err(runtime_error(OPERATION, format!("{client} failed: {why}")))
}

/// The client's process group, killed when this is dropped.
struct ProcessGroupGuard(Option<Pid>);

impl Drop for ProcessGroupGuard {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// The reason for a client's failure: the first line marked as an error, with the next line if it ends with a colon;
/// else the last line.
fn failure_reason_from_output(text: &str) -> Option<String> {
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let is_error = |line: &&str| {
        let first = line.split(' ').next().unwrap_or_default();
        ["E:", "error", "error:", "ERROR:", "critical"].contains(&first) || first.ends_with("Error:")
    };
    let at = lines.iter().position(is_error).or(lines.len().checked_sub(1))?;

    let line = lines[at];
    match lines.get(at + 1) {
        Some(next_line) if line.ends_with(':') => Some(format!("{line} {next_line}")),
        _ => Some(line.to_owned()),
    }
}

/// Creates an environment with these packages. The client writes the directory's path into the programs, so they
/// can't be moved later.
async fn fetch_with_conda(client: &PackageClient, lock: &File, dir: &Path, wanted: &[&str]) -> Result<PathBuf> {
    let packages = dir.join("packages");
    let prefix = dir.join("pg");

    // `create` would register the environment in ~/.conda/environments.txt, and micromamba has no setting against that.
    // So this makes an empty environment, and the client installs into it.
    directories::create_dirs(&prefix.join("conda-meta"), 0o755).failed(OPERATION)?;
    fs::write(prefix.join("conda-meta/history"), "").failed(OPERATION)?;

    let mut command = client.command();
    command.args(["install", "--yes", "--prefix"]).arg(&prefix);
    command.args(["--override-channels", "--channel", "conda-forge"]);
    command.args(wanted);

    // MAMBA_ROOT_PREFIX is left alone: the user's mirrors and certificates may be configured there.
    command
        .env("CONDA_PKGS_DIRS", &packages)
        .env("CONDA_REGISTER_ENVS", "false");
    command.env("XDG_CACHE_HOME", packages.join(".cache"));

    // conda creates environments.txt all the same, and leaves it empty. It is removed unless it was there before.
    let register = etcetera::home_dir()
        .ok()
        .map(|home| home.join(".conda/environments.txt"));
    let new_register = register.filter(|file| !file.exists());
    let installed = run(command, client.name, lock).await;
    if let Some(file) = new_register
        && file.metadata().is_ok_and(|meta| meta.len() == 0)
    {
        let _ = fs::remove_file(&file);
        if let Some(parent) = file.parent() {
            let _ = fs::remove_dir(parent);
        }
    }

    installed?;
    remove_cache(packages).await?;
    Ok("pg/bin".into())
}

/// Creates a project with these packages, because every environment of pixi belongs to a project.
async fn fetch_with_pixi(client: &PackageClient, lock: &File, dir: &Path, wanted: &[&str]) -> Result<PathBuf> {
    let packages = dir.join("packages");
    let project = dir.join("pg");
    let pixi = |words: &[&str]| {
        let mut command = client.command();
        // PIXI_HOME is left alone: the user's mirrors and certificates are configured there.
        command.args(words).env("PIXI_CACHE_DIR", &packages);
        command
    };
    let mut init = pixi(&["init", "--channel", "conda-forge"]);
    init.arg(&project);
    run(init, client.name, lock).await?;

    // Overrides a user's setting that would put the environment outside the project.
    directories::create_dirs(&project.join(".pixi"), 0o755).failed(OPERATION)?;
    fs::write(project.join(".pixi/config.toml"), "detached-environments = false\n").failed(OPERATION)?;
    let mut add = pixi(&["add", "--manifest-path"]);
    add.arg(project.join("pixi.toml")).args(wanted);
    run(add, client.name, lock).await?;
    remove_cache(packages).await?;
    Ok("pg/.pixi/envs/default/bin".into())
}

async fn remove_cache(dir: PathBuf) -> Result<()> {
    if dir.exists() {
        run_blocking(OPERATION, move || directories::remove_tree(&dir))
            .await?
            .failed(OPERATION)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_reason_is_first_error_line() {
        for (text, expected) in [
            (
                "Get:1 x\nE: Unable to locate package postgresql-99\nmore",
                "E: Unable to locate package postgresql-99",
            ),
            (
                "\nerror    libmamba Could not solve\ncritical libmamba x\n",
                "error    libmamba Could not solve",
            ),
            (
                "critical libmamba Multiple errors occurred:\n    Download error (60)\n",
                "critical libmamba Multiple errors occurred: Download error (60)",
            ),
            (
                "Retrying (Retry(total=1)) after 'SSLError(1)'\n\nCondaSSLError: Encountered an SSL error.\n\nException: x",
                "CondaSSLError: Encountered an SSL error.",
            ),
            ("a\nb\n", "b"),
        ] {
            assert_eq!(failure_reason_from_output(text).as_deref(), Some(expected));
        }
        assert_eq!(failure_reason_from_output("\n"), None);
    }

    /// Fetches into `dir` with a mock client that runs this script. Returns the result, and the arguments of each call
    /// as a line.
    async fn mock_fetch(kind: PackageClientKind, dir: &Path, script: &str) -> (Result<PathBuf>, String) {
        let program = dir.join("client");
        let script = format!("#!/bin/sh\necho \"$*\" >>\"$0.calls\"\n{script}\n");

        // Written by another process: a fork by a parallel test would keep the file open, and it could not be run
        // (ETXTBSY).
        let write = r#"printf %s "$1" >"$2" && chmod 755 "$2""#;
        assert!(
            Command::new("sh")
                .args(["-c", write, "sh"])
                .arg(script)
                .arg(&program)
                .status()
                .unwrap()
                .success()
        );

        let client = PackageClient {
            name: "mock",
            program,
            kind,
        };
        let lock = File::open("/dev/null").unwrap();
        let result = client
            .download_postgres(&lock, dir, VersionRequirement::default())
            .await;
        (result, fs::read_to_string(dir.join("client.calls")).unwrap())
    }

    /// The same with an apt-get that runs these commands for `update` and for the simulated installation.
    async fn mock_apt(update: &str, simulate: &str) -> (Result<PathBuf>, String) {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("case \"$*\" in *' update') {update} ;; *--simulate*) {simulate} ;; esac");
        mock_fetch(PackageClientKind::Apt, dir.path(), &script).await
    }

    #[tokio::test]
    async fn apt_downloads_the_client_package_even_if_installed() {
        let (result, calls) = mock_apt("true", "echo Inst postgresql-15").await;
        assert_eq!(result.unwrap(), Path::new("pg/usr/lib/postgresql/15/bin"));
        assert!(
            calls.ends_with("download postgresql-15 postgresql-client-15\n"),
            "{calls}"
        );
    }

    #[tokio::test]
    async fn apt_refuses_an_old_version_before_the_download() {
        let (result, calls) = mock_apt("true", "echo Inst postgresql-14").await;
        let error = result.unwrap_err();
        assert!(error.why.contains("PostgreSQL 14, which is too old"), "{error}");
        assert!(error.hint.is_some_and(|hint| hint.contains("micromamba")));
        assert!(!calls.contains("download"), "{calls}");
    }

    #[tokio::test]
    async fn broken_apt_source_is_reported_only_if_the_plan_fails() {
        let broken = "echo E: no Release file >&2; exit 100";
        let not_found = "echo E: Unable to locate package >&2; exit 100";
        mock_apt(broken, "echo Inst postgresql-15").await.0.unwrap();
        for (update, simulate, expected) in [
            (broken, not_found, "no Release file"),
            (broken, "true", "no Release file"),
            ("true", not_found, "Unable to locate"),
        ] {
            let error = mock_apt(update, simulate).await.0.unwrap_err();
            assert!(error.why.contains(expected), "{error}");
        }
    }

    #[tokio::test]
    async fn clients_keep_the_users_settings_and_get_their_own_cache() {
        for (kind, settings, cache) in [
            (PackageClientKind::Conda, "MAMBA_ROOT_PREFIX", "CONDA_PKGS_DIRS"),
            (PackageClientKind::Pixi, "PIXI_HOME", "PIXI_CACHE_DIR"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let script = format!("echo \"${settings}:${cache}\" >>\"$0.calls\"");
            let (result, calls) = mock_fetch(kind, dir.path(), &script).await;
            result.unwrap();
            let inherited = std::env::var(settings).unwrap_or_default();
            let expected = format!("{inherited}:{}", dir.path().join("packages").display());
            assert_eq!(calls.lines().last(), Some(expected.as_str()));
        }
    }

    #[tokio::test]
    async fn conda_installs_into_an_unregistered_environment() {
        let dir = tempfile::tempdir().unwrap();
        let script = r#"[ "$1 $CONDA_REGISTER_ENVS" = "install false" ] && [ -f "$4/conda-meta/history" ]"#;
        let (result, calls) = mock_fetch(PackageClientKind::Conda, dir.path(), script).await;
        assert!(result.is_ok(), "{calls}");
    }
}
