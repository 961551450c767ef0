//! `replab do` and `replab share`: send a command to the running lab and print its reply.

use color_eyre::eyre::{Result, WrapErr, bail};
use replab_cluster::work::trace_report::EventReport;
use replab_data::durations::format_trace_time;
use replab_data::escape_control_chars;
use replab_ui::input::keys;

use crate::app::cmd::status::format_status;
use crate::app::print::{print, print_json, print_message};
use crate::app::signals;
use crate::app::socket::{Reply, SocketAction, consent};
use crate::app::socket_client::{LabEnded, send_command_unless_lab_ends};
use crate::cli::{GlobalOptions, UsageError, exit};

/// Runs a command in a running lab and waits for it to finish.
pub(crate) async fn run(common: &GlobalOptions, lab: Option<&str>, mut text: String) -> Result<u8> {
    if common.read_only {
        bail!(UsageError(
            "do changes a lab, and --read-only refuses every action: omit --read-only".to_owned()
        ));
    }

    if let Some(dir) = keys::parse_eject_directory(&text) {
        // The lab may run in another working directory.
        let dir = std::path::absolute(dir).wrap_err("invalid directory")?;
        text = format!("{} {}", keys::EJECT, dir.display());
    }

    text.parse::<SocketAction>()
        .map_err(|why| UsageError(format!("{}: {why}", escape_control_chars(&text))))?;

    let mut shutdown = signals::install_shutdown_handlers();
    let sent = async {
        let answer = send_command_unless_lab_ends(lab, text.clone()).await?;
        let needs_consent = answer
            .as_ref()
            .is_ok_and(|reply| reply.error == Some(consent::refusal()));
        if needs_consent && consent::give_or_ask(common, lab).await? {
            return send_command_unless_lab_ends(lab, text).await;
        }
        Ok(answer)
    };
    match signals::run_until_shutdown(sent, &mut shutdown).await? {
        Ok(reply) => print_reply(common, &reply),
        Err(LabEnded { lab }) => {
            print_message(&format!("lab {lab} ended before the command finished"))?;
            Ok(exit::FAILED)
        }
    }
}

fn print_reply(common: &GlobalOptions, reply: &Reply) -> Result<u8> {
    if common.json {
        print_json(reply)?;
    } else {
        print(&format_reply(reply, common.quiet))?;
    }

    if let Some(why) = &reply.error {
        print_message(&escape_control_chars(why))?;
    }

    Ok(if reply.ok { exit::OK } else { exit::FAILED })
}

/// The journal unless `quiet`, the rows with tabs between their values, and the events of a trace.
fn format_reply(reply: &Reply, quiet: bool) -> String {
    let mut text = String::new();
    if !quiet {
        for line in &reply.journal {
            text += &format!("{}\n", escape_control_chars(line));
        }
    }

    for row in &reply.rows {
        let cells: Vec<String> = row.iter().map(|value| escape_control_chars(value)).collect();
        text += &format!("{}\n", cells.join("\t"));
    }

    if let Some(status) = &reply.status {
        text += &format_status(status);
    }

    if let Some(trace) = &reply.trace {
        for EventReport { event, description } in &trace.events {
            let time = format_trace_time(event.at_us());
            text += &format!("{time:>9}  {}\n", escape_control_chars(description));
        }
    }
    text
}
