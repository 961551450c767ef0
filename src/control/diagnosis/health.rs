//! The list of findings. Each module asks one question of a node, and answers it by observed progress. Only then does it
//! look for the cause, so a symptom that nothing explains is in the list too.

use replab_cluster::command::{Command, PrimaryEffect};
use replab_cluster::symptom::{Badge, Level, Symptom};
use replab_cluster::{Cluster, LabStage, Node};
use replab_data::NodeName;
use replab_data::log::logged_errors::LoggedError;

use crate::Diagnoser;
use crate::diagnosis::findings::{ArchiveCause, Cause, Finding};

pub(super) mod archive;
pub(super) mod commits;
mod connections;
mod coverage;
mod differences;
mod failover;
mod fetching;
pub(super) mod restored_primary;
mod retention;
mod row_gaps;
mod safeguards;
mod server;
mod shutdown;
pub(super) mod standbys;
mod subscription_loop;
pub(super) mod subscriptions;

/// A gap of this many bytes of WAL is worth a warning. It is one segment of a default installation.
const LARGE_GAP_BYTES: u64 = 16 * 1024 * 1024;

/// A process that has failed is started again within this time (`wal_retrieve_retry_interval`), and logs its error again
/// if the cause remains.
pub(super) const RETRY_MS: u64 = 6_000;

impl<'a> Diagnoser<'a> {
    /// The findings of this group's nodes.
    pub fn findings(self) -> Vec<Finding<'a>> {
        let nodes = self.group.nodes.iter();
        nodes.flat_map(|node| self.findings_of(node)).collect()
    }

    /// The findings that are problems.
    pub fn problems(self) -> Vec<Finding<'a>> {
        let mut findings = self.findings();
        findings.retain(Finding::is_problem);
        findings
    }

    /// What isn't healthy about a node; nothing if it was seen working.
    pub fn findings_of(self, node: &'a Node) -> Vec<Finding<'a>> {
        let mut findings = self.current_symptoms(node);
        findings.retain(|finding| self.has_lasted(finding, self.grace_ms(finding)));
        findings
    }

    /// For how long a finding must last before it counts. If nothing explains it, an overload may be its cause.
    pub(super) fn grace_ms(self, finding: &Finding) -> u64 {
        let grace_ms = finding.symptom.spec().grace_ms;
        if finding.cause == Cause::Unknown {
            self.shared.extended(grace_ms)
        } else {
            grace_ms
        }
    }

    /// Whether the ticks have seen a finding for at least this many milliseconds.
    pub fn has_lasted(self, finding: &Finding, ms: u64) -> bool {
        let mut ongoing = finding.node.symptoms.iter();
        ms == 0
            || ongoing.any(|known| {
                known.symptom == finding.symptom
                    && known.subject == finding.subject_key()
                    && self.shared.now.ms_since(known.since) >= ms
            })
    }

    /// What the last observations show of a node, however briefly.
    pub(super) fn current_symptoms(self, node: &'a Node) -> Vec<Finding<'a>> {
        let of_node = |(symptom, cause)| Finding::new(node, symptom, cause);
        if let Some(found) = self.overriding_patroni_problem(node) {
            return vec![of_node(found)];
        }

        let server_problem = self.server_problem(node);
        let answers = server_problem.is_none();
        let mut found: Vec<Finding> = server_problem
            .into_iter()
            .chain(self.patroni_problem(node))
            .map(of_node)
            .collect();

        // What the last sample showed says nothing about a server that doesn't answer.
        if answers {
            self.check_restored_primary(node, &mut found);
            Self::check_logins(node, &mut found);
            self.check_standby(node, &mut found);
            self.check_connections(node, &mut found);
            self.check_fetching(node, &mut found);
            self.check_commits(node, &mut found);
            self.check_archiver(node, &mut found);
            self.check_subscriptions(node, &mut found);
            self.check_differences(node, &mut found);
            self.check_row_gaps(node, &mut found);
            self.check_unreplicated_tables(node, &mut found);
            self.check_parted_groups(node, &mut found);
            self.check_crash(node, &mut found);
            self.check_subscription_loop(node, &mut found);
            self.check_retention(node, &mut found);
            server::check_copies(node, &mut found);
            self.check_failover(node, &mut found);
            self.check_safeguards(node, &mut found);
            self.check_client_errors(node, &mut found);
            server::check_inspections(node, &mut found);
        }
        self.check_failover_loss(node, &mut found);
        self.check_restore(node, &mut found);
        self.check_archive_coverage(node, &mut found);
        if answers {
            archive::check_unused_command(node, &mut found);
        }
        found
    }

    /// What the header shows of the findings of all groups, the problems first.
    pub fn badges(self) -> Vec<Badge> {
        let others = self.shared.badges.iter().filter(|badge| badge.group != self.number);
        let mut badges = self.own_badges();
        badges.extend(others.cloned());
        badges.sort_by_key(|badge| badge.level);
        badges
    }

    /// There are none while the lab starts or is reset. A warning often names the cause, so a task hides it.
    fn own_badges(self) -> Vec<Badge> {
        if self.shared.stage != LabStage::Live || self.shared.is_resetting() {
            return Vec::new();
        }

        let mut findings = self.findings();
        if self.shared.disclosure().hides_causes {
            findings.retain(Finding::is_problem);
        }
        // Without the badges of the faults, their symptoms need badges.
        if !self.shared.disclosure().hides_faults {
            findings.retain(|finding| self.needs_badge(finding));
        }
        // An empty machine is one that the lesson has provided.
        findings.retain(|finding| finding.symptom != Symptom::Empty);
        // Both primaries have this finding.
        findings.retain(|finding| finding.symptom != Symptom::RowsDiffer || Some(&finding.node.name) < finding.peer);
        let badge = |finding: &Finding| Badge {
            group: self.number,
            level: finding.symptom.level(),
            summary: finding.summary(),
        };
        findings.iter().map(badge).collect()
    }

    /// The summary of a problem in the header, if there is one.
    pub fn first_problem_badge(self) -> Option<String> {
        let badge = self.badges().into_iter().find(|badge| badge.level == Level::Problem)?;
        Some(badge.summary)
    }

    /// Whether the header needs a badge for a finding. It shows the others as a fault, as an alert about two primaries or
    /// the leader key, or as a command in progress; or nothing is broken.
    pub fn needs_badge(self, finding: &Finding) -> bool {
        const SHOWN_OTHERWISE: [Symptom; 5] = [
            Symptom::Starting,
            Symptom::Frozen,
            Symptom::SecondPrimary,
            Symptom::NoPatroni,
            Symptom::NoLeader,
        ];

        if finding.symptom == Symptom::Down {
            // A server that has never started is no fault.
            return !finding.node.is_down();
        }
        !SHOWN_OTHERWISE.contains(&finding.symptom) && !self.follows_from_fault(finding)
    }

    /// Whether a finding is only the consequence of a fault, of a command in progress, or of its upstream's finding.
    pub(super) fn follows_from_fault(self, finding: &Finding) -> bool {
        if let Cause::UpstreamCutOff(upstream) = finding.cause {
            return !upstream.is_restored;
        }
        if let Cause::Paused(_) = finding.cause {
            return !finding.node.is_restored;
        }
        if matches!(finding.symptom, Symptom::SubscriberAhead | Symptom::ArchiveWillFail) {
            return !self.faults().is_empty();
        }
        if matches!(finding.cause, Cause::Rule | Cause::Failover(_)) && finding.symptom != Symptom::CannotLead {
            return !self.faults().is_empty() || self.is_comparing_rules();
        }

        matches!(
            finding.cause,
            Cause::Command(_)
                | Cause::LinkFault
                | Cause::EtcdFault
                | Cause::PeerUnavailable
                | Cause::Archive(ArchiveCause::LostSegment)
        )
    }

    pub(crate) fn has_blocked_link(self, a: &NodeName, b: &NodeName) -> bool {
        self.faults_in_effect(a, b).blocks() || self.faults_in_effect(b, a).blocks()
    }

    /// Whether any fault affects a node's connection to its peer.
    fn has_faulty_link(self, node: &NodeName, peer: &NodeName) -> bool {
        self.shared.links.has_fault(&node.clone().into(), &peer.clone().into()) && !self.connects_directly(node, peer)
    }

    /// Why a node gets nothing from its peer. What the lab has done itself comes before the error that it leads to.
    fn connection_cause(self, node: &Node, peer: Option<&NodeName>, error: Option<&'a LoggedError>) -> Cause<'a> {
        if let Some(command) = self.command_changing(node) {
            return Cause::Command(command);
        }

        let logged = error.map_or(Cause::Unknown, Cause::Logged);
        let Some(peer) = peer else { return logged };
        if self.has_blocked_link(&node.name, peer) {
            return Cause::LinkFault;
        }

        let is_lasting = error.and_then(LoggedError::known).is_some_and(|known| !known.may_pass);
        let is_unavailable = match self.node(peer) {
            Some(peer) => !peer.is_running() || !(peer.is_responding() || is_lasting),
            None => self.shared.node_faults.iter().any(|(_, fault)| fault.stops(peer)),
        };
        if is_unavailable {
            return Cause::PeerUnavailable;
        }

        if !is_lasting && self.has_faulty_link(&node.name, peer) {
            return Cause::LinkFault;
        }
        logged
    }

    /// The command in progress that stops, starts or repoints a node or its upstream, or changes its subscriptions.
    fn command_changing(self, node: &Node) -> Option<&'a Command> {
        let changes = |command: &&Command| {
            let facts = command.facts();
            let is_named = facts.names.contains(&node.name) || facts.creates.as_ref() == Some(&node.name);
            let mut own_and_upstream = std::iter::once(&node.name).chain(&node.upstream);

            // An election may wait for a node for as long as that is broken.
            let is_handing_over = facts.primary_effect != PrimaryEffect::Unchanged && self.waiting_election().is_none();
            is_handing_over
                || facts.cuts_links
                || facts.uses_subscriptions
                || facts.repoints_all()
                || (is_named && (facts.repoints || facts.creates.is_some()))
                || own_and_upstream.any(|name| facts.effect_on(name).is_some())
        };
        self.active_commands().find(changes)
    }
}

/// Lets each of several groups see the badges of the others.
pub fn share_badges(cluster: &mut Cluster) {
    if cluster.group_count() > 1 {
        cluster.shared.badges = cluster.iter().map(Diagnoser).flat_map(Diagnoser::own_badges).collect();
    }
}
