//! Compares the countdowns for silent links and lost primaries with the time at which PostgreSQL, or the lab's failure
//! detector, actually notices.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use replab_cluster::Node;
use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::failover::handover::HandoverKind;
use replab_cluster::network::timeouts::TimeoutCountdown;
use replab_cluster::replication::status::LinkStatus;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;

use crate::support::harness::{DEADLINE, Harness, name};

everywhere! { WriterPlan::default();
    detector_countdown_is_accurate_for_a_silent_primary [as_processes: Quick];
    a_cut_link_is_noticed_when_the_countdown_says;
    one_way_cut_is_noticed_on_one_side;
    detector_countdown_is_accurate_for_a_cut_off_primary;
}

/// How much earlier than its countdown a timeout may fire: the countdown comes from samples. A busy machine can make it
/// fire later by any amount, so the bench `reactions` checks that.
const SLACK: Duration = Duration::from_millis(900);

fn s1(model: LabModel<'_>) -> &Node {
    model.group.node(&name("s1")).unwrap()
}

/// p's sender for s1, and the receiver that a node has.
const SENDER: &str = "SELECT count(*) FROM pg_stat_replication WHERE application_name = 's1'";
const RECEIVER: &str = "SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'";

/// From now until `psql` counts no row any more on the node that counts down, compared with its countdown. Who counted
/// down meanwhile.
async fn noticed(harness: &mut Harness, countdown: TimeoutCountdown, rows: &str) -> String {
    let began = Instant::now();
    let left = Duration::from_millis(countdown.left_ms().expect("a timeout is set"));
    println!("{countdown:?}");
    assert_eq!(countdown.timeout_ms, 5_000);
    assert!(
        left < Duration::from_secs(5),
        "silence is counted from the last message: {left:?}"
    );
    let mut counting = BTreeSet::new();

    // The silence of interest lasts five seconds; a shorter one is just a busy server.
    let really = |c: &TimeoutCountdown| c.silent_ms > 2_000;
    let mut on_sample = |m: LabModel| {
        counting.extend(
            m.link_timeout_countdowns()
                .into_iter()
                .filter(really)
                .map(|c| c.by.to_string()),
        );
    };

    while harness
        .psql_while(countdown.by.as_str(), rows, &mut on_sample)
        .await
        .as_deref()
        != Ok("0")
    {
        assert!(
            began.elapsed() < DEADLINE,
            "{} doesn't give up\n{}",
            countdown.by,
            harness.journal()
        );
    }

    let took = began.elapsed();
    println!(
        "{} gave up on {} after {took:?}; the countdown showed {left:?}",
        countdown.by, countdown.on
    );
    assert!(
        took + SLACK > left,
        "{} gave up after {took:?}, not {left:?}",
        countdown.by
    );
    counting.into_iter().collect::<Vec<_>>().join(" ")
}

/// The lab has seen it too: what it knew before may be of the connection that ended.
async fn streams_again(harness: &mut Harness) {
    harness.until_psql("s1", RECEIVER, "1").await;
    let from = harness.model().shared.now;
    let streams = |m: LabModel| m.standby_status(s1(m)).link == LinkStatus::Connected("streaming".into());
    let sampled = |m: LabModel| m.node(&name("p")).unwrap().sampled_at > Some(from);
    harness.until_true("s1 to stream", |m| sampled(m) && streams(m)).await;
    harness
        .until_true("nothing to count down", |m| m.link_timeout_countdowns().is_empty())
        .await;
}

async fn a_cut_link_is_noticed_when_the_countdown_says(mut harness: Harness) {
    harness.command("set wal_sender_timeout 5s").await;
    harness.command("set wal_receiver_timeout 5s").await;
    harness
        .until_true("an acked write", |m| m.ledger.counts().acked > 20)
        .await;
    harness
        .until_true("nothing to count down", |m| m.link_timeout_countdowns().is_empty())
        .await;
    harness.command("cut p s1").await;
    let sender = harness
        .until("the sender's countdown", |m| m.sender_countdown(s1(m)))
        .await;
    assert_eq!(
        harness.psql("p", SENDER).await,
        "1",
        "PostgreSQL still calls it streaming"
    );
    let sender = harness.model().sender_countdown(s1(harness.model())).unwrap_or(sender);

    assert!(matches!(
        harness.model().standby_status(s1(harness.model())).link,
        LinkStatus::LastKnown { .. }
    ));
    assert_eq!(
        noticed(&mut harness, sender, SENDER).await,
        "p s1",
        "neither hears the other"
    );

    harness
        .until_true("the row to go", |m| {
            m.standby_status(s1(m)).link == LinkStatus::Disconnected
        })
        .await;
    harness
        .until_true("the sender's countdown to end", |m| m.sender_countdown(s1(m)).is_none())
        .await;
    harness.command("heal p s1").await;
    streams_again(&mut harness).await;

    // A frozen primary neither receives nor sends, so its standbys' receivers detect it.
    harness.command("freeze p").await;
    let receiver = harness
        .until("the receiver's countdown", |m| m.receiver_countdown(s1(m)))
        .await;
    assert!(
        harness.model().sender_countdown(s1(harness.model())).is_none(),
        "a frozen primary times out no standby"
    );
    assert_eq!(noticed(&mut harness, receiver, RECEIVER).await, "s1 s2");
    harness.command("thaw p").await;
    harness
        .until_true("nothing to count down", |m| m.link_timeout_countdowns().is_empty())
        .await;
    harness.close().await;
}

/// The side that still receives has no countdown.
async fn one_way_cut_is_noticed_on_one_side(mut harness: Harness) {
    for setting in [
        "wal_sender_timeout 5s",
        "wal_receiver_timeout 5s",
        "wal_receiver_status_interval 1s",
    ] {
        harness.command(&format!("set {setting}")).await;
    }

    harness
        .until_true("acked writes", |m| m.ledger.counts().acked > 20)
        .await;

    // p has s1's replies all the time; it learns that s1 gave up by the end of its connection.
    harness.command("cut p -> s1").await;
    let receiver = harness
        .until("the receiver's countdown", |m| m.receiver_countdown(s1(m)))
        .await;
    assert_eq!(noticed(&mut harness, receiver, RECEIVER).await, "s1");
    harness.command("heal p -> s1").await;
    streams_again(&mut harness).await;

    // s1 has all that p sends.
    harness.command("cut s1 -> p").await;
    let sender = harness
        .until("the sender's countdown", |m| m.sender_countdown(s1(m)))
        .await;
    assert_eq!(noticed(&mut harness, sender, SENDER).await, "p");
    harness.command("heal s1 -> p").await;
    streams_again(&mut harness).await;
    harness.close().await;
}

/// What the failure detector says at some moment of its countdown, against the moment at which it does take the primary
/// for dead.
async fn check_detector_countdown(mut harness: Harness, fault: &str, cause: FailoverCause) {
    harness.command("auto-failover on timeout 3s no-fence").await;
    let seen = |m: LabModel| {
        ["p", "s1", "s2"]
            .iter()
            .all(|n| m.detector.last_answered_at(&name(n)).is_some())
    };
    harness.until_true("the first probes", seen).await;
    harness
        .until_true("acked writes", |m| m.ledger.counts().acked > 20)
        .await;
    harness
        .until_true("nothing to count down", |m| m.ms_until_failover().is_none())
        .await;
    harness.command(fault).await;
    // A late probe starts another countdown for a moment.
    let countdown = |m: LabModel| Some((m.shared.now, m.ms_until_failover().filter(|(why, _)| *why == cause)?));
    let (from, (reported, left)) = harness.until("the countdown", countdown).await;
    let detected = harness.until("the failover", |m| m.handovers.last()?.detected).await;
    let took = Duration::from_millis(detected.ms_since(from));
    println!("{fault}: after {took:?}; the countdown showed {left} ms ({reported:?})");
    assert_eq!(
        (reported, harness.model().handovers[0].kind),
        (cause, HandoverKind::Failover(cause))
    );
    assert!(left < 3_000, "it counts from the last good answer: {left} ms");
    assert!(
        took + SLACK > Duration::from_millis(left),
        "it took {took:?}, not {left} ms"
    );
    harness
        .until_true("the end of it", |m| m.active_handover().is_none())
        .await;
    let handover = harness.model().handovers[0].clone();
    assert!(
        handover.exact && handover.failed.is_none(),
        "{handover:?}\n{}",
        harness.journal()
    );
    harness.close().await;
}

async fn detector_countdown_is_accurate_for_a_silent_primary(harness: Harness) {
    check_detector_countdown(harness, "freeze p", FailoverCause::Silent).await;
}

async fn detector_countdown_is_accurate_for_a_cut_off_primary(harness: Harness) {
    check_detector_countdown(harness, "cut p | s1 s2", FailoverCause::CutOff).await;
}
