//! A handful of the fault matrix's cells; the whole is in the extended suite (docs/testing.md), which writes
//! docs/faults.md.

use crate::matrix::cell::{Cell, play};
use crate::matrix::faults::{self, FAULTS, MODES, Symptom};
use crate::matrix::page;
use crate::support::env::{Backend, block_on};

/// Runs a cell with its built-in assertions; the tests here add further ones.
fn cell(backend: Backend, fault: &str, mode: &str) -> Option<Cell> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    backend.is_available().then(|| {
        runtime
            .block_on(play(backend, fault, mode))
            .expect("this backend has the cell")
    })
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn behind_a_cut_asynchronous_writes_are_lost_at_a_failover() {
    if let Some(cell) = cell(Backend::Process, "cut-group", "async") {
        assert!(cell.lost > 100 && cell.lost < cell.acked, "{cell:?}");
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn behind_a_cut_synchronous_writes_wait_and_none_is_lost() {
    if let Some(cell) = cell(Backend::Docker(18), "cut-group", "FIRST") {
        assert_eq!((cell.lost, cell.unknown >= 4), (0, true), "{cell:?}");
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn frozen_standby_blocks_first_rule_until_the_timeout() {
    if let Some(cell) = cell(Backend::Process, "freeze-standby", "FIRST") {
        assert!((1_500..8_000).contains(&cell.silence_ms), "{cell:?}");
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn a_killed_backend_takes_all_sessions_with_it() {
    if let Some(cell) = cell(Backend::Process, "kill-backend", "local") {
        assert_eq!(cell.lost, 0);
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn killed_backend_ends_all_sessions_in_a_container() {
    if let Some(cell) = cell(Backend::Docker(17), "kill-backend", "ANY") {
        assert_eq!(cell.lost, 0);
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn between_primaries_a_cut_stops_no_client() {
    if let Some(cell) = cell(Backend::Docker(18), "cut-group", "masters") {
        assert_eq!(cell.lost, 0);
    }
}

#[lab_test]
#[ignore = "long: the extended suite runs it"]
fn a_lost_engine_is_no_loss_of_writes() {
    if let Some(cell) = cell(Backend::Docker(18), "lose-engine", "async") {
        assert!(
            cell.messages.iter().any(|s| s.contains("the engine stopped answering")),
            "{cell:?}"
        );
    }
}

/// docs/faults.md is written by the extended suite; it must match the fault table.
#[lab_test]
fn the_page_has_every_fault_and_mode() {
    let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/faults.md")).unwrap();
    let cells: Vec<Cell> = page::BACKENDS
        .into_iter()
        .flat_map(|g| MODES.iter().map(move |mode| (g, mode)))
        .flat_map(|(g, mode)| {
            FAULTS
                .iter()
                .filter_map(move |f| Some((g, mode, faults::fault(f.key, mode)?)))
        })
        .filter(|(g, mode, fault)| page::exists(*g, fault, mode))
        .map(|(g, mode, fault)| some(g, fault.key, mode.name, fault.symptom(mode)))
        .collect();
    let written = page::write(&cells).unwrap();
    assert_eq!(written, page, "docs/faults.md differs from the fault table");
    assert!(
        page::write(&cells[1..]).unwrap_err().starts_with("kill-primary, async"),
        "a page with a hole isn't written"
    );
}

fn some(backend: Backend, fault: &str, mode: &str, symptom: Symptom) -> Cell {
    Cell {
        fault: fault.to_owned(),
        mode: mode.to_owned(),
        backend: crate::matrix::cell::backend_name(backend),
        symptom,
        silence_ms: 0,
        acked: 0,
        unknown: 0,
        lost: 0,
        messages: Vec::new(),
        recovery_ms: 0,
    }
}

#[lab_test]
fn engine_fault_is_skipped_without_an_engine() {
    if Backend::Process.is_available() {
        assert!(block_on(play(Backend::Process, "lose-engine", "async")).is_none());
    }
}
