//! The editions of the built-in lessons, in this release and all earlier ones. Each is parsed when it is first needed.

use std::collections::HashSet;
use std::sync::{LazyLock, OnceLock};

use replab_scenario::released;

use crate::edition::LessonEdition;

struct File {
    name: &'static str,
    title: Option<&'static str>,
    text: &'static str,
    parsed: OnceLock<Option<LessonEdition>>,
}

/// The newest come first.
static FILES: LazyLock<Vec<File>> = LazyLock::new(|| {
    let mut seen = HashSet::new();
    released::current_and_released()
        .filter(|(_, text)| seen.insert(*text))
        .map(|(name, text)| File {
            name,
            title: text
                .lines()
                .find_map(|line| line.strip_prefix("title = \"")?.strip_suffix('"')),
            text,
            parsed: OnceLock::new(),
        })
        .collect()
});

impl File {
    fn edition(&self) -> Option<&LessonEdition> {
        self.parsed
            .get_or_init(|| LessonEdition::built_in(self.name, self.text))
            .as_ref()
    }
}

pub(super) fn editions_titled(title: &str) -> impl Iterator<Item = &'static LessonEdition> {
    FILES
        .iter()
        .filter(move |file| file.title == Some(title))
        .filter_map(File::edition)
}

/// Today's edition comes first.
pub(super) fn editions_named(name: &str) -> impl Iterator<Item = &'static LessonEdition> {
    FILES
        .iter()
        .filter(move |file| file.name == name)
        .filter_map(File::edition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_title_can_be_read_without_parsing_its_file() {
        for file in FILES.iter() {
            assert!(
                file.title.is_some_and(|title| !title.contains(['"', '\\'])),
                "{}",
                file.name
            );
        }
    }
}
