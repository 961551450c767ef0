//! A pane of the screen, and the tabs of the panels that share it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::Span;

use crate::view::{Panel, View};
use crate::widgets;

/// A region of the screen. Several panels may share it.
pub(crate) struct Pane {
    pub panel: Panel,
    pub area: Rect,
    /// All panels that share the pane; empty if it has only one.
    pub deck: Vec<Panel>,
}

impl Pane {
    /// The panels whose tabs fit; where not all do, the panel shown comes first.
    fn visible_tabs(&self) -> impl Iterator<Item = Panel> {
        let available = usize::from(self.area.width).saturating_sub(3);
        let full: usize = self.deck.iter().copied().map(tab_width).sum();
        let first = if full <= available {
            0
        } else {
            self.deck.iter().position(|p| *p == self.panel).unwrap_or(0)
        };

        let mut used = 0;
        let rotated = self.deck[first..].iter().chain(&self.deck[..first]);
        rotated.copied().take_while(move |panel| {
            used += tab_width(*panel);
            used <= available
        })
    }

    /// Draws the tabs on the lower frame.
    pub(crate) fn draw_tabs(&self, buf: &mut Buffer, view: &View) {
        let mut line = line![if view.focus == self.panel { "▸" } else { " " }];
        for panel in self.visible_tabs() {
            let title = panel.tab_label();
            let theme = &view.theme;
            let tab = if panel == self.panel {
                span!(theme.title; "[{title}]")
            } else {
                span!(theme.dim; " {title} ")
            };
            line.extend([tab, Span::raw(" ")]);
        }

        let area = Rect {
            x: self.area.x + 1,
            width: (line.width() as u16).min(self.area.width.saturating_sub(2)),
            ..widgets::last_row(self.area)
        };
        widgets::line(buf, area, line);
    }

    /// The panel whose tab is at this column and row; else the one shown.
    pub(crate) fn panel_at(&self, x: u16, y: u16) -> Panel {
        if y + 1 != self.area.bottom() {
            return self.panel;
        }

        let mut left = self.area.x + 2;
        for panel in self.visible_tabs() {
            let next = left + tab_width(panel) as u16;
            if (left..next - 1).contains(&x) {
                return panel;
            }
            left = next;
        }
        self.panel
    }
}

/// The name, its brackets, and a blank.
fn tab_width(panel: Panel) -> usize {
    panel.tab_label().len() + 3
}
