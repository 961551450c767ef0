//! Feedback from the class: votes, who is stuck, and the pairs' progress. Participants are identified by a random number,
//! and only seats of a hosted class have a name.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use replab_lab::Lab;
use replab_lesson::script::{QuizQuestion, Revision, ScriptFile};
use replab_ui::class::{ClassStatus, PairProgress, Poll};
use serde::{Deserialize, Serialize};

use super::seat;

/// The maximum number of votes per question, of stuck viewers, and of pairs.
const MAX_PARTICIPANTS: usize = 1_000;
/// The number of lessons whose results are kept for each pair.
const MAX_RESULTS: usize = 20;
/// A pair that hasn't reported for this long is shown as away.
const AWAY_TIMEOUT: Duration = Duration::from_secs(20);

/// The body of a request to `/WORD/say`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AudienceMessage {
    pub sender: u32,
    pub feedback: Feedback,
}

/// The response to a pair's report. Lessons are named by their file names, without directory and extension.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct PairReply {
    /// Its number in the list, from 1.
    pub number: usize,
    /// The lessons of the class in order; empty if the teacher plays a single lab.
    pub plan: Vec<String>,
    /// The lesson on the projector.
    pub current: String,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Feedback {
    /// Both count from 0.
    Vote {
        step: usize,
        choice: usize,
    },
    /// The step that the viewer is stuck at; None clears it.
    Stuck(Option<usize>),
    Pair(PairProgress),
}

#[derive(Debug, Default)]
pub(super) struct Audience {
    /// See [`PairReply::plan`].
    pub plan: Vec<String>,
    lab: String,
    lesson: String,
    /// The number of the text that each step belongs to.
    texts: Vec<usize>,
    /// The lesson's questions by step.
    questions: BTreeMap<usize, QuizQuestion>,
    /// The step of the question that is asked now, and how many choices it has.
    open_question: Option<(usize, usize)>,
    /// Each viewer's choice, by the step of the question.
    votes: BTreeMap<usize, BTreeMap<u32, usize>>,
    /// The polls of earlier labs, each with its lesson.
    earlier_polls: Vec<(String, Poll)>,
    /// The number of the text that each viewer is stuck at.
    stuck: BTreeMap<u32, usize>,
    pairs: Vec<ListedPair>,
}

#[derive(Debug)]
struct ListedPair {
    sender: u32,
    reported_at: Instant,
    progress: PairProgress,
}

impl Audience {
    pub(super) fn sync_with_lab(&mut self, lab: &Lab) {
        if self.lab != lab.shared.lab {
            let earlier_polls = self.polls();
            let plan = std::mem::take(&mut self.plan);
            let pairs = std::mem::take(&mut self.pairs);
            *self = Self {
                plan,
                lab: lab.shared.lab.clone(),
                earlier_polls,
                pairs,
                ..Self::default()
            };

            if let Some(script) = lab.lesson() {
                self.read_lesson(script);
            }
        }

        let asking = lab.script().filter(|script| script.is_awaiting_answer());
        self.open_question = asking.and_then(|script| {
            Some((
                script.playback.at,
                script.question_at_step(script.playback.at)?.choices.len(),
            ))
        });
    }

    fn read_lesson(&mut self, script: &ScriptFile) {
        let question = |at: usize| Some((at, script.question_at_step(at)?.clone()));
        script.file_stem().clone_into(&mut self.lesson);
        self.texts = (0..script.steps.len())
            .map(|at| script.page_number_of_step(at))
            .collect();
        self.questions = (0..script.steps.len()).filter_map(question).collect();
    }

    /// A question keeps its votes, unless its choices have changed.
    pub(super) fn follow_revision(&mut self, revision: &Revision, script: &ScriptFile) {
        let new_step = |step: usize| {
            let at = revision.new_index_of(step)?;
            (script.question_at_step(at)?.choices == self.questions.get(&step)?.choices).then_some(at)
        };
        let votes = std::mem::take(&mut self.votes).into_iter();
        self.votes = votes
            .filter_map(|(step, votes)| Some((new_step(step)?, votes)))
            .collect();
        self.read_lesson(script);
    }

    /// Returns the response body, which is empty except for a pair. None if the message is rejected.
    pub(super) fn handle_message(&mut self, message: AudienceMessage) -> Option<String> {
        let AudienceMessage { sender, feedback } = message;

        match feedback {
            Feedback::Vote { step, choice } => {
                let (open_step, choices) = self.open_question?;
                if step != open_step || choice >= choices {
                    return None;
                }

                let votes = self.votes.entry(step).or_default();
                if votes.len() >= MAX_PARTICIPANTS && !votes.contains_key(&sender) {
                    return None;
                }
                votes.insert(sender, choice);
            }
            Feedback::Stuck(Some(step)) => {
                if self.stuck.len() >= MAX_PARTICIPANTS && !self.stuck.contains_key(&sender) {
                    return None;
                }
                self.stuck.insert(sender, self.texts.get(step).copied().unwrap_or(0));
            }
            Feedback::Stuck(None) => {
                self.stuck.remove(&sender);
            }
            Feedback::Pair(pair) => {
                let number = self.update_pair(sender, pair)?;
                self.count_answer_as_vote(number - 1);
                let reply = PairReply {
                    number,
                    plan: self.plan.clone(),
                    current: self.lesson.clone(),
                };
                return serde_json::to_string(&reply).ok();
            }
        }
        Some(String::new())
    }

    /// A seat votes by answering the open question in its own lab.
    fn count_answer_as_vote(&mut self, pair_index: usize) {
        let Some((step, choices)) = self.open_question else {
            return;
        };
        let Some(question) = self.questions.get(&step) else {
            return;
        };

        let pair = &self.pairs[pair_index];
        let is_given = |choice: &usize| pair.progress.answers.contains(&seat::hash_answer(question, *choice));
        if let Some(choice) = (0..choices).find(is_given) {
            self.votes.entry(step).or_default().insert(pair.sender, choice);
        }
    }

    /// Returns the pair's number; None if the list is full.
    fn update_pair(&mut self, sender: u32, report: PairProgress) -> Option<usize> {
        let index = match self.pairs.iter().position(|pair| pair.sender == sender) {
            Some(index) => index,
            None if self.pairs.len() >= MAX_PARTICIPANTS => return None,
            None => {
                self.pairs.push(ListedPair {
                    sender,
                    reported_at: Instant::now(),
                    progress: PairProgress::default(),
                });
                self.pairs.len() - 1
            }
        };

        let pair = &mut self.pairs[index];
        let mut results = std::mem::take(&mut pair.progress.results);
        if report.reached > 0 {
            let result = PairProgress {
                is_stuck: false,
                is_away: false,
                ..report.clone()
            };
            match results.iter().position(|kept| kept.lesson == result.lesson) {
                Some(kept) if !results[kept].is_better_than(&result) => results[kept] = result,
                None if results.len() < MAX_RESULTS => results.push(result),
                _ => {}
            }
        }

        pair.reported_at = Instant::now();
        pair.progress = PairProgress { results, ..report };
        Some(index + 1)
    }

    /// Every question that got votes, in order, each with its lesson.
    fn polls(&self) -> Vec<(String, Poll)> {
        let current = self.votes.iter().filter_map(|(step, votes)| {
            let poll = Poll {
                question: self.questions.get(step)?.clone(),
                votes: count_by_value(votes),
            };
            Some((self.lesson.clone(), poll))
        });
        self.earlier_polls.iter().cloned().chain(current).collect()
    }

    /// What the class prints at its end: the votes, and the list of pairs. Empty without either.
    pub(super) fn summary_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for polls in self.polls().chunk_by(|(a, _), (b, _)| a == b) {
            let (lesson, _) = &polls[0];
            lines.push(format!("Votes in {lesson}"));
            lines.extend(
                polls
                    .iter()
                    .flat_map(|(_, poll)| poll.summary_lines())
                    .map(|line| format!("  {line}")),
            );
        }

        if !self.pairs.is_empty() {
            lines.push("Pairs".to_owned());
        }
        lines.extend(
            self.class_status()
                .anonymous()
                .pair_lines()
                .map(|line| format!("  {line}")),
        );
        lines
    }

    /// The class status, without the address and viewer count.
    pub(super) fn class_status(&self) -> ClassStatus {
        ClassStatus {
            votes: self
                .votes
                .iter()
                .map(|(step, votes)| (*step, count_by_value(votes)))
                .collect(),
            stuck: count_by_value(&self.stuck),
            pairs: self
                .pairs
                .iter()
                .map(|pair| PairProgress {
                    is_away: pair.reported_at.elapsed() > AWAY_TIMEOUT,
                    ..pair.progress.clone()
                })
                .collect(),
            ..ClassStatus::default()
        }
    }
}

/// How many participants have each value.
fn count_by_value(all: &BTreeMap<u32, usize>) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for value in all.values() {
        *counts.entry(*value).or_default() += 1;
    }
    counts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn participant_limit_rejects_only_new_viewers() {
        let mut audience = Audience {
            open_question: Some((0, 2)),
            texts: vec![1, 2],
            ..Audience::default()
        };
        let mut is_accepted = |sender, feedback| {
            let message = AudienceMessage { sender, feedback };
            audience.handle_message(message).is_some()
        };

        let limit = MAX_PARTICIPANTS as u32;
        for sender in 0..limit {
            assert!(is_accepted(sender, Feedback::Vote { step: 0, choice: 0 }));
            assert!(is_accepted(sender, Feedback::Stuck(Some(0))));
        }

        assert!(!is_accepted(limit, Feedback::Vote { step: 0, choice: 1 }));
        assert!(!is_accepted(limit, Feedback::Stuck(Some(1))));
        assert!(is_accepted(0, Feedback::Vote { step: 0, choice: 1 }));
        assert!(is_accepted(0, Feedback::Stuck(Some(1))));
        assert_eq!((audience.votes[&0][&0], audience.stuck[&0]), (1, 2));
    }
}
