//! `compare`: benchmarks several alternatives side by side.

use replab_cluster::command::{Command, CommandOrigin, CompareCommand};
use replab_cluster::effect::Effect;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::{Model, ModelMut, Node};
use replab_data::NodeName;
use replab_data::action::Action;
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_data::work::comparison::{self, BenchTarget, ComparisonCase, ComparisonSubject, ComparisonTable};

use crate::commands::checks::{require_idle_subscriptions, require_primary, require_stable_topology};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for CompareCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        require_stable_topology(model)?;

        // Comparisons of other groups count too: both would use the same table, and the same machine.
        let other = model
            .shared
            .ops
            .values()
            .filter_map(|op| op.command.as_ref())
            .find(|c| matches!(c, Command::Compare(_)));
        if let Some(other) = other {
            return Err(format!("`{other}` is in progress"));
        }

        require_idle_subscriptions(model)?;
        require_primary(model.primary_node())?;

        let uses_links = matches!(
            self.0,
            ComparisonSubject::Reads | ComparisonSubject::Rules | ComparisonSubject::Regions
        );
        if uses_links && !model.shared.links.is_healthy() {
            return Err("a link has a fault: `heal` first".to_owned());
        }

        let needs_standby = self.0 == ComparisonSubject::Reads
            || (self.0 == ComparisonSubject::Rules && model.shared.subscription_status.is_empty());
        if needs_standby && replaying_standbys(model).next().is_none() {
            return Err(
                "no standby is streaming from the primary and replaying, so there is nothing to compare".to_owned(),
            );
        }
        if self.0 == ComparisonSubject::Regions && model.shared.regions.region_names().len() < 2 {
            return Err(
                "all servers in this lab are in one region. `replab up --topology abroad` opens a lab with \
                 three regions"
                    .to_owned(),
            );
        }

        match &model.shared.platform.direct_links {
            Some(why) if self.0 == ComparisonSubject::Rules => Err(format!(
                "`compare rules` must cut the standbys off from the primary. That is impossible with direct links: {why}"
            )),
            _ => Ok(()),
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = model.primary.clone().ok_or("there is no primary")?;
        let rule = model.write_target_rule_text().unwrap_or_default().to_owned();
        let target = BenchTarget {
            primary,
            standbys: replaying_standbys(model.view()).cloned().collect(),
            rule,
        };
        Ok(Started::Work(Action::Compare(self.0, target)))
    }

    /// Removes the table if it is empty, because the screen would show it as still being measured.
    fn on_failure(&self, model: &mut ModelMut) {
        model
            .shared
            .comparisons
            .retain(|table| table.subject != self.0 || !table.cases.is_empty());
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        if let OpOutput::Measured(table) = ended.outcome {
            comparison::replace_table(&mut model.shared.comparisons, table.clone());
        }
        Vec::new()
    }

    fn describe_completion(&self, _: Model, ended: &Completed<'_>) -> (Tone, String) {
        let OpOutput::Measured(table) = ended.outcome else {
            return (Tone::Plain, format!("{self}: done"));
        };
        (Tone::Good, format!("{self}. {}", describe_extreme_cases(table)))
    }
}

/// The standbys that are connected to the primary itself, respond, and haven't paused replay.
fn replaying_standbys(model: Model<'_>) -> impl Iterator<Item = &NodeName> {
    let replays = |node: &Node| node.sample.as_ref().is_some_and(|sample| !sample.replay_paused);
    let streams = move |node: &Node| matches!(model.standby_status(node).link, LinkStatus::Connected(_));
    let follows = move |node: &&Node| {
        node.upstream.is_some()
            && node.upstream == model.primary
            && node.is_responding()
            && replays(node)
            && streams(node)
    };
    model.group.nodes.iter().filter(follows).map(|node| &node.name)
}

/// Describes the cases with the highest and the lowest first metric.
fn describe_extreme_cases(table: &ComparisonTable) -> String {
    let mut all: Vec<(&ComparisonCase, f64)> = table
        .cases
        .iter()
        .filter_map(|case| Some((case, case.values.first()?.1)))
        .collect();
    all.sort_by(|a, b| b.1.total_cmp(&a.1));

    let Some(column) = table.columns().first().copied() else {
        return table.subject.description().to_owned();
    };
    let [(most, high), .., (least, low)] = &all[..] else {
        return table.subject.description().to_owned();
    };

    let high = column.format_value(*high);
    let low = column.format_value(*low);
    format!(
        "{}: {high} ({}), {low} ({})",
        column.description(),
        most.label,
        least.label
    )
}
