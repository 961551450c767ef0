//! The start screen's search through the lessons' titles, summaries and texts.

use std::cmp::Reverse;

use replab_lesson::script::{ScriptFile, Step, StepKind};
use replab_scenario::course::BUILT_IN;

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
pub struct SearchText {
    headings: String,
    body: String,
}

impl SearchText {
    /// A match must not give away a cause or an answer. An exercise or a student's copy therefore contributes only the
    /// texts up to its first question or task, and none of the commands that prepare the fault. A built-in core lesson
    /// teaches its subject even if it has a task, so only its hints and solutions are left out.
    pub fn of(script: &ScriptFile) -> Self {
        let is_task = |step: &Step| matches!(step.kind, StepKind::Task(_));
        let is_exercise = script.steps.iter().any(is_task) && !BUILT_IN.is_core_lesson(&script.name);
        let has_secrets = script.is_student_copy || is_exercise;

        let mut text = Self::default();
        for step in &script.steps {
            match &step.kind {
                StepKind::Ask(_) if has_secrets => break,
                StepKind::Ask(question) => {
                    text.add(&question.text);
                    text.add(question.correct_choice());
                    text.add(&question.why);
                }
                StepKind::Task(markdown) if has_secrets => {
                    text.add(markdown);
                    break;
                }
                StepKind::Say(markdown) | StepKind::Observe(markdown) | StepKind::Task(markdown) => text.add(markdown),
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

/// What the list shows of an entry: its number, title, summary and part.
fn label_of(entry: &MenuEntry) -> String {
    let MenuEntry {
        title, summary, group, ..
    } = entry;
    normalize(&format!("{} {title} {summary} {group}", entry.number_label()))
}

/// A word of the query.
struct Word<'a> {
    /// It begins with a space, so that it only matches from the start of a word.
    text: &'a str,
    /// The fewer entries have it, the more it weighs.
    weight: u32,
}

impl<'a> Word<'a> {
    fn new(text: &'a str, entries: &[&MenuEntry]) -> Self {
        let has_it = |entry: &&&MenuEntry| label_of(entry).contains(text) || entry.text.body.contains(text);
        let share = entries.iter().filter(has_it).count().max(1) as f64 / entries.len() as f64;
        let weight = (1.0 - 10.0 * share.log2()) as u32;
        Self { text, weight }
    }
}

/// How well an entry matches. The fields are compared in order, and more is better.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Relevance {
    /// Where the whole query was found, from the title down to the text.
    places: [bool; 6],
    /// The weights of the words that it has. Those in its label count one and a half times.
    score: u32,
    weight_in_label: u32,
    has_all_words: bool,
    is_core: bool,
    /// Beyond that, the course's order decides, because an earlier lesson introduces a term.
    is_mentioned_again: bool,
}

impl Relevance {
    fn of(entry: &MenuEntry, phrase: &str, words: &[Word]) -> Self {
        let SearchText { headings, body } = &entry.text;
        let title = normalize(&format!("{} {}", entry.number_label(), entry.title));
        let label = label_of(entry);

        let has_all_words = |text: &str| phrase.split_whitespace().all(|word| text.contains(&format!(" {word}")));
        let points = |word: &Word| {
            if label.contains(word.text) {
                3 * word.weight
            } else if body.contains(word.text) {
                2 * word.weight
            } else {
                0
            }
        };
        let in_label = words.iter().filter(|word| label.contains(word.text));
        let mentions = body.matches(phrase).count();

        Self {
            places: [
                title.contains(phrase),
                has_all_words(&title),
                normalize(&entry.summary).contains(phrase),
                headings.contains(phrase),
                mentions > 0,
                has_all_words(&label),
            ],
            score: words.iter().map(points).sum(),
            weight_in_label: in_label.map(|word| word.weight).sum(),
            has_all_words: words.iter().all(|word| points(word) > 0),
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

/// The entries that have all the words or come close to the best one, and those with the best labels: "disk full" must
/// also find the drill about a disk that is "filling up".
fn find_literally<'a>(entries: Vec<&'a MenuEntry>, query: &str) -> Vec<&'a MenuEntry> {
    let phrase = normalize(query);
    // A name such as `primary_conninfo` is one word.
    let is_separator = |c: char| !c.is_alphanumeric() && !"_.".contains(c);
    let normalized: Vec<String> = query.split(is_separator).map(normalize).collect();
    let words: Vec<Word> = normalized
        .iter()
        .filter(|word| !word.is_empty())
        .map(|word| Word::new(singular(word), &entries))
        .collect();
    if words.is_empty() {
        return entries;
    }

    let mut ranked: Vec<_> = entries
        .into_iter()
        .map(|entry| (Relevance::of(entry, &phrase, &words), entry))
        .collect();
    let best = ranked.iter().map(|(found, _)| found.score).fold(1, u32::max);
    let best_label = ranked.iter().map(|(found, _)| found.weight_in_label).fold(1, u32::max);
    ranked.retain(|(found, _)| found.has_all_words || found.score * 2 >= best || found.weight_in_label == best_label);
    ranked.sort_by_key(|(found, _)| Reverse(*found));
    ranked.into_iter().map(|(_, entry)| entry).collect()
}

fn singular(word: &str) -> &str {
    match word.strip_suffix('s') {
        Some(stem) if stem.trim_start().len() >= 3 => stem,
        _ => word,
    }
}
