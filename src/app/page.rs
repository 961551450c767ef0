//! `replab export --page`: a recording as a single HTML page, with the animation, the lesson's text and a script that
//! plays both.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use capture::FrameCapture;
use color_eyre::eyre::Result;
use flate2::Compression;
use flate2::write::GzEncoder;
use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_recording::RecordingIndex;
use replab_report::markup::Markup;
use replab_scenario::course::BUILT_IN;
use replab_ui::Shade;

mod capture;
pub(super) mod html;

/// The columns and rows of the picture on a wide screen. Phones get one of [`replab_ui::NARROW_PAGE`].
pub const SIZE: (u16, u16) = (80, 30);
/// Follows the browser's dark or light colour scheme.
pub const SHADES: [Shade; 2] = [Shade::Dark, Shade::Light];
/// The shortest time between two frames.
const FRAME_MS: u64 = 100;
/// A recording that would exceed this many frames gets a lower frame rate.
const MAX_FRAMES: u64 = 9_000;

/// Where a player is embedded.
pub(super) enum Host<'a> {
    /// A report, which may be handed in: it has no hints and solutions.
    Report,
    /// A file of its own. Its end names the command for the next shipped lesson.
    File,
    /// A page of a course, with the file name and title of the next page.
    Course { next: Option<(String, &'a str)> },
}

/// Renders a recording as a page. `shades` are those for a browser with a dark and with a light colour scheme.
pub fn render_recording_page(
    index: &RecordingIndex,
    bytes: &[u8],
    size: (u16, u16),
    shades: [Shade; 2],
) -> Result<String> {
    let (player, lab) = render_player_fragment(index, bytes, size, shades, &Host::File)?;
    Ok(html::page(
        &title(index),
        lab.lesson().map_or("", |script| &script.summary),
        player,
    ))
}

/// The title of a page or an asciicast.
pub(super) fn title(index: &RecordingIndex) -> String {
    index
        .header
        .title
        .clone()
        .unwrap_or_else(|| format!("replab, lab {}", index.header.lab))
}

/// Returns the player (animation, text and script) as a page fragment, and the lab's final state.
pub(super) fn render_player_fragment(
    index: &RecordingIndex,
    bytes: &[u8],
    size: (u16, u16),
    shades: [Shade; 2],
    host: &Host,
) -> Result<(Markup, Lab)> {
    let frame_ms = FRAME_MS.max(index.last_message_at().0 / 1_000 / MAX_FRAMES);
    let mut capture = FrameCapture::new(index, size, shades, frame_ms);

    // `before` is one message behind `lab`.
    let mut lab = Lab::default();
    let mut before = Lab::default();
    let mut tick = Stamp(0);
    for entry in replab_recording::entries(&bytes[..index.valid_len]) {
        while tick <= entry.at {
            lab.advance_clock(tick);
            capture.capture_frame_unless_paused(&lab);
            tick = Stamp(tick.0 + frame_ms * 1_000);
        }
        if let Msg::Revise(revision) = &entry.msg
            && lab.lesson().is_some_and(|script| revision.fits(script))
        {
            capture.follow_revision(revision);
        }
        entry.clone().apply_to(&mut lab);
        capture.handle_lab_change(&lab, || {
            as_seen_by_a_reader(before.clone(), entry.at, entry.msg.clone())
        });
        entry.apply_to(&mut before);
    }

    let (pause_points, animation) = capture.finish(&lab);
    let animation = compress_to_base64(&animation.to_string())?;
    let player = html::recording_player_markup(&pause_points, lab.lesson(), host, &animation);
    Ok((player, lab))
}

/// The lab after a message, had the lesson waited at its next text. Without a reader, the action after that text starts
/// at once, and may be the answer to a question or the solution of a task.
fn as_seen_by_a_reader(mut lab: Lab, at: Stamp, msg: Msg) -> Lab {
    lab.edit_lesson(|script| {
        script.file.interactive = true;
    });
    update(&mut lab, at, msg);
    lab
}

/// The sentence that says how to play the shipped lesson after this one, in markdown.
fn describe_next_shipped_lesson(name: &str) -> Option<String> {
    let next = BUILT_IN.next_after(name, BUILT_IN.is_core_lesson(name))?;
    Some(format!(
        "Next lesson: **{}**. Play it with `replab play {:02}`.",
        replab_scenario::load(&next.source).ok()?.script.title,
        next.number
    ))
}

/// Compresses and encodes `text` for `DecompressionStream` and `atob`.
fn compress_to_base64(text: &str) -> Result<String> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(text.as_bytes())?;
    Ok(STANDARD.encode(encoder.finish()?))
}
