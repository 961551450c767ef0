//! Patroni, etcd and HAProxy on this machine: whether a lab can get them, and which lessons can't be played without.

use color_eyre::eyre::Result;
use replab_data::patroni::PatroniPlan;
use replab_data::text::{count_with_noun, joined};
use replab_runtime::process::fetch::tools::{InstalledTool, Source, Tool, Tools};
use replab_runtime::{Dirs, RuntimeError, install, owner};
use replab_scenario::Scenario;

use super::{
    LocalPrograms, Missing, NoRuntimeError, Requirements, RuntimeNeeds, find_local_programs, format_hint_suffix,
    print_notice, progress_printer,
};
use crate::app::paths::xdg_base_dirs;
use crate::cli::GlobalOptions;

/// A tool that a lab can get.
pub(crate) enum LocalTool {
    /// Installed, or fetched earlier.
    Installed(InstalledTool),
    Fetchable(Source),
}

/// Looks for a tool without downloading anything.
pub(crate) fn find_local_tool(common: &GlobalOptions, tool: Tool, dirs: &Dirs) -> Result<LocalTool, RuntimeError> {
    if let Some(installed) = tool.find(dirs) {
        return Ok(LocalTool::Installed(installed));
    }
    source_of(common, tool)
        .map(LocalTool::Fetchable)
        .map_err(|error| match tool.why_installed_is_unusable(dirs) {
            Some(why) => tool.not_found(&why),
            None => error,
        })
}

fn source_of(common: &GlobalOptions, tool: Tool) -> Result<Source, RuntimeError> {
    let source = tool.source()?;
    if common.no_fetch {
        return Err(tool.not_found("it isn't installed, and --no-fetch forbids fetching it"));
    }
    Ok(source)
}

/// The tools that a lab needs.
fn needed_tools(plan: PatroniPlan) -> Vec<Tool> {
    let haproxy = plan.haproxy.then_some(Tool::HaProxy);
    [Tool::Patroni, Tool::Etcd].into_iter().chain(haproxy).collect()
}

/// Fetches nothing unless all of them can be had. The error lists everything that the machine lacks, PostgreSQL too.
pub(super) async fn find_or_fetch_all(
    required: &Requirements<'_>,
    plan: PatroniPlan,
    dirs: &Dirs,
    lab: &str,
) -> Result<Tools> {
    let common = required.common;
    let mut found = Vec::new();
    let mut lacking = Vec::new();
    for tool in needed_tools(plan) {
        match find_local_tool(common, tool, dirs) {
            Ok(local) => found.push((tool, local)),
            Err(why) => lacking.push(why),
        }
    }

    match find_local_programs(required, dirs) {
        Err(why) => lacking.push(why),
        // With nothing else missing, the lab offers to install it.
        Ok(LocalPrograms::Fetchable { client, .. }) if client.installs_system_wide() && !lacking.is_empty() => {
            lacking.push(RuntimeError {
                hint: install::postgres_install_command(None),
                ..RuntimeError::new("find PostgreSQL", "none is installed")
            });
        }
        Ok(_) => {}
    }
    if !lacking.is_empty() {
        return Err(missing_programs(&lacking).into());
    }

    let mut installed = Vec::new();
    for (tool, local) in found {
        let fetched = fetch_if_necessary(common, tool, local, dirs, lab).await;
        installed.push(fetched.map_err(|why| missing_programs(&[why]))?);
    }
    let mut installed = installed.into_iter();
    Ok(Tools {
        patroni: installed.next().expect("Patroni is always needed"),
        etcd: installed.next().expect("etcd is always needed"),
        haproxy: installed.next(),
    })
}

fn missing_programs(errors: &[RuntimeError]) -> NoRuntimeError {
    let lines = errors.iter().map(|why| format!("  {why}{}", format_hint_suffix(why)));
    NoRuntimeError {
        missing: Missing::Programs,
        ..NoRuntimeError::new(lines.collect())
    }
}

async fn fetch_if_necessary(
    common: &GlobalOptions,
    tool: Tool,
    local: LocalTool,
    dirs: &Dirs,
    lab: &str,
) -> Result<InstalledTool, RuntimeError> {
    let source = match local {
        LocalTool::Installed(installed) => return Ok(installed),
        LocalTool::Fetchable(source) => source,
    };

    let cache = dirs.cache.display();
    print_notice(
        common,
        &format!(
            "no {} here: {} fetches it into {cache} (once)",
            tool.name(),
            source.name()
        ),
    );
    let owner = owner::this_process_as_owner(lab.to_owned());
    tool.fetch(&source, dirs, &owner, &progress_printer(common)).await
}

/// What the lessons under Patroni need, and can't get here.
#[derive(Clone, Debug, Default)]
pub(crate) struct ToolGaps(Vec<ToolGap>);

#[derive(Clone, Debug)]
struct ToolGap {
    /// None if the lab can't run as processes.
    tool: Option<Tool>,
    /// How to get it.
    hint: String,
}

impl ToolGap {
    fn name(&self) -> &'static str {
        self.tool.map_or("processes", Tool::name)
    }

    fn affects(&self, lesson: &Scenario) -> bool {
        let plan = lesson.topology.patroni;
        plan.is_some_and(|plan| self.tool.is_none_or(|tool| needed_tools(plan).contains(&tool)))
    }
}

impl ToolGaps {
    /// Nothing is downloaded to find them.
    pub(crate) fn find(common: &GlobalOptions, lessons: &[Scenario]) -> Self {
        let Ok(dirs) = xdg_base_dirs() else {
            return Self::default();
        };
        let processes = how_to_get_processes(common, &dirs).map(|hint| ToolGap { tool: None, hint });

        // Starting Patroni to ask for its version takes longer than finding a source.
        let gap_of = |tool: Tool| {
            let why = source_of(common, tool).err()?;
            tool.find(&dirs).is_none().then(|| ToolGap {
                tool: Some(tool),
                hint: why.hint.unwrap_or(why.why),
            })
        };
        let tools = Tool::ALL.into_iter().filter_map(gap_of);
        Self(processes.into_iter().chain(tools).collect()).affecting(lessons)
    }

    fn affecting(mut self, lessons: &[Scenario]) -> Self {
        self.0.retain(|gap| lessons.iter().any(|lesson| gap.affects(lesson)));
        self
    }

    /// The first thing that this lesson lacks, in a word.
    pub(crate) fn missing_for(&self, lesson: &Scenario) -> Option<&'static str> {
        self.0.iter().find(|gap| gap.affects(lesson)).map(ToolGap::name)
    }

    /// Everything that this lesson lacks: "a local PostgreSQL, Patroni, etcd".
    pub(crate) fn describe_missing(&self, lesson: &Scenario) -> String {
        let gaps = self.0.iter().filter(|gap| gap.affects(lesson));
        joined(gaps.map(|gap| gap.tool.map_or("a local PostgreSQL", Tool::name)), ", ")
    }

    /// For each gap: "1 lesson needs HAProxy: install the package haproxy".
    pub(crate) fn summaries(&self, lessons: &[Scenario]) -> Vec<String> {
        let summary = |gap: &ToolGap| {
            let count = lessons.iter().filter(|lesson| gap.affects(lesson)).count();
            let verb = if count == 1 { "needs" } else { "need" };
            format!(
                "{} {verb} {}: {}",
                count_with_noun(count as u64, "lesson"),
                gap.name(),
                gap.hint
            )
        };
        self.0.iter().map(summary).collect()
    }
}

/// None if a lab can run as processes.
fn how_to_get_processes(common: &GlobalOptions, dirs: &Dirs) -> Option<String> {
    let required = Requirements {
        common,
        needs: RuntimeNeeds::default(),
    };
    if !required.allows_process_runtime() {
        return Some("omit --runtime docker and --image".to_owned());
    }

    let why = find_local_programs(&required, dirs).err()?;
    Some(why.hint.unwrap_or(why.why))
}
