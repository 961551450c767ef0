//! A whole lab, driven by commands as the program drives it.

use std::path::Path;
use std::time::Duration;

use replab::app::session::LabSession;
use replab_cluster::command::{Command, CommandOrigin};
use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_lab::messages::LabConfig;
use replab_pg::TemplateKey;
use replab_runtime::process::{ProcessRuntime, Programs};
use replab_runtime::{AnyRuntime, Dirs, owner};

use super::{BenchError, Run};

const LIMIT: Duration = Duration::from_mins(1);

/// Begins to start a lab of processes, with all of its files in `dir`.
pub fn of_processes(dir: &Path, programs: &Programs, topology: Topology, writer: WriterPlan) -> Run<LabSession> {
    let dirs = Dirs {
        cache: dir.join("cache"),
        state: dir.join("state"),
    };
    let key = TemplateKey::load_or_create(&dirs.cache)?;
    let lab = owner::new_lab_id();
    let runtime = ProcessRuntime::new(owner::this_process_as_owner(lab.clone()), &dirs, programs.clone())?;
    open(runtime.into(), key, lab, topology, writer)
}

pub fn open(
    runtime: AnyRuntime,
    key: TemplateKey,
    lab: String,
    topology: Topology,
    writer: WriterPlan,
) -> Run<LabSession> {
    let has_engine = runtime.engine_cli_and_name_prefix().is_some();
    let config = LabConfig {
        runtime: if has_engine { "docker" } else { "process" }.to_owned(),
        lab,
        source: String::new(),
        topology,
        script: None,
        read_only: false,
        readers: None,
        disk_floor: 0,
        dump_directory: None,
        old_rules: None,
        writer,
    };
    LabSession::open(runtime, key, config, None).map_err(|why| BenchError::from(why.to_string()))
}

/// Gives a command, and waits until it has ended, well or not.
pub async fn execute(lab: &mut LabSession, text: &str) -> Run<()> {
    let command = text
        .parse::<Command>()
        .map_err(|why| BenchError::from(why.to_string()))?;
    lab.submit(command, CommandOrigin::User)?;
    until(lab, text, |model| model.shared.ops.is_empty()).await
}

pub async fn until(lab: &mut LabSession, what: &str, holds: impl Fn(LabModel) -> bool) -> Run<()> {
    if lab.run_until(Some(LIMIT), |lab| holds(lab.first_group())).await {
        return Ok(());
    }
    Err(format!("timed out waiting for {what}; last: {}", last_entry(lab)).into())
}

pub fn last_entry(lab: &LabSession) -> String {
    lab.lab
        .shared
        .journal
        .entries()
        .next_back()
        .map_or_default(|entry| entry.text.clone())
}

pub fn name(text: &str) -> NodeName {
    text.parse().unwrap_or_else(|_| unreachable!("{text} is a name"))
}
