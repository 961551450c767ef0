//! Renders the cells as docs/faults.md.

use super::cell::{Cell, backend_name};
use super::faults::{BETWEEN_MASTERS, FAULTS, Injection, MODES, MatrixFault, Mode, Symptom};
use crate::support::env::Backend;

/// Where the matrix is played.
pub const BACKENDS: [Backend; 2] = [Backend::Process, Backend::Docker(18)];

const HEAD: &str = "\
# Faults and what they do

The [extended suite](testing.md) runs each fault on real servers, and generates this page. The clients' commits:

- *continue*.
- *pause* until `wal_sender_timeout` (60 s by default) drops the standby.
- *block* until you recover the cluster.
- *fail*: connections end, and new ones are refused.
- *reconnect*: connections end, and new ones soon work.

**Loss** marks a certain loss of acknowledged writes. With async and local, any failover can lose the latest writes.
";

/// Whether the matrix has this cell on this backend. As processes a lab may have PostgreSQL 15, which several primaries
/// can't use.
pub fn exists(backend: Backend, fault: &MatrixFault, mode: &Mode) -> bool {
    backend != Backend::Process || !(mode.has_masters() || matches!(fault.injection, Injection::Engine))
}

/// The page, or the first cell that is missing.
pub fn write(cells: &[Cell]) -> Result<String, String> {
    let with_standbys: Vec<&Mode> = MODES.iter().filter(|mode| !mode.has_masters()).collect();
    let with_masters: Vec<&Mode> = MODES.iter().filter(|mode| mode.has_masters()).collect();

    let mut page = HEAD.to_owned();
    page.push_str("\n## A primary and two standbys\n\n");
    page.push_str(&table(FAULTS, &with_standbys, cells)?);
    page.push_str("\n## Three primaries\n\n");
    page.push_str(&table(BETWEEN_MASTERS, &with_masters, cells)?);
    Ok(page)
}

/// A list of the modes, then a table with a row for each fault and a column for each mode.
fn table(faults: &[MatrixFault], modes: &[&Mode], cells: &[Cell]) -> Result<String, String> {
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
            let symptom = observed_symptom(fault, mode, cells)?;
            let loses_writes = fault.loses && !mode.guarantees;
            let loss = if loses_writes { "; **loss**" } else { "" };
            text.push_str(&format!(" {}{loss} |", symptom.description()));
        }
        text.push_str(&format!(" {} |\n", describe_recovery(fault)));
    }
    Ok(text)
}

/// What the clients saw, or the name of a cell that hasn't been played. Each cell asserts its symptom, so all backends
/// have the same.
fn observed_symptom(fault: &MatrixFault, mode: &Mode, cells: &[Cell]) -> Result<Symptom, String> {
    let mut symptom = fault.symptom(mode);
    for backend in BACKENDS {
        if !exists(backend, fault, mode) {
            continue;
        }
        let name = backend_name(backend);
        let is_wanted = |cell: &&Cell| cell.fault == fault.key && cell.mode == mode.name && cell.backend == name;
        let Some(cell) = cells.iter().find(is_wanted) else {
            return Err(format!("{}, {}, {name}", fault.key, mode.name));
        };
        symptom = cell.symptom;
    }
    Ok(symptom)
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
