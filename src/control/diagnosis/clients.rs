//! What the lab's clients are doing. Their lane on the timeline records it, so their block in the picture and the state
//! line take it from there.

use replab_cluster::ModelMut;
use replab_cluster::incident::lanes::LaneState;
use replab_cluster::replication::waiting_commits::BlockedCommit;
use replab_data::Lsn;
use replab_data::network::links::LinkEnd;

use crate::Diagnoser;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientsState {
    /// Their commits are being acknowledged.
    Writing,
    /// They have sent a commit or a login, and get no answer.
    Waiting,
    /// They get errors, or their logins time out.
    Failing,
    Paused,
    /// They are meant to write, but haven't lately, as just after a pause.
    Idle,
}

impl ClientsState {
    /// Whether they want to write, and can't.
    pub fn is_held_up(self) -> bool {
        matches!(self, Self::Waiting | Self::Failing)
    }
}

impl Diagnoser<'_> {
    /// The state of the clients that write to this group, including those of other groups.
    pub fn clients_state(self) -> ClientsState {
        let plan = &self.writer.plan;
        let is_paused = (plan.paused || plan.clients == 0) && self.writer.guests.is_none();
        let Some(target) = self.write_target_node() else {
            return ClientsState::Failing;
        };

        if self.blocked_commits().iter().any(BlockedCommit::is_from_lab_client) {
            return ClientsState::Waiting;
        }
        if is_paused || plan.held {
            return ClientsState::Paused;
        }

        let lane = self.incidents.state_of_clients();
        // The lane only begins once the lab is live.
        let is_writing_before_lane = lane == LaneState::Absent && self.writer.pulse.commits > 0;
        let is_cut_off = self.shared.links.is_cut(&LinkEnd::Client, &target.name.clone().into());
        if target.is_down() || lane == LaneState::Failing {
            ClientsState::Failing
        } else if target.is_frozen() {
            ClientsState::Waiting
        } else if lane == LaneState::Acknowledged || is_writing_before_lane {
            ClientsState::Writing
        } else if self.writer.pulse.waiting.is_empty() && !is_cut_off {
            ClientsState::Idle
        } else {
            ClientsState::Waiting
        }
    }

    /// While the clients are held up, and the WAL only grows by the lab's heartbeat: where it ended when that began.
    pub fn wal_end_without_heartbeat(self) -> Option<Lsn> {
        let (history, end) = self.wal_at_hold_up?;
        let primary = self.primary_node().filter(|primary| primary.is_responding())?;
        (primary.history == Some(history) && self.clients_state().is_held_up()).then_some(end)
    }
}

/// Keeps [`Diagnoser::wal_end_without_heartbeat`] up to date.
pub fn record_hold_up(model: &mut ModelMut) {
    let view = model.view();
    if !view.heartbeat || !view.only_heartbeat_is_written(None) || !Diagnoser(view).clients_state().is_held_up() {
        model.wal_at_hold_up = None;
    } else if Diagnoser(view).wal_end_without_heartbeat().is_none() {
        let primary = view.primary_node();
        model.wal_at_hold_up = primary.and_then(|node| Some((node.history?, node.sample.as_ref()?.wal)));
    }
}
