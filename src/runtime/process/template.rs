//! Builds the template cluster that nodes are copied from, once for each version, settings and recipe.
//!
//! It is built in a temporary directory and then renamed, so it enters the cache atomically; if two labs build the same
//! one, the first wins. Nothing is flushed to disk, so a template is valid only until the next boot, and only while the
//! number and size of its files stay the same.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use replab_pg::polling::Polling;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::copy::{DirSize, size_of};
use super::directories::{
    self, DirLock, LabFile, TEMPLATE_FILE, UNFINISHED_PREFIX, create_dir, create_private_dir, write_atomic,
};
use super::os_user::OsUser;
use super::{Machine, ProcessErrorContext, node, run_blocking, runtime_error, tree};
use crate::hash::{FNV_BASIS, fnv};
use crate::{ProgressSender, Result, RuntimeError, TemplateSpec, owner};

/// Bump this when the build changes, so that old templates aren't used any more.
const EDITION: u32 = 4;
const TIMEOUT: Duration = Duration::from_mins(2);
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);

/// What the template is made from. `template.json` stores it, and a template with another recipe isn't used, whatever
/// its directory's name is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Recipe {
    edition: u32,
    version: String,
    #[serde(flatten)]
    template: TemplateSpec,
}

#[derive(Debug, Serialize, Deserialize)]
struct TemplateFile {
    recipe: Recipe,
    boot_id: String,
    size: DirSize,
}

/// A template that nodes can be copied from.
#[derive(Clone, Debug)]
pub(super) struct CachedTemplate {
    pub data: PathBuf,
    /// The size of a complete copy.
    pub size: DirSize,
}

/// Finds the template in the cache, or builds it.
pub(super) async fn find_or_build_template(
    machine: &Machine,
    template: &TemplateSpec,
    progress: &ProgressSender,
) -> Result<CachedTemplate> {
    let recipe = Recipe {
        edition: EDITION,
        version: machine.programs.version().to_owned(),
        template: template.clone(),
    };
    let text = serde_json::to_string(&recipe).failed("describe the template")?;
    let cache_path =
        directories::templates_dir(&machine.dirs).join(format!("{:016x}", fnv(FNV_BASIS, text.as_bytes())));

    let path = cache_path.clone();
    let wanted = recipe.clone();
    if let Some(ready) = run_blocking("look for the template", move || find_cached_template(&path, &wanted)).await? {
        return Ok(ready);
    }

    let pending = PendingTemplate::create(machine)?;
    let report = |step: &str| {
        let _ = progress.send(format!("building the template: {step}"));
    };

    report("initdb");
    pending.initdb(template).await?;
    let conf = format!("{}{}", io_worker_conf(machine.programs.major()), template.conf);
    append_conf(&pending.data.join("postgresql.conf"), &conf).failed("write the template's postgresql.conf")?;
    if !template.sql.trim().is_empty() {
        report("roles and tables");
        pending.run_sql(&template.sql).await?;
    }

    report("putting it into the cache");
    pending.publish_to_cache(cache_path, recipe).await
}

/// The setting that limits a server to one I/O worker. PostgreSQL 18 starts three by default (19: two, and more on
/// demand), but one is enough for each of many small servers.
fn io_worker_conf(major: u32) -> &'static str {
    match major {
        ..18 => "",
        18 => "io_workers = 1\n",
        _ => "io_min_workers = 1\n",
    }
}

fn find_cached_template(cache_path: &Path, wanted: &Recipe) -> Option<CachedTemplate> {
    let TemplateFile { recipe, boot_id, size } = directories::read_json_in_own_dir(cache_path, TEMPLATE_FILE)?;
    let data = cache_path.join("data");
    let is_valid = recipe == *wanted && boot_id == owner::boot_id() && size_of(&data).ok()? == size;
    is_valid.then_some(CachedTemplate { data, size })
}

/// "template for PostgreSQL 15.18", if this directory is a template of replab.
pub(super) fn describe_cached_template(cache_path: &Path) -> Option<String> {
    let file: TemplateFile = directories::read_json_in_own_dir(cache_path, TEMPLATE_FILE)?;
    Some(format!("template for PostgreSQL {}", file.recipe.version))
}

/// Removes a quarter of all files, which a server recreates when it needs them: the free space maps (`_fsm`), the
/// visibility maps (`_vm`; without one the server looks at the table itself: manual, "Free Space Map", "Visibility
/// Map"), and what every start discards: the relation cache, and the statistics from the build.
fn remove_rebuildable_files(data: &Path) -> io::Result<()> {
    let databases = fs::read_dir(data.join("base"))?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    for dir in databases.into_iter().chain([data.join("global")]) {
        for entry in fs::read_dir(dir)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.ends_with("_fsm") || name.ends_with("_vm") || name == "pg_internal.init" {
                fs::remove_file(&path)?;
            }
        }
    }

    directories::ignore_not_found(fs::remove_file(data.join("pg_stat/pgstat.stat")))
}

fn append_conf(path: &Path, lines: &str) -> io::Result<()> {
    fs::OpenOptions::new()
        .append(true)
        .open(path)?
        .write_all(format!("\n# replab\n{lines}\n").as_bytes())
}

/// An unfinished template; dropping it leaves no process and no directory.
struct PendingTemplate<'a> {
    machine: &'a Machine,
    dir: PathBuf,
    data: PathBuf,
    sockets: PathBuf,
    _lock: DirLock,
}

impl<'a> PendingTemplate<'a> {
    fn create(machine: &'a Machine) -> Result<Self> {
        let what = "create a directory for the template";
        let name = format!("{UNFINISHED_PREFIX}{}-{:08x}", machine.owner.lab, fastrand::u32(..));
        let dir = directories::templates_dir(&machine.dirs).join(name);
        create_dir(&dir, machine.account.parent_dir_mode()).failed(what)?;
        let lock = LabFile::write(&machine.owner, &dir)?;
        let pending = Self {
            machine,
            data: dir.join("data"),
            sockets: dir.join("s"),
            dir,
            _lock: lock,
        };
        for path in [&pending.data, &pending.sockets] {
            create_private_dir(path, &machine.account).failed(what)?;
        }
        Ok(pending)
    }

    async fn run_postgres_program(&self, program: &str, args: &[&str]) -> Result<()> {
        let output = super::program::run(self.machine, program, args, &self.data, TIMEOUT).await?;
        if output.code == Some(0) {
            return Ok(());
        }

        Err(runtime_error(
            format!("build the template with {program}"),
            output.output,
        ))
    }

    async fn initdb(&self, template: &TemplateSpec) -> Result<()> {
        let data = self.data.to_string_lossy().into_owned();
        let mut args = vec!["-D", &data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C"];
        args.extend(["--no-sync", "--no-instructions"]);
        // pg_rewind needs checksums (or wal_log_hints); from 18 on initdb enables them by default.
        if self.machine.programs.major() < 18 {
            args.push("-k");
        }
        args.extend(template.initdb.iter().map(String::as_str));
        self.run_postgres_program("initdb", &args).await
    }

    /// Runs the SQL on a temporary server that listens on a private socket only.
    async fn run_sql(&self, sql: &str) -> Result<()> {
        let what = "run the template's SQL";
        let short;
        let fits = self.sockets.as_os_str().len() + "/.s.PGSQL.5432".len() < node::SOCKET_PATH_BYTES;
        let sockets = if fits {
            &self.sockets
        } else {
            short = tempfile::Builder::new().prefix("replab-").tempdir().failed(what)?;
            self.machine.account.chown_dir(short.path()).failed(what)?;
            short.path()
        };

        let script = self.sockets.join("template.sql");
        write_atomic(&script, sql.as_bytes(), 0o600, Some(&self.machine.account)).failed(what)?;

        let child = self
            .start_temporary_server(sockets)
            .failed("start the template's server")?;
        let mut server = TemporaryServer {
            child,
            data: &self.data,
        };
        self.wait_until_ready(&mut server).await?;

        let script = script.to_string_lossy();
        let sockets = sockets.to_string_lossy();
        let options = [
            "-X",
            "-q",
            "-v",
            "ON_ERROR_STOP=1",
            "-U",
            "postgres",
            "-d",
            "postgres",
            "-p",
            "5432",
        ];
        self.run_postgres_program("psql", &[&options[..], &["-f", &script, "-h", &sockets]].concat())
            .await?;
        self.stop(&mut server).await
    }

    fn start_temporary_server(&self, socket_dir: &Path) -> io::Result<Child> {
        let sockets = format!(
            "unix_socket_directories=\"{}\"",
            socket_dir.to_string_lossy().replace('"', "\"\"")
        );
        let alone = [
            "listen_addresses=",
            "port=5432",
            "fsync=off",
            "synchronous_standby_names=",
            "archive_mode=off",
            // `pg_control` records these limits, and a standby that is copied from the template can't start with
            // lower ones. So they are the lowest that a lab may set. `docker/make.sh` has the same values.
            "max_connections=20",
            "max_wal_senders=0",
            "max_worker_processes=0",
            "max_locks_per_transaction=10",
        ];
        let mut command = self
            .machine
            .postgres_command(&self.data, &[&alone[..], &[&sockets]].concat());
        let log = fs::File::create(self.dir.join("log"))?;
        command.stdout(log.try_clone()?).stderr(log).spawn()
    }

    /// Line 8 of `postmaster.pid` has the server's state; `pg_ctl` waits for it in the same way.
    async fn wait_until_ready(&self, server: &mut TemporaryServer<'_>) -> Result<()> {
        let what = "start the template's server";
        let polling = Polling::new(TIMEOUT, POLL);
        while tree::read_postmaster_pid(&self.data).is_none_or(|lock| lock.status != "ready") {
            if server.child.try_wait().failed(what)?.is_some() || !polling.retry().await {
                return Err(self.error_with_log(what));
            }
        }
        Ok(())
    }

    async fn stop(&self, server: &mut TemporaryServer<'_>) -> Result<()> {
        let what = "stop the template's server";
        let postmaster = tree::Process::with_id(server.child.id().cast_signed());
        let was_signalled = postmaster.is_some_and(|process| process.try_signal(Signal::INT));

        let polling = Polling::new(TIMEOUT, POLL);
        loop {
            match server.child.try_wait().failed(what)? {
                Some(status) if status.success() && was_signalled => return Ok(()),
                None if polling.retry().await => {}
                _ => return Err(self.error_with_log(what)),
            }
        }
    }

    fn error_with_log(&self, operation: &str) -> RuntimeError {
        let log = fs::read_to_string(self.dir.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        runtime_error(operation, lines[lines.len().saturating_sub(8)..].join("\n"))
    }

    async fn publish_to_cache(&self, cache_path: PathBuf, recipe: Recipe) -> Result<CachedTemplate> {
        let what = "put the template into the cache";
        let dir = self.dir.clone();
        let account = self.machine.account;
        run_blocking(what, move || move_into_cache(&dir, &cache_path, recipe, &account))
            .await?
            .failed(what)
    }
}

/// Writes the remaining files and moves the template into the cache. If another lab has put the same one there
/// meanwhile, that is used.
fn move_into_cache(dir: &Path, cache_path: &Path, recipe: Recipe, account: &OsUser) -> io::Result<CachedTemplate> {
    let data = dir.join("data");
    let staged = dir.join("made");
    write_atomic(
        &data.join("pg_hba.conf"),
        recipe.template.hba.as_bytes(),
        0o600,
        Some(account),
    )?;
    let _ = fs::remove_file(data.join("postmaster.opts"));
    remove_rebuildable_files(&data)?;

    create_dir(&staged, account.parent_dir_mode())?;
    let file = TemplateFile {
        size: size_of(&data)?,
        boot_id: owner::boot_id(),
        recipe,
    };

    write_atomic(
        &staged.join(TEMPLATE_FILE),
        &serde_json::to_vec_pretty(&file)?,
        0o600,
        None,
    )?;
    fs::rename(&data, staged.join("data"))?;

    if fs::rename(&staged, cache_path).is_err() {
        if let Some(theirs) = find_cached_template(cache_path, &file.recipe) {
            return Ok(theirs);
        }
        // The existing one is damaged or from another boot: replace it.
        fs::rename(cache_path, dir.join("old"))?;
        fs::rename(&staged, cache_path)?;
    }

    Ok(CachedTemplate {
        data: cache_path.join("data"),
        size: file.size,
    })
}

impl Drop for PendingTemplate<'_> {
    fn drop(&mut self) {
        tree::try_kill_all(&self.data, KILL_TIMEOUT);
        tree::release_shared_memory(&self.data);
        if let Err(error) = directories::remove_lab(&self.dir) {
            tracing::warn!(%error, dir = %self.dir.display(), "the template's temporary directory stays");
        }
    }
}

/// The temporary server. It is waited for at the end, so that no zombie stays.
struct TemporaryServer<'a> {
    child: Child,
    data: &'a Path,
}

impl Drop for TemporaryServer<'_> {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) && tree::try_kill_all(self.data, KILL_TIMEOUT) {
            let _ = self.child.wait();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_fnv_1a() {
        assert_eq!(fnv(FNV_BASIS, b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv(FNV_BASIS, b"a"), 0xaf63_dc4c_8601_ec8c);
    }
}
