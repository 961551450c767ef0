//! The recipes that a lesson's last text only names, one at a time. During a turn, it has the real command instead.

use ratatui::buffer::Buffer;
use replab_control::commands::by_hand::by_hand;
use replab_control::commands::examples::example;
use replab_lab::LabModel;
use replab_lesson::script::Script;
use replab_scenario::recipes::{Recipe, related_recipes};

use crate::input::bindings::actions::running_lesson;
use crate::input::keys::Key;
use crate::text::markdown;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::cursor::{scroll_from_top, wrapped_index};

const MAX_WIDTH: u16 = 80;

#[derive(Debug)]
pub struct RecipesWindow {
    /// In markdown, and never empty.
    recipes: Vec<String>,
    shown: usize,
    /// First line shown.
    scroll: usize,
}

impl RecipesWindow {
    pub(crate) fn open(model: LabModel, _: &View) -> KeyResult<Box<dyn Window>> {
        let script = running_lesson(model)?;
        let mut recipes = Vec::from_iter(example_for_turn(script, model));
        recipes.extend(related_recipes(script).map(Recipe::markdown_with_title));
        if recipes.is_empty() {
            return Err("there are no recipes here; they come at the end of a lesson".to_owned());
        }
        Ok(Box::new(Self {
            recipes,
            shown: 0,
            scroll: 0,
        }))
    }

    fn turn_page(&mut self, by: isize) {
        self.shown = wrapped_index(self.shown, by, self.recipes.len());
        self.scroll = 0;
    }
}

/// The real command for a turn that the lab's shells can't do, or that the lesson wouldn't notice there.
pub(crate) fn example_for_turn(script: &Script, model: LabModel) -> Option<String> {
    let wanted = script.expected_command()?;
    if wanted.sql().is_some() || !script.lines_to_type(model.state()).is_empty() {
        return None;
    }

    let last_shell_line = || {
        let line = by_hand(wanted, model.state())?.lines.pop()?;
        Some(format!("on {}: `{}`", line.node, line.script))
    };
    let example = example(wanted, model.state()).or_else(last_shell_line)?;
    Some(format!(
        "# Without replab\n\nInstead of `{wanted}`, you could do this {example}"
    ))
}

impl Window for RecipesWindow {
    fn name(&self) -> &'static str {
        "the recipes"
    }

    fn draw(&self, buf: &mut Buffer, _: LabModel, view: &View) {
        let title = format!("On your own server ({} of {})", self.shown + 1, self.recipes.len());
        let foot = "←→ recipes  ↑↓ scroll  Esc closes  HOST$ is a shell, HOST=# is psql";
        // The frame takes two rows, and with its margins four columns.
        let text_width = MAX_WIDTH.min(buf.area.width).saturating_sub(4);
        let lines = markdown::render(&self.recipes[self.shown], text_width.into(), &view.theme);
        let height = u16::try_from(lines.len() + 2).unwrap_or(u16::MAX);
        let inner = draw_window_frame(buf, (MAX_WIDTH, height), &title, foot, &view.theme);
        widgets::draw_scrolled_text(buf, inner, lines, self.scroll);
    }

    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            Key::Right | Key::Tab | Key::Char(' ') => self.turn_page(1),
            Key::Left | Key::BackTab => self.turn_page(-1),
            _ => scroll_from_top(&mut self.scroll, key),
        }
        WindowOutcome::Stay(None)
    }
}
