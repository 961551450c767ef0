//! The language of a course, and the direction of its text.

use std::fmt;
use std::str::FromStr;

/// Languages that are written from right to left, unless the tag names another script.
const RIGHT_TO_LEFT: [&str; 11] = ["ar", "ckb", "dv", "fa", "he", "ks", "ps", "sd", "ug", "ur", "yi"];
const RIGHT_TO_LEFT_SCRIPTS: [&str; 6] = ["adlm", "arab", "hebr", "nkoo", "syrc", "thaa"];

/// A language tag as in HTML (BCP 47): `en`, `pt-BR`, `az-Arab`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Language(String);

impl Language {
    pub fn is_right_to_left(&self) -> bool {
        let tag = self.0.to_ascii_lowercase();
        let mut subtags = tag.split('-');
        let language = subtags.next().unwrap_or_default();
        match subtags.next().filter(|script| script.len() == 4) {
            Some(script) => RIGHT_TO_LEFT_SCRIPTS.contains(&script),
            None => RIGHT_TO_LEFT.contains(&language),
        }
    }
}

impl Default for Language {
    fn default() -> Self {
        Self("en".to_owned())
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for Language {
    type Err = String;

    /// Also accepts a locale's spelling, `pt_BR`.
    fn from_str(text: &str) -> Result<Self, String> {
        let tag = text.trim().replace('_', "-");
        let mut subtags = tag.split('-');
        let is_language = |s: &str| (2..=3).contains(&s.len()) && s.bytes().all(|b| b.is_ascii_alphabetic());
        let is_subtag = |s: &str| (1..=8).contains(&s.len()) && s.bytes().all(|b| b.is_ascii_alphanumeric());
        if subtags.next().is_some_and(is_language) && subtags.all(is_subtag) {
            Ok(Self(tag))
        } else {
            Err(format!(
                "`{text:.40}` is not a language tag; write one like \"de\", \"ar\" or \"pt-BR\""
            ))
        }
    }
}
