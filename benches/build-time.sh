#!/usr/bin/env bash
# Times the README's two commands on HEAD, against those of a release whose first one was `cargo run --release`
# (default: 535975fd). It also compares the release builds, and the CPU time of an idle sandbox with each of HEAD's programs.
# Usage: bash benches/build-time.sh [COMMIT [DIR]]. With DIR, the builds are kept there, to compare their benchmarks.
# Needs Linux, tmux and an installed PostgreSQL. Takes about 45 minutes on two cores.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
baseline=${1:-535975fd}

if [ $# -gt 1 ]; then
    work=$(realpath "$2")
    mkdir "$work"
else
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
fi
unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR RUSTC_WRAPPER RUSTFLAGS

# check_out COMMIT NAME
check_out() {
    git clone --quiet . "$work/$2"
    git -C "$work/$2" checkout --quiet --detach "$(git rev-parse "$1")"
    (cd "$work/$2" && cargo fetch --locked --quiet)
}

# seconds NAME ARGUMENT...: runs cargo in that checkout, and prints how long it took.
seconds() {
    local start=$SECONDS
    if ! (cd "$work/$1" && cargo "${@:2}" --locked) >"$work/$1-$2.log" 2>&1; then
        tail -n 30 "$work/$1-$2.log" >&2
        return 1
    fi
    echo "      $1: cargo ${*:2} took $((SECONDS - start)) s" >&2
    echo $((SECONDS - start))
}

# idle_microseconds PROGRAM: the CPU time that it uses in 30 seconds of an untouched sandbox.
idle_microseconds() {
    local lab="XDG_STATE_HOME='$work/state' LC_ALL=C.UTF-8 exec '$1' up --runtime process" pid before
    pid=$(tmux -S "$work/tmux" new-session -d -P -F '#{pane_pid}' -x 120 -y 30 "$lab")
    used() { cat "/proc/$pid"/task/*/schedstat | awk '{ sum += $1 } END { printf "%.0f", sum / 1000 }'; }
    sleep 5
    before=$(used)
    sleep 30
    echo $(($(used) - before))
    kill "$pid"
    tail --pid="$pid" -f /dev/null
}

# report WHAT OURS THEIRS GOAL
report() {
    awk -v what="$1" -v ours="$2" -v theirs="$3" -v goal="$4" 'BEGIN {
        printf "bench build %s: %d / %d = %.2f goal <=%.2f %s\n", what, ours, theirs, ours / theirs, goal, ours / theirs <= goal ? "pass" : "fail"
    }'
}

check_out HEAD head
check_out "$baseline" baseline
our_build=$(seconds head build --package replab)
our_tests=$(seconds head test)
their_build=$(seconds baseline build --package replab --release)
their_tests=$(seconds baseline test)
our_release=$(seconds head build --package replab --release)
dev_cpu=$(idle_microseconds "$work/head/target/debug/replab")
release_cpu=$(idle_microseconds "$work/head/target/release/replab")

report "seconds until the start screen" "$our_build" "$their_build" 0.6
report "seconds for both commands" $((our_build + our_tests)) $((their_build + their_tests)) 0.6
report "seconds for the release build" "$our_release" "$their_build" 1
report "idle CPU microseconds against the release build" "$dev_cpu" "$release_cpu" 1.5
