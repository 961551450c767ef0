//! Makes each statement of psql an operation, like that of the `sql` command. It is already running, so nothing can refuse
//! it, and it has no action.

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_cluster::nodes::psql::PsqlSession;
use replab_cluster::nodes::statements::PsqlOrigin;
use replab_control::commands::requests::start_admitted_command;
use replab_data::action::Sql;
use replab_data::nodes::psql::{ConnectionId, PsqlEvent};
use replab_data::nodes::sql_result::{Execution, SessionState, SqlResult};
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_data::{ExactStep, OpId};
use replab_lesson::playing;

use crate::Lab;
use crate::messages::Msg;
use crate::update::pass_to_group;

pub(super) fn on_event(lab: &mut Lab, id: ConnectionId, event: PsqlEvent) -> Vec<Effect> {
    match event {
        PsqlEvent::Connected(connection) => {
            let session = PsqlSession {
                connection,
                op: None,
                state: SessionState::Idle,
            };
            lab.shared.psql_sessions.insert(id, session);
        }
        PsqlEvent::Sent(text) => _ = start_statement(lab, id, text),
        PsqlEvent::Ended(result, execution) => return end_statement(lab, id, result, execution).unwrap_or_default(),
        PsqlEvent::Closed => _ = lab.shared.psql_sessions.remove(&id),
    }
    Vec::new()
}

/// None if the connection or its node is gone.
fn start_statement(lab: &mut Lab, id: ConnectionId, text: String) -> Option<()> {
    let PsqlSession { connection, state, .. } = lab.shared.psql_sessions.get(&id)?.clone();
    let group = lab.group_index_of_node(&connection.node)?;
    let command = Command::from(Sql {
        node: connection.node,
        session: None,
        text,
    });

    let op = OpId(lab.shared.next_op);
    start_admitted_command(&mut lab.nth_mut(group), op, command.clone(), CommandOrigin::User).ok()?;
    lab.shared.psql_sessions.get_mut(&id)?.op = Some(op);

    let statement = lab.shared.statement_mut(op)?;
    statement.pid = Some(connection.pid);
    statement.continues_transaction = state.is_in_transaction();
    statement.psql = Some(PsqlOrigin {
        connection: id,
        database: connection.database,
    });

    if let Some(lesson) = &mut lab.lesson {
        playing::on_user_command(lesson, &mut lab.cluster, &command, &[op], None);
        playing::record_learners_command(lesson, lab.cluster.shared.now, &command, false);
    }
    Some(())
}

/// None if the statement has no operation any more.
fn end_statement(
    lab: &mut Lab,
    id: ConnectionId,
    result: Result<SqlResult, String>,
    execution: Execution,
) -> Option<Vec<Effect>> {
    let session = lab.shared.psql_sessions.get_mut(&id)?;
    session.state = result
        .as_ref()
        .map_or(SessionState::Closed, |result| result.session_state);
    let op_id = session.op.take()?;

    let op = lab.shared.ops.get(&op_id)?;
    let group = op.group;
    let Sql { node, text, .. } = op.command.as_ref()?.sql()?.clone();
    let outcome = OpOutcome {
        result: result.map(OpOutput::Sql).map_err(Into::into),
        steps: vec![ExactStep::Sql { node, text }],
    };

    lab.shared.record_execution(op_id, execution);
    Some(pass_to_group(lab, group, Msg::Done(op_id, outcome)))
}
