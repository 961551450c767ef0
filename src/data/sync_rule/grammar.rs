//! Reads `synchronous_standby_names` as PostgreSQL does (`syncrep_scanner.l`): first into tokens, so that nothing within
//! double quotes has a meaning. A few bare names are accepted that PostgreSQL wants quoted, such as `any` or `1a`.

use std::iter::Peekable;
use std::str::Chars;

use super::SyncRule;

#[derive(Debug, PartialEq, Eq)]
enum Token {
    /// A keyword, a number or a name.
    Word(String),
    Quoted(String),
    Comma,
    Open,
    Close,
}

pub(super) fn parse(text: &str) -> Option<SyncRule> {
    use Token::{Close, Open, Word};
    let count = |word: &str| word.parse().ok().filter(|count| *count > 0);
    match &tokenize(text)?[..] {
        [] => Some(SyncRule::Off),
        [Word(number), Open, list @ .., Close] => Some(SyncRule::First(count(number)?, parse_names(list)?)),
        [Word(method), Word(number), Open, list @ .., Close] => match method.to_ascii_lowercase().as_str() {
            "first" => Some(SyncRule::First(count(number)?, parse_names(list)?)),
            "any" => Some(SyncRule::Any(count(number)?, parse_names(list)?)),
            _ => None,
        },
        list => Some(SyncRule::First(1, parse_names(list)?)),
    }
}

fn parse_names(list: &[Token]) -> Option<Vec<String>> {
    let name = |item: &[Token]| match item {
        [Token::Word(name) | Token::Quoted(name)] => Some(name.clone()),
        _ => None,
    };
    list.split(|token| *token == Token::Comma).map(name).collect()
}

fn tokenize(text: &str) -> Option<Vec<Token>> {
    let is_in_word = |c: &char| c.is_ascii_alphanumeric() || "_$*".contains(*c) || !(c.is_ascii() || c.is_whitespace());
    let mut tokens = Vec::new();
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        tokens.push(match c {
            ',' => Token::Comma,
            '(' => Token::Open,
            ')' => Token::Close,
            '"' => Token::Quoted(read_quoted(&mut chars)?),
            _ if c.is_whitespace() => continue,
            _ if is_in_word(&c) => {
                let rest = std::iter::from_fn(|| chars.next_if(is_in_word));
                Token::Word(std::iter::once(c).chain(rest).collect())
            }
            _ => return None,
        });
    }
    Some(tokens)
}

/// Reads up to the closing quote. Two quotes in a row stand for one.
fn read_quoted(chars: &mut Peekable<Chars>) -> Option<String> {
    let mut name = String::new();
    loop {
        let c = chars.next()?;
        if c == '"' && chars.next_if_eq(&'"').is_none() {
            return Some(name);
        }
        name.push(c);
    }
}
