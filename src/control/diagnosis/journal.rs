//! Reports each finding in the journal once it has lasted a moment, again when its cause changes, and when it is over.
//! What happens at one moment, such as an exit, a promotion or a lost connection, is an event that its subject logs.

use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::symptom::{OngoingSymptom, Symptom};
use replab_cluster::{ModelMut, Node};
use replab_data::Stamp;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::{Remedy, find_client_error};
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::tone::Tone;

use crate::Diagnoser;
use crate::diagnosis::analysis::rejoin;
use crate::diagnosis::explanation::Diagnosis;
use crate::diagnosis::findings::{Cause, FailoverObstacle, Finding, Subject};

/// A finding that lasts this long is reported. A standby's first attempt to connect often fails.
const LASTING_MS: u64 = 1_000;
/// A reported finding is over when it hasn't been seen for this long.
const OVER_MS: u64 = 1_000;
/// An error may be read this long after the server has logged it.
const LOG_DELAY_MS: u64 = 300;
/// Of causes that alternate, each is reported at most once in this time.
const REPEAT_MS: u64 = 30_000;

/// Updates each node's ongoing symptoms, and reports what has changed.
pub fn report_findings(model: &mut ModelMut) {
    if model.shared.is_resetting() {
        return;
    }

    for index in 0..model.nodes.len() {
        let view = model.view();
        let (ongoing, entries) = follow_node(Diagnoser(view), &view.group.nodes[index]);

        model.nodes[index].symptoms = ongoing;
        for entry in entries {
            model.add_entry(entry);
        }
    }
}

/// A node's ongoing symptoms as they are now, and the entries that are due.
fn follow_node<'a>(model: Diagnoser<'a>, node: &'a Node) -> (Vec<OngoingSymptom>, Vec<JournalEntry>) {
    let now = model.shared.now;
    let findings = model.current_symptoms(node);
    let mut earlier = node.symptoms.clone();
    let mut ongoing = Vec::new();
    let mut entries = Vec::new();

    for finding in &findings {
        let mut record = take_record(&mut earlier, finding, now);
        if let Some(entry) = entry_for_new_cause(model, finding, &mut record) {
            record.end_text = finding.describe_end();
            entries.push(entry);
        }
        ongoing.push(record);
    }

    for record in earlier.into_iter().filter(|record| !record.reported.is_empty()) {
        if now.ms_since(record.last_seen) < OVER_MS {
            ongoing.push(record);
        } else if works_again(node, &record, &findings) {
            let kind = EntryKind::Finding(node.name.clone(), record.symptom);
            entries.extend(record.end_text.map(|text| JournalEntry::new(kind, Tone::Good, text)));
        }
    }
    (ongoing, entries)
}

/// The record of a finding that the node had before, or a new one.
fn take_record(earlier: &mut Vec<OngoingSymptom>, finding: &Finding, now: Stamp) -> OngoingSymptom {
    let subject = finding.subject_key();
    let index = earlier
        .iter()
        .position(|old| old.symptom == finding.symptom && old.subject == subject);
    match index {
        Some(index) => OngoingSymptom {
            last_seen: now,
            ..earlier.remove(index)
        },
        None => OngoingSymptom {
            symptom: finding.symptom,
            subject,
            since: now,
            last_seen: now,
            expected_at: None,
            reported: Vec::new(),
            end_text: None,
        },
    }
}

/// Whether a symptom has ended because its subject works, and not because that is gone or has got worse.
fn works_again(node: &Node, record: &OngoingSymptom, findings: &[Finding]) -> bool {
    let replaces_it = |finding: &Finding| {
        finding.subject_key() == record.subject && (finding.is_problem() || finding.subject != Subject::Node)
    };

    let mut subscriptions = node.subscriptions().iter();
    let needs_subscription = matches!(
        record.symptom,
        Symptom::NotConnected | Symptom::CannotApply | Symptom::NotApplying
    );
    let is_dropped = needs_subscription && !subscriptions.any(|row| row.key() == record.subject);
    node.is_responding() && !is_dropped && !findings.iter().any(replaces_it)
}

/// On a small screen an entry with `Tone::Bad` is shown whole, over the cluster. So only a loss has that tone.
fn tone_of(symptom: Symptom) -> Tone {
    if matches!(symptom, Symptom::SlotLost | Symptom::CannotRestore) {
        Tone::Bad
    } else {
        Tone::Warn
    }
}

/// The journal's entry about a finding, if it is due. `record` remembers it.
fn entry_for_new_cause(model: Diagnoser, finding: &Finding, record: &mut OngoingSymptom) -> Option<JournalEntry> {
    let now = model.shared.now;
    let error = if let Cause::Logged(error) = finding.cause {
        Some(error)
    } else {
        None
    };
    let is_expected = model.follows_from_fault(finding);
    // When a rule releases its commits, the clients' last report still shows them waiting, seemingly without a cause.
    if is_expected || is_blocked_by_rule(finding) {
        record.expected_at = Some(now);
    }

    // Nothing else says that a fault has stopped a subscription.
    let is_news = finding.subscription().is_some() && !matches!(finding.cause, Cause::Command(_));
    if (is_expected && !is_news) || has_own_event(finding) {
        return None;
    }

    let read_at = error.map_or(now, |error| error.at);
    let fault_ended_at = if is_expected { None } else { record.expected_at };
    let was_expected = fault_ended_at.is_some_and(|at| read_at.ms_since(at) < LOG_DELAY_MS);
    let has_lasted = now.ms_since(fault_ended_at.unwrap_or(record.since)) >= LASTING_MS.max(model.grace_ms(finding));
    if was_expected || !has_lasted || model.shared.disclosure().hides_causes || model.replab_recently_stalled() {
        return None;
    }

    // A server that is started again and fails in the same way logs its error once more.
    let identity = identity_of(model, finding);
    let last_reported = record.reported.last();
    let is_new_start = finding.symptom == Symptom::Down && last_reported.is_some_and(|(_, at)| *at < read_at);
    let is_last = last_reported.is_some_and(|(last, _)| *last == identity);
    let mut reported = record.reported.iter();
    let is_recent = reported.any(|(old, at)| *old == identity && now.ms_since(*at) < REPEAT_MS);
    // That a known cause is over doesn't make the rest of the symptom news.
    let is_vaguer = finding.cause == Cause::Unknown && last_reported.is_some();
    if (is_last || is_recent || is_vaguer) && !is_new_start {
        return None;
    }

    record.reported.retain(|(_, at)| now.ms_since(*at) < REPEAT_MS);
    record.reported.push((identity, now));

    let diagnosis = model.diagnose(finding);
    let explanation = explain(finding, &diagnosis);
    let kind = EntryKind::Finding(finding.node.name.clone(), finding.symptom);
    let text = format!("{}. {explanation}", diagnosis.summary);
    Some(JournalEntry {
        explanation,
        ..JournalEntry::new(kind, tone_of(finding.symptom), text)
    })
}

/// Whether the journal has logged the event with which a finding began, and that says all there is to say.
fn has_own_event(finding: &Finding) -> bool {
    if finding.subject != Subject::Node {
        return matches!(finding.subject, Subject::SharedRows(_));
    }

    if let Cause::ClientError(why) = finding.cause {
        // The journal has already quoted why the lab gets no answer.
        return finding.symptom == Symptom::NoAnswer && find_client_error(why).is_none();
    }
    if let Cause::Explained(_) = finding.cause {
        return matches!(finding.symptom, Symptom::RowsDiffer | Symptom::RestoreIncomplete);
    }
    if finding.cause == Cause::Unknown {
        const LOGGED: [Symptom; 5] = [
            Symptom::Empty,
            Symptom::Starting,
            Symptom::Down,
            Symptom::NoAnswer,
            Symptom::NotConnected,
        ];
        return LOGGED.contains(&finding.symptom);
    }

    is_blocked_by_rule(finding)
        || matches!(
            finding.cause,
            Cause::ShutDown(_)
                | Cause::Killed
                | Cause::Frozen
                | Cause::OwnHistory
                | Cause::NoConninfo
                | Cause::Paused(_)
                | Cause::Patroni
                | Cause::Failover(FailoverObstacle::PatroniPaused)
        )
}

fn is_blocked_by_rule(finding: &Finding) -> bool {
    finding.symptom == Symptom::CommitsWait && finding.cause == Cause::Rule
}

/// What stays the same for as long as a finding has one cause.
fn identity_of(model: Diagnoser, finding: &Finding) -> String {
    if let Cause::Logged(error) = finding.cause {
        // After a skipped transaction, the next one may fail with the same words.
        let transaction = error.transaction_end().map(|lsn| lsn.to_string());
        return without_numbers(&error.quote()) + &transaction.unwrap_or_default();
    }
    if let Cause::ClientError(why) = finding.cause {
        return without_numbers(why);
    }

    let diagnosis = model.diagnose(finding);
    if finding.symptom == Symptom::ForeignSender {
        diagnosis.explanation
    } else {
        diagnosis.cause.to_string()
    }
}

/// An error without its positions, ports and process ids, which change each time that it is repeated.
fn without_numbers(error: &str) -> String {
    error.replace(|c: char| c.is_ascii_hexdigit() && !c.is_lowercase(), "")
}

fn explain(finding: &Finding, diagnosis: &Diagnosis) -> String {
    let name = &finding.node.name;
    let explanation = &diagnosis.explanation;
    let quote = if let Cause::Logged(error) = finding.cause {
        error.quote()
    } else if let Cause::ClientError(why) = finding.cause {
        why.to_owned()
    } else {
        return explanation.trim_end_matches('.').to_owned();
    };

    if diagnosis.cause == CauseName::OtherError {
        format!("PostgreSQL: \"{quote}\"")
    } else {
        format!("{explanation} PostgreSQL: \"{quote}\". `why {name}` shows the next step")
    }
}

/// The error that a node has logged since a command began, for that command's failure: "s1: MESSAGE; `rejoin s1` fixes
/// it".
pub fn describe_error_since(model: Diagnoser, node: &Node, since: Stamp) -> Option<String> {
    let is_new = |error: &&LoggedError| error.at >= since;
    let (symptom, error) = if node.is_down() {
        (Symptom::Down, node.errors.last(Activity::Running))
    } else {
        (Symptom::NotConnected, node.errors.last(Activity::Streaming))
    };
    let error = error.filter(is_new)?;

    let diagnosis = model.diagnose(&Finding::new(node, symptom, Cause::Logged(error)));
    let name = &node.name;
    let next_step = match diagnosis.lab_command {
        Some(command) if command == rejoin(name).into() => format!("; {}", model.suggest_rejoin(name, "fixes it")),
        Some(command) if !command.facts().is_rejoin() && diagnosis.remedy != Remedy::Rebuild => {
            format!("; `{command}` fixes it")
        }
        _ if error.known().is_some() => format!("; `why {name}` shows the next step"),
        _ => String::new(),
    };
    Some(format!("{name}: {}{next_step}", error.quote().trim_end_matches('.')))
}
