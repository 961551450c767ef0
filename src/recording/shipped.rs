//! Recordings that ship with the program, for machines where nothing is installed. `assets/recordings/record.sh`
//! creates them.

use replab_scenario::matches_name;

macro_rules! shipped {
    ($($name:literal),* $(,)?) => {
        /// The shipped recordings: the lesson's name, and the file.
        pub const SHIPPED: &[(&str, &[u8])] =
            &[$(($name, include_bytes!(concat!("assets/recordings/", $name, ".replab")))),*];
    };
}

shipped![
    "01-first-steps",
    "07-async-failover-loses",
    "23-split-brain",
    "28-conflicts",
    "31-one-database-per-region",
    "64-the-leader-key"
];

/// The name by which `replab replay` finds the one-minute demo.
pub const DEMO_NAME: &str = "demo";
const DEMO: &[u8] = include_bytes!("assets/recordings/demo.replab");

/// Finds the demo, or a lesson's recording by the lesson's number, its whole name or its words.
pub fn find_shipped_recording(name: &str) -> Option<(&'static str, &'static [u8])> {
    if name == DEMO_NAME {
        return Some((DEMO_NAME, DEMO));
    }
    SHIPPED.iter().copied().find(|(lesson, _)| matches_name(lesson, name))
}
