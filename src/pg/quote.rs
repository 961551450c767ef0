//! Quoting for SQL, connection strings and passfiles.

pub use postgres_protocol::escape::escape_identifier as ident;
use postgres_protocol::escape::escape_literal;

/// An SQL string literal that doesn't depend on `standard_conforming_strings`.
pub(crate) fn literal(text: &str) -> String {
    escape_literal(text).trim_start().to_owned()
}

/// A value of a `key=value` connection string (manual, "Connection Strings"): always quoted, `'` and `\` escaped by a
/// backslash.
pub fn conninfo_value(value: &str) -> String {
    format!("'{}'", value.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// A field of a passfile (manual, "The Password File"): `:` and `\` escaped by a backslash.
pub(crate) fn passfile_field(value: &str) -> String {
    value.replace('\\', "\\\\").replace(':', "\\:")
}

#[cfg(test)]
mod tests {
    use super::*;
    use replab_data::text::is_setting_name;

    #[test]
    fn each_syntax_is_quoted_correctly() {
        assert_eq!(ident("a\"b"), "\"a\"\"b\"");
        assert_eq!(literal("it's"), "'it''s'");
        assert_eq!(literal(r"a\'b"), r"E'a\\''b'");
        assert_eq!(replab_data::text::quote_conf_value(r"it's a\b"), r"'it''s a\\b'");
        assert_eq!(conninfo_value(r"it's a\b"), r"'it\'s a\\b'");
        assert_eq!(passfile_field(r"a:b\c"), r"a\:b\\c");
    }

    #[test]
    fn setting_names_are_validated() {
        for good in ["work_mem", "DateStyle", "pg_stat_statements.max", "_x"] {
            assert!(is_setting_name(good), "{good}");
        }
        for bad in ["", "a b", "a;b", "a.b.c", "1a", "a=", ".a", "ä"] {
            assert!(!is_setting_name(bad), "{bad}");
        }
    }
}
