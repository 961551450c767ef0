//! `exam`: the shop, a script that ships with the lab, runs one trial with a connection string.

use crate::basics::text::quote_input;
use crate::commands::CommandOrigin;
use crate::commands::arguments::{ArgCursor, ArgumentError, require};
use crate::commands::checks::{require_primary, require_stable_topology};
use crate::commands::facts::{CommandFacts, CommandScope};
use crate::commands::handler::{CommandHandler, Started, ValidationResult};
use crate::commands::syntax::spellings;
use crate::lab::messages::Effect;
use crate::work::exam::{Grade, Trial};
use crate::{Model, ModelMut, NodeName};

/// The host name that always leads to the current primary, as a name in DNS would.
pub const PRIMARY_HOST: &str = "primary";
/// The libpq keywords that the shop accepts. Others would let a lesson's file lead psql to servers and files that
/// aren't the lab's.
const KEYWORDS: [&str; 7] = [
    "host",
    "target_session_attrs",
    "connect_timeout",
    "tcp_user_timeout",
    "keepalives_idle",
    "keepalives_interval",
    "keepalives_count",
];

/// A trial, and the keywords and values of the shop's connection string.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExamCommand(pub Trial, pub Vec<(String, String)>);

spellings! {
    ExamCommand;
    "exam" "TRIAL host=HOST,... [KEYWORD=VALUE...]" "the shop, a script with psql, runs a trial of `replab exam` with this connection string. A host is a node, or primary" by parse:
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
                "{} is not KEYWORD=VALUE, of letters, digits, `_`, `-` and commas",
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

fn validate_conninfo_option(keyword: &str, value: &str) -> ValidationResult {
    const ROLES: [&str; 6] = ["any", "read-write", "read-only", "primary", "standby", "prefer-standby"];
    match keyword {
        "target_session_attrs" if !ROLES.contains(&value) => Err(format!("{keyword} is one of {}", ROLES.join(", "))),
        "host" | "target_session_attrs" => Ok(()),
        _ if KEYWORDS.contains(&keyword) => value
            .parse::<u32>()
            .map(drop)
            .map_err(|_| format!("{keyword} is a number without a unit")),
        _ => Err(format!(
            "the shop doesn't accept {keyword}. Valid keywords: {}",
            KEYWORDS.join(", ")
        )),
    }
}

impl ExamCommand {
    fn conninfo_hosts(&self) -> impl Iterator<Item = &str> {
        self.1
            .iter()
            .filter(|(keyword, _)| keyword == "host")
            .flat_map(|(_, hosts)| hosts.split(','))
    }

    pub(super) fn facts(&self) -> CommandFacts {
        CommandFacts {
            scope: CommandScope::Lab,
            cuts_links: self.0 == Trial::Cut,
            needs_engine: true,
            ..CommandFacts::default()
        }
    }
}

impl CommandHandler for ExamCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        for (keyword, value) in &self.1 {
            validate_conninfo_option(keyword, value)?;
        }

        let known: Vec<&str> = model.node_names().map(NodeName::as_str).chain([PRIMARY_HOST]).collect();
        if let Some(host) = self.conninfo_hosts().find(|host| !known.contains(host)) {
            return Err(format!("there is no host `{host}`. Valid hosts: {}", known.join(", ")));
        }
        if let Some((trial, Grade::Running, _)) = model.shared.exam {
            return Err(format!("`exam {trial}` is in progress"));
        }
        if !model.faults().is_empty() {
            return Err("the cluster has a fault: `heal` first".to_owned());
        }

        require_stable_topology(model)?;
        require_primary(model.primary_node())
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        model.shared.exam = Some((self.0, Grade::Running, "the shop starts".to_owned()));
        model.shared.shop = None;
        Ok(Started::Immediate(
            self.to_string(),
            vec![Effect::Exam(self.0, self.1.clone())],
        ))
    }
}
