//! Consent to shells in a stranger's lesson, for programs that use the control socket. The lab's screen asks by itself.

use std::io::{self, IsTerminal as _};

use color_eyre::eyre::Result;
use replab_ui::windows::confirm::SHELL_WARNING;

use crate::app::print::print_error;
use crate::app::socket_client::send_command;
use crate::cli::GlobalOptions;

/// The request that gives the consent, in the place of a command.
pub(super) const ALLOW_SHELL: &str = "allow-shell";

/// The lab's answer to a request for a shell, until it has the consent.
pub(in crate::app) fn refusal() -> String {
    format!("{SHELL_WARNING} If you trust the lesson, pass --allow-shell")
}

/// After that refusal: passes on `--allow-shell`, or else asks at the terminal. Returns whether the lab has consent now.
pub(in crate::app) async fn give_or_ask(common: &GlobalOptions, lab: Option<&str>) -> Result<bool> {
    let is_given = common.allow_shell || ask().await?;
    if is_given {
        send_command(lab, ALLOW_SHELL.to_owned()).await?;
    }
    Ok(is_given)
}

async fn ask() -> Result<bool> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(false);
    }
    print_error(&format!("{SHELL_WARNING}\nDo you trust this lesson? [y/N] "))?;
    let answer = tokio::task::spawn_blocking(|| io::stdin().lines().next().transpose()).await??;
    Ok(answer.is_some_and(|answer| ["y", "yes"].contains(&answer.trim().to_lowercase().as_str())))
}
