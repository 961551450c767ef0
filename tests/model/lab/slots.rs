//! Slots that keep WAL, and a disk that fills.

use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_cluster::journal::EntryKind;
use replab_cluster::symptom::Symptom;
use replab_data::Lsn;
use replab_data::nodes::sample::{Observation, Sample, SlotRow};
use replab_data::tone::Tone;
use replab_lab::messages::Msg;

use super::primary;
use crate::support::journal::{HasJournal as _, finding, refusal_of};
use crate::support::simulated::{Lab, journals, standby};

#[test]
fn full_disk_pauses_the_writer_until_space_is_freed() {
    let mut lab = Lab::with(None);
    let disk = |free: Option<u64>| Msg::Observed(Observation::Disk(free));
    let held = |effects: &[Effect]| matches!(effects, [Effect::Writer(plan)] if plan.held);
    assert!(lab.msg(disk(Some(2 << 30))).is_empty());
    assert!(held(&lab.msg(disk(Some(900 << 20)))), "the writer is held");
    assert!(lab.has(EntryKind::DiskFloor, Tone::Bad));
    assert!(lab.msg(disk(Some(800 << 20))).is_empty(), "it is held already");
    assert!(held(&lab.command("clients 8")), "whatever the command");
    assert!(held(&lab.command("resume")));
    lab.command("write 5");
    assert!(lab.has(refusal_of("write 5"), Tone::Bad));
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
    assert!(lab.has(EntryKind::DiskFloor, Tone::Good));
    assert_snapshot!(journals());
}

#[test]
fn endangered_slots_are_reported_once() {
    let mut lab = Lab::with(None);
    let slot = |status, kept| slot("s1", status, kept);
    let see = |lab: &mut Lab, row: SlotRow| {
        let mut sample = primary("", &[("s2", "async", 100)], 0);
        sample.slots = vec![row];
        lab.observe("p", sample);
        lab.settle();
    };
    see(&mut lab, slot("reserved", 1_000));
    assert_eq!(lab.count_findings("p"), 0);
    see(&mut lab, slot("unreserved", 5_000));
    assert!(lab.has(finding("p", Symptom::SlotKeepsWal), Tone::Warn));
    let condition = |text: &str, lab: &Lab| {
        text.parse::<replab_lesson::condition::Condition>()
            .unwrap()
            .holds_with_value(lab.model.first_group().state())
            .0
    };
    assert!(condition("slot_status(s1) = unreserved", &lab) && condition("slot_kept(s1) > 4kB", &lab));
    see(&mut lab, slot("lost", 9_000));
    assert!(lab.has(finding("p", Symptom::SlotLost), Tone::Bad));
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
    assert_snapshot!(journals());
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
            lab.settle();
        };
        see(&mut lab, &row);
        assert!(lab.has(finding(on, Symptom::SlotKeepsWal), Tone::Warn));

        see(
            &mut lab,
            &SlotRow {
                wal_status: Some("lost".into()),
                ..row
            },
        );
        let status = lab
            .model
            .status()
            .nodes
            .into_iter()
            .find(|node| node.name.as_str() == on);
        let lost = status
            .unwrap()
            .warnings
            .into_iter()
            .find(|found| found.cause.word() == "slot-lost");
        let drops = lost
            .unwrap()
            .fix
            .iter()
            .any(|line| line.script.contains(&format!("('{name}')")));
        assert_eq!((drops, lab.mentions("`rejoin")), (unowned, !unowned));
    }
    assert_snapshot!(journals());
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
        confirmed: None,
        failover: false,
        pid: None,
        logical: false,
    }
}
