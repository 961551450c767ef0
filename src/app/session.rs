//! A running lab: takes messages, updates the model and carries out its effects, for the screen and for plain lines alike.

use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, WrapErr};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

use crate::app::examiner::{Cluster, shop};
use crate::app::recorder::Recorder;
use crate::app::share::Classroom;
use crate::app::socket::{Asked, CommandSocket, Reply, Wish};
use crate::app::{client_programs, eject, print};
use crate::drive::{self, Context, Parts};
use crate::keys::KeyInput;
use crate::model::basics::text::plural;
use crate::model::commands::{Command, Origin};
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, Msg, Opening, WriterPlan};
use crate::model::nodes::sample::Role;
use crate::model::work::readers::ReadOrders;
use crate::model::{NodeName, Stage, Stamp, update};
use crate::observe;
use crate::pg::secret::TemplateKey;
use crate::pg::sql::{DATABASE, LESSON_ROLE};
use crate::runtime::Runtime;
use crate::scenario::SHIPPED;
use crate::ui::class::Schedule;
use crate::ui::notes::Notes;

/// Messages that may wait; if there are more, their senders wait.
const INBOX: usize = 4_096;
/// How often the model gets a tick without a screen.
pub const TICK: Duration = Duration::from_millis(50);

/// Messages come much more often than this: after such a gap replab itself stood still.
const STOOD_STILL_MS: u64 = 2_000;

#[derive(Debug)]
enum Order {
    Plan(usize, WriterPlan),
    Reads(usize, ReadOrders),
    Burst(usize, u32),
}

/// The servers that the user's own programs are routed to now, and the caller that asks for their addresses, if there is one.
type Lead = (Parts, Option<Caller>);

#[derive(Debug)]
struct Caller {
    asked: Asked,
    passfile: String,
    journal: Vec<String>,
}

/// The lab's screen, as other programs know it.
#[derive(Debug)]
pub struct Projector {
    /// Where the lesson stands in its class, if it is one.
    class: Option<Schedule>,
    /// What covers the cluster there, and takes the keys.
    shows: Option<&'static str>,
    /// The key that another program pressed last.
    pressed: Option<KeyInput>,
}

impl Projector {
    /// A screen that shows nothing but the lab.
    pub fn new(class: Option<Schedule>) -> Self {
        Self { class, shows: None, pressed: None }
    }
}

/// What [`Session::next`] took.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Came {
    /// The lab is over.
    Nothing,
    /// Routine messages only.
    Routine,
    /// Other messages, too.
    News,
}

/// A running lab.
#[derive(Debug)]
pub struct Session<R: Runtime> {
    /// The state of the lab.
    pub model: Lab,
    /// What all the lab's tasks share.
    pub lab: Arc<Context<R>>,
    inbox: mpsc::Receiver<Msg>,
    began: Instant,
    /// When the last message came.
    taken: Stamp,
    orders: mpsc::UnboundedSender<Order>,
    leads: mpsc::UnboundedSender<Lead>,
    /// Stops the heartbeat on the primary of each group.
    hearts: BTreeMap<usize, CancellationToken>,
    detector: Option<CancellationToken>,
    /// How often the nodes are probed for each group, in milliseconds.
    probes: BTreeMap<usize, u64>,
    /// The recording, if there is one.
    pub recorder: Option<Recorder>,
    /// The servers that the user's own programs were routed to last; None until one of them asks.
    parts: Option<Parts>,
    /// The socket for other programs of this user; None if it isn't open.
    socket: Option<CommandSocket>,
    /// Requests for the servers' addresses that came before there were any.
    early: Vec<Asked>,
    /// The screen; None without one.
    pub projector: Option<Projector>,
    /// Viewers in browsers, and the teacher's list.
    pub classroom: Classroom,
    /// The state at each tick, while an examiner follows it.
    states: watch::Sender<Arc<Lab>>,
}

impl<R: Runtime> Session<R> {
    /// Opens a lab and begins to make its nodes.
    pub fn open(runtime: R, key: TemplateKey, opening: Opening, recorder: Option<Recorder>) -> Result<Self> {
        let (out, inbox) = mpsc::channel(INBOX);
        let lab = Context::new(runtime, opening.lab.clone(), key, out.clone()).wrap_err("can't make passwords")?;
        lab.start_writers(opening.topology.groups().len()).wrap_err("can't start the writers")?;
        let lab = Arc::new(lab);
        observe::runtime_events::follow(&lab);
        observe::runtime_events::room(&lab);
        let (orders, taken) = mpsc::unbounded_channel();
        drive::count(&lab);
        drive::watch_walls(&lab);
        tokio::spawn(obey(Arc::clone(&lab), taken));
        // Not among the writers' orders, which must not wait: asking an engine for addresses takes its time.
        let (leads, led) = mpsc::unbounded_channel();
        tokio::spawn(lead(Arc::clone(&lab), led));
        let mut session = Self {
            model: Lab::default(),
            lab,
            inbox,
            began: Instant::now(),
            taken: Stamp(0),
            orders,
            leads,
            hearts: BTreeMap::new(),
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

    /// Opens the lab's socket in this folder.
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

    /// The lab for an examiner, who acts on it from a task of its own.
    pub fn cluster(&self) -> Cluster {
        self.states.send_replace(Arc::new(self.model.clone()));
        Cluster { states: self.states.subscribe(), out: self.lab.out.clone() }
    }

    /// The time since the lab began.
    pub fn now(&self) -> Stamp {
        Stamp(u64::try_from(self.began.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Updates the model with one message and starts its effects.
    pub fn take(&mut self, msg: Msg) {
        let at = self.now();
        let still = at.ms_since(std::mem::replace(&mut self.taken, at));
        if still >= STOOD_STILL_MS && self.model.shared.stage == Stage::Live {
            self.take_in(at, Msg::StoodStill(still));
        }
        let is_tick = msg == Msg::Tick;
        self.take_in(at, msg);
        if is_tick {
            if !self.states.is_closed() {
                self.states.send_replace(Arc::new(self.model.clone()));
            }
            let marks = self.recorder.as_ref().map_or(&[][..], |recorder| &recorder.reel.marks);
            self.classroom.follow(&self.model, marks, &self.lab.secrets());
        }
    }

    fn take_in(&mut self, at: Stamp, msg: Msg) {
        if let Some(recorder) = &mut self.recorder {
            recorder.take(&self.model, at, &msg);
        }
        // Writes come by the thousand and change nothing that a client waits for. A tick may.
        let routine = msg.is_routine() && msg != Msg::Tick;
        for effect in update(&mut self.model, at, msg) {
            self.carry_out(0, effect);
        }
        if self.parts.as_ref().is_some_and(|parts| *parts != parts_of(&self.model)) {
            self.lead(None);
        }
        if let Some(socket) = self.socket.as_mut().filter(|_| !routine) {
            socket.settle(&self.model);
            self.tell();
        }
        if self.model.shared.stage != Stage::Starting {
            for asked in std::mem::take(&mut self.early) {
                self.serve(asked);
            }
        }
    }

    /// Sends the presenter's notes to the programs that follow them.
    fn tell(&self) {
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
        socket.tell(notes);
    }

    /// Notes what covers the cluster on the screen. Returns the key that another program pressed there, once.
    pub fn at_the_projector(&mut self, shows: Option<&'static str>) -> Option<KeyInput> {
        let projector = self.projector.as_mut()?;
        let pressed = projector.pressed.take();
        if std::mem::replace(&mut projector.shows, shows) != shows {
            self.tell();
        }
        pressed
    }

    /// Gives the model a command of the user or of the lab itself.
    pub fn ask(&mut self, command: Command, origin: Origin) {
        let before = self.model.shared.journal.written();
        let is_examiners = self.model.shared.is_examiners(origin);
        self.take(Msg::Command(command.clone(), origin));
        let is_refused = self.model.shared.journal.since(before).next().is_some_and(|entry| entry.tone == Tone::Bad);
        if origin != Origin::Lab && !is_examiners && !is_refused {
            self.classroom.heard(&command);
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

    /// All nodes are probed as often as the group with the shortest interval wants it.
    fn probe(&mut self, group: usize, every_ms: Option<u64>) {
        match every_ms {
            Some(ms) => drop(self.probes.insert(group, ms)),
            None => drop(self.probes.remove(&group)),
        }
        let every = self.probes.values().min().copied().map(Duration::from_millis);
        if let Some(old) = self.detector.take() {
            old.cancel();
        }
        if let Some(every) = every {
            let stop = self.lab.end.child_token();
            tokio::spawn(drive::probe_all(Arc::clone(&self.lab), every, stop.clone()));
            self.detector = Some(stop);
        }
    }

    fn beat(&mut self, group: usize, node: Option<NodeName>) {
        if let Some(old) = self.hearts.remove(&group) {
            old.cancel();
        }
        if let Some(control) = node.and_then(|n| self.lab.control(&n).ok()) {
            let stop = self.lab.end.child_token();
            observe::beat(control, group, stop.clone());
            self.hearts.insert(group, stop);
        }
    }

    /// Waits for messages and takes all that are there.
    pub async fn next(&mut self) -> Came {
        const AT_ONCE: usize = 256;
        let mut messages = Vec::with_capacity(AT_ONCE);
        let count = tokio::select! {
            count = self.inbox.recv_many(&mut messages, AT_ONCE) => count,
            asked = asked(&mut self.socket) => {
                self.serve(asked);
                return Came::News;
            }
        };
        let news = messages.iter().any(|msg| !msg.is_routine());
        for msg in messages {
            self.take(msg);
        }
        match (count, news) {
            (0, _) => Came::Nothing,
            (_, false) => Came::Routine,
            (_, true) => Came::News,
        }
    }

    fn serve(&mut self, asked: Asked) {
        let Some(socket) = &mut self.socket else { return };
        match asked.wish.clone() {
            Wish::Command(command) => {
                let number = socket.note(command.clone(), asked, &self.model.shared);
                self.ask(command, Origin::Outside(number));
            }
            Wish::Env if self.model.shared.stage == Stage::Starting => self.early.push(asked),
            Wish::Env => match socket.keep(&self.lab.program_passfile()) {
                Ok(path) => {
                    let journal =
                        self.model.shared.journal.since(0).map(|entry| print::line(entry).trim_end().to_owned());
                    let passfile = path.to_string_lossy().into_owned();
                    let caller = Caller { asked, passfile, journal: journal.collect() };
                    self.lead(Some(caller));
                }
                Err(why) => asked.answer(Err(format!("can't keep a passfile: {why}"))),
            },
            Wish::Eject(folder) => asked.tell(eject::of_lab(&self.model, &folder)),
            Wish::Share(address) => asked.tell(self.classroom.share(&address)),
            Wish::Press(key) => asked.answer(match &mut self.projector {
                Some(projector) => {
                    projector.pressed = Some(key);
                    Ok(())
                }
                None => Err("this lab has no screen".to_owned()),
            }),
            Wish::Play(key) => {
                let before = self.model.shared.script.clone();
                self.take(Msg::Play(key));
                let moved = self.model.shared.script != before;
                asked.answer(if moved { Ok(()) } else { Err("no lesson takes that now".to_owned()) });
            }
        }
    }

    fn lead(&mut self, caller: Option<Caller>) {
        let parts = parts_of(&self.model);
        self.parts = Some(parts.clone());
        drop(self.leads.send((parts, caller)));
    }

    /// Ends the recording. Returns why it is incomplete, if `--record` asked for it.
    pub fn end_recording(&mut self) -> Option<String> {
        self.recorder.take().and_then(Recorder::finish)
    }

    /// Ends the lab and removes everything of it.
    pub async fn close(self) -> Result<()> {
        let lab = Arc::clone(&self.lab);
        self.drain_until(async move { drive::close(&lab).await }).await
    }

    /// Ends the lab but leaves its servers. Returns lines that say how to reach and how to remove them.
    pub async fn keep(self, folder: PathBuf) -> Result<Vec<String>> {
        let lab = Arc::clone(&self.lab);
        self.drain_until(async move { drive::keep_servers(&lab, &folder).await }).await
    }

    /// Empties the inbox until `work` is done, so that no sender waits. What nodes say while they are removed goes into no recording or report.
    async fn drain_until<T: Send + 'static>(
        mut self,
        work: impl Future<Output = Result<T, drive::Failure>> + Send + 'static,
    ) -> Result<T> {
        self.socket = None;
        self.recorder = None;
        let closing = tokio::spawn(work);
        tokio::pin!(closing);
        loop {
            tokio::select! {
                done = &mut closing => {
                    return done.wrap_err("closing the lab")?.map_err(|e| color_eyre::eyre::eyre!("{e}"));
                }
                Some(msg) = self.inbox.recv() => self.take(msg),
            }
        }
    }
}

/// The user's own programs reach the first group.
fn parts_of(lab: &Lab) -> Parts {
    let group = lab.first();
    // A primary that is frozen or cut off keeps its clients waiting, as it would without a lab.
    let standby = group.nodes.iter().find(|node| node.answers() && node.role() == Some(Role::Standby));
    Parts { primary: group.primary.clone(), standby: standby.map(|node| node.name.clone()) }
}

async fn asked(socket: &mut Option<CommandSocket>) -> Asked {
    match socket {
        Some(socket) => socket.next().await,
        None => pending().await,
    }
}

/// Passes orders on to writers and readers, with the current address of their target.
async fn obey<R: Runtime>(lab: Arc<Context<R>>, mut orders: mpsc::UnboundedReceiver<Order>) {
    while let Some(order) = orders.recv().await {
        match order {
            Order::Burst(group, n) => lab.burst(group, n),
            Order::Plan(group, plan) => lab.order(group, &plan).await,
            Order::Reads(group, orders) => lab.order_reads(group, &orders).await,
        }
    }
}

async fn lead<R: Runtime>(lab: Arc<Context<R>>, mut leads: mpsc::UnboundedReceiver<Lead>) {
    while let Some((parts, caller)) = leads.recv().await {
        let Some(Caller { asked, passfile, journal }) = caller else {
            lab.lead(&parts).await;
            continue;
        };
        asked.reply(match lab.addresses(&parts).await {
            Ok(all) => {
                let rows = client_programs::variables(&all, (LESSON_ROLE, DATABASE, &passfile));
                Reply { ok: true, journal, rows: rows.into_iter().map(Vec::from).collect(), ..Reply::default() }
            }
            Err(why) => Reply { error: Some(why.to_string()), ..Reply::default() },
        });
    }
}
