//! Explains a condition that can't be parsed, and suggests what was meant.

use replab_cluster::command::{Synonyms, closest_spelling, meanings_of};
use replab_data::text::joined;

use crate::condition::{Condition, ConditionError, Metric, QUANTITIES, metric};

const QUANTITY_SYNONYMS: &Synonyms = &[
    (&["tps", "throughput", "rate", "commits"], "commits_per_s"),
    (&["writes", "commits", "acknowledged"], "acked"),
    (&["lag", "replication_lag"], "replay_lag"),
    (&["latency"], "p50"),
    (&["blocked"], "waiting"),
    (&["loss", "data_loss"], "lost"),
    (&["standbys", "replicas"], "streaming"),
    (&["master"], "primary"),
];

/// Quantities that are easily taken for each other, because PostgreSQL's views use their names differently.
const RELATED_QUANTITIES: [&[&str]; 2] = [&["replay_lag", "replay_age"], &["state", "link", "role", "sync_state"]];

const SUGGESTIONS_MAX: usize = 4;

pub(super) fn unknown_quantity(name: &str) -> ConditionError {
    // `s1.state` and `state s1` have the wrong form, rather than the wrong word.
    if let Some((first, second)) = name.split_once(['.', ' ', '[']) {
        let second = second.trim_end_matches(']');
        let calls = [format!("{first}({second})"), format!("{second}({first})")];
        return match calls.iter().find(|call| is_known_call(call)) {
            Some(call) => ConditionError(format!("a quantity takes its node in parentheses: write `{call}`")),
            None => metric::syntax_error(),
        };
    }

    let similar = similar_quantities(name);
    let hint = if similar.is_empty() {
        "common ones are state(s1), role(s1), replay_lag(s1), waiting, commits_per_s, acked and lost, and \
         docs/reference/scenario-format.md lists them all"
            .to_owned()
    } else {
        format!("did you mean `{}`?", joined(similar, "` or `"))
    };
    ConditionError(format!("there is no quantity `{name:.30}`; {hint}"))
}

fn is_known_call(call: &str) -> bool {
    // The name is checked first, because parsing an unknown one would search for a suggestion again.
    let name = call.split('(').next();
    QUANTITIES.iter().any(|quantity| name == Some(quantity.name)) && call.parse::<Metric>().is_ok()
}

fn similar_quantities(name: &str) -> Vec<&'static str> {
    let meanings: Vec<&str> = meanings_of(name, QUANTITY_SYNONYMS).collect();
    if !meanings.is_empty() {
        return meanings;
    }

    let names = QUANTITIES.iter().map(|quantity| quantity.name);
    if let Some(near) = closest_spelling(name, names.clone()) {
        return vec![near];
    }

    // A part of the name may be right, as in `lost_writes`.
    let is_meant_by =
        |word: &str, known: &str| word == known || meanings_of(word, QUANTITY_SYNONYMS).any(|meaning| meaning == known);
    names
        .filter(|known| name.split('_').any(|word| is_meant_by(word, known)))
        .take(SUGGESTIONS_MAX)
        .collect()
}

/// The error for an invalid condition that uses an operator from another language.
pub(super) fn unknown_operator(text: &str) -> Option<ConditionError> {
    for operator in [" and ", " AND ", "&&", " or ", " OR ", "||", ", "] {
        if let Some((first, _)) = text.split_once(operator)
            && Condition::parse(first).is_ok()
        {
            return Some(ConditionError(format!(
                "`{}` can't join conditions: write a list for holds, goal or done, and a step for each wait or expect",
                operator.trim()
            )));
        }
    }

    for (wrong, right) in [("=>", ">="), ("=<", "<="), ("<>", "!="), ("≥", ">="), ("≤", "<=")] {
        if text.contains(wrong) && Condition::parse(&text.replacen(wrong, right, 1)).is_ok() {
            return Some(ConditionError(format!(
                "`{wrong}` is not a comparison; did you mean `{right}`?"
            )));
        }
    }
    None
}

/// Adds a suggestion to the error if the condition's value suits a related quantity.
pub(super) fn with_related_quantity(text: &str, error: ConditionError) -> ConditionError {
    let Some((name, rest)) = text.split_once('(') else {
        return error;
    };
    let family = RELATED_QUANTITIES
        .into_iter()
        .find(|names| names.contains(&name.trim()));
    let mut others = family.into_iter().flatten();
    match others.find_map(|other| Condition::parse(&format!("{other}({rest}")).ok()) {
        Some(condition) => ConditionError(format!("{error}; did you mean `{condition}`?")),
        None => error,
    }
}
