//! What viewers receive: the lab's screen without dialogs, and the current lesson text. `src/app/page/live.js` consumes these events.
//!
//! Nothing else is sent, so notes, unused hints and the answer to an open question stay private.

use serde::Serialize;
use serde_json::{Value, json};

use super::events::Events;
use crate::app::page::{SHADES, SIZE, html};
use crate::app::past::view_for;
use crate::model::lessons::script::Script;
use crate::model::{Lab, Stamp};
use crate::pg::secret::Secret;
use crate::recording::keyframes::Mark;
use crate::ui::film::Film;
use crate::ui::lesson::words::words;
use crate::ui::view::Medium;
use crate::ui::{self, View};

/// The time between two frames.
const FRAME_MS: u64 = 200;
/// How many leading characters of a password are searched for, since the journal truncates long results.
const TELLTALE: usize = 8;

#[derive(Debug)]
pub(super) struct Broadcast {
    views: [View; 2],
    film: Film,
    /// How many labs were shown.
    labs: usize,
    sent: Sent,
}

/// What viewers have received of one lab.
#[derive(Debug, Default)]
struct Sent {
    lab: String,
    at: Stamp,
    looks: usize,
    marks: usize,
    text: Option<String>,
}

/// A frame, and whatever else changed with it.
#[derive(Default, Serialize)]
struct Event<'a> {
    frame: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    lab: Option<Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    looks: Vec<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    figures: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    marks: Vec<(&'a str, bool)>,
    /// The step of the question that is open for votes.
    #[serde(skip_serializing_if = "Option::is_none")]
    asks: Option<usize>,
}

impl Broadcast {
    pub(super) fn new() -> Self {
        let views = SHADES.map(|shade| view_for(Medium::Page, SIZE, shade));
        let film = Film::new(SIZE, SHADES.map(|shade| view_for(Medium::Page, SIZE, shade).theme));
        Self { views, film, labs: 0, sent: Sent::default() }
    }

    pub(super) fn look_as(&mut self, presenter: &View) {
        self.views.iter_mut().for_each(|view| view.look_as(presenter));
    }

    /// Adds the next event, if one is due.
    pub(super) fn send(&mut self, lab: &Lab, marks: &[Mark], secrets: &[&Secret], events: &Events) {
        let is_new = self.sent.lab != lab.shared.lab;
        let beat = |at: Stamp| at.0 / 1_000 / FRAME_MS;
        if !is_new && beat(lab.shared.now) == beat(self.sent.at) {
            return;
        }
        let (is_whole, mut event) = (is_new || events.is_full(), Event::default());
        if is_whole {
            self.labs += usize::from(is_new);
            self.sent = Sent { lab: lab.shared.lab.clone(), marks: marks.len(), ..Sent::default() };
            self.film.forget();
            let title = lab.shared.lesson().map_or("replab", |script| &script.title);
            event.lab =
                Some(json!({"number": self.labs, "title": title, "cols": SIZE.0, "rows": SIZE.1, "ms": FRAME_MS}));
        }
        self.sent.at = lab.shared.now;
        let is_secret = |text: &str| has_password(text, secrets);
        let lab = lab.without(is_secret);
        self.picture(&lab, &mut event);
        self.text(&lab, &mut event);
        // A lesson's own actions are not sent as marks: they could reveal an incident's cause.
        let new = marks.iter().skip(std::mem::replace(&mut self.sent.marks, marks.len()));
        let public = new.filter(|mark| (mark.is_chapter || lab.shared.script.is_none()) && !is_secret(&mark.text));
        event.marks = public.map(|mark| (mark.text.as_str(), mark.is_chapter)).collect();
        events.add(&json!(event).to_string(), is_whole);
    }

    fn picture(&mut self, lab: &Lab, event: &mut Event<'_>) {
        self.views.iter_mut().for_each(|view| view.turn_over(lab));
        let [dark, light] = &self.views;
        event.frame = self.film.add(&ui::picture(lab, dark), || ui::picture(lab, light));
        let looks = self.film.looks();
        if std::mem::replace(&mut self.sent.looks, looks.len()) != looks.len() {
            event.looks = looks;
        }
    }

    fn text(&mut self, lab: &Lab, event: &mut Event<'_>) {
        let script = lab.shared.script.as_ref().filter(|script| !script.skims());
        let Some((step, mut words)) = script.and_then(Script::text_at).zip(words(lab)) else { return };
        event.asks = script.filter(|script| script.asks()).map(|script| script.at);
        event.figures = std::mem::take(&mut words.figures);
        let text = Some(html::text(step, &words).finish());
        if self.sent.text != text {
            self.sent.text.clone_from(&text);
            event.text = text;
        }
    }
}

/// Whether a text contains one of the lab's passwords, or mentions a password: the presenter may type their own.
fn has_password(text: &str, secrets: &[&Secret]) -> bool {
    let has = |secret: &&Secret| text.contains(secret.reveal().get(..TELLTALE).unwrap_or(secret.reveal()));
    secrets.iter().any(has) || text.contains("SCRAM-SHA-256$") || text.to_ascii_lowercase().contains("password")
}
