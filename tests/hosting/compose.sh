#!/usr/bin/env bash
# Unless `docker compose` works, installs Compose 2 from conda-forge into DIR, and prints the DOCKER_CONFIG that finds it.
# Usage: tests/hosting/compose.sh DIR
set -euo pipefail
dir=$1
if docker compose version >/dev/null 2>&1; then exit; fi

mkdir -p "$dir/cli-plugins"
exec 9<"$dir"
flock 9
if [ ! -x "$dir/cli-plugins/docker-compose" ]; then
    micromamba create --yes --quiet --root-prefix "$dir/mamba" --prefix "$dir/env" --channel conda-forge --no-deps 'docker-compose=2' >&2
    ln -sf "$(find "$dir/env" -name docker-compose -type f -print -quit)" "$dir/cli-plugins/docker-compose"
fi
echo "$dir"
