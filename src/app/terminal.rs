//! The event loops (keys, messages and frames) of the start menu, a running lab and a replay.

use std::time::Duration;

use color_eyre::eyre::{Result, eyre};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, sleep_until};

use crate::app::past::Playhead;
use crate::app::plain::RunMode;
use crate::app::progress::Tracker;
use crate::app::screen::Screen;
use crate::app::session::{Projector, Session};
use crate::app::share::own_address;
use crate::app::signals::Ended;
use crate::app::suspend;
use crate::cli::Common;
use crate::keys::{self, Intent, KeyInput, QuitHow, Wind};
use crate::model::commands::Origin;
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::Msg;
use crate::model::{Lab, Stamp};
use crate::recording::Reel;
use crate::recording::keyframes::Film;
use crate::runtime::Runtime;
use crate::ui;
use crate::ui::bindings::TABLE;
use crate::ui::start_menu::{Opens, StartIntent, StartMenu};
use crate::ui::windows::command::CommandWindow;
use crate::ui::windows::help::HelpWindow;
use crate::ui::windows::share::ShareWindow;

/// How often the model gets a tick, and the clock on the screen moves.
const TICK: Duration = Duration::from_millis(100);
/// The shortest time between two frames.
const FRAME: Duration = Duration::from_millis(33);
/// The frame interval while only routine messages arrive: drawing is an idle lab's main cost.
const CALM: Duration = Duration::from_millis(150);
/// The same while no operation runs: the servers aren't sampled more often.
const IDLE: Duration = Duration::from_millis(250);

/// How far before the present the history view starts.
const STEP_BACK_US: u64 = 5_000_000;

/// Shows the start menu until something is chosen; None if the user quits.
pub async fn choose(common: &Common, mut menu: StartMenu, ended: &mut Ended) -> Result<Option<Opens>> {
    let mut screen = Screen::take(common)?;
    // The windows here belong to no lab.
    let none = Lab::default();
    loop {
        screen.draw(|frame, view| ui::start_menu::render(frame, &menu, view))?;
        let input = screen.input(ended).await?;
        if !screen.view.windows.is_empty() {
            screen.view.key(&none, input);
            continue;
        }
        match menu.key(screen.size(), &input) {
            Some(StartIntent::Help) => screen.view.windows.push(Box::new(HelpWindow::new(TABLE))),
            Some(StartIntent::Open(opens)) => return Ok(Some(opens)),
            Some(StartIntent::Quit) => return Ok(None),
            Some(StartIntent::Redraw) => drop(screen.draw_anew()),
            Some(StartIntent::Suspend) => {
                let why = suspend::stop_job().ok().flatten().map(|why| (Tone::Warn, why.to_owned()));
                menu.notes.retain(|note| Some(note) != why.as_ref());
                menu.notes.extend(why);
            }
            None => {}
        }
    }
}

/// Shows a lab until the user leaves it.
pub async fn show<R: Runtime>(
    common: &Common,
    mode: &RunMode,
    session: &mut Session<R>,
    ended: &mut Ended,
) -> Result<QuitHow> {
    let mut screen = Screen::take(common)?;
    (screen.view.keep, screen.view.class) = (mode.keep, mode.class.clone());
    session.projector = Some(Projector { class: mode.class.clone(), ..Projector::default() });
    let mut live = LiveScreen { screen, session, past: None };
    let mut clock = interval(TICK);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut drawn = Instant::now();
    let mut due = drawn;
    let mut progress = Tracker::default();
    loop {
        if let Some(warning) = progress.look(&live.session.model.shared) {
            live.screen.view.say(Tone::Warn, warning);
        }
        if Instant::now() >= due {
            live.draw()?;
            drawn = Instant::now();
            due = drawn + live.frame_time();
        }
        let input = match live.session.projector_key(live.screen.view.covered_by()) {
            Some(input) => input,
            None => tokio::select! {
                has_news = live.session.next() => {
                    if has_news {
                        due = drawn + FRAME;
                    }
                    continue;
                }
                _ = clock.tick() => {
                    live.session.take(Msg::Tick);
                    continue;
                }
                () = sleep_until(due) => continue,
                input = live.screen.input(ended) => input?,
            },
        };
        due = drawn + FRAME;
        if let Some(how) = live.key(input)? {
            return Ok(how);
        }
    }
}

/// The screen of the running lab.
struct LiveScreen<'a, R: Runtime> {
    screen: Screen,
    session: &'a mut Session<R>,
    /// The position in the lab's recording, while the screen shows the past.
    past: Option<Playhead>,
}

impl<R: Runtime> LiveScreen<'_, R> {
    fn draw(&mut self) -> Result<()> {
        let view = &mut self.screen.view;
        if self.session.classroom.on_screen(view) && view.top::<ShareWindow>().is_none() {
            view.windows.push(Box::new(ShareWindow::default()));
        }
        self.play_past();
        self.screen.draw_lab(self.past.as_ref().map_or(&self.session.model, Playhead::model))
    }

    /// The time until the next frame, unless a notable message or a key arrives.
    fn frame_time(&self) -> Duration {
        match &self.past {
            Some(playhead) if playhead.is_playing() => FRAME,
            _ if self.session.model.shared.ops.is_empty() => IDLE,
            _ => CALM,
        }
    }

    /// Handles a key. Returns how the user quits, if they do.
    fn key(&mut self, input: KeyInput) -> Result<Option<QuitHow>> {
        let lab = self.past.as_ref().map_or(&self.session.model, Playhead::model);
        match self.screen.key(lab, input)? {
            Some(Intent::Command(command)) => self.session.ask(command, Origin::You),
            Some(Intent::Play(key)) => self.session.take(Msg::Play(key)),
            Some(Intent::Past) => self.wind(None),
            Some(Intent::Wind(wind)) => self.wind(Some(wind)),
            Some(Intent::Share(address)) => self.share(&address),
            Some(Intent::Stuck) => self.session.classroom.toggle_stuck(),
            Some(Intent::Quit(how)) => return Ok(Some(how)),
            _ => {}
        }
        Ok(None)
    }

    /// Advances playback while the past is shown.
    fn play_past(&mut self) {
        self.screen.view.past = None;
        let (Some(playhead), Some(recorder)) = (&mut self.past, &self.session.recorder) else { return };
        match playhead.go_on(&recorder.reel, &recorder.film) {
            Ok(()) => self.screen.view.past = Some(playhead.position(&recorder.reel, true)),
            Err(why) => self.give_up_past(why),
        }
    }

    /// Enters the past (None), seeks in it, or returns to the present.
    fn wind(&mut self, wind: Option<Wind>) {
        let Some(recorder) = &mut self.session.recorder else {
            return self.screen.view.say(Tone::Warn, "not now: this lab is not recorded; the log says why");
        };
        // Flush only when the latest position is requested: each flush writes a chunk, and keyframes are spaced by chunk count.
        if matches!(wind, None | Some(Wind::End)) {
            recorder.flush();
        }
        let (reel, film) = (&recorder.reel, &recorder.film);
        let moved = match (wind, self.past.take()) {
            (Some(Wind::Leave), _) => Ok(None),
            (Some(wind), Some(mut playhead)) => playhead.wind(wind, reel, film).map(|()| Some(playhead)),
            // Start slightly before the present, so that the user immediately sees that it is not live.
            _ => Playhead::at(reel, film, Stamp(reel.end().0.saturating_sub(STEP_BACK_US))).map(Some),
        };
        match moved {
            Ok(past) => self.past = past,
            Err(why) => self.give_up_past(why),
        }
        self.play_past();
    }

    fn give_up_past(&mut self, why: String) {
        self.past = None;
        self.screen.view.say(Tone::Bad, unreadable(why).to_string());
    }

    /// Without an address the prompt suggests one: the user chooses where the lab listens.
    fn share(&mut self, address: &str) {
        let (classroom, view) = (&self.session.classroom, &mut self.screen.view);
        match classroom.share(address) {
            // The window with the address opens instead.
            Ok(_) if classroom.room().is_some() => {}
            Ok(sentence) => view.say(Tone::Good, sentence),
            Err(_) if address.is_empty() => {
                view.windows.push(Box::new(CommandWindow::with(format!("{} {}", keys::SHARE, own_address()))));
            }
            Err(why) => view.say(Tone::Bad, why),
        }
    }
}

/// Shows a recording until the user quits.
pub async fn replay(common: &Common, film: &impl Film, reel: &Reel, ended: &mut Ended) -> Result<()> {
    let mut screen = Screen::take(common)?;
    let mut playhead = Playhead::at(reel, film, Stamp(0)).map_err(unreadable)?;
    playhead.wind(Wind::Play, reel, film).map_err(unreadable)?;
    if let Some(why) = &reel.damage {
        screen.view.say(Tone::Bad, why.clone());
    }
    loop {
        playhead.go_on(reel, film).map_err(unreadable)?;
        screen.view.past = Some(playhead.position(reel, false));
        screen.draw_lab(playhead.model())?;
        let input = tokio::select! {
            input = screen.input(ended) => input?,
            () = sleep(FRAME), if playhead.is_playing() => continue,
        };
        match screen.key(playhead.model(), input)? {
            Some(Intent::Wind(Wind::Leave) | Intent::Quit(_)) => return Ok(()),
            Some(Intent::Wind(wind)) => playhead.wind(wind, reel, film).map_err(unreadable)?,
            _ => {}
        }
    }
}

fn unreadable(why: String) -> color_eyre::Report {
    eyre!("the recording can't be read: {why}")
}
