//! `compare`: benchmarks several alternatives side by side.

use crate::model::commands::act::Act;
use crate::model::commands::checks::{answers, nothing_else, subscriptions_are_free};
use crate::model::commands::facts::{Facts, Reach};
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::commands::{Command, Origin};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, Happened};
use crate::model::replication::status::Link;
use crate::model::work::comparison::{self, Bench, Case, Comparison, Subject};
use crate::model::{Model, ModelMut, Node, NodeName};

/// Measures all alternatives of this subject in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompareCommand(pub Subject);

spellings! {
    CompareCommand;
    "compare" "reads | statements | wal | rules | regions" "measure side by side. reads: from one server, two and three; statements: 100 rows written and read in different ways over links of 0, 10 and 80 ms; wal: what replication sends for 1,000 rows; rules: what each rule costs and protects; regions: what clients of each region wait for" by (|a: &str| a.parse().ok().map(CompareCommand)):
    display {
        Self(subject) => ("compare {subject}"),
    }
}

impl CompareCommand {
    pub(super) fn facts(self) -> Facts {
        let tries_rules = self.0 == Subject::Rules;
        let reach = if self.0 == Subject::Regions { Reach::Lab } else { Reach::Group };
        Facts {
            reach,
            shares: tries_rules || self.0 == Subject::Regions,
            configures: tries_rules,
            severs: tries_rules,
            ..Facts::default()
        }
    }
}

impl Handler for CompareCommand {
    fn judge(&self, model: Model) -> Admission {
        nothing_else(model)?;
        // In any group: both would use the same table, and the same machine.
        let other =
            model.shared.ops.values().filter_map(|op| op.command.as_ref()).find(|c| matches!(c, Command::Compare(_)));
        if let Some(other) = other {
            return Err(format!("`{other}` is in progress"));
        }
        subscriptions_are_free(model)?;
        answers(model.primary_node())?;
        let by_links = matches!(self.0, Subject::Reads | Subject::Rules | Subject::Regions);
        if by_links && !model.shared.links.is_healthy() {
            return Err("a link has a fault: `heal` first".to_owned());
        }
        let needs_standby =
            self.0 == Subject::Reads || (self.0 == Subject::Rules && model.shared.subscription_status.is_empty());
        if needs_standby && standbys(model).next().is_none() {
            return Err("no standby streams from the primary and replays, so there is nothing to compare".to_owned());
        }
        if self.0 == Subject::Regions && model.shared.places.all().len() < 2 {
            return Err("all servers of this lab are in one region. `replab up --topology abroad` opens a lab with three regions".to_owned());
        }
        match &model.shared.platform.direct_links {
            Some(why) if self.0 == Subject::Rules => Err(format!(
                "`compare rules` must cut the standbys off from the primary. That is impossible with direct links: {why}"
            )),
            _ => Ok(()),
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        let primary = model.primary.clone().ok_or("there is no primary")?;
        let rule = model.serving_rule_text().unwrap_or_default().to_owned();
        Ok(Begun::Work(Act::Compare(
            self.0,
            Bench { primary, standbys: standbys(model.view()).cloned().collect(), rule },
        )))
    }

    /// The screen would show an empty table as still being measured.
    fn fail(&self, model: &mut ModelMut) {
        model.shared.measured.retain(|table| table.subject != self.0 || !table.cases.is_empty());
    }

    fn end(&self, model: &mut ModelMut, ended: &Ended<'_>) -> Vec<Effect> {
        if let Happened::Compared(table) = ended.happened {
            comparison::replace_table(&mut model.shared.measured, table.clone());
        }
        Vec::new()
    }

    fn tell(&self, _: Model, ended: &Ended<'_>) -> (Tone, String) {
        let Happened::Compared(table) = ended.happened else { return (Tone::Plain, format!("{self}: done")) };
        (Tone::Good, format!("{self}. {}", in_short(table)))
    }
}

fn standbys(model: Model<'_>) -> impl Iterator<Item = &NodeName> {
    let replays = |node: &Node| node.sample.as_ref().is_some_and(|sample| !sample.replay_paused);
    let streams = move |node: &Node| matches!(model.rung(node).link, Link::Connected(_));
    let follows = move |node: &&Node| {
        node.upstream.is_some() && node.upstream == model.primary && node.answers() && replays(node) && streams(node)
    };
    model.group.nodes.iter().filter(follows).map(|node| &node.name)
}

/// The cases with the highest and the lowest first metric.
fn in_short(table: &Comparison) -> String {
    let mut all: Vec<(&Case, f64)> =
        table.cases.iter().filter_map(|case| Some((case, case.figures.first()?.1))).collect();
    all.sort_by(|a, b| b.1.total_cmp(&a.1));
    let (Some(column), [(most, high), .., (least, low)]) = (table.columns().first().copied(), &all[..]) else {
        return table.subject.description().to_owned();
    };
    let (high, low) = (column.shown(*high), column.shown(*low));
    format!("{}: {high} ({}), {low} ({})", column.description(), most.label, least.label)
}
