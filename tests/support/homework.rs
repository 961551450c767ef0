//! A lesson for homework, and a student who plays it.

use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_report::Report;
use replab_report::learner::LearnerReport;
use replab_scenario::StudentCopy;

use super::lesson_lab::Lab;

/// Its steps: question, answer, task, solution, goal, text.
pub const LESSON: &str = r#"title = "Homework"
summary = "S"
[cluster]
standbys = 1
[vars]
secret = 37
node = "s1"
[[step]]
chapter = "Question"
ask = "Which?"
choices = ["this", "that"]
answer = 2
why = "So."
hint = "Not this."
points = 2
note = "presenter only"
[[step]]
chapter = "Task"
task = """Freeze ${node}.
Now."""
goal = "state(s1) = frozen"
hint = ["mild", "strong"]
points = 3
# The trick: freeze it.
[[step]]
note = "presenter only"
[[step]]
solution = 1
do = "clients ${secret}"
[[step]]
chapter = "End"
say = "Done"
"#;

pub fn copy_of(text: &str) -> StudentCopy {
    StudentCopy::of_text("test", text, None).unwrap_or_else(|why| panic!("{why}"))
}

impl Lab {
    pub fn keys(&mut self, keys: &[Playback]) {
        for key in keys {
            self.key(*key);
        }
    }

    pub fn jump(&mut self, key: Playback) {
        self.key(key);
        self.complete_reset();
    }

    /// Continues the attempt of an earlier lab, which had this ID.
    pub fn resume_from(&mut self, earlier: &Self, id: &str) {
        self.msg(Msg::Resume(Box::new(earlier.script().bookmark(id))));
    }

    pub fn learner(&self) -> LearnerReport {
        Report::from_lab(&self.model).learner.expect("a learner")
    }

    /// From the question to the end, with this answer and so many presses of `H` at the task.
    pub fn play_homework(text: &str, choice: usize, hints: usize) -> Self {
        let mut lab = Self::of_file(text, true);
        lab.keys(&[Playback::Answer(choice), Playback::Next]);
        lab.keys(&vec![Playback::Hint; hints]);
        lab.wait(10_000);
        lab.frozen("s1");
        lab.key(Playback::Next);
        lab
    }
}
