//! Reads connection strings that users wrote, in both forms (manual, "Connection Strings"). Only the address and the
//! names are kept, never a password.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use replab_data::escape_control_chars;
use replab_data::nodes::setup::Peer;

/// What the lab needs of a connection string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Conninfo {
    /// Where it leads; which node that is isn't known here.
    pub peer: Peer,
    pub application_name: Option<String>,
    pub user: Option<String>,
    pub database: Option<String>,
}

impl Conninfo {
    /// Reads as much as is well-formed. A missing host or port is left out of the address: the server's environment
    /// decides those.
    pub fn parse(text: &str) -> Self {
        let text = text.trim();
        let uri = text
            .strip_prefix("postgresql://")
            .or_else(|| text.strip_prefix("postgres://"));
        let values = match uri {
            Some(uri) => parse_uri(uri),
            None => parse_keywords(text),
        };
        let value = |key: &str| {
            values
                .get(key)
                .filter(|value| !value.is_empty())
                .map(|value| escape_control_chars(value))
        };

        let address = match (value("hostaddr").or_else(|| value("host")), value("port")) {
            (None, None) if text.is_empty() => String::new(),
            (None, None) => "no host".to_owned(),
            (Some(host), None) => host,
            (host, Some(port)) => format!("{}:{port}", host.unwrap_or_default()),
        };

        Self {
            peer: Peer {
                address,
                ..Peer::default()
            },
            application_name: value("application_name"),
            user: value("user"),
            database: value("dbname"),
        }
    }
}

fn parse_keywords(mut rest: &str) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    while let Some((key, after)) = rest.split_once('=') {
        let after = after.trim_start();
        let quoted = after.strip_prefix('\'');
        let mut chars = quoted.unwrap_or(after).chars();
        let mut value = String::new();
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
    let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
    let user = login.split([':', '/', '?']).next().unwrap_or_default();
    let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (server, database) = location.split_once('/').unwrap_or((location, ""));
    let (host, port) = match server.rsplit_once(':') {
        // The colons of an IPv6 address in brackets don't start a port.
        Some(host_and_port) if !server.ends_with(']') => host_and_port,
        _ => (server, ""),
    };

    let address = [
        ("host", host.trim_matches(['[', ']'])),
        ("port", port),
        ("user", user),
        ("dbname", database),
    ];
    let pairs = address
        .into_iter()
        .chain(query.split('&').filter_map(|pair| pair.split_once('=')));
    pairs
        .map(|(key, value)| {
            (
                key.to_owned(),
                percent_decode_str(value).decode_utf8_lossy().into_owned(),
            )
        })
        .collect()
}
