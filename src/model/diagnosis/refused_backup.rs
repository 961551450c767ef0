//! Explains a refused `pg_basebackup`. Only the log of the server that has refused it shows why, and that doesn't say
//! which node has asked.

use crate::cluster::log::logged_errors::{Activity, LoggedError};
use crate::cluster::symptom::Symptom;
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::findings::Finding;
use crate::{Model, Node};

impl<'a> Model<'a> {
    /// Adds the last refusal to the diagnosis of a node that may be waiting for its copy.
    pub(super) fn add_refused_backup(self, finding: &Finding, diagnosis: &mut Diagnosis) {
        if !matches!(finding.symptom, Symptom::Empty | Symptom::Down) || self.patroni.is_some() {
            return;
        }
        let Some((server, refusal)) = self.last_unattributed_refusal() else {
            return;
        };
        let advice = refusal.known().and_then(|known| known.for_base_backup);
        if let Some(advice) = advice
            && refusal.at > finding.node.state_since
        {
            let name = &finding.node.name;
            let server = &server.name;
            let time = refusal.at.format_elapsed();
            diagnosis.explanation +=
                &format!(" {server} refused a connection at {time}. If that was {name}'s pg_basebackup, {advice}");
            diagnosis.evidence.push(format!("on {server}: {}", refusal.quote()));
        }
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
