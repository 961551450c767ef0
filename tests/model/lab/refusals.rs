//! A refusal suggests a command, which must be accepted or lead to the fix.

use insta::assert_snapshot;

use super::*;
use crate::support::journal::{HasJournal as _, refusal_of};
use crate::support::simulated::journals;

/// What is done first, what is refused then, and the commands that the refusal names.
const REFUSED: [(&[&str], &str, &[&str]); 11] = [
    (
        &["freeze s1", "kill s2", "kill p"],
        "failover",
        &["`thaw s1`", "`start s2`"],
    ),
    (&["remove s1", "remove s2"], "failover", &["`add NODE`"]),
    (
        &["remove s1", "remove s2", "kill p"],
        "failover",
        &["`start p`", "`add NODE`"],
    ),
    (&[], "follow p s1", &["`switchover s1`"]),
    (&["follow s2 s1"], "follow s1 s2", &["`follow s2 p`"]),
    (&["follow s2 s1"], "follow p s2", &["`follow s2 p`"]),
    (&["cut p s1"], "switchover s1", &["`heal p s1`"]),
    (&["freeze s1"], "switchover s2", &["`heal`", "`kill s1`"]),
    (&["follow s2 s1"], "rejoin s2", &["`follow s2 p`"]),
    (&["kill s1"], "stop s1", &["`start s1`"]),
    (&["kill s1"], "restart s1", &["`start s1`"]),
];

#[test]
fn refusal_suggests_a_working_command() {
    for (before, command, fixes) in REFUSED {
        let mut lab = Lab::with(None);
        for action in before {
            lab.command(action);
            lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
        }

        if before == ["follow s2 s1"] {
            lab.observe(
                "s1",
                Sample {
                    senders: primary("", &[("s2", "async", 100)], 0).senders,
                    ..standby(100)
                },
            );
            lab.observe("s2", standby(100));
        }

        lab.wait_ms(2_500);
        assert!(lab.command(command).is_empty(), "{before:?}: {command} was let through");
        assert_eq!(lab.last_kind(), refusal_of(command));
        assert!(
            fixes.iter().all(|fix| lab.mentions(fix)),
            "{before:?}: {}",
            lab.last_message()
        );
    }
    assert_snapshot!(journals());
}

/// A node being created is neither down nor up; other commands for it must wait.
#[test]
fn node_being_created_accepts_no_commands() {
    for command in ["start s3", "kill s3", "stop s3", "freeze s3", "promote s3", "raise s3"] {
        let mut lab = Lab::with(None);
        lab.command("add s3");
        assert!(lab.command(command).is_empty(), "{command} was let through");
        assert_eq!(lab.last_kind(), refusal_of(command));
        assert!(lab.mentions("`add s3`"));
    }
}
