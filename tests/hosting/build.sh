#!/usr/bin/env bash
# Builds a stage of assets/hosting/Dockerfile on stand-ins for its base images, and prints the image's name.
# Usage: tests/hosting/build.sh lab|class [PROGRAM]
#
# With PROGRAM, the image gets that replab. Otherwise the Dockerfile compiles one, which takes several minutes.
# In place of the Debian base image, it uses the tests' PostgreSQL image with PostgreSQL removed. With PROGRAM, it replaces the Rust image with
# one whose `cargo` only installs that program. It builds from a copy of the checkout in which symbolic links are text files, as on Windows.
# It needs the image replab/postgres:18 (`replab image build`).
set -euo pipefail
stage=$1 program=${2:+$(realpath "$2")}
cd "$(dirname "$0")/../.."

# The tag changes with everything that the image is made of.
inputs=(assets/hosting/{Dockerfile,entrypoint.sh,requirements.txt,hub,seat} assets/checks.sql docs/learning/{cheat-sheet,checklist}.md tests/hosting/*.Dockerfile)
if [ -n "$program" ]; then
    repository=replab-test/$stage
    inputs+=("$program")
else
    repository=replab-test/compiled-$stage
    inputs+=(Cargo.* src scenarios assets docs)
fi
image=$repository:$(find "${inputs[@]}" -type f -printf '%p %s %T@\n' | sort | sha256sum | cut -c 1-12)

exec 9<tests/hosting
flock 9
if docker image inspect "$image" >/dev/null 2>&1; then
    echo "$image"
    exit
fi

context=$(mktemp -d)
checkout=$(mktemp -d)
trap 'rm -rf "$context" "$checkout"' EXIT

# The image is built from a copy as a zip file gives it on Windows: links are text files, and nothing is executable.
tar -c --exclude 'assets/hosting/class*' .dockerignore Cargo.* README.md assets benches docs scenarios src tests | tar -x -C "$checkout"
find src -type l >"$context/links"
while read -r link; do
    rm "$checkout/$link"
    readlink -n "$link" >"$checkout/$link"
done <"$context/links"
find "$checkout" -type f -exec chmod 644 {} +

build() { docker build --force-rm --network host "$@" >&2; }

stand_ins=(-f tests/hosting/stand-ins.Dockerfile)
# .ci/image may have pulled the official image. That isn't forky, but then there is a registry.
if [ -z "$(docker images --quiet --filter label=replab.recipe replab/postgres:18)" ]; then
    stand_ins+=(--build-arg FORKY_IMAGE=debian:forky-slim)
fi

apt-config dump | grep -E '^Acquire::(https?::Proxy|Check-Valid-Until)' >"$context/apt.conf" || :
cp /etc/ssl/certs/ca-certificates.crt "$context/ca.crt"
build "${stand_ins[@]}" --target debian -t replab-stand-in/debian "$context"

if [ -n "$program" ]; then
    rust=replab-stand-in/prebuilt
    strip -o "$context/replab" "$program"
    build -f tests/hosting/prebuilt.Dockerfile -t "$rust" "$context"
else
    rust=replab-stand-in/rust
    build "${stand_ins[@]}" --target rust -t "$rust" "$context"
fi

build -f "$checkout/assets/hosting/Dockerfile" --target "$stage" -t "$image" \
    --build-arg DEBIAN_IMAGE=replab-stand-in/debian --build-arg RUST_IMAGE="$rust" "$checkout"

# Earlier builds would fill the disk. One that a container still uses stays.
for earlier in $(docker images --format '{{.Repository}}:{{.Tag}}' "$repository"); do
    [ "$earlier" = "$image" ] || docker image rm "$earlier" >/dev/null 2>&1 || :
done
docker image prune --force --filter label=replab.stand-in >/dev/null
echo "$image"
