//! Reads `[vars]`, and replaces `${name}` in the texts of the steps.

use std::collections::BTreeMap;
use std::rc::Rc;

use replab_cluster::command::closest_spelling;

use crate::table::{SpannedText, TomlTable};
use crate::tree::FileReader;

/// Variables by name. Each step has a copy, and the copies share their texts, which may be long.
pub type Vars = BTreeMap<Rc<str>, Rc<str>>;

const VARS_MAX: usize = 100;
/// A text with its variables replaced may have no more bytes than this.
const MAX_EXPANDED_LEN: usize = 64 * 1024;

pub(crate) fn read(reader: &mut FileReader<'_>, file: &TomlTable<'_>) -> Vars {
    let Some(vars) = file.table("vars") else {
        return Vars::new();
    };

    if vars.fields.len() > VARS_MAX {
        reader.error(
            file.key_span("vars").unwrap_or(0..0),
            format!("a lesson can have at most {VARS_MAX} variables"),
        );
        return Vars::new();
    }

    for value in vars.fields.keys().filter_map(|name| vars.text(name.get_ref())) {
        refuse_nested_variable(reader, &value);
    }

    vars.scalar_fields_as_text()
        .into_iter()
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

/// Reports an error if the value of a variable names another one.
pub(crate) fn refuse_nested_variable(reader: &mut FileReader<'_>, SpannedText { text, span }: &SpannedText) {
    if text.match_indices("${").any(|(at, _)| !text[..at].ends_with('$')) {
        reader.error(
            span.clone(),
            "a variable is not expanded inside another one: write its value out",
        );
    }
}

/// Replaces every `${name}`; `$${` becomes `${`. The error has the name that is wrong, and the message.
pub fn expand<'t>(text: &'t str, vars: &Vars) -> Result<String, (&'t str, String)> {
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        out.push_str(before);
        if before.ends_with('$') {
            out.push('{');
            rest = after;
            continue;
        }

        let Some((name, after)) = after.split_once('}') else {
            return Err(("${", "a variable is written ${name}; the } is missing".to_owned()));
        };

        let Some(value) = vars.get(name) else {
            return Err((name, unknown_variable_message(name, vars)));
        };
        out.push_str(value);
        if out.len() > MAX_EXPANDED_LEN {
            return Err((name, "the text is too long once its variables are expanded".to_owned()));
        }
        rest = after;
    }
    Ok(out + rest)
}

fn unknown_variable_message(name: &str, vars: &Vars) -> String {
    let names: Vec<&str> = vars.keys().map(AsRef::as_ref).collect();
    match closest_spelling(name, names.iter().copied()) {
        Some(near) => format!("there is no variable `{name:.30}`; did you mean `{near}`?"),
        None if names.is_empty() => format!("there is no variable `{name:.30}`; define it in [vars]"),
        None => format!("there is no variable `{name:.30}`; defined: {}", names.join(", ")),
    }
}
