use super::*;

const MAIN: &str = "/data/postgresql.conf";
const AUTO: &str = "/data/postgresql.auto.conf";
const RELOAD_S: i64 = 100;

/// A setting that has this value from the first line of `postgresql.conf`.
fn setting(name: &str, in_force: &str) -> SettingRow {
    let (vartype, unit, context, choices) = match name {
        "wal_compression" => ("enum", None, "superuser", Some("pglz lz4 off")),
        "synchronous_commit" => ("enum", None, "user", Some("local remote_apply on off")),
        "log_min_messages" => ("enum", None, "superuser", Some("debug2 warning")),
        "wal_level" => ("enum", None, "postmaster", Some("minimal replica logical")),
        "log_connections" => ("bool", None, "superuser-backend", None),
        "fsync" => ("bool", None, "sighup", None),
        "work_mem" | "autovacuum_work_mem" => ("integer", Some("kB"), "user", None),
        "shared_buffers" => ("integer", Some("8kB"), "postmaster", None),
        "wal_sender_timeout" => ("integer", Some("ms"), "user", None),
        "log_file_mode" => ("integer", None, "sighup", None),
        "seq_page_cost" => ("real", None, "user", None),
        _ => ("string", None, "user", None),
    };
    SettingRow {
        name: name.to_owned(),
        reset_val: Some(in_force.to_owned()),
        unit: unit.map(str::to_owned),
        vartype: vartype.to_owned(),
        enumvals: choices.map(|text| text.split(' ').map(str::to_owned).collect()),
        min_val: Some("0".to_owned()),
        max_val: Some("1000000".to_owned()),
        context: context.to_owned(),
        source: "configuration file".to_owned(),
        sourcefile: Some(MAIN.to_owned()),
        sourceline: Some(1),
        ..SettingRow::default()
    }
}

fn line(path: &str, number: u32, name: &str, value: &str) -> Line {
    Line {
        path: Some(path.to_owned()),
        number: Some(number),
        name: Some(name.to_owned()),
        value: Some(value.to_owned()),
        ..Line::default()
    }
}

fn with_error(line: Line) -> Line {
    let error = Some("an error".to_owned());
    Line { error, ..line }
}

/// The files were written so many seconds after the reload.
fn facts(lines: Vec<Line>, setting: SettingRow, edited_s: i64) -> Facts {
    Facts {
        loaded_at_us: RELOAD_S * 1_000_000 + 500_000,
        lines,
        settings: vec![setting],
        modified_at_s: [MAIN, AUTO]
            .map(|path| (path.to_owned(), Some(RELOAD_S + edited_s)))
            .into(),
        ..Facts::default()
    }
}

/// The states at the first reading after the reload.
fn states(facts: &Facts) -> Vec<State> {
    let read = facts.assignments_read(&BTreeSet::new());
    (0..facts.lines.len())
        .map(|index| facts.state_of(index, &read))
        .collect()
}

#[test]
fn values_are_compared_by_their_meaning() {
    use Comparison::{Different, Same, Unknown};
    for (name, value, in_force, expected) in [
        ("work_mem", "4MB", "4096", Same),
        ("work_mem", "4 MB", "4096", Same),
        ("work_mem", "0.5MB", "512", Same),
        ("work_mem", "0x1000", "4096", Same),
        ("work_mem", "1e3", "1000", Same),
        ("work_mem", "5MB", "4096", Different),
        ("work_mem", "4mb", "4096", Unknown),
        ("work_mem", "4s", "4096", Unknown),
        ("shared_buffers", "16MB", "2048", Same),
        ("wal_sender_timeout", "1min", "60000", Same),
        ("wal_sender_timeout", "61s", "60000", Different),
        ("log_file_mode", "0600", "384", Same),
        ("log_file_mode", "0640", "384", Different),
        ("seq_page_cost", "1.23456789", "1.23457", Same),
        ("seq_page_cost", "1.3", "1.2", Different),
        ("fsync", "tr", "on", Same),
        ("fsync", "0", "on", Different),
        ("fsync", "o", "on", Unknown),
        ("synchronous_commit", "TRUE", "on", Same),
        ("synchronous_commit", "Local", "on", Different),
        ("wal_compression", "on", "pglz", Unknown),
        ("wal_compression", "no", "pglz", Different),
        ("log_min_messages", "debug", "debug2", Unknown),
        ("DateStyle", "iso,mdy", "ISO, MDY", Same),
        ("DateStyle", "sql", "SQL, MDY", Unknown),
        ("cluster_name", "a", "b", Different),
    ] {
        let comparison = values::compare(value, &setting(name, in_force));
        assert_eq!(comparison, expected, "{name} = {value}");
    }
}

#[test]
fn a_line_that_the_server_has_read_is_in_force_in_any_spelling() {
    for (name, value, in_force) in [
        ("wal_compression", "on", "pglz"),
        ("DateStyle", "sql", "SQL, MDY"),
        ("log_min_messages", "debug", "debug2"),
        ("log_connections", "on", "off"),
        ("autovacuum_work_mem", "1", "1024"),
    ] {
        for edited_s in [-5, 0] {
            let mut facts = facts(vec![line(MAIN, 1, name, value)], setting(name, in_force), edited_s);
            assert_eq!(states(&facts), [State::InForce], "{name}, {edited_s}");

            // It stays so if another line of the file is edited, with or without a reload in between.
            let read = facts.assignments_read(&BTreeSet::new());
            facts.modified_at_s.insert(MAIN.to_owned(), Some(RELOAD_S + 9));
            facts.lines[0].number = Some(2);
            assert_eq!(facts.state_of(0, &read), State::InForce, "{name}");
            assert_eq!(facts.assignments_read(&read), read, "{name}");
        }
    }
}

#[test]
fn an_edit_since_the_reload_is_found() {
    for (number, edited_s, expected) in [
        (1, 1, State::NotReloaded),
        (2, 0, State::NotReloaded),
        // This edit replaces the line in the second of the reload, so it leaves a doubt.
        (1, 0, State::InForce),
    ] {
        let lines = vec![line(MAIN, number, "work_mem", "5MB")];
        let facts = facts(lines, setting("work_mem", "4096"), edited_s);
        assert_eq!(states(&facts), [expected], "{number}, {edited_s}");
    }
}

#[test]
fn a_line_that_appears_after_the_first_reading_is_unread_however_old_its_file_is() {
    for (value, expected) in [("5MB", State::NotReloaded), ("4MB", State::InForce)] {
        let facts = facts(vec![line(MAIN, 1, "work_mem", value)], setting("work_mem", "4096"), -50);
        assert_eq!(facts.state_of(0, &BTreeSet::new()), expected);
    }
}

#[test]
fn a_pending_restart_is_not_an_invalid_value() {
    for (value, edited_s, expected) in [
        ("32MB", 0, State::NeedsRestart),
        ("32MB", 1, State::NotReloaded),
        ("32mb", 0, State::Invalid("an error".to_owned())),
        ("1TB", 0, State::Invalid("an error".to_owned())),
    ] {
        let lines = vec![with_error(line(MAIN, 1, "shared_buffers", value))];
        let facts = facts(lines, setting("shared_buffers", "2048"), edited_s);
        assert_eq!(states(&facts), [expected], "{value}");
    }
}

#[test]
fn an_old_spelling_is_not_an_invalid_value() {
    let lines = vec![with_error(line(MAIN, 1, "wal_level", "hot_standby"))];
    assert_eq!(
        states(&facts(lines, setting("wal_level", "logical"), 0)),
        [State::NeedsRestart]
    );
}

#[test]
fn an_unknown_name_blocks_the_other_edits() {
    let lines = vec![
        line(MAIN, 1, "work_mem", "5MB"),
        with_error(line(MAIN, 2, "wrok_mem", "1")),
    ];
    let mut facts = facts(lines, setting("work_mem", "4096"), 1);
    assert_eq!(states(&facts)[0], State::BlockedByInvalidLine);

    facts.hba_modified_at_s = Some(RELOAD_S + 1);
    assert!(!facts.is_hba_not_reloaded());
    facts.lines.pop();
    assert!(facts.is_hba_not_reloaded());
}

#[test]
fn an_overridden_line_names_the_winner_unless_it_may_mean_the_same() {
    let overridden = |by: &str| State::Overridden(by.to_owned());
    for (name, value, later, in_force, expected) in [
        (
            "work_mem",
            "5MB",
            (AUTO, "4MB"),
            "4096",
            overridden("postgresql.auto.conf"),
        ),
        ("work_mem", "5MB", (MAIN, "4MB"), "4096", overridden("line 2")),
        ("work_mem", "4096", (AUTO, "4MB"), "4096", State::Repeated),
        ("wal_compression", "on", (AUTO, "pglz"), "pglz", State::Repeated),
        ("shared_buffers", "128MB", (MAIN, "16MB"), "2048", State::Repeated),
    ] {
        let lines = vec![line(MAIN, 1, name, value), line(later.0, 2, name, later.1)];
        let facts = facts(lines, setting(name, in_force), -5);
        assert_eq!(states(&facts), [expected, State::InForce], "{name} = {value}");
    }
}

#[test]
fn a_removed_line_waits_for_a_reload_or_a_restart() {
    for (name, edited_s, expected) in [
        ("work_mem", 0, Some(State::NotReloaded)),
        ("shared_buffers", 1, Some(State::NotReloaded)),
        ("shared_buffers", 0, Some(State::NeedsRestart)),
        ("log_connections", 0, None),
    ] {
        let facts = facts(Vec::new(), setting(name, "1"), edited_s);
        assert_eq!(
            facts.removed_settings().next().map(|(_, state)| state),
            expected,
            "{name}"
        );
    }
}
