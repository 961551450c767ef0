//! Rows that several groups have: provoke a conflict, compare the copies, reconcile them.

use replab_cluster::command::{CommandOrigin, SharedRowsCommand};
use replab_cluster::effect::Effect;
use replab_cluster::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use replab_cluster::{Model, ModelMut};
use replab_data::action::Action;
use replab_data::nodes::sql_result::SqlResult;
use replab_data::nodes::topology::GroupName;
use replab_data::outcome::OpOutput;
use replab_data::primaries::shared_rows::{
    ALL_TABLES, ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ITEMS, OtherRowDifference, ReplicationPair,
};
use replab_data::tone::Tone;

use crate::Diagnoser;
use crate::commands::checks::require_idle_subscriptions;
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::subscriptions::subscribed_primaries;

fn named_tables(command: &SharedRowsCommand) -> Option<&str> {
    match command {
        SharedRowsCommand::Diff { table, .. } | SharedRowsCommand::Resolve { table, .. } => table.as_deref(),
        SharedRowsCommand::Conflict(..) | SharedRowsCommand::Rehearse(_) | SharedRowsCommand::Contend(_) => None,
    }
}

/// The tables that a result covers. A plain `diff` stops after the lab's own table if its writes haven't arrived.
fn tables_covered_by<'a>(command: &'a SharedRowsCommand, result: &DiffResult) -> Option<&'a str> {
    match command {
        SharedRowsCommand::Diff { table: None, .. } if !result.compared_tables.is_empty() => Some(ALL_TABLES),
        SharedRowsCommand::Conflict(..)
        | SharedRowsCommand::Diff { .. }
        | SharedRowsCommand::Resolve { .. }
        | SharedRowsCommand::Rehearse(_)
        | SharedRowsCommand::Contend(_) => named_tables(command),
    }
}

/// The group whose rows a `resolve` replaces.
pub(crate) fn replaced_group(command: &SharedRowsCommand) -> Option<&GroupName> {
    let SharedRowsCommand::Resolve { sides, keep, .. } = command else {
        return None;
    };
    sides.iter().find(|side| *side != keep)
}

/// The table whose rows it is about.
pub(crate) fn table_name(command: &SharedRowsCommand) -> &str {
    match command {
        SharedRowsCommand::Diff { table: None, .. } => describe_selection(Some(ALL_TABLES)),
        SharedRowsCommand::Conflict(..)
        | SharedRowsCommand::Diff { .. }
        | SharedRowsCommand::Resolve { .. }
        | SharedRowsCommand::Rehearse(_)
        | SharedRowsCommand::Contend(_) => describe_selection(named_tables(command)),
    }
}

fn describe_selection(tables: Option<&str>) -> &str {
    match tables {
        Some(ALL_TABLES) => "all published tables",
        named => named.unwrap_or(ITEMS),
    }
}

impl CommandHandler for SharedRowsCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        require_idle_subscriptions(model)?;
        let [a, b] = self.named_groups();
        let (a_to_b, b_to_a) = subscriptions_between(model, a, b)?;
        if let Some(subscription) = [a_to_b, b_to_a]
            .into_iter()
            .find(|subscription| subscription.state == SubscriptionState::Unseen)
        {
            return Err(format!("{} isn't responding", subscription.subscriber));
        }

        let leads_to_third_group = |s: &SubscriptionStatus| [a, b].contains(&&s.from) && ![a, b].contains(&&s.to);
        let is_cut = model.is_link_cut(&a_to_b.publisher, &a_to_b.subscriber);
        match self {
            Self::Rehearse(_) if model.shared.subscription_status.iter().any(leads_to_third_group) => Err(format!(
                "other groups subscribe to {a} and {b}, and would be blocked: detach them with `leave` first"
            )),
            Self::Resolve { .. } if is_cut => Err(format!("the link between {a} and {b} is cut: `heal` first")),
            Self::Diff { .. } | Self::Resolve { .. } => Ok(()),
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) if is_cut => Err(format!(
                "the link between {a} and {b} is already cut: `heal` first, the conflict needs its own cut"
            )),
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) => {
                if let Some(why) = &model.shared.platform.direct_links {
                    return Err(format!(
                        "`conflict` must cut a link briefly, but these links are direct, without a relay: {why}"
                    ));
                }
                let now = model.shared.now;
                if let Some(subscription) = [a_to_b, b_to_a].into_iter().find(|s| !s.is_delivering(now)) {
                    return Err(format!(
                        "{} isn't receiving anything from {}, so no conflict would occur; `resolve {a} {b} keep {a}` \
                         fixes an earlier conflict",
                        subscription.to, subscription.from
                    ));
                }
                Ok(())
            }
        }
    }

    fn confirmation_warning(&self, model: Model) -> String {
        let [a, b] = self.named_groups();
        let other = replaced_group(self).unwrap_or(b);
        let primary = model.shared.primaries.get(other);
        let saving = primary.map_or_default(|node| Diagnoser(model).announce_dump(node));
        format!(
            "If a row in {} differs between {a} and {b}, {other}'s version will be discarded. So will any row that only {other} has. {saving}",
            table_name(self)
        )
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let [a, b] = self.named_groups();
        let pair = pair_of(model.view(), a, b)?;
        let action = match self {
            Self::Conflict(kind, _) => Action::Conflict(*kind, pair),
            Self::Diff { table, .. } => Action::Diff(pair, table.clone()),
            Self::Contend(_) => Action::Contend(pair),
            Self::Rehearse(_) => Action::Rehearse {
                nodes: subscribed_primaries(model.view()),
                dump: model.shared.request_dump(&pair.nodes[1]),
                pair,
                policy: model.shared.conflict_policy,
            },
            Self::Resolve { keep, table, .. } => Action::Resolve {
                dump: model.shared.request_dump(&pair.nodes[usize::from(keep == a)]),
                pair,
                keep: usize::from(keep == b),
                table: table.clone().filter(|table| table != ITEMS),
            },
        };
        Ok(Started::Work(with_other_groups(self, model.view(), action)))
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        if let Some(copies) = diff_result_of(ended.outcome) {
            let tables = tables_covered_by(self, copies);
            let shared = &mut *model.shared;
            for (sides, result) in &copies.others {
                shared.record_comparison(sides, result);
            }
            // This comes last, because the last comparison is the one that conditions and the picture refer to.
            shared.record_comparison(self.named_groups(), copies);
            shared.record_conflict_row(self.named_groups(), conflict_of(ended.outcome));

            let sides = self.named_groups().each_ref();
            if tables == Some(ALL_TABLES) {
                shared.record_full_diff(sides, copies, replaced_group(self));
            } else if replaced_group(self).is_some() {
                shared.record_partial_repair(sides);
            }
            shared.end_doubt_after_conflict(sides, tables, copies);
            for (sides, result) in &copies.others {
                shared.record_further_comparison(sides.each_ref(), tables, result);
            }
        }

        if let OpOutput::Diffed(copies) = ended.outcome
            && !copies.other_tables.is_empty()
        {
            model
                .shared
                .sql_results
                .insert(ended.id, differences_as_sql_result(copies, self.named_groups()));
        }

        if let OpOutput::Rehearsed { conflicts, contests } = ended.outcome {
            let [a, b] = self.named_groups();
            let mut table = conflict_outcome_table(conflicts, [a, b]);
            let mut contest_row = vec![Some("many updates".to_owned())];
            contest_row.extend(contests.iter().map(|(_, contest)| Some(contest.summary())));
            table.rows.push(contest_row);
            model.shared.sql_results.insert(ended.id, table);
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        let (tone, text) = describe_sides(self, model, ended);
        match diff_result_of(ended.outcome).and_then(DiffResult::describe_others) {
            Some(others) if tone == Tone::Good => (Tone::Warn, format!("{text}. But {others}")),
            Some(others) => (tone, format!("{text}. Also, {others}")),
            None => (tone, text),
        }
    }
}

/// A third primary gets both sides' writes, in an order of its own, but no repair. So it is compared too.
fn with_other_groups(command: &SharedRowsCommand, model: Model, action: Action) -> Action {
    let sides = command.named_groups();
    let mut pairs = Vec::new();
    for other in model.shared.group_names.iter().filter(|group| !sides.contains(group)) {
        for side in sides {
            let pair = pair_of(model, side, other).ok();
            pairs.extend(pair.map(|pair| ([side.clone(), other.clone()], pair)));
        }
    }
    if pairs.is_empty() || matches!(command, SharedRowsCommand::Diff { .. } | SharedRowsCommand::Rehearse(_)) {
        return action;
    }

    let mut subscriptions = model.shared.subscription_status.iter();
    let is_out_of_reach = |status: &SubscriptionStatus| {
        let is_unread = status.state == SubscriptionState::Unseen || status.publisher_is_down;
        is_unread || model.is_link_cut(&status.publisher, &status.subscriber)
    };
    Action::ThenCompareOthers {
        action: Box::new(action),
        pairs,
        tables: named_tables(command)
            .filter(|tables| *tables != ITEMS)
            .map(str::to_owned),
        can_compare: !subscriptions.any(is_out_of_reach),
    }
}

/// The result for the two groups that it names.
fn describe_sides(command: &SharedRowsCommand, model: Model, ended: &Completed<'_>) -> (Tone, String) {
    let [a, b] = command.named_groups();
    match (command, ended.outcome) {
        (SharedRowsCommand::Conflict(kind, _), OpOutput::ConflictMade(outcome)) => {
            let identical = outcome.stopped == [false; 2] && outcome.copies.has_converged();
            let tone = if identical { Tone::Warn } else { Tone::Bad };
            (tone, outcome.describe(*kind, [a, b]))
        }
        (SharedRowsCommand::Rehearse(_), OpOutput::Rehearsed { conflicts, .. }) => {
            (Tone::Plain, summarize_conflict_outcomes(conflicts, [a, b]))
        }
        (SharedRowsCommand::Contend(_), OpOutput::Contended(contest)) => {
            let healthy = contest.lost == [0; 2] && contest.copies.has_converged();
            let tone = if healthy { Tone::Good } else { Tone::Bad };
            (tone, contest.describe([a, b]))
        }
        (_, OpOutput::Diffed(copies)) => {
            let tone = if copies.has_converged() {
                Tone::Good
            } else if copies.has_diverged() {
                Tone::Bad
            } else {
                Tone::Warn
            };
            let tables = describe_selection(tables_covered_by(command, copies));
            let text = format!("in {tables}, {}", copies.describe([a, b]));
            if copies.has_converged() && model.shared.row_gaps.iter().any(|gap| gap.is_between([a, b])) {
                return (
                    Tone::Warn,
                    format!("{text}. Other tables may differ: `diff {a} {b}` compares them"),
                );
            }
            (tone, text)
        }
        _ => (Tone::Plain, format!("{command}: done")),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "no other result compares copies")]
fn diff_result_of(output: &OpOutput) -> Option<&DiffResult> {
    match output {
        OpOutput::ConflictMade(outcome) => Some(&outcome.copies),
        OpOutput::Contended(contest) => Some(&contest.copies),
        OpOutput::Diffed(copies) => Some(copies),
        _ => None,
    }
}

fn conflict_of(output: &OpOutput) -> Option<&ConflictOutcome> {
    if let OpOutput::ConflictMade(outcome) = output {
        Some(outcome)
    } else {
        None
    }
}

/// Counts the outcomes under each policy, as in "conflict-policy off: 2 converged, 1 diverged, 2 stopped".
/// [`conflict_outcome_table`] has every result.
fn summarize_conflict_outcomes(
    all: &[(ConflictPolicy, ConflictKind, ConflictOutcome)],
    sides: [&GroupName; 2],
) -> String {
    let summary = |policy: ConflictPolicy| {
        let outcomes: Vec<String> = outcome_summaries_for_policy(all, policy, sides).collect();
        let mut counts = Vec::new();
        for label in ["converged", "diverged", "stopped"] {
            let count = outcomes.iter().filter(|outcome| outcome.starts_with(label)).count();
            if count > 0 {
                counts.push(format!("{count} {label}"));
            }
        }
        format!("conflict-policy {policy}: {}", counts.join(", "))
    };

    format!(
        "of {} conflicts each, with {}",
        ConflictKind::ALL.len(),
        ConflictPolicy::ALL.map(summary).join("; ")
    )
}

fn outcome_summaries_for_policy<'a>(
    all: &'a [(ConflictPolicy, ConflictKind, ConflictOutcome)],
    policy: ConflictPolicy,
    sides: [&'a GroupName; 2],
) -> impl Iterator<Item = String> + 'a {
    all.iter()
        .filter(move |(outcome_policy, ..)| *outcome_policy == policy)
        .map(move |(_, kind, outcome)| outcome.summary(*kind, sides))
}

fn differences_as_sql_result(copies: &DiffResult, [a, b]: &[GroupName; 2]) -> SqlResult {
    let row = |row: &OtherRowDifference| {
        let [on_a, on_b] = row.sides.clone();
        let names = format!("({})", row.columns.join(","));
        vec![Some(copies.row_label(row)), on_a, on_b, Some(names)]
    };
    let columns = [
        "key",
        &format!("on {a} (columns A to Z)"),
        &format!("on {b}"),
        "columns",
    ];
    let columns = columns.map(str::to_owned).into();
    SqlResult {
        columns,
        rows: copies.other_tables.iter().map(row).collect(),
        ..SqlResult::default()
    }
}

/// A row for each conflict, a column for each conflict policy.
fn conflict_outcome_table(
    all: &[(ConflictPolicy, ConflictKind, ConflictOutcome)],
    sides: [&GroupName; 2],
) -> SqlResult {
    let columns: Vec<Vec<String>> = ConflictPolicy::ALL
        .map(|policy| outcome_summaries_for_policy(all, policy, sides).collect())
        .into();
    let row = |(n, word): (usize, &&str)| {
        let cells = columns.iter().map(|column| column.get(n).cloned());
        std::iter::once(Some((*word).to_owned())).chain(cells).collect()
    };
    let headers = std::iter::once("conflict").chain(ConflictPolicy::ALL.map(ConflictPolicy::word));
    let rows: Vec<_> = ConflictKind::WORDS.iter().enumerate().map(row).collect();
    SqlResult {
        columns: headers.map(str::to_owned).collect(),
        rows,
        ..SqlResult::default()
    }
}

fn pair_of(model: Model, a: &GroupName, b: &GroupName) -> Result<ReplicationPair, String> {
    let pair = model.shared.replication_pair(a, b);
    pair.map_err(|[from, to]| describe_missing_subscription(from, to))
}

fn describe_missing_subscription(from: &GroupName, to: &GroupName) -> String {
    format!("{to} does not subscribe to {from}: only groups that get each other's writes share rows")
}

/// The subscriptions from `a` to `b`, and from `b` to `a`.
fn subscriptions_between<'a>(
    model: Model<'a>,
    a: &GroupName,
    b: &GroupName,
) -> Result<(&'a SubscriptionStatus, &'a SubscriptionStatus), String> {
    if let Some(unknown) = [a, b].into_iter().find(|name| !model.shared.group_names.contains(name)) {
        let names: Vec<&str> = model.shared.group_names.iter().map(GroupName::as_str).collect();
        return Err(match names.as_slice() {
            [] => "this lab has one group; `replab up --masters 2` opens a lab with two groups that get each other's \
                   writes"
                .to_owned(),
            names => format!("there is no group {unknown}; the groups are {}", names.join(", ")),
        });
    }

    if a == b {
        return Err(format!("{a} can't be compared with itself; name two groups"));
    }

    let subscription = |from: &GroupName, to: &GroupName| {
        let found = model
            .shared
            .subscription_status
            .iter()
            .find(|subscription| subscription.from == *from && subscription.to == *to);
        found.ok_or_else(|| describe_missing_subscription(from, to))
    };
    Ok((subscription(a, b)?, subscription(b, a)?))
}
