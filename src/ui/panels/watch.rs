//! The panel Rows: the watched query's result on each server, side by side. `≠` marks a difference, and `was` a row's
//! earlier values.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::nodes::watch::comparison::{Cell, ComparedRow, Comparison, Matching, Presence, Server};
use replab_cluster::nodes::watch::row_text;
use replab_data::durations::format_elapsed;
use replab_data::text::singular_or_plural;
use replab_lab::Lab;
use replab_lesson::script::Script;

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Medium, Panel, View};
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, draw_text_at, node_badge};

/// Columns of a server at least, with its separator.
const MIN_SERVER_WIDTH: u16 = 10;
/// Columns that a server gets if there is space, however short its values are.
const PREFERRED_SERVER_WIDTH: u16 = 20;
/// Lines inside the panel on a screen of 80x24.
const SMALL_HEIGHT: u16 = 8;
/// The lines above the rows: the servers' names, and their ages or columns.
const HEADING_LINES: usize = 2;
/// How many earlier values of a row are shown at most.
const MAX_EARLIER_VALUES: usize = 2;
/// These two matter less than the rows' earlier values.
const QUERY: Importance = Importance::Detail(MAX_EARLIER_VALUES);
const COLUMN_NAMES: Importance = Importance::Detail(MAX_EARLIER_VALUES + 1);

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) -> Shortfall {
    let theme = &view.theme;
    let focused = view.focus == Panel::Rows;
    let Some(watch) = &lab.shared.watch else {
        let inner = widgets::draw_panel_frame(buf, area, "Rows", focused, theme);
        let text = "No query is being watched. `watch SQL` shows its rows here.";
        widgets::draw_placeholder(buf, inner, text, theme);
        return 0;
    };

    let mut comparison = Comparison::of(lab, watch);
    if comparison.rows.len() + HEADING_LINES > widgets::inside_border(area).height.into() {
        comparison.rows.sort_by_key(|row| !is_notable(row));
    }
    let table = Table::fitting(&comparison, widgets::inside_border(area).width);
    let mut title = line!["Rows · ", summary(&comparison, theme)];
    let hidden = comparison.servers.len() - table.shown.len();
    if hidden > 0 {
        title.push_span(span!(theme.dim; " · {} not shown", metrics::plural(hidden, "server")));
    }
    let inner = widgets::draw_panel_frame(buf, area, title, focused, theme);

    let width = usize::from(inner.width);
    // A result that has to be scrolled anyway keeps its labels, unless the panel is small.
    let keeps_labels = inner.height > SMALL_HEIGHT && comparison.rows.len() >= inner.height.into();
    let heading_if = |is_heading, otherwise| if is_heading { Importance::Heading } else { otherwise };

    let mut lines = Vec::new();
    let mut query = prose::wrap(&prose::collapse_whitespace(&watch.query), theme.code, width);
    prose::truncate_lines(&mut query, 2, width);
    lines.extend(
        query
            .into_iter()
            .map(|line| (heading_if(keeps_labels, QUERY), TableLine::Text(line))),
    );

    let has_ages = table.servers().any(|server| !server.is_live());
    lines.push((Importance::Heading, TableLine::Names));
    lines.push((heading_if(has_ages || keeps_labels, COLUMN_NAMES), TableLine::Notes));
    let are_identical = !comparison.rows.iter().any(is_notable);
    let max_earlier = if view.medium == Medium::Slide {
        1
    } else {
        MAX_EARLIER_VALUES
    };
    lines.extend(table.row_lines(are_identical && is_about_rows(lab), max_earlier));

    if let Some((server, error)) = comparison
        .servers
        .iter()
        .find_map(|server| Some((server, server.error?)))
    {
        let mut text = prose::wrap(&format!("{}: {error}", server.node.name), theme.bad, width);
        prose::truncate_lines(&mut text, usize::from(inner.height / 3).max(1), width);
        lines.extend(
            text.into_iter()
                .map(|line| (Importance::Heading, TableLine::Text(line))),
        );
    }

    let (visible, shortfall) = rows::lay_out(buf, inner, lines, (1, view.scroll_offset(Panel::Rows)), theme);
    let has_notes = visible.iter().any(|(line, _)| matches!(line, TableLine::Notes));
    for (line, area) in visible {
        match line {
            TableLine::Text(text) => widgets::line(buf, area, text),
            TableLine::Names => table.draw_names(buf, area, if has_notes { "" } else { table.key_name }, lab, theme),
            TableLine::Notes => table.draw_notes(buf, area, lab, theme),
            TableLine::Row(row) => table.draw_row(buf, area, row, theme),
            TableLine::Earlier(row, back) => table.draw_earlier_values(buf, area, row, back, theme),
            TableLine::NoRows => table.draw_no_rows(buf, area, theme),
        }
    }
    shortfall + table.count_clipped_differences()
}

enum TableLine<'a> {
    Text(Line<'static>),
    Names,
    /// The age of an outdated result, or else the names of its columns.
    Notes,
    Row(&'a ComparedRow<'a>),
    /// The row's values so many changes before the last one.
    Earlier(&'a ComparedRow<'a>, usize),
    NoRows,
}

fn is_notable(row: &ComparedRow) -> bool {
    row.differs() || row.has_died()
}

/// Whether the lesson's text makes a claim about the whole result.
fn is_about_rows(lab: &Lab) -> bool {
    let step = lab.script().and_then(Script::displayed_text_step);
    step.is_some_and(|step| {
        step.holds
            .iter()
            .any(|condition| condition.quantity_name() == "watched")
    })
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

    let dead = comparison.rows.iter().filter(|row| row.has_died()).count();
    let has_dead_rows = |at: &usize| comparison.rows.iter().any(|row| row.cells[*at].has_died);
    if let Some(at) = (0..comparison.servers.len()).find(has_dead_rows) {
        let name = &comparison.servers[at].node.name;
        span!(theme.bad; "✖ {} died with {name}{limit}", metrics::plural(dead, "row"))
    } else if differing > 0 {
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

    fn cells<'r>(&self, row: &'r ComparedRow<'a>) -> impl Iterator<Item = &'r Cell<'a>> {
        self.shown.iter().map(|at| &row.cells[*at])
    }

    /// Each row, followed by its earlier values.
    fn row_lines(&self, are_all_essential: bool, max_earlier: usize) -> Vec<(Importance, TableLine<'a>)> {
        let mut lines = Vec::new();
        for row in &self.comparison.rows {
            let importance = match row {
                _ if row.is_gone() => Importance::Detail(0),
                _ if is_notable(row) => Importance::Essential(0),
                _ if are_all_essential => Importance::Essential(1),
                _ => Importance::Ordinary(0),
            };
            lines.push((importance, TableLine::Row(row)));

            let changes = self.cells(row).map(|cell| cell.earlier.len()).max().unwrap_or(0);
            for back in 0..changes.min(max_earlier) {
                lines.push((Importance::Detail(back), TableLine::Earlier(row, back)));
            }
        }

        // A single row that is gone already says so.
        if self.comparison.rows.len() != 1 && self.comparison.rows.iter().all(ComparedRow::is_gone) {
            lines.push((Importance::Essential(0), TableLine::NoRows));
        }
        lines
    }

    /// The differing rows whose values are too wide for their columns.
    fn count_clipped_differences(&self) -> usize {
        let is_clipped = |cell: &Cell| match cell.presence {
            Presence::Present(values) => prose::width(&row_text(values)) + 2 > self.text_width(),
            Presence::Absent | Presence::Unknown => false,
        };
        let differing = self.comparison.rows.iter().filter(|row| row.differs());
        differing.filter(|row| self.cells(row).any(is_clipped)).count()
    }

    /// Draws a key and a text for each server at the top of `area`.
    fn draw_line<'t>(
        &self,
        buf: &mut Buffer,
        area: Rect,
        key: impl Into<Span<'t>>,
        texts: impl Iterator<Item = Span<'t>>,
        theme: &Theme,
    ) {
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
    }

    fn draw_names(&self, buf: &mut Buffer, area: Rect, key_name: &str, lab: &Lab, theme: &Theme) {
        let names = self.servers().map(|server| {
            let badge = node_badge::badge_for_node(lab.group_at(server.group), server.node, theme);
            let name = format!("{} {}", badge.glyph, server.node.name);
            Span::styled(self.fit([format!("{name} {}", badge.word), name]), badge.style.bold())
        });
        self.draw_line(buf, area, Span::styled(key_name, theme.dim), names, theme);
    }

    fn draw_notes(&self, buf: &mut Buffer, area: Rect, lab: &Lab, theme: &Theme) {
        let notes = self.servers().map(|server| self.heading_note(server, lab, theme));
        self.draw_line(buf, area, Span::styled(self.key_name, theme.dim), notes, theme);
    }

    /// What stands below a server's name.
    fn heading_note(&self, server: &Server, lab: &Lab, theme: &Theme) -> Span<'static> {
        let Some(result) = server.results.first() else {
            return Span::styled("  unknown", theme.warn);
        };

        if let Some(since) = server.outdated_since {
            let age = format_elapsed(lab.shared.now.ms_since(since));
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

    fn draw_row(&self, buf: &mut Buffer, area: Rect, row: &ComparedRow<'a>, theme: &Theme) {
        let key_style = if is_notable(row) {
            theme.warn.bold()
        } else {
            Style::new()
        };
        let key = Span::styled(row_text(row.key), key_style);
        let texts = self
            .cells(row)
            .zip(self.servers())
            .map(|(cell, server)| cell_text(cell, server, theme));
        self.draw_line(buf, area, key, texts, theme);
    }

    fn draw_earlier_values(&self, buf: &mut Buffer, area: Rect, row: &ComparedRow<'a>, back: usize, theme: &Theme) {
        let indent = if self.width > MIN_SERVER_WIDTH + 2 { "  " } else { "" };
        let was = |cell: &Cell| Some(span!(theme.dim; "{indent}was {}", row_text(cell.earlier.get(back)?)));
        self.draw_line(
            buf,
            area,
            "",
            self.cells(row).map(|cell| was(cell).unwrap_or_default()),
            theme,
        );
    }

    fn draw_no_rows(&self, buf: &mut Buffer, area: Rect, theme: &Theme) {
        let text = |server: &Server| if server.results.is_empty() { "  ?" } else { "  no rows" };
        let texts = self.servers().map(|server| Span::styled(text(server), theme.dim));
        self.draw_line(buf, area, "", texts, theme);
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

    if cell.has_died {
        return span!(theme.bad.bold(); "✖ {text}");
    }
    let style = if server.is_live() { style } else { theme.dim };
    let mark = if cell.differs { '≠' } else { ' ' };
    span!(style; "{mark} {text}")
}
