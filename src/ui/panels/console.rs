//! The console: the one place below the picture in which the user types. It has the `:` prompt while that is open, and
//! otherwise either the SQL console or a shell.
//!
//! Only a console that is on the screen takes keys. If a lesson's text needs its rows, the keys go to the lab until it is
//! back.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::widgets::{Borders, Widget};
use replab_model::lessons::script::Script;
use replab_model::{Lab, Model};

use crate::panels::shell::{self, ExpectedKey};
use crate::screen::layout::{self, MIN_SIZE};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::windows::command::CommandWindow;

pub(crate) mod scrollback;
pub mod sql;

impl View {
    /// The `:` prompt, if it is open. A question may lie on top of it.
    pub(crate) fn prompt(&self) -> Option<&CommandWindow> {
        let mut windows = self.windows.iter();
        windows.find_map(|window| (window.as_ref() as &dyn std::any::Any).downcast_ref())
    }

    /// Whether the SQL console or a shell is open, with or without the keys.
    pub(crate) fn has_open_console(&self) -> bool {
        (self.sql.node.is_some() && !self.shows_earlier_text) || self.shown_shell().is_some()
    }

    /// Whether the keys go to whichever of those two is open.
    pub(crate) fn is_console_focused(&self) -> bool {
        let is_live = self.past.is_none() && !self.shows_earlier_text;
        self.focus == Panel::Console && self.windows.is_empty() && is_live && !self.is_console_displaced
    }

    /// Whether letters are typed, and so aren't the lab's keys.
    pub(crate) fn is_typing(&self) -> bool {
        self.prompt().is_some() || (self.is_console_focused() && self.has_open_console())
    }

    /// Gives the keys to the console.
    pub(crate) fn enter_console(&mut self) {
        self.zoom = false;
        self.large = false;
        self.shell.is_used_since_text = true;
        self.is_console_displaced = false;
        self.focus_on(Panel::Console);
    }

    /// Gives the keys back to the lab; the arrows then select a node.
    pub fn leave_console(&mut self) {
        self.zoom = false;
        self.focus_on(Panel::Cluster);
    }

    /// The key to press before Space or a digit reaches the lesson. None if they do now, as from an empty prompt.
    pub(crate) fn key_back_to_lesson(&self, model: Model) -> Option<&'static str> {
        let script = model.shared.script.as_ref()?;
        let is_expected = ExpectedKey::of(script, model) != ExpectedKey::None;
        if !self.windows.is_empty() {
            Some("Esc")
        } else if let Some(shell) = self.focused_shell() {
            (!is_expected || !shell.is_at_empty_prompt()).then_some("Ctrl-]")
        } else {
            let takes_them = self.has_sql_keys() && (!is_expected || !self.sql.input.text().is_empty());
            takes_them.then_some("Esc")
        }
    }

    /// Notes whether the console is on the screen. Called before each frame.
    pub(crate) fn sync_console(&mut self, lab: &Lab) {
        if self.hides_panels(lab.group_at(self.group)) {
            self.close_sql_console();
        }

        let is_too_small = self.size.0 < MIN_SIZE.0 || self.size.1 < MIN_SIZE.1;
        self.is_console_displaced = self.focus == Panel::Console
            && (is_too_small || layout::layout_at_last_size(lab, self).pane(Panel::Console).is_none());
        // After a turn with the lab's keys, the console must not take the keys back unasked.
        let model = lab.group_at(self.group);
        let needs_lab_keys = |script: &Script| script.is_learners_turn() && script.shells_of_step(model).is_empty();
        if self.is_console_displaced && lab.shared.lesson().is_some_and(needs_lab_keys) {
            self.leave_console();
        }
        if self.shown_shell().is_none() || self.focused_shell().is_some() {
            self.shell.first_unseen_entry = lab.shared.journal.total_entries_written();
        }
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    widgets::clear_area(buf, area, &view.theme);
    if let Some(prompt) = view.prompt() {
        prompt.render(buf, area, lab, view);
    } else if let Some(node) = &view.sql.node {
        sql::render(buf, area, node, lab, view);
    } else {
        shell::render(buf, area, lab, view);
    }
}

/// Draws the title line, and returns the rows below it. There is no frame at the sides, so that programs get the full
/// width, and copied text is clean.
pub(crate) fn draw_title(buf: &mut Buffer, area: Rect, title: String, has_keys: bool, theme: &Theme) -> Rect {
    widgets::panel_block(title, has_keys, theme)
        .borders(Borders::TOP)
        .render(area, buf);
    widgets::skip_top_rows(area, 1)
}

/// The last line while the console has the keys: the few keys that aren't typed.
pub(crate) fn draw_key_hints(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let hints = if view.prompt().is_some() {
        CommandWindow::key_hints()
    } else if let Some(shell) = view.focused_shell() {
        shell::key_hints(shell, model, view)
    } else {
        sql::key_hints(model, view)
    };

    let spans = hints
        .into_iter()
        .map(|(key, label)| [span!(view.theme.key; "{key}"), span!(" {label}  ")]);
    widgets::line(buf, area, widgets::hint_line(spans, usize::from(area.width) + 2));
}
