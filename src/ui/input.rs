//! What a key, a click or the wheel means here and now. Pure: changes the view, and returns what the app has to do.

use crate::keys::{Intent, Key, KeyInput, QuitHow};
use crate::model::lab::journal::Tone;
use crate::model::{Lab, Model};
use crate::ui::bindings::row::{Does, Row};
use crate::ui::bindings::{TABLE, acts};
use crate::ui::place::Place;
use crate::ui::view::{Outcome, Panel, View};
use crate::ui::windows::confirm::{ConfirmWindow, Question};
use crate::ui::{journal, layout, past, topology};

impl View {
    /// Changes the view, and returns what the app has to do. While the past is shown, keys only seek or navigate; commands are refused.
    pub fn key(&mut self, lab: &Lab, input: KeyInput) -> Option<Intent> {
        let Some(live) = self.past.as_ref().map(|past| past.live) else { return self.input(lab, input) };
        let key = if let KeyInput::Key(key) = input { Some(key).filter(|_| self.windows.is_empty()) } else { None };
        if let Some(wind) = key.and_then(|key| past::wind(key, live)) {
            self.toast = None;
            return Some(Intent::Wind(wind));
        }
        // Refuse action keys before consulting the model: being in the past is the main reason.
        let acts = key.and_then(row_of).is_some_and(|row| matches!(row.does, Does::Act(_)));
        let intent = if acts { None } else { self.input(lab, input) };
        if acts || matches!(intent, Some(Intent::Command(_) | Intent::Play(_) | Intent::Share(_))) {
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
                acts::move_cursor(lab, self, if up { -1 } else { 1 });
            }
            KeyInput::Wheel(up, ..) => return self.pressed(lab, if up { Key::Up } else { Key::Down }),
            KeyInput::Paste(text) | KeyInput::Burst(text) => {
                self.toast = None;
                match self.windows.last_mut().and_then(|window| window.input()) {
                    Some(line) => line.insert(text.trim_end()),
                    None => self.say(Tone::Warn, "pasted text does nothing here; `:` takes a command"),
                }
            }
            KeyInput::Key(key) => return self.pressed(lab, key),
        }
        None
    }

    /// Focuses the panel or the tab under the mouse, found through the same layout that is drawn. Returns its pane as it was.
    fn focus_at(&mut self, lab: &Lab, x: u16, y: u16) -> Option<Place> {
        let places = layout::last_screen(lab.nth(self.group), self).places;
        let place = places.into_iter().find(|place| place.area.contains((x, y).into()))?;
        self.focus_on(place.panel_at(x, y));
        Some(place)
    }

    fn click(&mut self, lab: &Lab, x: u16, y: u16) {
        let Some(place) = self.focus_at(lab, x, y).filter(|place| place.panel == self.focus) else { return };
        if place.panel == Panel::Journal {
            self.journal = journal::entry_at(place.area, lab.nth(self.group), self, y).or(self.journal);
        } else if place.panel == Panel::Cluster
            && let Some((group, node)) = topology::node_at(place.area, lab, self, x, y)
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
                Outcome::Close(intent) => intent,
                Outcome::Stay(intent) => {
                    self.windows.push(window);
                    intent
                }
            };
        }
        if let Some(play) = acts::in_lesson(model, key) {
            return Some(Intent::Play(play));
        }
        if let Some(row) = row_of(key) {
            return self.act(lab, row);
        }
        self.say(Tone::Plain, "that key does nothing here; ? lists the keys");
        None
    }

    /// Ctrl-C asks once; the second one quits.
    fn interrupted(&mut self, model: Model) -> Option<Intent> {
        if self.top::<ConfirmWindow>().is_some_and(|window| window.question == Question::Quit) {
            return Some(Intent::Quit(if self.keep { QuitHow::Keep } else { QuitHow::Destroy }));
        }
        self.windows.push(Box::new(ConfirmWindow::quit(model, self)));
        None
    }

    fn act(&mut self, lab: &Lab, row: &Row) -> Option<Intent> {
        let model = lab.nth(self.group);
        // The continue key turns the page first, where the text is longer than its panel.
        if let Some(line) = layout::next_page(model, self).filter(|_| row.goes_on()) {
            self.scroll.insert(Panel::Lesson, line);
            return None;
        }
        let done = match row.does {
            Does::Act(make) => {
                make(model, self).and_then(|made| self.order(model, made.aimed_at(model.called.as_ref())))
            }
            Does::Open(make) => make(model, self).map(|window| {
                self.windows.push(window);
                None
            }),
            Does::Send(make) => make(model, self),
            Does::Look(change) => {
                change(lab, self);
                Ok(None)
            }
        };
        done.unwrap_or_else(|why| self.refuse(&why))
    }
}

fn row_of(key: Key) -> Option<&'static Row> {
    TABLE.iter().find(|row| row.keys.contains(&key))
}
