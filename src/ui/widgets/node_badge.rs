//! How a node is shown wherever it is named: a glyph, a word and a colour that say the same.

use ratatui::style::Style;
use replab_cluster::{LabStage, Node};
use replab_data::nodes::sample::{NodeState, Role};
use replab_lab::LabModel;

use crate::theme::Theme;

// The words that a drawing may leave out, because the glyph or the sync state already shows them.
pub(crate) const PRIMARY: &str = "primary";
pub(crate) const STANDBY: &str = "standby";
const LAST_KNOWN: &str = "last known";

pub(crate) struct NodeBadge {
    /// One column wide.
    pub glyph: &'static str,
    /// Its role, or what is wrong with it.
    pub word: &'static str,
    pub style: Style,
}

pub(crate) fn badge_for_node(model: LabModel, node: &Node, theme: &Theme) -> NodeBadge {
    let badge = |glyph, word, style| NodeBadge { glyph, word, style };
    match node.state {
        NodeState::Frozen => badge("❄", "frozen", theme.warn),
        NodeState::Exited(_) if node.phase.is_none() => badge("✖", "down", theme.bad),
        NodeState::Unknown => badge("?", "unknown", theme.dim),
        _ if model.shared.engine_down.is_some() => badge("?", LAST_KNOWN, theme.dim),
        NodeState::Created if is_empty(model, node) => badge("○", "empty", theme.dim),
        NodeState::Running if model.is_starting(node) => badge("◌", "starting", theme.dim),
        NodeState::Running if model.gives_no_answer(node) => badge("▲", "no answer", theme.bad),
        _ => match &node.sample {
            None => badge("◌", "starting", theme.dim),
            Some(s) if node.is_restored && s.role == Role::Primary => badge("◈", "restored", theme.info),
            Some(s) if node.is_restored && s.replay_paused => badge("◈", "at target", theme.info),
            Some(_) if node.is_restored => badge("◈", "restoring", theme.dim),
            Some(s) if s.role == Role::Primary || model.is_just_promoted(node) => badge("◆", PRIMARY, theme.primary),
            Some(_) if model.describe_pausing_shortfall(&node.name).is_some() => badge("◇", "no replay", theme.bad),
            Some(_) if node.is_at_recovery_target() => badge("◇", "at target", theme.warn),
            Some(s) if s.replay_paused => badge("◇", "paused", theme.warn),
            Some(s) if s.apply_delay_ms().is_some() => badge("◇", "delayed", theme.standby),
            Some(_) => badge("◇", STANDBY, theme.standby),
        },
    }
}

/// Whether no server has run there, and the lab isn't about to start one.
fn is_empty(model: LabModel, node: &Node) -> bool {
    let is_live = model.shared.stage == LabStage::Live && !model.shared.is_resetting();
    is_live && node.sample.is_none() && node.upstream.is_none() && model.pending_start_of(&node.name).is_none()
}
