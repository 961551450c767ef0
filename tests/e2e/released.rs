//! Lessons that teachers wrote for earlier releases still play.

use crate::e2e::share::lesson;
use crate::support::env::{Backend, TestEnv};

/// For 015e2af0, a role change that leaves a standby refused needs no `may_fail`. For 7f14deec, `refused` matches it.
const REFUSED_STANDBY: &str = r#"
title = "After the failover s2 is refused"
summary = "pg_hba.conf differs on the new primary."
[[step]]
do = ["shell s1 sed -i '1i host replication all all reject' $PGDATA/pg_hba.conf && pg_ctl reload", "pause", "heartbeat off", "stop p"]
[[step]]
do = ["failover", "follow s2 s1"]
[[step]]
do = "follow s2 s1"
refused = "s2 can't stream from s1"
[[step]]
task = "Find out why s2 doesn't stream."
goal = "link(s2) = streaming"
[[step]]
solution = 1
do = "shell s1 sed -i 1d $PGDATA/pg_hba.conf && pg_ctl reload"
"#;

#[lab_test(ci)]
fn lesson_continues_after_a_failover_that_leaves_a_standby_refused() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = lesson(&env, "incident", REFUSED_STANDBY);
    let status = env.replab(&["play", &file, "--headless", "--allow-shell"]).status();
    assert!(status.unwrap().success());
}

/// The lab checks every ten seconds whether it can still log in.
const NOBODY_LOGS_IN: &str = r#"
title = "Nobody logs in"
summary = "Clients that keep their connections don't log in again."
cluster.standbys = 0
settings = { log_connections = "on", log_disconnections = "on" }
step = [
    { pause = "3s" },
    { do = "rate 100" },
    { expect = "log(p) !~ connection", during = "12s" },
    { do = "shell p psql -c 'SELECT 1'" },
    { expect = "log(p) ~ connection authorized", within = "10s" },
]
"#;

#[lab_test(extended)]
fn log_conditions_ignore_the_labs_own_logins() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = lesson(&env, "pool", NOBODY_LOGS_IN);
    let status = env.replab(&["play", &file, "--headless", "--allow-shell"]).status();
    assert!(status.unwrap().success());
}

/// No built-in lesson runs this comparison.
const WAL_AFTER_A_CHECKPOINT: &str = r#"
title = "What replication sends"
summary = "The first change of a page after a checkpoint sends the whole page."
cluster.standbys = 1
step = [
    { do = "compare wal" },
    { expect = "wal_of(after_checkpoint) >= 2kB" },
    { expect = "wal_of(again) < 2kB" },
]
"#;

#[lab_test(extended)]
fn a_lesson_compares_the_wal_of_changes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = lesson(&env, "wal", WAL_AFTER_A_CHECKPOINT);
    assert!(env.replab(&["play", &file, "--headless"]).status().unwrap().success());
}
