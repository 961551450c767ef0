//! What a test needs of the machine, as the queue sees it.

/// A primary and two standbys.
pub const USUAL_SERVERS: usize = 3;
/// More than any machine admits, so the test runs alone.
pub const WHOLE_MACHINE: usize = 1_000;

/// How a test uses the machine's networks. Chromium aborts its requests whenever a container or a network comes or goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Networks {
    Untouched,
    MayChange,
    /// No other test may change them. The test itself may.
    Exclusive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    pub servers: usize,
    pub networks: Networks,
}

impl Demand {
    pub fn conflicts_with(self, other: Self) -> bool {
        let both = [self.networks, other.networks];
        both.contains(&Networks::Exclusive) && !both.contains(&Networks::Untouched)
    }

    /// Tests start in this order. Browsers take turns, so they come first, while there are tests to run beside them.
    /// Those that run alone come last, so that they hold up no others.
    pub fn phase(self) -> u8 {
        match self.networks {
            _ if self.servers == WHOLE_MACHINE => 2,
            Networks::Exclusive => 0,
            Networks::Untouched | Networks::MayChange => 1,
        }
    }
}
