//! What replab finds in a psql script before psql runs it.

use std::ops::Range;

use replab_pg::script::{Directive, Roles, Scanner, Unfinished};

fn scan(script: &[u8], roles: &mut Roles) -> Vec<(Range<usize>, Directive)> {
    Scanner::default().scan(script, true, roles).directives
}

/// The same, with one more line for each call.
fn scan_by_lines(script: &[u8], roles: &mut Roles) -> (Vec<(Range<usize>, Directive)>, Unfinished) {
    let mut scanner = Scanner::default();
    let mut directives = Vec::new();
    let mut start = 0;
    let line_ends = (1..script.len()).filter(|end| script[end - 1] == b'\n');
    for end in line_ends.chain([script.len()]) {
        let complete = scanner.scan(&script[start..end], end == script.len(), roles);
        directives.extend(
            complete
                .directives
                .into_iter()
                .map(|(range, found)| (start + range.start..start + range.end, found)),
        );
        start += complete.length;
    }

    (directives, scanner.unfinished())
}

#[test]
fn roles_that_a_script_names_but_does_not_create_are_found() {
    for (script, expected) in [
        ("ALTER TABLE public.t OWNER TO Shop;", "shop"),
        ("alter schema s\n  owner to \"Web \"\"App\"\"\"", "Web \"App\""),
        (
            "GRANT SELECT(a),UPDATE ON t TO a, b WITH GRANT OPTION; REVOKE ALL ON t FROM c, PUBLIC;",
            "a b c",
        ),
        (
            "ALTER DEFAULT PRIVILEGES FOR ROLE a IN SCHEMA s GRANT ALL ON TABLES TO b;",
            "a b",
        ),
        (
            "CREATE POLICY p ON t FOR SELECT TO a USING (id IN (SELECT id FROM other));",
            "a",
        ),
        (
            "CREATE SCHEMA s AUTHORIZATION a; SET ROLE b; SET SESSION AUTHORIZATION DEFAULT;",
            "a b",
        ),
        (
            "ALTER SCHEMA public OWNER TO pg_database_owner; GRANT ALL ON t TO CURRENT_USER;",
            "",
        ),
        ("GRANT ALL ON t TO a, b; CREATE USER a PASSWORD 'x';", "b"),
        (
            "DO $$ BEGIN CREATE ROLE a LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$; GRANT ALL ON t TO a;",
            "",
        ),
        ("ALTER TABLE t RENAME TO u; SET search_path TO s; SELECT a FROM t;", ""),
        (
            "-- OWNER TO a\n/* /* */ OWNER TO b; */ SELECT 'OWNER TO c;', $x$ $$ OWNER TO d; $x$, E'\\' OWNER TO e;';",
            "",
        ),
        (
            "COPY t (a) FROM stdin;\nit's OWNER TO a;\n\\.\nALTER TABLE t OWNER TO b;",
            "b",
        ),
        (
            "\\copy t from stdin\nit's\n\\.\nSELECT 'C:\\', $1; ALTER TABLE t OWNER TO b;",
            "b",
        ),
    ] {
        let mut roles = Roles::default();
        scan(script.as_bytes(), &mut roles);
        assert_eq!(
            roles.missing().cloned().collect::<Vec<_>>().join(" "),
            expected,
            "{script}"
        );
    }
}

#[test]
fn directives_are_found_only_outside_of_text_and_data() {
    let script = "\\i 'a b.sql'\n-- \\i no\nSELECT '\n\\i no\n';\nCOPY t FROM stdin;\n\\i no\n\\.\n\\ir c.sql\n\
                  SET transaction_timeout = 0;\nSET transaction_timeout = 5;\n\\restrict k\n\\i no\n\\unrestrict k\n";
    let found = scan(script.as_bytes(), &mut Roles::default());
    let found: Vec<_> = found
        .into_iter()
        .map(|(range, directive)| (&script[range], directive))
        .collect();
    let include = |path: &str, is_relative| Directive::Include {
        path: path.to_owned(),
        is_relative,
    };
    let expected = [
        ("\\i 'a b.sql'", include("a b.sql", false)),
        ("\\ir c.sql", include("c.sql", true)),
        ("SET transaction_timeout = 0;", Directive::NoTransactionTimeout),
        ("\\restrict k", Directive::Restrict),
        ("\\unrestrict k", Directive::Restrict),
    ];
    assert_eq!(found, expected);
}

#[test]
fn any_sequence_of_tokens_is_scanned_the_same_in_parts() {
    let parts =
        "\\ \\i \\. \n \n ; ; ' \" $ $$ /* */ -- E , grant to owner do copy from stdin create role é".split(' ');
    let parts: Vec<_> = parts.chain([" "; 8]).collect();
    let mut rng = fastrand::Rng::with_seed(1);
    for _ in 0..5_000 {
        let script: String = (0..rng.usize(..30)).map(|_| parts[rng.usize(..parts.len())]).collect();
        let [mut roles, mut roles_by_lines] = [Roles::default(), Roles::default()];
        let found = scan(script.as_bytes(), &mut roles);
        assert!(found.iter().all(|(range, _)| range.end <= script.len()), "{script:?}");
        assert_eq!(
            scan_by_lines(script.as_bytes(), &mut roles_by_lines).0,
            found,
            "{script:?}"
        );
        assert!(roles.missing().eq(roles_by_lines.missing()), "{script:?}");
    }
}

#[test]
fn a_dump_that_is_cut_after_any_line_ends_early() {
    let dump = "-- PostgreSQL database dump\nCREATE TABLE t (\n a text\n);\nCOPY t FROM stdin;\n\
                -- PostgreSQL database dump complete\n\\.\n\n-- PostgreSQL database dump complete\n";
    let unfinished = |text: &str| scan_by_lines(text.as_bytes(), &mut Roles::default()).1;
    for (at, _) in dump.trim_end().match_indices('\n') {
        assert!(unfinished(&dump[..=at]).dump, "{}", &dump[..=at]);
    }
    assert_eq!(unfinished(dump), Unfinished::default());
    assert!(unfinished("COPY t FROM stdin;\n1\n").copy_data);
    assert!(unfinished("DELETE FROM t\n").statement);
}

#[test]
fn rows_of_a_copy_are_not_kept_until_their_end() {
    let rows = "COPY t FROM stdin;\n1\n2\n";
    assert_eq!(
        Scanner::default()
            .scan(rows.as_bytes(), false, &mut Roles::default())
            .length,
        rows.len()
    );
}
