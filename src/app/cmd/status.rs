//! `replab status`: the state of the running lab's nodes, with the cause of each problem and warning.

use color_eyre::eyre::{Result, bail};
use replab_cluster::overload::OVERLOAD_NOTICE;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_control::diagnosis::plan::recipe::RecipeLine;
use replab_control::diagnosis::status::ClusterStatus;
use replab_data::text::escape_keeping_newlines;

use crate::app::print::{print, print_json};
use crate::app::socket::STATUS;
use crate::app::socket_client::send_command;
use crate::cli::{GlobalOptions, UsageError, exit};

/// Prints the status. The exit code says whether all nodes are healthy.
pub(crate) async fn run(common: &GlobalOptions, lab: Option<&str>) -> Result<u8> {
    let reply = send_command(lab, STATUS.to_owned()).await?;
    let Some(status) = reply.status else {
        bail!(UsageError(reply.error.unwrap_or_default()));
    };

    if common.json {
        print_json(&status)?;
    } else if !common.quiet {
        print(&format_status(&status))?;
    }
    Ok(if status.healthy { exit::OK } else { exit::FAILED })
}

/// One line for each healthy node, and a paragraph for each problem and each warning. The losses follow.
pub(super) fn format_status(status: &ClusterStatus) -> String {
    let mut text = String::new();
    if status.overloaded {
        text += &format!("note: {OVERLOAD_NOTICE}\n");
    }
    for node in &status.nodes {
        if node.healthy {
            text += &format!("{}\n", node.describe_health());
        }
        text.extend(node.problems.iter().map(format_finding));
        text.extend(
            node.warnings
                .iter()
                .map(|warning| format!("warning: {}", format_finding(warning))),
        );
    }
    text.extend(status.losses.iter().map(|loss| format!("{}\n", loss.summary)));
    escape_keeping_newlines(&text)
}

fn format_finding(finding: &Diagnosis) -> String {
    let commands = |lines: &[RecipeLine]| lines.iter().map(|line| format!("{line}  # {}", line.purpose)).collect();
    let sections: [(&str, Vec<String>); 5] = [
        ("evidence", finding.evidence.clone()),
        ("why", vec![finding.explanation.clone()]),
        ("fix", commands(&finding.fix)),
        ("inspect", finding.inspect.iter().map(ToString::to_string).collect()),
        ("in the lab", finding.lab_commands().map(ToString::to_string).collect()),
    ];

    let mut text = format!("{}\n", finding.summary);
    text.extend(sections.map(format_section));
    if let Some(other) = &finding.other_repair {
        text += &format!("  to keep {} instead\n", other.keeps);
        text += &format_section(("fix", commands(&other.fix)));
        text += &format_section((
            "in the lab",
            other.lab_command.iter().map(ToString::to_string).collect(),
        ));
    }
    text
}

fn format_section((label, lines): (&str, Vec<String>)) -> String {
    let mut text = String::new();
    for (index, line) in lines.iter().enumerate() {
        let label = if index == 0 { label } else { "" };
        text += &format!("  {label:<12}{line}\n");
    }
    text
}
