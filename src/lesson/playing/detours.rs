//! Records which of the user's commands are a detour (`script/detour.rs`).

use replab_cluster::Shared;
use replab_cluster::command::Command;
use replab_cluster::old_rules::OldRule;
use replab_data::OpId;
use replab_data::nodes::sql_result::SqlResult;

use crate::script::{DetourCommand, Script};

/// The command tags of statements that leave the data as it is. A `COMMIT` only follows the statements that count.
const HARMLESS_TAGS: [&str; 8] = ["", "BEGIN", "START", "COMMIT", "ROLLBACK", "SET", "RESET", "CHECKPOINT"];
/// The same for statements that return rows. `CREATE TABLE AS` also has the tag `SELECT`, but no rows.
const QUERY_TAGS: [&str; 3] = ["SELECT", "SHOW", "EXPLAIN"];

/// Records a command that the lesson hasn't asked for, even while the user has left the lesson.
pub(super) fn record_command(
    script: &mut Script,
    shared: &Shared,
    command: &Command,
    ops: &[OpId],
    undo: Option<&Command>,
) {
    let at = shared.now;
    if shared.has_old_rule(OldRule::DetoursAreKept) {
        return;
    }
    script.playback.learner_acted = true;
    if !is_detour(script, command) {
        return;
    }

    let is_undone = |earlier: &DetourCommand| earlier.undo.as_ref() == Some(command);
    if let Some(undone) = script.playback.detour.iter().position(is_undone) {
        script.playback.detour.remove(undone);
        return;
    }
    script.playback.detour.push(DetourCommand {
        at,
        undo: undo.cloned(),
        statement: command.sql().and(ops.first().copied()),
    });
}

/// A command that isn't one may still make a later step fail. The lesson then offers the rebuild.
fn is_detour(script: &Script, command: &Command) -> bool {
    let has_verb_of_turn = script.expected_command().is_some_and(|wanted| {
        wanted.spec().verb == command.spec().verb && wanted.facts().names == command.facts().names
    });
    let is_work = script.is_waiting_for_work() && (command.is_by_hand() || has_verb_of_turn);
    let has_unknown_effect = command.shell_script().is_some();
    script.allows_detour() && !is_work && !has_unknown_effect && !command.is_burst()
}

/// Forgets the statements that have ended without changing anything, such as a query or a write to a standby.
pub(super) fn forget_harmless_statements(script: &mut Script, shared: &Shared) {
    script.playback.detour.retain_mut(|command| {
        let Some(op) = command.statement.take_if(|op| !shared.ops.contains_key(op)) else {
            return true;
        };
        shared.sql_results.get(&op).is_some_and(may_have_changed_data)
    });
}

fn may_have_changed_data(result: &SqlResult) -> bool {
    let verb = result.tag.split(' ').next().unwrap_or_default();
    let is_query = !result.columns.is_empty() && QUERY_TAGS.contains(&verb);
    let is_harmless = result.error.is_some() || is_query || HARMLESS_TAGS.contains(&verb);
    result.timed_out || !is_harmless
}
