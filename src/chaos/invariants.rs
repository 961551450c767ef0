//! The invariants that must hold after each round, once the lab is repaired, all standbys have caught up, and the nodes
//! were read.
//!
//! - The verdict is sound. `unknown` is a failure, too: every node could be read, and chaos does nothing that
//!   would make the verdict unknown. It means that the lab can't say whether an acknowledged write was guaranteed.
//! - No election was unsafe: chaos never allows a loss.
//! - No node has a row that no client tried to write.
//! - All nodes have the same rows: "streaming" alone proves nothing.

use replab_cluster::work::verdict::Verdict;
use replab_data::Stamp;
use replab_lab::LabModel;

/// The violations found by the verification requested at `since`; empty if there are none.
pub fn violations(model: LabModel, since: Stamp) -> Vec<String> {
    let Some(verification) = model
        .verification
        .as_ref()
        .filter(|verification| verification.at >= since)
    else {
        return vec!["the nodes were not read".to_owned()];
    };

    let mut found = match &verification.verdict {
        Verdict::Sound => Vec::new(),
        Verdict::Unknown(why) => vec![format!("the verdict is unknown: {why}")],
        Verdict::Broken(why) => why.clone(),
    };

    if let Some(why) = &model.unsafe_election {
        found.push(format!("an election was unsafe though no loss was allowed: {why}"));
    }

    if verification.strays > 0 {
        found.push(format!(
            "{} rows exist that no client tried to write",
            verification.strays
        ));
    }

    if verification.pending > 0 {
        found.push(format!(
            "{} writes were still in flight when the nodes were read",
            verification.pending
        ));
    }

    let primary = verification
        .primary
        .as_ref()
        .map_or("the primary", |name| name.as_str());
    for (name, tally) in &verification.nodes {
        if let Some(why) = &tally.unreadable {
            found.push(format!("{name} could not be read: {why}"));
        } else if tally.differing > 0 {
            found.push(format!(
                "{name} is streaming, but differs from {primary} by {} rows",
                tally.differing
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use replab_cluster::work::verdict::{NodeTally, Verification};
    use replab_lab::Lab;

    use super::*;

    fn model(change: impl FnOnce(&mut Lab, &mut Verification)) -> Lab {
        let tally = |present| NodeTally {
            rows: present,
            present,
            ..NodeTally::default()
        };
        let nodes = [("p", 9), ("s1", 9)].map(|(n, present)| (n.parse().unwrap(), tally(present)));
        let primary = Some("p".parse().unwrap());
        let mut v = Verification {
            at: Stamp(10),
            primary,
            evaluated: true,
            nodes: nodes.into(),
            ..Verification::default()
        };
        let mut model = Lab::default();
        change(&mut model, &mut v);
        model.groups[0].verification = Some(v);
        model
    }

    fn node<'a>(v: &'a mut Verification, name: &str) -> &'a mut NodeTally {
        v.nodes.get_mut(name).unwrap()
    }

    type Defect = fn(&mut Lab, &mut Verification);

    /// Each injected defect is found, and nothing else.
    #[test]
    fn each_violation_is_detected() {
        let since = Stamp(5);
        assert_eq!(violations(model(|_, _| ()).first_group(), since), Vec::<String>::new());
        let defects: [(&str, Defect); 8] = [
            ("guaranteed", |_, v| {
                v.verdict = Verdict::Broken(vec!["3 lost writes were guaranteed".into()]);
            }),
            ("unknown: no sample", |_, v| {
                v.verdict = Verdict::Unknown("no sample".into());
            }),
            ("an election was unsafe", |m, _| {
                m.groups[0].unsafe_election = Some("s2 was ahead".into());
            }),
            ("2 rows exist that no client tried", |_, v| v.strays = 2),
            ("4 writes were still in flight", |_, v| v.pending = 4),
            ("s1 could not be read: down", |_, v| {
                node(v, "s1").unreadable = Some("down".into());
            }),
            ("s1 is streaming, but differs from p by 7 rows", |_, v| {
                node(v, "s1").differing = 7;
            }),
            ("were not read", |_, v| v.at = Stamp(4)),
        ];

        for (part, defect) in defects {
            let found = violations(model(defect).first_group(), since);
            assert!(found.len() == 1 && found[0].contains(part), "{part}: {found:?}");
        }

        assert_eq!(violations(Lab::default().first_group(), since).len(), 1);
    }
}
