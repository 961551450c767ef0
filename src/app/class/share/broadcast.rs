//! What viewers receive: the lab's screen without dialogs, and the current lesson text with its own commands.
//! `src/app/page/live.js` consumes these events.
//!
//! Nothing else is sent, so notes, unused hints and the answer to an open question stay private.

use replab_data::Stamp;
use replab_data::text::joined;
use replab_lab::Lab;
use replab_lesson::script::TranscriptEntry;
use replab_pg::secret::Secret;
use replab_recording::keyframes::Mark;
use replab_ui::View;
use replab_ui::class::ClassStatus;
use replab_ui::export::animation::Animation;
use replab_ui::panels::lesson::page_text::current_lesson_text;
use replab_ui::view::Medium;
use serde::Serialize;
use serde_json::{Value, json};

use super::server::ShareServer;
use crate::app::page::{SHADES, SIZE, html};
use crate::app::playhead::export_view;
use crate::app::text_screens::TextScreens;

/// The time between two frames.
const FRAME_MS: u64 = 200;
/// How many leading characters of a password are searched for, since the journal truncates long results.
const SECRET_PREFIX_LEN: usize = 8;
const OMITTED_LINE: &str = "(a line that may contain a password is left out)";

#[derive(Debug)]
pub(super) struct Broadcast {
    views: [View; 2],
    encoder: Animation,
    /// How many labs were shown.
    labs: usize,
    sent: SentState,
}

/// What viewers have received of one lab.
#[derive(Debug, Default)]
struct SentState {
    lab: String,
    at: Stamp,
    styles: usize,
    marks: usize,
    text: Option<String>,
}

/// A frame, and whatever else changed with it.
#[derive(Default, Serialize)]
struct BroadcastEvent<'a> {
    frame: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    lab: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    styles: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    metrics: Vec<String>,
    /// The indexes of the metrics that report a loss.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    losses: Vec<usize>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    marks: Vec<(&'a str, bool)>,
    /// The step of the question that is open for votes.
    #[serde(skip_serializing_if = "Option::is_none")]
    asks: Option<usize>,
}

impl Broadcast {
    pub(super) fn new() -> Self {
        let views = SHADES.map(|shade| export_view(Medium::Page, SIZE, shade));
        let encoder = Animation::new(SHADES.map(|shade| export_view(Medium::Page, SIZE, shade).theme));
        Self {
            views,
            encoder,
            labs: 0,
            sent: SentState::default(),
        }
    }

    pub(super) fn mirror_presenter_focus(&mut self, presenter: &View) {
        for view in &mut self.views {
            view.copy_focus_from(presenter);
        }
    }

    /// Adds the next event, if one is due.
    pub(super) fn send_event_if_due(
        &mut self,
        lab: &Lab,
        screens: &TextScreens,
        marks: &[Mark],
        secrets: &[&Secret],
        server: &ShareServer,
    ) {
        let events = &server.site.events;
        let is_new_lab = self.sent.lab != lab.shared.lab;
        let frame_number = |at: Stamp| at.0 / 1_000 / FRAME_MS;
        if !is_new_lab && frame_number(lab.shared.now) == frame_number(self.sent.at) {
            return;
        }

        if is_new_lab {
            self.labs += 1;
        }

        let is_keyframe = is_new_lab || events.is_full();
        let mut event = BroadcastEvent::default();
        if is_keyframe {
            self.sent = SentState {
                lab: lab.shared.lab.clone(),
                marks: marks.len(),
                ..SentState::default()
            };
            self.encoder.forget_last_frame();
            let title = lab.lesson().map_or("replab", |script| &script.title);
            event.lab = Some(json!({
                "number": self.labs,
                "title": title,
                "cols": SIZE.0,
                "rows": SIZE.1,
                "narrow": replab_ui::NARROW_PAGE,
                "ms": FRAME_MS,
            }));
        }

        self.sent.at = lab.shared.now;
        let is_secret = |text: &str| may_reveal_password(text, secrets) || quotes_shell_command(text);
        let commands = lessons_own_commands(lab, secrets);
        let lab = screens.shown(lab).redacted(is_secret);
        self.add_frame(&lab, &mut event);
        self.add_lesson_text(&lab, &commands, &server.class_status(), &mut event);

        // A lesson's own actions are not sent as marks: they could reveal an incident's cause.
        let unsent = marks.iter().skip(self.sent.marks);
        let public = unsent.filter(|mark| (mark.is_chapter || lab.script().is_none()) && !is_secret(&mark.text));
        event.marks = public.map(|mark| (mark.text.as_str(), mark.is_chapter)).collect();
        self.sent.marks = marks.len();

        events.push_event(&json!(event).to_string(), is_keyframe);
    }

    fn add_frame(&mut self, lab: &Lab, event: &mut BroadcastEvent<'_>) {
        for view in &mut self.views {
            view.sync_with_lesson(lab);
        }

        let [dark, light] = &self.views;
        event.frame = self
            .encoder
            .add_frame_and_diff(&replab_ui::render_page_frame(lab, dark), || {
                replab_ui::render_page_frame(lab, light)
            });

        let styles = self.encoder.style_table_json();
        if self.sent.styles != styles.len() {
            self.sent.styles = styles.len();
            event.styles = styles;
        }
    }

    fn add_lesson_text(
        &mut self,
        lab: &Lab,
        commands: &[TranscriptEntry],
        class: &ClassStatus,
        event: &mut BroadcastEvent<'_>,
    ) {
        let Some(script) = lab.script() else { return };
        if script.is_fast_forwarding() {
            return;
        }
        let Some(step) = script.displayed_text_index() else {
            return;
        };
        let Some(mut words) = current_lesson_text(lab) else {
            return;
        };

        event.asks = script.is_awaiting_answer().then_some(script.playback.at);
        event.metrics = std::mem::take(&mut words.metrics);
        event.losses = std::mem::take(&mut words.losses);

        let mut article = html::text(step, &words);
        if let Some((poll, is_revealed)) = class.current_poll(script)
            && is_revealed
        {
            html::write_poll(&mut article, &poll);
        }

        let is_before_text = |entry: &TranscriptEntry| script.step_index(entry.step) < Some(step);
        for part in commands.chunk_by(|a, b| is_before_text(a) == is_before_text(b)) {
            html::write_transcript(&mut article, part, is_before_text(&part[0]));
        }

        let text = Some(article.finish());
        if self.sent.text != text {
            self.sent.text.clone_from(&text);
            event.text = text;
        }
    }
}

/// What the lab has typed for the text on the screen, and then what its turn asks for. These commands are from the
/// lesson's file, but their output may quote a file into which the presenter has typed a password.
fn lessons_own_commands(lab: &Lab, secrets: &[&Secret]) -> Vec<TranscriptEntry> {
    let Some(script) = lab.script() else {
        return Vec::new();
    };

    let mut entries: Vec<TranscriptEntry> = script.shown_transcript().into_iter().cloned().collect();
    for entry in &mut entries {
        let public_line = |line| {
            if may_reveal_password(line, secrets) {
                OMITTED_LINE
            } else {
                line
            }
        };
        entry.output = joined(entry.output.lines().map(public_line), "\n");
    }

    if let Some(step) = script.current_step_id() {
        let to_type = script.lines_to_type(lab.first_group().state()).into_iter();
        entries.extend(to_type.map(|line| TranscriptEntry {
            step,
            node: line.node,
            script: line.script,
            output: String::new(),
        }));
    }
    entries
}

/// Whether a text is a `shell` command, or has one in it.
fn quotes_shell_command(text: &str) -> bool {
    text.starts_with("shell ")
        || ["`shell ", ": shell ", "; shell "]
            .iter()
            .any(|form| text.contains(form))
}

/// Whether a text contains one of the lab's passwords, or mentions a password: the presenter may type their own.
fn may_reveal_password(text: &str, secrets: &[&Secret]) -> bool {
    let is_in_text =
        |secret: &&Secret| text.contains(secret.reveal().get(..SECRET_PREFIX_LEN).unwrap_or(secret.reveal()));
    secrets.iter().any(is_in_text) || text.contains("SCRAM-SHA-256$") || text.to_ascii_lowercase().contains("password")
}
