//! The answer to the last key. It stays until the next key, unless it becomes outdated first.

use replab_cluster::command::Command;
use replab_control::commands::admit::check_admission;
use replab_data::Stamp;
use replab_data::tone::Tone;
use replab_lab::LabModel;

use crate::input::bindings::binding_for;
use crate::input::keys::{Intent, Key};
use crate::view::View;

/// In a sandbox, a refusal goes after this long. Any other toast then makes way for a newer entry of the journal.
const READING_MS: u64 = 8_000;

#[derive(Clone, Debug, PartialEq)]
pub struct Toast {
    pub tone: Tone,
    pub text: String,
    /// What was refused, and why.
    refusal: Option<(Request, String)>,
    /// When it was first drawn in a running lab.
    shown_at: Option<Stamp>,
}

/// Something that the user has asked for.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Request {
    Key(Key),
    Command(Command),
}

impl View {
    /// Shows a toast in response to the last key.
    pub fn show_toast(&mut self, tone: Tone, text: impl Into<String>) {
        self.toast = Some(Toast {
            tone,
            text: text.into(),
            refusal: None,
            shown_at: None,
        });
    }

    /// Shows a sentence without replacing the toast that may be there.
    pub fn add_to_toast(&mut self, text: &str) {
        match &mut self.toast {
            Some(toast) => toast.text = format!("{text} {}", toast.text),
            None => self.show_toast(Tone::Plain, text),
        }
    }

    /// Shows why a key does nothing. Always returns None, so that a key handler can return the result.
    pub(crate) fn show_refusal(&mut self, why: &str) -> Option<Intent> {
        self.show_toast(Tone::Warn, format!("not now: {why}"));
        None
    }

    /// Like [`Self::show_refusal`], for as long as the reason holds.
    pub(crate) fn refuse(&mut self, model: LabModel, request: Request, why: String) -> Option<Intent> {
        self.show_refusal(&why);
        // Some reasons only show when the key is pressed.
        if self.why_refused(model, &request).as_ref() == Some(&why) {
            self.toast.as_mut()?.refusal = Some((request, why));
        }
        None
    }

    fn why_refused(&self, model: LabModel, request: &Request) -> Option<String> {
        match request {
            Request::Key(key) => binding_for(*key)?.unavailable_reason(model, self),
            Request::Command(command) => check_admission(model.state(), command).err(),
        }
    }

    pub(super) fn drop_outdated_toast(&mut self, model: LabModel) {
        if let Some((request, why)) = self.toast.as_ref().and_then(|toast| toast.refusal.as_ref())
            && self.why_refused(model, request).as_ref() != Some(why)
        {
            self.toast = None;
        }
    }

    /// Keeps an old toast from hiding what has happened since.
    pub(super) fn drop_toast_for_news(&mut self, model: LabModel) {
        let Some(toast) = &mut self.toast else { return };
        let shown_at = *toast.shown_at.get_or_insert(model.shared.now);
        let has_news = model
            .shared
            .journal
            .entries()
            .next_back()
            .is_some_and(|last| last.at > shown_at);
        if (has_news || toast.refusal.is_some()) && model.shared.now.ms_since(shown_at) >= READING_MS {
            self.toast = None;
        }
    }
}
