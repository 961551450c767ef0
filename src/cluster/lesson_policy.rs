//! What the cluster and its commands know of the lesson. The lesson derives it from its own state, and replaces it
//! whenever that changes.

use replab_data::action::{Sql, SqlRights};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::Shared;
use crate::command::{Command, CommandOrigin};
use crate::nodes::statements::Statement;

mod disclosure;

pub use disclosure::{Disclosure, HiddenEntries};

/// The default is that of a sandbox, which has no lesson.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LessonPolicy {
    /// Whether there is a lesson, even if the learner has left it for the sandbox.
    pub is_loaded: bool,
    /// Whether there is a lesson that the learner hasn't left.
    pub is_playing: bool,
    /// Whether the lesson is a stranger's, and may have left code in the database. The user's SQL is no superuser's then.
    pub limits_learner_sql: bool,
    /// Whether the user has passed `--allow-shell`.
    pub has_consent: bool,
    pub allowed_commands: AllowedCommands,
    /// The session of the statement that the learner's turn asks for.
    pub expected_session: Option<NodeName>,
    /// Whether the SQL of the current step is meant to fail, or may.
    pub expects_sql_error: bool,
    /// Whether the current step is retrying its statement.
    pub is_retrying_statement: bool,
    /// Whether a task's test is restarting servers.
    pub is_restarting_for_test: bool,
    /// Whether `write 1` leaves its row unmarked. A lesson has to ask for the mark, because its queries could change what
    /// the lesson measures.
    pub leaves_writes_unmarked: bool,
    /// Whether the text on the screen is about the marked row.
    pub is_about_own_row: bool,
    /// When the lesson's last action started: `log` conditions see only later lines.
    pub action_started_at: Stamp,
    pub disclosure: Disclosure,
    pub hidden_entries: HiddenEntries,
    /// Whether the learner has asked for hidden causes, and the lesson has yet to count that as a hint.
    pub was_asked_why: bool,
}

/// The commands that a task lets the learner run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AllowedCommands {
    #[default]
    All,
    /// All but those with which the lab changes the cluster.
    NoShortcuts,
    /// Only SQL, shell commands and `why`. The result of any other command could show what the hidden panels do.
    OnlyByHand,
}

impl LessonPolicy {
    /// The rights of SQL from this origin.
    pub fn sql_rights(&self, origin: CommandOrigin) -> SqlRights {
        if origin == CommandOrigin::Script {
            SqlRights::Lesson
        } else if self.limits_learner_sql {
            SqlRights::Learner
        } else {
            SqlRights::Superuser
        }
    }

    /// Whose statement this is. A session that a turn asks for is the lesson's, because later steps continue in it.
    pub fn owner_of_sql(&self, sql: &Sql, origin: CommandOrigin) -> CommandOrigin {
        if sql.session.is_some() && sql.session == self.expected_session {
            CommandOrigin::Script
        } else {
            origin
        }
    }

    /// Whether a task or a question hides the journal entry of this statement.
    pub fn hides_statement(&self, statement: &Statement) -> bool {
        self.hidden_entries.contains(statement.entry)
    }

    /// Why the lesson's task doesn't let the learner run a command, if it doesn't.
    pub fn why_task_refuses(&self, command: &Command) -> Option<String> {
        let why = match self.allowed_commands {
            AllowedCommands::NoShortcuts | AllowedCommands::OnlyByHand if command.is_shortcut() => {
                "this task allows no lab commands that change the cluster: use the shell and SQL"
            }
            AllowedCommands::OnlyByHand if !command.is_by_hand() && !command.is_why() => {
                "this task gives you only the shells; `why` opens the panels, and counts as a hint"
            }
            AllowedCommands::All | AllowedCommands::NoShortcuts | AllowedCommands::OnlyByHand => return None,
        };
        Some(why.to_owned())
    }

    /// Reveals the causes that a task hides, because the learner has asked for them.
    pub fn record_why(&mut self) {
        self.was_asked_why |= self.disclosure.hides_causes;
        self.disclosure.hides_causes = false;
        self.disclosure.hides_faults = false;
    }
}

impl Shared {
    /// What the lesson hides. If the learner has left it for the sandbox, that is only the causes of its task.
    pub fn disclosure(&self) -> Disclosure {
        self.lesson.disclosure
    }
}
