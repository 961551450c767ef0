//! What the lab has decided because of a message: which commands run, how an election goes on, when a step ends, and
//! what it scores.
//!
//! A recording stores each message with its decisions, and a replay follows them. The rules for these decisions can
//! therefore change freely, whereas diagnosis and wording are always today's.
//!
//! Live labs and replays run the same code. Wherever it would make a decision, it *proposes* that to
//! `Decisions::decide`, and acts on the answer. A live lab gets its own proposal back. A replay gets the recorded
//! decision, or none if the recorded lab made no such decision at this point. `update/follow.rs` then carries out the
//! recorded decisions that today's code hasn't proposed.

pub mod step_record;

use std::collections::VecDeque;
use std::mem::discriminant;

use replab_data::{NodeName, OpId};
use serde::{Deserialize, Serialize};

use crate::command::{Command, CommandOrigin};
use crate::decisions::step_record::StepRecord;
use crate::failover::detector::FailoverCause;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Decision {
    /// A command was refused for this reason, before any group was asked.
    Refused(String),
    /// A group has dealt with a command.
    Command(Request, Admission),
    /// The failure detector has started a failover.
    Failover {
        group: usize,
        op: OpId,
        cause: FailoverCause,
    },
    /// The standbys have answered this operation's poll.
    Election(OpId, ElectionStep),
    /// The lesson's current step has ended. Steps count from 0.
    StepEnded { step: usize, ok: bool },
    /// The lesson has ended before its last step.
    LessonStopped,
    /// The lesson begins again, and runs up to this step without waiting for the learner.
    Jumped { to: usize },
    /// The lesson goes back to the first step of the lab's solution.
    SolutionShown { step: usize },
    /// The learner's record of a step has changed.
    Scored { step: usize, record: StepRecord },
}

/// A command for one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Request {
    pub group: usize,
    pub command: Command,
    pub origin: CommandOrigin,
    /// Its operation, if it has been deferred until now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferred_as: Option<OpId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admission {
    /// It has no operation of its own if it is done at once, or has joined another command's.
    Started(Option<OpId>),
    /// It waits for a new sample, or for an earlier command.
    Deferred(OpId),
    Refused(String),
}

/// How a failover continues after a poll of the standbys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionStep {
    PollAgain,
    /// The old primary is fenced, and the standbys are polled once more.
    Fence,
    Promote(NodeName),
    /// The election is no longer needed, for this reason.
    Cancel(String),
    Fail(String),
}

impl Decision {
    /// Whether both answer the same question, perhaps differently.
    fn has_subject_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Command(ours, _), Self::Command(theirs, _)) => ours == theirs,
            (Self::Failover { group: ours, .. }, Self::Failover { group: theirs, .. }) => ours == theirs,
            (Self::Election(ours, _), Self::Election(theirs, _)) => ours == theirs,
            // The wording of a step's result depends on whether it has succeeded.
            (Self::StepEnded { .. }, _) => self == other,
            _ => discriminant(self) == discriminant(other),
        }
    }

    /// Whether both refuse the same thing, so that only the words of their reasons can differ.
    fn is_same_refusal(&self, other: &Self) -> bool {
        use ElectionStep::{Cancel, Fail};
        matches!(
            (self, other),
            (Self::Refused(_), Self::Refused(_))
                | (
                    Self::Command(_, Admission::Refused(_)),
                    Self::Command(_, Admission::Refused(_))
                )
                | (Self::Election(_, Cancel(_)), Self::Election(_, Cancel(_)))
                | (Self::Election(_, Fail(_)), Self::Election(_, Fail(_)))
        )
    }
}

/// The decisions of the message that is being applied. It is empty between messages.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decisions {
    /// What a live lab has decided so far.
    made: Vec<Decision>,
    /// What a replay has yet to follow; None in a live lab.
    recorded: Option<VecDeque<Decision>>,
}

impl Decisions {
    pub fn following(recorded: Vec<Decision>) -> Self {
        Self {
            made: Vec::new(),
            recorded: Some(recorded.into()),
        }
    }

    /// The decision to carry out. None means that nothing may happen, which is only so in a replay.
    pub fn decide(&mut self, proposal: Decision) -> Option<Decision> {
        let Some(recorded) = &mut self.recorded else {
            self.made.push(proposal.clone());
            return Some(proposal);
        };

        let decision = recorded.pop_front_if(|next| next.has_subject_of(&proposal))?;
        Some(if decision.is_same_refusal(&proposal) {
            proposal
        } else {
            decision
        })
    }

    pub fn is_following(&self) -> bool {
        self.recorded.is_some()
    }

    /// The recorded decision that is due next.
    pub fn next_recorded(&self) -> Option<&Decision> {
        self.recorded.as_ref()?.front()
    }

    pub fn take_next_recorded(&mut self) -> Option<Decision> {
        self.recorded.as_mut()?.pop_front()
    }

    /// How many decisions a replay has yet to follow; None in a live lab.
    pub fn left_to_follow(&self) -> Option<usize> {
        self.recorded.as_ref().map(VecDeque::len)
    }

    /// Corrects the last decision about a request. Only starting a command shows whether it needs an operation.
    pub fn amend(&mut self, request: &Request, outcome: Admission) {
        let mut latest_first = self.made.iter_mut().rev();
        if let Some(Decision::Command(_, admission)) =
            latest_first.find(|made| matches!(made, Decision::Command(known, _) if known == request))
        {
            *admission = outcome;
        }
    }

    pub fn into_made(self) -> Vec<Decision> {
        self.made
    }
}
