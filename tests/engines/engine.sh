#!/usr/bin/env bash
# Another engine than this machine's own, for one command: Debian's packages unpacked into a folder, run there with mounts, processes,
# a network and data of their own. The command runs in the same network and finds the engine by DOCKER_HOST; when it ends, all of it ends.
#
#   engine.sh ENGINE [--image NAME]... -- COMMAND...     NAMEs are copied from the engine that `docker` reaches here
#   engine.sh clean                                      removes what is kept between runs
#
# ENGINE: docker-28, docker-28-containerd (its other image store), docker-28-far (see below), podman-5, podman-5-rootless, podman-4.
# Kept in REPLAB_ENGINES (else ~/.cache/replab-engines): the unpacked packages, and for each engine its images. Nothing of this machine's
# own engines, firewall or packages is touched. Exit status 4: it can't run here, and the last line says why.
#
# It needs root, apt with a Debian archive, and cgroup v1, alone or together with v2. With v2 alone, the tests that use it are skipped, even
# with CI=true. They keep its files in target/tmp/engines.
#
# docker-28-far is reached as one on another machine is, too: by ssh://root@127.0.0.1/run/engine.sock, and by tcp://127.0.0.1:2376 with the
# certificates in $FAR_KEYS. ssh://root@stranger has another host's key, and ssh://root@nobody is asked for a key that it doesn't take.
set -euo pipefail

keep=${REPLAB_ENGINES:-${XDG_CACHE_HOME:-$HOME/.cache}/replab-engines}
self=$(readlink -f "$0")
# shellcheck source=tests/engines/run-dir.sh
. "$(dirname "$self")/run-dir.sh"
# Seconds that apt has for a suite's lists, and for its packages. Beside other tests, unpacking the lists alone can take a minute.
lists_limit=180 packages_limit=300

say() { printf 'engine.sh: %s\n' "$*" >&2; }
die() { say "$*"; exit 4; }

# ---- this machine ------------------------------------------------------------------------------------------------

# What it needs is tried, before anything is fetched.
require() {
    [ "$(id -u)" = 0 ] || die 'it needs root'
    local program where try=replab-engine.try.$$
    for program in apt-get dpkg-deb unshare setpriv pivot_root ip docker flock timeout; do
        command -v "$program" >/dev/null || die "it needs $program"
    done
    unshare --mount --net --pid --cgroup --fork --mount-proc --propagation private \
        sh -c 'mount -t tmpfs tmpfs /tmp && ip link add up0 type veth peer name up1' >/dev/null 2>&1 ||
        die 'it needs namespaces, mounts and links of its own (unshare), which root has not got here'
    [ -n "$(hierarchies)" ] || die 'it needs control groups, and none are mounted'
    # With cgroup v2 alone, the engine's cgroups need delegation, which is untested.
    [ ! -e /sys/fs/cgroup/cgroup.controllers ] || die 'it needs control groups of the first kind'
    for where in $(hierarchies); do
        { mkdir "$where/$try" && rmdir "$where/$try"; } 2>/dev/null || die "it needs control groups: none can be made in $where"
    done
}

# The archives of Debian that apt itself is set up with, also those in a list of mirrors.
archives() {
    local uris list
    uris=$(apt-get -o Debug::NoLocking=1 --print-uris update 2>/dev/null) || :
    sed -n "s,^'\(https\{0\,1\}:[^']*/debian\)/*/dists/.*,\1,p" <<<"$uris"
    sed -n "s,^'mirror+file:\([^']*\)/dists/.*,\1,p" <<<"$uris" | sort -u | while read -r list; do
        sed -n 's,^\(https\{0\,1\}:[^[:space:]]*/debian\)/*\([[:space:]].*\)\{0\,1\}$,\1,p' "$list" 2>/dev/null || :
    done
}

# The first of them. An old snapshot will do: the packages are checked by its signature all the same.
mirror() {
    local found=${REPLAB_DEBIAN_MIRROR-}
    [ -n "$found" ] || found=$(archives | sed -n 1p)
    [ -n "$found" ] || die 'apt is set up with no archive of Debian'
    echo "${found%/}"
}

# apt-get of another system within this many seconds.
apt_within() {
    local status=0 fetch
    # In the background, so that this shell handles a signal at once and terminates it; and without inheriting the lock.
    timeout --kill-after 5 "$2" env "APT_CONFIG=$1/apt/apt.conf" apt-get -qq "${@:3}" </dev/null >"$1/apt/log" 2>&1 7>&- &
    fetch=$!
    trap "kill $fetch 2>/dev/null || :; wait $fetch || :; exit 143" INT TERM HUP
    wait "$fetch" || status=$?
    trap - INT TERM HUP
    case $status in
        0) ;;
        124 | 137) die "apt has not fetched Debian's lists and packages within $2 s (apt-get $3 ...)" ;;
        *) die "apt can't fetch from Debian: $(tail -n 2 "$1/apt/log" | tr '\n' ' ')" ;;
    esac
}

# ---- what an engine is made of ------------------------------------------------------------------------------------

suite_of() {
    case $1 in
        docker-28 | docker-28-containerd | docker-28-far | podman-5 | podman-5-rootless) echo sid ;;
        podman-4) echo bookworm ;;
        *) die "no engine is called $1" ;;
    esac
}

packages_of() {
    case $1 in
        sid) echo docker.io docker-compose podman passt nftables openssh-server ;;
        bookworm) echo podman ;;
    esac
    echo base-files base-passwd coreutils dash mount iptables crun netavark aardvark-dns uidmap
}

# apt for another system than this one: lists, packages and settings of its own; proxies are this machine's.
apt_for() {
    local root=$1 suite=$2 archive
    archive=$(mirror)
    mkdir -p "$root"/apt/{lists/partial,cache/archives/partial,etc/apt.conf.d,etc/preferences.d}
    : >"$root/apt/status"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $archive $suite main" >"$root/apt/etc/sources.list"
    { apt-config dump 2>/dev/null | grep -E '^Acquire::https?::Proxy' || :
      cat <<APT
Dir "$root/apt"; Dir::State "$root/apt"; Dir::State::status "$root/apt/status"; Dir::State::lists "$root/apt/lists";
Dir::Cache "$root/apt/cache"; Dir::Etc "$root/apt/etc"; Dir::Etc::sourcelist "sources.list"; Dir::Etc::sourceparts "-";
Acquire::Check-Valid-Until "false"; Acquire::Languages "none"; APT::Sandbox::User "root"; APT::Install-Recommends "false";
APT
    } >"$root/apt/apt.conf"
}

# Unpacks Debian's packages into $keep/SUITE, without their scripts: what those do for these few is done here.
make_root() {
    local suite=$1 root=$keep/$1 work=$keep/$1.making package wanted
    # What makes it is part of its name.
    wanted=$(sed -n "/^# ---- what/,/^# ---- one/p" "$self" | sha256sum | cut -c 1-16)
    [ "$(cat "$root/.made" 2>/dev/null)" != "$wanted" ] || return 0
    say "unpack $(packages_of "$suite" | tr '\n' ' ')of Debian $suite"
    rm -rf --one-file-system "$root" "$work"
    mkdir -p "$work"/usr/{bin,sbin,lib,lib64}
    for package in bin sbin lib lib64; do ln -s "usr/$package" "$work/$package"; done
    apt_for "$work" "$suite"
    apt_within "$work" "$lists_limit" update
    # shellcheck disable=SC2046
    apt_within "$work" "$packages_limit" install --yes --download-only $(packages_of "$suite")
    for package in "$work"/apt/cache/archives/*.deb; do
        dpkg-deb --fsys-tarfile "$package" | tar -x -C "$work" --keep-directory-symlink
    done
    rm -rf "$work/apt" "$work"/usr/share/{doc,man,locale,info}
    set_up "$work"
    echo "$wanted" >"$work/.made"
    mv "$work" "$root"
}

set_up() {
    local root=$1 name
    cp "$root/usr/share/base-passwd/passwd.master" "$root/etc/passwd"
    cp "$root/usr/share/base-passwd/group.master" "$root/etc/group"
    sed -i 's,:/bin/bash$,:/bin/sh,' "$root/etc/passwd"
    printf 'lab:x:1000:1000::/home/lab:/bin/sh\nsshd:x:901:65534::/run/sshd:/bin/false\n' >>"$root/etc/passwd"
    printf 'lab:x:1000:\ndocker:x:900:\n' >>"$root/etc/group"
    echo 'lab:100000:65536' | tee "$root/etc/subuid" >"$root/etc/subgid"
    chmod u+s "$root"/usr/bin/newuidmap "$root"/usr/bin/newgidmap
    echo 'nameserver 127.0.0.1' >"$root/etc/resolv.conf"
    echo '127.0.0.1 localhost' >"$root/etc/hosts"
    for name in iptables ip6tables; do
        for name in "$name" "$name-save" "$name-restore"; do ln -sf xtables-nft-multi "$root/usr/sbin/$name"; done
    done
    mkdir -p "$root"/{proc,sys,dev,run,tmp,data,etc/docker,etc/containers} "$root"/home/lab "$root"/var/{tmp,lib/docker,lib/containers}
    chmod 1777 "$root"/tmp "$root"/var/tmp
    printf '[engine]\ncgroup_manager="cgroupfs"\nevents_logger="file"\n' >"$root/etc/containers/containers.conf"
    [ -e "$root/etc/containers/policy.json" ] ||
        echo '{"default":[{"type":"insecureAcceptAnything"}]}' >"$root/etc/containers/policy.json"
}

# ---- one run --------------------------------------------------------------------------------------------------------

run() {
    local engine=$1 suite images=() status=0
    shift
    suite=$(suite_of "$engine")
    while [ "${1-}" = --image ]; do images+=("$2"); shift 2; done
    [ "${1-}" = -- ] && [ $# -gt 1 ] || die 'no command is named'
    shift
    require
    mkdir -p "$keep"
    exec 7>"$keep/$suite.lock"
    flock 7
    make_root "$suite"
    exec 7>&-
    # One run of an engine at a time for who keeps its data here: they are one run's.
    exec 8>"$keep/$engine.lock"
    flock 8
    open_run_dir "$engine"
    trap close_run_dir EXIT
    trap 'exit 143' INT TERM HUP
    (enter_groups "$(group_of "$work")" && exec setpriv --pdeathsig KILL unshare --mount --net --pid --cgroup --fork --kill-child \
        --mount-proc --propagation private bash "$self" inside "$engine" "$keep/$suite" "$work" "${images[*]-}" "$@") 8>&- 9>&- <&0 &
    child=$!
    wait "$child" || status=$?
    child=
    exit "$status"
}

# The first process of a run: the network, the engine, its images, the command.
inside() {
    local engine=$1 root=$2 work=$3 images=$4 status=0 command=$1
    shift 4
    ip link set lo up
    # A dummy default route, for engines that need one.
    ip link add up0 type veth peer name up1
    ip address add 10.213.0.1/24 dev up0
    ip link set up0 up
    ip link set up1 up
    ip route add default via 10.213.0.2
    mkdir -p "$work/run" "$keep/$engine.data"
    [ "$engine" != docker-28-far ] || make_keys "$work/run/keys"
    unshare --mount bash "$self" engine "$engine" "$root" "$work" >"$work/log" 2>&1 </dev/null &
    server=$!
    local socket=$work/run/engine.sock here=${DOCKER_HOST-} tries=0
    export DOCKER_HOST=unix://$socket
    until docker version >/dev/null 2>&1; do
        tries=$((tries + 1))
        if [ "$tries" -gt 300 ] || ! kill -0 "$server" 2>/dev/null; then
            tail -n 15 "$work/log" >&2
            die "$engine doesn't come up"
        fi
        sleep 0.1
    done
    is_what_it_is_called "$engine"
    # What a run that was killed left.
    local old
    old=$(docker ps -aq)
    [ -z "$old" ] || docker rm -f $old >/dev/null
    docker network prune -f >/dev/null 2>&1 || :
    for image in $images; do load "$image" "$here"; done
    "$@" || status=$?
    # Gently, so that its data stay whole; what doesn't listen is killed.
    thaw_groups "$(group_of "$work")"
    kill "$server" 2>/dev/null || :
    timeout 5 tail --pid="$server" -f /dev/null || :
    kill -KILL -1 2>/dev/null || :
    exit "$status"
}

# Keys and certificates for both sides, and what this side's ssh must know, for this run alone: it has mounts of its own.
make_keys() {
    local keys=$1 name
    export FAR_KEYS=$keys
    mkdir -p "$keys" "$work/run/sshd"
    chmod 711 "$work/run/sshd"
    for name in host other user; do ssh-keygen -q -t ed25519 -N '' -C "$name" -f "$keys/$name"; done
    cp "$keys/user.pub" "$keys/authorized"
    echo "127.0.0.1 $(cat "$keys/host.pub")" >"$keys/known"
    echo "stranger $(cat "$keys/other.pub")" >>"$keys/known"
    cat >"$keys/ssh_config" <<SSH
Host stranger
    HostName 127.0.0.1
    HostKeyAlias stranger
Host nobody
    HostName 127.0.0.1
    HostKeyAlias 127.0.0.1
    IdentityFile $keys/other
Host 127.0.0.1 stranger
    IdentityFile $keys/user
Host *
    UserKnownHostsFile $keys/known
    IdentitiesOnly yes
    # sshd has this port, as another session may have one.
    LocalForward 22 127.0.0.1:22
SSH
    mount --bind "$keys/ssh_config" /etc/ssh/ssh_config
    certificate ca -x509 -subj /CN=authority
    sign server 'subjectAltName=IP:127.0.0.1'
    sign cert 'extendedKeyUsage=clientAuth'
    # Of an authority that the engine doesn't know.
    mkdir "$keys/wrong"
    certificate wrong/cert -x509 -subj /CN=stranger
    cp "$keys/ca.pem" "$keys/wrong/ca.pem"
    mv "$keys/wrong/cert-key.pem" "$keys/wrong/key.pem"
    mv "$keys/cert-key.pem" "$keys/key.pem"
}

certificate() { openssl req -new -newkey rsa:2048 -nodes -days 2 -keyout "$keys/$1-key.pem" -out "$keys/$1.pem" "${@:2}" 2>/dev/null; }

sign() {
    certificate "$1" -subj "/CN=$1"
    openssl x509 -req -in "$keys/$1.pem" -CA "$keys/ca.pem" -CAkey "$keys/ca-key.pem" -CAcreateserial -days 2 -out "$keys/$1.signed" \
        -extfile <(echo "$2") 2>/dev/null
    mv "$keys/$1.signed" "$keys/$1.pem"
}

# Sid will eventually move to the next version.
is_what_it_is_called() {
    local found
    case $1 in docker-28*) ;; *) return 0 ;; esac
    found=$(docker version --format '{{.Server.Version}}')
    case $found in 28.*) ;; *) die "$1 shall be Docker 28, and Debian has Docker ${found:-of no version} now" ;; esac
}

# Copies an image, unless this very one is there.
load() {
    local image=$1 here=$2 id known=$keep/$engine.data/.loaded.${1//[^a-z0-9]/_}
    id=$(DOCKER_HOST=$here docker image inspect --format '{{.Id}}' "$image") || die "there is no image $image to copy"
    if [ "$(cat "$known" 2>/dev/null)" != "$id" ] || ! docker image inspect "$image" >/dev/null 2>&1; then
        DOCKER_HOST=$here docker save "$image" | docker load >/dev/null || die "$image can't be copied"
        echo "$id" >"$known"
    fi
}

# Devices of its own, so that an engine without root may use those it needs.
devices() {
    local name numbers
    mount -t tmpfs -o mode=755 tmpfs "$1"
    while read -r name numbers; do
        mkdir -p "$(dirname "$1/$name")"
        # shellcheck disable=SC2086
        mknod -m 666 "$1/$name" c $numbers
    done <<<$'null 1 3\nzero 1 5\nfull 1 7\nrandom 1 8\nurandom 1 9\ntty 5 0\nfuse 10 229\nnet/tun 10 200'
    mkdir "$1/pts" "$1/shm" "$1/mqueue"
    mount -t devpts -o newinstance,ptmxmode=0666,mode=620,gid=5 devpts "$1/pts"
    mount -t tmpfs -o mode=1777 tmpfs "$1/shm"
    ln -s pts/ptmx "$1/ptmx"
    ln -s /proc/self/fd "$1/fd"
}

# Becomes the engine, with the unpacked packages as its root: not by chroot, in which no user namespace can be made.
engine() {
    local engine=$1 root=$2 work=$3 data=$keep/$1.data
    mount --rbind "$root" "$root"
    mount -t proc proc "$root/proc"
    mount -t sysfs sysfs "$root/sys"
    mount_groups "$root/sys/fs/cgroup"
    devices "$root/dev"
    mount --bind "$work/run" "$root/run"
    mount -t tmpfs tmpfs "$root/tmp"
    # The caller's folder isn't there in the engine's root.
    unset TMPDIR
    mount --bind "$data" "$root/data"
    # Concurrent engines share the package directory, so each one's configuration stays in its own run.
    mount -t tmpfs tmpfs "$root/etc/docker"
    echo '{}' >"$root/etc/docker/daemon.json"
    [ "$engine" != docker-28-containerd ] || echo '{"features":{"containerd-snapshotter":true}}' >"$root/etc/docker/daemon.json"
    cd "$root"
    pivot_root . .
    export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root
    umount -l .
    cd /
    case $engine in
        docker-*)
            local far=()
            if [ "$engine" = docker-28-far ]; then
                /usr/sbin/sshd -f /dev/null -h /run/keys/host -o ListenAddress=127.0.0.1 -o AuthorizedKeysFile=/run/keys/authorized \
                    -o StrictModes=no -o UsePAM=no -o PidFile=none
                far=(--host tcp://127.0.0.1:2376 --tlsverify --tlscacert /run/keys/ca.pem --tlscert /run/keys/server.pem
                    --tlskey /run/keys/server-key.pem)
            fi
            exec dockerd "${far[@]}" --host unix:///run/engine.sock --data-root /data --exec-root /run/docker --pidfile /run/docker.pid \
                --exec-opt native.cgroupdriver=cgroupfs ;;
        podman-5-rootless)
            mkdir -p /data/home /run/user/1000
            mount --bind /data/home /home/lab
            chown 1000:1000 /home/lab /run/user/1000
            chmod 711 /run/user
            # Where the command looks for it.
            ln -sf user/1000/engine.sock /run/engine.sock
            unset XDG_CACHE_HOME XDG_CONFIG_HOME XDG_DATA_HOME XDG_STATE_HOME
            exec chroot --userspec=1000:1000 --groups=1000 / env HOME=/home/lab USER=lab XDG_RUNTIME_DIR=/run/user/1000 \
                podman --log-level=warn system service --time=0 unix:///run/user/1000/engine.sock ;;
        podman-*)
            mount --bind /data /var/lib/containers
            exec podman --log-level=warn system service --time=0 unix:///run/engine.sock ;;
    esac
}

case ${1-} in
    inside | engine) "$@" ;;
    clean) rm -rf --one-file-system "$keep" ;;
    '' | -*) sed -n '2,/^set/{/^set/d;s/^# \{0,1\}//;p}' "$self" ;;
    *) run "$@" ;;
esac
