//! `replab export`: converts a recording to an asciicast, an SVG screenshot, slides, an HTML page, or a scenario of the
//! user's commands. A lesson's file is played first.

use std::borrow::Cow;
use std::fs;
use std::path::{Path, PathBuf};

use color_eyre::eyre::{Result, WrapErr, bail, eyre};
use ratatui::backend::{Backend as _, CrosstermBackend};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_data::Stamp;
use replab_recording::{RecordingPlayer, as_scenario};
use replab_scenario::course::has_toml_extension;
use replab_scenario::{Consent, Edition};
use replab_ui::view::Medium;
use replab_ui::{Shade, View};
use serde_json::json;

use crate::app::cmd::course;
use crate::app::cmd::replay::{self, Recording};
use crate::app::page::{self, render_recording_page};
use crate::app::playhead::{export_view, render_frame};
use crate::app::print::{print, print_message};
use crate::app::{LabSpec, files};
use crate::cli::output_file::{self, FileKind};
use crate::cli::output_format::OutputFormat;
use crate::cli::{ExportArgs, GlobalOptions, UsageError, exit};

mod slides;

const FRAME_MS: u64 = 100;
/// Seconds that each frame of an animated SVG is shown.
const SVG_FRAME_S: u32 = 4;
const STANDARD_OUTPUT: &str = "-";
/// The default columns and rows of a frame.
const DEFAULT_SIZE: (u16, u16) = (100, 30);

pub(crate) async fn run(common: &GlobalOptions, args: &ExportArgs) -> Result<u8> {
    if args.out.is_some() && args.svg.len() > 1 && !args.moving {
        let count = args.svg.len();
        let why = format!(
            "-o names one file, but --svg was given {count} times: omit -o, export the images one by one, or use \
             --moving"
        );
        bail!(UsageError(why));
    }

    check_named_outputs(args)?;

    match args.recording.as_deref() {
        Some(lesson) if has_toml_extension(lesson) => export_lesson(common, lesson, args.clone()).await,
        _ if !args.has_format() => bail!(UsageError(
            "choose what to export: --page, --slides, --svg AT, --cast or --scenario".to_owned()
        )),
        name => export_recording(common, &replay::find_recording(name)?, args),
    }
}

async fn export_lesson(common: &GlobalOptions, lesson: &str, mut args: ExportArgs) -> Result<u8> {
    if args.scenario.is_some() {
        bail!(UsageError(format!(
            "{lesson} is a scenario already: --scenario takes a recording"
        )));
    }
    if !args.has_format() {
        args.page = Some(None);
    }

    // Playing takes a while, so the outputs are checked first.
    let spec = LabSpec::lesson_edition(common, lesson, Edition::default())?;
    for (out, suffix) in [(&args.page, ".html"), (&args.cast, ".cast")] {
        if let Some(None) = out {
            require_new(&beside(lesson, Some(Path::new(lesson)), suffix))?;
        }
    }
    if !common.quiet {
        print_message(&format!("playing {lesson} on real servers"))?;
    }

    match course::record_for_publishing(common, spec).await? {
        (exit::OK, Some(recorded)) => {
            let recorded = Recording {
                name: lesson.to_owned(),
                path: Some(lesson.into()),
                ..recorded
            };
            export_recording(common, &recorded, &args)
        }
        (code, recorded) => {
            print_message(&format!(
                "nothing was exported: {}",
                course::describe_failure(recorded.as_ref())
            ))?;
            Ok(code.max(exit::FAILED))
        }
    }
}

fn export_recording(common: &GlobalOptions, recorded: &Recording, args: &ExportArgs) -> Result<u8> {
    if let Some(warning) = recorded.index.warning() {
        print_message(&format!("{}: {warning}", recorded.name))?;
    }

    // A frame must look the same on every machine.
    let shade = common.theme.shade_or(Shade::Dark);
    let size = args.size.unwrap_or(DEFAULT_SIZE);
    let write = |out: Option<&Path>, suffix: &str, text: &str| {
        write_file(common, &output_path(recorded, out, suffix)?, FileKind::Other, text)
    };
    if let Some(out) = &args.cast {
        let cast = render_asciicast(recorded, size, shade, args.cast_version)?;
        write(out.as_deref(), ".cast", &cast)?;
    }

    let theme = export_view(Medium::Animation, size, shade).theme;
    let frames = args.svg.iter().map(|at| frame_at(recorded, *at, size, shade));
    if args.moving
        && let Some(out) = &args.out
    {
        let frames = frames.collect::<Result<Vec<_>>>()?;
        write_file(
            common,
            out,
            FileKind::Other,
            &replab_ui::animated_svg(&frames, &theme, SVG_FRAME_S),
        )?;
    } else {
        for (at, frame) in args.svg.iter().zip(frames) {
            let suffix = format!("-{}.svg", format_seconds(*at));
            write(args.out.as_deref(), &suffix, &replab_ui::render_svg(&frame?, &theme))?;
        }
    }

    if let Some(out) = &args.page {
        let size = args.size.unwrap_or(page::SIZE);
        let shades = [shade, common.theme.shade_or(Shade::Light)];
        let path = output_path(recorded, out.as_deref(), ".html")?;
        let html = render_recording_page(&recorded.index, &recorded.bytes, size, shades)?;
        write_file(common, &path, FileKind::Other, &html)?;
    }

    if let Some(dir) = &args.slides {
        let default_dir = || beside(&recorded.name, recorded.path.as_deref(), "-slides");
        slides::write(common, recorded, &dir.clone().unwrap_or_else(default_dir), size, shade)?;
    }

    if let Some(out) = &args.scenario {
        let scenario = commands_as_scenario(recorded)?;
        let path = output_path(recorded, out.as_deref(), ".toml")?;
        back_up_scenario(&path, &scenario)?;
        write_file(common, &path, FileKind::Lesson, &scenario)?;
    }

    Ok(if recorded.index.warning().is_some() {
        exit::FAILED
    } else {
        exit::OK
    })
}

fn check_named_outputs(args: &ExportArgs) -> Result<(), UsageError> {
    for (path, kind, format) in [
        (args.cast.clone().flatten(), FileKind::Other, OutputFormat::CAST),
        (args.out.clone(), FileKind::Other, OutputFormat::SVG),
        (args.page.clone().flatten(), FileKind::Other, OutputFormat::HTML),
        (args.scenario.clone().flatten(), FileKind::Lesson, OutputFormat::TOML),
    ] {
        if let Some(path) = path
            && path.as_os_str() != STANDARD_OUTPUT
        {
            output_file::check(&path, kind)?;
            let validated = format.validate(&path);
            validated.map_err(|why| UsageError(format!("{}: {why}", path.display())))?;
        }
    }
    Ok(())
}

/// The file to write: the named one, else one next to the recording (here, if that has no path). Only a named file is
/// overwritten.
fn output_path(recorded: &Recording, explicit_path: Option<&Path>, suffix: &str) -> Result<PathBuf> {
    if let Some(path) = explicit_path {
        return Ok(path.to_owned());
    }

    let path = beside(&recorded.name, recorded.path.as_deref(), suffix);
    require_new(&path)?;
    Ok(path)
}

/// The input's name with this suffix instead of its extension, in its folder if it has a path.
fn beside(name: &str, path: Option<&Path>, suffix: &str) -> PathBuf {
    let dir = path.and_then(Path::parent).unwrap_or(Path::new(""));
    dir.join(format!("{}{suffix}", stem_of(name)))
}

fn stem_of(name: &str) -> Cow<'_, str> {
    Path::new(name)
        .file_stem()
        .map_or("recording".into(), |stem| stem.to_string_lossy())
}

fn require_new(path: &Path) -> Result<(), UsageError> {
    if path.exists() {
        let name = path.display();
        return Err(UsageError(format!(
            "{name} already exists: name the file explicitly to overwrite it"
        )));
    }
    Ok(())
}

/// Keeps the file that an exported scenario would replace, because the user may have added narration to it.
fn back_up_scenario(path: &Path, new_text: &str) -> Result<()> {
    if path.as_os_str() == STANDARD_OUTPUT || !path.is_file() {
        return Ok(());
    }
    if fs::read(path).is_ok_and(|old| old.is_empty() || old == new_text.as_bytes()) {
        return Ok(());
    }

    let name = path.display();
    let backup = files::copy_to_backup(path).wrap_err_with(|| format!("can't make a backup of {name}"))?;
    print_message(&format!("the previous {name} was copied to {}", backup.display()))?;
    Ok(())
}

/// Writes a file, and prints its name. The path `-` means standard output.
pub(in crate::app) fn write_file(common: &GlobalOptions, path: &Path, kind: FileKind, text: &str) -> Result<()> {
    if path.as_os_str() == STANDARD_OUTPUT {
        return Ok(print(text)?);
    }

    output_file::write(path, kind, text).wrap_err_with(|| format!("can't write {}", path.display()))?;
    if !common.quiet {
        print(&format!("{}\n", path.display()))?;
    }
    Ok(())
}

fn format_seconds(at: Stamp) -> String {
    format!("{}s", at.0 as f64 / 1e6)
}

fn frame_at(recorded: &Recording, at: Stamp, size: (u16, u16), shade: Shade) -> Result<Buffer> {
    let end = recorded.index.last_message_at();
    if at > end {
        bail!(UsageError(format!(
            "the recording ends at {}; {} is later",
            format_seconds(end),
            format_seconds(at)
        )));
    }

    let view = export_view(Medium::Animation, size, shade);
    seek_and_render(&mut RecordingPlayer::default(), recorded, at, false, view)
}

fn seek_and_render(
    player: &mut RecordingPlayer,
    recorded: &Recording,
    at: Stamp,
    playing: bool,
    view: View,
) -> Result<Buffer> {
    let Recording { index, bytes, .. } = recorded;
    player.seek(index, bytes, at).map_err(|why| eyre!("{why}"))?;
    let earlier = player.earlier_screen(index, bytes).map_err(|why| eyre!("{why}"))?;
    Ok(render_frame(
        index,
        earlier.as_ref().unwrap_or(&player.lab),
        playing,
        view,
    ))
}

/// Renders an asciicast: a header line, then lines of `[seconds, kind, data]`. The seconds are counted from the line
/// before; in version 2 from the start.
fn render_asciicast(recorded: &Recording, (width, height): (u16, u16), shade: Shade, version: u8) -> Result<String> {
    crossterm::style::force_color_output(true);
    let started = recorded
        .index
        .header
        .started
        .parse::<jiff::Timestamp>()
        .map_or(0, jiff::Timestamp::as_second);
    let title = page::title(&recorded.index);
    let term = "xterm-256color";
    let head = if version == 2 {
        json!({"version": 2, "width": width, "height": height, "timestamp": started, "title": title, "env": {"TERM": term}})
    } else {
        json!({"version": 3, "term": {"cols": width, "rows": height, "type": term}, "timestamp": started, "title": title})
    };

    let mut cast = AsciicastWriter {
        text: format!("{head}\n"),
        version,
        last_ms: 0,
    };
    let mut player = RecordingPlayer::default();
    let end = recorded.index.last_message_at();
    let mut previous_frame = Buffer::empty(Rect::new(0, 0, width, height));
    cast.write_event(0, "o", "\x1b[?25l\x1b[0m\x1b[2J\x1b[H");
    let mut marks = recorded.index.marks.iter().peekable();

    for ms in (0..=end.0 / 1_000).step_by(FRAME_MS as usize) {
        let at = Stamp(ms * 1_000);
        while let Some(mark) = marks.next_if(|mark| mark.at <= at) {
            cast.write_event(ms, "m", &mark.text);
        }

        let view = export_view(Medium::Animation, (width, height), shade);
        let frame = seek_and_render(&mut player, recorded, at, true, view)?;

        let changed = previous_frame.diff(&frame);
        if !changed.is_empty() {
            let mut drawn = Vec::new();
            CrosstermBackend::new(&mut drawn).draw(changed.into_iter())?;
            cast.write_event(ms, "o", &String::from_utf8_lossy(&drawn));
        }
        previous_frame = frame;
    }

    cast.write_event(end.0 / 1_000, "o", "\x1b[0m\x1b[?25h\r\n");
    // Version 2 knows no exit code.
    if version > 2 {
        cast.write_event(end.0 / 1_000, "x", "0");
    }
    Ok(cast.text)
}

struct AsciicastWriter {
    text: String,
    version: u8,
    /// What the time of the next event is relative to. It stays 0 in version 2.
    last_ms: u64,
}

impl AsciicastWriter {
    fn write_event(&mut self, at_ms: u64, kind: &str, data: &str) {
        let since = at_ms.saturating_sub(self.last_ms) as f64 / 1e3;
        if self.version > 2 {
            self.last_ms = at_ms;
        }
        self.text.push_str(&format!("{}\n", json!([since, kind, data])));
    }
}

/// The user's own commands as a scenario that passes `check`.
fn commands_as_scenario(recorded: &Recording) -> Result<String> {
    let refused = |why: String| UsageError(format!("{}: {why}", recorded.name));
    let header = &recorded.index.header;
    let found = as_scenario::extract_scenario(
        header,
        replab_recording::entries(&recorded.bytes[..recorded.index.valid_len]),
    )
    .map_err(refused)?;

    let consent = if found.runs_psql_in_shell {
        print_message("some of your statements became `shell` steps, so play the scenario with --allow-shell")?;
        Consent::Given
    } else {
        Consent::Withheld
    };
    let (text, omitted) = found.draft.to_valid_toml_and_omissions(consent).map_err(refused)?;
    for what in omitted {
        print_message(&format!("left out: {what}"))?;
    }

    if let Some(lesson) = found.lesson {
        print_message(&format!(
            "the lesson {lesson} was playing too; its own commands are not in the scenario"
        ))?;
    }

    if found.truncated {
        print_message("there were more commands than a scenario can hold, so the last ones are omitted")?;
    }
    Ok(text)
}
