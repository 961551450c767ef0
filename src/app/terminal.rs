//! The event loops (keys, messages and frames) of the start menu, a running lab and a replay.

use std::any::Any;
use std::borrow::Cow;
use std::time::Duration;

use color_eyre::eyre::{Result, eyre};
use replab_cluster::LabStage;
use replab_cluster::command::CommandOrigin;
use replab_data::Stamp;
use replab_data::tone::Tone;
use replab_lab::Lab;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::Script;
use replab_observe::idle::IDLE_INTERVAL;
use replab_recording::RecordingIndex;
use replab_recording::keyframes::RecordingSource;
use replab_scenario::course::Course;
use replab_scenario::revision_between;
use replab_ui::View;
use replab_ui::input::bindings::TABLE;
use replab_ui::input::keys::{self, Intent, KeyInput, QuitMode, Seek};
use replab_ui::next_lesson::NextLesson;
use replab_ui::start_menu::{MenuTarget, StartIntent, StartMenu};
use replab_ui::windows::command::CommandWindow;
use replab_ui::windows::confirm::{ConfirmWindow, Confirmation};
use replab_ui::windows::help::HelpWindow;
use replab_ui::windows::share::ShareWindow;
use tokio::time::{Instant, sleep, sleep_until};

use self::idle::IdleTimer;
use self::screen::Screen;
use crate::app::class::share::default_route_ip;
use crate::app::headless::RunMode;
use crate::app::homework::describe_attempt_rule;
use crate::app::lesson_file::{FileFollower, Saved};
use crate::app::playhead::Playhead;
use crate::app::progress::{ProgressTracker, bookmark_to_resume};
use crate::app::recorder::Recorder;
use crate::app::sandboxes;
use crate::app::session::{LabSession, Projector};
use crate::app::signals::ShutdownSignal;
use crate::cli::GlobalOptions;

mod background;
mod idle;
pub(super) mod inputs;
mod pane_keys;
mod programs;
pub(super) mod screen;
pub(super) mod suspend;
pub(super) mod tty;

/// How often the model gets a tick, and the clock on the screen moves.
const TICK: Duration = Duration::from_millis(100);
/// The shortest time between two frames.
const MIN_FRAME_INTERVAL: Duration = Duration::from_millis(33);
/// The frame interval while only routine messages arrive: drawing is an idle lab's main cost.
const ROUTINE_FRAME_INTERVAL: Duration = Duration::from_millis(150);
/// The frame interval while no operation runs: the servers aren't sampled more often.
const QUIET_FRAME_INTERVAL: Duration = Duration::from_millis(250);

/// How far before the present the history view starts.
const STEP_BACK_US: u64 = 5_000_000;

/// Shows the start menu until something is chosen; None if the user quits.
pub(super) async fn choose_from_start_menu(
    common: &GlobalOptions,
    mut menu: StartMenu,
    shutdown: &mut ShutdownSignal,
) -> Result<Option<MenuTarget>> {
    let mut screen = Screen::enter(common)?;
    // The windows here belong to no lab.
    let no_lab = Lab::default();
    loop {
        screen.draw(|frame, view| replab_ui::start_menu::render(frame, &menu, view))?;
        let input = screen.next_input_or_shutdown(shutdown).await?;
        if !screen.view.windows.is_empty() {
            screen.view.handle_input(&no_lab, input);
            continue;
        }

        match menu.handle_input(screen.size(), &input) {
            Some(StartIntent::Help) => screen.view.windows.push(Box::new(HelpWindow::new(TABLE))),
            Some(StartIntent::Open(target)) => return Ok(Some(target)),
            Some(StartIntent::Quit) => return Ok(None),
            Some(StartIntent::Redraw) => {
                let _ = screen.redraw();
            }
            Some(StartIntent::Suspend) => {
                if let Ok(Some(why)) = suspend::suspend_process_group() {
                    let warning = (Tone::Warn, why.to_owned());
                    menu.notes.retain(|note| *note != warning);
                    menu.notes.push(warning);
                }
            }
            None => {}
        }
    }
}

/// Tells the view what stays the same for as long as the lab runs.
fn prepare_view(view: &mut View, lab: &Lab, mode: &RunMode, course: &Course) -> Result<()> {
    view.keep = mode.keep;
    view.class.clone_from(&mode.class);
    view.agenda.clone_from(&mode.agenda);
    if let Some(script) = lab.lesson() {
        if script.hand_in.is_some() {
            view.attempt_rule = Some(describe_attempt_rule(course));
            view.hands_in_automatically = mode.hands_in_automatically;
        }
        if mode.class.is_none() {
            view.lesson_number = course.lesson_of(&script.name).map(|lesson| lesson.number);
        }
    } else if !lab.shared.read_only {
        let has_readers = lab.first_group().readers.first.is_some();
        sandboxes::prepare_view(view, &lab.shared.topology, has_readers)?;
    }
    Ok(())
}

/// Shows a lab until the user leaves it. The `notice` stays until the first key.
pub(super) async fn show_lab_until_quit(
    common: &GlobalOptions,
    mode: &RunMode,
    session: &mut LabSession,
    notice: Option<(Tone, String)>,
    mut file: Option<FileFollower>,
    shutdown: &mut ShutdownSignal,
) -> Result<QuitMode> {
    let course = common.open_course()?;
    let mut screen = Screen::enter(common)?;
    prepare_view(&mut screen.view, &session.lab, mode, &course)?;
    if let Some((tone, text)) = notice {
        screen.view.show_toast(tone, text);
    }

    session.projector = Some(Projector {
        class: mode.class.clone(),
        ..Projector::default()
    });
    let mut live = LiveScreen {
        screen,
        session,
        past: None,
    };
    let idle_mode = live.session.context.idle_mode.clone();
    let mut idle_timer = IdleTimer::new();
    let mut clock = idle_mode.interval(TICK);
    let mut drawn_at = Instant::now();
    let mut next_frame_at = drawn_at;
    let mut progress = ProgressTracker::new(&live.session.lab, &course);
    let next_in_course = match live.session.lab.lesson() {
        Some(script) => NextLesson::in_course(&course, script, mode.on_core_path),
        None => NextLesson::default(),
    };
    // A class follows its own plan.
    let mut bookmark_to_offer = match live.session.lab.lesson() {
        Some(script) if mode.class.is_none() => bookmark_to_resume(script, &course),
        _ => None,
    };
    let mut must_start_autoplay = mode.autoplay;
    let mut start_point = mode.from.as_deref();
    // The offer to resume states the rule itself.
    let mut must_state_rule = live.screen.view.attempt_rule.is_some() && bookmark_to_offer.is_none();

    loop {
        if live.session.lab.shared.stage == LabStage::Live && std::mem::take(&mut must_state_rule) {
            live.screen
                .view
                .add_to_toast(course.attempt.unwrap_or_default().describe());
        }
        if let Some(bookmark) = bookmark_to_offer.take_if(|_| live.session.lab.shared.stage == LabStage::Live) {
            live.screen.view.windows.push(Box::new(ConfirmWindow {
                question: Confirmation::Resume(Box::new(bookmark)),
                choice: 0,
            }));
        }
        // The earlier bookmark stays until the learner has decided.
        if bookmark_to_offer.is_none() && !live.is_offering_to_resume() {
            if let Some(from) = start_point.take() {
                live.start_at(from);
            }
            live.save_progress(&mut progress, &course);
            if std::mem::take(&mut must_start_autoplay) {
                live.session.handle_message(Msg::Play(Playback::Auto));
            }
        }
        if mode.autoplay
            && let Some(next) = live.next_lesson_in_autoplay()
        {
            return Ok(QuitMode::Next(next));
        }

        idle_mode.set(idle_timer.has_expired(&live.session.lab) && !live.session.has_other_observers());

        if std::mem::take(&mut live.screen.programs.has_new_echo) || Instant::now() >= next_frame_at {
            live.update_next_lesson(&course, &progress, &next_in_course);
            live.draw()?;
            drawn_at = Instant::now();
            next_frame_at = drawn_at + live.time_until_next_frame();
        }

        let overlay = live.screen.view.overlay_name();
        let can_reload = live.session.lab.lesson().is_some_and(Script::accepts_revision);
        let input = match live.session.sync_overlay_take_remote_key(overlay) {
            Some(input) => live.screen.route_remote_input(input),
            None => tokio::select! {
                is_notable = live.session.handle_next_messages() => {
                    if is_notable {
                        next_frame_at = drawn_at + MIN_FRAME_INTERVAL;
                    }
                    continue;
                }
                () = clock.tick() => {
                    live.session.handle_message(Msg::Tick);
                    continue;
                }
                Some(saved) = async { file.as_mut()?.next_save().await }, if can_reload => {
                    live.reload(saved);
                    next_frame_at = drawn_at + MIN_FRAME_INTERVAL;
                    continue;
                }
                () = sleep_until(next_frame_at) => continue,
                input = live.screen.next_input_or_shutdown(shutdown) => input?,
            },
        };

        idle_timer.restart();
        next_frame_at = drawn_at + MIN_FRAME_INTERVAL;
        if let Some(quit_mode) = live.handle_key(input)? {
            return Ok(quit_mode);
        }
    }
}

/// The lab as it is on the screen: live, at an earlier text, or at a moment of its recording.
fn shown_lab<'a>(session: &'a LabSession, past: Option<&'a Playhead>) -> Cow<'a, Lab> {
    match past {
        Some(playhead) => Cow::Borrowed(playhead.lab()),
        None => session.text_screens.shown(&session.lab),
    }
}

/// The screen of the running lab.
struct LiveScreen<'a> {
    screen: Screen,
    session: &'a mut LabSession,
    /// The position in the lab's recording, while the screen shows the past.
    past: Option<Playhead>,
}

impl LiveScreen<'_> {
    fn is_offering_to_resume(&self) -> bool {
        // The question whether to quit may lie on top of it.
        let windows = self.screen.view.windows.iter();
        let mut questions = windows.filter_map(|window| (&**window as &dyn Any).downcast_ref::<ConfirmWindow>());
        questions.any(|window| matches!(window.question, Confirmation::Resume(_)))
    }

    fn update_next_lesson(&mut self, course: &Course, progress: &ProgressTracker, next_in_course: &NextLesson) {
        let Some(script) = self.session.lab.lesson() else {
            return;
        };
        self.screen.view.next_lesson = match self.session.classroom.planned_lesson_after(script, course) {
            Some(planned) => planned,
            None if progress.has_another_cause => NextLesson::AnotherCause,
            None => next_in_course.clone(),
        };
    }

    /// `from` was validated, but the lesson may have other texts on this version of PostgreSQL.
    fn start_at(&mut self, from: &str) {
        let Some(script) = self.session.lab.script() else {
            return;
        };
        match replab_scenario::step_to_start_at(script, from) {
            Ok(step) => self.session.handle_message(Msg::Play(Playback::StartAt(step))),
            Err(why) => self.screen.view.show_toast(Tone::Warn, why),
        }
    }

    fn reload(&mut self, saved: Saved) {
        self.screen.view.file_error = saved.as_ref().err().cloned();
        let Ok(saved) = saved else { return };
        let playing = self.session.lab.lesson();
        let Some(revision) = playing.and_then(|playing| revision_between(playing, &saved.script, saved.needs_new_lab))
        else {
            return;
        };

        self.session.classroom.follow_revision(&revision, &saved.script);
        self.session.handle_message(Msg::Revise(Box::new(revision)));
    }

    fn save_progress(&mut self, progress: &mut ProgressTracker, course: &Course) {
        // After a crash, a hand-in must show every result that the progress file has.
        let flush_recording = || {
            if let Some(recorder) = &mut self.session.recorder {
                recorder.flush();
            }
        };
        if let Some(warning) = progress.record_position(&self.session.lab, course, flush_recording) {
            self.screen.view.show_toast(Tone::Warn, warning);
        }
        self.screen.view.saved_progress = progress.status;
        if self.screen.view.class.is_none() {
            self.screen.view.stage_status.clone_from(&progress.stage_status);
        }
    }

    /// The class's next lesson, once autoplay has finished this one and the presenter isn't looking at something else.
    fn next_lesson_in_autoplay(&self) -> Option<String> {
        let view = &self.screen.view;
        let script = self.session.lab.script()?;
        let has_finished = script.is_over() && script.playback.results.iter().all(|result| result.ok);
        let is_unattended = script.playback.autoplay_since.is_some() && view.windows.is_empty() && self.past.is_none();
        if !has_finished || !is_unattended {
            return None;
        }
        view.class.as_ref()?.next.clone()
    }

    fn draw(&mut self) -> Result<()> {
        let view = &mut self.screen.view;
        if self.session.classroom.sync_view(view) && view.top_window::<ShareWindow>().is_none() {
            view.windows.push(Box::new(ShareWindow::default()));
        }
        view.hand_in_error = self
            .session
            .recorder
            .as_ref()
            .and_then(Recorder::hand_in_error)
            .map(str::to_owned);
        view.terminals.needs_consent = self.session.needs_shell_consent();
        view.sync_with_sandbox(&self.session.lab);
        self.screen.programs.start_requested(&self.session.lab, view);
        self.advance_playback();
        self.screen.draw_lab(&shown_lab(self.session, self.past.as_ref()))
    }

    /// The time until the next frame, unless a notable message or a key arrives.
    fn time_until_next_frame(&self) -> Duration {
        match &self.past {
            Some(playhead) if playhead.is_playing() => MIN_FRAME_INTERVAL,
            _ if self.session.context.idle_mode.is_on() => IDLE_INTERVAL,
            _ if self.session.lab.shared.ops.is_empty() => QUIET_FRAME_INTERVAL,
            _ => ROUTINE_FRAME_INTERVAL,
        }
    }

    /// Handles a key. Returns how the user quits, if they do.
    fn handle_key(&mut self, input: KeyInput) -> Result<Option<QuitMode>> {
        let intent = self
            .screen
            .handle_key(&shown_lab(self.session, self.past.as_ref()), input)?;
        match intent {
            Some(Intent::Command(command)) => _ = self.session.submit(command, CommandOrigin::User),
            Some(Intent::Resume(bookmark)) => self.session.handle_message(Msg::Resume(bookmark)),
            Some(Intent::Play(key)) => self.session.handle_message(Msg::Play(key)),
            Some(Intent::Past) => self.apply_playback_control(None),
            Some(Intent::Seek(control)) => self.apply_playback_control(Some(control)),
            Some(Intent::Share(address)) => self.share_or_prompt_for_address(&address),
            Some(Intent::AllowShell(command)) => {
                self.session.has_shell_consent = true;
                if let Some(command) = command {
                    _ = self.session.submit(command, CommandOrigin::User);
                }
            }
            Some(Intent::Stuck) => self.session.classroom.toggle_stuck_flag(),
            Some(Intent::Quit(quit_mode)) => return Ok(Some(quit_mode)),
            _ => {}
        }
        self.screen
            .programs
            .start_requested(&self.session.lab, &mut self.screen.view);
        Ok(None)
    }

    /// Advances playback while the past is shown.
    fn advance_playback(&mut self) {
        self.screen.view.past = None;
        let Some(playhead) = &mut self.past else { return };
        let Some(recorder) = &self.session.recorder else { return };

        match playhead.advance(&recorder.index, &recorder.file) {
            Ok(()) => self.screen.view.past = Some(playhead.playback_status(&recorder.index, true)),
            Err(why) => self.abort_playback(why),
        }
    }

    /// Enters the past (None), seeks in it, or returns to the present.
    fn apply_playback_control(&mut self, control: Option<Seek>) {
        let Some(recorder) = &mut self.session.recorder else {
            self.screen
                .view
                .show_toast(Tone::Warn, "not now: this lab isn't being recorded; the log says why");
            return;
        };

        // Flush only when the latest position is requested: each flush writes a chunk, and keyframes are spaced by
        // chunk count.
        if matches!(control, None | Some(Seek::End)) {
            recorder.flush();
        }

        self.screen.view.keep_latest_incidents(&self.session.lab);
        let index = &recorder.index;
        let source = &recorder.file;
        let moved = match (control, self.past.take()) {
            (Some(Seek::Leave), _) => Ok(None),
            (Some(control), Some(mut playhead)) => playhead
                .apply_playback_control(control, index, source)
                .map(|()| Some(playhead)),
            _ => {
                // Start slightly before the present, so that the user immediately sees that it is not live.
                let start = Stamp(index.last_message_at().0.saturating_sub(STEP_BACK_US));
                Playhead::paused_at(index, source, start).map(Some)
            }
        };

        match moved {
            Ok(past) => self.past = past,
            Err(why) => self.abort_playback(why),
        }

        self.advance_playback();
    }

    fn abort_playback(&mut self, why: String) {
        self.past = None;
        self.screen
            .view
            .show_toast(Tone::Bad, unreadable_recording_error(why).to_string());
    }

    /// Without an address the prompt suggests one: the user chooses where the lab listens.
    fn share_or_prompt_for_address(&mut self, address: &str) {
        let classroom = &self.session.classroom;
        let view = &mut self.screen.view;
        match classroom.set_sharing_address(address) {
            // The window with the address opens instead.
            Ok(_) if classroom.class_status().is_some() => {}
            Ok(message) => view.show_toast(Tone::Good, message),
            Err(_) if address.is_empty() => {
                let suggestion = format!("{} {}", keys::SHARE, default_route_ip());
                view.windows.push(Box::new(CommandWindow::with_text(suggestion)));
            }
            Err(why) => view.show_toast(Tone::Bad, why),
        }
    }
}

/// Shows a recording, whose last state is `end`, until the user quits.
pub(super) async fn show_recording(
    common: &GlobalOptions,
    source: &impl RecordingSource,
    index: &RecordingIndex,
    end: &Lab,
    shutdown: &mut ShutdownSignal,
) -> Result<()> {
    let mut screen = Screen::enter(common)?;
    screen.view.keep_latest_incidents(end);
    let mut playhead = Playhead::paused_at(index, source, Stamp(0)).map_err(unreadable_recording_error)?;
    // A headless run didn't stop at its texts, so nobody could read them.
    let is_for_reader = end.lesson().is_none_or(|script| script.interactive);
    let start = if is_for_reader || index.texts.is_empty() {
        Seek::Play
    } else {
        Seek::Text { forward: true }
    };
    playhead
        .apply_playback_control(start, index, source)
        .map_err(unreadable_recording_error)?;
    if let Some(warning) = index.warning() {
        screen.view.show_toast(Tone::Bad, warning);
    }

    loop {
        playhead.advance(index, source).map_err(unreadable_recording_error)?;
        screen.view.past = Some(playhead.playback_status(index, false));
        screen.draw_lab(playhead.lab())?;
        let input = tokio::select! {
            input = screen.next_input_or_shutdown(shutdown) => input?,
            () = sleep(MIN_FRAME_INTERVAL), if playhead.is_playing() => continue,
        };

        match screen.handle_key(playhead.lab(), input)? {
            Some(Intent::Seek(Seek::Leave) | Intent::Quit(_)) => return Ok(()),
            Some(Intent::Seek(control)) => {
                playhead
                    .apply_playback_control(control, index, source)
                    .map_err(unreadable_recording_error)?;
            }
            _ => {}
        }
    }
}

fn unreadable_recording_error(why: String) -> color_eyre::Report {
    eyre!("the recording can't be read: {why}")
}
