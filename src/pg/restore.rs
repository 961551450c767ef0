//! The shell commands and settings of base backups and restores, and their output. Pure: text in, text out.
//!
//! They run in a node's shell, so they are what a user would type there.

use replab_data::escape_control_chars;
use replab_data::restore::target::{Target, TargetTimeline};
use replab_data::restore::{BackupContents, BackupName, CommitRecord, RestorePlan};
use replab_data::text::{quote_conf_value, shell_quote};

use crate::archive;
use crate::sql::REPL_ROLE;

/// While a restored server is paused, a query that waits for a lock of replay would wait forever.
pub const LOCK_TIMEOUT: &str = "lock_timeout";

/// A server that starts from a backup first syncs each of its files. In a lab that takes longer than all other steps,
/// so this is off until recovery has stopped.
pub const FSYNC: &str = "fsync";

/// The command that takes a base backup into a directory.
pub fn backup_command(directory: &str) -> String {
    format!("pg_basebackup -D {directory} -U {REPL_ROLE} --checkpoint=fast --no-sync --verbose -w")
}

/// Takes a base backup, and prints its size in kilobytes last. It gets its name only when it is complete.
pub fn backup_script(name: &BackupName) -> String {
    let command = backup_command("\"$partial\"");
    format!(
        r#"partial=$BACKUPS/.partial
[ ! -e "$BACKUPS/{name}" ] || {{ echo "the store already has a directory {name}; choose another name"; exit 1; }}
trap 'rm -rf "$partial"' EXIT
trap exit HUP TERM
rm -rf "$partial" && {command} 2>&1 && mv "$partial" "$BACKUPS/{name}" && du -sk "$BACKUPS/{name}""#
    )
}

/// What [`backup_script`] printed; `xmin` is left at 0.
pub fn parse_backup_output(text: &str) -> Option<BackupContents> {
    let after = |label: &str| text.lines().find_map(|line| Some(line.split_once(label)?.1.trim()));
    let (start, timeline) = after("write-ahead log start point:")?.split_once(" on timeline ")?;
    let kilobytes: u64 = text.lines().last()?.split_whitespace().next()?.parse().ok()?;
    Some(BackupContents {
        timeline: timeline.parse().ok()?,
        start: start.parse().ok()?,
        end: after("write-ahead log end point:")?.parse().ok()?,
        xmin: 0,
        bytes: kilobytes * 1024,
    })
}

/// How a user finds the commits that removed a table's files.
pub const FIND_DROP_COMMAND: &str = "pg_waldump -p $ARCHIVE -r Transaction FIRST LAST | grep 'COMMIT.*rels:'";

/// Prints the beginning of the last such commit record in the archive. `pg_waldump` reads one timeline and stops at a
/// hole, so it gets each run of consecutive segments.
pub const FIND_DROP_SCRIPT: &str = r#"cd "$ARCHIVE" || exit
first= last= next=
dump() { [ -z "$first" ] || pg_waldump -r Transaction "$first" "$last" 2>/dev/null; }
{
  for file in $(ls | grep -E '^[0-9A-F]{24}$'); do
    number=$((0x${file#????????????????}))
    [ "${file%????????} $number" = "$next" ] || { dump; first=$file; }
    last=$file next="${file%????????} $((number + 1))"
  done
  dump
} | grep 'COMMIT.*rels:' | tail -n 1 | cut -c 1-200"#;

/// Reads a commit record that `pg_waldump` printed.
pub fn parse_commit_record(line: &str) -> Option<CommitRecord> {
    let field = |label: &str| line.split_once(label)?.1.split([',', ';']).next().map(str::trim);
    Some(CommitRecord {
        xid: field("tx:")?.parse().ok()?,
        lsn: field("lsn:")?.parse().ok()?,
        time: escape_control_chars(field("COMMIT")?),
    })
}

/// Fills the empty data directory.
pub fn copy_command(backup: &BackupName) -> String {
    format!("cp -R \"$BACKUPS/{backup}/.\" \"$PGDATA\"")
}

/// Copies the backup, and prepares archive recovery with these lines of settings. A backup of a standby has its signal
/// file.
pub fn restore_script(backup: &BackupName, settings: &str) -> String {
    let copy = copy_command(backup);
    let settings = shell_quote(settings);
    format!(
        "{copy} && cd \"$PGDATA\" && rm -f standby.signal && : >recovery.signal && \
         printf '%s\\n' {settings} >>postgresql.auto.conf"
    )
}

/// The lines that follow the backup's own settings. `store`: the store's path, as the server sees it.
pub fn recovery_settings(plan: &RestorePlan, target: &Target, store: &str) -> Vec<String> {
    let request = &plan.request;
    let setting = |name: &'static str, value: &str| (name, value.to_owned());
    let mut settings = vec![(archive::RESTORE_COMMAND, archive::restore_command(store))];
    if let Some(target_setting) = target.setting() {
        settings.push(target_setting);
        if matches!(target, Target::BeforeXid(_)) {
            settings.push(setting("recovery_target_inclusive", "off"));
        }
        settings.push(setting("recovery_target_action", "pause"));
        settings.push(setting(LOCK_TIMEOUT, "1s"));
    }

    if request.timeline != TargetTimeline::Latest {
        settings.push(("recovery_target_timeline", request.timeline.to_string()));
    }

    if request.archives {
        settings.push(setting(archive::ARCHIVE_MODE, "on"));
        settings.push((archive::ARCHIVE_COMMAND, archive::archive_command(store, false)));
    } else {
        settings.push(setting(archive::ARCHIVE_MODE, "off"));
    }

    settings.push(setting("synchronous_standby_names", ""));
    settings.push(setting("cluster_name", request.node.as_str()));
    settings.extend(plan.limits.iter().map(|(name, value)| (*name, value.to_string())));

    settings
        .iter()
        .map(|(name, value)| format!("{name} = {}", quote_conf_value(value)))
        .collect()
}

/// Lines that undo what the backup's server may have set for its own recovery. They must precede a target.
pub const RECOVERY_DEFAULTS: &str = "\
primary_conninfo = ''
primary_slot_name = ''
recovery_min_apply_delay = 0
recovery_target = ''
recovery_target_lsn = ''
recovery_target_name = ''
recovery_target_time = ''
recovery_target_xid = ''
recovery_target_inclusive = on
recovery_target_timeline = latest";
