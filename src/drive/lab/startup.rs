//! Brings up a new cluster: every node in its own task, in an order that costs no waiting.
//!
//! The primary has the most to do, so it starts first. But starting containers takes longest, so standbys don't wait until it answers: their
//! links stay closed until their upstream has its passwords and slots, so the first thing that they receive is the stream. Where links are
//! direct, a standby starts only when its upstream is open: a host name that doesn't exist yet would stall it for a second (facts, "Speed").
//!
//! Servers are asked only what is necessary: each try at a server that isn't ready costs it a process, and for its first answer it has
//! to read half of its catalogs. So a standby without followers is left alone until all standbys stream: the last ones need the machine.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::drive::member::standby::{ASK_EVERY, STREAM_LIMIT, late, launch, standby_files};
use crate::drive::{Context, Failure, link, node};
use crate::model::NodeName;
use crate::model::nodes::topology::{GroupName, NodePlan, Topology, marker};
use crate::pg::control::Control;
use crate::pg::secret::Secret;
use crate::pg::{conf, sql};
use crate::runtime::{Origin, Runtime};

/// A standby that was started streams long before this; if not, the lab checks whether it runs.
const COMING: Duration = Duration::from_secs(1);
/// How often the lab checks whether a standby that runs can reach its upstream.
const ASKED: Duration = Duration::from_secs(1);

pub(crate) struct Climb<'a, R: Runtime> {
    lab: &'a Arc<Context<R>>,
    groups: Vec<Option<GroupName>>,
    /// `lc_messages` for the sessions of people, where it is set.
    language: Option<&'a String>,
    pub(crate) standbys: Vec<&'a NodePlan>,
    /// Nodes that answer, and accept their followers.
    open: watch::Sender<BTreeSet<NodeName>>,
    begun: watch::Sender<bool>,
    started: watch::Sender<BTreeSet<NodeName>>,
    /// Standbys that stream, as their upstream reports.
    streaming: watch::Sender<BTreeSet<NodeName>>,
}

impl<'a, R: Runtime> Climb<'a, R> {
    /// An error where upstreams form a circle.
    pub(crate) fn new(lab: &'a Arc<Context<R>>, topology: &'a Topology) -> Result<Self, Failure> {
        let (mut left, mut below): (Vec<_>, Vec<_>) = topology.nodes.iter().partition(|n| n.upstream.is_some());
        let standbys = left.clone();
        while !left.is_empty() {
            let follows = |plan: &&NodePlan| below.iter().any(|up| Some(&up.name) == plan.upstream.as_ref());
            let (now, later): (Vec<_>, Vec<_>) = left.into_iter().partition(follows);
            if now.is_empty() {
                return Err(Failure("the topology has a circle".to_owned()));
            }
            (left, below) = (later, now);
        }
        let (open, begun) = (watch::Sender::default(), watch::Sender::default());
        let groups = topology.groups();
        Ok(Self {
            lab,
            groups,
            language: topology.settings.get(conf::LANGUAGE),
            standbys,
            open,
            begun,
            started: watch::Sender::default(),
            streaming: watch::Sender::default(),
        })
    }

    fn template(&self, plan: &NodePlan) -> Origin {
        Origin::Template(self.groups.iter().position(|group| *group == plan.group).unwrap_or(0))
    }

    /// Starts a primary, and waits until all its followers stream; gives the system identifier.
    pub(crate) async fn primary(&self, plan: &NodePlan) -> Result<u64, Failure> {
        let (lab, primary) = (self.lab, &plan.name);
        lab.phase(Some(primary), "copying the template").await;
        let files = conf::primary_files(primary, &lab.passwords, &lab.settings(), &[]);
        lab.runtime.create(primary, self.template(plan), &files).await?;
        lab.phase(Some(primary), "starting").await;
        self.begun.send_replace(true);
        let control = self.start(primary, None, lab.template_keys()).await?;
        node::ready(lab, primary, &control).await?;
        let group = plan.group.as_ref().filter(|_| self.groups.len() > 1);
        let (marker, followers) = (marker(&lab.id, group), self.followers(primary));
        let mut statements = lab.passwords.statements()?;
        statements.extend(self.language.map(|language| sql::speak(language)));
        control.settle_in(&statements, &lab.passwords, &marker, &followers).await?;
        self.open(primary).await?;
        let identifier = control.value::<i64>(sql::SYSTEM_IDENTIFIER).await?.cast_unsigned();
        lab.phase(Some(primary), "").await;
        self.until_followed(primary, &control).await?;
        Ok(identifier)
    }

    /// Starts a standby, and waits until all its followers stream. Its upstream checks that the standby itself streams.
    pub(crate) async fn standby(&self, plan: &NodePlan) -> Result<(), Failure> {
        let (lab, name) = (self.lab, &plan.name);
        let Some(upstream) = &plan.upstream else { return Ok(()) };
        lab.phase(Some(name), "copying the template").await;
        // Meanwhile the engine makes the lab's network: the link needs it, the container doesn't yet.
        let made = async { Ok(lab.runtime.create(name, self.template(plan), &[]).await?) };
        let (from, ()) = try_join(link::lay(lab, name, upstream), made).await?;
        lab.runtime.put(name, &standby_files(lab, name, &from, &[])?).await?;
        if link::direct(lab).is_some() {
            lab.phase(Some(name), &format!("waiting for {upstream}")).await;
            until_all_in(&self.open, &[upstream.as_str()]).await;
        }
        // This can't fail: both ends of the channel live as long as `self`.
        drop(self.begun.subscribe().wait_for(|begun| *begun).await);
        lab.phase(Some(name), "starting").await;
        let followers = self.followers(name);
        if followers.is_empty() {
            // When it is asked, it has replayed the lab's passwords, or will within a moment.
            let control = self.start(name, Some(upstream), lab.keys()).await?;
            let all: Vec<&str> = self.standbys.iter().map(|plan| plan.name.as_str()).collect();
            tokio::select! {
                () = until_all_in(&self.streaming, &all) => {}
                failure = node::ended(lab, name) => return Err(failure),
            }
            node::ready(lab, name, &control).await?;
            return Ok(());
        }
        let control = self.start(name, Some(upstream), lab.template_keys()).await?;
        node::ready(lab, name, &control).await?;
        control.execute(&sql::create_slots(&followers)).await?;
        self.open(name).await?;
        self.until_followed(name, &control).await
    }

    async fn start(&self, node: &NodeName, upstream: Option<&NodeName>, keys: Vec<Secret>) -> Result<Control, Failure> {
        let control = launch(self.lab, node, upstream, keys).await?;
        add_node(&self.started, node);
        Ok(control.patient())
    }

    /// The standbys that follow this node: each has a slot on it.
    fn followers(&self, node: &NodeName) -> Vec<&str> {
        let followers = self.standbys.iter().filter(|plan| plan.upstream.as_ref() == Some(node));
        followers.map(|plan| plan.name.as_str()).collect()
    }

    async fn open(&self, node: &NodeName) -> Result<(), Failure> {
        link::dial(self.lab, node).await?;
        add_node(&self.open, node);
        Ok(())
    }

    /// Waits until all followers of this node stream. It is asked only once they are all started, which is what takes long.
    async fn until_followed(&self, node: &NodeName, control: &Control) -> Result<(), Failure> {
        let mut waiting = self.followers(node);
        until_all_in(&self.started, &waiting).await;
        let mut since = Instant::now();
        let (mut doubt, mut doubted) = (Doubt::Runs, since + COMING);
        while let Some(name) = waiting.first() {
            if since.elapsed() >= STREAM_LIMIT {
                return Err(late(name, node, STREAM_LIMIT));
            }
            let streaming = control.texts(sql::STREAMING).await?;
            let streams = |name: &str| streaming.iter().any(|s| s == name);
            let (now, later): (Vec<_>, Vec<_>) = waiting.into_iter().partition(|name| streams(name));
            for plan in self.standbys.iter().filter(|plan| now.contains(&plan.name.as_str())) {
                self.lab.phase(Some(&plan.name), "").await;
                add_node(&self.streaming, &plan.name);
            }
            waiting = later;
            if waiting.is_empty() {
                break;
            }
            if Instant::now() >= doubted {
                if self.check_late(doubt, &waiting, node).await? {
                    // The limit begins again: the time that a server took to start says nothing about the time that it takes to connect.
                    since = Instant::now();
                }
                (doubt, doubted) = (Doubt::Reaches, Instant::now() + ASKED);
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
        Ok(())
    }

    /// Checks standbys that don't stream: on a busy machine they may not run yet, or they can't reach this host. True if something has changed.
    async fn check_late(&self, doubt: Doubt, waiting: &[&str], upstream: &NodeName) -> Result<bool, Failure> {
        let late = self.standbys.iter().map(|plan| &plan.name).filter(|name| waiting.contains(&name.as_str()));
        let mut changed = false;
        match doubt {
            Doubt::Runs => {
                try_join_all(late.map(|name| self.answers(name))).await?;
                changed = true;
            }
            Doubt::Reaches => {
                for name in late {
                    let probe = Control::new(self.lab.control(name)?.address(), self.lab.template_keys());
                    changed |= link::straighten(self.lab, &probe, name, upstream).await?;
                }
            }
        }
        Ok(changed)
    }

    /// Waits until a standby answers, on a separate connection: it may have nothing but the template's passwords yet.
    async fn answers(&self, name: &NodeName) -> Result<(), Failure> {
        let probe = Control::new(self.lab.control(name)?.address(), self.lab.template_keys());
        node::ready(self.lab, name, &probe).await
    }
}

/// What may be wrong with a standby that doesn't stream: it doesn't run, or it doesn't reach its upstream.
#[derive(Clone, Copy)]
enum Doubt {
    Runs,
    Reaches,
}

fn add_node(nodes: &watch::Sender<BTreeSet<NodeName>>, node: &NodeName) {
    nodes.send_modify(|nodes| nodes.extend([node.clone()]));
}

async fn until_all_in(nodes: &watch::Sender<BTreeSet<NodeName>>, all: &[&str]) {
    let there = |nodes: &BTreeSet<NodeName>| all.iter().all(|name| nodes.iter().any(|n| n.as_str() == *name));
    // This can't fail: the sender lives as long as this call.
    drop(nodes.subscribe().wait_for(there).await);
}
