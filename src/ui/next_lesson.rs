//! Which lesson `N` opens.

use replab_model::lessons::script::Script;
use replab_scenario::course::{BUILT_IN, Course};

use crate::View;

const LAST_LESSON: &str = "this was the last lesson";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum NextLesson {
    /// The next one of the built-in course.
    #[default]
    BuiltIn,
    /// This one, as `replab play` takes it.
    Named(String),
    /// The same drill, with a cause that the learner hasn't met.
    AnotherCause,
    /// There is none, for this reason.
    Missing(String),
}

impl NextLesson {
    /// The lesson after this one in a course. After the last lesson of the core path there is none.
    pub fn in_course(course: &Course, script: &Script, on_core_path: bool) -> Self {
        match course.next_after(&script.name, on_core_path) {
            Some(next) => Self::Named(next.source.clone()),
            None if on_core_path => Self::Missing(format!("{LAST_LESSON} of the core path; the start screen has more")),
            None => Self::Missing(LAST_LESSON.to_owned()),
        }
    }
}

impl View {
    /// The lesson after this one, as `replab play` takes it; or why there is none. A class's own order comes first.
    pub(super) fn next_lesson_name(&self, script: &Script) -> Result<String, String> {
        let next = match (&self.class, &self.next_lesson) {
            (Some(class), _) => class.next.clone(),
            (None, NextLesson::BuiltIn) => BUILT_IN.next_after(&script.name, false).map(|next| next.source.clone()),
            (None, NextLesson::Named(name)) => Some(name.clone()),
            (None, NextLesson::AnotherCause) => Some(script.name.clone()),
            (None, NextLesson::Missing(why)) => return Err(why.clone()),
        };
        next.ok_or_else(|| LAST_LESSON.to_owned())
    }
}
