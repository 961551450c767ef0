//! Fetches PostgreSQL with apt, and finds out beforehand which versions apt has.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use replab_pg::versions::{self, FETCHABLE, VersionRequirement};

use super::OPERATION;
use super::clients::{PackageClient, run};
use crate::Result;
use crate::process::{ProcessErrorContext, Programs, directories, runtime_error};

pub(super) mod next_release;

/// The major version in each release, for a machine whose apt has no package lists, such as a new container.
const RELEASES: [(&str, u32); 7] = [
    ("bullseye", 13),
    ("bookworm", 15),
    ("trixie", 17),
    ("focal", 12),
    ("jammy", 14),
    ("noble", 16),
    ("resolute", 18),
];
/// Makes apt answer from its sources alone. Otherwise it refuses every plan while an installed package has unmet
/// dependencies.
const NOTHING_INSTALLED: [&str; 2] = ["-o", "Dir::State::status=/dev/null"];
/// Read after the system's configuration. The hooks of `apt-get update` would write to the system's directories.
const CONFIGURATION: &str = r#"#clear APT::Update::Pre-Invoke;
#clear APT::Update::Post-Invoke;
#clear APT::Update::Post-Invoke-Success;
APT::Update::Error-Mode "any";
APT::Sandbox::User "root";
Acquire::Languages "none";
Debug::NoLocking "1";
Dir::Cache::pkgcache "pkgcache.bin";
Dir::Cache::srcpkgcache "";
"#;

/// The major versions in apt's sources; empty if that is unknown. Uses no network and writes nothing, but may take a
/// second the first time.
pub(super) fn offered_majors() -> &'static BTreeSet<u32> {
    static MAJORS: OnceLock<BTreeSet<u32>> = OnceLock::new();
    MAJORS.get_or_init(|| {
        let listed: BTreeSet<u32> = query("apt-cache", &["pkgnames", "postgresql-"])
            .lines()
            .filter_map(major_of_server_package)
            .collect();
        if !listed.is_empty() {
            return listed;
        }

        let releases = query(
            "apt-get",
            &["indextargets", "--no-release-info", "--format", "$(RELEASE)"],
        );

        // The PostgreSQL project's own repository adds versions.
        let is_used = |name: &str| !releases.contains("-pgdg") && releases.lines().any(|release| release == name);
        RELEASES
            .into_iter()
            .filter(|(name, _)| is_used(name))
            .map(|(_, major)| major)
            .collect()
    })
}

/// The output of one of apt's programs; empty if it can't be run.
fn query(program: &str, words: &[&str]) -> String {
    let mut command = Command::new(program);
    command
        .args(NOTHING_INSTALLED)
        .args(["-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache="]);
    let output = command.args(words).stdin(Stdio::null()).output();
    output.map_or_default(|output| String::from_utf8_lossy(&output.stdout).into_owned())
}

fn major_of_server_package(name: &str) -> Option<u32> {
    name.strip_prefix("postgresql-")?.parse().ok()
}

/// An error unless one of these major versions is both supported and wanted.
pub(super) fn require_one_of(majors: &BTreeSet<u32>, wanted: VersionRequirement) -> Result<()> {
    let is_supported = |major: u32| versions::check_major_with_warning(major).is_ok();
    if majors
        .iter()
        .any(|major| is_supported(*major) && wanted.accepts(*major))
    {
        return Ok(());
    }

    let list = majors.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let too_old = if majors.iter().copied().any(is_supported) {
        ""
    } else {
        ", which is too old for replab"
    };

    let hint = if wanted.accepts_any_of(FETCHABLE) {
        "install micromamba or pixi, so that replab can fetch it, or use Docker"
    } else {
        "use Docker, or ask for another version with --postgres"
    };
    Err(runtime_error(OPERATION, format!("apt-get has only PostgreSQL {list}{too_old}")).with_hint(hint))
}

/// The directory below an installation's that stands for `/`.
const ROOT: &str = "pg";

/// apt with its own state and cache directories, so that nothing of the system changes.
struct Apt<'a> {
    client: &'a PackageClient,
    lock: &'a File,
    /// The installation's directory.
    dir: &'a Path,
}

impl Apt<'_> {
    fn work_dir(&self) -> PathBuf {
        self.dir.join("apt")
    }

    fn create_dirs(&self) -> Result<()> {
        let work = self.work_dir();
        for part in ["state/lists/partial", "cache/archives/partial", "archives"] {
            fs::create_dir_all(work.join(part)).failed(OPERATION)?;
        }

        fs::create_dir_all(self.dir.join(ROOT)).failed(OPERATION)?;
        fs::write(work.join("apt.conf"), CONFIGURATION).failed(OPERATION)
    }

    async fn run(&self, words: &[&str]) -> Result<String> {
        let work = self.work_dir();
        let mut command = self.client.command();
        command.arg("-c").arg(work.join("apt.conf"));
        command
            .arg("-o")
            .arg(format!("Dir::State={}", work.join("state").display()));
        command
            .arg("-o")
            .arg(format!("Dir::Cache={}", work.join("cache").display()));
        command.args(NOTHING_INSTALLED).args(words);
        command.current_dir(work.join("archives"));
        run(command, self.client.name, self.lock).await
    }

    /// The output of a simulated installation.
    async fn plan(&self, packages: &[&str]) -> Result<String> {
        let words = ["--simulate", "--no-install-recommends", "install"];
        self.run(&[&words, packages].concat()).await
    }

    /// Loads the package lists first. A broken source is an error only if the others lack the packages.
    async fn update_and_plan(&self, packages: &[&str]) -> Result<String> {
        let updated = self.run(&["update"]).await;
        self.plan(packages).await.map_err(|why| updated.err().unwrap_or(why))
    }

    /// Downloads and unpacks packages, with those libraries of their `plan` that this machine lacks.
    async fn unpack(&self, packages: &[&str], plan: &str) -> Result<()> {
        let status = fs::read("/var/lib/dpkg/status").unwrap_or_default();
        let libraries = libraries_to_download(plan, &String::from_utf8_lossy(&status));
        self.download_and_extract(&[packages, &libraries].concat()).await
    }

    async fn download_and_extract(&self, packages: &[&str]) -> Result<()> {
        self.run(&[&["download"], packages].concat()).await?;

        let work = self.work_dir();
        for package in fs::read_dir(work.join("archives")).failed(OPERATION)?.flatten() {
            let mut unpack = Command::new("dpkg-deb");
            unpack.arg("--extract").arg(package.path()).arg(self.dir.join(ROOT));
            run(unpack, self.client.name, self.lock).await?;
        }
        directories::remove_tree(&work).failed(OPERATION)
    }
}

/// Unpacks packages of this system's own release. Returns the subdirectory that stands for `/`.
pub(super) async fn fetch_packages(
    client: &PackageClient,
    lock: &File,
    dir: &Path,
    packages: &[&str],
) -> Result<PathBuf> {
    let apt = Apt { client, lock, dir };
    apt.create_dirs()?;
    let plan = apt.update_and_plan(packages).await?;
    apt.unpack(packages, &plan).await?;
    Ok(ROOT.into())
}

/// Unpacks PostgreSQL of this system's own release. Returns the subdirectory with its programs.
pub(super) async fn fetch(
    client: &PackageClient,
    lock: &File,
    dir: &Path,
    wanted: VersionRequirement,
) -> Result<PathBuf> {
    let apt = Apt { client, lock, dir };
    apt.create_dirs()?;

    // One broken source fails the update, but the other lists are kept. Its error matters only if they don't offer
    // PostgreSQL.
    let updated = apt.run(&["update"]).await;
    let package = wanted
        .exact
        .map_or_else(|| "postgresql".to_owned(), |major| format!("postgresql-{major}"));
    let plan = apt.plan(&[&package]).await;
    let server_major = |plan: &str| planned_packages(plan).find_map(|(name, _)| major_of_server_package(name));

    let Some(major) = plan.as_deref().ok().and_then(server_major) else {
        updated?;
        plan?;
        return Err(runtime_error(
            OPERATION,
            format!("apt-get's package {package} has no server"),
        ));
    };

    require_one_of(&BTreeSet::from([major]), wanted)?;
    let server = format!("postgresql-{major}");
    let clients = format!("postgresql-client-{major}");
    apt.unpack(&[&server, &clients], &plan?).await?;
    Ok(Path::new(ROOT).join(format!("usr/lib/postgresql/{major}/bin")))
}

/// The name and architecture of each package in a simulated installation: `Inst libpq5 (15.18 Debian:12 [amd64])`.
fn planned_packages(apt_simulation: &str) -> impl Iterator<Item = (&str, &str)> {
    apt_simulation.lines().filter_map(|line| {
        let name = line.strip_prefix("Inst ")?.split(' ').next()?;
        let architecture = line.split_once("])").and_then(|(before, _)| before.rsplit('[').next());
        Some((name, architecture.unwrap_or_default()))
    })
}

/// The name and architecture of each package whose files are on this machine, from the text of dpkg's status file.
fn unpacked_packages(dpkg_status: &str) -> impl Iterator<Item = (&str, &str)> {
    dpkg_status.split("\n\n").filter_map(|entry| {
        let field = |name: &str| entry.lines().find_map(|line| line.strip_prefix(name));
        let state = field("Status: ")?.rsplit(' ').next()?;
        let has_files = !["not-installed", "config-files", "half-installed"].contains(&state);
        has_files.then_some((field("Package: ")?, field("Architecture: ")?))
    })
}

/// The libraries that this machine lacks, and libpq, which must be as new as psql. The lab doesn't use the JIT
/// compiler, which is half of the size.
fn libraries_to_download<'a>(apt_simulation: &'a str, dpkg_status: &str) -> Vec<&'a str> {
    let present: BTreeSet<_> = unpacked_packages(dpkg_status)
        .filter(|(name, _)| *name != "libpq5")
        .collect();
    let is_compiler = |name: &str| name.starts_with("libllvm") || name.starts_with("libz3");
    let is_library = |name: &str| name.starts_with("lib") && !name.contains("perl") && !is_compiler(name);

    let missing =
        planned_packages(apt_simulation).filter(|package| is_library(package.0) && !present.contains(package));
    missing.map(|(name, _)| name).collect()
}

/// A warning if these are Debian's programs, which read the system's time zone data, and that is missing.
pub fn missing_time_zones_warning(programs: &Programs) -> Option<&'static str> {
    let is_debian = programs
        .dir()
        .ancestors()
        .any(|dir| dir.ends_with("usr/lib/postgresql"));
    (is_debian && !Path::new("/usr/share/zoneinfo/UTC").exists()).then_some(
        "/usr/share/zoneinfo has no time zone data, so the servers refuse clients that set TimeZone; install the \
         tzdata package",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_missing_libraries_and_libpq_are_downloaded() {
        let plan = "Reading package lists...\nInst libjson-perl (4 Debian:12 [all])\nInst libc6 (2.36 Debian:12 [amd64]) []\n\
            Inst libpq5 (15.18 Debian:12 [amd64])\nInst libllvm14 (1:14 Debian:12 [amd64])\nInst libz3-4 (4.8 Debian:12 [amd64])\n\
            Inst libxml2 (2.9 Debian:12 [amd64])\nInst libicu72 (72 Debian:12 [amd64])\nInst ssl-cert (1 Debian:12 [all])\n\
            Inst postgresql-15 (15.18 Debian:12 [amd64])\nConf libxslt1.1 (1.1 Debian:12 [amd64])\n";
        let status = [
            ("libc6", "unpacked", "amd64"),
            ("libpq5", "installed", "amd64"),
            ("libxml2", "installed", "i386"),
            ("libicu72", "config-files", "amd64"),
        ]
        .map(|(name, state, arch)| format!("Package: {name}\nStatus: install ok {state}\nArchitecture: {arch}\n\n"));

        assert_eq!(
            libraries_to_download(plan, &status.concat()),
            ["libpq5", "libxml2", "libicu72"]
        );
    }
}
