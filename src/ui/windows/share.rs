//! A shared lab: its address in large type and as a QR code, and the teacher's list.

use qrcode::render::unicode::Dense1x2;
use qrcode::{EcLevel, QrCode};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};
use ratatui::text::Line;
use replab_lab::LabModel;

use crate::class::ClassStatus;
use crate::input::keys::{Intent, Key};
use crate::text::large_text::{LETTER, draw_large_letters};
use crate::text::prose;
use crate::theme::Glyphs;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_text_window, draw_window_frame, skip_top_rows};
use crate::windows::cursor::scroll_from_top;

/// Cameras want black on white, whatever the theme is.
const PAPER: Style = Style::new().fg(Color::Indexed(16)).bg(Color::Indexed(231));

#[derive(Debug, Default)]
pub struct ShareWindow {
    /// Whether it shows the teacher's list, and not the address.
    shows_list: bool,
    /// First line of the list shown.
    scroll: usize,
}

impl Window for ShareWindow {
    fn name(&self) -> &'static str {
        if self.shows_list {
            "the list of pairs"
        } else {
            "the address to join"
        }
    }

    fn draw(&self, buf: &mut Buffer, _: LabModel, view: &View) {
        let other_page = if self.shows_list { "address" } else { "pairs" };
        let foot = format!("Tab {other_page}   o stops sharing   Esc closes");
        let title = match &view.audience {
            Some(audience) => format!("{} · {}", audience.url, audience.attendance_summary()),
            None => "Not shared".to_owned(),
        };
        match &view.audience {
            Some(audience) if !self.shows_list => {
                let inner = draw_window_frame(buf, (100, 26), &title, &foot, &view.theme);
                draw_url_and_qr_code(buf, inner, audience, view);
            }
            audience => draw_text_window(buf, (100, &title, &foot), self.scroll, &view.theme, |width| {
                audience
                    .as_ref()
                    .map_or_default(|audience| class_overview_lines(audience, width))
            }),
        }
    }

    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            Key::Tab => self.shows_list = !self.shows_list,
            Key::Char('o') => return WindowOutcome::Close(Some(Intent::Share("off".to_owned()))),
            Key::Enter | Key::Char(' ' | 'U') => return WindowOutcome::Close(None),
            Key::PageDown if !self.shows_list => return WindowOutcome::Close(None),
            _ => scroll_from_top(&mut self.scroll, key),
        }
        WindowOutcome::Stay(None)
    }
}

fn class_overview_lines(audience: &ClassStatus, width: usize) -> Vec<Line<'static>> {
    let how = format!(
        "Pairs join with: replab --join {}",
        audience.url.trim_start_matches("http://")
    );
    std::iter::once(how)
        .chain(audience.teacher_overview_lines())
        .flat_map(|text| prose::wrap(&text, Style::new(), width))
        .collect()
}

/// Draws the address in large letters. The host gets the whole width; the port and the path stand below it, next to the
/// QR code. If the large letters don't fit, the address is ordinary text. A QR code that doesn't fit is left out.
fn draw_url_and_qr_code(buf: &mut Buffer, area: Rect, audience: &ClassStatus, view: &View) {
    let url = &audience.url;
    let short = url.trim_start_matches("http://");
    let (host, rest) = short.split_at(short.rfind(':').unwrap_or(0));
    let (port, path) = rest.split_at(rest.find('/').map_or(0, |slash| slash + 1));
    let large_width = |text: &str| text.len() as u16 * LETTER.0;

    if view.glyphs != Glyphs::All || large_width(host) > area.width || area.height < 3 * (LETTER.1 + 1) {
        widgets::lines(
            buf,
            skip_top_rows(area, 1),
            prose::wrap(short, view.theme.strong, area.width.into()),
        );
    } else {
        let parts = [
            (host, view.theme.strong),
            (port, view.theme.strong),
            (path, view.theme.key),
        ];
        for (line, (text, style)) in (0..).zip(parts) {
            draw_large_letters(buf, skip_top_rows(area, line * (LETTER.1 + 1)), text, style);
        }
    }

    if audience.is_hosted {
        let how = format!("In your seat, press q and type: replab --join {short}");
        widgets::line(buf, widgets::last_row(area), Line::from(how));
        return;
    }

    let Ok(code) = QrCode::with_error_correction_level(url, EcLevel::L) else {
        return;
    };

    let drawn = code.render::<Dense1x2>().quiet_zone(false).build();
    let width = code.width() as u16 + 4;
    let height = drawn.lines().count() as u16 + 2;
    let fits = large_width(path) + width <= area.width && LETTER.1 + height <= area.height;
    if view.glyphs == Glyphs::All && fits {
        let qr_area = Rect {
            x: area.right() - width,
            y: area.bottom() - height,
            width,
            height,
        };
        buf.set_style(qr_area, PAPER);
        widgets::lines(
            buf,
            widgets::inset_horizontally(skip_top_rows(qr_area, 1), 2),
            drawn.lines().map(|row| Line::styled(row, PAPER)),
        );
    }
}
