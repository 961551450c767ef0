//! The whole program, as a person or a script starts it: its words, its exit codes, its screen in a pseudo-terminal, what it leaves behind.

mod browser;
mod cases;
mod chaos;
mod cli;
mod eject;
mod engines;
mod exam;
mod export;
mod fetch;
mod masters;
mod outside;
mod own;
mod pictures;
mod pty;
mod reach;
mod readme;
mod replay;
mod reports;
mod scenarios;
mod share;
mod shipped;
