//! Marks on the screen that have been false, each on real servers.

use replab_cluster::command::Command;
use replab_cluster::nodes::watch::comparison::{ComparedRow, Comparison};
use replab_cluster::replication::largest_lag::LargestLag;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::situation::{Situation, Trouble};
use replab_data::POSTGRES;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};
use replab_ui::input::keys::{Intent, Key, KeyInput};
use replab_ui::panels::topology::{BarNote, ServerMarks};

use crate::support::harness::{Harness, name};
use crate::support::screen::{picture, view};

everywhere! { WriterPlan::default();
    changes_of_the_plan_do_not_stop_the_clients;
    a_link_is_only_heavy_while_commits_wait_for_it;
    the_bars_stand_still_while_commits_are_blocked;
    the_lag_covers_a_standby_whose_upstream_was_removed;
    stale_reads_end_with_their_cure;
    a_silent_server_neither_delays_the_watch_nor_differs;
}

fn marks_of(model: LabModel, node: &str) -> ServerMarks {
    let mut all = ServerMarks::of_group(model).into_iter();
    all.find(|marks| marks.name == name(node)).unwrap()
}

/// Each of these commands wakes the clients, which then used to reserve a later time for their next write.
async fn changes_of_the_plan_do_not_stop_the_clients(mut harness: Harness) {
    harness.command("rate 2").await;
    for _ in 0..100 {
        for command in ["commit local", "commit on"] {
            harness.command(command).await;
            let sent_at = harness.model().shared.now;
            harness
                .until_true("the next message", |model| model.shared.now > sent_at)
                .await;
        }
    }

    let before = harness.psql("p", "SELECT count(*) FROM replab.writes").await;
    let has_more = format!("SELECT count(*) > {before} + 5 FROM replab.writes");
    harness.until_psql("p", &has_more, "t").await;
    harness.close().await;
}

async fn a_link_is_only_heavy_while_commits_wait_for_it(mut harness: Harness) {
    harness.command("sync first 1 (s1, s2)").await;
    harness
        .until_true("a heavy link", |model| marks_of(model, "s1").is_waited_for)
        .await;
    let is_heavy = |harness: &Harness| picture(&harness.session.lab, &view(), (120, 30)).contains("━ sync ");
    assert!(!marks_of(harness.model(), "s2").is_waited_for);

    for (level, is_waited_for) in [("local", false), ("off", false), ("remote_write", true)] {
        harness.command(&format!("commit {level}")).await;
        assert_eq!(marks_of(harness.model(), "s1").is_waited_for, is_waited_for, "{level}");
        assert!(is_waited_for || !is_heavy(&harness), "{level}");
    }
    harness.close().await;
}

async fn the_bars_stand_still_while_commits_are_blocked(mut harness: Harness) {
    for command in ["sync first 1 (s1)", "freeze s1"] {
        harness.command(command).await;
    }
    let held_end = |model: LabModel| {
        let marks = marks_of(model, "p");
        (marks.note == BarNote::PlusHeartbeat).then_some(marks.extent?.end)
    };
    let end = harness.until("the bars to stop", held_end).await;

    let wal = |model: LabModel| model.primary_node().unwrap().sample.as_ref().unwrap().wal;
    harness
        .until_true("more heartbeats", |model| wal(model).0 > end.0 + 2_000)
        .await;
    assert_eq!(held_end(harness.model()), Some(end));

    harness.command("thaw s1").await;
    let has_grown = |model: LabModel| marks_of(model, "p").extent.unwrap().end > end;
    harness.until_true("the bars to move", has_grown).await;
    harness.close().await;
}

async fn the_lag_covers_a_standby_whose_upstream_was_removed(mut harness: Harness) {
    for command in ["add s3 from s1", "remove s1", "write 1000"] {
        harness.command(command).await;
    }
    let is_large = |lab: &Lab| matches!(lab.largest_lag(), LargestLag::Bytes(100_000..)).then_some(());
    harness.until_lab("the lag of s3", is_large).await;
    assert!(matches!(
        marks_of(harness.model(), "s3").note,
        BarNote::Behind(100_000..)
    ));
    harness.close().await;
}

async fn stale_reads_end_with_their_cure(mut harness: Harness) {
    for command in ["readers 2", "set recovery_min_apply_delay 300ms on s1"] {
        harness.command(command).await;
    }
    let has_share = |is_wanted: fn(StaleShare) -> bool| {
        move |model: LabModel| model.readers.last_seconds.share().is_some_and(is_wanted)
    };
    harness
        .until_true("stale reads", has_share(StaleShare::is_notable))
        .await;
    assert!(harness.session.lab.status().nodes[1].has_stale_reads);

    for command in ["sync any 2 (s1, s2)", "commit remote_apply"] {
        harness.command(command).await;
    }
    harness
        .until_true("fresh reads", has_share(|share| share == StaleShare::None))
        .await;
    harness.close().await;
}

async fn a_silent_server_neither_delays_the_watch_nor_differs(mut harness: Harness) {
    harness
        .psql(
            "p",
            "CREATE TABLE public.one AS SELECT 1 AS n; GRANT SELECT ON public.one TO PUBLIC",
        )
        .await;
    for standby in ["s1", "s2"] {
        harness
            .until_psql(standby, "SELECT count(*) FROM pg_tables WHERE tablename = 'one'", "1")
            .await;
    }
    for command in ["watch SELECT n FROM public.one", "freeze s1"] {
        harness.command(command).await;
    }

    harness.psql("p", "UPDATE public.one SET n = 2").await;
    let is_shown = |model: LabModel| {
        let watch = model.shared.watch.as_ref().unwrap();
        let text_of = |node| watch.live_text(model.node(&name(node)).unwrap());
        [text_of("p"), text_of("s2")] == [Some("2".to_owned()), Some("2".to_owned())]
    };
    harness.until_true("the new value", is_shown).await;
    let lab = &harness.session.lab;
    let comparison = Comparison::of(lab, lab.shared.watch.as_ref().unwrap());
    assert!(!comparison.rows.iter().any(ComparedRow::differs));
    harness.close().await;
}

async fn start(topology: Topology) -> Option<Harness> {
    Box::pin(Harness::of_processes_on(POSTGRES, topology, WriterPlan::default())).await
}

async fn value_on(harness: &mut Harness, node: &str) -> String {
    harness.psql(node, "SELECT value FROM replab.items WHERE id = 1").await
}

#[lab_test(short, multi_thread, without_docker)]
async fn the_third_primary_is_compared_after_a_conflict_and_a_repair() {
    let Some(mut harness) = start(Topology::with_primaries(3, 0)).await else {
        return;
    };
    harness.command("conflict update-update a b").await;
    let on_c = value_on(&mut harness, "c").await;
    let other_side = if value_on(&mut harness, "a").await == on_c {
        "b"
    } else {
        "a"
    };
    harness.command(&format!("resolve a b keep {other_side}")).await;

    let kept = value_on(&mut harness, "a").await;
    let shared = &harness.session.lab.shared;
    let values = shared.values_of_conflict_row(&shared.current_conflict_row().unwrap());
    assert_eq!(
        Vec::from_iter(values.into_values().flatten()),
        [kept.clone(), kept.clone(), on_c]
    );
    assert_ne!(harness.session.lab.situation(0).1, Situation::Ok);

    let advice = |lab: &Lab| lab.iter().flat_map(|model| model.advice()).next();
    let repair = harness.until_lab("the advice", advice).await;
    harness.command(&repair.to_string()).await;
    harness
        .until_lab("green", |lab| (lab.situation(0).1 == Situation::Ok).then_some(()))
        .await;
    assert_eq!(value_on(&mut harness, "c").await, kept);
    harness.close().await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn a_primary_that_was_cut_off_during_a_conflict_stays_in_doubt_until_it_is_compared() {
    let Some(mut harness) = start(Topology::with_primaries(3, 0)).await else {
        return;
    };
    let press_x_on_c = |lab: &Lab| {
        let mut view = view();
        (view.group, view.node) = (2, Some(name("c")));
        let Some(Intent::Command(command)) = view.handle_input(lab, KeyInput::Key(Key::Char('x'))) else {
            panic!("{:?}", view.toast)
        };
        command.to_string()
    };

    let cut = press_x_on_c(&harness.session.lab);
    for command in [&cut, "conflict update-update a b", "resolve a b keep a"] {
        harness.command(command).await;
    }
    let links = &harness.session.lab.shared.links;
    assert!(
        ["a", "b"]
            .iter()
            .all(|other| links.is_cut(&name("c").into(), &name(other).into()))
    );

    let heal = press_x_on_c(&harness.session.lab);
    harness.command(&heal).await;
    assert!(harness.session.lab.shared.links.is_healthy());
    let is_in_doubt = |lab: &Lab| {
        lab.iter()
            .flat_map(|model| model.findings())
            .any(|it| it.symptom == Symptom::RowsMayDiffer)
    };
    assert!(is_in_doubt(&harness.session.lab));

    // The changes of one row that c gets from two servers may conflict there too.
    while is_in_doubt(&harness.session.lab) {
        let advice = |lab: &Lab| lab.iter().flat_map(|model| model.advice()).next();
        let command: Command = harness.until_lab("the advice", advice).await;
        harness.command(&command.to_string()).await;
    }
    harness.close().await;
}

#[lab_test(extended, multi_thread, without_docker, servers = 6)]
async fn a_region_that_is_down_appears_as_that() {
    let Some(mut harness) = start(replab_scenario::load_topology("regions".as_ref()).unwrap()).await else {
        return;
    };
    for size in [(80, 24), (120, 30)] {
        let screen = picture(&harness.session.lab, &view(), size);
        for (server, region) in [("eu", "eu"), ("eu1", "us"), ("us1", "eu")] {
            let mut rows = screen.lines().skip(3);
            let row = rows.find(|row| row.contains(&format!(" {server} · ")));
            assert!(row.is_some_and(|row| row.contains(&format!("· {region} "))), "{screen}");
        }
    }

    harness.command("region down eu").await;
    let is_down = |model: LabModel| model.troubles().contains(&Trouble::RegionDown(name("eu")));
    harness.until_true("the region", is_down).await;
    let entries = harness.model().shared.journal.entries();
    let given: Vec<String> = entries
        .filter_map(|entry| Some(entry.given_command()?.to_string()))
        .collect();
    assert!(
        given.contains(&"region down eu".to_owned()) && !given.contains(&"kill us1".to_owned()),
        "{given:?}"
    );
    harness.close().await;
}
