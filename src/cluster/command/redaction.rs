//! Commands without the text that their user has written.

use replab_data::action::Sql;

use super::config_line::ConfigFile;
use super::{Command, ExamCommand, LabCommand, NodeCommand, ShellCommand, SubscriptionCommand, WatchCommand};

/// What the user has written in a command.
#[derive(Debug)]
pub enum FreeText<'a> {
    /// SQL, a script or a setting's value, which may be any text.
    Any(&'a mut String),
    /// A line of `postgresql.conf`. The command is only valid while the line is.
    SettingsLine(&'a mut String),
    /// The keywords and values of a connection string.
    Conninfo(&'a mut [(String, String)]),
}

impl Command {
    /// The command without its SQL, script, value or line, for someone who may see what was done but not what was typed.
    pub fn without_free_text(&self) -> String {
        let text = self.to_string();
        let spec = self.spec();
        // The `off` of `watch off` is a form of the usage, not the user's text.
        let is_fixed_form = spec
            .usage
            .split(" | ")
            .any(|form| text == format!("{} {form}", spec.verb));

        match spec.properties.free_text_from {
            Some(position) if !is_fixed_form => text.split(' ').take(1 + position).collect::<Vec<_>>().join(" "),
            _ => text,
        }
    }

    /// The part of it that may have a password.
    pub fn free_text_mut(&mut self) -> Option<FreeText<'_>> {
        match self {
            Self::Lab(LabCommand::Sql(Sql { text, .. }))
            | Self::Shell(ShellCommand::Run { script: text, .. })
            | Self::Watch(WatchCommand::Query(text))
            | Self::Subscriptions(SubscriptionCommand::Ddl(text))
            | Self::Node(NodeCommand::Set { value: text, .. }) => Some(FreeText::Any(text)),
            Self::Node(NodeCommand::File {
                file: ConfigFile::Settings,
                line,
                ..
            }) => Some(FreeText::SettingsLine(line)),
            Self::Exam(ExamCommand(_, conninfo)) => Some(FreeText::Conninfo(conninfo)),
            Self::Rule(_)
            | Self::Workload(_)
            | Self::Node(_)
            | Self::Handover(_)
            | Self::Member(_)
            | Self::Restore(_)
            | Self::Link(_)
            | Self::Archive(_)
            | Self::Watch(_)
            | Self::SharedRows(_)
            | Self::Subscriptions(_)
            | Self::Region(_)
            | Self::Compare(_)
            | Self::Trace(_)
            | Self::Why(_)
            | Self::Patroni(_)
            | Self::Lab(_)
            | Self::Aimed(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_text_is_left_out() {
        for (typed, expected) in [
            ("sql p SELECT 'private'", "sql p"),
            ("watch SELECT 'private'", "watch"),
            ("ddl CREATE TABLE private ()", "ddl"),
            ("shell s1 echo private", "shell s1"),
            ("set application_name private", "set application_name"),
            ("set application_name private in a", "set application_name"),
            ("watch off", "watch off"),
            ("sync off in a", "sync off in a"),
            ("kill p", "kill p"),
        ] {
            let command: Command = typed.parse().expect("it is valid");
            assert_eq!(command.without_free_text(), expected);
        }
    }
}
