//! `replab notes`: the presenter's notes of a running lab, on a screen or as lines.

use std::time::Duration;

use color_eyre::eyre::{Result, bail};
use replab_data::escape_control_chars;
use replab_ui::class::notes::Notes;
use replab_ui::input::keys::{Key, KeyInput};
use tokio::time::interval;

use crate::app::class::share::seat;
use crate::app::print::{print, print_or_exit};
use crate::app::signals::{self, ShutdownSignal};
use crate::app::socket::{self, RequestBody};
use crate::app::socket_client::{self, LabConnection};
use crate::app::terminal::screen::Screen;
use crate::app::terminal::suspend;
use crate::cli::{GlobalOptions, UsageError, exit};

/// How often to poll for the next lab.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Maps an input to a request: a key or text for the lab's screen, or a lesson navigation command.
fn request_for_key(input: KeyInput, notes: Option<&Notes>) -> Option<RequestBody> {
    let key = match input {
        KeyInput::Key(key) => key,
        KeyInput::Paste(text) | KeyInput::Burst(text) => return Some(RequestBody::Paste(text)),
        _ => return None,
    };
    let command = |words: &str| Some(RequestBody::Do(words.to_owned()));
    if notes.is_some_and(|notes| notes.overlay.is_some()) {
        return Some(RequestBody::Press(key.to_string()));
    }

    let chapter = notes.map_or(0, |notes| notes.chapter_number);
    match key {
        // A presenter's remote sends its keys to whichever window has the focus.
        Key::Char(' ' | 'I') | Key::PageDown | Key::PageUp => Some(RequestBody::Press(key.to_string())),
        Key::Backspace => command("back"),
        Key::Char('H') => command("hint"),
        Key::Char(digit @ '1'..='9') => command(&format!("choose {digit}")),
        Key::Char('[') => command(&format!("chapter {}", chapter.max(1))),
        Key::Char(']') => command(&format!("chapter {}", chapter + 1)),
        Key::Char('Z' | 't' | 'J' | 'i' | 'N' | 'C' | 'U' | '?') | Key::Tab | Key::Esc => {
            Some(RequestBody::Press(key.to_string()))
        }
        _ => None,
    }
}

/// Why the notes screen was closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NotesEnd {
    UserQuit,
    LabEnded,
}

/// `previous` is the lab that the notes have followed, and the time at which it ended.
async fn connect_to_next_lab(previous: Option<&(LabConnection, jiff::Timestamp)>) -> Result<LabConnection> {
    match previous {
        Some((lab, ended)) => lab.open_next_notes(*ended).await,
        None => LabConnection::open(None, RequestBody::Notes).await,
    }
}

/// Shows the notes until the user quits, or until the lab that the user named ends. Without such a name it waits for
/// the next lab.
async fn show_notes_until_quit_or_end(
    common: &GlobalOptions,
    lab: Option<&str>,
    shutdown: &mut ShutdownSignal,
) -> Result<NotesEnd> {
    let mut connection = if lab.is_some() {
        Some(LabConnection::open(lab, RequestBody::Notes).await?)
    } else {
        None
    };
    let mut screen = Screen::enter(common)?;
    let mut notes = None::<Notes>;
    let mut previous = None;
    let mut connect_error = String::new();
    let mut clock = interval(Duration::from_secs(1));
    let mut polls = interval(POLL_INTERVAL);

    loop {
        screen.draw(|frame, view| match &connection {
            Some(connection) => {
                replab_ui::class::notes::render(frame, &connection.lab, notes.as_ref(), connection.lab_age_us(), view);
            }
            None => replab_ui::class::notes::render_waiting(frame, &connect_error, view),
        })?;

        let is_connected = connection.is_some();
        let has_overlay = notes.as_ref().is_some_and(|notes| notes.overlay.is_some());
        tokio::select! {
            received = async { connection.as_mut()?.next_presenter_notes().await }, if is_connected => match received {
                Some(latest) => notes = latest,
                None if lab.is_some() => return Ok(NotesEnd::LabEnded),
                None => {
                    previous = connection.take().map(|ended| (ended, jiff::Timestamp::now()));
                    notes = None;
                }
            },
            _ = polls.tick(), if !is_connected => match connect_to_next_lab(previous.as_ref()).await {
                Ok(next) => connection = Some(next),
                Err(error) => connect_error = error.to_string(),
            },
            _ = clock.tick() => {}
            input = screen.next_input_or_shutdown(shutdown) => match input? {
                KeyInput::Key(Key::Ctrl('c')) => return Ok(NotesEnd::UserQuit),
                KeyInput::Key(Key::Ctrl('z')) => {
                    suspend::suspend_process_group()?;
                }
                KeyInput::Key(Key::Char('q')) if !has_overlay => return Ok(NotesEnd::UserQuit),
                input => {
                    if !common.read_only
                        && let Some(connection) = &connection
                        && let Some(request) = request_for_key(input, notes.as_ref())
                    {
                        socket_client::send_request_ignoring_reply(&connection.lab, request).await;
                    }
                }
            },
        }
    }
}

/// `replab notes`: follows the current lesson. On a screen it continues with the next lab; in plain output it exits
/// with its lab.
pub(crate) async fn run_notes_command(common: &GlobalOptions, lab: Option<&str>) -> Result<u8> {
    if seat::belongs_to_student() {
        bail!(UsageError(
            "in a hosted class, only the logins in TEACHERS can open the presenter's notes".to_owned()
        ));
    }

    let mut shutdown = signals::install_shutdown_handlers();
    let ended_lab = if !common.json && crate::app::is_interactive_terminal() {
        if show_notes_until_quit_or_end(common, lab, &mut shutdown).await? == NotesEnd::UserQuit {
            return Ok(exit::OK);
        }
        lab.unwrap_or_default().to_owned()
    } else {
        let mut connection = LabConnection::open(lab, RequestBody::Notes).await?;
        signals::run_until_shutdown(print_notes_until_lab_ends(common, &mut connection), &mut shutdown).await?;
        connection.lab
    };

    if !common.json && !common.quiet {
        print(&format!("lab {} has ended\n", escape_control_chars(&ended_lab)))?;
    }
    Ok(exit::OK)
}

async fn print_notes_until_lab_ends(common: &GlobalOptions, connection: &mut LabConnection) -> Result<()> {
    let mut title = None;
    while let Some(notes) = connection.next_presenter_notes().await {
        if common.json {
            print_or_exit(&socket::json_line(&notes))?;
            continue;
        }

        let Some(notes) = notes else {
            print_or_exit("no lesson is playing\n")?;
            continue;
        };

        if title.as_ref() != Some(&notes.title) {
            print_or_exit(&format!("{}\n", escape_control_chars(&notes.title)))?;
            title = Some(notes.title.clone());
        }

        print_or_exit(&notes.to_plain_text(connection.lab_age_us()))?;
    }
    Ok(())
}
