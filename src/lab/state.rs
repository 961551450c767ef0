//! A lab: a cluster, and the lesson that is played on it.

use std::ops::{Deref, DerefMut};

use replab_cluster::journal::JournalEntry;
use replab_cluster::{Cluster, Group, Model};
use replab_control::Diagnoser;
use replab_control::diagnosis::situation::{Situation, most_important_situation};
use replab_control::diagnosis::status::{ClusterStatus, cluster_status};
use replab_lesson::policy::update_policy;
use replab_lesson::script::Script;
use serde::{Deserialize, Serialize};

/// The whole state of a lab. It dereferences to its cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Lab {
    pub(crate) cluster: Cluster,
    /// After changing it, call [`Self::update_lesson_policy`].
    pub(crate) lesson: Option<Script>,
}

/// One group of a lab, as the screen and the reports read it. It has the methods of [`Diagnoser`] and [`Model`], and
/// also knows the lesson.
#[derive(Clone, Copy, Debug)]
pub struct LabModel<'a> {
    diagnoser: Diagnoser<'a>,
    lesson: Option<&'a Script>,
}

impl From<Group> for Lab {
    fn from(group: Group) -> Self {
        Self {
            cluster: group.into(),
            lesson: None,
        }
    }
}

impl Lab {
    /// All groups, in the topology's order.
    pub fn iter(&self) -> impl Iterator<Item = LabModel<'_>> {
        (0..self.group_count()).map(|number| self.group_at(number))
    }

    /// The first group; the only one of most labs.
    pub fn first_group(&self) -> LabModel<'_> {
        self.group_at(0)
    }

    /// The group with this number, or the first if there is none.
    pub fn group_at(&self, number: usize) -> LabModel<'_> {
        LabModel {
            diagnoser: Diagnoser(self.cluster.group_at(number)),
            lesson: self.lesson(),
        }
    }

    /// The lesson that is playing, or the one that was left.
    pub fn lesson(&self) -> Option<&Script> {
        self.lesson.as_ref()
    }

    /// The lesson, if it is playing.
    pub fn script(&self) -> Option<&Script> {
        self.first_group().script()
    }

    /// Replaces the lesson, without playing any of it.
    pub fn set_lesson(&mut self, lesson: Option<Script>) {
        self.lesson = lesson;
        self.update_lesson_policy();
    }

    /// Changes the lesson, if there is one, without playing any of it.
    pub fn edit_lesson<T>(&mut self, edit: impl FnOnce(&mut Script) -> T) -> Option<T> {
        let result = self.lesson.as_mut().map(edit);
        self.update_lesson_policy();
        result
    }

    pub(crate) fn update_lesson_policy(&mut self) {
        update_policy(self.lesson.as_mut(), &mut self.cluster.shared);
    }

    /// The most important situation of all groups, and its group. Among equals, the one numbered `preferred` wins.
    pub fn situation(&self, preferred: usize) -> (LabModel<'_>, Situation) {
        let (group, situation) = most_important_situation(self, preferred);
        (self.group_at(group.number), situation)
    }

    /// The state of all nodes of all groups.
    pub fn status(&self) -> ClusterStatus {
        cluster_status(self)
    }
}

impl<'a> LabModel<'a> {
    /// The group without its diagnosis and its lesson, for a function of the layers below.
    pub fn state(self) -> Model<'a> {
        self.diagnoser.0
    }

    /// The lesson that is playing, or the one that was left.
    pub fn lesson(self) -> Option<&'a Script> {
        self.lesson
    }

    /// The lesson, if it is playing.
    pub fn script(self) -> Option<&'a Script> {
        self.lesson.filter(|lesson| !lesson.playback.is_suspended)
    }

    /// Entry `n`, or the nearest one that may be seen: a lesson's task or question may hide what was done for it.
    pub fn visible_journal_entry(self, n: usize) -> Option<(usize, &'a JournalEntry)> {
        let journal = &self.state().shared.journal;
        let Some(script) = self.script() else {
            return journal.nearest_kept_entry(n);
        };
        let hidden = script.hidden_journal_entries();
        let (n, _) = journal.nearest_kept_entry(n)?;
        let nearest = journal.nearest_kept_entry(hidden.nearest_visible_entry(n));
        nearest.filter(|(n, _)| !hidden.contains(*n))
    }
}

impl Deref for Lab {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Lab {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl<'a> Deref for LabModel<'a> {
    type Target = Diagnoser<'a>;

    fn deref(&self) -> &Diagnoser<'a> {
        &self.diagnoser
    }
}
