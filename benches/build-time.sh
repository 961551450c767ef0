#!/usr/bin/env bash
# Times the README's two commands, and the rebuild after a message was reworded, on HEAD against a release (default: the
# last one). It also times the release build, and compares a sandbox's CPU time and commit latency under `cargo run`.
# Usage: bash benches/build-time.sh [COMMIT [DIR]]. With DIR, the builds are kept there, to compare their benchmarks.
# Needs Linux, tmux and an installed PostgreSQL. Takes 30 to 45 minutes on two cores.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
baseline=${1:-d2ef36e8}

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

# seconds_to_reword NAME MESSAGE: how long `cargo run` takes to build after a change of that message.
seconds_to_reword() {
    local file
    file=$(git -C "$work/$1" grep --files-with-matches --fixed-strings "$2" -- src)
    sed -i "s/$2/& Reworded./" "$work/$1/$file"
    seconds "$1" build --package replab
    git -C "$work/$1" checkout --quiet -- "$file"
    seconds "$1" build --package replab >/dev/null
}

# in_sandbox PROGRAM FUNCTION: opens a sandbox, and calls the function with the program and its process id. The sandbox
# is closed even if the function fails.
in_sandbox() (
    export XDG_STATE_HOME=$work/state LC_ALL=C.UTF-8
    pid=$(tmux -S "$work/tmux" new-session -d -P -F '#{pane_pid}' -x 120 -y 30 "exec '$1' up --runtime process")
    trap 'kill "$pid"; tail --pid="$pid" -f /dev/null' EXIT
    sleep 5
    "$2" "$1" "$pid"
)

cpu_microseconds() { cat "/proc/$1"/task/*/schedstat | awk '{ sum += $1 } END { printf "%.0f", sum / 1000 }'; }

# The CPU time that the program uses in 30 seconds, while nobody touches it.
idle_microseconds() {
    local before
    before=$(cpu_microseconds "$2")
    sleep 30
    echo $(($(cpu_microseconds "$2") - before))
}

# The median of 31 readings of the screen's commit latency, with one synchronous standby and 100 writes a second.
latency_microseconds() {
    "$1" do "sync first 1 (s1, s2)" >/dev/null
    "$1" do "rate 100" >/dev/null
    for _ in $(seq 31); do
        sleep 1
        tmux -S "$work/tmux" capture-pane -p | awk '
            $1 == "latency" && $3 == "ms" { printf "%.0f\n", $2 * 1000 }
            $1 == "latency" && $3 == "µs" { print $2 }'
    done | sort -n | awk '
        NR == 16 { print }
        END { if (NR != 31) { print "the screen showed a latency " NR " times out of 31" > "/dev/stderr"; exit 1 } }'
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
their_build=$(seconds baseline build --package replab)
their_tests=$(seconds baseline test)
report "seconds until the start screen" "$our_build" "$their_build" 0.7
report "seconds for both commands" $((our_build + our_tests)) $((their_build + their_tests)) 0.6

# The first is a finding's text, and the second is in the largest crate.
for message in "It was asked to shut down." "so its pg_wal is growing: correct the directory"; do
    report "seconds to rebuild after rewording" "$(seconds_to_reword head "$message")" "$(seconds_to_reword baseline "$message")" 1
done

seconds head build --package replab --release >/dev/null
dev_cpu=$(in_sandbox "$work/head/target/debug/replab" idle_microseconds)
their_cpu=$(in_sandbox "$work/baseline/target/debug/replab" idle_microseconds)
# The latency varies by a fifth from one sandbox to the next.
dev_latency=0 release_latency=0
for _ in 1 2 3; do
    dev_latency=$((dev_latency + $(in_sandbox "$work/head/target/debug/replab" latency_microseconds)))
    release_latency=$((release_latency + $(in_sandbox "$work/head/target/release/replab" latency_microseconds)))
done

report "idle CPU microseconds" "$dev_cpu" "$their_cpu" 1.33
report "commit latency in microseconds against the release build" $((dev_latency / 3)) $((release_latency / 3)) 1.2
