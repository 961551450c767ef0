//! The glossary terms, parsed from docs/reference/glossary.md.

/// The file: headings, and a line for each word.
pub const TEXT: &str = include_str!("../docs/reference/glossary.md");

/// A word, or a few that belong together.
#[derive(Debug)]
pub struct Term {
    /// Its heading.
    pub group: &'static str,
    /// As it is on the screen.
    pub word: &'static str,
    /// Short sentences, in markdown.
    pub meaning: &'static str,
}

impl Term {
    /// Whether a search for this, in lower case, finds it.
    pub(crate) fn matches(&self, query: &str) -> bool {
        format!("{} {} {}", self.word, self.meaning, self.group)
            .to_lowercase()
            .contains(query)
    }
}

/// All words, in the file's order.
pub fn terms() -> impl Iterator<Item = Term> {
    let mut group = "";
    TEXT.lines().filter_map(move |line| {
        group = line.strip_prefix("## ").unwrap_or(group);
        let (word, meaning) = line.strip_prefix("- **")?.split_once("**: ")?;
        Some(Term { group, word, meaning })
    })
}
