//! Checks the marks of a frame against what the servers answer before and after it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use replab_cluster::replication::largest_lag::LargestLag;
use replab_cluster::work::commit_cost::Latency;
use replab_cluster::work::marked_write::Visibility;
use replab_control::diagnosis::clients::ClientsState;
use replab_control::diagnosis::situation::Situation;
use replab_data::nodes::topology::Topology;
use replab_data::terms::CommitLevel;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::Lab;
use replab_ui::panels::topology::StreamState;
use serde::Deserialize;

use super::{PATIENCE, Walk};
use crate::oracle::servers::snapshot_with;
use crate::support::claims::frame::{Frame, Server};
use crate::support::harness::Harness;
use crate::support::screen::{picture, view};

/// The walks watch this query, because its result is known for each server.
pub const WATCHED_QUERY: &str = "SELECT pg_is_in_recovery()::text";

/// A mark may be false for this long after a change, even on a busy machine.
const REACTION_TIME: Duration = Duration::from_secs(6);
/// The clients write several rows in this time, and each server is sampled.
const INTERVAL: Duration = Duration::from_millis(400);
/// WAL that a standby may have got between two samples.
const SLACK_BYTES: u64 = 8_192;

const QUERY: &str = "
SELECT json_build_object(
  'is_standby', r,
  'position', CASE WHEN r THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END - '0/0'::pg_lsn,
  'is_receiving', EXISTS (SELECT FROM pg_stat_wal_receiver),
  'synchronous', ARRAY(SELECT application_name FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum')),
  'has_waiting_commit', EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep'),
  'writes', (SELECT count(*) FROM replab.writes),
  'has_own_row', EXISTS (SELECT FROM replab.writes WHERE (client, seq) = ({own_row})),
  'items', CASE WHEN to_regclass('replab.items') IS NULL THEN '{}' ELSE (xpath('//j/text()', query_to_xml(
      'SELECT coalesce(json_object_agg(id, value), ''{}'') AS j FROM replab.items', false, false, '')))[1]::text END::json)
FROM (SELECT pg_is_in_recovery() AS r) here";

#[derive(Clone, Debug, Deserialize)]
struct Answer {
    is_standby: bool,
    position: u64,
    is_receiving: bool,
    synchronous: Vec<String>,
    has_waiting_commit: bool,
    writes: u64,
    has_own_row: bool,
    items: BTreeMap<String, String>,
}

/// A frame, between the answers of the servers.
#[derive(Clone, Debug)]
struct Moment {
    before: BTreeMap<String, Answer>,
    frame: Frame,
    after: BTreeMap<String, Answer>,
    /// Whether the user has accepted a difference between the primaries, with `skip`.
    has_skipped: bool,
}

impl Moment {
    /// None unless the server has answered both times, in the same role.
    fn answers_of(&self, name: &str) -> Option<[&Answer; 2]> {
        let answers = [self.before.get(name)?, self.after.get(name)?];
        (answers[0].is_standby == answers[1].is_standby).then_some(answers)
    }

    fn servers(&self) -> impl Iterator<Item = (&Server, [&Answer; 2])> {
        let servers = self.frame.servers();
        servers.filter_map(|server| Some((server, self.answers_of(server.marks.name.as_str())?)))
    }

    fn is_green(&self) -> bool {
        self.frame.situation == Situation::Ok
    }
}

struct Claim {
    name: &'static str,
    /// Returns what is false.
    check: fn(&Moment) -> Option<String>,
    /// Plants a bug that the check must catch. Returns None if this moment has no such mark.
    plant: fn(&mut Moment) -> Option<()>,
}

const CLAIMS: &[Claim] = &[
    Claim {
        name: "sql-green-servers",
        check: |moment| {
            let is_broken = |server: &&Server| {
                let answers = [&moment.before, &moment.after].map(|all| all.get(server.marks.name.as_str()));
                let lacks_wal = |answer: &Answer| answer.is_standby && !answer.is_receiving && !server.is_from_archive;
                server.is_member && answers.iter().all(|answer| answer.is_none_or(lacks_wal))
            };
            let broken = moment.frame.servers().find(is_broken)?;
            moment.is_green().then(|| broken.marks.name.to_string())
        },
        plant: |moment| {
            moment.frame.servers().find(|server| server.is_down)?;
            moment.frame.situation = Situation::Ok;
            Some(())
        },
    },
    Claim {
        name: "sql-green-rows",
        check: |moment| {
            let primaries = moment.servers().filter(|(server, _)| server.is_labs_primary);
            let stable = primaries.filter(|(_, [before, after])| before.items == after.items);
            let copies: Vec<_> = stable.map(|(_, [_, after])| &after.items).collect();
            let differ = copies.windows(2).any(|pair| pair[0] != pair[1]);
            (moment.is_green() && differ && !moment.has_skipped).then(|| format!("{copies:?}"))
        },
        plant: |moment| {
            moment
                .frame
                .conflict
                .as_ref()
                .filter(|column| column.is_marked_different)?;
            moment.frame.situation = Situation::Ok;
            Some(())
        },
    },
    Claim {
        name: "sql-writing",
        check: |moment| {
            moment.frame.groups.iter().find_map(|group| {
                let [before, after] = moment.answers_of(group.target.as_ref()?.as_str())?;
                let has_written = after.writes > before.writes;
                // Among several primaries, the rows of the others arrive too.
                let is_false = match group.clients {
                    ClientsState::Writing => !has_written,
                    _ => {
                        has_written && !after.is_standby && moment.frame.groups.len() == 1 && !group.has_blocked_client
                    }
                };
                is_false.then(|| format!("{:?}: {} rows, and then {}", group.clients, before.writes, after.writes))
            })
        },
        plant: |moment| {
            let group = moment
                .frame
                .groups
                .first_mut()
                .filter(|group| group.clients == ClientsState::Waiting)?;
            group.clients = ClientsState::Writing;
            Some(())
        },
    },
    Claim {
        name: "sql-latency",
        check: |moment| {
            moment.frame.groups.iter().find_map(|group| {
                let [before, after] = moment.answers_of(group.target.as_ref()?.as_str())?;
                let has_no_commit = group.clients == ClientsState::Failing && after.writes == before.writes;
                let is_shown = matches!(group.latency, Some(Latency::Micros(_)));
                (has_no_commit && is_shown).then(|| format!("{:?}", group.latency))
            })
        },
        plant: |moment| {
            let group = moment.frame.groups.first_mut()?;
            (group.clients, group.latency) = (ClientsState::Failing, Some(Latency::Micros(200)));
            Some(())
        },
    },
    Claim {
        name: "sql-heavy-link",
        check: |moment| {
            moment.frame.groups.iter().find_map(|group| {
                let [_, primary] = moment.answers_of(group.target.as_ref()?.as_str())?;
                let is_false = |server: &&Server| {
                    let is_listed = primary.synchronous.contains(&server.marks.name.to_string());
                    let is_needed = is_listed && ![CommitLevel::Off, CommitLevel::Local].contains(&group.level);
                    let is_live = matches!(server.marks.stream, Some(StreamState::Live { .. }));
                    let holds_up = server.marks.is_awaited && primary.has_waiting_commit;
                    is_live && server.marks.is_waited_for != (is_needed || holds_up)
                };
                let server = group.servers.iter().find(is_false)?;
                Some(format!("{:?}, {:?}", server.marks, primary.synchronous))
            })
        },
        plant: |moment| {
            let is_thin = |server: &&mut Server| server.marks.stream.is_some() && !server.marks.is_waited_for;
            let server = moment
                .frame
                .servers_mut()
                .filter(is_thin)
                .find(|server| server.is_responding)?;
            server.marks.is_waited_for = true;
            Some(())
        },
    },
    Claim {
        name: "sql-lag",
        check: |moment| {
            let shown = match moment.frame.lag {
                LargestLag::Bytes(bytes) => bytes,
                LargestLag::NoFollower => 0,
                LargestLag::Unknown | LargestLag::Micros(_) => return None,
            };
            let (_, [primary, _]) = moment.servers().find(|(server, _)| server.is_labs_primary)?;
            moment.servers().find_map(|(server, [_, after])| {
                let has_same_history = server.is_member && server.marks.extent?.fork.is_none();
                let least = primary.position.saturating_sub(after.position);
                (after.is_standby && has_same_history && least > shown + SLACK_BYTES)
                    .then(|| format!("{shown} bytes, but {} is {least} behind", server.marks.name))
            })
        },
        plant: |moment| {
            let is_large = matches!(moment.frame.lag, LargestLag::Bytes(bytes) if bytes > 8 * SLACK_BYTES);
            moment.frame.lag = LargestLag::Bytes(0);
            is_large.then_some(())
        },
    },
    Claim {
        name: "sql-own-row",
        check: |moment| {
            moment.servers().find_map(|(server, [before, after])| {
                let shown = server.own_row.filter(|shown| *shown != Visibility::Unknown)?;
                let is_false =
                    before.has_own_row == after.has_own_row && after.has_own_row != (shown == Visibility::Visible);
                is_false.then(|| format!("{shown:?} on {}", server.marks.name))
            })
        },
        plant: |moment| {
            let mut answers = moment.frame.servers_mut().filter_map(|server| server.own_row.as_mut());
            *answers.find(|shown| **shown == Visibility::NotVisible)? = Visibility::Visible;
            Some(())
        },
    },
    Claim {
        name: "sql-watch",
        check: |moment| {
            moment.servers().find_map(|(server, [_, after])| {
                let watched = server.watched.as_ref()?;
                let is_right = watched.is_live && watched.first_value == Some(after.is_standby.to_string());
                (server.is_member && server.is_responding && !is_right)
                    .then(|| format!("{watched:?} on {}", server.marks.name))
            })
        },
        plant: |moment| {
            let mut readings = moment.frame.servers_mut().filter_map(|server| server.watched.as_mut());
            readings.find(|watched| watched.is_live)?.is_live = false;
            Some(())
        },
    },
    Claim {
        name: "sql-conflict-column",
        check: |moment| {
            // An older reading says when it was taken.
            let column = moment.frame.conflict.as_ref().filter(|column| column.age_ms < 10_000)?;
            column.key.parse::<u32>().ok()?;
            column.values.iter().find_map(|(primary, shown)| {
                let values = moment
                    .answers_of(primary.as_str())?
                    .map(|answer| answer.items.get(&column.key));
                (!values.contains(&shown.as_ref())).then(|| format!("{shown:?} on {primary}, which has {values:?}"))
            })
        },
        plant: |moment| {
            let column = moment.frame.conflict.as_mut()?;
            column.age_ms = 0;
            column.values.get_mut(2)?.1 = None;
            Some(())
        },
    },
];

fn first_false_claim(moment: &Moment) -> Option<String> {
    let mut claims = CLAIMS.iter();
    claims.find_map(|claim| Some(format!("{}: {}", claim.name, (claim.check)(moment)?)))
}

/// Whether the clients that are meant to write would do so between two readings.
fn has_usual_rate(lab: &Lab) -> bool {
    lab.iter()
        .all(|group| !matches!(group.writer.plan.rate, Rate::PerSecond(..10)))
}

impl Walk {
    async fn capture_moment(&mut self) -> Moment {
        assert!(has_usual_rate(self.lab()));
        let own_row = self.lab().shared.marked_write.as_ref().map(|marked| marked.id);
        let key = own_row.map_or("0, 0".to_owned(), |id| format!("{}, {}", id.client, id.seq));
        let query = QUERY.replace("{own_row}", &key);

        let before = snapshot_with(&mut self.harness, &query).await;
        self.wait_until(INTERVAL, |_| false).await;
        let frame = Frame::of(self.lab());
        Moment {
            before,
            frame,
            after: snapshot_with(&mut self.harness, &query).await,
            has_skipped: self.history.commands.iter().any(|command| command.starts_with("skip ")),
        }
    }

    /// Returns the first moment at which no mark is false.
    async fn capture_true_moment(&mut self) -> Moment {
        let began = Instant::now();
        loop {
            let is_last_try = began.elapsed() > REACTION_TIME;
            let moment = self.capture_moment().await;
            match first_false_claim(&moment) {
                None => return moment,
                Some(why) if is_last_try => self.fail(&format!("false mark: {why}\n{moment:?}")),
                Some(_) => {}
            }
        }
    }

    pub async fn check_marks(&mut self) {
        self.capture_true_moment().await;
    }
}

#[lab_test(extended, multi_thread, without_docker, servers = 4)]
async fn every_check_against_sql_catches_its_planted_bug() {
    let in_one_group = format!(
        "watch {WATCHED_QUERY}; replay pause s2; write 1; write 2000; kill s3; sync first 1 (s3); why; why; why"
    );
    let labs = [
        (Topology::primary_with_standbys(3), in_one_group.as_str()),
        (Topology::with_primaries(3, 0), "conflict update-update a b; why"),
    ];

    let mut untested: Vec<&Claim> = CLAIMS.iter().collect();
    for (topology, commands) in labs {
        let started = Harness::of_processes_on(replab_data::POSTGRES, topology, WriterPlan::default());
        let Some(harness) = Box::pin(started).await else { return };
        let mut walk = Walk::begin(harness, 0).await;
        for command in commands.split("; ") {
            walk.play(command).await;
            let moment = walk.capture_true_moment().await;
            untested.retain(|claim| {
                let mut planted = moment.clone();
                (claim.plant)(&mut planted)
                    .and_then(|()| (claim.check)(&planted))
                    .is_none()
            });
        }
        walk.harness.close().await;
    }

    let untested: Vec<&str> = untested.iter().map(|claim| claim.name).collect();
    assert_eq!(untested, [""; 0]);
    let page = include_str!("../../../docs/development/claims.md");
    assert!(CLAIMS.iter().all(|claim| page.contains(&format!("`{}`", claim.name))));
}

/// Plays the commands with all checks, waits for each text on the screen, and checks again.
async fn assert_shown_after(topology: Topology, commands: &[&str], texts: &[&str]) {
    let started = Harness::of_processes_on(replab_data::POSTGRES, topology, WriterPlan::default());
    let Some(harness) = Box::pin(started).await else { return };
    let mut walk = Walk::begin(harness, 0).await;
    for command in commands {
        walk.play(command).await;
    }

    for text in texts {
        let screen = |lab: &Lab| picture(lab, &view(), (160, 45));
        let is_shown = walk.wait_until(PATIENCE, |lab| screen(lab).contains(text)).await;
        assert!(is_shown, "no {text} in\n{}", screen(walk.lab()));
    }
    walk.check_marks().await;
    walk.harness.close().await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn a_standby_without_hot_standby_is_not_starting() {
    let commands = [
        "kill s2",
        "shell s2 echo hot_standby=off >> $PGDATA/postgresql.auto.conf && pg_ctl start",
    ];
    let texts = ["s2 refuses the lab's connections", "? no answer"];
    assert_shown_after(Topology::primary_with_standbys(2), &commands, &texts).await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn writes_that_fail_have_no_latency() {
    let read_only =
        r#"shell p psql -c "ALTER SYSTEM SET default_transaction_read_only = on" -c "SELECT pg_reload_conf()""#;
    assert_shown_after(Topology::primary_with_standbys(1), &[read_only], &["WRITES FAIL"]).await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn a_stopped_wal_receiver_is_on_the_timeline() {
    let stop = r#"shell s1 kill -STOP $(psql -Atc "SELECT pid FROM pg_stat_wal_receiver")"#;
    assert_shown_after(Topology::primary_with_standbys(1), &[stop], &["▒ not receiving"]).await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn a_subscription_that_lacks_a_table_has_no_bar() {
    let unpublish = r#"shell a psql -c "ALTER PUBLICATION replab DROP TABLE replab.writes""#;
    assert_shown_after(Topology::with_primaries(2, 0), &[unpublish], &["▲ lacks tables"]).await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn a_split_brain_says_when_the_clients_can_not_write() {
    let commands = ["cut client s1", "shell s1 pg_ctl promote"];
    let texts = ["the clients can't write to s1"];
    assert_shown_after(Topology::primary_with_standbys(1), &commands, &texts).await;
}
