#!/bin/sh
# Records the sandboxes that tests/offline/glance.rs looks at. Run it on an idle machine.
#
#   tests/recordings/sandbox/record.sh target/debug/replab [NAME]
set -eu
replab=$(readlink -f "$1")
only=${2:-}
options=
cd "$(dirname "$0")"
XDG_STATE_HOME=$(mktemp -d)
chmod 755 "$XDG_STATE_HOME"
export XDG_STATE_HOME
trap 'rm -rf "$XDG_STATE_HOME"' EXIT

# record NAME STEP...: a step is a lab command, or a number of seconds to let the lab run. `options` are those of `up`.
record() {
    if [ -n "$only" ] && [ "$only" != "$1" ]; then return; fi
    rm -f "$1.replab"
    # shellcheck disable=SC2086
    "$replab" up $options --runtime process --headless --record "$1.replab" >/dev/null &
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
record old-primary 2 'slow p s1 2s' 8 'kill p' 3 failover 'write 5000' 6 'replay pause s1' 6

options='--readers 2'
record stale-reads 4 'set recovery_min_apply_delay 500ms on s1' 10 'sync any 2 (s1, s2)' 4 'commit remote_apply' 8

options='--topology abroad'
record abroad 5 'sync any 2 (s1, s2, s3)' 7 'sync any 3 (s1, s2, s3)' 7

options='--masters 3'
record conflict 4 'conflict update-update a b' 4 'resolve a b keep a' 'conflict-policy last-writer' 'conflict update-update a b' 3 'kill b' 5

options='--topology regions'
record region-cut 4 'sync first 1 (eu1) in eu' 5 'region cut ap' 10
