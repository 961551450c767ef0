//! The validation of PostgreSQL's settings.

use std::collections::BTreeSet;

use replab_cluster::command::SettingContext;
use replab_scenario::settings::check_value;

const TABLE: &str = include_str!("../../../src/data/settings.tsv");

#[test]
fn settings_table_is_well_formed() {
    let names: BTreeSet<_> = TABLE.lines().map(|line| line.split('\t').next()).collect();
    assert_eq!(names.len(), TABLE.lines().count(), "a name comes twice");

    for line in TABLE.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        assert_eq!(fields.len(), 7, "{line}");
        assert!(
            ["bool", "enum", "integer", "real", "string"].contains(&fields[1]),
            "{line}"
        );
        assert!(["", "restart", "fixed"].contains(&fields[5]), "{line}");
    }

    assert!(TABLE.lines().count() > 400);
}

#[test]
fn values_are_checked_for_type_unit_and_range() {
    for (name, value, part) in [
        ("wal_sender_timeout", "5s", None),
        (
            "wal_sender_timeout",
            "banana",
            Some("one of us, ms, s, min, h, d, not `banana`"),
        ),
        ("wal_sender_timeout", "5MB", Some("one of us, ms")),
        ("WORK_MEM", "8MB", None),
        ("work_mem", "1.5GB", None),
        ("work_mem", "5s", Some("one of B, kB, MB, GB, TB")),
        ("work_mem", "1kB", Some("from 64 to")),
        ("work_mem", "", Some("must be a number")),
        ("hot_standby_feedback", "on", None),
        ("hot_standby_feedback", "YES", None),
        ("hot_standby_feedback", "maybe", Some("on or off")),
        ("synchronous_commit", "remote_apply", None),
        ("synchronous_commit", "true", None),
        ("synchronous_commit", "remote", Some("one of local, remote_write")),
        ("checkpoint_completion_target", "0.5", None),
        ("checkpoint_completion_target", "1.5", Some("from 0 to 1")),
        ("max_standby_streaming_delay", "-1", None),
        ("max_wal_size", "64", None),
        ("log_line_prefix", "anything %m", None),
        ("deadlock_timeout", "5 parsecs", Some("one of us, ms")),
        ("shared_buffers", "16MB", Some("needs a restart")),
        ("block_size", "8192", Some("can't be set")),
        ("extension.own", "x", None),
        ("log_file_mode", "0640", None),
        ("cpu_tuple_cost", "1e-2", None),
        ("seq_page_cost", "fast", Some("a plain number")),
    ] {
        let message = check_value(name, value, SettingContext::Reload)
            .err()
            .map(|(_, why)| why);
        match part {
            None => assert_eq!(message, None, "{name} = {value}"),
            Some(part) => {
                assert!(
                    message.as_ref().is_some_and(|s| s.contains(part)),
                    "{name} = {value}: {message:?}"
                );
            }
        }
    }

    assert_eq!(check_value("shared_buffers", "16MB", SettingContext::Start), Ok(()));
    assert_eq!(check_value("max_wal_senders", "20", SettingContext::Start), Ok(()));
}
