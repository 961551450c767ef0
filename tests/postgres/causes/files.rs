//! `files` says why a line isn't in force, and only a user's edit gets a warning.

use replab_cluster::symptom::Symptom;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::{findings, problems, until_cause};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding};

everywhere! { WriterPlan::default();
    each_line_gets_its_true_reason [as_processes: Short, in_docker_18: Extended];
    edit_that_a_command_of_the_lab_overrides_later_is_no_warning;
    included_files_count_too;
    overridden_edit_is_a_warning_also_after_a_restart;
    no_reloaded_setting_gets_a_warning [in_docker_18: Extended];
    edit_in_an_old_file_or_in_octal_is_found;
}

/// The remark on the line of p's files that begins like this; None if `files` leaves the line out.
async fn remark_on(harness: &mut Harness, start: &str) -> Option<String> {
    harness.command("files p").await;
    let (_, files) = harness.model().node(&name("p")).unwrap().files.clone().unwrap();
    let row = files
        .rows
        .iter()
        .find(|row| row[2].as_deref().is_some_and(|text| text.starts_with(start)))?;
    row[5].clone()
}

async fn append(harness: &mut Harness, line: &str) {
    harness
        .command(&format!("shell p echo \"{line}\" >> $PGDATA/postgresql.conf"))
        .await;
}

async fn until_no_finding(harness: &mut Harness) {
    let has_none = |lab: &Lab| findings(lab, "p").is_empty().then_some(());
    harness.until_lab("no finding", has_none).await;
}

async fn each_line_gets_its_true_reason(mut harness: Harness) {
    harness.command("set work_mem 5MB on p").await;
    // A process that handles this reload late would also read the lines below.
    harness.until_psql("p", "SHOW work_mem", "5MB").await;
    harness.command("files p").await;

    for (line, reason) in [
        ("synchronous_standby_names = s1", "after a reload"),
        ("wal_sender_timeout = 61s", "after a reload"),
        ("max_files_per_process = 999", "after a restart"),
        ("work_mem = 7MB", "postgresql.auto.conf"),
        ("port = 1234", "command line"),
        ("temp_buffers = 8mb", "invalid"),
    ] {
        append(&mut harness, line).await;
        let remark = remark_on(&mut harness, line).await;
        assert!(
            remark.as_ref().is_some_and(|text| text.contains(reason)),
            "{line}: {remark:?}"
        );
    }

    // These are other spellings of the values in force.
    for line in ["max_wal_size = 262144kB", "wal_log_hints = true", "wal_level = LOGICAL"] {
        append(&mut harness, line).await;
        assert_eq!(remark_on(&mut harness, line).await.as_deref(), Some(""), "{line}");
    }

    append(&mut harness, "no_such_setting = 1").await;
    let remark = remark_on(&mut harness, "wal_sender_timeout = 61s").await;
    assert!(remark.unwrap().contains("invalid line"));
    harness.close().await;
}

async fn edit_that_a_command_of_the_lab_overrides_later_is_no_warning(mut harness: Harness) {
    append(&mut harness, "synchronous_standby_names = s1").await;
    until_cause(&mut harness, "p", "not-reloaded").await;
    assert_eq!(problems(&harness.session.lab, "p"), []);
    harness.command("shell p pg_ctl reload").await;
    until_no_finding(&mut harness).await;

    // The next warning takes longer than a false one about the first edit would.
    harness.command("sync off").await;
    harness.command("shell s1 echo >> $PGDATA/pg_hba.conf").await;
    until_cause(&mut harness, "s1", "not-reloaded").await;
    harness
        .until_entry(finding("s1", Symptom::NotInForce), Tone::Warn)
        .await;
    assert_eq!(findings(&harness.session.lab, "p"), []);
    assert!(harness.session.lab.mentions("pg_hba.conf"));

    append(&mut harness, "synchronous_standby_names = s2").await;
    harness.command("shell p pg_ctl reload").await;
    until_cause(&mut harness, "p", "setting-overridden").await;
    harness.close().await;
}

async fn included_files_count_too(mut harness: Harness) {
    let write = |size| format!("shell p mkdir -p $PGDATA/conf.d; echo 'work_mem = {size}' > $PGDATA/conf.d/own.conf");
    harness.command(&write("6MB")).await;
    append(&mut harness, "include_dir 'conf.d'").await;
    for size in ["6MB", "7MB"] {
        harness.command(&write(size)).await;
        let diagnosis = until_cause(&mut harness, "p", "not-reloaded").await;
        assert!(diagnosis.evidence[0].contains("own.conf"), "{diagnosis:?}");
        harness.command("shell p pg_ctl reload").await;
        until_no_finding(&mut harness).await;
        assert_eq!(remark_on(&mut harness, "work_mem").await.as_deref(), Some(""));
    }

    harness.command("set synchronous_commit off").await;
    harness.assert_mentions("`commit ");
    harness.close().await;
}

async fn overridden_edit_is_a_warning_also_after_a_restart(mut harness: Harness) {
    // The first warning shows that the lab has read the files.
    append(&mut harness, "temp_buffers = 9MB").await;
    until_cause(&mut harness, "p", "not-reloaded").await;

    for script in [
        "psql -c 'ALTER SYSTEM SET work_mem = 5000'; echo 'work_mem = 1GB' >> $PGDATA/postgresql.conf; pg_ctl reload",
        "echo 'port = 1234' >> $PGDATA/postgresql.conf; pg_ctl restart",
    ] {
        harness.command(&format!("shell p {script}")).await;
    }
    let names_port = |lab: &Lab| {
        findings(lab, "p")
            .into_iter()
            .find(|found| found.evidence.iter().any(|line| line.contains("port")))
    };
    let diagnosis = harness.until_lab("a warning about the port", names_port).await;
    assert_eq!(
        (diagnosis.cause.word(), diagnosis.evidence.len()),
        ("setting-overridden", 2)
    );

    // A new copy brings those lines to another node, where nobody has written them.
    for command in [
        "kill s1",
        "rejoin s1 rebuild",
        "shell s1 echo wal_sender_timeout = 61s >> $PGDATA/postgresql.conf",
    ] {
        harness.command(command).await;
    }
    let diagnosis = until_cause(&mut harness, "s1", "not-reloaded").await;
    assert_eq!(diagnosis.evidence.len(), 1, "{diagnosis:?}");
    harness.close().await;
}

/// Spellings that the server rewrites or adjusts, and settings that a reload doesn't apply to open sessions.
const REWRITTEN_VALUES: &str = "\
    ('wal_compression', 'on'), ('datestyle', 'sql'), ('log_min_messages', 'debug'), ('client_min_messages', 'info'), \
    ('log_connections', 'yes'), ('log_disconnections', 'true'), ('search_path', 'public,  replab'), \
    ('timezone', 'europe/berlin'), ('log_timezone', 'utc'), ('client_encoding', 'unicode'), ('log_file_mode', '0640'), \
    ('log_directory', './log//'), ('default_text_search_config', 'english'), ('autovacuum_work_mem', '1'), \
    ('backslash_quote', 'yes'), ('constraint_exclusion', '1'), ('random_page_cost', '1.23456789'), \
    ('work_mem', '0.01GB'), ('temp_buffers', '1025kB'), ('checkpoint_timeout', '300400ms'), ('myapp.flag', 'On')";

/// The statements that set every other reloadable setting to its own value, in another spelling. A text is left out,
/// because it has no other spelling, and so is a setting that has no default, or that the lab's session sets itself.
const RESPELT_VALUES: &str = "\
    SELECT name, CASE \
        WHEN vartype IN ('bool', 'enum') AND reset_val IN ('on', 'off') THEN (reset_val = 'on')::text \
        WHEN vartype = 'enum' THEN upper(reset_val) \
        WHEN vartype = 'real' THEN reset_val || 'e0' \
        WHEN reset_val::bigint > 0 THEN '0x' || to_hex(reset_val::bigint) ELSE reset_val END \
    FROM pg_settings WHERE context NOT IN ('postmaster', 'internal') AND vartype <> 'string' AND source <> 'override'";

async fn no_reloaded_setting_gets_a_warning(mut harness: Harness) {
    harness.listen();
    let mut count = 0;
    for values in [RESPELT_VALUES.to_owned(), format!("VALUES {REWRITTEN_VALUES}")] {
        let query = format!("SELECT format('%s = %L', name, value) FROM ({values}) v (name, value)");
        let lines = harness.psql("p", &query).await;
        count += lines.lines().count();

        // As with ALTER SYSTEM, the file is written in the second of the reload.
        let script = format!("cat >> $PGDATA/postgresql.auto.conf <<'END'\n{lines}\nEND\npg_ctl reload");
        harness.try_shell("s1", &script).await.unwrap();
        assert_no_warning_about_files(&mut harness, "s1").await;
    }
    assert!(count > 200, "{count}");

    // An edit of another line makes the whole file newer than the reload.
    harness
        .command("shell s1 echo '# a comment' >> $PGDATA/postgresql.auto.conf")
        .await;
    harness.command("set wal_compression on on p").await;
    assert_no_warning_about_files(&mut harness, "s1").await;
    assert_eq!(findings(&harness.session.lab, "p"), []);
    harness.close().await;
}

/// A true warning about s2 takes at least as long as a false one about this node would.
async fn assert_no_warning_about_files(harness: &mut Harness, node: &str) {
    let edit = "shell s2 echo \"log_min_duration_statement = 1$(date +%N | cut -c1-6)\" >> $PGDATA/postgresql.conf";
    harness.command(edit).await;
    until_cause(harness, "s2", "not-reloaded").await;
    harness.command("shell s2 pg_ctl reload").await;
    let has_none = |lab: &Lab| findings(lab, "s2").is_empty().then_some(());
    harness.until_lab("no finding", has_none).await;
    assert_eq!(findings(&harness.session.lab, node), []);
}

async fn edit_in_an_old_file_or_in_octal_is_found(mut harness: Harness) {
    let write = "shell p mkdir $PGDATA/conf.d; echo 'work_mem = 6MB' > $PGDATA/conf.d/own.conf; touch -d yesterday $PGDATA/conf.d/*";
    harness.command(write).await;
    harness.command("files p").await;
    append(&mut harness, "include_dir 'conf.d'").await;
    append(&mut harness, "log_file_mode = 0640").await;
    let diagnosis = until_cause(&mut harness, "p", "not-reloaded").await;
    assert_eq!(diagnosis.evidence.len(), 2, "{diagnosis:?}");
    harness.close().await;
}
