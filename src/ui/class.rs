//! A class: lessons in the order that its teacher chose, each with its part of the time.

use serde::{Deserialize, Serialize};

/// Where a lesson stands in a class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The lesson's number in the class, from 1.
    pub lesson: usize,
    /// How many lessons the class has.
    pub lessons: usize,
    /// The next lesson, as `replab play` takes it; None for the last one.
    pub next: Option<String>,
    /// The minute of the class in which the lesson should begin.
    pub from_min: u64,
    /// The minute of the class in which it should end.
    pub to_min: u64,
    /// How long the class had gone on when this lesson's lab began, in microseconds.
    pub before_us: u64,
}

impl Schedule {
    /// The schedules of all lessons of a class, given each lesson's name and minutes. A `length` in minutes is shared out in proportion.
    pub fn of(lessons: &[(String, u64)], length: Option<u64>) -> Vec<Self> {
        let sum = lessons.iter().map(|(_, minutes)| minutes).sum::<u64>().max(1);
        let length = length.unwrap_or(sum);
        let mut own = 0;
        let one = |(n, (_, minutes)): (usize, &(String, u64))| {
            let from = own;
            own += minutes;
            Self {
                lesson: n + 1,
                lessons: lessons.len(),
                next: lessons.get(n + 1).map(|(name, _)| name.clone()),
                from_min: from * length / sum,
                to_min: own * length / sum,
                before_us: 0,
            }
        };
        lessons.iter().enumerate().map(one).collect()
    }

    /// The clock of the class against its plan. `age` is the age of this lesson's lab in microseconds.
    pub fn clock(&self, age: u64) -> String {
        let minute = (self.before_us + age) / 60_000_000;
        let late = match minute.saturating_sub(self.to_min) {
            0 => String::new(),
            late => format!(" · {late} min late"),
        };
        let Self { lesson, lessons, from_min, to_min, .. } = self;
        format!("lesson {lesson} of {lessons} · minute {minute}, planned {from_min} to {to_min}{late}")
    }
}
