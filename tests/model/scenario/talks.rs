//! What a talk's file and `--from` can say.

use replab_cluster::command::Command;
use replab_data::nodes::topology::Topology;
use replab_scenario::{check, parse, step_to_start_at};

use crate::support::lesson_lab::name;

const HEADER: &str = "title = 'T'\nsummary = 'S'\n";

#[test]
fn masters_gives_the_cluster_of_the_command_line() {
    for (fields, masters, standbys) in [("masters = 2", 2, 0), ("masters = 3\nstandbys_each = 1", 3, 1)] {
        let lesson = parse("t", &format!("{HEADER}step = [{{ say = 'x' }}]\n[cluster]\n{fields}")).unwrap();
        assert_eq!(lesson.topology, Topology::with_primaries(masters, standbys));
    }
}

#[test]
fn primary_is_replaced_only_where_it_names_a_node() {
    for (written, resolved) in [
        ("kill primary", "kill s2"),
        (
            "sql primary:primary_user SELECT 'primary'",
            "sql s2:primary_user SELECT 'primary'",
        ),
        ("cut primary | s1 s3", "cut s2 | s1 s3"),
        ("slow client primary 5ms", "slow client s2 5ms"),
        (
            "set application_name primary on primary",
            "set application_name primary on s2",
        ),
        ("follow primary_1 primary", "follow primary_1 s2"),
        ("add s3 from primary", "add s3 from s2"),
        ("shell primary echo primary", "shell s2 echo primary"),
        ("target primary", "target primary"),
    ] {
        let command: Command = written.parse().unwrap();
        assert_eq!(command.on_primary(&name("s2")), resolved.parse().unwrap());
    }
}

#[test]
fn primary_passes_the_check_before_and_after_a_failover() {
    let steps = r#"step = [
        { sql = "SELECT 1", on = "primary", session = "a" },
        { do = ["watch TABLE t", "kill primary", "failover", "freeze primary", "thaw primary"] },
        { observe = "x", holds = "watched(primary) = 1", at = ["primary"], show = ["lsn(primary)"] },
        { task = "y", goal = { sql = "SELECT 1", on = "primary", value = 1 }, test = "survives-restart primary" },
        { solution = 1, do = "restart primary" },
    ]"#;
    assert_eq!(check("t", &format!("{HEADER}{steps}")).shown, []);
}

#[test]
fn from_takes_a_text_or_a_chapter() {
    let steps = r#"step = [
        { say = "a", chapter = "Async" },
        { do = "pause", chapter = "Sync" },
        { ask = "b", choices = ["x", "y"], answer = 1, why = "z" },
        { say = "c", chapter = "The failover" },
    ]"#;
    let mut script = parse("t", &format!("{HEADER}{steps}")).unwrap().script;
    for (from, step) in [
        ("1", Some(0)),
        ("2", Some(2)),
        ("Text 4", Some(4)),
        ("sync", Some(1)),
        ("chapter 2", Some(1)),
        (" FAILOVER ", Some(4)),
        ("0", None),
        ("5", None),
        ("ync", None),
        ("chapter 4", None),
    ] {
        assert_eq!(step_to_start_at(&script.clone().into(), from).ok(), step, "{from}");
    }

    script.is_student_copy = true;
    assert_eq!(
        ["2", "4"].map(|from| step_to_start_at(&script.clone().into(), from).ok()),
        [Some(2), None]
    );
}
