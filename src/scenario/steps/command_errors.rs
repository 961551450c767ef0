//! Explains an invalid command in `do`, where it may be a mistake about the step rather than about the command.

use replab_cluster::command::{Command, ParseCommandError, all_command_specs};
use replab_data::NodeName;
use replab_data::settings::is_setting_allowed;
use replab_data::sync_rule::SyncRule;

use crate::field_errors::USE_PAUSE;

pub(super) fn explain(text: &str, error: &ParseCommandError) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    if let Some(advice) = advise_on_first_words(&words) {
        return advice;
    }
    if let Some(command) = command_for_setting(text) {
        return format!("a setting is not a command; did you mean `{command}`?");
    }
    if let Some([first, second]) = split_commands(text) {
        return format!("write several commands as a list: do = [\"{first}\", \"{second}\"]");
    }
    if let Some(command) = corrected(&words) {
        return format!("this is not a valid command; did you mean `{command}`?");
    }

    let ParseCommandError::Verb { verb, near: None } = error else {
        return error.to_string();
    };
    if verb.starts_with("pg_") {
        format!("to run a program, write `shell NODE {verb} …`; `replab do help` lists the lab's own commands")
    } else {
        format!("{error}; `replab do help` lists the commands")
    }
}

/// The command that does what a line of postgresql.conf would do.
fn command_for_setting(text: &str) -> Option<Command> {
    let (name, value) = text.split_once('=')?;
    let value = value.trim().trim_matches('\'');
    let command = match name.trim() {
        "synchronous_standby_names" => format!("sync {}", SyncRule::from_setting(value)?),
        "synchronous_commit" => format!("commit {value}"),
        name if is_setting_allowed(name) => format!("set {name} {value}"),
        _ => return None,
    };
    command.parse().ok()
}

fn advise_on_first_words(words: &[&str]) -> Option<String> {
    Some(match words {
        ["wait" | "sleep" | "pause" | "delay", time, ..] if is_number(time) => USE_PAUSE.to_owned(),
        [action @ ("wait" | "expect" | "say" | "observe" | "ask"), ..] => {
            format!("`{action}` is not a command: write a step with {action} = \"…\" instead of do")
        }
        [verb @ ("pause" | "resume"), node] if node.parse::<NodeName>().is_ok() => {
            let for_server = if *verb == "pause" { "freeze" } else { "thaw" };
            format!(
                "`{verb}` acts on the writer, and takes no argument; for a node, use `{for_server} NODE` or \
                 `replay {verb} NODE`"
            )
        }
        ["failover", "to", node] | ["failover", node] if is_usual_node_name(node) => {
            "write just `failover`, which elects the standby with the most WAL; `promote NODE` chooses one yourself"
                .to_owned()
        }
        _ => return None,
    })
}

/// The first two commands of `kill s1; start s1`, `kill s1, s2` or `kill s1 s2`.
fn split_commands(text: &str) -> Option<[Command; 2]> {
    let text = text.trim();
    let verb = text.split_whitespace().next()?;
    if let [_, first, second] = text.split_whitespace().collect::<Vec<_>>()[..]
        && is_usual_node_name(first)
        && is_usual_node_name(second)
        && let [Ok(first), Ok(second)] = [first, second].map(|node| format!("{verb} {node}").parse())
    {
        return Some([first, second]);
    }

    ["\n", ";", "&&", " and ", " then ", ","]
        .into_iter()
        .find_map(|separator| {
            let mut parts = text.split(separator);
            let first = parts.next()?.parse().ok()?;
            let second = parts.next()?;
            // The comma of `write 1,000` separates nothing.
            if !second.trim().starts_with(char::is_alphabetic) {
                return None;
            }
            let second = second.parse().or_else(|_| format!("{verb} {second}").parse()).ok()?;
            Some([first, second])
        })
}

/// The command that these words give in lower case, without filler words, or with two words joined or swapped.
fn corrected(words: &[&str]) -> Option<Command> {
    const FILLERS: [&str; 7] = ["replab", "do", "the", "node", "to", "from", "and"];
    let mut words = words.to_vec();
    words.retain(|word| !FILLERS.contains(word));

    let mut candidates = vec![words.join(" "), words.join(" ").replacen(' ', "", 1)];
    if let [first, second, rest @ ..] = &words[..]
        && is_usual_node_name(first)
    {
        candidates.push(format!("{second} {first} {}", rest.join(" ")));
    }
    if let [start @ .., number, unit] = &words[..]
        && is_number(number)
        && !is_number(unit)
    {
        candidates.push(format!("{} {number}{unit}", start.join(" ")));
    }

    candidates
        .iter()
        .map(|text| text.to_lowercase())
        .filter(|text| !has_free_text(text))
        .find_map(|text| text.parse().ok())
}

/// Whether the command ends with SQL, a script or a value, which a correction must not change.
fn has_free_text(text: &str) -> bool {
    all_command_specs().any(|spec| spec.properties.free_text_from.is_some() && text.starts_with(spec.verb))
}

/// `s1 kill` is in the wrong order, but `undo kill` isn't.
fn is_usual_node_name(word: &str) -> bool {
    !is_number(word) && (word.len() == 1 || word.ends_with(|c: char| c.is_ascii_digit()))
}

fn is_number(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_digit())
}
