//! The answer to the last key or command, or other news. For a while, it takes the row of the consequence.

use ratatui::style::Style;
use replab_cluster::command::{Command, WorkloadCommand};
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_control::diagnosis::situation::Situation;
use replab_data::tone::Tone;
use replab_lab::LabModel;
use replab_lesson::script::{Script, Step};

use crate::panels::journal;
use crate::panels::lesson::text::without_answer;
use crate::screen::layout::ScreenLayout;
use crate::text::metrics;
use crate::view::{Panel, View};
use crate::widgets::{tone, tone_glyph};

/// For how long news is shown, in milliseconds. In a lesson, it stays for as long as the text that it belongs to.
const NEWS_MS: u64 = 8_000;

pub(super) struct Answer {
    pub text: String,
    pub style: Style,
    /// Whether it may cover a part of the panels, if it doesn't fit into its row.
    pub must_be_whole: bool,
}

impl Answer {
    /// The warning about an unsaved hand-in; else the answer to the last key; else the journal's news.
    pub(super) fn current(screen: &ScreenLayout, situation: &Situation, model: LabModel, view: &View) -> Option<Self> {
        if let Some(why) = &view.hand_in_error {
            return Some(Self {
                text: format!("✖ Your hand-in isn't saved: {why}. Keep the lab open while replab retries."),
                style: view.theme.bad,
                must_be_whole: true,
            });
        }
        if let Some(toast) = &view.toast {
            let text = format!("{} {}", tone_glyph(toast.tone), toast.text);
            return Some(Self {
                text: text.trim_start().to_owned(),
                style: tone(&view.theme, toast.tone),
                must_be_whole: true,
            });
        }
        if view.hides_panels(model) {
            return None;
        }

        let entry = latest_news(situation, model, view)?;
        let mut text = without_answer(model, entry.sentences());
        if matches!(&entry.kind, EntryKind::Command(command) if command.is_burst()) {
            let acked = model.writer.unfinished_burst.map_or(0, |burst| burst.acked);
            text += &format!(" · {} acknowledged so far", metrics::format_count(acked));
        }

        let is_in_journal = screen
            .pane(Panel::Journal)
            .is_some_and(|pane| journal::fits_entry(pane.area, entry, model));
        Some(Self {
            text,
            style: tone(&view.theme, entry.tone),
            must_be_whole: is_unexpected_failure(entry, model) && !is_in_journal,
        })
    }
}

/// The journal's entries with their numbers, the newest first. A lesson only has those about its current text that it doesn't hide.
pub(super) fn entries_to_show(model: LabModel<'_>) -> impl Iterator<Item = (usize, &JournalEntry)> {
    let journal = &model.shared.journal;
    let script = model.script();
    let first = script.and_then(first_entry_for_text).unwrap_or(0);
    let hidden = script.map(Script::hidden_journal_entries);

    let numbered = (first..journal.total_entries_written())
        .rev()
        .zip(journal.entries().rev());
    numbered.filter(move |(number, _)| !hidden.as_ref().is_some_and(|all| all.contains(*number)))
}

/// The number of the first journal entry that can be about the lesson's current text.
fn first_entry_for_text(script: &Script) -> Option<usize> {
    let earlier = &script.steps[..script.displayed_text_index()?];
    let previous_text = earlier.iter().rposition(Step::is_text)?;
    Some(script.playback.results.get(previous_text)?.after)
}

/// The newest entry that says more than the rest of the screen, unless a command or a failure has come after it.
fn latest_news<'a>(situation: &Situation, model: LabModel<'a>, view: &View) -> Option<&'a JournalEntry> {
    let script = model.script();
    let is_current = |(_, entry): &(usize, &JournalEntry)| script.is_some() || is_recent(entry, model);
    for (number, entry) in entries_to_show(model).take_while(is_current) {
        // The lesson has allowed for this failure, and the command's own error has an entry too.
        if matches!(entry.kind, EntryKind::Skipped(_)) {
            continue;
        }
        let is_planned = script.is_some_and(|script| is_planned(number, entry, script, model));
        let is_in_console = view.has_open_console() && is_about_psql(entry, model);
        if !is_planned && !is_in_console && !is_drawn(entry, situation, model) {
            return Some(entry);
        }
        let is_new_finding = matches!(entry.kind, EntryKind::Finding(..)) && entry.tone != Tone::Good;
        if matches!(entry.kind, EntryKind::Command(_)) || is_new_finding || entry.tone == Tone::Bad {
            return None;
        }
    }
    None
}

/// Whether an entry is about what the lesson does or intends, which its texts explain. What the learner does is news, and
/// so is a command that the lab runs in their place.
fn is_planned(number: usize, entry: &JournalEntry, script: &Script, model: LabModel) -> bool {
    let step = script.playback.results.partition_point(|result| result.after <= number);
    let is_turn = script.steps.get(step).is_some_and(|step| step.by_learner);
    let is_task_open = script.has_open_task();
    // A task begins with a clean line.
    if is_task_open && step < script.playback.at {
        return true;
    }

    match (&entry.kind, entry.kind.commands()) {
        // The lesson's panel shows the SQL of a turn, with its result.
        (_, [command, ..]) if is_turn && command.sql().is_some() => true,
        (_, [command, ..]) => !is_turn && matches!(issuer_of(command, entry, model), Actor::Script | Actor::Lab),
        (EntryKind::Lesson, _) => true,
        (EntryKind::BurstFinished(_), _) => !is_turn && model.writer.is_burst_from_lesson,
        (kind, _) if is_about_machine(kind) => false,
        _ => !is_task_open && !script.is_over() && script.playback.deviating_command.is_none(),
    }
}

fn is_about_machine(kind: &EntryKind) -> bool {
    matches!(
        kind,
        EntryKind::Platform
            | EntryKind::RelayContainer
            | EntryKind::HostReachability
            | EntryKind::Stalled
            | EntryKind::Overloaded
            | EntryKind::OutOfMemory(_)
            | EntryKind::SharedMemoryFull(_)
            | EntryKind::DiskFull(_)
    )
}

fn is_recent(entry: &JournalEntry, model: LabModel) -> bool {
    model.shared.now.ms_since(entry.at) < NEWS_MS
}

/// Whether the entry is about a state that the state line, the title or the cluster's drawing shows while it lasts.
fn is_drawn(entry: &JournalEntry, situation: &Situation, model: LabModel) -> bool {
    match &entry.kind {
        EntryKind::Command(command) | EntryKind::CommandDone(command) => {
            let is_running = model.shared.ops.values().any(|op| op.command.as_ref() == Some(command));
            let actor = issuer_of(command, entry, model);
            is_running || is_effect_drawn(command.split_group().1, actor, situation, model)
        }
        EntryKind::TransactionsCounted(_) => matches!(situation, Situation::LostWrites(..)),
        kind => matches!(
            kind,
            EntryKind::BringUp
                | EntryKind::Engine
                | EntryKind::DiskFloor
                | EntryKind::Started(_)
                | EntryKind::Exited(_)
                | EntryKind::Reachability(_)
                | EntryKind::Finding(..)
                | EntryKind::PrimaryChanged
                | EntryKind::SecondPrimary(_)
                | EntryKind::RoleChanged(_)
                | EntryKind::UpstreamChanged(_)
                | EntryKind::LinkState(_)
                | EntryKind::RuleChanged(_)
                | EntryKind::BlockedCommits(_)
                | EntryKind::ProbeRefused
                | EntryKind::PrimaryFailed
                | EntryKind::Fencing
                | EntryKind::ElectionWaits
                | EntryKind::Elected
                | EntryKind::HandoverTimings
                | EntryKind::LeaderKey
                | EntryKind::PatroniLog(_)
                | EntryKind::EtcdQuorum
                | EntryKind::WriterTarget
        ),
    }
}

/// Whether the entry reports a statement that was typed in psql, or its result.
fn is_about_psql(entry: &JournalEntry, model: LabModel) -> bool {
    let sql = entry.kind.commands().first().and_then(Command::sql);
    let last = model
        .shared
        .statements
        .iter()
        .rfind(|statement| sql == Some(&statement.sql));
    last.is_some_and(|statement| statement.psql.is_some())
}

/// Who gave the command that an entry is about. The entry with its result is always the lab's.
fn issuer_of(command: &Command, entry: &JournalEntry, model: LabModel) -> Actor {
    let is_start = |other: &&JournalEntry| {
        other.at <= entry.at && matches!(&other.kind, EntryKind::Command(given) if given == command)
    };
    let start = model.shared.journal.entries().rev().find(is_start);
    start.unwrap_or(entry).actor
}

fn is_effect_drawn(command: &Command, actor: Actor, situation: &Situation, model: LabModel) -> bool {
    if *command == Command::VERIFY {
        let has_earlier_loss = matches!(situation, Situation::FailedOver(failover, _) if failover.has_earlier_loss());
        let has_counted = model.current_verification().is_some();
        return has_counted && (has_earlier_loss || matches!(situation, Situation::LostWrites(..)));
    }
    if command.is_conflict() && model.script().is_none() {
        return model
            .shared
            .current_conflict_row()
            .is_some_and(|row| row.at == model.shared.compared_at);
    }
    // The transcript has the output of a lesson's shell commands.
    if command.shell_script().is_some() {
        return model.script().is_some() && matches!(actor, Actor::Script | Actor::Lab);
    }
    if command.is_burst() {
        let is_marked = *command == WorkloadCommand::Write(1).into() && model.shared.marked_write.is_some();
        return actor == Actor::Script || is_marked;
    }

    let promotes_copy = command
        .promoted_standby()
        .is_some_and(|name| model.is_restored_copy(name));
    command.spec().properties.only_sets_drawn_state && !promotes_copy
}

/// Whether the entry reports a failure that no lesson explains.
fn is_unexpected_failure(entry: &JournalEntry, model: LabModel) -> bool {
    let is_playing = model.script().is_some_and(|script| !script.is_over());
    let is_explained = entry.actor == Actor::Script || (entry.actor == Actor::Lab && is_playing);
    entry.tone == Tone::Bad && !is_explained && is_recent(entry, model)
}
