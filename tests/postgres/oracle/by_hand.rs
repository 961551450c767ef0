//! Seeded chaos without the lab's own commands: promotions, repointing, rules and restarts are done in the nodes'
//! shells. After each, the lab must show what `psql` shows within a few samples.

use std::collections::{BTreeMap, BTreeSet};

use rand_core::{Rng as _, SeedableRng as _};
use rand_xorshift::XorShiftRng;
use replab_cluster::work::verdict::Verdict;

use super::play::capture;
use crate::support::harness::{Harness, name};
use crate::support::journal::HasJournal as _;

/// Plays this many steps on a lab with one primary and its standbys, and closes it. Every fourth step is a promotion.
pub async fn assert_lab_follows(harness: Harness, seed: u64, steps: u32) {
    let upstreams = harness
        .model()
        .group
        .nodes
        .iter()
        .map(|n| (n.name.to_string(), n.upstream.as_ref().map(ToString::to_string)));
    let upstreams = upstreams.collect();
    let mut run = Run {
        harness,
        rng: XorShiftRng::seed_from_u64(seed),
        upstreams,
        renamed: BTreeSet::new(),
        seed,
    };

    for step in 0..steps {
        match (step % 4, run.below(3)) {
            (1, kind) => run.promote(kind == 0).await,
            (_, 0) => run.restart().await,
            (_, 1) => run.repoint_any().await,
            _ => run.set_rule().await,
        }
        run.check().await;
    }

    let mut harness = run.harness;
    harness.quiesce_writer().await;
    harness.command("verify").await;
    let journal = harness.journal();
    assert_eq!(
        harness.model().verification.as_ref().unwrap().verdict,
        Verdict::Sound,
        "seed {seed}\n{journal}"
    );
    assert!(!harness.has_unexpected_exit(), "seed {seed}\n{journal}");
    harness.close().await;
}

struct Run {
    harness: Harness,
    rng: XorShiftRng,
    /// The configured upstream of each node; None for the primary. The test keeps this itself, and never asks the lab.
    upstreams: BTreeMap<String, Option<String>>,
    /// Nodes that connect as `as_NODE`.
    renamed: BTreeSet<String>,
    seed: u64,
}

fn address(node: &str) -> String {
    format!("host=${0}_HOST port=${0}_PORT", node.to_uppercase())
}

impl Run {
    fn below(&mut self, limit: usize) -> usize {
        self.rng.next_u32() as usize % limit
    }

    fn nodes(&self, wanted: impl Fn(&Self, &str) -> bool) -> Vec<String> {
        self.upstreams
            .keys()
            .filter(|node| wanted(self, node))
            .cloned()
            .collect()
    }

    fn pick(&mut self, wanted: impl Fn(&Self, &str) -> bool) -> String {
        let mut nodes = self.nodes(wanted);
        nodes.swap_remove(self.below(nodes.len()))
    }

    fn primary(&self) -> String {
        self.nodes(|run, node| run.upstreams[node].is_none()).remove(0)
    }

    /// Whether `node` is `top`, or gets its WAL through it.
    fn is_below(&self, node: &str, top: &str) -> bool {
        node == top
            || self.upstreams[node]
                .as_ref()
                .is_some_and(|upstream| self.is_below(upstream, top))
    }

    fn application_name(&self, node: &str) -> String {
        if self.renamed.contains(node) {
            format!("as_{node}")
        } else {
            node.to_owned()
        }
    }

    async fn shell(&mut self, node: &str, script: &str) {
        self.harness.command(&format!("shell {node} {script}")).await;
    }

    async fn restart(&mut self) {
        let node = self.pick(|_, _| true);
        let mode = ["fast", "immediate"][self.below(2)];
        self.shell(&node, &format!("pg_ctl restart -m {mode}")).await;
    }

    async fn set_rule(&mut self) {
        let rule = ["", "ANY 1 (*)", "FIRST 1 (*)"][self.below(3)];
        let script = format!("psql -c \"ALTER SYSTEM SET synchronous_standby_names = '{rule}'\" && pg_ctl reload");
        self.shell(&self.primary(), &script).await;
    }

    async fn repoint_any(&mut self) {
        let standby = self.pick(|run, node| run.upstreams[node].is_some());
        let upstream = self.pick(|run, node| !run.is_below(node, &standby));
        self.repoint(&standby, &upstream).await;
    }

    /// The connection string for a new upstream, under either name.
    fn conninfo(&mut self, standby: &str, upstream: &str) -> String {
        self.upstreams.insert(standby.to_owned(), Some(upstream.to_owned()));
        self.renamed.remove(standby);
        if self.below(2) == 0 {
            self.renamed.insert(standby.to_owned());
        }

        format!(
            "{} user=replab_repl application_name={}",
            address(upstream),
            self.application_name(standby)
        )
    }

    async fn repoint(&mut self, standby: &str, upstream: &str) {
        let conninfo = self.conninfo(standby, upstream);
        let set = format!("ALTER SYSTEM SET primary_conninfo = '{conninfo} passfile=$PGPASSFILE'");
        self.shell(
            standby,
            &format!("psql -c \"{set}\" -c 'ALTER SYSTEM RESET primary_slot_name' && pg_ctl reload"),
        )
        .await;
    }

    /// `split`: the old primary runs on for a while, and its other standbys get ahead of the fork.
    async fn promote(&mut self, split: bool) {
        let old = self.primary();
        let new = self.pick(|run, node| run.upstreams[node].as_ref() == Some(&old));
        if !split {
            self.shell(&old, "pg_ctl stop").await;
        }

        self.shell(&new, "pg_ctl promote && psql -c CHECKPOINT").await;
        self.upstreams.insert(new.clone(), None);
        self.await_samples(&self.nodes(|_, node| split || node != old)).await;
        let model = self.harness.model();
        let journal = self.harness.journal();
        assert_eq!(model.primary, Some(name(&new)), "seed {}\n{journal}", self.seed);
        assert_eq!(
            model.split_brain_primaries().is_some(),
            split,
            "seed {}\n{journal}",
            self.seed
        );
        if split {
            self.shell(&old, "pg_ctl stop").await;
        }

        for node in self.nodes(|run, node| node != old && run.is_below(node, &old)) {
            if split {
                let copy =
                    "pg_ctl stop && find \"${PGDATA:?}\" -mindepth 1 -delete && pg_basebackup -D $PGDATA -c fast -d";
                self.copy_and_start(&node, &new, copy).await;
            } else if self.upstreams[&node].as_ref() == Some(&old) {
                self.repoint(&node, &new).await;
            }
        }

        self.copy_and_start(&old, &new, "pg_rewind -D $PGDATA --source-server")
            .await;
    }

    /// The copy has its source's `primary_slot_name`, which has to go.
    async fn copy_and_start(&mut self, node: &str, source: &str, program: &str) {
        let conninfo = self.conninfo(node, source);
        let no_slot = "echo \"primary_slot_name = ''\" >> $PGDATA/postgresql.auto.conf";
        self.shell(
            node,
            &format!("{program} \"{conninfo} dbname=postgres\" -R --no-sync && {no_slot} && pg_ctl start"),
        )
        .await;
    }

    /// Three samples of each node, which take less than a second unless the machine is busy.
    async fn await_samples(&mut self, nodes: &[String]) {
        for _ in 0..3 {
            let since = Some(self.harness.session.now());
            self.harness
                .until_true("samples", |m| {
                    nodes.iter().all(|n| m.node(&name(n)).unwrap().sampled_at > since)
                })
                .await;
        }
    }

    async fn check(&mut self) {
        for (node, upstream) in self.upstreams.clone() {
            let Some(upstream) = upstream else { continue };
            let own = self.application_name(&node);
            let query = format!("SELECT state FROM pg_stat_replication WHERE application_name = '{own}'");
            self.harness.until_psql(&upstream, &query, "streaming").await;
            let timeline = self
                .harness
                .psql(
                    &self.primary(),
                    "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int",
                )
                .await;
            self.harness
                .until_psql(&node, "SELECT received_tli FROM pg_stat_wal_receiver", &timeline)
                .await;
        }

        self.await_samples(&self.nodes(|_, _| true)).await;
        let mut seen = capture(&mut self.harness, &BTreeSet::new()).await;
        for sender in seen
            .before
            .values_mut()
            .chain(seen.after.values_mut())
            .flat_map(|server| &mut server.senders)
        {
            sender.name = sender.name.trim_start_matches("as_").to_owned();
        }

        let context = format!("seed {}\n{:#?}\n{}", self.seed, seen.screen, self.harness.journal());
        assert!(seen.findings().is_empty(), "{:?}\n{context}", seen.findings());
        for node in &seen.screen.nodes {
            assert_eq!(node.upstream, self.upstreams[&node.name], "{}: {context}", node.name);
            // A standby that is short of CPU may be silent for a moment; `findings` has judged that.
            let is_linked = matches!(node.link.as_deref(), Some("streaming" | "last-known"));
            assert!(node.upstream.is_none() || is_linked, "{}: {context}", node.name);
        }

        let model = self.harness.model();
        let primary = name(&self.primary());
        assert_eq!(
            (model.primary.as_ref(), model.write_target_name()),
            (Some(&primary), Some(&primary)),
            "{context}"
        );
        assert!(model.faults().is_empty(), "{:?}\n{context}", model.faults());
        assert!(
            !model
                .nodes
                .iter()
                .any(|node| model.has_other_history_than_primary(node)),
            "{context}"
        );
        let acked = model.ledger.counts().acked;
        self.harness
            .until_true("another write", |m| m.ledger.counts().acked > acked)
            .await;
    }
}
