//! The things that a sandbox suggests trying, one at a time. They only watch the lab, and never act on it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::cluster::command::Command;
use replab_model::cluster::journal::EntryKind;
use replab_model::lessons::condition::Condition;
use replab_model::vocabulary::text::capitalize;
use replab_model::{Lab, Model, Stamp};

use crate::input::bindings::instructions::instructions_for;
use crate::text::prose;
use crate::view::View;
use crate::widgets;

/// A suggestion stays this long after its effect was seen. Meanwhile the lab measures the new commit latency.
const LINGER_MS: u64 = 3_000;

/// One thing to try.
#[derive(Clone, Debug)]
pub struct Suggestion {
    /// What to try, in one line of 80 columns.
    pub text: String,
    pub command: Command,
    /// Its effect, however that was brought about. If this is empty, the command itself has to succeed.
    pub until: Vec<Condition>,
}

/// A sandbox's suggestions, and how far the user has got.
#[derive(Clone, Debug)]
pub struct Suggestions {
    pub list: Vec<Suggestion>,
    /// What to say after the last one.
    pub closing_text: String,
    /// The index of the current one.
    pub at: usize,
    pub is_hidden: bool,
    /// When the effect of the current one was seen.
    seen_at: Option<Stamp>,
    /// The number of the first journal entry after the previous one's effect.
    first_entry: usize,
}

impl Suggestions {
    pub fn new(list: Vec<Suggestion>, closing_text: String) -> Self {
        Self {
            list,
            closing_text,
            at: 0,
            is_hidden: false,
            seen_at: None,
            first_entry: 0,
        }
    }

    /// Moves on if the effect of the current suggestion has been seen. They start over when the lab is reset.
    pub fn follow(&mut self, lab: &Lab) {
        let shared = &lab.shared;
        if shared.is_resetting() {
            self.at = 0;
            self.seen_at = None;
            self.first_entry = shared.journal.total_entries_written();
        } else if let Some(seen_at) = self.seen_at {
            let is_user_ahead = self
                .list
                .get(self.at + 1)
                .is_some_and(|next| self.has_taken_effect(next, lab));
            if is_user_ahead || shared.now.ms_since(seen_at) >= LINGER_MS {
                self.at += 1;
                self.seen_at = None;
            }
        } else if self
            .list
            .get(self.at)
            .is_some_and(|current| self.has_taken_effect(current, lab))
        {
            self.seen_at = Some(shared.now);
            self.first_entry = shared.journal.total_entries_written();
        }
    }

    fn has_taken_effect(&self, suggestion: &Suggestion, lab: &Lab) -> bool {
        if suggestion.until.is_empty() {
            let nodes = lab.groups.iter().flat_map(|group| &group.nodes).map(|node| &node.name);
            let mut entries = lab.shared.journal.entries_since(self.first_entry);
            return entries.any(|entry| {
                matches!(&entry.kind, EntryKind::CommandDone(done) if suggestion.command.is_equivalent(done, nodes.clone()))
            });
        }

        suggestion.until.iter().all(|condition| {
            let group = lab.iter().find(|model| condition.metric().belongs_to_group(*model));
            group.is_some_and(|model| condition.holds_with_value(model).0)
        })
    }
}

/// How many rows the suggestion needs on a screen of this width.
pub(crate) fn needed_height(width: u16, view: &View) -> u16 {
    let is_busy = view.zoom || view.large || view.past.is_some() || view.shown_shell().is_some();
    if is_busy || view.suggestions.as_ref().is_none_or(|all| all.is_hidden) {
        0
    } else if width >= 80 {
        2
    } else {
        3
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let Some(all) = &view.suggestions else { return };
    if area.is_empty() {
        return;
    }

    let theme = &view.theme;
    let width = usize::from(area.width);
    let current = all.list.get(all.at);
    let (label, text) = match current {
        Some(current) => (format!("Try {}/{}", all.at + 1, all.list.len()), &current.text),
        None => ("Next".to_owned(), &all.closing_text),
    };
    let mut spans = vec![widgets::badge(&label, theme.key.reversed()), Span::raw(" ")];
    spans.extend(with_keys_marked(text, theme.key));
    widgets::lines(buf, area, prose::wrap_spans(&spans, width, 1));

    let last_row = widgets::last_row(area);
    let dismissal = line![span!(theme.key; "X"), span!(theme.dim; " hides this ")];
    let available = width - dismissal.width() - 2;
    widgets::draw_right_aligned(buf, last_row, dismissal);

    if all.seen_at.is_some() {
        widgets::line(buf, last_row, span!(theme.good; " ✔ Done"));
    } else if let Some(Suggestion { command, .. }) = current {
        let mut how = capitalize(&instructions_for(command, model, view));
        if prose::width(&how.replace('`', "")) > available {
            how = format!("Type `:{command}`");
        }
        widgets::line(
            buf,
            last_row,
            Line::from(with_keys_marked(&format!(" {how}"), theme.key)),
        );
    }
}

/// Gives what stands between backticks the style of a key.
fn with_keys_marked(text: &str, key_style: Style) -> Vec<Span<'static>> {
    let styles = [Style::new(), key_style].into_iter().cycle();
    text.split('`')
        .zip(styles)
        .map(|(part, style)| Span::styled(part.to_owned(), style))
        .collect()
}
