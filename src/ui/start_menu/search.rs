//! The start screen's search through the lessons' titles, summaries and texts.

use std::cmp::Reverse;

use replab_model::lessons::script::{Script, Step, StepKind};

use super::MenuEntry;

mod error_topics;

/// What people search for, and what the lessons call it. Longer phrases come first.
const SYNONYMS: [(&[&str], &str); 8] = [
    (&["how to", "how do i", "how can i"], ""),
    (
        &[
            "primary comes back",
            "primary came back",
            "primary returns",
            "master comes back",
        ],
        "primary rejoin",
    ),
    (
        &["master slave", "master and slave", "master replica"],
        "leader follower",
    ),
    (&["slave", "slaves", "secondary"], "standby"),
    (&["failback", "fail back"], "rejoin"),
    (&["high availability", "ha"], "failover"),
    (
        &["insert hangs", "update hangs", "write hangs", "writes hang"],
        "commits hang",
    ),
    (&["last write wins", "lww"], "last writer wins"),
];

/// The searchable words of a lesson.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LessonText {
    headings: String,
    body: String,
}

impl LessonText {
    /// A match must not give away a cause or an answer. An exercise or a student's copy therefore contributes only the
    /// texts up to its first question or task, and none of the commands that prepare the fault.
    pub fn of(script: &Script) -> Self {
        let is_task = |step: &Step| matches!(step.kind, StepKind::Task(_));
        let has_secrets = script.is_student_copy || script.steps.iter().any(is_task);

        let mut text = Self::default();
        for step in &script.steps {
            match &step.kind {
                StepKind::Ask(_) if has_secrets => break,
                StepKind::Ask(question) => {
                    text.add(&question.text);
                    text.add(&question.why);
                }
                StepKind::Task(markdown) => {
                    text.add(markdown);
                    break;
                }
                StepKind::Say(markdown) | StepKind::Observe(markdown) => text.add(markdown),
                _ => {}
            }
        }
        text
    }

    fn add(&mut self, markdown: &str) {
        self.body += &normalize(markdown);
        if let Some(heading) = markdown.lines().next()
            && heading.starts_with('#')
        {
            self.headings += &normalize(heading);
        }
    }
}

/// The words in lower case, each with a space before it. "pg.hba" thus finds `pg_hba.conf`, and "multi master" finds
/// "multi-master".
fn normalize(text: &str) -> String {
    let mut normalized = String::new();
    for word in text.to_lowercase().split(|c: char| !c.is_alphanumeric()) {
        if !word.is_empty() {
            normalized.push(' ');
            normalized.push_str(word);
        }
    }
    normalized
}

/// How well an entry matches. The fields are compared in order, and more is better. The *label* is what the list
/// shows: the number, title, summary and part.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Relevance {
    /// Where the whole query was found, from the title down to the text.
    places: [bool; 6],
    words_in_label: usize,
    words_anywhere: usize,
    is_core: bool,
    /// Beyond that, the course's order decides, because an earlier lesson introduces a term.
    is_mentioned_again: bool,
}

impl Relevance {
    fn of(entry: &MenuEntry, phrase: &str, words: &[&str]) -> Self {
        let LessonText { headings, body } = &entry.text;
        let title = normalize(&format!("{} {}", entry.number_label(), entry.title));
        let summary = normalize(&entry.summary);
        let label = format!("{title}{summary}{}", normalize(&entry.group));

        let has_all_words = |text: &str| phrase.split_whitespace().all(|word| text.contains(&format!(" {word}")));
        let count_words = |texts: &[&str]| {
            let is_found = |word: &str| texts.iter().any(|text| text.contains(word));
            words.iter().filter(|word| is_found(word)).count()
        };
        let mentions = body.matches(phrase).count();

        Self {
            places: [
                title.contains(phrase),
                has_all_words(&title),
                summary.contains(phrase),
                headings.contains(phrase),
                mentions > 0,
                has_all_words(&label),
            ],
            words_in_label: count_words(&[&label]),
            words_anywhere: count_words(&[&label, body]),
            is_core: entry.is_core,
            is_mentioned_again: mentions > 1,
        }
    }
}

/// The matches for the lessons' own terms, if the query is a known error or has synonyms, and then those for the query
/// itself.
pub(super) fn find<'a>(entries: Vec<&'a MenuEntry>, query: &str) -> Vec<&'a MenuEntry> {
    let topic = error_topics::topic_of(query).map(str::to_owned);
    let Some(translated) = topic.or_else(|| replace_synonyms(query)) else {
        return find_literally(entries, query);
    };

    let mut found = find_literally(entries.clone(), &translated);
    let mut others = find_literally(entries, query);
    others.retain(|entry| !found.contains(entry));
    found.extend(others);
    found
}

fn replace_synonyms(query: &str) -> Option<String> {
    let original = normalize(query) + " ";
    let mut phrase = original.clone();
    for (synonyms, term) in SYNONYMS {
        for synonym in synonyms {
            phrase = phrase.replace(&format!(" {synonym} "), &format!(" {term} "));
        }
    }
    (phrase != original).then_some(phrase)
}

/// The entries that have all the words, and those whose labels have the most: "disk full" must also find the drill
/// about a disk that is "filling up".
fn find_literally<'a>(entries: Vec<&'a MenuEntry>, query: &str) -> Vec<&'a MenuEntry> {
    let phrase = normalize(query);
    // A name such as `primary_conninfo` is one word.
    let is_separator = |c: char| !c.is_alphanumeric() && !"_.".contains(c);
    let normalized: Vec<String> = query.split(is_separator).map(normalize).collect();
    let words: Vec<&str> = normalized
        .iter()
        .filter_map(|word| word.strip_prefix(' '))
        .map(singular)
        .collect();
    if words.is_empty() {
        return entries;
    }

    let mut ranked: Vec<_> = entries
        .into_iter()
        .map(|entry| (Relevance::of(entry, &phrase, &words), entry))
        .collect();
    let most = ranked.iter().map(|(found, _)| found.words_in_label).fold(1, usize::max);
    ranked.retain(|(found, _)| found.words_anywhere == words.len() || found.words_in_label == most);
    ranked.sort_by_key(|(found, _)| Reverse(*found));
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

fn singular(word: &str) -> &str {
    match word.strip_suffix('s') {
        Some(stem) if stem.len() >= 3 => stem,
        _ => word,
    }
}
