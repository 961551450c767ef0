//! The steps with commands in the scenarios that chaos generates.

use replab_cluster::command::Command;
use replab_scenario::draft::DraftStep;

use crate::parse_generated_command;

/// A step with one command, which must succeed.
pub(crate) fn command_step(command: &str) -> DraftStep {
    must_succeed_step(vec![parse_generated_command(command)])
}

pub(crate) fn must_succeed_step(commands: Vec<Command>) -> DraftStep {
    DraftStep::Do {
        commands,
        together: false,
        may_fail: false,
    }
}

/// A step with one command, after which the scenario continues whatever its result.
pub(crate) fn may_fail_step(command: &str) -> DraftStep {
    DraftStep::Do {
        commands: vec![parse_generated_command(command)],
        together: false,
        may_fail: true,
    }
}
