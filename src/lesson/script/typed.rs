//! What the current step lets the learner type in a shell, and what the lab's own typing has printed.

use std::cmp::Reverse;
use std::ops::Range;

use replab_cluster::Model;
use replab_cluster::command::{Command, ShellLine};
use replab_control::commands::ByHand;
use replab_control::commands::by_hand::by_hand;
use replab_control::commands::effects::has_observable_effect;
use replab_data::NodeName;
use replab_data::log::logged_errors::Activity;
use serde::{Deserialize, Serialize};

use crate::script::{HighlightTarget, Script, Step, StepId, StepKind};

/// A line of `sh` that a step has run, and the end of its output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TranscriptEntry {
    pub step: StepId,
    pub node: NodeName,
    pub script: String,
    pub output: String,
}

impl Script {
    /// The lab command of the learner's turn as real commands, if typing them completes the turn.
    pub fn turn_by_hand(&self, model: Model) -> Option<ByHand> {
        let command = self.expected_command()?;
        let is_recognised = has_observable_effect(command) || self.current_step()?.has_target_state();
        if is_recognised { by_hand(command, model) } else { None }
    }

    /// Whether the turn is a DBA's work, so that the screen asks for its real commands, and not for the lab's key.
    pub fn asks_for_real_commands(&self, model: Model) -> bool {
        let is_fault = self.expected_command().is_some_and(Command::is_server_fault);
        !is_fault && self.turn_by_hand(model).is_some()
    }

    /// What to type in a shell for the learner's turn; empty if it is not their turn, or if it can't be done there.
    pub fn lines_to_type(&self, model: Model) -> Vec<ShellLine> {
        if !self.is_learners_turn() {
            return Vec::new();
        }
        if let Some(by_hand) = self.turn_by_hand(model) {
            return by_hand.lines;
        }

        self.current_commands().iter().filter_map(Command::shell_line).collect()
    }

    /// The nodes whose shells the learner needs now, in order: for their turn, for the commands in the text, or for
    /// their task.
    pub fn shells_of_step(&self, model: Model) -> Vec<NodeName> {
        let mut lines = self.lines_to_type(model);
        if lines.is_empty() {
            lines = self.lines_in_text();
        }

        let mut nodes = Vec::new();
        for line in lines {
            if !nodes.contains(&line.node) {
                nodes.push(line.node);
            }
        }
        nodes
    }

    /// Why a server that the learner has started in this step isn't running, by its log.
    pub fn describe_failed_start(&self, model: Model) -> Option<String> {
        let since = self.playback.progress.started_at()?;
        let nodes = self.shells_of_step(model);
        let not_responding = nodes
            .iter()
            .filter_map(|name| model.node(name))
            .filter(|node| !node.is_responding());

        for node in not_responding {
            let errors = [Activity::Running, Activity::Streaming].map(|activity| node.errors.last(activity));
            let is_stopped = node.errors.shutdown_request().is_some();
            if let Some(error) = errors
                .into_iter()
                .flatten()
                .find(|error| error.at >= since && !is_stopped)
            {
                return Some(format!("{}'s log says: {}", node.name, error.message()));
            }
        }
        None
    }

    /// The commands in the text on the screen. A task has those of its last hint, or else of its solution if it must be
    /// typed or has no cause to find.
    fn lines_in_text(&self) -> Vec<ShellLine> {
        let Some(at) = self.displayed_text_index() else {
            return Vec::new();
        };

        let step = &self.steps[at];
        if let StepKind::Say(text) | StepKind::Observe(text) = &step.kind {
            // A recipe is for the learner's own servers.
            return if step.is_recipe() {
                Vec::new()
            } else {
                ShellLine::all_in(text)
            };
        }

        if !self.has_open_task() {
            return Vec::new();
        }

        let (hints, solution) = self.hints_and_solution(at);
        let hinted = hints
            .iter()
            .take(self.playback.hints)
            .next_back()
            .map_or_default(|hint| ShellLine::all_in(hint));

        // Where the learner has to find the fault, the node of the solution would give it away.
        let is_shell_only = self.current_step().is_some_and(|goal| goal.shell_only);
        if hinted.is_empty() && (is_shell_only || step.reveals_causes) && !step.hides_panels {
            // The task is about the node with the most commands, or else with the last one.
            let commands = solution.iter().flat_map(Step::commands);
            let all: Vec<ShellLine> = commands.filter_map(Command::shell_line).rev().collect();
            let mut lines = all.clone();
            lines.sort_by_key(|line| Reverse(all.iter().filter(|other| other.node == line.node).count()));
            return lines;
        }
        hinted
    }

    /// Records what a command of the current step has printed, if the learner could have typed it instead, or if it is
    /// meant to fail.
    pub fn record_output(&mut self, line: ShellLine, output: &str) {
        let is_shown = |step: &Step| step.by_learner || step.is_solution || step.refused.is_some();
        if (self.current_step().is_some_and(is_shown) || self.lines_in_text().contains(&line))
            && let Some(step) = self.current_step_id()
        {
            let ShellLine { node, script } = line;
            let earlier_steps = ..self.playback.at;
            let is_earlier = |entry: &TranscriptEntry| self.step_ids.is_within(entry.step, earlier_steps);
            let is_repeated = |entry: &TranscriptEntry| entry.node == node && entry.script == script;
            self.playback
                .transcript
                .retain(|entry| is_earlier(entry) || (entry.step == step && !is_repeated(entry)));
            self.playback.transcript.push(TranscriptEntry {
                step,
                node,
                script,
                output: output.to_owned(),
            });
        }
    }

    /// The transcript for the screen: what the lab has typed since the current text appeared, or else just before it.
    /// An answer keeps the transcript of its question, and other texts keep it for as long as nothing needs its place.
    pub fn shown_transcript(&self) -> Vec<&TranscriptEntry> {
        let Some(text) = self.displayed_text_index() else {
            return Vec::new();
        };
        let text_before = |step: usize| self.steps[..step].iter().rposition(Step::is_text).unwrap_or(0);

        let end = if self.playback.reread.is_some() {
            text
        } else {
            self.playback.at + 1
        };
        let question = self.steps[text].revealed_question_index().unwrap_or(text);
        let starts = [text, text_before(text), text_before(question.min(text))];
        let mut candidates = starts.into_iter().map(|start| self.transcript_of_steps(start..end));
        let entries = candidates
            .find(|entries| !entries.is_empty())
            .unwrap_or_else(|| self.kept_transcript(end, text));

        // A solution names the fault, which the question after it may ask for.
        let is_solution =
            |entry: &&TranscriptEntry| self.step_index(entry.step).is_some_and(|at| self.steps[at].is_solution);
        let is_cause_open = self.is_awaiting_answer() || (self.drill.is_some() && self.disclosure().hides_faults);
        if is_cause_open && entries.iter().any(is_solution) {
            Vec::new()
        } else {
            entries
        }
    }

    pub fn transcript_of_steps(&self, steps: Range<usize>) -> Vec<&TranscriptEntry> {
        let is_wanted = |entry: &&TranscriptEntry| self.step_ids.is_within(entry.step, steps.clone());
        self.playback.transcript.iter().filter(is_wanted).collect()
    }

    /// What the last step before `end` has typed, if that stays for this text. Otherwise the layout would change back
    /// and forth in a lesson that the lab types.
    fn kept_transcript(&self, end: usize, text: usize) -> Vec<&TranscriptEntry> {
        let earlier = self.transcript_of_steps(0..end);
        let Some(last) = earlier.last().and_then(|entry| self.step_index(entry.step)) else {
            return Vec::new();
        };

        let needs_place = |step: &Step| {
            let is_part = |target: &HighlightTarget| matches!(target, HighlightTarget::Part(_));
            step.is_solution || step.highlights.iter().any(is_part)
        };
        let steps_since = self.steps.get(last..=text).unwrap_or_default();
        // A learner who has a shell may have typed something newer.
        if self.learner.shells > 0 || self.disclosure().hides_causes || steps_since.iter().any(needs_place) {
            return Vec::new();
        }
        self.transcript_of_steps(last..last + 1)
    }

    /// The transcript that a web page puts below a text: that of the turn which the text announces, and whatever else
    /// the lab has typed just before it.
    pub fn transcript_of_text(&self, text_step: usize) -> impl Iterator<Item = &TranscriptEntry> {
        let text_of = move |entry: &TranscriptEntry| {
            let typed_at = self.step_index(entry.step)?;
            let before = self.steps[..typed_at].iter().rposition(Step::is_text);
            match before.map(|at| &self.steps[at].kind) {
                Some(StepKind::Say(_) | StepKind::Observe(_)) if self.steps[typed_at].by_learner => before,
                _ => (typed_at..self.steps.len()).find(|at| self.steps[*at].is_text()),
            }
        };
        self.playback
            .transcript
            .iter()
            .filter(move |entry| text_of(entry) == Some(text_step))
    }
}
