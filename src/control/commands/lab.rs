//! Commands for the lab as a whole: heartbeat, `verify`, `reset`, `discard` and SQL.

use replab_cluster::command::{CommandOrigin, LabCommand};
use replab_cluster::effect::Effect;
use replab_cluster::{LabStage, Model, ModelMut, Op};
use replab_data::action::{Action, Sql, SqlRights};
use replab_data::durations::format_seconds;
use replab_data::nodes::sql_result::{SqlResult, summarize_result};
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_data::{NodeName, OpId};

use crate::commands::checks::require_node;
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};
use crate::commands::verify::{describe_verdict, record_verification};

impl CommandHandler for LabCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        match self {
            Self::Heartbeat(on) if *on == model.heartbeat => {
                Err(format!("the heartbeat is already {}", if *on { "on" } else { "off" }))
            }
            Self::Sql(Sql { node, session, .. }) => {
                require_node(model, node)?;
                match session {
                    Some(name) => model.shared.check_session(name, node),
                    None => Ok(()),
                }
            }
            Self::Discard(node) => require_node(model, node).map(drop),
            Self::Heartbeat(_) | Self::Verify | Self::Reset => Ok(()),
        }
    }

    fn confirmation_warning(&self, _: Model) -> String {
        if let Self::Discard(node) = self {
            return format!(
                "If the next repair of {node} can't save the rows that only {node} has, they are gone for good."
            );
        }
        // The only other destructive command is `reset`.
        "All nodes will be discarded and the initial cluster rebuilt. Writes, timelines and added nodes will be lost."
            .to_owned()
    }

    fn start(&self, model: &mut ModelMut, origin: CommandOrigin) -> Result<Started, String> {
        Ok(Started::Work(match self.clone() {
            Self::Heartbeat(on) => return Ok(set_heartbeat(model, on)),
            Self::Discard(node) => {
                model.shared.dumps.give_up(&node);
                model.failed_commands.clear();
                let text = format!("the next repair of {node} goes ahead even if its rows can't be saved");
                return Ok(Started::Immediate(text, Vec::new()));
            }
            Self::Verify => Action::Verify(
                model.members().map(|node| node.name.clone()).collect(),
                model.view().wal_work(model.members(), None),
            ),
            Self::Reset => Action::Reset(model.shared.topology.clone()),
            Self::Sql(sql) => {
                let owner = model.shared.lesson.owner_of_sql(&sql, origin);
                if owner == CommandOrigin::Script
                    && let Some(name) = &sql.session
                    && model.shared.is_session_of_user(name)
                {
                    return Err(format!(
                        "you have opened session {name}, and a lesson's SQL never runs with your rights; give the \
                         step's session another name"
                    ));
                }

                let opens = sql.session.as_ref().is_some_and(|name| !model.shared.has_session(name));
                let is_end_known = origin == CommandOrigin::Script
                    && sql
                        .session
                        .as_ref()
                        .is_some_and(|name| model.shared.has_lesson_accepted_end_of(name));

                Action::Sql {
                    sql,
                    opens,
                    reports_session_end: !is_end_known,
                    rights: model.shared.lesson.sql_rights(owner),
                    is_watched: origin == CommandOrigin::User,
                }
            }
        }))
    }

    fn prepare_operation(&self, model: &mut ModelMut, id: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            Self::Verify => op.ledger = Some(model.ledger.clone()),
            Self::Reset => {
                model.reset_patroni();
                model.writer.plan.target = None;
                return vec![Effect::Heartbeat(None), Effect::Writer(model.writer.plan.clone())];
            }
            Self::Sql(sql) => {
                model.record_statement(id, op, sql);
                if let Some(session) = &sql.session {
                    let owner = model.shared.lesson.owner_of_sql(sql, op.origin);
                    model.shared.statement_started(session, &sql.node, id, owner);
                }
            }
            Self::Heartbeat(_) | Self::Discard(_) => {}
        }
        Vec::new()
    }

    /// A failed reset fails the lab. `outcomes::on_failed` fills in the reason afterwards.
    fn on_failure(&self, model: &mut ModelMut) {
        if *self == Self::Reset {
            model.shared.stage = LabStage::Failed(String::new());
        }
    }

    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        match (self, ended.outcome) {
            (Self::Verify, OpOutput::Verified(reading)) => record_verification(model, reading, ended.op),
            (Self::Sql(sql), OpOutput::Sql(result)) => {
                model.shared.sql = Some((sql.node.clone(), result.clone()));
            }
            (Self::Reset, output) => return model.reset_state(output),
            (Self::Verify | Self::Sql(_) | Self::Heartbeat(_) | Self::Discard(_), _) => {}
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        match (self, ended.outcome) {
            (Self::Verify, _) => describe_verdict(model),
            (Self::Sql(Sql { node, .. }), OpOutput::Sql(result)) => match &result.error {
                Some((state, message)) => {
                    let error = describe_sql_error(model, node, state, message, ended.op.origin);
                    (Tone::Bad, format!("{error}{}", result.error_suffix()))
                }
                None => (Tone::Plain, format!("{node} answers: {}", summarize_answer(result))),
            },
            (Self::Reset, _) => {
                let seconds = format_seconds(model.shared.now.ms_since(ended.op.since));
                (
                    Tone::Good,
                    format!("the lab is back in its initial state after {seconds}"),
                )
            }
            (Self::Sql(_) | Self::Heartbeat(_) | Self::Discard(_), _) => (Tone::Plain, format!("{self}: done")),
        }
    }
}

/// What gives a statement from this origin the rights of a superuser; empty if it has them.
fn advice_on_missing_rights(model: Model, origin: CommandOrigin) -> &'static str {
    let has_consent = model.shared.lesson.has_consent;
    match model.shared.lesson.sql_rights(origin) {
        SqlRights::Superuser => "",
        // A lesson may show this error on purpose.
        SqlRights::Lesson if model.shared.lesson.expects_sql_error => "",
        SqlRights::Lesson => "; a lesson's own SQL never runs as a superuser: use `shell NODE psql -c ...`",
        SqlRights::Learner if has_consent => "; as in the student's copy, only the shell's psql is a superuser",
        SqlRights::Learner => "; in this lesson file, superuser SQL needs --allow-shell",
    }
}

fn set_heartbeat(model: &mut ModelMut, on: bool) -> Started {
    model.heartbeat = on;
    model.heartbeat_since = model.shared.now;
    let sentence = if on {
        "heartbeat on: a small write every 100 ms keeps standbys answering"
    } else {
        "heartbeat off: on an idle primary a standby now answers only every wal_receiver_status_interval"
    };

    let target = if on { model.primary.clone() } else { None };
    Started::Immediate(sentence.to_owned(), vec![Effect::Heartbeat(target)])
}

fn describe_sql_error(model: Model, node: &NodeName, state: &str, message: &str, origin: CommandOrigin) -> String {
    let restore = model.node(node).and_then(|node| model.restore_of(node));
    let has_recovery_locks = restore.is_some_and(|restore| !restore.locked.is_empty());
    let hint = match state {
        // These are lock_not_available and query_canceled.
        "55P03" | "57014" if has_recovery_locks => "; recovery keeps its locks until `promote`",
        // This is insufficient_privilege.
        "42501" => advice_on_missing_rights(model, origin),
        _ => "",
    };

    // Class 57 is "operator intervention": a timeout, a cancel request or a shutdown.
    let verb = if state.starts_with("57") {
        "aborted the statement"
    } else {
        "refused"
    };
    format!("{node} {verb}: {message} (SQLSTATE {state}){hint}")
}

/// The first rows of a query in one line, or the command tag of a statement that has no result columns. Its notices follow.
fn summarize_answer(result: &SqlResult) -> String {
    let rows = summarize_result(result);
    // The tag of a query, "SELECT 1", would look like another query.
    if result.columns.is_empty() {
        rows
    } else if result.rows.is_empty() {
        "no rows".to_owned()
    } else if rows.is_empty() {
        "an empty value".to_owned()
    } else {
        rows
    }
}
