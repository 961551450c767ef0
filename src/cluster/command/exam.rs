//! The command `exam`, and the connection strings that it accepts.

use replab_data::text::quote_input;
use replab_data::work::exam::Trial;

use crate::command::arguments::{ArgCursor, ArgumentError, require};
use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::syntax::spellings;

/// The host name that always leads to the current primary, as a name in DNS would.
pub const PRIMARY_HOST: &str = "primary";

/// A trial, and the keywords and values of the shop's connection string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExamCommand(pub Trial, pub Vec<(String, String)>);

spellings! {
    ExamCommand;
    "exam" "TRIAL host=HOST,... [KEYWORD=VALUE...]" "run a `replab exam` trial on the shop (a psql script) with this connection string. Each host is a node name or `primary`"
        with { free_text_from: Some(1) } by parse:
    display {
        Self(trial, pairs) => ("exam {trial} {}", pairs.iter().map(|(k, v)| format!("{k}={v}")).collect::<Vec<_>>().join(" ")),
    }
}

fn parse(text: &str) -> Result<ExamCommand, ArgumentError> {
    let (trial, rest) = ArgCursor(text).parse_next_word()?;
    let is_plain =
        |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-,".contains(c));
    let mut pairs = Vec::new();
    for word in rest.0.split_whitespace() {
        let pair = word
            .split_once('=')
            .filter(|(keyword, value)| is_plain(keyword) && is_plain(value));
        let (keyword, value) = pair.ok_or_else(|| {
            format!(
                "{} is not KEYWORD=VALUE; use only letters, digits, `_`, `-` and commas",
                quote_input(word)
            )
        })?;
        pairs.push((keyword.to_owned(), value.to_owned()));
    }

    let command = ExamCommand(trial, pairs);
    require(
        command.conninfo_hosts().next().is_some(),
        "the connection string has no host=",
    )?;
    Ok(command)
}

impl ExamCommand {
    pub fn conninfo_hosts(&self) -> impl Iterator<Item = &str> {
        self.1
            .iter()
            .filter(|(keyword, _)| keyword == "host")
            .flat_map(|(_, hosts)| hosts.split(','))
    }

    pub(crate) fn facts(&self) -> CommandFacts {
        CommandFacts {
            scope: CommandScope::Lab,
            cuts_links: self.0 == Trial::Cut,
            needs_engine: true,
            ..CommandFacts::default()
        }
    }
}
