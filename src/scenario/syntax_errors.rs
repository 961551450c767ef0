//! Explains common TOML mistakes in terms of the file's headings and fields.

use replab_data::text::clip_chars;
use toml::de::DeTable;

use crate::field_errors::intended_field;
use crate::fields::{FieldKind, TableSchema};
use crate::table::Span;

const TRIPLE_QUOTES: [&str; 2] = ["\"\"\"", "'''"];
const COMMENT_RULE: &str = "a comment starts with #";
/// How far back the start of a field is searched for. Each line costs a parse of the file.
const FIELD_LINES_MAX: usize = 20;

/// The position and the explanation of the file's first syntax error, if it is a common one. `root` describes the file.
pub(crate) fn explain(text: &str, error: &Span, root: &TableSchema) -> Option<(Span, String)> {
    let error_at = text.floor_char_boundary(error.start);
    for quotes in TRIPLE_QUOTES {
        if let Some(at) = find_unclosed(text, quotes)
            && at <= error_at
        {
            return Some((
                at..at + quotes.len(),
                format!("this text is never closed: end it with {quotes}"),
            ));
        }
    }

    let start = start_of_field(text, error_at)?;
    let (before, rest) = text.split_at(start);
    let line = rest.lines().next()?;
    let line_span = start..start + line.len();
    if is_heading(line) {
        return explain_heading(before, line, root);
    }
    if is_foreign_comment(line) {
        return Some((line_span, COMMENT_RULE.to_owned()));
    }

    let heading = before.lines().rfind(|line| is_heading(line));
    let Some((key, value)) = split_field(line) else {
        return Some((line_span, explain_malformed_line(line, heading, root)));
    };
    // A well-formed name can only be wrong because it is repeated.
    if !text[start..error_at].contains('=') && text.get(error.clone()) == Some(key) {
        return Some((error.clone(), explain_repeated_field(key, heading)));
    }

    let message = match value.chars().next() {
        None | Some('#') => format!("the value of `{key}` must start on the same line"),
        Some('=') => format!("write a single = after `{key}`"),
        Some(quote @ ('"' | '\'')) => explain_quoted_value(key, value, quote)?,
        Some('[') if is_unclosed_list(rest) => {
            return Some((line_span, "this list is never closed: end it with ]".to_owned()));
        }
        _ => explain_unquoted_value(key, value, kind_of_field(key, heading, root))?,
    };
    Some((error.clone(), message))
}

/// The opening quotes that have no closing ones. The parser only notices them at the next text, or at the file's end.
fn find_unclosed(text: &str, quotes: &str) -> Option<usize> {
    let opens_value = |at: usize| text[..at].trim_end_matches(' ').ends_with('=');
    let positions: Vec<usize> = text.match_indices(quotes).map(|(at, _)| at).collect();
    let unclosed = positions
        .chunks(2)
        .find(|pair| pair.iter().all(|at| opens_value(*at)))?;
    Some(unclosed[0])
}

/// Where the field or heading with the error begins: everything before its first line is valid.
fn start_of_field(text: &str, error_at: usize) -> Option<usize> {
    let line_starts = text[..error_at].rmatch_indices('\n').map(|(at, _)| at + 1).chain([0]);
    line_starts
        .take(FIELD_LINES_MAX)
        .find(|start| DeTable::parse(&text[..*start]).is_ok())
}

fn is_heading(line: &str) -> bool {
    line.trim_start().starts_with('[') && !heading_path(line).is_empty()
}

fn is_foreign_comment(text: &str) -> bool {
    ["//", "--", "/*", "; "]
        .iter()
        .any(|start| text.trim_start().starts_with(start))
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_-.".contains(c)
}

fn split_field(line: &str) -> Option<(&str, &str)> {
    let (key, value) = line.split_once('=')?;
    let key = key.trim_start_matches('\u{feff}').trim();
    let is_name = (1..64).contains(&key.len()) && key.chars().all(is_name_char);
    is_name.then_some((key, value.trim()))
}

/// `cluster.node` for the line `[[cluster.node]]`.
fn heading_path(line: &str) -> &str {
    let inside = line.trim_start_matches(['[', ' ', '\t']);
    inside.split(|c| !is_name_char(c)).next().unwrap_or_default()
}

/// The correct spelling of a dotted path, and the kind of its field.
fn resolve_path(path: &str, table: &TableSchema) -> Option<(String, FieldKind)> {
    let (name, rest) = path.split_once('.').unwrap_or((path, ""));
    let field = table.field(name).or_else(|| intended_field(name, table))?;
    if rest.is_empty() {
        return Some((field.name.to_owned(), field.kind));
    }

    let (FieldKind::Table(inner) | FieldKind::Tables(inner)) = field.kind else {
        return None;
    };
    let (rest, kind) = resolve_path(rest, inner)?;
    Some((format!("{}.{rest}", field.name), kind))
}

fn kind_of_field(key: &str, heading: Option<&str>, root: &TableSchema) -> Option<FieldKind> {
    let path = match heading {
        Some(heading) => format!("{}.{key}", heading_path(heading)),
        None => key.to_owned(),
    };
    resolve_path(&path, root).map(|(_, kind)| kind)
}

fn explain_heading(before: &str, line: &str, root: &TableSchema) -> Option<(Span, String)> {
    let written_path = heading_path(line);
    let (path, kind) = resolve_path(written_path, root)?;
    let is_repeatable = matches!(kind, FieldKind::Tables(_));
    let correct = if is_repeatable {
        format!("[[{path}]]")
    } else {
        format!("[{path}]")
    };

    // The parser only objects to `[step]` at the next step, so an earlier heading may be the wrong one.
    let mut start = 0;
    for candidate in before.split_inclusive('\n').chain([line]) {
        let written = candidate.split('#').next().unwrap_or_default();
        if is_heading(written) && heading_path(written) == written_path && written.trim().replace(' ', "") != correct {
            let message = if is_repeatable {
                format!("start each {path} with `{correct}`, in double brackets and on a line of its own")
            } else {
                format!("write this heading as `{correct}`, on a line of its own")
            };
            return Some((start..start + written.len(), message));
        }
        start += candidate.len();
    }

    let message = format!("`{correct}` appears twice: put all its fields under the first one");
    (!is_repeatable).then_some((before.len()..start, message))
}

fn explain_malformed_line(line: &str, heading: Option<&str>, root: &TableSchema) -> String {
    let line = line.trim();
    let with_equals_sign = line.replacen(':', "=", 1);
    if let Some((key, _)) = split_field(&with_equals_sign) {
        return format!("write = instead of the colon after `{key}`");
    }

    let is_field = |key: &str| kind_of_field(key, heading, root).is_some();
    let with_underscore = line.replacen(' ', "_", 1);
    if let Some((key, _)) = split_field(&with_underscore).filter(|(key, _)| is_field(key)) {
        return format!("a field's name can't contain a space; did you mean `{key}`?");
    }
    if let Some((key, value)) = line.split_once(' ').filter(|(key, _)| is_field(key)) {
        let value = clip_chars(value.trim_matches(['"', ' ']), 60);
        return format!("a field needs = before its value, and a text needs quotes: {key} = \"{value}\"");
    }

    format!("expected `field = \"value\"` or a heading in brackets; {COMMENT_RULE}")
}

fn explain_repeated_field(key: &str, heading: Option<&str>) -> String {
    let Some(heading) = heading.filter(|heading| heading.contains("[[")) else {
        return format!("`{key}` is given twice: remove one of them");
    };

    let path = heading_path(heading);
    let message = format!("this {path} already has `{key}`: start a new [[{path}]] for this one");
    if ["do", "holds", "hint", "goal", "at", "show"].contains(&key) {
        format!("{message}, or write a list: {key} = [\"…\", \"…\"]")
    } else {
        message
    }
}

fn explain_quoted_value(key: &str, value: &str, quote: char) -> Option<String> {
    if TRIPLE_QUOTES.iter().any(|quotes| value.starts_with(quotes)) {
        return None;
    }

    let without_escapes = value[1..].replace("\\\\", "").replace("\\\"", "");
    let Some((_, after)) = without_escapes.split_once(quote) else {
        return Some(format!(
            "the closing {quote} is missing on this line: add it, or put a text of several lines between \"\"\" quotes"
        ));
    };

    let extra = after.trim();
    if extra.is_empty() || extra.starts_with('#') {
        return None;
    }
    let next_item = extra.trim_start_matches([',', ';', ' ']);
    Some(
        if split_field(next_item).is_some() && !after.starts_with(is_name_char) {
            "each field needs a line of its own".to_owned()
        } else if is_foreign_comment(extra) {
            COMMENT_RULE.to_owned()
        } else if extra.starts_with(',') && next_item.starts_with(quote) {
            list_rule(key)
        } else if extra.contains(quote) {
            format!("a {quote} inside this text ends it early: put the whole text between \"\"\" quotes")
        } else {
            format!("remove the `{extra:.30}` after the closing quote")
        },
    )
}

/// Whether the next field or heading comes before the closing bracket. `field` runs to the end of the file.
fn is_unclosed_list(field: &str) -> bool {
    let mut lines = field.lines();
    let first = lines.next();
    let others = lines.take_while(|line| !is_heading(line) && split_field(line).is_none());
    !first.into_iter().chain(others).any(|line| line.contains(']'))
}

fn explain_unquoted_value(key: &str, value: &str, kind: Option<FieldKind>) -> Option<String> {
    let is_bracketed = value.starts_with(['[', '(', '{']);
    match kind {
        // The parser's own message is more precise inside an inline table.
        Some(FieldKind::Table(_) | FieldKind::Tables(_) | FieldKind::Scalars) => None,
        Some(FieldKind::Goals) if value.contains('{') || value == "[" => None,
        _ if value.split_whitespace().nth(1).is_some_and(is_foreign_comment) => Some(COMMENT_RULE.to_owned()),
        Some(
            kind @ (FieldKind::Flag
            | FieldKind::Integer(..)
            | FieldKind::Integers(..)
            | FieldKind::Rate
            | FieldKind::Rows),
        ) => Some(format!(
            "`{key}` must be {}, not `{value:.30}`",
            kind.describe_expected_value()
        )),
        Some(FieldKind::List) => Some(list_rule(key)),
        _ if is_bracketed => Some(list_rule(key)),
        _ => {
            let (text, _comment) = value.split_once(" #").unwrap_or((value, ""));
            let text = clip_chars(text.trim_matches(['`', '"', ' ']), 60);
            Some(format!("this value needs double quotes: {key} = \"{text}\""))
        }
    }
}

fn list_rule(key: &str) -> String {
    format!("a list needs square brackets, quotes around each item, and commas between them: {key} = [\"…\", \"…\"]")
}
