//! Tells the cluster what the lesson allows and hides.

use replab_cluster::Shared;
use replab_cluster::lesson_policy::{AllowedCommands, Disclosure, LessonPolicy};
use replab_data::Stamp;
use replab_data::experiment::Experiment;

use crate::script::{RepairTest, Script, StepProgress};

/// All that the policy depends on, and that changes while a lesson plays by itself. It is much cheaper to compare than
/// the policy is to derive, because that searches the steps.
#[derive(PartialEq)]
pub struct PlaybackPosition {
    step: usize,
    progress: StepProgress,
    test: RepairTest,
    action_started_at: Stamp,
}

impl PlaybackPosition {
    pub fn of(lesson: &Script) -> Self {
        let playback = &lesson.playback;
        Self {
            step: playback.at,
            progress: playback.progress.clone(),
            test: RepairTest::clone(&playback.goal.test),
            action_started_at: playback.action_started_at,
        }
    }
}

/// Brings the cluster's [`LessonPolicy`] up to date. If the learner has asked `why` since the last call, the lesson
/// counts that as a hint first.
pub fn update_policy(lesson: Option<&mut Script>, shared: &mut Shared) {
    let was_asked_why = shared.lesson.was_asked_why;
    shared.lesson = lesson.map_or_default(|lesson| {
        if was_asked_why {
            lesson.record_why();
        }
        policy_of(lesson)
    });
}

fn policy_of(lesson: &Script) -> LessonPolicy {
    let disclosure = lesson.disclosure();
    let test = &lesson.playback.goal.test;
    let is_testing = test.running.is_some() && test.result.is_none();

    // This much also applies while the learner has left the lesson for the sandbox.
    let lasting = LessonPolicy {
        is_loaded: true,
        limits_learner_sql: lesson.limits_learner_sql,
        has_consent: lesson.has_consent,
        allowed_commands: allowed_commands(lesson, disclosure),
        expects_sql_error: lesson.expects_sql_error(),
        is_restarting_for_test: is_testing && lesson.next_experiment().is_some_and(Experiment::is_restart),
        leaves_writes_unmarked: !lesson.highlights_own_row(),
        disclosure: Disclosure {
            hides_causes: disclosure.hides_causes,
            hides_diagnosis: disclosure.hides_causes,
            ..Disclosure::default()
        },
        hidden_entries: lesson.hidden_journal_entries(),
        ..LessonPolicy::default()
    };
    if lesson.playback.is_suspended {
        return lasting;
    }

    let expected = lesson.expected_command();
    LessonPolicy {
        is_playing: true,
        expected_session: expected.and_then(|command| command.sql()?.session.clone()),
        is_retrying_statement: lesson.is_retrying(),
        is_about_own_row: lesson.is_about_own_row(),
        action_started_at: lesson.playback.action_started_at,
        disclosure,
        ..lasting
    }
}

fn allowed_commands(lesson: &Script, disclosure: Disclosure) -> AllowedCommands {
    // In homework, leaving the lesson doesn't lift a task's restriction.
    let applies = !lesson.playback.is_suspended || lesson.hand_in.is_some();
    let is_learners_attempt = lesson.is_interactive() && !lesson.playback.showing_solution;
    let is_shell_only = lesson.current_step().is_some_and(|step| step.shell_only);

    if !(applies && is_learners_attempt && is_shell_only) {
        AllowedCommands::All
    } else if disclosure.hides_panels {
        AllowedCommands::OnlyByHand
    } else {
        AllowedCommands::NoShortcuts
    }
}
