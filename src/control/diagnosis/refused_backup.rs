//! Explains a refused `pg_basebackup`. Only the log of the server that has refused it shows why, and that doesn't say
//! which node has asked.

use replab_cluster::Node;
use replab_cluster::symptom::Symptom;
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::{NodeName, Stamp};

use crate::Diagnoser;
use crate::diagnosis::findings::Finding;

#[derive(Clone, Debug)]
pub(super) struct RefusedBackup {
    pub(crate) server: NodeName,
    pub(crate) at: Stamp,
    /// See `KnownError::for_base_backup`.
    pub(crate) advice: &'static str,
    pub(crate) evidence: String,
}

impl<'a> Diagnoser<'a> {
    /// The last refusal, if this node may be waiting for its copy.
    pub(super) fn refused_backup(self, finding: &Finding) -> Option<RefusedBackup> {
        if !matches!(finding.symptom, Symptom::Empty | Symptom::Down) || self.patroni.is_some() {
            return None;
        }

        let (server, refusal) = self.last_unattributed_refusal()?;
        let advice = refusal.known()?.for_base_backup?;
        (refusal.at > finding.node.state_since).then(|| RefusedBackup {
            server: server.name.clone(),
            at: refusal.at,
            advice,
            evidence: format!("on {}: {}", server.name, refusal.quote()),
        })
    }

    /// The last refusal by any server, unless a running standby or subscriber has logged the same error.
    fn last_unattributed_refusal(self) -> Option<(&'a Node, &'a LoggedError)> {
        let running = || self.group.nodes.iter().filter(|node| node.is_running());
        let refusals = running().filter_map(|node| Some((node, node.errors.last_refusal()?)));
        let (server, refusal) = refusals.max_by_key(|(_, refusal)| refusal.at)?;

        let mut own_errors = running().flat_map(|node| {
            node.errors
                .all(Activity::Streaming)
                .chain(node.errors.all(Activity::Apply))
        });
        let is_attributed = own_errors.any(|error| error.quote().contains(refusal.message()));
        (!is_attributed).then_some((server, refusal))
    }
}
