//! Command syntax: one table for each family gives its help, its properties, its parser and its `Display`.

use std::ops::Range;

use crate::command::Command;
use crate::command::arguments::ArgumentError;

/// One verb of the table of commands.
#[derive(Debug)]
pub struct CommandSpec {
    /// The first word.
    pub verb: &'static str,
    /// The arguments, as help shows them.
    pub usage: &'static str,
    /// What the command does, in one sentence.
    pub help: &'static str,
    pub properties: VerbProperties,
    /// Reads the arguments. The error says what is wrong with them.
    pub(crate) parse: fn(&str) -> Result<Command, ArgumentError>,
}

/// What holds for every command with a verb. [`CommandFacts`](super::CommandFacts) has what depends on the arguments.
#[derive(Debug)]
pub struct VerbProperties {
    /// Whether it takes a server or a link down, or discards data. Only an obvious typing error is corrected to it.
    pub(crate) is_destructive: bool,
    /// Whether its whole result is a state that the screen draws: the rule, a node's state or role, a link's faults, or
    /// the watched rows. Any other command has a result that must be read.
    pub only_sets_drawn_state: bool,
    /// The position of the argument, from 0, at which the user's own SQL, script or value begins. A correction never
    /// changes that text, and someone who only watches the lab doesn't see it.
    pub free_text_from: Option<usize>,
    /// The words that the prompt offers for the arguments at these positions. Node names follow from the usage.
    pub(crate) keywords: &'static [(Range<usize>, &'static [&'static str])],
}

impl VerbProperties {
    /// What a row has unless it says otherwise.
    pub(crate) const DEFAULT: Self = Self {
        is_destructive: false,
        only_sets_drawn_state: false,
        free_text_from: None,
        keywords: &[],
    };

    /// The words that the prompt offers for the argument at this position.
    pub fn keywords_at(&self, position: usize) -> &'static [&'static str] {
        let found = self
            .keywords
            .iter()
            .find(|(positions, _)| positions.contains(&position));
        found.map_or(&[], |(_, words)| words)
    }
}

/// Generates `SPELLINGS` and `Display` of a family. A row has the verb, its usage, its help and any
/// [`VerbProperties`], and then its forms:
///
/// ```text
/// "rejoin" "NODE [rewind]" "rejoin a node"
///     with { keywords: &[(1..2, &["rewind"])] }:
///     [node] => Rejoin { node, method: None };
///     [node "rewind"] => Rejoin { node, method: Some(RejoinMethod::Rewind) };
/// ```
///
/// The table reads a form from left to right, and writes it from right to left: a variant without a form doesn't
/// compile. In a form a name stands for one word, and `(name..)` for the rest of the line, each by its type's
/// `Argument` and `Display`. `if` limits what is read, and is followed by the message for a value beyond the limit. If
/// no form fits, the error is that of the forms which read furthest.
///
/// A verb whose arguments are more than words names its parser with `by`. The arms under `display` write its variants.
macro_rules! spellings {
    (
        $family:ident;
        $($verb:literal $usage:literal $help:literal $(with { $($property:ident: $value:expr),* $(,)? })? $(by $parser:tt)?:
            $([$($part:tt)*] $(if $limit:expr, $beyond_limit:literal)? => $variant:ident $(($($fields:tt)*))? $({$($named:tt)*})?;)*
        )*
        $(display { $($pattern:pat => ($($format:tt)*),)* })?
    ) => {
        pub(crate) const SPELLINGS: &[$crate::command::CommandSpec] = &[$($crate::command::CommandSpec {
            verb: $verb,
            usage: $usage,
            help: $help,
            properties: $crate::command::VerbProperties {
                $($($property: $value,)*)?
                ..$crate::command::VerbProperties::DEFAULT
            },
            parse: |text| {
                use $crate::command::arguments;
                let forms: &[arguments::Form<$family>] = &[
                    $(|text| {
                        let words = arguments::ArgCursor(text);
                        $(spellings!(read words $part);)*
                        words.require_end()?;
                        $(arguments::require($limit, $beyond_limit)?;)?
                        Ok($family::$variant $(($($fields)*))? $({$($named)*})?)
                    },)*
                    $($parser)?
                ];
                arguments::parse_first_form(forms, text).map($family::into)
            },
        }),*];

        impl std::fmt::Display for $family {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                match self {
                    $($(Self::$variant $(($($fields)*))? $({$($named)*})? => {
                        f.write_str($verb)?;
                        $(write!(f, " {}", spellings!(value $part))?;)*
                        Ok(())
                    })*)*
                    $($($pattern => write!(f, $($format)*),)*)?
                }
            }
        }
    };
    (read $words:ident $word:literal) => { let $words = $words.skip_keyword($word)?; };
    (read $words:ident ($name:ident..)) => { let ($name, $words) = $words.parse_remainder()?; };
    (read $words:ident $name:ident) => { let ($name, $words) = $words.parse_next_word()?; };
    (value ($name:ident..)) => { $name };
    (value $part:tt) => { $part };
}
pub(crate) use spellings;
