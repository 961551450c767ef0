# The program of a browser tab. Its argument comes from the page's address, so it is only compared, and never run.
here=$(dirname "$0")

if [ "${1-}" = notes ] && [ -n "${SEAT_IS_TEACHER-}" ]; then
  exec tmux -u -f "$here/tmux.conf" new-session -A -s notes replab notes
fi
exec tmux -u -f "$here/tmux.conf" new-session -A -s lab sh "$here/session.sh"
