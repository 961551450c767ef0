//! Answers the queries of a lesson's goal.

use std::sync::Arc;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::goal_query::{GoalQuery, QueryRun};
use replab_data::nodes::sql_result::SqlResult;
use replab_pg::console::{Privileges, QueryLimits};
use replab_pg::sql;
use tokio::time::timeout;

use crate::shell::{last_lines, run_line};
use crate::{Context, Failure, Result};

const LIMITS: QueryLimits = QueryLimits {
    rows: 1,
    value: 2_000,
    time: Duration::from_secs(10),
};

/// Runs the query once, and reports its value or why it has none.
pub async fn answer_goal_query(lab: Arc<Context>, run: QueryRun, query: GoalQuery) {
    report(&lab, run, read_value(&lab, &query)).await;
}

/// Reports why the node's configuration files aren't in force. Only a superuser may read them.
pub async fn check_config_files(lab: Arc<Context>, run: QueryRun, node: NodeName) {
    report(
        &lab,
        run,
        select_value(&lab, &node, sql::files::FIRST_PROBLEM, Privileges::Owner),
    )
    .await;
}

async fn report(lab: &Context, run: QueryRun, answer: impl Future<Output = Result<String>>) {
    tokio::select! {
        answer = answer => {
            let answer = answer.map_err(|failure| failure.to_string());
            lab.send_to_model(Event::Queried(run, answer)).await;
        }
        () = lab.shutdown.cancelled() => {}
    }
}

/// Runs the query as a line of `sh`, and answers "yes" if it exits with 0, else "no". A query that gives a sentence
/// answers with its last lines of output instead, or with nothing if it fails.
async fn run_shell_query(lab: &Context, query: &GoalQuery) -> Result<String> {
    let mut output = Vec::new();
    let has_succeeded = run_line(lab, &query.node, &query.text, &mut output).await? == 0;
    Ok(match (query.gives_sentence, has_succeeded) {
        (true, true) => last_lines(lab, &output),
        (true, false) => String::new(),
        (false, true) => "yes".to_owned(),
        (false, false) => "no".to_owned(),
    })
}

async fn read_value(lab: &Context, query: &GoalQuery) -> Result<String> {
    if query.in_shell {
        let answer = timeout(LIMITS.time, run_shell_query(lab, query)).await;
        return answer.map_err(|_| Failure::Other(format!("{} isn't responding", query.node)))?;
    }
    select_value(lab, &query.node, &query.text, lab.sql_privileges(true)).await
}

async fn select_value(lab: &Context, node: &NodeName, query: &str, privileges: Privileges<'_>) -> Result<String> {
    let response = lab
        .control_connection(node)?
        .run_sql_text(privileges, &sql::read_only(query), LIMITS)
        .await;
    let response = response.map_err(|_| Failure::Other(format!("{node} isn't responding")))?;

    let is_unfinished = response.unfinished;
    let result = SqlResult::from(response);

    match (result.error, result.rows.first().map(Vec::as_slice)) {
        (Some((_, message)), _) => Err(Failure::Other(message)),
        _ if is_unfinished => Err(Failure::Other(format!("{node} isn't responding"))),
        (None, Some([value])) if result.more == 0 => Ok(value.clone().unwrap_or_else(|| "NULL".to_owned())),
        (None, Some(_)) => Err(Failure::Other("more than one value".to_owned())),
        (None, None) => Err(Failure::Other("no rows".to_owned())),
    }
}
