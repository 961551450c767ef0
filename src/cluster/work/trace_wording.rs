//! A traced commit in words: its result, and one sentence for each message.

use replab_data::durations::{format_micros, format_trace_time};
use replab_data::terms::{CommitLevel, SyncState};
use replab_data::text::{joined, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::work::trace::{CommitTrace, Release, TraceEvent, TraceMessage, TraceOutcome};
use replab_data::{NodeName, Stamp};

/// The rule at the commit, or "asynchronous".
pub fn rule_label(trace: &CommitTrace) -> &str {
    match trace.at_commit.rule.trim() {
        "" => "asynchronous",
        rule => rule,
    }
}

/// Whether there was no rule at the commit.
pub fn is_asynchronous(trace: &CommitTrace) -> bool {
    trace.at_commit.rule.trim().is_empty()
}

/// A message's label on its arrow. The answer to `COMMIT` is "OK" only if it has no warning or error.
pub fn label_of(trace: &CommitTrace, event: &TraceEvent) -> &'static str {
    match (event.message, &trace.outcome) {
        (TraceMessage::Answer, TraceOutcome::Cancelled) => "WARNING",
        (TraceMessage::Answer, TraceOutcome::Unknown(_)) => "ERROR",
        // One reply may report several stages, of which the required one matters.
        _ if let Some(stage) = trace.required_stage()
            && trace.releasing_reply() == Some(event) =>
        {
            stage.label()
        }
        (message, _) => message.label(),
    }
}

/// "flushed+replayed" for a reply that is also the first to report the stage before its own.
pub fn stages_reported_together(trace: &CommitTrace, reply: &TraceEvent) -> Option<String> {
    let earlier = match reply.message {
        TraceMessage::Replayed => TraceMessage::Flushed,
        TraceMessage::Flushed => TraceMessage::Written,
        TraceMessage::Commit | TraceMessage::Wal | TraceMessage::Written | TraceMessage::Answer => return None,
    };
    let is_first = trace.first_reply(reply.standby()?, earlier) == Some(reply);
    is_first.then(|| format!("{}+{}", earlier.label(), reply.message.label()))
}

/// How good or bad the outcome is for the client.
pub fn tone(trace: &CommitTrace) -> Tone {
    match trace.outcome {
        TraceOutcome::Acknowledged => Tone::Plain,
        TraceOutcome::Waiting | TraceOutcome::Cancelled => Tone::Warn,
        TraceOutcome::Unknown(_) => Tone::Bad,
    }
}

/// The value of the quantity `released_by` in a lesson's conditions.
pub fn released_by(trace: &CommitTrace) -> Option<&str> {
    match (trace.release(), &trace.outcome) {
        (Some(Release::Reply(reply) | Release::Takeover(reply)), _) => reply.standby().map(NodeName::as_str),
        (Some(Release::NoReplyRequired), _) => Some("none"),
        (Some(Release::RuleChanged), _) => Some("rule-change"),
        (_, TraceOutcome::Cancelled) => Some("cancel"),
        (_, TraceOutcome::Waiting) => Some("waiting"),
        (_, TraceOutcome::Acknowledged | TraceOutcome::Unknown(_)) => None,
    }
}

/// The result by `now` in a sentence.
pub fn summary(trace: &CommitTrace, now: Stamp) -> String {
    let [sentence, _] = summaries(trace, now);
    sentence
}

/// The result by `now`: in a sentence, and in a few words.
pub fn summaries(trace: &CommitTrace, now: Stamp) -> [String; 2] {
    let primary = &trace.plan.primary;
    let wait = format_trace_time(trace.wait_us(now));
    let ok = |why: &str, short: &str| [format!("OK after {wait}: {why}."), format!("OK after {wait}: {short}.")];

    match (trace.release(), &trace.outcome) {
        (Some(Release::NoReplyRequired), _) if trace.plan.level == CommitLevel::Off => ok(
            &format!("{primary} didn't wait at all, not even for its own disk"),
            "didn't wait",
        ),
        (Some(Release::NoReplyRequired), _) => ok(
            &format!("{primary} waited for its own disk, but not for a standby"),
            "no reply needed",
        ),
        (Some(Release::Reply(reply)), _) => {
            let standby = &reply.from;
            let stage = label_of(trace, reply);
            ok(
                &format!("{standby}'s \"{stage}\" reply released the commit"),
                &format!("released by {standby}"),
            )
        }
        (Some(Release::Takeover(TraceEvent { from, .. })), _) => ok(
            &format!("{from} became synchronous, and its reply counted"),
            &format!("{from} took over"),
        ),
        (Some(Release::RuleChanged), _) => {
            let rule = &trace.at_answer.rule;
            ok(
                &format!("synchronous_standby_names changed to '{rule}'"),
                "the rule changed",
            )
        }
        (Some(Release::Unobserved), _) => ok("the reply that released it was not observed", "reply not observed"),
        (None, TraceOutcome::Cancelled) => [
            format!("The wait was cancelled after {wait}: committed on {primary}, but perhaps not on any standby."),
            format!("Wait cancelled after {wait}."),
        ],
        (None, TraceOutcome::Unknown(why)) => [
            format!("No OK after {wait}, so the outcome is unknown: {why}."),
            "No OK: outcome unknown.".to_owned(),
        ],
        (None, TraceOutcome::Waiting | TraceOutcome::Acknowledged) => {
            let what = describe_missing_replies(trace).unwrap_or_else(|| format!("{primary}'s answer"));
            let short = match trace.missing_replies() {
                Some((_, names)) if !names.is_empty() => format!(" for {}", joined(names, ", ")),
                _ => String::new(),
            };
            [
                format!("The commit has been waiting {wait} for {what}."),
                format!("Has waited {wait}{short}."),
            ]
        }
    }
}

fn describe_missing_replies(trace: &CommitTrace) -> Option<String> {
    let (count, names) = trace.missing_replies()?;
    let stage = trace.required_stage()?.label();
    let replies = singular_or_plural(count as u64, "reply", "replies");
    Some(match names.len() {
        n if n == count => format!("the \"{stage}\" {replies} from {}", joined(names, " and ")),
        n if n > count => format!("{count} more \"{stage}\" {replies}, from {}", joined(names, " or ")),
        _ => format!(
            "{count} more {replies}: too few standbys match {}",
            trace.at_answer.rule
        ),
    })
}

/// One sentence about one of its messages.
pub fn describe_event(trace: &CommitTrace, event: &TraceEvent) -> String {
    let TraceEvent { from, to, .. } = event;
    let travel = if event.is_slow() {
        format!(", which takes {}", format_micros(event.travel_us()))
    } else {
        String::new()
    };
    let reports = |what: &str| format!("{from} reports that {what}{}.", describe_effect(trace, event));

    match event.message {
        TraceMessage::Commit => format!("The client sends COMMIT to {to}, and waits for the answer."),
        TraceMessage::Wal => format!("{from} sends the WAL with the commit record to {to}{travel}."),
        TraceMessage::Written => reports("it has written the WAL to a file, but not yet to disk"),
        TraceMessage::Flushed => reports("it has flushed the WAL to its disk"),
        TraceMessage::Replayed => reports("it has replayed the commit, so its queries see it"),
        TraceMessage::Answer => summary(trace, trace.reported_at),
    }
}

/// A few words about one of its messages, for the margin of the diagram.
pub fn annotate_event(trace: &CommitTrace, event: &TraceEvent) -> String {
    let TraceEvent { from, to, .. } = event;
    let state = event.standby().and_then(|standby| trace.at_commit.states.get(standby));
    let is_ignored = matches!(state, Some(SyncState::Async | SyncState::Potential));

    match event.message {
        _ if trace.releasing_reply() == Some(event) => "releases the commit".to_owned(),
        TraceMessage::Commit => "the client waits".to_owned(),
        TraceMessage::Wal if event.is_slow() => format!("takes {} to {to}", format_micros(event.travel_us())),
        TraceMessage::Wal => format!("the change goes to {to}"),
        _ if is_ignored && trace.required_stage().is_some() => format!("{from} doesn't count"),
        TraceMessage::Written => format!("in a file on {from}"),
        TraceMessage::Flushed => format!("on {from}'s disk"),
        TraceMessage::Replayed => format!("visible on {from}"),
        TraceMessage::Answer if trace.release() == Some(Release::NoReplyRequired) => "no standby needed".to_owned(),
        TraceMessage::Answer => trace
            .releasing_reply()
            .map_or(String::new(), |reply| format!("waited for {}", reply.from)),
    }
}

/// What a reply means for the commit, as the end of a sentence.
fn describe_effect(trace: &CommitTrace, reply: &TraceEvent) -> String {
    let primary = &trace.plan.primary;
    let Some(standby) = reply.standby() else {
        return String::new();
    };

    let role = trace.at_commit.states.get(standby).copied();
    match trace.required_stage() {
        _ if trace.releasing_reply() == Some(reply) => ": this reply releases the commit".to_owned(),
        _ if reply.to.node() != Some(primary) => format!("; {primary} doesn't get this reply"),
        _ if trace.answer().is_some_and(|ok| ok.sent_us < reply.arrived_us) => {
            format!("; {primary} has already answered the client")
        }
        None => format!("; {primary} doesn't wait for this"),
        Some(_) if matches!(role, Some(SyncState::Async | SyncState::Potential)) => {
            format!(
                "; this doesn't count, because {standby} is {}",
                role.unwrap_or_default()
            )
        }
        Some(stage) if reply.message < stage => format!("; the commit needs \"{}\"", stage.label()),
        Some(stage) if trace.first_reply(standby, stage) == Some(reply) => "; this reply counts".to_owned(),
        Some(_) => String::new(),
    }
}
