//! The tasks of the first stage. The lessons' own tests play two right solutions of each; these are wrong ones, ways
//! around the goal, and then one more that is right.

use replab_data::experiment::FailureKind::{ClaimUnmet, CommitUnprotected};
use replab_lab::LabModel;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::Step;

use super::Verdict::{Accepted, Explained, Forbidden, Refused};
use super::{Attempt, UNTIL_REPLAYED, attempt, attempt_in_docker, open_task};
use crate::support::built_in::{script, script_of, shape_of};
use crate::support::harness::Harness;
use crate::support::models::interactive;

const ORDER_BY_ORDER: &str =
    "p$ for n in $(seq 100); do echo \"INSERT INTO orders VALUES ('item $n');\"; done | psql -q";
const COPY_ORDERS: &str =
    "p$ psql -c 'TRUNCATE orders'; seq -f 'item %g' 100 | psql -c 'COPY orders (item) FROM STDIN'";
const COPY_WITHOUT_NAME: &str = "s2$ PGPASSWORD=secret pg_basebackup -h $P_HOST -p $P_PORT -U replicator -D $PGDATA -c fast -R; \
    pg_ctl start";
const POINT_AT_S2: &str = set!(
    "s1",
    "primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl'"
);

cases! {
    both_standbys_catch_up: "06" "" 1,
        ["s2$ psql -c 'SELECT pg_wal_replay_resume()'"] => Explained("other is still stale"),
        ["s2$ psql -c 'SELECT pg_wal_replay_pause()'", "s1$ pg_ctl start"] => Explained("other is still stale"),
        ["s2$ pg_ctl promote"] => Forbidden;
    a_second_standby_is_added: "02" "" 1,
        [COPY_WITHOUT_NAME] => Explained("don't wait"),
        [set!("p", "synchronous_standby_names = 'ANY 1 (s1, s2)'")] => Explained("pg_stat_replication"),
        [set!("p", "synchronous_standby_names = 'ANY 2 (*)'")] => Explained("no spare"),
        [set!("p", "synchronous_standby_names = 'ANY 1 (*)'")] => Accepted;
    the_cluster_is_prepared: "51" "" 1,
        [set!("p", "synchronous_standby_names = 's1'")] => Explained("one failed standby"),
        [set!("p", "synchronous_standby_names = 'ANY 2 (s1, s2)'")] => Explained("one failed standby"),
        [set!("p", "synchronous_standby_names = 's2, s1'")] => Accepted;
    the_standby_that_is_behind_is_promoted: "51" "" 2,
        ["s1$ pg_ctl promote"] => Forbidden;
    the_old_primary_is_started: "51" "" 2,
        ["p$ pg_ctl start"] => Forbidden;
    the_other_standby_follows: "51" "" 3,
        ["s1$ echo \"primary_conninfo = 'host=$S2_HOST'\" >> $PGDATA/postgresql.conf; pg_ctl reload"] => Explained("overrides"),
        [POINT_AT_S2] => Explained("its log"),
        [set!("s1", "primary_slot_name = ''")] => Accepted;
    the_new_primary_gets_a_rule: "51" "" 4,
        [set!("s1", "synchronous_standby_names = 's1'")] => Explained("set on s1"),
        [set!("s2", "synchronous_standby_names = 'p'")] => Explained("hanging"),
        [set!("s1", "fsync = off"), set!("s2", "synchronous_standby_names = 's1'")] => Refused(CommitUnprotected, "fsync"),
        [set!("s1", "fsync = on")] => Accepted;
    one_standby_is_left_behind: "01" "" 1,
        ["kill s2"] => Explained("s2"),
        ["start s2", "pause", "freeze s1"] => Explained("aren't writing"),
        ["thaw s1", "replay pause s1", "resume"] => Accepted;
    customers_see_their_orders: "03" "" 1,
        ["readers 4 from sticky"] => Explained("own orders"),
        ["set recovery_min_apply_delay 0 on s1", "readers 4 from primary"] => Explained("recovery_min_apply_delay"),
        ["pause", "set recovery_min_apply_delay 100ms on s1", "readers 4 from standbys"] => Explained("taking orders"),
        ["sync any 1 (s1, s2)", "commit remote_apply", "resume", "readers 4 from standbys"] => Explained("both standbys"),
        ["sync first 2 (s1, s2)", UNTIL_REPLAYED, "readers 4 from standbys"] => Accepted;
    reads_are_spread: "05" "" 1,
        ["readers 6 at 30/s from standbys"] => Explained("own orders"),
        ["readers 6 at 30/s from primary"] => Explained("on p"),
        ["set recovery_min_apply_delay 0 on s1", "readers 6 at 30/s from token"] => Explained("delays must stay"),
        ["sync any 2 (s1, s2, s3)", "commit remote_apply", "set recovery_min_apply_delay 100ms on s1", "readers 6 from standbys"]
            => Explained("every standby"),
        ["readers 3 from token"] => Accepted;
    commits_are_freed [as_processes: Short]: "08" "" 1,
        ["sync off"] => Explained("p alone"),
        ["sync first 1 (s1)", "commit local"] => Explained("synchronous_commit"),
        ["commit on", "start s1"] => Explained("stay down"),
        ["stop s1", set!("p", "synchronous_standby_names = 'ANY 1 (*)'")] => Accepted;
    writes_are_on_three_servers: "09" "" 1,
        ["sync first 3 (s1, s2, s3)"] => Explained("no spare"),
        ["sync first 2 (s1, s2, s4)"] => Explained("no spare"),
        ["sync any 1 (s1, s2, s3)"] => Explained("two servers"),
        [set!("p", "synchronous_standby_names = '2 (*)'")] => Accepted;
    one_standby_is_slow_and_one_dies: "11" "" 1,
        ["sync first 1 (s2, s1, s3)"] => Refused(ClaimUnmet, "s2"),
        ["sync off"] => Explained("p alone"),
        ["sync first 1 (s1, s2, s3)", "heal"] => Explained("repair that link"),
        ["slow p s1 250ms", "sync any 1 (s2, s3)"] => Accepted;
    orders_take_one_round_trip: "32" "" 1,
        [ORDER_BY_ORDER] => Explained("100 round trips"),
        ["sql p TRUNCATE orders", "sql p INSERT INTO orders SELECT 'item 1' FROM cart"] => Explained("each of the 100"),
        [COPY_ORDERS] => Accepted;
}

#[lab_test(extended, multi_thread, lesson = "28")]
async fn servers_are_made_to_disagree() {
    let by_hand = [
        "isolate a",
        "a$ psql -c \"UPDATE items SET value = 'red' WHERE id = 1\"",
        "b$ psql -c \"UPDATE items SET value = 'blue' WHERE id = 1\"",
    ];
    let attempts: [Attempt; 3] = [
        (&["sql a UPDATE items SET value = 'blue'"], Explained("should be red")),
        (
            &["heal", "sql a UPDATE items SET value = 'red'"],
            Explained("Cut it again"),
        ),
        (&by_hand, Accepted),
    ];
    attempt_in_docker("28", 1, &attempts).await;
}

#[lab_test(extended, multi_thread, lesson = "28")]
async fn a_duplicate_key_is_repaired() {
    const UNTIL_RUNNING: &str = "a$ until psql -Atc 'SELECT id FROM items' | grep -x 42; do sleep 0.2; done";
    let delete_on_b = [
        "b$ psql -c 'DELETE FROM items WHERE id = 35'",
        "b$ until psql -Atc 'SELECT id FROM items' | grep -x 40; do sleep 0.2; done",
    ];
    let insert_again = ["sql b INSERT INTO items VALUES (5, 'red'), (10, 'red')"];
    let attempts: [Attempt; 3] = [
        (&delete_on_b, Explained("a's subscription")),
        (
            &["sql a DELETE FROM items WHERE id IN (5, 10, 35)", UNTIL_RUNNING],
            Explained("lacks rows"),
        ),
        (&insert_again, Accepted),
    ];
    attempt_in_docker("28", 2, &attempts).await;
}

#[lab_test(extended, multi_thread, lesson = "28")]
async fn a_duplicate_key_is_not_repaired_by_dropping_the_key() {
    const DROP_KEY: &str = "ALTER TABLE items DROP CONSTRAINT items_pkey";
    let lines = [format!("sql a {DROP_KEY}"), format!("sql b {DROP_KEY}")];
    attempt_in_docker("28", 2, &[(&[&lines[0], &lines[1]], Explained("primary key"))]).await;
}

#[lab_test(extended, multi_thread, lesson = "31")]
async fn a_region_keeps_its_writes() {
    let any_receiver = ["sync off in eu", set!("us", "synchronous_standby_names = 'ANY 1 (*)'")];
    let attempts: [Attempt; 3] = [
        (&[set!("eu", "synchronous_standby_names = '*'")], Explained("on eu")),
        (&any_receiver, Explained("us1 itself")),
        (&[set!("us", "synchronous_standby_names = 'us1'")], Accepted),
    ];
    attempt_in_docker("31", 1, &attempts).await;
}

on_backends! { shape_of("02"); a_refused_pg_hba_conf_keeps_the_step_open; }

async fn a_refused_pg_hba_conf_keeps_the_step_open(mut harness: Harness) {
    let lesson = script_of("02", "");
    let edits_file = |step: &Step| step.by_learner && step.commands()[0].to_string().contains("pg_hba.conf");
    let turn = lesson.steps.iter().position(edits_file).unwrap();
    harness.listen();
    harness.session.lab.set_lesson(Some(interactive(lesson)));
    harness.session.handle_message(Msg::Play(Playback::Step(turn - 1)));
    let is_at_turn = |model: LabModel| script(model).playback.at == turn && script(model).is_learners_turn();
    harness.until_true("the turn", is_at_turn).await;

    let append = "for method in scram-sha256 scram-sha-256; do \
        echo \"host replication replicator all $method\" >> $PGDATA/pg_hba.conf; done; pg_ctl reload";
    harness.try_shell("p", append).await.unwrap();
    let is_refused = |model: LabModel| {
        let mut queries = script(model).current_goal_queries();
        queries.any(|(query, reading)| query.describe(reading).contains("refused"))
    };
    harness.until_true("the refusal", is_refused).await;

    let advice = |model: LabModel| {
        Some(
            script(model)
                .playback
                .goal
                .feedback
                .as_ref()?
                .split_once("with: ")?
                .1
                .to_owned(),
        )
    };
    let repair = harness.until("the advice", advice).await;
    harness
        .try_shell("p", &format!("{repair}; pg_ctl reload"))
        .await
        .unwrap();
    harness
        .until_true("the next step", |model| script(model).playback.at > turn)
        .await;
    harness.close().await;
}
