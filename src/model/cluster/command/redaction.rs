//! Commands without the text that their user has written.

use super::{Command, LabCommand, NodeCommand, ShellCommand, SubscriptionCommand, WatchCommand};

impl Command {
    /// The command without its SQL, script, value or line, for someone who may see what was done but not what was typed.
    pub fn without_free_text(&self) -> String {
        let text = self.to_string();
        let words: Vec<&str> = text.split(' ').take(self.words_before_free_text()).collect();
        words.join(" ")
    }

    /// `usize::MAX` if it has no free text. There are no wildcards here, so that a new command can't be overlooked.
    fn words_before_free_text(&self) -> usize {
        match self {
            Self::Watch(WatchCommand::Query(_)) | Self::Subscriptions(SubscriptionCommand::Ddl(_)) => 1,

            Self::Lab(LabCommand::Sql(_))
            | Self::Node(NodeCommand::Set { .. } | NodeCommand::File { .. })
            | Self::Shell(ShellCommand::Run { .. })
            | Self::Exam(_) => 2,

            Self::Aimed(_) => self.split_group().1.words_before_free_text(),

            Self::Watch(WatchCommand::Off)
            | Self::Lab(LabCommand::Heartbeat(_) | LabCommand::Verify | LabCommand::Reset)
            | Self::Node(
                NodeCommand::PowerAction(..)
                | NodeCommand::Raise(_)
                | NodeCommand::PauseReplay(_)
                | NodeCommand::ResumeReplay(_)
                | NodeCommand::Files(_),
            )
            | Self::Subscriptions(
                SubscriptionCommand::Reconnect
                | SubscriptionCommand::Skip { .. }
                | SubscriptionCommand::ConflictPolicy(_)
                | SubscriptionCommand::Join { .. }
                | SubscriptionCommand::Leave(_)
                | SubscriptionCommand::DisableOnError(_),
            )
            | Self::Rule(_)
            | Self::Workload(_)
            | Self::Handover(_)
            | Self::Member(_)
            | Self::Restore(_)
            | Self::Link(_)
            | Self::Archive(_)
            | Self::SharedRows(_)
            | Self::Region(_)
            | Self::Compare(_)
            | Self::Trace(_)
            | Self::Why(_)
            | Self::Patroni(_) => usize::MAX,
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
