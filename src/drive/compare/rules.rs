//! What each synchronous rule costs, and what it protects from; and the same for other primaries that receive the writes, where there are some.

use crate::drive::compare::trial::{Replica, Trial};
use crate::drive::compare::{Table, ask, ask_all};
use crate::drive::link::sever;
use crate::drive::{Context, Failure, Steps, rule};
use crate::model::NodeName;
use crate::model::replication::sync_rule::SyncRule;
use crate::pg::control::Control;
use crate::pg::sql::{compare, tables};
use crate::runtime::Power;

/// A rule to try; `least`: how many standbys it needs; `level`: the commits' `synchronous_commit`.
struct Choice {
    name: &'static str,
    told: &'static str,
    rule: Option<&'static str>,
    least: usize,
    level: &'static str,
}

const fn choice(
    name: &'static str,
    told: &'static str,
    rule: Option<&'static str>,
    least: usize,
    level: &'static str,
) -> Choice {
    Choice { name, told, rule, least, level }
}

const CHOICES: [Choice; 7] = [
    choice("async", "no rule", None, 0, "on"),
    choice("remote_write", "FIRST 1, remote_write", Some("FIRST 1"), 1, "remote_write"),
    choice("first_1", "FIRST 1, on", Some("FIRST 1"), 1, "on"),
    choice("remote_apply", "FIRST 1, remote_apply", Some("FIRST 1"), 1, "remote_apply"),
    choice("any_1", "ANY 1, on", Some("ANY 1"), 2, "on"),
    choice("first_2", "FIRST 2, on", Some("FIRST 2"), 2, "on"),
    choice("any_2", "ANY 2, on", Some("ANY 2"), 3, "on"),
];

pub async fn measure<R: Power>(table: &mut Table<'_, R>, steps: &mut Steps) -> Result<(), Failure> {
    let bench = table.bench;
    ask(&table.lab().control(&bench.primary)?, compare::INDEX).await?;
    let peers = peers(table).await;
    table.note(
        "4 clients write. Then all standbys are cut off at once. Lost: acknowledged writes that no standby has. Without a rule a 0 is luck: no commit waited.",
    );
    if let Some(first) = bench.standbys.first() {
        table.note(format!("Unseen: of 100 writes, those that {first} does not show right after the commit. 1 away: commits a second while {first} is gone, and the primary knows it."));
    }
    if let Some(peer) = peers.first() {
        table.note(format!("Other primaries: no rule, and {} in place of a standby.", peer.node));
    }
    measure_rules(table, steps).await?;
    if peers.is_empty() { Ok(()) } else { measure_peers(table, &peers).await }
}

async fn measure_rules<R: Power>(table: &mut Table<'_, R>, steps: &mut Steps) -> Result<(), Failure> {
    let bench = table.bench;
    let names: Vec<&str> = bench.standbys.iter().map(NodeName::as_str).collect();
    let replicas: Vec<Replica> = bench.standbys.iter().map(Replica::standby).collect();
    for (n, choice) in CHOICES.iter().enumerate().filter(|(_, choice)| choice.least <= names.len() && !names.is_empty())
    {
        let rule = choice.rule.map_or(String::new(), |rule| format!("{rule} ({})", names.join(", ")));
        let rule = SyncRule::from_setting(&rule).ok_or_else(|| Failure(format!("no rule: {rule}")))?;
        rule::apply_rule(table.telling.lab, &bench.primary, &rule, true, steps).await?;
        let figures = Trial::new(table, &replicas, n, choice.level).run().await?;
        table.add(choice.name, choice.told, figures).await?;
    }
    Ok(())
}

/// The primaries of other groups that subscribe to this one, with their subscriptions. Those that don't answer are left out.
async fn peers<R: Power>(table: &Table<'_, R>) -> Vec<Replica> {
    let mut found = Vec::new();
    for (node, sender) in table.lab().ways_from(&table.bench.primary) {
        if let Ok(control) = table.lab().control(&node)
            && control.is_in_recovery().await.is_ok()
        {
            found.push(Replica { node, sender });
        }
    }
    found
}

/// Measures without a rule, while the other primaries have the table, too.
async fn measure_peers<R: Power>(table: &mut Table<'_, R>, peers: &[Replica]) -> Result<(), Failure> {
    let (lab, bench) = (table.telling.lab, table.bench);
    let control = lab.control(&bench.primary)?;
    control.set_rule("").await?;
    let done = match share_table(lab, &control, peers).await {
        Ok(()) => Trial::new(table, peers, CHOICES.len(), "on").run().await,
        Err(why) => Err(why),
    };
    // Every server is cleaned up, even if another one fails.
    let mut undone = ask(&control, compare::UNSHARE).await.map(drop);
    for peer in peers {
        sever(lab, &peer.node, &bench.primary, false);
        let texts = [&tables::refresh(&peer.sender)[..], compare::DROP];
        undone = undone.and(ask_all(&lab.control(&peer.node)?, &texts).await.map(drop));
    }
    let figures = done?;
    undone?;
    table.add("other_primaries", "other primaries", figures).await
}

async fn share_table<R: Power>(lab: &Context<R>, control: &Control, peers: &[Replica]) -> Result<(), Failure> {
    for peer in peers {
        ask_all(&lab.control(&peer.node)?, &[compare::CREATE, compare::INDEX]).await?;
    }
    ask(control, compare::SHARE).await?;
    for peer in peers {
        ask(&lab.control(&peer.node)?, &tables::refresh(&peer.sender)).await?;
    }
    Ok(())
}
