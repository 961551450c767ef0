#!/bin/sh
# Creates the bundled recordings: lessons played on the screen at a reader's pace, on PostgreSQL 18, in Docker unless they need Patroni.
#
#   assets/recordings/record.sh target/release/replab [LESSON...]
#
# Needs tmux, a Docker engine and an image of PostgreSQL 18. Takes about a minute a lesson.
set -eu
replab=$1
shift
here=$(dirname "$0")
[ $# -gt 0 ] || set -- demo 01-first-steps 07-async-failover-loses 23-split-brain 28-conflicts 31-one-database-per-region 64-the-leader-key

for lesson in "$@"; do
    screen="replab-record-$$"
    file="$here/$lesson.replab"
    state=$(mktemp -d)
    reading_seconds=4
    runtime=docker
    [ "$lesson" != 64-the-leader-key ] || runtime=process
    # People watch the demo without pausing it.
    if [ "$lesson" = demo ]; then
        lesson=$here/demo.toml
        reading_seconds=8
    fi
    # Builds the templates first, to keep that out of the recording.
    XDG_STATE_HOME=$state "$replab" play "$lesson" --runtime $runtime --postgres 18 --headless --quiet
    rm -f "$file"
    tmux new-session -d -s "$screen" -x 120 -y 40 \
        "XDG_STATE_HOME='$state' COLORTERM=truecolor LC_ALL=C.UTF-8 '$replab' play $lesson --runtime $runtime --postgres 18 --record '$file'"
    shows() { tmux capture-pane -p -t "$screen" | grep -q "$1"; }
    tries=0
    until shows "continues\|Your turn"; do
        tries=$((tries + 1))
        [ $tries -lt 120 ] || { echo "$lesson did not start" >&2; tmux kill-session -t "$screen"; exit 1; }
        sleep 1
    done
    # A reader needs some seconds for each text; a question is answered with the second choice, and a task by its hints.
    while ! shows "Finished: "; do
        sleep $reading_seconds
        if shows "1 to [0-9].* answers"; then
            tmux send-keys -t "$screen" 2
        elif shows "H for a"; then
            tmux send-keys -t "$screen" H
        elif shows "Space *continues\|Your turn"; then
            tmux send-keys -t "$screen" Space
        fi
        tries=$((tries + 1))
        [ $tries -lt 200 ] || { echo "$lesson did not finish" >&2; tmux kill-session -t "$screen"; exit 1; }
    done
    sleep 3
    tmux send-keys -t "$screen" q
    sleep 1
    tmux send-keys -t "$screen" Enter
    while tmux has-session -t "$screen" 2>/dev/null; do sleep 1; done
    rm -r "$state"
    ls -l "$file"
done
