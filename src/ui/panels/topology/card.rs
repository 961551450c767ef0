//! A node's position, and a note on what it is doing, in words.

use ratatui::style::Style;
use replab_cluster::Node;
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_data::NodeName;
use replab_data::durations::format_elapsed;
use replab_data::nodes::sample::Role;
use replab_data::text::{count_with_noun, format_bytes};
use replab_lab::LabModel;

use crate::panels::topology::tree::NodeTree;
use crate::panels::writes;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::widgets::spinner_frame;

/// A node's position in the WAL and its timeline, as in "0/3000060 tl 2"; None if it was never sampled.
pub(super) fn describe_position(tree: &NodeTree, branch_index: usize) -> Option<String> {
    let node = tree.node(branch_index);
    let sample = node.sample.as_ref()?;
    let own_position = if sample.role == Role::Primary {
        sample.wal
    } else {
        sample.replayed.unwrap_or(sample.wal)
    };

    // The upstream's sample has both positions of one moment. By a sample of its own, a standby would seem to be ahead
    // of its primary.
    let position = tree
        .standby_status(branch_index)
        .filter(|status| matches!(status.link, LinkStatus::Connected(_)))
        .and_then(|status| status.stages.replayed)
        .unwrap_or(own_position);

    let text = format!("{position} tl {}", sample.timeline);
    Some(match tree.model.ambiguous_timeline_creator(node) {
        Some(creator) => format!("{text} of {creator}"),
        None => text,
    })
}

/// What a node is doing, for one whose bar doesn't say that. It has a style if the node doesn't answer, if commits wait
/// there, or if it is a restored copy that lacks writes.
pub(super) fn note(tree: &NodeTree, branch_index: usize, theme: &Theme) -> (String, Option<Style>) {
    let model = tree.model;
    let node = tree.node(branch_index);
    let waiting_commits = if model.write_target_name() == Some(&node.name) {
        model.blocked_commits().len()
    } else {
        0
    };

    let are_values_old = !node.is_responding() || model.shared.engine_down.is_some();
    let style = if model.restored_writes(node).is_some_and(|writes| writes.missing > 0) {
        Some(theme.bad)
    } else if are_values_old || waiting_commits > 0 {
        Some(theme.warn)
    } else {
        None
    };
    let text = node_card_note(model, node, tree.standby_status(branch_index), waiting_commits);
    (text, style)
}

/// Phrases of a note, each with a shorter form.
const SHORTER: [(&str, &str); 8] = [
    (writes::RATE_UNIT, "/s"),
    (" commits waiting", " waiting"),
    (" commit waiting", " waiting"),
    ("seen ", ""),
    ("another cluster", "foreign"),
    ("upstream unknown", "upstream ?"),
    ("restored copy", "restored"),
    ("disconnected", "no link"),
];

/// The longest form of a note that fits: all of it, with shorter phrases, or its first part, which matters most. Empty if
/// none does, because a clipped word or number would read as another one.
pub(super) fn fit_note(note: &str, max_width: usize) -> String {
    let shorten = |text: &str| {
        let replace = |text: String, (long, short): &(&str, &str)| text.replace(long, short);
        SHORTER.iter().fold(text.to_owned(), replace)
    };
    let first_part = note.split([',', ':', '·']).next().unwrap_or_default().trim_end();

    // Of "⠋ rewinding its data", this is "⠋ rewinding".
    let first_words: Vec<&str> = first_part.split(' ').take(2).collect();
    let is_phase = !note.starts_with(|c: char| c.is_alphanumeric() || c == '←');
    let phase = if is_phase { first_words.join(" ") } else { String::new() };

    let forms = [
        note.to_owned(),
        shorten(note),
        first_part.to_owned(),
        shorten(first_part),
        phase,
    ];
    prose::first_fitting(forms, max_width).unwrap_or_default()
}

/// What the node is doing, after "diverged" if its history has left the primary's.
fn node_card_note(model: LabModel, node: &Node, standby: Option<&StandbyStatus>, waiting_commits: usize) -> String {
    let text = describe_node_activity(model, node, standby, waiting_commits);

    // The text says "forked" itself, or the node is shown as a second primary.
    let is_divergence_shown = standby.is_some_and(|status| status.link == LinkStatus::Forked)
        || model.rival_primaries().any(|rival| rival.name == node.name);
    if is_divergence_shown || !model.has_other_history_than_primary(node) {
        text
    } else if text.is_empty() {
        "diverged".to_owned()
    } else {
        format!("diverged · {text}")
    }
}

fn describe_node_activity(
    model: LabModel,
    node: &Node,
    standby: Option<&StandbyStatus>,
    waiting_commits: usize,
) -> String {
    if let Some(phase) = &node.phase {
        return format!("{} {phase}", spinner_frame(model.shared.now));
    }
    if node.sample.is_some()
        && let Some(ms) = model.stale_sample_age_ms(node)
    {
        return format!("seen {} ago", format_elapsed(ms));
    }

    if node.is_restored {
        return match model.restored_writes(node) {
            Some(writes) if writes.missing > 0 => format!("lacks {}", count_with_noun(writes.missing, "write")),
            Some(writes) => format!("has {}", count_with_noun(writes.present, "write")),
            None => "restored copy".to_owned(),
        };
    }

    let is_foreign = node
        .sample
        .as_ref()
        .is_some_and(|s| model.system_identifier.is_some_and(|id| id != s.system_identifier));
    let is_written_to = model.writer.writes_to(&node.name);
    match (node.role(), standby) {
        (Some(Role::Primary), _) if !is_written_to && let Some((row, state)) = model.worst_subscription(node) => {
            let from = row.publisher.node.as_ref().map_or("?", NodeName::as_str);
            format!("←{from} {state}")
        }
        (Some(Role::Standby), _) if node.upstream.is_none() && node.source().is_some() => {
            let is_set = node.source().is_some_and(|source| !source.peer.address.is_empty());
            if is_set { "upstream unknown" } else { "no upstream" }.to_owned()
        }
        (Some(Role::Primary), _) if is_foreign => "another cluster".to_owned(),
        (Some(Role::Primary), _) if is_written_to => describe_write_load(model, waiting_commits),
        (Some(Role::Standby), Some(status)) => describe_lag(status),
        _ => String::new(),
    }
}

/// The note of the primary that the clients write to: its rate, or the commits that wait.
fn describe_write_load(model: LabModel, waiting_commits: usize) -> String {
    match waiting_commits {
        // Only the lab's own writes are counted: "0 writes/s" would be wrong while an application writes.
        0 if model.writer.plan.clients == 0 || (model.shared.has_external_clients && model.writer.plan.paused) => {
            String::new()
        }
        // "0 writes/s" alone would not say why.
        1.. if model.commit_rate() < 1.0 => metrics::plural(waiting_commits, "commit") + " waiting",
        _ => writes::describe_rate(model),
    }
}

fn describe_lag(standby: &StandbyStatus) -> String {
    if standby.from_archive {
        return "from archive".to_owned();
    }

    match (&standby.link, standby.behind) {
        (LinkStatus::Disconnected, _) => "disconnected".to_owned(),
        (LinkStatus::Forked, _) => "can't follow: forked".to_owned(),
        _ if standby.idle => "idle, up to date".to_owned(),
        (LinkStatus::LastKnown { ms, .. }, _) => format!("silent {}", format_elapsed(*ms)),
        (_, Some(bytes)) => format!("{} behind", format_bytes(bytes)),
        _ => String::new(),
    }
}
