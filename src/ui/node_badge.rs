//! How a node is shown wherever it is named: a glyph, a word and a colour that say the same.

use ratatui::style::Style;

use crate::model::nodes::sample::{NodeState, Role};
use crate::model::{Fault, LabStage, Model, Node};
use crate::ui::theme::Theme;

pub(super) struct NodeBadge {
    /// One column wide.
    pub glyph: &'static str,
    /// Its role, or what is wrong with it.
    pub word: &'static str,
    pub style: Style,
}

pub(super) fn badge_for_node(model: Model, node: &Node, theme: &Theme) -> NodeBadge {
    let face = |glyph, word, style| NodeBadge { glyph, word, style };
    match node.state {
        NodeState::Frozen => face("❄", "frozen", theme.warn),
        NodeState::Exited(_) if node.phase.is_none() => face("✖", "down", theme.bad),
        NodeState::Unknown => face("?", "unknown", theme.dim),
        _ if model.shared.engine_down.is_some() => face("?", "last known", theme.dim),
        NodeState::Created if is_empty(model, node) => face("○", "empty", theme.dim),
        NodeState::Running if model.is_starting(node) => face("◌", "starting", theme.dim),
        NodeState::Running if node.unreachable.is_some() && node.sample.is_some() => face("▲", "no answer", theme.bad),
        _ => match &node.sample {
            None => face("◌", "starting", theme.dim),
            Some(s) if node.is_restored && s.role == Role::Primary => face("◈", "restored", theme.info),
            Some(s) if node.is_restored && s.replay_paused => face("◈", "at target", theme.info),
            Some(_) if node.is_restored => face("◈", "restoring", theme.dim),
            Some(s) if s.role == Role::Primary => face("◆", "primary", theme.primary),
            Some(_) if model.describe_pausing_shortfall(&node.name).is_some() => face("◇", "no replay", theme.bad),
            Some(_) if node.is_at_recovery_target() => face("◇", "at target", theme.warn),
            Some(s) if s.replay_paused => face("◇", "paused", theme.warn),
            Some(s) if s.apply_delay_ms().is_some() => face("◇", "delayed", theme.standby),
            Some(_) => face("◇", "standby", theme.standby),
        },
    }
}

/// Whether no server has run there, and the lab isn't about to start one.
fn is_empty(model: Model, node: &Node) -> bool {
    let is_live = model.shared.stage == LabStage::Live && !model.shared.is_resetting();
    is_live && node.sample.is_none() && node.upstream.is_none() && model.pending_start_of(&node.name).is_none()
}

pub(super) fn fault(fault: &Fault) -> String {
    match fault {
        Fault::Link(fault) => format!("{} {fault}", fault.kind.display_symbol()),
        Fault::Isolated(end) => format!("╳ {end} is isolated"),
        Fault::CutOff(regions) => match &regions[..] {
            [a, b] => format!("╳ {a} and {b} are cut off from each other"),
            _ => format!("╳ region {} is cut off", regions[0]),
        },
        Fault::Frozen(n) => format!("❄ {n} is frozen"),
        Fault::Down(n) => format!("✖ {n} is down"),
        Fault::Rival(n) => format!("◆ {n} is a primary too"),
        Fault::ArchiveFails(n) => format!("▲ archiving fails on {n}"),
        Fault::SegmentLost(segment) => format!("▲ the archive lacks {segment}"),
        Fault::ReplayStopped(n, why) => format!("▲ {n} stopped replaying: {why}"),
        Fault::AtRecoveryTarget(n) => format!("▲ {n} is paused at its recovery target"),
        Fault::ReplayPaused(n) => format!("▲ replay on {n} is paused"),
    }
}
