//! The rule editor: kind, number and names; below them the SQL that sets the rule, and what it means.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::keys::Key;
use crate::model::Model;
use crate::model::commands::RuleCommand;
use crate::model::replication::sync_rule::SyncRule;
use crate::ui::theme::Theme;
use crate::ui::view::{View, Window, WindowOutcome};
use crate::ui::widgets::{self, draw_window_frame};
use crate::ui::windows::cursor::move_list_cursor;
use crate::ui::{prose, rule_text};

const KINDS: [(&str, &str); 3] = [
    ("off", "asynchronous: wait for no standby"),
    ("FIRST", "the first of the list that are connected"),
    ("ANY", "any of the list"),
];

/// The window, with the rule as edited so far.
#[derive(Debug)]
pub struct RuleWindow {
    /// 0 off, 1 FIRST, 2 ANY.
    pub kind: u8,
    /// How many standbys must confirm.
    pub k: u32,
    /// Names in their order, and whether the rule lists each.
    pub names: Vec<(String, bool)>,
    /// The cursor's line: kind, number, then the names.
    pub line: usize,
}

impl RuleWindow {
    /// The rule in force, and the nodes that it doesn't list yet.
    pub fn new(model: Model) -> Self {
        let rule = model.write_target_rule().unwrap_or_default();
        let mut names: Vec<(String, bool)> = rule.names().iter().map(|n| (n.clone(), true)).collect();
        let others = model
            .nodes
            .iter()
            .filter(|n| Some(&n.name) != model.write_target_name() && !rule.matches_standby(n.application_name()));
        for node in others {
            if !names.iter().any(|(name, _)| node.connects_as(name)) {
                names.push((node.application_name().to_owned(), false));
            }
        }
        let kind = match rule {
            SyncRule::Off => 0,
            SyncRule::First(..) => 1,
            SyncRule::Any(..) => 2,
        };
        Self {
            kind,
            k: rule.required_confirmations().max(1),
            names,
            line: 0,
        }
    }

    /// The rule as edited so far; None where FIRST or ANY lists no name.
    fn edited_rule(&self) -> Option<SyncRule> {
        let names: Vec<String> = self
            .names
            .iter()
            .filter(|(_, on)| *on)
            .map(|(n, _)| n.clone())
            .collect();
        match self.kind {
            0 => Some(SyncRule::Off),
            _ if names.is_empty() => None,
            1 => Some(SyncRule::First(self.k, names)),
            _ => Some(SyncRule::Any(self.k, names)),
        }
    }

    /// Goes on by so many kinds. A rule needs names: if none is ticked, the server's own standbys are.
    fn change_kind(&mut self, by: u8, model: Model) {
        self.kind = (self.kind + by) % 3;
        if let Some(server) = model.write_target_name().filter(|_| self.edited_rule().is_none()) {
            for (name, listed) in &mut self.names {
                *listed = model
                    .nodes
                    .iter()
                    .any(|node| node.connects_as(name) && node.follows(server));
            }
        }
    }

    fn field_line(&self, line_index: usize, theme: &Theme, label: &str, value: &str, note: &str) -> Line<'static> {
        let here = self.line == line_index;
        let style = if here { theme.selected } else { Style::new() };
        line![
            Span::styled(if here { "▸ " } else { "  " }, theme.key),
            span!(theme.dim; "{label:<9} "),
            span!(style; "{value:<16}"),
            span!(theme.dim; "  {note}"),
        ]
    }

    /// The SQL that sets the rule, and what it means.
    fn draw_explanation(&self, buf: &mut Buffer, area: Rect, model: Model, theme: &Theme) {
        let width = usize::from(area.width);
        let Some(rule) = self.edited_rule() else {
            let text = "▲ No standby is ticked. Tick one with Space, or choose the kind \"off\".";
            widgets::lines(buf, area, prose::wrap(text, theme.warn, width));
            return;
        };
        let sql = format!(
            "ALTER SYSTEM SET synchronous_standby_names = '{}'; SELECT pg_reload_conf();",
            rule.to_setting_value()
        );
        let rest = widgets::lines(buf, area, prose::wrap(&sql, theme.code, width));
        widgets::lines(
            buf,
            widgets::skip_top_rows(rest, 1),
            prose::wrap(&model.explain_rule(&rule), Style::new(), width),
        );
    }
}

impl Window for RuleWindow {
    fn name(&self) -> &'static str {
        "the synchronous rule"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let foot = "↑↓ line   ←→ change   Space ticks   [ and ] reorder   Enter applies   Esc";
        let whose =
            rule_text::serving_primary_if_ambiguous(model).map_or(String::new(), |server| format!(" of {server}"));
        let title = format!("Synchronous rule{whose}");
        let inner = draw_window_frame(buf, (84, self.names.len() as u16 + 13), &title, foot, theme);
        let (kind, meaning) = KINDS[usize::from(self.kind.min(2))];
        let mut lines = vec![self.field_line(0, theme, "kind", &format!("◀ {kind} ▶"), meaning)];
        let k = if self.kind == 0 {
            "–".to_owned()
        } else {
            format!("◀ {} ▶", self.k)
        };
        lines.push(self.field_line(1, theme, "how many", &k, "must confirm before a commit returns"));
        lines.push(Line::default());
        // Only the server's own name gives no sync candidate: an unknown name gives one without a standby.
        let is_own = |name: &str| name != "*" && model.sync_candidates(&single_standby_rule(name)).is_empty();
        for (i, (name, listed)) in self.names.iter().enumerate() {
            let priority = self
                .names
                .iter()
                .take(i + 1)
                .filter(|(n, on)| *on && !is_own(n))
                .count();
            let tick = if *listed {
                format!("[✔] {name}")
            } else {
                format!("[ ] {name}")
            };
            let order = match (self.kind, listed) {
                (1, true) if priority <= self.k as usize => "must confirm while it is connected",
                (1, true) => "takes over when one before it disconnects",
                (2, true) => "counts like the others",
                _ => "",
            };
            let note = match model.sync_candidates(&single_standby_rule(name)).first() {
                _ if is_own(name) => "the server itself: never counts",
                Some(first) if first.state.is_none() => "no standby has this name",
                _ => order,
            };
            lines.push(self.field_line(i + 2, theme, "", &tick, note));
        }
        let rest = widgets::lines(buf, inner, lines);
        self.draw_explanation(buf, widgets::skip_top_rows(rest, 1), model, theme);
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> WindowOutcome {
        match (key, self.line) {
            (Key::Enter, _) => {
                if let Some(rule) = self.edited_rule() {
                    return WindowOutcome::Close(view.run(model, RuleCommand::Sync(rule).into()));
                }
            }
            (Key::Left, 0) => self.change_kind(2, model),
            (Key::Right | Key::Char(' '), 0) => self.change_kind(1, model),
            (Key::Left, 1) => self.k = self.k.saturating_sub(1).max(1),
            (Key::Right | Key::Char(' '), 1) => self.k = (self.k + 1).min(16),
            (Key::Left | Key::Right | Key::Char(' '), line) => {
                let listed = &mut self.names[line - 2].1;
                *listed = !*listed;
                // Listing a name under "off" can only mean that a rule is wanted.
                self.kind = self.kind.max(u8::from(*listed));
            }
            (Key::Char(bracket @ ('[' | ']')), line @ 2..) => {
                let to = if bracket == '[' { line - 1 } else { line + 1 };
                if (2..self.names.len() + 2).contains(&to) {
                    self.names.swap(line - 2, to - 2);
                    self.line = to;
                }
            }
            _ => move_list_cursor(&mut self.line, key, self.names.len() + 2),
        }
        WindowOutcome::Stay(None)
    }
}

/// A rule of this name only, to look at one sync candidate.
fn single_standby_rule(name: &str) -> SyncRule {
    SyncRule::Any(1, vec![name.to_owned()])
}
