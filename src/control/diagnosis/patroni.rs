//! What is wrong with a node's Patroni, and why.

use replab_cluster::Node;
use replab_cluster::command::patroni::repair_command;
use replab_cluster::command::{Command, PatroniCommand, ShellLine};
use replab_cluster::patroni::{ExitReason, Member, Patroni};
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::patroni::{SCOPE, Service, SynchronousMode};

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding};
use crate::diagnosis::plan::Step;

/// An election takes less than this.
const ELECTION_MS: u64 = 1_500;

/// A Patroni opens its API within this time, also on a busy machine.
const API_SILENCE_MS: u64 = 5_000;

const SHOW_LOG: &str = "tail -n 20 ~/patroni.log";

/// A part of each error with which Patroni exits because of its file, and what is wrong with that.
const CONFIG_ERRORS: [(&str, &str); 4] = [
    (
        "yaml.",
        "is not valid YAML, most likely because of bad indentation or a tab",
    ),
    ("Can not find suitable configuration", "has no etcd3 section"),
    ("there is already a node named", "uses the same name as another member"),
    ("Etcd3 authentication failed", "has the wrong user or password for etcd"),
];

impl<'a> Diagnoser<'a> {
    /// A problem of a node's Patroni that also explains the state of its server, and so is the node's only one.
    pub(crate) fn overriding_patroni_problem(self, node: &Node) -> Option<(Symptom, Cause<'a>)> {
        let member = self.patroni.as_ref()?.member(&node.name)?;
        let lacks_data = member.is_running() && (member.waits_for_bootstrap() || member.copy_error().is_some());
        if (member.exit_reason.is_some() || lacks_data) && node.is_down() {
            return Some((Symptom::Down, Cause::Patroni));
        }
        member.other_scope().map(|_| (Symptom::OtherScope, Cause::Patroni))
    }

    /// What is wrong with a node's Patroni. A node that is down or frozen as a whole has no such problem.
    pub(crate) fn patroni_problem(self, node: &Node) -> Option<(Symptom, Cause<'a>)> {
        let patroni = self.group.patroni.as_ref()?;
        let member = patroni.member(&node.name)?;
        let vacant_since = patroni
            .leadership
            .pending
            .as_ref()
            .and_then(|handover| handover.detected);
        let is_vacant = patroni.current_keys().is_some_and(|keys| keys.lease.is_none())
            && vacant_since.is_some_and(|since| self.shared.now.ms_since(since) >= ELECTION_MS);

        // The API queries the server.
        let is_silent = node.is_responding() && self.is_api_silent(node, member);

        let state = if self.is_stopped_with_node(member) {
            return None;
        } else if !member.is_running() {
            Symptom::NoPatroni
        } else if !patroni.has_quorum() || self.has_blocked_link(&node.name, &patroni.etcd_name) {
            return Some((Symptom::NoEtcd, Cause::EtcdFault));
        } else if is_vacant && member.status.is_some() {
            Symptom::NoLeader
        } else if member.misses_etcd() {
            Symptom::NoEtcd
        } else if is_silent {
            Symptom::NoApi
        } else {
            return None;
        };
        Some((state, Cause::Patroni))
    }

    fn is_api_silent(self, node: &Node, member: &Member) -> bool {
        let silent_ms = self.shared.now.ms_since(member.changed_at.max(node.state_since));
        member.status.is_none() && silent_ms >= self.shared.extended(API_SILENCE_MS)
    }

    /// Whether a Patroni is running and silent, and neither etcd nor a command in progress explains that.
    pub(super) fn seems_hung(self, node: &Node, member: &Member) -> bool {
        let mut commands = self.active_commands();
        member.is_running()
            && self.is_api_silent(node, member)
            && self.patroni_problem(node).is_none()
            && !commands.any(|command| command.facts().names.contains(&node.name))
    }

    /// Explains a problem of a node's Patroni.
    pub(crate) fn explain_patroni_problem(self, finding: &Finding) -> Analysis {
        let name = &finding.node.name;
        let Some(patroni) = &self.patroni else {
            return Analysis::default();
        };

        let member = patroni.member(name);
        if let Some(reason) = member.and_then(|member| member.exit_reason.as_ref()) {
            explain_exit(name, reason)
        } else if let Some(member) = member
            && finding.symptom == Symptom::Down
        {
            explain_missing_data(member)
        } else if let Some(scope) = member.and_then(Member::other_scope) {
            explain_other_scope(name, scope)
        } else if finding.symptom == Symptom::NoApi {
            let text = "Its process exists, but its REST API isn't responding: Patroni may be hung, or listening on a \
                        different address. A load balancer won't send it any clients, and a switchover to it will be \
                        refused.";
            inspecting(
                name,
                "tail -n 5 ~/patroni.log; grep -A 2 ^restapi: ~/patroni.yml | grep -v password",
                explained(CauseName::Unknown, text),
            )
        } else if finding.symptom == Symptom::NoLeader {
            self.explain_vacancy(patroni, name)
        } else if finding.symptom == Symptom::NoEtcd {
            self.explain_etcd(patroni, name)
        } else {
            let text = format!(
                "Nothing will renew a leader key for {name}, demote it or repoint it. PostgreSQL is left as it is."
            );
            let service = Service::Patroni(name.clone());
            Analysis {
                lab_command: repair_command(patroni, &service),
                ..explained(CauseName::PatroniStopped, text)
            }
        }
    }

    fn explain_etcd(self, patroni: &Patroni, name: &NodeName) -> Analysis {
        let (cause, why) = if !patroni.has_quorum() {
            let running = patroni.running_etcd_members();
            let text = format!(
                "etcd has no quorum, with {running} of {} members running.",
                patroni.etcd.len()
            );
            (CauseName::EtcdNoQuorum, text)
        } else if self
            .shared
            .links
            .has_fault(&name.clone().into(), &patroni.etcd_name.clone().into())
        {
            (
                CauseName::LinkFault,
                format!("The link between {name} and etcd has a fault."),
            )
        } else {
            let text = "etcd has a quorum, and the lab knows of no fault on the link. Compare the addresses.";
            let addresses = "grep hosts: ~/patroni.yml; echo $ETCDCTL_ENDPOINTS";
            return inspecting(name, addresses, explained(CauseName::Unknown, text));
        };

        let consequence = if patroni.keys.config.has_failsafe_mode {
            "With failsafe_mode a leader stays the primary as long as all other members respond to it."
        } else {
            "A leader that can't renew its key demotes itself, because another node may take it."
        };
        explained(cause, format!("{why} {consequence}")).fixed_by(self, Command::HEAL)
    }

    /// Why a node doesn't take the leader key.
    fn explain_vacancy(self, patroni: &Patroni, name: &NodeName) -> Analysis {
        let keys = &patroni.keys;
        if keys.config.is_paused {
            let text = "The cluster is paused, so Patroni won't promote a standby. Once it is resumed, one may be \
                        promoted at once: first check that no other node has more WAL.";
            return explained(CauseName::PatroniPaused, text).fixed_by(self, PatroniCommand::Resume);
        }

        let has_logged = |part| patroni.member(name).is_some_and(|member| member.has_logged(part));
        if has_logged("Watchdog device is not usable") {
            let text =
                format!("{name} requires a watchdog but can't use it. Correct its patroni.yml, and restart Patroni.");
            return explained(CauseName::PatroniWatchdog, text);
        }

        let (cause, why) = if has_logged("not allowed to promote") {
            (
                CauseName::PatroniNofailover,
                "has the nofailover tag in its patroni.yml",
            )
        } else if has_logged("exceeds maximum replication lag") {
            (
                CauseName::PatroniLag,
                "is more than maximum_lag_on_failover behind the leader's last known position",
            )
        } else if keys.config.is_synchronous() && !keys.sync_standbys.contains(name) {
            (
                CauseName::PatroniNotSynchronous,
                "was not a synchronous standby, so it may be missing acknowledged writes",
            )
        } else if keys.config.synchronous_mode == SynchronousMode::Quorum && stopped_standby(patroni).is_some() {
            (
                CauseName::PatroniNoQuorum,
                "can't reach enough synchronous standbys to be sure that it has every acknowledged write",
            )
        } else {
            return explained(CauseName::Unknown, format!("{name} isn't taking the leader key."));
        };

        let mut text = format!("{name} {why}.");
        let stopped = self.stopped_node_to_bring_back(patroni);
        if let Some((node, _)) = &stopped {
            text +=
                &format!(" Bring {node} back if you can: it may have acknowledged writes that no running node has.");
        }
        text += &self.advise_on_manual_failover(patroni).unwrap_or_default();

        Analysis {
            lab_command: stopped.map(|(_, command)| command),
            ..inspecting(name, "patronictl list", explained(cause, text))
        }
    }

    /// A synchronous standby or else the old leader, whose Patroni doesn't run, and the command that brings it back.
    fn stopped_node_to_bring_back(self, patroni: &Patroni) -> Option<(NodeName, Command)> {
        stopped_standby(patroni).or_else(|| with_start_command(patroni, self.primary.as_ref()?))
    }

    /// Only the standby with the most WAL is ever offered: Patroni would rewind it to follow any other.
    fn advise_on_manual_failover(self, patroni: &Patroni) -> Option<String> {
        let status_of = |node: &Node| patroni.member(&node.name)?.status.as_ref();
        let may_be_promoted = |node: &Node| status_of(node).is_some_and(|status| !status.has_nofailover_tag);
        let position = |node: &Node| node.sample.as_ref().map(|sample| (sample.timeline, sample.wal));

        let standbys = self
            .nodes
            .iter()
            .filter(|node| node.is_standby() && node.is_responding());
        let best = standbys.max_by_key(|node| (position(node), may_be_promoted(node)))?;
        let name = &best.name;
        let step = if may_be_promoted(best) {
            format!("If you accept that, type `patronictl failover --candidate {name} --force`.")
        } else if status_of(best).is_some() {
            "Remove its nofailover tag, and reload its Patroni.".to_owned()
        } else {
            "Its Patroni isn't responding: fix that first.".to_owned()
        };
        Some(format!(
            " Of the running standbys, {name} has the most WAL. A failover will lose any writes that it doesn't have. \
             {step}"
        ))
    }
}

/// A synchronous standby whose Patroni doesn't run, and the command that brings it back.
fn stopped_standby(patroni: &Patroni) -> Option<(NodeName, Command)> {
    if !patroni.keys.config.is_synchronous() {
        return None;
    }
    let mut standbys = patroni.keys.sync_standbys.iter();
    standbys.find_map(|name| with_start_command(patroni, name))
}

/// A node and the command that starts its Patroni; None if that runs.
fn with_start_command(patroni: &Patroni, name: &NodeName) -> Option<(NodeName, Command)> {
    let command = repair_command(patroni, &Service::Patroni(name.clone()))?;
    Some((name.clone(), command))
}

/// Explains a running Patroni that has no data directory to start.
fn explain_missing_data(member: &Member) -> Analysis {
    let name = &member.name;
    if let Some(error) = member.copy_error()
        && !member.waits_for_bootstrap()
    {
        let text = "Patroni is trying to copy the leader with pg_basebackup, but the copy keeps failing. It logs in \
                    with postgresql.authentication.replication from its patroni.yml.";
        return Analysis {
            evidence: vec![error.to_owned()],
            ..inspecting(name, SHOW_LOG, explained(CauseName::PatroniCopyFails, text))
        };
    }

    let text = "Its data directory is empty, and there is no leader to copy. etcd still has the `initialize` key, so \
                Patroni won't run initdb. Start a member that has the data, or restore a backup. If, and only if, all \
                the data is gone for good, stop each Patroni and run `patronictl remove`: the next start then creates \
                a new, empty cluster.";
    let show = format!("ls $PGDATA; etcdctl get /service/{SCOPE}/initialize");
    inspecting(name, &show, explained(CauseName::PatroniNoData, text))
}

/// Explains why a Patroni has ended on its own, and how to start it again.
fn explain_exit(name: &NodeName, reason: &ExitReason) -> Analysis {
    let analysis = match reason {
        ExitReason::Watchdog { timeout_s } => explained(
            CauseName::PatroniWatchdogFired,
            format!("Its watchdog got no keepalive from Patroni for {timeout_s} s, and has killed the whole node."),
        ),
        ExitReason::Error(lines) => Analysis {
            evidence: lines.iter().map(|line| format!("Patroni: {line}")).collect(),
            ..explain_error(name, &lines.concat())
        },
    };
    Analysis {
        lab_command: Some(Command::power(PowerAction::Start, name.clone())),
        ..analysis
    }
}

fn explain_error(name: &NodeName, error: &str) -> Analysis {
    if error.contains("system ID mismatch") {
        return explain_other_cluster(name);
    }

    match CONFIG_ERRORS.iter().find(|(part, _)| error.contains(part)) {
        Some((_, why)) => {
            let text = format!("Patroni has exited, because ~/patroni.yml {why}. Correct it, and start Patroni.");
            inspecting(
                name,
                "sed 's/password.*/password …/' ~/patroni.yml | cat -n",
                explained(CauseName::PatroniConfig, text),
            )
        }
        None => inspecting(
            name,
            SHOW_LOG,
            explained(CauseName::PatroniFailed, "Patroni has exited with this error."),
        ),
    }
}

fn inspecting(name: &NodeName, script: &str, analysis: Analysis) -> Analysis {
    Analysis {
        inspect: vec![ShellLine::new(name, script)],
        ..analysis
    }
}

fn explain_other_scope(name: &NodeName, scope: &str) -> Analysis {
    let text = format!(
        "Its scope is {scope}, not {SCOPE}. So it has a leader key of its own, and doesn't see the others. Correct \
         ~/patroni.yml, then `stop {name}` and `start {name}`."
    );
    inspecting(
        name,
        "grep -n scope: ~/patroni.yml",
        explained(CauseName::PatroniOtherScope, text),
    )
}

fn explain_other_cluster(name: &NodeName) -> Analysis {
    let text = "Its data directory comes from a different run of initdb, so Patroni has exited. With an empty \
                directory, Patroni copies the leader when it starts. So move its contents away first, and then \
                start Patroni: both steps are needed.";
    Analysis {
        fix: vec![Step::server(name, ServerAction::MoveData)],
        ..explained(CauseName::PatroniOtherCluster, text)
    }
}
