//! Aligns the servers' results row by row, and finds the differences.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::Stamp;
use replab_data::nodes::watch::RowSet;

use crate::nodes::watch::Watch;
use crate::work::loss_status::Loss;
use crate::{Cluster, Node};

type Values<'a> = &'a [Option<String>];

/// How a row of one server is matched with a row of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Matching {
    /// By the first column, whose values are unique.
    Key,
    /// Every result is one row, such as a count.
    OnlyRow,
    /// By all values.
    WholeRow,
}

/// A server's column of the comparison.
#[derive(Debug)]
pub struct Server<'a> {
    /// The number of its group.
    pub group: usize,
    pub node: &'a Node,
    /// Its last distinct results, the newest first; none if it has never been read.
    pub results: &'a [RowSet],
    /// When the newest was last read, unless it is live.
    pub outdated_since: Option<Stamp>,
    /// The query's error there.
    pub error: Option<&'a str>,
}

impl Server<'_> {
    /// Whether its newest result is what the server returns now.
    pub fn is_live(&self) -> bool {
        self.outdated_since.is_none() && !self.results.is_empty()
    }
}

/// What a server has of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence<'a> {
    /// The row's values, without its key.
    Present(Values<'a>),
    Absent,
    /// The server has never been read, or the row may be beyond the row limit.
    Unknown,
}

/// One row on one server.
#[derive(Debug)]
pub struct Cell<'a> {
    pub presence: Presence<'a>,
    /// Whether it differs from the primary's. Without a single live primary: from any other server's.
    pub differs: bool,
    /// Whether its server has failed as the primary, and no other server of the group has got this version.
    pub has_died: bool,
    /// The values that it had before, the newest first.
    pub earlier: Vec<Values<'a>>,
}

/// One row on all servers.
#[derive(Debug)]
pub struct ComparedRow<'a> {
    /// Its first column under [`Matching::Key`]; else empty.
    pub key: Values<'a>,
    /// In the order of the servers.
    pub cells: Vec<Cell<'a>>,
}

impl ComparedRow<'_> {
    /// Whether two servers are known to disagree about it.
    pub fn differs(&self) -> bool {
        self.cells.iter().any(|cell| cell.differs)
    }

    /// Whether a version of it has died with a primary.
    pub fn has_died(&self) -> bool {
        self.cells.iter().any(|cell| cell.has_died)
    }

    /// Whether no server has it any more.
    pub fn is_gone(&self) -> bool {
        !self
            .cells
            .iter()
            .any(|cell| matches!(cell.presence, Presence::Present(_)))
    }
}

/// The newest results of all servers, side by side.
#[derive(Debug)]
pub struct Comparison<'a> {
    pub matching: Matching,
    pub servers: Vec<Server<'a>>,
    /// In the query's order. Rows that a server's last change has removed everywhere come last.
    pub rows: Vec<ComparedRow<'a>>,
}

/// What identifies a row, and how many identical rows come before it.
type Identity<'a> = (Values<'a>, usize);

impl<'a> Comparison<'a> {
    /// Compares the live results of the lab's nodes. An outdated one is listed, but differs from none.
    pub fn of(cluster: &'a Cluster, watch: &'a Watch) -> Self {
        let mut servers = Vec::new();
        for group in &cluster.groups {
            for node in &group.nodes {
                let read = watch.servers.get(&node.name);
                servers.push(Server {
                    group: group.number,
                    node,
                    results: read.map_or(&[][..], |read| &read.results),
                    outdated_since: read.and_then(|read| read.outdated_since(node)),
                    error: read.and_then(|read| read.error.as_deref()),
                });
            }
        }

        let matching = choose_matching(&servers);
        // Without an identity, a row has no earlier values.
        let depth = if matching == Matching::WholeRow { 1 } else { usize::MAX };
        let split: Vec<Vec<_>> = servers
            .iter()
            .map(|server| {
                server
                    .results
                    .iter()
                    .take(depth)
                    .map(|result| split_rows(result, matching))
                    .collect()
            })
            .collect();

        let mut order = Vec::new();
        for rows in split.iter().filter_map(|results| results.first()) {
            merge_order(&mut order, rows);
        }

        for (identity, _) in split.iter().filter_map(|results| results.get(1)).flatten() {
            if !order.contains(identity) {
                order.push(*identity);
            }
        }

        let primary = if cluster.group_count() == 1 {
            only_live_primary(&servers)
        } else {
            None
        };
        let failed = failed_primaries(cluster, &servers, matching);
        let at_promotion: Vec<_> = servers
            .iter()
            .filter_map(|server| {
                Some((
                    server.group,
                    watch.servers.get(&server.node.name)?.at_promotion.as_ref()?,
                ))
            })
            .map(|(group, result)| (group, split_rows(result, matching)))
            .collect();

        let compare = |identity: Identity<'a>| {
            let mut cells: Vec<Cell> = servers
                .iter()
                .zip(&split)
                .map(|(server, results)| cell_of(server, results, identity))
                .collect();
            mark_differences(&mut cells, &servers, primary);
            for &dead in &failed {
                let of_group = at_promotion.iter().filter(|(group, _)| *group == servers[dead].group);
                let mut taken_over = of_group.map(|(_, rows)| presence_in(rows, identity));
                let was_taken_over = taken_over.any(|presence| presence == cells[dead].presence);
                cells[dead].has_died = !was_taken_over && is_only_on(dead, &cells, &servers);
            }
            ComparedRow {
                key: if matching == Matching::Key { identity.0 } else { &[] },
                cells,
            }
        };
        let rows = order.into_iter().map(compare).collect();
        Self {
            matching,
            servers,
            rows,
        }
    }

    /// Whether a server has more rows than were read.
    pub fn is_truncated(&self) -> bool {
        self.servers
            .iter()
            .filter_map(|server| server.results.first())
            .any(|result| result.is_truncated)
    }
}

/// The indexes of the primaries that have failed, unless the failover is known to have lost nothing. A single value,
/// such as a count, changes between any two readings, so it only counts after a known loss.
fn failed_primaries(cluster: &Cluster, servers: &[Server], matching: Matching) -> Vec<usize> {
    let may_have_own_rows = |server: &Server| {
        let model = cluster.group_at(server.group);
        match model
            .change_that_abandoned(server.node)
            .map(|change| model.loss_of(change))
        {
            Some(Loss::Nothing(_)) => false,
            Some(Loss::Lost(_)) => true,
            Some(Loss::Counting | Loss::Unknown(_)) | None => matching != Matching::OnlyRow,
        }
    };
    let has_failed = |server: &Server| server.node.is_primary() && server.node.is_down() && !server.results.is_empty();
    (0..servers.len())
        .filter(|at| has_failed(&servers[*at]) && may_have_own_rows(&servers[*at]))
        .collect()
}

/// Whether the group has live servers, and none of them is known to have had this server's version of a row.
fn is_only_on(owner: usize, cells: &[Cell], servers: &[Server]) -> bool {
    let own = cells[owner].presence;
    let lacks_it = |cell: &Cell| {
        let had_it = cell.earlier.iter().any(|values| Presence::Present(values) == own);
        cell.presence != Presence::Unknown && cell.presence != own && !had_it
    };
    let mut survivors = cells
        .iter()
        .zip(servers)
        .filter(|(_, server)| server.group == servers[owner].group && server.is_live())
        .peekable();
    own != Presence::Unknown && survivors.peek().is_some() && survivors.all(|(cell, _)| lacks_it(cell))
}

fn presence_in<'a>(rows: &[(Identity<'a>, Values<'a>)], identity: Identity<'a>) -> Presence<'a> {
    let row = rows.iter().find(|row| row.0 == identity);
    row.map_or(Presence::Absent, |row| Presence::Present(row.1))
}

/// The index of the only server that accepts writes, if its result is live.
fn only_live_primary(servers: &[Server]) -> Option<usize> {
    let mut primaries = (0..servers.len()).filter(|at| servers[*at].node.accepts_writes());
    let primary = primaries.next()?;
    let is_only = primaries.next().is_none();
    (is_only && servers[primary].is_live()).then_some(primary)
}

fn choose_matching(servers: &[Server]) -> Matching {
    let all = || servers.iter().flat_map(|server| server.results);
    let has_values = all().all(|result| result.columns.len() > 1);
    let first_values = |result: &RowSet| result.rows.iter().map(|row| row.first()).collect::<BTreeSet<_>>().len();
    let keys: BTreeSet<_> = all().flat_map(|result| &result.rows).map(|row| row.first()).collect();
    let is_one_value = !has_values && all().all(|result| result.rows.len() <= 1);
    if is_one_value || (keys.len() > 1 && all().all(|result| result.rows.len() == 1)) {
        Matching::OnlyRow
    } else if has_values && all().all(|result| first_values(result) == result.rows.len()) {
        Matching::Key
    } else {
        Matching::WholeRow
    }
}

fn split_rows(result: &RowSet, matching: Matching) -> Vec<(Identity<'_>, Values<'_>)> {
    let mut counts = BTreeMap::new();
    let mut rows = Vec::new();
    for row in &result.rows {
        let (identity, values) = match matching {
            Matching::Key => row.split_at(row.len().min(1)),
            Matching::OnlyRow => row.split_at(0),
            Matching::WholeRow => (&row[..], &row[..]),
        };
        let earlier_duplicates = *counts.entry(identity).and_modify(|count| *count += 1).or_insert(0);
        rows.push(((identity, earlier_duplicates), values));
    }
    rows
}

/// Adds a server's rows: a new one goes before the row that follows it there.
fn merge_order<'a>(order: &mut Vec<Identity<'a>>, rows: &[(Identity<'a>, Values<'a>)]) {
    let mut before = order.len();
    for (identity, _) in rows.iter().rev() {
        match order.iter().position(|known| known == identity) {
            Some(at) => before = at,
            None => order.insert(before, *identity),
        }
    }
}

fn cell_of<'a>(server: &Server, results: &[Vec<(Identity<'a>, Values<'a>)>], identity: Identity<'a>) -> Cell<'a> {
    let find = |rows: &Vec<(Identity<'a>, Values<'a>)>| rows.iter().find(|row| row.0 == identity).map(|row| row.1);
    let mut versions: Vec<Option<Values>> = results.iter().map(find).collect();
    versions.dedup();
    let presence = match (versions.first(), server.results.first()) {
        (Some(Some(values)), _) => Presence::Present(values),
        (_, Some(result)) if !result.is_truncated => Presence::Absent,
        _ => Presence::Unknown,
    };

    Cell {
        presence,
        differs: false,
        has_died: false,
        earlier: versions.into_iter().skip(1).flatten().collect(),
    }
}

fn mark_differences<'a>(cells: &mut [Cell<'a>], servers: &[Server], primary: Option<usize>) {
    let current = |(cell, server): (&Cell<'a>, &Server)| {
        if server.is_live() {
            cell.presence
        } else {
            Presence::Unknown
        }
    };
    let all: Vec<Presence> = cells.iter().zip(servers).map(current).collect();
    let reference = primary
        .map(|at| all[at])
        .filter(|presence| matches!(presence, Presence::Present(_)));
    for (cell, &own) in cells.iter_mut().zip(&all) {
        cell.differs = own != Presence::Unknown
            && match reference {
                Some(reference) => own != reference,
                // Where a row is missing, the servers that lack it are marked, and not those that agree on it.
                None => all
                    .iter()
                    .any(|other| matches!(other, Presence::Present(_)) && *other != own),
            };
    }
}
