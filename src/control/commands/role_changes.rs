//! Commands that change roles consult the findings before they stop anything.

use replab_cluster::journal::EntryKind;
use replab_cluster::old_rules::OldRule;
use replab_cluster::symptom::Symptom;
use replab_cluster::{Model, ModelMut, Node};
use replab_data::NodeName;
use replab_data::action::Action;
use replab_data::nodes::inspection::WaitKind;
use replab_data::tone::Tone;

use crate::Diagnoser;
use crate::commands::handler::ValidationResult;
use crate::diagnosis::findings::{Cause, Finding};

/// On a busy machine a server misses some samples. One that hasn't answered for this long won't serve a copy.
const LONG_SILENCE_MS: u64 = 5_000;

/// Refuses only under `OldRule::HangingArchiverPreventsSwitchover`. Otherwise a switchover waits for the archiver.
pub(super) fn require_stoppable<'a>(model: Model<'a>, primary: &'a Node) -> ValidationResult {
    if !model.shared.has_old_rule(OldRule::HangingArchiverPreventsSwitchover) {
        return Ok(());
    }

    let hangs = |finding: &Finding| matches!(finding.cause, Cause::Wait(wait) if wait.kind == WaitKind::ArchiveCommand);
    if Diagnoser(model).findings_of(primary).iter().any(hangs) {
        let name = &primary.name;
        return Err(format!(
            "{name}'s archive_command is hanging, and its shutdown would wait for that while nobody can write; `why \
             {name}` shows the next step"
        ));
    }
    Ok(())
}

/// Fails if the primary couldn't serve the copy or the rewind of a node, which would then be stopped for nothing.
pub(super) fn require_usable_source<'a>(model: Model<'a>, primary: &'a Node) -> ValidationResult {
    if !primary.has_been_inspected() {
        return Ok(());
    }

    let is_unusable = |finding: &Finding| {
        finding.symptom == Symptom::Stopping
            || (finding.symptom == Symptom::NoAnswer && Diagnoser(model).has_lasted(finding, LONG_SILENCE_MS))
    };
    match Diagnoser(model).findings_of(primary).into_iter().find(is_unusable) {
        Some(finding) => Err(format!(
            "{}, so no node can follow it now; `why {}` shows the next step",
            finding.summary(),
            primary.name
        )),
        None => Ok(()),
    }
}

/// Keeps a switchover from stopping a primary that the lab has warned wouldn't start again. A lesson may want to show
/// just that, so its switchovers go ahead.
pub(super) fn protect_old_primary(model: Model, old: &NodeName, switchover: Action) -> Action {
    let inspections = model.node(old).and_then(Node::inspections);
    let has_error = inspections.is_some_and(|inspections| !inspections.last.config_errors.is_empty());
    if has_error && !model.shared.lesson.is_playing {
        Action::IfFilesAreValid(old.clone(), Box::new(switchover))
    } else {
        switchover
    }
}

/// Warns of the findings that may delay a switchover to `candidate`, make it fail, or leave the archive incomplete.
pub(super) fn warn_before_switchover(model: &mut ModelMut, candidate: &NodeName) {
    if model.shared.disclosure().hides_causes {
        return;
    }

    let consequence = |finding: &Finding| {
        let is_candidate = finding.node.name == *candidate;
        let is_primary = model.primary.as_ref() == Some(&finding.node.name);
        let follows_primary = finding.node.upstream.is_some() && finding.node.upstream == model.primary;
        let is_unreceived = !matches!(finding.cause, Cause::ApplyDelay | Cause::Wait(_));
        if finding.symptom == Symptom::Behind && follows_primary && is_unreceived {
            Some("The old primary's shutdown will wait until that standby has all WAL, and nobody can write meanwhile")
        } else if finding.symptom == Symptom::NotArchiving && is_primary && matches!(finding.cause, Cause::Wait(_)) {
            Some("The switchover will wait for the archiver before it stops the primary")
        } else if finding.symptom == Symptom::WouldNotArchive && is_candidate {
            Some("Archiving will stop with this switchover")
        } else if finding.symptom == Symptom::NotArchiving && is_primary {
            Some("The new primary won't archive that WAL, so the archive will have a hole")
        } else if finding.symptom == Symptom::CannotLead && is_candidate {
            Some("The switchover will probably fail")
        } else {
            None
        }
    };
    let describe = |finding: &Finding| {
        let diagnosis = Diagnoser(model.view()).diagnose(finding);
        Some(format!(
            "{}. {} {}",
            diagnosis.summary,
            diagnosis.explanation,
            consequence(finding)?
        ))
    };

    let texts: Vec<String> = Diagnoser(model.view()).findings().iter().filter_map(describe).collect();
    for text in texts {
        model.log(EntryKind::RiskyRoleChange, Tone::Warn, text);
    }
}
