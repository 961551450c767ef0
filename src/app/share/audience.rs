//! Feedback from the class: votes, who is stuck, and the pairs' progress. Participants are identified only by a random number.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::model::Lab;
use crate::model::lessons::script::QuizQuestion;
use crate::ui::class::{ClassStatus, PairProgress, Poll};

/// The maximum number of votes per question, of stuck viewers, and of pairs.
const MAX_PARTICIPANTS: usize = 1_000;
/// The number of lessons whose results are kept for each pair.
const MAX_RESULTS: usize = 20;
/// A pair that hasn't reported for this long is shown as away.
const AWAY_TIMEOUT: Duration = Duration::from_secs(20);

/// The body of a request to `/WORD/say`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AudienceMessage {
    #[serde(rename = "who")]
    pub sender: u32,
    #[serde(rename = "says")]
    pub feedback: Feedback,
    /// Whether a pair reads a [`PairReply`]. Older versions read only its number.
    #[serde(default)]
    pub wants_plan: bool,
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
    /// The number of the text of each step.
    texts: Vec<usize>,
    /// The lesson's questions by step.
    questions: BTreeMap<usize, QuizQuestion>,
    /// The step of the question that is asked now, and how many choices it has.
    open_question: Option<(usize, usize)>,
    votes: BTreeMap<usize, BTreeMap<u32, usize>>,
    /// The polls of earlier labs, each with its lesson.
    earlier_polls: Vec<(String, Poll)>,
    /// The text that each is stuck at.
    stuck: BTreeMap<u32, usize>,
    pairs: Vec<(u32, Instant, PairProgress)>,
}

impl Audience {
    pub(super) fn sync_with_lab(&mut self, lab: &Lab) {
        if self.lab != lab.shared.lab {
            let earlier_polls = self.polls();
            let (plan, pairs) = (std::mem::take(&mut self.plan), std::mem::take(&mut self.pairs));
            *self = Self {
                plan,
                lab: lab.shared.lab.clone(),
                earlier_polls,
                pairs,
                ..Self::default()
            };
            if let Some(script) = lab.shared.lesson() {
                let question = |at: usize| Some((at, script.question_at_step(at)?.clone()));
                script.file_stem().clone_into(&mut self.lesson);
                self.texts = (0..script.steps.len())
                    .map(|at| script.page_number_of_step(at))
                    .collect();
                self.questions = (0..script.steps.len()).filter_map(question).collect();
            }
        }
        let asking = lab.shared.script.as_ref().filter(|script| script.is_awaiting_answer());
        self.open_question =
            asking.and_then(|script| Some((script.at, script.question_at_step(script.at)?.choices.len())));
    }

    /// Returns the response body, which is empty except for a pair. None if the message is rejected.
    pub(super) fn handle_message(&mut self, message: AudienceMessage) -> Option<String> {
        let AudienceMessage {
            sender,
            feedback,
            wants_plan,
        } = message;
        let keep =
            |all: &mut BTreeMap<u32, usize>, value| (all.len() < MAX_PARTICIPANTS).then(|| all.insert(sender, value));
        match feedback {
            Feedback::Vote { step, choice } => {
                self.open_question
                    .filter(|(asked, choices)| *asked == step && choice < *choices)?;
                keep(self.votes.entry(step).or_default(), choice)?
            }
            Feedback::Stuck(Some(step)) => keep(&mut self.stuck, self.texts.get(step).copied().unwrap_or(0))?,
            Feedback::Stuck(None) => self.stuck.remove(&sender),
            Feedback::Pair(pair) => {
                let number = self.update_pair(sender, pair)?;
                let reply = PairReply {
                    number,
                    plan: self.plan.clone(),
                    current: self.lesson.clone(),
                };
                return if wants_plan {
                    serde_json::to_string(&reply).ok()
                } else {
                    Some(number.to_string())
                };
            }
        };
        Some(String::new())
    }

    /// Returns the pair's number; None if the list is full.
    fn update_pair(&mut self, sender: u32, report: PairProgress) -> Option<usize> {
        let at = self
            .pairs
            .iter()
            .position(|(other, ..)| *other == sender)
            .unwrap_or(self.pairs.len());
        if at == self.pairs.len() && at < MAX_PARTICIPANTS {
            self.pairs.push((sender, Instant::now(), PairProgress::default()));
        }
        let (_, seen, pair) = self.pairs.get_mut(at)?;
        let mut results = std::mem::take(&mut pair.results);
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
        (*seen, *pair) = (Instant::now(), PairProgress { results, ..report });
        Some(at + 1)
    }

    /// Every question that got votes, in order, each with its lesson.
    fn polls(&self) -> Vec<(String, Poll)> {
        let current = self.votes.iter().filter_map(|(step, votes)| {
            Some((
                self.lesson.clone(),
                Poll {
                    question: self.questions.get(step)?.clone(),
                    votes: counted(votes),
                },
            ))
        });
        self.earlier_polls.iter().cloned().chain(current).collect()
    }

    /// What the class prints at its end: the votes, and the list of pairs. Empty without either.
    pub(super) fn summary_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for polls in self.polls().chunk_by(|a, b| a.0 == b.0) {
            lines.push(format!("Votes in {}", polls[0].0));
            lines.extend(
                polls
                    .iter()
                    .flat_map(|(_, poll)| poll.summary_lines())
                    .map(|line| format!("  {line}")),
            );
        }
        lines.extend((!self.pairs.is_empty()).then(|| "Pairs".to_owned()));
        lines.extend(self.class_status().pair_lines().map(|line| format!("  {line}")));
        lines
    }

    /// The class status, without the address and viewer count.
    pub(super) fn class_status(&self) -> ClassStatus {
        ClassStatus {
            votes: self.votes.iter().map(|(step, votes)| (*step, counted(votes))).collect(),
            stuck: counted(&self.stuck),
            pairs: self
                .pairs
                .iter()
                .map(|(_, at, pair)| PairProgress {
                    is_away: at.elapsed() > AWAY_TIMEOUT,
                    ..pair.clone()
                })
                .collect(),
            ..ClassStatus::default()
        }
    }
}

/// How many participants have each value.
fn counted(all: &BTreeMap<u32, usize>) -> BTreeMap<usize, usize> {
    let mut counts = BTreeMap::new();
    for value in all.values() {
        *counts.entry(*value).or_default() += 1;
    }
    counts
}
