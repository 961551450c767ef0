//! Finds the sentence that tells the learner what is still wrong: a problem in a configuration file, or else the first
//! of the step's `feedback` entries that has something to say.

use replab_cluster::effect::Effect;
use replab_data::goal_query::QueryReading;
use replab_data::text::clip_chars;
use replab_data::{NodeName, escape_control_chars};

use crate::playing::LessonRunner;
use crate::playing::goal_queries::{Polled, start_if_due};
use crate::script::FeedbackSource;

/// A sentence from a server is cut after so many characters.
const SENTENCE_CHARS: usize = 200;
const NO_ANSWER_YET: &str = "The lab is looking at the servers";

#[derive(Default)]
struct FoundFeedback {
    sentence: Option<String>,
    /// Whether it is from an entry without a condition or a query, which only says that work is left.
    is_general: bool,
}

impl LessonRunner<'_> {
    pub(super) fn refresh_feedback(&mut self) {
        let is_at_work = self.script.has_open_task() || self.script.playback.learner_acted;
        if !self.script.is_interactive() || !is_at_work {
            return;
        }

        let found = match self.poll_config_files() {
            Some(problem) => FoundFeedback {
                sentence: Some(problem),
                is_general: false,
            },
            None => self.poll_feedback_entries(),
        };
        self.script.playback.goal.feedback = found.sentence;
        self.script.playback.goal.is_feedback_general = found.is_general;
    }

    /// Checks the nodes' configuration files. Returns the first syntax error or forgotten reload that is known.
    fn poll_config_files(&mut self) -> Option<String> {
        let nodes = self.nodes_whose_files_may_change()?;
        self.script
            .playback
            .goal
            .config_readings
            .retain(|node, _| nodes.contains(node));

        let mut problem = None;
        for (number, node) in nodes.into_iter().enumerate() {
            let run = self.new_run(Polled::ConfigFiles(number));
            let reading = self
                .script
                .playback
                .goal
                .config_readings
                .entry(node.clone())
                .or_default();
            if problem.is_none() {
                problem = sentence_in(reading).map(|sentence| format!("on {node}, {sentence}"));
            }
            if start_if_due(reading, run) {
                self.effects.push(Effect::CheckConfigFiles(run, node));
            }
        }
        problem
    }

    /// The responding nodes whose shells the step needs; None if the learner isn't editing files in this step.
    fn nodes_whose_files_may_change(&self) -> Option<Vec<NodeName>> {
        let script = &*self.script;
        let model = self.cluster.first_group();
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
        Some(nodes)
    }

    /// Polls the step's entries up to the first one that has a sentence. The queries of later entries aren't run.
    fn poll_feedback_entries(&mut self) -> FoundFeedback {
        let entries = &self.script.file.steps[self.script.playback.at].feedback;
        self.script
            .playback
            .goal
            .feedback_readings
            .resize_with(entries.len(), QueryReading::default);

        let mut found = FoundFeedback::default();
        let mut lacks_answer = false;
        for (number, entry) in entries.iter().enumerate() {
            let applies = found.sentence.is_none() && entry.when.iter().all(|condition| self.check(condition).0);
            let run = self.new_run(Polled::FeedbackEntry(number));
            let reading = &mut self.script.playback.goal.feedback_readings[number];

            match &entry.source {
                _ if !applies => reading.answer = None,
                FeedbackSource::Text(text) => {
                    found.sentence = Some(text.clone());
                    found.is_general = entry.when.is_empty();
                }
                FeedbackSource::Query(query) => {
                    found.sentence = sentence_in(reading);
                    lacks_answer |= reading.answer.is_none();
                    if start_if_due(reading, run) {
                        self.effects.push(self.query_effect(run, query));
                    }
                }
            }
        }

        // A later entry may only be true if the earlier ones have nothing to say.
        if lacks_answer {
            let shown = self.script.playback.goal.feedback.clone();
            found.sentence = Some(shown.unwrap_or_else(|| NO_ANSWER_YET.to_owned()));
        }
        found
    }
}

/// The first line of the answer. NULL, an empty answer and an error give no sentence.
fn sentence_in(reading: &QueryReading) -> Option<String> {
    let (_, Ok(text)) = reading.answer.as_ref()? else {
        return None;
    };
    let text = text.lines().next()?.trim();
    (!text.is_empty() && text != "NULL").then(|| escape_control_chars(&clip_chars(text, SENTENCE_CHARS)))
}
