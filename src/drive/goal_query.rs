//! Answers the queries of a lesson's goal.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::drive::lab::consoles::to_sql_result;
use crate::drive::shell::{open_shell, read_until_exit};
use crate::drive::{Context, Failure, Result};
use crate::model::lab::messages::Msg;
use crate::model::lessons::script::{GoalQuery, QueryRun};
use crate::pg::console::QueryLimits;
use crate::pg::sql;
use crate::runtime::{Runtime, ShellInput, ShellSpec};

const LIMITS: QueryLimits = QueryLimits { rows: 1, value: 2_000, time: Duration::from_secs(10) };

/// Runs the query once, and reports its value or why it has none.
pub async fn answer_goal_query<R: Runtime>(lab: Arc<Context<R>>, run: QueryRun, query: GoalQuery) {
    tokio::select! {
        answer = read_value(&lab, &query) => lab.send_to_model(Msg::Queried(run, answer.map_err(|Failure(why)| why))).await,
        () = lab.shutdown.cancelled() => {}
    }
}

/// Whether a line of `sh` exits with 0.
async fn run_test<R: Runtime>(lab: &Context<R>, query: &GoalQuery) -> Result<String> {
    let argv = ["sh", "-c", &query.text].map(str::to_owned).to_vec();
    let mut shell = open_shell(lab, &query.node, ShellSpec { argv, ..ShellSpec::default() }).await?;
    drop(shell.input.send(ShellInput::End).await);
    let code = read_until_exit(&mut shell, &mut Vec::new()).await.map_err(Failure)?;
    Ok(if code == 0 { "yes" } else { "no" }.to_owned())
}

async fn read_value<R: Runtime>(lab: &Context<R>, query: &GoalQuery) -> Result<String> {
    if query.in_shell {
        let answer = timeout(LIMITS.time, run_test(lab, query)).await;
        return answer.map_err(|_| Failure(format!("{} doesn't answer", query.node)))?;
    }
    let (node, text) = (&query.node, sql::read_only(&query.text));
    let response = lab.control_connection(node)?.run_sql_text(lab.sql_privileges(true), &text, LIMITS).await;
    let response = response.map_err(|_| Failure(format!("{node} doesn't answer")))?;
    let is_unfinished = response.unfinished;
    let result = to_sql_result(response);
    match (result.error, result.rows.first().map(Vec::as_slice)) {
        (Some((_, message)), _) => Err(Failure(message)),
        _ if is_unfinished => Err(Failure(format!("{node} doesn't answer"))),
        (None, Some([value])) if result.more == 0 => Ok(value.clone().unwrap_or_else(|| "NULL".to_owned())),
        (None, Some(_)) => Err(Failure("more than one value".to_owned())),
        (None, None) => Err(Failure("no rows".to_owned())),
    }
}
