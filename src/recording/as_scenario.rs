//! Converts the user's actions in a recorded lab to a scenario: the cluster, the commands with the pauses between them,
//! and the verdict.

use replab_model::cluster::command::{Command, CommandOrigin};
use replab_model::cluster::messages::{LabConfig, Msg, Playback};
use replab_model::cluster::work::verdict::Verdict;
use replab_model::{Lab, LabStage, OpId, Stamp};
use replab_scenario::draft::{Draft, DraftStep};

use crate::{Entry, Header};

/// The step limit, below that of scenarios in general.
const MAX_STEPS: usize = 950;
/// Shorter pauses are not worth a step.
const PAUSE_MIN_MS: u64 = 50;

/// A recording as a scenario.
#[derive(Clone, Debug, PartialEq)]
pub struct ExtractedScenario {
    pub draft: Draft,
    /// The lesson that was played meanwhile; its own commands are not in the scenario.
    pub lesson: Option<String>,
    /// Whether there were more commands than a scenario may have.
    pub truncated: bool,
}

/// Builds the scenario; the error says why there is none.
pub fn extract_scenario(header: &Header, recorded: impl Iterator<Item = Entry>) -> Result<ExtractedScenario, String> {
    let mut transcript = Transcript::default();
    for entry in recorded {
        transcript.apply(entry);
    }

    transcript.finish();
    let opening = transcript.opening.ok_or("this recording is empty")?;
    let mut entries = transcript.entries;
    if !entries.iter().any(|entry| matches!(entry, DraftStep::Do { .. })) {
        return Err(match opening.script {
            Some(script) => format!(
                "nothing was done by hand in this recording; it only contains the lesson {}",
                script.name
            ),
            None => "nothing was done by hand in this recording".to_owned(),
        });
    }

    let truncated = entries.len() > MAX_STEPS;
    entries.truncate(MAX_STEPS);

    // If the recording has no verdict at its end, the new one must at least not be broken.
    let last_step = entries.iter().rfind(|entry| !matches!(entry, DraftStep::Pause(_)));
    if !matches!(last_step, Some(DraftStep::Expect(_))) {
        entries.push(DraftStep::Do {
            commands: vec![Command::VERIFY],
            together: false,
            may_fail: false,
        });
        entries.push(DraftStep::Expect("verdict != broken".to_owned()));
    }

    let draft = Draft {
        title: format!("By hand, {}", header.started.get(..10).unwrap_or_default()),
        summary: format!("What was done by hand in lab {}", header.lab),
        topology: opening.topology,
        writer: opening.writer,
        entries,
        command_within_ms: None,
    };

    Ok(ExtractedScenario {
        draft,
        lesson: opening.script.map(|script| script.name),
        truncated,
    })
}

/// Commands that were issued while the previous one was still in progress.
#[derive(Default)]
struct CommandBatch {
    commands: Vec<Command>,
    ops: Vec<OpId>,
    failed: bool,
    /// When the last of them finished; None while one is in progress.
    ended: Option<Stamp>,
}

/// Replays a recording and collects the user's commands.
#[derive(Default)]
struct Transcript {
    lab: Lab,
    opening: Option<LabConfig>,
    entries: Vec<DraftStep>,
    batch: Option<CommandBatch>,
    /// Since when no command has run; None before the lab is up.
    idle_since: Option<Stamp>,
}

impl Transcript {
    fn apply(&mut self, entry: Entry) {
        if let Msg::Open(opening) = &entry.msg {
            self.opening = Some((**opening).clone());
        }

        let at = entry.at;
        let command = match &entry.msg {
            Msg::Command(command, CommandOrigin::User | CommandOrigin::External(_)) => Some(command.clone()),
            // A jump in a lesson creates a new cluster.
            Msg::Play(Playback::Jump(_) | Playback::Step(_) | Playback::Restart) if !self.lab.shared.is_resetting() => {
                Some(Command::RESET)
            }
            _ => None,
        };
        let first_op_id = self.lab.shared.next_op;
        let is_accepted = match entry.apply_to(&mut self.lab).submitted {
            Some(answer) => answer.is_ok(),
            // A student's copy may refuse a jump.
            None => self.lab.shared.next_op > first_op_id,
        };

        if let Some(command) = command.filter(|_| is_accepted) {
            if self.batch.as_ref().is_some_and(|batch| batch.ended.is_some()) {
                self.close_batch();
            }
            self.add_command(at, command, first_op_id);
        }

        self.record_finished(at);
        if self.idle_since.is_none() && self.lab.shared.stage == LabStage::Live {
            self.idle_since = Some(at);
        }
    }

    /// Adds a command to the batch, with the operations that it has started from `first_op_id` on.
    fn add_command(&mut self, at: Stamp, command: Command, first_op_id: u64) {
        if self.batch.is_none() {
            self.add_pause_until(at);
        }

        let batch = self.batch.get_or_insert_default();
        batch.commands.push(command);
        batch.ops.extend((first_op_id..self.lab.shared.next_op).map(OpId));
    }

    fn add_pause_until(&mut self, at: Stamp) {
        let pause = self.idle_since.map_or(0, |since| at.ms_since(since));
        if pause >= PAUSE_MIN_MS {
            self.entries.push(DraftStep::Pause(pause));
        }
    }

    /// Adds the last commands, and the time for which the user then watched their effect.
    fn finish(&mut self) {
        let is_idle = self.batch.as_ref().is_some_and(|batch| batch.ended.is_some());
        self.close_batch();
        if is_idle {
            self.add_pause_until(self.lab.shared.now);
        }
    }

    /// Records when the batch's operations finished, and whether one failed.
    fn record_finished(&mut self, at: Stamp) {
        let Some(batch) = self.batch.as_mut().filter(|batch| batch.ended.is_none()) else {
            return;
        };

        let shared = &self.lab.shared;
        let has_failed = |id: &OpId| matches!(shared.finished_ops.get(id), Some(Some(_)));
        batch.failed |= batch.ops.iter().any(has_failed);
        if !batch.ops.iter().any(|id| shared.ops.contains_key(id)) {
            batch.ended = Some(at);
        }
    }

    /// Makes a step of the batch. After a `verify`, another step expects the same verdict.
    fn close_batch(&mut self) {
        let Some(batch) = self.batch.take() else { return };

        // A command that was still in progress at the end may wait for something that never came.
        let may_fail = batch.failed || batch.ended.is_none();
        self.idle_since = batch.ended.or(self.idle_since);
        let verified = batch.commands.contains(&Command::VERIFY) && batch.ended.is_some();
        let together = batch.commands.len() > 1;
        self.entries.push(DraftStep::Do {
            commands: batch.commands,
            together,
            may_fail,
        });

        if verified && let Some(found) = &self.lab.first_group().verification {
            self.entries
                .push(DraftStep::Expect(verdict_expectation(&found.verdict)));
        }
    }
}

fn verdict_expectation(verdict: &Verdict) -> String {
    match verdict {
        // What could not be known then may be known in another run.
        Verdict::Unknown(_) => "verdict != broken".to_owned(),
        Verdict::Sound | Verdict::Broken(_) => format!("verdict = {}", verdict.word()),
    }
}
