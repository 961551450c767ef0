//! A running lab: receives messages, updates the model and executes its effects, both for the TUI and in headless mode.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, WrapErr, eyre};
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::DropGuard;

use crate::app::examiner::{Cluster, shop};
use crate::app::recorder::Recorder;
use crate::app::share::Classroom;
use crate::app::socket::{Action, CommandSocket, OpenRequest, Reply};
use crate::app::{client_programs, eject, print};
use crate::drive::{self, Context, Parts};
use crate::keys::KeyInput;
use crate::model::basics::text::plural;
use crate::model::commands::{Command, Origin};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, Msg, Opening, WriterPlan};
use crate::model::work::readers::ReadOrders;
use crate::model::{Lab, NodeName, Stage, Stamp, update};
use crate::observe;
use crate::pg::secret::TemplateKey;
use crate::pg::sql::{DATABASE, LESSON_ROLE};
use crate::runtime::Runtime;
use crate::scenario::SHIPPED;
use crate::ui::class::Schedule;
use crate::ui::notes::Notes;

/// Capacity of the message queue; senders wait when it is full.
const INBOX: usize = 4_096;
/// How often the model gets a tick without a screen.
pub const TICK: Duration = Duration::from_millis(50);

/// Messages arrive much more often than this, so such a gap means that replab itself was stalled.
const STOOD_STILL_MS: u64 = 2_000;

#[derive(Debug)]
enum Order {
    Plan(usize, WriterPlan),
    Reads(usize, ReadOrders),
    Burst(usize, u32),
}

/// The servers that client applications are currently routed to, and the pending request for their addresses, if any.
type Routing = (Parts, Option<EnvRequest>);

#[derive(Debug)]
struct EnvRequest {
    asked: OpenRequest,
    passfile: String,
    journal: Vec<String>,
}

/// The state of the lab's screen that other programs can see and control.
#[derive(Debug, Default)]
pub struct Projector {
    /// The lesson's position in its class, if it is part of one.
    pub class: Option<Schedule>,
    /// The overlay that covers the cluster and has the keyboard focus.
    pub shows: Option<&'static str>,
    /// The key that another program pressed last.
    pub pressed: Option<KeyInput>,
}

#[derive(Debug)]
pub struct Session<R: Runtime> {
    pub model: Lab,
    /// State shared by all of the lab's tasks.
    pub lab: Arc<Context<R>>,
    inbox: mpsc::Receiver<Msg>,
    began: Instant,
    /// When the last message arrived.
    taken: Stamp,
    orders: mpsc::UnboundedSender<Order>,
    routings: mpsc::UnboundedSender<Routing>,
    /// Stops the heartbeat on the primary of each group.
    heartbeats: BTreeMap<usize, DropGuard>,
    /// Stops the probes of the failure detectors.
    detector: Option<DropGuard>,
    /// How often the nodes are probed for each group, in milliseconds.
    probes: BTreeMap<usize, u64>,
    pub recorder: Option<Recorder>,
    /// The servers that client applications were last routed to; None until one asks for addresses.
    parts: Option<Parts>,
    /// The control socket; None if it isn't open.
    socket: Option<CommandSocket>,
    /// Requests for the servers' addresses that arrived during startup.
    early: Vec<OpenRequest>,
    /// The screen; None without one.
    pub projector: Option<Projector>,
    /// Viewers in browsers, and the teacher's list.
    pub classroom: Classroom,
    /// The state at each tick, while an examiner follows it.
    states: watch::Sender<Arc<Lab>>,
}

impl<R: Runtime> Session<R> {
    /// Opens a lab and starts creating its nodes.
    pub fn open(runtime: R, key: TemplateKey, opening: Opening, recorder: Option<Recorder>) -> Result<Self> {
        let (out, inbox) = mpsc::channel(INBOX);
        let lab = Context::new(runtime, opening.lab.clone(), key, out.clone()).wrap_err("can't generate passwords")?;
        lab.start_writers(opening.topology.groups().len()).wrap_err("can't start the writers")?;
        let lab = Arc::new(lab);
        observe::runtime_events::follow(&lab);
        observe::runtime_events::room(&lab);
        let (orders, taken) = mpsc::unbounded_channel();
        drive::count(&lab);
        drive::watch_walls(&lab);
        tokio::spawn(pass_orders(Arc::clone(&lab), taken));
        // Separate from the workload queue, which must not block: asking an engine for addresses is slow.
        let (routings, routed) = mpsc::unbounded_channel();
        tokio::spawn(route_programs(Arc::clone(&lab), routed));
        let mut session = Self {
            model: Lab::default(),
            lab,
            inbox,
            began: Instant::now(),
            taken: Stamp(0),
            orders,
            routings,
            heartbeats: BTreeMap::new(),
            detector: None,
            probes: BTreeMap::new(),
            recorder,
            parts: None,
            socket: None,
            early: Vec::new(),
            projector: None,
            classroom: Classroom::default(),
            states: watch::Sender::default(),
        };
        session.take(Msg::Open(Box::new(opening)));
        Ok(session)
    }

    /// Opens the lab's control socket in this directory.
    pub fn listen(&mut self, folder: &Path) -> Result<()> {
        let plays = match self.model.shared.lesson() {
            Some(script) if SHIPPED.iter().any(|(name, _)| *name == script.name) => {
                format!("lesson {}", &script.name[..2])
            }
            Some(script) => format!("lesson \"{}\"", script.title),
            None => {
                let nodes: usize = self.model.iter().map(|group| group.nodes.len()).sum();
                format!("a sandbox of {}", plural(nodes as u64, "node"))
            }
        };
        self.socket = Some(CommandSocket::open(folder, &self.lab.id, self.now(), plays)?);
        Ok(())
    }

    /// A handle for an examiner, which controls the lab from its own task.
    pub fn cluster(&self) -> Cluster {
        self.states.send_replace(Arc::new(self.model.clone()));
        Cluster { states: self.states.subscribe(), inbox: self.lab.out.clone() }
    }

    /// The time since the lab started.
    pub fn now(&self) -> Stamp {
        Stamp(u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Updates the model with one message and starts its effects.
    pub fn take(&mut self, msg: Msg) {
        let at = self.now();
        let still = at.ms_since(std::mem::replace(&mut self.taken, at));
        if still >= STOOD_STILL_MS && self.model.shared.stage == Stage::Live {
            self.apply(at, Msg::StoodStill(still));
        }
        let is_tick = msg == Msg::Tick;
        self.apply(at, msg);
        if is_tick {
            if !self.states.is_closed() {
                self.states.send_replace(Arc::new(self.model.clone()));
            }
            let marks = self.recorder.as_ref().map_or(&[][..], |recorder| &recorder.reel.marks);
            self.classroom.follow(&self.model, marks, &self.lab.secrets());
        }
    }

    fn apply(&mut self, at: Stamp, msg: Msg) {
        if let Some(recorder) = &mut self.recorder {
            recorder.take(&self.model, at, &msg);
        }
        // Writes arrive by the thousand and change nothing that a client waits for. A tick may.
        let routine = msg.is_routine() && msg != Msg::Tick;
        for effect in update(&mut self.model, at, msg) {
            self.carry_out(0, effect);
        }
        if self.parts.as_ref().is_some_and(|parts| *parts != parts_of(&self.model)) {
            self.route(None);
        }
        if let Some(socket) = self.socket.as_mut().filter(|_| !routine) {
            socket.answer_ended(&self.model);
            self.send_notes();
        }
        if self.model.shared.stage != Stage::Starting {
            for asked in std::mem::take(&mut self.early) {
                self.serve(asked);
            }
        }
    }

    /// Sends the presenter's notes to the programs that follow them.
    fn send_notes(&self) {
        let Some(socket) = &self.socket else { return };
        let mut notes = Notes::of(&self.model.shared);
        if let Some((notes, projector)) = notes.as_mut().zip(self.projector.as_ref()) {
            notes.class.clone_from(&projector.class);
            notes.shows = projector.shows.map(str::to_owned);
        }
        if let Some((notes, room)) = notes.as_mut().zip(self.classroom.room()) {
            let vote = self.model.shared.script.as_ref().and_then(|script| room.vote(script, true));
            notes.room = std::iter::once(room.in_short()).chain(vote).chain(room.list()).collect();
        }
        socket.send_notes(notes);
    }

    /// Records which overlay covers the cluster. Returns the key that another program pressed, once.
    pub fn projector_key(&mut self, shows: Option<&'static str>) -> Option<KeyInput> {
        let projector = self.projector.as_mut()?;
        let pressed = projector.pressed.take();
        if std::mem::replace(&mut projector.shows, shows) != shows {
            self.send_notes();
        }
        pressed
    }

    /// Submits a command from the user or from the lab itself.
    pub fn ask(&mut self, command: Command, origin: Origin) {
        let before = self.model.shared.journal.written();
        let is_examiners = self.model.shared.is_examiners(origin);
        self.take(Msg::Command(command.clone(), origin));
        let is_refused = self.model.shared.journal.since(before).next().is_some_and(|entry| entry.tone == Tone::Bad);
        if origin != Origin::Lab && !is_examiners && !is_refused {
            self.classroom.note_command(&command);
        }
    }

    fn carry_out(&mut self, group: usize, effect: Effect) {
        match effect {
            Effect::Run(id, act) => drop(tokio::spawn(drive::run(Arc::clone(&self.lab), id, act))),
            Effect::Writer(plan) => drop(self.orders.send(Order::Plan(group, plan))),
            Effect::Readers(orders) => drop(self.orders.send(Order::Reads(group, orders))),
            Effect::Burst(n) => drop(self.orders.send(Order::Burst(group, n))),
            Effect::Heartbeat(node) => self.beat(group, node),
            Effect::Of(group, effect) => self.carry_out(group, *effect),
            Effect::Exam(trial, conninfo) => drop(tokio::spawn(shop::examine(self.cluster(), trial, conninfo))),
            Effect::CloseSql => drive::close_sql(&self.lab),
            Effect::Answer(number, answer) => {
                if let Some(socket) = &mut self.socket {
                    socket.answered(number, answer);
                }
            }
            Effect::Probe(every_ms) => self.probe(group, every_ms),
        }
    }

    /// All nodes are probed at the shortest interval that any group requests.
    fn probe(&mut self, group: usize, every_ms: Option<u64>) {
        match every_ms {
            Some(ms) => drop(self.probes.insert(group, ms)),
            None => drop(self.probes.remove(&group)),
        }
        self.detector = None;
        if let Some(every) = self.probes.values().min().copied().map(Duration::from_millis) {
            let stop = self.lab.end.child_token();
            tokio::spawn(drive::probe_all(Arc::clone(&self.lab), every, stop.clone()));
            self.detector = Some(stop.drop_guard());
        }
    }

    fn beat(&mut self, group: usize, node: Option<NodeName>) {
        self.heartbeats.remove(&group);
        if let Some(control) = node.and_then(|n| self.lab.control(&n).ok()) {
            let stop = self.lab.end.child_token();
            observe::beat(control, group, stop.clone());
            self.heartbeats.insert(group, stop.drop_guard());
        }
    }

    /// Waits for messages and handles all that are queued. Returns whether any was not routine.
    pub async fn next(&mut self) -> bool {
        const AT_ONCE: usize = 256;
        let mut messages = Vec::with_capacity(AT_ONCE);
        tokio::select! {
            // The inbox never closes: `self.context` has a sender.
            _ = self.inbox.recv_many(&mut messages, AT_ONCE) => {}
            Some(asked) = async { self.socket.as_mut()?.next().await } => {
                self.serve(asked);
                return true;
            }
        }
        let has_news = messages.iter().any(|msg| !msg.is_routine());
        for msg in messages {
            self.take(msg);
        }
        has_news
    }

    /// Runs the lab without a screen until `is_over` holds (true), or until the time limit (false).
    pub async fn run_until(&mut self, limit: Option<Duration>, mut is_over: impl FnMut(&Lab) -> bool) -> bool {
        let began = Instant::now();
        let mut clock = interval(TICK);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !is_over(&self.model) {
            if limit.is_some_and(|limit| began.elapsed() >= limit) {
                return false;
            }
            tokio::select! {
                _ = self.next() => {}
                _ = clock.tick() => self.take(Msg::Tick),
            }
        }
        true
    }

    fn serve(&mut self, asked: OpenRequest) {
        let Some(socket) = &mut self.socket else { return };
        match asked.action.clone() {
            Action::Command(command) => {
                let number = socket.register(command.clone(), asked, &self.model.shared);
                self.ask(command, Origin::Outside(number));
            }
            Action::Env if self.model.shared.stage == Stage::Starting => self.early.push(asked),
            Action::Env => match socket.write_passfile(&self.lab.program_passfile()) {
                Ok(path) => {
                    let journal =
                        self.model.shared.journal.since(0).map(|entry| print::line(entry).trim_end().to_owned());
                    let passfile = path.to_string_lossy().into_owned();
                    self.route(Some(EnvRequest { asked, passfile, journal: journal.collect() }));
                }
                Err(why) => asked.answer(Reply::failed(format!("can't write the password file: {why}"))),
            },
            Action::Eject(folder) => asked.answer(eject::of_lab(&self.model, &folder).into()),
            Action::Share(address) => asked.answer(self.classroom.share(&address).into()),
            Action::Press(key) => asked.answer(match &mut self.projector {
                Some(projector) => {
                    projector.pressed = Some(key);
                    Reply::done()
                }
                None => Reply::failed("this lab has no screen"),
            }),
            Action::Play(key) => {
                let before = self.model.shared.script.clone();
                self.take(Msg::Play(key));
                let moved = self.model.shared.script != before;
                asked.answer(if moved { Reply::done() } else { Reply::failed("no lesson accepts that now") });
            }
        }
    }

    fn route(&mut self, request: Option<EnvRequest>) {
        let parts = parts_of(&self.model);
        self.parts = Some(parts.clone());
        drop(self.routings.send((parts, request)));
    }

    /// Closes the lab and removes all its resources.
    pub async fn close(self) -> Result<()> {
        let lab = Arc::clone(&self.lab);
        self.drain_until(async move { drive::close(&lab).await }).await
    }

    /// Closes the lab but leaves its servers running. Returns instructions for reaching and removing them.
    pub async fn keep(self, folder: PathBuf) -> Result<Vec<String>> {
        let lab = Arc::clone(&self.lab);
        self.drain_until(async move { drive::keep_servers(&lab, &folder).await }).await
    }

    /// Empties the inbox until `work` is done, so that no sender waits. Messages from nodes being removed are not recorded or reported.
    async fn drain_until<T: Send + 'static>(
        mut self,
        work: impl Future<Output = Result<T, drive::Failure>> + Send + 'static,
    ) -> Result<T> {
        self.socket = None;
        self.recorder = None;
        let mut closing = tokio::spawn(work);
        loop {
            tokio::select! {
                done = &mut closing => return done.wrap_err("closing the lab")?.map_err(|why| eyre!("{why}")),
                Some(msg) = self.inbox.recv() => self.take(msg),
            }
        }
    }
}

/// Client applications connect to the first group.
fn parts_of(lab: &Lab) -> Parts {
    let group = lab.first();
    // A primary that is frozen or cut off keeps its clients waiting, as it would without a lab.
    let standby = group.nodes.iter().find(|node| node.answers() && node.is_standby());
    Parts { primary: group.primary.clone(), standby: standby.map(|node| node.name.clone()) }
}

/// Forwards requests to writers and readers, with the current address of their target.
async fn pass_orders<R: Runtime>(lab: Arc<Context<R>>, mut orders: mpsc::UnboundedReceiver<Order>) {
    while let Some(order) = orders.recv().await {
        match order {
            Order::Burst(group, n) => lab.burst(group, n),
            Order::Plan(group, plan) => lab.order(group, &plan).await,
            Order::Reads(group, orders) => lab.order_reads(group, &orders).await,
        }
    }
}

async fn route_programs<R: Runtime>(lab: Arc<Context<R>>, mut routings: mpsc::UnboundedReceiver<Routing>) {
    while let Some((parts, request)) = routings.recv().await {
        let Some(EnvRequest { asked, passfile, journal }) = request else {
            lab.lead(&parts).await;
            continue;
        };
        asked.answer(match lab.addresses(&parts).await {
            Ok(all) => {
                let rows = client_programs::variables(&all, (LESSON_ROLE, DATABASE, &passfile));
                Reply { journal, rows: rows.into_iter().map(Vec::from).collect(), ..Reply::done() }
            }
            Err(why) => Reply::failed(why.to_string()),
        });
    }
}
