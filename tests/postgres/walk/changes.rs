//! Walks that change the primary several times, in random ways, with or without a repair or a `verify` in between.

use std::time::Duration;

use replab_cluster::failover::lost_writes::CountedLoss;

use super::repair::Goal;
use super::{Walk, commands};

/// A walk with this seed or a higher one is of this kind.
pub const FIRST_SEED: u64 = 1_000;
const CHANGES: usize = 3;
/// Fewer changes than this fail the walk.
const MIN_CHANGES: usize = 2;
const MAX_ATTEMPTS: usize = 10;

/// What comes before a change. `{p}` is the primary and `{s}` another node.
const PREPARATIONS: [&str; 6] = [
    "isolate {p}; heal client {p}",
    "cut {p} {s}",
    "slow {p} {s} 400ms",
    "sync {rule}",
    "sync off",
    "why",
];
const IN_THE_LAB: [&str; 6] = [
    "kill {p}; failover",
    "kill {p}; failover allow-loss",
    "heal; switchover {s}",
    "kill {p}; promote {s}",
    "promote {s}",
    "stop {p}; failover",
];
const UNDER_PATRONI: [&str; 3] = [
    "kill {p}; lease skip",
    "heal; switchover {s}",
    "patroni kill {p}; lease skip",
];

/// The clients write for this long after the preparation, and after the change.
const WRITING_TIME: Duration = Duration::from_millis(1_500);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(20);

impl Walk {
    pub(super) async fn change_the_primary_repeatedly(&mut self) {
        let has_patroni = self.harness.model().patroni.is_some();
        let methods: &[&str] = if has_patroni { &UNDER_PATRONI } else { &IN_THE_LAB };
        for _ in 0..MAX_ATTEMPTS {
            let before = self.promotions();
            if before >= CHANGES {
                break;
            }

            self.play_any_of(&PREPARATIONS).await;
            self.wait_until(WRITING_TIME, |_| false).await;
            self.play_any_of(methods).await;
            let changes = self.harness.model().primary_changes.len();
            let has_primary = |lab: &replab_lab::Lab| {
                let group = lab.first_group();
                group.primary_changes.len() > changes
                    || group.primary_node().is_some_and(replab_cluster::Node::accepts_writes)
            };
            self.wait_until(CHANGE_TIMEOUT, has_primary).await;
            self.wait_until(WRITING_TIME, |_| false).await;
            self.compare_screen_with_sql().await;

            if self.rng.chance(50) {
                self.play_any_of(&["verify"]).await;
            }
            if self.promotions() == before || self.rng.chance(60) {
                self.follow_advice(Goal::Replicating).await;
                self.compare_screen_with_sql().await;
            }
        }

        self.play_any_of(&["verify"]).await;
        for change in &self.harness.model().primary_changes {
            let lost = change.counted.as_ref().map(CountedLoss::at_most);
            println!("change: {:?}, lost: {lost:?}", change.kind);
        }
        if self.promotions() < MIN_CHANGES {
            self.fail("the primary has changed too rarely");
        }
    }

    fn promotions(&self) -> usize {
        let group = self.harness.model();
        group
            .primary_changes
            .iter()
            .filter(|change| change.is_promotion())
            .count()
    }

    /// Gives the commands of one of these lists, as far as the lab accepts them.
    async fn play_any_of(&mut self, lists: &[&str]) {
        for text in self.rng.pick(lists).unwrap().split("; ") {
            if let Some(command) = commands::fill(text, &self.harness.session.lab, &mut self.rng) {
                self.step(command, false).await.ok();
            }
        }
    }
}
