//! Rows that several groups have: provoke a conflict, compare the copies, reconcile them.

use crate::model::commands::CommandOrigin;
use crate::model::commands::action::Action;
use crate::model::commands::checks::require_idle_subscriptions;
use crate::model::commands::facts::{CommandFacts, CommandScope};
use crate::model::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::model::commands::subscriptions::subscribed_primaries;
use crate::model::commands::syntax::spellings;
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, OpOutput};
use crate::model::nodes::sql_result::SqlResult;
use crate::model::nodes::topology::GroupName;
use crate::model::primaries::shared_rows::{
    ALL_TABLES, ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ITEMS, OtherRowDifference, ReplicationPair,
};
use crate::model::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use crate::model::{Model, ModelMut};

/// A command about the copies of two groups.
#[derive(Clone, Debug, PartialEq)]
pub enum SharedRowsCommand {
    Conflict(ConflictKind, [GroupName; 2]),
    Diff {
        sides: [GroupName; 2],
        table: Option<String>,
    },
    Resolve {
        sides: [GroupName; 2],
        keep: GroupName,
        table: Option<String>,
    },
    Rehearse([GroupName; 2]),
    Contend([GroupName; 2]),
}

use SharedRowsCommand as C;

spellings! {
    SharedRowsCommand;
    "conflict" "insert-insert | update-update | update-delete | delete-delete | unique | three-updates GROUP GROUP" "let two groups write the same row concurrently, and see what PostgreSQL does; three-updates: the first group writes before and after the second":
        [kind a b] => Conflict(kind, [a, b]);
    "diff" "GROUP GROUP [TABLE,... | all]" "wait for in-flight writes, then compare replab.items of two groups, the tables you name, or all published tables":
        [a b] => Diff { sides: [a, b], table: None };
        [a b table] => Diff { sides: [a, b], table: Some(table) };
    "contend" "GROUP GROUP" "let two groups change the same rows for two seconds, and count the changes that are lost":
        [a b] => Contend([a, b]);
    "rehearse" "GROUP GROUP" "provoke every conflict under every conflict policy, and show the outcomes in one table":
        [a b] => Rehearse([a, b]);
    "resolve" "GROUP GROUP keep GROUP [TABLE,... | all]" "where rows of replab.items, or of the tables you name, differ between two groups, overwrite them with the kept group's rows":
        [a b "keep" keep] if [&a, &b].contains(&&keep), "the group to keep is one of the two that are compared" => Resolve { sides: [a, b], keep, table: None };
        [a b "keep" keep table] if [&a, &b].contains(&&keep), "the group to keep is one of the two that are compared" => Resolve { sides: [a, b], keep, table: Some(table) };
}

impl C {
    /// The groups that it names.
    pub fn named_groups(&self) -> &[GroupName; 2] {
        match self {
            Self::Conflict(_, sides)
            | Self::Diff { sides, .. }
            | Self::Resolve { sides, .. }
            | Self::Rehearse(sides)
            | Self::Contend(sides) => sides,
        }
    }

    /// Whether another command does the same: a comparison and a repair have no direction.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        let [a, b] = other.named_groups().clone();
        let reversed = match other {
            Self::Diff { table, .. } => Self::Diff {
                sides: [b, a],
                table: table.clone(),
            },
            Self::Resolve { keep, table, .. } => Self::Resolve {
                sides: [b, a],
                keep: keep.clone(),
                table: table.clone(),
            },
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) => other.clone(),
        };
        self == other || *self == reversed
    }

    /// The table whose rows it is about.
    pub fn table_name(&self) -> &str {
        let named = match self {
            Self::Diff { table, .. } | Self::Resolve { table, .. } => table.as_deref(),
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) => None,
        };
        match named {
            Some(ALL_TABLES) => "all published tables",
            named => named.unwrap_or(ITEMS),
        }
    }

    pub(super) fn facts(&self) -> CommandFacts {
        let read_only = matches!(self, Self::Diff { .. });
        let needs_confirmation = matches!(self, Self::Resolve { .. });
        CommandFacts {
            scope: CommandScope::Lab,
            read_only,
            needs_confirmation,
            uses_subscriptions: true,
            ..CommandFacts::default()
        }
    }
}

impl CommandHandler for C {
    fn validate(&self, model: Model) -> ValidationResult {
        require_idle_subscriptions(model)?;
        let [a, b] = self.named_groups();
        let (there, back) = subscriptions_between(model, a, b)?;
        if let Some(subscription) = [there, back]
            .into_iter()
            .find(|subscription| subscription.state == SubscriptionState::Unseen)
        {
            return Err(format!("{} does not answer", subscription.subscriber));
        }
        let leads_out = |s: &SubscriptionStatus| [a, b].contains(&&s.from) && ![a, b].contains(&&s.to);
        let is_cut = model.is_link_cut(&there.publisher, &there.subscriber);
        match self {
            Self::Rehearse(_) if model.shared.subscription_status.iter().any(leads_out) => Err(format!(
                "other groups subscribe to {a} and {b}, and would be blocked: detach them with `leave` first"
            )),
            Self::Resolve { .. } if is_cut => Err(format!("the link between {a} and {b} is cut: `heal` first")),
            Self::Diff { .. } | Self::Resolve { .. } => Ok(()),
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) if is_cut => Err(format!(
                "the link between {a} and {b} is already cut: `heal` first, the conflict needs its own cut"
            )),
            Self::Conflict(..) | Self::Rehearse(_) | Self::Contend(_) => {
                match (
                    &model.shared.platform.direct_links,
                    [there, back].into_iter().find(|f| !f.state.is_healthy()),
                ) {
                    (Some(why), _) => Err(format!(
                        "`conflict` must cut a link briefly, but these links are direct, without a relay: {why}"
                    )),
                    (None, Some(subscription)) => Err(format!(
                        "{} receives nothing from {} now, so no conflict would occur; `resolve {a} {b} keep {a}` fixes an earlier conflict",
                        subscription.to, subscription.from
                    )),
                    (None, None) => Ok(()),
                }
            }
        }
    }

    fn confirmation_warning(&self, _: Model) -> String {
        let [a, b] = self.named_groups();
        let keep = if let Self::Resolve { keep, .. } = self { keep } else { a };
        let other = if keep == a { b } else { a };
        format!(
            "Where rows of {} differ between {a} and {b}, what {other} has is discarded.",
            self.table_name()
        )
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let [a, b] = self.named_groups();
        let (there, back) = subscriptions_between(model.view(), a, b)?;
        let nodes = [there.publisher.clone(), there.subscriber.clone()];
        let pair = ReplicationPair {
            nodes,
            subscriptions: [back.name(), there.name()],
        };
        Ok(Started::Work(match self {
            Self::Conflict(clash, _) => Action::Conflict(*clash, pair),
            Self::Diff { table, .. } => Action::Diff(pair, table.clone()),
            Self::Contend(_) => Action::Contend(pair),
            Self::Rehearse(_) => Action::Rehearse {
                nodes: subscribed_primaries(model.view()),
                pair,
                policy: model.shared.conflict_policy,
            },
            Self::Resolve { keep, table, .. } => Action::Resolve {
                pair,
                keep: usize::from(keep == b),
                table: table.clone().filter(|table| table != ITEMS),
            },
        }))
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        if let Some(copies) = diff_result_of(ended.outcome) {
            model.shared.copies = Some((self.named_groups().clone(), copies.clone()));
            model.shared.compared_at = model.shared.now;
        }
        if let OpOutput::Diffed(copies) = ended.outcome
            && !copies.other_tables.is_empty()
        {
            model
                .shared
                .sql_results
                .insert(ended.id, differences_as_sql_result(copies, self.named_groups()));
        }
        if let OpOutput::Rehearsed {
            conflicts: clashes,
            contests,
        } = ended.outcome
        {
            let [a, b] = self.named_groups();
            let mut table = conflict_outcome_table(clashes, [a, b]);
            let busy = contests.iter().map(|(_, contest)| Some(contest.summary()));
            table
                .rows
                .push(std::iter::once(Some("many updates".to_owned())).chain(busy).collect());
            model.shared.sql_results.insert(ended.id, table);
        }
        Vec::new()
    }

    fn describe_completion(&self, _: Model, ended: &Completed<'_>) -> (Tone, String) {
        let [a, b] = self.named_groups();
        match (self, ended.outcome) {
            (Self::Conflict(clash, _), OpOutput::ConflictMade(clashed)) => {
                let identical = clashed.stopped == [false; 2] && clashed.copies.convergence_label() == "converged";
                (
                    if identical { Tone::Warn } else { Tone::Bad },
                    clashed.describe(*clash, [a, b]),
                )
            }
            (Self::Rehearse(_), OpOutput::Rehearsed { conflicts: clashes, .. }) => {
                (Tone::Plain, summarize_conflict_outcomes(clashes, [a, b]))
            }
            (Self::Contend(_), OpOutput::Contended(contest)) => {
                let healthy = contest.lost == [0; 2] && contest.copies.convergence_label() == "converged";
                (if healthy { Tone::Good } else { Tone::Bad }, contest.describe([a, b]))
            }
            (_, OpOutput::Diffed(copies)) => {
                let tone = match copies.convergence_label() {
                    "converged" => Tone::Good,
                    "diverged" => Tone::Bad,
                    _ => Tone::Warn,
                };
                (tone, format!("in {}, {}", self.table_name(), copies.describe([a, b])))
            }
            _ => (Tone::Plain, format!("{self}: done")),
        }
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

/// Only counts, such as "conflict-policy off: 2 converged, 1 diverged, 2 stopped": the table has every result.
fn summarize_conflict_outcomes(
    all: &[(ConflictPolicy, ConflictKind, ConflictOutcome)],
    sides: [&GroupName; 2],
) -> String {
    let summary = |policy: ConflictPolicy| {
        let own: Vec<String> = outcome_summaries_for_policy(all, policy, sides).collect();
        let count = |what: &str| own.iter().filter(|done| done.starts_with(what)).count();
        let counts = ["converged", "diverged", "stopped"].map(|what| (count(what), what));
        let each: Vec<String> = counts
            .iter()
            .filter(|(n, _)| *n > 0)
            .map(|(n, what)| format!("{n} {what}"))
            .collect();
        format!("conflict-policy {policy}: {}", each.join(", "))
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
        .filter(move |(under, ..)| *under == policy)
        .map(move |(_, clash, done)| done.summary(*clash, sides))
}

fn differences_as_sql_result(copies: &DiffResult, [a, b]: &[GroupName; 2]) -> SqlResult {
    let row = |row: &OtherRowDifference| vec![Some(copies.row_label(row)), row.sides[0].clone(), row.sides[1].clone()];
    let columns = ["key".to_owned(), format!("on {a} (columns A to Z)"), format!("on {b}")].into();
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

/// The subscriptions from `a` to `b`, and from `b` to `a`.
fn subscriptions_between<'a>(
    model: Model<'a>,
    a: &GroupName,
    b: &GroupName,
) -> Result<(&'a SubscriptionStatus, &'a SubscriptionStatus), String> {
    if let Some(unknown) = [a, b].into_iter().find(|name| !model.shared.group_names.contains(name)) {
        let names: Vec<&str> = model.shared.group_names.iter().map(GroupName::as_str).collect();
        return Err(match names.as_slice() {
            [] => "this lab has one group; `replab up --masters 2` opens one with two that get each other's writes"
                .to_owned(),
            names => format!("there is no group {unknown}; the groups are {}", names.join(", ")),
        });
    }
    if a == b {
        return Err(format!("{a} has one copy; name two groups"));
    }
    let subscription = |from: &GroupName, to: &GroupName| {
        let found = model
            .shared
            .subscription_status
            .iter()
            .find(|subscription| subscription.from == *from && subscription.to == *to);
        found.ok_or_else(|| {
            format!("{to} does not subscribe to {from}: only groups that get each other's writes share rows")
        })
    };
    Ok((subscription(a, b)?, subscription(b, a)?))
}
