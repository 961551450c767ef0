#!/bin/sh
# Makes all the pictures of the manual and the README. It needs Docker, and an idle machine.
# Some come from live labs, so the texts quote no numbers from those. The others come from recordings: after recording one of
# their lessons again, adjust the moments below, and the figures in the texts.
set -eu
cd "$(dirname "$0")"
cargo build --package replab
replab=${CARGO_TARGET_DIR:-../../target}/debug/replab

# A picture that this script doesn't make becomes a broken link, which .ci/book reports.
rm -f ./*.svg

# sandbox.svg and screen-*.svg; see tests/e2e/screenshots.rs.
(cd ../.. && cargo test --test postgres -- --ignored pictures_of_the_main_screens)

# One commit under FIRST 1 and under ANY 1.
"$replab" export ../../tests/recordings/11-*.replab --quiet --size 100x30 --svg 7.8s -o trace.svg

# The history of the failover that loses writes.
set --
for moment in 77 50 60 68 72 77; do set -- "$@" --svg "${moment}s"; done
"$replab" export ../../assets/recordings/07-*.replab --quiet --size 100x30 "$@" --moving -o failover.svg

# Patroni's failover, and its split brain.
"$replab" export ../../tests/recordings/64-*.replab --quiet --size 80x24 --svg 26.3s -o leader-key.svg
"$replab" export ../../tests/recordings/66-*.replab --quiet --size 80x24 --svg 35.0s -o patroni-dies.svg

# The illustrations of replication.md.
picture() { "$replab" export "$1" --quiet --size 80x24 --svg "$2" -o "$3"; }
picture ../../assets/recordings/01-*.replab 15s standbys.svg
picture ../../assets/recordings/07-*.replab 17s blocked.svg
picture ../../assets/recordings/28-*.replab 50s conflict.svg
picture ../../assets/recordings/31-*.replab 10s regions.svg
