//! `update`, driven by messages alone: the resulting state and effects.

mod archive;
mod by_hand;
mod causes;
mod elections;
mod faults;
mod guarantees;
mod handovers;
mod histories;
mod improvising;
mod names;
mod pauses;
mod recovery;
mod refusals;
mod rejoin;
mod repointing;
mod restore;
mod slots;
mod standby_status;
mod symptoms;

use insta::assert_snapshot;
use replab_cluster::LabStage;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::action::Action;
use replab_data::error_report::{ErrorKind, ErrorReport};
use replab_data::failover::{PollAnswer, Probe};
use replab_data::nodes::sample::{LogLine, NodeObservation, NodeState, Observation, Role, Sample, SenderRow};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::tone::Tone;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::WriterPulse;
use replab_data::{Lsn, OpId};
use replab_lab::messages::Msg;

use crate::support::journal::{HasJournal as _, failure_of, refusal_of, result_of};
use crate::support::simulated::{Lab, brought_up, journals, name, primary_with_rule, sender, standby};

impl Lab {
    fn open(script: Option<&str>) -> Self {
        Self::opened(2, script, 1 << 30)
    }

    fn with(script: Option<&str>) -> Self {
        let mut lab = Self::open(script);
        lab.finish_startup();
        lab.observe_both("");
        lab
    }

    fn observe_both(&mut self, rule: &str) {
        self.observe("p", primary(rule, &[("s1", "async", 100), ("s2", "async", 100)], 0));
        self.observe("s1", standby(100));
        self.observe("s2", standby(100));
    }
}

/// A primary at 100 with these standbys: name, sync_state, replayed.
fn primary(rule: &str, standbys: &[(&str, &str, u64)], waiting: usize) -> Sample {
    let row = |(name, sync, at): &(&str, &str, u64)| SenderRow {
        replay_lag_us: Some(500_000),
        ..sender(name, sync, *at, 1)
    };
    let mut sample = primary_with_rule(rule);
    sample.senders = standbys.iter().map(row).collect();
    sample.waiting = (0..waiting)
        .map(|n| crate::support::simulated::waiting(i32::try_from(n).unwrap(), 600))
        .collect();
    sample
}

#[test]
fn nothing_is_admitted_before_the_lab_is_up() {
    let mut lab = Lab::open(None);
    assert!(lab.command("kill p").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("kill p"));
    lab.done(0, Err("the disk is full".into()));
    assert!(matches!(lab.model.shared.stage, LabStage::Failed(_)));
    assert_snapshot!(journals());
}

#[test]
fn rule_without_remaining_standbys_is_reported_as_gone() {
    for (rule, names, tone) in [
        ("FIRST 1 (s2)", "", Tone::Warn),
        ("", "", Tone::Plain),
        ("ANY 1 (s1, s2)", "ANY 1 (s1)", Tone::Warn),
        ("FIRST 2 (s1, s2)", "FIRST 1 (s1)", Tone::Warn),
        ("FIRST 2 (s1, s2)", "FIRST 2 (s1, p)", Tone::Good),
    ] {
        let mut lab = Lab::with(None);
        lab.observe("p", primary(rule, &[("s1", "async", 100), ("s2", "sync", 100)], 0));
        lab.command("switchover s2");
        let id = lab.model.shared.next_op - 1;
        lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s2"))));
        let taken = HandoverResult {
            timeline: 2,
            fork: None,
            names: names.into(),
            missed: vec![],
            followed: vec![],
        };
        lab.done(id, Ok(OpOutput::HandedOver(taken)));
        assert_eq!(lab.tones(&result_of("switchover s2")), [tone], "{rule}");
    }
    assert_snapshot!(journals());
}

/// Our explanation precedes the server's message, so that a starting server isn't taken for a broken one.
#[test]
fn starting_server_is_reported_as_starting() {
    let refused = |message: &str| ErrorReport {
        output: None,
        kind: ErrorKind::Server("57P03".into()),
        message: format!("FATAL 57P03: {message}"),
    };
    for why in [
        refused("the database system is starting up"),
        refused("the database system is shutting down"),
        "port 53300 timed out".into(),
    ] {
        let mut lab = Lab::with(None);
        lab.observe("s1", standby(100));
        for _ in 0..30 {
            lab.wait_ms(100);
            lab.msg(Msg::Observed(Observation::Node(
                name("s1"),
                NodeObservation::Unreachable(why.clone()),
            )));
        }

        assert!(lab.has(EntryKind::Reachability(name("s1")), Tone::Warn));
    }
    assert_snapshot!(journals());
}

/// A server that was just started isn't expected to answer yet.
#[test]
fn just_started_server_raises_no_alert() {
    let mut lab = Lab::with(None);
    lab.observe("s1", standby(100));
    lab.state("s1", NodeState::Exited(Some(0)));
    lab.wait_ms(2_000);
    lab.state("s1", NodeState::Running);
    let refused = || NodeObservation::Unreachable("can't connect to 127.0.0.1:31491: Connection reset by peer".into());

    for (seconds, alarms) in [(4, false), (8, true)] {
        for _ in 0..seconds {
            lab.wait_ms(1_000);
            lab.msg(Msg::Observed(Observation::Node(name("s1"), refused())));
        }
        assert_eq!(
            lab.has(EntryKind::Reachability(name("s1")), Tone::Warn),
            alarms,
            "{}",
            lab.last_message()
        );
    }
}

/// A single value is what was asked for; "SELECT 1" would look like the answer to another question.
#[test]
fn single_value_result_is_shown() {
    let mut lab = Lab::with(None);
    for rows in [vec![vec![Some("42".to_owned())]], vec![vec![None]], vec![]] {
        lab.command("sql s2 SELECT 41 + 1");
        let result = SqlResult {
            columns: vec!["n".into()],
            rows,
            tag: "SELECT n".into(),
            ..SqlResult::default()
        };
        lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Sql(result)));
        assert_eq!(lab.last_kind(), result_of("sql s2 SELECT 41 + 1"));
    }
    assert_snapshot!(journals());
}

#[test]
fn waiting_commits_name_the_awaited_standbys() {
    let mut lab = Lab::with(None);
    let rule = "FIRST 1 (s1)";
    lab.command("sync first 1 (s1)");
    lab.done(1, Ok(OpOutput::Rule { names: rule.into() }));
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::State(NodeState::Frozen),
    )));
    lab.observe("p", primary(rule, &[("s1", "sync", 60), ("s2", "async", 100)], 8));
    assert_eq!(lab.model.first_group().commits_awaiting_standby().len(), 8);
    assert!(lab.has(EntryKind::BlockedCommits(8), Tone::Warn));
    assert!(
        lab.model
            .first_group()
            .sync_standby_countdown()
            .is_some_and(|c| c.on.as_str() == "s1" && c.left_ms() > Some(50_000))
    );
    assert!(lab.model.first_group().describe_rule().text.contains("s1 is silent"));
    lab.observe("p", primary(rule, &[("s1", "sync", 100), ("s2", "async", 100)], 0));
    assert!(lab.has(EntryKind::BlockedCommits(0), Tone::Good));
    assert_snapshot!(journals());
}

#[test]
fn rule_naming_an_unknown_standby_is_flagged() {
    let mut lab = Lab::with(None);
    let effects = lab.command("sync first 1 (standby1)");
    assert!(lab.has(EntryKind::UnknownNameInRule, Tone::Warn));
    assert!(
        matches!(effects[..], [Effect::Run(_, Action::ApplyRule { .. })]),
        "PostgreSQL accepts it, and so does the lab"
    );
    assert_snapshot!(journals());
}

#[test]
fn the_writer_follows_a_promotion_and_the_rule_does_not() {
    let mut lab = Lab::with(None);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("promote s1");
    let effects = lab.done(
        2,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        }),
    );

    assert!(
        effects
            .iter()
            .any(|e| matches!(e, Effect::Writer(plan) if plan.target == Some(name("s1"))))
    );
    assert_eq!(lab.last_kind(), result_of("promote s1"));
    assert_eq!(lab.model.first_group().primary, Some(name("s1")));
    assert!(lab.command("promote s1").is_empty() && lab.last_kind() == refusal_of("promote s1"));
    assert_snapshot!(journals());
}

#[test]
fn commits_left_by_a_promotion_are_not_reported_as_returning() {
    let mut lab = Lab::with(None);
    lab.observe(
        "p",
        primary("FIRST 1 (s1)", &[("s1", "sync", 60), ("s2", "async", 100)], 4),
    );
    assert!(lab.has(EntryKind::BlockedCommits(4), Tone::Warn));
    lab.command("promote s2");
    lab.done(
        1,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    lab.observe("s2", primary("", &[], 0));
    assert!(lab.has(EntryKind::CommitsLeftBehind, Tone::Warn));
    assert_eq!(lab.count(&EntryKind::BlockedCommits(0)), 0);
    assert_snapshot!(journals());
}

#[test]
fn standby_ahead_of_its_new_upstream_is_flagged_once() {
    let mut lab = Lab::with(None);
    lab.command("promote s2");
    lab.done(
        1,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    lab.command("follow s1 s2");
    lab.done(2, Ok(OpOutput::Plain));
    let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/D58450";

    for _ in 0..3 {
        let line = LogLine::new("LOG", text);
        lab.msg(Msg::Observed(Observation::Node(
            name("s1"),
            NodeObservation::Log(vec![line]),
        )));
    }

    assert_eq!(lab.count(&EntryKind::Diverged(name("s1"))), 1);

    // Repeated reports from its upstream don't mean that it follows, and positions in two histories can't be compared.
    lab.observe("s2", primary("", &[("s1", "async", 60)], 0));
    let status = lab
        .model
        .first_group()
        .replication_status()
        .into_iter()
        .find(|status| status.name.as_str() == "s1")
        .unwrap();

    assert_eq!(
        (status.link, status.behind, status.lag_us),
        (LinkStatus::Forked, None, None)
    );

    // Nor can they when it is down.
    lab.observe("s2", primary("", &[], 0));
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::State(NodeState::Exited(Some(0))),
    )));
    let status = lab
        .model
        .first_group()
        .standby_status(lab.model.first_group().node(&name("s1")).unwrap());
    assert_eq!((status.link, status.behind), (LinkStatus::Disconnected, None));
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::State(NodeState::Running),
    )));
    lab.observe("s2", primary("", &[("s1", "async", 60)], 0));
    lab.command("follow s1 s2");
    assert!(!lab.has(EntryKind::LinkState(name("s1")), Tone::Good));
    assert_snapshot!(journals());
}

/// Clients that connected meanwhile got a different message, and no server process was killed.
#[test]
fn failed_start_shows_the_server_log() {
    let mut lab = Lab::with(None);
    let state = |state| Msg::Observed(Observation::Node(name("s2"), NodeObservation::State(state)));
    lab.command("stop s2");
    lab.msg(state(NodeState::Exited(Some(0))));
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("start s2");
    lab.msg(state(NodeState::Running));
    let lines = [
        (
            "FATAL",
            "requested timeline 2 does not contain minimum recovery point 0/C837F0 on timeline 1",
        ),
        ("LOG", "startup process (PID 11354) exited with exit code 1"),
        ("LOG", "terminating any other active server processes"),
        ("FATAL", "the database system is in recovery mode"),
    ];

    let lines = lines.map(|(severity, text)| LogLine::new(severity, text));
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::Log(lines.into()),
    )));
    lab.msg(state(NodeState::Exited(Some(1))));
    lab.done(2, Err("s2 ended while it started".into()));
    assert!(lab.has(failure_of("start s2"), Tone::Bad));
    assert_eq!(lab.count(&EntryKind::Crash(name("s2"))), 0);
    let killed = "server process (PID 7) was terminated by signal 9: Killed";
    let line = LogLine::new("LOG", killed);
    lab.msg(Msg::Observed(Observation::Node(
        name("p"),
        NodeObservation::Log(vec![line]),
    )));
    assert!(lab.has(EntryKind::Crash(name("p")), Tone::Bad));
    let crash = lab.model.groups[0].fault_log.last().unwrap();
    assert_eq!((crash.kind.as_str(), crash.to), ("crash", Some(crash.from)));
    assert_snapshot!(journals());
}

/// Only the server's log says why writes fail: the journal repeats it, once until disk space is available again.
#[test]
fn full_disk_is_reported_as_cause_of_write_failures() {
    let mut lab = Lab::with(None);
    let full = "could not extend file \"base/16384/16389\": No space left on device";
    let fills = |lab: &mut Lab| {
        let line = LogLine::new("ERROR", full);
        lab.msg(Msg::Observed(Observation::Node(
            name("p"),
            NodeObservation::Log(vec![line]),
        )));
        lab.count(&EntryKind::DiskFull(name("p")))
    };
    assert_eq!((fills(&mut lab), fills(&mut lab)), (1, 1));
    lab.msg(Msg::Observed(Observation::Disk(Some(2 << 30))));
    assert_eq!(fills(&mut lab), 2);
}

/// The output of `archive_command` is in the same log.
#[test]
fn full_archive_is_no_full_data_disk() {
    let mut lab = Lab::with(None);
    let lines = vec![
        LogLine::new("", "cp: error writing '/dev/full': No space left on device"),
        LogLine::new("LOG", "archive command failed with exit code 1"),
    ];
    lab.msg(Msg::Observed(Observation::Node(name("p"), NodeObservation::Log(lines))));
    assert_eq!(lab.count(&EntryKind::DiskFull(name("p"))), 0);
}

#[test]
fn parallel_query_without_shared_memory_is_reported_once() {
    let mut lab = Lab::with(None);
    let error = "could not resize shared memory segment \"/PostgreSQL.1\" to 8 bytes: No space left on device";
    let lines = vec![LogLine::new("ERROR", error); 3];
    lab.msg(Msg::Observed(Observation::Node(name("p"), NodeObservation::Log(lines))));
    assert_eq!(lab.count(&EntryKind::SharedMemoryFull(name("p"))), 1);
}

#[test]
fn nothing_cancelled_is_no_warning() {
    let mut lab = Lab::with(None);
    lab.command("cancel");
    lab.done(1, Ok(OpOutput::Sessions(0)));
    assert_eq!(lab.last_kind(), result_of("cancel"));
    assert_snapshot!(journals());
}

#[test]
fn heal_reports_what_remains_and_continues_after_a_refusal() {
    let mut lab = Lab::with(None);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("promote s1");
    lab.done(
        2,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    assert!(lab.command("heal").is_empty());
    assert_eq!(lab.last_kind(), EntryKind::NotHealed);

    let mut lab = Lab::with(None);
    lab.command("cut p s1");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("freeze s2");
    lab.done(2, Ok(OpOutput::Plain));
    lab.msg(Msg::Observed(Observation::Engine(Some("no answer".into()))));
    let effects = lab.command("heal");
    assert!(matches!(effects[..], [Effect::Run(_, Action::Links(_))]), "{effects:?}");
    assert_eq!(lab.last_kind(), refusal_of("thaw s2"));
    assert_snapshot!(journals());
}

#[test]
fn writer_leaves_a_removed_node() {
    let mut lab = Lab::with(None);
    lab.command("target s2");
    lab.command("remove s2");
    let effects = lab.done(1, Ok(OpOutput::Plain));
    assert!(
        matches!(&effects[..], [Effect::Writer(plan)] if plan.target == Some(name("p"))),
        "{effects:?}"
    );
}

#[test]
fn reset_restores_the_writer_plan() {
    let mut lab = Lab::with(None);
    let first = lab.model.first_group().writer.plan.clone();
    for text in [
        "commit remote_apply",
        "clients 1",
        "pause",
        "target s1",
        "heartbeat off",
    ] {
        lab.command(text);
    }

    lab.command("reset");
    lab.done(1, Ok(brought_up([7])));
    assert_eq!(
        (&lab.model.first_group().writer.plan, lab.model.first_group().heartbeat),
        (&first, true)
    );
}

/// The faults that the last of these effects carries.
fn last_faults(effects: &[Effect]) -> String {
    match effects {
        [.., Effect::Run(_, Action::Links(links))] => links
            .faults()
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", "),
        other => format!("{other:?}"),
    }
}

const LESSON: &str = "title = \"T\"\nsummary = \"S\"\n\
    [[step]]\nsay = \"Hello\"\n[[step]]\ndo = \"freeze s1\"\n[[step]]\nwait = \"acked >= 1\"\nwithin = \"1s\"\n\
    [[step]]\nexpect = \"state(s1) = frozen\"\n[[step]]\ndo = \"thaw s2\"\nrefused = \"not frozen\"\n";

fn play(until_acked: bool) -> replab_lab::Lab {
    let mut lab = Lab::with(Some(LESSON));
    lab.done(1, Ok(OpOutput::Plain));
    if until_acked {
        let range = IdRange {
            client: 1,
            first: 1,
            last: 1,
        };
        lab.msg(Msg::Tried(vec![range]));
        lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        lab.msg(Msg::Pulse(WriterPulse::default()));
    }

    for _ in 0..30 {
        lab.wait_ms(100);
        lab.observe_both("");
    }
    lab.model
}

#[test]
fn a_lesson_goes_through_its_steps() {
    let script = play(true).script().cloned().unwrap();
    let results: Vec<bool> = script.playback.results.iter().map(|r| r.ok).collect();
    assert_eq!(results, [true; 5], "{:?}", script.playback.results);
    assert_eq!((script.is_over(), script.passed_and_failed_counts()), (true, (1, 0)));
}

#[test]
fn wait_timeout_ends_the_lesson_with_the_observed_value() {
    let script = play(false).script().cloned().unwrap();
    assert!(script.is_over());
    let last = script.playback.results.last().unwrap();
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
    lab.command("cut p s1");
    lab.done(1, Ok(OpOutput::Plain));
    lab.wait_ms(1_500);
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::State(NodeState::Frozen),
    )));
    lab.command("heal p s1");
    lab.done(2, Ok(OpOutput::Plain));
    let log = &lab.model.first_group().fault_log;
    let kinds: Vec<(&str, bool)> = log.iter().map(|s| (s.kind.as_str(), s.to.is_some())).collect();
    assert_eq!(kinds, [("cut", true), ("frozen", false)]);
    let from = log[0].from;
    let to = log[0].to.unwrap();
    assert!((1_500..1_700).contains(&to.ms_since(from)), "{from:?} {to:?}");
    let report = replab_report::Report::from_group(lab.model.first_group()).faults;
    assert_eq!((report[1].what.as_str(), report[1].to_ms), ("s2 is frozen", None));
}

pub(crate) fn answer(node: &str, wal: u64) -> PollAnswer {
    PollAnswer {
        node: name(node),
        timeline: 1,
        wal: Lsn(wal),
    }
}

fn actions(effects: &[Effect]) -> Vec<&Action> {
    effects
        .iter()
        .filter_map(|e| {
            if let Effect::Run(_, action) = e {
                Some(action)
            } else {
                None
            }
        })
        .collect()
}

/// A lab whose detector has seen every node healthy.
fn watched(rule: &str, setting: &str) -> Lab {
    let mut lab = Lab::with(None);
    lab.observe_both(rule);
    assert!(matches!(lab.command(setting)[..], [Effect::Probe(Some(_))]));
    for (node, role) in [("p", Role::Primary), ("s1", Role::Standby), ("s2", Role::Standby)] {
        lab.msg(Msg::Probed(
            name(node),
            Probe::Answered {
                role,
                wal: Lsn(100),
                streams: true,
            },
        ));
    }
    lab
}

fn refuses(lab: &mut Lab) -> Vec<Effect> {
    lab.msg(Msg::Probed(name("p"), Probe::Refused("refused".into())))
}

/// p is seen to be down, and then to refuse.
fn dies(lab: &mut Lab) -> Vec<Effect> {
    lab.msg(Msg::Observed(Observation::Node(
        name("p"),
        NodeObservation::State(NodeState::Exited(Some(137))),
    )));
    refuses(lab)
}

/// Both standbys have answered it.
fn asked_both(lab: &mut Lab, id: u64, s1: u64) -> Vec<Effect> {
    lab.done(
        id,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", s1), answer("s2", 100)])),
    )
}

/// A lesson of one step that does these; how that went.
fn one_step(step: &str, results: &[Result<OpOutput, String>]) -> bool {
    let mut lab = Lab::with(Some(&format!("title = \"T\"\nsummary = \"S\"\n[[step]]\n{step}\n")));
    for (id, result) in (1..).zip(results) {
        lab.done(id, result.clone());
    }
    lab.wait_ms(100);
    let script = lab.model.script().cloned().unwrap();
    assert!(script.is_over(), "{step}");
    script.playback.results[0].ok
}

#[test]
fn expected_refusals_and_allowed_failures_are_enforced() {
    let well = Ok(OpOutput::Plain);
    let badly = Err("the node burns".to_owned());
    for (step, results, wanted) in [
        ("do = \"raise s1\"", vec![], false),
        ("do = \"thaw s1\"\nrefused = \"not frozen\"", vec![], true),
        ("do = \"thaw s1\"\nrefused = \"on holiday\"", vec![], false),
        (
            "do = \"kill s1\"\nrefused = \"down already\"",
            vec![well.clone()],
            false,
        ),
        ("do = \"kill s1\"\nrefused = \"burns\"", vec![badly.clone()], true),
        (
            "do = [\"thaw s1\", \"kill s1\", \"kill s2\"]\nmay_fail = true",
            vec![badly, well],
            true,
        ),
    ] {
        assert_eq!(one_step(step, &results), wanted, "{step}");
    }
}

fn present(ranges: &[(u64, u64)]) -> NodeReading {
    let present = [(1, ranges.iter().copied().collect())].into();
    NodeReading::Rows {
        present,
        system_identifier: 7,
        marker: Some("lab".into()),
    }
}

/// s1 takes over from p under this rule (its own, from then on), and holds what these rows are.
fn taken_over(lab: &mut Lab, by: &str) {
    let id = lab.model.shared.next_op;
    lab.command(&format!("promote {by}"));
    lab.done(
        id,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
}

fn verdict(lab: &mut Lab, primary: &str, ranges: &[(u64, u64)]) -> &'static str {
    let id = lab.model.shared.next_op;
    lab.command("verify");
    lab.done(
        id,
        Ok(OpOutput::Verified(ClusterReading {
            nodes: [(name(primary), present(ranges))].into(),
            ..ClusterReading::default()
        })),
    );
    lab.model.first_group().verification.as_ref().unwrap().verdict.word()
}

/// How long a user's failover waits for a standby that answers samples, but not its poll.
const SLOW_STANDBY_GRACE_MS: u64 = 5_000;

const BOTH: [(&str, &str, u64); 2] = [("s1", "quorum", 100), ("s2", "quorum", 100)];

fn guaranteed(lab: &Lab) -> u64 {
    replab_data::work::write_ids::count_ids(&lab.model.first_group().ledger.guaranteed)
}
