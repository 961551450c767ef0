//! The commands that a walk draws from. Every verb of the lab is either here, or excluded with a reason.

use std::collections::BTreeSet;

use replab_cluster::command::{Command, all_command_specs};
use replab_data::rng::SeededRng;
use replab_lab::{Lab, LabModel};

/// Each command with its weight. `{p}` is the primary, `{s}` another node, `{a}` and `{b}` are any two nodes, `{g}` and
/// `{h}` two groups, and `{q}` is the primary of `{h}`. A command that the lab refuses is drawn again.
const DRAWN: &[(u64, &str)] = &[
    (14, "sync {rule}"),
    (2, "sync off"),
    (1, "cancel"),
    (1, "terminate"),
    (6, "kill {p}"),
    (5, "kill {a}"),
    (4, "stop {a}"),
    (12, "start {a}"),
    (5, "restart {a}"),
    (4, "freeze {a}"),
    (8, "thaw {a}"),
    (3, "replay pause {s}"),
    (3, "replay resume {s}"),
    (5, "promote {s}"),
    (10, "switchover {s}"),
    (20, "failover"),
    (8, "failover allow-loss"),
    (2, "auto-failover on"),
    (1, "auto-failover on no-fence"),
    (1, "auto-failover on allow-loss"),
    (1, "auto-failover off"),
    (12, "fence {a}"),
    (5, "follow {s} {a}"),
    (2, "follow all {a}"),
    (10, "rejoin {s}"),
    (2, "rejoin {s} rebuild"),
    (2, "add {new}"),
    (1, "add {new} from {s}"),
    (3, "remove {s}"),
    (3, "cut {a} {b}"),
    (1, "cut {a} -> {b}"),
    (1, "cut client {p}"),
    (2, "cut {p} {q}"),
    (2, "cut {a} etcd"),
    (2, "isolate {a}"),
    (1, "refuse {a} {b}"),
    (2, "slow {a} {b} 80ms"),
    (1, "throttle {a} {b} 8MB/s"),
    (1, "expire {a} {b} 30s"),
    (3, "heal"),
    (1, "heal {a}"),
    (1, "commit local"),
    (1, "commit remote_apply"),
    (1, "commit on"),
    (1, "clients 2"),
    (1, "rate 50"),
    (1, "pause"),
    (2, "resume"),
    (1, "write 20"),
    (1, "readers 2"),
    (1, "target {a}"),
    (1, "target primary"),
    (1, "heartbeat off"),
    (1, "heartbeat on"),
    (1, "set wal_sender_timeout 5s"),
    (1, "verify"),
    (1, "why"),
    (1, "trace"),
    (3, "archive switch"),
    (2, "archive fail"),
    (2, "archive lose"),
    (2, "archive fetch {s}"),
    (2, "backup"),
    (1, "restore-point mark"),
    (2, "restore {new}"),
    (2, "reconnect"),
    (2, "conflict insert-insert {g} {h}"),
    (1, "conflict update-update {g} {h}"),
    (1, "diff {g} {h}"),
    (1, "resolve {g} {h} keep {g}"),
    (2, "skip {g} {h}"),
    (1, "conflict-policy last-writer"),
    (1, "disable-on-error on"),
    (2, "patroni kill {a}"),
    (1, "patroni freeze {a}"),
    (4, "patroni start {a}"),
    (1, "patroni pause"),
    (2, "patroni resume"),
    (2, "postgres kill {a}"),
    (1, "postgres freeze {a}"),
    (1, "etcd kill 1"),
    (1, "etcd freeze 1"),
    (4, "etcd start 1"),
    (1, "watchdog on"),
    (20, "lease skip"),
];

/// The other verbs, and why a walk doesn't draw them.
const EXCLUDED: &[(&str, &str)] = &[
    (
        "sql shell file ddl",
        "they run arbitrary text, which no lab command can undo",
    ),
    ("raise", "only a setting that was changed by hand makes it necessary"),
    ("discard", "it gives up the rows that the walks look for in the dumps"),
    ("files watch count", "they only read"),
    ("reset", "it discards everything that the after-check compares"),
    ("join leave", "they change which servers are meant to get a row"),
    (
        "mix contend",
        "they cause a stream of conflicts, which oracle/mesh.rs covers",
    ),
    (
        "compare rehearse exam",
        "each is a long experiment that needs a healthy cluster",
    ),
    (
        "region distance",
        "they combine the node and link faults that are drawn",
    ),
];

/// A random command for the lab as it is now; None if the lab has nothing to fill one of its holes with.
pub fn draw(lab: &Lab, rng: &mut SeededRng) -> Option<Command> {
    let weighted: Vec<&str> = DRAWN
        .iter()
        .flat_map(|(weight, text)| (0..*weight).map(|_| *text))
        .collect();
    fill(rng.pick(&weighted)?, lab, rng)
}

/// Fills the holes of a command like those of [`DRAWN`].
pub fn fill(text: &str, lab: &Lab, rng: &mut SeededRng) -> Option<Command> {
    fill_all(text, lab, rng)?.pop()
}

/// The same for commands with semicolons between them. `{r}` is the region of `{a}`.
pub fn fill_all(text: &str, lab: &Lab, rng: &mut SeededRng) -> Option<Vec<Command>> {
    let mut text = text.to_owned();
    let number = rng.below(lab.group_count() as u64) as usize;
    let group = lab.group_at(number);
    let other_group = lab.group_at((number + 1) % lab.group_count());
    let nodes: Vec<_> = group.node_names().collect();
    let others: Vec<_> = group
        .node_names()
        .filter(|name| group.primary.as_ref() != Some(name))
        .collect();
    let pair = rng.sample(&nodes, 2.min(nodes.len()));
    let mut new_names = ["n1", "n2"].into_iter().map(|name| name.parse().unwrap());
    let new = new_names.find(|name| lab.group_index_of_node(name).is_none());

    for (hole, name) in [
        ("{p}", group.primary.as_ref()),
        ("{s}", rng.pick(&others).copied()),
        ("{a}", pair.first().copied()),
        ("{b}", pair.get(1).copied()),
        ("{g}", group.group_name.as_ref()),
        ("{h}", other_group.group_name.as_ref()),
        ("{q}", other_group.primary.as_ref()),
        ("{new}", new.as_ref()),
        ("{r}", pair.first().and_then(|node| lab.shared.regions.region(node))),
    ] {
        if text.contains(hole) {
            text = text.replace(hole, name?.as_str());
        }
    }

    let text = text.replace("{rule}", &draw_rule(group, rng));
    let parse = |text: &str| Some(text.parse::<Command>().ok()?.for_group(group.group_name.as_ref()));
    text.split("; ").map(parse).collect()
}

/// Mostly a rule that lists some standbys. Sometimes it lists `*`, or the primary too.
pub fn draw_rule(group: LabModel, rng: &mut SeededRng) -> String {
    let lists_primary = rng.chance(15) || group.nodes.len() == 1;
    let listable = group
        .node_names()
        .filter(|name| lists_primary || group.primary.as_ref() != Some(name));
    let names: Vec<String> = listable.map(ToString::to_string).collect();

    let length = rng.between(1, names.len() as u64);
    let required = rng.between(1, length.min(2));
    let kind = if rng.chance(50) { "first" } else { "any" };
    let list = if rng.chance(10) {
        "*".to_owned()
    } else {
        rng.sample(&names, length as usize).join(", ")
    };
    format!("{kind} {required} ({list})")
}

#[lab_test(ci)]
fn every_verb_is_drawn_or_excluded() {
    let drawn: BTreeSet<&str> = DRAWN.iter().filter_map(|(_, text)| text.split(' ').next()).collect();
    let excluded: BTreeSet<&str> = EXCLUDED.iter().flat_map(|(verbs, _)| verbs.split(' ')).collect();
    assert!(drawn.is_disjoint(&excluded));
    assert_eq!(&drawn | &excluded, all_command_specs().map(|spec| spec.verb).collect());

    for (_, text) in DRAWN {
        let text = text.replace("{rule}", "off").replace(['{', '}'], "");
        assert!(text.parse::<Command>().is_ok(), "{text}");
    }
}
