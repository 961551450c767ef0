#!/bin/sh
# Records the sandboxes that tests/offline/glance.rs looks at. Run it on an idle machine.
#
#   tests/recordings/sandbox/record.sh target/debug/replab
set -eu
replab=$(readlink -f "$1")
cd "$(dirname "$0")"
XDG_STATE_HOME=$(mktemp -d)
chmod 755 "$XDG_STATE_HOME"
export XDG_STATE_HOME
trap 'rm -rf "$XDG_STATE_HOME"' EXIT

# record NAME STEP...: a step is a lab command, or a number of seconds to let the lab run.
record() {
    rm -f "$1.replab"
    "$replab" up --runtime process --headless --record "$1.replab" >/dev/null &
    lab=$!
    shift
    until "$replab" do verify >/dev/null 2>&1; do kill -0 "$lab" && sleep 0.5; done
    for step in "$@"; do
        case $step in
        [0-9]*) sleep "$step" ;;
        *) "$replab" do "$step" >/dev/null ;;
        esac
    done
    kill "$lab"
    wait "$lab" || true
}

record healthy 35
record slow-link 2 'sync first 1 (s1, s2)' 'slow p s1 250ms' 30
record failover 4 'sync first 1 (s1, s2)' 5 'freeze s1' 5 'thaw s1' 4 'kill p' 3 failover 12
record lossy-failover 8 'cut p | s1 s2' 4 'kill p' 3 failover 10 verify 10
