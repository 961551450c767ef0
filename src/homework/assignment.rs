//! What the teacher has assigned, and to whom.

use replab_scenario::course::{AttemptRule, DueDate, Extension};

/// The terms of a lesson that counts towards the total.
#[derive(Clone, Debug, Default)]
pub(super) struct Assignment {
    /// The title of its part of the course; None outside a course.
    pub part: Option<String>,
    pub due: Option<DueDate>,
    /// The seed that a drill must be played with.
    pub seed: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct GradingRules {
    pub attempt: AttemptRule,
    /// Whether to scale the points of each edition to the highest maximum that the class has played.
    pub scales_editions: bool,
    /// The login names that get a row even without a hand-in.
    pub enrolled: Vec<String>,
    pub extensions: Vec<Extension>,
    /// When the work is graded. It decides who still has time.
    pub now: jiff::Timestamp,
}
