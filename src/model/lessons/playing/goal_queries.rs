//! Polls the queries of a goal and of its feedback. They are no commands: the journal doesn't report them.

use crate::cluster::messages::Effect;
use crate::lessons::playing::LessonRunner;
use crate::lessons::script::{FeedbackSource, GoalProgress, GoalQuery, QueryReading, QueryRun};
use crate::vocabulary::text::{clip_chars, escape_control_chars};
use crate::{Group, Lab, Stamp};

/// The time between an answer and the next run of its query.
const POLL_INTERVAL_MS: u64 = 700;
/// A sentence from a server is cut after so many characters.
const SENTENCE_CHARS: usize = 200;
const NO_ANSWER_YET: &str = "The lab is looking at the servers";

/// Stores the answer to a goal's query, unless its step is over.
pub(crate) fn on_goal_answer(lab: &mut Lab, run: QueryRun, answer: Result<String, String>) -> Vec<Effect> {
    let Some(script) = &mut lab.shared.script else {
        return Vec::new();
    };

    let GoalProgress {
        readings,
        feedback_readings,
        config_readings,
        ..
    } = &mut script.goal;

    let mut readings = readings
        .iter_mut()
        .chain(feedback_readings)
        .chain(config_readings.values_mut());
    if let Some(reading) = readings.find(|reading| reading.running == Some(run)) {
        *reading = QueryReading {
            running: None,
            answer: Some((lab.shared.now, answer)),
        };
    }
    Vec::new()
}

impl QueryReading {
    /// Records this run as started and returns true, unless the query is running or its answer is recent.
    fn start_if_due(&mut self, run: QueryRun) -> bool {
        let is_recent = |at: Stamp| run.asked.ms_since(at) < POLL_INTERVAL_MS;
        let is_due = self.running.is_none() && !self.answer.as_ref().is_some_and(|(at, _)| is_recent(*at));
        if is_due {
            self.running = Some(run);
        }
        is_due
    }

    /// The effect that runs the query, if it is due.
    fn poll(&mut self, query: &GoalQuery, run: QueryRun, group: &Group) -> Option<Effect> {
        let node = group.resolve_name(&query.node).clone();
        self.start_if_due(run)
            .then(|| Effect::Query(run, GoalQuery { node, ..query.clone() }))
    }

    /// The first line of the answer as a sentence of feedback. NULL, an empty answer and an error give none.
    fn sentence(&self) -> Option<String> {
        let (_, Ok(text)) = self.answer.as_ref()? else {
            return None;
        };
        let text = text.lines().next()?.trim();
        (!text.is_empty() && text != "NULL").then(|| escape_control_chars(&clip_chars(text, SENTENCE_CHARS)))
    }
}

impl LessonRunner<'_> {
    /// Starts this step's queries that are due.
    pub(super) fn poll_queries_of(&mut self, step: usize) {
        let asked = self.now();
        let Some(script) = &mut self.lab.shared.script else {
            return;
        };

        let queries = script.steps[step].queries_during(script.goal.test.fault.as_ref());
        script.goal.readings.resize_with(queries.len(), QueryReading::default);
        for (index, (query, reading)) in queries.iter().zip(&mut script.goal.readings).enumerate() {
            let run = QueryRun {
                step: script.at,
                index,
                asked,
            };
            if let Some(effect) = reading.poll(query, run, &self.lab.groups[0]) {
                self.effects.push(effect);
            }
        }
    }

    /// Starts the current step's queries that are due, and notes which of its conditions hold.
    pub(super) fn refresh_goal(&mut self) {
        self.poll_queries_of(self.script().at);
        let met = self
            .current_step()
            .conditions()
            .iter()
            .map(|condition| self.check(condition).0)
            .collect();
        self.script_mut().met = met;

        let script = self.script();
        if script.is_interactive() && (script.has_open_task() || script.learner_acted) {
            self.script_mut().goal.is_feedback_general = false;
            self.script_mut().goal.feedback = match self.poll_config_files() {
                Some(problem) => Some(problem),
                None => self.poll_feedback(),
            };
        }
    }

    /// Checks the configuration files of the nodes whose shells the step needs. Returns the first syntax error or
    /// forgotten reload that is known.
    fn poll_config_files(&mut self) -> Option<String> {
        let asked = self.now();
        let script = self.script();
        let model = self.lab.first_group();
        // Patroni writes and reloads the files itself.
        if model.patroni.is_some() {
            return None;
        }

        let needs_reload = script
            .lines_to_type(model)
            .iter()
            .any(|line| line.script.contains("reload"));
        if script.learner.shells == 0 || !(needs_reload || script.has_open_task()) {
            return None;
        }

        let mut nodes = script.shells_of_step(model);
        if script.disclosure().hides_panels {
            nodes = self.nodes().map(|node| node.name.clone()).collect();
        }
        nodes.retain(|name| self.nodes().any(|node| node.name == *name && node.is_responding()));

        let script = self.lab.shared.script.as_mut()?;
        let step = &script.steps[script.at];
        let first_index = step.queries.len() + step.feedback.len();
        script.goal.config_readings.retain(|node, _| nodes.contains(node));

        let mut problem = None;
        for (index, node) in (first_index..).zip(nodes) {
            let run = QueryRun {
                step: script.at,
                index,
                asked,
            };
            let reading = script.goal.config_readings.entry(node.clone()).or_default();
            if problem.is_none()
                && let Some(sentence) = reading.sentence()
            {
                problem = Some(format!("on {node}, {sentence}"));
            }
            if reading.start_if_due(run) {
                self.effects.push(Effect::CheckConfigFiles(run, node));
            }
        }
        problem
    }

    /// Polls the step's feedback, and returns the sentence of the first entry that has one. The queries of later
    /// entries aren't run.
    fn poll_feedback(&mut self) -> Option<String> {
        let asked = self.now();
        let entries = self.current_step().feedback.iter();
        let applies: Vec<bool> = entries
            .map(|entry| entry.when.iter().all(|condition| self.check(condition).0))
            .collect();

        let script = self.lab.shared.script.as_mut()?;
        let step = &script.steps[script.at];
        script
            .goal
            .feedback_readings
            .resize_with(step.feedback.len(), QueryReading::default);
        let mut sentence = None;
        let mut lacks_answer = false;

        for (number, (entry, reading)) in step.feedback.iter().zip(&mut script.goal.feedback_readings).enumerate() {
            if sentence.is_some() || !applies[number] {
                reading.answer = None;
                continue;
            }
            sentence = match &entry.source {
                FeedbackSource::Text(text) => {
                    script.goal.is_feedback_general = entry.when.is_empty();
                    Some(text.clone())
                }
                FeedbackSource::Query(query) => {
                    let run = QueryRun {
                        step: script.at,
                        index: step.queries.len() + number,
                        asked,
                    };
                    if let Some(effect) = reading.poll(query, run, &self.lab.groups[0]) {
                        self.effects.push(effect);
                    }
                    lacks_answer |= reading.answer.is_none();
                    reading.sentence()
                }
            };
        }

        // A later entry may only be true if the earlier ones have nothing to say.
        if lacks_answer {
            return script.goal.feedback.clone().or_else(|| Some(NO_ANSWER_YET.to_owned()));
        }
        sentence
    }
}
