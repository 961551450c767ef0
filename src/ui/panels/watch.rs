//! The panel Rows: the watched query's result on each server, side by side. `≠` marks a difference, and `was` a row's
//! earlier values.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::Lab;
use replab_model::cluster::nodes::watch::comparison::{Cell, ComparedRow, Comparison, Matching, Presence, Server};
use replab_model::cluster::nodes::watch::row_text;
use replab_model::vocabulary::text::singular_or_plural;

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::{self, draw_text_at, node_badge, rows};

/// Columns of a server at least, with its separator.
const MIN_SERVER_WIDTH: u16 = 10;
/// Columns that a server gets if there is space, however short its values are.
const PREFERRED_SERVER_WIDTH: u16 = 20;
/// How many earlier values of a row are shown at most.
const MAX_EARLIER_VALUES: usize = 2;

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let theme = &view.theme;
    let focused = view.focus == Panel::Rows;
    let Some(watch) = &lab.shared.watch else {
        let inner = widgets::draw_panel_frame(buf, area, "Rows", focused, theme);
        let text = "No query is being watched. `watch SQL` shows its rows here.";
        return widgets::draw_placeholder(buf, inner, text, theme);
    };

    let comparison = Comparison::of(lab, watch);
    let table = Table::fitting(&comparison, widgets::inside_border(area).width);
    let mut title = line!["Rows · ", summary(&comparison, theme)];
    let hidden = comparison.servers.len() - table.shown.len();
    if hidden > 0 {
        title.push_span(span!(theme.dim; " · {} not shown", metrics::plural(hidden, "server")));
    }
    let mut rest = widgets::draw_panel_frame(buf, area, title, focused, theme);

    let first_error = comparison
        .servers
        .iter()
        .find_map(|server| Some((server, server.error?)));
    if let Some((server, error)) = first_error {
        let text = format!("{}: {error}", server.node.name);
        let mut lines = prose::wrap(&text, theme.bad, usize::from(rest.width));
        prose::truncate_lines(&mut lines, usize::from(rest.height / 3).max(1), usize::from(rest.width));
        let above = rest.height.saturating_sub(lines.len() as u16);
        widgets::lines(buf, widgets::skip_top_rows(rest, above), lines);
        rest.height = above;
    }

    // What the heading and the current rows leave goes to earlier values, then to the query, then to the names of its
    // columns.
    let current: Vec<&ComparedRow> = comparison.rows.iter().filter(|row| !row.is_gone()).collect();
    let has_ages = table.servers().any(|server| !server.is_live());
    let heading_height = if has_ages { 2 } else { 1 };
    let free = usize::from(rest.height).saturating_sub(heading_height);
    let height_with = |depth| {
        comparison
            .rows
            .iter()
            .map(|row| table.row_height(row, depth))
            .sum::<usize>()
    };

    let depth = (1..=MAX_EARLIER_VALUES)
        .rev()
        .find(|depth| height_with(*depth) <= free)
        .unwrap_or(0);
    let rows_height = if depth > 0 { height_with(depth) } else { current.len() };
    let spare = free.saturating_sub(rows_height.max(1));

    if spare > 0 || free > 8 {
        let query = prose::collapse_whitespace(&watch.query);
        let mut lines = prose::wrap(&query, theme.code, usize::from(rest.width));
        prose::truncate_lines(&mut lines, spare.saturating_sub(1).clamp(1, 2), usize::from(rest.width));
        rest = widgets::lines(buf, rest, lines);
    }

    rest = table.draw_heading(buf, rest, lab, has_ages || spare > 1 || free > 8, theme);

    if depth > 0 {
        for row in &comparison.rows {
            rest = table.draw_row(buf, rest, row, depth, theme);
        }
    } else {
        let scroll = (1, view.scroll_offset(Panel::Rows));
        for (row, line) in rows::lay_out_visible_items(buf, rest, &current, scroll, |row| row.differs(), theme) {
            table.draw_row(buf, line, row, 0, theme);
        }
    }

    if current.is_empty() && (depth == 0 || comparison.rows.is_empty()) {
        let text = |server: &Server| if server.results.is_empty() { "  ?" } else { "  no rows" };
        let texts = table.servers().map(|server| Span::styled(text(server), theme.dim));
        table.draw_line(buf, rest, "", texts, theme);
    }
}

/// The comparison's result for the title. It says "identical" only if every server has a live result.
fn summary(comparison: &Comparison, theme: &Theme) -> Span<'static> {
    let differing = comparison.rows.iter().filter(|row| row.differs()).count();
    let live = comparison.servers.iter().filter(|server| server.is_live()).count();
    let limit = if comparison.is_truncated() {
        " up to the row limit"
    } else {
        ""
    };

    if differing > 0 {
        let verb = singular_or_plural(differing as u64, "differs", "differ");
        span!(theme.warn; "≠ {} {verb}{limit}", metrics::plural(differing, "row"))
    } else if live < comparison.servers.len() {
        span!(theme.warn; "{live} of {} servers read", comparison.servers.len())
    } else if live == 1 {
        span!("one server{limit}")
    } else {
        // Not green: copies may agree because a write was lost.
        span!("identical{limit}")
    }
}

/// The columns of the table.
struct Table<'a> {
    comparison: &'a Comparison<'a>,
    /// The servers that fit, by their index.
    shown: Vec<usize>,
    key_name: &'a str,
    key_width: u16,
    /// Columns of each server, with its separator.
    width: u16,
}

impl<'a> Table<'a> {
    /// Where not all servers fit, the first one is shown, and then those that differ or can't be read.
    fn fitting(comparison: &'a Comparison<'a>, available: u16) -> Self {
        let Comparison {
            servers,
            rows,
            matching,
        } = comparison;

        let first_column = servers
            .iter()
            .find_map(|server| server.results.first()?.columns.first());
        let key_name = match first_column {
            Some(name) if *matching == Matching::Key => name.as_str(),
            _ => "",
        };
        let widest_key = rows
            .iter()
            .map(|row| prose::width(&row_text(row.key)))
            .fold(prose::width(key_name), usize::max);
        let key_width = if widest_key == 0 {
            0
        } else {
            (widest_key + 2).min(usize::from(available / 3)) as u16
        };

        let available = available - key_width;
        let is_unremarkable = |at: usize| servers[at].is_live() && !rows.iter().any(|row| row.cells[at].differs);
        let mut shown: Vec<usize> = (0..servers.len()).collect();
        shown.sort_by_key(|at| *at > 0 && is_unremarkable(*at));
        shown.truncate(usize::from(available / MIN_SERVER_WIDTH).max(1));
        shown.sort_unstable();

        let values = rows.iter().flat_map(|row| &row.cells).map(|cell| match cell.presence {
            Presence::Present(values) => prose::width(&row_text(values)) + 8,
            Presence::Absent | Presence::Unknown => 0,
        });
        let wanted = values.fold(usize::from(PREFERRED_SERVER_WIDTH), usize::max);
        let width = wanted.min(usize::from(available) / shown.len().max(1)) as u16;
        Self {
            comparison,
            shown,
            key_name,
            key_width,
            width,
        }
    }

    fn servers(&self) -> impl Iterator<Item = &'a Server<'a>> {
        self.shown.iter().map(|at| &self.comparison.servers[*at])
    }

    fn text_width(&self) -> usize {
        usize::from(self.width.saturating_sub(1))
    }

    /// The first text that fits a server's column, else the last.
    fn fit<const N: usize>(&self, texts: [String; N]) -> String {
        let shortest = texts.last().cloned().unwrap_or_default();
        prose::first_fitting(texts, self.text_width()).unwrap_or(shortest)
    }

    /// Lines of a row with up to `depth` earlier values.
    fn row_height(&self, row: &ComparedRow, depth: usize) -> usize {
        let earlier_counts = self.shown.iter().map(|at| row.cells[*at].earlier.len());
        1 + earlier_counts.max().unwrap_or(0).min(depth)
    }

    /// Draws a key and a text for each server at the top of `area`, and returns the area below.
    fn draw_line<'t>(
        &self,
        buf: &mut Buffer,
        area: Rect,
        key: impl Into<Span<'t>>,
        texts: impl Iterator<Item = Span<'t>>,
        theme: &Theme,
    ) -> Rect {
        let key: Span = key.into();
        let key_text = prose::clip(&key.content, usize::from(self.key_width.saturating_sub(2)));
        let key_area = Rect {
            width: self.key_width.saturating_sub(1),
            ..area
        };
        widgets::draw_right_aligned(buf, key_area, Line::styled(key_text, key.style));

        for (column, text) in (0..).zip(texts) {
            let x = area.x + self.key_width + column * self.width;
            if x > area.x {
                draw_text_at(buf, area, x, area.y, "│", theme.border);
            }

            let clipped = prose::clip(&text.content, self.text_width());
            draw_text_at(buf, area, x + 1, area.y, &clipped, text.style);
        }

        widgets::skip_top_rows(area, 1)
    }

    /// The servers' names. The second line has the age of an outdated result, or else the names of its columns.
    fn draw_heading(&self, buf: &mut Buffer, area: Rect, lab: &Lab, has_second_line: bool, theme: &Theme) -> Rect {
        let key = Span::styled(self.key_name, theme.dim);
        let names = self.servers().map(|server| {
            let badge = node_badge::badge_for_node(lab.group_at(server.group), server.node, theme);
            let name = format!("{} {}", badge.glyph, server.node.name);
            Span::styled(self.fit([format!("{name} {}", badge.word), name]), badge.style.bold())
        });
        if !has_second_line {
            return self.draw_line(buf, area, key, names, theme);
        }

        let below = self.draw_line(buf, area, "", names, theme);
        let notes = self.servers().map(|server| self.heading_note(server, lab, theme));
        self.draw_line(buf, below, key, notes, theme)
    }

    /// What stands below a server's name.
    fn heading_note(&self, server: &Server, lab: &Lab, theme: &Theme) -> Span<'static> {
        let Some(result) = server.results.first() else {
            return Span::styled("  unknown", theme.warn);
        };

        if let Some(since) = server.outdated_since {
            let age = metrics::format_elapsed(lab.shared.now.ms_since(since));
            let text = self.fit([format!("  read {age} ago"), format!("{age} ago"), age]);
            return Span::styled(text, theme.warn);
        }

        // The key's name stands above the keys.
        let names = if self.comparison.matching == Matching::Key {
            result.columns.get(1..).unwrap_or_default()
        } else {
            &result.columns[..]
        };
        span!(theme.dim; "  {}", names.join(", "))
    }

    /// Draws a row with up to `depth` earlier values, and returns the area below.
    fn draw_row(&self, buf: &mut Buffer, area: Rect, row: &ComparedRow, depth: usize, theme: &Theme) -> Rect {
        let cells = || self.shown.iter().map(|at| &row.cells[*at]);
        let key_style = if row.differs() { theme.warn.bold() } else { Style::new() };
        let key = Span::styled(row_text(row.key), key_style);
        let current = cells()
            .zip(self.servers())
            .map(|(cell, server)| cell_text(cell, server, theme));
        let mut rest = self.draw_line(buf, area, key, current, theme);

        let indent = if self.width > MIN_SERVER_WIDTH + 2 { "  " } else { "" };
        for back in 0..self.row_height(row, depth) - 1 {
            let was = |cell: &Cell| Some(span!(theme.dim; "{indent}was {}", row_text(cell.earlier.get(back)?)));
            rest = self.draw_line(buf, rest, "", cells().map(|cell| was(cell).unwrap_or_default()), theme);
        }
        rest
    }
}

fn cell_text(cell: &Cell, server: &Server, theme: &Theme) -> Span<'static> {
    let (text, style) = match cell.presence {
        Presence::Present(values) if cell.differs => (row_text(values), theme.warn.bold()),
        Presence::Present(values) => (row_text(values), Style::new()),
        Presence::Absent if cell.differs => ("no row".to_owned(), theme.bad.bold()),
        Presence::Absent => ("no row".to_owned(), Style::new()),
        Presence::Unknown => ("?".to_owned(), theme.dim),
    };

    let style = if server.is_live() { style } else { theme.dim };
    let mark = if cell.differs { '≠' } else { ' ' };
    span!(style; "{mark} {text}")
}
