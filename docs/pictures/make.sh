#!/bin/sh
# Makes some pictures of tour.md and of patroni.md from recordings of real clusters. After recording one of their lessons again,
# adjust the moments.
# tests/e2e/screenshots.rs takes all other pictures.
#
#   docs/pictures/make.sh target/release/replab
set -eu
replab=$(readlink -f "$1")
cd "$(dirname "$0")"

# One commit under FIRST 1 and under ANY 1.
"$replab" export ../../tests/recordings/11-*.replab --quiet --size 100x30 --svg 11.0s -o trace.svg

# The timeline of the failover that loses writes.
set --
for moment in 82 57 63 71 75.6 78; do set -- "$@" --svg "${moment}s"; done
"$replab" export ../../assets/recordings/07-*.replab --quiet --size 100x30 "$@" --moving -o failover.svg

# Patroni's failover, and its split brain.
"$replab" export ../../tests/recordings/64-*.replab --quiet --size 80x24 --svg 29.05s -o leader-key.svg
"$replab" export ../../tests/recordings/66-*.replab --quiet --size 80x24 --svg 35.0s -o patroni-dies.svg
