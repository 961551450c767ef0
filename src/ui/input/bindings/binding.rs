//! A row of `bindings::TABLE`: a key's label, its handler, and when it is available. Every list of keys is built from
//! these.

use std::borrow::Cow;

use replab_cluster::command::Command;
use replab_control::commands::admit::check_admission;
use replab_data::sync_rule::SyncRule;
use replab_lab::{Lab, LabModel};

use crate::input::bindings::actions::{running_lesson, why_next_step_is_blocked};
use crate::input::keys::{Intent, Key};
use crate::view::{KeyResult, View, Window};

/// What a key does.
#[derive(Clone, Copy, Debug)]
pub enum KeyHandler {
    /// Runs a command. One that can't be undone is confirmed first.
    Action(fn(LabModel, &View) -> KeyResult<Command>),
    /// Opens a window.
    Open(fn(LabModel, &View) -> KeyResult<Box<dyn Window>>),
    /// Asks the app for something else; None where changing the view was enough.
    Send(fn(LabModel, &mut View) -> KeyResult<Option<Intent>>),
    /// Changes only the view.
    Navigate(fn(&Lab, &mut View)),
}

/// The headings of the help.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCategory {
    Node,
    Rule,
    Writes,
    Lesson,
    Navigation,
    Lab,
}

impl KeyCategory {
    /// A row under this heading.
    pub(super) const fn new_binding(
        self,
        keys: &'static [Key],
        label: &'static str,
        handler: KeyHandler,
    ) -> KeyBinding {
        KeyBinding {
            keys,
            label,
            help: "",
            group: self,
            hint: 0,
            continues_lesson: false,
            offers: &[],
            handler,
        }
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Self::Node => "The selected node",
            Self::Rule => "Rule and commits",
            Self::Writes => "Writes",
            Self::Lesson => "Lesson",
            Self::Navigation => "Navigation",
            Self::Lab => "The lab",
        }
    }
}

/// A binding: keys that share one handler.
#[derive(Debug)]
pub struct KeyBinding {
    /// The keys, the first one shown in hints.
    pub keys: &'static [Key],
    /// One or two words for the hint line.
    pub label: &'static str,
    /// One sentence.
    pub help: &'static str,
    pub group: KeyCategory,
    /// Its position in the hint line, from the left; 0: not there.
    hint: u8,
    continues_lesson: bool,
    /// The verbs of the commands that can be chosen in its window.
    pub offers: &'static [&'static str],
    pub handler: KeyHandler,
}

/// Why a key does nothing while a task hides the panels.
pub(crate) const PANELS_ARE_HIDDEN: &str =
    "this task gives you only the shells; Y opens the panels, and counts as a hint";

/// A row with more keys than this is shown as a range.
const KEYS_LISTED: usize = 4;

impl KeyBinding {
    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(super) const fn hint(self, hint: u8) -> Self {
        Self { hint, ..self }
    }

    pub(super) const fn continuing_lesson(self) -> Self {
        Self {
            continues_lesson: true,
            ..self
        }
    }

    pub(super) const fn offers(self, offers: &'static [&'static str]) -> Self {
        Self { offers, ..self }
    }

    /// Whether it is the key that continues a lesson.
    pub(crate) fn continues_lesson(&self) -> bool {
        self.continues_lesson
    }

    /// All its keys, each as `format_key` writes it.
    pub(crate) fn format_keys(&self, format_key: impl Fn(&Key) -> String) -> String {
        match self.keys {
            [first, .., last] if self.keys.len() > KEYS_LISTED => {
                format!("{} … {}", format_key(first), format_key(last))
            }
            keys => keys.iter().map(format_key).collect::<Vec<_>>().join(" "),
        }
    }

    /// Why the key is unavailable now; None if it is available.
    pub(crate) fn unavailable_reason(&self, model: LabModel, view: &View) -> Option<String> {
        let can_toggle_guidance =
            model.lesson().is_some_and(|lesson| lesson.playback.is_suspended) || view.suggestions.is_some();
        match self.handler {
            _ if self.needs_hidden_panels(model, view) => Some(PANELS_ARE_HIDDEN.to_owned()),
            KeyHandler::Action(make) => make(model, view).and_then(|c| check_admission(model.state(), &c)).err(),
            KeyHandler::Open(make) => make(model, view).err(),
            KeyHandler::Send(_) if self.continues_lesson() => why_next_step_is_blocked(model, view),
            KeyHandler::Send(_) if self.keys.contains(&Key::Char('X')) && can_toggle_guidance => None,
            KeyHandler::Send(_) if self.group == KeyCategory::Lesson => running_lesson(model).err(),
            KeyHandler::Send(_) | KeyHandler::Navigate(_) => None,
        }
    }

    /// Whether it would show what a task hides.
    pub(crate) fn needs_hidden_panels(&self, model: LabModel, view: &View) -> bool {
        const ALLOWED: [&str; 18] = [
            "psql",
            "shell",
            "why",
            "next",
            "answer",
            "hint",
            "test",
            "go back",
            "keep cluster",
            "chapter",
            "autoplay",
            "page up",
            "page down",
            "back",
            "mouse",
            "stuck",
            "help",
            "quit",
        ];
        view.hides_panels(model) && !ALLOWED.contains(&self.label)
    }

    /// Its position in a lesson's key line now: what helps at this moment comes first, and what would make it worse isn't
    /// offered.
    pub(crate) fn hint_position(&self, model: LabModel, view: &View) -> u8 {
        const FIRST: u8 = 2;
        let has = |key: char| self.keys.contains(&Key::Char(key));

        // Started, a former primary would be a second one, unless Patroni starts it.
        let is_failed_primary = || {
            view.selected_node(model).is_some_and(|n| {
                let was_primary = n.is_primary() && model.primary.as_ref() != Some(&n.name);
                was_primary && n.is_down() && model.patroni.is_none()
            })
        };

        match self.hint {
            0 if has('c') && model.has_blocked_commits() => FIRST,
            0 if has('j') && is_failed_primary() => FIRST,
            _ if has('B') && model.lab_faults().is_empty() => 0,
            _ if has('o') && is_failed_primary() => 0,
            hint => hint,
        }
    }

    /// Its label; a key that toggles or cycles is named after what it would do now.
    pub(crate) fn label(&self, model: LabModel, view: &View) -> Cow<'static, str> {
        let KeyHandler::Action(make) = self.handler else {
            return self.label.into();
        };

        let command = make(model, view).ok();
        let command_text = match command.as_ref().and_then(Command::requested_rule) {
            Some(SyncRule::Off) => return "sync off".into(),
            Some(SyncRule::First(k, _)) => return format!("FIRST {k}").into(),
            Some(SyncRule::Any(k, _)) => return format!("ANY {k}").into(),
            None => command.map_or_default(|command| command.to_string()),
        };

        let label = match command_text.split_once(' ').unwrap_or((&command_text, "")) {
            ("thaw", _) => "thaw",
            ("start", _) => "start",
            ("heal", link) if !link.is_empty() => "heal",
            ("resume", _) => "resume",
            _ => self.label,
        };
        Cow::Borrowed(label)
    }
}
