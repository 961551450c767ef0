//! The screen: draws a model and a view into a buffer, and says what a key means there. Pure: reads no clock, does no
//! I/O. `render` draws a lab, `start_menu::render` the start screen. `screen` positions the `panels`, which are made of
//! `widgets` and `text`. `input` has the keys, and `view` the state that they change.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Color;
use replab_cluster::LabStage;
use replab_lab::{Lab, LabModel};
use replab_lesson::script::HighlightTarget;

use crate::panels::{
    commits, comparison, console, graphs, journal, lesson, patroni, reads, replication, rule, slots, timeline,
    topology, trace, transcript, watch, writes,
};
use crate::screen::layout::{self, MIN_SIZE};
use crate::screen::{header, highlight, hints, plain, startup, summary};
use crate::text::{large_text, prose};
use crate::widgets::pane::Pane;
pub use crate::widgets::rows::Shortfall;

pub mod class;
pub mod export;
pub mod input;
mod marks;
pub mod next_lesson;
pub mod panels;
pub mod past;
pub mod saved_progress;
mod screen;
pub mod start_menu;
pub mod suggestions;
pub mod text;
pub mod theme;
pub mod view;
mod widgets;
pub mod windows;

pub use export::svg::{animated_svg, render_svg};
pub use theme::{ColourMode, Glyphs, Shade, Theme};
pub use view::{Panel, View};

/// The columns and rows of a page's picture on a phone. On a screen of 390 pixels, its font size is 13 pixels.
pub const NARROW_PAGE: (u16, u16) = (46, 22);

/// Draws a lab.
pub fn render(frame: &mut Frame, lab: &Lab, view: &View) {
    draw_with_screen_setup(frame.buffer_mut(), view, |buf| _ = draw(buf, lab, view));
}

/// Draws a lab into a buffer of the view's own size, for use without a terminal.
pub fn render_to_buffer(lab: &Lab, view: &View) -> Buffer {
    render_and_report(lab, view).0
}

/// What a screen of the view's size fails to show.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Omissions {
    /// The panels that have dropped essential lines.
    pub cuts: Vec<(Panel, Shortfall)>,
    /// What the lesson points at, although it isn't on the screen.
    pub unplaced: Vec<HighlightTarget>,
}

/// Like [`render_to_buffer`], but also says what is missing.
pub fn render_and_report(lab: &Lab, view: &View) -> (Buffer, Omissions) {
    render_at_size(lab, view, view.size)
}

/// Both pictures of a page in one buffer: that of the view's size, and below it that for phones.
pub fn render_page_frame(lab: &Lab, view: &View) -> Buffer {
    let mut frame = render_to_buffer(lab, view);
    let (mut narrow, _) = render_at_size(lab, view, NARROW_PAGE);
    narrow.area.y = frame.area.bottom();
    frame.merge(&narrow);
    frame
}

fn render_at_size(lab: &Lab, view: &View, (width, height): (u16, u16)) -> (Buffer, Omissions) {
    let whole = Rect::new(0, 0, width, height);
    let mut buf = Buffer::empty(Rect {
        height: whole.height + view.medium.hidden_bottom_rows(view.past.is_some()),
        ..whole
    });
    let mut omissions = Omissions::default();
    draw_with_screen_setup(&mut buf, view, |buf| omissions = draw(buf, lab, view));
    buf.resize(whole);
    (buf, omissions)
}

/// Shared by all screens: the background, the smallest size, and last passes for terminals with few glyphs or colours.
fn draw_with_screen_setup(buf: &mut Buffer, view: &View, draw: impl FnOnce(&mut Buffer)) {
    let area = buf.area;
    buf.set_style(area, view.theme.base);
    let (min_width, min_height) = if view.medium == view::Medium::Page {
        (NARROW_PAGE.0, MIN_SIZE.1)
    } else {
        MIN_SIZE
    };

    if area.width >= min_width && area.height >= min_height {
        draw(buf);
    } else {
        draw_too_small_notice(buf, view);
    }

    plain::strip_control_chars(buf);
    plain::replace_missing_glyphs(buf, view.glyphs);
    if view.theme.mode == ColourMode::None {
        plain::remove_colours(buf);
    }
}

fn draw_too_small_notice(buf: &mut Buffer, view: &View) {
    let area = buf.area;
    let text = format!(
        "replab needs {}×{}; this terminal is {}×{}. Enlarge it, or press q to quit.",
        MIN_SIZE.0, MIN_SIZE.1, area.width, area.height
    );
    widgets::draw_centred(buf, area, prose::wrap(&text, view.theme.warn, usize::from(area.width)));
}

fn draw(buf: &mut Buffer, lab: &Lab, view: &View) -> Omissions {
    // The cluster panel and a sandbox's timeline show the whole lab, all other panels one group.
    let model = lab.group_at(view.group);
    let screen = layout::divide_screen(buf.area, lab, view);
    let (marked, unplaced) = highlight::highlighted_areas(&screen, lab, view);
    let mut cuts = Vec::new();

    header::draw_title_line(buf, screen.header, model, view);
    let status = (model.shared.stage == LabStage::Live).then(|| header::Status::new(&screen, lab, view));
    if let Some(status) = &status {
        status.render(buf, &screen, view);
        if view.large {
            large_text::render(buf, screen.large, lab, view);
        }
        for pane in &screen.panes {
            if let shortfall @ 1.. = draw_panel(buf, pane, lab, view) {
                cuts.push((pane.panel, shortfall));
            }
            if !pane.deck.is_empty() {
                pane.draw_tabs(buf, view);
            }
        }

        summary::render(buf, screen.summary, &status.situation, status.subject, lab, view);
        suggestions::render(buf, screen.suggestion, model, view);
        highlight::draw_highlights(buf, &marked, &screen, view);
        if model.shared.engine_down.is_some() {
            buf.set_style(screen.body, view.theme.base);
            plain::grey_out(buf, screen.body, view.theme.dim.fg.unwrap_or(Color::Reset));
        }
    } else {
        startup::render(buf, screen.body, model, view);
        if let Some(pane) = screen.pane(Panel::Console) {
            console::render(buf, pane.area, lab, view);
        }
    }

    if let Some(past) = &view.past {
        past::draw_time_bar(buf, screen.timeline, past, &view.theme);
    }
    match &view.past {
        _ if view.is_typing() => console::draw_key_hints(buf, &screen, model, view),
        Some(past) => past::draw_key_hints(buf, screen.hints, past, &view.theme),
        None => hints::render(buf, screen.hints, model, view),
    }

    if let Some(agenda) = &view.agenda
        && status.is_some()
    {
        agenda.draw(buf, &view.theme);
    }

    for window in &view.windows {
        let model = lab.group_at(window.group(lab).unwrap_or(view.group));
        window.draw(buf, model, view);
    }

    if let Some(status) = &status {
        status.draw_whole_answer(buf, &screen, view, &marked);
    }
    Omissions { cuts, unplaced }
}

fn draw_panel(buf: &mut Buffer, pane: &Pane, lab: &Lab, view: &View) -> Shortfall {
    let model = lab.group_at(view.group);
    let panel = pane.panel;
    let area = match frame_title(panel, model, view) {
        Some(title) => widgets::draw_panel_frame(buf, pane.area, title, view.focus == panel, &view.theme),
        None => pane.area,
    };

    match panel {
        Panel::Rows => return watch::render(buf, area, lab, view),
        Panel::Replication => return replication::render(buf, pane, model, view),
        Panel::Commits => return commits::render(buf, area, model, view),
        Panel::Rule => return rule::render(buf, area, model, view),
        Panel::Lesson => return lesson::render(buf, area, model, view),
        Panel::Trace => return trace::render(buf, area, model, view),
        Panel::Writes => return writes::render(buf, area, model, view),
        Panel::Reads => return reads::render(buf, area, model, view),
        Panel::Compared => return comparison::render(buf, area, model, view),
        Panel::Timeline => return timeline::render(buf, area, lab, view),
        Panel::Patroni => return patroni::render(buf, area, model, view),
        Panel::Slots => return slots::render(buf, area, model, view),
        Panel::Transcript => return transcript::render(buf, area, model, view),
        // These scale or scroll to any size.
        Panel::Cluster => topology::render(buf, area, lab, view),
        Panel::Console => console::render(buf, area, lab, view),
        Panel::Lag => graphs::draw_lag(buf, area, model, view),
        Panel::Latency => graphs::draw_latency(buf, area, model, view),
        Panel::Throughput => graphs::draw_throughput(buf, area, model, view),
        Panel::Journal => journal::render(buf, area, model, view),
    }
    0
}

/// None for a panel that draws its own frame.
fn frame_title(panel: Panel, model: LabModel, view: &View) -> Option<String> {
    Some(match panel {
        Panel::Writes => title_with_group_name(&writes::title(model), model),
        Panel::Reads => title_with_group_name(&reads::title(model), model),
        Panel::Compared => comparison::title(model),
        Panel::Lag => title_with_group_name(graphs::lag_title(view), model),
        Panel::Timeline if timeline::is_rolling(model, view) => panel.title().to_owned(),
        Panel::Timeline | Panel::Latency | Panel::Throughput | Panel::Slots => {
            title_with_group_name(panel.title(), model)
        }
        Panel::Patroni | Panel::Journal => panel.title().to_owned(),
        _ => return None,
    })
}

/// "Writes · 8 clients" is "Writes of a · 8 clients" in a lab of several groups.
fn title_with_group_name(title: &str, model: LabModel) -> String {
    let Some(group) = &model.group_name else {
        return title.to_owned();
    };
    let (subject, rest) = title.split_at(title.find(" · ").unwrap_or(title.len()));
    format!("{subject} of {group}{rest}")
}
