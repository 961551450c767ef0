#!/usr/bin/env bash
# The CPU time of a clean `cargo build --release` of HEAD, against that of another commit (default: c484044b, the last release).
# Usage: bash benches/build-time.sh [COMMIT [DIR]]. With DIR, both builds are kept there, to compare their benchmarks.
set -euo pipefail
cd "$(dirname "$0")/.."
baseline=${1:-c484044b}
goal=0.55
if [ $# -gt 1 ]; then work=$2 && mkdir "$work"; else work=$(mktemp -d) && trap 'rm -rf "$work"' EXIT; fi
unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR RUSTC_WRAPPER RUSTFLAGS

# build COMMIT NAME: prints the user, system and elapsed seconds.
build() {
    mkdir "$work/$2"
    git archive "$1" | tar -x -C "$work/$2"
    cd "$work/$2"
    cargo fetch --locked --quiet
    local TIMEFORMAT='%U %S %R'
    { time cargo build --release --locked --offline --quiet 2>&3; } 3>&2 2>&1
}
shopt -s inherit_errexit
theirs=$(build "$baseline" baseline)
ours=$(build HEAD head)

echo "$ours $theirs" | awk -v goal=$goal -v baseline="$baseline" '{
    ratio = ($1 + $2) / ($4 + $5)
    printf "      build: HEAD %.0f s of CPU in %.0f s, %s %.0f s of CPU in %.0f s\n", $1 + $2, $3, baseline, $4 + $5, $6
    printf "bench build CPU time: %.2f goal <=%.2f %s\n", ratio, goal, ratio <= goal ? "pass" : "fail"
    exit ratio > goal
}'
