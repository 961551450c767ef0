#!/usr/bin/env bash
# Lets root run a test program of this checkout as `nobody`, who has no groups and therefore no right to use Docker.
# Usage: tests/as-user.sh TARGET/PROFILE/build/PACKAGE/HASH/out/PROGRAM [ARG...]
#
# The program's paths are compiled in. So it gets mounts of its own, in which that user can reach the checkout and owns
# TARGET/tmp. The machine's permissions stay as they are.
set -euo pipefail
if [ "$1" != --unshared ]; then
    exec unshare --mount "$0" --unshared "$@"
fi
program=$(realpath "$2")
shift 2
checkout=$(realpath "$(dirname "$0")/..")
target=${program%/*/build/*/*/out/*}
as_user=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)

# Replaces a closed directory above DIR, such as /root, with one that has only the path to DIR.
# Usage: make_reachable DIR DESCRIPTOR_OF_DIR
make_reachable() {
    local closed=$1
    if "${as_user[@]}" test -x "$1"; then return; fi
    until "${as_user[@]}" test -x "$(dirname "$closed")"; do closed=$(dirname "$closed"); done
    if [ -d "$closed" ]; then mount -t tmpfs -o mode=755 tmpfs "$closed"; fi
    mkdir -p "$1"

    # DIR itself may be closed too, as one from `mktemp -d` is, so each of its entries is mounted.
    for entry in "/proc/self/fd/$2"/*; do
        if [ -d "$entry" ]; then mkdir "$1/${entry##*/}"; else touch "$1/${entry##*/}"; fi
        mount --no-canonicalize --rbind "$entry" "$1/${entry##*/}"
    done
}

umask 022
shopt -s dotglob
install -d -o nobody "$target/tmp/nobody" "$target/tmp/nobody/home"
exec 8<"$checkout" 9<"$target"
make_reachable "$checkout" 8
make_reachable "$target" 9
exec 8<&- 9<&-
mount --bind "$target/tmp/nobody" "$target/tmp"
cd "$PWD"

unset "${!XDG_@}" MAMBA_ROOT_PREFIX
HOME=$target/tmp/home USER=nobody LOGNAME=nobody exec "${as_user[@]}" "$program" "$@"
