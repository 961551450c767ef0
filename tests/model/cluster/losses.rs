//! Each change of the primary has its own record, and only the writes that it has lost.

use replab_cluster::failover::primary_change::ChangeKind;
use replab_cluster::work::loss_status::{ClientLoss, Loss, LostWork};
use replab_control::diagnosis::situation::Situation;
use replab_data::nodes::sample::NodeState;
use replab_data::work::write_ids::{Ack, IdRange, count_ids};
use replab_lab::Lab;
use replab_lab::messages::Msg;

use crate::cluster::timeline::story::Story;
use crate::support::models::name;
use crate::ui::screens::{picture, view};

/// s1 replaces p, and lacks the 60 writes of p's last three seconds.
fn after_a_lossy_failover() -> Story {
    let mut story = Story::new(2);
    story.run(4).command("cut p | s1 s2").run(3);
    story.command("kill p").run(2).promote("s1").run(1);
    story.lab.msg(Msg::FirstAck(name("s1")));
    story
}

/// s2 replaces s1, after it has been cut off for so many seconds.
fn after_two_failovers(cut_s: u64) -> Story {
    let mut story = after_a_lossy_failover();
    story.command("follow s2 s1").run(2).command("cut s1 s2").run(cut_s);
    story.command("kill s1").run(2).promote("s2").run(1);
    story
}

/// For each change: the writes that it has lost, and those that an earlier one may have lost instead.
fn counted(lab: &Lab) -> Vec<(u64, u64)> {
    let changes = lab.first_group().group.primary_changes.iter();
    let losses = changes.map(|change| change.counted.as_ref().unwrap());
    losses
        .map(|loss| (count_ids(&loss.writes), count_ids(&loss.perhaps_earlier)))
        .collect()
}

#[test]
fn a_lossless_failover_is_not_blamed_for_an_earlier_loss() {
    let mut story = after_two_failovers(0);
    let first_at = story.lab.model.first_group().primary_changes[0].at;
    for action in [None, Some("rate 10")] {
        if let Some(action) = action {
            story.command(action).run(1);
        }
        story.verify();

        let lab = &story.lab.model;
        let Situation::FailedOver(failover, Some(Loss::Nothing(_))) = lab.first_group().situation() else {
            panic!("{:?}", lab.first_group().situation());
        };
        let earlier = failover.earlier_loss.unwrap();
        assert_eq!((earlier.writes, earlier.at), (60, Some(first_at)));
        assert_eq!(counted(lab), [(60, 0), (0, 0)]);

        let verification = lab.first_group().group.verification.as_ref().unwrap();
        assert_eq!(verification.lost, 60);
        assert!(verification.unread_that_may_have_them().eq([&name("p")]));
    }
}

#[test]
fn two_losses_are_counted_apart_without_a_verify_between_them() {
    let mut story = after_two_failovers(1);
    story.verify();
    let lab = &story.lab.model;
    assert_eq!(counted(lab), [(60, 0), (20, 0)]);
    assert!(matches!(
        lab.first_group().situation(),
        Situation::LostWrites(
            Some(_),
            LostWork {
                writes: ClientLoss::Counted(20),
                ..
            }
        )
    ));
}

#[test]
fn two_failovers_on_the_screen() {
    let mut screens = Vec::new();
    for cut_s in [0, 1] {
        let mut story = after_two_failovers(cut_s);
        story.command("rate 20").run(6).verify();
        screens.push(picture(&story.lab.model, &view(), (80, 24)));
    }
    insta::assert_snapshot!(screens.join("\n"));
}

/// s2 misses p's last four seconds, and s1 only the last one. s1 is promoted and writes for a second, and then s2 is.
fn after_promoting_a_standby_that_missed_a_failover(verifies_between: bool) -> Story {
    let mut story = Story::new(2);
    story.run(4).command("cut p s2").run(3).command("cut p s1").run(1);
    story.command("kill p").run(2).promote("s1").run(1);
    if verifies_between {
        story.verify();
    }
    story.command("kill s1").run(2).promote("s2").run(1);
    story
}

#[test]
fn a_loss_is_only_divided_as_far_as_the_evidence_goes() {
    let mut story = after_promoting_a_standby_that_missed_a_failover(true);
    assert_eq!(counted(&story.verify().lab.model), [(20, 0), (80, 0)]);

    let mut story = after_promoting_a_standby_that_missed_a_failover(false);
    assert_eq!(counted(&story.verify().lab.model), [(0, 0), (20, 80)]);
    assert!(matches!(
        story.lab.model.first_group().situation(),
        Situation::LostWrites(
            Some(_),
            LostWork {
                writes: ClientLoss::CountedWithEarlier(100),
                ..
            }
        )
    ));

    // The rows of the second primary settle it.
    story.set_state("s1", NodeState::Running).run(1);
    assert_eq!(counted(&story.verify().lab.model), [(20, 0), (80, 0)]);
}

#[test]
fn going_back_to_the_old_primary_is_no_failover_and_recovers_its_writes() {
    let mut story = after_a_lossy_failover();
    story.verify().command("start p").run(1).command("fence s1").run(1);
    let group = story.lab.model.first_group();
    let kinds: Vec<ChangeKind> = group.primary_changes.iter().map(|change| change.kind).collect();
    assert_eq!(kinds, [ChangeKind::Failover, ChangeKind::Kept]);
    assert!(group.last_promotion().is_none());

    assert_eq!(counted(&story.verify().lab.model), [(0, 0), (40, 0)]);
}

#[test]
fn each_change_keeps_its_own_outage_and_fork() {
    let story = after_two_failovers(0);
    let group = story.lab.model.first_group();
    for (change, timeline) in group.primary_changes.iter().zip(&group.timelines[1..]) {
        assert_eq!(change.fork, timeline.fork);
        assert!((2_000_000..2_500_000).contains(&change.outage_us.unwrap()));
    }
}

#[test]
fn a_write_on_a_former_primary_that_was_not_yet_seen_to_start_is_its_own() {
    let mut story = Story::new(2);
    story.command("target p").run(2).lab.msg(Msg::FirstAck(name("p")));
    story.command("kill p").run(2).promote("s1").run(1);

    let write = IdRange {
        client: 2,
        first: 1,
        last: 1,
    };
    story.lab.msg(Msg::Tried(vec![write]));
    story.lab.msg(Msg::Wrote(vec![(write, Ack::Acked)]));
    assert_eq!(counted(&story.verify().lab.model), [(1, 0)]);
}
