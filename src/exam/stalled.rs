//! The activities that a fault has interrupted, until they happen again, and what a report says about the rest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use replab_data::NodeName;
use replab_data::text::joined;

use crate::activities::{Activity, Awaited, Regularity};
use crate::{Problem, TrialMetrics};

/// A report's text names at most so many statements.
const NAMED_STATEMENTS: usize = 3;
/// Each list in a report's JSON has at most so many statements.
const LISTED_STATEMENTS: usize = 100;

const RECONNECT: &str = "Every thread and worker must catch the error and reconnect, or be restarted when it exits.";
const ANY_SERVER: &str = "Let readers reconnect and accept any server: target_session_attrs=prefer-standby.";
const LEFTOVER: &str =
    "Look for a row that the interrupted work has left behind, such as a job that stays marked as running.";
pub(super) const SESSION_STATE: &str = "A new connection loses session settings, such as search_path, and \
     prepared statements: set them up again after each reconnect.";

/// What the program did before a fault, and has not done since the cluster recovered.
#[derive(Debug, Default)]
pub(super) struct Stalled {
    missing: BTreeMap<Activity, Awaited>,
    /// For each shape, the tables that it has changed since then, and didn't before.
    new_tables: BTreeMap<u64, BTreeSet<String>>,
    /// What has happened again.
    resumed: BTreeSet<Activity>,
}

impl Stalled {
    pub(super) fn new(missing: BTreeMap<Activity, Awaited>) -> Self {
        Self {
            missing,
            ..Self::default()
        }
    }

    /// Records an activity after the cluster's recovery.
    pub(super) fn record(&mut self, activity: &Activity) {
        if self.missing.remove(activity).is_some() {
            self.resumed.insert(activity.clone());
        } else if let Activity::Change(shape, table) = activity
            && !self.resumed.contains(activity)
        {
            self.new_tables.entry(*shape).or_default().insert(table.clone());
        }
    }

    /// Whether an activity of this regularity has not happened again.
    pub(super) fn has(&self, regularity: Regularity) -> bool {
        self.missing_with(regularity).next().is_some()
    }

    /// Adds the tables and statements to a trial's metrics.
    pub(super) fn add_to(&self, metrics: &mut TrialMetrics) {
        metrics.stalled_tables = self.tables(Regularity::Regular);
        metrics.stalled_statements = self.statements(Regularity::Regular);
        metrics.seldom_statements = self.statements(Regularity::Probable);
        for text in self.statements(Regularity::Seldom) {
            if !metrics.stalled_statements.contains(&text) && !metrics.seldom_statements.contains(&text) {
                metrics.seldom_statements.push(text);
            }
        }

        metrics.stalled_statements.truncate(LISTED_STATEMENTS);
        metrics.seldom_statements.truncate(LISTED_STATEMENTS);
    }

    /// Describes the regular activities that didn't happen within `limit`; None if there are none. `promoted` is the
    /// new primary, if it was a standby.
    pub(super) fn describe_failure(&self, limit: &str, promoted: Option<&NodeName>) -> Option<Problem> {
        let mut lines = Vec::new();
        let mut advice = Vec::new();
        let mut regular: Vec<_> = self.missing_with(Regularity::Regular).collect();
        regular.sort_by_key(|(_, awaited)| (Reverse(awaited.last), &awaited.text));
        for (activity, awaited) in regular {
            let text = &awaited.text;
            match activity {
                Activity::Statement(_) => {
                    lines.push(format!("`{text}` no longer runs"));
                    advice.push(if Some(&awaited.node) == promoted {
                        ANY_SERVER
                    } else {
                        RECONNECT
                    });
                }
                Activity::Change(shape, _) if self.missing.contains_key(&Activity::Statement(*shape)) => {}
                Activity::Change(shape, table) => match self.new_tables.get(shape) {
                    Some(others) => {
                        lines.push(format!(
                            "`{text}` now changes {}, instead of {table}",
                            joined(others, ", ")
                        ));
                        advice.push(SESSION_STATE);
                    }
                    None => {
                        lines.push(format!("`{text}` runs, but no longer changes a row of {table}"));
                        advice.push(LEFTOVER);
                    }
                },
                Activity::Table(_) => {}
            }
        }

        if lines.is_empty() {
            let tables = self.tables(Regularity::Regular);
            lines.extend(tables.iter().map(|table| format!("nothing is writing to {table}")));
            advice.push(RECONNECT);
        }

        if lines.is_empty() {
            return None;
        }

        advice.sort_unstable();
        advice.dedup();
        let why = format!(
            "Some of the program's regular work did not resume within {limit}:\n{}",
            list_first(&lines)
        );
        Some(Problem::new(why, advice.join(" ")))
    }

    /// Describes the activities that seemed to repeat, and didn't happen within `limit`; None if there are none.
    pub(super) fn describe_doubt(&self, limit: &str) -> Option<Problem> {
        let mut lines = quoted(&self.statements(Regularity::Probable));
        if lines.is_empty() {
            let tables = self.tables(Regularity::Probable);
            lines.extend(tables.iter().map(|table| format!("writes to {table}")));
        }

        if lines.is_empty() {
            return None;
        }

        let why = format!(
            "Work that ran two or three times before the fault did not resume within {limit}:\n{}",
            list_first(&lines)
        );
        Some(Problem::new(
            why,
            "Raise --warm-up, so that the exam can tell whether it is regular work.",
        ))
    }

    /// Names the statements that the verdict says nothing about; None if there are none.
    pub(super) fn describe_seldom_statements(&self) -> Option<String> {
        let statements = quoted(&self.statements(Regularity::Seldom));
        if statements.is_empty() {
            return None;
        }
        Some(format!(
            "Not checked, because they ran too rarely. For a slow job, set --warm-up to four times its interval and \
             --recover to twice its interval:\n{}",
            list_first(&statements)
        ))
    }

    fn missing_with(&self, regularity: Regularity) -> impl Iterator<Item = (&Activity, &Awaited)> {
        self.missing
            .iter()
            .filter(move |(_, awaited)| awaited.regularity == regularity)
    }

    fn tables(&self, regularity: Regularity) -> Vec<String> {
        let mut tables = Vec::new();
        for (activity, _) in self.missing_with(regularity) {
            if let Activity::Table(table) = activity {
                tables.push(table.clone());
            }
        }
        tables
    }

    /// The texts of the missing statements of this regularity, each once, the most recent first.
    fn statements(&self, regularity: Regularity) -> Vec<String> {
        let is_statement = |(activity, _): &(&Activity, &Awaited)| !matches!(activity, Activity::Table(_));
        let mut found: Vec<&Awaited> = self
            .missing_with(regularity)
            .filter(is_statement)
            .map(|(_, awaited)| awaited)
            .collect();
        found.sort_by_key(|awaited| (Reverse(awaited.last), &awaited.text));

        let mut seen = BTreeSet::new();
        found.retain(|awaited| seen.insert(&awaited.text));
        found.iter().map(|awaited| awaited.text.to_string()).collect()
    }
}

fn quoted(statements: &[String]) -> Vec<String> {
    statements.iter().map(|text| format!("`{text}`")).collect()
}

/// The first lines as a list, and how many more there are.
fn list_first(lines: &[String]) -> String {
    let mut list = joined(
        lines.iter().take(NAMED_STATEMENTS).map(|line| format!("- {line}")),
        "\n",
    );
    if lines.len() > NAMED_STATEMENTS {
        list += &format!("\n- and {} more", lines.len() - NAMED_STATEMENTS);
    }
    list
}
