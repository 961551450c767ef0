//! The reducer, driven by messages alone: the resulting state and effects.

mod elections;
mod faults;
mod followers;
mod handovers;
mod histories;
mod names;
mod pauses;
mod promises;
mod refusals;
mod returns;
mod slots;
mod standings;

use crate::kit::by_hand::{Lab, brought_up, name, ruled, sender, standby};
use replab::model;
use replab::model::basics::ids::OpId;
use replab::model::commands::act::Act;
use replab::model::failover::detector::Probe;
use replab::model::failover::election::Answer;
use replab::model::lab::messages::{Effect, Happened, Msg, Reached, Taken, WriterPulse};
use replab::model::nodes::sample::{LogLine, Look, NodeState, Observation, Role, Sample, SenderRow};
use replab::model::nodes::sql_result::SqlResult;
use replab::model::replication::status::Link;
use replab::model::work::ledger::{Ack, IdRange};
use replab::model::work::node_rows::{NodeReading, Reading};
use replab::model::{Lsn, Stage};

impl Lab {
    fn open(script: Option<&str>) -> Self {
        Self::opened(2, script, 1 << 30)
    }

    fn with(script: Option<&str>) -> Self {
        let mut lab = Self::open(script);
        lab.comes_up();
        lab.see_both("");
        lab
    }

    fn see_both(&mut self, rule: &str) {
        self.see("p", primary(rule, &[("s1", "async", 100), ("s2", "async", 100)], 0));
        self.see("s1", standby(100));
        self.see("s2", standby(100));
    }
}

/// A primary at 100 with these standbys: name, sync_state, replayed.
fn primary(rule: &str, standbys: &[(&str, &str, u64)], waiting: usize) -> Sample {
    let row =
        |(name, sync, at): &(&str, &str, u64)| SenderRow { replay_lag_us: Some(500_000), ..sender(name, sync, *at, 1) };
    let mut sample = ruled(rule);
    sample.senders = standbys.iter().map(row).collect();
    sample.waiting = (0..waiting).map(|n| crate::kit::by_hand::waiting(i32::try_from(n).unwrap(), 600)).collect();
    sample
}

#[test]
fn nothing_is_admitted_before_the_lab_is_up() {
    let mut lab = Lab::open(None);
    assert!(lab.say("kill p").is_empty());
    assert!(lab.last_words().contains("still starting"));
    lab.done(0, Err("no room on the disk".into()));
    assert!(matches!(lab.model.shared.stage, Stage::Failed(_)));
}

#[test]
fn a_rule_that_nobody_is_left_for_is_said_to_be_gone() {
    for (rule, names, told) in [
        ("FIRST 1 (s2)", "", "the rule FIRST 1 (s2) lists no other standby and is gone: commits wait for no standby"),
        ("", "", "there is no synchronous rule"),
        ("ANY 1 (s1, s2)", "ANY 1 (s1)", "the rule came along: ANY 1 (s1)"),
    ] {
        let mut lab = Lab::with(None);
        lab.see("p", primary(rule, &[("s1", "async", 100), ("s2", "sync", 100)], 0));
        lab.say("switchover s2");
        let id = lab.model.shared.next_op - 1;
        lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s2"))));
        let taken = Taken { timeline: 2, fork: None, names: names.into(), missed: vec![], followed: vec![] };
        lab.done(id, Ok(Happened::HandedOver(taken)));
        assert!(lab.said(told), "{rule}: {}", lab.last_words());
    }
}

/// Our explanation precedes the server's message, so that a starting server isn't taken for a broken one.
#[test]
fn a_server_that_starts_is_told_as_that() {
    for (why, told) in [
        ("FATAL 57P03: the database system is starting up", "s1 does not accept connections yet (FATAL 57P03: "),
        ("FATAL 57P03: the database system is shutting down", "s1 does not accept connections any more (FATAL 57P03: "),
        ("timed out", "s1 does not answer SQL (timed out)"),
    ] {
        let mut lab = Lab::with(None);
        lab.see("s1", standby(100));
        for _ in 0..30 {
            lab.wait_ms(100);
            lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::Unreachable(why.into()))));
        }
        assert!(lab.said(told), "{}", lab.last_words());
    }
}

/// A server that was just started isn't expected to answer yet.
#[test]
fn a_server_that_was_just_started_alarms_nobody() {
    let mut lab = Lab::with(None);
    lab.see("s1", standby(100));
    lab.state("s1", NodeState::Exited(Some(0)));
    lab.wait_ms(2_000);
    lab.state("s1", NodeState::Running);
    let refused = || Look::Unreachable("can't connect to 127.0.0.1:31491: Connection reset by peer".into());
    for (seconds, alarms) in [(4, false), (8, true)] {
        for _ in 0..seconds {
            lab.wait_ms(1_000);
            lab.msg(Msg::Observed(Observation::Node(name("s1"), refused())));
        }
        assert_eq!(lab.said("s1 does not answer SQL"), alarms, "{}", lab.last_words());
    }
}

/// A single value is what was asked for; "SELECT 1" would look like the answer to another question.
#[test]
fn an_answer_of_one_value_is_told() {
    let mut lab = Lab::with(None);
    for (rows, told) in [
        (vec![vec![Some("42".to_owned())]], "s2 answers: 42"),
        (vec![vec![None]], "s2 answers: NULL"),
        (vec![], "s2 answers: SELECT n"),
    ] {
        lab.say("sql s2 SELECT 41 + 1");
        let result = SqlResult { columns: vec!["n".into()], rows, tag: "SELECT n".into(), ..SqlResult::default() };
        lab.done(lab.model.shared.next_op - 1, Ok(Happened::Sql(result)));
        assert_eq!(lab.last_words(), told);
    }
}

#[test]
fn waiting_commits_are_told_with_whom_they_wait_for() {
    let mut lab = Lab::with(None);
    let rule = "FIRST 1 (s1)";
    lab.say("sync first 1 (s1)");
    lab.done(1, Ok(Happened::Rule { names: rule.into() }));
    lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::State(NodeState::Frozen))));
    lab.see("p", primary(rule, &[("s1", "sync", 60), ("s2", "async", 100)], 8));
    assert_eq!(lab.model.first().waiting().len(), 8);
    assert!(lab.said("8 commits wait for a synchronous standby (s1)"));
    assert!(lab.model.first().gives_up_in().is_some_and(|c| c.on.as_str() == "s1" && c.left_ms() > Some(50_000)));
    assert!(lab.model.first().rule_in_words().contains("s1 is silent"));
    lab.see("p", primary(rule, &[("s1", "sync", 100), ("s2", "async", 100)], 0));
    assert!(lab.said("no commit waits any more"));
}

#[test]
fn a_rule_that_names_a_stranger_is_called_out() {
    let mut lab = Lab::with(None);
    let effects = lab.say("sync first 1 (standby1)");
    assert!(lab.said("no standby is called standby1"));
    assert!(
        matches!(effects[..], [Effect::Run(_, Act::ApplyRule { .. })]),
        "PostgreSQL accepts it, and so does the lab"
    );
}

#[test]
fn the_writer_follows_a_promotion_and_the_rule_does_not() {
    let mut lab = Lab::with(None);
    lab.say("kill p");
    lab.done(1, Ok(Happened::Plain));
    lab.say("promote s1");
    let effects = lab.done(2, Ok(Happened::Promoted { timeline: 2, fork: Some(Lsn(100)), names: String::new() }));
    assert!(effects.iter().any(|e| matches!(e, Effect::Writer(plan) if plan.target == Some(name("s1")))));
    assert!(lab.last_words().contains("without a synchronous rule"));
    assert_eq!(lab.model.first().primary, Some(name("s1")));
    assert!(lab.say("promote s1").is_empty() && lab.last_words().contains("is a primary already"));
}

#[test]
fn commits_left_behind_by_a_promotion_are_not_said_to_return() {
    let mut lab = Lab::with(None);
    lab.see("p", primary("FIRST 1 (s1)", &[("s1", "sync", 60), ("s2", "async", 100)], 4));
    assert!(lab.said("4 commits wait for a synchronous standby"));
    lab.say("promote s2");
    lab.done(1, Ok(Happened::Promoted { timeline: 2, fork: None, names: String::new() }));
    lab.see("s2", primary("", &[], 0));
    assert!(lab.said("4 commits still wait on p; the writer moved on"));
    assert!(!lab.said("no commit waits any more"));
}

#[test]
fn a_standby_that_is_ahead_of_its_new_upstream_is_called_out_once() {
    let mut lab = Lab::with(None);
    lab.say("promote s2");
    lab.done(1, Ok(Happened::Promoted { timeline: 2, fork: None, names: String::new() }));
    lab.say("follow s1 s2");
    lab.done(2, Ok(Happened::Plain));
    let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/D58450";
    for _ in 0..3 {
        let line = LogLine { severity: "LOG".into(), text: text.into() };
        lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::Log(vec![line]))));
    }
    let told = lab.model.shared.journal.entries().filter(|e| e.text.starts_with("s1 can't follow s2"));
    assert_eq!(told.count(), 1);
    // What its upstream says of it, again and again, is no following, and places in two histories can't be compared.
    lab.see("s2", primary("", &[("s1", "async", 60)], 0));
    let rung = lab.model.first().ladder().into_iter().find(|rung| rung.name.as_str() == "s1").unwrap();
    assert_eq!((rung.link, rung.behind, rung.lag_us), (Link::Forked, None, None));
    // Nor can they when it is down.
    lab.see("s2", primary("", &[], 0));
    lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::State(NodeState::Exited(Some(0))))));
    let rung = lab.model.first().rung(lab.model.first().node(&name("s1")).unwrap());
    assert_eq!((rung.link, rung.behind), (Link::Disconnected, None));
    lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::State(NodeState::Running))));
    lab.see("s2", primary("", &[("s1", "async", 60)], 0));
    lab.say("follow s1 s2");
    assert!(!lab.said("s1 streams from s2"));
}

/// Clients that connected meanwhile got a different message, and no server process was killed.
#[test]
fn a_failed_start_says_what_the_server_said_of_itself() {
    let mut lab = Lab::with(None);
    let state = |state| Msg::Observed(Observation::Node(name("s2"), Look::State(state)));
    lab.say("stop s2");
    lab.msg(state(NodeState::Exited(Some(0))));
    lab.done(1, Ok(Happened::Plain));
    lab.say("start s2");
    lab.msg(state(NodeState::Running));
    let lines = [
        ("FATAL", "requested timeline 2 does not contain minimum recovery point 0/C837F0 on timeline 1"),
        ("LOG", "startup process (PID 11354) exited with exit code 1"),
        ("LOG", "terminating any other active server processes"),
        ("FATAL", "the database system is in recovery mode"),
    ];
    let lines = lines.map(|(severity, text)| LogLine { severity: severity.into(), text: text.into() });
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::Log(lines.into()))));
    lab.msg(state(NodeState::Exited(Some(1))));
    lab.done(2, Err("s2 ended while it started".into()));
    assert!(
        lab.said("start s2 failed: s2 ended while it started (s2: requested timeline 2 does not"),
        "{}",
        lab.last_words()
    );
    assert!(lab.said("`rejoin s2` mends it") && !lab.said("was killed"));
    let killed = "server process (PID 7) was terminated by signal 9: Killed";
    let line = LogLine { severity: "LOG".into(), text: killed.into() };
    lab.msg(Msg::Observed(Observation::Node(name("p"), Look::Log(vec![line]))));
    assert!(lab.said("a server process of p was killed"));
    let crash = lab.model.groups[0].fault_log.last().unwrap();
    assert_eq!((crash.kind.as_str(), crash.to), ("crash", Some(crash.from)));
}

/// Only the server's log says why writes fail: the journal repeats it, once until disk space is available again.
#[test]
fn a_full_disk_is_told_as_the_reason_why_writes_fail() {
    let mut lab = Lab::with(None);
    let full = "could not extend file \"base/16384/16389\": No space left on device";
    let fills = |lab: &mut Lab| {
        let line = LogLine { severity: "ERROR".into(), text: full.into() };
        lab.msg(Msg::Observed(Observation::Node(name("p"), Look::Log(vec![line]))));
        let told = |entry: &&replab::model::lab::journal::Entry| entry.text.contains("the disk of p's data is full");
        lab.model.shared.journal.entries().filter(told).count()
    };
    assert_eq!((fills(&mut lab), fills(&mut lab)), (1, 1));
    assert!(lab.said("that is why writes fail there"), "{}", lab.last_words());
    lab.msg(Msg::Observed(Observation::Disk(Some(2 << 30))));
    assert_eq!(fills(&mut lab), 2);
}

#[test]
fn nothing_cancelled_is_no_warning() {
    let mut lab = Lab::with(None);
    lab.say("cancel");
    lab.done(1, Ok(Happened::Sessions(0)));
    assert_eq!(lab.last_words(), "cancel: no commit waited for a standby, so nothing was done");
}

#[test]
fn heal_says_what_it_leaves_and_a_refused_cure_takes_no_other_along() {
    let mut lab = Lab::with(None);
    lab.say("kill p");
    lab.done(1, Ok(Happened::Plain));
    lab.say("promote s1");
    lab.done(2, Ok(Happened::Promoted { timeline: 2, fork: None, names: String::new() }));
    assert!(lab.say("heal").is_empty());
    assert!(lab.last_words().contains("p stays down: it was a primary"), "{}", lab.last_words());

    let mut lab = Lab::with(None);
    lab.say("cut p s1");
    lab.done(1, Ok(Happened::Plain));
    lab.say("freeze s2");
    lab.done(2, Ok(Happened::Plain));
    lab.msg(Msg::Observed(Observation::Engine(Some("no answer".into()))));
    let effects = lab.say("heal");
    assert!(matches!(effects[..], [Effect::Run(_, Act::Links(_))]), "{effects:?}");
    assert!(lab.last_words().contains("thaw s2: the engine doesn't answer"), "{}", lab.last_words());
}

#[test]
fn the_writer_leaves_a_node_that_is_taken_away() {
    let mut lab = Lab::with(None);
    lab.say("target s2");
    lab.say("remove s2");
    let effects = lab.done(1, Ok(Happened::Plain));
    assert!(matches!(&effects[..], [Effect::Writer(plan)] if plan.target == Some(name("p"))), "{effects:?}");
}

#[test]
fn reset_takes_the_writers_orders_back_too() {
    let mut lab = Lab::with(None);
    let first = lab.model.first().writer.plan.clone();
    for text in ["commit remote_apply", "clients 1", "pause", "target s1", "heartbeat off"] {
        lab.say(text);
    }
    lab.say("reset");
    lab.done(1, Ok(brought_up([7])));
    assert_eq!((&lab.model.first().writer.plan, lab.model.first().heartbeat), (&first, true));
}

/// The faults that the last of these effects carries.
fn told(effects: &[Effect]) -> String {
    match effects {
        [.., Effect::Run(_, Act::Links(links))] => {
            links.faults().iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        }
        other => format!("{other:?}"),
    }
}

const LESSON: &str = "title = \"T\"\nsummary = \"S\"\n\
    [[step]]\nsay = \"Hello\"\n[[step]]\ndo = \"freeze s1\"\n[[step]]\nwait = \"acked >= 1\"\nwithin = \"1s\"\n\
    [[step]]\nexpect = \"state(s1) = frozen\"\n[[step]]\ndo = \"thaw s2\"\nrefused = \"not frozen\"\n";

fn play(until_acked: bool) -> model::Lab {
    let mut lab = Lab::with(Some(LESSON));
    lab.done(1, Ok(Happened::Plain));
    if until_acked {
        let range = IdRange { client: 1, first: 1, last: 1 };
        lab.msg(Msg::Tried(vec![range]));
        lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        lab.msg(Msg::Pulse(WriterPulse::default()));
    }
    for _ in 0..30 {
        lab.wait_ms(100);
        lab.see_both("");
    }
    lab.model
}

#[test]
fn a_lesson_goes_through_its_steps() {
    let script = play(true).shared.script.clone().unwrap();
    let results: Vec<bool> = script.results.iter().map(|r| r.ok).collect();
    assert_eq!(results, [true; 5], "{:?}", script.results);
    assert_eq!((script.over(), script.tally()), (true, (1, 0)));
}

#[test]
fn a_wait_that_runs_out_ends_the_lesson_and_says_what_it_saw() {
    let script = play(false).shared.script.clone().unwrap();
    assert!(script.over());
    let last = script.results.last().unwrap();
    assert!(!last.ok && last.detail.contains("acked >= 1: it is 0"), "{last:?}");
}

/// The same messages produce the same model, which recordings rely on.
#[test]
fn the_model_is_a_function_of_its_messages() {
    assert_eq!(play(true), play(true));
}

#[test]
fn each_fault_is_logged_from_when_to_when() {
    let mut lab = Lab::with(None);
    lab.say("cut p s1");
    lab.done(1, Ok(Happened::Plain));
    lab.wait_ms(1_500);
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::State(NodeState::Frozen))));
    lab.say("heal p s1");
    lab.done(2, Ok(Happened::Plain));
    let log = &lab.model.first().fault_log;
    let kinds: Vec<(&str, bool)> = log.iter().map(|s| (s.kind.as_str(), s.to.is_some())).collect();
    assert_eq!(kinds, [("cut", true), ("frozen", false)]);
    let (from, to) = (log[0].from, log[0].to.unwrap());
    assert!((1_500..1_700).contains(&to.ms_since(from)), "{from:?} {to:?}");
    let report = replab::report::Report::of(lab.model.first()).faults;
    assert_eq!((report[1].what.as_str(), report[1].to_ms), ("s2 is frozen", None));
}

fn answer(node: &str, wal: u64) -> Answer {
    Answer { node: name(node), timeline: 1, wal: Lsn(wal) }
}

fn acts(effects: &[Effect]) -> Vec<&Act> {
    effects.iter().filter_map(|e| if let Effect::Run(_, act) = e { Some(act) } else { None }).collect()
}

/// A lab whose detector has seen every node healthy.
fn watched(rule: &str, setting: &str) -> Lab {
    let mut lab = Lab::with(None);
    lab.see_both(rule);
    assert!(matches!(lab.say(setting)[..], [Effect::Probe(Some(_))]));
    for (node, role) in [("p", Role::Primary), ("s1", Role::Standby), ("s2", Role::Standby)] {
        lab.msg(Msg::Probed(name(node), Probe::Answered { role, wal: Lsn(100), streams: true }));
    }
    lab
}

fn refuses(lab: &mut Lab) -> Vec<Effect> {
    lab.msg(Msg::Probed(name("p"), Probe::Refused("refused".into())))
}

/// p is seen to be down, and then to refuse.
fn dies(lab: &mut Lab) -> Vec<Effect> {
    lab.msg(Msg::Observed(Observation::Node(name("p"), Look::State(NodeState::Exited(Some(137))))));
    refuses(lab)
}

/// Both standbys have answered it.
fn asked_both(lab: &mut Lab, id: u64, s1: u64) -> Vec<Effect> {
    lab.done(id, Ok(Happened::StandbysPolled(vec![answer("s1", s1), answer("s2", 100)])))
}

/// A lesson of one step that does these; how that went.
fn one_step(step: &str, results: &[Result<Happened, String>]) -> bool {
    let mut lab = Lab::with(Some(&format!("title = \"T\"\nsummary = \"S\"\n[[step]]\n{step}\n")));
    for (id, result) in (1..).zip(results) {
        lab.done(id, result.clone());
    }
    lab.wait_ms(100);
    let script = lab.model.shared.script.clone().unwrap();
    assert!(script.over(), "{step}");
    script.results[0].ok
}

#[test]
fn what_is_to_be_refused_must_be_and_what_may_fail_may() {
    let (well, badly) = (Ok(Happened::Plain), Err("the node burns".to_owned()));
    for (step, results, wanted) in [
        ("do = \"raise s1\"", vec![], false),
        ("do = \"thaw s1\"\nrefused = \"not frozen\"", vec![], true),
        ("do = \"thaw s1\"\nrefused = \"on holiday\"", vec![], false),
        ("do = \"kill s1\"\nrefused = \"down already\"", vec![well.clone()], false),
        ("do = \"kill s1\"\nrefused = \"burns\"", vec![badly.clone()], true),
        ("do = [\"thaw s1\", \"kill s1\", \"kill s2\"]\nmay_fail = true", vec![badly, well], true),
    ] {
        assert_eq!(one_step(step, &results), wanted, "{step}");
    }
}

fn present(ranges: &[(u64, u64)]) -> NodeReading {
    let present = [(1, ranges.iter().copied().collect())].into();
    NodeReading::Rows { present, system_identifier: 7, marker: Some("lab".into()) }
}

/// s1 takes over from p under this rule (its own, from then on), and holds what these rows are.
fn taken_over(lab: &mut Lab, by: &str) {
    let id = lab.model.shared.next_op;
    lab.say(&format!("promote {by}"));
    lab.done(id, Ok(Happened::Promoted { timeline: 2, fork: None, names: String::new() }));
}

fn verdict(lab: &mut Lab, primary: &str, ranges: &[(u64, u64)]) -> &'static str {
    let id = lab.model.shared.next_op;
    lab.say("verify");
    lab.done(
        id,
        Ok(Happened::Verified(Reading { nodes: [(name(primary), present(ranges))].into(), ..Reading::default() })),
    );
    lab.model.first().verification.as_ref().unwrap().verdict.word()
}

const BOTH: [(&str, &str, u64); 2] = [("s1", "quorum", 100), ("s2", "quorum", 100)];

fn promised(lab: &Lab) -> u64 {
    replab::model::work::ledger::count(&lab.model.first().ledger.promised)
}
