//! `replab notes`: the presenter's notes of a running lab, on a screen or as lines.

use std::time::Duration;

use color_eyre::eyre::Result;
use tokio::time::interval;

use crate::app::print::{print, print_for_reader};
use crate::app::screen::Screen;
use crate::app::signals::{self, Ended};
use crate::app::socket::{self, Ask};
use crate::app::socket_client::{self, Connection};
use crate::app::suspend;
use crate::cli::{Common, exit};
use crate::keys::{Key, KeyInput};
use crate::model::safe_text;
use crate::ui;
use crate::ui::notes::Notes;

/// How often to poll for the next lab.
const LOOK: Duration = Duration::from_millis(500);

/// Maps an input to a request: a key or text for the lab's screen, or a lesson navigation command.
fn asked_by(input: KeyInput, notes: Option<&Notes>) -> Option<Ask> {
    let key = match input {
        KeyInput::Key(key) => key,
        KeyInput::Paste(text) | KeyInput::Burst(text) => return Some(Ask::Paste(text)),
        _ => return None,
    };
    let act = |words: &str| Some(Ask::Do(words.to_owned()));
    if notes.is_some_and(|notes| notes.shows.is_some()) {
        return Some(Ask::Press(key.to_string()));
    }
    let chapter = notes.map_or(0, |notes| notes.chapter_number);
    match key {
        Key::Char(' ' | '.') | Key::Enter => act("next"),
        Key::Backspace => act("back"),
        Key::Char('H') => act("hint"),
        Key::Char(digit @ '1'..='9') => act(&format!("answer {digit}")),
        Key::Char('[') => act(&format!("chapter {}", chapter.max(1))),
        Key::Char(']') => act(&format!("chapter {}", chapter + 1)),
        Key::Char('Z' | 't' | 'J' | 'i' | 'N' | 'C' | 'U' | '?') | Key::Tab => Some(Ask::Press(key.to_string())),
        _ => None,
    }
}

/// Shows the notes until the user quits (false), or until the lab that the user named ends (true). Without such a name it waits for the next lab.
async fn on_screen(common: &Common, lab: Option<&str>, ended: &mut Ended) -> Result<bool> {
    let mut connection = if lab.is_some() { Some(Connection::open(lab, Ask::Notes).await?) } else { None };
    let mut screen = Screen::take(common)?;
    let (mut notes, mut why) = (None::<Notes>, String::new());
    let (mut clock, mut looks) = (interval(Duration::from_secs(1)), interval(LOOK));
    loop {
        screen.draw(|frame, view| match &connection {
            Some(connection) => ui::notes::render(frame, &connection.lab, notes.as_ref(), connection.age(), view),
            None => ui::notes::render_waiting(frame, &why, view),
        })?;
        let is_connected = connection.is_some();
        tokio::select! {
            received = async { connection.as_mut()?.notes().await }, if is_connected => match received {
                Some(now) => notes = now,
                None if lab.is_some() => return Ok(true),
                None => (connection, notes) = (None, None),
            },
            _ = looks.tick(), if !is_connected => match Connection::open(None, Ask::Notes).await {
                Ok(next) => connection = Some(next),
                Err(error) => why = error.to_string(),
            },
            _ = clock.tick() => {}
            input = screen.input(ended) => match input? {
                KeyInput::Key(Key::Ctrl('c')) => return Ok(false),
                KeyInput::Key(Key::Ctrl('z')) => drop(suspend::stop_job()?),
                KeyInput::Key(Key::Char('q') | Key::Esc) if notes.as_ref().is_none_or(|notes| notes.shows.is_none()) => return Ok(false),
                input => {
                    if let (Some(connection), Some(ask), false) = (&connection, asked_by(input, notes.as_ref()), common.read_only) {
                        socket_client::play(&connection.lab, ask).await;
                    }
                }
            },
        }
    }
}

/// `replab notes`: follows the current lesson. On a screen it continues with the next lab; in plain output it exits with its lab.
pub async fn notes(common: &Common, lab: Option<&str>) -> Result<u8> {
    let mut ended = signals::ended();
    let ended_lab = if !common.json && crate::app::on_terminal() {
        on_screen(common, lab, &mut ended).await?.then(|| lab.unwrap_or_default().to_owned())
    } else {
        let mut connection = Connection::open(lab, Ask::Notes).await?;
        signals::unless_ended(follow(common, &mut connection), &mut ended).await?;
        Some(connection.lab)
    };
    if let Some(lab) = ended_lab.filter(|_| !common.json && !common.quiet) {
        print(&format!("lab {} has ended\n", safe_text(&lab)))?;
    }
    Ok(exit::OK)
}

async fn follow(common: &Common, connection: &mut Connection) -> Result<()> {
    let mut title = None;
    while let Some(notes) = connection.notes().await {
        if common.json {
            print_for_reader(&socket::line(&notes))?;
            continue;
        }
        let Some(notes) = notes else {
            print_for_reader("no lesson is playing\n")?;
            continue;
        };
        if title.as_ref() != Some(&notes.title) {
            print_for_reader(&format!("{}\n", safe_text(&notes.title)))?;
            title = Some(notes.title.clone());
        }
        print_for_reader(&notes.lines(connection.age()))?;
    }
    Ok(())
}
