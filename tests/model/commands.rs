//! Commands as text: round trips, and error messages for typos.

use proptest::prelude::*;
use replab::model::commands::{Command, ParseCommandError, all_command_specs};

/// One example of every row; a verb without one fails the test below.
const EXAMPLES: &[&str] = &[
    "sync off",
    "sync first 1 (s1, s2)",
    "sync any 2 (s1, s2, s3)",
    "commit remote_apply",
    "set work_mem '8MB'",
    "set wal_sender_timeout '5s' on p",
    "clients 8",
    "rate 100",
    "rate max",
    "pause",
    "resume",
    "trace",
    "archive",
    "archive always",
    "archive switch",
    "archive fetch s1",
    "archive fetch s1 off",
    "archive fail",
    "archive fail s1",
    "archive lose",
    "archive lose 00000002000000010000000A",
    "archive heal p",
    "archive heal 00000002000000010000000A",
    "archive limit 64MB",
    "write",
    "write 50",
    "target primary",
    "target s1",
    "cancel",
    "terminate",
    "kill p",
    "stop s1",
    "start s1",
    "freeze s1",
    "thaw s1",
    "restart p",
    "file s1 standby.signal",
    "promote s1",
    "follow s2 s1",
    "follow all s1",
    "switchover s1",
    "failover",
    "failover allow-loss",
    "auto-failover on timeout 3s",
    "auto-failover on timeout 500ms no-fence allow-loss",
    "auto-failover off",
    "fence p",
    "rejoin p",
    "rejoin p rewind",
    "rejoin p rebuild",
    "add s3",
    "add s3 from s1",
    "add x fresh",
    "add x empty",
    "shell p pg_ctl stop -m fast && echo 'in a'",
    "remove s3",
    "backup",
    "backup from s1",
    "backup nightly from s1",
    "restore-point Before-Deploy_2",
    "restore r to latest",
    "restore r from b1 to 30s ago timeline current archive on",
    "restore r to before drop",
    "count r",
    "raise s1",
    "files s1",
    "replay pause s1",
    "replay resume s1",
    "cut p s1",
    "cut client p",
    "cut p -> s1",
    "cut p | s1 s2",
    "isolate s1",
    "isolate client",
    "refuse s1 -> p",
    "slow p s1 80ms",
    "slow p | s1 client 80ms ±10ms",
    "throttle p -> s1 1MB/s",
    "expire client p 30s",
    "heal",
    "heal s1",
    "heal p s1",
    "heal p -> s1",
    "watch off",
    "watch SELECT id, item FROM replab.orders",
    "conflict update-update a b",
    "diff a b",
    "diff a b public.orders",
    "reconnect",
    "skip a b",
    "conflict-policy last-writer",
    "disable-on-error on",
    "ddl ALTER TABLE replab.orders ADD COLUMN note text",
    "join a b",
    "join a b one-way origin any",
    "leave a",
    "rehearse a b",
    "contend a b",
    "mix 60/30/10 over 50 rows",
    "mix off",
    "readers 4 at 200/s from standbys",
    "readers 2 at 50/s from nearest in us",
    "readers off",
    "resolve a b keep b",
    "compare statements",
    "region cut eu",
    "distance eu us 80ms",
    "exam cut host=p,primary connect_timeout=2",
    "heartbeat on",
    "heartbeat off",
    "verify",
    "reset",
    "sql p SELECT 1 ;  -- and so on",
    "sql p:a BEGIN",
];

#[test]
fn every_spelling_round_trips() {
    for text in EXAMPLES {
        assert_eq!(text.parse::<Command>().map(|c| c.to_string()).as_deref(), Ok(*text));
    }
    for row in all_command_specs() {
        assert!(EXAMPLES.iter().any(|e| e.split(' ').next() == Some(row.verb)), "no example of {}", row.verb);
    }
}

#[test]
fn typos_get_helpful_errors() {
    assert_eq!(
        "frezze s1".parse::<Command>().unwrap_err().to_string(),
        "unknown command `frezze`; did you mean `freeze`?"
    );
    assert_eq!(
        "kill".parse::<Command>().unwrap_err().to_string(),
        "usage: kill NODE (SIGKILL every process of a node, as a crash would)"
    );
    assert_eq!("pause replay s2".parse::<Command>().unwrap_err().to_string(), "did you mean `replay pause s2`?");
    assert_eq!("xyzzy".parse::<Command>().unwrap_err().to_string(), "unknown command `xyzzy`");
    assert_eq!("  ".parse::<Command>(), Err(ParseCommandError::Empty));
    for text in [
        "clients 65",
        "rate 0",
        "write 0",
        "sync",
        "kill P",
        "cut p",
        "cut p s1 80ms",
        "isolate p s1",
        "slow p s1",
        "slow p 80ms",
        "slow p s1 80ms ±90ms",
        "throttle p s1 fast",
        "heal P",
        "add s3 from",
        "commit sometimes",
        "verify now",
        "follow all",
        "failover now",
        "auto-failover",
        "auto-failover off now",
        "auto-failover on timeout 5",
        "auto-failover on timeout 1ms",
        "rejoin p quickly",
        "conflict a b",
        "conflict update a b",
        "resolve a b keep c",
        "diff a",
        "readers 0",
        "readers 4 from nobody here",
        "sql p:A BEGIN",
        "sql p: BEGIN",
    ] {
        assert!(matches!(text.parse::<Command>(), Err(ParseCommandError::Usage { .. })), "{text}");
    }
}

proptest! {
    #[test]
    fn arbitrary_input_does_not_panic(text in ".{0,200}") {
        if let Ok(command) = text.parse::<Command>() {
            prop_assert_eq!(command.to_string().parse::<Command>(), Ok(command));
        }
    }
}
