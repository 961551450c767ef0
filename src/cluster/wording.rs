//! Journal messages about events that no command caused.

use replab_data::NodeName;
use replab_data::error_report::ErrorReport;
use replab_data::nodes::sample::OtherSlots;
use replab_data::tone::Tone;

use crate::Model;
use crate::failover::downtime;

/// For a running node that can't be queried, with the error of the server or the operating system.
pub fn describe_unreachable_node(name: &NodeName, why: &ErrorReport) -> String {
    let what = match why.sqlstate() {
        Some("53300") => "has too many connections: the lab can't open a session to monitor it",
        // This is cannot_connect_now. Only the server's message says whether it starts or shuts down.
        Some("57P03") if why.message.contains("shutting down") => "is no longer accepting connections",
        Some("57P03") => "isn't accepting connections yet",
        _ => "isn't responding to SQL",
    };
    format!("{name} {what} ({why})")
}

/// For a session that ended unexpectedly. A server says why it ends a session; a killed server process says nothing.
pub fn describe_lost_session(model: Model, session: &NodeName, node: &NodeName, message: &str) -> String {
    let during = model
        .active_commands()
        .find(|command| downtime::may_stop_node(model, command, node));
    match (message, during) {
        ("", Some(command)) => {
            format!(
                "the session {session} is gone: its connection to {node} ended without a message during `{command}`"
            )
        }
        ("", None) => format!(
            "the session {session} is gone: its connection to {node} ended without a message. A killed server process sends none"
        ),
        (message, _) => format!("{node} has ended the session {session}: {message}"),
    }
}

/// For the slots of other programs on a node that is a standby again.
pub fn describe_foreign_slots(node: &NodeName, slots: &OtherSlots) -> (Tone, String) {
    let source = &slots.source;
    let mut sentences = Vec::new();
    if let Some(first) = slots.kept.first() {
        sentences.push(format!(
            "{node} still has other programs' slots: {}. They did not move to {source}. Each keeps its WAL on {node} \
             until it is dropped: `sql {node} SELECT pg_drop_replication_slot('{first}')`",
            slots.kept.join(", ")
        ));
    }

    if !slots.gone.is_empty() {
        let gone = slots.gone.join(", ");
        sentences.push(format!(
            "Other programs' slots were discarded with {node}'s old data: {gone}"
        ));
    }

    if !slots.moved.is_empty() {
        let moved = slots.moved.join(", ");
        sentences.push(format!(
            "Failover slots are on {source} now, and {node} has dropped its old ones: {moved}"
        ));
    }

    let needs_attention = !slots.kept.is_empty() || !slots.gone.is_empty();
    let tone = if needs_attention { Tone::Warn } else { Tone::Plain };
    (tone, sentences.join(". "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn foreign_slots_are_reported_with_cost_and_drop_command() {
        let all = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let name = |text: &str| text.parse::<NodeName>().expect("a name");
        let slots = |kept: &[&str], moved: &[&str]| OtherSlots {
            source: name("s1"),
            kept: all(kept),
            moved: all(moved),
            gone: Vec::new(),
        };
        let (tone, text) = describe_foreign_slots(&name("p"), &slots(&["archiver", "cdc"], &["app"]));
        assert_eq!(tone, Tone::Warn);
        assert_eq!(
            text,
            "p still has other programs' slots: archiver, cdc. They did not move to s1. Each keeps its WAL on p until it is dropped: \
             `sql p SELECT pg_drop_replication_slot('archiver')`. Failover slots are on s1 now, and p has dropped its old ones: app"
        );
        assert_eq!(describe_foreign_slots(&name("p"), &slots(&[], &["app"])).0, Tone::Plain);
    }
}
