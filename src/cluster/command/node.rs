//! The commands for one node: its processes, replay and settings.

use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::text::{is_setting_name, quote_input};

use crate::command::Command;
use crate::command::arguments::{ArgCursor, ArgumentError};
use crate::command::config_line::{
    ConfigFile, UPSTREAM, conninfo_node, parse_conf_assignment, unquoted, validate_config_line,
};
use crate::command::facts::{CommandFacts, CommandScope, NodeScope, PrimaryEffect, ProcessEffect};
use crate::command::syntax::spellings;

impl Command {
    /// The command that does this to a node.
    pub fn power(action: PowerAction, node: NodeName) -> Self {
        NodeCommand::PowerAction(action, node).into()
    }
}

/// A command for one node.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeCommand {
    PowerAction(PowerAction, NodeName),
    Raise(NodeName),
    PauseReplay(NodeName),
    ResumeReplay(NodeName),
    Set {
        name: String,
        value: String,
        node: Option<NodeName>,
    },
    File {
        node: NodeName,
        file: ConfigFile,
        line: String,
    },
    Files(NodeName),
}

spellings! {
    NodeCommand;
    "kill" "NODE" "SIGKILL every process of a node, as a crash would"
        with { is_destructive: true, only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Kill, node);
    "stop" "NODE" "shut a node down cleanly (fast)"
        with { is_destructive: true, only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Stop, node);
    "start" "NODE" "start a node that is down"
        with { only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Start, node);
    "restart" "NODE" "restart a node cleanly, as some settings require"
        with { only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Restart, node);
    "freeze" "NODE" "freeze every process of a node: connected, but silent"
        with { is_destructive: true, only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Freeze, node);
    "thaw" "NODE" "resume a frozen node"
        with { only_sets_drawn_state: true }:
        [node] => PowerAction(PowerAction::Thaw, node);
    "raise" "NODE" "raise a standby's settings that must not be lower than its primary's (max_connections and four \
         more), and restart it":
        [node] => Raise(node);
    "replay" "pause NODE | resume NODE" "pause or resume replay on a standby (it keeps receiving WAL)"
        with { only_sets_drawn_state: true, keywords: &[(0..1, &["pause", "resume"])] }:
        ["pause" node] => PauseReplay(node);
        ["resume" node] => ResumeReplay(node);
    "set" "NAME VALUE [on NODE]" "change a setting that only needs a reload, on one node or on all"
        with { free_text_from: Some(1) } by parse_set:
    "files" "NODE" "show which lines of a server's files differ from PostgreSQL's defaults, and what each means":
        [node] => Files(node);
    "file" "NODE postgresql.conf SETTING = VALUE | NODE pg_hba.conf LINE | NODE standby.signal" "write a line into a server's file by hand; it is read when the server starts. In primary_conninfo {to NODE} is the address of a node"
        with { free_text_from: Some(1) } by parse_file_command:
    display {
        Self::Set { name, value, node: Some(node) } => ("set {name} '{value}' on {node}"),
        Self::Set { name, value, node: None } => ("set {name} '{value}'"),
        Self::File { node, file: file @ ConfigFile::StandbySignal, .. } => ("file {node} {}", file.file_name()),
        Self::File { node, file, line } => ("file {node} {} {line}", file.file_name()),
    }
}

impl NodeCommand {
    pub fn facts(&self) -> CommandFacts {
        let observed_on = NodeScope::TargetAndUpstream;
        match self {
            Self::PowerAction(PowerAction::Kill | PowerAction::Stop, n) => CommandFacts {
                observed_on,
                ..CommandFacts::with_process_effect(ProcessEffect::Terminates, n)
            },
            Self::PowerAction(PowerAction::Start | PowerAction::Restart, n) => CommandFacts {
                observed_on,
                primary_effect: PrimaryEffect::Uncertain,
                ..CommandFacts::with_process_effect(ProcessEffect::Starts, n)
            },
            Self::PowerAction(PowerAction::Freeze, n) => CommandFacts::with_process_effect(ProcessEffect::Freezes, n),
            Self::PowerAction(PowerAction::Thaw, n) => CommandFacts {
                observed_on,
                ..CommandFacts::with_process_effect(ProcessEffect::Thaws, n)
            },
            Self::Raise(n) => CommandFacts {
                observed_on,
                ..CommandFacts::with_process_effect(ProcessEffect::Starts, n)
            },
            Self::PauseReplay(n) | Self::ResumeReplay(n) => CommandFacts {
                validated_against: NodeScope::Named,
                observed_on: NodeScope::Named,
                ..CommandFacts::naming_nodes(&[n])
            },
            Self::Set { node, .. } => {
                let scope = if node.is_none() {
                    CommandScope::EachGroup
                } else {
                    CommandScope::Group
                };
                CommandFacts {
                    configures: true,
                    scope,
                    ..CommandFacts::naming_nodes(&Vec::from_iter(node))
                }
            }
            Self::Files(n) => CommandFacts {
                read_only: true,
                ..CommandFacts::naming_nodes(&[n])
            },
            Self::File { node, line, .. } => {
                let names = std::iter::once(node.clone()).chain(conninfo_node(line)).collect();
                CommandFacts {
                    names,
                    ..CommandFacts::default()
                }
            }
        }
    }
}

/// When a server applies the new value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingContext {
    /// When it starts.
    Start,
    /// At a reload, while it runs.
    Reload,
}

impl Command {
    /// The setting that it changes, the new value, and when the server applies it.
    pub fn changed_setting(&self) -> Option<(&str, &str, SettingContext)> {
        if let Self::Node(NodeCommand::Set { name, value, .. }) = self {
            return Some((name, value, SettingContext::Reload));
        }

        let Self::Node(NodeCommand::File {
            file: ConfigFile::Settings,
            line,
            ..
        }) = self
        else {
            return None;
        };

        // `primary_conninfo` has a check of its own: `validate_config_line`.
        parse_conf_assignment(line)
            .filter(|(name, _)| *name != UPSTREAM)
            .map(|(name, value)| (name, value, SettingContext::Start))
    }
}

fn parse_set(args: &str) -> Result<NodeCommand, ArgumentError> {
    let Some((name, rest)) = args.split_once(|c: char| c.is_whitespace() || c == '=') else {
        return Err("the value is missing".to_owned().into());
    };
    if !is_setting_name(name) {
        return Err(format!("{} is not the name of a setting", quote_input(name)).into());
    }

    let rest = rest.trim().trim_start_matches('=').trim();
    let (value, node) = if let Some((value, node)) = rest.rsplit_once(" on ")
        && let Ok(node) = NodeName::parse_reference(node)
    {
        (value.trim(), Some(node))
    } else {
        (rest, None)
    };

    Ok(NodeCommand::Set {
        name: name.to_ascii_lowercase(),
        value: unquoted(value).to_owned(),
        node,
    })
}

fn parse_file_command(args: &str) -> Result<NodeCommand, ArgumentError> {
    let (node, rest) = ArgCursor(args).parse_next_word()?;
    let (name, ArgCursor(line)): (String, _) = rest.parse_next_word()?;
    let Some(file) = ConfigFile::ALL.into_iter().find(|known| known.file_name() == name) else {
        let known = ConfigFile::ALL.map(ConfigFile::file_name).join(", ");
        return Err(format!("{} is not one of {known}", quote_input(&name)).into());
    };

    validate_config_line(file, line)?;
    Ok(NodeCommand::File {
        node,
        file,
        line: line.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_command_rejects_unsafe_lines() {
        let accepted = [
            "s1 standby.signal",
            "p pg_hba.conf host replication all all scram-sha-256",
            "p pg_hba.conf local all all reject",
            "p postgresql.conf synchronous_standby_names = 'first 1 (standby1)'",
            "p postgresql.conf work_mem = 8MB",
            "s1 postgresql.conf primary_conninfo = 'application_name=a host=smk port=5432 user=postgres password=postgres'",
            "s1 postgresql.conf primary_conninfo = '{to p} application_name=a'",
        ];

        for line in accepted {
            let command = parse_file_command(line).unwrap_or_else(|why| panic!("{line}: {why:?}"));
            assert_eq!(command.to_string(), format!("file {line}"));
        }

        let refused = [
            "p",
            "p standby.signal yes",
            "p recovery.signal",
            "p ../pg_hba.conf host all all all md5",
            "p pg_hba.conf",
            "p pg_hba.conf host all all all trust",
            "p pg_hba.conf host all all all md5 # trust",
            "p pg_hba.conf include /etc/passwd all md5",
            "p pg_hba.conf host @/etc/passwd all all md5",
            "p postgresql.conf include '/etc/passwd'",
            "p postgresql.conf work_mem = '8MB' extra'",
            "s1 postgresql.conf primary_conninfo = 'host=10.0.0.9'",
            "s1 postgresql.conf primary_conninfo = 'host=db.example.org'",
            "s1 postgresql.conf primary_conninfo = 'service=x'",
            "s1 postgresql.conf primary_conninfo = '{to p} passfile=/etc/passwd'",
        ];
        for line in refused {
            assert!(parse_file_command(line).is_err(), "{line} is accepted");
        }

        let setting = |line| {
            Command::from(parse_file_command(line).unwrap())
                .changed_setting()
                .map(|(name, value, when)| format!("{name} {value} {when:?}"))
        };

        assert_eq!(
            setting("p postgresql.conf archive_command = 'rm'").unwrap(),
            "archive_command rm Start"
        );
        let to = parse_file_command("s1 postgresql.conf primary_conninfo = '{to p}'").unwrap();
        assert_eq!(to.facts().names, ["s1".parse().unwrap(), "p".parse().unwrap()]);
    }
}
