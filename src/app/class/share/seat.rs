//! What a seat of a hosted class tells the teacher beyond an anonymous pair's progress.

use std::sync::LazyLock;

use replab_lesson::script::{QuizQuestion, Script};
use replab_runtime::hash::{FNV_BASIS, fnv};

/// A report must fit into one request.
const MAX_ANSWERS: usize = 200;

/// The seat's login name; None outside a hosted class.
pub(crate) fn login() -> Option<&'static str> {
    static LOGIN: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("REPLAB_SEAT").ok());
    LOGIN.as_deref().filter(|login| !login.is_empty())
}

/// Whether replab is running in a seat that isn't a teacher's. assets/hosting/seat/start.sh sets the variable.
pub(crate) fn belongs_to_student() -> bool {
    login().is_some() && std::env::var_os("SEAT_IS_TEACHER").is_none()
}

/// Identifies an answer by its texts, because a student's copy has other step numbers, and a drill shuffles its choices.
pub(super) fn hash_answer(question: &QuizQuestion, choice: usize) -> u64 {
    let choice = question.choices.get(choice).map_or("", String::as_str);
    fnv(fnv(FNV_BASIS, question.text.as_bytes()), choice.as_bytes())
}

pub(super) fn first_answers(script: &Script) -> Vec<u64> {
    script
        .step_records()
        .filter_map(|(step, record)| Some(hash_answer(script.question_at_step(step)?, record.first_answer?)))
        .take(MAX_ANSWERS)
        .collect()
}
