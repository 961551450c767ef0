//! Feedback from the class: votes, who is stuck, and the pairs' progress. Participants are identified only by a random number.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::model::Lab;
use crate::ui::class::{ClassStatus, PairProgress};

/// The maximum number of votes per question, of stuck viewers, and of pairs.
const MAX_PARTICIPANTS: usize = 1_000;
/// A pair that hasn't reported for this long is shown as away.
const AWAY_TIMEOUT: Duration = Duration::from_secs(20);

/// The body of a request to `/WORD/say`.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AudienceMessage {
    #[serde(rename = "who")]
    pub sender: u32,
    #[serde(rename = "says")]
    pub feedback: Feedback,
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
    lab: String,
    /// The number of the text of each step.
    texts: Vec<usize>,
    /// The step of the question that is asked now, and how many choices it has.
    open_question: Option<(usize, usize)>,
    votes: BTreeMap<usize, BTreeMap<u32, usize>>,
    /// The text that each is stuck at.
    stuck: BTreeMap<u32, usize>,
    pairs: Vec<(u32, Instant, PairProgress)>,
}

impl Audience {
    pub(super) fn sync_with_lab(&mut self, lab: &Lab) {
        if self.lab != lab.shared.lab {
            let texts = lab
                .shared
                .lesson()
                .into_iter()
                .flat_map(|script| (0..script.steps.len()).map(|at| script.page_number_of_step(at)));
            let pairs = std::mem::take(&mut self.pairs);
            *self = Self { lab: lab.shared.lab.clone(), texts: texts.collect(), pairs, ..Self::default() };
        }
        let asking = lab.shared.script.as_ref().filter(|script| script.is_awaiting_answer());
        self.open_question =
            asking.and_then(|script| Some((script.at, script.question_at_step(script.at)?.choices.len())));
    }

    /// Returns the response body, which for a pair is its number in the list. None if the message is rejected.
    pub(super) fn handle_message(&mut self, AudienceMessage { sender, feedback }: AudienceMessage) -> Option<String> {
        let keep =
            |all: &mut BTreeMap<u32, usize>, value| (all.len() < MAX_PARTICIPANTS).then(|| all.insert(sender, value));
        match feedback {
            Feedback::Vote { step, choice } => {
                self.open_question.filter(|(asked, choices)| *asked == step && choice < *choices)?;
                keep(self.votes.entry(step).or_default(), choice)?
            }
            Feedback::Stuck(Some(step)) => keep(&mut self.stuck, self.texts.get(step).copied().unwrap_or(0))?,
            Feedback::Stuck(None) => self.stuck.remove(&sender),
            Feedback::Pair(pair) => {
                let known = self.pairs.iter().position(|(other, ..)| *other == sender);
                match known {
                    Some(at) => self.pairs[at] = (sender, Instant::now(), pair),
                    None if self.pairs.len() < MAX_PARTICIPANTS => self.pairs.push((sender, Instant::now(), pair)),
                    None => return None,
                }
                return Some(known.map_or(self.pairs.len(), |at| at + 1).to_string());
            }
        };
        Some(String::new())
    }

    /// The class status, without the address and viewer count.
    pub(super) fn class_status(&self) -> ClassStatus {
        let counted = |all: &BTreeMap<u32, usize>| {
            let mut counts = BTreeMap::new();
            for value in all.values() {
                *counts.entry(*value).or_default() += 1;
            }
            counts
        };
        ClassStatus {
            votes: self.votes.iter().map(|(step, votes)| (*step, counted(votes))).collect(),
            stuck: counted(&self.stuck),
            pairs: self
                .pairs
                .iter()
                .map(|(_, at, pair)| PairProgress { is_away: at.elapsed() > AWAY_TIMEOUT, ..pair.clone() })
                .collect(),
            ..ClassStatus::default()
        }
    }
}
