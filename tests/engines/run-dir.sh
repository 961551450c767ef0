# The directory and the control groups of one run of engine.sh or of tests/hosting/kubernetes.sh. Both source this file.

# Each run has a directory here, wherever its packages are cached, and holds the lock in it until it exits.
runs=/run/replab-engines

# The control groups of a run are below one of its own in each hierarchy, and nothing in it sees more than those.
hierarchies() { awk '$3 == "cgroup" || $3 == "cgroup2" { print $2 }' /proc/mounts; }

enter_groups() {
    local name=$1 where file
    for where in $(hierarchies); do
        mkdir -p "$where/$name"
        for file in cpuset.cpus cpuset.mems; do
            [ ! -e "$where/cgroup.procs" ] || [ ! -e "$where/$file" ] || cat "$where/$file" >"$where/$name/$file"
        done
        echo "$BASHPID" >"$where/$name/cgroup.procs"
    done
}

# A frozen process doesn't even die.
thaw_groups() {
    local where file
    for where in $(hierarchies); do
        [ -d "$where/$1" ] || continue
        while read -r file; do
            case $file in */freezer.state) echo THAWED >"$file" ;; *) echo 0 >"$file" ;; esac 2>/dev/null || :
        done < <(find "$where/$1" -mindepth 2 -name freezer.state -o -mindepth 2 -name cgroup.freeze)
    done
}

drop_groups() {
    local name=$1 where left
    for _ in $(seq 100); do
        left=
        thaw_groups "$name"
        for where in $(hierarchies); do
            [ -d "$where/$name" ] || continue
            find "$where/$name" -depth -type d -exec rmdir {} + 2>/dev/null || left=1
        done
        [ -n "$left" ] || return 0
        sleep 0.1
    done
    # Not as this script's word on the run: the command may have ended with 4.
    echo "control groups $name are left" >&2
}

# A folder for this run, in $work, whose lock is held by descriptor 9. A folder whose lock is free is left of a run that was killed.
open_run_dir() {
    local left
    mkdir -p "$runs"
    # No other run may create or remove one meanwhile.
    exec 6>"$runs/lock"
    flock 6
    for left in "$runs"/*/; do
        left=${left%/}
        [ -d "$left" ] && flock --nonblock "$left/lock" true || continue
        drop_groups "$(group_of "$left")"
        rm -rf --one-file-system "$left"
    done
    work=$(mktemp -d "$runs/$1.XXXXXX")
    exec 9>"$work/lock"
    flock 9
    exec 6>&-
}

# Ends the run, ignoring further signals.
close_run_dir() {
    trap '' INT TERM HUP
    [ -z "${child-}" ] || kill -KILL "$child" 2>/dev/null || :
    drop_groups "$(group_of "$work")"
    rm -rf --one-file-system "$work"
}

group_of() { echo "replab-engine.${1##*/}"; }

# The groups as this run's own namespace shows them. crun takes no machine that has both kinds: then only the first kind is shown.
mount_groups() {
    local where name
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        mount -t cgroup2 cgroup2 "$1"
        # A group whose children are limited has no processes of its own.
        mkdir "$1/run"
        while read -r where; do echo "$where" >"$1/run/cgroup.procs" 2>/dev/null || :; done <"$1/cgroup.procs"
        for name in $(cat "$1/cgroup.controllers"); do echo "+$name" >"$1/cgroup.subtree_control"; done
        return
    fi
    mount -t tmpfs -o mode=755 tmpfs "$1"
    for where in $(awk '$3 == "cgroup" { print $2 }' /proc/mounts); do
        name=$(basename "$where")
        mkdir "$1/$name"
        mount -t cgroup -o "$([ "$name" = systemd ] && echo none,name=)$name" cgroup "$1/$name"
    done
}
