//! A running lab: receives messages, updates the model and executes its effects, both for the TUI and in headless mode.

mod effects;
mod endpoints;
mod requests;
mod shell_activity;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use color_eyre::eyre::{Result, WrapErr, eyre};
use replab_cluster::LabStage;
use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_data::event::Event;
use replab_data::nodes::sample::Observation;
use replab_data::{NodeName, Stamp};
use replab_drive::{Context, RoleHolders};
use replab_lab::messages::{LabConfig, Msg};
use replab_lab::{Lab, Submitted, apply};
use replab_lesson::playback::Playback;
use replab_lesson::script::Script;
use replab_pg::overload;
use replab_pg::secret::TemplateKey;
use replab_recording::PasswordMask;
use replab_runtime::AnyRuntime;
use replab_ui::class::Schedule;
use replab_ui::input::keys::KeyInput;
use tokio::sync::{mpsc, watch};
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::sync::DropGuard;

use self::effects::{WorkloadRequest, forward_workload_requests};
use self::endpoints::{Routing, route_application_endpoints, routing_targets};
use crate::app::class::share::{Classroom, seat};
use crate::app::exam::examiner::LabHandle;
use crate::app::recorder::Recorder;
use crate::app::socket::{CommandSocket, PendingRequest};
use crate::app::text_screens::TextScreens;

/// Capacity of the message queue; senders wait when it is full.
const INBOX_CAPACITY: usize = 4_096;
/// How often the model gets a tick without a screen.
pub const TICK: Duration = Duration::from_millis(50);

/// Messages arrive much more often than this, so such a gap means that replab itself was stalled.
const STALL_THRESHOLD_MS: u64 = 2_000;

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
pub struct LabSession {
    pub lab: Lab,
    pub text_screens: TextScreens,
    /// State shared by all of the lab's tasks.
    pub context: Arc<Context>,
    inbox: mpsc::Receiver<Event>,
    started: Instant,
    /// When the last message arrived.
    last_message_at: Stamp,
    /// The same by the wall clock.
    last_message_time: jiff::Timestamp,
    /// The shells' count of inputs at the last tick.
    shell_inputs: u64,
    workload_tx: mpsc::UnboundedSender<WorkloadRequest>,
    routings: mpsc::UnboundedSender<Routing>,
    /// Stops the heartbeat on the primary of each group.
    heartbeats: BTreeMap<usize, DropGuard>,
    /// Stops the readings of the watched query.
    watch: Option<DropGuard>,
    /// Stops the queries for the marked write.
    search_for_write: Option<DropGuard>,
    /// Stops the probes of the failure detectors.
    detector: Option<DropGuard>,
    /// How often the nodes are probed for each group, in milliseconds.
    probe_intervals_ms: BTreeMap<usize, u64>,
    pub recorder: Option<Recorder>,
    passwords: PasswordMask,
    /// The servers that client applications were last routed to; None until one asks for addresses.
    targets: Option<RoleHolders>,
    /// The control socket; None if it isn't open.
    socket: Option<CommandSocket>,
    /// Requests for the servers' addresses or for a shell that arrived during startup.
    pending_env_requests: Vec<PendingRequest>,
    /// Whether shells may run even in a stranger's lesson: the user has agreed, or this is a seat of a hosted class.
    pub has_shell_consent: bool,
    /// The screen; None without one.
    pub projector: Option<Projector>,
    /// Viewers in browsers, and the teacher's list.
    pub classroom: Classroom,
    /// The state at each tick, while an examiner follows it.
    states: watch::Sender<Arc<Lab>>,
}

impl LabSession {
    /// Opens a lab and starts creating its nodes.
    pub fn open(
        runtime: AnyRuntime,
        key: TemplateKey,
        lab_config: LabConfig,
        recorder: Option<Recorder>,
    ) -> Result<Self> {
        let (out, inbox) = mpsc::channel(INBOX_CAPACITY);
        let context =
            Context::new(runtime, lab_config.lab.clone(), key, out.clone()).wrap_err("can't generate passwords")?;
        context
            .start_writers(lab_config.topology.groups().len())
            .wrap_err("can't start the writers")?;
        let context = Arc::new(context);

        replab_drive::runtime_events::forward_events(&context);
        replab_drive::runtime_events::watch_disk_space(&context);
        replab_drive::watch_store(&context);
        tokio::spawn(context.shutdown.clone().run_until_cancelled_owned(overload::monitor()));
        let (workload_tx, workload_rx) = mpsc::unbounded_channel();
        replab_drive::spawn_traffic_reporter(&context);
        replab_drive::watch_for_firewalls(&context);
        tokio::spawn(forward_workload_requests(Arc::clone(&context), workload_rx));

        // Separate from the workload queue, which must not block: asking an engine for addresses is slow.
        let (routings, routed) = mpsc::unbounded_channel();
        tokio::spawn(route_application_endpoints(Arc::clone(&context), routed));

        let lab_passwords = context.secrets().map(|secret| secret.reveal().to_owned());
        let passwords = PasswordMask::with_lab_passwords(lab_passwords.into());
        let mut session = Self {
            lab: Lab::default(),
            text_screens: TextScreens::default(),
            context,
            inbox,
            started: Instant::now(),
            last_message_at: Stamp(0),
            shell_inputs: 0,
            last_message_time: jiff::Timestamp::now(),
            workload_tx,
            routings,
            heartbeats: BTreeMap::new(),
            watch: None,
            search_for_write: None,
            detector: None,
            probe_intervals_ms: BTreeMap::new(),
            recorder,
            passwords,
            targets: None,
            socket: None,
            pending_env_requests: Vec::new(),
            has_shell_consent: seat::login().is_some(),
            projector: None,
            classroom: Classroom::default(),
            states: watch::Sender::default(),
        };
        session.handle_message(Msg::Open(Box::new(lab_config)));
        Ok(session)
    }

    /// A handle for an examiner, which controls the lab from its own task.
    pub(crate) fn lab_handle(&self) -> LabHandle {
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

    /// Whether something besides the screen depends on timely samples: a failure detector, an examiner or viewers.
    pub(crate) fn has_other_observers(&self) -> bool {
        self.detector.is_some() || !self.states.is_closed() || self.classroom.is_sharing()
    }

    /// Whether the user has to agree before a shell may run.
    pub(crate) fn needs_shell_consent(&self) -> bool {
        let is_untrusted = |lesson: &Script| lesson.limits_learner_sql && !lesson.has_consent;
        !self.has_shell_consent && self.lab.lesson().is_some_and(is_untrusted)
    }

    /// The time since the lab started.
    pub fn now(&self) -> Stamp {
        Stamp(u64::try_from(self.started.elapsed().as_micros()).unwrap_or(u64::MAX))
    }

    /// Updates the model with one message and starts its effects.
    pub fn handle_message(&mut self, msg: Msg) {
        let at = self.time_of_next_message();
        let is_tick = msg == Msg::Tick;
        // What was typed just before the request must not cancel it.
        if msg == Msg::Play(Playback::Test) {
            self.report_shell_activity(at);
        }
        self.record_and_apply_message(at, msg);
        if is_tick {
            self.report_shell_activity(at);
            self.report_typing_in_turn(at);
            if !self.states.is_closed() {
                self.states.send_replace(Arc::new(self.lab.clone()));
            }
            let marks = self.recorder.as_ref().map_or(&[][..], |recorder| &recorder.index.marks);
            self.classroom
                .publish_lab_updates(&self.lab, &self.text_screens, marks, &self.context.secrets());
        }
    }

    /// The time now. If replab was stalled since the last message, or is running late, the model learns that first.
    fn time_of_next_message(&mut self) -> Stamp {
        let at = self.now();
        let gap_ms = at.ms_since(std::mem::replace(&mut self.last_message_at, at));
        let time = jiff::Timestamp::now();
        let wall_gap = time.duration_since(std::mem::replace(&mut self.last_message_time, time));
        let slept_ms = u64::try_from(wall_gap.as_millis()).unwrap_or(0).saturating_sub(gap_ms);
        if slept_ms >= STALL_THRESHOLD_MS {
            self.record_and_apply_message(at, Msg::Slept(slept_ms));
        }
        if gap_ms >= STALL_THRESHOLD_MS && self.lab.shared.stage == LabStage::Live {
            self.record_and_apply_message(at, Msg::Stalled(gap_ms));
        }

        let is_overloaded = overload::is_overloaded();
        if is_overloaded != self.lab.shared.is_overloaded && self.lab.shared.stage == LabStage::Live {
            self.record_and_apply_message(at, Msg::Observed(Observation::Overloaded(is_overloaded)));
        }
        at
    }

    /// Applies a message without passwords, and starts its effects. Returns the answer if it is a command.
    fn apply_masked_message(&mut self, at: Stamp, msg: Msg) -> Option<Submitted> {
        // Writes arrive by the thousand and change nothing that a socket client waits for, but a tick may.
        let is_routine = msg.can_delay_redraw() && msg != Msg::Tick;
        if let Msg::Play(_) = msg {
            self.text_screens.copy(&self.lab);
        }
        let applied = match &mut self.recorder {
            Some(recorder) => recorder.record_and_apply(&mut self.lab, at, msg),
            None => apply(&mut self.lab, at, msg, None),
        };

        if self.lab.shared.stage == LabStage::Live
            && let Some(recorder) = &mut self.recorder
        {
            recorder.replace_earlier_file();
        }
        if self.projector.is_some() {
            self.text_screens.follow(&self.lab);
        }
        self.follow_update(applied.effects, is_routine);
        applied.submitted
    }

    fn record_and_apply_message(&mut self, at: Stamp, mut msg: Msg) {
        self.passwords.mask(&mut msg);
        self.apply_masked_message(at, msg);
    }

    /// Starts the effects of an update, and answers those who have waited for it.
    fn follow_update(&mut self, effects: Vec<Effect>, is_routine: bool) {
        for effect in effects {
            self.execute_effect(0, effect);
        }

        if let Some(targets) = &self.targets
            && *targets != routing_targets(&self.lab)
        {
            self.update_endpoint_routing(None);
        }

        if !is_routine && let Some(socket) = &mut self.socket {
            socket.reply_to_finished_commands(&self.lab);
            self.send_presenter_notes();
        }

        if self.lab.shared.stage != LabStage::Starting {
            for request in std::mem::take(&mut self.pending_env_requests) {
                self.serve_socket_request(request);
            }
        }
    }

    /// Submits a command. The journal reports a refusal too, so a caller that shows it may ignore the result.
    pub fn submit(&mut self, mut command: Command, origin: CommandOrigin) -> Submitted {
        self.passwords.mask_command(&mut command);
        let is_from_exam = self.lab.shared.is_from_exam(origin);
        // The task may have begun since the last tick.
        self.classroom.sync_pair(&self.lab);

        let at = self.time_of_next_message();
        let answer = self.apply_masked_message(at, Msg::Command(command.clone(), origin));
        let submitted = answer.unwrap_or_else(|| unreachable!("every command is answered"));

        if origin != CommandOrigin::Lab && !is_from_exam && submitted.is_ok() {
            self.classroom.record_command(&command);
        }
        submitted
    }

    /// Waits for a socket request or a batch of messages, and handles it. Returns whether the screen should be redrawn
    /// without delay.
    pub async fn handle_next_messages(&mut self) -> bool {
        const BATCH_SIZE: usize = 256;
        let mut events = Vec::with_capacity(BATCH_SIZE);
        tokio::select! {
            // The inbox never closes: `self.context` has a sender.
            _ = self.inbox.recv_many(&mut events, BATCH_SIZE) => {}
            Some(request) = async { self.socket.as_mut()?.next_request().await } => {
                self.serve_socket_request(request);
                return true;
            }
        }

        let mut is_notable = false;
        for msg in events.into_iter().map(Msg::from) {
            is_notable |= !msg.can_delay_redraw();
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

    /// Closes the lab and removes all its resources.
    pub async fn close(self) -> Result<()> {
        let context = Arc::clone(&self.context);
        self.drain_inbox_until(async move { replab_drive::tear_down_lab(&context).await })
            .await
    }

    /// Closes the lab but leaves its servers running. Returns instructions for reaching and removing them.
    pub async fn close_keeping_servers(self, dir: PathBuf) -> Result<Vec<String>> {
        let context = Arc::clone(&self.context);
        let warn =
            |name| format!("{name} was made by hand: if it connects through the lab's links, it will stop working");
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

        let closing = async move { replab_drive::close_lab_keeping_servers(&context, &dir).await };
        let instructions = self.drain_inbox_until(closing).await?;
        Ok([warnings, instructions].concat())
    }

    /// Empties the inbox until `work` is done, so that no sender waits. Messages from nodes being removed are not
    /// recorded or reported.
    async fn drain_inbox_until<T: Send + 'static>(
        mut self,
        work: impl Future<Output = Result<T, replab_drive::Failure>> + Send + 'static,
    ) -> Result<T> {
        self.socket = None;
        self.recorder = None;
        let mut closing = tokio::spawn(work);
        loop {
            tokio::select! {
                done = &mut closing => return done.wrap_err("closing the lab")?.map_err(|why| eyre!("{why}")),
                Some(event) = self.inbox.recv() => self.handle_message(event.into()),
            }
        }
    }
}
