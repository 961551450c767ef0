//! The only place where the model changes: it passes each message to the module that handles it.

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::decisions::{Decision, Decisions};
use replab_cluster::effect::Effect;
use replab_cluster::failover::{poll_standbys, promotion};
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::nodes::{disk, watch};
use replab_cluster::state::initial_state;
use replab_cluster::work::{marked_write, readers, write_results};
use replab_cluster::{ModelMut, wording};
use replab_control::commands::effects::inverse;
use replab_control::commands::routing::{request_command, require_target, resolve_primary};
use replab_control::commands::{admit, member, trace};
use replab_data::nodes::sample::Observation;
use replab_data::outcome::{Milestone, OpOutcome, OpOutput};
use replab_data::tone::Tone;
use replab_data::work::comparison;
use replab_data::{OpId, Stamp};
use replab_lesson::playing;
use replab_lesson::policy::PlaybackPosition;
use replab_lesson::script::Script;

use crate::Lab;
use crate::messages::{LabConfig, Msg};
use crate::update::derive::MessageRate;

mod derive;
mod follow;
mod log_lines;
mod observations;
mod outcomes;
mod psql;
mod routing;

/// The operations that a command has started, or why it is refused. One that is done at once has none.
pub type Submitted = Result<Vec<OpId>, String>;

/// What follows from a message.
#[derive(Debug)]
pub struct Applied {
    pub effects: Vec<Effect>,
    /// What the lab has decided. It is empty if recorded decisions were followed.
    pub decisions: Vec<Decision>,
    /// The answer to a [`Msg::Command`].
    pub submitted: Option<Submitted>,
}

/// Applies what happened at `at`, and returns the work that follows.
pub fn update(lab: &mut Lab, at: Stamp, msg: Msg) -> Vec<Effect> {
    apply(lab, at, msg, None).effects
}

/// Applies what happened at `at`. The lab follows the `recorded` decisions, or makes its own if that is None.
pub fn apply(lab: &mut Lab, at: Stamp, msg: Msg, recorded: Option<Vec<Decision>>) -> Applied {
    lab.shared.decisions = recorded.map_or_else(Decisions::default, Decisions::following);
    lab.advance_clock(at);
    lab.shared.record_writes_of_commands();
    // A revision renumbers the scores, so it comes before they are compared.
    if let Msg::Revise(revision) = &msg {
        lab.edit_lesson(|lesson| lesson.revise(revision, at));
    }
    let scores_before = follow::scores_of(lab);
    let position_before = lab.lesson.as_ref().map(PlaybackPosition::of);
    let rate = MessageRate::of(&msg);

    let mut submitted = None;
    let effects = dispatch(lab, msg, &mut submitted);
    if rate == MessageRate::Rare {
        lab.update_lesson_policy();
    }
    let effects = derive::follow_changes(lab, rate, effects);
    follow::decide_scores(lab, scores_before);
    let has_lesson_moved = lab.lesson.as_ref().map(PlaybackPosition::of) != position_before;
    if rate == MessageRate::Rare || has_lesson_moved || lab.shared.lesson.was_asked_why {
        lab.update_lesson_policy();
    }

    Applied {
        effects,
        decisions: std::mem::take(&mut lab.shared.decisions).into_made(),
        submitted,
    }
}

fn dispatch(lab: &mut Lab, msg: Msg, submitted: &mut Option<Submitted>) -> Vec<Effect> {
    match msg {
        Msg::Open(opening) => open(lab, *opening),
        Msg::Command(command, origin) => {
            let (answer, effects) = on_command(lab, command, origin);
            *submitted = Some(answer);
            effects
        }
        Msg::Watched(id, answers) => watch::on_answers(lab, id, answers),
        Msg::Found(id, node, is_found) => marked_write::on_answer(lab, id, node, is_found),
        Msg::RowsChecked(sides, progress) => {
            lab.shared.on_check_progress(&sides, progress);
            Vec::new()
        }
        Msg::Play(key) => {
            playing::handle_playback_key(&mut lab.lesson, &mut lab.cluster, key);
            Vec::new()
        }
        Msg::Resume(_) | Msg::Queried(..) | Msg::WatchRead(..) | Msg::ShellTyping | Msg::Tested(..) => {
            pass_to_lesson(lab, msg)
        }
        Msg::Revise(_) | Msg::Slept(_) => Vec::new(),
        Msg::ShellOpened => {
            lab.shared.record_users_access();
            pass_to_lesson(lab, msg)
        }
        Msg::Psql(connection, event) => psql::on_event(lab, connection, event),
        Msg::ShellSkipsFlush => {
            lab.shared.other_writers.has_shell_skipped_flush = true;
            Vec::new()
        }
        Msg::ShellActivity(ref busy_shell) => {
            lab.shared.other_writers.has_open_shell = busy_shell.is_some();
            lab.shared.record_other_writer();
            pass_to_lesson(lab, msg)
        }
        Msg::Observed(Observation::Disk(free)) => disk::record_free_space(lab, free),
        Msg::Of(group, msg) if group < lab.group_count() => pass_to_group(lab, group, *msg),
        Msg::Done(
            id,
            OpOutcome {
                result: Ok(up @ OpOutput::BroughtUp { .. }),
                steps,
            },
        ) => {
            let outcome = OpOutcome {
                result: Ok(up.clone()),
                steps,
            };
            let mut effects = pass_to_group(lab, 0, Msg::Done(id, outcome));
            for group in 1..lab.group_count() {
                effects.extend(lab.with_group(group, |model| model.reset_state(&up)));
            }
            effects
        }
        msg @ (Msg::Observed(_)
        | Msg::Tried(_)
        | Msg::CommitLevel(_)
        | Msg::Wrote(_)
        | Msg::Marked(_)
        | Msg::Pulse(_)
        | Msg::Reads(_)
        | Msg::Phase(..)
        | Msg::Reached(..)
        | Msg::Probed(..)
        | Msg::FirstAck(_)
        | Msg::SessionEnded(..)
        | Msg::OtherSlots(..)
        | Msg::Graded(..)
        | Msg::Shop(_)
        | Msg::Done(..)
        | Msg::Of(..)
        | Msg::Tick
        | Msg::Stalled(_)) => {
            let groups = routing::affected_groups(lab, &msg);
            // The last group takes the message itself, so a lab of one group copies nothing.
            let copies = std::iter::repeat_n(msg, groups.len());
            let by_group = groups.into_iter().zip(copies);
            by_group
                .flat_map(|(group, msg)| pass_to_group(lab, group, msg))
                .collect()
        }
    }
}

/// Sets the lab up as its first message says, and starts bring-up.
fn open(lab: &mut Lab, config: LabConfig) -> Vec<Effect> {
    lab.set_lesson(config.script.map(Script::from));
    let shared = &mut lab.shared;
    shared.old_rules = config.old_rules.unwrap_or_default();
    shared.lab = config.lab;
    shared.runtime = config.runtime;
    shared.source = config.source;
    shared.read_only = config.read_only;
    shared.disk_floor = config.disk_floor;
    shared.dumps.directory = config.dump_directory;
    shared.topology = config.topology;
    initial_state::start_bring_up(lab, config.writer, config.readers.as_ref())
}

/// The lesson only stores these messages. It acts on them when it is advanced.
fn pass_to_lesson(lab: &mut Lab, msg: Msg) -> Vec<Effect> {
    let Lab {
        cluster,
        lesson: Some(lesson),
    } = lab
    else {
        return Vec::new();
    };

    let now = cluster.shared.now;
    #[expect(clippy::wildcard_enum_match_arm, reason = "`dispatch` lists all messages")]
    match msg {
        Msg::Resume(bookmark) => playing::resume_at_bookmark(lesson, cluster, &bookmark),
        Msg::Queried(run, answer) if !lesson.playback.is_suspended => playing::on_goal_answer(lesson, now, run, answer),
        Msg::WatchRead(asked_at, read) if !lesson.playback.is_suspended => {
            playing::on_watch_read(lesson, cluster, asked_at, &read);
        }
        Msg::ShellOpened => playing::on_shell_opened(lesson),
        Msg::ShellTyping => playing::on_shell_typing(lesson, now),
        Msg::ShellActivity(busy_shell) => playing::on_shell_activity(lesson, now, busy_shell),
        Msg::Tested(run, result) => playing::on_test_result(lesson, run, result),
        _ => {}
    }
    Vec::new()
}

fn pass_to_group(lab: &mut Lab, group: usize, msg: Msg) -> Vec<Effect> {
    let Lab { cluster, lesson } = lab;
    cluster.with_group(group, |model| apply_to_group(model, lesson.as_mut(), msg))
}

/// Starts a command, or logs why it is refused.
fn on_command(lab: &mut Lab, command: Command, origin: CommandOrigin) -> (Submitted, Vec<Effect>) {
    let is_from_exam = lab.shared.is_from_exam(origin);
    let resolved = resolve_primary(lab.cluster.first_group(), &command);
    let command = resolved.clone().unwrap_or(command);
    let undo = inverse(&command, lab.cluster.first_group());
    let is_from_learner = origin != CommandOrigin::Lab && !is_from_exam;
    let allowed = if is_from_learner {
        admit::check_task_allows(&lab.shared, &command)
    } else {
        Ok(())
    };
    let verdict = allowed.and(resolved).and_then(|command| require_target(lab, &command));
    let allowed = decide_refusal(&mut lab.shared.decisions, verdict);

    let (answer, mut effects) = match allowed.and_then(|()| request_command(lab, command.clone(), origin)) {
        Ok((ops, effects)) => {
            lab.update_lesson_policy();
            if !is_from_exam && let Some(lesson) = &mut lab.lesson {
                playing::on_user_command(lesson, &mut lab.cluster, &command, &ops, undo);
            }
            (Ok(ops), effects)
        }
        Err(why) => {
            lab.shared.add_entry(
                JournalEntry::new(
                    EntryKind::CommandRefused(command.clone()),
                    Tone::Bad,
                    format!("{command}: {why}"),
                )
                .by(origin.into()),
            );
            (Err(why), Vec::new())
        }
    };

    if is_from_learner && let Some(lesson) = &mut lab.lesson {
        playing::record_learners_command(lesson, lab.cluster.shared.now, &command, answer.is_err());
    }
    if let CommandOrigin::External(number) = origin {
        effects.push(Effect::Answer(number, answer.clone()));
    }
    (answer, effects)
}

/// Decides whether a command is refused before any group is asked.
fn decide_refusal(decisions: &mut Decisions, verdict: Result<(), String>) -> Result<(), String> {
    let proposal = match (verdict, decisions.next_recorded()) {
        (Err(why), _) => Decision::Refused(why),
        (Ok(()), Some(recorded @ Decision::Refused(_))) => recorded.clone(),
        (Ok(()), _) => return Ok(()),
    };
    match decisions.decide(proposal) {
        Some(Decision::Refused(why)) => Err(why),
        _ => Ok(()),
    }
}

fn apply_to_group(model: &mut ModelMut, lesson: Option<&mut Script>, msg: Msg) -> Vec<Effect> {
    match msg {
        Msg::Observed(observation) => observations::on_observation(model, observation),
        Msg::Tried(ranges) => write_results::on_attempts(model, &ranges),
        Msg::Wrote(answers) => {
            let target = model.group.writer.plan.target.as_ref();
            model.group.incidents.record_answers(model.shared.now, &answers, target);
            write_results::on_acks(model, &answers)
        }
        Msg::CommitLevel(level) => {
            model.writer.acked_level = Some(level);
            Vec::new()
        }
        Msg::Marked(id) => marked_write::on_sent(model, id),
        Msg::Pulse(pulse) => write_results::record_writer_metrics(model, pulse),
        Msg::Reads(pulse) => {
            readers::on_pulse(model, pulse);
            Vec::new()
        }
        Msg::Phase(node, text) => observations::record_operation_phase(model, node.as_ref(), text),
        Msg::Reached(id, Milestone::Counted(only)) => {
            member::report_stranded_rows(model, id, &only);
            Vec::new()
        }
        Msg::Reached(_, Milestone::Dumped(node, result)) => {
            model.shared.record_dump(&node, result);
            Vec::new()
        }
        Msg::Reached(id, Milestone::Sending(pid)) => {
            if let Some(statement) = model.shared.statement_mut(id) {
                statement.pid = Some(pid);
            }
            Vec::new()
        }
        Msg::Reached(id, Milestone::Executed(execution)) => {
            model.shared.record_execution(id, execution);
            Vec::new()
        }
        Msg::Reached(_, Milestone::Measured(table)) => {
            comparison::replace_table(&mut model.shared.comparisons, table);
            Vec::new()
        }
        Msg::Reached(id, Milestone::UnloggedTables(node, tables)) => {
            promotion::record_unlogged_tables(model, id, &node, tables);
            Vec::new()
        }
        Msg::Reached(_, Milestone::Traced(traced)) => {
            trace::record_trace(model, *traced);
            Vec::new()
        }
        Msg::Reached(id, reached) => promotion::on_handover_milestone(model, id, reached),
        Msg::Probed(node, probe) => poll_standbys::on_probe(model, &node, &probe),
        Msg::FirstAck(node) => {
            promotion::record_first_acked_write(model, &node);
            model.place_first_acks(&node);
            model.writer.arrived = Some(node);
            Vec::new()
        }
        Msg::SessionEnded(name, why) => outcomes::report_lost_session(model, &name, &why),
        Msg::OtherSlots(node, slots) => {
            let (tone, text) = wording::describe_foreign_slots(&node, &slots);
            model.log(EntryKind::ForeignSlots, tone, text);
            Vec::new()
        }
        Msg::Done(id, outcome) => outcomes::complete_operation(model, lesson, id, outcome),
        Msg::Graded(trial, grade, why) => {
            model.shared.exam = Some((trial, grade, why.clone()));
            model.shared.log(
                EntryKind::ExamGraded,
                grade.tone(),
                format!("exam {trial} {}: {why}", grade.word()),
            );
            Vec::new()
        }
        Msg::Shop(activity) => {
            // Without a trial the report is late: a reset has ended it.
            model.shared.shop = model.shared.exam.is_some().then_some(activity);
            Vec::new()
        }
        Msg::Tick => observations::run_periodic_checks(model),
        Msg::Stalled(ms) => observations::on_replab_stalled(model, ms),
        Msg::Open(_)
        | Msg::Watched(..)
        | Msg::Found(..)
        | Msg::RowsChecked(..)
        | Msg::Command(..)
        | Msg::Play(_)
        | Msg::Resume(_)
        | Msg::Revise(_)
        | Msg::WatchRead(..)
        | Msg::Queried(..)
        | Msg::Slept(_)
        | Msg::Psql(..)
        | Msg::ShellOpened
        | Msg::ShellActivity(_)
        | Msg::ShellTyping
        | Msg::ShellSkipsFlush
        | Msg::Tested(..)
        | Msg::Of(..) => Vec::new(),
    }
}
