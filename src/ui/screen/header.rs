//! The three rows at the top: the title, the state line, and a row for the consequence or for an answer.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Line;
use replab_control::diagnosis::situation::{Severity, Situation};
use replab_lab::{Lab, LabModel};

use self::answer::Answer;
use self::headline::Headline;
use crate::screen::layout::ScreenLayout;
use crate::text::prose;
use crate::view::{Panel, View};
use crate::widgets::{self, badge};

mod answer;
mod consequence;
pub(crate) mod headline;
mod lost_writes;
mod measured_effect;
mod title;

pub(crate) use title::draw_title_line;

/// The second row's text begins below the state line's label.
const INDENT: &str = "   ";

/// What the rows below the title say in one frame.
pub(crate) struct Status<'a> {
    pub situation: Situation,
    /// The group that the situation is about.
    pub subject: LabModel<'a>,
    /// The group that the panels show.
    model: LabModel<'a>,
    answer: Option<Answer>,
}

impl<'a> Status<'a> {
    pub(crate) fn new(screen: &ScreenLayout, lab: &'a Lab, view: &View) -> Self {
        let model = lab.group_at(view.group);
        let (subject, situation) = lab.situation(view.group);
        Self {
            answer: Answer::current(screen, &situation, model, view),
            situation,
            subject,
            model,
        }
    }

    /// Where there is only one row, the answer follows the state line's text.
    pub(crate) fn render(&self, buf: &mut Buffer, screen: &ScreenLayout, view: &View) {
        let area = screen.status;
        self.draw_state_line(buf, widgets::top_rows(area, 1), view);

        let row = self.answer_area(screen, view);
        let width = usize::from(row.width);
        if let Some(answer) = &self.answer {
            let text = prose::shortened(&answer.text, width);
            // On the state line, the answer has that line's colour.
            let style = if area.height > 1 { answer.style } else { Style::new() };
            widgets::line(buf, row, Line::styled(text, style));
        } else if area.height > 1 && !self.is_secret(view) && !self.has_own_panel(screen) {
            let forms = consequence::sentences(&self.situation, self.subject);
            let text = match prose::first_fitting(&forms, width) {
                Some(text) => text.clone(),
                None => prose::shortened(forms.last().map_or("", String::as_str), width),
            };
            widgets::line(buf, row, text);
        }
    }

    /// Whether a lesson hides the situation. If it hides faults or warnings, the lab may only seem to be healthy.
    fn is_secret(&self, view: &View) -> bool {
        let hidden = self.model.shared.disclosure();
        let hides_warning = hidden.hides_diagnosis && !self.model.badges().is_empty();
        match self.situation {
            Situation::Stale(_) => false,
            Situation::Ok | Situation::Settling(_) if hidden.hides_faults || hides_warning => true,
            _ => title::is_secret(self.model, view),
        }
    }

    /// Whether a panel on the screen ends with the consequence.
    fn has_own_panel(&self, screen: &ScreenLayout) -> bool {
        matches!(self.situation, Situation::Blocked { .. }) && screen.pane(Panel::Commits).is_some()
    }

    fn state_line(&self, width: u16, view: &View) -> Line<'static> {
        let theme = &view.theme;
        if self.is_secret(view) {
            let text = if self.model.shared.disclosure().hides_panels && view.hides_panels(self.model) {
                "the panels are hidden"
            } else if view.hides_panels(self.model) {
                "this text hasn't been on the screen yet"
            } else {
                ""
            };
            return line![span!(theme.dim; " {text}")];
        }

        let headline = Headline::of(&self.situation, self.subject);
        let text = headline.text(usize::from(width).saturating_sub(prose::width(&headline.label) + 4));
        let banner = match self.situation.severity() {
            Severity::Fine => return line![badge(&headline.label, theme.badge_good), span!(theme.strong; " {text}")],
            Severity::Suffering => theme.badge_bad,
            Severity::AtRisk => theme.badge_warn,
            Severity::Notice => theme.badge_info,
        };
        Line::styled(format!(" {} {text}", headline.label), banner)
    }

    fn draw_state_line(&self, buf: &mut Buffer, row: Rect, view: &View) {
        let line = self.state_line(row.width, view);
        buf.set_style(row, line.style);
        widgets::line(buf, row, line);
    }

    fn answer_area(&self, screen: &ScreenLayout, view: &View) -> Rect {
        let area = screen.status;
        let indent = if area.height > 1 {
            INDENT.len()
        } else {
            self.state_line(area.width, view).width() + INDENT.len()
        };
        let indent = (indent as u16).min(area.width);
        Rect {
            x: area.x + indent,
            width: area.width - indent,
            ..widgets::last_row(area)
        }
    }

    /// Draws an answer that must be whole over the panels, and a key's answer also over the windows. It avoids what
    /// the lesson's text points at, and a sandbox's news avoids the servers.
    pub(crate) fn draw_whole_answer(
        &self,
        buf: &mut Buffer,
        screen: &ScreenLayout,
        view: &View,
        highlighted_areas: &[Rect],
    ) {
        let Some(answer) = self.answer.as_ref().filter(|answer| answer.must_be_whole) else {
            return;
        };

        // A journal entry must not cover what is being typed, or a window, which may be about the same event.
        let is_in_use = view.has_open_console() || !view.windows.is_empty();
        if view.toast.is_none() && is_in_use {
            return;
        }

        let status = screen.status;
        let text = [span!(answer.style; " {}", answer.text)];
        let is_news_in_sandbox = view.toast.is_none() && self.model.script().is_none();
        let lower_pane = if is_news_in_sandbox {
            screen.panes.iter().find(|pane| !pane.deck.is_empty())
        } else {
            None
        };
        let fits = prose::width(&answer.text) <= usize::from(self.answer_area(screen, view).width);

        widgets::clear_area(buf, status, &view.theme);
        if fits || lower_pane.is_some() {
            self.render(buf, screen, view);
        } else {
            self.draw_state_line(buf, widgets::top_rows(status, 1), view);
        }
        if fits {
            return;
        }

        let room = match lower_pane {
            Some(pane) => widgets::inside_border(pane.area),
            None => widgets::skip_top_rows(status.union(screen.body), 1),
        };
        let lines = prose::wrap_spans(&text, usize::from(room.width).saturating_sub(1), 1);
        let mut area = widgets::top_rows(room, lines.len() as u16);
        let is_free = |area: Rect| !highlighted_areas.iter().any(|marked| marked.intersects(area));
        if !is_free(area)
            && let Some(pane) = screen.pane(Panel::Lesson)
        {
            let over_lesson = Rect { y: pane.area.y, ..area }.intersection(screen.body);
            if is_free(over_lesson) {
                area = over_lesson;
            }
        }

        widgets::clear_area(buf, area, &view.theme);
        widgets::lines(buf, area, lines);
    }
}
