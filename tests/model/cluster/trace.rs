//! `trace` without servers: finding the commit record, which reply released a commit, and the diagram.

use insta::assert_snapshot;
use proptest::prelude::*;
use replab_cluster::journal::EntryKind;
use replab_cluster::work::trace_wording;
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::terms::CommitLevel;
use replab_data::work::trace::{
    CommitTrace, SyncSnapshot, TraceClock, TraceEvent, TraceMessage, TraceOutcome, TracePlan, TracedStandby,
};
use replab_data::{Lsn, OpId};
use replab_lab::Lab;
use replab_lab::messages::Msg;
use replab_lesson::script::{Step, StepKind};
use replab_pg::wal_stream::CommitFinder;
use replab_ui::input::keys::{Intent, Key, KeyInput};
use replab_ui::{Glyphs, Panel, View};

use crate::support::journal::{HasJournal as _, accepted};
use crate::support::models::{self, name};
use crate::support::screen::reads;
use crate::support::simulated::{self, journals};
use crate::ui::screens::{picture, view};

const SIZES: [(u16, u16); 2] = [(80, 24), (160, 45)];

/// A standby: its name, its upstream, its `sync_state` ("" if it is disconnected), and the one-way delay of its link in
/// milliseconds.
type Standby<'a> = (&'a str, &'a str, &'a str, u64);

fn event(message: TraceMessage, (from, to): (&str, &str), sent_us: u64, travel_us: u64) -> TraceEvent {
    TraceEvent {
        message,
        from: from.parse().unwrap(),
        to: to.parse().unwrap(),
        sent_us,
        arrived_us: sent_us + travel_us,
    }
}

/// A commit on p whose OK leaves after `ok_us`. Each standby writes 0.1 ms after the WAL has arrived, flushes after 0.5
/// ms, and replays after 0.9 ms.
fn trace(rule: &str, level: CommitLevel, standbys: &[Standby], ok_us: Option<u64>) -> CommitTrace {
    let planned = |(node, upstream, ..): &Standby| TracedStandby {
        node: name(node),
        upstream: name(upstream),
        application_name: (*node).to_owned(),
        region: None,
    };

    let plan = TracePlan {
        primary: name("p"),
        level,
        standbys: standbys.iter().map(planned).collect(),
    };
    let connected = || standbys.iter().filter(|(_, _, state, _)| !state.is_empty());
    let states = connected()
        .filter(|s| s.1 == "p")
        .map(|(node, _, state, _)| (name(node), (*state).into()))
        .collect();
    let mut trace = CommitTrace::new(
        OpId(1),
        plan,
        TraceClock::HostRelays,
        SyncSnapshot {
            rule: rule.into(),
            states,
        },
    );
    trace.events.push(event(TraceMessage::Commit, ("client", "p"), 0, 20));

    for &(node, upstream, _, ms) in connected() {
        let received = trace
            .events
            .iter()
            .find(|e| e.message == TraceMessage::Wal && e.to.to_string() == upstream);
        let sent = received.map_or(400, |wal| wal.arrived_us + 600);
        let travel = ms * 1_000 + 20;
        trace
            .events
            .push(event(TraceMessage::Wal, (upstream, node), sent, travel));

        for (stage, us) in [
            (TraceMessage::Written, 100),
            (TraceMessage::Flushed, 500),
            (TraceMessage::Replayed, 900),
        ] {
            trace
                .events
                .push(event(stage, (node, upstream), sent + travel + us, travel));
        }
    }

    if let Some(us) = ok_us {
        trace.events.push(event(TraceMessage::Answer, ("p", "client"), us, 20));
        trace.outcome = TraceOutcome::Acknowledged;
    }

    trace.events.sort_by_key(TraceEvent::at_us);
    trace
}

fn first_1() -> CommitTrace {
    trace(
        "FIRST 1 (s1, s2)",
        CommitLevel::On,
        &[("s1", "p", "sync", 40), ("s2", "p", "potential", 0)],
        Some(81_100),
    )
}

fn any_1() -> CommitTrace {
    trace(
        "ANY 1 (s1, s2)",
        CommitLevel::On,
        &[("s1", "p", "quorum", 40), ("s2", "p", "quorum", 0)],
        Some(1_100),
    )
}

fn blocked() -> CommitTrace {
    trace(
        "FIRST 1 (s1)",
        CommitLevel::On,
        &[("s1", "p", "", 0), ("s2", "p", "async", 0)],
        None,
    )
}

fn cascade() -> CommitTrace {
    let standbys = [
        ("s1", "p", "async", 40),
        ("s2", "s1", "async", 0),
        ("s3", "p", "async", 0),
    ];
    let mut trace = trace("", CommitLevel::On, &standbys, Some(450));
    trace.plan.standbys[0].region = Some("us".parse().unwrap());
    trace
}

fn direct() -> CommitTrace {
    let mut trace = CommitTrace {
        clock: TraceClock::ClientRelay,
        ..first_1()
    };
    trace.events.retain(|event| event.standby().is_none());
    trace
}

fn lab_with(traces: &[CommitTrace]) -> Lab {
    let last = traces.last().unwrap();
    let mut lab = models::live(last.plan.standbys.len() as u32, &last.at_commit.rule);
    let reported_at = lab.shared.now;
    lab.shared.traces = traces
        .iter()
        .map(|trace| CommitTrace {
            reported_at,
            ..trace.clone()
        })
        .collect();
    lab.shared.now = reported_at.plus_ms(700);
    lab
}

fn focused() -> View {
    let mut view = view();
    view.focus_on(Panel::Trace);
    view
}

#[test]
fn small_screen_keeps_each_stage_of_an_asynchronous_standby() {
    let mut trace = trace(
        "",
        CommitLevel::On,
        &[("s1", "p", "async", 0), ("s2", "p", "async", 0)],
        Some(450),
    );

    // s1 has reported two stages in one reply.
    trace
        .events
        .retain(|event| event.message != TraceMessage::Flushed || event.standby() != Some(&name("s1")));
    let script = replab_scenario::load("01").unwrap().script;
    let explains_replies = |step: &Step| matches!(&step.kind, StepKind::Observe(text) if text.contains("flushes"));
    let mut lab = lab_with(&[trace]);
    lab.set_lesson(
        reads(&script, script.steps.iter().position(explains_replies).unwrap())
            .script()
            .cloned(),
    );

    let drawn = picture(&lab, &view(), (80, 24));
    let diagram = drawn.split_once(" text ").unwrap().0;
    assert!(
        ["written", "flushed", "replayed"]
            .iter()
            .all(|stage| diagram.contains(stage)),
        "{drawn}"
    );
}

#[test]
fn the_last_required_reply_releases_the_commit() {
    use CommitLevel::{Local, Off, On, RemoteApply, RemoteWrite};
    let cases = [
        (
            "",
            On,
            ["async"; 3],
            450,
            "waited for its own disk, but not for a standby",
        ),
        (
            "FIRST 1 (s1)",
            Off,
            ["sync", "async", "async"],
            50,
            "didn't wait at all",
        ),
        (
            "FIRST 1 (s1)",
            Local,
            ["sync", "async", "async"],
            450,
            "but not for a standby",
        ),
        (
            "FIRST 1 (s1)",
            RemoteWrite,
            ["sync", "async", "async"],
            62_000,
            "s1's \"written\" reply",
        ),
        (
            "FIRST 1 (s1)",
            On,
            ["sync", "async", "async"],
            62_000,
            "s1's \"flushed\" reply",
        ),
        (
            "FIRST 1 (s1)",
            RemoteApply,
            ["sync", "async", "async"],
            62_000,
            "s1's \"replayed\" reply",
        ),
        (
            "FIRST 2 (s2, s3, s1)",
            On,
            ["potential", "sync", "sync"],
            62_000,
            "s3's \"flushed\" reply",
        ),
        (
            "ANY 1 (s1, s3)",
            On,
            ["quorum", "async", "quorum"],
            62_000,
            "s3's \"flushed\" reply",
        ),
        ("ANY 2 (*)", On, ["quorum"; 3], 62_000, "s3's \"flushed\" reply"),
        ("ANY 3 (*)", On, ["quorum"; 3], 62_000, "s1's \"flushed\" reply"),
        // A connection that is no standby of the lab has confirmed it.
        (
            "ANY 1 (s1, other)",
            On,
            ["quorum", "async", "async"],
            30_000,
            "was not observed",
        ),
    ];

    for (rule, level, [s1, s2, s3], ok_us, expected) in cases {
        let trace = trace(
            rule,
            level,
            &[("s1", "p", s1, 30), ("s2", "p", s2, 10), ("s3", "p", s3, 20)],
            Some(ok_us),
        );
        let summary = trace_wording::summary(&trace, trace.reported_at);
        assert!(summary.contains(expected), "{rule}, {level}: {summary}");
    }
}

#[test]
fn a_small_diagram_has_every_reply_that_the_commit_needed() {
    let standbys = [
        ("s1", "p", "quorum", 100),
        ("s2", "p", "quorum", 0),
        ("s3", "p", "quorum", 2),
    ];
    let mut lab = lab_with(&[trace("ANY 2 (s1, s2, s3)", CommitLevel::On, &standbys, Some(5_100))]);
    let lesson = "title = 'T'\nsummary = 'S'\nstep = [{ say = 'Two replies.', at = ['trace'] }]";
    lab.set_lesson(Some(replab_scenario::parse("t", lesson).unwrap().script.into()));
    for size in [(80, 24), (80, 23)] {
        let drawn = picture(&lab, &view(), size);
        let (before_ok, _) = drawn.split_once("─ OK ─").expect(&drawn);
        let replies = before_ok
            .lines()
            .filter(|line| line.contains('◀') && line.contains("flushed"));
        assert_eq!(replies.count(), 2, "{drawn}");
    }
}

#[test]
fn a_reply_with_two_stages_is_named_after_the_required_one() {
    let mut trace = trace("FIRST 1 (s1)", CommitLevel::On, &[("s1", "p", "sync", 0)], Some(2_000));
    trace.events.retain(|event| event.message != TraceMessage::Flushed);
    assert_eq!(
        trace_wording::label_of(&trace, trace.releasing_reply().unwrap()),
        "flushed"
    );
}

#[test]
fn a_blocked_commit_names_the_missing_replies() {
    let cases = [
        ("FIRST 1 (s1)", ["", "async", ""], "the \"flushed\" reply from s1."),
        (
            "FIRST 2 (s1, s2, s3)",
            ["", "sync", ""],
            "1 more \"flushed\" reply, from s1 or s3.",
        ),
        (
            "ANY 3 (*)",
            ["", "quorum", ""],
            "the \"flushed\" replies from s1 and s3.",
        ),
        (
            "FIRST 1 (s9)",
            ["async"; 3],
            "1 more reply: too few standbys match FIRST 1 (s9).",
        ),
    ];
    for (rule, [s1, s2, s3], expected) in cases {
        let trace = trace(
            rule,
            CommitLevel::On,
            &[("s1", "p", s1, 0), ("s2", "p", s2, 0), ("s3", "p", s3, 0)],
            None,
        );
        assert_eq!(
            trace_wording::summary(&trace, trace.reported_at.plus_ms(7_000)),
            format!("The commit has been waiting 7.0 s for {expected}")
        );
    }
}

#[test]
fn the_model_keeps_two_traces_and_follows_a_blocked_one() {
    let mut lab = simulated::Lab::opened(2, None, 0);
    lab.finish_startup();
    let report = |lab: &mut simulated::Lab, op, trace| {
        lab.msg(Msg::Reached(
            op,
            Milestone::Traced(Box::new(CommitTrace { op, ..trace })),
        ));
    };
    let mut ops = Vec::new();

    for trace in [any_1(), first_1(), blocked()] {
        ops.push(OpId(lab.model.shared.next_op));
        assert_eq!((lab.command("trace").len(), lab.command("trace").len()), (1, 0));
        report(&mut lab, ops[ops.len() - 1], trace);
        lab.complete_last(OpOutput::Plain);
    }

    assert!(lab.command("trace").is_empty() && lab.last_kind() == accepted("trace"));
    report(&mut lab, ops[0], any_1());
    report(&mut lab, ops[2], first_1());
    assert_eq!(
        lab.model.shared.traces.iter().map(|trace| trace.op).collect::<Vec<_>>(),
        ops[1..]
    );
    assert_eq!(lab.last_kind(), EntryKind::Trace);
    assert_snapshot!(journals());
}

#[test]
fn diagrams() {
    let cases = [
        ("sync", vec![first_1()]),
        ("first_and_any", vec![first_1(), any_1()]),
        ("blocked", vec![blocked()]),
        ("cascade", vec![cascade()]),
        ("direct", vec![direct()]),
    ];

    for (case, traces) in cases {
        for size in SIZES {
            assert_snapshot!(
                format!("{case}_{}x{}", size.0, size.1),
                picture(&lab_with(&traces), &focused(), size)
            );
        }
    }

    let ascii = picture(
        &lab_with(&[blocked(), first_1()]),
        &View {
            glyphs: Glyphs::Ascii,
            ..focused()
        },
        SIZES[0],
    );
    assert_snapshot!("ascii_80x24", ascii);
}

#[test]
fn the_key_traces_and_the_arrows_step() {
    let lab = lab_with(&[any_1(), first_1()]);
    let mut view = view();
    let intent = view.handle_input(&lab, KeyInput::Key(Key::Char('r')));
    assert!(matches!(intent, Some(Intent::Command(command)) if command.to_string() == "trace"));
    let trace = first_1();
    let mut sentences = Vec::new();

    for event in &trace.events {
        view.handle_input(&lab, KeyInput::Key(Key::Down));
        let sentence = trace_wording::describe_event(&trace, event);
        let drawn = picture(&lab, &view, SIZES[0]);
        assert!(
            crate::ui::readable::words(&drawn).contains(&sentence),
            "{sentence}\n{drawn}"
        );
        if trace.releasing_reply() == Some(event) {
            assert_snapshot!("step_80x24", drawn);
        }

        sentences.push(sentence);
    }

    assert_snapshot!("sentences", sentences.join("\n"));
}

/// With any number of standbys, at any size and any arrow, nothing panics; and the reply that decides keeps its lane.
#[test]
fn diagrams_fit_every_screen() {
    let names: Vec<String> = (1..=16).map(|n| format!("s{n}")).collect();
    let standbys: Vec<Standby> = names
        .iter()
        .map(|n| (n.as_str(), "p", if n == "s16" { "sync" } else { "async" }, 1))
        .collect();
    let many = trace("FIRST 1 (s16)", CommitLevel::On, &standbys, Some(3_000));
    assert!(picture(&lab_with(std::slice::from_ref(&many)), &focused(), SIZES[0]).contains("✔ flushed"));

    for lab in [
        lab_with(&[cascade(), many]),
        lab_with(&[blocked(), cascade()]),
        lab_with(&[direct(), blocked()]),
    ] {
        for size in [(60, 16), (79, 20), (80, 24), (111, 31), (250, 70)] {
            for arrow in [0, 1, 5, 40, 1_000] {
                let mut view = focused();
                view.scroll.insert(Panel::Trace, arrow);
                picture(&lab, &view, size);
            }
        }
    }
}

/// WAL from `start` on, with page headers: records of these transactions, resource managers and lengths. Also returns
/// where each ends.
fn wal(start: u64, records: &[(u32, u8, u32)]) -> (Vec<u8>, Vec<Lsn>) {
    let mut bytes = Vec::new();
    let mut ends = Vec::new();
    for &(xid, manager, length) in records {
        let mut record = [
            &length.to_le_bytes()[..],
            &xid.to_le_bytes(),
            &8_u64.to_le_bytes(),
            &[0x80, manager, 0, 0],
        ]
        .concat();
        record.resize(length.next_multiple_of(8) as usize, 0xAB);

        for word in record.chunks(8) {
            let at = start + bytes.len() as u64;
            if at.is_multiple_of(8192) {
                let is_long = at.is_multiple_of(1 << 20);
                bytes.extend([0x10, 0xD1, if is_long { 3 } else { 1 }, 0]);
                bytes.extend(vec![0xCD; if is_long { 36 } else { 20 }]);
            }
            bytes.extend(word);
        }

        ends.push(Lsn(start + bytes.len() as u64));
    }
    (bytes, ends)
}

proptest! {
    /// Wherever pages, segments and the pieces of the stream cut it, the commit record of the one transaction is found.
    #[test]
    fn commit_record_is_found_across_pages(words_before in 1_u64..40, is_segment: bool, length in 34_u32..120, piece in 1_usize..200) {
        let start = (1 << 20) + if is_segment { 0 } else { 8192 } - 8 * words_before;
        let (bytes, ends) = wal(start, &[(741, 21, 60), (740, 1, 34), (741, 1, length), (742, 1, 34)]);
        let mut finder = CommitFinder::new(741);
        finder.seek(Lsn(start));
        prop_assert_eq!(bytes.chunks(piece).find_map(|piece| finder.feed(piece)), Some(ends[2]));
    }
}
