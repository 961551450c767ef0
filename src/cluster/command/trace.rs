//! The command `trace`.

use crate::command::facts::CommandFacts;
use crate::command::syntax::spellings;

/// Traces one commit on the server that the clients write to, with their `synchronous_commit`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceCommand {
    Commit,
}

spellings! {
    TraceCommand;
    "trace" "" "commit one transaction and draw its sequence diagram: the WAL, each standby's replies and the answer, with measured times":
        [] => Commit;
}

impl TraceCommand {
    /// The transaction changes no table, so it only observes the lab.
    #[expect(clippy::unused_self, reason = "every family has this method")]
    pub(crate) fn facts(self) -> CommandFacts {
        CommandFacts {
            traces: true,
            read_only: true,
            ..CommandFacts::default()
        }
    }
}
