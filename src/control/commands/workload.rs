//! Clients that write and read. Their commands complete immediately: clients accept a new plan at any time.

use replab_cluster::command::{CommandOrigin, WorkloadCommand};
use replab_cluster::effect::Effect;
use replab_cluster::work::reader_plan::{ReadRoute, ReaderPlan};
use replab_cluster::{Model, ModelMut, Node};
use replab_data::NodeName;
use replab_data::text::{count_with_noun, format_bytes};
use replab_data::work::commit_level::DefaultLevel;
use replab_data::work::writer::Rate;

use crate::commands::checks::{require_member, require_nodes};
use crate::commands::handler::{CommandHandler, Started, ValidationResult};
use crate::commands::region;

impl CommandHandler for WorkloadCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if let Self::Readers(Some(plan)) = self
            && let Some(region) = &plan.region
        {
            region::require_region(model, region)?;
        }

        if let Self::Target(Some(node)) = self {
            require_member(model, node)?;
        }

        if let Self::Write(_) = self {
            require_disk_space(model)
        } else {
            require_nodes(model, &self.facts().names)
        }
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        let old_write_target = model.write_target_name().cloned();
        let plan = &mut model.group.writer.plan;
        match self {
            Self::Commit(level) => {
                plan.level = *level;
                model.sampled_rule = None;
            }
            Self::Clients(n) => plan.clients = *n,
            Self::Rate(rate) => plan.rate = *rate,
            Self::Mix(mix) => plan.mix = *mix,
            Self::Pause => plan.paused = true,
            Self::Resume => plan.paused = false,
            Self::Readers(plan) => {
                model.readers.set_plan(plan.clone());
                return Ok(Started::Immediate(describe_command(model.view(), self), Vec::new()));
            }
            Self::Write(n) => {
                model.writer.is_burst_from_lesson = origin == CommandOrigin::Script;
                let effect = if *n == 1 && model.view().can_mark_write() {
                    Effect::MarkedWrite
                } else {
                    Effect::Burst(*n)
                };
                return Ok(Started::Immediate(describe_command(model.view(), self), vec![effect]));
            }
            Self::Target(node) => {
                model.group.writer.follows = node.is_none();
                plan.target = node.clone().or_else(|| model.group.primary.clone());
                model.leave_waiting_behind(old_write_target.as_ref());
            }
        }

        let mut text = describe_command(model.view(), self);
        // A lesson explains this itself, or asks about it.
        if !model.shared.lesson.is_playing {
            text.extend(why_no_effect(model.view(), self));
        }
        Ok(Started::Immediate(
            text,
            vec![Effect::Writer(model.writer.plan.clone())],
        ))
    }
}

/// The end of the journal's sentence, if the command changes nothing yet.
fn why_no_effect(model: Model, command: &WorkloadCommand) -> Option<&'static str> {
    if let WorkloadCommand::Commit(Some(level)) = command {
        let is_in_vain = level.waits_for_standbys() && !model.write_target_rule()?.is_on();
        return is_in_vain.then_some("; they won't wait for a standby until `sync` sets a rule");
    }
    let changes_load = matches!(command, WorkloadCommand::Clients(_) | WorkloadCommand::Rate(_));
    (changes_load && model.writer.plan.paused).then_some("; the writer stays paused until `resume`")
}

fn require_disk_space(model: Model) -> ValidationResult {
    if !model.shared.disk_low {
        return Ok(());
    }
    let Some(free) = model.shared.disk_free else {
        return Ok(());
    };

    Err(format!(
        "the nodes' data disk has only {} free, and the floor is {}: free some disk space, or restart with a lower \
         `--disk-floor`",
        format_bytes(free),
        format_bytes(model.shared.disk_floor)
    ))
}

fn describe_command(model: Model, command: &WorkloadCommand) -> String {
    let plan = &model.writer.plan;
    let rate = match plan.rate {
        Rate::Max => "unthrottled".to_owned(),
        Rate::PerSecond(n) => format!("{n} writes/s in total"),
    };
    let target_node = plan.target.as_ref().and_then(|name| model.node(name));

    match command {
        WorkloadCommand::Commit(None) => {
            let DefaultLevel { level, source } = model.writer.default_level;
            format!("{command}: the writer's new commits use the {source}'s synchronous_commit, which is {level}")
        }
        WorkloadCommand::Commit(Some(level)) => {
            format!("{command}: the writer's new commits use synchronous_commit = {level}")
        }
        WorkloadCommand::Clients(_) | WorkloadCommand::Rate(_) => {
            format!("{command}: {}, {rate}", count_with_noun(plan.clients.into(), "client"))
        }
        WorkloadCommand::Pause => "pause: the writer is paused; writes in flight will still finish".to_owned(),
        WorkloadCommand::Resume => format!("resume: {}, {rate}", count_with_noun(plan.clients.into(), "client")),
        WorkloadCommand::Write(_) if !target_node.is_some_and(Node::is_responding) => {
            let target = plan.target.as_ref().map_or("the primary", NodeName::as_str);
            let or_another = if model.writer.follows {
                " or another primary"
            } else {
                ""
            };
            format!("{command}: {target} isn't responding; writes will wait until {target}{or_another} accepts them")
        }
        WorkloadCommand::Write(_) => command.to_string(),
        WorkloadCommand::Mix(None) => "mix off: every write inserts a row and changes no shared row".to_owned(),
        WorkloadCommand::Mix(Some(mix)) => {
            let changes = mix.updates + mix.deletes;
            format!("{command}: every write inserts a row. {changes} in 100 also change, delete or add a shared row")
        }
        WorkloadCommand::Readers(None) => "readers off: the clients have stopped reading".to_owned(),
        WorkloadCommand::Readers(Some(plan)) => format!("{command}: {}", describe_readers(plan)),
        WorkloadCommand::Target(None) => "target primary: the writer follows the primary".to_owned(),
        WorkloadCommand::Target(Some(n)) => format!("target {n}: the writer stays on {n}, whatever happens"),
    }
}

fn describe_readers(plan: &ReaderPlan) -> String {
    let clients = count_with_noun(plan.clients.into(), "client");
    let how = match &plan.route {
        ReadRoute::Primary => "from the primary, wherever it is".to_owned(),
        ReadRoute::Standbys => "from the standbys in turn".to_owned(),
        ReadRoute::Nearest => "from the nearest server".to_owned(),
        ReadRoute::Freshest => "from the standby with the least lag".to_owned(),
        ReadRoute::Sticky => "from one fixed standby each".to_owned(),
        ReadRoute::Token => "from the standbys, once they have the client's own last write".to_owned(),
        ReadRoute::Node(name) => format!("from {name}"),
    };
    let verb = if plan.clients == 1 { "is reading" } else { "are reading" };
    let clients = match &plan.region {
        Some(region) => format!("{clients} in {region}"),
        None => clients,
    };
    format!("{clients} {verb} {how}; the counts start at 0")
}
