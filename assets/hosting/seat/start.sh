# A seat: JupyterHub's proxy checks the login, ttyd shows a terminal, and tmux keeps the lab while no browser is connected.
here=$(dirname "$0")

export SEAT_IDLE_SECONDS=${SEAT_IDLE_SECONDS:-1800}
export REPLAB_STUDENT=$JUPYTERHUB_USER
if [ -d /hand-ins ]; then export REPLAB_HAND_INS=/hand-ins; fi
if [ -e /course/course.toml ]; then export REPLAB_COURSE=/course; fi

# replab gets the time to complete its hand-in and to remove its lab.
stop() {
  pkill --exact replab
  # Ctrl-Z may have stopped it.
  pkill -CONT --exact replab
  pidwait --exact replab
  exit 0
}
trap stop TERM

# A page that reconnected without a key would keep an idle seat running.
/opt/jupyterhub/bin/jupyter-standaloneproxy --timeout=60 --activity-interval=0 -- \
  ttyd --writable --interface 127.0.0.1 --port '{port}' --index "$here/index.html" \
  --client-option titleFixed=replab --client-option fontSize=16 --client-option disableLeaveAlert=true \
  --client-option disableResizeOverlay=true --client-option disableReconnect=true --client-option scrollback=0 \
  tmux -u -f "$here/tmux.conf" new-session -A -s lab sh "$here/session.sh" &
wait $!
