//! The examiner's handle to the lab: commands go through the control socket, as with `replab do`, and the state arrives
//! with each tick.

use std::sync::Arc;
use std::time::Duration;

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::event::Event;
use replab_data::work::exam::{Grade, Trial};
use replab_lab::Lab;
use replab_pg::Control;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::app::socket_client;

/// How long the lab may take to reach a state.
const WAIT_TIMEOUT: Duration = Duration::from_mins(1);

/// A handle to the lab running in this process.
#[derive(Clone)]
pub(crate) struct LabHandle {
    pub states: watch::Receiver<Arc<Lab>>,
    pub inbox: mpsc::Sender<Event>,
    /// For SQL that the journal need not show.
    pub control: Arc<ControlOfNode>,
}

/// Finds a node's control connection, or says why there is none.
pub(super) type ControlOfNode = dyn Fn(&NodeName) -> Result<Control, String> + Send + Sync;

impl LabHandle {
    /// The state at the last tick.
    pub(crate) fn lab(&self) -> Arc<Lab> {
        Arc::clone(&self.states.borrow())
    }

    /// Runs a command to completion. The next state shows what it did.
    pub(super) async fn try_execute(&self, command: impl Into<Command>) -> Result<(), String> {
        let reply = socket_client::send_command(Some(&self.lab().shared.lab), command.into().to_string()).await;
        if let Some(why) = reply.map_err(|why| why.to_string())?.error {
            return Err(why);
        }
        self.wait_for_next_tick().await
    }

    /// Like [`Self::try_execute`], but names the command in the error.
    pub(super) async fn execute(&self, command: impl Into<Command>) -> Result<(), String> {
        let command = command.into();
        self.try_execute(command.clone())
            .await
            .map_err(|why| format!("the lab could not run `{command}`: {why}"))
    }

    async fn wait_for_next_tick(&self) -> Result<(), String> {
        let now = self.lab().shared.now;
        self.wait_until("the next tick", |lab| lab.shared.now > now).await
    }

    pub(super) async fn wait_until(&self, description: &str, condition: impl Fn(&Lab) -> bool) -> Result<(), String> {
        let mut states = self.states.clone();
        let reached = timeout(WAIT_TIMEOUT, states.wait_for(|lab| condition(lab)))
            .await
            .is_ok_and(|reached| reached.is_ok());
        if reached {
            Ok(())
        } else {
            Err(format!("timed out waiting for {description}"))
        }
    }

    /// Waits until a standby has all the WAL that its primary has written so far.
    pub(super) async fn wait_for_catchup(&self, primary: &NodeName, standby: &NodeName) -> Result<(), String> {
        self.wait_for_next_tick().await?;
        let started_at = Some(self.lab().shared.now);
        self.wait_until("a sample of the primary", |lab| {
            find_node(lab, primary).and_then(Node::sample_started_at) >= started_at
        })
        .await?;

        let position = |lab: &Lab, name| Some(find_node(lab, name)?.sample.as_ref()?.wal);
        let written = position(&self.lab(), primary);
        self.wait_until(&format!("{standby} to catch up"), |lab| {
            position(lab, standby) >= written
        })
        .await
    }

    pub(super) async fn report_grade(&self, trial: Trial, grade: Grade, why: &str) {
        // The lab may be closing.
        let _ = self
            .inbox
            .send(Event::Graded(trial, grade, why.replace('\n', " ")))
            .await;
    }
}

pub(super) fn all_nodes(lab: &Lab) -> impl Iterator<Item = &Node> {
    lab.groups.iter().flat_map(|group| &group.nodes)
}

pub(super) fn find_node<'a>(lab: &'a Lab, name: &NodeName) -> Option<&'a Node> {
    all_nodes(lab).find(|node| node.name == *name)
}

pub(super) fn standbys_of<'a>(lab: &'a Lab, upstream: &'a NodeName) -> Vec<&'a Node> {
    lab.groups
        .iter()
        .flat_map(|group| group.standbys_of(upstream))
        .collect()
}

pub(super) fn sql_command(node: &NodeName, text: &str) -> Command {
    Sql {
        node: node.clone(),
        session: None,
        text: text.to_owned(),
    }
    .into()
}
