//! What a synchronous rule guarantees, and when a guarantee is violated.

use replab_data::outcome::OpOutput;
use replab_data::terms::CommitLevel;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_lab::messages::Msg;

use super::primary;
use crate::support::simulated::{Lab, name};

/// Writes acked under a rule are guaranteed only between two samples that found it in force.
#[test]
fn guarantee_needs_the_rule_before_and_after() {
    let rule = "FIRST 1 (s1)";
    let run = |change_between: bool, level: CommitLevel| {
        let mut lab = Lab::with(None);
        lab.command("sync first 1 (s1)");
        lab.done(1, Ok(OpOutput::Rule { names: rule.into() }));
        lab.observe("p", primary(rule, &[("s1", "sync", 100), ("s2", "async", 100)], 0));
        let range = IdRange {
            client: 1,
            first: 1,
            last: 10,
        };
        lab.msg(Msg::Tried(vec![range]));
        lab.msg(Msg::CommitLevel(level));
        lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        let after = if change_between { "" } else { rule };
        lab.observe("p", primary(after, &[("s1", "sync", 100), ("s2", "async", 100)], 0));
        replab_data::work::write_ids::count_ids(&lab.model.first_group().ledger.guaranteed)
    };
    assert_eq!(run(false, CommitLevel::On), 10);
    assert_eq!(run(true, CommitLevel::On), 0);
    // The samples say `on`, but the commits themselves have reported another level.
    assert_eq!(run(false, CommitLevel::Local), 0);
}

#[test]
fn losing_a_guaranteed_write_fails_the_verdict() {
    let rule = "FIRST 2 (s1, s2)";
    let mut lab = Lab::with(None);
    lab.command("sync first 2 (s1, s2)");
    lab.done(1, Ok(OpOutput::Rule { names: rule.into() }));
    let both = [("s1", "sync", 100), ("s2", "sync", 100)];
    lab.observe("p", primary(rule, &both, 0));
    let range = IdRange {
        client: 1,
        first: 1,
        last: 10,
    };
    lab.msg(Msg::Tried(vec![range]));
    lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
    lab.observe("p", primary(rule, &both, 0));
    lab.command("kill p");
    lab.done(2, Ok(OpOutput::Plain));
    lab.command("promote s1");
    lab.done(
        3,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    lab.command("verify");
    let rows = |last| {
        let present = [(1, [(1, last)].into_iter().collect())].into();
        NodeReading::Rows {
            present,
            system_identifier: 7,
            marker: Some("lab".into()),
        }
    };

    let nodes = [
        (name("s1"), rows(8)),
        (name("s2"), rows(9)),
        (name("p"), NodeReading::Unreadable("down".into())),
    ];

    lab.done(
        4,
        Ok(OpOutput::Verified(ClusterReading {
            nodes: nodes.into(),
            ..ClusterReading::default()
        })),
    );
    let v = lab.model.first_group().verification.clone().unwrap();
    assert_eq!((v.lost, v.stranded, v.verdict.word()), (2, 1, "broken"));
}
