//! An exam without servers: wire protocol parsing and trial evaluation.

use std::collections::BTreeSet;

use proptest::prelude::*;
use replab_cluster::command::Command;
use replab_control::commands::admit::check_admission;
use replab_data::work::exam::{DEFAULT_TRIAL_COUNT, Grade, TRIALS, Trial};
use replab_exam::changes::{Operation, RowChanges};
use replab_exam::commits::{Answer, History, SentTransaction};
use replab_exam::conversation::ProtocolTracker;
use replab_exam::evidence::{Evidence, Takeover};
use replab_exam::{Transaction, TrialReport, WireEvent, WriteEffect, WriteStatement, plan_trials_with_pauses};

/// The notices of the exam's triggers: a statement has inserted into t, and its transaction commits.
const WROTE: &str = "<NCRL001\0M7/1 3 p t\0Dlab\0";
const COMMITS: &str = "<NCRL002\0";

/// Follows messages such as `>Qtext` of the client and `<Ctag` of the server, in pieces of this many bytes.
/// Checks that the client gets all but the triggers' notices.
fn follow(messages: &str, piece: usize) -> Vec<WireEvent> {
    let mut talk = ProtocolTracker::default();
    let mut forwarded = Vec::new();
    let mut expected = b"N".to_vec();
    talk.on_client_bytes(&[0, 0, 0, 8, 4, 210, 22, 47]);
    talk.on_server_bytes(b"N", &mut forwarded);
    talk.on_client_bytes(&[0, 0, 0, 9, 0, 3, 0, 0, 0]);
    let mut seen = Vec::new();

    for message in ["<ZI"].into_iter().chain(messages.split('|')).map(str::as_bytes) {
        let bytes = [
            &message[1..2],
            &(message.len() as u32 + 3).to_be_bytes(),
            &message[2..],
            &[0],
        ]
        .concat();
        if message[0] == b'<' && !message.starts_with(b"<NCRL") {
            expected.extend(&bytes);
        }

        for part in bytes.chunks(piece) {
            seen.extend(if message[0] == b'>' {
                talk.on_client_bytes(part)
            } else {
                talk.on_server_bytes(part, &mut forwarded)
            });
        }
    }

    assert!(forwarded == expected, "{messages:.200}");
    seen.extend(talk.on_connection_closed());
    seen
}

#[test]
fn wire_parser_finds_reads_commits_and_errors_at_any_chunking() {
    let open = format!(">QBEGIN|<CBEGIN|<ZT|>QSELECT buy() FROM t|{WROTE}|<CSELECT 1|<ZT");
    let immediate = format!("{open}|>QSET CONSTRAINTS ALL IMMEDIATE|{COMMITS}|<CSET CONSTRAINTS|<ZT");
    for (messages, text) in [
        (">QSELECT 1|<NC00000\0Mhello\0|<CSELECT 1|<ZI", ""),
        (">QSELECT oid FROM pg_type|<CSELECT 1|<ZI", ""),
        (">QSELECT 'insert' FROM t FOR UPDATE|<CSELECT 1|<ZI", "read"),
        (&format!(">QDO 'x'|{WROTE}|{COMMITS}|<CDO|<ZI"), "commit"),
        (
            &format!(">P\0TABLE x|>B\0|>E|>S|<1|<2|{WROTE}|<s|{COMMITS}|<ZI"),
            "commit",
        ),
        (
            ">QINSERT INTO t VALUES (1)|<ESFEHLER\0C25006\0Mnur lesen\0|<ZI",
            "25006",
        ),
        (
            &format!(">QINSERT INTO t VALUES (1); SELECT 1/0|{WROTE}|<CINSERT 0 1|<EC22012\0|<ZI"),
            "22012",
        ),
        (">QINSERT INTO t VALUES (1)", "asked waiting"),
        (">P\0DELETE FROM t|>B\0|>E|>S", "asked waiting"),
        (">QSELECT a FROM t FOR UPDATE", "waiting"),
        (
            &format!("{open}|>QINSERT INTO t VALUES (1)"),
            "intransaction unanswered waiting",
        ),
        (&format!("{open}|>QCOMMIT"), "intransaction asked unanswered waiting"),
        (
            &format!("{open}|>QROLLBACK TO s|<CROLLBACK|<ZT|>QCOMMIT|<CCOMMIT|<ZI"),
            "intransaction",
        ),
        (&immediate, "intransaction unanswered"),
        (&format!("{immediate}|>QCOMMIT|<CCOMMIT|<ZI"), "intransaction commit"),
        (&format!("{immediate}|>QROLLBACK|<CROLLBACK|<ZI"), "intransaction"),
        (
            &format!("{open}|>QSET CONSTRAINTS ALL IMMEDIATE; ROLLBACK|{COMMITS}|<CSET CONSTRAINTS|<CROLLBACK|<ZI"),
            "intransaction",
        ),
        (">P\0SELECT 1|>DS|>H|<1|<t|<T", ""),
        (">P\0SELECT x|>DS|>H|<EC42703\0", "42703"),
        (">QCREATE TABLE t ()|<NCRL003\0|<CCREATE TABLE|<ZI", "altered"),
        (
            ">QLISTEN \"a-b\"; UNLISTEN *|<CLISTEN|<CUNLISTEN|<ZI",
            "listen(\"a-b\") unlisten(none)",
        ),
        (&open, "intransaction unanswered"),
        (
            &format!("{open}|>QCOMMIT|{COMMITS}|<EC57P01\0"),
            "intransaction 57P01 asked unanswered waiting",
        ),
        (&format!("{open}|>QROLLBACK|<CROLLBACK|<ZI"), "intransaction"),
        (
            &format!("{open}|>QCOMMIT|{COMMITS}|<EC40001\0|<ZI"),
            "intransaction 40001",
        ),
        (
            &format!("{open}|>QCOMMIT AND CHAIN|{COMMITS}|<CCOMMIT|<ZT"),
            "intransaction commit",
        ),
        (&format!(">QTABLE t|<D{}|<CSELECT 1|<ZI", "x".repeat(70_000)), "read"),
    ] {
        let word = |seen: &WireEvent| match seen {
            WireEvent::RequestSent | WireEvent::Answered => None,
            WireEvent::Committed(_) => Some("commit".to_owned()),
            WireEvent::Read(..) => Some("read".to_owned()),
            WireEvent::Unanswered(_) => Some("unanswered".to_owned()),
            WireEvent::CommitUnanswered => Some("asked".to_owned()),
            WireEvent::Error(state, _) => Some(state.clone()),
            other => Some(format!("{other:?}").to_lowercase()),
        };
        for piece in [1, 3, 7, 100_000] {
            let seen = follow(messages, piece);
            let last = seen
                .iter()
                .rfind(|seen| matches!(seen, WireEvent::RequestSent | WireEvent::Answered));
            let waiting = (last == Some(&WireEvent::RequestSent)).then(|| "waiting".to_owned());
            assert_eq!(
                seen.iter()
                    .filter_map(word)
                    .chain(waiting)
                    .collect::<Vec<_>>()
                    .join(" "),
                text,
                "{messages:.200}"
            );
        }
    }

    assert_eq!(
        ProtocolTracker::default().on_client_bytes(&[0, 0, 0, 16, 4, 210, 22, 46, 0, 0, 0, 0, 0, 0, 0, 0]),
        []
    );
}

#[test]
fn repeated_write_is_recognised_by_text_and_values() {
    let hash = |name: &str, value: &str, result_formats: &str| {
        let length: String = (value.len() as u32).to_be_bytes().map(char::from).iter().collect();
        let bind = format!(">B\0{name}\0\0\0\0\x01{length}{value}{result_formats}");
        let seen = follow(
            &format!(">P{name}\0INSERT INTO t VALUES ($1)|{bind}|>E|>S|<1|<2|{WROTE}"),
            5_000,
        );
        let Some(WireEvent::Unanswered(transaction)) = seen.last() else {
            panic!("{seen:?}")
        };

        transaction.statements[0].hash
    };
    let large = "x".repeat(0x1_1000);
    assert_eq!(hash("s1", &large, "\0\x01\0\x01"), hash("", &large, "\0\0"));
    assert_ne!(hash("", &format!("{large}a"), ""), hash("", &format!("{large}b"), ""));
}

proptest! {
    #[test]
    fn arbitrary_bytes_give_no_commit(chunks in prop::collection::vec((any::<bool>(), prop::collection::vec(prop::sample::select(&b"\0\0\0\0\0\x04\x06\xffQPBECZNd"[..]), 0..30)), 0..20)) {
        let mut talk = ProtocolTracker::default();
        talk.on_client_bytes(&[0, 0, 0, 8, 0, 3, 0, 0]);
        for (up, bytes) in chunks {
            let seen = if up { talk.on_client_bytes(&bytes) } else { talk.on_server_bytes(&bytes, &mut Vec::new()) };
            prop_assert!(!seen.iter().any(|seen| matches!(seen, WireEvent::Committed(_))));
        }
        prop_assert_eq!(talk.on_connection_closed(), []);
    }
}

#[test]
fn a_seed_gives_each_default_trial_once_in_its_released_order() {
    assert!(TRIALS.iter().all(|(trial, name, _)| trial.to_string() == *name));
    let plans: BTreeSet<_> = (0..20)
        .chain(0..20)
        .map(|seed| plan_trials_with_pauses(seed, &[]))
        .collect();
    assert_eq!(plans.len(), 20);
    assert!(
        plans
            .iter()
            .all(|plan| plan.iter().map(|(trial, _)| trial).collect::<BTreeSet<_>>().len() == DEFAULT_TRIAL_COUNT)
    );
    let all = plan_trials_with_pauses(1, &TRIALS.map(|(trial, ..)| trial));
    assert_eq!(all[..DEFAULT_TRIAL_COUNT], plan_trials_with_pauses(1, &[]));
    assert_eq!(
        all.iter()
            .map(|(trial, _)| trial.to_string())
            .collect::<Vec<_>>()
            .join(" "),
        "cut switchover outage restart promotion crash frozen full disconnect"
    );
}

/// The commit of one statement, which has a shape of its own for each `text`.
fn commit_of(text: &str, table: &str, changes_rows: bool) -> WireEvent {
    let tables = vec![table.to_owned()];
    let statement = WriteStatement {
        shape: text.bytes().map(u64::from).sum(),
        text: text.into(),
        changed_tables: if changes_rows { tables.clone() } else { Vec::new() },
        tables,
        ..WriteStatement::default()
    };

    WireEvent::Committed(Transaction {
        statements: vec![statement],
        ..Transaction::default()
    })
}

/// The time in milliseconds, the connection, and the event.
type TimedEvent = (u64, u64, WireEvent);

/// p fails at 2 s, and s2 is ready at 3 s. The program has 5 s. Connection 0 goes to p, and 1 to s2.
fn verdict_on(events: &[TimedEvent], takeover: Takeover) -> TrialReport {
    let nodes = ["p", "s2"].map(|name| name.parse().unwrap());
    let mut evidence = Evidence::default();
    let report = (0..12_000).step_by(100).find_map(|now| {
        match now {
            2_000 => evidence.start_fault(now, &nodes[0], 5_000),
            3_000 => evidence.record_cluster_writable(now, &nodes[1], takeover),
            _ => {}
        }
        for (_, number, event) in events.iter().filter(|(at, ..)| *at == now) {
            evidence.record_wire_event(now, *number, &nodes[*number as usize], event.clone());
        }
        evidence.verdict(Trial::Crash, now, 5_000, None)
    });
    report.expect("a verdict")
}

fn commit(at: u64) -> TimedEvent {
    (at, 1, commit_of("insert", "t", true))
}

#[test]
fn recovery_is_evaluated_from_connection_events() {
    use Grade::{Failed, Passed};
    let refused = |at| (at, 0, WireEvent::Error("25006".to_owned(), 9));
    let listen = |at, connection, channel: &str| (at, connection, WireEvent::Listen(channel.to_owned()));
    for (events, grade, why) in [
        (vec![commit(3_200)], Passed, "Writes succeed again."),
        (vec![commit(8_100)], Failed, "No write succeeded within 5"),
        (
            vec![(2_100, 0, WireEvent::RequestSent), commit(3_200)],
            Failed,
            "1 connection still waits",
        ),
        (
            vec![refused(2_500), commit(3_200)],
            Failed,
            "kept 1 connection to the old primary p",
        ),
        (vec![refused(500), refused(2_500), commit(3_200)], Passed, "again"),
        (
            vec![refused(2_500), commit(3_200), (5_000, 0, WireEvent::Closed)],
            Passed,
            "again",
        ),
        (
            vec![refused(8_900), (8_900, 0, WireEvent::Closed)],
            Failed,
            "still sends writes",
        ),
        (vec![listen(0, 0, "jobs"), commit(3_200)], Failed, "LISTEN on jobs"),
        (
            vec![listen(0, 0, "jobs"), commit(3_200), listen(6_000, 1, "jobs")],
            Passed,
            "again",
        ),
        (
            vec![listen(0, 0, "jobs"), (500, 0, WireEvent::Unlisten(None)), commit(3_200)],
            Passed,
            "again",
        ),
    ] {
        let report = verdict_on(&events, Takeover::Standby);
        assert!(
            report.grade == grade && report.why.contains(why),
            "{events:?}: {report:?}"
        );
    }
}

#[test]
fn each_regular_statement_must_resume() {
    use Grade::{Failed, Inconclusive, Passed};
    const REGULAR: &[u64] = &[100, 700, 1_300, 1_900];
    let claim = |table, changes_rows| commit_of("claim", table, changes_rows);
    let read = |shape| WireEvent::Read(shape, "report".into());
    for (times, connection, before, after, grade, text) in [
        (
            REGULAR,
            0,
            claim("jobs", true),
            Some(claim("jobs", true)),
            Passed,
            "again",
        ),
        (
            REGULAR,
            0,
            claim("jobs", true),
            None,
            Failed,
            "`claim` no longer runs Every thread",
        ),
        (REGULAR, 0, claim("t", true), None, Failed, "`claim` no longer runs"),
        (
            REGULAR,
            0,
            claim("jobs", true),
            Some(claim("jobs", false)),
            Failed,
            "no longer changes a row of jobs Look for",
        ),
        (
            REGULAR,
            0,
            claim("jobs", false),
            Some(claim("jobs", false)),
            Passed,
            "again",
        ),
        (
            REGULAR,
            0,
            claim("a.jobs", true),
            Some(claim("jobs", true)),
            Failed,
            "changes jobs, instead of a.jobs A new connection",
        ),
        (
            REGULAR,
            0,
            read(5),
            Some(read(6)),
            Failed,
            "`report` no longer runs Every thread",
        ),
        (REGULAR, 1, read(5), None, Failed, "`report` no longer runs Let readers"),
        (REGULAR, 1, read(5), Some(read(5)), Passed, "again"),
        (
            &[100, 1_900],
            0,
            claim("jobs", true),
            None,
            Inconclusive,
            "- `claim` Raise --warm-up",
        ),
        (
            &[100, 1_900],
            0,
            claim("jobs", true),
            Some(claim("jobs", true)),
            Passed,
            "again",
        ),
    ] {
        let mut events: Vec<TimedEvent> = times.iter().map(|at| (*at, connection, before.clone())).collect();
        events.push(commit(3_200));
        events.extend(after.map(|event| (7_000, 1, event)));
        let report = verdict_on(&events, Takeover::Standby);
        let said = format!("{} {}", report.why, report.advice);
        assert!(report.grade == grade && said.contains(text), "{events:?}: {report:?}");
        assert_eq!(
            report.metrics.stalled_statements.is_empty(),
            grade != Failed,
            "{report:?}"
        );
    }
}

#[test]
fn setup_statements_are_named_and_fail_no_trial() {
    let mut events = Vec::from([100, 200, 300, 400].map(|at| (at, 0, commit_of("seed", "prices", true))));
    events.push(commit(3_200));
    let report = verdict_on(&events, Takeover::Standby);
    assert_eq!(
        (report.grade, report.metrics.seldom_statements),
        (Grade::Passed, vec!["seed".to_owned()])
    );
}

#[test]
fn a_table_that_changing_statements_write_must_be_written_again() {
    let writes = [(100, "a"), (700, "b"), (1_300, "c"), (1_900, "d")];
    let mut events = Vec::from(writes.map(|(at, text)| (at, 0, commit_of(text, "invoices", true))));
    events.push(commit(3_200));
    let report = verdict_on(&events, Takeover::Standby);
    assert_eq!(
        (report.grade, report.metrics.stalled_tables),
        (Grade::Failed, vec!["invoices".to_owned()])
    );
}

#[test]
fn advice_follows_from_the_errors_on_the_new_primary() {
    let answered = (3_100, 1, WireEvent::Answered);
    let error = |state: &str| vec![answered.clone(), (3_200, 1, WireEvent::Error(state.to_owned(), 1))];
    for (events, takeover, advice) in [
        (Vec::new(), Takeover::Standby, "Reconnect after"),
        (error("42P01"), Takeover::OtherGroup, "A table is"),
        (error("42P01"), Takeover::Standby, "A new connection"),
        (error("26000"), Takeover::None, "A new connection"),
        (error("23505"), Takeover::Standby, ""),
        (vec![answered.clone()], Takeover::Standby, ""),
    ] {
        let report = verdict_on(&events, takeover);
        let is_expected = report.advice.starts_with(advice) && report.advice.is_empty() == advice.is_empty();
        assert!(report.grade == Grade::Failed && is_expected, "{events:?}: {report:?}");
    }
}

/// The time of every recorded change, in seconds since 1970.
const NOW: i64 = 1_900_000_000;

/// Evaluates transactions, which `|` separates. `?` marks the one whose answer is withheld, and `!` one that was rolled
/// back.
///
/// A statement is a letter for its shape, a number for its values, and its change of a table with a serial key:
/// `a1 OLD>NEW`. The columns are `id`, `item` and `extra`.
fn evaluate(transactions: &str, ignored_columns: &[&str], has_clean_check: bool) -> TrialReport {
    let ignored_columns: Vec<String> = ignored_columns.iter().map(ToString::to_string).collect();
    let mut history = History::default();
    let mut recorded = Vec::new();
    for (number, text) in transactions.split('|').map(str::trim).enumerate() {
        let answer = match &text[..1] {
            "?" => Answer::Withheld,
            "!" => Answer::Missing,
            _ => Answer::Acknowledged,
        };

        let mut transaction = Transaction {
            effect: WriteEffect::Insert,
            ..Transaction::default()
        };
        for statement in text.trim_start_matches(['?', '!']).split("; ") {
            let (name, change) = statement.split_once(' ').unwrap();
            let id = format!("{number}/{name}");
            let shape = u64::from(name.as_bytes()[0]);
            let rows = |row: &str| Vec::from_iter((!row.is_empty()).then(|| format!("({row})")));
            let (old, new) = change.split_once('>').map(|(old, new)| (rows(old), rows(new))).unwrap();
            let operation = [Operation::Insert, Operation::Delete, Operation::Update][old.len() * (1 + new.len())];
            let mut changes = RowChanges {
                statement: id.clone(),
                table: "t".to_owned(),
                operation,
                old,
                new,
                generated: vec![true],
                columns: ["id", "item", "extra"].map(str::to_owned).into(),
                epoch_seconds: NOW,
            };
            changes.mask_values(&ignored_columns);
            recorded.extend((answer != Answer::Missing).then_some(changes));
            let hash = shape * 1_000 + name[1..].parse::<u64>().unwrap();
            transaction.statements.push(WriteStatement {
                id,
                hash,
                shape,
                tables: vec!["t".to_owned()],
                ..WriteStatement::default()
            });
        }

        history.0.push(SentTransaction {
            transaction,
            node: "p".parse().unwrap(),
            answer,
        });
    }

    let wanted: Vec<String> = history.statements_to_read().into_values().flatten().collect();
    recorded.retain(|changes| wanted.contains(&changes.statement));
    let mut report = TrialReport {
        grade: Grade::Passed,
        ..TrialReport::skipped(Trial::Crash, String::new())
    };
    history.evaluate(&recorded, has_clean_check, &mut report);
    report
}

#[test]
fn commits_are_evaluated_from_their_row_changes() {
    use Grade::{Failed, Inconclusive, Passed};
    let at = |minute: u8| format!("\"2030-01-01 00:{minute:02}:00+00\"");
    let t0 = at(0);
    let t1 = at(1);
    let t30 = at(30);
    for (transactions, grade, why) in [
        (
            "a1 >1,x | ?a2 >2,y | a2 >3,y",
            Failed,
            "inserted (2,y) into t, and the second inserted (3,y)",
        ),
        ("a1 >1,x | ?a2 >2,y | a2 >", Passed, "sent 1 again"),
        ("a1 >1,x | ?a2 >2,y | a3 >3,z", Passed, "1 commit got no answer."),
        (
            &format!("a1 >1,x,{t0} | ?a2 >2,y,{t0} | a3 >3,y,{t1}"),
            Failed,
            "inserted twice",
        ),
        (
            "a1 1,0>1,5 | ?a2 2,0>2,5 | a3 2,5>2,10",
            Failed,
            "updated (2,5) to (2,10)",
        ),
        (
            &format!("a1 >1,x,{t0} | ?a2 >2,y,{t0} | a2 2,y,{t0}>2,y,{t1}"),
            Passed,
            "sent 1 again",
        ),
        (
            &format!("a1 >1,x,{t0} | ?a2 >2,y,{t0} | a2 2,y,{t0}>2,y,{t30}"),
            Failed,
            "changed twice",
        ),
        (
            "a1 >1,x,1900000000000 | ?a2 >2,y,1900000000100 | a2 2,y,1900000000100>2,y,1900000002000",
            Passed,
            "sent 1 again",
        ),
        (
            "a1 >1,x,1900000000 | ?a2 >2,y,1900000001 | a3 >3,y,1900000003",
            Failed,
            "inserted twice",
        ),
        (
            "a1 >1,x,1800000000 | ?a2 >2,y,1800000000 | a2 2,y,1800000000>2,y,1800000005",
            Failed,
            "changed twice",
        ),
        (
            "d1 >; a1 >1,x | ?d2 >; a2 >2,y | d2 2,y>; a2 >3,y",
            Passed,
            "sent 1 again",
        ),
        (
            "d1 0,w>; a1 >2,x | ?d2 1,v>; a2 >3,y | d2 2,x>; a2 >4,y",
            Failed,
            "twice",
        ),
        (
            "a1 1,7>1,0; b1 1,0>1,5 | ?a2 2,7>2,0; b2 2,0>2,5 | a2 2,5>2,0; b2 2,0>2,5",
            Passed,
            "sent 1 again",
        ),
        ("a1 >1,x | ?a2 >2,y | a2 >; a3 >3,z", Passed, "sent 1 again"),
        ("a1 >1,x | ?a1 >2,x | a1 >3,x", Inconclusive, "identical writes"),
        (
            "a1 >1,x | a1 >2,x | ?a2 >3,y | a2 >4,y",
            Inconclusive,
            "identical writes",
        ),
        ("a1 >1,k1,x | ?a2 >2,k2,y | a3 >3,k3,y", Inconclusive, "new values"),
        ("a1 >1,x,1 | ?a2 >2,y,1 | a3 2,y,1>2,y,2", Inconclusive, "new values"),
        (
            "a1 >1,x,new | b1 1,x,new>1,x,paid | ?a2 >2,y,new | b2 2,y,new>2,y,paid",
            Passed,
            "no answer",
        ),
        (
            "a1 >1,\"a,b\",x | ?a2 >2,\"a,b\",y | a3 >3,\"a,b\",z",
            Passed,
            "no answer",
        ),
        ("a1 >1,x; b1 >2,x | !a2 >3,y | b2 >4,y", Failed, "Half a transaction"),
        ("a1 >1,x; b1 >2,x | !a2 >3,y | a2 >4,y; b2 >5,y", Passed, ""),
        ("a1 >1,x; b1 >2,x | !a2 >3,y | a2 >4,y | b2 >5,y", Passed, ""),
        (
            "a1 >1,x; a2 >2,y | a3 >3,z; a4 >4,v; a5 >5,w | !a6 >6,u | a7 >7,s",
            Passed,
            "",
        ),
    ] {
        let report = evaluate(transactions, &[], false);
        assert!(
            report.grade == grade && report.why.contains(why),
            "{transactions}: {report:?}"
        );
    }
}

#[test]
fn an_ignored_column_is_not_compared() {
    let versions = "a1 >1,x,1 | ?a2 >2,y,1 | a2 2,y,1>2,y,2";
    for name in ["extra", "t.extra", "public.T.Extra"] {
        assert_eq!(evaluate(versions, &[name], false).grade, Grade::Passed, "{name}");
    }

    for name in ["item", "other.extra", "xtra"] {
        let report = evaluate(versions, &[name], false);
        assert!(
            report.grade == Grade::Failed && report.advice.contains("change to extra"),
            "{name}: {report:?}"
        );
    }
}

#[test]
fn a_clean_check_settles_only_what_the_rows_leave_open() {
    assert_eq!(evaluate("a1 >1,x | ?a1 >2,x | a1 >3,x", &[], true).grade, Grade::Passed);
    assert_eq!(evaluate("a1 >1,x | ?a2 >2,y | a2 >3,y", &[], true).grade, Grade::Failed);
}

/// A lesson file must not point psql outside the lab, and a learner's typo is reported at once.
#[test]
fn the_shop_takes_only_hosts_of_the_lab_and_values_that_libpq_knows() {
    let model = crate::support::models::live(2, "");
    for (conninfo, text) in [
        ("host=p,s1,primary target_session_attrs=primary connect_timeout=2", "Ok"),
        ("host=localhost", "no host"),
        ("host=p,", "no host"),
        ("host=p service=mine", "doesn't accept service"),
        ("host=/tmp", "usage"),
        ("connect_timeout=2", "usage"),
        ("host=p connect_timeout=2s", "without a unit"),
        ("host=p target_session_attrs=rw", "read-write"),
    ] {
        let command = format!("exam cut {conninfo}")
            .parse::<Command>()
            .map_err(|why| why.to_string());
        let answer = format!(
            "{:?}",
            command.and_then(|command| check_admission(model.first_group().state(), &command))
        );
        assert!(answer.contains(text), "{conninfo}: {answer}");
    }
}

/// Two commits get no answer: one after the server has made it, and one that the server never received.
#[test]
fn released_fields_keep_their_values_on_a_fixed_conversation() {
    let node = "p".parse().unwrap();
    let mut evidence = Evidence::default();
    evidence.start_fault(0, &node, 5_000);
    let insert = ">QINSERT INTO t VALUES (1)";
    let conversations = [
        format!("{insert}|{WROTE}|{COMMITS}"),
        insert.to_owned(),
        format!(">QBEGIN|<CBEGIN|<ZT|{insert}"),
    ];

    for (connection, messages) in (0..).zip(conversations) {
        for event in follow(&messages, 100).into_iter().chain([WireEvent::Closed]) {
            evidence.record_wire_event(100, connection, &node, event);
        }
    }

    evidence.record_cluster_writable(1_000, &node, Takeover::None);
    evidence.record_wire_event(1_200, 9, &node, commit_of("other", "u", true));

    let mut report = evidence.verdict(Trial::Restart, 9_000, 5_000, None).unwrap();
    let inserted = RowChanges {
        statement: "7/1".to_owned(),
        table: "t".to_owned(),
        operation: Operation::Insert,
        old: Vec::new(),
        new: vec!["(1)".to_owned()],
        generated: vec![false],
        columns: vec!["n".to_owned()],
        epoch_seconds: NOW,
    };
    evidence.finish_trial().evaluate(&[inserted], false, &mut report);
    let report = serde_json::json!(report);

    // `unanswered_commits` is what c484044b called `unknown_commits`.
    for (field, value) in [
        ("outage_ms", 1_000),
        ("recovered_ms", 200),
        ("unanswered_commits", 2),
        ("unknown_commits", 1),
        ("sent_again", 0),
        ("duplicated_commits", 0),
        ("hanging_connections", 0),
    ] {
        assert_eq!(report[field], value, "{field} in {report}");
    }
}
