//! Walks that also do what people do: they work by hand, run their own SQL, hold a key down, use readers and the watch,
//! repair a conflict between two of three primaries, and take a region down.

use std::time::Duration;

use replab_cluster::command::Command;
use replab_ui::input::keys::{Intent, Key, KeyInput};

use super::marks::WATCHED_QUERY;
use super::{PATIENCE, STEPS, Walk, commands};

/// A walk with this seed or a higher one is of this kind.
pub const FIRST_SEED: u64 = 2_000;

/// Each has its weight, and the holes of [`commands::fill`]. Commands that follow each other have a semicolon between them.
const IN_THE_LAB: &[(u64, &str)] = &[
    (3, "readers 2"),
    (3, "watch {query}"),
    (3, "write 1"),
    (2, "commit local"),
    (2, "commit remote_apply"),
    (2, "set recovery_min_apply_delay 300ms on {s}"),
    (12, "conflict update-update {g} {h}"),
    (12, "conflict update-update {g} {h}; resolve {g} {h} keep {h}"),
    (6, "conflict update-delete {g} {h}; resolve {g} {h} keep {g}"),
    (12, "region down {r}"),
    (12, "region up {r}"),
    (4, "region cut {r}"),
    (6, "region heal {r}"),
];

/// Patroni would undo most of these.
const BY_HAND: &[(u64, &str)] = &[
    (3, "shell {s} pg_ctl promote"),
    (3, "shell {a} pg_ctl restart -m immediate"),
    (2, "shell {a} pg_ctl stop -m immediate"),
    (4, "shell {a} pg_ctl start"),
    (2, "sql {s} SELECT pg_wal_replay_pause()"),
    (2, "sql {s} SELECT pg_wal_replay_resume()"),
    (2, "sql {p} SELECT pg_terminate_backend(pid) FROM pg_stat_replication"),
    (
        3,
        r#"shell {p} psql -c "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'" -c "SELECT pg_reload_conf()""#,
    ),
];

const HELD_KEYS: [char; 7] = ['1', 'l', 'S', 'f', 'x', 'z', 'W'];
/// A terminal repeats a key after this many milliseconds, and then at that interval.
const REPEAT_DELAY_MS: u64 = 500;
const REPEAT_INTERVAL_MS: u64 = 33;

impl Walk {
    pub(super) async fn act_like_a_person(&mut self) {
        let by_hand = if self.harness.model().patroni.is_some() {
            &[]
        } else {
            BY_HAND
        };
        let all = IN_THE_LAB.iter().chain(by_hand);
        let weighted: Vec<&str> = all.flat_map(|(weight, text)| (0..*weight).map(|_| *text)).collect();

        while self.history.commands.len() < STEPS {
            match self.rng.below(20) {
                0 => self.hold_key().await,
                1 => self.write_own_row().await,
                2 => self.write_to_own_table().await,
                3..8 => {
                    if let Some(command) = commands::draw(&self.harness.session.lab, &mut self.rng) {
                        self.step(command, false).await.ok();
                    }
                }
                _ => {
                    let text = self.rng.pick(&weighted).unwrap().replace("{query}", WATCHED_QUERY);
                    for command in
                        commands::fill_all(&text, &self.harness.session.lab, &mut self.rng).unwrap_or_default()
                    {
                        self.step(command, false).await.ok();
                    }
                }
            }
        }
    }

    /// Selects a server, and holds a key down for two seconds.
    async fn hold_key(&mut self) {
        let key = Key::Char(*self.rng.pick(&HELD_KEYS).unwrap());
        for _ in 0..self.rng.below(4) {
            self.press(Key::Down, None);
        }

        let pressed_at_ms = self.lab().shared.now.0 / 1_000;
        let repetitions = (REPEAT_DELAY_MS..2_000).step_by(REPEAT_INTERVAL_MS as usize);
        let mut ops = Vec::new();
        let mut commands = 0;
        for after_ms in [0].into_iter().chain(repetitions) {
            if let Some(command) = self.press(key, Some(pressed_at_ms + after_ms)) {
                commands += 1;
                ops.extend(self.submit(command).unwrap_or_default());
                self.wait_until(Duration::from_millis(REPEAT_DELAY_MS), |_| false).await;
            }
        }

        // The first repetitions look the same as quick presses.
        if commands > 4 {
            self.fail(&format!("holding {key} has given {commands} commands"));
        }
        self.wait_for_ops(&ops, PATIENCE).await;
        self.compare_screen_with_sql().await;
    }

    fn press(&self, key: Key, at_ms: Option<u64>) -> Option<Command> {
        let mut view = self.view.borrow_mut();
        view.key_pressed_at_ms = at_ms;
        let intent = view.handle_input(self.lab(), KeyInput::Key(key));
        view.windows.clear();
        view.toast = None;
        let Intent::Command(command) = intent? else { return None };
        Some(command)
    }
}
