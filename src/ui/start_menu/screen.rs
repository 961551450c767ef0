//! The start screen's layout, with its heading, notes and key hints.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_data::text::without_os_error_code;
use replab_lab::Lab;

use super::{Page, StartMenu, list, preview, progress};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// Wider lines are hard to follow from one end to the other.
const MAX_LIST_WIDTH: u16 = 76;
const MIN_PREVIEW_WIDTH: u16 = 38;
const MAX_PREVIEW_WIDTH: u16 = 60;
/// Columns at the screen's edges, and between the list and the preview.
const MARGIN: u16 = 2;

pub(super) struct Areas {
    heading: Rect,
    /// The progress, the page's title or the search.
    subheading: Rect,
    pub list: Rect,
    /// None on a narrow screen.
    preview: Option<Rect>,
    notes: Rect,
    keys: Rect,
}

impl Areas {
    pub(super) fn new(screen: Rect, menu: &StartMenu) -> Self {
        let available = widgets::inset_horizontally(screen, MARGIN);
        let has_preview = available.width >= MAX_LIST_WIDTH + MARGIN + MIN_PREVIEW_WIDTH;
        let width = MAX_LIST_WIDTH + if has_preview { MARGIN + MAX_PREVIEW_WIDTH } else { 0 };
        let content = widgets::centred_area(available, (width, screen.height));

        let theme = Theme::default();
        let heading_height = heading_lines(menu, content.width, &theme).len() as u16;
        let subheading_height = subheading_lines(menu, content.width, &theme).len() as u16;
        let notes_height = note_lines(menu, content.width, &theme).len() as u16;
        let top_margin = u16::from(screen.height > 24);

        let [_, heading, subheading, body, _, notes, keys] = content.layout(&Layout::vertical([
            Constraint::Length(top_margin),
            Constraint::Length(heading_height + 1),
            Constraint::Length(subheading_height + 1),
            Constraint::Min(2),
            Constraint::Length(1),
            Constraint::Length(notes_height.min(screen.height / 3)),
            Constraint::Length(1),
        ]));

        let mut list = body;
        let mut preview = None;
        if has_preview {
            let columns = Layout::horizontal([Constraint::Length(MAX_LIST_WIDTH), Constraint::Fill(1)]);
            let [left, right] = body.layout(&columns.spacing(MARGIN));
            list = left;
            preview = Some(right);
        }

        Self {
            heading,
            subheading,
            list,
            preview,
            notes,
            keys,
        }
    }
}

pub fn render(frame: &mut Frame, menu: &StartMenu, view: &View) {
    crate::draw_with_screen_setup(frame.buffer_mut(), view, |buf| {
        draw(buf, menu, &view.theme);
        if let Some(window) = view.windows.last() {
            window.draw(buf, Lab::default().first_group(), view);
        }
    });
}

fn draw(buf: &mut Buffer, menu: &StartMenu, theme: &Theme) {
    let areas = Areas::new(buf.area, menu);
    let width = areas.heading.width;
    widgets::lines(buf, areas.heading, heading_lines(menu, width, theme));
    if let Some(search) = &menu.search {
        search.draw(buf, areas.subheading, "Search: ", theme);
    } else {
        widgets::lines(buf, areas.subheading, subheading_lines(menu, width, theme));
    }

    list::draw(buf, areas.list, menu, theme);
    if let Some(area) = areas.preview {
        preview::draw(buf, area, menu, theme);
    }
    widgets::lines(buf, areas.notes, note_lines(menu, width, theme));
    let last_line = match &menu.layout_hint {
        Some(hint) => Line::styled(hint.clone(), theme.warn),
        None => key_hints(menu, width, theme),
    };
    widgets::line(buf, areas.keys, last_line);
}

fn heading_lines(menu: &StartMenu, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let subtitle = match &menu.course {
        Some(title) => span!(theme.title; "  {title}"),
        None => span!(theme.dim; "  a PostgreSQL replication lab: real servers, broken on purpose"),
    };
    let mut lines = vec![
        Span::styled("replab", theme.primary) + subtitle,
        prose::clipped_line(&menu.machine, theme.dim, width.into()),
    ];

    if let Some(prefers_docker) = menu.prefers_docker {
        let effect = if prefers_docker {
            " to use local processes instead."
        } else {
            " to use Docker instead; the first lab then downloads an image."
        };
        let offer = [Span::raw("Press "), Span::styled("d", theme.key), Span::raw(effect)];
        lines.extend(prose::wrap_spans(&offer, width.into(), 0));
    }
    lines
}

fn subheading_lines(menu: &StartMenu, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let title = |name: &str, advice: &str| {
        let spans = [span!(theme.title; "{name}  "), span!(Style::new(); "{advice}")];
        prose::wrap_spans(&spans, width.into(), 0)
    };

    match menu.page {
        Page::Home => progress::all_stages(menu, width, theme),
        Page::Lessons => vec![progress::current_stage(menu, width, theme)],
        Page::Sandboxes => title("Sandbox", "Choose a cluster. If in doubt, take the first one."),
        Page::Drills => title(
            "Drills",
            "Find the fault and repair it. The lab then tests your repair.",
        ),
        Page::Recordings => title("Recordings", "Playing one doesn't start any servers."),
    }
}

fn note_lines(menu: &StartMenu, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for (tone, text) in &menu.notes {
        let text = without_os_error_code(text);
        let note = span!(widgets::tone(theme, *tone); "{} {text}", widgets::tone_glyph(*tone));
        lines.extend(prose::wrap_spans(&[note], width.into(), 2));
    }
    lines
}

/// The most important keys come first, because a narrow screen drops the last ones.
fn key_hints(menu: &StartMenu, width: u16, theme: &Theme) -> Line<'static> {
    let mut keys = vec![("↑↓", "select"), ("Enter", "open")];
    if menu.search.is_some() {
        keys.push(("Esc", "end the search"));
    } else {
        if menu.page != Page::Home && !menu.home.is_empty() {
            keys.push(("Esc", "back"));
        }
        keys.extend([("q", "quit"), ("?", "help"), ("/", "search"), ("0-9", "number")]);
        if menu.page == Page::Lessons {
            keys.push(("←→", "part"));
        }
    }

    let hint = |(key, label)| [Span::styled(key, theme.key), span!(theme.dim; " {label}  ")];
    widgets::hint_line(keys.into_iter().map(hint), width.into())
}
