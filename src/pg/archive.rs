//! The lab's `archive_command` and `restore_command`, and its other shell commands for the store (manual, "Setting Up
//! WAL Archiving"). `store` is the store's path as the servers see it.

use replab_data::archive::segment::Segment;
use replab_data::archive::{ArchiveMode, CommandKind};
use replab_data::text::shell_quote;

use crate::conf::{InvalidSetting, Setting};
use crate::files::ARCHIVE_DIR;

pub(crate) const ARCHIVE_MODE: &str = "archive_mode";
pub(crate) const ARCHIVE_COMMAND: &str = "archive_command";
pub const RESTORE_COMMAND: &str = "restore_command";
/// The directory in the store where `archive lose` keeps segments.
pub(crate) const LOST_DIR: &str = "lost";
/// A directory in the store that doesn't exist.
const BROKEN_DIR: &str = "unmounted";

/// Follows the assignment of the directory to `d`. With `archive_mode = always` several servers archive the same
/// segment at once: each has a temporary file of its own, and an identical file that is there already is a success. The
/// file `.full` enforces the size limit.
const COPY_SEGMENT: &str = r#"; if test -f "$d/%f"; then cmp %p "$d/%f"; else test ! -e "$d/.full" && t=$(mktemp "$d/.tmp.XXXXXX") && cp %p "$t" && mv "$t" "$d/%f"; fi"#;

/// A directory of the store, quoted for the shell.
fn quoted_dir(store: &str, dir: &str) -> String {
    shell_quote(&format!("{store}/{dir}"))
}

/// Like [`quoted_dir`], for a setting in which `%` begins a placeholder.
fn dir_in_setting(store: &str, dir: &str) -> String {
    quoted_dir(store, dir).replace('%', "%%")
}

/// The lab's `archive_command`. A broken one writes to a directory that doesn't exist.
pub fn archive_command(store: &str, is_broken: bool) -> String {
    let dir = if is_broken { BROKEN_DIR } else { ARCHIVE_DIR };
    format!("d={}{COPY_SEGMENT}", dir_in_setting(store, dir))
}

/// Whose `archive_command` this is.
pub fn command_kind(command: &str) -> CommandKind {
    let dir = command
        .strip_suffix(COPY_SEGMENT)
        .and_then(|rest| rest.strip_suffix('\'')?.rsplit('/').next());
    match dir {
        Some(ARCHIVE_DIR) => CommandKind::Lab,
        Some(BROKEN_DIR) => CommandKind::Broken,
        _ => CommandKind::Other,
    }
}

/// The lab's `restore_command`. A standby keeps asking for files that aren't there yet: `test` keeps that out of its
/// log.
pub fn restore_command(store: &str) -> String {
    format!(
        r#"d={}; if test -f "$d/%f"; then cp "$d/%f" %p; else test -f "$d/%f.gz" && gzip -dc "$d/%f.gz" > %p; fi"#,
        dir_in_setting(store, ARCHIVE_DIR)
    )
}

/// `settings` without those that make a server archive.
pub fn without_archiving(mut settings: Vec<Setting>) -> Vec<Setting> {
    settings.retain(|setting| ![ARCHIVE_MODE, ARCHIVE_COMMAND].contains(&setting.name()));
    settings
}

/// `settings` with this mode and command. The command stays when the mode is off, because a server archives until its
/// next start. Fails if the command has a control character.
pub fn with_archiving(settings: Vec<Setting>, mode: &str, command: &str) -> Result<Vec<Setting>, InvalidSetting> {
    let archiving = vec![
        Setting::new(ARCHIVE_MODE, mode)?,
        Setting::new(ARCHIVE_COMMAND, command)?,
    ];
    Ok([without_archiving(settings), archiving].concat())
}

/// The mode in these settings.
pub fn mode_in(settings: &[Setting]) -> ArchiveMode {
    let found = settings.iter().rfind(|setting| setting.name() == ARCHIVE_MODE);
    found
        .and_then(|setting| setting.value().parse().ok())
        .unwrap_or_default()
}

/// Moves a segment out of the archive.
pub fn lose_script(store: &str, segment: Segment) -> String {
    let archive = quoted_dir(store, ARCHIVE_DIR);
    let lost = quoted_dir(store, LOST_DIR);
    format!("mkdir -p {lost} && (mv {archive}/{segment}.gz {lost}/ 2>/dev/null || mv {archive}/{segment} {lost}/)")
}

/// Moves a segment that [`lose_script`] removed back into the archive.
pub fn put_back_script(store: &str, segment: Segment) -> String {
    let archive = quoted_dir(store, ARCHIVE_DIR);
    let lost = quoted_dir(store, LOST_DIR);
    format!("mv {lost}/{segment}* {archive}/")
}

/// Makes the lab's `archive_command` refuse new files, or accept them again.
pub fn mark_full_script(store: &str, is_full: bool) -> String {
    let command = if is_full { "touch" } else { "rm -f" };
    format!("{command} {}/.full", quoted_dir(store, ARCHIVE_DIR))
}
