//! Finds statements on the screen that contradict the server snapshots both before and after. A statement that only one
//! contradicts may have been true in between; servers that didn't answer aren't evaluated.

use std::collections::BTreeSet;

use replab_control::diagnosis::situation::Situation;

use super::screen::{NodeClaims, Screen, SessionClaims, WaitClaims};
use super::servers::{Sender, ServerSnapshot, Snapshots};

/// A standby that owes a reply and has sent none for so long is silent; the lab says so after half a second.
const SILENT_MS: f64 = 1_500.0;
/// A reply younger than this comes from one that answers.
const RESPONSIVE_MS: f64 = 300.0;
/// A backend that ends while it is sampled is still listed for a moment.
const GRACE_MS: u64 = 200;
/// No link in these labs makes a commit take this long.
const BLOCKED_MS: f64 = 3_000.0;
/// Heartbeats that are in transit aren't drawn as lag.
const HEARTBEAT_BYTES: u64 = 1_024;

/// One mismatch: its kind, and what each side reported.
#[derive(Clone, Debug)]
pub struct Finding {
    pub kind: &'static str,
    pub text: String,
}

fn finding(kind: &'static str, text: String) -> Finding {
    Finding { kind, text }
}

/// Both snapshots of a server that didn't restart between them.
#[derive(Clone, Copy)]
struct SnapshotPair<'a> {
    before: &'a ServerSnapshot,
    after: &'a ServerSnapshot,
}

/// Everything that both snapshots contradict. `since`: when the first snapshot was complete, in microseconds of lab
/// time; older samples aren't evaluated. `window_ms`: from then to the screen. `ordered`: nodes whose replay was paused
/// by command.
pub fn contradictions(
    before: &Snapshots,
    screen: &Screen,
    after: &Snapshots,
    since: u64,
    window_ms: u64,
    ordered: &BTreeSet<String>,
) -> Vec<Finding> {
    let net = Checker {
        before,
        after,
        screen,
        since,
        window_ms,
        ordered,
    };

    let of_nodes = screen
        .nodes
        .iter()
        .filter(|n| n.sampled_us >= since)
        .flat_map(|n| net.node(n));

    let of_waits = screen
        .waits
        .iter()
        .flat_map(|w| [net.wait_is_there(w), net.wait_is_for(w)]);
    let of_sessions = screen.sessions.iter().map(|s| net.session(s));
    of_nodes
        .chain(of_waits)
        .chain(of_sessions)
        .chain([net.rule(), net.stuck(), net.primaries(), net.hidden_wait()])
        .flatten()
        .collect()
}

struct Checker<'a> {
    before: &'a Snapshots,
    after: &'a Snapshots,
    screen: &'a Screen,
    since: u64,
    window_ms: u64,
    ordered: &'a BTreeSet<String>,
}

impl<'a> Checker<'a> {
    /// Both snapshots of a node, from the same server start.
    fn pair(&self, name: &str) -> Option<SnapshotPair<'a>> {
        let before = self.before.get(name)?;
        let after = self.after.get(name)?;
        #[expect(clippy::float_cmp, reason = "the same server says the same number")]
        let same = before.started == after.started && before.recovery == after.recovery;
        same.then_some(SnapshotPair { before, after })
    }

    /// Whether the screen's data for that node was sampled between the two snapshots.
    fn sampled_between(&self, name: &str) -> bool {
        self.screen
            .nodes
            .iter()
            .any(|n| n.name == name && n.answers && n.sampled_us >= self.since)
    }

    fn node(&self, node: &NodeClaims) -> Vec<Option<Finding>> {
        let Some(pair) = self.pair(&node.name).filter(|_| node.answers) else {
            return Vec::new();
        };

        let mut all = vec![role(node, pair), timeline(node, pair), self.paused(node, pair)];
        all.push(self.bar(node, pair));
        all.extend(slots(node, pair));
        let upstream = node.upstream.as_ref().filter(|up| self.sampled_between(up));
        if let Some(upper) = upstream.and_then(|up| self.pair(up)) {
            all.extend([
                stream(node, pair, upper),
                sync_state(node, upper),
                behind(node, pair, upper),
                rows(node, pair, upper),
            ]);
        }
        all
    }

    /// Whether replay is paused, and by whom: PostgreSQL pauses it where a limit is lower than the primary's.
    fn paused(&self, node: &NodeClaims, pair: SnapshotPair) -> Option<Finding> {
        let reported = node.paused.as_deref()?;
        let pauses = [pair.before, pair.after].map(|a| a.pause.as_deref().is_some_and(|p| p != "not paused"));
        let upper = node.upstream.as_ref().and_then(|up| self.pair(up));
        let short = upper.is_some_and(|up| {
            pair.after
                .limits
                .iter()
                .any(|(name, limit)| up.after.limits.get(name).is_some_and(|upper| upper > limit))
        });
        let text = |truth: &str| format!("replay on {}: reported to be paused by {reported}; {truth}", node.name);

        match (reported, pauses) {
            ("nobody", [true, true]) => Some(finding("pause", text("it is paused"))),
            ("person" | "postgresql", [false, false]) => Some(finding("pause", text("it isn't"))),
            ("postgresql", [true, true]) if upper.is_some() && !short => {
                Some(finding("pause", text("no limit is too low")))
            }
            ("person", [true, true]) if short && !self.ordered.contains(&node.name) => Some(finding(
                "pause",
                text("the user didn't pause it, and a limit is too low"),
            )),
            _ => None,
        }
    }

    /// A bar never shows WAL that its server doesn't have, and a primary's shows all that it had before.
    fn bar(&self, node: &NodeClaims, pair: SnapshotPair) -> Option<Finding> {
        let end = node.wal?.end.0;
        // Further down a cascade, the bar is made of several samples.
        let upstream = node.upstream.as_ref().and_then(|name| self.pair(name));
        if pair.before.recovery && upstream.is_none_or(|upstream| upstream.before.recovery) {
            return None;
        }

        let possible = if pair.before.recovery {
            0..=pair.after.end + HEARTBEAT_BYTES
        } else {
            pair.before.end..=pair.after.end
        };
        let text = format!("the bar of {} ends at {end}, and its WAL in {possible:?}", node.name);
        (!possible.contains(&end)).then(|| finding("bar", text))
    }

    /// The state line names the servers that accept writes, unless there is just one.
    fn primaries(&self) -> Option<Finding> {
        let in_recovery = |name: &str| Some(self.pair(name).filter(|_| self.sampled_between(name))?.before.recovery);
        let nodes = self.screen.nodes.iter();
        let writable = nodes.filter(|node| in_recovery(&node.name) == Some(false)).count();
        let situation = &self.screen.situation;
        let is_wrong = match situation {
            Situation::SplitBrain(names) => names.iter().any(|name| in_recovery(name.as_str()) == Some(true)),
            Situation::NoPrimary(name) => name.iter().any(|name| in_recovery(name.as_str()) == Some(false)),
            Situation::Ok => writable > 1,
            _ => false,
        };
        is_wrong.then(|| finding("situation", format!("{situation:?}, and {writable} accept writes")))
    }

    /// Only a split brain and a missing primary matter more than a commit that has been waiting for seconds.
    fn hidden_wait(&self) -> Option<Finding> {
        let situation = &self.screen.situation;
        if matches!(
            situation,
            Situation::Blocked { .. } | Situation::SplitBrain(_) | Situation::NoPrimary(_)
        ) {
            return None;
        }

        let (server, _) = self.screen.rule.as_ref()?;
        let pair = self.pair(server).filter(|_| self.sampled_between(server))?;
        let (pid, _) = pair.before.waits.iter().find(|(pid, wait)| {
            #[expect(clippy::float_cmp, reason = "the same statement has the same beginning")]
            let is_same = pair.after.waits.get(pid).is_some_and(|later| later.began == wait.began);
            is_same && wait.age > BLOCKED_MS
        })?;
        Some(finding("situation", format!("{situation:?}, and pid {pid} is blocked")))
    }

    fn rule(&self) -> Option<Finding> {
        let (server, reported) = self.screen.rule.as_ref()?;
        let pair = self.pair(server).filter(|_| self.sampled_between(server))?;
        (pair.before.rule == pair.after.rule && pair.before.rule != *reported).then(|| {
            finding(
                "rule",
                format!(
                    "{server} is reported to have `{reported}`, and has `{}`",
                    pair.before.rule
                ),
            )
        })
    }

    /// A commit reported as waiting since before the first snapshot must appear in it.
    fn wait_is_there(&self, wait: &WaitClaims) -> Option<Finding> {
        let pair = self.pair(&wait.server).filter(|_| self.sampled_between(&wait.server))?;
        let old = wait.age_ms > self.window_ms + GRACE_MS;
        let unseen = !pair.before.waits.contains_key(&wait.pid) && !pair.after.waits.contains_key(&wait.pid);
        (old && unseen).then(|| {
            let text = format!(
                "pid {} is reported to wait on {} for {} ms; it doesn't",
                wait.pid, wait.server, wait.age_ms
            );
            finding("wait", text)
        })
    }

    /// A commit never waits for an unlisted standby, or one that had already confirmed all of the server's WAL.
    fn wait_is_for(&self, wait: &WaitClaims) -> Option<Finding> {
        let pair = self.pair(&wait.server).filter(|_| self.sampled_between(&wait.server))?;
        let (a, b) = pair.before.waits.get(&wait.pid).zip(pair.after.waits.get(&wait.pid))?;

        // The same commit, not the next one of that backend.
        #[expect(clippy::float_cmp, reason = "the same statement has the same beginning")]
        if a.began != b.began {
            return None;
        }

        let rule = pair.before.rule.to_ascii_lowercase();
        let text = |name: &str, truth: &str| {
            Some(finding(
                "wait",
                format!(
                    "pid {} on {} is reported to wait for {name}, {truth}",
                    wait.pid, wait.server
                ),
            ))
        };

        wait.on.iter().find_map(|name| {
            if rule == pair.after.rule.to_ascii_lowercase() && !rule.contains('*') && !lists(&rule, name) {
                return text(name, &format!("and the rule is `{rule}`"));
            }

            // One whose history has forked from the server's may be further, and doesn't stream.
            let now = same(pair, name).map(|(_, b)| b).filter(|b| b.state == "streaming");
            let confirmed = now.and_then(|b| b.replay).is_some_and(|at| at >= pair.before.end);
            if confirmed {
                text(name, "and it has confirmed all there was")
            } else {
                None
            }
        })
    }

    /// Commits aren't stalled if enough standbys confirm the WAL written since the first snapshot and none waits.
    fn stuck(&self) -> Option<Finding> {
        let (server, _) = self.screen.rule.as_ref()?;
        let claims = self
            .screen
            .words
            .split_inclusive(['.', ';'])
            .find(|sentence| claims_blocked_commits(sentence))?;
        let pair = self.pair(server).filter(|_| self.sampled_between(server))?;
        let needed: usize = needed(&pair.before.rule);
        let confirms = |s: &&Sender| {
            ["sync", "quorum"].contains(&s.sync_state.as_str())
                && same(pair, &s.name).is_some_and(|(_, b)| b.replay.is_some_and(|at| at > pair.before.end))
        };
        let enough = pair.before.senders.iter().filter(confirms).count() >= needed;
        let waits = pair
            .before
            .waits
            .values()
            .chain(pair.after.waits.values())
            .any(|w| w.age > 500.0);
        let commits_return = pair.before.rule == pair.after.rule && enough && !waits;
        (commits_return && !pair.before.recovery)
            .then(|| finding("stuck", format!("`{claims}` is shown, and commits return on {server}")))
    }

    fn session(&self, session: &SessionClaims) -> Option<Finding> {
        let pair = self.pair(&session.node)?;
        let pid = session.pid?;
        let its = |answer: &'a ServerSnapshot| {
            let backend = answer
                .backends
                .get(&pid)
                .filter(|b| session.backend_start.as_ref() == Some(&b.born));
            backend.map(|b| b.state.as_str())
        };
        let states = [its(pair.before), its(pair.after)];
        let text = |truth: &str| format!("session {} is reported to be {}; {truth}", session.name, session.word);
        let truth = match states {
            [None, None] => "closed",
            [Some("idle"), Some("idle")] => "idle",
            [Some("idle in transaction"), Some("idle in transaction")] => "in_transaction",
            [
                Some("idle in transaction (aborted)"),
                Some("idle in transaction (aborted)"),
            ] => "failed",
            _ => return None,
        };
        (session.word != truth && session.word != "running")
            .then(|| finding("session", text(&format!("it is {truth}"))))
    }
}

fn role(node: &NodeClaims, pair: SnapshotPair) -> Option<Finding> {
    let truth = if pair.before.recovery { "standby" } else { "primary" };
    let reported = node.role.as_ref()?;
    (reported != truth).then(|| {
        finding(
            "role",
            format!("{} is reported to be a {reported}, and is a {truth}", node.name),
        )
    })
}

fn timeline(node: &NodeClaims, pair: SnapshotPair) -> Option<Finding> {
    let reported = node.timeline?;
    let name = &node.name;
    let truth: Vec<u32> = [&pair.before.timelines[..], &pair.after.timelines[..]].concat();
    (!truth.contains(&reported))
        .then(|| finding("timeline", format!("{name}: timeline {reported}, and it has {truth:?}")))
}

fn stream(node: &NodeClaims, pair: SnapshotPair, upper: SnapshotPair) -> Option<Finding> {
    let name = &node.name;
    let reported = node.link.as_deref()?;
    let rows = [row(upper.before, name), row(upper.after, name)];
    let text = |truth: String| {
        format!(
            "{name} is reported to be {reported} from {}; {truth}",
            node.upstream.as_ref().unwrap()
        )
    };

    match (reported, rows) {
        ("streaming" | "catchup", [None, None]) if pair.before.receiver.is_none() && pair.after.receiver.is_none() => {
            Some(finding("stream", text("no sender serves it".to_owned())))
        }
        ("streaming", [Some(a), Some(b)]) if is_silent(a, b) && !node.throttled => Some(finding(
            "stream",
            text(format!(
                "its last reply is {:.0} ms old",
                b.reply_age.unwrap_or_default()
            )),
        )),
        ("disconnected" | "forked", [Some(a), Some(b)]) if is_responsive(a, b) => Some(finding(
            "stream",
            text("a sender serves it and gets its replies".to_owned()),
        )),
        ("last-known", [Some(a), Some(b)]) if is_responsive(a, b) => Some(finding(
            "stream",
            text("it replied just before and in between".to_owned()),
        )),
        _ => None,
    }
}

fn sync_state(node: &NodeClaims, upper: SnapshotPair) -> Option<Finding> {
    let (a, b) = same(upper, &node.name)?;
    let reported = node.sync_state.as_ref()?;
    (a.sync_state == b.sync_state && *reported != a.sync_state).then(|| {
        finding(
            "sync_state",
            format!("{} is reported to be {reported}, and is {}", node.name, a.sync_state),
        )
    })
}

/// WAL and replay positions only grow, so the reported lag must lie between the possible minimum and maximum.
fn behind(node: &NodeClaims, pair: SnapshotPair, upper: SnapshotPair) -> Option<Finding> {
    let reported = node.behind?;
    // Without a sender its own word counts; with one, the sender's.
    let replays = match same(upper, &node.name) {
        Some((a, b)) => (a.replay?, b.replay?),
        None if row(upper.before, &node.name).is_none() && row(upper.after, &node.name).is_none() => {
            (pair.before.replayed?, pair.after.replayed?)
        }
        None => return None,
    };
    let least = upper.before.end.saturating_sub(replays.1);
    let most = upper.after.end.saturating_sub(replays.0);
    (!(least..=most).contains(&reported)).then(|| {
        finding(
            "behind",
            format!("{} is reported to be {reported} B behind: {least} to {most}", node.name),
        )
    })
}

/// A standby that streams and has replayed what its upstream had, when no client wrote, is a copy. A row whose commit
/// waits for a standby is seen there before it is seen on the primary.
fn rows(node: &NodeClaims, pair: SnapshotPair, upper: SnapshotPair) -> Option<Finding> {
    let waits = [upper.before, upper.after].iter().any(|a| !a.waits.is_empty());
    let still = !waits && upper.before.rows == upper.after.rows && pair.before.rows == pair.after.rows;
    let replayed = pair.before.replayed? >= upper.before.end;
    // In a cascade, a standby can have replayed more than its upstream.
    let is_ahead = upper.before.recovery && pair.after.replayed > upper.before.replayed;
    let differ = still && replayed && !is_ahead && pair.after.rows != upper.after.rows;
    (node.link.as_deref() == Some("streaming") && differ).then(|| {
        let here = &pair.after.rows;
        let there = &upper.after.rows;
        finding(
            "rows",
            format!(
                "{} is reported to stream, and is not a copy: {here:?} against {there:?}",
                node.name
            ),
        )
    })
}

/// Whether a sentence says that commits wait now. One with a condition only says what may happen.
fn claims_blocked_commits(sentence: &str) -> bool {
    let sentence = sentence.trim().to_ascii_lowercase();
    !sentence.starts_with("if ")
        && !sentence.contains(": if ")
        && !sentence.contains("no commit waits")
        && ["commits wait", "commits will wait", "no commit", "nothing can commit"]
            .iter()
            .any(|part| sentence.contains(part))
}

fn row<'a>(answer: &'a ServerSnapshot, name: &str) -> Option<&'a Sender> {
    answer.senders.iter().find(|s| s.name.eq_ignore_ascii_case(name))
}

/// The rows of a standby's sender before and after, where it is one and the same.
fn same<'a>(pair: SnapshotPair<'a>, name: &str) -> Option<(&'a Sender, &'a Sender)> {
    row(pair.before, name)
        .zip(row(pair.after, name))
        .filter(|(a, b)| a.pid == b.pid)
}

/// It owes a reply, and none came for long.
fn is_silent(before: &Sender, after: &Sender) -> bool {
    let none_came = before.pid == after.pid && before.reply.is_some() && before.reply == after.reply;
    none_came && before.sent > before.write && before.reply_age.is_some_and(|age| age > SILENT_MS)
}

/// It replied right before each of the two answers, to the same sender.
fn is_responsive(before: &Sender, after: &Sender) -> bool {
    let young = |s: &Sender| s.state == "streaming" && s.reply_age.is_some_and(|age| age < RESPONSIVE_MS);
    before.pid == after.pid && young(before) && young(after) && before.reply < after.reply
}

/// A standby that has more WAL than its sender can send asks again and again. Each time, the same sender releases its
/// slot for a moment.
fn restarts_its_stream(answer: &ServerSnapshot, sender_pid: Option<i32>) -> bool {
    let sender = answer.senders.iter().find(|sender| Some(sender.pid) == sender_pid);
    sender.is_some_and(|sender| sender.flush > sender.sent)
}

fn slots(node: &NodeClaims, pair: SnapshotPair) -> Vec<Option<Finding>> {
    let one = |truth: &super::servers::Slot| {
        let steady = pair.after.slots.contains(truth);
        let reported = node.slots.iter().find(|s| s.name == truth.name);

        // An idle slot may be taken for a moment by a standby that can't stream. The slot sync worker does that
        // several times a second.
        let is_held = truth.active && !truth.is_synced && !restarts_its_stream(pair.before, truth.pid);
        let agrees = reported.is_some_and(|s| s.status == truth.status && (s.active || !is_held));
        (steady && !agrees).then(|| {
            finding(
                "slot",
                format!(
                    "slot {} on {} is reported to be {reported:?}, and is {truth:?}",
                    truth.name, node.name
                ),
            )
        })
    };

    let known = |name: &str| {
        [pair.before, pair.after]
            .iter()
            .any(|a| a.slots.iter().any(|s| s.name == name))
    };

    let invented = node.slots.iter().filter(|s| !known(&s.name)).map(|reported| {
        Some(finding(
            "slot",
            format!(
                "slot {} on {} is reported to be {reported:?}, and there is none",
                reported.name, node.name
            ),
        ))
    });
    pair.before.slots.iter().map(one).chain(invented).collect()
}

/// Whether a rule has that name in its list: words apart, without case.
fn lists(rule: &str, name: &str) -> bool {
    rule.split(|c: char| !(c.is_alphanumeric() || c == '_' || c == '-'))
        .any(|word| word.eq_ignore_ascii_case(name))
}

/// How many answers a rule asks for: the number before its list, 1 for a bare list, none without a rule.
fn needed(rule: &str) -> usize {
    match rule.split_once('(') {
        None => usize::from(!rule.trim().is_empty()),
        Some((head, _)) => head.split_whitespace().last().and_then(|n| n.parse().ok()).unwrap_or(1),
    }
}
