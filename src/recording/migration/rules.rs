//! Which of the old rules a recording was made under.

use std::ops::RangeInclusive;

use replab_cluster::old_rules::OldRule;
use serde::Deserialize;
use serde_json::{Value, json};

use self::Version::{ByCommand, ByEffect, V1, V2, V3, V5, V6, V7};

/// The first message names its version in `rules`, since V2. Before that, only its lesson's flags show it.
#[derive(Clone, Copy, PartialEq, PartialOrd, Deserialize)]
enum Version {
    /// 516ff45, 07995cf and c484044b.
    ByCommand,
    /// 015e2af0 and 7f14deec.
    ByEffect,
    /// e77a63f5, and the sandboxes of all earlier releases.
    V1,
    V2,
    V3,
    V4,
    V5,
    V6,
    /// 0.4.0, the last release that wrote format 2.
    V7,
}

const OLD_RULES: [(OldRule, RangeInclusive<Version>); 17] = [
    (OldRule::RebuildsWithoutAsking, ByEffect..=ByEffect),
    (OldRule::BrokenStandbyFailsStep, ByEffect..=ByEffect),
    (OldRule::UnknownValueIsUnmet, ByCommand..=V1),
    (OldRule::HangingArchiverPreventsSwitchover, ByCommand..=V1),
    (OldRule::TaskBeginsAtOnce, ByCommand..=V2),
    (OldRule::WildcardOmitsAbsentStandbys, ByCommand..=V3),
    (OldRule::FailedAdditionStays, ByCommand..=V3),
    (OldRule::EarlySkipIsRefused, ByCommand..=V3),
    (OldRule::CommandsOverlap, ByCommand..=V3),
    (OldRule::PatroniRulesOverlap, ByCommand..=V5),
    (OldRule::PatroniFreezeAwaitsEvent, ByCommand..=V5),
    (OldRule::SlowStandbyFailsElection, ByCommand..=V5),
    (OldRule::StreamingStandbyCannotRejoin, ByCommand..=V5),
    (OldRule::ClusterEndsTurn, ByCommand..=V5),
    (OldRule::EarlyStopIsMissed, ByCommand..=V6),
    (OldRule::RefusalsHaveOtherWords, ByCommand..=V6),
    (OldRule::DetoursAreKept, ByCommand..=V7),
];

pub(super) fn set_old_rules(config: &mut Value) {
    let version = version_of(config);
    let applying = OLD_RULES.iter().filter(|(_, versions)| versions.contains(&version));
    let rules: Vec<OldRule> = applying.map(|(rule, _)| *rule).collect();
    if let Some(fields) = config.as_object_mut() {
        fields.entry("old_rules").or_insert(json!(rules));
    }
}

fn version_of(config: &Value) -> Version {
    let named = Version::deserialize(&config["rules"]).unwrap_or(V1);
    let script = &config["script"];
    if named != V1 || script.is_null() || script["asks_before_rebuild"] == true {
        named
    } else if script["by_effect"] == true {
        ByEffect
    } else {
        ByCommand
    }
}
