//! `--schema` takes files as pg_dump writes them and as people save them.

use std::fs;
use std::io::Write as _;
use std::process::Command;

use super::{output, testdb};
use crate::support::bare::may_mount;
use crate::support::env::{Backend, TestEnv};

/// The parts of a dump of PostgreSQL 17 that a plain `psql --file` on a new server of 15 rejects.
pub(super) const DUMP: &str = "\
\\restrict abc123
SET transaction_timeout = 0;
SELECT pg_catalog.set_config('search_path', '', false);
CREATE SCHEMA shop;
ALTER SCHEMA shop OWNER TO \"Shop Owner\";
CREATE TABLE shop.orders (id serial PRIMARY KEY, item text);
ALTER TABLE shop.orders OWNER TO shop;
COPY shop.orders (id, item) FROM stdin;
-1\tKäse
-2\tit's tea
\\.
GRANT SELECT ON TABLE shop.orders TO reports;
\\unrestrict abc123
";
/// Reads the standby, which must have everything when the command starts.
const QUERY: &str = r#"sql "$REPLICA_DATABASE_URL" -c "SELECT string_agg(item, ',' ORDER BY id),
    (SELECT tableowner FROM pg_tables WHERE tablename = 'orders'), has_table_privilege('reports', 'shop.orders', 'select') FROM shop.orders""#;
const LOADED: &str = "it's tea,Käse|shop|t";

fn write(env: &TestEnv, name: &str, bytes: impl AsRef<[u8]>) {
    let path = env.path().join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}

fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(unit).collect()
}

#[track_caller]
fn assert_loads(env: &TestEnv, file: &str) {
    let (code, out, err) = output(&mut testdb(env, &format!("--schema {file}"), QUERY));
    assert_eq!((code, out.as_str()), (0, LOADED), "{file}: {err}");
}

#[track_caller]
fn assert_refused(env: &TestEnv, file: &str, message: &str) {
    let (code, out, err) = output(&mut testdb(env, &format!("--schema {file}"), "echo started"));
    assert!(
        code == 2 && out.is_empty() && err.contains(message),
        "{file}: {code} {out}\n{err}"
    );
    assert!(env.lab_dirs_are_empty());
}

#[lab_test(ci)]
fn dump_saved_by_powershell_is_loaded_and_errors_have_file_and_line() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    write(
        &env,
        "db/dump.sql",
        utf16(&format!("\u{feff}{}", DUMP.replace('\n', "\r\n")), u16::to_le_bytes),
    );
    assert_loads(&env, "db/dump.sql");
    write(
        &env,
        "db/all.sql",
        "-- Everything\n\\ir dump.sql\n\nCREATE TABLE shop.t (a integr);\n",
    );

    assert_refused(
        &env,
        "db/all.sql",
        "db/all.sql:4: ERROR:  type \"integr\" does not exist",
    );
}

#[lab_test]
fn dump_that_breaks_off_in_copy_is_refused_and_a_trimmed_one_loads() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    write(&env, "by-hand.sql", "CREATE TABLE t (a int);\nCOPY t FROM stdin;\n1\n2");
    let first_row = &DUMP[..DUMP.find("-2").unwrap()];
    write(&env, "cut.sql", first_row);
    assert_refused(&env, "cut.sql", "cut.sql:9: ");
    write(&env, "head.sql", format!("{first_row}\\.\n"));
    write(
        &env,
        "trimmed.sql",
        "-- PostgreSQL database dump\nINSERT INTO public.t VALUES (3);",
    );
    write(
        &env,
        "all.sql",
        "\\ir by-hand.sql\n\\ir head.sql\n\\ir trimmed.sql\nCOPY public.t FROM stdin;\n4\n",
    );

    let query = r#"sql "$REPLICA_DATABASE_URL" -c "SELECT sum(a), (SELECT count(*) FROM shop.orders) FROM t""#;
    let (code, out, err) = output(&mut testdb(&env, "--schema all.sql", query));
    assert_eq!((code, out.as_str()), (0, "10|1"), "{err}");
    for position in ["by-hand.sql:4", "head.sql:10", "trimmed.sql:2", "all.sql:5"] {
        assert!(err.contains(&format!("warning: {position}")), "{err}");
    }
}

#[lab_test]
fn file_without_sql_gets_a_warning() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    for (file, text, has_warning) in [
        ("empty.sql", "", true),
        ("comments.sql", "\u{feff}-- To do.\r\n\r\n/* Later. */", true),
        ("parent.sql", "\\ir empty.sql\n", false),
    ] {
        write(&env, file, text);
        let (code, _, err) = output(&mut testdb(&env, &format!("--standbys 0 --schema {file}"), "true"));
        assert_eq!((code, err.contains("warning: ")), (0, has_warning), "{file}: {err}");
    }
}

#[lab_test]
fn unreadable_file_is_refused_before_a_server_starts() {
    let env = TestEnv::prepared(Backend::Process);
    write(&env, "picture.sql", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR");
    write(&env, "no-bom.sql", utf16(DUMP, u16::to_le_bytes));
    write(&env, "cut.sql.gz", b"\x1f\x8b\x08");
    write(&env, "cycle.sql", "\n\\ir cycle.sql\n");
    write(&env, "parent.sql", "SELECT 1;\n\\i absent.sql\n");
    write(&env, "directory/toc.dat", "PGDMP");
    let cut_in_rows = &DUMP[..DUMP.find("tea").unwrap()];
    write(&env, "short.sql", cut_in_rows);
    write(&env, "grant.sql", &DUMP[..DUMP.find("ports;").unwrap()]);

    for (file, message) in [
        ("absent.sql", "can't read absent.sql"),
        ("picture.sql", "neither SQL nor a pg_dump archive"),
        ("no-bom.sql", "UTF-16 without a byte order mark"),
        ("cut.sql.gz", "can't read cut.sql.gz: the file ends early"),
        ("short.sql", "short.sql:10: the file ends early"),
        ("grant.sql", "grant.sql:12: the file ends early"),
        ("cycle.sql", "cycle.sql:2: the files include each other"),
        ("parent.sql", "parent.sql:2: can't read absent.sql"),
        ("directory", "pg_restore --file"),
    ] {
        assert_refused(&env, file, message);
    }

    assert!(!env.path().join("state").exists());
}

#[lab_test(extended)]
fn every_encoding_and_dump_format_gives_the_same_database() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(DUMP.as_bytes()).unwrap();
    let latin1 = format!("SET client_encoding = 'LATIN1';\n{DUMP}")
        .chars()
        .map(|c| c as u8)
        .collect();
    let rows = format!(
        "CREATE TABLE big (a text);\nCOPY big FROM stdin;\n{}\\.\n",
        "0123456789 0123456789\n".repeat(400_000)
    );
    write(&env, "parts/dump.sql", DUMP);
    write(&env, "parts/last.sql", "CREATE TABLE t () -- no semicolon");

    for (file, bytes) in [
        (
            "bom.sql",
            format!("\u{feff}{}", DUMP.replace('\n', "\r\n")).into_bytes(),
        ),
        ("big-endian.sql", utf16(&format!("\u{feff}{DUMP}"), u16::to_be_bytes)),
        ("latin1.sql", latin1),
        ("dump.sql.gz", gzip.finish().unwrap()),
        ("large.sql", format!("{rows}{DUMP}").into_bytes()),
        (
            "parts/all.sql",
            b"\\i parts/last.sql\nCREATE INDEX CONCURRENTLY ON t ((1));\n\\x\n\\ir dump.sql".into(),
        ),
    ] {
        write(&env, file, bytes);
        assert_loads(&env, file);
    }

    let dumps = "pg_dump -f plain && pg_dump -Fc -f custom && pg_dump -Ft -f tar && pg_dump --clean --if-exists --inserts -f clean";
    assert_eq!(output(&mut testdb(&env, "--schema bom.sql", dumps)).0, 0);
    for file in ["plain", "custom", "tar", "clean"] {
        assert_loads(&env, file);
    }

    write(&env, "cut", &fs::read(env.path().join("custom")).unwrap()[..300]);
    assert_refused(&env, "cut", "cut: pg_restore: error");
    assert_eq!(
        output(&mut testdb(
            &env,
            "--schema large.sql",
            "pg_dump -Fc -f custom && pg_dump -Ft -f tar"
        ))
        .0,
        0
    );

    for file in ["custom", "tar"] {
        let whole = fs::read(env.path().join(file)).unwrap();
        write(&env, "half", &whole[..whole.len() / 2]);
        assert_refused(&env, "half", "file ends early");
    }

    write(&env, "early.sql", format!("\nSELEC 1;\n{rows}"));
    assert_refused(&env, "early.sql", "early.sql:2: ERROR:  syntax error");
}

#[lab_test(extended)]
fn file_that_would_leave_the_database_incomplete_is_refused() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    write(&env, "inner.sql", "SELECT 1;\n\nSELECT 1/0;\n");
    write(&env, "unfinished.sql", "SELECT 1;\nSELECT 1/0");
    for (sql, message) in [
        ("\n\\i inner.sql", "inner.sql:3: ERROR:  division by zero"),
        (
            "\n\n\n\\i unfinished.sql\nSELECT 1;",
            "unfinished.sql:2: ERROR:  division by zero",
        ),
        ("BEGIN; CREATE TABLE t ();", "it ends inside a transaction"),
        (
            "CREATE DATABASE shop;\n\\connect shop\nCREATE TABLE t ();",
            "it connects to another database",
        ),
        (
            "CREATE TABLE t (a int);\n\\copy t FROM 'rows.csv'",
            "Use COPY ... FROM stdin",
        ),
        (
            "CREATE TABLE t (a int);\nCOPY t FROM stdin;\n1\nx\n\\.",
            "COPY t, line 2, column a",
        ),
    ] {
        write(&env, "schema.sql", sql);
        assert_refused(&env, "schema.sql", message);
    }
}

#[lab_test(extended)]
fn schema_is_loaded_in_docker_without_a_local_psql() {
    let Some(env) = TestEnv::on(Backend::Docker(18)).filter(|_| may_mount()) else {
        return;
    };

    write(&env, "dump.sql", DUMP);
    let query = "SELECT count(*), upper(max(item)), 'a' < 'B' FROM shop.orders";
    let script = format!("! psql --version && replab shell s1 -- psql -XAt -d test -c \"{query}\"");
    let inner = testdb(&env, "--schema dump.sql", &script);
    // Other tests fetch PostgreSQL into the cache.
    let hide = r#"for dir in /usr/lib/postgresql /var/tmp "$XDG_CACHE_HOME/replab/programs"; do
            [ ! -d "$dir" ] || mount -t tmpfs none "$dir"
        done
        exec "$@""#;
    let mut command = Command::new("unshare");
    command
        .args(["--mount", "sh", "-c", hide, "sh"])
        .arg(inner.get_program())
        .args(inner.get_args());
    let (code, out, err) = output(command.envs(env.env()).current_dir(env.path()));
    assert_eq!((code, out.as_str()), (0, "2|KÄSE|t"), "{err}");
}

/// The dump is four times as large as the memory that replab may use.
#[lab_test(nightly)]
fn large_dump_is_streamed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut file = fs::File::create(env.path().join("large.sql")).unwrap();
    file.write_all(b"CREATE TABLE big (a text);\nCOPY big FROM stdin;\n")
        .unwrap();
    let row = "x".repeat(100_000) + "\n";
    (0..4_000).for_each(|_| file.write_all(row.as_bytes()).unwrap());
    file.write_all(b"\\.\n").unwrap();

    let script = r#"sql "$DATABASE_URL" -c "SELECT count(*) FROM big"; awk '/VmHWM/ { print $2 }' /proc/$PPID/status"#;
    let (code, out, err) = output(&mut testdb(&env, "--schema large.sql", script));
    let (rows, peak_kb) = out.split_once('\n').expect(&err);
    assert!(
        code == 0 && rows == "4000" && peak_kb.parse::<u32>().unwrap() < 100_000,
        "{out}\n{err}"
    );
}
