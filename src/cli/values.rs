//! Value parsers for command-line options.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PathBufValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use replab_chaos::kinds::{ChaosFaultKind, KINDS};
use replab_data::Stamp;
use replab_data::durations::{parse_lab_time, parse_micros};
use replab_data::patroni::PatroniPlan;
use replab_data::text::is_setting_name;
use rustix::fs::{Access, access};

use super::output_file::{self, FileKind};
use super::output_format::OutputFormat;

pub(crate) fn parse_setting_assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write a setting as NAME=VALUE")?;
    if is_setting_name(name) {
        Ok((name.to_ascii_lowercase(), value.to_owned()))
    } else {
        Err(format!("`{name}` is not a valid setting name"))
    }
}

pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    parse_micros(text)
        .map(Duration::from_micros)
        .filter(|d| (Duration::from_secs(1)..=Duration::from_hours(24)).contains(d))
        .ok_or_else(|| "a time from 1s to 24h, for example 30s or 2m".to_owned())
}

/// A report file, checked now because it is written later.
pub(crate) fn parse_report_path(text: &str) -> Result<PathBuf, String> {
    replab_report::parse_path(text)?;
    parse_output_path(text)
}

/// A writable file for a report or for grades, which must not replace a recording or a lesson.
pub(crate) fn parse_output_path(text: &str) -> Result<PathBuf, String> {
    let path = parse_writable_path(text)?;
    output_file::check(&path, FileKind::Other).map_err(|why| why.to_string())?;
    Ok(path)
}

pub(crate) fn recording_path_parser() -> impl TypedValueParser<Value = PathBuf> {
    let replaceable = |path: PathBuf| output_file::check(&path, FileKind::Recording).map(|()| path);
    OutputFormat::RECORDING.after(PathBufValueParser::new().try_map(replaceable))
}

/// A file that can be written later: its directory exists and is writable by this user.
pub(crate) fn parse_writable_path(text: &str) -> Result<PathBuf, String> {
    let path = PathBuf::from(text);
    let dir = path
        .parent()
        .filter(|dir| !dir.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    let must_be_writable = if path.exists() { &path } else { dir };

    match access(must_be_writable, Access::WRITE_OK) {
        Ok(()) if path.is_dir() => Err("this is a directory".to_owned()),
        Ok(()) if !dir.is_dir() => Err(format!("{} is not a directory", dir.display())),
        Ok(()) => Ok(path),
        Err(why) => Err(format!("{}: {}", must_be_writable.display(), std::io::Error::from(why))),
    }
}

/// Parses a time since the lab started, such as `12.5s`, or `00:12` as the clock shows it.
pub(crate) fn parse_recording_position(text: &str) -> Result<Stamp, String> {
    parse_micros(text)
        .map(Stamp)
        .or_else(|| parse_lab_time(text))
        .ok_or_else(|| "a time since the lab started, for example 01:03, 12.5s or 1m3s".to_owned())
}

pub(crate) fn parse_columns_and_rows(text: &str) -> Result<(u16, u16), String> {
    let parsed = text
        .split_once('x')
        .and_then(|(columns, rows)| Some((columns.parse().ok()?, rows.parse().ok()?)));
    parsed
        .filter(|(columns, rows)| (50..=500).contains(columns) && (12..=200).contains(rows))
        .ok_or_else(|| "columns and rows from 50x12 to 500x200, for example 100x30".to_owned())
}

pub(crate) fn fault_kind_parser() -> impl TypedValueParser<Value = &'static ChaosFaultKind> {
    let all = KINDS.iter().map(|k| PossibleValue::new(k.name).help(k.help));
    PossibleValuesParser::new(all)
        .try_map(|name| ChaosFaultKind::find_by_name(&name).ok_or("there is no such kind of fault"))
}

pub(crate) fn parse_byte_size(text: &str) -> Result<u64, String> {
    replab_lesson::condition::parse_size_bytes(text).map_err(|e| format!("{e}, for example 2GB, or 0"))
}

/// The number of etcd members.
pub(crate) fn parse_etcd_members(text: &str) -> Result<u8, String> {
    PatroniPlan::validate_etcd_members(text.parse().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_checked() {
        assert_eq!(
            parse_setting_assignment("Work_Mem=8MB"),
            Ok(("work_mem".into(), "8MB".into()))
        );
        assert!(parse_setting_assignment("work_mem").is_err() && parse_setting_assignment("a b=1").is_err());
    }

    #[test]
    fn durations_are_checked() {
        assert_eq!(
            (parse_duration("2m"), parse_duration("90s")),
            (Ok(Duration::from_mins(2)), Ok(Duration::from_secs(90)))
        );
        for text in ["", "2", "0s", "-1m", "25h"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn unwritable_report_file_is_rejected_early() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name).to_string_lossy().into_owned();
        assert_eq!(parse_report_path(&at("r.json")), Ok(dir.path().join("r.json")));
        assert!(parse_report_path(&at("r.exe")).is_err());
        // The user who runs the tests may have no right to write into the checkout.
        assert_eq!(parse_report_path("r.md").err(), parse_report_path("./r.md").err());
        assert!(
            parse_report_path(&at("nowhere/r.json"))
                .unwrap_err()
                .contains("No such file")
        );
        std::fs::create_dir(dir.path().join("x.json")).expect("created");
        assert!(parse_report_path(&at("x.json")).is_err());
    }

    #[test]
    fn sizes_are_checked() {
        assert_eq!(
            (parse_byte_size("2GB"), parse_byte_size("0"), parse_byte_size("1.5 MB")),
            (Ok(2 << 30), Ok(0), Ok(3 << 19))
        );
        for text in ["", "2", "-1GB", "2s", "GB"] {
            assert!(parse_byte_size(text).is_err(), "{text}");
        }
    }
}
