//! Could we fail over now: is there a standby that may take over, and will its manager do it?

use replab_cluster::Node;
use replab_cluster::command::{PatroniCommand, RuleCommand, ShellLine};
use replab_cluster::patroni::Patroni;
use replab_cluster::replication::takeover::Takeover;
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::text::joined;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, FailoverObstacle, Finding};

impl<'a> Diagnoser<'a> {
    pub(super) fn check_failover(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut add = |symptom, obstacle| found.push(Finding::new(node, symptom, Cause::Failover(obstacle)));
        if let Some(obstacle) = self.member_obstacle(node) {
            add(Symptom::CannotLead, obstacle);
        }

        let is_primary = self.primary.as_ref() == Some(&node.name) && node.accepts_writes();
        if is_primary
            && !self.primary_may_change()
            && let Some(obstacle) = self.cluster_obstacle()
        {
            add(Symptom::NoFailover, obstacle);
        }
    }

    /// The primary is checked even while it is down, because that is when someone decides to fail over.
    pub(super) fn check_failover_loss(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let is_handing_over = self.active_handover().is_some() && self.waiting_election().is_none();
        if self.primary.as_ref() != Some(&node.name) || self.patroni.is_some() || is_handing_over {
            return;
        }

        let may_be_forced = node.has_failed() || self.fails_over_without_quorum();
        let cause = if let Some(why) = self.takeover_risk() {
            let text = format!(
                "{why}. An election only considers the current rule, so a failover would go ahead, and could lose \
                 acknowledged writes. To avoid that, first bring back a server that has this WAL, or let the standby \
                 catch up."
            );
            explained(CauseName::RuleChanged, text).into()
        } else if may_be_forced && self.lacks_quorum() {
            Cause::Failover(FailoverObstacle::NoQuorum)
        } else {
            return;
        };
        found.push(Finding::new(node, Symptom::FailoverMayLose, cause));
    }

    fn fails_over_without_quorum(self) -> bool {
        self.detector.auto.as_ref().is_some_and(|auto| auto.allow_loss)
    }

    /// Whether some standbys are responding, but too few for a safe election.
    fn lacks_quorum(self) -> bool {
        self.intended_standbys().any(Node::is_responding) && matches!(self.takeover(), Some(Takeover::WaitsFor(_)))
    }

    /// The nodes that are meant to be standbys. A lab that has none isn't meant to fail over.
    fn intended_standbys(self) -> impl Iterator<Item = &'a Node> + Clone {
        let nodes = self.group.nodes.iter();
        nodes.filter(move |node| node.is_standby() && self.has_own_system_identifier(node))
    }

    fn cluster_obstacle(self) -> Option<FailoverObstacle<'a>> {
        let mut standbys = self.intended_standbys();
        standbys.clone().next()?;

        if self
            .patroni
            .as_ref()
            .is_some_and(|patroni| patroni.keys.config.is_paused)
        {
            return Some(FailoverObstacle::PatroniPaused);
        }
        if standbys
            .clone()
            .all(|standby| self.why_not_promotable(standby).is_some())
        {
            return Some(FailoverObstacle::NoCandidate);
        }

        if self.removed_standbys_in_rule().is_some() && !self.fails_over_without_quorum() {
            return Some(FailoverObstacle::RemovedStandby);
        }

        let may_wait = self.patroni.is_none() && standbys.any(|standby| !standby.is_responding());
        let would_wait = may_wait && !self.fails_over_without_quorum() && self.lacks_quorum();
        would_wait.then_some(FailoverObstacle::Election)
    }

    /// A mistake in a member's `patroni.yml` that shows only when it is to lead.
    fn member_obstacle(self, node: &Node) -> Option<FailoverObstacle<'a>> {
        let patroni = self.group.patroni.as_ref()?;
        if patroni.member(&node.name)?.status.as_ref()?.has_watchdog_failed {
            return Some(FailoverObstacle::Watchdog);
        }

        let mut addresses = patroni.current_keys()?.wrong_addresses.iter();
        let wrong = addresses.find(|published| published.member == node.name)?;
        Some(if wrong.is_api {
            FailoverObstacle::ApiAddress(&wrong.address)
        } else {
            FailoverObstacle::ServerAddress(&wrong.address)
        })
    }

    /// Why a standby wouldn't be promoted, as the rest of a sentence that begins with its name.
    fn why_not_promotable(self, standby: &Node) -> Option<&'static str> {
        if !standby.is_responding() {
            Some("isn't responding")
        } else if self.has_diverged(standby) {
            Some("has diverged")
        } else if self.describe_pausing_shortfall(&standby.name).is_some() {
            Some("has stopped replaying")
        } else {
            self.why_patroni_passes_over(self.patroni.as_ref()?, standby)
        }
    }

    fn why_patroni_passes_over(self, patroni: &Patroni, standby: &Node) -> Option<&'static str> {
        let Some(status) = patroni.member(&standby.name)?.status.as_ref() else {
            return Some("has an unresponsive Patroni");
        };

        let config = &patroni.keys.config;
        let lag_bytes = self.standby_status(standby).unreceived_bytes();
        let lags = lag_bytes
            .zip(config.max_lag_bytes)
            .is_some_and(|(lag, most)| lag > most);
        if status.has_nofailover_tag {
            Some("has the nofailover tag")
        } else if status.has_watchdog_failed {
            Some("requires a watchdog that it can't use")
        } else if !self.patroni_may_elect(&standby.name, &patroni.keys.sync_standbys) {
            Some(if status.has_nosync_tag {
                "has the nosync tag, so it is not a synchronous standby"
            } else {
                "is not a synchronous standby"
            })
        } else if lags {
            Some("is more than maximum_lag_on_failover behind")
        } else {
            None
        }
    }

    fn explain_removed_standby(self) -> Analysis {
        let removed = self.removed_standbys_in_rule().unwrap_or_default();
        let text = format!(
            "The rule still lists {}. A listed standby may be the only one with some acknowledged writes, so a \
             failover would wait for it even after its removal. Set a rule without it.",
            joined(&removed, " and ")
        );

        let rule = self.primary_sync_rule().unwrap_or_default();
        let required = rule.required_confirmations();
        let mut names = rule.names().to_vec();
        names.retain(|name| !removed.contains(name));
        // `sync` acts on the server that the clients write to.
        let is_possible = names.len() >= required as usize && self.write_target_name() == self.primary.as_ref();
        let command = is_possible.then(|| RuleCommand::Sync(rule.with_list(required, names)));
        explained(CauseName::RuleListsRemovedStandby, text).with_lab_command(command)
    }

    pub(in crate::diagnosis) fn explain_failover(self, node: &Node, obstacle: FailoverObstacle) -> Analysis {
        let name = &node.name;
        let with_setting = |section: &str, analysis| Analysis {
            inspect: vec![ShellLine::new(
                name,
                format!("grep -A 3 ^{section}: ~/patroni.yml | grep -v password"),
            )],
            ..analysis
        };
        let wrong_address = |section: &str, address: &str, consequence: &str| {
            let text = format!(
                "It tells the other members to reach it at {address}, but that address doesn't point to {name}. \
                 {consequence} Correct {section}.connect_address in its patroni.yml, and send SIGHUP to its Patroni. \
                 `patronictl reload` uses the address that a member has published for its REST API."
            );
            with_setting(section, explained(CauseName::PatroniAddress, text))
        };

        match obstacle {
            FailoverObstacle::NoCandidate => {
                let reason = |standby: &Node| Some(format!("{} {}", standby.name, self.why_not_promotable(standby)?));
                let reasons = joined(self.intended_standbys().filter_map(reason), ", and ");
                explained(
                    CauseName::NoCandidate,
                    format!("If {name} fails now, nobody will be able to write: {reasons}."),
                )
            }
            FailoverObstacle::Election => explained(
                CauseName::ElectionWouldWait,
                "A standby that isn't responding may be the only one with some acknowledged writes, so a failover \
                 would wait for it.",
            ),
            FailoverObstacle::RemovedStandby => self.explain_removed_standby(),
            FailoverObstacle::NoQuorum => explained(
                CauseName::NoQuorum,
                "A standby that isn't responding may be the only one with some acknowledged writes. A failover with \
                 allow-loss doesn't wait for it, and neither does a manual promotion.",
            ),
            FailoverObstacle::PatroniPaused => {
                let text = "The cluster is paused, so Patroni won't promote a standby or restart a server. Resume it \
                            when the maintenance is over.";
                explained(CauseName::PatroniPaused, text).fixed_by(self, PatroniCommand::Resume)
            }
            FailoverObstacle::Watchdog => {
                let text = "It requires a watchdog but can't use the device, so its Patroni would refuse the leader \
                            key. Make the device writable for Patroni, or correct its path, and reload Patroni.";
                Analysis {
                    evidence: vec!["its REST API reports watchdog_failed".to_owned()],
                    ..with_setting("watchdog", explained(CauseName::PatroniWatchdog, text))
                }
            }
            FailoverObstacle::ApiAddress(address) => wrong_address(
                "restapi",
                address,
                "They contact it at that address before a switchover and during an election.",
            ),
            FailoverObstacle::ServerAddress(address) => wrong_address(
                "postgresql",
                address,
                "While it is the leader, they can't stream from it.",
            ),
        }
    }
}
