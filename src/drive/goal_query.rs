//! Answers the queries of a lesson's goal.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::drive::lab::consoles::to_sql_result;
use crate::drive::shell::{last_lines, open_shell, read_until_exit};
use crate::drive::{Context, Failure, Result};
use crate::model::NodeName;
use crate::model::lab::messages::Msg;
use crate::model::lessons::script::{GoalQuery, QueryRun};
use crate::pg::console::{Privileges, QueryLimits};
use crate::pg::sql;
use crate::runtime::{Runtime, ShellInput, ShellSpec};

const LIMITS: QueryLimits = QueryLimits {
    rows: 1,
    value: 2_000,
    time: Duration::from_secs(10),
};

/// Runs the query once, and reports its value or why it has none.
pub async fn answer_goal_query<R: Runtime>(lab: Arc<Context<R>>, run: QueryRun, query: GoalQuery) {
    report(&lab, run, read_value(&lab, &query)).await;
}

/// Reports why the node's configuration files aren't in force. Only a superuser may read them.
pub async fn check_config_files<R: Runtime>(lab: Arc<Context<R>>, run: QueryRun, node: NodeName) {
    report(
        &lab,
        run,
        select_value(&lab, &node, sql::files::FIRST_PROBLEM, Privileges::Owner),
    )
    .await;
}

async fn report<R: Runtime>(lab: &Context<R>, run: QueryRun, answer: impl Future<Output = Result<String>>) {
    tokio::select! {
        answer = answer => lab.send_to_model(Msg::Queried(run, answer.map_err(|Failure(why)| why))).await,
        () = lab.shutdown.cancelled() => {}
    }
}

/// Whether a line of `sh` exits with 0; for feedback, what it prints if it does.
async fn run_test<R: Runtime>(lab: &Context<R>, query: &GoalQuery) -> Result<String> {
    let argv = ["sh", "-c", &query.text].map(str::to_owned).to_vec();
    let mut shell = open_shell(
        lab,
        &query.node,
        ShellSpec {
            argv,
            ..ShellSpec::default()
        },
    )
    .await?;
    drop(shell.input.send(ShellInput::End).await);
    let mut output = Vec::new();
    let has_succeeded = read_until_exit(&mut shell, &mut output).await.map_err(Failure)? == 0;
    Ok(match (query.gives_sentence, has_succeeded) {
        (true, true) => last_lines(lab, &output),
        (true, false) => String::new(),
        (false, true) => "yes".to_owned(),
        (false, false) => "no".to_owned(),
    })
}

async fn read_value<R: Runtime>(lab: &Context<R>, query: &GoalQuery) -> Result<String> {
    if query.in_shell {
        let answer = timeout(LIMITS.time, run_test(lab, query)).await;
        return answer.map_err(|_| Failure(format!("{} doesn't answer", query.node)))?;
    }
    select_value(lab, &query.node, &query.text, lab.sql_privileges(true)).await
}

async fn select_value<R: Runtime>(
    lab: &Context<R>,
    node: &NodeName,
    query: &str,
    privileges: Privileges<'_>,
) -> Result<String> {
    let response = lab
        .control_connection(node)?
        .run_sql_text(privileges, &sql::read_only(query), LIMITS)
        .await;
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
