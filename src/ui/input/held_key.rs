//! A terminal repeats a key that is held down. Each repetition of a command's key would start another command.

use crate::input::keys::Key;

/// Terminals repeat a key faster than this, and people don't.
const REPEAT_MS: u64 = 100;
/// A key that is being repeated counts as held until it has been absent for this long, because a busy machine or a
/// network may delay some repetitions.
const RELEASE_MS: u64 = 400;

/// The last key that was pressed.
#[derive(Clone, Copy, Debug, Default)]
pub struct HeldKey {
    last: Option<(Key, u64)>,
    is_held: bool,
}

impl HeldKey {
    /// Records a key, and returns whether it only repeats the one before.
    pub(crate) fn is_repetition(&mut self, key: Key, at_ms: u64) -> bool {
        let limit_ms = if self.is_held { RELEASE_MS } else { REPEAT_MS };
        let last = self.last.replace((key, at_ms));
        self.is_held = last.is_some_and(|(last, last_ms)| last == key && at_ms.saturating_sub(last_ms) < limit_ms);
        self.is_held
    }
}
