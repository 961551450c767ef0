//! Links and their faults. `start` records a fault at once, so that the next command adds to it; each action carries
//! all faults.

use replab_cluster::command::{CommandOrigin, LinkCommand};
use replab_cluster::{Model, ModelMut, Node};
use replab_data::action::Action;
use replab_data::network::links::{DirectionFaults, LinkEnd, LinkFaultKind, LinkSelector};
use replab_data::nodes::sample::NodeState;
use replab_data::text::singular_or_plural;
use replab_data::tone::Tone;

use crate::commands::checks::require_node;
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for LinkCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        match self {
            Self::Inject(kind, which) => validate_inject(model, *kind, which),
            Self::Heal(which) => validate_heal(model, which),
            Self::HealAll => Ok(()),
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        match self {
            Self::Inject(kind, which) => model
                .shared
                .links
                .inject(selected_directions(model.view(), which), *kind),
            Self::Heal(which) => model.shared.links.heal(&selected_directions(model.view(), which)),
            Self::HealAll => {}
        }
        Ok(Started::Work(Action::Links(model.shared.links.clone())))
    }

    /// Only creating a client relay can fail, so only client faults are rolled back.
    fn on_failure(&self, model: &mut ModelMut) {
        if let Self::Inject(..) = self {
            model.shared.links.heal_clients();
        }
    }

    fn describe_completion(&self, model: Model, _: &Completed<'_>) -> (Tone, String) {
        match self {
            Self::Inject(kind, which) if !model.has_link(which) => {
                (Tone::Warn, describe_fault_on_unused_link(*kind, which))
            }
            Self::Inject(kind, which) => (Tone::Warn, describe_effect(model, *kind, which)),
            Self::Heal(which) => (Tone::Good, format!("{} is working again", which.describe())),
            Self::HealAll => (Tone::Good, "every link is working again".to_owned()),
        }
    }
}

/// Each direction of these links.
fn selected_directions(model: Model, which: &LinkSelector) -> Vec<(LinkEnd, LinkEnd)> {
    which.directed_pairs(model.linked_nodes().into_iter())
}

fn validate_inject(model: Model, kind: LinkFaultKind, which: &LinkSelector) -> ValidationResult {
    validate_link_ends(model, which)?;
    let is_between_nodes = which.includes_node_to_node_link(model.linked_nodes().into_iter());
    if is_between_nodes && let Some(why) = &model.shared.platform.direct_links {
        return Err(format!(
            "links between nodes can't be faulted here because they are direct: {why}"
        ));
    }

    if kind == LinkFaultKind::Refuse
        && let LinkSelector::Toward(a, b) = which
        && model.would_connect_to(b, a)
    {
        return Err(format!(
            "{a} doesn't connect to {b}; {b} connects to {a}: `refuse {b} -> {a}`"
        ));
    }

    if selected_directions(model, which)
        .iter()
        .all(|(a, b)| model.shared.links.direction_faults(a, b).has(kind))
    {
        return Err(format!("{} is already {}", which.describe(), kind.badge_text()));
    }
    Ok(())
}

/// Checks that all ends exist, and that no link leads back to its own end.
fn validate_link_ends(model: Model, which: &LinkSelector) -> ValidationResult {
    for end in which.named_ends() {
        if let Some(node) = end.node()
            && !model.linked_nodes().contains(&node)
        {
            require_node(model, node)?;
        }
    }

    match selected_directions(model, which).iter().find(|(a, b)| a == b) {
        Some((a, _)) => Err(format!("{a} has no link to itself")),
        None => Ok(()),
    }
}

fn validate_heal(model: Model, which: &LinkSelector) -> ValidationResult {
    validate_link_ends(model, which)?;
    if selected_directions(model, which)
        .iter()
        .any(|(a, b)| model.shared.links.direction_faults(a, b) != DirectionFaults::default())
    {
        return Ok(());
    }

    let LinkSelector::Of(end) = which else {
        return Err(format!("nothing is wrong with {}", which.describe()));
    };
    let hint = match end.node() {
        Some(name) if is_frozen(model, end) => format!("; {name} is frozen: `thaw {name}`"),
        _ => String::new(),
    };
    Err(format!("nothing is wrong with any link of {end}{hint}"))
}

/// Describes a fault, and warns about those of its links that don't pass through a relay.
fn describe_effect(model: Model, kind: LinkFaultKind, which: &LinkSelector) -> String {
    let links = existing_links(model, which);
    let mut exceptions = Vec::new();
    for (from, to) in &links {
        if let Some((from, to)) = from.node().zip(to.node())
            && model.connects_directly(from, to)
        {
            let why = model.describe_direct_connection(from, to);
            exceptions.push(format!("this has no effect on {to}–{from}, because {why}"));
        }
    }

    let mut parts = Vec::new();
    if exceptions.len() < links.len() {
        parts.push(describe_fault(model, kind, which));
    }
    parts.extend(exceptions);
    parts.join(". However, ")
}

fn describe_fault(model: Model, kind: LinkFaultKind, which: &LinkSelector) -> String {
    let what = which.describe();
    let amount = kind.format_amount();
    let when = describe_deferred_effect(model, which);
    match (kind, which) {
        (LinkFaultKind::Cut, LinkSelector::Of(end)) => {
            format!("{end} is isolated: {what} is cut, silently; no node is notified")
        }
        (LinkFaultKind::Cut, LinkSelector::Toward(a, b)) if model.shared.links.direction_faults(b, a).cut => {
            format!("{what} is cut, silently: neither side is notified")
        }
        (LinkFaultKind::Cut, LinkSelector::Toward(a, b)) if [a, b].iter().all(|end| can_receive(model, end)) => {
            format!("{what} is cut, silently: {b} hears nothing from {a}, and {a} still hears {b}")
        }
        (LinkFaultKind::Cut, LinkSelector::Toward(a, b)) => {
            format!("{what} is cut, silently: {b} hears nothing from {a}")
        }
        (LinkFaultKind::Cut, _) => format!("{what} is cut, silently: neither side is notified"),
        (LinkFaultKind::Refuse, _) => {
            format!(
                "connections are refused on {what}{}",
                describe_connection_resets(model, which)
            )
        }
        (LinkFaultKind::Slow(slow), LinkSelector::Toward(..)) => {
            format!("everything on {what} arrives {slow} later{when}")
        }
        (LinkFaultKind::Slow(slow), _) => format!("everything on {what} arrives {slow} later, each way{when}"),
        (LinkFaultKind::Expire(_), _) => {
            format!("each connection on {what} is reset {amount} after it was opened{when}")
        }
        (LinkFaultKind::Throttle(_), _) => format!("{what} is limited to {amount}{when}"),
    }
}

/// The links that exist among these, each once, beginning with the end that connects.
fn existing_links(model: Model, which: &LinkSelector) -> Vec<(LinkEnd, LinkEnd)> {
    let mut found: Vec<(LinkEnd, LinkEnd)> = Vec::new();
    for (a, b) in selected_directions(model, which) {
        let link = if model.would_connect_to(&a, &b) { (a, b) } else { (b, a) };
        if model.would_connect_to(&link.0, &link.1) && !found.contains(&link) {
            found.push(link);
        }
    }
    found
}

fn format_link_list(links: &[&(LinkEnd, LinkEnd)]) -> String {
    links
        .iter()
        .map(|(from, to)| format!("{to}–{from}"))
        .collect::<Vec<_>>()
        .join(", ")
}

/// When a delay or limit will show, if some of the links are cut.
fn describe_deferred_effect(model: Model, which: &LinkSelector) -> String {
    let all = existing_links(model, which);
    let cut: Vec<&(LinkEnd, LinkEnd)> = all.iter().filter(|(a, b)| model.shared.links.is_cut(a, b)).collect();
    match cut.len() {
        0 => String::new(),
        n if n == all.len() => ", once the cut is healed".to_owned(),
        _ => format!(", on {} once the cut is healed", format_link_list(&cut)),
    }
}

/// Says what happens to the open connections of links that are refused from now on, and which nodes notice. Behind a
/// cut, and on a frozen node, the reset arrives later.
fn describe_connection_resets(model: Model, which: &LinkSelector) -> String {
    let all = existing_links(model, which);
    // The names of the nodes at these links for which the predicate holds.
    let node_names = |predicate: &dyn Fn(&LinkEnd) -> bool, links: &[&(LinkEnd, LinkEnd)]| {
        let is_wanted = |end: &LinkEnd| predicate(end) && links.iter().any(|(a, b)| a == end || b == end);
        let ends = model.node_names().map(|n| LinkEnd::Node(n.clone())).filter(is_wanted);
        ends.map(|end| end.to_string()).collect::<Vec<_>>()
    };
    let (dead, live): (Vec<_>, Vec<_>) = all.iter().partition(|(a, b)| is_down(model, a) || is_down(model, b));
    let (cut, open): (Vec<_>, Vec<_>) = live.into_iter().partition(|(a, b)| model.shared.links.is_cut(a, b));

    if open.is_empty() && cut.is_empty() {
        let down = node_names(&|end: &LinkEnd| is_down(model, end), &dead);
        let are = singular_or_plural(down.len() as u64, "is", "are");
        return format!(": {} {are} down, so none is open", down.join(" and "));
    }
    if open.is_empty() {
        return "; because of the cut the reset arrives only once it is healed".to_owned();
    }

    let frozen = node_names(&|end: &LinkEnd| is_frozen(model, end), &open);
    let mut text = match frozen.as_slice() {
        [] => ": open ones are reset, so both sides know at once".to_owned(),
        [one] => format!(": open ones are reset; {one} is frozen and will find out later"),
        several => format!(
            ": open ones are reset; {} are frozen and will find out later",
            several.join(" and ")
        ),
    };

    if !cut.is_empty() {
        text += &format!(
            "; because of the cut ({}) the reset arrives only once it is healed",
            format_link_list(&cut)
        );
    }
    text
}

/// Describes a fault between two ends of which neither connects to the other now. It applies to their next connection.
fn describe_fault_on_unused_link(kind: LinkFaultKind, which: &LinkSelector) -> String {
    let what = which.describe();
    let fault = match kind {
        LinkFaultKind::Cut => "cut".to_owned(),
        LinkFaultKind::Refuse => "refused".to_owned(),
        LinkFaultKind::Slow(slow) => format!("slowed by {slow}"),
        LinkFaultKind::Throttle(_) => format!("limited to {}", kind.format_amount()),
        LinkFaultKind::Expire(_) => format!("reset after {}", kind.format_amount()),
    };
    format!("{what} has no connection now; its next connection will be {fault}")
}

fn is_frozen(model: Model, end: &LinkEnd) -> bool {
    end.node().and_then(|n| model.node(n)).is_some_and(Node::is_frozen)
}

fn is_down(model: Model, end: &LinkEnd) -> bool {
    end.node()
        .and_then(|n| model.node(n))
        .is_some_and(|n| matches!(n.state, NodeState::Exited(_) | NodeState::Created))
}

fn can_receive(model: Model, end: &LinkEnd) -> bool {
    end.node().is_none_or(|n| model.node(n).is_some_and(Node::is_running))
}
