//! Feedback: how far the learner has got with a goal, or what has gone wrong, in the words of the lesson's author.

use replab_data::goal_query::GoalQuery;
use serde::{Deserialize, Serialize};

use crate::condition::Condition;

/// One entry of a step's `feedback`. The first entry that has a sentence is shown.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Feedback {
    /// It has a sentence only while all of these hold.
    pub when: Vec<Condition>,
    pub source: FeedbackSource,
}

/// Where the sentence comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedbackSource {
    Text(String),
    /// The answer of this query. NULL, an empty answer and an error give no sentence.
    Query(GoalQuery),
}

impl Feedback {
    /// Its query, if it has one.
    pub fn query(&self) -> Option<&GoalQuery> {
        match &self.source {
            FeedbackSource::Query(query) => Some(query),
            FeedbackSource::Text(_) => None,
        }
    }
}
