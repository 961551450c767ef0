//! What becomes of the synchronous rule when another node becomes the primary.
//!
//! The promoted standby leaves the rule's list. If too few standbys would be left, a switchover adds the old primary. A
//! failover can't do that, so it lowers their number. The lab then remembers the earlier rule, and `why` offers to
//! restore it, until the user sets a rule.

use replab_data::NodeName;
use replab_data::sync_rule::SyncRule;

use crate::replication::sync_candidates::unique_names;
use crate::{Group, Node};

impl Group {
    /// The rule for `next`, which is about to be promoted. `demoted` is the old primary, if that becomes a standby.
    /// None if `next` has that rule already, or if the rule isn't known.
    pub(super) fn rule_for_next_primary(&self, next: &NodeName, demoted: Option<&NodeName>) -> Option<SyncRule> {
        let rule = self.primary_sync_rule()?;
        let node = self.node(next)?;
        let own_name = node.application_name();
        let others = || {
            self.nodes
                .iter()
                .filter(|other| other.name != *next && other.is_standby())
        };

        let is_name_shared = others().any(|other| other.connects_as(own_name));
        let carried = if is_name_shared {
            rule
        } else {
            let direct = others().filter(|other| other.upstream == self.primary || other.follows(next));
            let running: Vec<&str> = direct
                .filter(|other| other.is_running())
                .map(Node::application_name)
                .collect();
            carry_over(&rule, own_name, demoted, &running)
        };

        let has_rule_already = node.sync_rule_text() == Some(&carried.to_setting_value());
        if has_rule_already { None } else { Some(carried) }
    }

    /// Remembers the old primary's rule, unless an earlier promotion has already weakened that.
    pub(super) fn remember_rule_before_promotion(&mut self) {
        if self.patroni.is_some() {
            return;
        }

        let last = SyncRule::from_setting(self.rule_coverage.last_rule());
        let rules = self.rule_before_promotion.take().into_iter().chain(last);
        self.rule_before_promotion = rules.max_by_key(SyncRule::required_confirmations);
    }

    /// The rule from before a promotion, if the primary now waits for fewer standbys.
    pub fn weakened_rule(&self) -> Option<&SyncRule> {
        let earlier = self.rule_before_promotion.as_ref()?;
        let current = self.primary_sync_rule()?;
        (current.required_confirmations() < earlier.required_confirmations()).then_some(earlier)
    }
}

/// A rule like `rule` that lists these standbys, or None if there are too few. The ones that it lists already keep
/// their order, and the others take the remaining places.
pub fn with_standbys<'a>(rule: &SyncRule, standbys: impl Iterator<Item = &'a Node>) -> Option<SyncRule> {
    let required = rule.required_confirmations();
    let mut names = unique_names(standbys.map(Node::application_name));
    if names.len() < required as usize {
        return None;
    }
    if rule.has_wildcard() {
        return Some(rule.clone());
    }

    let position = |name: &str| rule.names().iter().position(|listed| listed.eq_ignore_ascii_case(name));
    names.sort_by_key(|name| position(name).unwrap_or(usize::MAX));
    names.truncate(rule.names().len().max(required as usize));
    Some(rule.with_list(required, names.into_iter().map(str::to_owned).collect()))
}

/// `other_standbys` are the running standbys that will follow the promoted one, apart from the demoted primary.
fn carry_over(rule: &SyncRule, promoted: &str, demoted: Option<&NodeName>, other_standbys: &[&str]) -> SyncRule {
    let required = rule.required_confirmations() as usize;
    let mut names = rule.effective_on(promoted).names().to_vec();
    let listed = other_standbys.iter().filter(|name| rule.matches_standby(name));
    if let Some(demoted) = demoted
        && listed.count() < required
        && !rule.matches_standby(demoted.as_str())
    {
        names.push(demoted.to_string());
    }

    let available = if rule.has_wildcard() {
        names.len().max(other_standbys.len() + usize::from(demoted.is_some()))
    } else {
        names.len()
    };
    rule.with_list(required.min(available) as u32, names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failover_lowers_the_number_of_standbys() {
        let old_primary = "p".parse().unwrap();
        for (rule, other_standbys, after_switchover, after_failover) in [
            ("off", 1, "off", "off"),
            ("first 1 (s1)", 1, "first 1 (p)", "off"),
            ("first 1 (s1, s2)", 1, "first 1 (s2)", "first 1 (s2)"),
            ("first 1 (s1, s2)", 0, "first 1 (s2, p)", "first 1 (s2)"),
            ("first 2 (S1, s2)", 1, "first 2 (s2, p)", "first 1 (s2)"),
            ("any 2 (s1, s2, s3)", 2, "any 2 (s2, s3)", "any 2 (s2, s3)"),
            ("any 2 (p, s1, s2)", 1, "any 2 (p, s2)", "any 2 (p, s2)"),
            ("any 2 (*)", 1, "any 2 (*)", "any 1 (*)"),
            ("any 2 (*)", 2, "any 2 (*)", "any 2 (*)"),
            ("any 1 (*)", 0, "any 1 (*)", "any 1 (*)"),
        ] {
            let other_standbys = &["s2", "s3"][..other_standbys];
            let carried = |demoted| carry_over(&rule.parse().unwrap(), "s1", demoted, other_standbys).to_string();
            assert_eq!(carried(Some(&old_primary)), after_switchover, "{rule}");
            assert_eq!(carried(None), after_failover, "{rule}");
        }
    }
}
