//! The lab says why a node is broken, and the commands that it shows repair the node.

mod accidents;
mod contents;
pub mod course;
mod drills;
mod evidence;
mod files;
mod fix_check;
mod fixes;
mod histories;
mod known_errors;
mod mistakes;
mod monitoring;
mod observing;
mod oracle;
mod quiet;
mod refused_backup;
mod steps;
mod symptoms;

use replab_control::diagnosis::explanation::Diagnosis;
use replab_lab::Lab;
use replab_ui::view::View;
use replab_ui::{ColourMode, Shade};

use crate::support::harness::{Harness, name};

/// The problems of a node of any group.
fn problems(lab: &Lab, node: &str) -> Vec<Diagnosis> {
    let status = lab.status().nodes.into_iter().find(|status| status.name == name(node));
    status.map_or_default(|status| status.problems)
}

/// The problems and the warnings of a node of any group.
fn findings(lab: &Lab, node: &str) -> Vec<Diagnosis> {
    let status = lab.status().nodes.into_iter().find(|status| status.name == name(node));
    status.map_or_default(|status| [status.problems, status.warnings].concat())
}

async fn until_cause(harness: &mut Harness, node: &str, cause: &str) -> Diagnosis {
    let find = |lab: &Lab| {
        findings(lab, node)
            .into_iter()
            .find(|found| found.cause.word() == cause)
    };
    harness.until_lab(&format!("the cause {cause} on {node}"), find).await
}

async fn until_healthy(harness: &mut Harness, node: &str) {
    let is_healthy = |lab: &Lab| problems(lab, node).is_empty().then_some(());
    harness.until_lab(&format!("{node} to be healthy"), is_healthy).await;
}

fn screen(harness: &Harness) -> String {
    let view = View::new(ColourMode::Full, Shade::Dark);
    let mut terminal = ratatui::Terminal::new(ratatui::backend::TestBackend::new(80, 24)).unwrap();
    let draw = |frame: &mut ratatui::Frame| replab_ui::render(frame, &harness.session.lab, &view);
    terminal.draw(draw).unwrap();
    terminal.backend().to_string()
}
