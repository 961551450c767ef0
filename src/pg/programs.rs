//! The PostgreSQL programs that fill or read a data directory, with their arguments.

use std::time::Duration;

use replab_data::Lsn;
use replab_data::text::shell_quote;

use crate::conf::{CONNINFO_OPTIONS, Upstream, private_dir_file, template_spec};
use crate::files::NodeFile;
use crate::secret::{Passwords, TemplateKey};
use crate::sql;

/// The time for a program that copies from another server.
const COPY_TIMEOUT: Duration = Duration::from_mins(5);
const SUPERUSER_FILE: &str = "superuser";

/// A PostgreSQL program to run once on a node whose server isn't running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeJob {
    /// E.g. `pg_basebackup`.
    pub program: String,
    /// Its arguments; `{data}` and `{private}` stand for the node's directories. Never a password: the program finds
    /// that of the replication role in the node's [`super::conf::passfile`].
    pub args: Vec<String>,
    /// After this long it is killed, and the job fails.
    pub limit: Duration,
    /// Files to write into the node right before it runs.
    pub before: Vec<NodeFile>,
    /// Files to write into the node once it has succeeded.
    pub after: Vec<NodeFile>,
    /// `{data}` is a new, empty data directory: it replaces the node's on success and is removed on failure, so a
    /// failed job loses nothing.
    pub replaces_data: bool,
}

/// Prints the control file of a server that is down.
pub fn control_data_job() -> NodeJob {
    node_job("pg_controldata", &["-D", "{data}"], Duration::from_secs(20))
}

/// What [`control_data_job`] printed: whether the server was shut down, and where its last checkpoint record is.
pub fn parse_shutdown_and_checkpoint(text: &str) -> Option<(bool, Lsn)> {
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name).map(str::trim));
    let is_shut_down = field("Database cluster state:")?.starts_with("shut down");
    let checkpoint = field("Latest checkpoint location:")?.parse().ok()?;
    Some((is_shut_down, checkpoint))
}

/// Fills an empty data directory from a running server (manual, `pg_basebackup`): WAL streamed, checkpoint at once, no
/// manifest. The slot, if any, must exist. The node's files are to be written afterwards.
pub fn base_backup_job(upstream: &Upstream) -> NodeJob {
    // `pg_basebackup` ignores the name of the database.
    let server = format!(
        "--dbname={} dbname=replication {CONNINFO_OPTIONS}",
        upstream.login_conninfo()
    );
    let args = [
        "-D",
        "{data}",
        "--checkpoint=fast",
        "--wal-method=stream",
        "--no-sync",
        "--no-manifest",
        "-w",
        &server,
    ];

    let mut job = node_job("pg_basebackup", &args, COPY_TIMEOUT);
    if let Some(slot) = &upstream.slot {
        job.args.push(format!("--slot={slot}"));
    }
    job
}

/// Takes a stopped, diverged server back to where it can follow `source` (manual, `pg_rewind`). Before that, a killed
/// server must be started and cleanly stopped, and the source needs a CHECKPOINT: on PostgreSQL 15 `pg_rewind` says "no
/// rewind required" until the source's first checkpoint after its promotion (docs/reference/facts.md, "Rejoining the old
/// primary").
pub fn rewind_job(source: &Upstream) -> NodeJob {
    let server = format!(
        "--source-server={} dbname=postgres {CONNINFO_OPTIONS}",
        source.login_conninfo()
    );
    node_job(
        "pg_rewind",
        &["--target-pgdata={data}", &server, "--no-sync", "--progress"],
        COPY_TIMEOUT,
    )
}

/// A line of `sh` that logs in as a standby would, and prints PostgreSQL's error if that is refused.
pub fn replication_login_script(source: &Upstream) -> String {
    let server = format!("{} replication=true {CONNINFO_OPTIONS}", source.login_conninfo());
    format!("psql -X -w -d {} -c IDENTIFY_SYSTEM", shell_quote(&server))
}

fn node_job(program: &str, args: &[&str], timeout: Duration) -> NodeJob {
    NodeJob {
        program: program.to_owned(),
        args: args.iter().map(ToString::to_string).collect(),
        limit: timeout,
        ..NodeJob::default()
    }
}

/// Creates a cluster with a system identifier of its own (`add x fresh`). It needs [`superuser_password_file`] before
/// and [`super::conf::files_after_initdb`] after.
pub fn initdb_job(key: &TemplateKey) -> NodeJob {
    let user = format!("--username={}", sql::CONTROL_ROLE);
    let file = format!("--pwfile={{private}}/{SUPERUSER_FILE}");
    let mut initdb = node_job(
        "initdb",
        &["-D", "{data}", &user, &file, "--auth=scram-sha-256"],
        Duration::from_mins(1),
    );
    initdb.args.extend(template_spec(key, 0).initdb);
    initdb
}

/// The password that [`initdb_job`] gives its superuser, as a verifier. With the 4,096 rounds that `initdb` would
/// choose, a log-in can time out on a busy machine. Fails if the system has no random bytes.
pub fn superuser_password_file(passwords: &Passwords) -> std::io::Result<NodeFile> {
    Ok(private_dir_file(
        SUPERUSER_FILE,
        format!("{}\n", passwords.control.scram_verifier()?),
    ))
}

/// Prints all databases of a node's running server as SQL, without any password.
pub const DUMP_SERVER: &str = "pg_dumpall --no-role-passwords --no-subscriptions --lock-wait-timeout=20s";

/// The same for a server that is down. It starts a copy, which ends with the script.
///
/// The copy has a configuration of its own, because the server's may be broken: it neither listens on TCP, nor archives,
/// nor subscribes. Without `standby.signal`, it replays all of its WAL. Links are followed, so that it never writes to the
/// server's tablespaces or WAL. From PostgreSQL 18 on, replication origins have their own limit.
pub fn dump_copy_script(has_origin_limit: bool) -> String {
    let origins = if has_origin_limit {
        "max_active_replication_origins = 100"
    } else {
        ""
    };
    format!(
        r#"server=
copy=$(mktemp -d "$HOME/.dump.XXXXXX") && sockets=$(mktemp -d) || exit
trap '[ -z "$server" ] || {{ kill -QUIT $server; wait; }} 2>/dev/null; rm -rf "$copy" "$sockets"' EXIT
trap 'exit 1' HUP INT TERM PIPE
cp -RL "$PGDATA/." "$copy" && chmod 700 "$copy" && cd "$copy" || exit
rm -f ./*.signal recovery.conf postmaster.pid postgresql.auto.conf
echo 'local all all trust' >pg_hba.conf
: >pg_ident.conf
cat >postgresql.conf <<END || exit
listen_addresses = ''
unix_socket_directories = '$sockets'
fsync = off
autovacuum = off
shared_buffers = 16MB
max_locks_per_transaction = 1024
max_prepared_transactions = 100
wal_level = logical
max_replication_slots = 100
max_logical_replication_workers = 0
log_line_prefix = ''
{origins}
END
LC_ALL=C postgres -D "$copy" >server.log 2>&1 &
server=$!
until pg_isready -q -h "$sockets"; do
  kill -0 $server 2>/dev/null || {{ grep -E 'FATAL|PANIC|postgres:' server.log | grep -v 'system is' >&2; exit 1; }}
  sleep 0.05
done
{DUMP_SERVER} -h "$sockets""#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstream() -> Upstream {
        Upstream::with_slot("10.0.0.1".to_owned(), 7001, &"s1".parse().unwrap())
    }

    #[test]
    fn the_control_file_is_read() {
        let text = "Database cluster state:               shut down\nLatest checkpoint location:           0/3000028\n";
        assert_eq!(parse_shutdown_and_checkpoint(text), Some((true, Lsn(0x300_0028))));
        assert_eq!(parse_shutdown_and_checkpoint("could not open"), None);
    }

    #[test]
    fn jobs_use_path_placeholders() {
        let key = TemplateKey::random().unwrap();
        for job in [base_backup_job(&upstream()), rewind_job(&upstream()), initdb_job(&key)] {
            assert!(job.args.iter().any(|arg| arg.contains("{data}")), "{job:?}");
            assert!(!format!("{job:?}").contains(key.secret.reveal()));
        }
        assert!(base_backup_job(&upstream()).args.contains(&"--slot=s1".to_owned()));
    }
}
