//! The causes of problems: which error of the log explains what, and when the journal reports it.

use insta::assert_snapshot;
use replab_cluster::command::WhyCommand;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::log::known_errors::KNOWN_ERRORS;
use replab_data::log::logged_errors::Activity;
use replab_data::nodes::sample::{LogOrigin, ServerProcess};
use replab_data::tone::Tone;
use replab_ui::windows::why::WhyWindow;

use super::by_hand::{following, lab};
use super::*;
use crate::support::journal::{HasJournal as _, finding, result_of};
use crate::support::screen::{picture, view};
use crate::support::simulated::journals;

const NO_ENTRY: &str = "could not connect to the primary server: connection to server at \"127.0.0.1\", port 5432 failed: \
    FATAL:  no pg_hba.conf entry for replication connection from host \"127.0.0.1\", user \"replab_repl\", no encryption";
const NO_SLOT: &str = "could not start WAL streaming: ERROR:  replication slot \"one\" does not exist";
const STARTING: &str = "starting PostgreSQL 18.1";
const TARGET_NOT_REACHED: &str = "recovery ended before configured recovery target was reached";

fn notice(text: &str) -> LogLine {
    LogLine::new("LOG", text)
}

fn fatal(process: ServerProcess, text: &str) -> LogLine {
    let sqlstate = Some("XX000".to_owned());
    LogLine {
        origin: Some(LogOrigin { process, sqlstate }),
        ..LogLine::new("FATAL", text)
    }
}

impl Lab {
    fn logs(&mut self, node: &str, lines: impl Into<Vec<LogLine>>) {
        let lines = NodeObservation::Log(lines.into());
        self.msg(Msg::Observed(Observation::Node(name(node), lines)));
    }

    /// For this long s1 isn't connected, and logs this error twice a second.
    fn refuse_s1(&mut self, error: &str, ms: u64) {
        for quarter in 0..ms / 250 {
            if quarter % 2 == 0 {
                self.logs("s1", [fatal(ServerProcess::WalReceiver, error)]);
            }
            self.observe("p", primary("", &[("s2", "async", 100)], 0));
            self.observe("s1", following("p", "s1", 100));
            self.wait_ms(250);
        }
    }

    fn problems(&self, node: &str) -> Vec<Diagnosis> {
        let mut nodes = self.model.status().nodes.into_iter();
        nodes.find(|status| status.name == name(node)).unwrap().problems
    }

    fn causes(&self, node: &str) -> Vec<String> {
        self.problems(node)
            .into_iter()
            .map(|problem| problem.cause.to_string())
            .collect()
    }
}

fn healthy_lab() -> Lab {
    let lab = lab("", ["s1", "s2"]);
    assert!(lab.model.status().healthy);
    lab
}

#[test]
fn cause_is_reported_within_two_seconds_and_again_only_when_it_changes() {
    let mut lab = healthy_lab();
    lab.refuse_s1(NO_ENTRY, 1_500);
    assert_eq!(lab.count_findings("s1"), 1);

    lab.refuse_s1(&NO_ENTRY.replace("5432", "6543"), 60_000);
    assert_eq!(lab.count_findings("s1"), 1);

    lab.refuse_s1(NO_SLOT, 250);
    assert_eq!(lab.last_kind(), finding("s1", Symptom::NotConnected));

    for _ in 0..10 {
        lab.refuse_s1(NO_ENTRY, 500);
        lab.refuse_s1(NO_SLOT, 500);
    }
    assert_eq!(lab.count_findings("s1"), 3, "errors that alternate");
    assert_snapshot!(journals());
}

#[test]
fn unknown_error_is_quoted_with_its_detail() {
    let mut lab = healthy_lab();
    lab.refuse_s1("the moon is full", 250);
    lab.logs("s1", [LogLine::new("DETAIL", "It rose at six.")]);
    lab.wait_ms(1_000);

    assert_eq!(lab.last_kind(), finding("s1", Symptom::NotConnected));
    let problem = &lab.problems("s1")[0];
    assert_eq!(problem.cause.word(), "other-error");
    assert_eq!(problem.evidence, ["FATAL: the moon is full", "DETAIL: It rose at six."]);
    assert_snapshot!(journals());
}

#[test]
fn error_that_the_lab_has_caused_is_not_reported() {
    let mut lab = healthy_lab();
    lab.command_ok("refuse p s1");
    lab.refuse_s1(
        "could not connect to the primary server: failed: Connection refused",
        3_000,
    );
    assert_eq!(lab.causes("s1"), ["link-fault"]);
    assert!(lab.badges().is_empty());

    lab.command_ok("heal");
    lab.wait_ms(2_000);
    assert_eq!(lab.count_findings("s1"), 0);
}

#[test]
fn error_is_forgotten_once_the_standby_streams() {
    let mut lab = healthy_lab();
    lab.refuse_s1(NO_ENTRY, 500);
    lab.wait_ms(1_000);
    lab.observe("p", primary("", &[("s1", "async", 100), ("s2", "async", 100)], 0));
    lab.observe("s1", following("p", "s1", 100));
    assert_eq!(lab.problems("s1"), []);

    lab.observe("p", primary("", &[("s2", "async", 100)], 0));
    assert_eq!(lab.causes("s1"), ["unknown"]);
}

#[test]
fn error_about_an_old_slot_name_does_not_explain_the_new_one() {
    let mut lab = healthy_lab();
    lab.refuse_s1(NO_SLOT, 500);
    assert_eq!(lab.causes("s1"), ["slot-missing"]);

    let mut sample = following("p", "s1", 100);
    sample.setup.as_mut().unwrap().source.as_mut().unwrap().slot = Some("two".to_owned());
    lab.observe("s1", sample);
    assert_eq!(lab.causes("s1"), ["unknown"]);
}

#[test]
fn problem_that_returns_is_reported_again() {
    let mut lab = healthy_lab();
    for count in 1..=2 {
        lab.refuse_s1(NO_ENTRY, 1_500);
        assert_eq!(lab.count_findings("s1"), count);

        lab.wait_ms(1_000);
        lab.observe("p", primary("", &[("s1", "async", 100), ("s2", "async", 100)], 0));
        lab.observe("s1", following("p", "s1", 100));
        lab.settle();
    }
}

/// The log and the states come on different ways, so the lab may learn of them in any order.
#[test]
fn failed_start_after_a_stop_is_not_a_clean_stop() {
    let stop = [
        notice("received fast shutdown request"),
        notice("database system is shut down"),
    ];
    let start = [notice(STARTING), fatal(ServerProcess::Startup, TARGET_NOT_REACHED)];
    for order in [
        "stop down start",
        "stop start down",
        "down stop start",
        "stop down up start down",
    ] {
        let mut lab = healthy_lab();
        for event in order.split(' ') {
            match event {
                "stop" => lab.logs("s1", stop.clone()),
                "start" => lab.logs("s1", start.clone()),
                "up" => lab.state("s1", NodeState::Running),
                _ => lab.state("s1", NodeState::Exited(None)),
            }
        }
        lab.wait_ms(100);
        lab.wait_ms(2_000);

        assert!(lab.has(EntryKind::Exited(name("s1")), Tone::Warn), "{order}");
        assert_eq!(lab.count_findings("s1"), 1, "{order}");
        assert_eq!(lab.causes("s1"), ["target-not-reached"], "{order}");
    }
    assert_snapshot!(journals());
}

#[test]
fn error_of_an_earlier_run_or_of_a_second_server_explains_nothing() {
    let mut lab = healthy_lab();
    lab.logs(
        "s1",
        [fatal(ServerProcess::Startup, TARGET_NOT_REACHED), notice(STARTING)],
    );
    lab.logs(
        "s2",
        [fatal(
            ServerProcess::Postmaster,
            "lock file \"postmaster.pid\" already exists",
        )],
    );
    lab.logs("p", [fatal(ServerProcess::Other, "password authentication failed")]);
    lab.wait_ms(250);
    lab.observe("s2", following("p", "s2", 100));

    for node in ["p", "s1", "s2"] {
        lab.state(node, NodeState::Exited(None));
        assert_eq!(lab.causes(node), ["unknown"], "{node}");
    }
}

#[test]
fn standby_that_streams_and_does_not_replay_is_not_healthy() {
    let mut lab = healthy_lab();
    for step in 0..14 {
        assert_eq!(lab.problems("s1"), [], "after {step} samples");
        let sample = Sample {
            replayed: Some(Lsn(100)),
            ..following("p", "s1", 200 + step)
        };
        lab.wait_ms(240);
        lab.observe("s1", sample);
    }

    assert_eq!(lab.badges(), ["s1 isn't replaying"]);
}

#[test]
fn name_that_needs_quotes_is_never_put_into_a_command() {
    for role in ["x'); DROP TABLE t; --", "$(reboot)", "a b", "Mixed", "-x"] {
        let mut lab = healthy_lab();
        lab.refuse_s1(
            &format!("could not connect to the primary server: FATAL:  role \"{role}\" is not permitted to log in"),
            250,
        );
        let problem = &lab.problems("s1")[0];
        assert!(
            problem.explanation.contains(role) && problem.fix.is_empty(),
            "{problem:?}"
        );
    }
}

#[test]
fn explanations_have_only_holes_that_can_be_filled() {
    for row in KNOWN_ERRORS {
        for hole in row
            .explanation
            .split('{')
            .skip(1)
            .filter_map(|part| part.split_once('}'))
        {
            let hole = format!("{{{}}}", hole.0);
            let is_in_patterns = !row.patterns.is_empty() && row.patterns.iter().all(|text| text.contains(&hole));
            let is_own_subscription = row.activity == Activity::Apply && hole == "{subscription}";
            assert!(
                is_in_patterns || is_own_subscription || ["{node}", "{upstream}"].contains(&&*hole),
                "{}: {hole}",
                row.name
            );
        }
    }
}

#[test]
fn why_shows_state_evidence_explanation_and_next_step() {
    let mut lab = healthy_lab();
    lab.command("why s1");
    assert_eq!(lab.last_kind(), result_of("why s1"));

    lab.refuse_s1(NO_ENTRY, 1_500);
    lab.command("heal");
    assert_eq!(lab.last_kind(), result_of("heal"));
    lab.command("why");
    assert_eq!(lab.last_kind(), result_of("why"));

    let mut view = view();
    view.windows.push(Box::new(WhyWindow::new(WhyCommand::Cluster)));
    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("why_{width}x{height}"),
            picture(&lab.model, &view, (width, height))
        );
    }
    assert_snapshot!(journals());
}

#[test]
fn task_hides_causes_until_why_is_asked_and_that_counts_as_one_hint() {
    for (field, hints) in [("", 1), ("reveals_causes = true", 0)] {
        let mut lab = healthy_lab();
        let lesson = format!("[[step]]\ntask = \"Repair s1\"\ngoal = [\"acked >= 9\"]\n{field}");
        let mut script = crate::support::lesson_lab::Lab::live(&lesson, true).script().clone();
        script.learner.attempt = None;
        lab.model.set_lesson(Some(script));

        lab.refuse_s1(NO_ENTRY, 3_000);
        assert_eq!(lab.has(finding("s1", Symptom::NotConnected), Tone::Warn), hints == 0);
        assert_eq!(picture(&lab.model, &view(), (160, 45)).contains("pg_hba"), hints == 0);

        lab.command("why s1");
        lab.command("why");
        assert!(lab.mentions("pg_hba.conf"));
        let script = lab.model.script().unwrap();
        let recorded: usize = script.step_records().map(|(_, record)| record.hints).sum();
        assert_eq!((script.playback.hints_taken, recorded), (hints, hints));
    }
}

#[test]
fn lab_that_is_starting_is_not_healthy() {
    assert!(!Lab::open(None).model.status().healthy);
}

#[test]
fn a_file_that_has_to_be_corrected_by_hand_leads_to_a_start() {
    for (error, leads_to_start) in [
        (r#"using recovery command file "recovery.conf" is not supported"#, true),
        (TARGET_NOT_REACHED, false),
    ] {
        let mut lab = healthy_lab();
        lab.state("s1", NodeState::Exited(None));
        lab.logs("s1", [notice(STARTING), fatal(ServerProcess::Startup, error)]);
        lab.wait_ms(2_000);
        let explanation = &lab.problems("s1")[0].explanation;
        assert_eq!(explanation.contains("`pg_ctl start`"), leads_to_start, "{explanation}");
    }
}
