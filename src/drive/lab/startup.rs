//! Brings up a new cluster: every node in its own task, in an order that minimises waiting.
//!
//! The primary has the most to do, so it starts first. But starting containers takes longest, so standbys don't wait
//! until it answers: their links stay closed until their upstream has its passwords and slots, so the first thing that
//! they receive is the stream. Where links are direct, a standby starts only when its upstream is open: a host name
//! that doesn't exist yet would stall it for a second (docs/development/decisions/06-bring-up.md).
//!
//! Servers are asked only what is necessary: each try at a server that isn't ready costs it a process, and for its
//! first answer it has to read half of its catalogs. So a standby without downstream nodes is left alone until all
//! standbys stream: the last ones need the machine.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join;
use replab_data::NodeName;
use replab_data::nodes::topology::{NodePlan, Topology, lab_identity_text};
use replab_pg::conf::{self, Setting};
use replab_pg::control::Control;
use replab_pg::secret::Secret;
use replab_pg::sql;
use replab_runtime::DataOrigin;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::member;
use crate::member::standby::{self, STREAM_TIMEOUT};
use crate::patroni::takeover;
use crate::polling::POLL_INTERVAL;
use crate::{Context, Failure, Result, link, node};

/// A started standby normally streams long before this. If it doesn't, the lab checks at this interval whether it
/// reaches its upstream.
const CHECK_AFTER: Duration = Duration::from_secs(1);
/// After this long, the lab logs in to see whether it is even running. That login may be refused and logged, if the
/// standby is just replaying the new passwords.
const SLOW_START: Duration = Duration::from_secs(8);

pub(super) struct Startup<'a> {
    lab: &'a Context,
    topology: &'a Topology,
    pub standbys: Vec<&'a NodePlan>,
    /// What each server gets in its `postgresql.auto.conf`.
    node_settings: Vec<Setting>,
    /// Whether a primary is being started.
    primary_starting: watch::Sender<bool>,
    started: StageBarrier,
    /// Nodes that respond and accept standby connections.
    open: StageBarrier,
    /// Standbys that stream, as their upstream reports.
    streaming: StageBarrier,
}

impl<'a> Startup<'a> {
    /// Fails if the upstreams form a cycle.
    pub(super) fn new(lab: &'a Context, topology: &'a Topology) -> Result<Self> {
        let (standbys, primaries): (Vec<_>, Vec<_>) = topology.nodes.iter().partition(|plan| plan.upstream.is_some());

        // Walk down from the primaries, one level of cascading at a time. A standby that is never reached is in a
        // cycle, or below one.
        let mut level = primaries;
        let mut unreached = standbys.clone();
        while !unreached.is_empty() {
            let follows_level = |plan: &&NodePlan| {
                level
                    .iter()
                    .any(|upstream| Some(&upstream.name) == plan.upstream.as_ref())
            };
            let (next_level, rest): (Vec<_>, Vec<_>) = unreached.into_iter().partition(follows_level);
            if next_level.is_empty() {
                return Err(Failure::Other("the topology has a cycle".to_owned()));
            }
            level = next_level;
            unreached = rest;
        }

        Ok(Self {
            lab,
            topology,
            standbys,
            node_settings: takeover::node_settings(topology.patroni)?,
            primary_starting: watch::Sender::default(),
            started: StageBarrier::default(),
            open: StageBarrier::default(),
            streaming: StageBarrier::default(),
        })
    }

    fn template_origin(&self, plan: &NodePlan) -> DataOrigin {
        let group_index = self.topology.groups().iter().position(|group| *group == plan.group);
        DataOrigin::Template(group_index.unwrap_or(0))
    }

    /// Starts a primary, and waits until all its standbys stream; returns the system identifier.
    pub(super) async fn bring_up_primary(&self, plan: &NodePlan) -> Result<u64> {
        let lab = self.lab;
        let primary = &plan.name;
        lab.show_node_activity(primary, "copying the template").await;
        let files = conf::primary_files(primary, &lab.passwords, &lab.settings(), &self.node_settings);
        lab.runtime.create(primary, self.template_origin(plan), &files).await?;

        lab.show_node_activity(primary, "starting").await;
        self.primary_starting.send_replace(true);
        let control = self.launch_node(plan, lab.template_passwords()).await?;
        node::wait_until_ready(lab, primary, &control).await?;

        let has_groups = self.topology.groups().len() > 1;
        let group = if has_groups { plan.group.as_ref() } else { None };
        let marker = lab_identity_text(&lab.id, group);

        let mut statements = lab.passwords.set_passwords_sql()?;
        if self.topology.test_database {
            statements.push_str(sql::application::SET_SUPERUSER_PASSWORD);
        }
        // `lc_messages` is set for the sessions of users only.
        if let Some(language) = self.topology.settings.get(conf::LANGUAGE) {
            statements.push_str(&sql::set_message_language(language));
        }
        control
            .initialize_cluster(&statements, &lab.passwords, &marker, &self.slots_to_create(primary))
            .await?;

        self.open_links_to(primary).await?;
        let identifier = control
            .query_value::<i64>(sql::SYSTEM_IDENTIFIER)
            .await?
            .cast_unsigned();
        lab.show_node_activity(primary, "").await;
        self.wait_for_standbys(primary, &control).await?;
        Ok(identifier)
    }

    /// Starts a standby, and waits until all its own standbys stream. Its upstream checks that the standby itself
    /// streams.
    pub(super) async fn bring_up_standby(&self, plan: &NodePlan) -> Result<()> {
        let lab = self.lab;
        let name = &plan.name;
        let Some(upstream) = &plan.upstream else { return Ok(()) };
        lab.show_node_activity(name, "copying the template").await;

        // Meanwhile the engine creates the lab's network: the link needs it, the container doesn't yet.
        let created = async { Ok(lab.runtime.create(name, self.template_origin(plan), &[]).await?) };
        let (from, ()) = try_join(link::prepare_link_to_upstream(lab, name, upstream), created).await?;
        lab.runtime
            .write_files(
                name,
                &standby::build_config_files(lab, name, &from, &self.node_settings)?,
            )
            .await?;
        if lab.no_relay_reason().is_some() {
            lab.show_node_activity(name, &format!("waiting for {upstream}")).await;
            self.open.wait_for_all(&[upstream]).await;
        }

        // This can't fail: both ends of the channel live as long as `self`.
        drop(self.primary_starting.subscribe().wait_for(|begun| *begun).await);
        lab.show_node_activity(name, "starting").await;

        // A login with the wrong password would be a false lead in the standby's log, so the lab waits until the
        // standby has replayed the new passwords.
        let control = self.launch_node(plan, lab.control_passwords()).await?;
        let slots = self.slots_to_create(name);
        let awaited: Vec<&NodeName> = if slots.is_empty() {
            self.standbys.iter().map(|plan| &plan.name).collect()
        } else {
            vec![name]
        };
        tokio::select! {
            () = self.streaming.wait_for_all(&awaited) => {}
            failure = node::wait_for_exit(lab, name) => return Err(failure),
        }
        node::wait_until_ready(lab, name, &control).await?;
        if slots.is_empty() {
            return Ok(());
        }

        control.execute(&sql::create_slots(&slots)).await?;
        self.open_links_to(name).await?;
        self.wait_for_standbys(name, &control).await
    }

    async fn launch_node(&self, plan: &NodePlan, passwords: Vec<Secret>) -> Result<Control> {
        let control = member::launch_without_waiting(self.lab, &plan.name, plan.upstream.as_ref(), passwords).await?;
        self.started.mark_reached(&plan.name);
        Ok(control.with_long_timeout())
    }

    fn standbys_of(&self, node: &NodeName) -> Vec<&NodeName> {
        self.standbys
            .iter()
            .filter(|plan| plan.upstream.as_ref() == Some(node))
            .map(|plan| &plan.name)
            .collect()
    }

    /// Each standby has a slot of its name.
    fn slots_to_create(&self, node: &NodeName) -> Vec<&str> {
        self.standbys_of(node).into_iter().map(NodeName::as_str).collect()
    }

    async fn open_links_to(&self, node: &NodeName) -> Result<()> {
        link::point_relays_at_node(self.lab, node).await?;
        self.open.mark_reached(node);
        Ok(())
    }

    /// Waits until all standbys of this node stream. It is polled only once they are all started, which is what takes
    /// long.
    async fn wait_for_standbys(&self, node: &NodeName, control: &Control) -> Result<()> {
        let mut waiting = self.standbys_of(node);
        self.started.wait_for_all(&waiting).await;

        // A delay or a recovery target would keep a standby from catching up.
        let mut settings = self.topology.settings.keys();
        let holds_back_replay = settings.any(|name| name.to_ascii_lowercase().starts_with("recovery_"));
        let query = if holds_back_replay {
            sql::STREAMING
        } else {
            sql::STREAMING_AND_REPLAYED
        };

        let mut since = Instant::now();
        let mut all_running = false;
        let mut next_check = since + CHECK_AFTER;
        while let Some(name) = waiting.first() {
            if since.elapsed() >= STREAM_TIMEOUT {
                return Err(standby::stream_timeout_error(name, node, STREAM_TIMEOUT));
            }

            let streaming = control.query_column(query).await?;
            let streams = |name: &&NodeName| streaming.iter().any(|sender| sender == name.as_str());
            let (arrived, late): (Vec<_>, Vec<_>) = waiting.into_iter().partition(streams);
            for name in arrived {
                self.lab.show_node_activity(name, "").await;
                self.streaming.mark_reached(name);
            }

            waiting = late;
            if waiting.is_empty() {
                break;
            }

            // The timeout restarts, because the time that a server took to start says nothing about the time that it
            // takes to connect.
            if !all_running && since.elapsed() >= SLOW_START {
                self.wait_until_running(&waiting).await?;
                all_running = true;
                since = Instant::now();
            }
            if Instant::now() >= next_check {
                if self.move_firewalled_relays(&waiting, node).await? {
                    since = Instant::now();
                }
                next_check = Instant::now() + CHECK_AFTER;
            }

            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn wait_until_running(&self, late: &[&NodeName]) -> Result<()> {
        for name in late {
            node::wait_until_ready(self.lab, name, &self.open_probe_connection(name)?).await?;
        }
        Ok(())
    }

    /// Checks whether standbys that aren't streaming can reach this host. Returns whether a relay was moved.
    async fn move_firewalled_relays(&self, late: &[&NodeName], upstream: &NodeName) -> Result<bool> {
        let mut changed = false;
        for name in late {
            let probe = self.open_probe_connection(name)?;
            changed |= link::move_relays_if_firewalled(self.lab, &probe, name, upstream).await?;
        }
        Ok(changed)
    }

    /// A separate connection to a standby: it may have nothing but the template's passwords yet.
    fn open_probe_connection(&self, name: &NodeName) -> Result<Control> {
        Ok(Control::new(
            self.lab.control_connection(name)?.address(),
            self.lab.template_passwords(),
        ))
    }
}

/// The nodes that have reached a given startup stage.
#[derive(Default)]
struct StageBarrier(watch::Sender<BTreeSet<NodeName>>);

impl StageBarrier {
    fn mark_reached(&self, node: &NodeName) {
        self.0.send_modify(|nodes| nodes.extend([node.clone()]));
    }

    async fn wait_for_all(&self, all: &[&NodeName]) {
        let mut reached = self.0.subscribe();
        // This can't fail: the sender lives as long as this call.
        drop(
            reached
                .wait_for(|nodes| all.iter().all(|node| nodes.contains(*node)))
                .await,
        );
    }
}
