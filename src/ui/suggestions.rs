//! The things that a sandbox suggests trying, one at a time. They only watch the lab, and never act on it.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::{Command, WhyCommand};
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_control::commands::routing::would_accept;
use replab_data::Stamp;
use replab_data::text::capitalize;
use replab_lab::{Lab, LabModel};
use replab_lesson::condition::Condition;

use crate::input::bindings::instructions::instructions_for;
use crate::text::prose;
use crate::view::View;
use crate::widgets;

mod way_out;

/// A suggestion stays this long after its effect was seen. Meanwhile the lab measures the new commit latency.
const LINGER_MS: u64 = 3_000;
/// A suggestion that no longer makes sense stays this long, because its own effect may be about to show.
const GRACE_MS: u64 = 1_000;

const NOTHING_FITS: &str = "No further suggestion fits this cluster. Press `R` to start again.";
const ALL_DONE: &str = "That was the last suggestion. Press `R` to start again.";

/// One thing to try.
#[derive(Clone, Debug)]
pub struct Suggestion {
    /// What to try, in one line of 80 columns.
    pub text: String,
    pub command: Command,
    /// Its effect, however that was brought about. If this is empty, the command itself has to succeed.
    pub until: Vec<Condition>,
    /// What must hold for its text to be true.
    pub needs: Vec<Condition>,
}

/// A sandbox's suggestions, and how far the user has got.
#[derive(Clone, Debug)]
pub struct Suggestions {
    pub list: Vec<Suggestion>,
    /// What to say after the last one, until the user's next command.
    pub closing_text: String,
    /// What must hold for that text to be true.
    closing_needs: Vec<Condition>,
    /// The index of the one that is shown; the length of the list if none is.
    pub at: usize,
    pub is_hidden: bool,
    /// The index after the last one that was done. One that is only skipped comes back if it makes sense again.
    first_open: usize,
    /// When the effect of the current one was seen.
    seen_at: Option<Stamp>,
    /// Since when the current one hasn't made sense.
    outdated_since: Option<Stamp>,
    is_closing_true: bool,
    /// The number of the first journal entry after the closing text appeared.
    closed_at_entry: Option<usize>,
    /// The number of the first journal entry after the previous one's effect.
    first_entry: usize,
    /// How many of the lab's present troubles the suggestions themselves have caused. Any further one outranks them.
    own_troubles: usize,
    /// The next repair, while none of the list is shown.
    repair: Option<Suggestion>,
}

impl Suggestions {
    pub fn new(list: Vec<Suggestion>, closing_text: String, closing_needs: Vec<Condition>) -> Self {
        Self {
            list,
            closing_text,
            closing_needs,
            at: 0,
            is_hidden: false,
            first_open: 0,
            seen_at: None,
            outdated_since: None,
            is_closing_true: false,
            closed_at_entry: None,
            first_entry: 0,
            own_troubles: 0,
            repair: None,
        }
    }

    pub fn current(&self) -> Option<&Suggestion> {
        self.list.get(self.at)
    }

    /// The one on the screen: that of the list, or else the next repair.
    pub fn shown(&self) -> Option<&Suggestion> {
        self.current().or(self.repair.as_ref())
    }

    /// Whether the effect of the current one has been seen.
    pub fn is_done(&self) -> bool {
        self.seen_at.is_some()
    }

    /// Moves on if the current suggestion is done, or no longer makes sense. They start over when the lab is reset.
    pub fn follow(&mut self, lab: &Lab) {
        let shared = &lab.shared;
        let troubles = count_troubles(lab.first_group());
        let is_own_doing = self.is_done() || self.current().is_some_and(|current| is_in_progress(current, lab));
        self.own_troubles = if is_own_doing {
            troubles
        } else {
            troubles.min(self.own_troubles)
        };

        if shared.is_resetting() {
            self.show(0);
            self.first_open = 0;
            self.closed_at_entry = None;
            self.repair = None;
            self.first_entry = shared.journal.total_entries_written();
        } else if let Some(seen_at) = self.seen_at {
            let next = self.list.get(self.first_open);
            if next.is_some_and(|next| self.has_taken_effect(next, lab)) {
                // The user is ahead.
                self.first_open += 1;
                self.first_entry = shared.journal.total_entries_written();
                self.show_first_that_fits(lab);
            } else if shared.now.ms_since(seen_at) >= LINGER_MS {
                self.show_first_that_fits(lab);
            }
        } else if self
            .current()
            .is_some_and(|current| self.has_taken_effect(current, lab))
        {
            self.seen_at = Some(shared.now);
            self.own_troubles = troubles;
            self.first_open = self.at + 1;
            self.first_entry = shared.journal.total_entries_written();
        } else if self.current().is_some_and(|current| is_in_progress(current, lab)) {
            self.outdated_since = None;
        } else if self.current().is_none_or(|current| self.makes_sense(current, lab))
            || shared.now.ms_since(*self.outdated_since.get_or_insert(shared.now)) >= GRACE_MS
        {
            self.show_first_that_fits(lab);
        }
    }

    fn show(&mut self, index: usize) {
        self.at = index;
        self.seen_at = None;
        self.outdated_since = None;
    }

    fn show_first_that_fits(&mut self, lab: &Lab) {
        let mut open = self.list.iter().enumerate().skip(self.first_open);
        let found = open.find(|(_, one)| self.makes_sense(one, lab) && !self.has_taken_effect(one, lab));
        self.show(found.map_or(self.list.len(), |(index, _)| index));
        self.is_closing_true = all_hold(&self.closing_needs, lab);

        let model = lab.first_group();
        if self.current().is_none() && self.is_closing_true && self.closed_at_entry.is_none() {
            self.closed_at_entry = Some(lab.shared.journal.total_entries_written());
        }

        if self.current().is_some() || self.is_closing(model) {
            self.repair = None;
        } else if let Some(repair) = way_out::next_repair(lab) {
            self.repair = Some(repair);
        } else if lab.shared.ops.is_empty() {
            self.repair = None;
        }
    }

    /// Whether the closing text is due. The last suggestion may leave a fault on purpose, for that text to refer to.
    pub fn is_closing(&self, model: LabModel) -> bool {
        self.is_closing_true && !self.has_moved_on(model) && count_troubles(model) <= self.own_troubles
    }

    /// Whether the user has given a command since the closing text appeared.
    fn has_moved_on(&self, model: LabModel) -> bool {
        let is_command =
            |entry: &JournalEntry| entry.actor != Actor::Lab && matches!(entry.kind, EntryKind::Command(_));
        let journal = &model.shared.journal;
        self.closed_at_entry
            .is_some_and(|first| journal.entries_since(first).any(is_command))
    }

    /// What to say while there is nothing to try, and nothing to repair.
    fn last_text(&self, model: LabModel) -> &str {
        if self.has_moved_on(model) {
            ALL_DONE
        } else if self.is_closing_true {
            &self.closing_text
        } else {
            NOTHING_FITS
        }
    }

    fn makes_sense(&self, suggestion: &Suggestion, lab: &Lab) -> bool {
        let has_failed = lab.iter().any(|model| model.has_just_failed(&suggestion.command));
        if has_failed || !all_hold(&suggestion.needs, lab) || !would_accept(lab, &suggestion.command) {
            return false;
        }

        // The lab's advice knows about elections, other faults and the user's own rows, and a list doesn't.
        let (worst, situation) = lab.situation(0);
        let is_off_script = way_out::is_emergency(&situation)
            || count_troubles(worst) > self.own_troubles
            || lab.iter().any(|model| model.holder_of_users_rows().is_some());
        let is_advised = || {
            let advice = way_out::advice(lab).into_iter().next();
            advice.is_some_and(|(_, command)| is_suggested(command.split_group().1, suggestion, lab))
        };
        !is_off_script || is_advised()
    }

    fn has_taken_effect(&self, suggestion: &Suggestion, lab: &Lab) -> bool {
        if suggestion.until.is_empty() {
            let entries = lab.shared.journal.entries_since(self.first_entry);
            return entries
                .filter_map(finished_command)
                .any(|done| is_suggested(done, suggestion, lab));
        }
        all_hold(&suggestion.until, lab)
    }
}

/// The command that has succeeded with this entry. One for the clients does so as soon as it is accepted.
fn finished_command(entry: &JournalEntry) -> Option<&Command> {
    match &entry.kind {
        EntryKind::CommandDone(command) => Some(command),
        EntryKind::Command(command) if command.is_for_clients() => Some(command),
        _ => None,
    }
}

fn count_troubles(model: LabModel) -> usize {
    model.troubles().iter().filter(|trouble| !trouble.is_warning()).count()
}

fn is_in_progress(suggestion: &Suggestion, lab: &Lab) -> bool {
    let mut commands = lab.shared.ops.values().filter_map(|op| op.command.as_ref());
    commands.any(|command| is_suggested(command, suggestion, lab))
}

fn is_suggested(command: &Command, suggestion: &Suggestion, lab: &Lab) -> bool {
    let nodes = lab.groups.iter().flat_map(|group| &group.nodes).map(|node| &node.name);
    suggestion.command.split_group().1.is_equivalent(command, nodes)
}

fn all_hold(conditions: &[Condition], lab: &Lab) -> bool {
    conditions.iter().all(|condition| {
        let group = lab
            .iter()
            .find(|model| condition.metric().belongs_to_group(model.state()));
        group.is_some_and(|model| condition.holds_with_value(model.state()).0)
    })
}

/// How many rows the suggestion needs on a screen of this width.
pub(crate) fn needed_height(width: u16, view: &View) -> u16 {
    let is_busy = view.zoom || view.large || view.past.is_some() || view.current_terminal().is_some();
    if is_busy || view.suggestions.as_ref().is_none_or(|all| all.is_hidden) {
        0
    } else if width >= 80 {
        2
    } else {
        3
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) {
    let Some(all) = &view.suggestions else { return };
    if area.is_empty() {
        return;
    }

    let theme = &view.theme;
    let width = usize::from(area.width);
    let current = all.shown();
    let (label, text) = match current {
        Some(current) => ("Try", current.text.as_str()),
        None => ("Next", all.last_text(model)),
    };
    let mut spans = vec![widgets::badge(label, theme.key.reversed()), Span::raw(" ")];
    spans.extend(with_keys_marked(text, theme.key));
    widgets::lines(buf, area, prose::wrap_spans(&spans, width, 1));

    let last_row = widgets::last_row(area);
    // While the console has the keys, none of these would reach the lab.
    let is_typing = view.is_typing();
    let dismissal = if is_typing {
        Line::default()
    } else {
        line![span!(theme.key; "X"), span!(theme.dim; " hide ")]
    };
    let available = width - dismissal.width() - 2;
    widgets::draw_right_aligned(buf, last_row, dismissal);

    if all.is_done() {
        widgets::line(buf, last_row, span!(theme.good; " ✔ Done"));
    } else if let Some(Suggestion { command, .. }) = current
        && *command != WhyCommand::Cluster.into()
    {
        let first = if is_typing { "after `Esc`, " } else { "" };
        let mut how = capitalize(&format!("{first}{}", instructions_for(command, model, view)));
        if prose::width(&how.replace('`', "")) > available {
            how = capitalize(&format!("{first}type `:{command}`"));
        }
        widgets::line(
            buf,
            last_row,
            Line::from(with_keys_marked(&format!(" {how}"), theme.key)),
        );
    }
}

/// Gives what stands between backticks the style of a key.
fn with_keys_marked(text: &str, key_style: Style) -> Vec<Span<'static>> {
    let styles = [Style::new(), key_style].into_iter().cycle();
    text.split('`')
        .zip(styles)
        .map(|(part, style)| Span::styled(part.to_owned(), style))
        .collect()
}
