# A seat: JupyterHub's proxy checks the login, ttyd shows a terminal, and tmux keeps the lab while no browser is connected.
here=$(dirname "$0")

export SEAT_IDLE_SECONDS=${SEAT_IDLE_SECONDS:-1800}
export REPLAB_STUDENT=$JUPYTERHUB_USER REPLAB_SEAT=$JUPYTERHUB_USER
if [ -e /course/course.toml ]; then export REPLAB_COURSE=/course; fi

teachers=${TEACHERS,,}
if [[ ",${teachers// /}," = *",$JUPYTERHUB_USER,"* ]]; then
  # The projector's tab gets no keys while the teacher uses the notes, so it must not count as idle.
  export SEAT_IS_TEACHER=1 SEAT_IDLE_SECONDS=0
elif [ -d /hand-ins ]; then
  export REPLAB_HAND_INS=/hand-ins
fi

/opt/jupyterhub/bin/python "$here/page.py" >/tmp/index.html || exit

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
  ttyd --writable --interface 127.0.0.1 --port '{port}' --index /tmp/index.html --url-arg \
  --client-option titleFixed=replab --client-option fontSize=16 --client-option disableLeaveAlert=true \
  --client-option disableResizeOverlay=true --client-option disableReconnect=true --client-option scrollback=0 \
  sh "$here/attach.sh" &
wait $!
