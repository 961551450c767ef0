//! Plays each variant of the drills as a learner would. The other tests of `why` take these faults from the drills, too.

use replab_cluster::command::ShellLine;
use replab_control::diagnosis::status::NodeStatus;
use replab_lab::messages::Msg;
use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Step as LessonStep, StepKind};
use replab_report::learner::LearnerReport;

use super::screen;
use super::steps::{Step, append, run, type_in};
use crate::support::built_in::{script, script_of, shape_of, variants_of};
use crate::support::harness::Harness;
use crate::support::models::interactive;

pub(super) const STALE_REPLICA: &str = "72";
pub(super) const HANGING_COMMITS: &str = "73";
pub(super) const FILLING_DISK: &str = "74";
pub(super) const MISSING_ROWS: &str = "75";

/// For how long an untouched goal must stay unmet. That is longer than any goal has to hold.
const UNTOUCHED_MS: u64 = 4_000;

/// Errors that a start, a stop or a fault causes besides its deciding one.
const RELATED_ERRORS: [&str; 6] = [
    " 57P03 ",
    "due to administrator command",
    "contains errors",
    "archive command failed",
    "failed too many times",
    "duplicate key",
];

/// What the checklist says to do with the log: read its end, and its newest errors.
const READ_LOG: &str = "tail ~/server.log && grep -A 1 -E 'FATAL|ERROR|WARNING' ~/server.log | tail";

fn commands_in(steps: &[LessonStep]) -> Vec<Step> {
    let commands = steps.iter().flat_map(LessonStep::commands);
    commands.map(|command| Step::Do(command.to_string())).collect()
}

/// The commands that make the usual cluster like a drill's, and then break it in this way.
pub(super) fn fault_of(drill: &str, variant: &str) -> Vec<Step> {
    let steps = script_of(drill, variant).steps;
    let task = steps.iter().position(|step| step.kind_name() == "task").unwrap();
    let mut commands = match (drill, variant) {
        (FILLING_DISK, _) => run(&["archive on", "restart p"]),
        (_, "prepared-transaction") => ["s1", "s2", "p"]
            .into_iter()
            .flat_map(|node| append(node, "max_prepared_transactions = 2", "pg_ctl restart"))
            .collect(),
        _ => Vec::new(),
    };
    commands.extend(commands_in(&steps[..task]));
    commands
}

/// The commands of a drill's first step, which all its variants share.
pub(super) fn setup_of(drill: &str) -> Vec<Step> {
    commands_in(&replab_scenario::load(drill).unwrap().script.steps[..1])
}

/// The only suspicious evidence is the fault's own: no configuration file is pending, and each error in a log is about
/// the deciding fact.
async fn assert_no_false_lead(harness: &mut Harness, fact: &str) {
    let is_read = |model: LabModel| {
        let readings = &script(model).playback.goal.config_readings;
        !readings.is_empty()
            && readings
                .values()
                .all(|reading| matches!(reading.answer, Some((_, Ok(_)))))
    };
    harness.until_true("the configuration files", is_read).await;
    for (node, reading) in &script(harness.model()).playback.goal.config_readings {
        assert_eq!(reading.answer.clone().unwrap().1.unwrap(), "NULL", "{node}");
    }

    for node in harness.model().nodes.clone() {
        let log = harness.try_shell(node.name.as_str(), "cat ~/server.log").await.unwrap();
        let errors = log.lines().filter(|line| {
            ["WARNING:", "ERROR:", "FATAL:"]
                .iter()
                .any(|level| line.contains(level))
        });
        let false_leads: Vec<&str> = errors
            .filter(|line| !line.contains(fact) && !RELATED_ERRORS.iter().any(|text| line.contains(text)))
            .collect();
        assert!(false_leads.is_empty(), "{}: {false_leads:#?}", node.name);
    }
}

/// `fact` decides the case. The checklist must show it on `node`, and so must the variant's shortest way to the evidence.
async fn play(mut harness: Harness, (drill, variant): (&str, &str), (node, fact): (&str, &str)) {
    let played = interactive(script_of(drill, variant));
    let goal = played.goal_step_of_task(0);
    let solution = ShellLine::all_in(played.steps[goal].hints.last().unwrap());
    let StepKind::Say(evidence) = played.steps[goal + 3].kind.clone() else {
        panic!("the evidence follows the answer")
    };
    harness.listen();
    harness.session.lab.set_lesson(Some(played));
    harness
        .until_true("the task", |model| script(model).playback.at >= goal)
        .await;
    let is_read = |model: LabModel| {
        let readings = &script(model).playback.goal.readings;
        readings.iter().all(|reading| reading.answer.is_some())
    };
    harness.until_true("the goal's first reading", is_read).await;
    assert!(
        !script(harness.model()).is_goal_met(),
        "the symptom shows from the start"
    );

    // A variant has the name that `why` gives its cause.
    let untouched_until = harness.model().shared.now.plus_ms(UNTOUCHED_MS);
    let has_cause = |lab: &Lab| {
        let nodes = lab.status().nodes;
        let is_found = nodes
            .iter()
            .flat_map(NodeStatus::findings)
            .any(|found| found.cause.word() == variant);
        (is_found && lab.shared.now >= untouched_until).then_some(())
    };
    harness.until_lab("the cause", has_cause).await;
    assert!(script(harness.model()).has_open_task() && !script(harness.model()).is_goal_met());
    let drawn = screen(&harness);
    assert!(!drawn.contains("Cluster") && !drawn.contains('▲'), "{drawn}");

    let database = if drill == MISSING_ROWS && node == "p" {
        "shop"
    } else {
        ""
    };
    let checklist = format!("! pg_isready -q || psql -X -v ON_ERROR_STOP=1 -f ~/checks.sql {database} && {READ_LOG}");
    let output = harness.try_shell(node, &checklist).await.unwrap();
    println!("{output}");
    assert!(output.contains(fact), "the checklist lacks {fact}");

    let mut output = String::new();
    for line in ShellLine::all_in(&evidence) {
        output += &harness.try_shell(line.node.as_str(), &line.script).await.unwrap();
    }
    assert!(output.contains(fact), "the evidence lacks {fact}: {output}");

    assert_no_false_lead(&mut harness, fact).await;
    type_in(&mut harness, &solution).await;
    harness
        .until_true("the goal", |model| script(model).playback.at > goal)
        .await;
    let answer = script(harness.model()).question_at_step(goal + 1).unwrap().answer;
    harness.session.handle_message(Msg::Play(Playback::Answer(answer)));
    let report = LearnerReport::from_script(script(harness.model()), harness.model().shared.now);
    assert_eq!((report.points, report.max_points, report.hints), (2, 2, 0));

    // The debrief's figures for the shortest repair are those of the solution.
    let played = script(harness.model());
    let shortest = played.steps[goal + 4].shortest_repair.unwrap();
    let costs = &played.playback.costs;
    assert_eq!(
        (costs.restarts, costs.rebuilds, costs.failed_tests),
        (shortest.restarts, shortest.rebuilds, 0)
    );
    harness.close().await;
}

/// Declares a test for each variant, with tiers as in `everywhere!`.
macro_rules! cases {
    ($($name:ident $([$($tiers:tt)*])?: $variant:expr, $fact:expr;)*) => {
        /// The drills and the names of their variants.
        pub(super) const PLAYED: &[(&str, &str)] = &[$($variant,)*];
        $(async fn $name(harness: Harness) {
            play(harness, $variant, $fact).await;
        })*
        $(on_backends! { shape_of($variant.0); $name $([$($tiers)*])?; })*
    };
}

cases! {
    apply_delay [as_processes: Short]: (STALE_REPLICA, "apply-delay"), ("s1", "RecoveryApplyDelay");
    slot_missing: (STALE_REPLICA, "slot-missing"), ("s1", "\"standby_1\" does not exist");
    hba_no_entry: (STALE_REPLICA, "hba-no-entry"), ("s1", "no pg_hba.conf entry");
    wrong_password: (STALE_REPLICA, "wrong-password"), ("s1", "password authentication failed");
    wal_removed: (STALE_REPLICA, "wal-removed"), ("s1", "has already been removed");
    recovery_conflict: (STALE_REPLICA, "recovery-conflict"), ("s1", "RecoveryConflictSnapshot");
    no_replication_attribute: (HANGING_COMMITS, "no-replication-attribute"), ("s1", "to start ");
    unknown_setting: (HANGING_COMMITS, "unknown-setting"), ("s1", "wal_keep_segments");
    synchronous_rule: (HANGING_COMMITS, "synchronous-rule"), ("p", "FIRST 1 (standby1)");
    waits_for_replay: (HANGING_COMMITS, "waits-for-replay"), ("s1", "RecoveryApplyDelay");
    lock_on_the_primary: (HANGING_COMMITS, "lock"), ("p", "idle in transaction");
    prepared_transaction: (HANGING_COMMITS, "prepared-transaction"), ("p", "payment-4711");
    archive_command_fails [as_processes: Short]: (FILLING_DISK, "archive-command-fails"), ("p", "/mnt/server/archivedir");
    archiver_ends: (FILLING_DISK, "archiver-ends"), ("p", "wal-upload");
    archive_command_missing: (FILLING_DISK, "archive-command-missing"), ("p", "archive_mode enabled, yet");
    connection_refused: (FILLING_DISK, "connection-refused"), ("s1", "Connection refused");
    slot_inactive: (FILLING_DISK, "slot-inactive"), ("p", "old_feed");
    archive_command_hangs: (FILLING_DISK, "archive-command-hangs"), ("p", "ArchiveCommand");
    column_missing: (MISSING_ROWS, "column-missing"), ("x", "missing replicated column");
    table_missing: (MISSING_ROWS, "table-missing"), ("x", "\"public.tags\" does not exist");
    duplicate_key [as_processes: Short]: (MISSING_ROWS, "duplicate-key"), ("x", "already exists");
    subscription_not_refreshed: (MISSING_ROWS, "subscription-not-refreshed"), ("p", "tags");
    lock_on_the_subscriber: (MISSING_ROWS, "lock"), ("x", "export");
    subscription_disabled: (MISSING_ROWS, "subscription-disabled"), ("x", "sub     | f");
}

#[lab_test(ci)]
fn every_variant_is_played() {
    for drill in [STALE_REPLICA, HANGING_COMMITS, FILLING_DISK, MISSING_ROWS] {
        for variant in variants_of(drill) {
            assert!(PLAYED.contains(&(drill, &variant)), "{drill}: {variant}");
        }
    }
}

on_backends! { shape_of(STALE_REPLICA);
    drill_without_a_test_still_counts_the_writes;
}

async fn drill_without_a_test_still_counts_the_writes(mut harness: Harness) {
    let mut played = script_of(STALE_REPLICA, "apply-delay");
    let goal = played.goal_step_of_task(0);
    played.steps[goal].experiments.clear();
    played.interactive = true;
    harness.session.lab.set_lesson(Some(played.into()));
    harness
        .until_true("the task", |model| script(model).has_open_task())
        .await;

    harness.try_command("sync off").await.unwrap_err();
    harness.command("shell p psql -c 'DELETE FROM replab.writes'").await;
    harness
        .command("shell s1 psql -c 'ALTER SYSTEM RESET recovery_min_apply_delay' -c 'SELECT pg_reload_conf()'")
        .await;

    harness.until_true("the end", |model| script(model).is_over()).await;
    let played = script(harness.model());
    assert!(played.playback.mistake.is_some());
    assert_eq!(LearnerReport::from_script(played, harness.model().shared.now).points, 0);
    harness.close().await;
}
