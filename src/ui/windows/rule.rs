//! The rule editor: kind, number and names; below them the SQL that sets the rule, and what it means.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::{Command, RuleCommand};
use replab_data::sync_rule::SyncRule;
use replab_lab::LabModel;

use crate::input::bindings::instructions::requested_in_window;
use crate::input::keys::Key;
use crate::panels::rule;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::cursor::move_list_cursor;

/// The cursor's lines: the kind, the number, and from there on the names.
const KIND_LINE: usize = 0;
const NUMBER_LINE: usize = 1;
const FIRST_NAME_LINE: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RuleKind {
    Off,
    First,
    Any,
}

impl RuleKind {
    fn next(self) -> Self {
        match self {
            Self::Off => Self::First,
            Self::First => Self::Any,
            Self::Any => Self::Off,
        }
    }

    fn previous(self) -> Self {
        match self {
            Self::Off => Self::Any,
            Self::First => Self::Off,
            Self::Any => Self::First,
        }
    }

    fn word_and_meaning(self) -> (&'static str, &'static str) {
        match self {
            Self::Off => ("off", "asynchronous: wait for no standby"),
            Self::First => ("FIRST", "connected standbys, in list order"),
            Self::Any => ("ANY", "any in the list"),
        }
    }
}

/// The window, with the rule as edited so far.
#[derive(Debug)]
pub struct RuleWindow {
    kind: RuleKind,
    /// How many standbys must confirm.
    k: u32,
    /// Names in their order, and whether the rule lists each.
    names: Vec<(String, bool)>,
    /// The line under the cursor.
    line: usize,
}

impl RuleWindow {
    /// The rule that the lesson asks for, or else the one in force, and the nodes that it doesn't list yet.
    pub fn new(model: LabModel) -> Self {
        let rule = match requested_in_window('s', model).and_then(Command::requested_rule) {
            Some(rule) => rule.clone(),
            None => model.write_target_rule().unwrap_or_default(),
        };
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
            SyncRule::Off => RuleKind::Off,
            SyncRule::First(..) => RuleKind::First,
            SyncRule::Any(..) => RuleKind::Any,
        };

        Self {
            kind,
            k: rule.required_confirmations().max(1),
            names,
            line: KIND_LINE,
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
            RuleKind::Off => Some(SyncRule::Off),
            _ if names.is_empty() => None,
            RuleKind::First => Some(SyncRule::First(self.k, names)),
            RuleKind::Any => Some(SyncRule::Any(self.k, names)),
        }
    }

    /// Sets the kind. FIRST and ANY need names, so if none is ticked, this ticks the server's own standbys.
    fn change_kind(&mut self, kind: RuleKind, model: LabModel) {
        self.kind = kind;
        if self.edited_rule().is_none()
            && let Some(server) = model.write_target_name()
        {
            for (name, listed) in &mut self.names {
                *listed = model
                    .nodes
                    .iter()
                    .any(|node| node.connects_as(name) && node.follows(server));
            }
        }
    }

    fn field_line(&self, line_index: usize, theme: &Theme, label: &str, value: &str, note: &str) -> Line<'static> {
        let is_selected = self.line == line_index;
        let style = if is_selected { theme.selected } else { Style::new() };
        line![
            Span::styled(if is_selected { "▸ " } else { "  " }, theme.key),
            span!(theme.dim; "{label:<9} "),
            span!(style; "{value:<16}"),
            span!(theme.dim; "  {note}"),
        ]
    }

    /// The SQL that sets the rule, and what it means.
    fn draw_explanation(&self, buf: &mut Buffer, area: Rect, model: LabModel, theme: &Theme) {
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
            prose::wrap(&model.explain_rule(&rule).text, Style::new(), width),
        );
    }
}

impl Window for RuleWindow {
    fn name(&self) -> &'static str {
        "the synchronous rule"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let foot = "↑↓ line   ←→ change   Space marks   [ and ] reorder   Enter applies   Esc";
        let whose = rule::serving_primary_if_ambiguous(model).map_or(String::new(), |server| format!(" of {server}"));
        let title = format!("Synchronous rule{whose}");
        let inner = draw_window_frame(buf, (84, self.names.len() as u16 + 13), &title, foot, theme);

        let (kind, meaning) = self.kind.word_and_meaning();
        let mut lines = vec![self.field_line(KIND_LINE, theme, "kind", &format!("◀ {kind} ▶"), meaning)];
        let k = if self.kind == RuleKind::Off {
            "–".to_owned()
        } else {
            format!("◀ {} ▶", self.k)
        };
        lines.push(self.field_line(
            NUMBER_LINE,
            theme,
            "how many",
            &k,
            "must confirm before a commit returns",
        ));
        lines.push(Line::default());

        // Only the server's own name gives no sync candidate: an unknown name gives one without a standby.
        let is_server_itself = |name: &str| name != "*" && model.sync_candidates(&single_standby_rule(name)).is_empty();
        for (i, (name, listed)) in self.names.iter().enumerate() {
            let priority = self
                .names
                .iter()
                .take(i + 1)
                .filter(|(n, on)| *on && !is_server_itself(n))
                .count();

            let tick = if *listed {
                format!("[✔] {name}")
            } else {
                format!("[ ] {name}")
            };

            let order = match self.kind {
                _ if !listed => "",
                RuleKind::Off => "",
                RuleKind::First if priority <= self.k as usize => "must confirm while it is connected",
                RuleKind::First => "steps in if an earlier one disconnects",
                RuleKind::Any => "counts like the others",
            };

            let note = match model.sync_candidates(&single_standby_rule(name)).first() {
                _ if is_server_itself(name) => "the server itself: never counts",
                Some(first) if first.state.is_none() => "no standby has this name",
                _ => order,
            };
            lines.push(self.field_line(FIRST_NAME_LINE + i, theme, "", &tick, note));
        }

        let rest = widgets::lines(buf, inner, lines);
        self.draw_explanation(buf, widgets::skip_top_rows(rest, 1), model, theme);
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let line_count = FIRST_NAME_LINE + self.names.len();
        match (key, self.line) {
            (Key::Enter, _) => {
                if let Some(rule) = self.edited_rule() {
                    return WindowOutcome::Close(view.run(model, RuleCommand::Sync(rule).into()));
                }
            }
            (Key::Left, KIND_LINE) => self.change_kind(self.kind.previous(), model),
            (Key::Right | Key::Char(' '), KIND_LINE) => self.change_kind(self.kind.next(), model),
            (Key::Left, NUMBER_LINE) => self.k = self.k.saturating_sub(1).max(1),
            (Key::Right | Key::Char(' '), NUMBER_LINE) => self.k = (self.k + 1).min(16),
            (Key::Left | Key::Right | Key::Char(' '), line) => {
                let (_, listed) = &mut self.names[line - FIRST_NAME_LINE];
                *listed = !*listed;

                // Listing a name under "off" can only mean that a rule is wanted.
                if *listed && self.kind == RuleKind::Off {
                    self.kind = RuleKind::First;
                }
            }
            (Key::Char(bracket @ ('[' | ']')), line @ FIRST_NAME_LINE..) => {
                let to = if bracket == '[' { line - 1 } else { line + 1 };
                if (FIRST_NAME_LINE..line_count).contains(&to) {
                    self.names.swap(line - FIRST_NAME_LINE, to - FIRST_NAME_LINE);
                    self.line = to;
                }
            }
            _ => move_list_cursor(&mut self.line, key, line_count),
        }
        WindowOutcome::Stay(None)
    }
}

/// A rule of this name only, to look at one sync candidate.
fn single_standby_rule(name: &str) -> SyncRule {
    SyncRule::Any(1, vec![name.to_owned()])
}
