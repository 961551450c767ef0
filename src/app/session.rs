//! A running lab: receives messages, updates the model and executes its effects, both for the TUI and in headless mode.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, WrapErr, eyre};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::DropGuard;

use crate::app::cmd::{eject, run, testdb};
use crate::app::examiner::{LabHandle, shop};
use crate::app::print;
use crate::app::recorder::Recorder;
use crate::app::share::Classroom;
use crate::app::socket::{CommandSocket, PendingRequest, Reply, SocketAction, open_requested_shell};
use crate::drive::{self, Context, RoleHolders};
use crate::keys::KeyInput;
use crate::model::basics::text::count_with_noun;
use crate::model::commands::{Command, CommandOrigin};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, LabConfig, Msg, WriterPlan};
use crate::model::work::readers::ReadTargets;
use crate::model::{Lab, LabStage, NodeName, Stamp, update};
use crate::observe;
use crate::pg::secret::TemplateKey;
use crate::pg::sql::{DATABASE, LESSON_ROLE};
use crate::runtime::Runtime;
use crate::scenario::SHIPPED;
use crate::ui::class::Schedule;
use crate::ui::notes::Notes;

/// Capacity of the message queue; senders wait when it is full.
const INBOX_CAPACITY: usize = 4_096;
/// How often the model gets a tick without a screen.
pub const TICK: Duration = Duration::from_millis(50);

/// Messages arrive much more often than this, so such a gap means that replab itself was stalled.
const STALL_THRESHOLD_MS: u64 = 2_000;

#[derive(Debug)]
enum WorkloadRequest {
    Plan(usize, WriterPlan),
    Reads(usize, ReadTargets),
    Burst(usize, u32),
}

/// The servers that client applications are currently routed to, and the pending request for their addresses, if any.
type Routing = (RoleHolders, Option<EnvRequest>);

#[derive(Debug)]
struct EnvRequest {
    open_request: PendingRequest,
    passfile: String,
    journal: Vec<String>,
}

/// The state of the lab's screen that other programs can see and control.
#[derive(Debug, Default)]
pub struct Projector {
    /// The lesson's position in its class, if it is part of one.
    pub class: Option<Schedule>,
    /// The overlay that covers the cluster and has the keyboard focus.
    pub overlay: Option<&'static str>,
    /// The key that another program pressed last.
    pub pressed: Option<KeyInput>,
}

#[derive(Debug)]
pub struct LabSession<R: Runtime> {
    pub lab: Lab,
    /// State shared by all of the lab's tasks.
    pub context: Arc<Context<R>>,
    inbox: mpsc::Receiver<Msg>,
    started: Instant,
    /// When the last message arrived.
    last_message_at: Stamp,
    workload_tx: mpsc::UnboundedSender<WorkloadRequest>,
    routings: mpsc::UnboundedSender<Routing>,
    /// Stops the heartbeat on the primary of each group.
    heartbeats: BTreeMap<usize, DropGuard>,
    /// Stops the readings of the watched query.
    watch: Option<DropGuard>,
    /// Stops the probes of the failure detectors.
    detector: Option<DropGuard>,
    /// How often the nodes are probed for each group, in milliseconds.
    probes: BTreeMap<usize, u64>,
    pub recorder: Option<Recorder>,
    /// The servers that client applications were last routed to; None until one asks for addresses.
    targets: Option<RoleHolders>,
    /// The control socket; None if it isn't open.
    socket: Option<CommandSocket>,
    /// Requests for the servers' addresses or for a shell that arrived during startup.
    pending_env_requests: Vec<PendingRequest>,
    /// The screen; None without one.
    pub projector: Option<Projector>,
    /// Viewers in browsers, and the teacher's list.
    pub classroom: Classroom,
    /// The state at each tick, while an examiner follows it.
    states: watch::Sender<Arc<Lab>>,
}

impl<R: Runtime> LabSession<R> {
    /// Opens a lab and starts creating its nodes.
    pub fn open(runtime: R, key: TemplateKey, lab_config: LabConfig, recorder: Option<Recorder>) -> Result<Self> {
        let (out, inbox) = mpsc::channel(INBOX_CAPACITY);
        let context =
            Context::new(runtime, lab_config.lab.clone(), key, out.clone()).wrap_err("can't generate passwords")?;
        context
            .start_writers(lab_config.topology.groups().len())
            .wrap_err("can't start the writers")?;
        let context = Arc::new(context);
        observe::runtime_events::forward_events(&context);
        observe::runtime_events::watch_disk_space(&context);
        drive::watch_store(&context);
        let (workload_tx, workload_rx) = mpsc::unbounded_channel();
        drive::spawn_traffic_reporter(&context);
        drive::watch_for_firewalls(&context);
        tokio::spawn(forward_workload_requests(Arc::clone(&context), workload_rx));
        // Separate from the workload queue, which must not block: asking an engine for addresses is slow.
        let (routings, routed) = mpsc::unbounded_channel();
        tokio::spawn(route_application_endpoints(Arc::clone(&context), routed));
        let mut session = Self {
            lab: Lab::default(),
            context,
            inbox,
            started: Instant::now(),
            last_message_at: Stamp(0),
            workload_tx,
            routings,
            heartbeats: BTreeMap::new(),
            watch: None,
            detector: None,
            probes: BTreeMap::new(),
            recorder,
            targets: None,
            socket: None,
            pending_env_requests: Vec::new(),
            projector: None,
            classroom: Classroom::default(),
            states: watch::Sender::default(),
        };
        session.handle_message(Msg::Open(Box::new(lab_config)));
        Ok(session)
    }

    /// Opens the lab's control socket in this directory.
    pub fn open_control_socket(&mut self, dir: &Path) -> Result<()> {
        let description = match self.lab.shared.lesson() {
            Some(script) if SHIPPED.iter().any(|(name, _)| *name == script.name) => {
                format!("lesson {}", &script.name[..2])
            }
            Some(script) => format!("lesson \"{}\"", script.title),
            None => {
                let nodes: usize = self.lab.iter().map(|group| group.nodes.len()).sum();
                format!("a sandbox of {}", count_with_noun(nodes as u64, "node"))
            }
        };
        self.socket = Some(CommandSocket::open(dir, &self.context.id, self.now(), description)?);
        Ok(())
    }

    /// A handle for an examiner, which controls the lab from its own task.
    pub fn lab_handle(&self) -> LabHandle {
        self.states.send_replace(Arc::new(self.lab.clone()));
        let context = Arc::downgrade(&self.context);
        let control = move |node: &NodeName| {
            context
                .upgrade()
                .ok_or("the lab has closed")?
                .control_connection(node)
                .map_err(|why| why.to_string())
        };
        LabHandle {
            states: self.states.subscribe(),
            inbox: self.context.out.clone(),
            control: Arc::new(control),
        }
    }

    /// The time since the lab started.
    pub fn now(&self) -> Stamp {
        Stamp(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Updates the model with one message and starts its effects.
    pub fn handle_message(&mut self, msg: Msg) {
        let at = self.now();
        let gap_ms = at.ms_since(std::mem::replace(&mut self.last_message_at, at));
        if gap_ms >= STALL_THRESHOLD_MS && self.lab.shared.stage == LabStage::Live {
            self.record_and_apply_message(at, Msg::Stalled(gap_ms));
        }
        let is_tick = msg == Msg::Tick;
        self.record_and_apply_message(at, msg);
        if is_tick {
            if !self.states.is_closed() {
                self.states.send_replace(Arc::new(self.lab.clone()));
            }
            let marks = self.recorder.as_ref().map_or(&[][..], |recorder| &recorder.index.marks);
            self.classroom
                .publish_lab_updates(&self.lab, marks, &self.context.secrets());
        }
    }

    fn record_and_apply_message(&mut self, at: Stamp, msg: Msg) {
        if let Some(recorder) = &mut self.recorder {
            recorder.record(&self.lab, at, &msg);
        }
        // Writes arrive by the thousand and change nothing that a client waits for. A tick may.
        let routine = msg.can_delay_redraw() && msg != Msg::Tick;
        for effect in update(&mut self.lab, at, msg) {
            self.execute_effect(0, effect);
        }
        if self
            .targets
            .as_ref()
            .is_some_and(|targets| *targets != routing_targets(&self.lab))
        {
            self.update_endpoint_routing(None);
        }
        if let Some(socket) = self.socket.as_mut().filter(|_| !routine) {
            socket.reply_to_finished_commands(&self.lab);
            self.send_presenter_notes();
        }
        if self.lab.shared.stage != LabStage::Starting {
            for open_request in std::mem::take(&mut self.pending_env_requests) {
                self.serve_socket_request(open_request);
            }
        }
    }

    /// Sends the presenter's notes to the programs that follow them.
    fn send_presenter_notes(&self) {
        let Some(socket) = &self.socket else { return };
        let mut notes = Notes::for_running_lesson(&self.lab.shared);
        if let Some((notes, projector)) = notes.as_mut().zip(self.projector.as_ref()) {
            notes.class.clone_from(&projector.class);
            notes.shows = projector.overlay.map(str::to_owned);
        }
        if let Some((notes, class)) = notes.as_mut().zip(self.classroom.class_status()) {
            let vote = self
                .lab
                .shared
                .script
                .as_ref()
                .and_then(|script| class.describe_votes(script, true));
            notes.audience = std::iter::once(class.attendance_summary())
                .chain(vote)
                .chain(class.teacher_overview_lines())
                .collect();
        }
        socket.send_presenter_notes(notes);
    }

    /// Records which overlay covers the cluster. Returns the key that another program pressed, once.
    pub fn sync_overlay_take_remote_key(&mut self, overlay: Option<&'static str>) -> Option<KeyInput> {
        let projector = self.projector.as_mut()?;
        let pressed = projector.pressed.take();
        if std::mem::replace(&mut projector.overlay, overlay) != overlay {
            self.send_presenter_notes();
        }
        pressed
    }

    /// Submits a command from the user or from the lab itself.
    pub fn submit(&mut self, command: Command, origin: CommandOrigin) {
        let before = self.lab.shared.journal.total_entries_written();
        let is_examiners = self.lab.shared.is_from_exam(origin);
        self.handle_message(Msg::Command(command.clone(), origin));
        let is_refused = self
            .lab
            .shared
            .journal
            .entries_since(before)
            .next()
            .is_some_and(|entry| entry.tone == Tone::Bad);
        if origin != CommandOrigin::Lab && !is_examiners && !is_refused {
            self.classroom.record_command(&command);
        }
    }

    fn execute_effect(&mut self, group: usize, effect: Effect) {
        match effect {
            Effect::Run(id, action) => {
                drop(tokio::spawn(drive::execute_and_report_action(
                    Arc::clone(&self.context),
                    id,
                    action,
                )));
            }
            Effect::Writer(plan) => drop(self.workload_tx.send(WorkloadRequest::Plan(group, plan))),
            Effect::Readers(orders) => drop(self.workload_tx.send(WorkloadRequest::Reads(group, orders))),
            Effect::Burst(n) => drop(self.workload_tx.send(WorkloadRequest::Burst(group, n))),
            Effect::Heartbeat(node) => self.set_heartbeat(group, node),
            Effect::Upstream(node, upstream) => drop(self.context.set_upstream(&node, upstream.as_ref())),
            Effect::Of(group, effect) => self.execute_effect(group, *effect),
            Effect::Exam(trial, conninfo) => {
                drop(tokio::spawn(shop::run_trial_and_report_grade(
                    self.lab_handle(),
                    trial,
                    conninfo,
                )));
            }
            Effect::Watch(watch) => self.watch = watch.map(|(id, query)| drive::spawn_watch(&self.context, id, query)),
            Effect::Query(run, query) => {
                drop(tokio::spawn(drive::answer_goal_query(
                    Arc::clone(&self.context),
                    run,
                    query,
                )));
            }
            Effect::CheckConfigFiles(run, node) => {
                drop(tokio::spawn(drive::check_config_files(
                    Arc::clone(&self.context),
                    run,
                    node,
                )));
            }
            Effect::StoreFull(is_full) => self.context.set_store_full(is_full),
            Effect::Verify => {
                let context = Arc::clone(&self.context);
                let msg = Msg::Command(Command::VERIFY, CommandOrigin::Lab);
                tokio::spawn(async move { context.send_to_model(msg).await });
            }
            Effect::CloseSql => drive::close_all_sessions(&self.context),
            Effect::Answer(number, answer) => {
                if let Some(socket) = &mut self.socket {
                    socket.record_command_admission(number, answer);
                }
            }
            Effect::Probe(every_ms) => self.set_probe_interval(group, every_ms),
        }
    }

    /// All nodes are probed at the shortest interval that any group requests.
    fn set_probe_interval(&mut self, group: usize, every_ms: Option<u64>) {
        match every_ms {
            Some(ms) => drop(self.probes.insert(group, ms)),
            None => drop(self.probes.remove(&group)),
        }
        self.detector = None;
        if let Some(every) = self.probes.values().min().copied().map(Duration::from_millis) {
            let stop = self.context.shutdown.child_token();
            tokio::spawn(drive::probe_nodes_periodically(
                Arc::clone(&self.context),
                every,
                stop.clone(),
            ));
            self.detector = Some(stop.drop_guard());
        }
    }

    fn set_heartbeat(&mut self, group: usize, node: Option<NodeName>) {
        self.heartbeats.remove(&group);
        if let Some(control) = node.and_then(|n| self.context.control_connection(&n).ok()) {
            let stop = self.context.shutdown.child_token();
            observe::spawn_heartbeat(control, group, stop.clone());
            self.heartbeats.insert(group, stop.drop_guard());
        }
    }

    /// Waits for messages and handles all that are queued. Returns whether any was not routine.
    pub async fn handle_next_messages(&mut self) -> bool {
        const BATCH_SIZE: usize = 256;
        let mut messages = Vec::with_capacity(BATCH_SIZE);
        tokio::select! {
            // The inbox never closes: `self.context` has a sender.
            _ = self.inbox.recv_many(&mut messages, BATCH_SIZE) => {}
            Some(open_request) = async { self.socket.as_mut()?.next_request().await } => {
                self.serve_socket_request(open_request);
                return true;
            }
        }
        let is_notable = messages.iter().any(|msg| !msg.can_delay_redraw());
        for msg in messages {
            self.handle_message(msg);
        }
        is_notable
    }

    /// Runs the lab without a screen until `is_over` holds (true), or until the time limit (false).
    pub async fn run_until(&mut self, limit: Option<Duration>, mut is_over: impl FnMut(&Lab) -> bool) -> bool {
        let started = Instant::now();
        let mut clock = interval(TICK);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_over(&self.lab) {
            if limit.is_some_and(|limit| started.elapsed() >= limit) {
                return false;
            }
            tokio::select! {
                _ = self.handle_next_messages() => {}
                _ = clock.tick() => self.handle_message(Msg::Tick),
            }
        }
        true
    }

    fn serve_socket_request(&mut self, open_request: PendingRequest) {
        let Some(socket) = &mut self.socket else { return };
        match open_request.action.clone() {
            SocketAction::Command(command) => {
                let number = socket.register_pending_command(command.clone(), open_request, &self.lab.shared);
                self.submit(command, CommandOrigin::External(number));
            }
            SocketAction::Env | SocketAction::Shell(..) if self.lab.shared.stage == LabStage::Starting => {
                self.pending_env_requests.push(open_request);
            }
            SocketAction::Env => match socket.write_passfile(&self.context.application_passfile_text()) {
                Ok(path) => {
                    let journal = self
                        .lab
                        .shared
                        .journal
                        .entries_since(0)
                        .map(|entry| print::journal_line(entry).trim_end().to_owned());
                    let passfile = path.to_string_lossy().into_owned();
                    self.update_endpoint_routing(Some(EnvRequest {
                        open_request,
                        passfile,
                        journal: journal.collect(),
                    }));
                }
                Err(why) => open_request.answer(Reply::failed(format!("can't write the password file: {why}"))),
            },
            SocketAction::Shell(shell, opened) => {
                if open_requested_shell(&self.lab, &self.context, shell, opened, open_request) {
                    self.handle_message(Msg::ShellOpened);
                }
            }
            SocketAction::Eject(dir) => open_request.answer(eject::eject_lab(&self.lab, &dir).into()),
            SocketAction::Share(address) => open_request.answer(self.classroom.set_sharing_address(&address).into()),
            SocketAction::Press(key) => open_request.answer(match &mut self.projector {
                Some(projector) => {
                    projector.pressed = Some(key);
                    Reply::empty_success()
                }
                None => Reply::failed("this lab has no screen"),
            }),
            SocketAction::Play(key) => {
                let before = self.lab.shared.script.clone();
                self.handle_message(Msg::Play(key));
                let moved = self.lab.shared.script != before;
                open_request.answer(if moved {
                    Reply::empty_success()
                } else {
                    Reply::failed("no lesson accepts that now")
                });
            }
        }
    }

    fn update_endpoint_routing(&mut self, request: Option<EnvRequest>) {
        let targets = routing_targets(&self.lab);
        self.targets = Some(targets.clone());
        drop(self.routings.send((targets, request)));
    }

    /// Closes the lab and removes all its resources.
    pub async fn close(self) -> Result<()> {
        let context = Arc::clone(&self.context);
        self.drain_inbox_until(async move { drive::tear_down_lab(&context).await })
            .await
    }

    /// Closes the lab but leaves its servers running. Returns instructions for reaching and removing them.
    pub async fn close_keeping_servers(self, dir: PathBuf) -> Result<Vec<String>> {
        let context = Arc::clone(&self.context);
        let warn = |name| format!("{name} was made by hand: if it uses an address of the lab's links, it stops now");
        let mut warnings: Vec<String> = self
            .lab
            .describe_unplanned_subscriptions()
            .into_iter()
            .map(warn)
            .collect();
        warnings.extend(
            self.lab
                .first_group()
                .describe_kept_archive(&context.runtime.store_path()),
        );
        let closing = async move { drive::close_lab_keeping_servers(&context, &dir).await };
        Ok([warnings, self.drain_inbox_until(closing).await?].concat())
    }

    /// Empties the inbox until `work` is done, so that no sender waits. Messages from nodes being removed are not recorded or reported.
    async fn drain_inbox_until<T: Send + 'static>(
        mut self,
        work: impl Future<Output = Result<T, drive::Failure>> + Send + 'static,
    ) -> Result<T> {
        self.socket = None;
        self.recorder = None;
        let mut closing = tokio::spawn(work);
        loop {
            tokio::select! {
                done = &mut closing => return done.wrap_err("closing the lab")?.map_err(|why| eyre!("{why}")),
                Some(msg) = self.inbox.recv() => self.handle_message(msg),
            }
        }
    }
}

/// Client applications connect to the first group.
fn routing_targets(lab: &Lab) -> RoleHolders {
    let group = lab.first_group();
    // A primary that is frozen or cut off keeps its clients waiting, as it would without a lab.
    let standby = group
        .nodes
        .iter()
        .find(|node| node.is_responding() && node.is_standby());
    RoleHolders {
        primary: group.primary.clone(),
        standby: standby.map(|node| node.name.clone()),
    }
}

/// Forwards requests to writers and readers, with the current address of their target.
async fn forward_workload_requests<R: Runtime>(
    context: Arc<Context<R>>,
    mut requests: mpsc::UnboundedReceiver<WorkloadRequest>,
) {
    while let Some(request) = requests.recv().await {
        match request {
            WorkloadRequest::Burst(group, n) => context.write_extra_rows(group, n),
            WorkloadRequest::Plan(group, plan) => context.set_write_plan(group, &plan).await,
            WorkloadRequest::Reads(group, orders) => context.set_read_plan(group, &orders).await,
        }
    }
}

async fn route_application_endpoints<R: Runtime>(
    context: Arc<Context<R>>,
    mut routings: mpsc::UnboundedReceiver<Routing>,
) {
    while let Some((targets, request)) = routings.recv().await {
        let Some(EnvRequest {
            open_request,
            passfile,
            journal,
        }) = request
        else {
            context.route_endpoints(&targets).await;
            continue;
        };
        open_request.answer(match context.ensure_endpoint_addresses(&targets).await {
            Ok(all) => {
                let rows = if context.has_test_database() {
                    testdb::env_variables(&all, &context.id, &passfile)
                } else {
                    run::libpq_env_variables(&all, (LESSON_ROLE, DATABASE, &passfile))
                };
                Reply {
                    journal,
                    rows: rows.into_iter().map(Vec::from).collect(),
                    ..Reply::empty_success()
                }
            }
            Err(why) => Reply::failed(why.to_string()),
        });
    }
}
