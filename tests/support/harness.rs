//! Drives a real lab from a test as the program does: sends commands, processes messages, and waits for conditions with
//! a deadline. Also runs `psql`, which shares no code with the lab.

#![allow(dead_code, reason = "each test program uses another part")]

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use bollard::exec::{CreateExecOptions, StartExecOptions};
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::StreamExt as _;
use replab::app::headless::{self, RunMode};
use replab::app::recorder::{Recorder, RecordingTarget};
use replab::app::session::{LabSession, TICK};
use replab::app::signals;
use replab_cluster::LabStage;
use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::journal::{EntryKind, Journal, JournalEntry};
use replab_cluster::work::dumps::DumpDirectory;
use replab_control::commands::admit::check_admission;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_data::{NodeName, OpId};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::ScriptFile;
use replab_pg::TemplateKey;
use replab_recording::{FORMAT, Header};
use replab_runtime::docker::{DockerRuntime, Engine, Image, RelayMode};
use replab_runtime::process::{ProcessRuntime, Programs};
use replab_runtime::{AnyRuntime, NodeJob, NodePath, owner};
use rustix::process::{Pid, Signal};
use tokio::time::interval;

use super::engine_proxy::EngineProxy;
use super::env::{Backend, TestEnv};
use super::firewall::Firewall;
use super::journal::HasJournal;
use super::patroni::PatroniSetup;

/// How long something may take on a busy machine. There, Patroni takes more than a minute to demote and rewind a node.
pub const DEADLINE: Duration = Duration::from_mins(3);
/// The first lab in Docker makes a template for each group, and one takes most of a minute on a busy machine.
const START_DEADLINE: Duration = Duration::from_mins(5);

/// A running lab and its test environment.
pub struct Harness {
    pub session: LabSession,
    is_listening: bool,
    pub env: TestEnv,
}

pub fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

impl HasJournal for Harness {
    fn journal_entries(&self) -> &Journal {
        &self.session.lab.shared.journal
    }
}

impl Harness {
    /// A lab of processes.
    pub async fn of_processes(topology: Topology, writer: WriterPlan) -> Option<Self> {
        let env = TestEnv::on(Backend::Process)?;
        let programs = Programs::find(None, None).expect("they are there");
        let lab = owner::new_lab_id();
        let runtime = ProcessRuntime::new(owner::this_process_as_owner(lab.clone()), &env.dirs(), programs).unwrap();
        Some(Self::open(env, runtime.into(), lab, (topology, writer)).await)
    }

    /// A lab of processes of this major version, which is downloaded if it isn't installed.
    pub async fn of_processes_on(major: u32, topology: Topology, writer: WriterPlan) -> Option<Self> {
        let env = TestEnv::on(Backend::Process)?;
        let programs = super::patroni::find_or_fetch_postgres(Some(major)).await.unwrap();
        let lab = owner::new_lab_id();
        let runtime = ProcessRuntime::new(owner::this_process_as_owner(lab.clone()), &env.dirs(), programs).unwrap();
        Some(Self::open(env, runtime.into(), lab, (topology, writer)).await)
    }

    /// A lab of processes that is recorded into a file.
    pub async fn of_processes_recorded(topology: Topology, writer: WriterPlan, file: &Path) -> Option<Self> {
        let env = TestEnv::on(Backend::Process)?;
        let programs = Programs::find(None, None).expect("they are there");
        let lab = owner::new_lab_id();
        let header = Header {
            replab_recording: FORMAT,
            lab: lab.clone(),
            ..Header::default()
        };
        let recorder = Recorder::start(&RecordingTarget::File(file.to_owned()), header).unwrap();
        let runtime = ProcessRuntime::new(owner::this_process_as_owner(lab.clone()), &env.dirs(), programs).unwrap();
        Some(Self::open_recorded(env, runtime.into(), lab, (topology, writer), Some(recorder), None).await)
    }

    /// A lab under Patroni that plays this lesson, if any. Its socket is open.
    pub async fn under_patroni(
        setup: PatroniSetup,
        shape: (Topology, WriterPlan),
        script: Option<ScriptFile>,
    ) -> Option<Self> {
        let (programs, tools) = setup.programs_or_skip()?;
        let env = TestEnv::prepared(Backend::Process);
        let lab = owner::new_lab_id();
        let owner = owner::this_process_as_owner(lab.clone());
        let mut runtime = ProcessRuntime::new(owner, &env.dirs(), programs).unwrap();
        runtime.enable_services(tools).unwrap();

        let mut harness = Self::open_recorded(env, runtime.into(), lab, shape, None, script).await;
        harness.listen();
        Some(harness)
    }
}

impl Harness {
    /// A lab of containers.
    pub async fn in_docker(major: u32, topology: Topology, writer: WriterPlan) -> Option<Self> {
        super::pgserver::programs_or_skip()?;
        let (engine, image) = super::images::engine_or_skip(major).await?;
        Some(Self::on(engine, image, (owner::new_lab_id(), RelayMode::Auto), topology, writer).await)
    }

    /// A container lab whose engine connection goes through a proxy that can be cut.
    pub async fn in_docker_via_proxy(
        major: u32,
        topology: Topology,
        writer: WriterPlan,
    ) -> Option<(Self, EngineProxy)> {
        super::pgserver::programs_or_skip()?;
        let (engine, image) = super::images::engine_or_skip(major).await?;
        let mut proxy = EngineProxy::new(engine.socket());
        proxy.open(true);
        let through = Engine::connect_to_socket(&proxy.socket())
            .await
            .expect("the engine behind the proxy");
        Some((
            Self::on(through, image, (owner::new_lab_id(), RelayMode::Auto), topology, writer).await,
            proxy,
        ))
    }

    /// A container lab with sidecar relays.
    pub async fn in_docker_with_sidecar(major: u32, topology: Topology, writer: WriterPlan) -> Option<Self> {
        super::pgserver::programs_or_skip()?;
        let (engine, image) = super::images::engine_or_skip(major).await?;
        Some(
            Self::on(
                engine,
                image,
                (owner::new_lab_id(), RelayMode::Sidecar),
                topology,
                writer,
            )
            .await,
        )
    }

    /// The same behind a firewall that was there before anything was done in the lab's network.
    pub async fn in_docker_firewalled(
        major: u32,
        relays: RelayMode,
        topology: Topology,
        writer: WriterPlan,
    ) -> Option<(Self, EngineProxy, Firewall)> {
        super::pgserver::programs_or_skip()?;
        let (engine, image) = super::images::engine_or_skip(major).await?;
        let mut proxy = EngineProxy::new(engine.socket());
        let gate = proxy.open_gated();
        let through = Engine::connect_to_socket(&proxy.socket())
            .await
            .expect("the engine behind the proxy");
        let lab = owner::new_lab_id();
        let walled = async {
            let firewall = Firewall::around(&lab).await;
            gate.cancel();
            firewall
        };

        let (harness, firewall) = tokio::join!(
            Self::on(through, image, (lab.clone(), relays), topology, writer),
            walled
        );
        Some((harness, proxy, firewall))
    }

    async fn on(
        engine: Engine,
        image: Image,
        (lab, relays): (String, RelayMode),
        topology: Topology,
        writer: WriterPlan,
    ) -> Self {
        let env = TestEnv::prepared(Backend::Docker(image.major));
        let runtime =
            DockerRuntime::new(owner::this_process_as_owner(lab.clone()), engine, image).with_relay_mode(relays);
        let runtime = runtime.with_relay_program(env!("CARGO_BIN_EXE_replab").into());
        if relays == RelayMode::Sidecar {
            runtime.check_connectivity(true).await.expect("a helper can be made");
        }
        Self::open(env, runtime.into(), lab, (topology, writer)).await
    }
}

impl Harness {
    async fn open(env: TestEnv, runtime: AnyRuntime, lab: String, shape: (Topology, WriterPlan)) -> Self {
        Self::open_recorded(env, runtime, lab, shape, None, None).await
    }

    async fn open_recorded(
        env: TestEnv,
        runtime: AnyRuntime,
        lab: String,
        (topology, writer): (Topology, WriterPlan),
        recorder: Option<Recorder>,
        script: Option<ScriptFile>,
    ) -> Self {
        env.register_lab(&lab);
        let key = TemplateKey::load_or_create(&env.dirs().cache).unwrap();
        let opening = LabConfig {
            runtime: if runtime.engine_cli_and_name_prefix().is_some() {
                "docker"
            } else {
                "process"
            }
            .to_owned(),
            lab,
            source: String::new(),
            topology,
            script,
            read_only: false,
            writer,
            readers: None,
            disk_floor: 0,
            dump_directory: Some(DumpDirectory {
                path: env.dirs().state.join("dumps").display().to_string(),
                is_throwaway: false,
            }),
            old_rules: None,
        };

        let mut harness = Self {
            is_listening: false,
            session: LabSession::open(runtime, key, opening, recorder).unwrap(),
            env,
        };
        let has_started = |lab: &Lab| (lab.shared.stage != LabStage::Starting).then_some(());
        harness
            .until_within(START_DEADLINE, "the lab to start", has_started)
            .await;
        assert_eq!(harness.session.lab.shared.stage, LabStage::Live);
        assert!(
            harness.model().nodes.iter().all(|n| n.sampled_at.is_some()),
            "it is live only when every node has been seen"
        );
        println!("up after {} ms", harness.model().shared.bring_up_ms.unwrap_or_default());
        harness
    }

    pub fn model(&self) -> LabModel<'_> {
        self.session.lab.first_group()
    }

    /// Opens the lab's socket in its own home, unless it is open.
    pub fn listen(&mut self) {
        if std::mem::replace(&mut self.is_listening, true) {
            return;
        }
        self.session
            .open_control_socket(&self.env.dirs().state.join("run"))
            .unwrap();
    }

    /// `replab run` against a listening lab: this shell script finds the lab's servers.
    pub fn run(&self, script: &str) -> std::process::Command {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_replab"));
        command.envs(self.env.env()).args([
            "run",
            "--quiet",
            "--lab",
            &self.model().shared.lab,
            "--",
            "sh",
            "-c",
            script,
        ]);
        command
    }

    /// What a line of `sh` prints in `replab shell`, against a listening lab. The journal doesn't get it.
    pub async fn try_shell(&mut self, node: &str, script: &str) -> Result<String, String> {
        let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_replab"));
        command.envs(self.env.env()).stdin(Stdio::null());
        command.args(["shell", "--allow-shell", node, "--", "sh", "-c", script]);
        let output = self.during(command.output(), |_| ()).await.unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(text(&output.stdout) + &text(&output.stderr))
        }
    }

    /// Processes messages until the probe returns a value.
    pub async fn until<T>(&mut self, what: &str, probe: impl Fn(LabModel) -> Option<T>) -> T {
        self.until_within(DEADLINE, what, |lab| probe(lab.first_group())).await
    }

    /// The same for a probe of all groups.
    pub async fn until_lab<T>(&mut self, what: &str, probe: impl Fn(&Lab) -> Option<T>) -> T {
        self.until_within(DEADLINE, what, probe).await
    }

    /// The same with a deadline of its own.
    pub async fn until_within<T>(&mut self, limit: Duration, what: &str, probe: impl Fn(&Lab) -> Option<T>) -> T {
        let mut found = None;
        let mut is_found = |lab: &Lab| {
            found = probe(lab);
            found.is_some()
        };
        self.run_until(limit, what, &mut is_found).await;
        found.unwrap()
    }

    /// This isn't generic, because hundreds of callers would each compile their own copy.
    async fn run_until(&mut self, limit: Duration, what: &str, holds: &mut dyn FnMut(&Lab) -> bool) {
        let has_held = self.session.run_until(Some(limit), holds).await;
        assert!(
            has_held,
            "timed out waiting for {what}\n{}\n{:?}",
            self.journal(),
            self.session.lab.status()
        );
    }

    /// The same for a condition.
    pub async fn until_true(&mut self, what: &str, holds: impl Fn(LabModel) -> bool) {
        self.run_until(DEADLINE, what, &mut |lab| holds(lab.first_group()))
            .await;
    }

    pub async fn until_entry(&mut self, kind: EntryKind, tone: Tone) {
        let what = format!("an entry {kind:?}, {tone:?}");
        self.until_true(&what, |m| m.has(kind.clone(), tone)).await;
    }

    /// See [`HasJournal::mentions`].
    pub async fn until_mentioned(&mut self, value: &str) {
        self.until_true(value, |m| m.mentions(value)).await;
    }

    #[track_caller]
    pub fn assert_entry(&self, kind: EntryKind, tone: Tone) {
        assert!(
            self.has(kind.clone(), tone),
            "no {kind:?}, {tone:?}\n{}",
            self.journal()
        );
    }

    /// See [`HasJournal::mentions`].
    #[track_caller]
    pub fn assert_mentions(&self, value: &str) {
        assert!(self.mentions(value), "no {value}\n{}", self.journal());
    }

    #[track_caller]
    pub fn assert_mentions_in(&self, kind: &EntryKind, value: &str) {
        assert!(
            self.mentions_in(kind, value),
            "no {value} in {kind:?}\n{}",
            self.journal()
        );
    }

    /// Runs the lab during `work`, inspecting the model throughout.
    pub async fn during<T>(&mut self, work: impl Future<Output = T>, mut inspect: impl FnMut(LabModel)) -> T {
        tokio::pin!(work);
        let mut clock = interval(TICK);
        loop {
            tokio::select! {
                done = &mut work => return done,
                _ = self.session.handle_next_messages() => {}
                _ = clock.tick() => self.session.handle_message(Msg::Tick),
            }
            inspect(self.session.lab.first_group());
        }
    }

    /// Sends a command and waits for all its operations to succeed. Returns the elapsed time.
    pub async fn command(&mut self, text: &str) -> Duration {
        let why = self.try_command(text).await;
        why.unwrap_or_else(|why| panic!("{text}: {why}\n{}", self.journal()))
    }

    /// The same for one that may fail.
    pub async fn try_command(&mut self, text: &str) -> Result<Duration, String> {
        let command: Command = text.parse().unwrap_or_else(|e| panic!("{text}: {e}"));
        if self.session.lab.group_count() == 1 {
            check_admission(self.model().state(), &command)?;
        }
        let first = self.model().shared.next_op;
        let began = Instant::now();
        self.session.submit(command, CommandOrigin::User)?;
        let ids: Vec<OpId> = (first..self.model().shared.next_op).map(OpId).collect();
        self.until_true(text, |m| ids.iter().all(|id| !m.shared.ops.contains_key(id)))
            .await;
        let failed = ids
            .iter()
            .find_map(|id| self.model().shared.finished_ops.get(id).cloned().flatten());
        println!("{text}: {} ms", began.elapsed().as_millis());
        failed.map_or(Ok(began.elapsed()), Err)
    }

    /// Waits until the ledger has all writes so far. A pulse follows the writer's updates, but the first pulse may
    /// already have been in flight.
    pub async fn sync_ledger(&mut self) {
        for _ in 0..2 {
            let last = self.model().writer.pulse_at;
            self.until_true("a pulse of the writer", |m| m.writer.pulse_at > last)
                .await;
        }
    }

    /// Pauses the writer and waits until no write is in flight.
    pub async fn quiesce_writer(&mut self) {
        self.command("pause").await;
        self.sync_ledger().await;
        self.until_true("no write in flight", |m| m.ledger.counts().pending == 0)
            .await;
    }

    /// The output of plain `psql` on a node, in database `lab`. Its commits don't wait for a standby.
    pub async fn psql(&mut self, node: &str, sql: &str) -> String {
        match self.try_psql(node, sql).await {
            Ok(text) => text,
            Err(why) => panic!("{sql} on {node}: {why}\n{}", self.journal()),
        }
    }

    /// The same for what may fail.
    pub async fn try_psql(&mut self, node: &str, sql: &str) -> Result<String, String> {
        self.psql_while(node, sql, |_| ()).await
    }

    /// The same, inspecting the model meanwhile.
    pub async fn psql_while(&mut self, node: &str, sql: &str, inspect: impl FnMut(LabModel)) -> Result<String, String> {
        // A separately initialised server (the tests call it x) has no database of the lab's.
        self.psql_in(if node == "x" { "postgres" } else { "lab" }, node, sql, inspect)
            .await
    }

    /// Everything that `psql` prints within a time: answers, notices and errors. None: it was not done by then, and is
    /// ended.
    pub async fn psql_within(&mut self, limit: Duration, node: &str, sql: &str) -> Option<String> {
        let mut psql = self.psql_for("lab", node, sql).await.unwrap();
        let output = self
            .during(tokio::time::timeout(limit, psql.output()), |_| ())
            .await
            .ok()?
            .unwrap();

        Some(
            [output.stdout, output.stderr]
                .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
                .concat(),
        )
    }

    /// The same of several nodes at once, each with this much time; one that fails or doesn't answer by then is left
    /// out.
    pub async fn psql_of_all(&mut self, nodes: &[String], sql: &str, limit: Duration) -> Vec<(String, String)> {
        let mut asked = Vec::new();
        for node in nodes {
            if let Ok(mut psql) = self.psql_for("lab", node, sql).await {
                let node = node.clone();
                asked.push(async move { Some((node, tokio::time::timeout(limit, psql.output()).await.ok()?.ok()?)) });
            }
        }

        let ended = self.during(futures_util::future::join_all(asked), |_| ()).await;
        let good = ended
            .into_iter()
            .flatten()
            .filter(|(_, output)| output.status.success());
        good.map(|(node, output)| (node, String::from_utf8_lossy(&output.stdout).trim().to_owned()))
            .collect()
    }

    /// The same in the given database.
    pub async fn psql_in(
        &mut self,
        database: &str,
        node: &str,
        sql: &str,
        inspect: impl FnMut(LabModel),
    ) -> Result<String, String> {
        let mut psql = self.psql_for(database, node, sql).await?;
        let output = self.during(psql.output(), inspect).await.map_err(|e| e.to_string())?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() {
            Ok(text(&output.stdout))
        } else {
            Err(text(&output.stderr))
        }
    }

    async fn psql_for(&self, database: &str, node: &str, sql: &str) -> Result<tokio::process::Command, String> {
        let address = self
            .session
            .context
            .runtime
            .control_address(&name(node))
            .await
            .map_err(|e| e.to_string())?;
        let programs = super::pgserver::programs().expect("they are there");
        let mut psql = tokio::process::Command::new(programs.join("psql"));
        psql.args([
            "-X",
            "-A",
            "-t",
            "-q",
            "-v",
            "ON_ERROR_STOP=1",
            "-U",
            "replab",
            "-d",
            database,
            "-h",
        ]);

        psql.arg(address.ip().to_string())
            .arg("-p")
            .arg(address.port().to_string())
            .args(["-c", sql]);
        psql.env("PGPASSWORD", self.session.context.passwords.control.reveal());
        psql.env("PGOPTIONS", "-c synchronous_commit=local")
            .env("PGCONNECT_TIMEOUT", "5")
            .stdin(Stdio::null());
        psql.kill_on_drop(true);
        Ok(psql)
    }

    /// Polls `psql` until it returns `wanted`. Returns the elapsed time.
    pub async fn until_psql(&mut self, node: &str, sql: &str, wanted: &str) -> Duration {
        let began = Instant::now();
        loop {
            let printed = self.try_psql(node, sql).await;
            if printed.as_deref() == Ok(wanted) {
                return began.elapsed();
            }
            assert!(
                began.elapsed() < DEADLINE,
                "{sql} on {node} says {printed:?}, not {wanted}\n{}",
                self.journal()
            );
        }
    }

    /// SIGKILL to one server process of a node, as the kernel sends it to one that took too much memory.
    pub async fn kill_process_of(&self, node: &str, pid: i32) {
        if self.env.backend == Backend::Process {
            return rustix::process::kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        }

        let container = format!("replab-{}-{node}", self.session.lab.shared.lab);
        let cmd = vec!["sh".to_owned(), "-c".to_owned(), format!("kill -9 {pid}")];
        let options = CreateExecOptions {
            cmd: Some(cmd),
            ..CreateExecOptions::default()
        };
        let engine = super::env::raw_engine().await.expect("an engine");
        let exec = engine.create_exec(&container, options).await.unwrap();
        let detached = StartExecOptions {
            detach: true,
            ..StartExecOptions::default()
        };
        engine.start_exec(&exec.id, Some(detached)).await.unwrap();
    }

    /// Empties the data directory of a node that isn't running, outside the lab.
    pub async fn empty_data(&self, node: &str) {
        let runtime = &self.session.context.runtime;
        let args = |data: &str| [data, "-mindepth", "1", "-delete"].map(str::to_owned);
        if self.env.backend == Backend::Process {
            let version = runtime.server_side_path(&name(node), &NodePath::Data("PG_VERSION".to_owned()));
            let data = Path::new(&version).parent().unwrap().to_str().unwrap();
            assert!(
                std::process::Command::new("find")
                    .args(args(data))
                    .status()
                    .unwrap()
                    .success()
            );
            return;
        }

        let job = NodeJob {
            program: "find".to_owned(),
            args: args("{data}").into(),
            limit: DEADLINE,
            ..NodeJob::default()
        };
        assert_eq!(runtime.run(&name(node), &job).await.unwrap().code, Some(0));
    }

    /// A node's whole log, from its file or from the engine.
    pub async fn raw_log(&self, node: &str) -> String {
        if self.env.backend == Backend::Process {
            let file = NodePath::Private("server.log".to_owned());
            let path = self.session.context.runtime.server_side_path(&name(node), &file);
            return std::fs::read_to_string(path).unwrap();
        }

        let container = format!("replab-{}-{node}", self.session.lab.shared.lab);
        let engine = super::env::raw_engine().await.expect("an engine");
        let options = LogsOptionsBuilder::new().stdout(true).stderr(true).build();
        let pieces = engine.logs(&container, Some(options));
        pieces.map(|piece| piece.unwrap().to_string()).collect().await
    }

    /// The engine's inspect output for a node, as JSON; None without an engine.
    pub async fn inspected(&self, node: &str) -> Option<String> {
        if self.env.backend == Backend::Process {
            return None;
        }
        let engine = super::env::raw_engine().await.expect("an engine");
        let container = format!("replab-{}-{node}", self.session.lab.shared.lab);
        let found = engine.inspect_container(&container, None).await.expect("its container");
        Some(serde_json::to_string(&found).unwrap())
    }

    /// The journal, for a test that failed.
    /// The contents of all dumps that the journal has named.
    pub fn named_dumps(&self) -> String {
        let journal = self.journal();
        let files = self.session.lab.shared.dumps.saved.iter();
        let named = files.filter(|(_, file)| journal.contains(&file.path));
        named
            .map(|(_, file)| std::fs::read_to_string(&file.path).unwrap())
            .collect()
    }

    pub fn journal(&self) -> String {
        let line = |e: &JournalEntry| format!("  {:8.3} {}\n", e.at.0 as f64 / 1e6, e.text);
        let text: String = self.model().shared.journal.entries().map(line).collect();
        let logs = self.model().group.nodes.iter().flat_map(|n| {
            n.logs
                .iter()
                .rev()
                .take(8)
                .rev()
                .map(move |l| format!("  {}: {} {}\n", n.name, l.line.severity, l.line.text))
        });
        text + &logs.collect::<String>()
    }

    /// Plays on as `up --headless` does, until the run is over; its exit code. Nothing of the lab may be left then.
    pub async fn run_to_end(self) -> u8 {
        let lab = self.session.lab.shared.lab.clone();
        let mode = RunMode::silent();
        let mut ended: signals::ShutdownSignal = Box::pin(std::future::pending());
        let run = Box::pin(headless::run_lab_to_end(self.session, &mode, &mut ended));
        let played = tokio::time::timeout(DEADLINE, run).await;
        let code = played.expect("it comes to an end").unwrap();
        Self::assert_no_leftovers(self.env, lab).await;
        code
    }

    /// Ends the lab; nothing of it may be left.
    pub async fn close(self) {
        let lab = self.session.lab.shared.lab.clone();
        let began = Instant::now();
        self.session.close().await.unwrap();
        println!("closed in {} ms", began.elapsed().as_millis());
        Self::assert_no_leftovers(self.env, lab).await;
    }

    async fn assert_no_leftovers(env: TestEnv, lab: String) {
        let left = tokio::task::spawn_blocking(move || env.leftovers(&lab)).await.unwrap();
        assert!(left.is_empty(), "left: {left:#?}");
    }
}

pub fn usual_shape(writer: WriterPlan) -> (Topology, WriterPlan) {
    (Topology::primary_with_standbys(2), writer)
}
