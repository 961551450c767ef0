//! Commands as text: round trips, and error messages for typos.

use proptest::prelude::*;
use replab_cluster::command::{Command, ParseCommandError, all_command_specs};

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
    "why",
    "why s1",
    "patroni kill p",
    "patroni set ttl 30",
    "patroni set synchronous_mode quorum",
    "patroni pause",
    "patroni resume",
    "postgres freeze s1",
    "etcd stop 2",
    "etcd thaw all",
    "watchdog on",
    "watchdog off",
    "lease skip",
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
    "discard p",
    "sql p SELECT 1 ;  -- and so on",
    "sql p:a BEGIN",
];

#[test]
fn every_spelling_round_trips() {
    for text in EXAMPLES {
        assert_eq!(text.parse::<Command>().map(|c| c.to_string()).as_deref(), Ok(*text));
    }
    for row in all_command_specs() {
        assert!(
            EXAMPLES.iter().any(|e| e.split(' ').next() == Some(row.verb)),
            "no example of {}",
            row.verb
        );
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
    assert_eq!(
        "pause replay s2".parse::<Command>().unwrap_err().to_string(),
        "did you mean `replay pause s2`?"
    );
    assert_eq!(
        "xyzzy".parse::<Command>().unwrap_err().to_string(),
        "unknown command `xyzzy`"
    );
    assert_eq!("  ".parse::<Command>(), Err(ParseCommandError::Empty));
}

#[test]
fn a_refused_argument_says_what_is_wrong() {
    let long_point = format!("restore r to {}", "x".repeat(64));
    for (text, reason) in [
        ("clients 65", "64 clients at most"),
        ("clients -1", "`-1` is not a whole number"),
        ("clients 99999999999", "is too large"),
        ("rate 0", "from 1 to 1000000"),
        (
            "rate fast",
            "`fast` is not a whole number of 0 or more (or write `max`)",
        ),
        ("write 0", "1 to 1000000 writes"),
        ("write 0 by a", "1 to 1000000 writes"),
        ("sync first (s1", "is not a synchronous rule"),
        ("kill P", "`P` can't be a name: use 1 to 32"),
        ("kill p s1", "unexpected argument `s1`"),
        ("add primary", "stands for the current primary"),
        ("backup primary", "stands for the current primary"),
        ("add s3 from", "missing after `from`"),
        ("cut p", "two ends"),
        ("cut p s1 80ms", "links are named"),
        ("isolate p s1", "`p s1` can't be a name"),
        ("slow p s1", "such as 80ms"),
        ("slow p s1 80", "`80` is not a time with its unit"),
        ("slow p 80ms", "two ends"),
        ("slow p s1 80ms ±90ms", "no longer than the delay"),
        ("throttle p s1 1MB", "`1MB` is not a rate"),
        ("expire p s1 1ms", "`1ms` is less than 100ms"),
        ("heal P", "`P` can't be a name"),
        ("commit sometimes", "`sometimes` is not one of off, local"),
        ("verify now", "unexpected argument `now`"),
        ("failover now", "expected `allow-loss`, not `now`"),
        ("auto-failover maybe", "expected `off` or `on`, not `maybe`"),
        ("auto-failover off now", "unexpected argument `now`"),
        ("auto-failover on timeout 5", "`5` is not a time"),
        ("auto-failover on timeout 1h", "more than 10min"),
        ("rejoin p quickly", "expected `rewind` or `rebuild`, not `quickly`"),
        ("conflict update a b", "`update` is not one of insert-insert"),
        ("resolve a b keep c", "one of the two"),
        ("diff a", "missing after `a`"),
        ("distance eu us 3s", "more than 2s"),
        ("mix 50/30/10", "add up to 100"),
        ("mix 60/30/10 over 0 rows", "number of rows"),
        ("readers 0", "from 1 to 64"),
        ("readers 4 from nobody here", "not `here`"),
        ("sql p:A BEGIN", "session"),
        ("sql p", "missing after `p`"),
        ("set work_mem", "the value is missing"),
        ("set 1x 2", "not the name of a setting"),
        ("file p recovery.signal", "is not one of postgresql.conf"),
        ("file p pg_hba.conf host all all all trust", "one of the methods"),
        ("exam flood host=p", "there is no trial `flood`"),
        ("exam cut connect_timeout=2", "no host="),
        ("compare apples", "`apples` is not one of"),
        ("archive limit 1B", "lowest limit"),
        ("archive limit lots", "is not a size"),
        ("archive lose 17", "24 hexadecimal digits"),
        ("restore-point latest", "uses that word"),
        ("restore R", "`R` can't be a name"),
        ("restore to latest", "name is missing before `to`"),
        ("restore r latest", "not `latest`"),
        ("restore r to", "missing after `to`"),
        ("restore r to latest to latest", "given twice"),
        ("restore r from b1 b2", "unexpected argument `b2`"),
        ("restore r timeline 0", "is not a timeline"),
        ("restore r archive yes", "`on` or `off`"),
        ("restore r before 2", "transaction ID from 3"),
        ("restore r to 742", "before 742"),
        ("restore r to 2 days ago", "in s, min or h"),
        ("restore r to 00:61", "journal time"),
        ("restore r to 0/XYZ", "log sequence number"),
        ("restore r to 2026-12-26 13:40:00 CET", "time zone names"),
        ("restore r to 2026-02-30 03:04:05+00", "not a valid date"),
        ("restore r to 26.12.2026 13:40", "not a valid date"),
        (&long_point, "1 to 63 letters"),
    ] {
        let Err(ParseCommandError::Usage { why: Some(why), .. }) = text.parse::<Command>() else {
            panic!("{text}: {:?}", text.parse::<Command>())
        };
        assert!(why.contains(reason), "{text}: {why}");
    }
}

/// Each argument of each example is replaced in turn. The refusal must name it, or have a reason of its own.
#[test]
fn every_command_refuses_a_wrong_argument_with_a_reason() {
    for example in EXAMPLES {
        let words: Vec<&str> = example.split(' ').collect();
        for at in 1..=words.len() {
            let text = [&words[..at], &["Wr?ng"], words.get(at + 1..).unwrap_or_default()]
                .concat()
                .join(" ");
            if let Err(error) = text.parse::<Command>() {
                let has_reason = matches!(&error, ParseCommandError::Usage { why: Some(why), .. } if !why.contains("missing after `Wr"));
                assert!(has_reason || text.starts_with("sql"), "{text}: {error}");
            }
        }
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

/// A row that forgot `free_text_from` would show what its user has typed to everyone who watches the lab.
#[test]
fn a_command_that_takes_any_text_declares_it() {
    let mut with_free_text = 0;
    for example in EXAMPLES {
        let Ok(command) = format!("{example} /* private */").parse::<Command>() else {
            continue;
        };
        assert!(!command.without_free_text().contains("private"), "{command}");
        with_free_text += 1;
    }
    assert!(with_free_text >= 5);
}
