//! Finds the PostgreSQL programs on this machine.

use std::env;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::process::Command;

use replab_pg::versions::{self, VersionRequirement, parse_version};

use crate::{Result, RuntimeError, dir_entry_paths, install};

/// The programs that a lab needs, all in one directory.
const NEEDED: [&str; 6] = [
    "postgres",
    "initdb",
    "pg_basebackup",
    "pg_rewind",
    "pg_controldata",
    "psql",
];

/// Where distributions install PostgreSQL: the parent directory, the prefix of each version's directory, and the
/// subdirectory with the programs.
const STANDARD_LOCATIONS: [(&str, &str, &str); 10] = [
    ("/usr/lib/postgresql", "", "bin"),
    ("/usr", "pgsql-", "bin"),
    ("/usr/local", "pgsql", "bin"),
    ("/usr/lib", "postgresql", "bin"),
    ("/usr/libexec", "postgresql", ""),
    ("/opt", "postgresql", "bin"),
    ("/opt/homebrew/opt", "postgresql", "bin"),
    ("/usr/local/opt", "postgresql", "bin"),
    ("/home/linuxbrew/.linuxbrew/opt", "postgresql", "bin"),
    ("/Applications/Postgres.app/Contents/Versions", "", "bin"),
];

/// One PostgreSQL installation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Programs {
    dir: PathBuf,
    version: String,
    major: u32,
    warning: Option<String>,
}

impl Programs {
    /// Finds an accepted version: in `pg_bin` alone if it is given, else in PATH, else where distributions install it,
    /// newest first.
    pub fn find(pg_bin: Option<&Path>, wanted: impl Into<VersionRequirement>) -> Result<Self> {
        let mut seen = Vec::new();
        let wanted = wanted.into();
        let fits = |found: &Self| wanted.accepts(found.major);
        if let Some(dir) = pg_bin {
            // Programs run with other working directories than this one, so the path must be absolute.
            let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
            return inspect_dir(&dir, &mut seen)
                .filter(fits)
                .ok_or_else(|| postgres_not_found_error(wanted, &seen, true));
        }

        for dir in env::split_paths(&env::var_os("PATH").unwrap_or_default()) {
            if dir.is_absolute()
                && dir.join("postgres").is_file()
                && let Some(found) = inspect_dir(&dir, &mut seen).filter(fits)
            {
                return Ok(found);
            }
        }

        let usual = standard_postgres_bin_dirs();
        let found = usual.iter().filter_map(|dir| inspect_dir(dir, &mut seen)).filter(fits);
        let newest = found.max_by_key(|found| (found.major, parse_minor_version(&found.version)));
        newest.ok_or_else(|| postgres_not_found_error(wanted, &seen, false))
    }

    /// The path of one program.
    pub fn path(&self, program: &str) -> PathBuf {
        self.dir.join(program)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// Additional environment variables that the programs need.
    pub fn environment(&self) -> Vec<(&'static str, OsString)> {
        program_environment(&self.dir)
    }

    /// The full version, "15.18".
    pub fn version(&self) -> &str {
        &self.version
    }

    /// The major version, 15.
    pub(crate) fn major(&self) -> u32 {
        self.major
    }

    /// A warning if this version is newer than the tested ones.
    pub fn untested_version_warning(&self) -> Option<&str> {
        self.warning.as_deref()
    }
}

/// Checks one directory, and adds what was found there, or what is wrong with it, to `search_notes`.
fn inspect_dir(dir: &Path, search_notes: &mut Vec<String>) -> Option<Programs> {
    let found = programs_in(dir);
    let note = match &found {
        Ok(programs) => &programs.version,
        Err(why) => why,
    };
    search_notes.push(format!("{}: {note}", dir.display()));
    found.ok()
}

/// An error says that a program is missing, or that the version is too old.
fn programs_in(dir: &Path) -> std::result::Result<Programs, String> {
    let missing: Vec<&str> = NEEDED.into_iter().filter(|name| !dir.join(name).is_file()).collect();
    if missing.len() == NEEDED.len() {
        return Err("nothing there".to_owned());
    }
    if !missing.is_empty() {
        return Err(format!("no {}", missing.join(", ")));
    }

    let output = Command::new(dir.join("postgres"))
        .arg("--version")
        .envs(library_path_env(dir))
        .output();
    let text = output.map_or_default(|out| String::from_utf8_lossy(&out.stdout).into_owned());
    let (version, major) = parse_version(&text).ok_or("`postgres --version` printed no recognisable version")?;
    Ok(Programs {
        dir: dir.to_owned(),
        version: version.to_owned(),
        major,
        warning: versions::check_major_with_warning(major)?,
    })
}

/// Additional environment variables that the programs in this directory need.
pub fn program_environment(dir: &Path) -> Vec<(&'static str, OsString)> {
    // conda-forge's psql looks for terminal descriptions in its own directory only.
    let terminals = (
        "TERMINFO_DIRS",
        "/etc/terminfo:/lib/terminfo:/usr/share/terminfo".into(),
    );
    library_path_env(dir).into_iter().chain([terminals]).collect()
}

/// Environment of fetched programs: the library path, if they are packages unpacked into a directory
/// (`DIR/usr/lib/postgresql/15/bin`).
pub fn library_path_env(dir: &Path) -> Vec<(&'static str, OsString)> {
    let libraries = dir.ancestors().nth(4).and_then(libraries_beside);
    Vec::from_iter(libraries.map(|path| ("LD_LIBRARY_PATH", path)))
}

/// The library path of a program that is a package unpacked into a directory (`DIR/usr/sbin/haproxy`).
pub fn libraries_of_unpacked(program: &Path) -> Option<OsString> {
    libraries_beside(program.ancestors().nth(2)?)
}

/// The library path of the unpacked packages that this directory belongs to, if it is their `usr`.
fn libraries_beside(usr: &Path) -> Option<OsString> {
    if !usr.ends_with("usr") || usr == Path::new("/usr") {
        return None;
    }

    let root = usr.parent()?;
    let libraries = ["lib", "usr/lib"]
        .into_iter()
        .flat_map(|part| dir_entry_paths(&root.join(part)));
    let is_architecture_dir = |path: &PathBuf| path.to_string_lossy().contains("-linux-");
    let path = env::join_paths(libraries.filter(is_architecture_dir)).ok()?;
    (!path.is_empty()).then_some(path)
}

fn parse_minor_version(version: &str) -> u32 {
    version
        .split('.')
        .nth(1)
        .and_then(|minor| minor.parse().ok())
        .unwrap_or(0)
}

fn standard_postgres_bin_dirs() -> Vec<PathBuf> {
    let mut found = Vec::new();
    for (above, prefix, below) in STANDARD_LOCATIONS {
        let fits = |path: &PathBuf| {
            path.file_name()
                .and_then(OsStr::to_str)
                .is_some_and(|name| name.starts_with(prefix))
        };
        let versions = dir_entry_paths(Path::new(above)).filter(fits);
        found.extend(versions.map(|version| version.join(below)).filter(|dir| dir.is_dir()));
    }

    found.sort();
    found
}

fn postgres_not_found_error(
    wanted: VersionRequirement,
    search_notes: &[String],
    pg_bin_was_given: bool,
) -> RuntimeError {
    let searched = if search_notes.is_empty() {
        "none was found in PATH or in the usual installation directories".to_owned()
    } else {
        format!("looked at {}", search_notes.join("; "))
    };
    let hint = "name the directory that holds `postgres` and `initdb`, e.g. --pg-bin /usr/lib/postgresql/17/bin";
    RuntimeError {
        what: format!("find {wanted}"),
        why: searched,
        hint: pg_bin_was_given.then(|| hint.to_owned()),
    }
}

/// The command that installs PostgreSQL here, or another way to get it. Asks the package manager, which is slow.
pub fn how_to_install(wanted: VersionRequirement) -> String {
    if let Some(command) = install::postgres_install_command(wanted.exact.or(wanted.minimum)) {
        command
    } else if wanted.accepts_any_of(versions::FETCHABLE) {
        "install micromamba, so that replab can fetch PostgreSQL".to_owned()
    } else {
        "ask for another version: --postgres 18".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_read() {
        let debian = "postgres (PostgreSQL) 15.18 (Debian 15.18-0+deb12u1)\n";
        assert_eq!(parse_version(debian), Some(("15.18", 15)));
        assert_eq!(parse_version("postgres (PostgreSQL) 19devel\n"), Some(("19devel", 19)));
        assert_eq!(parse_version("bash: no such thing"), None);
    }

    #[test]
    fn empty_directory_error_has_path_and_hint() {
        let dir = tempfile::tempdir().expect("a directory");
        let error = Programs::find(Some(dir.path()), Some(15)).expect_err("nothing there");
        assert!(error.why.contains(&dir.path().display().to_string()), "{error}");
        assert!(error.hint.is_some_and(|hint| hint.contains("--pg-bin")));
    }
}
