//! Which groups a message concerns.

use replab_data::nodes::sample::Observation;
use replab_data::{NodeName, OpId};

use crate::Lab;
use crate::messages::Msg;

/// The groups that a message concerns.
pub(super) fn affected_groups(lab: &Lab, msg: &Msg) -> Vec<usize> {
    let of_node = |name: &NodeName| vec![lab.group_index_of_node(name).unwrap_or(0)];
    let of_op = |id: &OpId| vec![lab.shared.ops.get(id).map_or(0, |op| op.group)];
    match msg {
        Msg::Observed(Observation::Node(name, _))
        | Msg::Phase(Some(name), _)
        | Msg::Probed(name, _)
        | Msg::OtherSlots(name, _)
        | Msg::FirstAck(name) => of_node(name),
        Msg::SessionEnded(name, _) => lab
            .shared
            .sessions
            .get(name)
            .map_or(vec![0], |session| of_node(&session.node)),
        Msg::Reached(id, _) | Msg::Done(id, _) => of_op(id),
        Msg::Observed(Observation::Engine(_) | Observation::Traffic(_) | Observation::Disk(_))
        | Msg::Tick
        | Msg::Stalled(_) => (0..lab.group_count()).collect(),
        Msg::Open(_)
        | Msg::Watched(..)
        | Msg::Command(..)
        | Msg::Play(_)
        | Msg::Resume(_)
        | Msg::Revise(_)
        | Msg::WatchRead(..)
        | Msg::Queried(..)
        | Msg::Slept(_)
        | Msg::Psql(..)
        | Msg::ShellOpened
        | Msg::ShellActivity(_)
        | Msg::ShellTyping
        | Msg::ShellSkipsFlush
        | Msg::RowsChecked(..)
        | Msg::Tested(..)
        | Msg::Graded(..)
        | Msg::Shop(_)
        | Msg::Phase(None, _)
        | Msg::Observed(
            Observation::Relays(_) | Observation::Overloaded(_) | Observation::Store(_) | Observation::Patroni(_),
        )
        | Msg::Tried(_)
        | Msg::CommitLevel(_)
        | Msg::Wrote(_)
        | Msg::Marked(_)
        | Msg::Found(..)
        | Msg::Pulse(_)
        | Msg::Reads(_)
        | Msg::Of(..) => vec![0],
    }
}
