//! What the shop, the application of the command `exam`, has printed during its trial.

use serde::{Deserialize, Serialize};

use crate::escape_control_chars;

/// The shop's orders and errors so far.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShopActivity {
    /// The orders that a server has confirmed.
    pub orders: u64,
    /// Milliseconds since the last of them, or since the shop started.
    pub idle_ms: u64,
    /// The longest time between two of them, in milliseconds.
    #[serde(default)]
    pub longest_gap_ms: u64,
    /// The orders and connection attempts that failed.
    pub errors: u64,
    /// The message of the last of them.
    pub last_error: String,
}

impl ShopActivity {
    /// Counts a line of psql's output. Returns whether it confirms an order.
    pub fn count_line(&mut self, line: &str) -> bool {
        let is_order = line.starts_with("INSERT ");
        if is_order {
            self.orders += 1;
        }

        let error_starts = ["ERROR:", "FATAL:", "psql: error:", "connection to server was lost"];
        if error_starts.iter().any(|start| line.starts_with(start)) {
            self.errors += 1;
            // The cause comes after the last colon, as in "psql: error: connection to server at ... failed: FATAL: the
            // database system is starting up".
            self.last_error = escape_control_chars(line.rsplit(": ").next().unwrap_or(line).trim());
        }
        is_order
    }
}
