#!/bin/sh
# Makes some pictures of tour.md, patroni.md and replication.md from recordings of real clusters. After recording one of their lessons again,
# adjust the moments, and the figures in replication.md.
# tests/e2e/screenshots.rs takes all other pictures.
#
#   docs/pictures/make.sh target/release/replab
set -eu
replab=$(readlink -f "$1")
cd "$(dirname "$0")"

# One commit under FIRST 1 and under ANY 1.
"$replab" export ../../tests/recordings/11-*.replab --quiet --size 100x30 --svg 9.7s -o trace.svg

# The timeline of the failover that loses writes.
set --
for moment in 77 49 53 62 72 77; do set -- "$@" --svg "${moment}s"; done
"$replab" export ../../assets/recordings/07-*.replab --quiet --size 100x30 "$@" --moving -o failover.svg

# Patroni's failover, and its split brain.
"$replab" export ../../tests/recordings/64-*.replab --quiet --size 80x24 --svg 26.3s -o leader-key.svg
"$replab" export ../../tests/recordings/66-*.replab --quiet --size 80x24 --svg 35.0s -o patroni-dies.svg

# The illustrations of replication.md.
picture() { "$replab" export "$1" --quiet --size 80x24 --svg "$2" -o "$3"; }
picture ../../assets/recordings/01-*.replab 13s standbys.svg
picture ../../assets/recordings/07-*.replab 17s blocked.svg
picture ../../assets/recordings/28-*.replab 45s conflict.svg
picture ../../assets/recordings/31-*.replab 9s regions.svg
