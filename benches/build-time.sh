#!/usr/bin/env bash
# The CPU time and memory of a clean `cargo build --release` of HEAD, against another commit (default: 02284adf).
# Usage: bash benches/build-time.sh [COMMIT [DIR]]. With DIR, both builds are kept there, to compare their benchmarks.
# Needs GNU time (`apt-get install time`).
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
baseline=${1:-02284adf}
cpu_goal=0.7
memory_goal_gb=2.5

if ! env time --version >/dev/null 2>&1; then
    echo "GNU time is missing. Install it with: apt-get install time" >&2
    exit 2
fi

if [ $# -gt 1 ]; then
    work=$(realpath "$2")
    mkdir "$work"
else
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
fi
unset CARGO_TARGET_DIR CARGO_BUILD_BUILD_DIR RUSTC_WRAPPER RUSTFLAGS

# build COMMIT NAME: prints the user, system and elapsed seconds, and the peak KiB of the largest process.
build() {
    mkdir "$work/$2"
    git archive "$1" | tar -x -C "$work/$2"
    cd "$work/$2"
    cargo fetch --locked --quiet
    env time --format '%U %S %e %M' --output "$work/$2.time" cargo build --release --locked --offline --quiet
    cat "$work/$2.time"
}
theirs=$(build "$baseline" baseline)
ours=$(build HEAD head)

echo "$ours $theirs" | awk -v cpu_goal=$cpu_goal -v memory_goal=$memory_goal_gb -v baseline="$baseline" '{
    ratio = ($1 + $2) / ($5 + $6)
    memory = $4 * 1024 / 1e9
    printf "      HEAD: %.0f s of CPU in %.0f s, %.2f GB\n", $1 + $2, $3, memory
    printf "      %s: %.0f s of CPU in %.0f s, %.2f GB\n", baseline, $5 + $6, $7, $8 * 1024 / 1e9
    printf "bench build CPU time: %.2f goal <=%.2f %s\n", ratio, cpu_goal, ratio <= cpu_goal ? "pass" : "fail"
    printf "bench build memory in GB: %.2f goal <=%.2f %s\n", memory, memory_goal, memory <= memory_goal ? "pass" : "fail"
    exit ratio > cpu_goal || memory > memory_goal
}'
