//! What a synchronous rule means now, as sentences for a learner.

use replab_data::sentences::{Sentences, Spoiler};
use replab_data::sync_rule::SyncRule;
use replab_data::terms::CommitLevel;
use replab_data::text::{count_with_noun, joined, singular_or_plural};

/// The replication status of a sync candidate, as seen from the server that has the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CandidateState {
    /// Streams and answers.
    Healthy,
    /// Still connected as far as that server knows, but it doesn't answer (frozen or cut off).
    Silent,
    /// Streams and answers, but its replay is paused, and commits wait for replay.
    Paused,
    /// Streams and answers, but never reports a replay position, and commits wait for that: `pg_receivewal`.
    NoReplay,
    /// Streams, but has reported no flush position, so PostgreSQL doesn't count it: `pg_receivewal` without
    /// `--synchronous`.
    NoFlush,
    /// Still catching up: PostgreSQL doesn't count it yet.
    CatchingUp,
    Disconnected,
}

/// A sync candidate: a standby of the lab, or anything else that connects under a listed name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncCandidate {
    /// Its name; "another s1" if it isn't the first of that name.
    pub name: String,
    /// None if no connection or node has the name.
    pub state: Option<CandidateState>,
    /// Whether PostgreSQL counts it; if that report is older than the rule, whether it may.
    pub counts: bool,
    /// The server that this standby follows instead, if it isn't connected to the one with the rule.
    pub(crate) follows: Option<String>,
}

/// The context needed to explain a rule.
#[derive(Clone, Copy, Debug)]
pub struct RuleContext<'a> {
    /// The server with the rule.
    pub(crate) server: &'a str,
    /// synchronous_commit of the clients that write there.
    pub(crate) level: CommitLevel,
    /// The rule's sync candidates, in its order.
    pub(crate) sync_candidates: &'a [SyncCandidate],
    /// Whether any standby is connected there.
    pub(crate) followed: bool,
    /// The groups that get its writes by logical replication.
    pub(crate) others: &'a [&'a str],
}

/// What a commit waits for under this rule now.
pub(crate) fn explain(rule: &SyncRule, context: &RuleContext) -> Sentences {
    let RuleContext {
        server,
        level,
        sync_candidates,
        followed,
        others,
    } = *context;

    if !level.waits_for_standbys() {
        let tail = if rule.is_on() {
            " The rule doesn't matter to them."
        } else {
            ""
        };

        let before = if level == CommitLevel::Off {
            "before anything is on disk".to_owned()
        } else {
            format!("when {server} has flushed it")
        };
        return format!(
            "synchronous_commit = {level}: a commit returns {before}; it doesn't wait for a standby.{tail}"
        )
        .into();
    }

    if !rule.is_on() {
        let later = "these writes later: no commit waits for that.";
        let then = match others {
            _ if followed => Sentences::from("Standbys catch up later.").then(prediction(format!(
                "If {server} dies and a standby is promoted, writes it hasn't received are lost."
            ))),
            [] => format!("No standby is connected: new writes exist only on {server}.").into(),
            [one] => format!("No standby is connected. {one} gets {later}").into(),
            [all @ .., last] => format!("No standby is connected. {} and {last} get {later}", all.join(", ")).into(),
        };
        return Sentences::from(format!("A commit returns when {server} has flushed it.")).then(then);
    }

    let done = match level {
        CommitLevel::RemoteWrite => "written",
        CommitLevel::RemoteApply => "replayed",
        CommitLevel::Off | CommitLevel::Local | CommitLevel::On => "flushed",
    };
    let has_wildcard = rule.names().iter().any(|n| n == "*");
    let (following_others, all): (Vec<_>, Vec<_>) = sync_candidates.iter().cloned().partition(|c| c.follows.is_some());
    let mut text = match rule {
        _ if all.is_empty() && !following_others.is_empty() => NO_SYNC_STANDBY.into(),
        SyncRule::Any(k, _) => explain_any_rule(*k, &all, following_others.len(), done, has_wildcard),
        SyncRule::First(k, _) if has_wildcard => explain_first_wildcard(*k, &all, done, server),
        SyncRule::First(k, _) => explain_first_rule(*k, &all, following_others.len(), done, server),
        SyncRule::Off => Sentences::default(),
    };

    for behind in all.iter().filter(|c| c.state == Some(CandidateState::CatchingUp)) {
        text = text.then(format!(
            "{} is still catching up and doesn't count until it streams.",
            behind.name
        ));
    }

    for receiver in all.iter().filter(|c| c.state == Some(CandidateState::NoFlush)) {
        let sentence = format!(
            "{} is connected, but doesn't count, because it reports no flush position. pg_receivewal needs --synchronous.",
            receiver.name
        );
        text = text.then(Sentences::spoiler(Spoiler::Cause, sentence));
    }

    let unknown_names: Vec<&str> = all
        .iter()
        .filter(|c| c.state.is_none())
        .map(|c| c.name.as_str())
        .collect();
    if !unknown_names.is_empty() {
        let unknown = format!("No standby is called {}.", unknown_names.join(" or "));
        text = text.then(Sentences::spoiler(Spoiler::Cause, unknown));
    }
    for (name, up) in following_others
        .iter()
        .filter_map(|c| Some((&c.name, c.follows.as_ref()?)))
    {
        text = text.then(format!(
            "{name} follows {up}, not {server}. {server} does not see {name}, so {name} does not count."
        ));
    }
    text
}

const NO_SYNC_STANDBY: &str = "No eligible standby is connected: commits will wait.";

fn prediction(sentence: impl Into<String>) -> Sentences {
    Sentences::spoiler(Spoiler::Prediction, sentence)
}

fn connected_candidates(all: &[SyncCandidate]) -> Vec<(&str, CandidateState)> {
    let counts = |state: &CandidateState| {
        !matches!(
            state,
            CandidateState::Disconnected | CandidateState::CatchingUp | CandidateState::NoFlush
        )
    };
    all.iter()
        .filter_map(|c| Some((c.name.as_str(), c.state.filter(counts)?)))
        .collect()
}

/// `listed`: how many standbys the rule can ever find; None if `*` may find any number.
fn describe_too_few_standbys(required: u32, connected_count: usize, listed: Option<usize>) -> String {
    match listed.filter(|listed| (required as usize) > *listed) {
        Some(listed) => {
            let lists = if listed == 0 {
                "none".to_owned()
            } else {
                format!("only {listed}")
            };
            format!(
                "The rule asks for {} but lists {lists}: no commit can ever return.",
                count_with_noun(required.into(), "standby")
            )
        }
        None if connected_count == 0 => NO_SYNC_STANDBY.to_owned(),
        None => format!(
            "{}: commits will wait.",
            describe_shortfall(connected_count, required, "streaming")
        ),
    }
}

/// `actual` is how many of the required standbys are doing it, at least 1; `verb` is its -ing form.
fn describe_shortfall(actual: usize, required: u32, verb: &str) -> String {
    match actual {
        1 => format!("Only 1 of the {required} required standbys is {verb}"),
        _ => format!("Only {actual} of the {required} required standbys are {verb}"),
    }
}

fn has_or_have(count: u32) -> &'static str {
    singular_or_plural(count.into(), "has", "have")
}

/// A sentence about the first of these standbys that isn't healthy; None if all are. `wait_phrase` says whether commits
/// wait for it, or only may.
fn describe_commit_blockers(counting: &[(&str, CandidateState)], wait_phrase: &str, server: &str) -> Option<String> {
    let (name, state) = counting.iter().find(|(_, s)| *s != CandidateState::Healthy)?;
    Some(match state {
        CandidateState::Paused => format!("Replay on {name} is paused{wait_phrase}."),
        CandidateState::NoReplay => format!("{name} isn't replaying{wait_phrase}."),
        CandidateState::Healthy
        | CandidateState::Silent
        | CandidateState::NoFlush
        | CandidateState::CatchingUp
        | CandidateState::Disconnected => {
            format!("{name} is silent but still counts as connected{wait_phrase} until {server} gives up on it.")
        }
    })
}

/// With `*` several standbys may have one priority: PostgreSQL chooses which of them counts, and the manual guarantees
/// no order.
fn explain_first_wildcard(required: u32, all: &[SyncCandidate], confirmed_phrase: &str, server: &str) -> Sentences {
    let connected = connected_candidates(all);
    let who = match required {
        1 => "the first standby that connects".to_owned(),
        _ => format!("the first {required} standbys that connect"),
    };
    let lead = format!(
        "A commit returns only after {who} {} {confirmed_phrase} it (* matches any name).",
        has_or_have(required)
    );
    if connected.len() < required as usize {
        return Sentences::from(lead).then(describe_too_few_standbys(required, connected.len(), None));
    }

    let list = joined(connected.iter().map(|(name, _)| name), ", ");
    let wait = if connected.len() == required as usize {
        ", so commits will wait"
    } else {
        ": if it is one that counts, commits wait"
    };
    let text = Sentences::from(format!("{lead} PostgreSQL chooses from {list}."));
    match describe_commit_blockers(&connected, wait, server) {
        Some(held) => text.then(held),
        None => text.then(prediction("If one that counts freezes, commits wait.")),
    }
}

fn explain_first_rule(
    required: u32,
    all: &[SyncCandidate],
    following_others: usize,
    confirmed_phrase: &str,
    server: &str,
) -> Sentences {
    let connected = connected_candidates(all);
    if connected.len() < required as usize {
        return describe_too_few_standbys(required, connected.len(), Some(all.len() + following_others)).into();
    }

    let (sync, spare) = connected.split_at(required as usize);
    let list = joined(sync.iter().map(|(name, _)| name), " and ");
    let one = if sync.len() == 1 { &list } else { "one of them" };
    let held = describe_commit_blockers(sync, ", so commits will wait", server);
    let then = match (spare.first(), &held) {
        (Some((next, _)), Some(_)) => format!("disconnects, {next} takes over."),
        (Some((next, _)), None) => format!("disconnects, {next} takes over. If {one} freezes, commits wait."),
        (None, Some(_)) => "disconnects, commits wait.".to_owned(),
        (None, None) => "disconnects or freezes, commits wait.".to_owned(),
    };

    let lead = format!(
        "A commit returns only after {list} {} {confirmed_phrase} it.",
        has_or_have(required)
    );
    Sentences::from(lead)
        .then(prediction(format!("If {one} {then}")))
        .then(held.unwrap_or_default())
}

/// `following_others` is how many listed standbys follow another server.
fn explain_any_rule(
    required: u32,
    all: &[SyncCandidate],
    following_others: usize,
    confirmed_phrase: &str,
    has_wildcard: bool,
) -> Sentences {
    let healthy = all.iter().filter(|c| c.state == Some(CandidateState::Healthy)).count();
    let names: Vec<&str> = all.iter().map(|c| c.name.as_str()).collect();
    let who = match names.join(", ") {
        all if has_wildcard && required == 1 => format!("any standby that connects ({all})"),
        all if has_wildcard => format!("any {required} standbys that connect ({all})"),
        _ if names.len() == required as usize => names.join(" and "),
        all => format!("any {required} of {all}"),
    };

    if (required as usize) > names.len() {
        let listed = if has_wildcard {
            None
        } else {
            Some(names.len() + following_others)
        };
        return describe_too_few_standbys(required, healthy, listed).into();
    }

    let more = if healthy < names.len() { " more" } else { "" };
    let then = match (healthy.checked_sub(required as usize), &names[..]) {
        (_, [one]) if healthy == 0 && !has_wildcard => format!("{one} isn't responding: commits will wait.").into(),
        _ if healthy == 0 => "No standby is responding: commits will wait.".into(),
        (None, _) => format!(
            "{}: commits will wait.",
            describe_shortfall(healthy, required, "responding")
        )
        .into(),
        (Some(0), _) => prediction(format!("If one{more} standby fails, commits wait.")),
        (Some(spare), _) => prediction(format!("If {}{more} standbys fail, commits wait.", spare + 1)),
    };

    let lead = format!(
        "A commit returns when {who} {} {confirmed_phrase} it.",
        has_or_have(required)
    );
    Sentences::from(lead).then(then)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_naming_only_its_own_server_lists_no_standby() {
        let empty_rule = "first 1 (p)".parse::<SyncRule>().unwrap().effective_on("p");
        let context = RuleContext {
            server: "p",
            level: CommitLevel::On,
            sync_candidates: &[],
            followed: true,
            others: &[],
        };
        let text = "The rule asks for 1 standby but lists none: no commit can ever return.";
        assert_eq!(explain(&empty_rule, &context).text, text);
    }

    #[test]
    fn cascaded_standby_does_not_count() {
        let one = |name: &str, up: Option<&str>| SyncCandidate {
            name: name.to_owned(),
            state: Some(if up.is_some() {
                CandidateState::Disconnected
            } else {
                CandidateState::Healthy
            }),
            counts: false,
            follows: up.map(str::to_owned),
        };
        let sync_candidates = [one("s1", None), one("s2", Some("s1"))];
        let say = |rule: &str, sync_candidates: &[SyncCandidate]| {
            explain(
                &rule.parse().unwrap(),
                &RuleContext {
                    server: "p",
                    level: CommitLevel::On,
                    sync_candidates,
                    followed: true,
                    others: &[],
                },
            )
            .text
        };
        let apart = "s2 follows s1, not p. p does not see s2, so s2 does not count.";
        let text = "A commit returns when s1 has flushed it. If one standby fails, commits wait.";
        assert_eq!(say("any 1 (s1, s2)", &sync_candidates), format!("{text} {apart}"));
        let text = "Only 1 of the 2 required standbys is streaming: commits will wait.";
        assert_eq!(say("any 2 (s1, s2)", &sync_candidates), format!("{text} {apart}"));
        let text = "No eligible standby is connected: commits will wait.";
        assert_eq!(say("first 1 (s2)", &sync_candidates[1..]), format!("{text} {apart}"));
    }

    use CandidateState::{CatchingUp, Disconnected, Healthy, NoReplay, Paused, Silent};

    /// A rule, the writer's level, the states of s1 and s2, and part of the expected text.
    const CASES: &[(&str, &str, CandidateState, CandidateState, &str)] = &[
        (
            "off",
            "on",
            Healthy,
            Disconnected,
            "A commit returns when x has flushed it. Standbys catch up later. If x dies and a standby is promoted, writes it hasn't received are lost.",
        ),
        (
            "off",
            "on",
            Disconnected,
            Disconnected,
            "No standby is connected: new writes exist only on x.",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            Healthy,
            Healthy,
            "A commit returns only after s1 has flushed it. If s1 disconnects, s2 takes over. If s1 freezes, commits wait.",
        ),
        (
            "first 1 (s1, s2)",
            "remote_apply",
            Disconnected,
            Healthy,
            "only after s2 has replayed it",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            Disconnected,
            Healthy,
            "If s2 disconnects or freezes, commits wait.",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            Silent,
            Healthy,
            "s1 is silent but still counts as connected",
        ),
        (
            "first 1 (s1, s2)",
            "remote_apply",
            Paused,
            Healthy,
            "Replay on s1 is paused, so commits will wait.",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            Silent,
            Healthy,
            "so commits will wait until x gives up on it.",
        ),
        (
            "first 1 (s1, s2)",
            "remote_apply",
            NoReplay,
            Healthy,
            "s1 isn't replaying, so commits will wait.",
        ),
        (
            "first 1 (s1)",
            "on",
            Disconnected,
            Healthy,
            "No eligible standby is connected: commits will wait.",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            CatchingUp,
            Healthy,
            "only after s2 has flushed it",
        ),
        (
            "first 1 (s1, s2)",
            "on",
            CatchingUp,
            Healthy,
            "s1 is still catching up and doesn't count until it streams.",
        ),
        (
            "any 2 (s1, s2)",
            "on",
            CatchingUp,
            Healthy,
            "Only 1 of the 2 required standbys is responding: commits will wait. s1 is still catching up",
        ),
        ("first 2 (s1)", "on", Healthy, Healthy, "no commit can ever return"),
        (
            "any 1 (s1, s2)",
            "remote_write",
            Silent,
            Healthy,
            "any 1 of s1, s2 has written it. If one more standby fails, commits wait.",
        ),
        (
            "any 2 (s1, s2)",
            "on",
            Silent,
            Healthy,
            "Only 1 of the 2 required standbys is responding: commits will wait.",
        ),
        (
            "first 1 (*)",
            "on",
            Healthy,
            Healthy,
            "A commit returns only after the first standby that connects has flushed it (* matches any name). PostgreSQL chooses from s1, s2. If one that counts freezes, commits wait.",
        ),
        (
            "first 1 (*)",
            "on",
            Disconnected,
            Disconnected,
            "A commit returns only after the first standby that connects has flushed it (* matches any name). No eligible standby is connected: commits will wait.",
        ),
        (
            "first 1 (*)",
            "on",
            Healthy,
            Silent,
            "s2 is silent but still counts as connected: if it is one that counts, commits",
        ),
        (
            "first 2 (s1, *)",
            "on",
            Healthy,
            Silent,
            "s2 is silent but still counts as connected, so commits will wait",
        ),
        (
            "any 1 (*)",
            "on",
            Disconnected,
            Healthy,
            "any standby that connects (s1, s2) has flushed it. If one more standby fails, commits wait.",
        ),
        (
            "any 1 (s1, s2)",
            "on",
            Silent,
            Disconnected,
            "any 1 of s1, s2 has flushed it. No standby is responding: commits will wait.",
        ),
        (
            "any 1 (s1)",
            "on",
            Silent,
            Healthy,
            "when s1 has flushed it. s1 isn't responding: commits will wait.",
        ),
        (
            "any 2 (*)",
            "on",
            Silent,
            Healthy,
            "Only 1 of the 2 required standbys is responding: commits will wait.",
        ),
        (
            "any 3 (*)",
            "on",
            Healthy,
            Healthy,
            "Only 2 of the 3 required standbys are streaming: commits will wait.",
        ),
        (
            "first 1 (standby1)",
            "on",
            Healthy,
            Healthy,
            "No standby is called standby1",
        ),
        (
            "first 1 (s1)",
            "local",
            Healthy,
            Healthy,
            "when x has flushed it; it doesn't wait for a standby. The rule doesn't matter",
        ),
    ];

    #[test]
    fn explanation_reflects_each_standby_state() {
        let say = |rule: &str, level: &str, s1, s2| {
            let rule: SyncRule = rule.parse().unwrap();
            let known = [("s1", s1), ("s2", s2)];
            let of = |name: &str| known.iter().find(|(n, _)| *n == name).map(|(_, standing)| *standing);
            let star = rule.names().iter().any(|n| n == "*");
            let named = rule.names().iter().map(String::as_str).filter(|n| *n != "*");
            let others = known
                .iter()
                .map(|(n, _)| *n)
                .filter(|n| star && !rule.names().iter().any(|m| m == n));
            let one = |name: &str| SyncCandidate {
                name: name.to_owned(),
                state: of(name),
                counts: false,
                follows: None,
            };
            let sync_candidates: Vec<SyncCandidate> = named.chain(others).map(one).collect();
            let level = level.parse().unwrap();
            explain(
                &rule,
                &RuleContext {
                    server: "x",
                    level,
                    sync_candidates: &sync_candidates,
                    followed: [s1, s2] != [Disconnected, Disconnected],
                    others: &[],
                },
            )
            .text
        };
        for (rule, level, s1, s2, part) in CASES {
            let text = say(rule, level, *s1, *s2);
            assert!(text.contains(part), "{text:?} lacks {part:?}");
        }
    }
}
