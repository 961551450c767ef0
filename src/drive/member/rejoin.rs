//! Brings a node back as a standby: counts the rows that only this node has,
//! while nothing but the lab can reach it, then rewinds it or copies it anew.
//!
//! Meanwhile it never runs as a primary: `standby.signal` is written before its first start, and again after
//! every program that may remove it (pg_rewind copies its source, which is a primary). To be read it runs as
//! a standby without an upstream: it replays all of its own WAL, and accepts no connections but the lab's.

use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::try_join;
use tokio::time::{Instant, sleep};

use crate::drive::handover::promotion::Telling;
use crate::drive::member::slots;
use crate::drive::member::standby::{self, run_job, standby_files};
use crate::drive::subscriptions::failover;
use crate::drive::{Context, Done, Failure, Steps, link, node};
use crate::model::basics::terms::Stream;
use crate::model::commands::Way;
use crate::model::failover::lineage::{Pair, Parting, Rejoined, Road};
use crate::model::lab::messages::{Happened, Reached};
use crate::model::nodes::sample::Sample;
use crate::model::work::ledger::{self, Ids, minus};
use crate::model::work::node_rows::NodeReading;
use crate::model::{Lsn, NodeName};
use crate::pg::conf::{self, Setting, Upstream};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::runtime::{Job, NodeFile, Place, Runtime};

const STOP_LIMIT: Duration = Duration::from_secs(10);
/// A rewound node that doesn't stream after this won't: its source lacks the WAL.
const STREAM_LIMIT: Duration = Duration::from_secs(10);
/// A standby has replayed all of its own WAL when its position stands still for so long.
const STILL: Duration = Duration::from_millis(50);

/// What was found on the node: rows that only this node has, its timeline, and the end of its WAL.
struct Found {
    only: Ids,
    timeline: u32,
    end: Lsn,
}

/// What is left of a node's old data when a base backup fails.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Has {
    All,
    /// `pg_rewind` has changed it, in part or completely.
    Changed,
    Nothing,
}

impl Has {
    fn before(whole: bool) -> Self {
        if whole { Self::All } else { Self::Nothing }
    }

    fn in_words(self, node: &NodeName) -> String {
        match self {
            Self::All => format!("{node} keeps the data that it had"),
            Self::Changed => {
                format!("pg_rewind was at the data of {node} before, so what {node} has now is not what it had")
            }
            Self::Nothing => format!("no whole database was found in {node} before, and none is there now"),
        }
    }
}

struct Return<'a, R: Runtime> {
    lab: &'a Arc<Context<R>>,
    node: &'a NodeName,
    source: &'a NodeName,
    from: Upstream,
    own: Vec<Setting>,
    /// Whether it has a complete database.
    whole: bool,
    histories: &'a Pair,
    clients: &'a RangeInclusive<u32>,
    /// The slots of other programs that the node had when its rows were counted.
    other_slots: OnceLock<Vec<String>>,
}

/// A `rejoin`, as the command asks for it.
#[derive(Clone, Copy)]
pub struct Asked<'a> {
    /// The node that comes back.
    pub node: &'a NodeName,
    /// The node that it will follow.
    pub source: &'a NodeName,
    /// Rewind or rebuild, if the command says which.
    pub way: Option<Way>,
    /// Their histories, as far as the lab saw them.
    pub histories: &'a Pair,
    /// The clients whose rows are counted: rows of others come from other groups, which still have them.
    pub clients: &'a RangeInclusive<u32>,
}

pub async fn rejoin<R: Runtime>(telling: &Telling<'_, R>, asked: &Asked<'_>, steps: &mut Steps) -> Done {
    let lab = telling.lab;
    let done = bring_back(telling, asked, steps).await;
    lab.phase(Some(asked.node), "").await;
    let done = done?;
    failover::ripen(lab, asked.source);
    lab.look_around().await;
    Ok(Happened::Rejoined(done))
}

async fn bring_back<R: Runtime>(
    telling: &Telling<'_, R>,
    asked: &Asked<'_>,
    steps: &mut Steps,
) -> Result<Rejoined, Failure> {
    let (lab, Asked { node, source, way, histories, clients }) = (telling.lab, *asked);
    lab.phase(Some(node), "stopping").await;
    stop_node(lab, node, steps).await?;
    let there = lab.control(source)?;
    let slot = sql::create_slots(&[node.as_str()]);
    steps.sql(source, sql::CHECKPOINT);
    steps.sql(source, &slot);
    let source_is_ready = async {
        there.checkpoint().await?;
        Ok::<_, Failure>(there.execute(&slot).await?)
    };
    let look_around = async {
        // To read a file from a container takes an eighth of a second: meanwhile the source gets ready.
        let ((own, readable), ()) = try_join(read_settings(lab, node), source_is_ready).await?;
        let own = conf::at_least(own, &there.altered_limits().await?);
        let (from, whole, other_slots) = (link::link(lab, node, source).await?, readable.is_ok(), OnceLock::new());
        Ok::<_, Failure>((Return { lab, node, source, from, own, whole, histories, clients, other_slots }, readable))
    };
    let is_down = |Failure(why)| Failure(format!("{why}; {node} is down now, and `rejoin {node}` tries again"));
    let (back, readable) = look_around.await.map_err(is_down)?;
    let found = match readable {
        Ok(()) => match back.count(steps).await {
            Ok(found) => found,
            // The rows may be fine though they could not be counted: only `rejoin NODE rebuild` may throw them away.
            Err(Failure(why)) if way != Some(Way::Rebuild) => return Err(back.not_counted(&why).await?),
            Err(why) => Err(why),
        },
        Err(why) => Err(why),
    };
    // These rows can still be looked at now; the next steps may throw them away.
    if let Ok(found) = &found {
        telling.reached(Reached::Counted(found.only.clone())).await;
    }
    let compare = async {
        let sample = there.sample().await?;
        let parting = match &found {
            Ok(found) => parting(&there, histories, found, &sample).await?,
            Err(Failure(why)) => Err(why.clone()),
        };
        Ok::<_, Failure>((sample, parting))
    };
    let (sample, parting) = compare.await.map_err(is_down)?;
    let fork = match parting {
        Ok(Parting::Left(at) | Parting::Diverged(at)) => at,
        _ => None,
    };
    let (road, detour) = back.return_to_source(&found, parting, &sample, way, steps).await?;
    let end = found.as_ref().ok().map(|f| f.end);
    let only = found.map(|f| f.only).map_err(|Failure(why)| why);
    Ok(Rejoined { road, detour, source: source.clone(), fork, end, only })
}

/// Where the two histories part. The lab knows them; the source's history file says where it left a common timeline. Inner error: it can't be known.
async fn parting(
    there: &Control,
    histories: &Pair,
    found: &Found,
    source: &Sample,
) -> Result<Result<Parting, String>, Failure> {
    Ok(match histories.parting(found.timeline, source.timeline) {
        Ok(Parting::Left(_)) => {
            let forks = there.forks(source.timeline).await?;
            Ok(Parting::Left(forks.into_iter().find(|(tl, _)| *tl == found.timeline).map(|(_, at)| at)))
        }
        known => known,
    })
}

/// Files for the node's private folder before its data directory is overwritten: which
/// program is at work there, and the node's own settings, which may exist nowhere else then.
fn files_before(what: &str, own: &[Setting]) -> [NodeFile; 2] {
    [job_marker(what), conf::kept_file(own)]
}

/// The file in the node's private folder that names the program at work in its data directory; empty: none.
fn job_marker(what: &str) -> NodeFile {
    NodeFile { place: Place::Private("half-way".to_owned()), text: what.to_owned() }
}

async fn stop_node<R: Runtime>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Result<(), Failure> {
    if !lab.runtime.is_up(node).await? {
        return Ok(());
    }
    steps.node(node, "stop", "pg_ctl stop -m fast");
    if lab.runtime.stop(node, STOP_LIMIT).await.is_err() {
        steps.node(node, "kill", "kill -9: it did not stop in time");
        lab.runtime.kill(node).await?;
    }
    Ok(())
}

/// The node's own settings, from its files, and why its rows can't be read, if so.
async fn read_settings<R: Runtime>(
    lab: &Context<R>,
    node: &NodeName,
) -> Result<(Vec<Setting>, Result<(), Failure>), Failure> {
    let (settings, mark) = (Place::Data(conf::AUTO_CONF.to_owned()), job_marker("").place);
    let (text, half) = try_join(lab.runtime.read(node, &settings), lab.runtime.read(node, &mark)).await?;
    let own = |text: &str| lab.before_holding(node, conf::own_settings(text));
    let why = match (&text, half.filter(|half| !half.is_empty())) {
        (None, _) => "there is no database in it".to_owned(),
        (_, Some(half)) => {
            format!("{half} broke off in it and may have changed part of it, so its rows aren't read any more")
        }
        (Some(text), None) => return Ok((own(text), Ok(()))),
    };
    // By now the data directory may have its source's settings, or none.
    let kept = lab.runtime.read(node, &conf::kept_file(&[]).place).await?.or(text);
    Ok((kept.map(|text| own(&text)).unwrap_or_default(), Err(Failure(why))))
}

impl<R: Runtime> Return<'_, R> {
    /// Starts the node as a standby without an upstream, reads its rows, and stops it. The inner
    /// error: why there are no rows to be found. The outer error says nothing about the rows.
    async fn count(&self, steps: &mut Steps) -> Result<Result<Found, Failure>, Failure> {
        let (lab, node) = (self.lab, self.node);
        lab.phase(Some(node), "counting, cut off").await;
        let files = conf::cut_off_files(node, &lab.settings(), &self.own);
        steps.files(node, &files);
        steps.note(format!("{node}: started, as a standby of nobody that lets in the lab alone"));
        let read = self.read(&files).await;
        if lab.runtime.stop(node, STOP_LIMIT).await.is_err() {
            lab.runtime.kill(node).await?;
        }
        read
    }

    async fn read(&self, files: &[NodeFile]) -> Result<Result<Found, Failure>, Failure> {
        let (lab, node) = (self.lab, self.node);
        lab.runtime.start_to_rework(node, files).await?;
        lab.control(node)?.set_address(lab.runtime.control_address(node).await?).await;
        let own = match self.own_rows().await {
            Ok(own) => own,
            // A server that ended with an error of its own has no rows to read. One that was killed, or lost its container, still has them.
            Err(why) if lab.runtime.gave_up(node).await? => return Ok(Err(why)),
            Err(why) => return Err(why),
        };
        let source = lab.control(self.source)?.read_rows().await?;
        match (own, source) {
            (
                (sample, NodeReading::Rows { present: own, system_identifier, .. }),
                NodeReading::Rows { present: source, system_identifier: wanted, .. },
            ) if system_identifier == wanted => {
                let mut only = minus(&own, &source);
                only.retain(|client, _| self.clients.contains(client));
                Ok(Ok(Found { only, timeline: sample.timeline, end: sample.wal }))
            }
            _ => Ok(Err(Failure("it is another cluster: its system identifier differs".to_owned()))),
        }
    }

    async fn own_rows(&self) -> Result<(Sample, NodeReading), Failure> {
        node::ready(self.lab, self.node, &self.lab.control(self.node)?).await?;
        let sample = self.until_still().await?;
        self.other_slots.get_or_init(|| self.lab.other_slots(&sample));
        failover::forget_slots(self.lab, self.node).await?;
        Ok((sample, self.lab.control(self.node)?.read_rows().await?))
    }

    /// The failure where the rows could not be counted. The node keeps them, and if a person starts it, it is a normal standby.
    async fn not_counted(&self, why: &str) -> Result<Failure, Failure> {
        self.lab.runtime.put(self.node, &self.files()?).await?;
        Ok(Failure(format!(
            "its rows could not be counted: {why}; {0} stays down with all that it has. `rejoin {0}` tries again, `rejoin {0} rebuild` \
             throws its rows away uncounted",
            self.node
        )))
    }

    async fn until_still(&self) -> Result<Sample, Failure> {
        let control = self.lab.control(self.node)?;
        let mut last = control.sample().await?;
        let mut since = Instant::now();
        while since.elapsed() < STILL {
            sleep(STILL / 5).await;
            let now = control.sample().await?;
            if now.wal != last.wal {
                since = Instant::now();
            }
            last = now;
        }
        Ok(last)
    }

    /// Brings the node back in the quickest way that works, or in the one that was asked for. The text says why a quicker way failed.
    async fn return_to_source(
        &self,
        found: &Result<Found, Failure>,
        parting: Result<Parting, String>,
        source: &Sample,
        way: Option<Way>,
        steps: &mut Steps,
    ) -> Result<(Road, Option<String>), Failure> {
        let (detour, has) = match (found, way) {
            (_, Some(Way::Rebuild)) => (None, Has::before(self.whole)),
            (Err(Failure(why)), None) => (Some(why.clone()), Has::before(self.whole)),
            (Err(Failure(why)), Some(Way::Rewind)) => return Err(self.stays_down(why)),
            (Ok(found), way) => {
                let parted = match parting {
                    Ok(Parting::Nowhere) => found.end > source.wal,
                    Ok(Parting::Left(at)) => at.is_none_or(|at| found.end > at),
                    Ok(Parting::Diverged(_)) => true,
                    // Neither streaming nor pg_rewind can be trusted here.
                    Err(why) if way.is_some() => return Err(self.stays_down(&why)),
                    Err(why) => return self.rebuilt(Some(why), Has::All, steps).await,
                };
                let road = if parted { Road::Rewound } else { Road::Straight };
                match self.rewind_and_follow(road, steps).await {
                    Ok(()) => return Ok((road, None)),
                    Err(Failure(why)) if way == Some(Way::Rewind) => {
                        let rows = format!("{} rows were only there; {why}", ledger::count(&found.only));
                        return Err(self.stays_down(&rows));
                    }
                    Err(Failure(why)) => (Some(why), if parted { Has::Changed } else { Has::All }),
                }
            }
        };
        self.rebuilt(detour, has, steps).await
    }

    async fn rebuilt(
        &self,
        detour: Option<String>,
        has: Has,
        steps: &mut Steps,
    ) -> Result<(Road, Option<String>), Failure> {
        self.rebuild(has, steps).await?;
        Ok((Road::Rebuilt, detour))
    }

    fn stays_down(&self, why: &str) -> Failure {
        Failure(format!("{why}; {0} stays down, `rejoin {0} rebuild` makes it anew", self.node))
    }

    /// Rewinds the node if necessary, and makes it follow its source. Whatever fails, the node is no primary afterwards.
    async fn rewind_and_follow(&self, road: Road, steps: &mut Steps) -> Result<(), Failure> {
        if road == Road::Rewound {
            self.lab.phase(Some(self.node), "pg_rewind").await;
            let before = files_before("pg_rewind", &self.own).to_vec();
            let job = Job { before, after: self.complete_files()?, ..conf::rewind_job(&self.from) };
            steps.program(self.node, &job);
            let rewound = run_job(self.lab, self.node, &job).await;
            if rewound.is_err() {
                // pg_rewind may have removed standby.signal and copied the source's settings, even if it failed half-way.
                self.lab.runtime.put(self.node, &self.files()?).await?;
            }
            rewound?;
        } else {
            self.lab.runtime.put(self.node, &self.files()?).await?;
        }
        let went = self.start(steps).await;
        if went.is_err() {
            stop_node(self.lab, self.node, steps).await?;
        }
        went
    }

    fn files(&self) -> Result<Vec<NodeFile>, Failure> {
        let mut files = standby_files(self.lab, self.node, &self.from, &self.own)?;
        files.push(conf::hba_file());
        Ok(files)
    }

    fn complete_files(&self) -> Result<Vec<NodeFile>, Failure> {
        let mut files = self.files()?;
        files.push(job_marker(""));
        Ok(files)
    }

    async fn rebuild(&self, has: Has, steps: &mut Steps) -> Result<(), Failure> {
        self.lab.phase(Some(self.node), "pg_basebackup").await;
        // The slot may have been lost while another way was tried.
        self.lab.control(self.source)?.execute(&sql::create_slots(&[self.node.as_str()])).await?;
        let (before, after) = (vec![conf::kept_file(&self.own)], self.complete_files()?);
        let job = Job { before, after, anew: true, ..conf::base_backup_job(&self.from) };
        steps.program(self.node, &job);
        if let Err(Failure(why)) = run_job(self.lab, self.node, &job).await {
            let node = self.node;
            // The job may have failed while the copy replaced the old data directory.
            let gone = self.lab.runtime.read(node, &Place::Data(conf::AUTO_CONF.to_owned())).await?.is_none();
            let has = if gone { Has::Nothing } else { has };
            if has != Has::Nothing {
                // Its files let only the lab in: if a person starts it, it must be a normal standby.
                self.lab.runtime.put(node, &self.files()?).await?;
            }
            return Err(Failure(format!(
                "{why}; {}. {node} stays down, `rejoin {node}` tries again",
                has.in_words(node)
            )));
        }
        steps.note(format!("{}: the copy takes the place of its data directory", self.node));
        self.start(steps).await
    }

    /// Starts the node as a standby; returns when it streams.
    async fn start(&self, steps: &mut Steps) -> Result<(), Failure> {
        let (lab, node) = (self.lab, self.node);
        lab.phase(Some(node), "starting").await;
        steps.note(format!(
            "{node}: standby.signal, its own name and settings, primary_conninfo to {}; started",
            self.source
        ));
        lab.runtime.start(node).await?;
        let control = lab.control(node)?;
        control.set_address(lab.runtime.control_address(node).await?).await;
        link::dial(lab, node).await?;
        node::ready(lab, node, &control).await?;
        standby::until_followed(lab, node, self.source, STREAM_LIMIT).await?;
        self.same_timeline().await?;
        let old = lab.nodes().get_mut(node).and_then(|h| h.upstream.replace(self.source.clone()));
        if let Some(old) = old.filter(|o| o != self.source) {
            standby::forsake(lab, node, &old, steps).await;
        }
        control.alter_system("wal_retrieve_retry_interval", None).await?;
        slots::tidy(lab, node, self.source, self.other_slots.get().map_or(&[], Vec::as_slice)).await
    }

    /// Waits for the source's timeline: right after a promotion a rewind that did nothing streams, too, for a moment (facts, "Speed").
    async fn same_timeline(&self) -> Result<(), Failure> {
        let wanted = self.lab.control(self.source)?.sample().await?.timeline;
        let end = Instant::now() + STREAM_LIMIT;
        loop {
            let sample = self.lab.control(self.node)?.sample().await?;
            if sample.timeline == wanted && sample.receiver.is_some_and(|r| r.status == Stream::Streaming) {
                return Ok(());
            }
            if Instant::now() >= end {
                return Err(Failure(self.why_not_following(sample.timeline, wanted)));
            }
            sleep(STILL / 5).await;
        }
    }

    fn why_not_following(&self, on: u32, wanted: u32) -> String {
        let (node, source) = (self.node, self.source);
        if on == wanted {
            format!("{node} is on {} and doesn't stream from {source}", self.histories.called(on))
        } else {
            format!(
                "{node} stays on {} and doesn't follow {source} to {}",
                self.histories.called(on),
                self.histories.called(wanted)
            )
        }
    }
}

/// Makes a cleanly stopped primary follow its successor, which has everything, without a rewind.
pub async fn follow_straight<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    source: &NodeName,
) -> Result<(), Failure> {
    let (own, _) = read_settings(lab, node).await?;
    let own = conf::at_least(own, &lab.control(source)?.altered_limits().await?);
    let (from, histories, other_slots) = (link::link(lab, node, source).await?, &Pair::default(), OnceLock::new());
    let back = Return { lab, node, source, from, own, whole: true, histories, clients: &(0..=u32::MAX), other_slots };
    let mut unused_steps = Steps::new(lab.runtime.containers());
    lab.runtime.put(node, &back.files()?).await?;
    let done = back.start(&mut unused_steps).await;
    lab.phase(Some(node), "").await;
    done
}
