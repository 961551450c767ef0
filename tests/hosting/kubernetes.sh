#!/usr/bin/env bash
# Runs a Kubernetes cluster of two nodes and a JupyterHub with KubeSpawner, until its standard input ends.
# Usage: tests/hosting/kubernetes.sh IMAGE CACHE_DIR DIR
#
# Everything runs in namespaces of its own, without a route out. This machine's engine, firewall and sysctls stay as they are.
# When DIR/ready exists, `DIR/enter COMMAND...` runs a command in the cluster's network, with kubectl on its PATH.
# The hub is then at http://10.77.0.1:8000, and takes any password. The nodes have the image IMAGE of this machine's Docker.
#
# The hub gives KubeSpawner the seat settings from the values file, without Helm.
#
# It needs root, cgroup v1, containerd and micromamba. CACHE_DIR keeps what it fetches.
set -euo pipefail
self=$(readlink -f "$0")
here=$(dirname "$self")
# shellcheck source=tests/engines/run-dir.sh
. "$here/../engines/run-dir.sh"

control_plane=10.77.0.1
pause_image=replab-test/pause:1

fetch_programs() {
    [ ! -e "$cache/ready" ] || return 0
    rm -rf "$cache"
    mkdir -p "$cache"
    micromamba create --quiet --yes --prefix "$cache/env" --override-channels --channel conda-forge \
        'kubernetes=1.34' etcd configurable-http-proxy python=3.13 pip
    "$cache/env/bin/pip" install --quiet "$(grep -o '^jupyterhub==[0-9.]*' "$here/../../assets/hosting/requirements.txt")" \
        'jupyterhub-kubespawner==7.*'
    (cd "$cache" && apt-get download -qq containernetworking-plugins && dpkg-deb --extract ./*.deb cni)
    touch "$cache/ready"
}

# Each pod needs a container that only waits.
save_images() {
    printf 'FROM %s\nENTRYPOINT ["sleep", "infinity"]\n' "$image" | docker build --quiet -t "$pause_image" - >/dev/null
    docker save --output "$work/images.tar" "$image" "$pause_image"
    docker image rm "$pause_image" >/dev/null
}

run() {
    export image=$1 cache=$2 dir=$3 work
    fetch_programs
    export PATH=$cache/env/bin:$PATH KUBECONFIG=$dir/kubeconfig

    open_run_dir kubernetes
    trap close_run_dir EXIT
    trap 'exit 143' INT TERM HUP
    save_images

    (enter_groups "$(group_of "$work")" && exec setpriv --pdeathsig KILL unshare --mount --net --pid --cgroup --fork --kill-child \
        --mount-proc --propagation private bash "$self" cluster) 9>&- <&0 &
    child=$!
    printf '#!/bin/bash\nPATH=%q KUBECONFIG=%q exec nsenter --target %s --net "$@"\n' "$PATH" "$KUBECONFIG" "$child" >"$dir/enter"
    chmod +x "$dir/enter"
    wait "$child"
    child=
}

# Usage: start NAME COMMAND...
start() { "${@:2}" >"$dir/$1.log" 2>&1 </dev/null & }

wait_for() {
    local end=$((SECONDS + 600))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$end" ] || { tail -n 15 "$dir"/*.log >&2; echo "timed out waiting for: $*" >&2; exit 1; }
        sleep 0.5
    done
}

# The first process of the cluster's namespaces. All others end with it.
cluster() {
    mount --make-rprivate /sys
    ip link set lo up
    ip link add nodes type bridge
    ip address add "$control_plane/24" dev nodes
    ip link set nodes up

    start_control_plane
    for number in 1 2; do start_node "$number"; done
    for number in 1 2; do wait_for kubectl wait --for=condition=Ready "node/node$number"; done
    for number in 1 2; do wait_for test -e "$work/node$number/has-images"; done

    create_namespace
    cd "$work"
    start hub jupyterhub -f "$here/kubernetes_hub.py"
    wait_for curl --fail --noproxy '*' "http://$control_plane:8000/hub/health"

    touch "$dir/ready"
    cat >/dev/null
}

start_control_plane() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,1,system:masters" >"$work/tokens.csv"
    openssl genrsa -out "$work/accounts.key" 2048 2>/dev/null

    start etcd etcd --data-dir "$work/etcd" --unsafe-no-fsync
    start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --cert-dir "$work/certificates" \
        --bind-address "$control_plane" --advertise-address "$control_plane" --service-cluster-ip-range 10.96.0.0/24 \
        --token-auth-file "$work/tokens.csv" --kubelet-preferred-address-types InternalIP \
        --service-account-issuer https://kubernetes --service-account-key-file "$work/accounts.key" \
        --service-account-signing-key-file "$work/accounts.key"

    {
        kubectl config set-cluster test --server "https://$control_plane:6443" --insecure-skip-tls-verify
        kubectl config set-credentials admin --token "$token"
        kubectl config set-context test --cluster test --user admin --namespace class
        kubectl config use-context test
    } >/dev/null
    wait_for kubectl get --raw /readyz

    start controller kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false \
        --root-ca-file "$work/certificates/apiserver.crt"
    start scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false
}

start_node() {
    ip link add "port$1" type veth peer name "uplink$1"
    ip link set "port$1" master nodes up
    ip route add "10.78.$1.0/24" via "10.77.0.1$1"

    (enter_own_groups "node$1" && exec unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child --mount-proc \
        --propagation private bash "$self" node "$1") >"$dir/node$1.log" 2>&1 </dev/null &
    local node=$!
    wait_for test -d "$work/node$1"
    ip link set "uplink$1" netns "$node"
}

# Moves this process into new control groups below the cluster's.
enter_own_groups() {
    local where file
    for where in $(awk '$3 == "cgroup" { print $2 }' /proc/mounts); do
        where=$where/$(group_of "$work")
        mkdir "$where/$1"
        for file in cpuset.cpus cpuset.mems; do
            [ ! -e "$where/$file" ] || cat "$where/$file" >"$where/$1/$file"
        done
        echo "$BASHPID" >"$where/$1/cgroup.procs"
    done
}

node() {
    local number=$1 root=$work/node$1
    mkdir "$root"
    hostname "node$number"

    wait_for ip link show "uplink$number"
    ip link set lo up
    ip address add "10.77.0.1$number/24" dev "uplink$number"
    ip link set "uplink$number" up
    ip route add "10.78.$((3 - number)).0/24" via "10.77.0.1$((3 - number))"
    echo 1 >/proc/sys/net/ipv4/ip_forward

    isolate_mounts "$root"
    write_node_configuration "$number" "$root"
    start "containerd$number" containerd --config "$root/containerd.toml"
    wait_for ctr version
    ctr --namespace k8s.io images import "$work/images.tar"
    touch "$root/has-images"

    exec kubelet --config "$root/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "10.77.0.1$number"
}

# Gives a node its own state directories and control groups, and keeps it from changing this machine's kernel settings.
isolate_mounts() {
    local root=$1 path setting
    mkdir "$root/cgroup" "$root/sysctl"
    mount_groups "$root/cgroup"
    mount -t sysfs -o ro sysfs /sys
    mount --rbind "$root/cgroup" /sys/fs/cgroup
    umount --recursive "$root/cgroup"

    mount --bind /proc/sys /proc/sys
    mount --bind /proc/sys/net /proc/sys/net
    mount -o remount,bind,ro /proc/sys

    # The kubelet insists on these values. It reads them from plain files.
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
        kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
        path=${setting%=*}
        echo "${setting#*=}" >"$root/sysctl/${path##*/}"
        mount --bind "$root/sysctl/${path##*/}" "/proc/sys/$path"
    done

    # The run's directory is below /run, so it is mounted again in the node's own.
    mkdir -p "$root/own$work"
    mount --bind "$work" "$root/own$work"
    for path in /var/lib /var/log /opt /run; do
        mkdir -p "$root/own$path"
        mount --rbind "$root/own$path" "$path"
        mount --make-rshared "$path"
    done
}

write_node_configuration() {
    local number=$1 root=$2
    mkdir "$root/cni"
    cat >"$root/cni/pods.conflist" <<JSON
{ "cniVersion": "1.0.0", "name": "pods", "plugins": [{ "type": "bridge", "bridge": "pods", "isGateway": true,
  "ipam": { "type": "host-local", "subnet": "10.78.$number.0/24", "routes": [{ "dst": "10.76.0.0/14" }] } }] }
JSON
    cat >"$root/containerd.toml" <<TOML
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/$pause_image"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "$cache/cni/usr/lib/cni", conf_dir = "$root/cni" }
TOML
    cat >"$root/kubelet.yaml" <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
protectKernelDefaults: true
failSwapOn: false
failCgroupV1: false
makeIPTablesUtilChains: false
resolvConf: ""
volumePluginDir: /var/lib/kubelet/volume-plugins
podPidsLimit: 256
imageGCHighThresholdPercent: 100
evictionHard: { memory.available: 1Mi }
YAML
}

# The volumes are directories that both nodes see, as they would see network storage.
create_namespace() {
    kubectl create namespace class
    kubectl label namespace class pod-security.kubernetes.io/enforce=restricted

    local name
    for name in home1 home2; do
        mkdir "$work/$name"
        kubectl create -f - <<YAML
{ apiVersion: v1, kind: PersistentVolume, metadata: { name: $name },
  spec: { capacity: { storage: 2Gi }, accessModes: [ReadWriteOnce], local: { path: $work/$name },
    nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] } } } }
YAML
    done

    mkdir --mode 777 "$work/hand-ins"
    kubectl create -f - <<YAML
{ apiVersion: v1, kind: PersistentVolume, metadata: { name: hand-ins },
  spec: { capacity: { storage: 1Gi }, accessModes: [ReadWriteMany], hostPath: { path: $work/hand-ins } } }
YAML
    kubectl create -f - <<YAML
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: hand-ins },
  spec: { accessModes: [ReadWriteMany], resources: { requests: { storage: 1Gi } } } }
YAML
}

case ${1-} in
    cluster | node) "$@" ;;
    *) run "$@" ;;
esac
