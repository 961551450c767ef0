//! The trait of every family of commands: whether a command may run, what it begins, and what its end means.

use crate::model::commands::act::Act;
use crate::model::commands::{Command, Origin};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, Happened};
use crate::model::{Model, ModelMut, Op, OpId};

/// Whether something is allowed; the error is a sentence that says why not and what would help.
pub type Admission = Result<(), String>;

/// How a command begins.
#[derive(Debug)]
pub enum Begun {
    /// It is done already: the sentence for the journal, and the effects.
    AtOnce(String, Vec<Effect>),
    /// An operation that is under way takes it over.
    TakenIn(OpId),
    /// `drive` has work.
    Work(Act),
}

/// An operation that succeeded.
#[derive(Clone, Copy, Debug)]
pub struct Ended<'a> {
    /// Its number.
    pub id: OpId,
    /// The operation, as it was registered.
    pub op: &'a Op,
    /// Its result.
    pub happened: &'a Happened,
}

/// A family of commands.
pub trait Handler {
    /// Whether it may run by the latest samples.
    fn judge(&self, model: Model) -> Admission;

    /// What a person should know before confirming it.
    fn warn(&self, _model: Model) -> String {
        "This can't be undone.".to_owned()
    }

    /// Changes what is wanted from now on, and says what work that takes.
    fn begin(&self, model: &mut ModelMut, origin: Origin) -> Result<Begun, String>;

    /// The operation is about to begin: notes what `op` must remember, warns the person, and returns effects that go before the work.
    fn book(&self, _model: &mut ModelMut, _id: OpId, _op: &mut Op) -> Vec<Effect> {
        Vec::new()
    }

    /// The operation failed: takes back what was changed for it.
    fn fail(&self, _model: &mut ModelMut) {}

    /// The operation succeeded: updates the model.
    fn end(&self, _model: &mut ModelMut, _ended: &Ended<'_>) -> Vec<Effect> {
        Vec::new()
    }

    /// The sentence after that: what happened, why, and what to look at. The tone rates the effect, not the call: damage is never good news.
    fn tell(&self, _model: Model, _ended: &Ended<'_>) -> (Tone, String) {
        (Tone::Plain, "done".to_owned())
    }
}

/// The family of a command.
pub fn handler_of(command: &Command) -> &dyn Handler {
    match command {
        Command::Rule(command) => command,
        Command::Workload(command) => command,
        Command::Node(command) => command,
        Command::Handover(command) => command,
        Command::Member(command) => command,
        Command::Link(command) => command,
        Command::SharedRows(command) => command,
        Command::Subscriptions(command) => command,
        Command::Region(command) => command,
        Command::Compare(command) => command,
        Command::Exam(command) => command,
        Command::Lab(command) => command,
        Command::Aimed(aimed) => handler_of(aimed.command()),
    }
}
