//! Released names of commands and condition quantities that now have a standard name. Both parse; recordings keep the
//! released one.

/// Pairs of released name and standard name.
const ALIASES: [(&str, &str); 6] = [
    ("settle", "conflict-policy"),
    ("came_back", "rejoin_method"),
    ("thrown_away", "discarded"),
    ("strays", "unexpected_rows"),
    ("inflows", "streaming_subscriptions"),
    ("inflow_age", "subscription_lag"),
];

/// The standard name for a released one; any other name unchanged.
pub fn resolve_alias(name: &str) -> &str {
    ALIASES
        .iter()
        .find(|(released, _)| *released == name)
        .map_or(name, |(_, standard)| standard)
}

/// A command or condition with its standard name.
pub fn with_alias_resolved(text: &str) -> String {
    let (name, rest) = split_leading_name(text);
    format!("{}{rest}", resolve_alias(name))
}

/// A command or condition as recordings spell it, so that every release that reads their format can parse it.
pub fn spelling_for_recordings(text: &str) -> String {
    let (name, rest) = split_leading_name(text);
    let released = ALIASES
        .iter()
        .find(|(_, standard)| *standard == name)
        .map_or(name, |(released, _)| released);
    format!("{released}{rest}")
}

fn split_leading_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c));
    text.split_at(end.unwrap_or(text.len()))
}
