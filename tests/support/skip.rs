//! Skipping what this machine can't run. The runner reports such a test as skipped instead of passed; with `CI=true` it
//! fails.

#![allow(dead_code, reason = "each test program uses another part")]

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

/// Each test has a process of its own, so these are the reasons of one test.
static REASONS: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

static ASKS_FOR_ROOT: AtomicBool = AtomicBool::new(false);

/// The runner sets this variable if it has dropped root for a test, and can start that test as root instead.
pub const CAN_RUN_AS_ROOT: &str = "TEST_CAN_RUN_AS_ROOT";

/// Begins the runner's summary of skipped tests.
pub const SUMMARY: &str = "SKIPPED, because this machine can't run them";

/// Whether a skip is a failure.
fn is_forbidden() -> bool {
    std::env::var("CI").is_ok_and(|ci| ci == "true")
}

/// Marks the running test as skipped. It may still run its other parts, and fail there.
#[track_caller]
pub fn skip(why: &str) {
    skip_even_on_ci(why);
    assert!(!is_forbidden(), "can't be tested, and CI=true forbids skipping: {why}");
}

/// The same for a machine that the test was never meant for.
pub fn skip_even_on_ci(why: &str) {
    REASONS
        .lock()
        .unwrap()
        .insert(why.split_whitespace().collect::<Vec<_>>().join(" "));
}

/// Skips a test that needs Docker or root. An ordinary user may lack both, also on CI.
#[track_caller]
pub fn skip_without_privileges(why: &str) {
    if rustix::process::geteuid().is_root() {
        skip(why);
    } else if require_invoking_user() {
        skip_even_on_ci(why);
    }
}

/// Whether the test runs as the user who started the run. If not, it should return, and the runner starts it as root.
fn require_invoking_user() -> bool {
    let has_dropped_root = std::env::var_os(CAN_RUN_AS_ROOT).is_some();
    ASKS_FOR_ROOT.store(has_dropped_root, Ordering::Relaxed);
    !has_dropped_root
}

/// Like [`require`], for something that needs root.
#[track_caller]
pub fn require_privileged(is_met: bool, otherwise: &str) -> bool {
    if !is_met {
        skip_without_privileges(otherwise);
    }
    is_met
}

/// Whether the runner must start this test as root.
pub fn asks_for_root() -> bool {
    ASKS_FOR_ROOT.load(Ordering::Relaxed)
}

/// Returns `is_met`, and skips the test if it is false.
#[track_caller]
pub fn require(is_met: bool, otherwise: &str) -> bool {
    if !is_met {
        skip(otherwise);
    }
    is_met
}

/// The reasons for skipping since the last call, on one line.
pub fn take_reasons() -> Option<String> {
    let reasons = Vec::from_iter(std::mem::take(&mut *REASONS.lock().unwrap()));
    (!reasons.is_empty()).then(|| reasons.join("; "))
}
