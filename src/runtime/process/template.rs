//! Builds the template cluster that nodes are copied from, once for each version, settings and recipe.
//!
//! It is built in a temporary directory and then renamed, so it enters the cache atomically; if two labs build the same one, the first wins.
//! Nothing is flushed to disk, so a template is valid only until the next boot, and only while the number and size of its files stay the same.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::time::Duration;

use rustix::process::Signal;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::copy::{Size, size_of};
use super::folders::{self, LabFile, MAKING, TEMPLATE_FILE, make_folder, make_private_folder, write_whole};
use super::os_user::Account;
use super::{Failed, Machine, blocking, failed, job, node, tree};
use crate::runtime::hash::{FNV_BASIS, fnv};
use crate::runtime::{Job, Progress, Result, RuntimeError, Template, owner};

/// Bump this when the build changes, so that old ones aren't used any more.
const EDITION: u32 = 3;
const LIMIT: Duration = Duration::from_mins(2);
const KILL_LIMIT: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(5);

/// What the template is made from. `template.json` stores it, and a template with another recipe isn't used, whatever its directory's name is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Recipe {
    edition: u32,
    version: String,
    #[serde(flatten)]
    template: Template,
}

#[derive(Debug, Serialize, Deserialize)]
struct TemplateFile {
    recipe: Recipe,
    boot_id: String,
    size: Size,
}

/// A template that nodes can be copied from.
#[derive(Clone, Debug)]
pub struct Ready {
    pub data: PathBuf,
    /// The size of a complete copy.
    pub size: Size,
}

/// Finds the template in the cache, or builds it.
pub async fn prepare(machine: &Machine, template: &Template, progress: &Progress) -> Result<Ready> {
    let recipe =
        Recipe { edition: EDITION, version: machine.programs.version().to_owned(), template: template.clone() };
    let text = serde_json::to_string(&recipe).failed("describe the template")?;
    let place = folders::templates(&machine.dirs).join(format!("{:016x}", fnv(FNV_BASIS, text.as_bytes())));
    let (there, wanted) = (place.clone(), recipe.clone());
    if let Some(ready) = blocking("look for the template", move || find(&there, &wanted)).await? {
        return Ok(ready);
    }
    let making = Making::begin(machine)?;
    let report = |step: &str| drop(progress.send(format!("building the template: {step}")));
    report("initdb");
    making.initdb(template).await?;
    let conf = format!("{}{}", few_workers(machine.programs.major()), template.conf);
    append_conf(&making.data.join("postgresql.conf"), &conf).failed("write the template's postgresql.conf")?;
    if !template.sql.trim().is_empty() {
        report("roles and tables");
        making.run_sql(&template.sql).await?;
    }
    report("putting it into the cache");
    making.finish(place, recipe).await
}

/// From PostgreSQL 18 on, separate I/O workers read and write: three by default (19: two, and more on demand) for each of many small servers.
fn few_workers(major: u32) -> &'static str {
    match major {
        ..18 => "",
        18 => "io_workers = 1\n",
        _ => "io_min_workers = 1\n",
    }
}

fn find(place: &Path, wanted: &Recipe) -> Option<Ready> {
    let TemplateFile { recipe, boot_id, size } = folders::read_marker(place, TEMPLATE_FILE)?;
    let data = place.join("data");
    (recipe == *wanted && boot_id == owner::boot_id() && size_of(&data).ok()? == size).then_some(Ready { data, size })
}

/// "template for PostgreSQL 15.18", if this directory is a template of replab.
pub fn name_of(place: &Path) -> Option<String> {
    let file: TemplateFile = folders::read_marker(place, TEMPLATE_FILE)?;
    Some(format!("template for PostgreSQL {}", file.recipe.version))
}

/// Removes a quarter of all files, which a server recreates when it needs them: the free space maps (`_fsm`), the
/// visibility maps (`_vm`; without one the server looks at the table itself: manual, "Free Space Map", "Visibility Map"),
/// and what every start discards: the relation cache, and the statistics from the build.
fn remove_hints(data: &Path) -> io::Result<()> {
    let databases = fs::read_dir(data.join("base"))?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    for folder in databases.into_iter().chain([data.join("global")]) {
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.ends_with("_fsm") || name.ends_with("_vm") || name == "pg_internal.init" {
                fs::remove_file(&path)?;
            }
        }
    }
    folders::gone_is_fine(fs::remove_file(data.join("pg_stat/pgstat.stat")))
}

fn append_conf(path: &Path, lines: &str) -> io::Result<()> {
    fs::OpenOptions::new().append(true).open(path)?.write_all(format!("\n# replab\n{lines}\n").as_bytes())
}

/// An unfinished template; dropping it leaves no process and no directory.
struct Making<'a> {
    machine: &'a Machine,
    folder: PathBuf,
    data: PathBuf,
    sockets: PathBuf,
}

impl<'a> Making<'a> {
    fn begin(machine: &'a Machine) -> Result<Self> {
        let what = "create a directory for the template";
        let name = format!("{MAKING}{}-{:08x}", machine.owner.lab, fastrand::u32(..));
        let folder = folders::templates(&machine.dirs).join(name);
        make_folder(&folder, machine.account.open_mode()).failed(what)?;
        LabFile::write(&machine.owner, &folder)?;
        let making = Self { machine, data: folder.join("data"), sockets: folder.join("s"), folder };
        for path in [&making.data, &making.sockets] {
            make_private_folder(path, &machine.account).failed(what)?;
        }
        Ok(making)
    }

    async fn call(&self, program: &str, args: &[&str]) -> Result<()> {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let job = Job { program: program.to_owned(), args, limit: LIMIT, ..Job::default() };
        let output = job::run(self.machine, job, &self.data).await?;
        if output.code == Some(0) {
            return Ok(());
        }
        Err(failed(format!("build the template with {program}"), output.output))
    }

    async fn initdb(&self, template: &Template) -> Result<()> {
        let data = self.data.to_string_lossy().into_owned();
        let mut args = vec!["-D", &data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C"];
        args.extend(["--no-sync", "--no-instructions"]);
        // pg_rewind needs checksums (or wal_log_hints); from 18 on initdb enables them by default.
        if self.machine.programs.major() < 18 {
            args.push("-k");
        }
        args.extend(template.initdb.iter().map(String::as_str));
        self.call("initdb", &args).await
    }

    /// Runs the SQL on a temporary server that listens on a private socket only.
    async fn run_sql(&self, sql: &str) -> Result<()> {
        let what = "run the template's SQL";
        let short;
        let fits = self.sockets.as_os_str().len() + "/.s.PGSQL.5432".len() < node::SOCKET_PATH_BYTES;
        // In psql's `-h`, a comma would end the path.
        let sockets = if fits && !self.sockets.to_string_lossy().contains(',') {
            &self.sockets
        } else {
            short = tempfile::Builder::new().prefix("replab-").tempdir().failed(what)?;
            self.machine.account.take_folder(short.path()).failed(what)?;
            short.path()
        };
        let script = self.sockets.join("template.sql");
        write_whole(&script, sql.as_bytes(), 0o600, Some(&self.machine.account)).failed(what)?;
        let child = self.start(sockets).failed("start the template's server")?;
        let mut server = Temporary { child, data: &self.data };
        self.wait_until_ready(&mut server).await?;
        let (script, sockets) = (script.to_string_lossy(), sockets.to_string_lossy());
        let options = ["-X", "-q", "-v", "ON_ERROR_STOP=1", "-U", "postgres", "-d", "postgres", "-p", "5432"];
        self.call("psql", &[&options[..], &["-f", &script, "-h", &sockets]].concat()).await?;
        self.stop(&mut server).await
    }

    fn start(&self, sockets: &Path) -> io::Result<Child> {
        let sockets = format!("unix_socket_directories={}", node::quoted(sockets));
        let alone = ["listen_addresses=", "port=5432", "fsync=off", "synchronous_standby_names=", "archive_mode=off"];
        let mut command = self.machine.server(&self.data, &[&alone[..], &[&sockets]].concat());
        let log = fs::File::create(self.folder.join("log"))?;
        command.stdout(log.try_clone()?).stderr(log).spawn()
    }

    /// Line 8 of `postmaster.pid` has the server's state; `pg_ctl` waits for it in the same way.
    async fn wait_until_ready(&self, server: &mut Temporary<'_>) -> Result<()> {
        let what = "start the template's server";
        let deadline = Instant::now() + LIMIT;
        while tree::lock_file(&self.data).is_none_or(|lock| lock.status != "ready") {
            if server.child.try_wait().failed(what)?.is_some() || Instant::now() >= deadline {
                return Err(self.error_with_log(what));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    async fn stop(&self, server: &mut Temporary<'_>) -> Result<()> {
        let what = "stop the template's server";
        let asked = tree::Process::with_id(server.child.id().cast_signed()).is_some_and(|one| one.signal(Signal::INT));
        let deadline = Instant::now() + LIMIT;
        loop {
            match server.child.try_wait().failed(what)? {
                Some(status) if status.success() && asked => return Ok(()),
                None if Instant::now() < deadline => sleep(POLL).await,
                _ => return Err(self.error_with_log(what)),
            }
        }
    }

    fn error_with_log(&self, what: &str) -> RuntimeError {
        let log = fs::read_to_string(self.folder.join("log")).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        failed(what, lines[lines.len().saturating_sub(8)..].join("\n"))
    }

    async fn finish(&self, place: PathBuf, recipe: Recipe) -> Result<Ready> {
        let what = "put the template into the cache";
        let (folder, account) = (self.folder.clone(), self.machine.account);
        blocking(what, move || move_into_cache(&folder, &place, recipe, &account)).await?.failed(what)
    }
}

/// Writes the remaining files and moves the template into the cache. If another lab has put the same one there meanwhile, that is used.
fn move_into_cache(folder: &Path, place: &Path, recipe: Recipe, account: &Account) -> io::Result<Ready> {
    let (data, made) = (folder.join("data"), folder.join("made"));
    write_whole(&data.join("pg_hba.conf"), recipe.template.hba.as_bytes(), 0o600, Some(account))?;
    drop(fs::remove_file(data.join("postmaster.opts")));
    remove_hints(&data)?;
    make_folder(&made, account.open_mode())?;
    let file = TemplateFile { size: size_of(&data)?, boot_id: owner::boot_id(), recipe };
    write_whole(&made.join(TEMPLATE_FILE), &serde_json::to_vec_pretty(&file)?, 0o600, None)?;
    fs::rename(&data, made.join("data"))?;
    if fs::rename(&made, place).is_err() {
        if let Some(theirs) = find(place, &file.recipe) {
            return Ok(theirs);
        }
        // The existing one is damaged or from another boot: replace it.
        fs::rename(place, folder.join("old"))?;
        fs::rename(&made, place)?;
    }
    Ok(Ready { data: place.join("data"), size: file.size })
}

impl Drop for Making<'_> {
    fn drop(&mut self) {
        tree::kill(&self.data, KILL_LIMIT);
        tree::release_shared_memory(&self.data);
        if let Err(error) = folders::remove_lab(&self.folder) {
            tracing::warn!(%error, folder = %self.folder.display(), "the template's temporary directory stays");
        }
    }
}

/// The temporary server. It is waited for at the end, so that no zombie stays.
struct Temporary<'a> {
    child: Child,
    data: &'a Path,
}

impl Drop for Temporary<'_> {
    fn drop(&mut self) {
        if matches!(self.child.try_wait(), Ok(None)) && tree::kill(self.data, KILL_LIMIT) {
            drop(self.child.wait());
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
