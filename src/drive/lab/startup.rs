//! Brings up a new cluster: every node in its own task, in an order that minimises waiting.
//!
//! The primary has the most to do, so it starts first. But starting containers takes longest, so standbys don't wait until it answers: their
//! links stay closed until their upstream has its passwords and slots, so the first thing that they receive is the stream. Where links are
//! direct, a standby starts only when its upstream is open: a host name that doesn't exist yet would stall it for a second (facts, "Speed").
//!
//! Servers are asked only what is necessary: each try at a server that isn't ready costs it a process, and for its first answer it has
//! to read half of its catalogs. So a standby without downstream nodes is left alone until all standbys stream: the last ones need the machine.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{try_join, try_join_all};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::drive::member;
use crate::drive::member::standby::{self, STREAM_LIMIT};
use crate::drive::polling::ASK_EVERY;
use crate::drive::{Context, Failure, Result, link, node};
use crate::model::NodeName;
use crate::model::nodes::topology::{NodePlan, Topology, marker};
use crate::pg::control::Control;
use crate::pg::secret::Secret;
use crate::pg::{conf, sql};
use crate::runtime::{Origin, Runtime};

/// A standby that was started streams long before this; if not, the lab checks whether it runs, and then this often whether it reaches its upstream.
const CHECK_AFTER: Duration = Duration::from_secs(1);

pub struct Startup<'a, R: Runtime> {
    lab: &'a Context<R>,
    topology: &'a Topology,
    pub standbys: Vec<&'a NodePlan>,
    /// Whether a primary is being started.
    begun: watch::Sender<bool>,
    started: Arrivals,
    /// Nodes that respond and accept standby connections.
    open: Arrivals,
    /// Standbys that stream, as their upstream reports.
    streaming: Arrivals,
}

impl<'a, R: Runtime> Startup<'a, R> {
    /// Fails if the upstreams form a cycle.
    pub fn new(lab: &'a Context<R>, topology: &'a Topology) -> Result<Self> {
        let (mut left, mut below): (Vec<_>, Vec<_>) = topology.nodes.iter().partition(|n| n.upstream.is_some());
        let standbys = left.clone();
        while !left.is_empty() {
            let follows = |plan: &&NodePlan| below.iter().any(|up| Some(&up.name) == plan.upstream.as_ref());
            let (now, later): (Vec<_>, Vec<_>) = left.into_iter().partition(follows);
            if now.is_empty() {
                return Err(Failure("the topology has a cycle".to_owned()));
            }
            (left, below) = (later, now);
        }
        let (begun, started, open, streaming) = Default::default();
        Ok(Self { lab, topology, standbys, begun, started, open, streaming })
    }

    fn template(&self, plan: &NodePlan) -> Origin {
        Origin::Template(self.topology.groups().iter().position(|group| *group == plan.group).unwrap_or(0))
    }

    /// Starts a primary, and waits until all its standbys stream; returns the system identifier.
    pub async fn primary(&self, plan: &NodePlan) -> Result<u64> {
        let (lab, primary) = (self.lab, &plan.name);
        lab.phase(primary, "copying the template").await;
        let files = conf::primary_files(primary, &lab.passwords, &lab.settings(), &[]);
        lab.runtime.create(primary, self.template(plan), &files).await?;
        lab.phase(primary, "starting").await;
        self.begun.send_replace(true);
        let control = self.start(plan, lab.template_keys()).await?;
        node::until_ready(lab, primary, &control).await?;
        let marker = marker(&lab.id, plan.group.as_ref().filter(|_| self.topology.groups().len() > 1));
        let mut statements = lab.passwords.statements()?;
        // `lc_messages` for user sessions, where it is set.
        statements.extend(self.topology.settings.get(conf::LANGUAGE).map(|language| sql::speak(language)));
        control.settle_in(&statements, &lab.passwords, &marker, &self.slots(primary)).await?;
        self.open(primary).await?;
        let identifier = control.value::<i64>(sql::SYSTEM_IDENTIFIER).await?.cast_unsigned();
        lab.phase(primary, "").await;
        self.until_followed(primary, &control).await?;
        Ok(identifier)
    }

    /// Starts a standby, and waits until all its own standbys stream. Its upstream checks that the standby itself streams.
    pub async fn standby(&self, plan: &NodePlan) -> Result<()> {
        let (lab, name) = (self.lab, &plan.name);
        let Some(upstream) = &plan.upstream else { return Ok(()) };
        lab.phase(name, "copying the template").await;
        // Meanwhile the engine creates the lab's network: the link needs it, the container doesn't yet.
        let made = async { Ok(lab.runtime.create(name, self.template(plan), &[]).await?) };
        let (from, ()) = try_join(link::lay(lab, name, upstream), made).await?;
        lab.runtime.put(name, &standby::files(lab, name, &from, &[])?).await?;
        if lab.direct().is_some() {
            lab.phase(name, &format!("waiting for {upstream}")).await;
            self.open.until_all(&[upstream]).await;
        }
        // This can't fail: both ends of the channel live as long as `self`.
        drop(self.begun.subscribe().wait_for(|begun| *begun).await);
        lab.phase(name, "starting").await;
        let slots = self.slots(name);
        if slots.is_empty() {
            // When it is asked, it has replayed the lab's passwords, or will within a moment.
            let control = self.start(plan, lab.keys()).await?;
            let all: Vec<&NodeName> = self.standbys.iter().map(|plan| &plan.name).collect();
            tokio::select! {
                () = self.streaming.until_all(&all) => {}
                failure = node::until_ended(lab, name) => return Err(failure),
            }
            return node::until_ready(lab, name, &control).await;
        }
        let control = self.start(plan, lab.template_keys()).await?;
        node::until_ready(lab, name, &control).await?;
        control.execute(&sql::create_slots(&slots)).await?;
        self.open(name).await?;
        self.until_followed(name, &control).await
    }

    async fn start(&self, plan: &NodePlan, keys: Vec<Secret>) -> Result<Control> {
        let control = member::launch(self.lab, &plan.name, plan.upstream.as_ref(), keys).await?;
        self.started.add(&plan.name);
        Ok(control.patient())
    }

    fn followers(&self, node: &NodeName) -> Vec<&NodeName> {
        self.standbys.iter().filter(|plan| plan.upstream.as_ref() == Some(node)).map(|plan| &plan.name).collect()
    }

    /// Each standby has a slot of its name.
    fn slots(&self, node: &NodeName) -> Vec<&str> {
        self.followers(node).into_iter().map(NodeName::as_str).collect()
    }

    async fn open(&self, node: &NodeName) -> Result<()> {
        link::dial(self.lab, node).await?;
        self.open.add(node);
        Ok(())
    }

    /// Waits until all standbys of this node stream. It is polled only once they are all started, which is what takes long.
    async fn until_followed(&self, node: &NodeName, control: &Control) -> Result<()> {
        let mut waiting = self.followers(node);
        self.started.until_all(&waiting).await;
        let mut since = Instant::now();
        let (mut all_run, mut next_check) = (false, since + CHECK_AFTER);
        while let Some(name) = waiting.first() {
            if since.elapsed() >= STREAM_LIMIT {
                return Err(standby::late(name, node, STREAM_LIMIT));
            }
            let streaming = control.texts(sql::STREAMING).await?;
            let streams = |name: &&NodeName| streaming.iter().any(|sender| sender == name.as_str());
            let (arrived, late): (Vec<_>, Vec<_>) = waiting.into_iter().partition(streams);
            for name in arrived {
                self.lab.phase(name, "").await;
                self.streaming.add(name);
            }
            waiting = late;
            if waiting.is_empty() {
                break;
            }
            if Instant::now() >= next_check {
                if self.check_late(&waiting, node, all_run).await? {
                    // Restart the timeout: the time that a server took to start says nothing about the time that it takes to connect.
                    since = Instant::now();
                }
                (all_run, next_check) = (true, Instant::now() + CHECK_AFTER);
            }
            sleep(ASK_EVERY).await;
        }
        Ok(())
    }

    /// Checks standbys that don't stream: on a busy machine they may not run yet, or they can't reach this host. True if something has changed.
    async fn check_late(&self, late: &[&NodeName], upstream: &NodeName, all_run: bool) -> Result<bool> {
        if !all_run {
            try_join_all(late.iter().map(|name| async { node::until_ready(self.lab, name, &self.probe(name)?).await }))
                .await?;
            return Ok(true);
        }
        let mut changed = false;
        for name in late {
            changed |= link::avoid_firewall(self.lab, &self.probe(name)?, name, upstream).await?;
        }
        Ok(changed)
    }

    /// A separate connection to a standby: it may have nothing but the template's passwords yet.
    fn probe(&self, name: &NodeName) -> Result<Control> {
        Ok(Control::new(self.lab.control(name)?.address(), self.lab.template_keys()))
    }
}

/// The nodes that have reached a given startup stage.
#[derive(Default)]
struct Arrivals(watch::Sender<BTreeSet<NodeName>>);

impl Arrivals {
    fn add(&self, node: &NodeName) {
        self.0.send_modify(|nodes| nodes.extend([node.clone()]));
    }

    async fn until_all(&self, all: &[&NodeName]) {
        // This can't fail: the sender lives as long as this call.
        drop(self.0.subscribe().wait_for(|nodes| all.iter().all(|node| nodes.contains(*node))).await);
    }
}
