//! What a key, a click or the wheel means here and now. Pure: changes the view, and returns what the app has to do.

use replab_cluster::LabStage;
use replab_data::tone::Tone;
use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;

use crate::input::bindings::binding::{KeyBinding, KeyHandler, PANELS_ARE_HIDDEN};
use crate::input::bindings::next_steps::node_for_keys;
use crate::input::bindings::{actions, binding_for};
use crate::input::keys::{Intent, Key, KeyInput, QuitMode, Seek};
use crate::panels::{journal, topology};
use crate::past;
use crate::screen::layout;
use crate::view::{Panel, Request, View, WindowOutcome};
use crate::widgets::pane::Pane;
use crate::windows::command::CommandWindow;
use crate::windows::confirm::{ConfirmWindow, Confirmation};

pub mod bindings;
pub(crate) mod held_key;
pub mod keys;
pub(crate) mod stray_typing;

/// A key that is pressed again within this time was probably meant only once.
const DOUBLE_PRESS_MS: u64 = 500;
/// Many people follow a `y` with Enter, within this time.
const ENTER_AFTER_ANSWER_MS: u64 = 5_000;

impl View {
    /// Changes the view, and returns what the app has to do. While the past is shown, keys only seek or navigate;
    /// commands are refused.
    pub fn handle_input(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        if let KeyInput::Key(key) = input {
            if self.repeats_command(key) || self.is_stray_enter(lab, key) {
                return None;
            }
            let takes_text = self
                .windows
                .last_mut()
                .is_some_and(|window| window.input_line().is_some());
            if !takes_text && let Some(hint) = key.layout_hint() {
                self.show_toast(Tone::Warn, hint);
                return None;
            }
        }
        if let KeyInput::Key(key) = input
            && let Some(first) = self.first_letter_of_word(lab.group_at(self.group), key)
        {
            let undone = self
                .undo_letter(first)
                .and_then(|key| self.dispatch_input(lab, KeyInput::Key(key)));
            self.catch_typing(format!("{first}{key}"));
            return undone;
        }

        let intent = self.dispatch_input(lab, input);
        self.follow_terminal_to_its_group(lab);
        intent
    }

    /// Whether this key would start a command, but is only being held down.
    fn repeats_command(&mut self, key: Key) -> bool {
        let is_held = self
            .key_pressed_at_ms
            .is_some_and(|at_ms| self.held_key.is_repetition(key, at_ms));
        let is_action = binding_for(key).is_some_and(|row| matches!(row.handler, KeyHandler::Action(_)));
        is_held && is_action && self.windows.is_empty()
    }

    /// Whether this key is an Enter that was still meant for the menu, or for the window that the previous key has closed.
    fn is_stray_enter(&mut self, lab: &Lab, key: Key) -> bool {
        let meant_for_window_until = self.stray_enter_until_ms.take();
        if !self.windows.is_empty() {
            let is_answer = matches!(key, Key::Char(_)) && self.top_window::<ConfirmWindow>().is_some();
            let grace_ms = match key {
                Key::Enter => DOUBLE_PRESS_MS,
                _ if is_answer => ENTER_AFTER_ANSWER_MS,
                _ => 0,
            };
            self.stray_enter_until_ms = self.key_pressed_at_ms.map(|now| now + grace_ms);
            return false;
        }

        let times = self.key_pressed_at_ms.zip(meant_for_window_until);
        let is_in_time = times.is_some_and(|(now, until)| now < until);
        key == Key::Enter && (lab.shared.stage == LabStage::Starting || is_in_time)
    }

    fn dispatch_input(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        let key = match input {
            KeyInput::Key(key) if self.windows.is_empty() => Some(key),
            _ => None,
        };
        let is_rereading = lab.script().is_some_and(|script| script.playback.reread.is_some());
        match &self.past {
            Some(past) if let Some(seek) = key.and_then(|key| past::seek_for_key(key, past)) => self.seek(lab, seek),
            Some(past) if past.live => self.navigate_past(lab, input, key, "viewing the past: t returns to now"),
            Some(_) => self.navigate_past(lab, input, key, "a recording can't be changed"),
            None if is_rereading && key == Some(Key::Esc) && !self.zoom && !self.large => {
                self.toast = None;
                Some(Intent::Play(Playback::Present))
            }
            None if is_rereading => self.navigate_past(lab, input, key, "viewing the past: Esc returns to now"),
            None => self.apply_input(lab, input),
        }
    }

    /// As in a running lesson, a long text is read to its end before the next one.
    fn seek(&mut self, lab: &Lab, seek: Seek) -> Option<Intent> {
        self.toast = None;
        if seek == (Seek::Text { forward: true })
            && let Some(line) = layout::next_lesson_page_start(lab, self)
        {
            self.scroll.insert(Panel::Lesson, line);
            return None;
        }
        Some(Intent::Seek(seek))
    }

    /// Handles an input while the screen isn't live, or refuses it for this reason. `key` is the input, if it is a key
    /// that no window takes.
    fn navigate_past(&mut self, lab: &Lab, input: KeyInput, key: Option<Key>, why: &str) -> Option<Intent> {
        // Refuse action keys before consulting the model: being in the past is the main reason.
        let is_action = key
            .and_then(binding_for)
            .is_some_and(|row| matches!(row.handler, KeyHandler::Action(_)));
        let is_earlier_text = self.past.is_none();
        let opens_console =
            key == Some(Key::Char('$')) || (is_earlier_text && matches!(key, Some(Key::Char('i' | ':'))));
        let is_answer = is_earlier_text
            && key.is_some_and(|key| actions::lesson_playback_for_key(lab.first_group(), key).is_some());
        if (is_action && !is_answer) || opens_console {
            return self.show_refusal(why);
        }

        match self.apply_input(lab, input) {
            Some(Intent::Command(_)) => self.show_refusal(why),
            Some(Intent::Play(_) | Intent::Share(_)) if !is_earlier_text => self.show_refusal(why),
            intent => intent,
        }
    }

    /// Handles an input without regard to whether the past is shown.
    fn apply_input(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        if self.handle_wheel_near_console(lab, &input) {
            return None;
        }

        match input {
            KeyInput::Resized(w, h) => self.size = (w, h),
            KeyInput::Click(x, y) if self.windows.is_empty() => self.handle_click(lab, x, y),
            KeyInput::Click(..) => {}
            KeyInput::Wheel { is_up, column, row } if self.windows.is_empty() => {
                self.focus_at(lab, column, row)?;
                actions::move_cursor(lab, self, if is_up { -1 } else { 1 });
            }
            KeyInput::Wheel { is_up, .. } => {
                return self.handle_key_press(lab, if is_up { Key::Up } else { Key::Down });
            }
            KeyInput::Paste(text) | KeyInput::Burst(text) => {
                self.toast = None;
                // Lessons and the manual show a command with its prompt.
                if self.windows.is_empty()
                    && !self.hides_panels(lab.group_at(self.group))
                    && let Some(command) = text.trim().strip_prefix(':')
                {
                    self.windows.push(Box::new(CommandWindow::default()));
                    return self.apply_input(lab, KeyInput::Paste(command.to_owned()));
                }

                match self.windows.last_mut().and_then(|window| window.input_line()) {
                    Some(line) => line.insert(text.trim_end()),
                    None => self.show_toast(
                        Tone::Warn,
                        "pasted text does nothing here; `i` opens psql, `$` a shell, and `:` takes a command",
                    ),
                }
            }
            KeyInput::Key(key) => return self.handle_key_press(lab, key),
        }
        None
    }

    /// Focuses the panel or the tab under the mouse, found through the same layout that is drawn. Returns its pane as
    /// it was.
    fn focus_at(&mut self, lab: &Lab, x: u16, y: u16) -> Option<Pane> {
        let panes = layout::layout_at_last_size(lab, self).panes;
        let pane = panes.into_iter().find(|pane| pane.area.contains((x, y).into()))?;
        self.focus_on(pane.panel_at(x, y));
        Some(pane)
    }

    fn handle_click(&mut self, lab: &Lab, x: u16, y: u16) {
        let Some(pane) = self.focus_at(lab, x, y) else {
            return;
        };
        let is_other_tab = pane.panel != self.focus;
        if is_other_tab {
            return;
        }

        if pane.panel == Panel::Journal {
            self.journal = journal::entry_number_at(pane.area, lab.group_at(self.group), self, y).or(self.journal);
        } else if pane.panel == Panel::Console {
            self.click_in_console(pane.area, x, y);
        } else if pane.panel == Panel::Cluster
            && let Some((group, node)) = topology::node_at(pane.area, lab, self, x, y)
        {
            self.select_node(group, node);
        }
    }

    fn handle_key_press(&mut self, lab: &Lab, key: Key) -> Option<Intent> {
        self.toast = None;
        let model = lab.group_at(self.group);
        match key {
            Key::Ctrl('c') => return self.handle_ctrl_c(model),
            Key::Ctrl('l') => return Some(Intent::Redraw),
            Key::Ctrl('z') => return Some(Intent::Suspend),
            _ => {}
        }

        if let Some(mut window) = self.windows.pop() {
            if key == Key::Esc && !window.handles_esc() {
                return None;
            }
            let model = lab.group_at(window.group(lab).unwrap_or(self.group));
            return match window.key(key, model, self) {
                WindowOutcome::Close(intent) => intent,
                WindowOutcome::Stay(intent) => {
                    self.windows.push(window);
                    intent
                }
            };
        }

        if self.switch_terminal(key, model) {
            return None;
        }

        let key = self.translate_page_key(lab, key);
        // Any key closes the agenda, and only one that continues has no other effect.
        let has_closed_agenda = lab.shared.stage == LabStage::Live && self.agenda.take().is_some();
        if has_closed_agenda && matches!(key, Key::Char(' ') | Key::Enter) {
            return None;
        }

        if let Some(play) = actions::lesson_playback_for_key(model, key) {
            return Some(Intent::Play(play));
        }
        if let Some(row) = binding_for(key) {
            return self.run_on_step_node_or_selection(lab, row);
        }

        self.show_toast(Tone::Plain, "that key does nothing here; ? lists the keys");
        None
    }

    /// Ctrl-C asks once; the second one quits.
    fn handle_ctrl_c(&mut self, model: LabModel) -> Option<Intent> {
        let has_asked = self
            .top_window::<ConfirmWindow>()
            .is_some_and(|window| window.question == Confirmation::Quit);
        if has_asked {
            let mode = if self.keep { QuitMode::Keep } else { QuitMode::Destroy };
            return Some(Intent::Quit(mode));
        }
        self.windows.push(Box::new(ConfirmWindow::quit(model, self)));
        None
    }

    /// A key that can do nothing with the selected node acts on the node that the key line names with it.
    fn run_on_step_node_or_selection(&mut self, lab: &Lab, binding: &KeyBinding) -> Option<Intent> {
        let model = lab.group_at(self.group);
        if let Some(node) = node_for_keys(model, binding.keys)
            && binding.unavailable_reason(model, self).is_some()
        {
            let selected = self.node.replace(node.clone());
            let intent = self.run_binding(lab, binding);
            self.node = selected;
            return intent;
        }

        self.run_binding(lab, binding)
    }

    fn run_binding(&mut self, lab: &Lab, binding: &KeyBinding) -> Option<Intent> {
        let model = lab.group_at(self.group);
        if binding.needs_hidden_panels(model, self) {
            return self.show_refusal(PANELS_ARE_HIDDEN);
        }

        // The lesson never continues unseen.
        if binding.continues_lesson() && self.hides_lesson(model) {
            self.close_zoom();
            return None;
        }

        // The continue key turns the page first, where the text is longer than its panel.
        if binding.continues_lesson()
            && let Some(line) = layout::next_lesson_page_start(lab, self)
        {
            self.scroll.insert(Panel::Lesson, line);
            return None;
        }

        let mut request = Request::Key(binding.keys[0]);
        let result = match binding.handler {
            KeyHandler::Action(make) => make(model, self).and_then(|command| {
                request = Request::Command(command.clone());
                self.submit_key(model, command.for_group(model.group_name.as_ref()))
            }),
            KeyHandler::Open(make) => match make(model, self) {
                Ok(window) => {
                    self.windows.push(window);
                    Ok(None)
                }
                Err(why) => Err(why),
            },
            KeyHandler::Send(make) => make(model, self),
            KeyHandler::Navigate(change) => {
                change(lab, self);
                Ok(None)
            }
        };
        result.unwrap_or_else(|why| self.refuse(model, request, why))
    }
}
