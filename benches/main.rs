//! All benches, in one program, so that they are built once: `cargo bench -p replab-benches -- NAME [WORD...] [--rounds
//! N]`. benches/README.md says what each measures.

#![expect(unreachable_pub, reason = "a benchmark program exports nothing")]

#[path = "../tests/support/bare.rs"]
mod bare;
mod bring_up;
#[path = "../tests/support/browser.rs"]
mod browser;
mod check;
mod common;
#[path = "../tests/support/mutate.rs"]
mod damage;
mod diff;
mod drill;
#[path = "../tests/support/engine_proxy.rs"]
mod engine_proxy;
mod env;
mod failover;
mod first_start;
mod frame;
mod grade;
#[path = "../tests/support/hand_ins.rs"]
mod hand_ins;
#[path = "../tests/support/hosting.rs"]
mod hosting;
#[path = "../tests/support/models/mod.rs"]
mod models;
mod patroni;
#[path = "../tests/support/pgserver.rs"]
mod pgserver;
#[path = "../tests/support/phrases.rs"]
mod phrases;
mod psql;
mod reactions;
mod readers;
#[path = "../tests/support/recordings.rs"]
mod recordings;
mod relay;
mod restore;
mod scrub;
mod seats;
mod share;
#[path = "../tests/support/skip.rs"]
mod skip;
mod talk;
mod testdb;
mod transactions;
mod watch;
mod writer;

use std::process::ExitCode;

type Run = fn() -> ExitCode;

const BENCHES: [(&str, Run); 22] = [
    ("bring_up", bring_up::run),
    ("check", check::run),
    ("diff", diff::run),
    ("failover", failover::run),
    ("first_start", first_start::run),
    ("frame", frame::run),
    ("grade", grade::run),
    ("patroni", patroni::run),
    ("psql", psql::run),
    ("reactions", reactions::run),
    ("readers", readers::run),
    ("relay", relay::run),
    ("restore", restore::run),
    ("drill", drill::run),
    ("scrub", scrub::run),
    ("seats", seats::run),
    ("share", share::run),
    ("talk", talk::run),
    ("testdb", testdb::run),
    ("transactions", transactions::run),
    ("watch", watch::run),
    ("writer", writer::run),
];

fn main() -> ExitCode {
    // Cargo adds options of its own.
    let name = std::env::args().skip(1).find(|word| !word.starts_with('-'));
    if let Some((_, run)) = BENCHES.iter().find(|(bench, _)| Some(*bench) == name.as_deref()) {
        let code = run();
        env::remove_run_dir();
        return code;
    }

    let names: Vec<&str> = BENCHES.iter().map(|(name, _)| *name).collect();
    eprintln!(
        "cargo bench -p replab-benches -- NAME [WORD...] [--rounds N]; NAME is one of {}",
        names.join(", ")
    );
    ExitCode::from(2)
}
