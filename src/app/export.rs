//! `replab export`: a recording as a film for asciinema, one screen as SVG, a page for a browser, or the user's own commands as a scenario.

use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, bail, eyre};
use ratatui::backend::{Backend as _, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use serde_json::json;

use crate::app::page::{self, page};
use crate::app::past::position;
use crate::app::print::{complain, print};
use crate::app::replay::{self, Shown};
use crate::cli::{Common, ExportWords, UsageError, exit};
use crate::model::{Lab, Stamp};
use crate::recording::{self, Player, as_scenario};
use crate::scenario::draft::Entry;
use crate::ui::past::PACE;
use crate::ui::view::{Medium, Past};
use crate::ui::{self, ColourMode, Shade, View};

const FRAME_MS: u64 = 100;
/// Seconds that each picture of an animated SVG is shown.
const SHOWN_S: u32 = 4;
/// A scenario whose pauses are longer than this in all, in seconds, gets a hint.
const LONG_REST: u64 = 60;
const STANDARD_OUTPUT: &str = "-";
/// The columns and rows of a picture.
const SIZE: (u16, u16) = (100, 30);

/// `replab export`.
pub fn run(common: &Common, words: &ExportWords) -> Result<u8> {
    if words.out.is_some() && words.svg.len() > 1 && !words.moving {
        let count = words.svg.len();
        let why = format!(
            "-o names one file, and there are {count} --svg: leave it out, export them one by one, or take --moving"
        );
        bail!(UsageError(why));
    }
    let shown = replay::find(words.recording.as_deref())?;
    if let Some(why) = &shown.reel.damage {
        complain(&format!("{}: {why}; what comes before is exported", shown.name))?;
    }
    // A picture must look the same wherever it is made: the colours of this terminal don't matter.
    let shade = common.theme.shade(Shade::Dark);
    let size = words.size.unwrap_or(SIZE);
    let write = |out: Option<&Path>, ending: &str, text: &str| write_file(common, &target(&shown, out, ending)?, text);
    if let Some(out) = &words.cast {
        write(out.as_deref(), ".cast", &cast(&shown, size, shade, words.cast_version)?)?;
    }
    let theme = View::new(ColourMode::Full, shade).theme;
    let moments = words.svg.iter().map(|at| moment(&shown, *at, size, shade));
    if let (true, Some(out)) = (words.moving, &words.out) {
        write_file(common, out, &ui::moving(&moments.collect::<Result<Vec<_>>>()?, &theme, SHOWN_S))?;
    } else {
        for (at, picture) in words.svg.iter().zip(moments) {
            write(words.out.as_deref(), &format!("-{}.svg", seconds(*at)), &ui::svg(&picture?, &theme))?;
        }
    }
    if let Some(out) = &words.page {
        let size = words.size.unwrap_or(page::SIZE);
        let shades = [shade, common.theme.shade(Shade::Light)];
        write_file(common, &target(&shown, out.as_deref(), ".html")?, &page(&shown.reel, &shown.film, size, shades)?)?;
    }
    if let Some(out) = &words.scenario {
        write(out.as_deref(), ".toml", &scenario(&shown)?)?;
    }
    Ok(if shown.reel.damage.is_some() { exit::FAILED } else { exit::OK })
}

/// The file to write: the named one, else one next to the recording (here, if that has no path). Only a named file is overwritten.
fn target(shown: &Shown, named: Option<&Path>, ending: &str) -> Result<PathBuf> {
    if let Some(path) = named {
        return Ok(path.to_owned());
    }
    let folder = shown.path.as_ref().and_then(|path| path.parent()).unwrap_or_else(|| Path::new(""));
    let stem = Path::new(&shown.name).file_stem().map_or("recording".into(), |stem| stem.to_string_lossy());
    let path = folder.join(format!("{stem}{ending}"));
    if path.exists() {
        bail!(UsageError(format!("{} is there already: name the file to write it over", path.display())));
    }
    Ok(path)
}

/// Writes a file, and prints its name.
pub(super) fn write_file(common: &Common, path: &Path, text: &str) -> Result<()> {
    if path.as_os_str() == STANDARD_OUTPUT {
        return Ok(print(text)?);
    }
    std::fs::write(path, text).wrap_err_with(|| format!("can't write {}", path.display()))?;
    if !common.quiet {
        print(&format!("{}\n", path.display()))?;
    }
    Ok(())
}

fn seconds(at: Stamp) -> String {
    format!("{}s", at.0 as f64 / 1e6)
}

/// The screen at that moment, with the clock of a replay: nobody must take it for a running lab.
fn picture(model: &Lab, past: Past, size: (u16, u16), shade: Shade) -> Buffer {
    let mut view = View { size, medium: Medium::Film, past: Some(past), ..View::new(ColourMode::Full, shade) };
    view.turn_over(model);
    ui::picture(model, &view)
}

fn moment(shown: &Shown, at: Stamp, size: (u16, u16), shade: Shade) -> Result<Buffer> {
    let end = shown.reel.end();
    if at > end {
        bail!(UsageError(format!("the recording ends at {}; {} is later", seconds(end), seconds(at))));
    }
    let mut player = Player::default();
    player.seek(&shown.reel, &shown.film, at).map_err(|why| eyre!("{why}"))?;
    Ok(picture(&player.model, position(&shown.reel, at, false, PACE, false), size, shade))
}

/// A film in asciicast: a header line, then lines of `[seconds, kind, data]`. The seconds are counted from the line before; in version 2 from
/// the beginning.
fn cast(shown: &Shown, (width, height): (u16, u16), shade: Shade, version: u8) -> Result<String> {
    crossterm::style::force_color_output(true);
    let began = shown.reel.header.began.parse::<jiff::Timestamp>().map_or(0, jiff::Timestamp::as_second);
    let (title, term) = (page::title(&shown.reel), "xterm-256color");
    let head = if version == 2 {
        json!({"version": 2, "width": width, "height": height, "timestamp": began, "title": title, "env": {"TERM": term}})
    } else {
        json!({"version": 3, "term": {"cols": width, "rows": height, "type": term}, "timestamp": began, "title": title})
    };
    let mut cast = Cast { text: format!("{head}\n"), version, last_ms: 0 };
    let (mut player, end) = (Player::default(), shown.reel.end());
    let mut before = Buffer::empty(Rect::new(0, 0, width, height));
    cast.event(0, "o", "\x1b[?25l\x1b[0m\x1b[2J\x1b[H");
    let mut marks = shown.reel.marks.iter().peekable();
    for ms in (0..=end.0 / 1_000).step_by(FRAME_MS as usize) {
        let at = Stamp(ms * 1_000);
        player.seek(&shown.reel, &shown.film, at).map_err(|why| eyre!("{why}"))?;
        while let Some(mark) = marks.next_if(|mark| mark.at <= at) {
            cast.event(ms, "m", &mark.text);
        }
        let past = position(&shown.reel, at, true, PACE, false);
        let now = picture(&player.model, past, (width, height), shade);
        let changed = before.diff(&now);
        if !changed.is_empty() {
            let mut drawn = Vec::new();
            CrosstermBackend::new(&mut drawn).draw(changed.into_iter())?;
            cast.event(ms, "o", &String::from_utf8_lossy(&drawn));
        }
        before = now;
    }
    cast.event(end.0 / 1_000, "o", "\x1b[0m\x1b[?25h\r\n");
    // Version 2 knows no exit code.
    if version > 2 {
        cast.event(end.0 / 1_000, "x", "0");
    }
    Ok(cast.text)
}

struct Cast {
    text: String,
    version: u8,
    last_ms: u64,
}

impl Cast {
    fn event(&mut self, at_ms: u64, kind: &str, data: &str) {
        let since = at_ms.saturating_sub(self.last_ms) as f64 / 1e3;
        if self.version > 2 {
            self.last_ms = at_ms;
        }
        self.text.push_str(&format!("{}\n", json!([since, kind, data])));
    }
}

/// The user's own commands as a scenario that passes `check`.
fn scenario(shown: &Shown) -> Result<String> {
    let refused = |why: String| UsageError(format!("{}: {why}", shown.name));
    let header = &shown.reel.header;
    let found = as_scenario::scenario(header, recording::messages(&shown.film[..shown.reel.whole])).map_err(refused)?;
    let pauses = found.draft.entries.iter().map(|entry| if let Entry::Pause(ms) = entry { *ms } else { 0 });
    let rest = pauses.sum::<u64>() / 1_000;
    let (text, left_out) = found.draft.checked().map_err(refused)?;
    for what in left_out {
        complain(&format!("left out: {what}"))?;
    }
    if let Some(lesson) = found.lesson {
        complain(&format!("the lesson {lesson} was played beside it; what it did itself is not in the scenario"))?;
    }
    if rest > LONG_REST {
        complain(&format!(
            "its pauses are as they were, {rest} s in all: shorten them in the file where nothing needs them"
        ))?;
    }
    if found.cut {
        complain("there were more commands than a scenario may have: the last ones are left out")?;
    }
    Ok(text)
}
