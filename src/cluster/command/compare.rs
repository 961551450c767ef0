//! The command `compare`.

use replab_data::work::comparison::ComparisonSubject;

use crate::command::arguments::{ArgCursor, ArgumentError};
use crate::command::facts::{CommandFacts, CommandScope};
use crate::command::syntax::spellings;

/// Measures all alternatives of this subject in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompareCommand(pub ComparisonSubject);

spellings! {
    CompareCommand;
    "compare" "reads | statements | wal | rules | regions" "measure side by side. reads: from one server, two and \
         three; statements: 100 rows written and read in different ways over links of 0, 10 and 80 ms; wal: what \
         replication sends for 1,000 rows; rules: what each rule costs and protects; regions: how long clients in \
         each region wait" by parse_subject:
    display {
        Self(subject) => ("compare {subject}"),
    }
}

fn parse_subject(args: &str) -> Result<CompareCommand, ArgumentError> {
    let (subject, _) = ArgCursor(args).parse_remainder()?;
    Ok(CompareCommand(subject))
}

impl CompareCommand {
    pub(crate) fn facts(self) -> CommandFacts {
        let tries_rules = self.0 == ComparisonSubject::Rules;
        let scope = if self.0 == ComparisonSubject::Regions {
            CommandScope::Lab
        } else {
            CommandScope::Group
        };

        CommandFacts {
            scope,
            uses_subscriptions: tries_rules || self.0 == ComparisonSubject::Regions,
            configures: tries_rules,
            cuts_links: tries_rules,
            ..CommandFacts::default()
        }
    }
}
