//! The kinds of faults, one row each, as lab commands. `admit` decides whether the lab accepts a command when it is due.

use super::dice::Dice;
use super::{Act, Cast, command};
use crate::model::NodeName;

#[derive(Debug)]
pub struct Kind {
    /// Its name, for `--faults`.
    pub name: &'static str,
    /// Its description in `--help`.
    pub help: &'static str,
    /// Whether it may change the primary: a round has at most one such kind, because a durability guarantee covers the loss of one primary.
    pub moves: bool,
    /// Its commands for one round.
    pub(super) plan: fn(&mut Dice, &Cast) -> Vec<Act>,
}

macro_rules! kinds {
    ($($name:literal $moves:literal $help:literal => $plan:expr;)*) => {
        pub const KINDS: &[Kind] = &[$(Kind { name: $name, help: $help, moves: $moves, plan: $plan }),*];
    };
}

kinds! {
    "kill" false "SIGKILL of a standby, sometimes of the primary" => |d, c| vec![now(format!("kill {}", any_node(d, c, 30)))];
    "stop" false "a clean shutdown of a standby" => |d, c| vec![now(format!("stop {}", standby(d, c)))];
    "freeze" false "a standby is frozen, sometimes the primary" => |d, c| vec![now(format!("freeze {}", any_node(d, c, 30)))];
    "replay" false "replay is paused on a standby" => |d, c| vec![now(format!("replay pause {}", standby(d, c)))];
    "cut" false "a link is cut: in both directions, in one, from the clients, or between the primary and several standbys" => cut;
    "isolate" false "a node, or the clients, are cut off from everything else" => |d, c| vec![now(format!("isolate {}", any_node_or_clients(d, c)))];
    "refuse" false "connections to the primary are refused" => |d, c| vec![now(format!("refuse {} {}", peer_of_primary(d, c), c.primary))];
    "slow" false "a link is slow, with jitter" => slow;
    "throttle" false "a link's bandwidth is limited" => |d, c| vec![now(format!("throttle {} {} {}kB/s", c.primary, peer_of_primary(d, c), 64 << d.below(4)))];
    "release" false "commits that wait for a standby are cancelled, or their sessions terminated" => |d, _| vec![now((if d.chance(60) { "cancel" } else { "terminate" }).to_owned())];
    "failover" true "the primary is killed, frozen or cut off, and replaced by an election" => failover;
    "switchover" true "a planned switchover to a standby" => |d, c| vec![soon(format!("switchover {}", standby(d, c)), 0, 1_000)];
    "auto" true "automatic failover is enabled, and the primary is killed, frozen or cut off" => auto;
}

impl Kind {
    pub fn named(name: &str) -> Option<&'static Self> {
        KINDS.iter().find(|k| k.name == name)
    }

    /// Whether it affects only links.
    pub fn faults_links(&self) -> bool {
        matches!(self.name, "cut" | "isolate" | "refuse" | "slow" | "throttle")
    }

    /// Whether it may freeze a node.
    pub fn freezes(&self) -> bool {
        matches!(self.name, "freeze" | "failover" | "auto")
    }
}

fn now(text: String) -> Act {
    soon(text, 0, 0)
}

/// A command after a pause; it is retried for `patience_ms` while the lab refuses it.
fn soon(text: String, after_ms: u64, patience_ms: u64) -> Act {
    Act { after_ms, patience_ms, command: command(&text) }
}

fn standby<'a>(dice: &mut Dice, cast: &'a Cast) -> &'a str {
    dice.pick(&cast.standbys).unwrap_or(&cast.primary).as_str()
}

/// The primary with a probability of `percent` in 100, else a standby.
fn any_node<'a>(dice: &mut Dice, cast: &'a Cast, percent: u64) -> &'a str {
    if dice.chance(percent) { cast.primary.as_str() } else { standby(dice, cast) }
}

fn any_node_or_clients<'a>(dice: &mut Dice, cast: &'a Cast) -> &'a str {
    if dice.chance(15) { "client" } else { any_node(dice, cast, 30) }
}

fn peer_of_primary<'a>(dice: &mut Dice, cast: &'a Cast) -> &'a str {
    if dice.chance(20) { "client" } else { standby(dice, cast) }
}

fn cut(dice: &mut Dice, cast: &Cast) -> Vec<Act> {
    let (p, other) = (&cast.primary, peer_of_primary(dice, cast).to_owned());
    vec![now(match dice.below(5) {
        0 => format!("cut {p} -> {other}"),
        1 => format!("cut {other} -> {p}"),
        2 => format!("cut {p} | {}", several(dice, cast)),
        _ => format!("cut {p} {other}"),
    })]
}

fn several(dice: &mut Dice, cast: &Cast) -> String {
    let count = dice.between(2, cast.standbys.len().max(2) as u64) as usize;
    spaced(&dice.some(&cast.standbys, count))
}

fn spaced(names: &[NodeName]) -> String {
    names.iter().map(NodeName::as_str).collect::<Vec<_>>().join(" ")
}

fn slow(dice: &mut Dice, cast: &Cast) -> Vec<Act> {
    let delay = 10 * dice.between(1, 15);
    let jitter = dice.below(delay / 2 + 1);
    let jitter = if jitter > 0 { format!(" ±{jitter}ms") } else { String::new() };
    vec![now(format!("slow {} {} {delay}ms{jitter}", cast.primary, peer_of_primary(dice, cast)))]
}

fn primary_fault(dice: &mut Dice, cast: &Cast) -> String {
    match dice.below(5) {
        0 => format!("freeze {}", cast.primary),
        1 => format!("isolate {}", cast.primary),
        2 => format!("cut {} | {}", cast.primary, spaced(&cast.standbys)),
        _ => format!("kill {}", cast.primary),
    }
}

fn failover(dice: &mut Dice, cast: &Cast) -> Vec<Act> {
    vec![now(primary_fault(dice, cast)), soon("failover".to_owned(), dice.between(0, 900), 2_000)]
}

fn auto(dice: &mut Dice, cast: &Cast) -> Vec<Act> {
    let timeout = dice.pick(&["300ms", "500ms", "1s"]).copied().unwrap_or("1s");
    let watch = now(format!("auto-failover on timeout {timeout}"));
    // The detector must have seen the primary healthy once.
    vec![watch, soon(primary_fault(dice, cast), dice.between(400, 900), 0)]
}
