//! Reports the cause of a problem in the journal, once it has lasted a moment, and again when it changes.

use serde::{Deserialize, Serialize};

use crate::cluster::journal::{EntryKind, Tone};
use crate::cluster::log::known_errors::find_client_error;
use crate::cluster::log::logged_errors::{Activity, LoggedError};
use crate::cluster::nodes::sample::Sample;
use crate::diagnosis::health::RECENT_ERROR_MS;
use crate::diagnosis::problems::{Cause, Problem, ProblemState};
use crate::{Lab, Model, ModelMut, Node, NodeName, Stamp};

/// A problem that lasts this long is reported. A standby's first attempt to connect often fails.
const LASTING_MS: u64 = 1_000;
/// An error may be read this long after the server has logged it.
const LOG_DELAY_MS: u64 = 300;
/// Of errors that alternate, each is reported at most once in this time.
const REPEAT_MS: u64 = 30_000;

/// A problem that a node has had since some time, and what the journal has said about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OngoingProblem {
    state: ProblemState,
    subscription: Option<String>,
    since: Stamp,
    /// When the lab last knew the cause itself, such as a cut link. Errors from before say nothing new.
    expected_at: Option<Stamp>,
    /// The identity of each error that was reported lately, and when; the newest last.
    reported: Vec<(String, Stamp)>,
}

/// Updates each node's ongoing problems, and reports their new causes.
pub fn report_causes(model: &mut ModelMut) {
    if model.shared.is_resetting() {
        return;
    }

    for index in 0..model.nodes.len() {
        let view = model.view();
        let node = &view.group.nodes[index];
        let mut ongoing = Vec::new();
        let mut texts = Vec::new();
        for problem in view.problems_of(node) {
            let mut record = ongoing_record(view, &problem);
            texts.extend(describe_new_cause(view, &problem, &mut record));
            ongoing.push(record);
        }

        model.nodes[index].reported.problems = ongoing;
        // On a small screen an entry with `Tone::Bad` is shown whole, and this one would cover the cluster.
        for text in texts {
            model.log(EntryKind::Cause(model.nodes[index].name.clone()), Tone::Warn, text);
        }
    }
}

/// The record of a problem that the node had before, or a new one.
fn ongoing_record(model: Model, problem: &Problem) -> OngoingProblem {
    let subscription = problem.subscription.map(|row| row.name.clone());
    let mut known = problem.node.reported.problems.iter();
    let known = known.find(|old| old.state == problem.state && old.subscription == subscription);
    known.cloned().unwrap_or(OngoingProblem {
        state: problem.state,
        subscription,
        since: model.shared.now,
        expected_at: None,
        reported: Vec::new(),
    })
}

/// The journal's sentence about a problem's cause, if it is due. `record` remembers it.
fn describe_new_cause(model: Model, problem: &Problem, record: &mut OngoingProblem) -> Option<String> {
    let now = model.shared.now;
    let (identity, quote, read_at) = match problem.cause {
        Cause::Logged(error) => (without_numbers(&error.quote()), error.quote(), error.at),
        // The journal has already quoted why the lab gets no answer.
        Cause::ClientError(why) if problem.state == ProblemState::NoAnswer && find_client_error(why).is_none() => {
            return None;
        }
        Cause::ClientError(why) => (without_numbers(why), why.to_owned(), now),
        Cause::Command(_) | Cause::LinkFault | Cause::PeerUnavailable | Cause::ArchiveFault | Cause::ArchiveFull => {
            record.expected_at = Some(now);
            return None;
        }
        // The journal has its own sentence for each of these.
        Cause::ShutDown(_)
        | Cause::Killed
        | Cause::Frozen
        | Cause::OwnHistory
        | Cause::NoConninfo
        | Cause::Paused(_)
        | Cause::SubscriptionDisabled
        | Cause::Rule
        | Cause::EtcdFault
        | Cause::Patroni
        | Cause::Unknown => return None,
    };

    let was_expected = record.expected_at.is_some_and(|at| read_at.ms_since(at) < LOG_DELAY_MS);
    let has_lasted = now.ms_since(record.expected_at.unwrap_or(record.since)) >= LASTING_MS;
    let is_hidden = model.shared.hides_causes();
    if was_expected || !has_lasted || is_hidden || model.replab_recently_stalled() {
        return None;
    }

    // A server that is started again and fails in the same way logs its error once more.
    let last_reported = record.reported.last();
    let is_new_start = problem.state == ProblemState::Down && last_reported.is_some_and(|(_, at)| *at < read_at);
    let is_last = last_reported.is_some_and(|(last, _)| *last == identity);
    let mut reported = record.reported.iter();
    let is_recent = reported.any(|(old, at)| *old == identity && now.ms_since(*at) < REPEAT_MS);
    if (is_last || is_recent) && !is_new_start {
        return None;
    }

    record.reported.retain(|(_, at)| now.ms_since(*at) < REPEAT_MS);
    record.reported.push((identity, now));

    let name = &problem.node.name;
    let diagnosis = model.diagnose(problem);
    let has_commands = !diagnosis.fix.is_empty() || !diagnosis.inspect.is_empty();
    Some(if has_commands {
        format!(
            "{}. {} PostgreSQL: \"{quote}\". `why {name}` shows the next step",
            diagnosis.summary, diagnosis.explanation
        )
    } else {
        format!("{}. PostgreSQL: \"{quote}\"", diagnosis.summary)
    })
}

/// What stays the same each time that an error is repeated: positions, ports and process ids don't.
fn without_numbers(error: &str) -> String {
    error.replace(|c: char| c.is_ascii_hexdigit() && !c.is_lowercase(), "")
}

/// Follows a node's new sample: what it shows working has no error any more. `previous` is the sample before.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let now = model.shared.now;
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };
    let started_at = node.sample_started_at().unwrap_or(now);

    let has_replayed = previous.is_none_or(|old| old.replayed != sample.replayed);
    let is_replay_stalled = !has_replayed && sample.replayed.is_some_and(|replayed| replayed < sample.wal);
    let has_error = |activity| node.errors.last(activity).is_some();
    let is_streaming = has_error(Activity::Streaming) && model.view().is_seen_streaming(node);
    let archived = |sample: &Sample| sample.archiver.as_ref().map(|archiver| archiver.archived);
    let has_archived = previous.is_some_and(|old| archived(old) < archived(sample));
    let is_archiving = has_archived || sample.archiver.as_ref().is_none_or(|archiver| archiver.waiting == 0);
    let seen_working = [
        (Activity::Streaming, is_streaming),
        (Activity::Replay, has_replayed),
        (Activity::Archiving, is_archiving),
    ];

    let Some(node) = model.node_mut(name) else { return };
    node.errors.on_answer(started_at);
    let settled_at = Stamp(started_at.0.saturating_sub(RECENT_ERROR_MS * 1_000));
    for (activity, is_working) in seen_working {
        if is_working {
            node.errors.forget(activity, settled_at);
        }
    }

    if is_replay_stalled {
        node.replay_stalled_since.get_or_insert(now);
    } else {
        node.replay_stalled_since = None;
    }
}

/// The error that a node has logged since a command began, for that command's failure: "s1: MESSAGE; `rejoin s1` fixes
/// it".
pub fn describe_error_since(model: Model, node: &Node, since: Stamp) -> Option<String> {
    let is_new = |error: &&LoggedError| error.at >= since;
    let (state, error) = if node.is_down() {
        (ProblemState::Down, node.errors.last(Activity::Running))
    } else {
        (ProblemState::NotConnected, node.errors.last(Activity::Streaming))
    };
    let error = error.filter(is_new)?;

    let diagnosis = model.diagnose(&Problem {
        node,
        state,
        peer: node.upstream.as_ref(),
        subscription: None,
        cause: Cause::Logged(error),
    });
    let name = &node.name;
    let next_step = match diagnosis.lab_command {
        Some(command) => format!("; `{command}` fixes it"),
        None if error.known().is_some() => format!("; `why {name}` shows the next step"),
        None => String::new(),
    };
    Some(format!("{name}: {}{next_step}", error.quote().trim_end_matches('.')))
}

impl Lab {
    /// Lets each of several groups see the problems of the others.
    pub(crate) fn share_problem_badges(&mut self) {
        if self.group_count() == 1 {
            return;
        }

        let mut badges = Vec::new();
        for group in self.iter() {
            let problems = group.problems().into_iter().filter(Problem::needs_badge);
            badges.extend(problems.map(|problem| (group.number, problem.summary())));
        }
        self.shared.problem_badges = badges;
    }
}
