//! The row below the state line: what follows from the situation.

use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::failover::handover::HandoverKind;
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::primaries::conflict_row::{ConflictRow, RowState};
use replab_cluster::replication::takeover::Takeover;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_status::{ChangeLoss, Doubt, Loss};
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::situation::{Situation, Trouble};
use replab_data::NodeName;
use replab_data::durations::format_elapsed;
use replab_data::terms::CommitLevel;
use replab_data::text::{capitalize, joined};
use replab_data::tone::Tone;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use super::headline::describe_trouble;
use super::{answer, lost_writes, measured_effect};
use crate::panels::commits;
use crate::text::metrics;

/// The sentence in several forms, the longest first. `model` is the group that the situation is about.
pub(super) fn sentences(situation: &Situation, model: LabModel) -> Vec<String> {
    if let Some((_, why)) = &model.shared.engine_down {
        return vec![why.clone()];
    }
    if model.script().is_some_and(Script::is_awaiting_answer) {
        return Vec::new();
    }
    if let Some(countdown) = describe_election(model).or_else(|| describe_lease(model)) {
        return vec![countdown];
    }
    if let Some(script) = model.script() {
        return sentences_in_lesson(situation, script, model);
    }

    let is_serving = matches!(situation, Situation::Ok | Situation::Settling(_) | Situation::Fault(_));
    if is_serving
        && let Some(row) = model.shared.current_conflict_row()
        && is_about_conflict(situation)
    {
        return describe_conflict(&row).to_vec();
    }
    if is_serving && let Some(effect) = model.measured_effect() {
        return measured_effect::sentences(effect).to_vec();
    }

    let sentence = match situation {
        Situation::Stale(_) | Situation::Resetting => None,
        Situation::SplitBrain(_) => Some("Only one server's writes can be kept.".to_owned()),
        Situation::NoPrimary(_) => explain_finding(situation, model).or_else(|| describe_way_out(model)),
        Situation::Blocked { .. } => commits::describe_outlook(model, false).map(with_full_stop),
        Situation::WentBack(ahead) => Some(format!(
            "{ahead} may have writes that the primary has lost. `why` shows the repairs."
        )),
        Situation::WritesFail => model.writer.failure.as_ref().map(|failure| failure.text.clone()),
        Situation::LostWrites(failover, work) => {
            let mut troubles = model.other_troubles();
            troubles.retain(|trouble| !trouble.is_warning());
            return with_troubles(lost_writes::sentences(model, failover.as_ref(), work), &troubles);
        }
        Situation::FailedOver(failover, loss) => {
            let troubles = model.other_troubles();
            let news = describe_doubt(loss.as_ref()).or_else(|| lost_writes::describe_earlier_loss(failover));
            if news.is_some() || !troubles.is_empty() {
                return with_troubles(Vec::from_iter(news), &troubles);
            }
            describe_commit_wait(model)
        }
        Situation::ClientsMoved(_) => {
            let mut troubles = model.other_troubles();
            let own_region = model
                .primary
                .as_ref()
                .and_then(|primary| model.shared.regions.region(primary));
            troubles.retain(|trouble| !matches!(trouble, Trouble::RegionDown(region) if Some(region) == own_region));
            if !troubles.is_empty() {
                return with_troubles(Vec::new(), &troubles);
            }
            describe_unsent_writes(model)
        }
        Situation::StaleReads(_) => return with_troubles(vec![describe_stale_servers(model)], &model.troubles()),
        Situation::Fault(troubles) if matches!(troubles[..], [Trouble::Finding(_), ..]) => {
            explain_finding(situation, model).or(Some("`why` has the evidence, and the next step.".to_owned()))
        }
        Situation::Fault(_) => explain_finding(situation, model)
            .or_else(|| describe_timeout(model))
            .or_else(|| describe_commit_wait(model)),
        Situation::Ok | Situation::Settling(_) => describe_commit_wait(model),
    };
    Vec::from_iter(sentence)
}

/// A lesson explains what will happen and what to do, or asks about it. So this only adds what was observed.
fn sentences_in_lesson(situation: &Situation, script: &Script, model: LabModel) -> Vec<String> {
    let explanation = match situation {
        _ if script.disclosure().hides_diagnosis => None,
        Situation::LostWrites(failover, work) => return lost_writes::sentences(model, failover.as_ref(), work),
        Situation::FailedOver(failover, loss) => {
            describe_doubt(loss.as_ref()).or_else(|| lost_writes::describe_earlier_loss(failover))
        }
        Situation::NoPrimary(_) | Situation::Fault(_) => explain_finding(situation, model),
        _ => None,
    };
    Vec::from_iter(explanation.or_else(|| describe_timeout(model)))
}

/// The election that is waiting, or the countdown of automatic failover.
fn describe_election(model: LabModel) -> Option<String> {
    if let Some(election) = model.waiting_election() {
        return Some(format!(
            "The election is waiting for {}.",
            election.waits_for.join(", ")
        ));
    }

    let primary = model.primary.as_ref()?;
    let (cause, left_ms) = model.ms_until_failover()?;
    let time = format_elapsed(left_ms);
    Some(if cause == FailoverCause::CutOff {
        format!("{primary} has lost every standby, so the lab fails over in {time}.")
    } else {
        format!("Unless {primary} answers, the lab fails over in {time}.")
    })
}

fn describe_lease(model: LabModel) -> Option<String> {
    let patroni = model.patroni.as_ref()?;
    if !patroni.has_quorum() && model.script().is_none() {
        return Some("etcd has no quorum, so no node can renew or take the lease.".to_owned());
    }
    let lease = patroni.expiring_lease()?;
    Some(format!("{}'s lease expires in {} s.", lease.holder, lease.left_s))
}

/// When PostgreSQL will notice a silent fault.
fn describe_timeout(model: LabModel) -> Option<String> {
    let left_ms = model.troubles().iter().find_map(|trouble| match trouble {
        Trouble::Fault(fault) => model.ms_until_fault_noticed(fault),
        _ => None,
    })?;
    if left_ms < 1_000 {
        return Some("PostgreSQL is about to notice the silence.".to_owned());
    }
    Some(format!(
        "PostgreSQL notices the silence in {}.",
        format_elapsed(left_ms)
    ))
}

/// Whether the state line has no fault to name that the conflict's sentence would distract from.
fn is_about_conflict(situation: &Situation) -> bool {
    let Situation::Fault(troubles) = situation else {
        return true;
    };
    matches!(troubles[..], [Trouble::Finding(_), ..])
}

/// A long and a short form.
fn describe_conflict(row: &ConflictRow) -> [String; 2] {
    let [a, b] = &row.sides;
    let key = &row.key;
    match &row.state {
        RowState::Diverged if row.other_rows > 0 => {
            let rows = metrics::plural(row.other_rows as usize + 1, "row");
            let short = format!("{rows} differed between {a} and {b}.");
            [format!("{short} Replication won't repair them."), short]
        }
        RowState::Diverged => [
            format!("No client gets an error, but row {key} stays different on {a} and {b}."),
            format!("No client gets an error, but row {key} stays different."),
        ],
        RowState::Stopped => [
            format!(
                "{a} and {b} wrote conflicting rows. All later writes wait behind them, and no client gets an error."
            ),
            "All later writes wait behind the conflicting rows.".to_owned(),
        ],
        RowState::Overwritten(loser) => [
            format!(
                "{a} and {b} agree on row {key}. What {loser} wrote is lost, although its client saw a successful commit."
            ),
            format!("{a} and {b} agree on row {key}, so what {loser} wrote is lost."),
        ],
    }
}

fn describe_unsent_writes(model: LabModel) -> Option<String> {
    let primary = model.primary.as_ref()?;
    Some(format!(
        "Any writes that {primary} hadn't passed on yet stay there until it is back."
    ))
}

fn describe_stale_servers(model: LabModel) -> String {
    let readers = &model.readers;
    let is_stale = |name: &&NodeName| readers.stale_share_of(name).is_some_and(StaleShare::is_notable);
    let servers = joined(readers.targets.nodes.iter().filter(is_stale), " and ");
    let reads = if servers.is_empty() {
        "They".to_owned()
    } else {
        format!("Reads from {servers}")
    };

    format!("{reads} miss writes that were already acknowledged.")
}

/// Adds what else is wrong to each form of a sentence. If there is no room for both, that comes first.
fn with_troubles(forms: Vec<String>, troubles: &[Trouble]) -> Vec<String> {
    if troubles.is_empty() {
        return forms;
    }
    let troubles = format!("▲ {}", joined(troubles.iter().map(describe_trouble), "; "));
    let mut forms: Vec<String> = forms.iter().map(|form| format!("{form} {troubles}")).collect();
    forms.push(troubles);
    forms
}

/// What will end the time without a primary.
fn describe_way_out(model: LabModel) -> Option<String> {
    if let Some(handover) = model.active_handover() {
        let name = if handover.kind == HandoverKind::Switchover {
            "switchover"
        } else {
            "failover"
        };
        return Some(format!("A {name} is in progress."));
    }
    if let Some(rival) = model.rival_primaries().next() {
        return Some(format!(
            "{} would accept writes, but it has another history.",
            rival.name
        ));
    }
    if let Some(patroni) = &model.patroni {
        let is_vacant = patroni.current_keys()?.lease.is_none();
        return is_vacant.then(|| "No node holds the leader key.".to_owned());
    }

    Some(match model.takeover() {
        None => "There is no standby to promote.".to_owned(),
        Some(Takeover::WaitsFor(_)) => "Too few standbys are responding for a safe failover.".to_owned(),
        Some(Takeover::By { node, .. }) if model.takeover_risk().is_some() => {
            format!("A failover to {node} could lose synchronous writes.")
        }
        Some(Takeover::By { node, .. }) if model.group_name.is_some() => {
            format!("Its clients can't write. A failover would promote {node}.")
        }
        Some(Takeover::By { node, .. }) => format!("Nobody can write. A failover would promote {node}."),
    })
}

/// Why the loss is unknown.
fn describe_doubt(loss: Option<&ChangeLoss>) -> Option<String> {
    let Loss::Unknown(doubt) = loss? else { return None };
    let text = doubt.describe();
    Some(match doubt {
        Doubt::UnloggedTables(_) => format!("▲ {}", capitalize(&text)),
        // It begins with the server's name.
        Doubt::SecondPrimary(_) => with_full_stop(text),
        _ => with_full_stop(capitalize(&text)),
    })
}

/// The journal's explanation of a finding that is still there, without what the state line says.
fn explain_finding(situation: &Situation, model: LabModel) -> Option<String> {
    if model.nodes.iter().all(|node| node.symptoms.is_empty()) {
        return None;
    }

    let mut findings = model.findings();
    findings.retain(|finding| match situation {
        Situation::NoPrimary(primary) => primary.as_ref() == Some(&finding.node.name),
        _ => finding.symptom == Symptom::Down || model.needs_badge(finding),
    });

    let is_ongoing = |entry: &&JournalEntry| {
        let EntryKind::Finding(name, symptom) = &entry.kind else {
            return false;
        };
        let finding = findings
            .iter()
            .find(|finding| finding.node.name == *name && finding.symptom == *symptom);
        let since = finding.and_then(|finding| finding.node.has_symptom_since(*symptom));
        entry.tone != Tone::Good && since.is_some_and(|since| since <= entry.at)
    };
    let entry = answer::entries_to_show(model)
        .map(|(_, entry)| entry)
        .find(is_ongoing)?;
    Some(with_full_stop(entry.explanation.clone()))
}

/// What the commits of the lab's clients wait for.
fn describe_commit_wait(model: LabModel) -> Option<String> {
    let server = model.write_target_name()?;
    let required = model.required_standbys();
    let awaited = required.describe();
    Some(match model.writer.level() {
        CommitLevel::Off => format!("Commits return before they are on {server}'s disk."),
        level if awaited.is_empty() || !level.waits_for_standbys() => match model.group_name {
            Some(_) => format!("Commits on {server} don't wait for any other server."),
            None => "Commits don't wait for a standby.".to_owned(),
        },
        _ if required.blocked => format!("The next commit would be blocked, because it needs {awaited}."),
        _ if model.group_name.is_some() => format!("Commits on {server} wait for {awaited}."),
        _ => format!("Each commit waits for {awaited}."),
    })
}

fn with_full_stop(sentence: String) -> String {
    if sentence.ends_with(['.', '"']) {
        sentence
    } else {
        sentence + "."
    }
}
