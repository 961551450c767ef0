//! Does a connection that was set up by hand lead where the lab expects it to?

use replab_cluster::Node;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;

use crate::Diagnoser;
use crate::diagnosis::analysis::explained;
use crate::diagnosis::findings::{Cause, Finding};

impl<'a> Diagnoser<'a> {
    pub(super) fn check_connections(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        found.extend(self.unknown_upstream(node));
        found.extend(self.bypassed_fault(node));
    }

    fn unknown_upstream(self, node: &'a Node) -> Option<Finding<'a>> {
        let peer = &node.source()?.peer;
        if peer.node.is_some() || node.upstream.is_some() || !self.is_seen_streaming(node) {
            return None;
        }

        let text = format!(
            "The lab knows of no node at {}, so it can't tell whether the primary's WAL is arriving, and link faults \
             have no effect. Compare this standby's position with the primary's.",
            peer.address
        );
        let finding = Finding::new(node, Symptom::UnknownUpstream, Cause::Unknown);
        let analysis = self.with_repointing(&finding, explained(CauseName::UnknownUpstream, text));
        Some(Finding {
            cause: analysis.into(),
            ..finding
        })
    }

    fn bypassed_fault(self, node: &'a Node) -> Option<Finding<'a>> {
        let name = &node.name;
        let is_meant_to_be_affected = |peer: &&NodeName| {
            self.shared
                .links
                .has_fault(&name.clone().into(), &(*peer).clone().into())
                || (*peer != name && self.shared.regions.node_round_trip_us(name, peer) > 0)
        };
        let peer = self.direct_peers_of(node).find(is_meant_to_be_affected)?;
        let analysis = explained(
            CauseName::DirectConnection,
            self.describe_direct_connection(name, peer) + ".",
        );
        Some(Finding {
            peer: Some(peer),
            ..Finding::new(node, Symptom::RelayBypassed, analysis.into())
        })
    }
}
