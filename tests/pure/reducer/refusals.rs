//! A refusal suggests a command, which must be accepted or lead to the fix.

use super::*;

/// What is done first, what is refused then, and what the refusal names.
const REFUSED: [(&[&str], &str, &str); 10] = [
    (&["freeze s1", "kill s2", "kill p"], "failover", "`thaw s1` or `start s2` first"),
    (&["remove s1", "remove s2"], "failover", "`add NODE` makes one"),
    (&["remove s1", "remove s2", "kill p"], "failover", "`start p` first, then `add NODE` makes one"),
    (&[], "follow p s1", "`switchover s1` makes it the standby"),
    (&["follow s2 s1"], "follow s1 s2", "`follow s2 p` first"),
    (&["cut p s1"], "switchover s1", "`heal p s1` first"),
    (&["freeze s1"], "switchover s2", "`heal` or `kill s1` first"),
    (&["follow s2 s1"], "rejoin s2", "`follow s2 p` moves it"),
    (&["kill s1"], "stop s1", "`start s1` first"),
    (&["kill s1"], "restart s1", "`start s1` first"),
];

#[test]
fn a_refusal_names_what_helps() {
    for (before, command, cure) in REFUSED {
        let mut lab = Lab::with(None);
        for act in before {
            lab.say(act);
            lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
        }
        if before == ["follow s2 s1"] {
            lab.see("s1", Sample { senders: primary("", &[("s2", "async", 100)], 0).senders, ..standby(100) });
            lab.see("s2", standby(100));
        }
        lab.wait_ms(2_500);
        assert!(lab.say(command).is_empty(), "{before:?}: {command} was let through");
        assert!(lab.last_words().contains(cure), "{before:?}: {}", lab.last_words());
    }
}

/// A node being created is neither down nor up; other commands for it must wait.
#[test]
fn a_node_that_is_being_made_is_left_alone() {
    for command in ["start s3", "kill s3", "stop s3", "freeze s3", "promote s3", "raise s3"] {
        let mut lab = Lab::with(None);
        lab.say("add s3");
        assert!(lab.say(command).is_empty(), "{command} was let through");
        assert_eq!(lab.last_words(), format!("{command}: `add s3` is under way"));
    }
}
