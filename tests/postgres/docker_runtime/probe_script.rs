//! The script by which the probe container detects that a connection reached it.

use std::process::Command;

use crate::support::skip::require_privileged;

const WATCH: &str = include_str!("../../../src/runtime/docker/watch_resets.sh");
const REACHED: Option<i32> = Some(10);
const NOT_REACHED: Option<i32> = Some(11);

/// Runs a script in its own network namespace, so that nothing else is counted.
fn exit_code(script: &str) -> Option<i32> {
    let ran = Command::new("unshare")
        .args(["--user", "--map-root-user", "--net", "sh", "-c", script])
        .status();
    ran.ok().and_then(|status| status.code())
}

/// A connection to a closed port is detected, however it got there, and nothing is detected without one.
#[lab_test(ci)]
fn watch_script_detects_refused_connections() {
    if !require_privileged(
        exit_code("ip link set lo up") == Some(0),
        "needs a user namespace and the program ip",
    ) {
        return;
    }

    let watch = |command: &str| exit_code(&format!("ip link set lo up && {{ {command} & }}\nturns=24\n{WATCH}"));
    let connect = "bash -c ': </dev/tcp/127.0.0.1/5432'";
    assert_eq!(watch(connect), REACHED);

    // Simulates a busy machine.
    assert_eq!(watch(&format!("sleep 1.5; {connect}")), REACHED);
    assert_eq!(watch("true"), NOT_REACHED);
}
