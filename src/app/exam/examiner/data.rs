//! Evaluates a trial from the database: the audit table with the program's row changes, and the user's `--check`.

use std::path::Path;

use replab_cluster::Node;
use replab_data::text::count_with_noun;
use replab_data::{NodeName, escape_control_chars};
use replab_exam::TrialReport;
use replab_exam::audit::Audit;
use replab_exam::changes::{RowChanges, is_column_name};
use replab_exam::commits::History;
use replab_pg::{Privileges, QueryLimits, ServerMessage, sql};
use replab_scenario::regular_file;

use super::cluster::{LabHandle, find_node};
use super::trials::TrialRoles;
use super::{ExamAbort, Examiner};
use crate::cli::UsageError;

/// How many rows of each query of `--check` are shown.
const SHOWN_ROWS: usize = 10;
/// The file of `--check` is sent as one request, and has a few queries.
const MAX_CHECK_BYTES: u64 = 1 << 20;

/// Reads the file of `--check`. The error says why it can't be used.
pub(crate) fn read_check(path: &Path) -> Result<String, UsageError> {
    let refuse = |why: &str| UsageError(format!("can't read {}: {why}", path.display()));
    let bytes = regular_file::read_decoded(path, MAX_CHECK_BYTES).map_err(|why| refuse(&why.to_string()))?;
    if bytes.len() as u64 > MAX_CHECK_BYTES {
        return Err(refuse(
            "--check takes a few queries, 1 MB at most. Use --schema to load a dump",
        ));
    }

    if let Some(why) = regular_file::describe_other_format(&bytes) {
        return Err(refuse(why));
    }
    String::from_utf8(bytes).map_err(|_| refuse("it is not UTF-8 text. Save it as UTF-8"))
}

impl LabHandle {
    fn audit<'a>(&self, node: &NodeName, database: &'a str) -> Result<Audit<'a>, String> {
        Ok(Audit {
            server: (self.control)(node)?,
            database,
        })
    }

    fn primaries(&self) -> Vec<NodeName> {
        self.lab()
            .groups
            .iter()
            .filter_map(|group| group.primary.clone())
            .collect()
    }

    /// Starts to record the row changes in these databases, on every primary.
    pub(super) async fn install_audit(&self, databases: &[&str]) -> Result<(), String> {
        for primary in self.primaries() {
            for database in databases {
                let installed = self.audit(&primary, database)?.install().await;
                installed.map_err(|why| format!("can't create the exam's triggers on {primary}: {why}"))?;
            }
        }
        Ok(())
    }

    /// Removes the audit table and its triggers from the lab's database.
    pub(super) async fn remove_audit(&self) -> Result<(), String> {
        for primary in self.primaries() {
            let removed = self.audit(&primary, sql::DATABASE)?.remove().await;
            removed.map_err(|why| format!("can't remove the exam's triggers on {primary}: {why}"))?;
        }
        Ok(())
    }

    /// Whether this database exists, and has no audit table.
    pub(super) async fn lacks_audit(&self, node: &NodeName, database: &str) -> bool {
        let Ok(audit) = self.audit(node, database) else {
            return false;
        };
        audit.is_installed().await.is_ok_and(|is_installed| !is_installed)
    }

    async fn read_changes(&self, node: &NodeName, history: &History) -> Result<Vec<RowChanges>, String> {
        let mut changes = Vec::new();
        for (database, statements) in history.statements_to_read() {
            let read = self.audit(node, &database)?.read_changes(&statements).await;
            changes.extend(read.map_err(|why| format!("{node}: {why}"))?);
        }
        Ok(changes)
    }

    /// Runs the user's queries in a read-only transaction. Returns the first rows as text, and how many there are; None
    /// if the server didn't answer.
    pub(super) async fn run_check(
        &self,
        primary: &NodeName,
        check: &str,
    ) -> Result<Option<(Vec<String>, u64)>, ExamAbort> {
        let limits = QueryLimits {
            rows: SHOWN_ROWS,
            value: 200,
            ..QueryLimits::default()
        };
        let server = (self.control)(primary)?;
        let text = sql::read_only(check);
        let Ok(response) = server.run_sql_text(Privileges::Owner, &text, limits).await else {
            return Ok(None);
        };

        let mut shown = Vec::new();
        let mut count = 0;
        let mut has_query = false;
        for message in response.messages {
            match message {
                ServerMessage::Rows { columns, rows, more } => {
                    let pair = |(column, value): (&String, &Option<String>)| {
                        format!("{column} = {}", value.as_deref().unwrap_or("NULL"))
                    };
                    for row in &rows {
                        let pairs: Vec<String> = columns.iter().zip(row).map(pair).collect();
                        shown.push(pairs.join(", "));
                    }
                    count += rows.len() as u64 + more;
                    has_query = true;
                }
                // Class 57 has the statement timeout, and a server's shutdown.
                ServerMessage::Error(error) if error.code.starts_with("57") => return Ok(None),
                ServerMessage::Error(error) => {
                    return Err(ExamAbort::Usage(format!("the --check SQL failed: {error}")));
                }
                ServerMessage::Tag(_) | ServerMessage::Notice(_) => {}
            }
        }

        if !has_query && !response.unfinished {
            let why = "the --check file has no query. Write one that returns the rows which must not exist.";
            return Err(ExamAbort::Usage(why.to_owned()));
        }

        if count == 0 && response.unfinished {
            return Ok(None);
        }
        Ok(Some((shown, count)))
    }
}

impl Examiner<'_> {
    /// Fails for a name after `--ignore-column` that no table has in the databases which the program has logged in to.
    pub(super) async fn validate_ignored_columns(&self, primary: &NodeName) -> Result<(), ExamAbort> {
        if self.ignored_columns.is_empty() {
            return Ok(());
        }

        let logins = self.addresses.taps.evidence().logins.clone();
        let mut columns = Vec::new();
        for (_, database) in &logins {
            // The program may have named a database that doesn't exist.
            let found = self.cluster.audit(primary, database)?.columns().await;
            columns.extend(found.unwrap_or_default());
        }

        let is_known = |name: &str| {
            columns
                .iter()
                .any(|(table, column)| is_column_name(name, table, column))
        };

        match self.ignored_columns.iter().find(|name| !is_known(name)) {
            Some(name) => {
                let why = format!(
                    "--ignore-column {}: the program's tables have no such column",
                    escape_control_chars(name)
                );
                Err(ExamAbort::Usage(why))
            }
            None => Ok(()),
        }
    }

    /// Reads the row changes of a primary that another group's primary is about to replace. Its subscribers get its
    /// rows, but not its audit table.
    pub(super) async fn save_changes_of(&self, primary: &NodeName) -> Result<Vec<RowChanges>, String> {
        self.cluster
            .audit(primary, sql::DATABASE)?
            .wait_for_subscribers()
            .await
            .map_err(|why| why.to_string())?;
        let history = self.addresses.taps.evidence().history.clone();
        self.cluster.read_changes(primary, &history).await
    }

    /// Adds what the data shows to the report of a finished trial. `changes` are those that were saved before the
    /// fault.
    pub(super) async fn evaluate_data(
        &self,
        TrialRoles { old, new, .. }: &TrialRoles,
        mut changes: Vec<RowChanges>,
        report: &mut TrialReport,
    ) -> Result<(), ExamAbort> {
        let history = self.addresses.taps.evidence().finish_trial();
        let lab = self.cluster.lab();
        let is_serving =
            |node: &NodeName| node == new || (node != old && find_node(&lab, node).is_some_and(Node::is_responding));
        let read = async {
            for primary in self.cluster.primaries().into_iter().filter(is_serving) {
                changes.extend(self.cluster.read_changes(&primary, &history).await?);
            }
            Ok::<_, String>(changes)
        };
        let read = read.await;
        let checked = match self.check {
            Some(check) => self.cluster.run_check(new, check).await?,
            None => None,
        };

        match read {
            Ok(mut changes) => {
                for change in &mut changes {
                    change.mask_values(self.ignored_columns);
                }
                let check_passed = matches!(checked, Some((_, 0)));
                history.evaluate(&changes, check_passed, report);
            }
            Err(why) => report.mark_inconclusive(&format!("The committed changes could not be read from {why}."), ""),
        }

        match checked {
            None if self.check.is_none() => {}
            None => report.mark_inconclusive(&format!("The --check SQL did not finish on {new}."), ""),
            Some((_, 0)) => report.add_to_pass("--check returned no rows."),
            Some((rows, count)) => {
                let why = format!(
                    "--check returned {} on {new}:\n{}",
                    count_with_noun(count, "row"),
                    rows.join("\n")
                );
                report.mark_failed(&why, "");
                report.metrics.check_rows = rows;
            }
        }
        Ok(())
    }
}
