//! Finds the problems of each node, and their causes, in its samples and its log.

use crate::cluster::archive::archiver::{ArchiverState, CommandKind};
use crate::cluster::command::{Command, PrimaryEffect};
use crate::cluster::log::known_errors::find_client_error;
use crate::cluster::log::logged_errors::{Activity, LoggedError};
use crate::cluster::network::links::LinkEnd;
use crate::cluster::nodes::sample::NodeState;
use crate::cluster::nodes::setup::SampledSubscription;
use crate::cluster::primaries::subscriptions::SubscriptionState;
use crate::cluster::replication::status::LinkStatus;
use crate::diagnosis::problems::{Cause, Problem, ProblemState};
use crate::vocabulary::terms::Stream;
use crate::{LabStage, Model, Node, NodeName};

/// A standby whose WAL receiver has failed within this time doesn't count as streaming. One that asks for removed WAL
/// streams for a moment, twice a second.
pub(super) const RECENT_ERROR_MS: u64 = 800;

/// A standby may be silent for this long on a busy machine.
const SILENCE_MS: u64 = 2_000;

/// A standby that replays nothing of what it has received for this long is stuck.
const STALLED_REPLAY_MS: u64 = 3_000;

/// Clients get errors for a moment whenever their server changes.
const FAILING_WRITES_MS: u64 = 500;

/// A worker that has failed is started again within this time (`wal_retrieve_retry_interval`).
const WORKER_RETRY_MS: u64 = 6_000;

/// The exit code of a server that SIGKILL has ended.
const KILLED: i64 = 137;

impl<'a> Model<'a> {
    /// The problems of this group's nodes.
    pub fn problems(self) -> Vec<Problem<'a>> {
        let nodes = self.group.nodes.iter();
        nodes.flat_map(|node| self.problems_of(node)).collect()
    }

    /// The problems that no fault in the header shows, as it shows them. None while the lab starts or is reset.
    pub fn problem_badges(self) -> Vec<String> {
        if self.shared.stage != LabStage::Live || self.shared.is_resetting() {
            return Vec::new();
        }

        let own = self.problems().into_iter().filter(Problem::needs_badge);
        let others = self.shared.problem_badges.iter();
        let others = others.filter(|(group, _)| *group != self.number);
        own.map(|problem| problem.summary())
            .chain(others.map(|(_, summary)| summary.clone()))
            .collect()
    }

    /// What isn't healthy about a node; nothing if it was seen working.
    pub fn problems_of(self, node: &'a Node) -> Vec<Problem<'a>> {
        let upstream = node.upstream.as_ref();
        let problem = |(state, cause)| Problem {
            node,
            state,
            peer: upstream,
            subscription: None,
            cause,
        };

        if let Some(found) = self.overriding_patroni_problem(node) {
            return vec![problem(found)];
        }

        // What the last sample showed says nothing about a server that doesn't answer.
        if let Some(found) = self.server_problem(node) {
            let all = std::iter::once(found).chain(self.patroni_problem(node));
            return all.map(problem).collect();
        }

        let mut found = Vec::from_iter(self.patroni_problem(node));
        if node.is_standby() {
            found.extend(self.stream_problem(node));
            found.extend(self.replay_problem(node));
        } else if self.describe_pausing_shortfall(&node.name).is_some() {
            // Any other pause of a restored copy is its purpose.
            found.extend(self.replay_problem(node));
        }
        if self.rival_primaries().any(|rival| rival.name == node.name) {
            let cause = self.command_changing(node).map_or(Cause::OwnHistory, Cause::Command);
            found.push((ProblemState::SecondPrimary, cause));
        }
        if self.write_target_name() == Some(&node.name) && self.has_commits_blocked_by_rule() {
            found.push((ProblemState::CommitsWait, Cause::Rule));
        }
        found.extend(self.write_problem(node));
        found.extend(self.archiver_problem(node));

        let subscriptions = node.setup().into_iter().flat_map(|setup| &setup.subscriptions);
        let of_subscriptions = subscriptions.filter_map(|row| self.subscription_problem(node, row));
        found.into_iter().map(problem).chain(of_subscriptions).collect()
    }

    /// The problem of a server that isn't running, or doesn't answer.
    fn server_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        let command = self.command_changing(node).map(Cause::Command);
        let fatal = node.errors.last(Activity::Running).map(Cause::Logged);
        match node.state {
            NodeState::Frozen => Some((ProblemState::Frozen, Cause::Frozen)),
            NodeState::Unknown => Some((ProblemState::NoAnswer, Cause::Unknown)),
            NodeState::Exited(code) => {
                let killed = (code == Some(KILLED)).then_some(Cause::Killed);
                let shut_down = node.errors.shutdown_request().map(Cause::ShutDown);
                let cause = command.or(killed).or(fatal).or(shut_down);
                Some((ProblemState::Down, cause.unwrap_or(Cause::Unknown)))
            }
            NodeState::Created => Some(match (command, fatal) {
                (Some(command), _) => (ProblemState::Starting, command),
                (None, Some(fatal)) => (ProblemState::Down, fatal),
                (None, None) => (ProblemState::Empty, Cause::Unknown),
            }),
            NodeState::Running => {
                let has_answered = node.sampled_at >= Some(node.state_since);
                let is_answering = has_answered && !node.reported.unreachable;
                match command {
                    _ if is_answering => None,
                    Some(command) => Some((ProblemState::Starting, command)),
                    None => self.unanswered_problem(node),
                }
            }
        }
    }

    /// The problem of a running server that hasn't answered since its start, or for a while.
    fn unanswered_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        // A command's result may set the state after the first sample.
        if node.is_responding() && self.shared.now.ms_since(node.sampled_at?) < SILENCE_MS {
            return None;
        }

        let why = node.unreachable.as_ref().map(|(_, why)| why.message.as_str());
        if let Some(why) = why.filter(|why| find_client_error(why).is_some_and(|known| !known.may_pass)) {
            return Some((ProblemState::NoAnswer, Cause::ClientError(why)));
        }

        // A new standby accepts connections only once it has received the WAL up to the end of its backup.
        let has_answered = node.sampled_at >= Some(node.state_since);
        let stream_error = if has_answered {
            None
        } else {
            node.errors.last(Activity::Streaming)
        };
        if let Some(error) = stream_error.or(node.errors.last(Activity::Running)) {
            return Some((ProblemState::NoAnswer, Cause::Logged(error)));
        }

        Some(match why {
            Some(why) if !self.is_starting(node) => (ProblemState::NoAnswer, Cause::ClientError(why)),
            _ => (ProblemState::Starting, Cause::Unknown),
        })
    }

    /// The problem of a standby that gets no WAL from its upstream.
    fn stream_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        let error = node.errors.last(Activity::Streaming);
        if self.has_diverged(node) {
            let cause = self.command_changing(node).map_or(Cause::OwnHistory, Cause::Command);
            return Some((ProblemState::Diverged, cause));
        }

        let has_just_failed = error.is_some_and(|error| self.shared.now.ms_since(error.at) < RECENT_ERROR_MS);
        if self.is_seen_streaming(node) && !has_just_failed {
            return None;
        }

        let has_conninfo = node.source().is_none_or(|source| !source.peer.address.is_empty());
        let cause = if has_conninfo {
            self.connection_cause(node, node.upstream.as_ref(), error)
        } else if self.is_fetching_from_archive(node) {
            return None;
        } else {
            Cause::NoConninfo
        };
        Some((ProblemState::NotConnected, cause))
    }

    /// Whether the last samples show that a standby gets WAL.
    pub(super) fn is_seen_streaming(self, node: &Node) -> bool {
        let is_receiving = node.receiver().is_some_and(|row| row.status == Stream::Streaming);
        let Some(upstream) = self.upstream_of(node) else {
            return is_receiving;
        };

        let is_blocked = self.has_blocked_link(&node.name, &upstream.name);
        match self.standby_status(node).link {
            LinkStatus::Connected(state) => matches!(state, Stream::Streaming | Stream::Catchup) && !is_blocked,
            // The standby's own account counts where only the lab can't reach the upstream.
            LinkStatus::LastKnown { .. } | LinkStatus::Disconnected | LinkStatus::Unseen
                if !upstream.is_responding() =>
            {
                is_receiving && upstream.is_running() && !is_blocked
            }
            LinkStatus::LastKnown { ms, .. } => ms < SILENCE_MS && !is_blocked,
            LinkStatus::Disconnected | LinkStatus::Forked | LinkStatus::Unseen => false,
        }
    }

    pub(crate) fn has_blocked_link(self, a: &NodeName, b: &NodeName) -> bool {
        let links = &self.shared.links;
        !links.is_healthy() && (links.faults_between_nodes(a, b).blocks() || links.faults_between_nodes(b, a).blocks())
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

        let ends = [node.name.clone().into(), peer.clone().into()];
        if !is_lasting && self.shared.links.has_fault(&ends[0], &ends[1]) {
            return Cause::LinkFault;
        }
        logged
    }

    /// The problem of a standby that doesn't replay what it has received. A delay is no problem.
    fn replay_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        if let Some(reason) = self.replay_pause_reason(node) {
            return Some((ProblemState::NotReplaying, Cause::Paused(reason)));
        }

        let stalled_ms = node.sampled_at?.ms_since(node.replay_stalled_since?);
        if stalled_ms < STALLED_REPLAY_MS || node.apply_delay_ms().is_some() {
            return None;
        }

        let cause = node.errors.last(Activity::Replay).map_or(Cause::Unknown, Cause::Logged);
        Some((ProblemState::NotReplaying, cause))
    }

    /// The problem of a primary that answers the lab, and refuses its clients' writes.
    fn write_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        let writer = &self.group.writer;
        let failure = writer.failure.as_ref()?;

        // Errors from before the node's start or promotion say nothing about now.
        let since = failure
            .first_at
            .max(node.state_since)
            .max(node.commanded_at.unwrap_or_default());
        let has_lasted = failure.last_at.ms_since(since) >= FAILING_WRITES_MS;
        let has_link_fault = self.shared.links.has_fault(&LinkEnd::Client, &node.name.clone().into());
        let is_refusing = writer.writes_to(&node.name) && node.accepts_writes() && has_lasted && !has_link_fault;
        let cause = self
            .command_changing(node)
            .map_or(Cause::ClientError(&failure.text), Cause::Command);
        is_refusing.then_some((ProblemState::WritesFail, cause))
    }

    fn has_commits_blocked_by_rule(self) -> bool {
        !self.commits_awaiting_standby().is_empty() && self.required_standbys().blocked
    }

    fn archiver_problem(self, node: &'a Node) -> Option<(ProblemState, Cause<'a>)> {
        // `pg_stat_archiver` doesn't count a failure that ends the archiver.
        let error = node.errors.last(Activity::Archiving);
        let has_ended = error.is_some_and(LoggedError::is_fatal) && node.archiver()?.waiting > 0;
        if !has_ended && !matches!(node.archiver_state()?, ArchiverState::Failing | ArchiverState::Stalled) {
            return None;
        }

        let cause = match node.archive_command()? {
            CommandKind::Broken => Cause::ArchiveFault,
            CommandKind::Lab if self.archive.is_full => Cause::ArchiveFull,
            CommandKind::Lab | CommandKind::Other => error.map_or(Cause::Unknown, Cause::Logged),
        };
        Some((ProblemState::NotArchiving, cause))
    }

    fn subscription_problem(self, node: &'a Node, row: &'a SampledSubscription) -> Option<Problem<'a>> {
        let mut planned = self.shared.subscription_status.iter();
        let planned = planned.find(|status| status.subscriber == node.name && status.name() == row.name);
        let publisher = planned.map(|status| &status.publisher).or(row.publisher.node.as_ref());
        let is_blocked = publisher.is_some_and(|publisher| self.has_blocked_link(&node.name, publisher));
        let state = match planned {
            Some(status) if status.is_delivering(self.shared.now) => SubscriptionState::Streaming,
            Some(status) => status.state,
            None => self.subscription_state(node, row),
        };

        let error = node.last_error_of(row);
        let is_apply_error = error.is_some_and(|error| !error.is_connection_error());
        let has_just_failed = error.is_some_and(|error| self.shared.now.ms_since(error.at) < WORKER_RETRY_MS);
        let lacks_worker = error.is_some_and(|error| error.is_warning() && error.subscription.is_some());
        let is_copy_error = lacks_worker || (is_apply_error && state == SubscriptionState::Copying);
        let (state, cause) = match state {
            SubscriptionState::Unseen | SubscriptionState::Missing => return None,
            // The apply worker runs, and those that copy its tables fail or don't start.
            SubscriptionState::Streaming | SubscriptionState::Connected | SubscriptionState::Copying
                if is_copy_error && has_just_failed =>
            {
                (ProblemState::CannotApply, self.connection_cause(node, None, error))
            }
            SubscriptionState::Streaming | SubscriptionState::Connected | SubscriptionState::Copying if !is_blocked => {
                return None;
            }
            SubscriptionState::Disabled => {
                let command = self.command_changing(node).map(Cause::Command);
                (
                    ProblemState::NotConnected,
                    command.unwrap_or(Cause::SubscriptionDisabled),
                )
            }
            SubscriptionState::Failing | SubscriptionState::Idle if is_apply_error => {
                (ProblemState::CannotApply, self.connection_cause(node, None, error))
            }
            SubscriptionState::Streaming
            | SubscriptionState::Connected
            | SubscriptionState::Copying
            | SubscriptionState::Failing
            | SubscriptionState::Idle
            | SubscriptionState::Silent => {
                let cause = self.connection_cause(node, publisher, error);
                (ProblemState::NotConnected, cause)
            }
        };

        Some(Problem {
            node,
            state,
            peer: publisher,
            subscription: Some(row),
            cause,
        })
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
