//! What a key, a click or the wheel means here and now. Pure: changes the view, and returns what the app has to do.

use crate::keys::{Intent, Key, KeyInput, QuitMode};
use crate::model::lab::journal::Tone;
use crate::model::{Lab, Model};
use crate::ui::bindings::binding::{KeyBinding, KeyHandler};
use crate::ui::bindings::{TABLE, actions};
use crate::ui::pane::Pane;
use crate::ui::view::{Panel, View, WindowOutcome};
use crate::ui::windows::confirm::{ConfirmWindow, Confirmation};
use crate::ui::{journal, layout, past, topology};

impl View {
    /// Changes the view, and returns what the app has to do. While the past is shown, keys only seek or navigate; commands are refused.
    pub fn key(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        let Some(live) = self.past.as_ref().map(|past| past.live) else { return self.input(lab, input) };
        let key = if let KeyInput::Key(key) = input { Some(key).filter(|_| self.windows.is_empty()) } else { None };
        if let Some(seek) = key.and_then(|key| past::seek_for(key, live)) {
            self.toast = None;
            return Some(Intent::Seek(seek));
        }
        // Refuse action keys before consulting the model: being in the past is the main reason.
        let is_action = key.and_then(binding_for).is_some_and(|row| matches!(row.handler, KeyHandler::Action(_)));
        let intent = if is_action { None } else { self.input(lab, input) };
        if is_action || matches!(intent, Some(Intent::Command(_) | Intent::Play(_) | Intent::Share(_))) {
            let why = if live { "this is the past: t returns to now" } else { "a recording can't be changed" };
            return self.refuse(why);
        }
        intent
    }

    fn input(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        match input {
            KeyInput::Resized(w, h) => self.size = (w, h),
            KeyInput::Click(x, y) if self.windows.is_empty() => self.click(lab, x, y),
            KeyInput::Click(..) => {}
            KeyInput::Wheel(up, x, y) if self.windows.is_empty() => {
                self.focus_at(lab, x, y)?;
                actions::move_cursor(lab, self, if up { -1 } else { 1 });
            }
            KeyInput::Wheel(up, ..) => return self.pressed(lab, if up { Key::Up } else { Key::Down }),
            KeyInput::Paste(text) | KeyInput::Burst(text) => {
                self.toast = None;
                match self.windows.last_mut().and_then(|window| window.input()) {
                    Some(line) => line.insert(text.trim_end()),
                    None => self.notify(Tone::Warn, "pasted text does nothing here; `:` takes a command"),
                }
            }
            KeyInput::Key(key) => return self.pressed(lab, key),
        }
        None
    }

    /// Focuses the panel or the tab under the mouse, found through the same layout that is drawn. Returns its pane as it was.
    fn focus_at(&mut self, lab: &Lab, x: u16, y: u16) -> Option<Pane> {
        let panes = layout::last_screen(lab.nth(self.group), self).panes;
        let pane = panes.into_iter().find(|pane| pane.area.contains((x, y).into()))?;
        self.focus_on(pane.panel_at(x, y));
        Some(pane)
    }

    fn click(&mut self, lab: &Lab, x: u16, y: u16) {
        let Some(pane) = self.focus_at(lab, x, y).filter(|pane| pane.panel == self.focus) else { return };
        if pane.panel == Panel::Journal {
            self.journal = journal::entry_at(pane.area, lab.nth(self.group), self, y).or(self.journal);
        } else if pane.panel == Panel::Cluster
            && let Some((group, node)) = topology::node_at(pane.area, lab, self, x, y)
        {
            (self.group, self.node) = (group, Some(node));
        }
    }

    fn pressed(&mut self, lab: &Lab, key: Key) -> Option<Intent> {
        self.toast = None;
        let model = lab.nth(self.group);
        match key {
            Key::Ctrl('c') => return self.interrupted(model),
            Key::Ctrl('l') => return Some(Intent::Redraw),
            Key::Ctrl('z') => return Some(Intent::Suspend),
            _ => {}
        }
        if let Some(mut window) = self.windows.pop() {
            if key == Key::Esc && !window.keeps_esc() {
                return None;
            }
            return match window.key(key, model, self) {
                WindowOutcome::Close(intent) => intent,
                WindowOutcome::Stay(intent) => {
                    self.windows.push(window);
                    intent
                }
            };
        }
        if let Some(play) = actions::in_lesson(model, key) {
            return Some(Intent::Play(play));
        }
        if let Some(row) = binding_for(key) {
            return self.dispatch(lab, row);
        }
        self.notify(Tone::Plain, "that key does nothing here; ? lists the keys");
        None
    }

    /// Ctrl-C asks once; the second one quits.
    fn interrupted(&mut self, model: Model) -> Option<Intent> {
        if self.top::<ConfirmWindow>().is_some_and(|window| window.question == Confirmation::Quit) {
            return Some(Intent::Quit(if self.keep { QuitMode::Keep } else { QuitMode::Destroy }));
        }
        self.windows.push(Box::new(ConfirmWindow::quit(model, self)));
        None
    }

    fn dispatch(&mut self, lab: &Lab, row: &KeyBinding) -> Option<Intent> {
        let model = lab.nth(self.group);
        // The continue key turns the page first, where the text is longer than its panel.
        if let Some(line) = layout::next_page(model, self).filter(|_| row.continues_lesson()) {
            self.scroll.insert(Panel::Lesson, line);
            return None;
        }
        let done = match row.handler {
            KeyHandler::Action(make) => {
                make(model, self).and_then(|command| self.submit(model, command.for_group(model.group_name.as_ref())))
            }
            KeyHandler::Open(make) => make(model, self).map(|window| {
                self.windows.push(window);
                None
            }),
            KeyHandler::Send(make) => make(model, self),
            KeyHandler::Navigate(change) => {
                change(lab, self);
                Ok(None)
            }
        };
        done.unwrap_or_else(|why| self.refuse(&why))
    }
}

fn binding_for(key: Key) -> Option<&'static KeyBinding> {
    TABLE.iter().find(|row| row.keys.contains(&key))
}
