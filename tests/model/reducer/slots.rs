//! Slots that keep WAL, and a disk that fills.

use replab_model::Lsn;
use replab_model::cluster::messages::{Effect, Msg};
use replab_model::cluster::nodes::sample::{Observation, Sample, SlotRow};

use super::primary;
use crate::support::simulated::{Lab, standby};

#[test]
fn full_disk_pauses_the_writer_until_space_is_freed() {
    let mut lab = Lab::with(None);
    let disk = |free: Option<u64>| Msg::Observed(Observation::Disk(free));
    let held = |effects: &[Effect]| matches!(effects, [Effect::Writer(plan)] if plan.held);
    assert!(lab.msg(disk(Some(2 << 30))).is_empty());
    assert!(held(&lab.msg(disk(Some(900 << 20)))), "the writer is held");
    assert!(lab.logged("only 900 MB are free") && lab.logged("the floor of 1.0 GB"));
    assert!(lab.msg(disk(Some(800 << 20))).is_empty(), "it is held already");
    assert!(held(&lab.command("clients 8")), "whatever the command");
    assert!(held(&lab.command("resume")));
    lab.command("write 5");
    assert!(lab.logged("write 5: the disk of the nodes' data has only 800 MB free"));
    assert!(lab.msg(disk(None)).is_empty(), "what can't be seen changes nothing");
    assert!(lab.model.shared.disk_low);
    assert!(
        lab.msg(disk(Some(1 << 30))).is_empty(),
        "at the edge it doesn't stop and go"
    );
    let effects = lab.msg(disk(Some(2 << 30)));
    assert!(
        matches!(&effects[..], [Effect::Writer(plan)] if !plan.paused && plan.clients == 8),
        "{effects:?}"
    );
    assert!(lab.logged("the writer resumes"));
}

#[test]
fn endangered_slots_are_reported_once() {
    let mut lab = Lab::with(None);
    let slot = |status, kept| slot("s1", status, kept);
    let see = |lab: &mut Lab, row: SlotRow| {
        let mut sample = primary("", &[("s2", "async", 100)], 0);
        sample.slots = vec![row];
        lab.observe("p", sample);
    };
    see(&mut lab, slot("reserved", 1_000));
    assert!(!lab.logged("the slot s1"), "that is how it should be");
    see(&mut lab, slot("unreserved", 5_000));
    assert!(lab.logged("the slot s1 on p is unreserved"));
    let condition = |text: &str, lab: &Lab| {
        text.parse::<replab_model::lessons::condition::Condition>()
            .unwrap()
            .holds_with_value(lab.model.first_group())
            .0
    };
    assert!(condition("slot_status(s1) = unreserved", &lab) && condition("slot_kept(s1) > 4kB", &lab));
    see(&mut lab, slot("lost", 9_000));
    assert!(lab.logged("`rejoin s1` brings the standby back with a new slot"));
    assert!(
        condition("slot_status(s1) = lost", &lab) && !condition("slot_kept(s1) > 0", &lab),
        "nothing is kept any more"
    );
    let summary = lab.model.shared.journal.total_entries_written();
    assert_eq!(
        lab.model.first_group().fault_log.last().map(|f| f.kind.as_str()),
        Some("slot-lost")
    );
    see(&mut lab, slot("lost", 9_000));
    assert_eq!(lab.model.shared.journal.total_entries_written(), summary);
}

/// `rejoin` repairs a standby's own slot. An orphaned slot, or one on a server that the standby left, is dropped by
/// SQL.
#[test]
fn orphaned_slot_is_dropped_not_rejoined() {
    for (name, on, logical, unowned) in [
        ("s1", "p", false, false),
        ("x", "p", false, true),
        ("s1", "p", true, true),
        ("s1", "s2", false, true),
    ] {
        let mut lab = Lab::with(None);
        let row = SlotRow {
            logical,
            ..slot(name, "unreserved", 5_000)
        };
        let see = |lab: &mut Lab, row: &SlotRow| {
            let sample = if on == "p" { primary("", &[], 0) } else { standby(100) };
            lab.observe(
                on,
                Sample {
                    slots: vec![row.clone()],
                    ..sample
                },
            );
        };
        see(&mut lab, &row);
        let who = if unowned { "its consumer" } else { name };
        assert!(
            lab.logged(&format!("it is lost unless {who} catches up")),
            "{}",
            lab.last_message()
        );

        see(
            &mut lab,
            &SlotRow {
                wal_status: Some("lost".into()),
                ..row
            },
        );
        let drop = format!("`sql {on} SELECT pg_drop_replication_slot('{name}')` drops it");
        assert_eq!(
            (lab.logged(&drop), lab.logged("`rejoin")),
            (unowned, !unowned),
            "{}",
            lab.last_message()
        );
    }
}

pub(super) fn slot(standby: &str, status: &str, kept: i64) -> SlotRow {
    SlotRow {
        name: standby.into(),
        active: false,
        restart: Some(Lsn(1)),
        wal_status: Some(status.into()),
        kept_bytes: Some(kept),
        safe_bytes: Some(10),
        invalidated: None,
        copy: None,
        pid: None,
        logical: false,
    }
}
