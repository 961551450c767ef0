#!/bin/sh
# Unpacks Debian packages into a directory, with the dependencies that aren't installed. Needs no root.
# Usage: unpack.sh DIR PACKAGE...
set -eu
mkdir -p "$1"
cd "$1"
shift
missing=
for package in $(apt-cache depends --recurse --important "$@" | grep '^[a-z0-9][^:]*$' | sort -u); do
    case " $* " in
        *" $package "*) ;;
        *) [ "$(dpkg-query -Wf '${db:Status-Status}' "$package" 2>/dev/null)" != installed ] || continue ;;
    esac
    [ -e "unpacked/$package" ] || missing="$missing $package"
done
[ -n "$missing" ] || exit 0
# shellcheck disable=SC2086
apt-get download $missing
mkdir -p unpacked
for file in *.deb; do
    dpkg -x "$file" .
    touch "unpacked/${file%%_*}"
    rm "$file"
done
