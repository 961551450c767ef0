//! Turns a file's tree into a topology: nodes with their groups, regions with their distances.

use replab_data::NodeName;
use replab_data::nodes::topology::{Distance, MAX_STANDBYS, NodePlan, RegionName, Subscription, Topology};
use replab_data::patroni::PatroniPlan;

use crate::table::{self, Span, SpannedText, TomlTable};
use crate::tree::FileReader;

/// A primary and sixteen standbys.
const NODES_MAX: usize = 17;
/// The longest round trip in milliseconds: by satellite it takes 600.
const ROUND_TRIP_MAX: u64 = 2_000;

/// The cluster of a lesson, without its settings.
pub(crate) fn read_topology(reader: &mut FileReader<'_>, file: &TomlTable<'_>) -> Topology {
    let Some(cluster) = file.table("cluster") else {
        return Topology::primary_with_standbys(2);
    };

    if cluster.flag("patroni") {
        return Topology::under_patroni(read_patroni_plan(reader, &cluster));
    }
    if let Some(key) = ["etcd", "haproxy"].iter().find_map(|field| cluster.key_span(field)) {
        reader.error(key, "this needs patroni = true");
    }

    let mut shapes = ["node", "masters", "standbys"]
        .into_iter()
        .filter(|field| cluster.has(field));
    if let (Some(first), Some(second)) = (shapes.next(), shapes.next()) {
        let spelled = |field| {
            if field == "node" {
                "[[cluster.node]]".to_owned()
            } else {
                format!("{field} = N")
            }
        };
        let why = format!("use either {} or {}, not both", spelled(second), spelled(first));
        reader.error(cluster.key_span(second).unwrap_or(0..0), why);
    }
    if !cluster.has("masters")
        && let Some(key) = cluster.key_span("standbys_each")
    {
        reader.error(key, "this needs masters = N; with one primary, write standbys = N");
    }
    if !cluster.has("node")
        && let Some(key) = ["clients", "distance", "subscription"]
            .iter()
            .find_map(|field| cluster.key_span(field))
    {
        reader.error(
            key,
            "regions and groups belong to nodes: [[cluster.node]] with region = \"eu\" or group = \"a\"",
        );
    }

    // A number that is out of range was reported by `check_shape`.
    let topology = match (cluster.number("masters"), cluster.number("standbys")) {
        (Some(masters), _) => {
            let standbys_each = cluster.number("standbys_each").unwrap_or(0).min(3);
            Topology::with_primaries(masters.clamp(2, 4) as usize, standbys_each as usize)
        }
        (None, None) if cluster.has("node") => read_explicit_topology(reader, &cluster),
        (None, standbys) => Topology::primary_with_standbys(standbys.unwrap_or(2).min(MAX_STANDBYS)),
    };

    let archive = cluster
        .text("archive")
        .and_then(|word| word.text.parse().ok())
        .unwrap_or_default();
    match topology.clone().with_archive(archive) {
        Ok(with_archive) => with_archive,
        Err(why) => {
            reader.error(cluster.key_span("archive").unwrap_or(0..0), why);
            topology
        }
    }
}

fn read_patroni_plan(reader: &mut FileReader<'_>, cluster: &TomlTable<'_>) -> PatroniPlan {
    let other_fields = [
        "standbys",
        "masters",
        "standbys_each",
        "node",
        "archive",
        "clients",
        "distance",
        "subscription",
    ];
    if let Some(key) = other_fields.iter().find_map(|field| cluster.key_span(field)) {
        reader.error(
            key,
            "Patroni always gets p, s1 and s2, without an archive: remove this field",
        );
    }

    let etcd_members = PatroniPlan::validate_etcd_members(cluster.number("etcd").unwrap_or(1));
    if let Err(why) = &etcd_members {
        reader.error(cluster.value_span("etcd").unwrap_or(0..0), why);
    }
    PatroniPlan {
        etcd_members: etcd_members.unwrap_or(1),
        haproxy: cluster.flag("haproxy"),
    }
}

/// A cluster that is listed node by node.
pub(crate) fn read_explicit_topology(reader: &mut FileReader<'_>, cluster: &TomlTable<'_>) -> Topology {
    let nodes = read_node_plans(reader, cluster);
    let distances = read_region_distances(reader, cluster);
    let clients = cluster.text("clients").and_then(|text| parse_region_name(reader, text));
    let subscriptions = read_subscriptions(reader, cluster, &nodes);
    let topology = Topology {
        nodes,
        clients,
        distances,
        subscriptions,
        ..Topology::default()
    };

    let span = cluster
        .text("clients")
        .map(|t| t.span)
        .or_else(|| cluster.key_span("node"))
        .unwrap_or(0..0);
    check_distances(reader, &topology, &span);
    topology
}

/// The name of a node or group in this field.
fn read_name_field(reader: &mut FileReader<'_>, table: &TomlTable<'_>, field: &str) -> Option<(NodeName, Span)> {
    reader.parse(table.text(field)?)
}

/// A name with capitals is an error, but is returned in lower case, so that no errors about missing regions follow from
/// it.
fn parse_region_name(reader: &mut FileReader<'_>, name: SpannedText) -> Option<RegionName> {
    let Ok(region) = name.text.to_ascii_lowercase().parse::<RegionName>() else {
        return reader.parse(name).map(|(region, _)| region);
    };

    if region.as_str() != name.text {
        reader.error(
            name.span,
            format!("a region's name can't have capital letters: write `{region}`"),
        );
    }
    Some(region)
}

fn read_subscriptions(reader: &mut FileReader<'_>, cluster: &TomlTable<'_>, nodes: &[NodePlan]) -> Vec<Subscription> {
    let mut found: Vec<Subscription> = Vec::new();
    for item in cluster.tables("subscription") {
        let from = read_existing_group(reader, &item, "from", nodes);
        let to = read_existing_group(reader, &item, "to", nodes);
        let Some((from, _)) = from else { continue };
        let Some((to, location)) = to else { continue };

        if from == to {
            reader.error(
                location,
                format!("{to} subscribes to {from}: a group can't subscribe to itself"),
            );
        } else if found.iter().any(|s| s.from == from && s.to == to) {
            reader.error(
                location,
                format!("{to} subscribes to {from}: that subscription is already defined"),
            );
        } else {
            found.push(Subscription {
                from,
                to,
                forwards: item.text("origin").is_some_and(|t| t.text == "any"),
            });
        }
    }
    found
}

/// The name of a group in this field. Reports an error if none of `nodes` is in that group.
fn read_existing_group(
    reader: &mut FileReader<'_>,
    table: &TomlTable<'_>,
    field: &str,
    nodes: &[NodePlan],
) -> Option<(NodeName, Span)> {
    let (name, span) = read_name_field(reader, table, field)?;
    if !nodes.iter().any(|node| node.group.as_ref() == Some(&name)) {
        reader.error(
            span,
            format!("there is no group {name}: [[node]] with group = \"{name}\""),
        );
        return None;
    }
    Some((name, span))
}

fn read_region_distances(reader: &mut FileReader<'_>, cluster: &TomlTable<'_>) -> Vec<Distance> {
    let mut found: Vec<Distance> = Vec::new();
    for item in cluster.tables("distance") {
        let texts = item.texts("between");
        let span = item.value_span("between").unwrap_or(0..0);
        let regions: Vec<RegionName> = texts
            .iter()
            .filter_map(|text| parse_region_name(reader, text.clone()))
            .collect();

        let Ok([a, b]) = <[RegionName; 2]>::try_from(regions) else {
            if texts.len() != 2 {
                reader.error(span, "a distance is between two regions: between = [\"eu\", \"us\"]");
            }
            continue;
        };

        if a == b {
            reader.error(span, format!("{a} and {b}: a region has no distance to itself"));
        } else if found.iter().any(|d| d.is_between(&a, &b)) {
            reader.error(span, format!("{a} and {b}: their distance is already defined"));
        } else if let Some(round_trip) = item.text("round_trip") {
            match table::parse_duration_ms(&round_trip.text) {
                Some(ms @ 1..=ROUND_TRIP_MAX) => found.push(Distance {
                    between: [a, b],
                    round_trip_us: ms * 1_000,
                }),
                Some(_) => reader.error(round_trip.span, "a round trip must be between 1ms and 2s"),
                None => {}
            }
        }
    }
    found
}

/// Checks that, if regions are used, every node has one and every pair of them has a distance. Errors are reported at
/// `span`.
fn check_distances(reader: &mut FileReader<'_>, topology: &Topology, span: &Span) {
    let node_regions = topology.nodes.iter().filter_map(|node| node.region.as_ref());
    let mut regions: Vec<&RegionName> = Vec::new();
    for region in node_regions.chain(&topology.clients) {
        if !regions.contains(&region) {
            regions.push(region);
        }
    }
    if regions.is_empty() {
        return;
    }

    if let Some(node) = topology.nodes.iter().find(|node| node.region.is_none()) {
        reader.error(
            span.clone(),
            format!(
                "other nodes have a region, so {} needs one too: region = \"…\"",
                node.name
            ),
        );
    }

    for (index, a) in regions.iter().enumerate() {
        for b in &regions[index + 1..] {
            if topology.distances.iter().any(|distance| distance.is_between(a, b)) {
                continue;
            }

            let example = format!("[[distance]] with between = [\"{a}\", \"{b}\"], round_trip = \"80ms\"");
            reader.error(
                span.clone(),
                format!("the distance between {a} and {b} is missing: add {example}"),
            );
        }
    }
}

fn read_node_plans(reader: &mut FileReader<'_>, cluster: &TomlTable<'_>) -> Vec<NodePlan> {
    let mut plans: Vec<NodePlan> = Vec::new();
    if let Some(first_excess) = cluster.items("node").get(NODES_MAX) {
        reader.error(
            first_excess.span(),
            format!("a lab starts with at most {NODES_MAX} nodes"),
        );
        return plans;
    }

    for item in cluster.tables("node") {
        let name = read_name_field(reader, &item, "name");
        let follows = read_name_field(reader, &item, "follows");
        let Some((node, span)) = name else {
            continue;
        };

        if plans.iter().any(|p| p.name == node) {
            reader.error(span, format!("there are two nodes called {node}"));
            continue;
        }

        let upstream = follows.as_ref().map(|(up, _)| up.clone());
        let upstream_plan = plans.iter().find(|p| Some(&p.name) == upstream.as_ref());
        let declared_group = read_name_field(reader, &item, "group");
        let group = match &declared_group {
            Some((group, _)) => Some(group.clone()),
            None => upstream_plan.and_then(|plan| plan.group.clone()),
        };

        if item.text("follows").is_none() {
            if plans.iter().any(|p| p.upstream.is_none() && p.group == group) {
                let why = "and its group already has a primary: add follows = \"…\", or another group = \"…\"";
                reader.error(span, format!("{node} has no upstream, {why}"));
            } else if plans.iter().any(|p| p.group.is_some() != group.is_some()) {
                let why = format!(
                    "when there are several groups, each needs a name: give {node} and the other primaries group \
                     = \"…\""
                );
                reader.error(span, why);
            }
        }

        if let Some((up, up_span)) = follows
            && upstream_plan.is_none()
        {
            reader.error(up_span, format!("{node} follows {up}, which is not defined above it"));
        }

        if let Some((declared, group_span)) = declared_group
            && let Some(up) = upstream_plan
            && up.group != group
        {
            reader.error(
                group_span,
                format!("{node} follows {}, which is not in the group {declared}", up.name),
            );
        }

        let region = item
            .text("region")
            .and_then(|text| parse_region_name(reader, text))
            .or_else(|| upstream_plan?.region.clone());
        plans.push(NodePlan {
            name: node,
            upstream,
            group,
            region,
        });
    }
    plans
}
