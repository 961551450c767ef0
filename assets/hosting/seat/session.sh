# The program of a seat's tmux session. SEAT_OPTIONS may have several words.
set -f
# shellcheck disable=SC2086
replab ${SEAT_OPTIONS-}

cat <<'TEXT'

This is a shell in your seat.
  replab                       opens the start screen again
  replab --join ADDRESS/WORD   opens it, and joins your teacher's class

TEXT
exec bash
