//! The screen: draws a model and a view into a buffer, and says what a key means there. Pure: reads no clock, does no I/O.
//! `render` draws a lab, `start_menu::render` the start screen. `layout` places the panels, and each has its own file.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::{Alignment, Rect};
use ratatui::style::Color;
use ratatui::text::{Line, Span};

use crate::model::{Lab, Model, Stage};
use layout::SMALLEST;
use place::Place;

pub mod bindings;
mod charts;
pub mod class;
mod commits;
mod comparison;
mod detection;
mod figures;
pub mod film;
pub mod glossary;
mod header;
mod highlight;
mod hints;
mod input;
mod journal;
mod large_text;
mod layout;
pub mod lesson;
mod markdown;
mod mouse_target;
mod node_badge;
pub mod notes;
pub mod past;
mod place;
mod plain;
pub(crate) mod prose;
mod reads;
mod replication;
mod rows;
mod rule_text;
mod slots;
pub mod start_menu;
mod startup;
mod subscriptions;
mod svg;
pub mod theme;
mod topology;
pub mod view;
mod widgets;
pub mod windows;
mod writes;

pub use svg::{moving, svg};
pub use theme::{ColourMode, Glyphs, Shade, Theme};
pub use view::{Panel, View};

/// Draws a lab.
pub fn render(frame: &mut Frame, lab: &Lab, view: &View) {
    canvas(frame.buffer_mut(), view, |buf| draw(buf, lab, view));
}

/// The same into a buffer of the view's own size, where there is no terminal.
pub fn picture(lab: &Lab, view: &View) -> Buffer {
    let whole = Rect::new(0, 0, view.size.0, view.size.1);
    let mut buf = Buffer::empty(Rect { height: whole.height + view.medium.left_out(view.past.is_some()), ..whole });
    canvas(&mut buf, view, |buf| draw(buf, lab, view));
    buf.resize(whole);
    buf
}

/// Shared by all screens: the background, the smallest size, and last passes for terminals with few glyphs or colours.
fn canvas(buf: &mut Buffer, view: &View, draw: impl FnOnce(&mut Buffer)) {
    let area = buf.area;
    buf.set_style(area, view.theme.base);
    if start_menu::fits(area) {
        draw(buf);
    } else {
        too_small(buf, view);
    }
    plain::harmless(buf);
    plain::glyphs(buf, view.glyphs);
    if view.theme.mode == ColourMode::None {
        plain::without_colour(buf);
    }
}

fn too_small(buf: &mut Buffer, view: &View) {
    let area = buf.area;
    let text = format!(
        "replab needs {}×{}; this terminal has {}×{}. Make it larger, or q to quit.",
        SMALLEST.0, SMALLEST.1, area.width, area.height
    );
    let lines = prose::wrap(&text, view.theme.warn, usize::from(area.width));
    let top = area.height.saturating_sub(lines.len() as u16) / 2;
    widgets::lines(buf, widgets::below(area, top), lines.into_iter().map(|l| l.alignment(Alignment::Center)));
}

fn draw(buf: &mut Buffer, lab: &Lab, view: &View) {
    // The cluster panel shows the whole lab, all other panels one group.
    let model = lab.nth(view.group);
    let screen = layout::screen(buf.area, model, view);
    let marked = highlight::areas(&screen, lab, view);
    header::first(buf, screen.header, model, view);
    if model.shared.stage == Stage::Live {
        header::second(buf, &screen, model, view);
        if view.large {
            large_text::render(buf, screen.large, model, view);
        }
        for place in &screen.places {
            panel(buf, place, lab, view);
        }
        highlight::mark(buf, &marked, view);
        if model.shared.engine_down.is_some() {
            plain::greyed(buf, screen.body, view.theme.dim.fg.unwrap_or(Color::Reset));
        }
    } else {
        startup::render(buf, screen.body, model, view);
    }
    match &view.past {
        Some(past) => {
            past::hints(buf, screen.hints, past, view);
            past::timeline(buf, screen.timeline.unwrap_or_default(), past, view);
        }
        None => hints::render(buf, screen.hints, model, view),
    }
    for window in &view.windows {
        window.draw(buf, model, view);
    }
    header::whole(buf, &screen, model, view, &marked);
}

fn panel(buf: &mut Buffer, place: &Place, lab: &Lab, view: &View) {
    let model = lab.nth(view.group);
    match place.panel {
        Panel::Cluster => topology::render(buf, place, lab, view),
        Panel::Replication => replication::render(buf, place, model, view),
        Panel::Commits => commits::render(buf, place, model, view),
        Panel::Words => rule_text::render(buf, place, model, view),
        Panel::Lesson => lesson::render(buf, place.area, model, view),
        Panel::Writes
        | Panel::Reads
        | Panel::Compared
        | Panel::Latency
        | Panel::Throughput
        | Panel::Slots
        | Panel::Journal => framed(buf, place, model, view),
    }
    if !place.deck.is_empty() {
        tabs(buf, place, view);
    }
}

/// These panels draw only the inside of their frame, which several may share.
fn framed(buf: &mut Buffer, place: &Place, model: Model, view: &View) {
    let title = match place.panel {
        Panel::Writes => of_group(&writes::title(model), model),
        Panel::Reads => of_group(&reads::title(model), model),
        Panel::Compared => comparison::title(model),
        Panel::Journal => Panel::Journal.title().to_owned(),
        panel => of_group(panel.title(), model),
    };
    let inner = widgets::panel(buf, place.area, Line::from(title), view.focus == place.panel, &view.theme);
    match place.panel {
        Panel::Writes => writes::render(buf, inner, model, view),
        Panel::Reads => reads::render(buf, inner, model, view),
        Panel::Compared => comparison::render(buf, inner, model, view),
        Panel::Latency => charts::latency(buf, inner, model, view),
        Panel::Throughput => charts::throughput(buf, inner, model, view),
        Panel::Slots => slots::render(buf, inner, model, view),
        _ => journal::render(buf, inner, model, view),
    }
}

/// "Writes · 8 clients" is "Writes of a · 8 clients" in a lab of several groups.
fn of_group(title: &str, model: Model) -> String {
    let Some(group) = &model.called else { return title.to_owned() };
    let (subject, rest) = title.split_at(title.find(" · ").unwrap_or(title.len()));
    format!("{subject} of {group}{rest}")
}

/// The tabs that fit; where not all do, the panel shown comes first.
fn tab_titles(place: &Place) -> Vec<(Panel, &'static str)> {
    let room = usize::from(place.area.width).saturating_sub(3);
    let full: usize = place.deck.iter().map(|p| p.short().len() + 3).sum();
    let shown = place.deck.iter().position(|p| *p == place.panel).unwrap_or(0);
    let first = if full <= room { 0 } else { shown };
    let mut used = 0;
    let round = place.deck.iter().cycle().skip(first).take(place.deck.len()).map(|p| (*p, p.short()));
    let fits = round.take_while(|(_, title)| {
        used += title.len() + 3;
        used <= room
    });
    fits.collect()
}

fn tabs(buf: &mut Buffer, place: &Place, view: &View) {
    let theme = &view.theme;
    let mut spans = vec![Span::raw(if view.focus == place.panel { "▸" } else { " " })];
    for (panel, title) in tab_titles(place) {
        if panel == place.panel {
            spans.push(Span::styled(format!("[{title}]"), theme.title));
        } else {
            spans.push(Span::styled(format!(" {title} "), theme.dim));
        }
        spans.push(Span::raw(" "));
    }
    let area = place.area;
    let line = Line::from(spans);
    let width = (line.width() as u16).min(area.width.saturating_sub(2));
    let y = area.bottom().saturating_sub(1);
    widgets::lines(buf, Rect { x: area.x + 1, y, width, height: 1.min(area.height) }, [line]);
}
