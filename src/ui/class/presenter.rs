//! A lesson runs from one button: Space, or the PgDn that a presenter's remote sends. In a class, it does more.

use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, Step};

use crate::input::keys::{Intent, Key, QuitMode};
use crate::panels::lesson;
use crate::screen::layout;
use crate::view::{Panel, View};

/// What the button does in a class, where it does something else or nothing in self-study.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PresenterStep {
    /// Shows the text that explains the output or the votes on the screen.
    Explain,
    /// Ends the vote, or lets the lab solve the task.
    Pass,
    /// Opens this lesson.
    NextLesson(String),
}

impl View {
    pub(crate) fn is_presenting(&self, script: &Script) -> bool {
        script.has_presenter && self.past.is_none()
    }

    pub(crate) fn presenter_step(&self, model: LabModel) -> Option<PresenterStep> {
        let script = model.script()?;
        let now = model.shared.now;
        let is_off_course =
            script.offers_rebuild(now) || script.shown_mistake(now).is_some() || script.fatal_step_index().is_some();
        if script.playback.reread.is_some() || is_off_course {
            return None;
        }

        if self.text_before_explanation(script).is_some() {
            Some(PresenterStep::Explain)
        } else if !self.is_presenting(script) {
            None
        } else if script.can_pass() {
            Some(PresenterStep::Pass)
        } else if script.is_over() {
            self.next_lesson_name(script).ok().map(PresenterStep::NextLesson)
        } else {
            None
        }
    }

    pub(crate) fn take_presenter_step(&mut self, step: PresenterStep, script: &Script) -> Option<Intent> {
        // A press that arrives before the text has been drawn was meant for the previous one.
        if self.shown_text_step != script.displayed_text_index() {
            return None;
        }

        match step {
            PresenterStep::Explain => {
                self.explained_step = Some(script.playback.at);
                None
            }
            PresenterStep::Pass => Some(Intent::Play(Playback::Pass)),
            PresenterStep::NextLesson(name) => Some(Intent::Quit(QuitMode::Next(name))),
        }
    }

    /// The previous text, while it stays on the screen so that the class can read an output, or the result of its vote,
    /// before the explanation.
    pub(crate) fn text_before_explanation<'a>(&self, script: &'a Script) -> Option<&'a Step> {
        let is_new = script.displayed_text_index() == Some(script.playback.at)
            && self.explained_step != Some(script.playback.at);
        if !is_new
            || self.past.is_some()
            || script.playback.autoplay_since.is_some()
            || script.playback.reread.is_some()
        {
            return None;
        }

        let poll = self.audience.as_ref().and_then(|class| class.current_poll(script));
        let has_result = poll.is_some_and(|(_, is_over)| is_over);
        let has_output = self.is_presenting(script) && script.explains_output_of_previous_text();
        if !has_result && !has_output {
            return None;
        }
        script.steps[..script.playback.at].iter().rfind(|step| step.is_text())
    }

    /// The key that PgDn or PgUp stands for in a lesson. They still scroll the journal, and a text that has more pages.
    pub(crate) fn translate_page_key(&self, lab: &Lab, key: Key) -> Key {
        if lab.script().is_none() || self.focus == Panel::Journal || self.past.is_some() {
            return key;
        }

        match key {
            Key::PageDown => Key::Char(' '),
            Key::PageUp if !self.can_scroll_lesson_up(lab) => Key::Backspace,
            _ => key,
        }
    }

    fn can_scroll_lesson_up(&self, lab: &Lab) -> bool {
        let screen = layout::layout_at_last_size(lab, self);
        let Some(pane) = screen.pane(Panel::Lesson) else {
            return false;
        };
        let takes_page_keys = matches!(self.focus, Panel::Cluster | Panel::Lesson);
        takes_page_keys && lesson::first_line_shown(pane.area, lab.group_at(self.group), self) > 0
    }
}
