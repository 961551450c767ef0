//! What the screen says, as values: taken from the same derivations that panels, badges and conditions show. Evaluates
//! nothing.

use replab_cluster::replication::wal_extent::WalExtent;
use replab_cluster::{Fault, Node};
use replab_control::diagnosis::situation::Situation;
use replab_data::NodeName;
use replab_data::network::links::LinkFaultKind;
use replab_data::nodes::sample::WaitingCommit;
use replab_lab::LabModel;
use replab_lesson::condition::{QUANTITIES, QuantityValue};

/// Everything that is shown at one moment.
#[derive(Clone, Debug)]
pub struct Screen {
    /// What the state line says.
    pub situation: Situation,
    pub nodes: Vec<NodeClaims>,
    /// The server whose rule is shown, and the rule as it is shown.
    pub rule: Option<(String, String)>,
    /// The rule in plain words.
    pub words: String,
    pub waits: Vec<WaitClaims>,
    pub sessions: Vec<SessionClaims>,
}

#[derive(Clone, Debug)]
pub struct NodeClaims {
    pub name: String,
    /// Whether it answers; if not, the rest is marked stale and isn't evaluated.
    pub answers: bool,
    /// When the underlying sample started, in microseconds of lab time.
    pub sampled_us: u64,
    pub role: Option<String>,
    pub timeline: Option<u32>,
    pub upstream: Option<String>,
    /// Its link to its upstream, and whether that comes from a fresh sample.
    pub link: Option<String>,
    pub sync_state: Option<String>,
    pub behind: Option<u64>,
    /// Where its bar ends.
    pub wal: Option<WalExtent>,
    /// Who paused replay: `nobody`, `person` or `postgresql`.
    pub paused: Option<String>,
    pub slots: Vec<SlotClaims>,
    /// Its confirmations may be delayed indefinitely.
    pub throttled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotClaims {
    pub name: String,
    pub status: Option<String>,
    pub active: bool,
}

#[derive(Clone, Debug)]
pub struct WaitClaims {
    /// The server that it waits on.
    pub server: String,
    /// Its backend there.
    pub pid: i32,
    pub age_ms: u64,
    /// The standbys whose answer it waits for.
    pub on: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct SessionClaims {
    pub name: String,
    pub node: String,
    pub word: String,
    /// Its backend, as it reports it: oracle sessions start with [`BACKEND_QUERY`].
    pub pid: Option<i32>,
    /// The backend's start time, as the server formats it.
    pub backend_start: Option<String>,
}

/// Asks a session for its backend.
pub const BACKEND_QUERY: &str =
    "SELECT pid, extract(epoch FROM backend_start)::text FROM pg_stat_activity WHERE pid = pg_backend_pid()";

fn asked(model: LabModel, quantity: &str, of: &NodeName) -> Option<String> {
    let row = QUANTITIES
        .iter()
        .find(|q| q.name == quantity)
        .unwrap_or_else(|| panic!("there is no {quantity}"));
    match row.current_value(model.state(), Some(of)) {
        QuantityValue::Unknown => None,
        value => Some(value.to_string()),
    }
}

impl Screen {
    pub fn of(model: LabModel) -> Self {
        let server = model.write_target_name().map(ToString::to_string);
        Self {
            situation: model.situation(),
            nodes: model.nodes.iter().map(|n| node(model, n)).collect(),
            rule: server.clone().zip(model.write_target_rule_text().map(str::to_owned)),
            words: model.describe_rule().text,
            waits: server.map_or_else(Vec::new, |server| waits(model, &server)),
            sessions: model.shared.sessions.iter().map(|(name, s)| session(name, s)).collect(),
        }
    }

    pub fn node(&mut self, name: &str) -> &mut NodeClaims {
        self.nodes.iter_mut().find(|n| n.name == name).expect("a node")
    }
}

fn node(model: LabModel, node: &Node) -> NodeClaims {
    let ask = |quantity| asked(model, quantity, &node.name);
    let took = node.sample.as_ref().map_or(0, |s| s.took_us);
    let slots = model.slots().into_iter().filter(|s| s.on == node.name && s.fresh);
    let slow = |f: &Fault| match f {
        Fault::Link(f) => {
            matches!(f.kind, LinkFaultKind::Throttle(_)) && [f.from.node(), f.to.node()].contains(&Some(&node.name))
        }
        _ => false,
    };

    NodeClaims {
        name: node.name.to_string(),
        answers: node.is_responding(),
        sampled_us: node.sampled_at.map_or(0, |seen| seen.0.saturating_sub(took)),
        role: ask("role"),
        timeline: ask("timeline").and_then(|t| t.parse().ok()),
        upstream: node.upstream.as_ref().map(ToString::to_string),
        link: ask("link"),
        sync_state: ask("sync_state"),
        behind: ask("replay_lag").and_then(|b| b.parse().ok()),
        wal: model.wal_extent(node, node.is_standby().then(|| model.lag_of(node)).as_ref()),
        paused: ask("replay_paused_by"),
        slots: slots
            .map(|s| SlotClaims {
                name: s.row.name,
                status: s.row.wal_status.map(|status| status.to_string()),
                active: s.row.active,
            })
            .collect(),
        throttled: model.faults().iter().any(slow),
    }
}

/// Those that the screen names, of those that the server lists.
fn waits(model: LabModel, server: &str) -> Vec<WaitClaims> {
    let needs = model.required_standbys();
    let on: Vec<String> = needs
        .each
        .into_iter()
        .chain(needs.any.into_iter().flat_map(|(_, names)| names))
        .collect();

    let who = |w: &WaitingCommit| match w.application.strip_prefix("replab writer ") {
        Some(client) => format!("client {client}"),
        None => format!("pid {}", w.pid),
    };
    let reported = |w: &WaitingCommit| {
        let named = model
            .blocked_commits()
            .into_iter()
            .find(|named| named.listed && named.client == who(w))?;
        Some(WaitClaims {
            server: server.to_owned(),
            pid: w.pid,
            age_ms: named.age_us / 1_000,
            on: on.clone(),
        })
    };
    model.commits_awaiting_standby().iter().filter_map(reported).collect()
}

fn session(name: &NodeName, session: &replab_cluster::nodes::sql_sessions::SqlSessionStatus) -> SessionClaims {
    let value = |at: usize| session.result.as_ref().and_then(|r| r.rows.first()?.get(at)?.clone());
    SessionClaims {
        name: name.to_string(),
        node: session.node.to_string(),
        word: session.state_label().to_owned(),
        pid: value(0).and_then(|v| v.parse().ok()),
        backend_start: value(1),
    }
}
