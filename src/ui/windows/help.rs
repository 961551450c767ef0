//! The keys by group, with the reason why one is unavailable, and the commands; or the glossary. A search covers all.
//! During time travel it lists the keys that work there.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::{CommandSpec, all_command_specs};
use replab_lab::LabModel;

use crate::input::bindings::binding::KeyBinding;
use crate::input::bindings::next_steps::next_steps;
use crate::input::keys::Key;
use crate::marks;
use crate::past::{seek_bindings, usable_keys};
use crate::text::glossary::{self, Term};
use crate::text::{markdown, prose};
use crate::theme::Theme;
use crate::view::{Past, View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::cursor::scroll_from_top;
use crate::windows::input_line::InputLine;

/// A binding, and why it is unavailable now.
struct HelpEntry {
    group: &'static str,
    keys: String,
    label: &'static str,
    help: &'static str,
    why: Option<String>,
}

impl HelpEntry {
    fn plain(group: &'static str, keys: &str, help: &'static str) -> Self {
        Self {
            group,
            keys: keys.to_owned(),
            label: "",
            help,
            why: None,
        }
    }

    fn matches(&self, query: &str) -> bool {
        format!("{} {} {} {}", self.keys, self.label, self.help, self.group)
            .to_lowercase()
            .contains(query)
    }

    fn lines(&self, width: usize, theme: &Theme) -> Vec<Line<'static>> {
        let (key, style) = if self.why.is_some() {
            (theme.dim, theme.dim)
        } else {
            (theme.key, Style::new())
        };
        let mut spans = vec![span!(key; "  {:<11} ", self.keys), Span::styled(self.help, style)];
        if let Some(why) = &self.why {
            spans.push(span!(theme.warn; "  (not now: {why})"));
        }
        prose::wrap_spans(&spans, width, 14)
    }
}

#[derive(Debug)]
pub struct HelpWindow {
    /// The keys of the main screen.
    pub rows: &'static [KeyBinding],
    /// Whether the glossary is shown.
    pub shows_glossary: bool,
    pub filter: InputLine,
    /// First line shown.
    pub scroll: usize,
}

impl HelpWindow {
    /// Explains these keys.
    pub fn new(rows: &'static [KeyBinding]) -> Self {
        Self {
            rows,
            shows_glossary: false,
            filter: InputLine::default(),
            scroll: 0,
        }
    }

    fn entries(&self, model: LabModel, view: &View) -> Vec<HelpEntry> {
        match &view.past {
            Some(past) => self.time_travel_entries(past),
            // On the start screen there is no lab yet in which a key could act: only a search finds those keys.
            None if model.nodes.is_empty() && self.filter.text().is_empty() => start_screen_entries(),
            None => self.live_entries(model, view),
        }
    }

    fn live_entries(&self, model: LabModel, view: &View) -> Vec<HelpEntry> {
        let steps = next_steps(model);
        let works = |row: &KeyBinding| model.nodes.is_empty() || steps.iter().any(|s| row.keys.contains(&s.key));
        let why_not = |row: &KeyBinding| {
            if works(row) {
                None
            } else {
                row.unavailable_reason(model, view)
            }
        };

        let mut entries = Vec::new();
        if self.filter.text().is_empty() {
            entries.extend(
                main_keys(model)
                    .into_iter()
                    .map(|(keys, help)| HelpEntry::plain("The main keys in this lab", keys, help)),
            );
        }
        entries.extend(mark_entries());
        for row in self.rows {
            entries.push(help_entry_for(row, row.format_keys(Key::to_string), why_not(row)));
        }
        entries
    }

    fn time_travel_entries(&self, past: &Past) -> Vec<HelpEntry> {
        let moves = seek_bindings(past.has_texts).map(|row| HelpEntry {
            group: "Time travel",
            keys: join_key_names(row.keys),
            label: row.label,
            help: row.help,
            why: None,
        });

        let others = self
            .rows
            .iter()
            .map(|row| (row, usable_keys(row, past)))
            .filter(|(_, keys)| !keys.is_empty());
        moves
            .chain(others.map(|(row, keys)| help_entry_for(row, join_key_names(&keys), None)))
            .chain(mark_entries())
            .collect()
    }
}

impl Window for HelpWindow {
    fn name(&self) -> &'static str {
        "keys and glossary"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let filter = &self.filter;
        let searching = !filter.text().is_empty();
        let (title, other) = if searching {
            ("Keys, commands and glossary", "keys or terms")
        } else if self.shows_glossary {
            ("Glossary", "keys")
        } else if view.past.is_some() {
            ("Keys in the past", "glossary")
        } else {
            ("Keys", "glossary")
        };

        let size = (104, buf.area.height.saturating_sub(2));
        let foot = format!("Tab {other}   type to search   ↑↓ scroll   Esc closes");
        let title = match model.shared.lab.as_str() {
            "" => title.to_owned(),
            id => format!("{title} (lab {id})"),
        };
        let inner = draw_window_frame(buf, size, &title, &foot, theme);
        filter.draw(buf, inner, "search: ", theme);

        let query = filter.text().to_lowercase();
        let width = usize::from(inner.width);
        let mut lines = Vec::new();

        if searching || !self.shows_glossary {
            let entries = self
                .entries(model, view)
                .into_iter()
                .filter(|entry| entry.matches(&query));
            append_with_group_headings(
                &mut lines,
                entries.map(|entry| (entry.group, entry.lines(width, theme))),
                theme,
            );
        }

        let lists_commands = !self.shows_glossary && !model.nodes.is_empty();
        if view.past.is_none() && (searching || lists_commands) {
            let matches = |spec: &&CommandSpec| {
                format!(":{} {} {}", spec.verb, spec.usage, spec.help)
                    .to_lowercase()
                    .contains(&query)
            };
            let commands = all_command_specs().filter(matches);
            append_with_group_headings(
                &mut lines,
                commands.map(|spec| ("Commands", command_lines(spec, width, theme))),
                theme,
            );
        }

        if searching || self.shows_glossary {
            let item = |term: &Term| markdown::render(&format!("- **{}**: {}", term.word, term.meaning), width, theme);
            let terms = glossary::terms().filter(|term| term.matches(&query));
            append_with_group_headings(&mut lines, terms.map(|term| (term.group, item(&term))), theme);
        }

        if lines.is_empty() {
            lines.push(Line::styled("No key, command or term matches.", theme.dim));
        }

        widgets::draw_scrolled_text(buf, widgets::skip_top_rows(inner, 2), lines, self.scroll);
    }

    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            Key::Enter => return WindowOutcome::Close(None),
            Key::Char('?') if self.filter.text().is_empty() => return WindowOutcome::Close(None),
            Key::Tab | Key::BackTab => {
                *self = Self {
                    shows_glossary: !self.shows_glossary,
                    ..Self::new(self.rows)
                }
            }
            _ if self.filter.key(key) => self.scroll = 0,
            _ => scroll_from_top(&mut self.scroll, key),
        }
        WindowOutcome::Stay(None)
    }

    fn input_line(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.filter)
    }
}

fn mark_entries() -> [HelpEntry; marks::MEANINGS.len()] {
    marks::MEANINGS
        .map(|(mark, meaning)| HelpEntry::plain("The marks in the servers' bars", &mark.to_string(), meaning))
}

fn start_screen_entries() -> Vec<HelpEntry> {
    crate::start_menu::KEYS
        .map(|(keys, help)| HelpEntry::plain("The start screen", keys, help))
        .into()
}

/// About a dozen keys, each with a summary that fits on one line.
fn main_keys(model: LabModel) -> Vec<(&'static str, &'static str)> {
    let is_lesson = model.script().is_some();
    let has_groups = model.group_name.is_some();
    let has_patroni = model.patroni.is_some();
    let has_standbys = model.nodes.len() > 1;
    let has_archive = !model.shared.topology.archive.is_off();

    let keys = [
        (is_lesson, "Space", "continue the lesson"),
        (is_lesson, "H", "show a hint"),
        (is_lesson, "$", "open a shell on a node"),
        (has_groups, "G", "cause and resolve conflicts between the primaries"),
        (has_groups, "g", "select the next primary"),
        (has_groups, "D", "watch a query's rows on all servers"),
        (has_archive, ":backup", "take a base backup, which :restore starts from"),
        (true, "↑ ↓", "select a node"),
        (
            has_standbys,
            "S s",
            "cycle through the usual sync settings, or edit the setting",
        ),
        (true, "k f", "kill or freeze the selected node"),
        (true, "n", "slow down or cut its links"),
        (
            has_standbys && !has_patroni,
            "O",
            "fail over to the most advanced standby",
        ),
        (
            has_patroni,
            "K",
            "end a dead leader's lease, so that Patroni fails over now",
        ),
        (true, "v", "count the lost writes"),
        (
            !is_lesson && !has_groups,
            "w",
            "set the write load and the commit level",
        ),
        (!is_lesson && !has_groups, "r", "trace one commit"),
        (true, "Y", "explain what is broken, and how to fix it"),
        (!is_lesson, "B", "heal all faults"),
        (true, "Tab +", "go to the next panel, or maximise it"),
        (true, ":", "type a command"),
    ];
    let relevant = keys.into_iter().filter(|(is_relevant, ..)| *is_relevant);
    relevant.map(|(_, keys, help)| (keys, help)).collect()
}

fn command_lines(spec: &CommandSpec, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let usage = format!("  :{} {}", spec.verb, spec.usage);
    prose::wrap_spans(
        &[span!(theme.key; "{:<12}  ", usage.trim_end()), Span::raw(spec.help)],
        width,
        14,
    )
}

fn help_entry_for(binding: &KeyBinding, keys: String, why_unavailable: Option<String>) -> HelpEntry {
    HelpEntry {
        group: binding.group.title(),
        keys,
        label: binding.label,
        help: binding.help,
        why: why_unavailable,
    }
}

fn join_key_names(keys: &[Key]) -> String {
    keys.iter().map(Key::to_string).collect::<Vec<_>>().join(" ")
}

/// Adds the lines of items, under a heading wherever their group changes.
fn append_with_group_headings<'a>(
    lines: &mut Vec<Line<'a>>,
    items: impl Iterator<Item = (&'a str, Vec<Line<'a>>)>,
    theme: &Theme,
) {
    let mut current_group = None;
    for (group, item) in items {
        if current_group != Some(group) {
            current_group = Some(group);
            if !lines.is_empty() {
                lines.push(Line::default());
            }
            lines.push(Line::styled(group, theme.title));
        }
        lines.extend(item);
    }
}
