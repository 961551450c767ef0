//! Which versions of PostgreSQL a lab works with.
//!
//! # Adding a version
//!
//! 1. Extend `SUPPORTED` in this file. Update the unit test here and the warning in `tests/e2e/cli.rs`,
//!    which both use the next version as an unsupported one. The default version is `POSTGRES` in `src/data/lib.rs`.
//!    Extend `FETCHABLE` once conda-forge has the version.
//! 2. Merge the version's `pg_settings` into `src/data/settings.tsv`; `src/scenario/settings.rs` describes the
//!    columns. Add settings that run programs or load code to `FORBIDDEN_SETTINGS`.
//! 3. Map the version to a Debian suite in `choose_suite` in `assets/image/build.sh`. Update the help of `image build`
//!    in `src/cli.rs`, and add an image test in `tests/postgres/docker_runtime/images.rs`.
//! 4. Add a test to `on_backends!` and a field to `BackendTiers`, both in `tests/support/backends.rs`. Add the version
//!    to `OTHER_VERSIONS` in `tests/postgres/generated/lessons.rs`. Tests that declare a tier for the previous version
//!    should declare one for the new version too.
//! 5. Run `cargo test --release --test postgres -- --extended --all-combinations docker-NN in_docker_NN`. Where
//!    behaviour differs, branch on the major version in `src/pg/sql.rs`, or use `since` and `until` in lesson steps.
//!    Record the difference in `docs/reference/facts.md`.
//! 6. Update the versions in the README, `assets/image/README.md`, `docs/reference/scenario-format.md` and
//!    `tests/postgres/generated.rs`.

use std::fmt;
use std::ops::RangeInclusive;

/// The versions that the lab's SQL and settings support. Tested are 17, 18 and 19 (a release candidate) in
/// containers and, as processes, the version that the machine has (15 on Debian 12). Only one test runs 15 in
/// containers, and none runs 16.
pub const SUPPORTED: RangeInclusive<u32> = 15..=19;
/// The versions that conda-forge and Homebrew are known to have.
pub const FETCHABLE: RangeInclusive<u32> = 15..=18;

/// The versions that the user accepts; all by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VersionRequirement {
    /// Only this major version.
    pub exact: Option<u32>,
    /// This major version or a newer one.
    pub minimum: Option<u32>,
}

impl From<Option<u32>> for VersionRequirement {
    fn from(exact: Option<u32>) -> Self {
        Self { exact, minimum: None }
    }
}

impl VersionRequirement {
    /// Whether this major version is accepted.
    pub fn accepts(self, major: u32) -> bool {
        self.exact.is_none_or(|exact| major == exact) && self.minimum.is_none_or(|minimum| major >= minimum)
    }

    /// Whether any of these major versions is accepted.
    pub fn accepts_any_of(self, mut majors: RangeInclusive<u32>) -> bool {
        majors.any(|major| self.accepts(major))
    }
}

/// "PostgreSQL", "PostgreSQL 17" or "PostgreSQL 16 or newer".
impl fmt::Display for VersionRequirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.exact, self.minimum) {
            (Some(major), _) => write!(f, "PostgreSQL {major}"),
            (None, Some(major)) => write!(f, "PostgreSQL {major} or newer"),
            (None, None) => f.write_str("PostgreSQL"),
        }
    }
}

/// Checks a major version: an error if it is too old, a warning if it is newer than the tested ones.
pub fn check_major_with_warning(major: u32) -> Result<Option<String>, String> {
    let oldest = SUPPORTED.start();
    let newest = SUPPORTED.end();
    if major < *oldest {
        Err(format!("PostgreSQL {major} is too old: replab needs {oldest} or newer"))
    } else if major > *newest {
        Ok(Some(format!(
            "PostgreSQL {major} is newer than the versions replab supports ({oldest} to {newest})"
        )))
    } else {
        Ok(None)
    }
}

/// The major version of PostgreSQL's version text: 18 of "18.6", 19 of "19rc1" and "19devel".
pub fn major_of(version: &str) -> Option<u32> {
    let end = version.find(|c: char| !c.is_ascii_digit()).unwrap_or(version.len());
    version[..end].parse().ok()
}

/// The version and its major version in the output of `postgres --version`: "postgres (PostgreSQL) 17.11 (Debian
/// 17.11-1)".
pub fn parse_version(output: &str) -> Option<(&str, u32)> {
    let version = output.split("(PostgreSQL)").nth(1)?.split_whitespace().next()?;
    Some((version, major_of(version)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requirement_is_exact_or_minimum() {
        assert!(
            VersionRequirement::default().accepts(15)
                && VersionRequirement::from(Some(17)).accepts(17)
                && !VersionRequirement::from(Some(17)).accepts(18)
        );

        let minimum = VersionRequirement {
            minimum: Some(18),
            ..VersionRequirement::default()
        };
        assert!(!minimum.accepts(17) && minimum.accepts(18) && minimum.accepts(19));
    }

    #[test]
    fn major_version_is_parsed_from_any_release() {
        for (version, major) in [
            ("15.18", 15),
            ("18", 18),
            ("19rc1", 19),
            ("19beta2", 19),
            ("20devel", 20),
        ] {
            assert_eq!(major_of(version), Some(major), "{version}");
        }
        assert_eq!(major_of("devel"), None);
    }

    #[test]
    fn versions_are_validated() {
        assert!(check_major_with_warning(14).is_err());
        assert_eq!(check_major_with_warning(15), Ok(None));
        assert_eq!(check_major_with_warning(19), Ok(None));
        assert!(check_major_with_warning(20).expect("may work").is_some());
    }
}
