//! The audience's votes on a question: their number while it is open, and then a bar for each choice.

use ratatui::macros::span;
use ratatui::text::Line;
use replab_data::text::count_with_noun;
use replab_lesson::script::Script;
use replab_scenario::markdown::plain_text;

use crate::class::Poll;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;

/// The columns of a row besides its bar and its text: the choice's number, its votes, the tick, and the gaps.
const FIXED_WIDTH: usize = 10;
const MIN_BAR_WIDTH: usize = 12;
const MAX_BAR_WIDTH: usize = 40;

/// An open vote only shows its total, so as not to sway anybody. The result has a page of its own before the
/// explanation, except in autoplay, where nobody would turn that page.
pub(super) fn lines(script: &Script, width: usize, view: &View) -> Vec<Line<'static>> {
    let Some((poll, is_over)) = view.audience.as_ref().and_then(|class| class.current_poll(script)) else {
        return Vec::new();
    };
    if !is_over {
        let total = count_with_noun(poll.total() as u64, "vote");
        return vec![Line::styled(format!("{total} so far"), view.theme.info)];
    }
    if view.text_before_explanation(script).is_none() && script.playback.autoplay_since.is_none() {
        return Vec::new();
    }
    bars(&poll, width, &view.theme)
}

/// The bar of the choice with the most votes is full.
fn bars(poll: &Poll, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let longest_text = poll.choices().map(|(text, ..)| prose::width(&plain_text(text))).max();
    let room = width.saturating_sub(FIXED_WIDTH + longest_text.unwrap_or(0));
    let bar_width = room.clamp(MIN_BAR_WIDTH, MAX_BAR_WIDTH);
    let most_votes = poll.votes.values().copied().max().unwrap_or(0).max(1);

    let mut lines = Vec::new();
    for (number, (text, votes, is_right)) in (1..).zip(poll.choices()) {
        let bar = "▇".repeat((votes * bar_width).div_ceil(most_votes));
        let (tick, style) = if is_right {
            ("✔", theme.good)
        } else {
            (" ", theme.info)
        };
        let text = prose::clip(&plain_text(text), width.saturating_sub(FIXED_WIDTH + bar_width));
        lines.push(Line::from(vec![
            span!(theme.key.bold(); "{number}  "),
            span!(style; "{bar:bar_width$}"),
            span!(theme.strong; "{votes:>4} "),
            span!(style.bold(); "{tick} "),
            span!(if is_right { style.bold() } else { theme.strong }; "{text}"),
        ]));
    }
    lines
}
