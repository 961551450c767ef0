//! Acts on one node: stops, kills, freezes and starts it, and changes its settings, its files and its replay.

use std::sync::Arc;
use std::time::Duration;

use crate::drive::compare::cleanup;
use crate::drive::lab::consoles::result_of;
use crate::drive::rule::{RELOAD_LIMIT, sample_until};
use crate::drive::{Context, Done, Failure, Steps, link};
use crate::model::NodeName;
use crate::model::commands::Power;
use crate::model::lab::messages::Happened;
use crate::pg::conf::{self, PASSFILE, Setting};
use crate::pg::console::{Limits, Rights};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::pg::sql::files::FILES;
use crate::runtime::{self, NodeFile, Nodes, Place, Runtime};

/// Longer than wal_sender_timeout (60 s), which a fast stop with a frozen standby takes: else it becomes a crash (facts, "Stop, freeze, kill").
const STOP_LIMIT: Duration = Duration::from_secs(90);
/// How often the lab checks that a starting server still runs: asking the engine costs a little.
const LOOK_EVERY: Duration = Duration::from_millis(400);
/// Crash recovery of a lab's small server takes a second or two.
const START_LIMIT: Duration = Duration::from_mins(1);
/// A healthy server answers in some milliseconds.
const LAST_LOOK_LIMIT: Duration = Duration::from_millis(50);

/// Kills, stops, starts, freezes or thaws all processes of a node.
pub async fn power<R: runtime::Power>(lab: &Arc<Context<R>>, power: Power, node: &NodeName, steps: &mut Steps) -> Done {
    if matches!(power, Power::Kill | Power::Freeze) {
        // The node's position is needed later, when it can't answer any more. A node that doesn't answer now has nothing new to report.
        tokio::time::timeout(LAST_LOOK_LIMIT, lab.look(node)).await.ok();
    }
    match power {
        Power::Kill => kill(lab, node, steps).await,
        Power::Stop => stop(lab, node, steps).await,
        Power::Start => start(lab, node, steps).await,
        Power::Restart => {
            stop(lab, node, steps).await?;
            start(lab, node, steps).await
        }
        Power::Freeze => freeze(lab, node, steps).await,
        Power::Thaw => thaw(lab, node, steps).await,
    }
}

pub async fn kill<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.node(node, "kill", "kill -9 of the postmaster and all its children");
    lab.runtime.kill(node).await?;
    link::ended(lab, node);
    Ok(Happened::Plain)
}

pub async fn stop<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.node(node, "stop", "pg_ctl stop -m fast");
    lab.phase(Some(node), "stopping").await;
    let done = lab.runtime.stop(node, STOP_LIMIT).await;
    lab.phase(Some(node), "").await;
    done?;
    link::ended(lab, node);
    Ok(Happened::Plain)
}

pub async fn start<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.node(node, "start", "pg_ctl start");
    lab.phase(Some(node), "starting").await;
    let done = start_server(lab, node).await;
    lab.phase(Some(node), "").await;
    done
}

async fn start_server<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName) -> Done {
    lab.runtime.start(node).await?;
    let control = lab.control(node)?;
    control.set_address(lab.runtime.control_address(node).await?).await;
    // A server that has ended already has no address.
    match link::dial(lab, node).await {
        Err(_) if !lab.runtime.is_up(node).await.unwrap_or(true) => return Err(ended_early(node).await),
        dialled => dialled?,
    }
    ready(lab, node, &control).await?;
    link::answers(lab, node);
    cleanup::undo_on(lab, node).await;
    lab.look_around().await;
    Ok(Happened::Plain)
}

/// Waits for the server's last log lines: they are still on their way, and belong to the failure.
async fn ended_early(node: &NodeName) -> Failure {
    tokio::time::sleep(LOOK_EVERY).await;
    Failure(format!("{node} ended while it started; its log says why"))
}

/// Waits until the server answers; an error as soon as it has ended.
pub async fn ready<R: runtime::Power>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    control: &Control,
) -> Result<(), Failure> {
    tokio::select! {
        ready = control.until_ready(START_LIMIT) => Ok(ready?),
        failure = ended(lab, node) => Err(failure),
    }
}

/// Returns when a server that is being started has ended.
pub(super) async fn ended<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName) -> Failure {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if !lab.runtime.is_up(node).await.unwrap_or(true) {
            return ended_early(node).await;
        }
    }
}

pub async fn freeze<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.node(node, "pause", "kill -STOP of the postmaster and all its children");
    lab.runtime.freeze(node).await?;
    Ok(Happened::Plain)
}

pub async fn thaw<R: runtime::Power>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.node(node, "unpause", "kill -CONT of the postmaster and all its children");
    lab.runtime.thaw(node).await?;
    lab.control(node)?.reset().await;
    lab.look_around().await;
    Ok(Happened::Plain)
}

pub async fn set<R: Nodes>(
    lab: &Arc<Context<R>>,
    nodes: &[NodeName],
    name: &str,
    value: &str,
    steps: &mut Steps,
) -> Done {
    let (mut missed, mut reached) = (Vec::new(), Vec::new());
    for node in nodes {
        // ALTER SYSTEM would change nothing now, and might keep the server from starting next time.
        if lab.control(node)?.has_row(&sql::needs_restart(name)).await.unwrap_or(false) {
            return Err(Failure(format!(
                "{name} takes effect only when a server starts; `set` changes what a reload can"
            )));
        }
        let value = (!value.eq_ignore_ascii_case("default")).then_some(value);
        steps.setting(node, name, value);
        match lab.control(node)?.alter_system(name, value).await {
            Ok(()) => reached.push(node.as_str()),
            Err(why) => missed.push(format!("{node}: {why}")),
        }
    }
    lab.look_around().await;
    match (missed.is_empty(), reached.is_empty()) {
        (true, _) => Ok(Happened::Plain),
        (_, true) => Err(Failure(missed.join("; "))),
        _ => Err(Failure(format!("{}; it is in force on {}", missed.join("; "), reached.join(", ")))),
    }
}

/// Raises settings that need a restart, in the file that ALTER SYSTEM writes: the server may be down because of them.
pub async fn raise<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    settings: &[(String, u64)],
    steps: &mut Steps,
) -> Done {
    if lab.runtime.is_up(node).await? {
        stop(lab, node, steps).await?;
    }
    let found = lab.runtime.read(node, &Place::Data(conf::AUTO_CONF.to_owned())).await?;
    let text = found.ok_or_else(|| Failure(format!("there is no database in {node}")))?;
    let raised = settings.iter().map(|(name, value)| Setting::new(name, &value.to_string()));
    let raised = raised.collect::<Result<Vec<_>, _>>().map_err(|e| Failure(e.to_string()))?;
    let file = [conf::raised_file(&text, &raised)];
    steps.files(node, &file);
    lab.runtime.put(node, &file).await?;
    start(lab, node, steps).await
}

/// Appends a line to one of a server's files: the last line of a setting wins.
pub async fn write_line<R: Runtime>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    file: &str,
    line: &str,
    steps: &mut Steps,
) -> Done {
    let place = Place::Data(file.to_owned());
    let before = lab.runtime.read(node, &place).await?.unwrap_or_default();
    let mut line = line.to_owned();
    let nodes: Vec<NodeName> = lab.nodes().keys().cloned().collect();
    for upstream in nodes {
        let hole = format!("{{to {upstream}}}");
        if line.contains(&hole) {
            let from = link::link(lab, node, &upstream).await?;
            let passfile = lab.runtime.path(node, &Place::Private(PASSFILE.to_owned()));
            line = line.replace(&hole, &conf::way_in_a_line(&from, &passfile));
        }
    }
    steps.files(node, &[NodeFile { place: place.clone(), text: line.clone() }]);
    let text = if line.is_empty() { before } else { format!("{before}{line}\n") };
    lab.runtime.put(node, &[NodeFile { place, text }]).await?;
    Ok(Happened::Plain)
}

pub async fn replay<R: Nodes>(lab: &Arc<Context<R>>, node: &NodeName, pause: bool, steps: &mut Steps) -> Done {
    lab.execute(node, if pause { sql::REPLAY_PAUSE } else { sql::REPLAY_RESUME }, steps).await?;
    if pause {
        sample_until(&lab.control(node)?, RELOAD_LIMIT, |s| s.replay_paused).await?;
    }
    lab.look(node).await;
    Ok(Happened::Plain)
}

/// What a server's configuration files set, apart from defaults.
pub async fn files<R: Nodes>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    steps.sql(node, FILES);
    let answer = lab.control(node)?.run_text(Rights::Owner, FILES, Limits::default()).await?;
    Ok(Happened::Files(result_of(answer)))
}
