//! Commands without the text that their user has written.

use super::Command;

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
