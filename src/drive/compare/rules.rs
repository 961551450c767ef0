//! The cost and durability of each synchronous rule, and of logical replication to other primaries, if any.

use replab_data::NodeName;
use replab_data::primaries::ResolvedSubscription;
use replab_data::sync_rule::SyncRule;
use replab_data::work::comparison::BenchTarget;
use replab_pg::quote::ident;
use replab_pg::sql::{compare, ddl};

use crate::compare::trial::{self, Replica};
use crate::compare::{ComparisonRun, query_with_local_commit};
use crate::{Context, Failure, Result, link, rule};

/// A rule to try.
struct RuleCandidate {
    name: &'static str,
    label: &'static str,
    /// The rule without its list of standbys.
    rule: Option<&'static str>,
    min_standbys: usize,
    /// The `synchronous_commit` of the commits.
    level: &'static str,
}

const CANDIDATES: [RuleCandidate; 7] = [
    RuleCandidate {
        name: "async",
        label: "no rule",
        rule: None,
        min_standbys: 1,
        level: "on",
    },
    RuleCandidate {
        name: "remote_write",
        label: "FIRST 1, remote_write",
        rule: FIRST_1,
        min_standbys: 1,
        level: "remote_write",
    },
    RuleCandidate {
        name: "first_1",
        label: "FIRST 1, on",
        rule: FIRST_1,
        min_standbys: 1,
        level: "on",
    },
    RuleCandidate {
        name: "remote_apply",
        label: "FIRST 1, remote_apply",
        rule: FIRST_1,
        min_standbys: 1,
        level: "remote_apply",
    },
    RuleCandidate {
        name: "any_1",
        label: "ANY 1, on",
        rule: Some("ANY 1"),
        min_standbys: 2,
        level: "on",
    },
    RuleCandidate {
        name: "first_2",
        label: "FIRST 2, on",
        rule: Some("FIRST 2"),
        min_standbys: 2,
        level: "on",
    },
    RuleCandidate {
        name: "any_2",
        label: "ANY 2, on",
        rule: Some("ANY 2"),
        min_standbys: 3,
        level: "on",
    },
];
const FIRST_1: Option<&str> = Some("FIRST 1");

pub(super) async fn run_sync_rule_comparison(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    let ComparisonRun { lab, bench, .. } = *comparing;
    query_with_local_commit(lab, &bench.primary, &[compare::INDEX]).await?;
    let peers = find_subscribing_primaries(lab, &bench.primary).await;

    comparing.add_note(
        "4 clients write. Then all standbys are cut off at once. Lost: acknowledged writes that no standby has. \
         Without a rule, a 0 is just luck: no commit waited.",
    );
    if let Some(first) = bench.standbys.first() {
        comparing.add_note(format!(
            "Unseen: of 100 writes, how many {first} does not show right after the commit. 1 down: commits per \
             second while {first} is down and the primary has noticed."
        ));
    }

    if let Some(peer) = peers.first() {
        comparing.add_note(format!(
            "Other primaries: no synchronous rule is set, and {} takes the place of a standby.",
            peer.node
        ));
    }

    measure_rules(comparing).await?;
    if peers.is_empty() {
        Ok(())
    } else {
        measure_with_subscribers(comparing, &peers).await
    }
}

async fn measure_rules(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    let BenchTarget { primary, standbys, .. } = comparing.bench;
    let mut replicas = Vec::new();
    for node in standbys {
        let sample = comparing.lab.control_connection(node)?.sample().await?;
        let source = sample.setup.and_then(|setup| setup.source);
        replicas.push(Replica {
            node: node.clone(),
            sender: source.map_or(node.to_string(), |source| source.application_name),
        });
    }

    let names: Vec<String> = replicas.iter().map(|replica| ident(&replica.sender)).collect();
    for (trial_number, candidate) in CANDIDATES.iter().enumerate() {
        if candidate.min_standbys > names.len() {
            continue;
        }

        let rule = candidate
            .rule
            .map_or(String::new(), |rule| format!("{rule} ({})", names.join(", ")));
        let rule = SyncRule::from_setting(&rule).ok_or_else(|| Failure::Other(format!("no rule: {rule}")))?;
        rule::apply_sync_rule(comparing.op, primary, &rule, true).await?;

        let metrics = trial::measure_sync_rule(comparing, &replicas, trial_number, candidate.level).await?;
        comparing
            .add_case_result(candidate.name, candidate.label, metrics)
            .await?;
    }
    Ok(())
}

/// The primaries of other groups that subscribe to this one, with their subscriptions. Those that don't answer are left
/// out.
async fn find_subscribing_primaries(lab: &Context, primary: &NodeName) -> Vec<Replica> {
    let mut found = Vec::new();
    for ResolvedSubscription { plan, subscriber, .. } in lab.subscriptions.published_by(primary) {
        if let Ok(control) = lab.control_connection(&subscriber)
            && control.is_in_recovery().await.is_ok()
        {
            found.push(Replica {
                node: subscriber,
                sender: plan.name(),
            });
        }
    }
    found
}

/// Measures without a rule, while the other primaries have the table, too.
async fn measure_with_subscribers(comparing: &mut ComparisonRun<'_>, peers: &[Replica]) -> Result<()> {
    let lab = comparing.lab;
    let primary = &comparing.bench.primary;
    lab.control_connection(primary)?.set_sync_standby_names("").await?;

    let done = async {
        for peer in peers {
            query_with_local_commit(lab, &peer.node, &[compare::CREATE, compare::INDEX]).await?;
        }
        query_with_local_commit(lab, primary, &[compare::SHARE]).await?;
        for peer in peers {
            query_with_local_commit(lab, &peer.node, &[&ddl::refresh_publication(&peer.sender)]).await?;
        }
        trial::measure_sync_rule(comparing, peers, CANDIDATES.len(), "on").await
    };
    let done = done.await;

    // Every server is cleaned up, even if another one fails.
    let mut undone = query_with_local_commit(lab, primary, &[compare::UNSHARE]).await;
    for peer in peers {
        link::set_link_severed(lab, &peer.node, primary, false);
        let refresh = ddl::refresh_publication(&peer.sender);
        let dropped = query_with_local_commit(lab, &peer.node, &[&refresh, compare::DROP]).await;
        undone = undone.and(dropped);
    }

    let metrics = done?;
    undone?;
    comparing
        .add_case_result("other_primaries", "other primaries", metrics)
        .await
}
