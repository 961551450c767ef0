//! Settings that a standby may not have lower than its primary. Where one is lower, PostgreSQL pauses replay itself; if
//! the standby is resumed or restarted like that, it shuts down (manual, "Hot Standby"). So a pause may be the user's
//! or PostgreSQL's. The settings of both servers show which, and so does the standby's log, which names one setting
//! with both values.

use replab_data::NodeName;
use replab_data::log::events::LogEvent;
use replab_data::nodes::standby_settings::{AT_LEAST, Shortfall};

use crate::{Group, Node};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PauseReason {
    /// The user ran `replay pause` or the function behind it.
    User,
    /// PostgreSQL paused it because of this setting.
    Postgres(Shortfall),
    /// The standby has reached its recovery target.
    Target,
    /// Not known yet: only one sample has seen the pause.
    Unknown,
}

impl PauseReason {
    /// "person", "postgresql", "target" or "unknown".
    pub fn word(&self) -> &'static str {
        match self {
            Self::User => "person",
            Self::Postgres(_) => "postgresql",
            Self::Target => "target",
            Self::Unknown => "unknown",
        }
    }
}

impl Node {
    /// Whether the log of its current run names a setting that is too low.
    pub(crate) fn has_logged_shortfall_since_start(&self) -> bool {
        let events = self.logs.iter().rev().filter_map(|entry| entry.line.event());
        let mut of_this_run = events.take_while(|event| *event != LogEvent::Starting);
        of_this_run.any(|event| matches!(event, LogEvent::SettingTooLow(_)))
    }
}

impl Group {
    /// Why replay is paused on a node; None if it isn't. The log decides. Without a line there, a pause that came while
    /// a setting was too low is PostgreSQL's, and one that was there before is the user's.
    pub fn replay_pause_reason(&self, node: &Node) -> Option<PauseReason> {
        if !node.sample.as_ref()?.replay_paused {
            return None;
        }

        let shortfall = match &node.shortfall {
            Some(logged) => Some(logged.clone()),
            None if node.paused_by_user => None,
            None => self.sampled_setting_shortfalls(node).into_iter().next(),
        };

        Some(match shortfall {
            Some(shortfall) => PauseReason::Postgres(shortfall),
            None if node.is_at_recovery_target() => PauseReason::Target,
            None if node.paused_by_user => PauseReason::User,
            None => PauseReason::Unknown,
        })
    }

    /// All settings of a standby that are too low, by the last samples of both servers and by its log.
    pub fn setting_shortfalls(&self, node: &Node) -> Vec<Shortfall> {
        let mut found = self.sampled_setting_shortfalls(node);
        if let Some(logged) = &node.shortfall {
            match found.iter_mut().find(|s| s.setting == logged.setting) {
                Some(sampled) if sampled.needed >= logged.needed => {}
                Some(sampled) => sampled.clone_from(logged),
                None => found.push(logged.clone()),
            }
        }
        found
    }

    fn sampled_setting_shortfalls(&self, node: &Node) -> Vec<Shortfall> {
        let limits = |node: &Node| node.sample.as_ref().and_then(|s| s.limits);
        let from = self.source_of(node);
        let Some((own, needed)) = limits(node).zip(from.and_then(limits)) else {
            return Vec::new();
        };

        let source = from.map(|n| n.name.clone());
        let each = AT_LEAST.iter().zip(own.into_iter().zip(needed));
        let low = each.filter(|(_, (own, needed))| own < needed);
        low.map(|(name, (own, needed))| Shortfall {
            setting: (*name).to_owned(),
            own,
            needed,
            source: source.clone(),
        })
        .collect()
    }

    /// The primary whose value a standby's log has just named: the one that it follows, unless that has another value
    /// and a former primary has this one. The replayed WAL may be older than the last failover.
    pub fn source_of_value(&self, node: &Node, low: &Shortfall) -> Option<NodeName> {
        let has_value = |n: &Node| Some(n.sample.as_ref()?.limit(&low.setting)? == low.needed);
        let was_primary = |n: &Node| n.name != node.name && self.timelines.iter().any(|t| t.node == n.name);

        let followed = self.source_of(node);
        let source = if followed.and_then(has_value) == Some(false) {
            let former = self.nodes.iter().find(|n| was_primary(n) && has_value(n) == Some(true));
            former.or(followed)
        } else {
            followed
        };
        source.map(|n| n.name.clone())
    }

    /// The primary at the top of a standby's cascade.
    pub fn source_of<'a>(&'a self, node: &'a Node) -> Option<&'a Node> {
        let mut at = node;
        for _ in 0..self.nodes.len() {
            match &at.upstream {
                Some(up) if !at.is_primary() => at = self.node(up)?,
                _ => break,
            }
        }
        (at.name != node.name).then_some(at)
    }

    /// Why PostgreSQL paused replay on a standby, if it did: "max_connections 150 < 300 on p".
    pub fn describe_pausing_shortfall(&self, name: &NodeName) -> Option<String> {
        match self.replay_pause_reason(self.node(name)?)? {
            PauseReason::Postgres(shortfall) => Some(shortfall.to_string()),
            PauseReason::User | PauseReason::Target | PauseReason::Unknown => None,
        }
    }
}
