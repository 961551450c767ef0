//! The screen: takes and restores the terminal, shows the start menu, and runs a lab's loop of keys, messages and frames.

use std::io::{self, BufWriter};
use std::path::Path;
use std::time::Duration;

use color_eyre::eyre::{Result, WrapErr, eyre};
use crossterm::clipboard::CopyToClipboard;
use crossterm::cursor::Show;
use crossterm::event::{DisableBracketedPaste, DisableMouseCapture, EnableBracketedPaste, EnableMouseCapture};
use crossterm::style::{Attribute, Print, SetAttribute};
use crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode};
use crossterm::{execute, queue};
use ratatui::backend::CrosstermBackend;
use ratatui::layout::Rect;
use ratatui::{Frame, Terminal};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use crate::app::eject;
use crate::app::inputs::{Inputs, Typed};
use crate::app::past::Winder;
use crate::app::plain::Manner;
use crate::app::progress::Keeper;
use crate::app::session::{Came, Projector, Session};
use crate::app::share::{Classroom, own_address};
use crate::app::signals::Ended;
use crate::app::suspend::{self, Job, Jobs};
use crate::app::tty::Tty;
use crate::cli::{Common, exit};
use crate::keys::{self, Intent, KeyInput, QuitHow, Wind};
use crate::model::Stamp;
use crate::model::commands::Origin;
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::Msg;
use crate::recording::Reel;
use crate::recording::keyframes::Film;
use crate::runtime::Runtime;
use crate::ui::bindings::TABLE;
use crate::ui::start_menu::{Opens, StartIntent, StartMenu};
use crate::ui::windows::command::CommandWindow;
use crate::ui::windows::help::HelpWindow;
use crate::ui::windows::share::ShareWindow;
use crate::ui::{self, ColourMode, Glyphs, Shade, View};

/// How often the model gets a tick, and the clock on the screen moves.
const TICK: Duration = Duration::from_millis(100);
/// The shortest time between two frames.
const FRAME: Duration = Duration::from_millis(33);
/// The time between two frames while only routine messages come: drawing is what an idle lab costs most.
const CALM: Duration = Duration::from_millis(150);
/// The same while no operation runs: the servers aren't sampled more often.
const IDLE: Duration = Duration::from_millis(250);

/// The past is first shown this long before now.
const STEP_BACK_US: u64 = 5_000_000;

/// How the screen was left.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Left {
    /// By the user.
    Quit(QuitHow),
    /// The terminal is gone.
    Gone,
    /// By a signal with this exit code.
    Signal(u8),
}

/// The terminal, taken for the screen. Restored on drop, also after a panic.
pub(super) struct Screen {
    terminal: Terminal<CrosstermBackend<BufWriter<Tty>>>,
    tty: Tty,
    inputs: Inputs,
    jobs: Jobs,
    /// The terminal is restored for now: nothing is drawn.
    away: bool,
    /// A frame was left out, because the terminal hasn't taken the one before.
    is_behind: bool,
}

impl Screen {
    pub(super) fn take() -> Result<Self> {
        // Under NO_COLOR crossterm drops bold and reverse too; the screen leaves out its colours itself.
        crossterm::style::force_color_output(true);
        let tty = Tty::open().wrap_err("can't open the terminal")?;
        let (hook, panic_tty) = (std::panic::take_hook(), tty.clone());
        std::panic::set_hook(Box::new(move |info| {
            give_back(&panic_tty, "");
            hook(info);
        }));
        take(&tty).wrap_err("can't take the terminal")?;
        let terminal = Terminal::new(CrosstermBackend::new(BufWriter::new(tty.clone())))?;
        Ok(Self { terminal, tty, inputs: Inputs::begin(), jobs: Jobs::begin(), away: false, is_behind: false })
    }

    /// The user's next input; None when the terminal is gone.
    pub(super) async fn input(&mut self) -> Option<KeyInput> {
        loop {
            tokio::select! {
                typed = self.inputs.next() => match typed? {
                    Typed::Burst(text) => return Some(KeyInput::Burst(text)),
                    Typed::Event(event) => {
                        if let Some(input) = keys::from_event(&event) {
                            return Some(input);
                        }
                    }
                },
                job = self.jobs.next() => match job {
                    Job::Stop => self.stop().ok()?,
                    Job::GoOn => {
                        self.take_again().ok()?;
                        return Some(self.resized());
                    }
                },
                () = self.tty.idle(), if self.is_behind => {
                    self.is_behind = false;
                    return Some(self.resized());
                }
            }
        }
    }

    /// Restores the terminal and stops this process. SIGCONT takes the terminal again.
    fn stop(&mut self) -> io::Result<()> {
        if !suspend::can_go_on() {
            return Ok(());
        }
        self.away = true;
        give_back(&self.tty, &format!("replab is stopped: `fg`, or `kill -CONT {}`, goes on\r\n", std::process::id()));
        suspend::stop()
    }

    /// After a stop, another program may have changed the terminal's modes.
    fn take_again(&mut self) -> io::Result<()> {
        disable_raw_mode()?;
        take(&self.tty)?;
        self.away = false;
        self.draw_anew()
    }

    /// Redraws everything. Not by ratatui's `clear`: that asks the terminal for the cursor's position, and a lost answer would end the lab.
    fn draw_anew(&mut self) -> io::Result<()> {
        let (width, height) = self.size();
        self.terminal.resize(Rect::new(0, 0, width, height))
    }

    /// Draws, unless the terminal is restored or hasn't taken the last frame yet; then [`Self::input`] tells when to draw again.
    pub(super) fn draw(&mut self, draw: impl FnOnce(&mut Frame)) -> io::Result<()> {
        self.is_behind = !self.tty.is_idle()?;
        if self.away || self.is_behind { Ok(()) } else { self.terminal.draw(draw).map(|_| ()) }
    }

    /// An input that makes every screen redraw.
    fn resized(&self) -> KeyInput {
        let (width, height) = self.size();
        KeyInput::Resized(width, height)
    }

    pub(super) fn size(&self) -> (u16, u16) {
        self.terminal.size().map_or((80, 24), |s| (s.width, s.height))
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _hook = std::panic::take_hook();
        give_back(&self.tty, "");
        self.tty.close();
    }
}

fn take(tty: &Tty) -> io::Result<()> {
    enable_raw_mode()?;
    execute!(tty.clone(), EnterAlternateScreen, EnableMouseCapture, EnableBracketedPaste)
}

/// If a part of it fails, the rest is still tried. `said` is part of the last bytes: a terminal that doesn't read may have no room for more.
fn give_back(tty: &Tty, said: &str) {
    let mut last = Vec::new();
    // The last frame may have been cut off before its colours were reset.
    let plain = SetAttribute(Attribute::Reset);
    drop(queue!(last, plain, DisableBracketedPaste, DisableMouseCapture, LeaveAlternateScreen, Show, Print(said)));
    tty.finish(&last);
    drop(disable_raw_mode());
}

pub(super) fn view(common: &Common, size: (u16, u16)) -> View {
    let set = |name: &str| std::env::var(name).unwrap_or_default();
    let colours = if common.no_color || !set("NO_COLOR").is_empty() {
        ColourMode::None
    } else {
        ColourMode::told(&set("TERM"), &set("COLORTERM"))
    };
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].map(set).into_iter().find(|v| !v.is_empty()).unwrap_or_default();
    let utf8 = locale.to_ascii_lowercase().replace('-', "").contains("utf8");
    let shade = common.theme.shade(Shade::told(&set("COLORFGBG")));
    View { glyphs: Glyphs::told(&set("TERM"), utf8 && !common.ascii), size, ..View::new(colours, shade) }
}

/// Shows the start menu until something is chosen; else returns the exit code to leave with.
pub async fn choose(common: &Common, mut menu: StartMenu, ended: &mut Ended) -> Result<Result<Opens, u8>> {
    let mut screen = Screen::take()?;
    let mut view = view(common, screen.size());
    // The windows here belong to no lab.
    let none = Lab::default();
    loop {
        // A terminal that can't be written to is gone, here and below: SIGHUP may come later.
        if screen.draw(|frame| ui::start_menu::render(frame, &menu, &view)).is_err() {
            return Ok(Err(exit::HUNG_UP));
        }
        let input = tokio::select! {
            input = screen.input() => input,
            code = &mut *ended => return Ok(Err(code)),
        };
        let Some(input) = input else { return Ok(Err(exit::HUNG_UP)) };
        if !view.windows.is_empty() {
            view.key(&none, input);
            continue;
        }
        match menu.key(screen.size(), &input) {
            Some(StartIntent::Help) => view.windows.push(Box::new(HelpWindow::new(TABLE))),
            Some(StartIntent::Open(opens)) => return Ok(Ok(opens)),
            Some(StartIntent::Quit) => return Ok(Err(exit::OK)),
            Some(StartIntent::Redraw) => drop(screen.draw_anew()),
            Some(StartIntent::Suspend) => {
                let why = suspend::ask().ok().flatten().map(|why| (Tone::Warn, why.to_owned()));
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
    manner: &Manner,
    session: &mut Session<R>,
    ended: &mut Ended,
) -> Result<Left> {
    let mut screen = Screen::take()?;
    let class = manner.class.clone();
    let mut view = View { keep: manner.keep, class: class.clone(), ..view(common, screen.size()) };
    session.projector = Some(Projector::new(class));
    let mut clock = interval(TICK);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = Instant::now();
    let mut due = last;
    let mut past: Option<Winder> = None;
    let mut keeper = Keeper::default();
    loop {
        if let Some(said) = keeper.look(&session.model.shared) {
            view.say(Tone::Warn, said);
        }
        if Instant::now() >= due {
            if session.classroom.on_screen(&mut view) && view.top::<ShareWindow>().is_none() {
                view.windows.push(Box::new(ShareWindow::default()));
            }
            follow_time(&mut past, session, &mut view);
            let lab = past.as_ref().map_or(&session.model, Winder::model);
            view.turn_over(lab);
            if screen.draw(|frame| ui::render(frame, lab, &view)).is_err() {
                return Ok(Left::Gone);
            }
            last = Instant::now();
            let plays = past.as_ref().is_some_and(Winder::is_playing);
            due = last
                + if plays {
                    FRAME
                } else if session.model.shared.ops.is_empty() {
                    IDLE
                } else {
                    CALM
                };
        }
        let input = if let Some(input) = session.at_the_projector(view.covered_by()) {
            input
        } else {
            tokio::select! {
                came = session.next() => {
                    if came == Came::News {
                        due = last + FRAME;
                    }
                    continue;
                }
                _ = clock.tick() => {
                    session.take(Msg::Tick);
                    continue;
                }
                () = sleep_until(due) => continue,
                input = screen.input() => match input {
                    Some(input) => input,
                    None => return Ok(Left::Gone),
                },
                code = &mut *ended => return Ok(Left::Signal(code)),
            }
        };
        due = last + FRAME;
        let lab = past.as_ref().map_or(&session.model, Winder::model);
        match view.key(lab, input) {
            None => {}
            Some(intent @ (Intent::Past | Intent::Wind(_))) => wind(&mut past, session, &mut view, &intent),
            Some(Intent::Suspend) => suspend_or_say(&mut view)?,
            Some(Intent::Eject(folder)) => eject_shown(lab, &folder, &mut view),
            Some(Intent::Share(address)) => share(&session.classroom, &address, &mut view),
            Some(intent) => {
                if let Some(left) = obey(session, &mut screen, intent).unwrap_or(Some(Left::Gone)) {
                    return Ok(left);
                }
            }
        }
    }
}

/// Plays the past on, while it is shown.
fn follow_time<R: Runtime>(past: &mut Option<Winder>, session: &mut Session<R>, view: &mut View) {
    let (Some(winder), Some(recorder)) = (past.as_mut(), session.recorder.as_mut()) else {
        view.past = None;
        return;
    };
    if let Err(why) = winder.go_on(&recorder.reel, &recorder.film) {
        *past = None;
        view.past = None;
        return view.say(Tone::Bad, format!("the recording can't be read: {why}"));
    }
    view.past = Some(winder.told(&recorder.reel, true));
}

/// Enters the past, moves in it, or returns to now.
fn wind<R: Runtime>(past: &mut Option<Winder>, session: &mut Session<R>, view: &mut View, intent: &Intent) {
    let Some(recorder) = session.recorder.as_mut() else {
        return view.say(Tone::Warn, "not now: this lab is not recorded; the log says why");
    };
    // Only if the last moment is asked for: each flush makes a part of the file, and keyframes come every so many parts.
    if matches!(intent, Intent::Past | Intent::Wind(Wind::End)) {
        recorder.flush();
    }
    let (reel, film) = (&recorder.reel, &recorder.film);
    let done = match (intent, past.as_mut()) {
        (Intent::Wind(Wind::Leave), _) => {
            *past = None;
            Ok(())
        }
        (Intent::Wind(move_), Some(winder)) => winder.wind(*move_, reel, film),
        // A little before now, so that the user sees at once that it is another moment.
        _ => Winder::at(reel, film, Stamp(reel.end().0.saturating_sub(STEP_BACK_US))).map(|there| *past = Some(there)),
    };
    if let Err(why) = done {
        *past = None;
        view.say(Tone::Bad, format!("the recording can't be read: {why}"));
    }
    follow_time(past, session, view);
}

/// Shows a recording until it is left.
pub async fn replay(
    common: &Common,
    film: &impl Film,
    reel: &Reel,
    damage: Option<String>,
    ended: &mut Ended,
) -> Result<u8> {
    let mut screen = Screen::take()?;
    let mut view = view(common, screen.size());
    let failed = |why: String| eyre!("the recording can't be read: {why}");
    let mut winder = Winder::at(reel, film, Stamp(0)).map_err(failed)?;
    winder.wind(Wind::Play, reel, film).map_err(failed)?;
    if let Some(why) = damage {
        view.say(Tone::Bad, why);
    }
    loop {
        winder.go_on(reel, film).map_err(failed)?;
        view.past = Some(winder.told(reel, false));
        view.turn_over(winder.model());
        if screen.draw(|frame| ui::render(frame, winder.model(), &view)).is_err() {
            return Ok(exit::HUNG_UP);
        }
        let input = tokio::select! {
            input = screen.input() => input,
            () = tokio::time::sleep(FRAME), if winder.is_playing() => continue,
            code = &mut *ended => return Ok(code),
        };
        let Some(input) = input else { return Ok(exit::HUNG_UP) };
        match view.key(winder.model(), input) {
            None => {}
            Some(Intent::Wind(Wind::Leave) | Intent::Quit(_)) => return Ok(exit::OK),
            Some(Intent::Wind(move_)) => winder.wind(move_, reel, film).map_err(failed)?,
            Some(Intent::Suspend) => suspend_or_say(&mut view)?,
            Some(Intent::Eject(folder)) => eject_shown(winder.model(), &folder, &mut view),
            Some(other) => aside(&mut screen, other)?,
        }
    }
}

fn eject_shown(lab: &Lab, folder: &str, view: &mut View) {
    match eject::of_lab(lab, Path::new(folder)) {
        Ok(told) => view.say(Tone::Good, told),
        Err(why) => view.say(Tone::Bad, why),
    }
}

/// Without an address the prompt suggests one: the person chooses where the lab listens.
fn share(classroom: &Classroom, address: &str, view: &mut View) {
    match classroom.share(address) {
        // The window of the address opens.
        Ok(_) if classroom.room().is_some() => {}
        Ok(told) => view.say(Tone::Good, told),
        Err(_) if address.is_empty() => {
            view.windows.push(Box::new(CommandWindow::with(format!("{} {}", keys::SHARE, own_address()))));
        }
        Err(why) => view.say(Tone::Bad, why),
    }
}

fn suspend_or_say(view: &mut View) -> io::Result<()> {
    if let Some(why) = suspend::ask()? {
        view.say(Tone::Warn, why);
    }
    Ok(())
}

/// Carries out what a key asks. Returns how the screen is left, if it is.
fn obey<R: Runtime>(session: &mut Session<R>, screen: &mut Screen, intent: Intent) -> io::Result<Option<Left>> {
    match intent {
        Intent::Command(command) => session.ask(command, Origin::You),
        Intent::Play(key) => session.take(Msg::Play(key)),
        Intent::Stuck => session.classroom.toggle_stuck(),
        Intent::Quit(how) => return Ok(Some(Left::Quit(how))),
        other => aside(screen, other)?,
    }
    Ok(None)
}

/// Carries out what concerns the terminal alone.
fn aside(screen: &mut Screen, intent: Intent) -> io::Result<()> {
    match intent {
        Intent::Redraw => screen.draw_anew(),
        Intent::Copy(text) => execute!(screen.tty, CopyToClipboard::to_clipboard_from(text)),
        Intent::Mouse(true) => execute!(screen.tty, EnableMouseCapture),
        Intent::Mouse(false) => execute!(screen.tty, DisableMouseCapture),
        Intent::Command(_)
        | Intent::Play(_)
        | Intent::Quit(_)
        | Intent::Past
        | Intent::Wind(_)
        | Intent::Suspend
        | Intent::Share(_)
        | Intent::Stuck
        | Intent::Eject(_) => Ok(()),
    }
}
