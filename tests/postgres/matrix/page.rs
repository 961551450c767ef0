//! Renders the cells as docs/faults.md.

use std::fmt::Write as _;

use super::cell::{Cell, backend_name};
use super::faults::{FAULTS, Injection, MODES, MatrixFault, Mode, Symptom, fault};
use crate::support::env::Backend;

/// Where the matrix is played.
pub const BACKENDS: [Backend; 2] = [Backend::Process, Backend::Docker(18)];

const HEAD: &str = "\
# Faults and what they do

Written by a test run (`cargo test --release --test extended`; see [testing.md](testing.md)). Each cell is a lab of its own: a primary `p` and two
standbys, or three primaries. Four clients write 200 rows a second to a primary, and `wal_sender_timeout = wal_receiver_timeout = 3s`
(PostgreSQL's default is 60 s). After the fault is mended all nodes are read. Asserted in every cell: what the lab calls lost is what a plain `psql` count misses, the
verdict is sound, the lab says what it must, nothing hangs. All must be well again within 10 s; cells that took longer fail in
that run, and mean a busy machine, or a fault of the lab.

Columns: what the clients saw until the fault was mended, and the longest time without an acknowledgement meanwhile; writes that got no
answer; acknowledged writes that the primary lacked in the end (between primaries: that another one lacked); from the fault until the lab
showed it; from the first mending command until both standbys streamed (all primaries got each other's writes) and writes were acknowledged. Two figures in a cell are those of the processes and of the containers (18). Counts and
times are those of one run: the words are what should stay.

";

/// Whether the matrix has this cell on this backend. As processes a lab may have PostgreSQL 15, which several primaries can't use.
pub fn exists(backend: Backend, fault: &MatrixFault, mode: &Mode) -> bool {
    backend != Backend::Process || !(mode.has_masters() || matches!(fault.injection, Injection::Engine))
}

/// The page, or the first cell that is missing.
pub fn write(cells: &[Cell]) -> Result<String, String> {
    let mut page = HEAD.to_owned();
    for mode in MODES {
        let _ = writeln!(page, "- **{}**: {}", mode.name, mode.what);
    }
    for fault in FAULTS {
        section(&mut page, fault, cells)?;
    }
    Ok(page)
}

fn section(page: &mut String, fault: &MatrixFault, cells: &[Cell]) -> Result<(), String> {
    let _ = write!(page, "\n## {}\n\n{}\n", fault.name, describe(fault));
    let between = MODES.iter().filter(|mode| mode.has_masters()).find_map(|mode| self::fault(fault.key, mode));
    let _ = match between {
        Some(between) => write!(page, "\nBetween primaries: {}. {}\n\n", between.name, describe(between)),
        None => write!(page, "\nBetween primaries there is nothing like it.\n\n"),
    };
    page.push_str(
        "| mode | the clients saw | silence (ms) | no answer | lost | on screen after (ms) | mended after (ms) |\n",
    );
    page.push_str("|---|---|---|---|---|---|---|\n");
    let mut reported: Vec<&String> = Vec::new();
    for mode in MODES.iter().filter(|mode| self::fault(fault.key, mode).is_some()) {
        let mut row = Vec::new();
        for backend in BACKENDS.into_iter().filter(|g| exists(*g, fault, mode)) {
            let wanted = |c: &&Cell| c.fault == fault.key && c.mode == mode.name && c.backend == backend_name(backend);
            let cell = cells.iter().find(wanted);
            row.push(cell.ok_or_else(|| format!("{}, {}, {}", fault.key, mode.name, backend_name(backend)))?);
        }
        for text in row.iter().flat_map(|c| &c.messages) {
            if !reported.contains(&text) {
                reported.push(text);
            }
        }
        let values = |of: fn(&Cell) -> u64| row.iter().map(|c| of(c).to_string()).collect::<Vec<_>>().join(" / ");
        let _ = writeln!(
            page,
            "| {} | {} | {} | {} | {} | {} | {} |",
            mode.name,
            row[0].symptom.description(),
            match row[0].symptom {
                Symptom::Waits | Symptom::Ends => "until mended".to_owned(),
                _ => values(|c| c.silence_ms),
            },
            values(|c| c.unknown),
            values(|c| c.lost),
            values(|c| c.shown_ms),
            values(|c| c.recovery_ms),
        );
    }
    page.push_str("\nThe lab said:\n\n");
    for text in reported {
        let _ = writeln!(page, "- {text}");
    }
    Ok(())
}

/// How the fault was injected and healed.
fn describe(fault: &MatrixFault) -> String {
    let commands = |list: &[&str]| list.iter().map(|c| format!("`{c}`")).collect::<Vec<_>>().join(", then ");
    let done = match &fault.injection {
        Injection::Commands(list) => commands(list),
        Injection::Backend => "SIGKILL to the backend of one client".to_owned(),
        Injection::Slot => "s1 is stopped, more WAL is written than `max_slot_wal_keep_size` keeps, and a checkpoint comes".to_owned(),
        Injection::Engine => {
            "The connection to the Docker engine is lost; the servers run on. As processes there is no engine to lose, so the \
             figures are those of the containers alone"
                .to_owned()
        }
    };
    let recovered = match &fault.injection {
        Injection::Engine => "Mended by the engine's return.".to_owned(),
        _ if fault.mend.is_empty() => "PostgreSQL recovers by itself.".to_owned(),
        _ => format!("Mended by {}.", commands(fault.mend)),
    };
    format!("{done}. {recovered}")
}
