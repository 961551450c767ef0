//! Output generated from the CLI definition: the man page, with a section for each subcommand, and shell completions.

use std::io;

use clap::CommandFactory as _;
use clap_mangen::Man;
use color_eyre::eyre::Result;

use crate::app::print::print;
use crate::cli::{Cli, exit};

pub(crate) fn print_completions(shell: clap_complete::Shell) -> Result<u8> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "replab", &mut script);
    print(&String::from_utf8_lossy(&script))?;
    Ok(exit::OK)
}

pub(crate) fn print_man_page() -> Result<u8> {
    let definition = Cli::command();
    let mut page = Vec::new();
    let man = Man::new(definition.clone());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;

    for subcommand in definition
        .get_subcommands()
        .filter(|subcommand| !subcommand.is_hide_set())
    {
        add_subcommand(&mut page, subcommand, "replab")?;
    }

    man.render_version_section(&mut page)?;
    print(&String::from_utf8_lossy(&page))?;
    Ok(exit::OK)
}

/// Adds a subcommand with its own options; global options are at the top of the page.
fn add_subcommand(page: &mut Vec<u8>, subcommand: &clap::Command, parent: &str) -> io::Result<()> {
    let name = format!("{parent} {}", subcommand.get_name());
    if subcommand.has_subcommands() {
        for child in subcommand.get_subcommands() {
            add_subcommand(page, child, &name)?;
        }
        return Ok(());
    }

    let has_options = subcommand.get_arguments().next().is_some();
    let man = Man::new(subcommand.clone().disable_help_flag(true).bin_name(&name));
    let mut text = Vec::new();
    man.render_description_section(&mut text)?;
    man.render_synopsis_section(&mut text)?;
    if has_options {
        man.render_options_section(&mut text)?;
    }

    let text = String::from_utf8_lossy(&text)
        .replace("\n.SH DESCRIPTION\n", "\n")
        .replace("\n.SH ", "\n.SS ");
    page.extend(format!(".SH \"{}\"\n{text}", name.to_uppercase()).into_bytes());
    Ok(())
}
