//! `archive`: the lab's WAL archive, its faults, and standbys that read from it.

use replab_cluster::command::{ArchiveCommand, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_cluster::{Fault, Model, ModelMut, Node};
use replab_data::NodeName;
use replab_data::action::{Action, ArchiveAction};
use replab_data::archive::{ArchiveMode, CommandKind, ONE_GROUP_ONLY};
use replab_data::outcome::OpOutput;
use replab_data::text::{format_bytes, joined};
use replab_data::tone::Tone;

use crate::commands::checks::{require_node, require_primary, require_running, require_stable_topology};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

/// What a DBA would type; see `Command::example`.
pub(super) fn example(command: &ArchiveCommand, primary: &str) -> Option<String> {
    const COPY: &str = "test ! -f /archive/%f && cp %p /archive/%f";
    const OR_EQUAL: &str = " || cmp %p /archive/%f";
    let set_command = |name: &str, value: &str| format!("ALTER SYSTEM SET {name} = '{value}';");
    Some(match command {
        ArchiveCommand::Status => format!("on {primary}: `SELECT * FROM pg_stat_archiver;`"),
        ArchiveCommand::Mode(ArchiveMode::Off) => {
            "on each server: `ALTER SYSTEM SET archive_mode = off;` Then restart".to_owned()
        }
        ArchiveCommand::Mode(mode) => {
            let or_equal = if *mode == ArchiveMode::Always { OR_EQUAL } else { "" };
            let set_archive_command = set_command("archive_command", &format!("{COPY}{or_equal}"));
            format!("on each server: `ALTER SYSTEM SET archive_mode = {mode}; {set_archive_command}` Then restart")
        }
        ArchiveCommand::Fetch(node, false) => {
            format!(
                "on {node}: `{} SELECT pg_reload_conf();`",
                set_command("restore_command", "")
            )
        }
        ArchiveCommand::Fail(node) => format!(
            "on {}: `{} SELECT pg_reload_conf();`",
            node.as_ref().map_or(primary, NodeName::as_str),
            set_command("archive_command", "false")
        ),
        ArchiveCommand::Lose(segment) => {
            format!(
                "in the archive: `rm {}`",
                segment.map_or_else(|| "SEGMENT".to_owned(), |s| s.to_string())
            )
        }
        ArchiveCommand::HealNode(node) => format!("on {node}: fix `archive_command`, then `SELECT pg_reload_conf();`"),
        ArchiveCommand::Switch
        | ArchiveCommand::Fetch(_, true)
        | ArchiveCommand::HealSegment(_)
        | ArchiveCommand::Limit(_) => return None,
    })
}

impl CommandHandler for ArchiveCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if model.shared.group_names.len() > 1 {
            return Err(ONE_GROUP_ONLY.to_owned());
        }

        let is_setup = matches!(
            self,
            Self::Mode(ArchiveMode::On | ArchiveMode::Always) | Self::Limit(_) | Self::Fetch(_, false)
        );
        if !is_setup && !model.has_archive() {
            return Err("archiving is off; `archive on` turns it on".to_owned());
        }

        let require_fault = |fault: Fault, why: String| {
            if model.faults().contains(&fault) {
                Ok(())
            } else {
                Err(why)
            }
        };
        match self {
            Self::Status | Self::Limit(_) | Self::Lose(_) => Ok(()),
            Self::Mode(_) => require_stable_topology(model),
            Self::Switch => require_primary(model.primary_node()),
            Self::Fetch(name, true) if require_node(model, name)?.is_primary() => Err(format!(
                "{name} is a primary: only a server in recovery reads from the archive"
            )),
            Self::Fetch(name, _) => require_running(model, name),
            Self::Fail(name) => validate_fail(model, name.as_ref()),
            // A dry run has no samples that would show these faults.
            Self::HealNode(_) | Self::HealSegment(_) if model.nodes.iter().all(|node| node.setup().is_none()) => Ok(()),
            Self::HealNode(name) => require_fault(
                Fault::ArchiveFails(name.clone()),
                format!("the lab has not broken {name}'s archive_command"),
            ),
            Self::HealSegment(segment) => require_fault(
                Fault::SegmentLost(*segment),
                format!("`archive lose` has not removed {segment}"),
            ),
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = model
            .primary
            .clone()
            .ok_or("there is no primary; promote a standby first");
        let action = match self.clone() {
            Self::Status => return Ok(Started::Immediate(model.view().describe_archive(), Vec::new())),
            Self::Limit(bytes) => {
                model.archive.limit = Some(bytes);
                let text = format!("the archive and the backups may take up {}", format_bytes(bytes));
                return Ok(Started::Immediate(text, Vec::new()));
            }
            Self::Mode(mode) => {
                let with_fault = |node: &Node| (node.name.clone(), node.archive_command() == Some(CommandKind::Broken));
                let copies = model.members().filter(|node| model.has_own_system_identifier(node));
                ArchiveAction::Configure(mode, copies.map(with_fault).collect())
            }
            Self::Switch => ArchiveAction::Switch(primary?),
            Self::Fetch(standby, on) => {
                let upstream = if on {
                    server_with_lost_slot(model.view(), &standby)
                } else {
                    None
                };
                ArchiveAction::Fetch { standby, on, upstream }
            }
            Self::Fail(node) => ArchiveAction::SetBroken(node.map_or(primary, Ok)?, true),
            Self::HealNode(node) => ArchiveAction::SetBroken(node, false),
            Self::Lose(segment) => ArchiveAction::Lose(segment),
            Self::HealSegment(segment) => ArchiveAction::PutBack(segment),
        };
        Ok(Started::Work(Action::Archive(action)))
    }

    fn on_success(&self, model: &mut ModelMut, _: &Completed<'_>) -> Vec<Effect> {
        if let Self::Mode(mode) = self {
            model.archive.mode = *mode;
        }

        // No sample shows the repair on a node that is down.
        if let Self::HealNode(name) = self
            && let Some(node) = model.node_mut(name)
            && let Some(sample) = &mut node.sample
            && let Some(archiver) = &mut sample.archiver
        {
            archiver.command = CommandKind::Lab;
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        let restorable = || {
            model
                .restorable()
                .map_or(String::new(), |restorable| format!("; {}", restorable.describe()))
        };
        match (self, ended.outcome) {
            (Self::Mode(mode), _) => describe_mode(model, *mode),
            (Self::Switch, OpOutput::Segment(segment, None)) if !model.archive.store.contains(*segment) => {
                let text =
                    format!("archive_command reported success for {segment}, but the lab's archive doesn't have it");
                (Tone::Warn, format!("{text}{}", restorable()))
            }
            (Self::Switch, OpOutput::Segment(segment, None)) => {
                (Tone::Good, format!("{segment} is archived{}", restorable()))
            }
            (Self::Switch, OpOutput::Segment(segment, Some(why))) => {
                (Tone::Warn, format!("{segment} is complete, but {why}"))
            }
            (Self::Lose(_), OpOutput::Segment(segment, _)) => (
                Tone::Warn,
                format!(
                    "{segment} is gone from the archive, and no server has noticed{}",
                    restorable()
                ),
            ),
            (Self::Fetch(node, true), _) => (
                Tone::Plain,
                format!("{node} has a restore_command, so it fetches WAL from the archive when it can't stream"),
            ),
            (Self::Fetch(node, false), _) => (Tone::Plain, format!("{node} no longer has a restore_command")),
            (Self::Fail(node), _) => {
                let node = node
                    .as_ref()
                    .or(model.primary.as_ref())
                    .map_or("the primary", NodeName::as_str);
                (
                    Tone::Warn,
                    format!("{node}'s archive_command will fail from now on: completed segments stay in its pg_wal"),
                )
            }
            (Self::HealNode(node), _) => (Tone::Good, format!("{node} has the lab's archive_command again")),
            (Self::HealSegment(segment), _) => (
                Tone::Good,
                format!("{segment} is back in the archive; the lab had kept a copy"),
            ),
            (Self::Status | Self::Limit(_) | Self::Switch | Self::Lose(_), _) => (Tone::Plain, "done".to_owned()),
        }
    }
}

/// The server that has the standby's own slot, if a fresh sample shows that this slot is lost.
fn server_with_lost_slot(model: Model, standby: &NodeName) -> Option<NodeName> {
    let slot = model.slot_of(model.node(standby)?)?;
    let is_lost = slot.is_lost() && slot.fresh && slot.row.name == standby.as_str();
    is_lost.then_some(slot.on)
}

fn validate_fail(model: Model, name: Option<&NodeName>) -> ValidationResult {
    let name = name
        .or(model.primary.as_ref())
        .ok_or("there is no primary; name a node")?;
    require_running(model, name)?;

    let node = require_node(model, name)?;
    match node.archive_command() {
        Some(_) if node.is_restored => Err(format!("{name} is a restored copy, with settings of its own")),
        Some(CommandKind::Broken) => Err(format!("archiving on {name} is already failing")),
        Some(CommandKind::Other) => Err(format!(
            "{name} has an archive_command of its own, which the lab leaves alone"
        )),
        None if node.setup().is_some() => Err(format!(
            "archive_mode is off on {name}; `archive on`, then `restart {name}`"
        )),
        Some(CommandKind::Lab) | None => Ok(()),
    }
}

/// Says which servers need a restart, and which have settings that override the lab's.
fn describe_mode(model: Model, mode: ArchiveMode) -> (Tone, String) {
    let names = |is_wanted: &dyn Fn(&Node) -> bool| -> Vec<&NodeName> {
        let running = model
            .group
            .members()
            .filter(|node| !node.is_down() && model.has_own_system_identifier(node));
        running.filter(|node| is_wanted(node)).map(|node| &node.name).collect()
    };
    let pending = names(&|node| node.archive_mode() != mode);
    let overriding = names(&|node| !mode.is_off() && node.archive_command() == Some(CommandKind::Other));

    let restarts = joined(pending.iter().map(|name| format!("`restart {name}`")), ", ");
    let text = if pending.is_empty() {
        format!("archive_mode = {mode} is in effect")
    } else {
        format!("archive_mode = {mode} takes effect only when a server starts: {restarts}")
    };
    if overriding.is_empty() {
        return (Tone::Plain, text);
    }

    let overriding = joined(overriding, ", ");
    (
        Tone::Warn,
        format!("{text}. On {overriding} your own archive_command overrides the lab's: ALTER SYSTEM RESET removes it"),
    )
}
