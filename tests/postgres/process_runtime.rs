//! The process runtime against the real `PostgreSQL` of this machine.

mod ports;

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use replab_runtime::process::{ProcessRuntime, Programs, clean};
use replab_runtime::{
    DataOrigin, Dirs, Leftover, NodeFile, NodeJob, NodePath, Nodes as _, Owner, Power as _, ProgressSender,
    Provision as _, RuntimeEvent, TemplateSpec, owner,
};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, NoTls};

const DEADLINE: Duration = Duration::from_secs(30);

const POLL: Duration = Duration::from_millis(2);

/// A lab in directories of its own; the template is shared by all tests.
struct Lab {
    runtime: ProcessRuntime,
    dirs: Dirs,
    _dir: TempDir,
}

impl Lab {
    fn id(&self) -> String {
        self.runtime.lab_dir().to_string_lossy().into_owned()
    }

    async fn create(&self, node: &NodeName) {
        self.runtime
            .create(node, DataOrigin::Template(0), &[])
            .await
            .expect("created");
    }

    async fn address(&self, node: &NodeName) -> SocketAddr {
        self.runtime.control_address(node).await.expect("an address")
    }

    /// Starts a node and waits until it takes a session.
    async fn start(&self, node: &NodeName) -> Client {
        self.runtime.start(node).await.expect("started");
        session(self.address(node).await).await
    }

    fn data(&self, node: &NodeName) -> PathBuf {
        let version = self
            .runtime
            .server_side_path(node, &NodePath::Data("PG_VERSION".to_owned()));
        Path::new(&version).parent().expect("a directory").to_owned()
    }

    /// `destroy_all` leaves no process and no directory.
    async fn assert_destroyed(self) {
        let nodes = fs::read_dir(self.runtime.lab_dir().join("nodes")).expect("nodes");
        let data: Vec<PathBuf> = nodes.map(|node| node.expect("one").path().join("data")).collect();
        self.runtime.destroy_all().await.expect("all destroyed");
        self.runtime.destroy_all().await.expect("again is fine");
        assert!(!self.runtime.lab_dir().exists());
        for data in data {
            let deleted = PathBuf::from(format!("{} (deleted)", data.display()));
            assert!(
                pids(&data).is_empty() && pids(&deleted).is_empty(),
                "{}",
                data.display()
            );
        }
    }
}

fn programs() -> Option<Programs> {
    crate::support::pgserver::programs_or_skip().map(|_| Programs::find(None, None).expect("they are there"))
}

fn template() -> TemplateSpec {
    let conf = "log_line_prefix = '%m [%p] '\nmin_wal_size = 2MB\nmax_wal_size = 32MB\nshared_buffers = 16MB\n";
    TemplateSpec {
        initdb: vec!["--wal-segsize=1".to_owned()],
        conf: conf.to_owned(),
        hba: "local all all trust\nhost all,replication all 127.0.0.1/32 trust\n".to_owned(),
        sql: "CREATE TABLE probe (id bigint PRIMARY KEY);\nCREATE DATABASE other;\n".to_owned(),
    }
}

fn temp_dir() -> TempDir {
    let dir = tempfile::Builder::new()
        .prefix("replab-test-")
        .tempdir()
        .expect("a directory");
    fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o711)).expect("open for the servers' user");
    dir
}

fn progress() -> (ProgressSender, mpsc::UnboundedReceiver<String>) {
    mpsc::unbounded_channel()
}

async fn lab_owned_by(owner: Owner) -> Option<Lab> {
    Some(lab_of(owner, programs()?).await)
}

async fn lab_of(owner: Owner, programs: Programs) -> Lab {
    let dir = temp_dir();
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join("replab-templates");
    let dirs = Dirs {
        cache,
        state: dir.path().join("state"),
    };
    let runtime = ProcessRuntime::new(owner, &dirs, programs).expect("a runtime");
    runtime
        .prepare_templates(&[template()], &progress().0)
        .await
        .expect("a template");
    Lab {
        runtime,
        dirs,
        _dir: dir,
    }
}

async fn lab() -> Option<Lab> {
    lab_owned_by(owner::this_process_as_owner(owner::new_lab_id())).await
}

fn name(text: &str) -> NodeName {
    text.parse().expect("a name")
}

/// A session on a node as soon as it accepts one.
async fn session(at: SocketAddr) -> Client {
    let config = format!(
        "host=127.0.0.1 port={} user=postgres dbname=postgres connect_timeout=2",
        at.port()
    );
    let deadline = Instant::now() + DEADLINE;
    loop {
        match tokio_postgres::connect(&config, NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                return client;
            }
            Err(error) => assert!(Instant::now() < deadline, "no session: {error:?}"),
        }
        sleep(POLL).await;
    }
}

async fn text(client: &Client, sql: &str) -> String {
    let row = timeout(DEADLINE, client.query_one(sql, &[]))
        .await
        .expect("in time")
        .expect("a row");
    row.get(0)
}

async fn next(events: &mut mpsc::Receiver<RuntimeEvent>) -> RuntimeEvent {
    timeout(DEADLINE, events.recv())
        .await
        .expect("an event in time")
        .expect("the stream is open")
}

async fn next_state(events: &mut mpsc::Receiver<RuntimeEvent>) -> NodeState {
    loop {
        if let RuntimeEvent::State(node, state) = next(events).await {
            assert_eq!(node, name("n1"));
            return state;
        }
    }
}

fn job(program: &str, args: &[&str], limit: Duration) -> NodeJob {
    let args = args.iter().map(|arg| (*arg).to_owned()).collect();
    NodeJob {
        program: program.to_owned(),
        args,
        limit,
        ..NodeJob::default()
    }
}

/// Process ids that work in this directory (Linux).
fn pids(data: &Path) -> Vec<i32> {
    let entries = fs::read_dir("/proc").into_iter().flatten();
    let ids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
    ids.filter(|pid: &i32| fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|cwd| cwd == data))
        .collect()
}

/// The shared memory that these processes have mapped: a killed server leaves it behind.
fn shared_memory(pids: &[i32]) -> BTreeSet<PathBuf> {
    let maps = pids
        .iter()
        .map(|pid| fs::read_to_string(format!("/proc/{pid}/maps")).unwrap_or_default());
    let files = |map: String| {
        map.lines()
            .filter_map(|line| Some(line.split_once("/dev/shm/")?.1.into()))
            .collect::<Vec<String>>()
    };
    maps.flat_map(files)
        .map(|name| Path::new("/dev/shm").join(name))
        .collect()
}

fn listed(dirs: &Dirs, id: &str) -> Leftover {
    let found: Vec<_> = clean::list_leftovers(dirs)
        .into_iter()
        .filter(|one| one.id == id)
        .collect();
    assert_eq!(found.len(), 1, "{found:?}");
    found[0].clone()
}

#[lab_test(ci)]
async fn template_is_created_once() {
    let Some(programs) = programs() else { return };
    let dir = temp_dir();
    let dirs = Dirs {
        cache: dir.path().join("cache"),
        state: dir.path().join("state"),
    };
    let first =
        ProcessRuntime::new(owner::this_process_as_owner("00000001"), &dirs, programs.clone()).expect("a runtime");
    let second = ProcessRuntime::new(owner::this_process_as_owner("00000002"), &dirs, programs).expect("a runtime");
    let (tx, mut text) = progress();
    let template = template();
    let began = Instant::now();
    let made = tokio::join!(
        first.prepare_templates(std::slice::from_ref(&template), &tx),
        second.prepare_templates(std::slice::from_ref(&template), &tx)
    );
    println!("two made the same template at once in {:?}", began.elapsed());
    assert!(made.0.is_ok() && made.1.is_ok(), "two at once: {made:?}");
    assert!(text.recv().await.is_some_and(|step| step.contains("initdb")));
    while text.try_recv().is_ok() {}
    let began = Instant::now();
    first
        .prepare_templates(std::slice::from_ref(&template), &tx)
        .await
        .expect("cached");
    println!("a cached template is found in {:?}", began.elapsed());
    assert!(text.try_recv().is_err(), "nothing is rebuilt");
    let of_cache = |one: &Leftover| one.id.starts_with(&*dirs.cache.to_string_lossy());
    let in_cache: Vec<Leftover> = clean::list_leftovers(&dirs).into_iter().filter(of_cache).collect();
    assert!(in_cache.len() == 1 && in_cache[0].kind == "template", "{in_cache:?}");
    clean::remove(&in_cache[0]).expect("removed");
    second
        .prepare_templates(std::slice::from_ref(&template), &tx)
        .await
        .expect("rebuilt");
    assert!(text.try_recv().is_ok());
    for runtime in [first, second] {
        runtime.destroy_all().await.expect("removed");
    }
}

#[lab_test]
async fn failed_template_creation_leaves_nothing() {
    let Some(lab) = lab().await else { return };
    let broken = TemplateSpec {
        sql: "SELECT 1/0;".to_owned(),
        ..template()
    };
    let error = lab
        .runtime
        .prepare_templates(&[broken], &progress().0)
        .await
        .expect_err("no template");
    assert!(error.why.contains("division by zero"), "{error}");
    let unfinished =
        |one: &Leftover| one.name.contains("unfinished") && lab.id().ends_with(&one.owner.as_ref().expect("one").lab);
    let left: Vec<_> = clean::list_leftovers(&lab.dirs)
        .into_iter()
        .filter(unfinished)
        .collect();
    assert!(left.is_empty(), "{left:?}");
    lab.assert_destroyed().await;
}

#[lab_test]
async fn clones_start_together_and_are_copies_of_one_system() {
    let Some(lab) = lab().await else { return };
    let [one, two] = [name("n1"), name("n2")];
    let began = Instant::now();
    tokio::join!(lab.create(&one), lab.create(&two));
    println!("two copies at once: {:?}", began.elapsed());
    assert!(
        lab.runtime.create(&one, DataOrigin::Empty, &[]).await.is_err(),
        "the name is taken"
    );
    let began = Instant::now();
    let (first, second) = tokio::join!(lab.start(&one), lab.start(&two));
    println!("two starts at once, until both take a session: {:?}", began.elapsed());
    let sql = "SELECT system_identifier::text FROM pg_control_system()";
    assert_eq!(text(&first, sql).await, text(&second, sql).await);
    assert_eq!(text(&first, "SHOW data_checksums").await, "on");
    assert_eq!(text(&first, "SELECT count(*)::text FROM probe").await, "0");
    lab.runtime.start(&one).await.expect("starting what runs is fine");
    lab.runtime.destroy(&one).await.expect("destroyed");
    lab.runtime.destroy(&one).await.expect("destroyed twice");
    assert!(lab.runtime.start(&one).await.is_err());
    lab.create(&one).await;
    lab.assert_destroyed().await;
}

#[lab_test]
async fn a_frozen_node_takes_no_writes_until_it_is_thawed() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    assert!(lab.runtime.take_event_receiver().is_none(), "taken once");
    lab.create(&node).await;
    assert!(lab.runtime.freeze(&node).await.is_err(), "it doesn't run");
    let client = lab.start(&node).await;
    assert_eq!(next_state(&mut events).await, NodeState::Running);
    client
        .execute("INSERT INTO probe VALUES (1)", &[])
        .await
        .expect("written");
    let began = Instant::now();
    lab.runtime.freeze(&node).await.expect("frozen");
    println!("freeze: {:?}", began.elapsed());
    assert_eq!(next_state(&mut events).await, NodeState::Frozen);
    let write = client.execute("INSERT INTO probe VALUES (2)", &[]);
    tokio::pin!(write);
    assert!(
        timeout(Duration::from_millis(400), &mut write).await.is_err(),
        "the session is stopped"
    );
    let stop = lab.runtime.stop(&node, DEADLINE).await;
    assert!(stop.is_err_and(|error| error.hint.is_some()), "a frozen one can't stop");
    lab.runtime.thaw(&node).await.expect("thawed");
    assert_eq!(next_state(&mut events).await, NodeState::Running);
    assert_eq!(timeout(DEADLINE, write).await.expect("in time").expect("written"), 1);
    lab.assert_destroyed().await;
}

#[lab_test]
async fn killed_node_leaves_no_process_and_restarts() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    lab.create(&node).await;
    lab.runtime.kill(&node).await.expect("killing what doesn't run is fine");
    let data = lab.data(&node);
    let address = lab.address(&node).await;

    for frozen in [false, true] {
        let client = lab.start(&node).await;
        assert_eq!(next_state(&mut events).await, NodeState::Running);
        client
            .execute("INSERT INTO probe SELECT count(*) FROM probe", &[])
            .await
            .expect("written");
        let servers = pids(&data);
        let memory = shared_memory(&servers);
        assert!(
            servers.len() > 4 && memory.iter().any(|file| file.exists()),
            "{memory:?}"
        );
        if frozen {
            lab.runtime.freeze(&node).await.expect("frozen");
            assert_eq!(next_state(&mut events).await, NodeState::Frozen);
        }

        let began = Instant::now();
        lab.runtime.kill(&node).await.expect("killed");
        println!("kill (frozen: {frozen}): {:?}", began.elapsed());
        assert!(
            pids(&data).is_empty() && !memory.iter().any(|file| file.exists()),
            "{memory:?}"
        );
        assert_eq!(next_state(&mut events).await, NodeState::Exited(Some(137)));
        assert!(data.join("postmaster.pid").exists(), "it was no clean stop");
        assert_eq!(lab.address(&node).await, address, "the port stays");
    }

    let client = lab.start(&node).await;
    assert_eq!(
        text(&client, "SELECT count(*)::text FROM probe").await,
        "2",
        "both commits came back"
    );
    lab.assert_destroyed().await;
}

#[lab_test]
async fn fast_stop_is_clean_and_its_log_is_reported() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let mut events = lab.runtime.take_event_receiver().expect("the stream");
    lab.create(&node).await;
    let control = job("pg_controldata", &["-D", "{data}"], DEADLINE);
    let _client = lab.start(&node).await;
    assert!(lab.runtime.run(&node, &control).await.is_err(), "not while it runs");
    let began = Instant::now();
    lab.runtime.stop(&node, DEADLINE).await.expect("stopped");
    println!("fast stop: {:?}", began.elapsed());
    lab.runtime.stop(&node, DEADLINE).await.expect("stopped twice");
    let mut logged = Vec::new();
    let mut code = None;
    let is_last = |line: &replab_data::nodes::sample::LogLine| line.text.contains("database system is shut down");

    while code.is_none() || !logged.iter().any(is_last) {
        match next(&mut events).await {
            RuntimeEvent::Log(_, lines) => logged.extend(lines),
            RuntimeEvent::State(_, NodeState::Exited(exit)) => code = Some(exit),
            _ => {}
        }
    }

    assert_eq!(code, Some(Some(0)));
    let ready = logged
        .iter()
        .find(|line| line.text.contains("ready to accept connections"));
    assert_eq!(ready.map(|line| line.severity.as_str()), Some("LOG"), "{logged:?}");
    let output = lab.runtime.run(&node, &control).await.expect("ran");
    assert!(
        output.code == Some(0) && output.output.contains("shut down"),
        "{}",
        output.output
    );

    let failing = lab
        .runtime
        .run(&node, &job("pg_controldata", &["-D", "{private}"], DEADLINE))
        .await
        .expect("ran");
    assert!(failing.code == Some(1) && !failing.output.is_empty(), "{failing:?}");
    lab.assert_destroyed().await;
}

#[lab_test]
async fn files_are_put_and_read_where_the_server_finds_them() {
    let Some(lab) = lab().await else { return };
    let node = name("n1");
    let private = NodePath::Private("passfile".to_owned());
    let file = NodeFile {
        path: private.clone(),
        text: "*:*:*:*:x\n".to_owned(),
    };
    lab.runtime
        .create(&node, DataOrigin::Template(0), &[file])
        .await
        .expect("created");
    assert_eq!(
        lab.runtime.read(&node, &private).await.expect("read").as_deref(),
        Some("*:*:*:*:x\n")
    );
    let mode = fs::metadata(lab.runtime.server_side_path(&node, &private))
        .expect("there")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
    assert_eq!(
        lab.runtime
            .read(&node, &NodePath::Data("standby.signal".to_owned()))
            .await
            .expect("read"),
        None
    );

    let outside = NodeFile {
        path: NodePath::Data("../../../lab.json".to_owned()),
        text: String::new(),
    };
    assert!(lab.runtime.write_files(&node, &[outside]).await.is_err());
    let link = NodePath::Data("link".to_owned());
    std::os::unix::fs::symlink("/etc/passwd", lab.runtime.server_side_path(&node, &link)).expect("linked");
    assert!(lab.runtime.read(&node, &link).await.is_err(), "links are not followed");
    lab.assert_destroyed().await;
}

#[lab_test]
async fn a_base_backup_fills_an_empty_node() {
    let Some(lab) = lab().await else { return };
    let [source, copy] = [name("n1"), name("n2")];
    lab.create(&source).await;
    drop(lab.start(&source).await);
    lab.runtime
        .create(&copy, DataOrigin::Empty, &[])
        .await
        .expect("created");
    let port = lab.address(&source).await.port().to_string();
    let args = [
        "-h",
        "127.0.0.1",
        "-p",
        &port,
        "-U",
        "postgres",
        "-D",
        "{data}",
        "-R",
        "-c",
        "fast",
        "--no-sync",
    ];
    let began = Instant::now();
    let output = lab
        .runtime
        .run(&copy, &job("pg_basebackup", &args, DEADLINE))
        .await
        .expect("ran");
    println!("base backup: {:?}", began.elapsed());
    assert_eq!(output.code, Some(0), "{}", output.output);
    let client = lab.start(&copy).await;
    assert_eq!(text(&client, "SELECT pg_is_in_recovery()::text").await, "true");
    lab.runtime.destroy(&copy).await.expect("destroyed");
    lab.runtime
        .create(&copy, DataOrigin::Empty, &[])
        .await
        .expect("created");
    let in_time = job("pg_basebackup", &args, Duration::from_millis(1));
    let late = lab.runtime.run(&copy, &in_time).await.expect_err("killed at the limit");
    assert!(
        late.why.contains("killed") && pids(&lab.data(&copy)).is_empty(),
        "{late}"
    );
    lab.assert_destroyed().await;
}

#[lab_test]
async fn leftovers_of_a_dead_owner_are_removed() {
    let gone = Owner {
        pid_start: 1,
        ..owner::this_process_as_owner(owner::new_lab_id())
    };
    let Some(lab) = lab_owned_by(gone).await else { return };
    let node = name("n1");
    lab.create(&node).await;
    drop(lab.start(&node).await);
    let id = lab.id();
    let data = lab.data(&node);
    let found = listed(&lab.dirs, &id);
    assert!(!found.alive && found.kind == "process tree", "{found:?}");
    let other = Leftover {
        owner: None,
        ..found.clone()
    };
    assert!(clean::remove(&other).is_err(), "another owner than the list showed");
    assert!(!pids(&data).is_empty());
    clean::remove(&found).expect("removed");
    assert!(pids(&data).is_empty() && !Path::new(&id).exists());
    clean::remove(&found).expect("removed twice");
}

#[lab_test]
async fn foreign_directory_is_never_removed() {
    let Some(lab) = lab().await else { return };
    let foreign = lab.runtime.lab_dir().with_file_name("precious");
    fs::create_dir(&foreign).expect("made");
    assert!(
        clean::list_leftovers(&lab.dirs)
            .iter()
            .all(|one| !one.id.ends_with("precious"))
    );
    let mine = listed(&lab.dirs, &lab.id());
    assert!(mine.alive && mine.kind == "folder", "{mine:?}");
    let forged = Leftover {
        id: foreign.to_string_lossy().into_owned(),
        ..mine.clone()
    };
    assert!(clean::remove(&forged).is_err());
    let claimed_dead = Leftover { alive: false, ..mine };
    assert!(clean::remove(&claimed_dead).is_err(), "its owner lives");
    assert!(foreign.exists() && lab.runtime.lab_dir().exists());
    lab.assert_destroyed().await;
}

#[lab_test(ci)]
async fn a_dropped_runtime_leaves_no_server_unless_it_is_kept() {
    for keep in [false, true] {
        let Some(lab) = lab().await else { return };
        let node = name("n1");
        lab.create(&node).await;
        drop(lab.start(&node).await);
        let id = lab.id();
        let data = lab.data(&node);
        let Lab { runtime, dirs, _dir } = lab;
        if keep {
            runtime.keep_nodes_running_on_drop();
        }

        drop(runtime);
        assert_eq!(pids(&data).is_empty(), !keep);
        clean::remove(&listed(&dirs, &id)).expect("removed");
        assert!(pids(&data).is_empty() && !Path::new(&id).exists());
    }
}
