//! Command syntax: one table for each family gives its help, its parser and its `Display`.

use std::str::FromStr;

use crate::model::commands::Command;

/// One verb of the table of commands.
#[derive(Debug)]
pub struct CommandSpec {
    /// The first word.
    pub verb: &'static str,
    /// The arguments, as help shows them.
    pub usage: &'static str,
    /// What the command does, in one sentence.
    pub help: &'static str,
    /// Reads the arguments; None if the verb doesn't take them.
    pub(super) parse: fn(&str) -> Option<Command>,
}

/// Generates `SPELLINGS` and `Display` of a family. A row has the verb, its usage and its help, and then its forms:
///
/// ```text
/// "rejoin" "NODE [rewind]" "rejoin a node":
///     [node] => Rejoin { node, method: None };
///     [node "rewind"] => Rejoin { node, method: Some(RejoinMethod::Rewind) };
/// ```
///
/// The table reads a form from left to right, and writes it from right to left: a variant without a form doesn't compile. In a form a
/// name stands for one word, and `(name..)` for the rest of the line, each by its type's `FromStr` and `Display`. `if` limits what is read.
///
/// A verb whose arguments are more than words names its parser with `by`. The arms under `display` write its variants.
macro_rules! spellings {
    (
        $family:ident;
        $($verb:literal $usage:literal $help:literal $(by $parser:tt)?:
            $([$($part:tt)*] $(if $limit:expr)? => $variant:ident $(($($fields:tt)*))? $({$($named:tt)*})?;)*
        )*
        $(display { $($pattern:pat => ($($format:tt)*),)* })?
    ) => {
        pub(super) const SPELLINGS: &[$crate::model::commands::CommandSpec] = &[$($crate::model::commands::CommandSpec {
            verb: $verb,
            usage: $usage,
            help: $help,
            parse: |text| None$(.or_else(|| {
                let words = $crate::model::commands::syntax::ArgCursor(text);
                $(spellings!(read words $part);)*
                let is_read = words.0.is_empty() $(&& $limit)?;
                is_read.then(|| $family::$variant $(($($fields)*))? $({$($named)*})?)
            }))*$(.or_else(|| $parser(text)))?.map($family::into),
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
pub(super) use spellings;

/// The arguments that aren't read yet, without whitespace around them.
pub(super) struct ArgCursor<'a>(pub &'a str);

impl ArgCursor<'_> {
    pub fn parse_next_word<T: FromStr>(self) -> Option<(T, Self)> {
        let (word, rest) = self.0.split_once(char::is_whitespace).unwrap_or((self.0, ""));
        Some((ArgCursor(word).parse_remainder()?.0, Self(rest.trim_start())))
    }

    pub fn skip_keyword(self, keyword: &str) -> Option<Self> {
        self.parse_next_word::<String>().filter(|(word, _)| word == keyword).map(|(_, rest)| rest)
    }

    pub fn parse_remainder<T: FromStr>(self) -> Option<(T, Self)> {
        Some((self.0.parse().ok().filter(|_| !self.0.is_empty())?, Self("")))
    }
}
