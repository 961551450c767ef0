//! Describes what the last change has done to the commit latency.

use replab_cluster::work::commit_cost::{Latency, MeasuredEffect, SetupChange};
use replab_data::durations::format_micros;
use replab_data::network::links::LinkFault;
use replab_data::sync_rule::SyncRule;

/// The sentence in several forms, the longest first.
pub(super) fn sentences(effect: &MeasuredEffect) -> [String; 3] {
    let [long, short] = describe_latencies(effect);
    let (change, kind) = match &effect.change {
        SetupChange::Rule(old, new) => (describe_rules(old, new), "New rule"),
        SetupChange::Level(old, new) => (format!("{old} → {new}"), "New level"),
        SetupChange::Links(old, new) => (describe_links(old, new), "Link change"),
        SetupChange::Distance => ("New distance".to_owned(), "New distance"),
    };
    [
        format!("{change}: {long}"),
        format!("{change}: {short}"),
        format!("{kind}: {short}"),
    ]
}

fn describe_latencies(effect: &MeasuredEffect) -> [String; 2] {
    let time = |latency| match latency {
        Latency::Micros(us) => Some(format_micros(us)),
        Latency::Blocked => None,
    };
    match (time(effect.before), time(effect.after)) {
        (Some(before), Some(after)) if effect.is_noise => [
            format!("commits took {before}, and now take {after}, which is within the noise"),
            format!("{before} → {after} is within the noise"),
        ],
        (Some(before), Some(after)) => [
            format!("commits took {before}, and now take {after}"),
            format!("{before} before, {after} now"),
        ],
        (Some(before), None) => [
            format!("commits took {before}, and are now blocked"),
            "commits are now blocked".to_owned(),
        ],
        (None, Some(after)) => [
            format!("commits were blocked, and now take {after}"),
            format!("commits now take {after}"),
        ],
        (None, None) => ["commits are still blocked", "still blocked"].map(str::to_owned),
    }
}

/// The names of the standbys are left out unless they have changed.
fn describe_rules(old: &SyncRule, new: &SyncRule) -> String {
    let shows_names = old.is_on() && new.is_on() && old.names() != new.names();
    let label = |rule: &SyncRule| match rule {
        SyncRule::Off => "async".to_owned(),
        _ if shows_names => rule.to_setting_value(),
        SyncRule::First(count, _) => format!("FIRST {count}"),
        SyncRule::Any(count, _) => format!("ANY {count}"),
    };
    format!("{} → {}", label(old), label(new))
}

fn describe_links(old: &[LinkFault], new: &[LinkFault]) -> String {
    let added: Vec<&LinkFault> = new.iter().filter(|fault| !old.contains(fault)).collect();
    match added[..] {
        [] => "After healing".to_owned(),
        [only] if new.len() > old.len() => only.to_string(),
        _ => "Link change".to_owned(),
    }
}
