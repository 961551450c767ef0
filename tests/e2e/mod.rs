//! End-to-end tests of the binary: output, exit codes, the screen in a pseudo-terminal, and leftovers.

mod applications;
mod browser;
mod cases;
mod chaos;
mod cli;
mod control_socket;
mod eject;
mod engines;
mod exam;
mod export;
mod fetch;
mod goals;
mod masters;
mod options_and_limits;
mod pty;
mod reachability;
mod readme;
mod replay;
mod reports;
mod scenarios;
mod screenshots;
mod share;
mod shell;
mod shipped;
mod summaries;
mod testdb;
