//! Reads connection strings that users wrote, in both forms (manual, "Connection Strings"). Only the address and the name are kept, never a password.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::model::escape_control_chars;
use crate::model::nodes::setup::Peer;

/// What the lab needs of a connection string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conninfo {
    /// Where it leads; which node that is isn't known here.
    pub peer: Peer,
    pub application_name: Option<String>,
}

impl Conninfo {
    /// Reads as much as is well-formed. A missing host or port is left out of the address: the server's environment decides those.
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let uri = text
            .strip_prefix("postgresql://")
            .or_else(|| text.strip_prefix("postgres://"));
        let values = uri.map_or_else(|| parse_keywords(text), parse_uri);
        let value = |key: &str| {
            values
                .get(key)
                .filter(|value| !value.is_empty())
                .map(|v| escape_control_chars(v))
        };
        let address = match (value("hostaddr").or_else(|| value("host")), value("port")) {
            (None, None) if text.is_empty() => String::new(),
            (None, None) => "no host".to_owned(),
            (Some(host), None) => host,
            (host, Some(port)) => format!("{}:{port}", host.unwrap_or_default()),
        };
        Self {
            peer: Peer { address, node: None },
            application_name: value("application_name"),
        }
    }
}

/// What is shown instead of a password.
pub const HIDDEN: &str = "(password)";

/// A text that may quote SQL or connection strings, with the passwords of `password=`, `PASSWORD '…'` and URIs hidden.
pub fn without_passwords(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let (mut shown, mut copied) = (String::new(), 0);
    for (at, _) in lower.match_indices(['p', ':']) {
        if let Some(secret) = (at >= copied).then(|| password_range(&lower[at..])).flatten() {
            shown.extend([&text[copied..at + secret.start], HIDDEN]);
            copied = at + secret.end;
        }
    }
    shown + &text[copied..]
}

/// The bytes of the password in a lower-case text that starts with its keyword, or with the `://` of its URI.
fn password_range(text: &str) -> Option<Range<usize>> {
    let (value, length) = if let Some(uri) = text.strip_prefix("://") {
        let (user, password) = uri
            .split([' ', '"', '\''])
            .next()?
            .rsplit_once('@')?
            .0
            .split_once(':')?;
        (&uri[user.len() + 1..], Some(password.len()))
    } else {
        let rest = text.strip_prefix("password")?.trim_start();
        let assigned = rest.strip_prefix('=').map(str::trim_start);
        let rest = assigned.unwrap_or(rest);
        let value = rest.trim_start_matches('\'');
        (
            value,
            if value.len() < rest.len() {
                value.find('\'')
            } else {
                assigned?.find([' ', '"'])
            },
        )
    };
    let start = text.len() - value.len();
    Some(start..start + length.unwrap_or(value.len()))
}

fn parse_keywords(mut rest: &str) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    while let Some((key, after)) = rest.split_once('=') {
        let after = after.trim_start();
        let quoted = after.strip_prefix('\'');
        let (mut chars, mut value) = (quoted.unwrap_or(after).chars(), String::new());
        while let Some(ch) = chars.next() {
            match ch {
                '\\' => value.extend(chars.next()),
                '\'' if quoted.is_some() => break,
                _ if quoted.is_none() && ch.is_whitespace() => break,
                _ => value.push(ch),
            }
        }
        values.insert(key.trim().to_owned(), value);
        rest = chars.as_str();
    }
    values
}

fn parse_uri(rest: &str) -> BTreeMap<String, String> {
    // Up to the last `@`, so that no part of a password with an unescaped character is taken for the host.
    let rest = rest.rsplit_once('@').map_or(rest, |(_, after)| after);
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let server = location.split('/').next().unwrap_or_default();
    let (host, port) = server
        .rsplit_once(':')
        .filter(|_| !server.ends_with(']'))
        .unwrap_or((server, ""));
    let own = [("host", host.trim_matches(['[', ']'])), ("port", port)];
    let pairs = own
        .into_iter()
        .chain(query.split('&').filter_map(|pair| pair.split_once('=')));
    pairs
        .map(|(key, value)| (key.to_owned(), percent_decoded(value)))
        .collect()
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        let byte = part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        bytes.push(byte.unwrap_or(b'%'));
        bytes.extend(&part.as_bytes()[if byte.is_some() { 2 } else { 0 }..]);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
