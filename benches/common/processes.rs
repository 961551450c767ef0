//! Server processes without replab: the lower bound (copy the template, start prepared directories) and a manual setup.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use super::{BenchError, Run, ms};

const LIMIT: Duration = Duration::from_mins(1);
/// Readiness polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Measure on tmpfs where available: disk noise exceeds the differences being measured.
const IN_MEMORY: &str = "/dev/shm";

/// The directory of everything that is measured. Nothing is deleted in between, because that slows copying; all goes at
/// the end.
pub fn work_dir() -> Run<TempDir> {
    let mut builder = tempfile::Builder::new();
    builder.prefix("replab-bench-");
    let dir = builder.tempdir_in(IN_MEMORY).or_else(|_| builder.tempdir())?;
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o711))?;
    Ok(dir)
}

/// A command as the user that servers run as: ours, or `postgres` when we are root.
pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .env_clear()
        .env("PATH", "/usr/bin:/bin")
        .env("LC_ALL", "C")
        .current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    if let Some((uid, gid)) = user() {
        command.uid(uid).gid(gid);
    }
    command
}

fn user() -> Option<(u32, u32)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let line = passwd.lines().find(|line| line.starts_with("postgres:"))?;
    let fields: Vec<&str> = line.split(':').collect();
    Some((fields.get(2)?.parse().ok()?, fields.get(3)?.parse().ok()?))
}

/// A directory that the servers' user owns.
pub fn create_owned_dir(path: &Path) -> Run<()> {
    fs::create_dir_all(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
    if let Some((uid, gid)) = user() {
        std::os::unix::fs::chown(path, Some(uid), Some(gid))?;
    }
    Ok(())
}

fn write_owned_file(path: &Path, text: &str) -> Run<()> {
    fs::write(path, text)?;
    if let Some((uid, gid)) = user() {
        std::os::unix::fs::chown(path, Some(uid), Some(gid))?;
    }
    Ok(())
}

fn free_port() -> Run<u16> {
    Ok(TcpListener::bind("127.0.0.1:0")?.local_addr()?.port())
}

async fn call(mut command: Command) -> Run<()> {
    let text = format!("{command:?}");
    let status = tokio::process::Command::from(std::mem::replace(&mut command, Command::new("true")))
        .status()
        .await?;
    if status.success() {
        Ok(())
    } else {
        Err(format!("{text}: {status}").into())
    }
}

/// A server that was started; killed with all its children when dropped.
#[derive(Debug)]
pub struct ServerProcess {
    pid: i32,
    child: Option<Child>,
    port: u16,
}

impl ServerProcess {
    /// A server in a directory that is ready.
    fn start(bin: &Path, data: &Path, port: u16) -> Run<Self> {
        let mut postgres = command(&bin.join("postgres"));
        postgres.arg("-D").arg(data).args(options(data, port));
        let child = postgres.spawn()?;
        Ok(Self {
            pid: child.id().cast_signed(),
            child: Some(child),
            port,
        })
    }

    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        if let Some(pid) = Pid::from_raw(self.pid) {
            // An immediate shutdown; a server that is gone already is fine.
            let _ = kill_process(pid, Signal::QUIT);
            if let Some(child) = &mut self.child {
                let _ = child.wait();
            }
        }
    }
}

fn options(data: &Path, port: u16) -> Vec<String> {
    let sockets = format!("unix_socket_directories={}", data.display());
    let settings = [format!("port={port}"), "listen_addresses=127.0.0.1".to_owned(), sockets];
    settings
        .into_iter()
        .flat_map(|setting| ["-c".to_owned(), setting])
        .collect()
}

/// A superuser session with trust authentication, once the server accepts connections.
pub async fn session(port: u16) -> Run<tokio_postgres::Client> {
    session_in(port, "postgres", "postgres").await
}

/// Like `session`, for another user and database.
pub async fn session_in(port: u16, user: &str, database: &str) -> Run<tokio_postgres::Client> {
    let end = Instant::now() + LIMIT;
    loop {
        let mut config = tokio_postgres::Config::new();
        config.host("127.0.0.1").port(port).user(user).dbname(database);
        match config.connect(tokio_postgres::NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                return Ok(client);
            }
            Err(why) if Instant::now() >= end => return Err(why.into()),
            Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
}

/// Waits until this many standbys stream from the server behind this session.
pub async fn streaming(client: &tokio_postgres::Client, count: usize) -> Run<()> {
    let end = Instant::now() + LIMIT;
    let sql =
        "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND application_name <> 'pg_basebackup'";
    while client.query_one(sql, &[]).await?.try_get::<_, i64>(0)? < i64::try_from(count)? {
        if Instant::now() >= end {
            return Err("standbys don't stream".into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// The lower bound: the time of `cp -a` of the template for every node at once, plus the time from the start of
/// prepared directories (no passwords, no slots, no relays) until all standbys stream. Writing files in between isn't
/// counted.
pub async fn lower_bound(bin: &Path, template: &Path, dir: &Path, standbys: usize) -> Run<(f64, Vec<ServerProcess>)> {
    fs::create_dir_all(dir)?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o711))?;
    let data: Vec<PathBuf> = (0..=standbys).map(|node| dir.join(format!("n{node}"))).collect();
    let began = Instant::now();
    let copies = data.iter().map(|to| {
        let mut cp = Command::new("cp");
        cp.arg("-a").arg(template).arg(to);
        call(cp)
    });
    futures_util::future::try_join_all(copies).await?;
    let copying = ms(began);
    let ports = data.iter().map(|_| free_port()).collect::<Run<Vec<u16>>>()?;

    for (node, data) in data.iter().enumerate() {
        write_owned_file(
            &data.join("pg_hba.conf"),
            "host all,replication all 127.0.0.1/32 trust\n",
        )?;
        let from = format!(
            "primary_conninfo = 'host=127.0.0.1 port={} user=postgres application_name=n{node} sslmode=disable \
             gssencmode=disable'\nwal_retrieve_retry_interval = 20ms\n",
            ports[0]
        );

        if node > 0 {
            write_owned_file(&data.join("postgresql.auto.conf"), &from)?;
            write_owned_file(&data.join("standby.signal"), "")?;
        }
    }

    let began = Instant::now();
    let mut servers = vec![ServerProcess::start(bin, &data[0], ports[0])?];
    let client = session(ports[0]).await?;
    for (data, port) in data.iter().zip(&ports).skip(1) {
        servers.push(ServerProcess::start(bin, data, *port)?);
    }

    streaming(&client, standbys).await?;
    Ok((copying + ms(began), servers))
}

/// Copies a base backup of a lab's store into `data`, and starts archive recovery there, without passwords. Like the
/// lab, it turns `fsync` off.
pub async fn start_recovery(bin: &Path, store: &Path, backup: &str, data: &Path) -> Run<ServerProcess> {
    create_owned_dir(data)?;
    let mut cp = command(Path::new("/bin/cp"));
    cp.arg("-R").arg(store.join("backups").join(backup).join(".")).arg(data);
    call(cp).await?;
    let settings = format!(
        "restore_command = 'cp {}/wal/%f %p'\narchive_mode = off\nfsync = off\n",
        store.display()
    );
    write_owned_file(&data.join("postgresql.auto.conf"), &settings)?;
    write_owned_file(&data.join("pg_hba.conf"), "host all all 127.0.0.1/32 trust\n")?;
    write_owned_file(&data.join("recovery.signal"), "")?;
    ServerProcess::start(bin, data, free_port()?)
}

/// One after another, with nothing flushed to disk: initdb, `pg_ctl start`, and for each standby `pg_basebackup -R` and
/// `pg_ctl start`, each waited for.
pub async fn manual_setup(bin: &Path, dir: &Path, standbys: usize) -> Run<(f64, Vec<ServerProcess>)> {
    create_owned_dir(dir)?;
    let began = Instant::now();
    let data = dir.join("p");
    let mut initdb = command(&bin.join("initdb"));
    initdb
        .arg("-D")
        .arg(&data)
        .args(["-U", "postgres", "-A", "trust", "--no-sync"]);
    call(initdb).await?;
    let mut servers = vec![pg_ctl(bin, &data).await?];
    let client = session(servers[0].port).await?;

    for node in 1..=standbys {
        let data = dir.join(format!("s{node}"));
        let mut copy = command(&bin.join("pg_basebackup"));
        copy.arg("-D").arg(&data).args(["-R", "-c", "fast", "--no-sync", "-d"]);
        copy.arg(format!(
            "host=127.0.0.1 port={} user=postgres application_name=s{node}",
            servers[0].port
        ));
        call(copy).await?;
        servers.push(pg_ctl(bin, &data).await?);
        streaming(&client, node).await?;
    }

    Ok((ms(began), servers))
}

/// More senders than the default of 10, which ends at nine standbys.
async fn pg_ctl(bin: &Path, data: &Path) -> Run<ServerProcess> {
    let port = free_port()?;
    let mut start = command(&bin.join("pg_ctl"));
    start
        .arg("-D")
        .arg(data)
        .args(["-w", "-l"])
        .arg(data.join("log"))
        .arg("-o")
        .arg(format!("{} -c max_wal_senders=24", options(data, port).join(" ")));

    call({
        start.arg("start");
        start
    })
    .await?;
    let lock = fs::read_to_string(data.join("postmaster.pid"))?;
    let pid = lock
        .lines()
        .next()
        .and_then(|line| line.parse().ok())
        .ok_or_else(|| BenchError::from("no postmaster.pid"))?;
    Ok(ServerProcess { pid, child: None, port })
}
