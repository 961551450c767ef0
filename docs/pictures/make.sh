#!/bin/sh
# Makes the moving picture of the README from a recording that is shipped: a real cluster, as it was.
# tests/e2e/screenshots.rs takes all other pictures.
#
#   docs/pictures/make.sh target/release/replab
set -eu
replab=$(readlink -f "$1")
cd "$(dirname "$0")"

# The failover of lesson 07, for the README.
set --
for moment in 10 17 25 29 41 65 75 84; do set -- "$@" --svg "${moment}s"; done
"$replab" export 07 --quiet --size 100x30 "$@" --moving -o failover.svg
