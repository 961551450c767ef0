//! Completions at the command prompt: verbs, then node names, words and settings, from the commands' own table.

use replab_cluster::command::{Command, CommandSpec, PatroniSetting, all_command_specs};
use replab_data::patroni::ETCD;
use replab_lab::LabModel;

use crate::input::keys::{EJECT, SHARE};

/// A word of the prompt that isn't a lab command.
struct PromptWord {
    word: &'static str,
    help: &'static str,
    /// Shown once the word has been typed.
    effect_of_enter: &'static str,
}

const PROMPT_WORDS: [PromptWord; 2] = [
    PromptWord {
        word: EJECT,
        help: "DIR: write this cluster as plain files for Docker Compose",
        effect_of_enter: "Enter writes this cluster as files for Docker Compose into that new directory",
    },
    PromptWord {
        word: SHARE,
        help: "ADDRESS | off: share the lab with browsers",
        effect_of_enter: "Enter shares the lab at this address",
    },
];

const SETTINGS: &[(&str, &str)] = &[
    (
        "wal_sender_timeout",
        "how long a primary waits for a silent standby (default 60 s)",
    ),
    (
        "wal_receiver_timeout",
        "how long a standby waits for a silent upstream (default 60 s)",
    ),
    (
        "wal_receiver_status_interval",
        "how often a standby reports (default 10 s)",
    ),
    ("recovery_min_apply_delay", "how long a standby delays replay"),
    (
        "hot_standby_feedback",
        "tell the primary what queries on the standby still need",
    ),
    (
        "max_standby_streaming_delay",
        "how long replay waits for queries on the standby",
    ),
    ("max_slot_wal_keep_size", "how much WAL a slot may hold back"),
    ("wal_keep_size", "how much WAL is always kept"),
    ("log_replication_commands", "log the commands that walsenders receive"),
];

pub(super) struct Completion {
    /// The whole line after the completion.
    pub text: String,
    /// What it means.
    pub help: String,
}

fn new_completion(whole_line: impl Into<String>, help: impl Into<String>) -> Completion {
    Completion {
        text: whole_line.into(),
        help: help.into(),
    }
}

/// What could follow, the best first.
pub(super) fn completions(model: LabModel, typed: &str) -> Vec<Completion> {
    let typed = typed.trim_start();
    let mut found = Vec::new();
    if let Some(script) = model.script()
        && let Some(expected) = script.expected_command()
    {
        let expected = expected.to_string();
        if expected.starts_with(typed) && expected != typed {
            found.push(new_completion(expected, "what the lesson asks for"));
        }
    }

    found.extend(general_completions(model, typed));
    found
}

fn general_completions(model: LabModel, typed: &str) -> Vec<Completion> {
    let Some((verb, args)) = typed.split_once(' ') else {
        return verb_completions(typed);
    };
    if let Some(other) = PROMPT_WORDS.iter().find(|other| other.word == verb) {
        return vec![new_completion(typed, other.effect_of_enter)];
    }
    let Some(spec) = all_command_specs().find(|s| s.verb == verb) else {
        return Vec::new();
    };

    let (before, word) = args.rsplit_once(' ').unwrap_or(("", args));
    let head = if before.is_empty() {
        format!("{verb} ")
    } else {
        format!("{verb} {before} ")
    };
    let completed = |(word, help)| new_completion(format!("{head}{word}"), help);
    let found = match verb {
        "patroni" if before == "set" => {
            let settings = PatroniSetting::WORDS.iter().filter(|name| name.starts_with(word));
            settings.map(|name| completed((*name, ""))).collect()
        }
        "sync" => sync_rule_completions(model, args),
        _ => argument_completions(model, spec, before.split_whitespace().count(), word)
            .into_iter()
            .map(completed)
            .collect(),
    };

    if found.is_empty() && typed.parse::<Command>().is_err() {
        return vec![new_completion(typed, format!("{verb} {}", spec.usage))];
    }
    found
}

fn verb_completions(typed: &str) -> Vec<Completion> {
    let verb = |s: &CommandSpec| match s.usage {
        "" => new_completion(s.verb, s.help),
        usage => new_completion(format!("{} ", s.verb), format!("{usage}: {}", s.help)),
    };
    let mut found: Vec<Completion> = all_command_specs()
        .filter(|s| s.verb.starts_with(typed))
        .map(verb)
        .collect();
    let others = PROMPT_WORDS.iter().filter(|other| other.word.starts_with(typed));
    found.extend(others.map(|other| new_completion(format!("{} ", other.word), other.help)));

    if !typed.is_empty() {
        let mentions_typed =
            |s: &&CommandSpec| !s.verb.starts_with(typed) && (s.verb.contains(typed) || s.help.contains(typed));
        found.extend(all_command_specs().filter(mentions_typed).map(verb));
    }
    found
}

fn sync_rule_completions(model: LabModel, typed: &str) -> Vec<Completion> {
    let direct_standbys = model
        .nodes
        .iter()
        .filter(|n| n.upstream.is_some() && n.upstream == model.primary);
    let names: Vec<&str> = direct_standbys.map(|n| n.name.as_str()).collect();
    let list = names.join(", ");
    let mut rules = vec![("off".to_owned(), "asynchronous: wait for no standby")];

    for (kind, help) in [
        ("first", "connected standbys, in list order"),
        ("any", "any in the list"),
    ] {
        rules.extend((1..=names.len()).map(|k| (format!("{kind} {k} ({list})"), help)));
    }

    let fits = rules
        .into_iter()
        .filter(|(rule, _)| rule.starts_with(&typed.to_lowercase()));
    fits.map(|(rule, help)| new_completion(format!("sync {rule}"), help))
        .collect()
}

/// The words that complete `typed` as the argument at `arg_index`, each with its help.
fn argument_completions<'a>(
    model: LabModel<'a>,
    spec: &CommandSpec,
    arg_index: usize,
    typed: &str,
) -> Vec<(&'a str, &'static str)> {
    let keywords = spec.properties.keywords_at(arg_index);
    let mut found: Vec<(&str, &str)> = keywords.iter().map(|word| (*word, "")).collect();
    if spec.verb == "set" && arg_index == 0 {
        found.extend(SETTINGS);
    }

    if accepts_node(spec.usage, arg_index) {
        let role = |name| {
            if Some(name) == model.primary.as_ref() {
                "primary"
            } else {
                "standby"
            }
        };
        found.extend(
            model
                .group
                .nodes
                .iter()
                .map(|node| (node.name.as_str(), role(&node.name))),
        );
    }

    if accepts_clients(spec.usage, arg_index) {
        found.push(("client", "where the writer is"));
        if model.patroni.is_some() {
            found.push((ETCD, "where the leader key is"));
        }
    }

    found.retain(|(word, _)| word.starts_with(typed) && *word != typed);
    found
}

/// A link is written as `A B`, as `A -> B` or as two sets of nodes, so any of the first arguments may be one of its ends.
const LINK_ARGUMENTS: usize = 4;

fn takes_link(usage: &str) -> bool {
    usage.contains("A -> B")
}

/// Whether the argument at this position may name a node, by the command's usage.
fn accepts_node(usage: &str, arg_index: usize) -> bool {
    if takes_link(usage) {
        return arg_index < LINK_ARGUMENTS;
    }
    has_placeholder(usage, arg_index, &["NODE", "STANDBY", "A"])
}

/// Whether the argument at this position is the end of a link, so that it may be the clients as well as a node.
fn accepts_clients(usage: &str, arg_index: usize) -> bool {
    if takes_link(usage) {
        return arg_index < LINK_ARGUMENTS;
    }
    has_placeholder(usage, arg_index, &["A"])
}

/// Whether any form of the usage has one of these placeholders at this position, optional or not.
fn has_placeholder(usage: &str, arg_index: usize, placeholders: &[&str]) -> bool {
    usage
        .split(" | ")
        .filter_map(|form| form.split_whitespace().nth(arg_index))
        .any(|word| placeholders.contains(&word.trim_matches(['[', ']'])))
}
