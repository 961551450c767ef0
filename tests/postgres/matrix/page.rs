//! Renders the fault table as docs/reference/faults.md. Each cell asserts the symptom that the table has for it.

use std::fs;

use super::faults::{BETWEEN_MASTERS, FAULTS, Injection, MODES, MatrixFault, Mode};

const HEAD: &str = "\
# Faults and what they do

These tables show what each fault does to the clients' commits, and how to recover from it. The
[extended test suite](../development/testing.md) checks every cell on real servers.

- *continue* means that commits keep working.
- *pause* means that they wait until `wal_sender_timeout` (60 s by default) disconnects the standby.
- *block* means that they wait until you repair the cluster.
- *fail* means that connections are closed, and new ones are refused.
- *reconnect* means that connections are closed, but new ones soon work.

**Loss** means that acknowledged writes are certain to be lost. In the async and local modes, any failover can lose the
most recent writes.
";

#[lab_test(ci)]
fn manual_matches_the_fault_table() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/faults.md");
    if crate::runner::is_blessing() {
        fs::write(path, render()).unwrap();
    }
    assert_eq!(fs::read_to_string(path).unwrap(), render());
}

fn render() -> String {
    let with_standbys: Vec<&Mode> = MODES.iter().filter(|mode| !mode.has_masters()).collect();
    let with_masters: Vec<&Mode> = MODES.iter().filter(|mode| mode.has_masters()).collect();

    let mut page = HEAD.to_owned();
    page.push_str("\n## A primary and two standbys\n\n");
    page.push_str(&table(FAULTS, &with_standbys));
    page.push_str("\n## Three primaries\n\n");
    page.push_str(&table(BETWEEN_MASTERS, &with_masters));
    page
}

/// A list of the modes, then a table with a row for each fault and a column for each mode.
fn table(faults: &[MatrixFault], modes: &[&Mode]) -> String {
    let mut text = String::new();
    for mode in modes {
        text.push_str(&format!("- **{}**: {}\n", mode.name, mode.what));
    }

    let names: Vec<&str> = modes.iter().map(|mode| mode.name).collect();
    text.push_str(&format!("\n| fault | {} | recovery |\n", names.join(" | ")));
    text.push_str(&format!("|---|{}---|\n", "---|".repeat(modes.len())));

    for fault in faults {
        text.push_str(&format!("| {} |", describe_fault(fault)));
        for mode in modes {
            let symptom = fault.symptom(mode);
            let loses_writes = fault.loses && !mode.guarantees;
            let loss = if loses_writes { "; **loss**" } else { "" };
            text.push_str(&format!(" {}{loss} |", symptom.description()));
        }
        text.push_str(&format!(" {} |\n", describe_recovery(fault)));
    }
    text
}

/// The fault's name, and how it is injected if the name doesn't say that.
fn describe_fault(fault: &MatrixFault) -> String {
    match &fault.injection {
        Injection::Commands(commands) => format!("{}: {}", fault.name, format_commands(commands)),
        Injection::Slot => format!("{}: it exceeds `max_slot_wal_keep_size`", fault.name),
        Injection::Backend | Injection::Engine => fault.name.to_owned(),
    }
}

fn describe_recovery(fault: &MatrixFault) -> String {
    if fault.recovery.is_empty() {
        "automatic".to_owned()
    } else {
        format_commands(fault.recovery)
    }
}

/// Lists commands for a Markdown table, in which a bare `|` would end the cell.
fn format_commands(commands: &[&str]) -> String {
    let quoted: Vec<String> = commands.iter().map(|command| format!("`{command}`")).collect();
    quoted.join(", ").replace('|', "\\|")
}
