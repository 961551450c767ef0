//! The claims that a frame alone can contradict.

use replab_cluster::incident::lanes::LaneState;
use replab_cluster::replication::largest_lag::LargestLag;
use replab_cluster::work::commit_cost::Latency;
use replab_cluster::work::loss_status::Loss;
use replab_cluster::work::marked_write::Visibility;
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::clients::ClientsState;
use replab_control::diagnosis::situation::{Severity, Situation};
use replab_data::terms::CommitLevel;
use replab_ui::panels::topology::{BarNote, StreamState};

use super::Claim;
use super::frame::{Frame, GroupFrame, Server};

/// The lanes, and the findings of other groups, are brought up to date at each tick.
const TICK_MS: u64 = 300;
/// A symptom ends within about two seconds of its cure.
const CURE_MS: u64 = 3_500;

pub const CLAIMS: &[Claim] = &[
    Claim {
        name: "green-servers",
        tolerance_ms: 0,
        check: |frame| {
            let is_whole = |server: &Server| {
                let is_linked = matches!(server.marks.stream, None | Some(StreamState::Live { .. }));
                server.is_responding && (is_linked || server.is_from_archive)
            };
            let broken = frame.servers().find(|server| server.is_member && !is_whole(server));
            let is_held_up = frame.groups.iter().any(|group| group.clients.is_held_up());
            let is_false = is_green(frame) && (broken.is_some() || frame.has_link_fault || is_held_up);
            is_false.then(|| format!("{broken:?}"))
        },
        plant: |frame| {
            frame.servers().find(|server| server.is_down)?;
            turn_green(frame)
        },
    },
    Claim {
        name: "green-rows",
        tolerance_ms: TICK_MS,
        check: |frame| {
            let has_stopped = frame.subscriptions.iter().any(|status| !status.state.is_healthy());
            let is_marked = frame.conflict.as_ref().is_some_and(|column| column.is_marked_different);
            (is_green(frame) && (frame.may_differ || has_stopped || is_marked))
                .then(|| format!("may differ: {}, stopped: {has_stopped}", frame.may_differ))
        },
        plant: |frame| {
            frame.conflict.as_ref().filter(|column| column.is_marked_different)?;
            turn_green(frame)
        },
    },
    Claim {
        name: "old-news",
        tolerance_ms: 0,
        check: |frame| {
            let is_news = matches!(frame.situation, Situation::FailedOver(..) | Situation::LostWrites(..));
            let is_old = frame.groups[frame.subject].ms_since_result > 16_000;
            let down = frame
                .servers()
                .find(|server| server.is_member && server.is_down && !server.is_primary)?;
            (frame.is_sandbox && is_news && is_old).then(|| format!("{} is down", down.marks.name))
        },
        plant: |frame| {
            require(frame.is_sandbox && matches!(frame.situation, Situation::FailedOver(..)))?;
            frame.groups[frame.subject].ms_since_result = 70_000;
            frame.servers_mut().find(|server| !server.is_primary)?.is_down = true;
            Some(())
        },
    },
    Claim {
        name: "primaries",
        tolerance_ms: 0,
        check: |frame| {
            let is_false = |group: &&GroupFrame| {
                let is_working = |server: &&Server| server.is_member && server.lane == LaneState::Primary;
                let working = group.servers.iter().filter(is_working);
                working
                    .filter(|server| server.is_responding && server.is_primary)
                    .count()
                    > 1
            };
            let is_reported = matches!(frame.situation, Situation::SplitBrain(_) | Situation::Stale(_));
            (!is_reported && frame.groups.iter().any(|group| is_false(&group))).then(|| "two primaries".to_owned())
        },
        plant: |frame| {
            let standby = frame.servers_mut().find(|server| server.lane == LaneState::Standby)?;
            (standby.lane, standby.is_primary) = (LaneState::Primary, true);
            require(is_green(frame))
        },
    },
    Claim {
        name: "lossless",
        tolerance_ms: 0,
        check: |frame| {
            let Situation::FailedOver(failover, loss) = &frame.situation else {
                return None;
            };
            let is_lossless = loss.as_ref().is_some_and(Loss::is_nothing) && !failover.has_earlier_loss();
            let old = last_primary(frame)?;
            let is_marked = old.marks.has_lost_writes || matches!(old.marks.note, BarNote::Diverged(_));
            (is_lossless && is_marked).then(|| format!("{:?}", old.marks))
        },
        plant: |frame| {
            require(matches!(frame.situation, Situation::FailedOver(..)))?;
            frame.servers_mut().find(|server| server.is_last_primary)?.marks.note = BarNote::Diverged(120);
            let Situation::FailedOver(failover, loss) = &frame.situation else {
                return None;
            };
            require(loss.as_ref().is_some_and(Loss::is_nothing) && !failover.has_earlier_loss())
        },
    },
    Claim {
        name: "lost",
        tolerance_ms: 0,
        check: |frame| {
            let old = last_primary(frame)?;
            let is_lossy = matches!(frame.situation, Situation::LostWrites(Some(_), _));
            let has_old_data = old.is_primary && old.marks.extent?.fork.is_some();
            (is_lossy && has_old_data && !old.marks.has_lost_writes).then(|| format!("{:?}", old.marks))
        },
        plant: |frame| {
            require(matches!(frame.situation, Situation::LostWrites(Some(_), _)))?;
            let old = frame
                .servers_mut()
                .find(|server| server.is_last_primary && server.is_primary)?;
            old.marks.has_lost_writes = false;
            old.marks.extent?.fork.map(drop)
        },
    },
    Claim {
        name: "writing",
        tolerance_ms: TICK_MS,
        check: |frame| {
            let is_false = |group: &&GroupFrame| {
                let is_claimed =
                    group.clients == ClientsState::Writing || group.clients_lane == LaneState::Acknowledged;
                is_claimed && group.ms_since_ack.is_none_or(|ms| ms > 2_000)
            };
            let group = frame.groups.iter().find(is_false)?;
            Some(format!("the last acknowledgement was {:?} ms ago", group.ms_since_ack))
        },
        plant: |frame| {
            let group = frame
                .groups
                .iter_mut()
                .find(|group| group.clients == ClientsState::Writing)?;
            group.ms_since_ack = Some(25_000);
            Some(())
        },
    },
    Claim {
        name: "blocked",
        tolerance_ms: 0,
        check: |frame| {
            let group = &frame.groups[frame.subject];
            let is_false = match frame.situation {
                Situation::Blocked { .. } => {
                    group.latency != Some(Latency::Blocked)
                        || (group.has_blocked_client && group.clients != ClientsState::Waiting)
                }
                Situation::WritesFail => group.clients == ClientsState::Writing,
                Situation::NoPrimary(_) => {
                    let is_down = |server: &Server| server.is_down && Some(&server.marks.name) == group.target.as_ref();
                    group.servers.iter().any(is_down) && group.clients == ClientsState::Writing
                }
                Situation::Ok | Situation::Fault(_) => group.latency == Some(Latency::Blocked),
                _ => false,
            };
            is_false.then(|| format!("{:?}, {:?}", group.clients, group.latency))
        },
        plant: |frame| {
            let group = &mut frame.groups[frame.subject];
            group.clients = ClientsState::Writing;
            require(group.has_blocked_client && matches!(frame.situation, Situation::Blocked { .. }))
        },
    },
    Claim {
        name: "heavy-link",
        tolerance_ms: 0,
        check: |frame| {
            frame.groups.iter().find_map(|group| {
                let is_false = |server: &&Server| {
                    let is_needed = server.is_synchronous && group.level.waits_for_standbys();
                    server.marks.stream.is_some()
                        && server.marks.is_waited_for != (is_needed || server.marks.is_awaited)
                };
                Some(format!("{:?}", group.servers.iter().find(is_false)?))
            })
        },
        plant: |frame| {
            let is_heavy = |server: &Server| server.marks.is_waited_for && !server.marks.is_awaited;
            frame
                .groups
                .iter_mut()
                .find(|group| group.servers.iter().any(is_heavy))?
                .level = CommitLevel::Local;
            Some(())
        },
    },
    Claim {
        name: "lag",
        tolerance_ms: 1_500,
        check: |frame| {
            let shown = match frame.lag {
                LargestLag::Bytes(bytes) => bytes,
                LargestLag::NoFollower => 0,
                LargestLag::Unknown | LargestLag::Micros(_) => return None,
            };
            let mut standbys = frame.servers().filter(|server| server.is_member && !server.is_primary);
            let behind = standbys.find(|server| server.least_lag_bytes > shown + 8_192)?;
            Some(format!("{shown} bytes, but {behind:?}"))
        },
        plant: |frame| {
            frame.lag = LargestLag::Bytes(0);
            frame.servers().find(|server| server.least_lag_bytes > 8_192).map(drop)
        },
    },
    Claim {
        name: "bars",
        tolerance_ms: 0,
        check: |frame| {
            frame.groups.iter().find_map(|group| {
                let is_newest = |server: &&Server| server.marks.note == BarNote::Newest;
                let newest = group.servers.iter().find(is_newest)?.marks.extent?.end;
                let is_longer = |server: &&Server| {
                    let is_streaming = matches!(server.marks.stream, Some(StreamState::Live { .. }));
                    is_streaming
                        && server
                            .marks
                            .extent
                            .is_some_and(|it| it.fork.is_none() && it.replayed > newest)
                };
                Some(format!("{newest}, but {:?}", group.servers.iter().find(is_longer)?))
            })
        },
        plant: |frame| {
            require(is_green(frame) && frame.groups.len() == 1)?;
            let standby = frame.servers_mut().find(|server| server.marks.stream.is_some())?;
            standby.marks.extent.as_mut()?.replayed.0 += 1 << 20;
            Some(())
        },
    },
    Claim {
        name: "still-bars",
        tolerance_ms: 1_500,
        check: |frame| {
            frame.groups.iter().find_map(|group| {
                let is_newest = group.servers.iter().any(|server| server.marks.note == BarNote::Newest);
                let is_quiet = group.has_heartbeat && !group.has_other_wal && group.ms_since_ack > Some(1_000);
                (group.clients.is_held_up() && is_quiet && is_newest).then(|| "the bars are moving".to_owned())
            })
        },
        plant: |frame| {
            require(frame.groups[0].ms_since_ack > Some(1_000) && !frame.groups[0].has_other_wal)?;
            frame
                .servers_mut()
                .find(|server| server.marks.note == BarNote::PlusHeartbeat)?
                .marks
                .note = BarNote::Newest;
            Some(())
        },
    },
    Claim {
        name: "lanes",
        tolerance_ms: TICK_MS,
        check: |frame| {
            let is_false = |server: &&Server| match server.lane {
                LaneState::Down => !server.is_down,
                LaneState::Primary => server.is_down || !server.is_primary,
                LaneState::Standby => server.is_down || server.is_primary,
                LaneState::Starting => server.gives_no_answer,
                _ => false,
            };
            Some(format!("{:?}", frame.servers().find(is_false)?))
        },
        plant: |frame| {
            frame.servers_mut().find(|server| server.is_down)?.lane = LaneState::Standby;
            Some(())
        },
    },
    Claim {
        name: "healthy-lanes",
        tolerance_ms: CURE_MS,
        check: |frame| {
            let is_false = |server: &&Server| frame.is_sandbox && server.has_healthy_lane && server.is_without_wal;
            Some(format!("{:?}", frame.servers().find(is_false)?))
        },
        plant: |frame| {
            require(frame.is_sandbox)?;
            frame
                .servers_mut()
                .find(|server| server.is_without_wal)?
                .has_healthy_lane = true;
            Some(())
        },
    },
    Claim {
        name: "stale-reads",
        tolerance_ms: CURE_MS,
        check: |frame| {
            let is_false = |group: &&GroupFrame| {
                let mut read = group.servers.iter().filter(|server| server.is_read_from);
                let is_cured = group.level == CommitLevel::RemoteApply && read.all(|server| server.is_synchronous);
                let is_over = group.ms_since_stale_read.is_none_or(|ms| ms > 500);
                let is_claimed = group.stale.is_some_and(StaleShare::is_notable);
                is_over && (is_claimed || (is_cured && group.stale == Some(StaleShare::Few)))
            };
            let group = frame.groups.iter().find(is_false)?;
            Some(format!(
                "{:?}, {:?} ms after the last",
                group.stale, group.ms_since_stale_read
            ))
        },
        plant: |frame| {
            let group = &mut frame.groups[0];
            require(group.level == CommitLevel::RemoteApply && group.ms_since_stale_read > Some(500))?;
            group.stale = Some(StaleShare::Few);
            Some(())
        },
    },
    Claim {
        name: "why",
        tolerance_ms: TICK_MS,
        check: |frame| {
            let is_false = |group: &GroupFrame| group.stale > Some(StaleShare::None) && !group.why_reports_stale_reads;
            (frame.is_sandbox && frame.groups.iter().any(is_false)).then(|| "all nodes are healthy".to_owned())
        },
        plant: |frame| {
            frame.groups[0].why_reports_stale_reads = false;
            require(matches!(frame.situation, Situation::StaleReads(_)))
        },
    },
    Claim {
        name: "old-readings",
        tolerance_ms: 0,
        check: |frame| {
            let is_false = |server: &&Server| {
                let watched = server.watched.as_ref();
                let is_current = watched.is_some_and(|it| it.is_live)
                    || server.own_row.is_some_and(|answer| answer != Visibility::Unknown);
                (is_current && server.is_member && !server.is_responding)
                    || watched.is_some_and(|it| it.is_marked_different && !it.is_live)
            };
            Some(format!("{:?}", frame.servers().find(is_false)?))
        },
        plant: |frame| {
            let mut readings = frame.servers_mut().filter_map(|server| server.watched.as_mut());
            readings.find(|it| !it.is_live)?.is_marked_different = true;
            Some(())
        },
    },
    Claim {
        name: "conflict-column",
        tolerance_ms: 0,
        check: |frame| {
            let column = frame.conflict.as_ref()?;
            let are_equal = column.values.windows(2).all(|pair| pair[0].1 == pair[1].1);
            (!column.is_marked_different && !are_equal).then(|| format!("{column:?}"))
        },
        plant: |frame| {
            let column = frame.conflict.as_mut().filter(|column| column.is_marked_different)?;
            column.is_marked_different = false;
            Some(())
        },
    },
];

fn is_green(frame: &Frame) -> bool {
    frame.situation.severity() == Severity::Fine && !frame.hides_faults
}

fn turn_green(frame: &mut Frame) -> Option<()> {
    frame.situation = Situation::Ok;
    require(!frame.hides_faults)
}

fn require(holds: bool) -> Option<()> {
    holds.then_some(())
}

fn last_primary(frame: &Frame) -> Option<&Server> {
    let mut servers = frame.groups[frame.subject].servers.iter();
    servers.find(|server| server.is_last_primary)
}
