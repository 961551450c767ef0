//! `replab do` and `replab share`: send a command to the running lab and print its reply.

use color_eyre::eyre::{Result, WrapErr, bail};

use crate::app::print::{print, print_json, print_message};
use crate::app::signals;
use crate::app::socket::{Reply, SocketAction};
use crate::app::socket_client::send_command_unless_lab_ends;
use crate::cli::{GlobalOptions, UsageError, exit};
use crate::keys;
use crate::model::escape_control_chars;
use crate::model::work::trace::{EventReport, format_trace_time};

/// Runs a command in a running lab and waits for it to finish.
pub async fn run(common: &GlobalOptions, lab: Option<&str>, mut text: String) -> Result<u8> {
    if common.read_only {
        bail!(UsageError(
            "do changes a lab, and --read-only refuses every action: omit --read-only".to_owned()
        ));
    }
    if let Some(dir) = keys::parse_eject_directory(&text) {
        // The lab may run in another working directory.
        text = format!(
            "{} {}",
            keys::EJECT,
            std::path::absolute(dir).wrap_err("invalid directory")?.display()
        );
    }
    text.parse::<SocketAction>()
        .map_err(|why| UsageError(format!("{}: {why}", escape_control_chars(&text))))?;
    match signals::run_until_shutdown(
        send_command_unless_lab_ends(lab, text),
        &mut signals::install_shutdown_handlers(),
    )
    .await?
    {
        Ok(reply) => print_reply(common, &reply),
        Err(lab) => {
            print_message(&format!("lab {lab} ended before the command finished"))?;
            Ok(exit::FAILED)
        }
    }
}

fn print_reply(common: &GlobalOptions, reply: &Reply) -> Result<u8> {
    if common.json {
        print_json(reply)?;
    } else {
        let journal = reply
            .journal
            .iter()
            .filter(|_| !common.quiet)
            .map(|line| escape_control_chars(line) + "\n");
        let cells = |row: &Vec<String>| {
            row.iter()
                .map(|value| escape_control_chars(value))
                .collect::<Vec<_>>()
                .join("\t")
                + "\n"
        };
        let events = reply
            .trace
            .iter()
            .flat_map(|trace| &trace.events)
            .map(|EventReport { event, description }| {
                format!(
                    "{:>9}  {}\n",
                    format_trace_time(event.at_us()),
                    escape_control_chars(description)
                )
            });
        print(
            &journal
                .chain(reply.rows.iter().map(cells))
                .chain(events)
                .collect::<String>(),
        )?;
    }
    if let Some(why) = &reply.error {
        print_message(&escape_control_chars(why))?;
    }
    Ok(if reply.ok { exit::OK } else { exit::FAILED })
}
