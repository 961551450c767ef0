//! Fetches Debian 13's PostgreSQL 17 on Debian 12, whose own version is too old for several primaries.
//!
//! The packages come from the machine's usual mirror, and apt verifies them with Debian's keys. They need a newer C
//! library, so that is unpacked with them, and `patchelf` points the programs to it. `LD_LIBRARY_PATH` wouldn't do,
//! because the system's own programs would inherit it from the servers and shells, and crash.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use replab_pg::versions::VersionRequirement;

use super::{
    Apt, CONFIGURATION, OPERATION, PackageClient, ROOT, libraries_to_download, offered_majors, query, require_one_of,
    run,
};
use crate::process::{ProcessErrorContext, runtime_error};
use crate::{Result, dir_entry_paths};

const RELEASE: &str = "trixie";
const MAJOR: u32 = 17;
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Makes apt ignore the system's sources and pins. The path is relative to the directory in which apt runs.
const OWN_SOURCES: &str = r#"Dir::Etc::SourceList "../sources.list";
Dir::Etc::SourceParts "/dev/null";
Dir::Etc::Preferences "/dev/null";
Dir::Etc::PreferencesParts "/dev/null";
APT::Default-Release "";
"#;

/// The addresses from which this machine gets Debian 12; empty on other systems.
static MIRRORS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let words = [
        "indextargets",
        "--no-release-info",
        "--format",
        "$(REPO_URI)",
        "Release: bookworm",
        "Component: main",
    ];
    query("apt-get", &words).lines().map(str::to_owned).collect()
});

/// Whether the next release has a wanted version, and the machine's own sources don't. Uses no network.
pub(crate) fn is_needed_for(wanted: VersionRequirement) -> bool {
    let own = offered_majors();
    wanted.accepts(MAJOR) && !own.is_empty() && require_one_of(own, wanted).is_err() && !MIRRORS.is_empty()
}

/// Unpacks PostgreSQL into `dir`, which can't be moved afterwards. Returns the subdirectory with its programs.
pub(crate) async fn fetch(client: &PackageClient, lock: &File, dir: &Path) -> Result<PathBuf> {
    let apt = Apt { client, lock, dir };
    apt.create_dirs()?;
    let source = |mirror| format!("deb [signed-by={KEYRING} target=Packages] {mirror} {RELEASE} main\n");
    let sources: String = MIRRORS.iter().map(source).collect();
    fs::write(apt.work_dir().join("sources.list"), sources).failed(OPERATION)?;
    fs::write(apt.work_dir().join("apt.conf"), [CONFIGURATION, OWN_SOURCES].concat()).failed(OPERATION)?;

    let server = format!("postgresql-{MAJOR}");
    let clients = format!("postgresql-client-{MAJOR}");
    let mut packages = vec![server.as_str(), &clients, "patchelf", "zlib1g"];
    let plan = apt.update_and_plan(&packages).await?;
    packages.extend(libraries_to_download(&plan, ""));
    apt.download_and_extract(&packages).await?;

    let bin_dir = Path::new(ROOT).join(format!("usr/lib/postgresql/{MAJOR}/bin"));
    link_to_own_libraries(&dir.join(ROOT), &dir.join(&bin_dir), lock).await?;
    Ok(bin_dir)
}

async fn link_to_own_libraries(root: &Path, bin_dir: &Path, lock: &File) -> Result<()> {
    // In their usual place, `library_path_env` would put the libraries on the path.
    let libraries = root.join("libraries");
    fs::rename(find_entry(&root.join("usr/lib"), "-linux-gnu")?, &libraries).failed(OPERATION)?;
    let loader = find_entry(&libraries, "ld-linux")?;

    let mut patchelf = Command::new(&loader);
    patchelf.arg("--library-path").arg(&libraries);
    patchelf.arg(root.join("usr/bin/patchelf"));
    patchelf.arg("--set-interpreter").arg(&loader);
    // Unlike a RUNPATH, an RPATH also applies to the libraries' own dependencies.
    patchelf.args(["--force-rpath", "--set-rpath"]).arg(&libraries);
    patchelf.args(dir_entry_paths(bin_dir));
    run(patchelf, "patchelf", lock).await?;
    Ok(())
}

fn find_entry(dir: &Path, part_of_name: &str) -> Result<PathBuf> {
    let is_wanted = |path: &PathBuf| {
        path.file_name()
            .is_some_and(|name| name.to_string_lossy().contains(part_of_name))
    };
    let found = dir_entry_paths(dir).find(is_wanted);
    found.ok_or_else(|| runtime_error(OPERATION, format!("{} has no *{part_of_name}*", dir.display())))
}
