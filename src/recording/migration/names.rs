//! The names of fields, variants, commands and quantities in formats 1 and 2.

use std::borrow::Cow;

use serde_json::Value;

/// The old keys in a kind of message, observation or result, as `old=new`. Other lines are left alone, because a key
/// there may be a node's name, such as `back`.
fn old_keys(kind: &[u8]) -> &'static str {
    match kind {
        b"Open" => {
            "place=region by_hand=interactive auto=autoplay_since you=by_learner solves=is_solution Look=Observe \
             wanted=expected"
        }
        b"Command" => "Outside=External",
        b"StoodStill" => "StoodStill=Stalled",
        b"Pulse" => "trouble=last_error",
        b"Reads" => {
            "trouble=last_error asked=generation own=missing_own_write back=went_back_in_time most=max_missing_writes"
        }
        b"Traffic" => "programs=external",
        b"Moved" | b"KeptAway" => "Moved=PortChanged KeptAway=HostUnreachable",
        b"Done" => "Elsewhere=RealWorld Canvassed=StandbysPolled",
        b"BroughtUp" => "beside=sidecar_reason",
        b"Rejoined" => "road=method detour=fallback_reason only=discarded_rows",
        b"Sql" | b"Files" => "is_late=timed_out standing=session_state",
        b"Rewired" => "Rewired=Reconnected led=moved anew=new_slots",
        b"Compared" | b"Clashed" | b"Rehearsed" | b"Contended" => {
            "Compared=Diffed Clashed=ConflictMade clashes=conflicts left=survivor gone=deleted alike=identical \
             apart=differences moving=changing strange=other_tables more=is_incomplete"
        }
        _ => "",
    }
}

/// The first words of commands and conditions.
const SPELLINGS: [(&str, &str); 6] = [
    ("settle", "conflict-policy"),
    ("came_back", "rejoin_method"),
    ("thrown_away", "discarded"),
    ("strays", "unexpected_rows"),
    ("inflows", "streaming_subscriptions"),
    ("inflow_age", "subscription_lag"),
];

/// Where a step has commands, conditions and quantities.
pub(super) const SPELLED_IN_STEP: [&str; 13] = [
    "kind/Do/*",
    "kind/Together/*",
    "kind/Wait/condition",
    "kind/Expect/condition",
    "kind/Goal/conditions/*",
    "show/*",
    "holds/*",
    "done/*",
    "forbidden/*",
    "feedback/*/when/*",
    "fault_tests/*/fault/*",
    "fault_tests/*/undo/*",
    "fault_tests/*/conditions/*",
];

/// A quote inside a JSON string is escaped, so `"name":` is always a key. Editing the text keeps the order of the fields.
pub(super) fn rename_keys<'a>(line: Cow<'a, str>, kind: &[u8]) -> Cow<'a, str> {
    let pairs = old_keys(kind)
        .split_terminator(' ')
        .filter_map(|pair| pair.split_once('='));
    pairs.fold(line, |line, (old, new)| {
        line.replace(&format!("\"{old}\":"), &format!("\"{new}\":")).into()
    })
}

/// Gives a command or condition today's spelling.
pub(super) fn respell(value: &mut Value) {
    if let Some(text) = value
        .as_str()
        .and_then(|text| replace_first_word(text, SPELLINGS.iter().copied()))
    {
        *value = text.into();
    }
}

/// None if it is the same as today's.
pub(super) fn old_spelling(text: &str) -> Option<String> {
    replace_first_word(text, SPELLINGS.iter().map(|&(old, new)| (new, old)))
}

fn replace_first_word(text: &str, mut pairs: impl Iterator<Item = (&'static str, &'static str)>) -> Option<String> {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c));
    let (word, rest) = text.split_at(end.unwrap_or(text.len()));
    pairs
        .find(|(from, _)| *from == word)
        .map(|(_, to)| format!("{to}{rest}"))
}
