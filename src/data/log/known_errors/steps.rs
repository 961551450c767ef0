//! The steps of a repair. Those that a plan has to recognise have a type, and get their shell lines last.

/// One step in a node's shell. `Text` is `&str` in the tables, where it may have holes, and `String` in a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<Text> {
    Server(ServerAction),
    /// One command, and what it is for, in a few words.
    Run {
        purpose: Text,
        script: Text,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerAction {
    Start,
    /// Whatever has failed before, this doesn't start a second primary.
    StartAsStandby,
    Stop,
    StopImmediately,
    Restart,
    Reload,
    Promote,
    /// Keeps a copy of the stopped server's data directory, as its *old data*.
    CopyData,
    /// Empties the data directory, and keeps its contents as the old data.
    MoveData,
    /// Starts the old data privately, dumps it, and stops it.
    DumpOldData,
    DumpRunningServer,
    RestartThroughPatroni,
    ReinitThroughPatroni,
}

/// The node in whose shell a command is typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shell {
    /// The node that has logged the error.
    Own,
    /// The same, but only while its server runs.
    OwnIfRunning,
    /// Its upstream, or the publisher of the subscription.
    Upstream,
    /// The same, but the command is left out if the subscription's connection string names no user.
    UpstreamIfUserKnown,
    /// The node that it should follow.
    Source,
    /// The same, but only if `{own_slot}` has been invalidated there.
    SourceIfSlotIsLost,
    /// The same, but only if `{own_slot}` is missing there or has been invalidated.
    SourceUnlessSlotWorks,
    /// The primary of its cluster.
    Primary,
    /// Each standby of the node that has logged the error, the most distant first.
    OwnStandbys,
    /// Each standby of its upstream, the most distant first.
    UpstreamsStandbys,
}

/// A step in a table.
pub type Line = (Shell, Action<&'static str>);

pub const fn run(shell: Shell, purpose: &'static str, script: &'static str) -> Line {
    (shell, Action::Run { purpose, script })
}

/// A command that only shows something.
pub const fn show(shell: Shell, script: &'static str) -> Line {
    run(shell, "", script)
}

pub(crate) const fn server(shell: Shell, action: ServerAction) -> Line {
    (shell, Action::Server(action))
}
