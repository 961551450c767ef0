//! Does each standby replay what its upstream writes, and how far behind is it?

use std::iter::successors;

use replab_cluster::Node;
use replab_cluster::command::{MemberCommand, NodeCommand, ShellLine};
use replab_cluster::nodes::standby_settings::PauseReason;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::symptom::Symptom;
use replab_data::durations::format_delay;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::log::known_errors::{Remedy, standby_fixes};
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::nodes::inspection::{Wait, WaitKind};
use replab_data::terms::Stream;
use replab_data::text::format_bytes;

use super::{LARGE_GAP_BYTES, RETRY_MS};
use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained, rejoin};
use crate::diagnosis::divergence::describe_divergence;
use crate::diagnosis::findings::{Cause, Finding};
use crate::diagnosis::plan::Step;

/// A standby whose WAL receiver has failed within this time doesn't count as streaming. One that asks for removed WAL
/// streams for a moment, twice a second.
pub(in crate::diagnosis) const RECENT_ERROR_MS: u64 = 800;

/// A standby may be silent for this long on a busy machine.
pub(super) const SILENCE_MS: u64 = 2_000;

/// A standby that replays nothing of what it has received for this long is stuck.
const STALLED_REPLAY_MS: u64 = 3_000;

/// A lag of this duration is worth a warning.
const LONG_LAG_MS: u64 = 10_000;

const SHOW_TARGETS: &str = "grep -Hn ^recovery_target $PGDATA/postgresql*.conf";

impl<'a> Diagnoser<'a> {
    pub(super) fn check_standby(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut symptoms = Vec::new();
        if node.is_standby() {
            let stream_problem = self.stream_problem(node).or_else(|| self.rival_problem(node));
            symptoms.extend(stream_problem.or_else(|| self.cascade_problem(node)));
            // Only the restored primary's finding has the fix that saves this standby's rows.
            if self.problem_with_restored_primary(node).is_none() {
                symptoms.extend(self.replay_problem(node));
            }
            if symptoms.is_empty() {
                symptoms.extend(self.lag_warning(node));
            }
            if node.recovery_target().is_some() && self.replay_pause_reason(node).is_none() {
                symptoms.push((Symptom::HasTarget, explain_target(node).into()));
            }
        } else if self.describe_pausing_shortfall(&node.name).is_some() {
            // Any other pause of a restored copy is its purpose.
            symptoms.extend(self.replay_problem(node));
        } else if node.is_restored {
            symptoms.extend(hanging_restore_command(node).map(|wait| (Symptom::NotReplaying, Cause::Wait(wait))));
        }

        if self.rival_primaries().any(|rival| rival.name == node.name) {
            let cause = self.command_changing(node).map_or(Cause::OwnHistory, Cause::Command);
            symptoms.push((Symptom::SecondPrimary, cause));
        }
        found.extend(
            symptoms
                .into_iter()
                .map(|(symptom, cause)| Finding::new(node, symptom, cause)),
        );
    }

    /// The problem of a standby that gets no WAL from its upstream.
    fn stream_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        if let Some(problem) = self.problem_with_restored_primary(node) {
            return Some(problem);
        }

        let error = node.errors.last(Activity::Streaming);
        if self.has_diverged(node) {
            let cause = self.command_changing(node).map_or(Cause::OwnHistory, Cause::Command);
            return Some((Symptom::Diverged, cause));
        }

        let is_newer_than = |ms| error.is_some_and(|error: &LoggedError| self.shared.now.ms_since(error.at) < ms);
        if self.is_seen_streaming(node) && !is_newer_than(RECENT_ERROR_MS) {
            let is_in_circle = streams_from_itself(node) || self.is_fed_by_a_circle(node);
            return is_in_circle.then_some((Symptom::NotConnected, Cause::Circle));
        }

        if node.source().is_some_and(|source| source.peer.address.is_empty()) {
            // Patroni removes the setting while there is no leader, which is a problem of its own.
            let has_no_leader = self.patroni.as_ref().is_some_and(|patroni| patroni.lease().is_none());
            let is_explained =
                self.is_fetching_from_archive(node) || (has_no_leader && self.patroni_problem(node).is_some());
            let cause = || self.explain_failing_fetch(node).map_or(Cause::NoConninfo, Cause::from);
            return (!is_explained).then(|| (Symptom::NotConnected, cause()));
        }

        // An error that isn't repeated is not why a process waits now.
        let cause = match (
            self.connection_cause(node, node.upstream.as_ref(), error),
            wait_before_streaming(node),
        ) {
            (Cause::Unknown | Cause::Logged(_), _)
                if node.receiver().is_none()
                    && let Some(reason) = self.replay_pause_reason(node) =>
            {
                Cause::Paused(reason)
            }
            (Cause::Unknown | Cause::Logged(_), Some(wait)) if !is_newer_than(RETRY_MS) => Cause::Wait(wait),
            (cause, _) => cause,
        };
        Some((Symptom::NotConnected, cause))
    }

    /// The problem of a standby that is streaming, but gets none of the clients' writes.
    fn rival_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        let rival = &self.rival_followed_by(node)?.name;
        let primary = self.primary.as_ref()?;
        if let Some(command) = self.command_changing(node) {
            return Some((Symptom::FollowsRival, Cause::Command(command)));
        }

        let text = format!(
            "Its WAL comes from {rival}, but the lab's primary is {primary}, so it gets none of the writes made there. \
             Once it has replayed anything that {primary} lacks, it must be rewound like {rival} itself."
        );
        let evidence = format!("{rival} and {primary} are both primaries");
        let analysis = explained(CauseName::UpstreamIsRival, text).with_evidence([evidence]);
        Some((Symptom::FollowsRival, analysis.into()))
    }

    /// The problem of a standby that is streaming from a server that gets none of the primary's WAL itself.
    fn cascade_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        // The limit ends a cycle of upstreams.
        let mut upstreams =
            successors(self.group.upstream_of(node), |up| self.group.upstream_of(up)).take(self.nodes.len());
        let is_cut_off = |up: &&Node| up.is_restored || (up.is_standby() && self.stream_problem(up).is_some());
        Some((
            Symptom::NotConnected,
            Cause::UpstreamCutOff(upstreams.find(is_cut_off)?),
        ))
    }

    /// Whether a standby's upstreams stream from each other, so that no WAL of a primary reaches it.
    fn is_fed_by_a_circle(self, node: &'a Node) -> bool {
        let upstreams = successors(Some(node), |standby| self.upstream_of(standby));
        let mut streaming =
            upstreams.take_while(|other| other.is_standby() && other.is_responding() && self.is_seen_streaming(other));
        // Only in a circle can the chain be longer than the list of nodes.
        streaming.nth(self.nodes.len()).is_some()
    }

    /// Whether the last samples show that a standby gets WAL.
    pub(in crate::diagnosis) fn is_seen_streaming(self, node: &Node) -> bool {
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
            LinkStatus::LastKnown { ms, .. } => ms < self.shared.extended(SILENCE_MS) && !is_blocked,
            LinkStatus::Disconnected | LinkStatus::Forked | LinkStatus::Unseen => false,
        }
    }

    /// The problem of a standby that doesn't replay what it has received. A delay is no problem.
    fn replay_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        if let Some(reason) = self.replay_pause_reason(node) {
            return Some((Symptom::NotReplaying, Cause::Paused(reason)));
        }

        let stalled_ms = node.sampled_at?.ms_since(node.progress.replay_stalled_since?);
        if stalled_ms < STALLED_REPLAY_MS {
            return None;
        }

        let cause = match replay_wait(node) {
            Some(wait) => Cause::Wait(wait),
            None if node.apply_delay_ms().is_some() => return None,
            None => node.errors.last(Activity::Replay).map_or(Cause::Unknown, Cause::Logged),
        };
        let may_be_normal =
            node.sample.as_ref()?.may_end_inside_record() || stalled_ms < self.shared.extended(STALLED_REPLAY_MS);
        if cause == Cause::Unknown && may_be_normal {
            return None;
        }
        Some((Symptom::NotReplaying, cause))
    }

    /// The warning about a standby that streams and replays, but is far behind.
    fn lag_warning(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        let lag = node.progress.lag?;
        if lag.bytes < LARGE_GAP_BYTES && lag.ms < LONG_LAG_MS {
            return None;
        }

        let upstream = node.upstream.clone()?;
        let cause = if node.apply_delay_ms().is_some() {
            Cause::ApplyDelay
        } else if self.has_faulty_link(&node.name, &upstream) {
            Cause::LinkFault
        } else {
            replay_wait(node).map_or(Cause::Unknown, Cause::Wait)
        };
        // Half a record can't be replayed, however long its rest takes.
        let has_received_all = self.standby_status(node).unreceived_bytes() == Some(0);
        let awaits_rest = has_received_all && node.sample.as_ref()?.may_end_inside_record();
        if cause == Cause::Unknown && awaits_rest {
            return None;
        }
        Some((Symptom::Behind, cause))
    }

    /// Says at which stage a standby falls behind.
    pub(in crate::diagnosis) fn explain_lag(self, node: &Node) -> Analysis {
        let status = self.standby_status(node);
        let behind = status.behind.unwrap_or_default();
        let unreceived = status.unreceived_bytes().unwrap_or_default().min(behind);
        let unreplayed = behind - unreceived;
        let text = if unreceived > unreplayed {
            "Most of that WAL hasn't arrived yet. The network or the standby's disk can't keep up with the upstream, \
             or the standby is still catching up."
        } else {
            "Most of that WAL has arrived, but replay can't keep up with the upstream. Replay runs in a single process."
        };
        Analysis {
            evidence: vec![format!(
                "{} not yet received, and another {} not yet replayed",
                format_bytes(unreceived),
                format_bytes(unreplayed)
            )],
            ..explained(CauseName::Unknown, text)
        }
    }

    pub(in crate::diagnosis) fn explain_missing_source(self, finding: &Finding) -> Analysis {
        let standby = &finding.node.name;
        let analysis = if streams_from_itself(finding.node) {
            let text = format!(
                "Its primary_conninfo points to {standby} itself, so it looks connected, but gets no new WAL. On a \
                 server, localhost is always that server."
            );
            explained(CauseName::StreamsFromItself, text)
        } else if finding.cause == Cause::Circle {
            let text = "Its primary_conninfo points to standbys that stream from each other. They all look connected, \
                        but none of them is getting anything from a primary.";
            explained(CauseName::StandbysInACircle, text)
        } else if finding.node.has_restore_command() {
            let text =
                format!("{standby} has no primary_conninfo, and its restore_command hasn't fetched anything yet.");
            return explained(CauseName::NoConninfo, text).with_evidence(finding.node.errors.command_output());
        } else {
            explained(CauseName::NoConninfo, format!("{standby} has no primary_conninfo."))
        };
        self.with_repointing(finding, analysis)
    }

    /// Explains a standby or a subscriber whose upstream is down or silent.
    pub(in crate::diagnosis) fn explain_unavailable_peer(self, finding: &Finding, peer: &str) -> Analysis {
        let node = finding.node;
        let mut analysis = explained(
            CauseName::UpstreamUnavailable,
            format!("{peer} isn't responding. `why {peer}` says why."),
        );
        let follows_stopped_primary = self
            .upstream_of(node)
            .is_some_and(|upstream| upstream.is_primary() && upstream.is_down());
        if follows_stopped_primary
            && self.patroni.is_none()
            && let Some(primary) = self.primary_node().filter(|primary| primary.accepts_writes())
        {
            analysis.explanation += &format!(
                " {} is the primary now, but PostgreSQL doesn't repoint a standby.",
                primary.name
            );
            if self.can_follow(node, primary) {
                return self.with_repointing(finding, analysis);
            }
        }
        analysis
    }

    /// Adds the fix that makes a standby stream from its source.
    pub(in crate::diagnosis) fn with_repointing(self, finding: &Finding, analysis: Analysis) -> Analysis {
        let standby = finding.node.name.clone();
        let follow = self
            .source_of_changes(finding)
            .map(|upstream| MemberCommand::Follow { standby, upstream });
        Analysis {
            fix: self.fill_steps(finding, standby_fixes::REPOINT_WITH_SLOT, &self.values_of(finding)),
            remedy: Remedy::Repoint,
            ..analysis.with_lab_command(follow)
        }
    }

    /// Explains a second primary, or a standby that has diverged.
    pub(in crate::diagnosis) fn explain_history(self, finding: &Finding) -> Analysis {
        let name = &finding.node.name;
        let Some(source) = self.source_of_changes(finding) else {
            return explained(
                CauseName::OwnHistory,
                format!("{name}'s history has diverged from the primary's."),
            );
        };

        let why = if finding.symptom == Symptom::SecondPrimary {
            format!("{name} and {source} are both accepting writes, and neither is replicating to the other")
        } else {
            describe_divergence(self, name, &source)
        };
        let mut text = format!("{why}.");

        // `pg_rewind` takes two histories with one timeline number for the same.
        let mut commands = standby_fixes::REBUILD.to_vec();
        if let Some(target) = finding.node.setup().and_then(|setup| setup.recovery_target.as_ref()) {
            text += &format!(" It has {target}, which can end recovery. pg_basebackup copies such a setting.");
            let before_start = commands.len() - 1;
            commands.insert(before_start, standby_fixes::COMMENT_OUT_TARGET);
        }

        Analysis {
            evidence: Vec::from_iter(self.describe_own_timeline(finding.node)),
            fix: self.fill_steps(finding, &commands, &self.values_of(finding)),
            lab_command: Some(rejoin(name).into()),
            remedy: Remedy::Rebuild,
            ..explained(CauseName::OwnHistory, text)
        }
    }

    /// Says how a node came by its history.
    fn describe_own_timeline(self, node: &Node) -> Option<String> {
        let timeline = self.timelines.get(node.history?)?;
        let id = timeline.id;
        let author = &timeline.node;
        Some(match timeline.fork {
            _ if timeline.parent == Some(id) => {
                format!("{author} started without standby.signal: it wrote on timeline {id}, and was never promoted")
            }
            Some(fork) => format!("it is on timeline {id}, which {author} began when it was promoted at {fork}"),
            None => format!("it is on timeline {id}"),
        })
    }

    pub(in crate::diagnosis) fn explain_pause(self, node: &Node, reason: &PauseReason) -> Analysis {
        let name = &node.name;
        match (reason, node.recovery_target()) {
            (PauseReason::Postgres(low), _) => {
                let raise = format!("psql -c \"ALTER SYSTEM SET {} = {}\"", low.setting, low.needed);
                let text = "PostgreSQL has paused replay, because a setting is lower than on the primary.";
                Analysis {
                    evidence: vec![low.to_string()],
                    fix: vec![
                        Step::run(name, "match the primary", raise),
                        Step::server(name, ServerAction::Restart),
                    ],
                    lab_command: Some(NodeCommand::Raise(name.clone()).into()),
                    remedy: Remedy::ChangeSetting,
                    ..explained(CauseName::SettingBelowPrimary, text)
                }
            }
            (_, Some(target)) => {
                let text = "Replay is paused, and a recovery target is set, so resuming may end recovery at that \
                            target. If the target is protecting rows from a later change, copy those rows first. If \
                            you remove the target and restart, that change will be replayed.";
                Analysis {
                    evidence: vec![target.to_string()],
                    inspect: vec![ShellLine::new(name, SHOW_TARGETS)],
                    ..explained(CauseName::RecoveryTarget, text)
                }
            }
            (PauseReason::User | PauseReason::Target | PauseReason::Unknown, None) => Analysis {
                evidence: vec!["pg_is_wal_replay_paused() is true".to_owned()],
                ..explained(
                    CauseName::ReplayPaused,
                    if node.receiver().is_some() {
                        "Replay is paused, but that doesn't stop the WAL receiver."
                    } else {
                        "Replay is paused, and PostgreSQL only starts a new WAL receiver when replay needs more WAL."
                    },
                )
                .fixed_by(self, NodeCommand::ResumeReplay(name.clone()))
            },
        }
    }
}

/// Explains a standby whose WAL would have to come through `upstream`.
pub(in crate::diagnosis) fn explain_cut_off_upstream(finding: &Finding, upstream: &Node) -> Analysis {
    let name = &upstream.name;
    if upstream.is_restored {
        let text = format!("Its WAL comes from {name}, which is a restored copy, and so gets none of the primary's.");
        return explained(CauseName::UpstreamCutOff, text);
    }

    let text = format!(
        "{} is connected, but its WAL has to pass through {name}, which isn't getting any. `why {name}` says why.",
        finding.node.name
    );
    explained(CauseName::UpstreamCutOff, text)
}

fn streams_from_itself(node: &Node) -> bool {
    node.source()
        .is_some_and(|source| source.peer.node.as_ref() == Some(&node.name))
}

/// Explains a standby that hasn't reached its recovery target yet.
fn explain_target(node: &Node) -> Analysis {
    let Some(target) = node.recovery_target() else {
        return Analysis::default();
    };

    let action = match target.action.as_str() {
        "promote" => "becomes a second primary",
        "shutdown" => "shuts down",
        _ => "pauses replay",
    };
    let text = format!("It has {target}, so it {action} when it gets there. pg_basebackup copies such a setting.");
    Analysis {
        evidence: vec![target.to_string()],
        inspect: vec![ShellLine::new(&node.name, SHOW_TARGETS)],
        ..explained(CauseName::RecoveryTarget, text)
    }
}

/// Explains a standby that is behind because of `recovery_min_apply_delay`.
pub(in crate::diagnosis) fn explain_apply_delay(node: &Node) -> Analysis {
    let delay = format_delay(node.apply_delay_ms().unwrap_or_default());
    let text = format!(
        "It replays each commit {delay} late, because of recovery_min_apply_delay. If that isn't intended, set it to \
         0. The standby then replays everything at once, including any mistake that the delay is still holding back."
    );
    Analysis {
        evidence: vec![format!("recovery_min_apply_delay = {delay}")],
        ..explained(CauseName::ApplyDelay, text)
    }
}

/// What the startup process waits for while it has WAL to replay, unless that is its delay.
pub(super) fn replay_wait(node: &Node) -> Option<&Wait> {
    let mut waits = node.inspections()?.last.waits.iter();
    waits.find(|wait| wait.process == "startup" && wait.kind != WaitKind::ApplyDelay)
}

/// What keeps a standby from streaming. Only the startup process starts a WAL receiver, once it needs more WAL.
fn wait_before_streaming(node: &Node) -> Option<&Wait> {
    let mut waits = node.inspections()?.lasting_waits();
    let holds_up_startup = |wait: &Wait| wait.process == "startup" && wait.kind != WaitKind::RestoreCommand;
    let wait =
        waits.find(|wait| wait.process == "walreceiver" || (holds_up_startup(wait) && node.receiver().is_none()));
    wait.or_else(|| hanging_restore_command(node))
}

/// A `restore_command` that is always seen running may only be slow, so it hangs only if replay stands still too.
fn hanging_restore_command(node: &Node) -> Option<&Wait> {
    let is_stalled = node.sampled_at?.ms_since(node.progress.replayed_at) >= STALLED_REPLAY_MS;
    let mut waits = node.inspections()?.lasting_waits();
    waits.find(|wait| is_stalled && wait.kind == WaitKind::RestoreCommand)
}
