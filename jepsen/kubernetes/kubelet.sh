#!/usr/bin/env bash
# Runs a command against a real Kubernetes cluster on this machine, and then removes the cluster:
#
#   kubelet.sh DIR COMMAND...      for example: IMAGES=henge_VERSION_docker_amd64.tar.gz kubelet.sh state kubectl get nodes
#
# The command can run "kubelet.sh --switch-off N", and "kubelet.sh --switch-on N" for the same machine or a new one.
# "kubelet.sh --check" fails with the reason if this machine cannot run a cluster.
#
# DIR must not exist. It receives all state and logs. MACHINES is the number of kubelets (3), and IMAGES lists image
# archives to load. The script needs root, cgroup v1 with one hierarchy per controller, and these programs on the PATH:
#   conda-forge: kubernetes-server, kubernetes-node, kubernetes-client, etcd, coredns
#   Debian:      containerd, runc, iptables, iproute2, openssl, busybox-static, and the directory of containernetworking-plugins
# Everything runs in new namespaces without a link to the outside, and below one new cgroup. The root file system is
# read-only there, except for DIR, and so are the kernel's settings, except for those of the new network namespaces.
set -euo pipefail
self=$(realpath "$0") machines=$(seq "${MACHINES:-3}") controllers="cpu cpuacct cpuset memory devices freezer blkio pids systemd"
isolate=(unshare --mount --pid --cgroup --uts --ipc --fork --kill-child)

# await returns an explicit 0, because in a trap, a bare return has the status of the command before the trap.
await() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return 0; sleep 0.5; done; echo "timed out: $*" >&2; return 1; }
daemon() { "$@" >>"$1.log" 2>&1 & }
fail() { echo "$*" >&2; exit 1; }

check() {
  [ "$(id -u)" = 0 ] && "${isolate[@]}" --net true 2>/dev/null || fail "real kubelets need Linux, root and namespaces"
  for c in $controllers; do
    grep -qE "^[0-9]+:(name=)?$c:" /proc/self/cgroup || fail "real kubelets need cgroup v1 with a hierarchy of its own for $c"
  done
}

# cgroup_of CONTROLLER NAME prints the path of a child of this process's cgroup.
cgroup_of() { echo "/sys/fs/cgroup/$1$(awk -F: -v c="$1" '$2 == c || $2 == "name=" c { print $3 }' /proc/self/cgroup)/$2"; }

enter_cgroup() {
  for c in $controllers; do
    group=$(cgroup_of "$c" "$1") && mkdir -p "$group"
    [ "$c" != cpuset ] || for f in cpuset.cpus cpuset.mems; do cat "$group/../$f" >"$group/$f"; done
    echo $BASHPID >"$group/cgroup.procs"
  done
}

# mount_system gives new namespaces their own views of the kernel. A kubelet would otherwise change machine-wide settings.
mount_system() {
  mount -t proc proc /proc && mount --bind /proc/sys/net /proc/sys/net
  mount --rbind /proc/sys /proc/sys && mount -o remount,bind,ro /proc/sys
  mount -t sysfs sysfs /sys && mount -o remount,bind,ro /sys
  mount -t tmpfs tmpfs /sys/fs/cgroup && mount -t tmpfs tmpfs /run && mount --bind /dev/null /dev/kmsg
  for c in $controllers; do mkdir "/sys/fs/cgroup/$c" && mount -t cgroup -o "${c/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$c"; done
  ip link set lo up && echo 1 >/proc/sys/net/ipv4/ip_forward
}

# machine N runs containerd, a kubelet and kube-proxy, as the first process of the machine's namespaces.
machine() {
  mount_system && hostname "m$1" && mkdir -p "m$1"/{lib,log,cni} && cd "m$1"
  mount --bind lib /var/lib && mount --bind log /var/log && mount --make-rshared /
  ip address replace "10.88.0.1$1/24" dev eth0 && ip link set eth0 up && ip route replace default via 10.88.0.1

  # The kubelet exits unless it reads these values, so files take the place of the kernel's read-only settings.
  for setting in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1,keys/root_max{keys=1000000,bytes=25000000}}; do
    echo "${setting#*=}" >"/run/${setting##*/}" && mount --bind "/run/${setting##*/}" "/proc/sys/${setting%=*}"
  done

  cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24"}}]}
END
  cat >containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/busybox:local"
restrict_oom_score_adj = true
cni = {bin_dir = "$(dirname "$(command -v host-local)")", conf_dir = "$PWD/cni"}
END
  cat >kubelet.yaml <<END
---
{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration,
 authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}, authorization: {mode: AlwaysAllow},
 clusterDNS: [10.88.0.1], clusterDomain: cluster.local, resolvConf: "", failSwapOn: false, oomScoreAdj: 0,
 evictionHard: {nodefs.available: 1Gi}, imageGCHighThresholdPercent: 100, volumePluginDir: /var/lib/plugins}
END
  daemon containerd --config containerd.toml && await ctr version
  for image in ../busybox.tar ${IMAGES:-}; do gzip -dcf "$image" | ctr --namespace k8s.io images import - >/dev/null; done
  daemon kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip "10.88.0.1$1" --housekeeping-interval 1m \
    --node-labels "topology.kubernetes.io/zone=zone-$(($1 % 3))"
  daemon kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0
  wait
}

# add_volumes N gives a machine local volumes, which the default storage class binds. A volume is never reused, so there are
# more than the pods that any drill starts on all machines together.
add_volumes() {
  for v in "m$1"-{1..16}; do
    mkdir -p "volumes/$v/lost+found"
    printf -- '---\n%s\n' "{apiVersion: v1, kind: PersistentVolume, metadata: {name: $v}, spec: {storageClassName: local,
      capacity: {storage: 100Gi}, accessModes: [ReadWriteOnce], local: {path: $PWD/volumes/$v}, nodeAffinity: {required:
      {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [m$1]}]}]}}}}"
  done | kubectl create --filename - >/dev/null
}

# switch_on N boots a machine. One that has run before keeps its disk and its address.
switch_on() {
  if [ ! -e "/run/netns/m$1" ]; then
    add_volumes "$1"
    ip netns add "m$1"
    ip link add "m$1" master lan type veth peer eth0 netns "m$1"
    ip route add "10.244.$1.0/24" via "10.88.0.1$1"
  fi
  ip link set "m$1" up

  (enter_cgroup "m$1" && exec nsenter --net="/run/netns/m$1" "${isolate[@]}" "$self" --machine "$1") >>"m$1.log" 2>&1 &
  echo $! >"m$1.pid"
  disown # or the shell would report the machine's end as a failure
}

# switch_off N cuts the link before it ends the machine's processes, so that its peers get no TCP reset, as after a power loss.
switch_off() {
  ip link set "m$1" down
  kill -KILL "$(cat "m$1.pid")"
}

# cluster COMMAND... starts the control plane, the name server and the machines, and runs the command.
cluster() {
  mount --bind "$PWD" "$PWD" && cd "$PWD" && mount -o remount,bind,ro / && mount_system
  export KUBECONFIG=$PWD/kubeconfig KUBECACHEDIR=$PWD/cache TMPDIR=$PWD
  ip link add lan type bridge && ip address add 10.88.0.1/24 dev lan && ip link set lan up

  # Busybox serves as the image of the pods' sandboxes.
  mkdir -p image/bin && cp "$(command -v busybox)" image/bin && ln -s busybox image/bin/sh && tar -C image -cf image/layer.tar bin
  echo '{"architecture": "amd64", "os": "linux", "config": {"Env": ["PATH=/bin"], "Cmd": ["busybox", "sleep", "inf"]},
    "rootfs": {"type": "layers", "diff_ids": ["sha256:'"$(sha256sum <image/layer.tar | cut -c-64)"'"]}}' >image/config.json
  echo '[{"Config": "config.json", "RepoTags": ["busybox:local"], "Layers": ["layer.tar"]}]' >image/manifest.json
  tar -C image -cf busybox.tar layer.tar config.json manifest.json

  openssl genrsa -out account.key 2>/dev/null && echo drill,admin,1,system:masters >tokens.csv
  echo '{clusters: [{name: c, cluster: {server: "https://10.88.0.1:6443", certificate-authority: certs/apiserver.crt}}],
    users: [{name: u, user: {token: drill}}], contexts: [{name: c, context: {cluster: c, user: u}}], current-context: c}' >kubeconfig
  daemon etcd --data-dir etcd --unsafe-no-fsync
  # The pods of an unreachable machine are evicted after 10 seconds instead of five minutes, to keep a drill short.
  daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 10.88.0.1 --cert-dir certs --token-auth-file tokens.csv \
    --authorization-mode RBAC --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP \
    --service-account-{key-file,signing-key-file}=account.key --service-account-issuer https://kubernetes.default.svc \
    --feature-gates PodTopologyLabelsAdmission=true --default-unreachable-toleration-seconds 10
  await kubectl get --raw /readyz
  daemon kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
  daemon kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file certs/apiserver.crt
  printf 'cluster.local {\n kubernetes {\n kubeconfig kubeconfig c\n ttl 30\n }\n cache 30\n}\n. {\n template ANY ANY {\n rcode NXDOMAIN\n }\n}\n' >Corefile
  daemon coredns

  echo '{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: kubernetes.io/no-provisioner, volumeBindingMode: WaitForFirstConsumer,
    metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}' | sed '1i ---' >storage.yaml
  kubectl apply --filename storage.yaml >/dev/null
  for i in $machines; do switch_on "$i"; done
  for i in $machines; do await kubectl wait --for condition=Ready "node/m$i"; done
  await kubectl get serviceaccount default
  echo "the cluster is ready after $SECONDS s" >&2
  "$@"
}

case $1 in
  --check | --machine | --cluster) "${1#--}" "${@:2}" ;;
  --switch-on | --switch-off) "switch_${1#--switch-}" "$2" ;;
  *)
    check
    IMAGES=$(for image in ${IMAGES:-}; do realpath "$image"; done) && export IMAGES
    mkdir "$1" && cd "$1"
    remove_cgroups() { for c in $controllers; do await find "$(cgroup_of "$c" "henge-$$")" -depth -type d -delete; done; }
    (enter_cgroup "henge-$$" && exec "${isolate[@]}" --net "$self" --cluster "${@:2}") &
    trap 'kill -KILL $! 2>/dev/null || true; remove_cgroups' EXIT # the kernel ends all other processes of the namespaces
    wait $!
    ;;
esac
