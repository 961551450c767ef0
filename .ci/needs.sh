#!/usr/bin/env bash
# What the tests need besides Rust: PostgreSQL's programs for the process runtime, and a Docker engine that answers. Installed and
# started where this is root on a Debian-like system, else named.
set -euo pipefail
root() { [ "$(id -u)" = 0 ]; }
has() { command -v "$1" >/dev/null 2>&1; }

missing=()
ls /usr/lib/postgresql/*/bin/initdb >/dev/null 2>&1 || has initdb || missing+=(postgresql)
# Needed to run other container engines (tests/engines/engine.sh).
has ip || missing+=(iproute2)
# The pager of the official image, for a test of the shell pane.
has less || missing+=(less)
# An independent check of slots, lag and the archive, in the extended suite.
[ -x /usr/lib/nagios/plugins/check_pgactivity ] || missing+=(check-pgactivity)
# The tests run checks.sql through it.
has pgbouncer || [ -x /usr/sbin/pgbouncer ] || missing+=(pgbouncer)
# For ruff and mypy.
python3 -c 'import ensurepip' 2>/dev/null || missing+=(python3-venv)
# Plays the pages, in the extended suite.
has chromium || missing+=(chromium fonts-dejavu-core)

if [ ${#missing[@]} -gt 0 ]; then
    root && has apt-get || { echo "Programs are missing: sudo apt-get install ${missing[*]}" >&2; exit 4; }
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "${missing[@]}" >/dev/null
    # The package starts a service, but the tests run their own PgBouncer.
    if [[ " ${missing[*]} " = *' pgbouncer '* ]]; then
        service pgbouncer stop >/dev/null
        update-rc.d pgbouncer disable
    fi
fi

# A manually started engine may have exited with its login session.
engine() { docker version >/dev/null 2>&1; }
if command -v dockerd >/dev/null 2>&1 && root && ! engine; then
    echo "The Docker engine doesn't answer: starting it"
    # A killed daemon leaves its pid file behind. If the pid was reused, the new daemon refuses to start.
    pgrep -x dockerd >/dev/null || rm -f /var/run/docker.pid
    pgrep -x containerd >/dev/null || rm -f /var/run/docker/containerd/containerd.pid
    log=$(mktemp)
    setsid dockerd >"$log" 2>&1 </dev/null &
    for _ in $(seq 120); do
        if engine; then break; fi
        sleep 0.5
    done
    engine || { echo "dockerd doesn't come up:" >&2; tail -n 5 "$log" >&2; exit 4; }
fi
