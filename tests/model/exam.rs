//! An exam without servers: wire protocol parsing and trial evaluation.

use std::collections::BTreeSet;

use proptest::prelude::*;
use replab::exam::evidence::Evidence;
use replab::exam::{TransactionWrites, WireEvent, plan_trials_with_pauses};
use replab::model::commands::Command;
use replab::model::commands::admit::check_admission;
use replab::model::work::exam::{Grade, TRIALS, Trial};
use replab::pg::conversation::ProtocolTracker;

/// Reads messages such as `>Qtext` of the client and `<Ctag` of the server, in pieces of this many bytes.
fn read(messages: &str, piece: usize) -> Vec<WireEvent> {
    let mut talk = ProtocolTracker::new(&["shop.Place_Order".to_owned()]);
    talk.on_client_bytes(&[0, 0, 0, 8, 4, 210, 22, 47]);
    talk.on_server_bytes(b"N");
    talk.on_client_bytes(&[0, 0, 0, 9, 0, 3, 0, 0, 0]);
    let mut seen = Vec::new();
    for message in messages.split('|').map(str::as_bytes) {
        let bytes = [&message[1..2], &(message.len() as u32 + 3).to_be_bytes(), &message[2..], &[0]].concat();
        for part in bytes.chunks(piece) {
            seen.extend(if message[0] == b'>' { talk.on_client_bytes(part) } else { talk.on_server_bytes(part) });
        }
    }
    seen.extend(talk.on_connection_closed());
    seen.retain(|seen| !matches!(seen, WireEvent::RequestSent | WireEvent::Answered | WireEvent::InTransaction));
    seen
}

#[test]
fn wire_parser_finds_reads_commits_and_errors_at_any_chunking() {
    let open = ">QBEGIN|<CBEGIN|<ZT|>QINSERT INTO t VALUES (1)|<CINSERT 0 1|<ZT";
    for (messages, text) in [
        (">QSELECT 1|<CSELECT 1|<ZI", ""),
        (">QSELECT oid FROM pg_type|<CSELECT 1|<ZI", ""),
        (">QSELECT 'insert' FROM t FOR UPDATE|<CSELECT 1|<ZI", "read"),
        (">Q/* app */ INSERT INTO t VALUES (1)|<CINSERT 0 1|<ZI", "row"),
        (">QINSERT INTO t VALUES (1) ON CONFLICT DO NOTHING|<CINSERT 0 0|<ZI", "commit"),
        (">QINSERT INTO t VALUES (1) ON CONFLICT (a) DO UPDATE SET a = 1|<CINSERT 0 1|<ZI", "commit"),
        (">QWITH x AS (DELETE FROM t RETURNING a) SELECT a FROM x|<CSELECT 1|<ZI", "commit"),
        (">QINSERT INTO t VALUES (1)|<ESFEHLER\0C25006\0Mnur lesen\0|<ZI", "25006"),
        (">QINSERT INTO t VALUES (1); SELECT 1/0|<CINSERT 0 1|<EC22012\0|<ZI", "22012"),
        (">QINSERT INTO t VALUES (1)", "unknown"),
        (">P\0BEGIN|>B\0|>E|>P\0UPDATE t SET a = 1|>B\0|>E|>S", ""),
        (">Q-- it's a tag\nWITH x AS (DELETE FROM t RETURNING a) TABLE x|<CSELECT 1|<ZI", "commit"),
        (">QSELECT shop.place_order(1)|<CSELECT 1|<ZI", "commit"),
        (">QCREATE TABLE t ()|<CCREATE TABLE|<ZI", "altered"),
        (open, ""),
        (&format!("{open}|>QCOMMIT"), "unknown"),
        (&format!("{open}|>QROLLBACK|<CROLLBACK|<ZI"), ""),
        (&format!("{open}|>QCOMMIT|<EC40001\0|<ZI"), "40001"),
        (&format!("{open}|>QROLLBACK TO s|<CROLLBACK|<ZT|>QCOMMIT|<CCOMMIT|<ZI"), "row"),
        (&format!(">QTABLE t|<D{}|<CSELECT 1|<ZI", "x".repeat(70_000)), "read"),
    ] {
        let word = |seen| match seen {
            WireEvent::Committed(writes) => if writes.inserts { "row" } else { "commit" }.to_owned(),
            WireEvent::Read(_) => "read".to_owned(),
            WireEvent::Unknown(_) => "unknown".to_owned(),
            WireEvent::Error(state) => state,
            other => format!("{other:?}").to_lowercase(),
        };
        for piece in [1, 3, 7, 100_000] {
            assert_eq!(
                read(messages, piece).into_iter().map(word).collect::<Vec<_>>().join(" "),
                text,
                "{messages:.200}"
            );
        }
    }
}

#[test]
fn repeated_write_is_recognised_by_text_and_values() {
    let fingerprint = |name: &str, value: &str, rest: &str| {
        let messages =
            format!(">P{name}\0INSERT INTO t VALUES ($1)|>B\0{name}\0\0\0\0\x01\0\0\0\x01{value}|>E|>S{rest}");
        let [WireEvent::Committed(writes) | WireEvent::Unknown(writes)] = read(&messages, 5)[..] else {
            panic!("{messages}")
        };
        writes.fingerprint
    };
    assert_eq!(fingerprint("s1", "a\0\x01\0\x01", ""), fingerprint("", "a\0\0", "|<CINSERT 0 1|<ZI"));
    assert_ne!(fingerprint("", "a", ""), fingerprint("", "b", ""));
}

proptest! {
    #[test]
    fn bytes_that_are_no_sql_give_no_commit(chunks in prop::collection::vec((any::<bool>(), prop::collection::vec(prop::sample::select(&b"\0\0\0\0\0\x04\x06\xffQPBECZ"[..]), 0..30)), 0..20)) {
        let mut talk = ProtocolTracker::default();
        talk.on_client_bytes(&[0, 0, 0, 8, 0, 3, 0, 0]);
        for (up, bytes) in chunks {
            let seen = if up { talk.on_client_bytes(&bytes) } else { talk.on_server_bytes(&bytes) };
            prop_assert!(!seen.iter().any(|seen| matches!(seen, WireEvent::Committed(_))));
        }
        prop_assert_eq!(talk.on_connection_closed(), []);
    }
}

#[test]
fn a_seed_gives_each_trial_once() {
    assert!(TRIALS.iter().all(|(trial, name, _)| trial.to_string() == *name));
    let plans: BTreeSet<_> = (0..20).chain(0..20).map(|seed| plan_trials_with_pauses(seed, &[])).collect();
    assert_eq!(plans.len(), 20);
    assert!(
        plans.iter().all(|plan| plan.iter().map(|(trial, _)| trial).collect::<BTreeSet<_>>().len() == TRIALS.len())
    );
}

/// p fails, and s2 is ready after 1 s. The program has 5 s. Connection 0 goes to p, and 1 to s2.
#[test]
fn trial_is_evaluated_from_connection_events() {
    let row = |fingerprint| TransactionWrites { fingerprint, inserts: true };
    let (commit, refused) = (|n| WireEvent::Committed(row(n)), || WireEvent::Error("25006".to_owned()));
    let harmless = WireEvent::Committed(TransactionWrites { inserts: false, ..row(7) });
    for (seen, reads, grade, why) in [
        (vec![(1_200, 1, commit(2))], false, Grade::Passed, "Writes succeed again."),
        (vec![(6_100, 1, commit(2))], false, Grade::Failed, "No write succeeded within 5"),
        (
            vec![(100, 0, WireEvent::RequestSent), (1_200, 1, commit(2))],
            false,
            Grade::Failed,
            "1 connection still waits",
        ),
        (
            vec![(500, 0, refused()), (1_200, 1, commit(2))],
            false,
            Grade::Failed,
            "kept 1 connection to the old primary p",
        ),
        (
            vec![(500, 0, refused()), (1_200, 1, commit(2)), (3_000, 0, WireEvent::Closed)],
            false,
            Grade::Passed,
            "again",
        ),
        (vec![(6_900, 0, refused()), (6_900, 0, WireEvent::Closed)], false, Grade::Failed, "still sends writes"),
        (vec![(100, 0, WireEvent::Withheld(row(7))), (1_200, 1, commit(7))], false, Grade::Failed, "inserted twice"),
        (vec![(100, 0, WireEvent::Withheld(row(7))), (1_200, 1, harmless)], false, Grade::Passed, "sent 1 again"),
        (vec![(100, 0, WireEvent::Unknown(row(7))), (1_200, 1, commit(7))], false, Grade::Passed, "sent 1 again"),
        (
            vec![(100, 0, WireEvent::Withheld(row(1))), (1_200, 1, commit(1))],
            false,
            Grade::Passed,
            "writes are identical",
        ),
        (vec![(1_200, 1, commit(2)), (1_200, 1, WireEvent::Read(6))], true, Grade::Failed, "no read"),
        (vec![(1_200, 1, commit(2)), (4_000, 1, WireEvent::Read(5))], true, Grade::Passed, "again"),
    ] {
        let (nodes, mut evidence) = (["p", "s2"].map(|name| name.parse().unwrap()), Evidence::default());
        evidence.record_wire_event(0, 0, &nodes[0], commit(1));
        let heartbeat = WireEvent::Committed(TransactionWrites::default());
        for seen in [heartbeat.clone(), heartbeat, WireEvent::Read(5)] {
            evidence.record_wire_event(0, 1, &nodes[1], seen);
        }
        evidence.start_fault(0, &nodes[0], reads.then_some(&nodes[1]));
        let report = (0..10_000).step_by(100).find_map(|now| {
            if now == 1_000 {
                evidence.record_cluster_writable(now, &nodes[1]);
            }
            for (_, number, seen) in seen.iter().filter(|(at, ..)| *at == now) {
                evidence.record_wire_event(now, *number, &nodes[*number as usize], seen.clone());
            }
            evidence.verdict(Trial::Crash, now, 5_000, None)
        });
        assert!(
            report.as_ref().is_some_and(|report| report.grade == grade && report.why.contains(why)),
            "{seen:?}: {report:?}"
        );
    }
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
        let command = format!("exam cut {conninfo}").parse::<Command>().map_err(|why| why.to_string());
        let answer = format!("{:?}", command.and_then(|command| check_admission(model.first_group(), &command)));
        assert!(answer.contains(text), "{conninfo}: {answer}");
    }
}
