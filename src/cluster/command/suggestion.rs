//! Guesses what was meant by an unknown word, from its meaning or its spelling.

use crate::command::all_command_specs;

/// Rows of words that people try, each with what replab calls the same thing. They are suggested, but never accepted.
pub type Synonyms = [(&'static [&'static str], &'static str)];

const VERB_SYNONYMS: &Synonyms = &[
    (&["revive", "recover", "boot"], "start"),
    (&["reboot"], "restart"),
    (&["crash"], "kill"),
    (&["shutdown"], "stop"),
    (&["hang", "suspend"], "freeze"),
    (&["unfreeze", "wake"], "thaw"),
    (&["partition", "disconnect"], "cut"),
    (&["repair", "fix", "uncut", "connect"], "heal"),
    (&["delay", "latency", "lag"], "slow"),
    (&["failback", "rewind", "pg_rewind"], "rejoin"),
    (&["pg_promote"], "promote"),
    (&["pg_basebackup"], "add"),
    (&["insert"], "write"),
    (&["check"], "verify"),
    (&["async"], "sync off"),
    (&["first", "synchronous_standby_names"], "sync first …"),
    (&["any", "quorum"], "sync any …"),
    (&["select", "alter", "create", "update", "show", "psql"], "sql NODE …"),
];

/// What replab calls `word`, in the order of the table.
pub fn meanings_of(word: &str, synonyms: &'static Synonyms) -> impl Iterator<Item = &'static str> {
    synonyms
        .iter()
        .filter(move |(words, _)| words.iter().any(|known| known.eq_ignore_ascii_case(word)))
        .map(|(_, meaning)| *meaning)
}

/// The candidate that is most similar to `word`, if it is close enough to be a typing error. Case is ignored.
pub fn closest_spelling<'a>(word: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let word = format!("{word:.40}").to_lowercase();
    let (distance, closest) = candidates
        .map(|candidate| (strsim::osa_distance(&word, &candidate.to_lowercase()), candidate))
        .min()?;
    let max_distance = 1 + closest.len() / 4;
    (distance <= max_distance).then_some(closest)
}

pub(super) fn suggest_verb(word: &str) -> Option<&'static str> {
    let word = format!("{:.40}", word.trim_matches(':')).to_lowercase();
    if let Some(meaning) = meanings_of(&word, VERB_SYNONYMS).next() {
        return Some(meaning);
    }

    // A different first letter usually means a different word, or even the opposite, as in "unthrottle".
    let first_letter = word.chars().next()?;
    let candidates = all_command_specs()
        .filter(|spec| spec.verb.starts_with(first_letter))
        .filter(|spec| !spec.properties.is_destructive || is_obvious_typo(&word, spec.verb))
        .map(|spec| spec.verb);
    closest_spelling(&word, candidates)
}

/// Whether the two differ only by doubled letters, two swapped letters or a letter at the end. Any other edit easily
/// gives a real word, such as "remote" for `remove`, or "rest" for `reset`.
fn is_obvious_typo(word: &str, verb: &str) -> bool {
    let word = without_doubled_letters(word);
    let verb = without_doubled_letters(verb);
    let is_swap = word.len() == verb.len() && strsim::levenshtein(&word, &verb) == 2;
    let differs_at_end = word.starts_with(&verb) || verb.starts_with(&word);
    strsim::osa_distance(&word, &verb) <= 1 && (is_swap || differs_at_end)
}

fn without_doubled_letters(word: &str) -> String {
    let mut letters: Vec<char> = word.chars().collect();
    letters.dedup();
    letters.into_iter().collect()
}
