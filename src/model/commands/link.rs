//! Links and their faults. `start` records a fault at once, so that the next command adds to it; each action carries all faults.

use crate::model::basics::text::one_or;
use crate::model::basics::units::{self, TIMES};
use crate::model::commands::act::Act;
use crate::model::commands::checks::exists;
use crate::model::commands::facts::{Facts, NodeScope, Reach};
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::commands::{Command, Origin};
use crate::model::lab::journal::Tone;
use crate::model::network::links::{self, End, Harm, Lane, Which};
use crate::model::nodes::sample::NodeState;
use crate::model::{Model, ModelMut, Node, NodeName};

/// A command about links.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in the table")]
pub enum LinkCommand {
    Harm(Harm, Which),
    Heal(Which),
    /// Heals every fault, those of nodes too.
    HealAll,
}

use LinkCommand as C;

/// A connection that lives shorter can do nothing, and each costs its server a process.
const SHORTEST_LIFE_US: u64 = 100_000;

spellings! {
    LinkCommand;
    "cut" "A B | A -> B | 'A... | B...'" "cut links silently: both ways, one way, or between two sets of nodes; an end is a node or client" by (|a| harm(Harm::Cut, a)):
    "isolate" "A" "cut every link of a node, its clients' too":
        [(end..)] => Harm(Harm::Cut, Which::Of(end));
    "refuse" "A B | A -> B" "refuse connections: open ones are reset, new ones as they come" by (|a| harm(Harm::Refuse, a)):
    "slow" "A B TIME [±TIME] | A -> B TIME [±TIME]" "delay every byte by TIME each way, with optional jitter (80ms ±10ms)" by slow:
    "throttle" "A B RATE | A -> B RATE" "limit bandwidth to RATE in each direction (1MB/s)" by throttle:
    "expire" "A B TIME | A -> B TIME" "reset each connection TIME after it was opened, as some firewalls do (30s)" by expire:
    "heal" "[A | A B | A -> B]" "heal the faults of a node's links, of one link, or all faults":
        [] => HealAll;
        [(which..)] => Heal(which);
    display {
        Self::Harm(harm @ (Harm::Cut | Harm::Refuse), which) => ("{} {which}", harm.verb()),
        Self::Harm(harm, which) => ("{} {which} {}", harm.verb(), harm.amount()),
    }
}

impl C {
    pub(super) fn facts(&self) -> Facts {
        let about = |which: &Which| {
            let nodes: Vec<&NodeName> = which.ends().into_iter().filter_map(links::End::node).collect();
            Facts { crosses: true, ..Facts::about(&nodes) }
        };
        match self {
            Self::Harm(_, which) => about(which),
            Self::Heal(which) => Facts { shows_on: NodeScope::Everybody, ..about(which) },
            Self::HealAll => Facts { reach: Reach::EachGroup, shows_on: NodeScope::Everybody, ..Facts::default() },
        }
    }
}

impl Command {
    /// The fault that it adds, and the links.
    pub fn harm(&self) -> Option<(Harm, &Which)> {
        if let Self::Link(C::Harm(harm, which)) = self { Some((*harm, which)) } else { None }
    }
}

/// A single end would mean all its links: that is `isolate`.
fn harm(harm: Harm, a: &str) -> Option<C> {
    let which = a.parse().ok().filter(|which| !matches!(which, Which::Of(_)))?;
    Some(C::Harm(harm, which))
}

/// The links, and from the first digit on the amount: names begin with a letter.
fn split_amount(a: &str) -> Option<(&str, &str)> {
    let figure = |(at, blank): &(usize, &str)| a[at + blank.len()..].starts_with(|c: char| c.is_ascii_digit());
    let (at, _) = a.match_indices(char::is_whitespace).find(figure)?;
    Some(a.split_at(at))
}

fn slow(a: &str) -> Option<C> {
    let (which, time) = split_amount(a)?;
    harm(Harm::Slow(time.trim().parse().ok()?), which)
}

fn expire(a: &str) -> Option<C> {
    let (which, time) = split_amount(a)?;
    harm(Harm::Expire(units::measured(time.trim(), TIMES).filter(|us| SHORTEST_LIFE_US <= *us)?), which)
}

fn throttle(a: &str) -> Option<C> {
    let (which, rate) = split_amount(a)?;
    harm(Harm::Throttle(links::rate(rate.trim())?), which)
}

impl Handler for C {
    fn judge(&self, model: Model) -> Admission {
        match self {
            Self::Harm(harm, which) => harmable(model, *harm, which),
            Self::Heal(which) => healable(model, which),
            Self::HealAll => Ok(()),
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        match self {
            Self::Harm(harm, which) => model.shared.links.harm(pairs(model.view(), which), *harm),
            Self::Heal(which) => model.shared.links.heal(&pairs(model.view(), which)),
            Self::HealAll => {}
        }
        Ok(Begun::Work(Act::Links(model.shared.links.clone())))
    }

    /// Only creating a client relay can fail, so only client faults are rolled back.
    fn fail(&self, model: &mut ModelMut) {
        if let Self::Harm(..) = self {
            model.shared.links.spare_clients();
        }
    }

    fn tell(&self, model: Model, _: &Ended<'_>) -> (Tone, String) {
        match self {
            Self::Harm(harm, which) if !model.has_link(which) => (Tone::Warn, describe_future_fault(*harm, which)),
            Self::Harm(harm, which) => (Tone::Warn, describe_fault(model, *harm, which)),
            Self::Heal(which) => (Tone::Good, format!("{} works again", which.in_words())),
            Self::HealAll => (Tone::Good, "every link works again".to_owned()),
        }
    }
}

/// Each direction of these links.
fn pairs(model: Model, which: &Which) -> Vec<(End, End)> {
    which.pairs(model.linked().into_iter())
}

fn harmable(model: Model, harm: Harm, which: &Which) -> Admission {
    check_ends(model, which)?;
    let is_between_nodes = which.is_between_nodes(model.linked().into_iter());
    if let Some(why) = model.shared.platform.direct_links.as_ref().filter(|_| is_between_nodes) {
        return Err(format!("links between nodes can't be faulted here, they are direct: {why}"));
    }
    if let (Harm::Refuse, Which::Toward(a, b)) = (harm, which)
        && model.connects(b, a)
    {
        return Err(format!("{a} opens no connection to {b}; {b} connects to {a}: `refuse {b} -> {a}`"));
    }
    if pairs(model, which).iter().all(|(a, b)| model.shared.links.lane(a, b).has(harm)) {
        return Err(format!("{} is already {}", which.in_words(), harm.word()));
    }
    Ok(())
}

/// All ends exist, and no link leads back to its own end.
fn check_ends(model: Model, which: &Which) -> Admission {
    for end in which.ends() {
        let Some(node) = end.node().filter(|node| !model.linked().contains(node)) else { continue };
        exists(model, node)?;
    }
    match pairs(model, which).iter().find(|(a, b)| a == b) {
        Some((a, _)) => Err(format!("{a} has no link to itself")),
        None => Ok(()),
    }
}

fn healable(model: Model, which: &Which) -> Admission {
    check_ends(model, which)?;
    if pairs(model, which).iter().any(|(a, b)| model.shared.links.lane(a, b) != Lane::default()) {
        return Ok(());
    }
    let frozen = |n: &&Node| n.is_frozen();
    let alone = if let Which::Of(end) = which { Some(end) } else { None };
    let hint = alone.and_then(|end| model.node(end.node()?)).filter(frozen);
    let hint = hint.map_or(String::new(), |n| format!("; {0} is frozen: `thaw {0}`", n.name));
    let what = alone.map_or_else(|| which.in_words(), |end| format!("any link of {end}"));
    Err(format!("nothing is wrong with {what}{hint}"))
}

fn describe_fault(model: Model, harm: Harm, which: &Which) -> String {
    let (what, amount, when) = (which.in_words(), harm.amount(), once_healed(model, which));
    match (harm, which) {
        (Harm::Cut, Which::Of(end)) => format!("{end} is isolated: {what} is cut, silently; no node is notified"),
        (Harm::Cut, Which::Toward(a, b)) if model.shared.links.lane(b, a).cut => {
            format!("{what} is cut, silently: neither side is notified")
        }
        (Harm::Cut, Which::Toward(a, b)) if [a, b].iter().all(|end| can_receive(model, end)) => {
            format!("{what} is cut, silently: {b} hears nothing from {a}, and {a} still hears {b}")
        }
        (Harm::Cut, Which::Toward(a, b)) => format!("{what} is cut, silently: {b} hears nothing from {a}"),
        (Harm::Cut, _) => format!("{what} is cut, silently: neither side is notified"),
        (Harm::Refuse, _) => format!("connections are refused on {what}{}", describe_resets(model, which)),
        (Harm::Slow(slow), Which::Toward(..)) => format!("everything on {what} comes {slow} later{when}"),
        (Harm::Slow(slow), _) => format!("everything on {what} comes {slow} later, each way{when}"),
        (Harm::Expire(_), _) => format!("each connection on {what} is reset {amount} after it was opened{when}"),
        (Harm::Throttle(_), _) => format!("{what} is limited to {amount}{when}"),
    }
}

/// The links that exist among these, each once, beginning with the end that connects.
fn links(model: Model, which: &Which) -> Vec<(End, End)> {
    let mut found: Vec<(End, End)> = Vec::new();
    for (a, b) in pairs(model, which) {
        let link = if model.connects(&a, &b) { (a, b) } else { (b, a) };
        if model.connects(&link.0, &link.1) && !found.contains(&link) {
            found.push(link);
        }
    }
    found
}

fn listed(links: &[&(End, End)]) -> String {
    links.iter().map(|(from, to)| format!("{to}–{from}")).collect::<Vec<_>>().join(", ")
}

/// When a delay or limit will show, if some of the links are cut.
fn once_healed(model: Model, which: &Which) -> String {
    let all = links(model, which);
    let cut: Vec<&(End, End)> = all.iter().filter(|(a, b)| model.shared.links.is_cut(a, b)).collect();
    match cut.len() {
        0 => String::new(),
        n if n == all.len() => ", once the cut is healed".to_owned(),
        _ => format!(", on {} once the cut is healed", listed(&cut)),
    }
}

/// What happens to open connections that are refused from now on, and which nodes notice: cut links and frozen nodes differ.
fn describe_resets(model: Model, which: &Which) -> String {
    let all = links(model, which);
    // The nodes at these links for which the predicate holds.
    let named = |so: &dyn Fn(&End) -> bool, links: &[&(End, End)]| {
        let among = |end: &End| so(end) && links.iter().any(|(a, b)| a == end || b == end);
        let ends = model.names().map(|n| End::Node(n.clone())).filter(among);
        ends.map(|end| end.to_string()).collect::<Vec<_>>()
    };
    let (gone, there): (Vec<_>, Vec<_>) = all.iter().partition(|(a, b)| is_down(model, a) || is_down(model, b));
    let (cut, open): (Vec<_>, Vec<_>) = there.into_iter().partition(|(a, b)| model.shared.links.is_cut(a, b));
    match (open.is_empty(), cut.is_empty()) {
        (true, true) => {
            let down = named(&|end: &End| is_down(model, end), &gone);
            let are = one_or(down.len() as u64, "is", "are");
            return format!(": {} {are} down, so none is open", down.join(" and "));
        }
        (true, false) => return "; behind the cut the reset arrives only once it is healed".to_owned(),
        (false, _) => {}
    }
    let deaf = named(&|end: &End| is_frozen(model, end), &open);
    let mut text = match deaf.as_slice() {
        [] => ": open ones are reset, so both sides know at once".to_owned(),
        [one] => format!(": open ones are reset; {one} is frozen and learns of it later"),
        several => format!(": open ones are reset; {} are frozen and learn of it later", several.join(" and ")),
    };
    if !cut.is_empty() {
        text += &format!("; behind the cut ({}) the reset arrives only once it is healed", listed(&cut));
    }
    text
}

/// Neither end connects to the other now. The fault stays with the pair, and waits for its first connection.
fn describe_future_fault(harm: Harm, which: &Which) -> String {
    let what = which.in_words();
    let fault = match harm {
        Harm::Cut => "cut".to_owned(),
        Harm::Refuse => "refused".to_owned(),
        Harm::Slow(slow) => format!("slowed by {slow}"),
        Harm::Throttle(_) => format!("limited to {}", harm.amount()),
        Harm::Expire(_) => format!("reset after {}", harm.amount()),
    };
    format!("{what} has no connection now; once it has one, it is {fault}")
}

fn is_frozen(model: Model, end: &End) -> bool {
    end.node().and_then(|n| model.node(n)).is_some_and(Node::is_frozen)
}

fn is_down(model: Model, end: &End) -> bool {
    end.node().and_then(|n| model.node(n)).is_some_and(|n| matches!(n.state, NodeState::Exited(_) | NodeState::Created))
}

fn can_receive(model: Model, end: &End) -> bool {
    end.node().is_none_or(|n| model.node(n).is_some_and(Node::runs))
}
