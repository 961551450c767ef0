//! What the layers below `lessons` may know of the lesson.

use crate::Shared;
use crate::cluster::command::action::SqlRights;
use crate::cluster::command::{Command, CommandOrigin, Sql};
use crate::cluster::nodes::statements::Statement;
use crate::lessons::script::{Disclosure, Experiment, Script};

impl Shared {
    /// The rights of SQL from this origin.
    pub(crate) fn sql_rights(&self, origin: CommandOrigin) -> SqlRights {
        if origin == CommandOrigin::Script {
            SqlRights::Lesson
        } else if self.limits_learner_sql() {
            SqlRights::Learner
        } else {
            SqlRights::Superuser
        }
    }

    /// Whether the lesson is a stranger's, and may have left code in the database. The user's SQL is no superuser's then.
    pub fn limits_learner_sql(&self) -> bool {
        self.lesson().is_some_and(|lesson| lesson.limits_learner_sql)
    }

    /// Whose statement this is. A session that a turn asks for is the lesson's, because later steps continue in it.
    pub(crate) fn owner_of_sql(&self, sql: &Sql, origin: CommandOrigin) -> CommandOrigin {
        let expected = self.script.as_ref().and_then(Script::expected_command);
        let expected_session = expected.and_then(|command| command.sql()?.session.as_ref());
        if sql.session.is_some() && sql.session.as_ref() == expected_session {
            CommandOrigin::Script
        } else {
            origin
        }
    }

    /// The lesson that plays, or the one that was left.
    pub fn lesson(&self) -> Option<&Script> {
        self.script.as_ref().or(self.suspended_script.as_ref())
    }

    pub(crate) fn lesson_mut(&mut self) -> Option<&mut Script> {
        self.script.as_mut().or(self.suspended_script.as_mut())
    }

    /// Whether `write 1` marks its row. A lesson has to ask for that, because the queries could change what it measures.
    pub(crate) fn marks_writes(&self) -> bool {
        self.lesson().is_none_or(Script::highlights_own_row)
    }

    /// Whether the text on the screen is about the marked row.
    pub(crate) fn is_about_own_row(&self) -> bool {
        self.script.as_ref().is_some_and(Script::is_about_own_row)
    }

    /// Whether a task's test is restarting servers.
    pub(crate) fn is_restarting_for_test(&self) -> bool {
        let Some(lesson) = self.lesson() else { return false };
        let is_running = lesson.goal.test.running.is_some() && lesson.goal.test.result.is_none();
        is_running && lesson.next_experiment().is_some_and(Experiment::is_restart)
    }

    /// What the lesson hides. If the learner has left it for the sandbox, that is only the causes of its task.
    pub fn disclosure(&self) -> Disclosure {
        if let Some(script) = &self.script {
            return script.disclosure();
        }
        let hides_causes = self.lesson().is_some_and(|lesson| lesson.disclosure().hides_causes);
        Disclosure {
            hides_causes,
            hides_diagnosis: hides_causes,
            ..Disclosure::default()
        }
    }

    /// Whether a task or a question hides the journal entry of this statement.
    pub fn hides_statement(&self, statement: &Statement) -> bool {
        self.lesson()
            .is_some_and(|lesson| lesson.hidden_journal_entries().contains(statement.entry))
    }

    /// Whether the SQL of the lesson's current step is meant to fail, or may.
    pub(crate) fn expects_sql_error(&self) -> bool {
        self.lesson().is_some_and(Script::expects_sql_error)
    }

    /// Whether the lesson's current step is retrying its statement.
    pub(crate) fn is_retrying_statement(&self) -> bool {
        self.script.as_ref().is_some_and(Script::is_retrying)
    }

    /// Why the lesson's task doesn't let the learner run a command, if it doesn't.
    pub(crate) fn why_task_refuses(&self, command: &Command) -> Option<String> {
        // In homework, leaving the lesson doesn't lift a task's restriction.
        let homework = self.suspended_script.as_ref().filter(|script| script.hand_in.is_some());
        self.script.as_ref().or(homework)?.why_task_refuses(command)
    }

    /// Records that the learner has asked for the causes that a task hides.
    pub(crate) fn record_why(&mut self) {
        if let Some(lesson) = self.lesson_mut() {
            lesson.record_why();
        }
    }
}
