#!/bin/sh
# Installs replab from a release archive, without root.
#   REPLAB_PREFIX   where to install it (default: ~/.local)
#   REPLAB_RELEASE  the URL or directory that has the archives (default: the release that published this script)
# To uninstall, remove PREFIX/lib/replab and the links that this script prints.
set -eu

fail() {
    echo "install.sh: $1" >&2
    exit 1
}

# get FILE: copies a file of the release into the current directory.
get() {
    case $release in
    /*) cp "$release/$1" . ;;
    *) if command -v curl >/dev/null; then curl -fsSLO "$release/$1"; else wget -q "$release/$1"; fi ;;
    esac || fail "can't get $release/$1"
}

# link FILE PATH: makes PREFIX/PATH a link to an installed file.
link() {
    mkdir -p "$(dirname "$prefix/$2")"
    ln -sf "$home/$1" "$prefix/$2"
    echo "$prefix/$2"
}

# A function, so that an interrupted download of this script runs nothing.
main() {
    # The release workflow fills in the default.
    release=${REPLAB_RELEASE:-}
    [ -n "$release" ] || fail "this copy belongs to no release; set REPLAB_RELEASE to the URL or directory of the archives"
    [ ! -d "$release" ] || release=$(cd "$release" && pwd)
    case $(uname -s)-$(uname -m) in
    Linux-x86_64) name=replab-linux-x86_64 ;;
    Linux-aarch64 | Linux-arm64) name=replab-linux-aarch64 ;;
    Darwin-x86_64) name=replab-darwin-x86_64 ;;
    Darwin-arm64) name=replab-darwin-aarch64 ;;
    *) fail "there is no archive for $(uname -sm); build replab from source with cargo" ;;
    esac

    prefix=${REPLAB_PREFIX:-$HOME/.local}
    { mkdir -p "$prefix/lib" && [ -w "$prefix/lib" ]; } || fail "can't write to $prefix; set REPLAB_PREFIX to another directory"
    prefix=$(cd "$prefix" && pwd)
    home=$prefix/lib/replab
    # On the same file system, so that the last step is a rename.
    work=$(mktemp -d "$home.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 1' HUP INT TERM
    cd "$work"

    get "$name.tar.gz"
    get "$name.tar.gz.sha256"
    if command -v sha256sum >/dev/null; then check=sha256sum; else check="shasum -a 256"; fi
    $check -c "$name.tar.gz.sha256" >/dev/null 2>&1 || fail "$name.tar.gz has the wrong checksum; nothing was installed. Try again"
    tar -xzof "$name.tar.gz"
    version=$("$name/replab" --version) || fail "the program doesn't run on this machine; nothing was installed"
    [ ! -e "$home" ] || mv "$home" previous
    mv "$name" "$home"

    echo "Installed $version in $home, with these links:"
    link replab bin/replab
    link replab.1 share/man/man1/replab.1
    link completions/replab.bash share/bash-completion/completions/replab
    link completions/replab.fish share/fish/vendor_completions.d/replab.fish
    link completions/_replab share/zsh/site-functions/_replab
    case :$PATH: in
    *:"$prefix/bin":*) echo "Start it with: replab" ;;
    *) echo "$prefix/bin is not in your PATH. Add it, or start $prefix/bin/replab" ;;
    esac
}

main
