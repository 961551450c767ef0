//! An isolated environment for the program under test, and leak detection by labels, names and /proc, independent of
//! the program.

#![allow(dead_code, reason = "each test program uses another part")]

use std::collections::BTreeSet;
use std::collections::HashMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use bollard::models::ContainerCreateBody;
use bollard::query_parameters::{
    CreateContainerOptionsBuilder, ListContainersOptionsBuilder, ListNetworksOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveContainerOptionsBuilder,
};
use replab_runtime::docker::{self, Engine};
use replab_runtime::process::clean;
use replab_runtime::{Dirs, owner};
use rustix::fs::{StatVfs, StatVfsMountFlags, statvfs};
use tempfile::TempDir;

use super::patroni::PatroniSetup;

/// Where a test's nodes run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// Processes of this machine.
    Process,
    /// Containers from `replab/postgres:MAJOR`.
    Docker(u32),
    /// Processes, on a machine that has Patroni and etcd.
    Patroni(PatroniSetup),
}

impl Backend {
    /// Whether the backend is available. If not, the test is skipped.
    pub fn is_available(self) -> bool {
        match self {
            Self::Process => super::pgserver::programs_or_skip().is_some(),
            Self::Docker(major) => block_on(super::images::engine_or_skip(major)).is_some(),
            Self::Patroni(setup) => setup.programs_or_skip().is_some(),
        }
    }

    /// The major version of PostgreSQL, unless it is the installed one.
    pub fn major(self) -> Option<u32> {
        match self {
            Self::Process => None,
            Self::Docker(major) => Some(major),
            Self::Patroni(setup) => setup.major,
        }
    }

    /// The options that choose it.
    pub fn args(self) -> Vec<String> {
        let words = match self {
            Self::Process => "--runtime process".to_owned(),
            Self::Patroni(PatroniSetup { major: None, .. }) => "--runtime process --no-fetch".to_owned(),
            Self::Patroni(PatroniSetup { major: Some(major), .. }) => {
                format!("--runtime process --no-fetch --postgres {major}")
            }
            Self::Docker(major) => format!("--runtime docker --image replab/postgres:{major}"),
        };
        words.split(' ').map(str::to_owned).collect()
    }
}

/// Runs a future to its end, in a test that isn't async.
pub fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(future)
}

/// The variable that names [`run_dir`].
pub const RUN_DIR: &str = "TEST_RUN_DIR";

/// A directory that the tests of one run share. The runner removes it.
pub fn run_dir() -> PathBuf {
    std::env::var_os(RUN_DIR).expect("the runner started this test").into()
}

/// Waits until no other test has the lock of this name, and holds it until the file is dropped. A static mutex wouldn't
/// do: each test has its own process.
pub fn lock(name: &str) -> fs::File {
    let file = fs::File::create(Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{name}.lock"))).unwrap();
    file.lock().unwrap();
    file
}

/// For a test that leaves a lab behind for a while, or runs `replab clean` without a lab's name: that removes the
/// leftovers of other tests too.
pub fn lock_leftovers() -> fs::File {
    lock("leftovers")
}

/// The directory that contains each [`TestEnv`]. It is in memory if possible, because on a shared disk one lab's copying
/// stalls the commits of all the others. Setting `TMPDIR` overrides that, and recordings are always made on a disk.
pub fn parent_dir() -> PathBuf {
    const MEMORY: &str = "/dev/shm";
    const MIN_BYTES: u64 = 6 << 30;

    let is_suitable = |mount: StatVfs| {
        let bytes = mount.f_blocks * mount.f_frsize;
        // Some tests run programs from their directory.
        bytes >= MIN_BYTES && !mount.f_flag.contains(StatVfsMountFlags::NOEXEC)
    };
    let wants_disk = std::env::var_os("TMPDIR").is_some() || crate::runner::is_blessing();
    if !wants_disk && statvfs(MEMORY).is_ok_and(is_suitable) {
        MEMORY.into()
    } else {
        std::env::temp_dir()
    }
}

/// How the directory of each [`TestEnv`] of a process begins. The runner finds them by it after terminating a test.
pub fn dir_prefix(pid: u32) -> String {
    format!("replab-t{pid:x}-")
}

/// The program's directories in the [`TestEnv`] at this path.
fn dirs_in(env: &Path) -> Dirs {
    Dirs {
        cache: TestEnv::cache().join("replab"),
        state: env.join("state/replab"),
    }
}

/// Removes the process labs of the [`TestEnv`] at this path.
pub fn remove_process_labs(env: &Path) {
    for leftover in clean::list_leftovers(&dirs_in(env)) {
        if Path::new(&leftover.id).starts_with(env) {
            drop(clean::remove(&leftover));
        }
    }
}

/// Directories for one test. The cache (templates) is shared by all tests of this build; what labs keep is not.
pub struct TestEnv {
    dir: TempDir,
    pub backend: Backend,
    /// Known labs, removed if the test fails.
    labs: Mutex<BTreeSet<String>>,
    /// The program's `PATH`, unless it is the test's own.
    search_path: Option<PathBuf>,
}

impl TestEnv {
    /// Creates an environment if the backend is available.
    pub fn on(backend: Backend) -> Option<Self> {
        backend.is_available().then(|| Self::prepared(backend))
    }

    /// Like [`Self::on`], for a test that sets `REPLAB_PANIC_AT`.
    pub fn with_panics(backend: Backend) -> Option<Self> {
        if !cfg!(debug_assertions) {
            super::skip::skip_even_on_ci("only a debug build injects panics");
            return None;
        }
        Self::on(backend)
    }

    /// Creates an environment for a backend known to be available.
    pub fn prepared(backend: Backend) -> Self {
        let prefix = dir_prefix(std::process::id());
        let dir = tempfile::Builder::new()
            .prefix(&prefix)
            .tempdir_in(parent_dir())
            .unwrap();
        // Root drops privileges, so the servers' user needs access.
        fs::set_permissions(dir.path(), Permissions::from_mode(0o711)).unwrap();
        let search_path = match backend {
            Backend::Patroni(setup) => Some(setup.path().into()),
            Backend::Process | Backend::Docker(_) => None,
        };
        Self {
            dir,
            backend,
            labs: Mutex::default(),
            search_path,
        }
    }

    /// Registers a lab for removal if the test fails.
    pub fn register_lab(&self, lab: &str) {
        self.labs.lock().unwrap().insert(lab.to_owned());
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// Where the program's own cache is.
    pub fn cache() -> PathBuf {
        Path::new(env!("CARGO_TARGET_TMPDIR")).join("e2e-cache")
    }

    /// The environment of the program.
    pub fn env(&self) -> Vec<(&'static str, PathBuf)> {
        let mut variables = vec![
            ("XDG_STATE_HOME", self.path().join("state")),
            ("XDG_CACHE_HOME", Self::cache()),
            ("TERM", "xterm-256color".into()),
            ("LC_ALL", "C.UTF-8".into()),
            ("NO_COLOR", "".into()),
        ];
        variables.extend(self.search_path.clone().map(|path| ("PATH", path)));
        variables
    }

    /// The directories as the library wants them.
    pub fn dirs(&self) -> Dirs {
        dirs_in(self.path())
    }

    /// The program with these arguments.
    pub fn replab(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
        command.envs(self.env()).args(words);
        // These would pass the options on to their program or their lab command.
        if !matches!(words.first(), Some(&("do" | "psql" | "shell"))) {
            command.args(self.backend_args_for(words));
        }
        command
    }

    /// The options that select the backend, unless this command line would refuse them.
    pub fn backend_args_for(&self, words: &[&str]) -> Vec<String> {
        let args = self.backend.args();
        let line = ["replab"].into_iter().chain(args.iter().map(String::as_str));
        let parsed = replab::cli::build_clap_command().try_get_matches_from(line.chain(words.iter().copied()));
        let is_refused = parsed.is_ok_and(|matches| replab::cli::refuse_unused_options(&matches).is_err());
        if is_refused { Vec::new() } else { args }
    }

    /// The ids of labs that a process owns.
    pub fn labs_of(&self, pid: u32) -> BTreeSet<String> {
        let mut labs = BTreeSet::new();
        for dir in self
            .lab_dirs()
            .iter()
            .flat_map(|f| fs::read_dir(f).into_iter().flatten().flatten())
        {
            let text = fs::read_to_string(dir.path().join("lab.json")).unwrap_or_default();
            if text
                .split([',', '}'])
                .any(|part| part.replace(' ', "").trim().ends_with(&format!("\"pid\":{pid}")))
            {
                labs.insert(dir.file_name().to_string_lossy().into_owned());
            }
        }

        labs.extend(
            on_engine(&format!("replab.owner={pid}"))
                .into_iter()
                .filter_map(|(_, lab)| lab),
        );
        self.labs.lock().unwrap().extend(labs.clone());
        labs
    }

    fn lab_dirs(&self) -> [PathBuf; 2] {
        let uid = rustix::process::geteuid().as_raw();
        [
            self.path().join("state/replab/labs"),
            PathBuf::from(format!("/var/tmp/replab-{uid}/state/labs")),
        ]
    }

    /// Creates an unrelated resource with a lab-like name: an unlabelled container, or a sibling directory.
    pub fn decoy(&self, lab: &str) -> Decoy {
        if self.backend == Backend::Process {
            let dir = self.lab_dirs()[0].join("stranger");
            fs::create_dir(&dir).unwrap();
            return Decoy::Folder(dir);
        }
        let name = format!("replab-{lab}-stranger");
        let asked = std::thread::spawn(move || block_on(create_decoy(&name)));
        Decoy::Container(asked.join().expect("a stranger"))
    }

    /// Whether no lab has a directory in this environment.
    pub fn lab_dirs_are_empty(&self) -> bool {
        fs::read_dir(&self.lab_dirs()[0]).map_or(true, |mut inside| inside.next().is_none())
    }

    /// Everything there still is of a lab: containers, networks, volumes, directories, processes.
    pub fn leftovers(&self, lab: &str) -> Vec<String> {
        let mut found: Vec<String> = on_engine(&format!("replab.lab={lab}"))
            .into_iter()
            .map(|(what, _)| what)
            .collect();
        for dir in self.lab_dirs() {
            let inside = fs::read_dir(dir).into_iter().flatten().flatten();
            found.extend(
                inside
                    .filter(|e| e.file_name().to_string_lossy().contains(lab))
                    .map(|e| format!("{e:?}")),
            );
        }

        for process in fs::read_dir("/proc").into_iter().flatten().flatten() {
            let cwd = fs::read_link(process.path().join("cwd")).unwrap_or_default();
            let words = fs::read(process.path().join("cmdline")).unwrap_or_default();
            if format!("{} {}", cwd.display(), String::from_utf8_lossy(&words)).contains(lab) {
                found.push(format!("process {} in {}", process.path().display(), cwd.display()));
            }
        }
        found
    }

    /// Fails when something is left of a lab.
    #[track_caller]
    pub fn assert_gone(&self, labs: &BTreeSet<String>) {
        for lab in labs {
            let remains = self.leftovers(lab);
            assert!(remains.is_empty(), "left of lab {lab}: {remains:#?}");
        }
    }
}

/// See [`TestEnv::decoy`].
#[derive(Debug)]
pub enum Decoy {
    Folder(PathBuf),
    Container(String),
}

impl Decoy {
    pub fn exists(&self) -> bool {
        match self {
            Self::Folder(dir) => dir.is_dir(),
            Self::Container(id) => {
                block_on(async { raw_engine().await.unwrap().inspect_container(id, None).await.is_ok() })
            }
        }
    }

    pub fn remove(self) {
        match self {
            Self::Folder(dir) => fs::remove_dir(dir).unwrap(),
            Self::Container(id) => block_on(async {
                let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
                raw_engine()
                    .await
                    .unwrap()
                    .remove_container(&id, Some(options))
                    .await
                    .unwrap();
            }),
        }
    }
}

async fn create_decoy(name: &str) -> String {
    let options = CreateContainerOptionsBuilder::new().name(name).build();
    let body = ContainerCreateBody {
        image: Some("replab/postgres:18".to_owned()),
        ..ContainerCreateBody::default()
    };
    raw_engine()
        .await
        .unwrap()
        .create_container(Some(options), body)
        .await
        .unwrap()
        .id
}

/// A direct engine client, independent of the lab; None if there is no engine.
pub async fn raw_engine() -> Option<bollard::Docker> {
    let engine = Engine::connect().await.ok()?;
    let socket = engine.socket().to_string_lossy().into_owned();
    let bare = bollard::Docker::connect_with_unix(&socket, 60, bollard::API_DEFAULT_VERSION).unwrap();
    Some(bare.negotiate_version().await.unwrap())
}

/// Removes only what a failed test left behind.
impl Drop for TestEnv {
    fn drop(&mut self) {
        remove_process_labs(self.path());

        let labs = std::mem::take(&mut *self.labs.lock().unwrap_or_else(PoisonError::into_inner));
        if self.backend != Backend::Process && std::thread::panicking() {
            drop(std::thread::spawn(move || block_on(remove_from_engine(labs))).join());
        }
    }
}

async fn remove_from_engine(labs: BTreeSet<String>) {
    let Ok(engine) = Engine::connect().await else { return };
    for left in docker::list_leftovers(&engine, owner::is_alive)
        .await
        .unwrap_or_default()
    {
        if left.owner.as_ref().is_some_and(|o| labs.contains(&o.lab)) {
            drop(docker::remove(&engine, &left).await);
        }
    }
}

/// Containers, networks and volumes with this label, each with its lab; none where there is no engine.
fn on_engine(label: &str) -> Vec<(String, Option<String>)> {
    let label = label.to_owned();
    let sampled = std::thread::spawn(move || block_on(async move { list_on_engine(&label).await }));
    sampled.join().expect("the engine was asked")
}

async fn list_on_engine(label: &str) -> Vec<(String, Option<String>)> {
    let Some(bare) = raw_engine().await else {
        return Vec::new();
    };

    let filters = HashMap::from([("label".to_owned(), vec![label.to_owned()])]);
    let lab = |labels: Option<HashMap<String, String>>| labels.unwrap_or_default().remove("replab.lab");
    let containers = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
    let networks = ListNetworksOptionsBuilder::new().filters(&filters).build();
    let volumes = ListVolumesOptionsBuilder::new().filters(&filters).build();
    let mut found = Vec::new();
    for one in bare.list_containers(Some(containers)).await.unwrap() {
        found.push((format!("container {:?}", one.names), lab(one.labels)));
    }
    for one in bare.list_networks(Some(networks)).await.unwrap() {
        found.push((format!("network {:?}", one.name), lab(one.labels)));
    }

    for one in bare
        .list_volumes(Some(volumes))
        .await
        .unwrap()
        .volumes
        .unwrap_or_default()
    {
        found.push((
            format!("volume {}", one.name),
            Some(one.labels).and_then(|l| lab(Some(l))),
        ));
    }
    found
}
