//! The lab's situation in words: the state line, and the shorter sentence for large text.

use ratatui::style::Style;
use replab_cluster::replication::rule_wording::CandidateState;
use replab_cluster::symptom::Level;
use replab_cluster::work::loss_status::{ChangeLoss, ClientLoss, Doubt, Loss};
use replab_cluster::work::stale_share::StaleShare;
use replab_cluster::{Fault, Node};
use replab_control::diagnosis::situation::{Failover, Severity, Situation, Trouble, Unsettled};
use replab_data::NodeName;
use replab_data::durations::{format_elapsed, format_micros};
use replab_data::network::links::LinkEnd;
use replab_data::text::{capitalize, format_bytes, joined, singular_or_plural};
use replab_lab::LabModel;

use crate::panels::writes;
use crate::text::{metrics, prose};
use crate::theme::Theme;

pub(crate) struct Headline {
    /// A glyph and a word in capitals, so that the situation is clear without colour.
    pub label: String,
    /// What follows the label, in several forms, the longest first.
    pub texts: Vec<String>,
    /// A few words that need no label.
    pub brief: String,
}

impl Headline {
    fn new(label: &str, texts: impl IntoIterator<Item = String>, brief: String) -> Self {
        Self {
            label: label.to_owned(),
            texts: texts.into_iter().collect(),
            brief,
        }
    }

    /// `model` is the group that the situation is about.
    pub(crate) fn of(situation: &Situation, model: LabModel) -> Self {
        match situation {
            Situation::Stale(since) => {
                let time = format_elapsed(model.shared.now.ms_since(*since));
                let text = format!(
                    "What you see may be stale: {} has not answered for {time}",
                    engine(model)
                );
                let brief = "The engine isn't responding".to_owned();
                Self::new("▲", [text, "What you see may be stale".to_owned()], brief)
            }
            Situation::Resetting => {
                let text = "the lab is building the cluster again".to_owned();
                Self::new("◌ RESETTING:", [text], "Resetting".to_owned())
            }
            Situation::SplitBrain(primaries) => {
                // One of them may be stuck in its shutdown, and refuse connections.
                let responds = |name| model.node(name).is_some_and(Node::is_responding);
                let [brief, text] = if primaries.iter().all(responds) {
                    ["accept writes"; 2]
                } else {
                    ["are running", "are running as primaries"]
                };
                let brief = format!("{} primaries {brief}", primaries.len());
                let text = format!("{} {text}", joined(primaries, " and "));
                let target = model.writer.plan.target.iter();
                let is_shut_out = model.clients_state().is_held_up() && model.commits_awaiting_standby().is_empty();
                let verb = if is_shut_out { "can't write to" } else { "are on" };
                let with_clients = target.map(|node| format!("{text}; the clients {verb} {node}"));
                Self::new(
                    "✖ SPLIT BRAIN:",
                    with_clients.chain([text.clone(), brief.clone()]),
                    brief,
                )
            }
            Situation::NoPrimary(name) => {
                let text = describe_missing_primary(model, name.as_ref());
                Self::new("✖ NO PRIMARY:", [text.clone()], text)
            }
            Situation::Blocked { commits, longest_us } => blocked(model, *commits, *longest_us),
            Situation::WritesFail => {
                let server = model
                    .writer
                    .plan
                    .target
                    .as_ref()
                    .map_or("the primary", NodeName::as_str);
                let brief = "Writes are failing".to_owned();
                Self::new(
                    "✖ WRITES FAIL:",
                    [format!("the clients can't write to {server}")],
                    brief,
                )
            }
            Situation::WentBack(_) => {
                let primary = model.primary.as_ref().map_or("the primary", NodeName::as_str);
                let text = format!("{primary} has gone back in time");
                Self::new("✖ OLD DATA:", [text.clone()], text)
            }
            Situation::LostWrites(Some(failover), work) => failed_over("✖", failover, Some(&Loss::Lost(work.clone()))),
            Situation::LostWrites(None, work) => {
                let [long, short] = work.brief_forms();
                Self::new("✖ LOST WRITES:", [long.clone(), short], capitalize(&long))
            }
            Situation::FailedOver(failover, loss) => failed_over("◆", failover, loss.as_ref()),
            Situation::ClientsMoved(host) => {
                let down = describe_missing_primary(model, model.primary.as_ref());
                let text = format!("{down}; its clients write to {host}");
                Self::new("▲ FAULT:", [text.clone()], text)
            }
            Situation::StaleReads(share) => {
                let text = describe_stale_share(*share);
                Self::new("▲ STALE READS:", [text.to_owned()], capitalize(text))
            }
            Situation::Fault(troubles) => fault(troubles),
            Situation::Settling(what) => {
                let text = describe_unsettled(what);
                Self::new("◌ SETTLING:", [text.clone()], text)
            }
            Situation::Ok => Self::new("✔ OK", describe_healthy(model), writes::describe_rate(model)),
        }
    }

    /// The longest text that fits into so many columns.
    pub(crate) fn text(&self, max_width: usize) -> String {
        match prose::first_fitting(&self.texts, max_width) {
            Some(text) => text.clone(),
            None => prose::shortened(self.texts.last().map_or("", String::as_str), max_width),
        }
    }
}

/// The colour of text about a situation.
pub(crate) fn severity_style(severity: Severity, theme: &Theme) -> Style {
    match severity {
        Severity::Suffering => theme.bad,
        Severity::AtRisk => theme.warn,
        Severity::Notice => theme.key,
        Severity::Fine => theme.good,
    }
}

fn engine(model: LabModel<'_>) -> &str {
    if model.shared.runtime.is_empty() {
        "the engine"
    } else {
        &model.shared.runtime
    }
}

fn describe_missing_primary(model: LabModel, name: Option<&NodeName>) -> String {
    let Some(node) = name.and_then(|name| model.node(name)) else {
        return "no server accepts writes".to_owned();
    };

    if let Some(region) = model.shared.regions.region(&node.name)
        && model.troubles().contains(&Trouble::RegionDown(region.clone()))
    {
        return format!("region {region} is down");
    }

    let state = if node.is_frozen() {
        "is frozen"
    } else if node.is_down() {
        "is down"
    } else if model.is_starting(node) {
        "is starting"
    } else {
        "isn't responding"
    };
    format!("{} {state}", node.name)
}

fn blocked(model: LabModel, commits: u64, longest_us: u64) -> Headline {
    let label = match longest_us / 1_000_000 {
        0 => "■ BLOCKED:".to_owned(),
        seconds @ ..60 => format!("■ BLOCKED for {seconds} s:"),
        _ => format!("■ BLOCKED for {}:", format_micros(longest_us)),
    };
    let count = metrics::plural(commits as usize, "commit");
    let waiting = format!("{count} {} waiting", singular_or_plural(commits, "is", "are"));

    let (awaited, reason) = describe_awaited(model);
    let mut texts = vec![format!("{waiting} for {awaited}"), waiting];
    if let Some(reason) = reason
        && !model.shared.disclosure().hides_faults
    {
        texts.insert(0, format!("{}, {reason}", texts[0]));
    }
    Headline::new(&label, texts, format!("{count} waiting for {awaited}"))
}

/// Whom the blocked commits are waiting for, and a clause about what is wrong there.
pub(crate) fn describe_awaited(model: LabModel) -> (String, Option<&'static str>) {
    let required = model.required_standbys();
    let awaited = required.describe();
    let Some(server) = model.write_target_name() else {
        return (awaited, None);
    };

    if model.shared.links.is_cut(&LinkEnd::Client, &server.clone().into()) {
        return (server.to_string(), Some("which the clients are cut off from"));
    }
    if awaited.is_empty() || model.commits_awaiting_standby().is_empty() {
        return (server.to_string(), None);
    }
    let reason = match (&required.each[..], &required.any) {
        ([standby], None) => why_standby_is_silent(model, server, standby),
        _ => None,
    };
    (awaited, reason)
}

fn why_standby_is_silent(model: LabModel, server: &NodeName, name: &str) -> Option<&'static str> {
    let node = model.nodes.iter().find(|node| node.connects_as(name));
    if node.is_some_and(Node::is_frozen) {
        return Some("which is frozen");
    }
    if node.is_some_and(Node::is_down) {
        return Some("which is down");
    }
    if node.is_some_and(|node| model.is_link_cut(server, &node.name)) {
        return Some("which is cut off");
    }

    let candidates = model.sync_candidates(&model.write_target_rule()?);
    let candidate = candidates.iter().find(|candidate| candidate.name == name)?;
    match candidate.state {
        None | Some(CandidateState::Disconnected) => Some("which isn't connected"),
        Some(CandidateState::Paused) => Some("whose replay is paused"),
        Some(_) => None,
    }
}

fn failed_over(glyph: &str, failover: &Failover, loss: Option<&ChangeLoss>) -> Headline {
    let verb = if failover.is_switchover { "SWITCHED" } else { "FAILED" };
    let label = format!("{glyph} {verb} OVER to {}", failover.primary);
    let outage = failover.outage_us.map(format_micros);
    let loss_forms = loss.map(|loss| describe_loss(failover, loss));

    let texts = match (&outage, &loss_forms) {
        (Some(time), Some([long, short])) => vec![
            format!("after {time} without writes; {long}"),
            format!("after {time} without writes; {short}"),
            format!("after {time}; {short}"),
            format!("· {short}"),
        ],
        (Some(time), None) => vec![format!("after {time} without writes"), format!("after {time}")],
        (None, Some(forms)) => forms.iter().map(|text| format!("· {text}")).collect(),
        (None, None) => Vec::new(),
    };

    let brief = match loss_forms {
        Some([long, _]) if loss.is_some_and(Loss::is_lost) => capitalize(&long),
        _ => format!("{} over to {}", capitalize(&verb.to_lowercase()), failover.primary),
    };
    Headline::new(&label, texts, brief)
}

/// A long and a short form, which keep the result of a failover apart from an earlier loss.
fn describe_loss(failover: &Failover, loss: &ChangeLoss) -> [String; 2] {
    let forms = loss.brief_forms();
    if !failover.has_earlier_loss() {
        return forms;
    }

    match loss {
        Loss::Nothing(_) => ["nothing was lost this time", "none lost this time"].map(str::to_owned),
        Loss::Lost(work) if !matches!(work.writes, ClientLoss::CountedWithEarlier(_)) => {
            forms.map(|text| format!("{text} this time"))
        }
        Loss::Lost(_) | Loss::Counting | Loss::Unknown(_) => forms,
    }
}

/// Names as many troubles as fit, and counts the others.
fn fault(troubles: &[Trouble]) -> Headline {
    let label = match troubles.first() {
        Some(Trouble::Finding(badge)) if badge.level == Level::Warning => "▲ WARNING:",
        Some(Trouble::Finding(_) | Trouble::LowDisk(_)) => "▲ PROBLEM:",
        _ => "▲ FAULT:",
    };

    let all: Vec<String> = troubles.iter().map(describe_trouble).collect();
    let with_first = |count: usize| match all.len() - count {
        0 => all.join("; "),
        rest => format!("{}; and {rest} more", all[..count].join("; ")),
    };
    let mut texts: Vec<String> = (1..=all.len()).rev().map(with_first).collect();
    texts.extend(all.first().cloned());
    Headline::new(label, texts, all.first().cloned().unwrap_or_default())
}

pub(super) fn describe_trouble(trouble: &Trouble) -> String {
    match trouble {
        Trouble::LowDisk(free) => format!("only {} of disk is free, so the writer is paused", format_bytes(*free)),
        Trouble::Fault(Fault::Link(fault)) => format!("link {fault}"),
        Trouble::Fault(fault) => fault.describe(),
        Trouble::RegionDown(region) => format!("region {region} is down"),
        Trouble::LeaseNotRenewed(holder) => format!("{holder}'s lease isn't being renewed"),
        Trouble::NoLeader => "no leader".to_owned(),
        Trouble::Finding(badge) => badge.summary.clone(),
    }
}

fn describe_unsettled(what: &Unsettled) -> String {
    match what {
        Unsettled::Starting(node) => format!("{node} is starting"),
        Unsettled::NotResponding(node) => format!("{node} isn't responding"),
        Unsettled::NotStreaming(node) => format!("{node} isn't streaming"),
        Unsettled::NotReceiving { subscriber, publisher } => {
            format!("{subscriber}'s subscription to {publisher} isn't ready")
        }
        Unsettled::RowsDiffer => "the primaries' rows differ".to_owned(),
        Unsettled::ComparingRows => "the lab is comparing the primaries' rows".to_owned(),
        Unsettled::RowsUnknown(Doubt::CannotCompare(why)) => format!("the primaries' rows can't be compared: {why}"),
        Unsettled::RowsUnknown(_) => "the primaries' rows may differ".to_owned(),
        Unsettled::ClientsHeldUp => "the clients aren't writing".to_owned(),
    }
}

fn describe_stale_share(share: StaleShare) -> &'static str {
    match share {
        StaleShare::None => "no read is stale",
        StaleShare::Few => "a few reads are stale",
        StaleShare::Quarter => "about a quarter of the reads are stale",
        StaleShare::Half => "about half of the reads are stale",
        StaleShare::Most => "most reads are stale",
        StaleShare::NearlyAll => "nearly all reads are stale",
    }
}

fn describe_healthy(model: LabModel) -> Vec<String> {
    if model.shared.primaries.len() > 1 {
        return vec![format!("{} primaries accept writes", model.shared.primaries.len())];
    }
    let Some(primary) = model.write_target_name() else {
        return Vec::new();
    };

    let short = format!("{primary} is the primary");
    if model.script().is_none()
        && let Some(share) = model.readers.last_seconds.share()
    {
        return vec![format!("{short}, and {}", describe_stale_share(share)), short];
    }

    let is_streaming = |node: &&Node| node.is_standby() && node.receiver().is_some();
    match model.nodes.iter().filter(is_streaming).count() {
        0 => vec![short],
        count => {
            let are = singular_or_plural(count as u64, "is", "are");
            let standbys = metrics::plural(count, "standby");
            vec![format!("{short}, and {standbys} {are} streaming"), short]
        }
    }
}
