//! `replab notes`: the presenter's notes of a running lab, on a screen or as lines.

use std::future::pending;
use std::time::Duration;

use color_eyre::eyre::Result;
use tokio::time::interval;

use crate::app::print::{print, tell};
use crate::app::signals::{self, Ended};
use crate::app::socket::{self, Ask};
use crate::app::socket_client::{self, Line};
use crate::app::suspend;
use crate::app::terminal::{Screen, view};
use crate::cli::{Common, exit};
use crate::keys::{Key, KeyInput};
use crate::model::safe_text;
use crate::ui;
use crate::ui::notes::Notes;

/// Time between two looks for the next lab.
const LOOK: Duration = Duration::from_millis(500);

/// What a key asks of the lab: a key of its screen, or what moves the lesson.
fn asked_by(key: Key, notes: Option<&Notes>) -> Option<Ask> {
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

/// Shows the notes until the user or a signal ends this (the exit code), or until the lab that the user named ends (None). Without such a
/// name it waits for the next lab.
async fn on_screen(common: &Common, lab: Option<&str>, ended: &mut Ended) -> Result<Option<u8>> {
    let mut line = if lab.is_some() { Some(Line::open(lab, Ask::Notes).await?) } else { None };
    let mut screen = Screen::take()?;
    let view = view(common, screen.size());
    let (mut notes, mut why) = (None::<Notes>, String::new());
    let (mut clock, mut looks) = (interval(Duration::from_secs(1)), interval(LOOK));
    loop {
        let drawn = match &line {
            Some(line) => screen.draw(|frame| ui::notes::render(frame, &line.lab, notes.as_ref(), line.age(), &view)),
            None => screen.draw(|frame| ui::notes::render_waiting(frame, &why, &view)),
        };
        if drawn.is_err() {
            return Ok(Some(exit::HUNG_UP));
        }
        tokio::select! {
            received = next_notes(&mut line) => match received {
                Some(now) => notes = now,
                None if lab.is_some() => return Ok(None),
                None => (line, notes) = (None, None),
            },
            _ = looks.tick(), if line.is_none() => match Line::open(None, Ask::Notes).await {
                Ok(next) => line = Some(next),
                Err(error) => why = error.to_string(),
            },
            _ = clock.tick() => {}
            input = screen.input() => match (input, &line) {
                (Some(KeyInput::Key(Key::Ctrl('c'))), _) => return Ok(Some(exit::OK)),
                (Some(KeyInput::Key(Key::Ctrl('z'))), _) => drop(suspend::ask()?),
                (Some(KeyInput::Key(Key::Char('q') | Key::Esc)), _) if notes.as_ref().is_none_or(|notes| notes.shows.is_none()) => {
                    return Ok(Some(exit::OK));
                }
                (Some(KeyInput::Key(key)), Some(line)) => {
                    if let Some(ask) = asked_by(key, notes.as_ref()).filter(|_| !common.read_only) {
                        socket_client::play(&line.lab, ask).await;
                    }
                }
                (Some(KeyInput::Paste(text) | KeyInput::Burst(text)), Some(line)) if !common.read_only => {
                    socket_client::play(&line.lab, Ask::Paste(text)).await;
                }
                (Some(_), _) => {}
                (None, _) => return Ok(Some(exit::HUNG_UP)),
            },
            code = &mut *ended => return Ok(Some(code)),
        }
    }
}

async fn next_notes(line: &mut Option<Line>) -> Option<Option<Notes>> {
    match line {
        Some(line) => line.notes().await,
        None => pending().await,
    }
}

/// `replab notes`: follows the lesson that plays. On a screen it goes on with the next lab; as lines it ends with its lab.
pub async fn notes(common: &Common, lab: Option<&str>) -> Result<u8> {
    let mut ended = signals::ended();
    let (code, lab) = if !common.json && crate::app::on_terminal() {
        (on_screen(common, lab, &mut ended).await?, lab.unwrap_or_default().to_owned())
    } else {
        let mut line = Line::open(lab, Ask::Notes).await?;
        tokio::select! {
            followed = follow(common, &mut line) => followed?,
            code = &mut ended => return Ok(code),
        }
        (None, line.lab)
    };
    if code.is_none() && !common.json && !common.quiet {
        print(&format!("lab {} has ended\n", safe_text(&lab)))?;
    }
    Ok(code.unwrap_or(exit::OK))
}

async fn follow(common: &Common, line: &mut Line) -> Result<()> {
    let mut title = None;
    while let Some(notes) = line.notes().await {
        if common.json {
            tell(&socket::line(&notes))?;
            continue;
        }
        let Some(notes) = notes else {
            tell("no lesson plays\n")?;
            continue;
        };
        if title.as_ref() != Some(&notes.title) {
            tell(&format!("{}\n", safe_text(&notes.title)))?;
            title = Some(notes.title.clone());
        }
        tell(&notes.lines(line.age()))?;
    }
    Ok(())
}
