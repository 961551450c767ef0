//! Which lesson `N` opens.

use replab_lesson::script::{Script, ScriptFile};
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
    /// This drill, because the core path ends here.
    FirstDrill(String),
    /// The same drill, with a cause that the learner hasn't met.
    AnotherCause,
    /// There is none, for this reason.
    Missing(String),
}

impl NextLesson {
    /// The lesson after this one in a course. The core path leads to the drills, if the course has any.
    pub fn in_course(course: &Course, script: &ScriptFile, on_core_path: bool) -> Self {
        // A learner who has continued to the drills has left the core path.
        let on_core_path = on_core_path && course.is_core_lesson(&script.name);
        match course.next_after(&script.name, on_core_path) {
            Some(next) => Self::Named(next.source.clone()),
            None if on_core_path => match course.first_drill() {
                Some(drill) if !drill.is_core => Self::FirstDrill(drill.source.clone()),
                _ => Self::Missing(format!("{LAST_LESSON} of the core path; the start screen has more")),
            },
            None => Self::Missing(LAST_LESSON.to_owned()),
        }
    }
}

impl View {
    /// The lesson after this one, as `replab play` takes it; or why there is none. A class's own order comes first.
    pub(super) fn next_lesson_name(&self, script: &Script) -> Result<String, String> {
        if self.hand_in_error.is_some() {
            return Err("this lesson's hand-in isn't saved yet".to_owned());
        }

        let next = match (&self.class, &self.next_lesson) {
            (Some(class), _) => class.next.clone(),
            (None, NextLesson::BuiltIn) => BUILT_IN.next_after(&script.name, false).map(|next| next.source.clone()),
            (None, NextLesson::Named(name) | NextLesson::FirstDrill(name)) => Some(name.clone()),
            (None, NextLesson::AnotherCause) => Some(script.name.clone()),
            (None, NextLesson::Missing(why)) => return Err(why.clone()),
        };
        next.ok_or_else(|| LAST_LESSON.to_owned())
    }
}
