//! Which versions of PostgreSQL a lab works with.

use std::ops::RangeInclusive;

/// The versions that the lab's SQL and settings support. Tested are 17, 18 and 19 (a release candidate) in
/// containers and, as processes, the version that the machine has (15 on Debian 12). No test runs 16.
pub const MADE_FOR: RangeInclusive<u32> = 15..=19;

/// The versions that the user accepts; all by default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Only this major version.
    pub exact: Option<u32>,
    /// This major version or a newer one.
    pub least: Option<u32>,
}

impl From<Option<u32>> for Wanted {
    fn from(exact: Option<u32>) -> Self {
        Self { exact, least: None }
    }
}

impl Wanted {
    /// Whether this major version is accepted.
    pub fn fits(self, major: u32) -> bool {
        self.exact.is_none_or(|exact| major == exact) && self.least.is_none_or(|least| major >= least)
    }

    /// Whether any version that replab supports is accepted.
    pub fn is_known(self) -> bool {
        MADE_FOR.clone().any(|major| self.fits(major))
    }
}

/// Checks a major version: an error if it is too old, a warning if it is newer than the tested ones.
pub fn judge(major: u32) -> Result<Option<String>, String> {
    let (oldest, newest) = (MADE_FOR.start(), MADE_FOR.end());
    if major < *oldest {
        Err(format!("PostgreSQL {major} is too old: replab needs {oldest} or newer"))
    } else if major > *newest {
        Ok(Some(format!("PostgreSQL {major} is newer than what replab is made for ({oldest} to {newest})")))
    } else {
        Ok(None)
    }
}

/// The major version of PostgreSQL's version text: 18 of "18.6", 19 of "19rc1" and "19devel".
pub fn major_of(version: &str) -> Option<u32> {
    let end = version.find(|c: char| !c.is_ascii_digit()).unwrap_or(version.len());
    version[..end].parse().ok()
}

/// The version and its major version in the output of `postgres --version`: "postgres (PostgreSQL) 17.11 (Debian 17.11-1)".
pub(super) fn parse_version(output: &str) -> Option<(&str, u32)> {
    let version = output.split("(PostgreSQL)").nth(1)?.split_whitespace().next()?;
    Some((version, major_of(version)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wanted_is_a_version_or_the_least_of_them() {
        assert!(Wanted::default().fits(15) && Wanted::from(Some(17)).fits(17) && !Wanted::from(Some(17)).fits(18));
        let least = Wanted { least: Some(18), ..Wanted::default() };
        assert!(!least.fits(17) && least.fits(18) && least.fits(19));
    }

    #[test]
    fn the_major_version_is_read_of_every_release() {
        for (version, major) in [("15.18", 15), ("18", 18), ("19rc1", 19), ("19beta2", 19), ("20devel", 20)] {
            assert_eq!(major_of(version), Some(major), "{version}");
        }
        assert_eq!(major_of("devel"), None);
    }

    #[test]
    fn versions_are_judged() {
        assert!(judge(14).is_err());
        assert_eq!(judge(15), Ok(None));
        assert_eq!(judge(19), Ok(None));
        assert!(judge(20).expect("may work").is_some());
    }
}
