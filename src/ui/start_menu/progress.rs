//! The learner's position in each stage of the core path, or in a course that has no core path.

use ratatui::macros::{line, span};
use ratatui::text::{Line, Span};

use super::{CORE_MARK, MenuEntry, StartMenu};
use crate::text::prose;
use crate::theme::Theme;

const MAX_BAR_WIDTH: usize = 26;
/// With more stages than this, only the current one is shown.
const MAX_STAGES: usize = 3;
const MAX_SUBJECT_LINES: usize = 2;

struct StageProgress<'a> {
    title: String,
    lessons: Vec<&'a MenuEntry>,
}

/// All stages, of which there is at least one, and the index of the one that the learner is in.
fn stages_and_current(menu: &StartMenu) -> (Vec<StageProgress<'_>>, usize) {
    let mut stages = Vec::new();
    for stage in &menu.stages {
        stages.push(StageProgress {
            title: format!("{CORE_MARK} {}", stage.title),
            lessons: stage.lessons.iter().map(|at| &menu.lessons[*at]).collect(),
        });
    }
    if stages.is_empty() {
        stages.push(StageProgress {
            title: "Your progress".to_owned(),
            lessons: menu.lessons.iter().collect(),
        });
    }

    let next = menu.next_lesson();
    let with_next = stages
        .iter()
        .position(|stage| next.is_some_and(|next| stage.lessons.contains(&next)));
    let unfinished = stages.iter().position(|stage| stage.played() < stage.lessons.len());
    let current = with_next.or(unfinished).unwrap_or(stages.len() - 1);
    (stages, current)
}

pub(super) fn current_stage(menu: &StartMenu, width: u16, theme: &Theme) -> Line<'static> {
    let (stages, current) = stages_and_current(menu);
    stages[current].bar(0, width.into(), theme)
}

/// A bar for each stage, and the subjects of the current one.
pub(super) fn all_stages(menu: &StartMenu, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let (stages, current) = stages_and_current(menu);
    let title_width = stages
        .iter()
        .map(|stage| prose::width(&stage.title))
        .fold(0, usize::max);

    let mut lines = Vec::new();
    for (index, stage) in stages.iter().enumerate() {
        if index == current || stages.len() <= MAX_STAGES {
            lines.push(stage.bar(title_width, width.into(), theme));
        }
        if index == current {
            lines.extend(stage.subjects(menu.next_lesson(), width.into(), theme));
        }
    }
    lines
}

impl StageProgress<'_> {
    fn played(&self) -> usize {
        self.lessons.iter().filter(|lesson| lesson.is_played()).count()
    }

    fn bar(&self, title_width: usize, width: usize, theme: &Theme) -> Line<'static> {
        if self.lessons.is_empty() {
            return Line::default();
        }

        let padding = " ".repeat(title_width.saturating_sub(prose::width(&self.title)));
        let name = span!(theme.title; "{}{padding}  ", self.title);
        let count = span!("  {} of {} played", self.played(), self.lessons.len());

        let bar_width = width.saturating_sub(name.width() + count.width()).min(MAX_BAR_WIDTH);
        let filled = bar_width * self.played() / self.lessons.len();
        line![
            name,
            Span::styled("█".repeat(filled), theme.good),
            Span::styled("░".repeat(bar_width - filled), theme.border),
            count,
        ]
    }

    /// The parts that the stage leads through, with a tick for each that is done. Empty if they need too many lines.
    fn subjects(&self, next: Option<&MenuEntry>, width: usize, theme: &Theme) -> Vec<Line<'static>> {
        let mut lines: Vec<Line> = Vec::new();
        for (at, first) in self.lessons.iter().enumerate() {
            // A stage may return to a part.
            if self.lessons[..at].iter().any(|earlier| earlier.group == first.group) {
                continue;
            }

            let mut part = self.lessons.iter().filter(|lesson| lesson.group == first.group);
            let (mark, style) = if next.is_some_and(|next| next.group == first.group && self.lessons.contains(&next)) {
                ("→", theme.key)
            } else if part.all(|lesson| lesson.is_played()) {
                ("✔", theme.good)
            } else {
                ("·", theme.dim)
            };

            let subject = span!(style; "  {mark} {}", first.group);
            match lines.last_mut() {
                Some(line) if line.width() + subject.width() <= width => line.push_span(subject),
                _ => lines.push(subject.into()),
            }
        }

        if lines.len() > MAX_SUBJECT_LINES {
            lines.clear();
        }
        lines
    }
}
