//! `trace` against physics: no reply is faster than its link, and no OK comes before the replies that the rule
//! requires.

use std::ops::Range;

use replab_cluster::work::trace_wording;
use replab_data::Lsn;
use replab_data::nodes::topology::Topology;
use replab_data::rng::SeededRng;
use replab_data::terms::CommitLevel;
use replab_data::work::trace::{CommitTrace, Release, TraceClock, TraceEvent, TraceMessage, TraceOutcome};
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_runtime::docker::RelayMode;

use crate::support::firewall::Firewall;
use crate::support::harness::{Harness, name};

fn last_trace(model: LabModel<'_>) -> &CommitTrace {
    model.shared.traces.last().expect("a trace")
}

/// Waits until the last trace has its answer, and all standbys have reported the replay.
async fn complete_trace(harness: &mut Harness) -> CommitTrace {
    let is_complete = |trace: &&CommitTrace| {
        let has_replayed = |node| trace.first_reply(node, TraceMessage::Replayed).is_some();
        trace.answer().is_some() && trace.plan.standbys.iter().all(|standby| has_replayed(&standby.node))
    };
    harness
        .until("a complete trace", |model| {
            Some(last_trace(model)).filter(is_complete).cloned()
        })
        .await
}

async fn trace_after(harness: &mut Harness, commands: &[&str]) -> CommitTrace {
    for command in commands.iter().chain(&["trace"]) {
        harness.command(command).await;
    }
    complete_trace(harness).await
}

fn wal_to<'a>(trace: &'a CommitTrace, standby: &str) -> &'a TraceEvent {
    let is_it = |event: &&TraceEvent| event.message == TraceMessage::Wal && event.to.to_string() == standby;
    trace
        .events
        .iter()
        .find(is_it)
        .unwrap_or_else(|| panic!("no WAL to {standby}: {trace:#?}"))
}

/// Microseconds from the departure of the WAL until the standby's first reply has arrived.
fn round_trip_us(trace: &CommitTrace, standby: &str) -> u64 {
    trace
        .first_reply(&name(standby), TraceMessage::Written)
        .unwrap()
        .arrived_us
        - wal_to(trace, standby).sent_us
}

/// A slow link, a blocked commit, a cascade and a slow client, on a primary with two standbys.
async fn traces_obey_their_links(mut harness: Harness) {
    let trace = trace_after(&mut harness, &["slow p s1 40ms", "sync first 1 (s1, s2)"]).await;
    assert!(round_trip_us(&trace, "s1") >= 80_000, "{trace:#?}");
    assert_eq!(trace_wording::released_by(&trace), Some("s1"), "{trace:#?}");
    assert!(trace.releasing_reply().unwrap().message >= TraceMessage::Flushed);
    let is_sidecar = harness.model().shared.platform.sidecar_reason.is_some();
    assert_eq!(
        trace.clock,
        if is_sidecar {
            TraceClock::SidecarRelays
        } else {
            TraceClock::HostRelays
        }
    );

    harness.listen();
    let program = env!("CARGO_BIN_EXE_replab");
    let lab = &harness.model().shared.lab;
    let mut script = tokio::process::Command::from(harness.run(&format!("'{program}' do --lab {lab} --json trace")));
    let printed = harness.during(script.output(), |_| ()).await.unwrap();
    let reply: serde_json::Value = serde_json::from_slice(&printed.stdout).unwrap_or_else(|_| panic!("{printed:?}"));
    let report = &reply["trace"];
    let first = &reply["trace"]["events"][0];
    assert!(
        report["released_by"] == "s1" && report["wait_us"].as_u64() >= Some(80_000),
        "{reply}"
    );
    assert!(
        first["message"] == "commit" && first["from"] == "client" && first["sent_us"] == 0,
        "{reply}"
    );

    harness.command("cut s1 -> p").await;
    harness.command("trace").await;
    harness
        .until_true("the WAL", |m| {
            last_trace(m).first_reply(&name("s2"), TraceMessage::Flushed).is_some()
        })
        .await;
    let blocked = last_trace(harness.model()).clone();
    assert_eq!(blocked.missing_replies(), Some((1, vec![&name("s1")])), "{blocked:#?}");
    let waits =
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'replab trace' AND wait_event = 'SyncRep'";
    harness.command("trace").await;
    assert_eq!(
        harness.psql("p", waits).await,
        "1",
        "a second trace sends no second commit"
    );
    harness.command("heal").await;
    let released = complete_trace(&mut harness).await;
    assert_eq!(
        (released.op, trace_wording::released_by(&released)),
        (blocked.op, Some("s1")),
        "{released:#?}"
    );
    assert!(released.answer().unwrap().sent_us >= 2_000_000, "{released:#?}");

    let trace = trace_after(
        &mut harness,
        &["sync off", "follow s2 s1", "slow s1 s2 20ms", "slow client p 10ms"],
    )
    .await;

    assert_eq!(
        (
            trace_wording::released_by(&trace),
            wal_to(&trace, "s2").from.to_string().as_str()
        ),
        (Some("none"), "s1")
    );
    assert!(
        wal_to(&trace, "s2").sent_us >= wal_to(&trace, "s1").arrived_us,
        "{trace:#?}"
    );
    assert!(
        round_trip_us(&trace, "s2") >= 40_000 && wal_to(&trace, "s1").sent_us >= 10_000,
        "{trace:#?}"
    );
    assert!(trace.answer().unwrap().arrived_us >= 20_000, "{trace:#?}");
    harness.close().await;
}

everywhere! { WriterPlan::default();
    traces_obey_their_links [as_processes: Quick];
}

#[lab_test(short, multi_thread)]
async fn sidecar_relays_trace_on_one_clock() {
    let topology = Topology::primary_with_standbys(2);
    if let Some(harness) = Harness::in_docker_with_sidecar(18, topology, WriterPlan::default()).await {
        traces_obey_their_links(harness).await;
    }
}

/// For each seed: a rule, a level and three delays, while the writers write. The test evaluates the rule itself.
async fn check_seeds(seeds: Range<u64>) {
    let topology = Topology::primary_with_standbys(3);
    let Some(mut harness) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };

    let mut previous_ms = [("", 0); 3];
    for seed in seeds {
        let mut rng = SeededRng::new(seed, 0);
        let mut listed = rng.sample(&["s1", "s2", "s3"], 3);
        listed.truncate(rng.between(1, 3) as usize);
        let method = *rng.pick(&["first", "any"]).unwrap();
        let count = rng.between(1, listed.len() as u64) as usize;
        let level = *rng.pick(&CommitLevel::ALL).unwrap();
        let is_off = rng.chance(10);
        let rule = if is_off {
            "off".to_owned()
        } else {
            format!("{method} {count} ({})", listed.join(", "))
        };
        let delays_ms = ["s1", "s2", "s3"].map(|standby| (standby, rng.between(1, 40)));

        // A delay that the link already has would be refused.
        for (standby, ms) in delays_ms.iter().filter(|delay| !previous_ms.contains(delay)) {
            harness.command(&format!("slow p {standby} {ms}ms")).await;
        }

        previous_ms = delays_ms;
        harness.command(&format!("sync {rule}")).await;
        if method == "first" && !is_off {
            // Each WAL sender takes its new priority by itself.
            let order = "SELECT string_agg(application_name, ' ' ORDER BY sync_priority) \
                         FROM pg_stat_replication WHERE sync_priority > 0";
            harness.until_psql("p", order, &listed.join(" ")).await;
        }

        let trace = trace_after(&mut harness, &[&format!("commit {level}")]).await;
        let case = format!("seed {seed}: {rule}, {level}, {delays_ms:?}\n{trace:#?}");
        for (standby, ms) in delays_ms {
            assert!(round_trip_us(&trace, standby) >= 2_000 * ms, "{case}");
        }

        let stage = match level {
            CommitLevel::RemoteWrite if !is_off => TraceMessage::Written,
            CommitLevel::On if !is_off => TraceMessage::Flushed,
            CommitLevel::RemoteApply if !is_off => TraceMessage::Replayed,
            _ => {
                assert_eq!(trace_wording::released_by(&trace), Some("none"), "{case}");
                continue;
            }
        };
        listed.truncate(if method == "first" { count } else { 3 });
        let mut replies: Vec<_> = listed
            .iter()
            .map(|s| trace.first_reply(&name(s), stage).unwrap())
            .collect();
        replies.sort_by_key(|reply| reply.arrived_us);
        assert!(
            replies[count - 1].arrived_us <= trace.answer().unwrap().sent_us,
            "{case}"
        );
        assert_eq!(
            trace.releasing_reply().map(|reply| reply.arrived_us),
            Some(replies[count - 1].arrived_us),
            "{case}"
        );
    }

    harness.close().await;
}

#[lab_test(multi_thread)]
async fn ok_never_precedes_the_required_replies() {
    check_seeds(0..6).await;
}

#[lab_test(extended, multi_thread)]
async fn ok_never_precedes_the_required_replies_for_200_seeds() {
    check_seeds(0..200).await;
}

type TraceCheck = fn(&CommitTrace) -> bool;

/// Each way in which a blocked commit ends, and what the trace then says.
#[lab_test(extended, multi_thread)]
async fn blocked_commits_end_in_every_way() {
    let topology = Topology::primary_with_standbys(2);
    let Some(mut harness) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };

    let cases: [(&[&str], &str, TraceCheck); 5] = [
        (&["sync first 1 (s1, s2)", "freeze s1"], "kill s1", |trace| {
            matches!(trace.release(), Some(Release::Takeover(_)))
        }),
        (&["sync first 1 (s1)"], "cancel", |trace| {
            trace.outcome == TraceOutcome::Cancelled
        }),
        (&[], "sync off", |trace| trace.release() == Some(Release::RuleChanged)),
        (&["sync first 1 (s1)"], "start s1", |trace| {
            matches!(trace.release(), Some(Release::Reply(_)))
        }),
        (&["freeze s1"], "kill p", |trace| {
            matches!(trace.outcome, TraceOutcome::Unknown(_))
        }),
    ];

    for (setup, end, has_ended_as_expected) in cases {
        for command in setup.iter().chain(&["trace"]) {
            harness.command(command).await;
        }

        assert_eq!(
            last_trace(harness.model()).missing_replies(),
            Some((1, vec![&name("s1")])),
            "{end}"
        );
        harness.command(end).await;
        harness
            .until_true(end, |m| last_trace(m).outcome != TraceOutcome::Waiting)
            .await;
        let trace = last_trace(harness.model());
        assert!(has_ended_as_expected(trace), "{end}: {trace:?}");
    }

    assert!(harness.try_command("trace").await.unwrap_err().contains("p is down"));
    harness.command("reset").await;
    assert!(harness.model().shared.traces.is_empty());
    harness.close().await;
}

/// On a quiet server the commit record is the last one, so SQL shows where it ends. The trace adds no row.
async fn commit_lsn_is_the_servers(mut harness: Harness) {
    harness.command("heartbeat off").await;
    harness.quiesce_writer().await;
    let mut equal = 0;
    for _ in 0..5 {
        let traced = trace_after(&mut harness, &[]).await.commit_lsn.unwrap();
        let flushed: Lsn = harness
            .psql("p", "SELECT pg_current_wal_flush_lsn()")
            .await
            .parse()
            .unwrap();
        assert!(traced <= flushed, "{traced} {flushed}");
        equal += u32::from(traced == flushed);
    }

    // The background writer logs the running transactions every 15 seconds.
    assert!(equal >= 3, "{equal} of 5");
    harness.close().await;
}

everywhere! { WriterPlan::default();
    commit_lsn_is_the_servers [in_docker_17: Extended, in_docker_18: Extended, in_docker_19: Extended];
}

#[lab_test(extended, multi_thread)]
async fn direct_links_show_only_the_client() {
    if !Firewall::is_available() {
        return;
    }

    let topology = Topology::primary_with_standbys(1);
    let walled = Harness::in_docker_firewalled(18, RelayMode::Host, topology, WriterPlan::default()).await;
    let Some((mut harness, _proxy, _firewall)) = walled else {
        return;
    };

    harness.command("sync first 1 (s1)").await;
    harness.command("trace").await;
    let trace = harness
        .until("the OK", |m| last_trace(m).answer().map(|_| last_trace(m).clone()))
        .await;
    let messages: Vec<_> = trace.events.iter().map(|event| event.message).collect();
    assert_eq!(
        (messages, trace_wording::released_by(&trace)),
        (vec![TraceMessage::Commit, TraceMessage::Answer], None)
    );
    assert_eq!(trace.clock, TraceClock::ClientRelay);
    harness.close().await;
}
