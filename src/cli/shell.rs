//! The arguments of `replab shell`.

use clap::Args;

/// The arguments of `replab shell`.
#[derive(Args, Clone, Debug)]
pub struct ShellArgs {
    /// The node, e.g. p or s1.
    pub node: String,
    /// The lab's ID, if several are running.
    #[arg(long, value_name = "ID")]
    pub lab: Option<String>,
    /// Edit this file on the node with your own editor, e.g. pg_hba.conf.
    #[arg(long, value_name = "FILE", conflicts_with = "argv")]
    pub edit: Option<String>,
    /// Run only this program, e.g. -- pg_ctl promote.
    #[arg(last = true, value_name = "COMMAND")]
    pub argv: Vec<String>,
}
