//! A server's log, and what its files say.

#![allow(clippy::wildcard_imports, reason = "what the models are made of")]

use super::*;

/// Sixteen nodes: the most that the screen supports.
pub fn many() -> Lab {
    let mut model = live(15, "FIRST 2 (s1, s2, s3)");
    for (below, upstream) in [("s9", "s1"), ("s10", "s1"), ("s11", "s2"), ("s12", "s9")] {
        node(&mut model, below).upstream = Some(name(upstream));
        last_sample(&mut model, "p").senders.retain(|row| row.name != below);
        last_sample(&mut model, upstream)
            .senders
            .push(sender(below, "async", [0; 4]));
    }

    history(&mut model, 0.0, false);
    model
}

pub fn with_logs(mut model: Lab) -> Lab {
    let line = |s: f64, severity: &str, text: &str| LogEntry {
        at: at(s),
        line: LogLine::new(severity, text),
    };

    model.groups[0].nodes[0].logs = [
        line(1.0, "LOG", "database system is ready to accept connections"),
        line(21.1, "LOG", "parameter \"synchronous_standby_names\" changed to \"FIRST 1 (s1, s2)\""),
        line(193.3, "LOG", "terminating walsender process due to replication timeout"),
        line(193.4, "ERROR", "cannot execute INSERT in a read-only transaction, a long line that has to be wrapped because it doesn't fit into the window at eighty columns"),
        line(193.5, "STATEMENT", "INSERT INTO replab.writes VALUES (1, 2)"),
    ]
    .into();
    model
}

/// The result of `files s1`.
pub fn with_files(mut model: Lab) -> Lab {
    let row = |cells: [&str; 6]| cells.iter().map(|cell| Some((*cell).to_owned())).collect();
    let conninfo = "primary_conninfo = host='172.24.0.1' port=45553 user=replab_repl application_name='s1'";
    let rows = vec![
        row([
            "standby.signal",
            "",
            "an empty file",
            "The presence of this file makes the server a standby.",
            "Write-Ahead Log",
            "",
        ]),
        row([
            "postgresql.auto.conf",
            "4",
            conninfo,
            "Sets the connection string.",
            "Replication / Standby Servers",
            "",
        ]),
        row([
            "postgresql.conf",
            "7",
            "max_connections = 200",
            "Sets how many may connect.",
            "Odd subject",
            "in force after a restart",
        ]),
    ];

    let s1 = model.groups[0]
        .nodes
        .iter_mut()
        .find(|node| node.name.as_str() == "s1")
        .unwrap();

    s1.files = Some((
        at(190.0),
        replab_data::nodes::sql_result::SqlResult {
            rows,
            ..Default::default()
        },
    ));
    model
}
