//! Seeded runs of writes, failovers, archive faults and restores. The lab's counts for each restored node must equal
//! counts by plain SQL.
//!
//! The expected counts use neither the ledger nor the lab's clock. Writes come in bursts without a fault in between, so
//! after each burst the primary's rows are acknowledged writes. Targets are read from the primary between two bursts.
//! `REPLAB_SEED` replaces a test's seed.

use std::collections::BTreeSet;

use super::{Harness, Rate, WriterPlan, counts, name, start_archiving, write};

everywhere! { WriterPlan { clients: 3, rate: Rate::PerSecond(200), paused: true, ..WriterPlan::default() };
    seed_1;
    seed_2 [as_processes: Nightly];
    seed_3 [as_processes: Nightly];
}

async fn seed_1(harness: Harness) {
    run(harness, 1).await;
}

async fn seed_2(harness: Harness) {
    run(harness, 2).await;
}

async fn seed_3(harness: Harness) {
    run(harness, 3).await;
}

type Rows = BTreeSet<String>;

struct Run {
    harness: Harness,
    random: fastrand::Rng,
    /// Every row that a primary had after a burst.
    acked: Rows,
    /// Targets, each with the acknowledged writes that precede it.
    marks: Vec<(String, Rows)>,
    compared: usize,
}

async fn run(mut harness: Harness, seed: u64) {
    let seed = std::env::var("REPLAB_SEED").map_or(seed, |text| text.parse().unwrap());
    let mut random = fastrand::Rng::with_seed(seed);
    start_archiving(&mut harness, if random.bool() { "on" } else { "always" }).await;
    harness.command("backup").await;
    let mut run = Run {
        harness,
        random,
        acked: Rows::new(),
        marks: Vec::new(),
        compared: 0,
    };

    for round in 0..6 {
        run.burst().await;
        run.mark(round).await;
        run.burst().await;
        match run.random.u8(..6) {
            0 | 1 => run.fail_over().await,
            2 => {
                run.harness.command("archive fail").await;
                run.switch().await;
                run.burst().await;
                if run.random.bool() {
                    run.fail_over().await;
                }
                run.harness.command("heal").await;
            }
            3 => {
                run.switch().await;
                // It refuses while the archive is empty.
                drop(run.harness.try_command("archive lose").await);
            }
            4 => _ = run.harness.command("backup").await,
            _ => _ = run.harness.command("heal").await,
        }

        run.mark(round + 10).await;
        run.burst().await;
        if run.random.u8(..4) > 0 {
            run.switch().await;
        }

        run.restore(None).await;
        let mark = run.random.usize(run.marks.len().saturating_sub(3)..run.marks.len());
        run.restore(Some(mark)).await;
    }

    assert!(run.compared >= 6, "only {} restores succeeded", run.compared);
    run.harness.close().await;
}

impl Run {
    fn primary(&self) -> String {
        self.harness.model().primary.as_ref().unwrap().to_string()
    }

    async fn rows(&mut self, node: &str) -> Rows {
        self.harness
            .psql(node, "SELECT client, seq FROM replab.writes")
            .await
            .lines()
            .map(str::to_owned)
            .collect()
    }

    async fn burst(&mut self) {
        write(&mut self.harness, self.random.u64(1..40)).await;
        let rows = self.rows(&self.primary()).await;
        self.acked.extend(rows);
    }

    /// With a failing archiver the segment ends all the same.
    async fn switch(&mut self) {
        if let Err(why) = self.harness.try_command("archive switch").await {
            println!("archive switch failed: {why}");
        }
    }

    async fn mark(&mut self, number: usize) {
        let (sql, form) = match self.random.u8(..4) {
            0 => ("SELECT clock_timestamp()".to_owned(), ""),
            // A commit record just before it, so that the next write is not the record at that position.
            1 => ("SELECT pg_logical_emit_message(true, 'test', '')".to_owned(), ""),
            2 => ("SELECT pg_current_xact_id()".to_owned(), "before "),
            _ => (
                format!("SELECT 'm{number}' FROM pg_create_restore_point('m{number}')"),
                "",
            ),
        };
        let value = self.harness.psql(&self.primary(), &sql).await;
        self.marks.push((format!("{form}{value}"), self.acked.clone()));
    }

    /// Half of the failovers lose acknowledged writes.
    async fn fail_over(&mut self) {
        let old = self.primary();
        let others: Vec<&str> = ["p", "s1", "s2"].into_iter().filter(|node| *node != old).collect();
        if self.random.bool() {
            for other in &others {
                self.harness.command(&format!("stop {other}")).await;
            }
            self.burst().await;
        }

        self.harness.command(&format!("kill {old}")).await;
        for other in &others {
            if self.harness.model().node(&name(other)).unwrap().is_down() {
                self.harness.command(&format!("start {other}")).await;
            }
        }

        self.harness.command("failover allow-loss").await;
        self.harness.command(&format!("rejoin {old} rebuild")).await;
    }

    async fn restore(&mut self, mark: Option<usize>) {
        let (target, due) = mark.map_or_else(
            || ("latest".to_owned(), self.acked.clone()),
            |at| self.marks[at].clone(),
        );
        if let Err(why) = self.harness.try_command(&format!("restore r to {target}")).await {
            println!("RESULT {target}: {why}");
            let is_explained = ["can't be reached", "newer than the target", "forked off"]
                .iter()
                .any(|part| why.contains(part));
            assert!(
                is_explained && self.harness.model().node(&name("r")).is_none(),
                "{why}\n{}",
                self.harness.journal()
            );
            return;
        }

        let rows = self.rows("r").await;
        let missing = due.difference(&rows).count();
        let left_out = self.acked.difference(&rows).count() - missing;
        let expected = [rows.intersection(&self.acked).count(), left_out, missing].map(|n| n as u64);
        println!("RESULT {target}: {expected:?}");
        assert_eq!(
            counts(&mut self.harness, "r").await,
            expected,
            "{target}\n{}",
            self.harness.journal()
        );
        assert!(rows.is_subset(&due), "{target}: r has rows after its target");
        self.compared += 1;
        self.harness.command("remove r").await;
    }
}
