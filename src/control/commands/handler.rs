//! The trait that every command family implements: validation, start, completion and reporting.

use std::ops::Deref;

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_cluster::{Group, Model, ModelMut, Op};
use replab_data::OpId;
use replab_data::action::Action;
use replab_data::outcome::OpOutput;
use replab_data::sentences::Sentences;
use replab_data::tone::Tone;

use crate::commands::patroni::managed::{ManagedCommand, under_patroni};

/// Whether something is allowed; the error is a sentence that says why not and what would help.
pub type ValidationResult = Result<(), String>;

/// How a command starts.
#[derive(Debug)]
pub enum Started {
    /// It is done already: the sentence for the journal, and the effects.
    Immediate(String, Vec<Effect>),
    /// It is done already, and has written to the journal itself.
    Reported,
    /// It is merged into an operation in progress.
    Merged(OpId),
    /// `drive` must execute this action.
    Work(Action),
}

/// An operation that succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Completed<'a> {
    pub id: OpId,
    /// The operation, as it was registered.
    pub op: &'a Op,
    pub outcome: &'a OpOutput,
}

/// A family of commands.
pub trait CommandHandler {
    /// Whether the command may run, going by the latest samples.
    fn validate(&self, model: Model) -> ValidationResult;

    /// What the user should know before confirming it.
    fn confirmation_warning(&self, _model: Model) -> String {
        "This can't be undone.".to_owned()
    }

    /// Updates the desired state and returns the work needed to reach it.
    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String>;

    /// Called just before the operation starts: records what `op` needs later, warns the user, and returns effects to
    /// run first.
    fn prepare_operation(&self, _model: &mut ModelMut, _id: OpId, _op: &mut Op) -> Vec<Effect> {
        Vec::new()
    }

    /// The operation failed: a better reason than `drive` knows, if the model has one.
    fn explain_failure(&self, _model: Model) -> Option<String> {
        None
    }

    /// The operation failed: rolls back the model changes.
    fn on_failure(&self, _model: &mut ModelMut) {}

    /// The operation succeeded: updates the model.
    fn on_success(&self, _model: &mut ModelMut, _ended: &Completed<'_>) -> Vec<Effect> {
        Vec::new()
    }

    /// The journal message: what happened, why, and what to look at. The tone rates the effect, not the call: damage is
    /// never shown as a success.
    fn describe_completion(&self, _model: Model, _ended: &Completed<'_>) -> (Tone, String) {
        (Tone::Plain, "done".to_owned())
    }

    /// What follows from the result, appended to that message. A lesson may hide some of these sentences.
    fn describe_consequences(&self, _model: Model) -> Sentences {
        Sentences::default()
    }
}

/// What handles a command in one lab.
pub enum Handler<'a> {
    Family(&'a dyn CommandHandler),
    Managed(ManagedCommand),
}

impl<'a> Deref for Handler<'a> {
    type Target = dyn CommandHandler + 'a;

    fn deref(&self) -> &Self::Target {
        match self {
            Self::Family(handler) => *handler,
            Self::Managed(handler) => handler,
        }
    }
}

/// The handler of the command's family, unless the command works differently under this group's Patroni.
pub fn handler_of<'a>(group: &Group, command: &'a Command) -> Handler<'a> {
    match managed(group, command) {
        Some(managed) => Handler::Managed(managed),
        None => Handler::Family(family_of(command)),
    }
}

/// The command as it works under this group's Patroni; None if there is none, or if that makes no difference.
pub(crate) fn managed(group: &Group, command: &Command) -> Option<ManagedCommand> {
    group.patroni.as_ref()?;
    under_patroni(command)
}

/// A command that names its group has the handler of the command inside.
fn family_of(command: &Command) -> &dyn CommandHandler {
    match command {
        Command::Rule(command) => command,
        Command::Workload(command) => command,
        Command::Node(command) => command,
        Command::Handover(command) => command,
        Command::Member(command) => command,
        Command::Restore(command) => command,
        Command::Link(command) => command,
        Command::Archive(command) => command,
        Command::Watch(command) => command,
        Command::SharedRows(command) => command,
        Command::Subscriptions(command) => command,
        Command::Region(command) => command,
        Command::Compare(command) => command,
        Command::Trace(command) => command,
        Command::Exam(command) => command,
        Command::Shell(command) => command,
        Command::Why(command) => command,
        Command::Patroni(command) => command,
        Command::Lab(command) => command,
        Command::Aimed(aimed) => family_of(aimed.command()),
    }
}
