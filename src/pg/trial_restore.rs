//! Restores a backup into a temporary directory, only to see what it has. The copy runs in single-user mode, so it
//! needs no port and no node, and it ends by itself. Pure: text in, text out.

use replab_data::restore::BackupName;
use replab_data::text::{quote_conf_value, shell_quote};
use replab_data::work::write_ids::WriteIds;

use crate::{archive, restore, sql};

/// The script's exit code if the backup is missing, or PostgreSQL can't recover from it.
pub const CANNOT_RESTORE: i64 = 3;

/// Recovers to the end of the archive, and prints the clients' writes and the marker row with this id. `store` is the
/// store's path, as the server sees it.
pub fn script(backup: &BackupName, store: &str, marker: i32) -> String {
    let settings = shell_quote(&format!(
        "{}\nrestore_command = {}\narchive_mode = off\nhot_standby = off\nfsync = off\nlog_line_prefix = ''",
        restore::RECOVERY_DEFAULTS,
        quote_conf_value(&archive::restore_command(store))
    ));

    // In single-user mode a line break ends the statement.
    let queries = [sql::LEDGER.replace('\n', " "), sql::repair_check::select_marker(marker)];
    let statements = queries.map(|query| format!("COPY ({query}) TO PROGRAM 'cat >>rows' CSV"));
    let statements = shell_quote(&statements.join("\n"));
    let database = sql::DATABASE;
    format!(
        r#"test -d "$BACKUPS/{backup}" || {{ echo 'there is no such backup in $BACKUPS'; exit {CANNOT_RESTORE}; }}
copy=$(mktemp -d "$HOME/.restore.XXXXXX") || exit
trap 'rm -rf "$copy"' EXIT
trap exit HUP TERM
cp -R "$BACKUPS/{backup}/." "$copy" && cd "$copy" && rm -f standby.signal && : >recovery.signal || exit
printf '%s\n' {settings} >>postgresql.auto.conf
printf '%s\n' {statements} | postgres --single -D "$copy" -c search_path=pg_catalog {database} >output 2>&1
cat rows 2>/dev/null || {{ grep -E 'ERROR|FATAL|PANIC' output | tail -n 1; exit {CANNOT_RESTORE}; }}"#
    )
}

/// What a restored copy has.
#[derive(Debug, Default)]
pub struct RestoredRows {
    pub writes: WriteIds,
    pub has_marker: bool,
}

/// Reads what [`script`] has printed.
pub fn parse_output(output: &str, marker: i32) -> RestoredRows {
    let mut rows = RestoredRows::default();
    for line in output.lines() {
        rows.has_marker |= line.parse() == Ok(marker);
        if let Some((client, first, last)) = parse_range(line) {
            rows.writes.entry(client).or_default().insert(first, last);
        }
    }
    rows
}

fn parse_range(line: &str) -> Option<(u32, u64, u64)> {
    let fields: Vec<&str> = line.split(',').collect();
    let [client, first, last] = fields[..] else {
        return None;
    };
    Some((client.parse().ok()?, first.parse().ok()?, last.parse().ok()?))
}
