//! The windows over the screen, each with its state, its drawing and its keys in one file; and what several of them
//! share.

pub mod client;
pub mod command;
pub mod command_list;
pub mod confirm;
pub mod contents;
pub(super) mod cursor;
pub mod files;
pub mod follow;
pub mod help;
pub mod input_line;
pub mod link;
pub mod logs;
pub mod recipes;
pub mod rule;
pub mod share;
pub mod shared_rows;
pub mod steps;
pub mod verdict;
pub mod why;
pub mod writer;
