//! What a DBA would type instead of a lab command. These lines work in the lab's shells; `examples` has those that
//! don't.

use replab_cluster::Model;
use replab_cluster::command::{
    ArchiveCommand, Command, HandoverCommand, MemberCommand, NodeCommand, RestoreCommand, RuleCommand, ShellLine,
};
use replab_data::NodeName;
use replab_data::action::{PowerAction, RejoinMethod};
use replab_data::log::known_errors::REPLICATION_ROLE;

use crate::commands::handler::managed;
use crate::commands::patroni;

const RELOAD: &str = "SELECT pg_reload_conf()";
const START_AS_STANDBY: &str = "test -f $PGDATA/standby.signal && pg_ctl start";

/// A lab command as real commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ByHand {
    /// What to type, in order.
    pub lines: Vec<ShellLine>,
    /// The SQL of its one line, if that only runs psql.
    pub statements: Vec<String>,
    /// What is true afterwards, such as "s1 is a primary".
    pub effect: String,
}

impl ByHand {
    fn one_line(node: &NodeName, script: impl Into<String>, effect: String) -> Self {
        Self {
            lines: vec![ShellLine::new(node, script)],
            statements: Vec::new(),
            effect,
        }
    }

    /// Statements that need no escaping for the shell.
    fn sql(node: &NodeName, statements: &[&str], effect: String) -> Self {
        Self {
            statements: statements.iter().map(|&text| text.to_owned()).collect(),
            ..Self::one_line(node, psql(statements), effect)
        }
    }

    /// Changes a setting, and reloads.
    fn setting(node: &NodeName, name: &str, value: &str, effect: String) -> Self {
        let change = format!("ALTER SYSTEM SET {name} = '{}'", value.replace('\'', "''"));
        let script = psql(&[&escaped_in_double_quotes(&change), RELOAD]);
        Self {
            statements: vec![change, RELOAD.to_owned()],
            ..Self::one_line(node, script, effect)
        }
    }
}

/// The real commands with the same effect; None if it can't be done in the lab's shells.
#[expect(clippy::wildcard_enum_match_arm, reason = "the others have examples")]
pub fn by_hand(command: &Command, model: Model) -> Option<ByHand> {
    let (group, command) = command.split_group();
    let primary = match group {
        Some(group) => model.shared.primaries.get(group),
        None => model.primary.as_ref(),
    };
    let typed = |(line, effect)| ByHand {
        lines: vec![line],
        statements: Vec::new(),
        effect,
    };
    if let Some(managed) = managed(&model, command) {
        return managed.by_hand(model).map(typed);
    }

    match command {
        Command::Patroni(command) => patroni::by_hand(command, model).map(typed),
        Command::Rule(command) => Some(rule(command, primary?)),
        Command::Node(command) => node(command),
        Command::Handover(HandoverCommand::Promote(node)) => Some(ByHand::sql(
            node,
            &["SELECT pg_promote()"],
            format!("{node} is a primary"),
        )),
        Command::Handover(HandoverCommand::Fence(node)) => power(PowerAction::Kill, node),
        Command::Member(MemberCommand::Follow { standby, upstream }) => Some(follow(standby, upstream)),
        Command::Member(MemberCommand::Rejoin { node, method }) if *method != Some(RejoinMethod::Rebuild) => {
            Some(rewind(node, primary?, model))
        }
        Command::Restore(RestoreCommand::Backup { name, from }) => {
            let name = name.clone().or_else(|| model.recovery.next_backup_name())?;
            let script = format!("pg_basebackup -D $BACKUPS/{name} --checkpoint=fast");
            Some(ByHand::one_line(
                from.as_ref().or(primary)?,
                script,
                format!("the backup {name} is complete"),
            ))
        }
        Command::Archive(ArchiveCommand::Switch) => {
            let effect = "the current segment is in the archive".to_owned();
            Some(ByHand::sql(primary?, &["SELECT pg_switch_wal()"], effect))
        }
        Command::Archive(ArchiveCommand::Fetch(node, true)) => {
            let script = psql(&["ALTER SYSTEM SET restore_command = 'cp $ARCHIVE/%f %p'", RELOAD]);
            Some(ByHand::one_line(
                node,
                script,
                format!("{node} has loaded a restore_command"),
            ))
        }
        _ => None,
    }
}

/// A psql command line that runs these statements. They are in double quotes, so the shell expands their variables.
fn psql(statements: &[&str]) -> String {
    let options: String = statements.iter().map(|sql| format!(" -c \"{sql}\"")).collect();
    format!("psql{options}")
}

fn escaped_in_double_quotes(text: &str) -> String {
    let mut escaped = String::new();
    for c in text.chars() {
        match c {
            '"' | '$' | '`' | '\\' => escaped.extend(['\\', c]),
            // An interactive bash expands it in double quotes, even after a backslash.
            '!' => escaped.push_str(r#""'!'""#),
            _ => escaped.push(c),
        }
    }
    escaped
}

fn rule(command: &RuleCommand, primary: &NodeName) -> ByHand {
    let signal_waiting = |function: &str| {
        let sql = format!("SELECT {function}(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'");
        ByHand::sql(primary, &[&sql], "the waiting commits have returned".to_owned())
    };
    match command {
        RuleCommand::Sync(rule) => {
            let value = rule.to_setting_value();
            let effect = format!("{primary} has loaded synchronous_standby_names = '{value}'");
            ByHand::setting(primary, "synchronous_standby_names", &value, effect)
        }
        RuleCommand::Cancel => signal_waiting("pg_cancel_backend"),
        RuleCommand::Terminate => signal_waiting("pg_terminate_backend"),
    }
}

fn power(action: PowerAction, node: &NodeName) -> Option<ByHand> {
    let (script, effect) = match action {
        PowerAction::Kill => ("pg_ctl stop -m immediate", "is down, as after a crash"),
        PowerAction::Stop => ("pg_ctl stop", "has shut down cleanly"),
        PowerAction::Start => ("pg_ctl start", "is accepting connections"),
        PowerAction::Restart => ("pg_ctl restart", "has stopped and started again"),
        // The lab can't tell a server that was frozen by hand from one that is slow.
        PowerAction::Freeze | PowerAction::Thaw => return None,
    };
    Some(ByHand::one_line(node, script, format!("{node} {effect}")))
}

fn node(command: &NodeCommand) -> Option<ByHand> {
    match command {
        NodeCommand::PowerAction(action, node) => power(*action, node),
        NodeCommand::PauseReplay(node) => Some(ByHand::sql(
            node,
            &["SELECT pg_wal_replay_pause()"],
            format!("replay on {node} is paused"),
        )),
        NodeCommand::ResumeReplay(node) => Some(ByHand::sql(
            node,
            &["SELECT pg_wal_replay_resume()"],
            format!("{node} is replaying again"),
        )),
        NodeCommand::Set {
            name,
            value,
            node: Some(node),
        } => Some(ByHand::setting(
            node,
            name,
            value,
            format!("{node} has loaded {name} = {value}"),
        )),
        NodeCommand::Set { node: None, .. }
        | NodeCommand::File { .. }
        | NodeCommand::Raise(_)
        | NodeCommand::Files(_) => None,
    }
}

/// How a standby reaches its upstream, by the variables of its shell.
fn conninfo(standby: &NodeName, upstream: &NodeName) -> String {
    let prefix = upstream.as_str().to_ascii_uppercase();
    format!("host=${prefix}_HOST port=${prefix}_PORT user={REPLICATION_ROLE} application_name={standby}")
}

/// Repoints a standby. Its slot was on its old upstream, so it continues without one.
fn follow(standby: &NodeName, upstream: &NodeName) -> ByHand {
    let repoint = format!("ALTER SYSTEM SET primary_conninfo = '{}'", conninfo(standby, upstream));
    let script = psql(&[&repoint, "ALTER SYSTEM RESET primary_slot_name", RELOAD]);
    ByHand::one_line(
        standby,
        script,
        format!("{standby} has loaded a primary_conninfo that points to {upstream}"),
    )
}

/// Rejoins a node by `pg_rewind`. That copies the settings of its source, with the name of the slot that the source had
/// as a standby, so `primary_slot_name` is cleared afterwards.
fn rewind(node: &NodeName, primary: &NodeName, model: Model) -> ByHand {
    let mut lines = vec![ShellLine::new(primary, "psql -c CHECKPOINT")];
    if model.node(node).is_some_and(|node| !node.is_down()) {
        lines.push(ShellLine::new(node, "pg_ctl stop"));
    }

    let source = format!("{} dbname=postgres", conninfo(node, primary));
    lines.extend([
        ShellLine::new(node, format!("pg_rewind -D $PGDATA -R --source-server \"{source}\"")),
        ShellLine::new(node, "echo \"primary_slot_name = ''\" >> $PGDATA/postgresql.auto.conf"),
        ShellLine::new(node, START_AS_STANDBY),
    ]);

    ByHand {
        lines,
        statements: Vec::new(),
        effect: format!("{node} is streaming from {primary}"),
    }
}
