#!/usr/bin/env bash
# devices.sh DIR COMMAND... runs a command with three simulated devices, mounted at DIR/n1 to DIR/n3, and then removes them.
# Each has ext4 on a loop device in memory, and is limited to 3,000 IOPS and 125 MiB/s in each direction, like a basic cloud
# volume. The script needs root, the blkio controller of cgroup v1, and up to 15 GiB of memory.
set -euo pipefail

controller=/sys/fs/cgroup/blkio
iops=3000
bytes_per_second=$((125 << 20))

[ $# -ge 2 ] || { echo "usage: devices.sh DIR COMMAND..." >&2; exit 2; }
[ -w $controller ] || { echo "devices.sh: cannot write to $controller; run as root, on a system with cgroup v1" >&2; exit 1; }
dir=$1
shift
group=$controller/henge-devices-$$
mounts=()

remove_devices() {
  local mount
  for mount in "${mounts[@]}"; do
    umount "$mount" # which also detaches its loop device
  done
  rmdir "$group"
}

mkdir "$group"
trap remove_devices EXIT
mkdir -p "$dir/memory"
mount -t tmpfs -o size=15g tmpfs "$dir/memory"
mounts=("$dir/memory")

for node in n1 n2 n3; do
  image=$dir/memory/$node.img
  truncate -s 4900M "$image"
  mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 "$image"
  mkdir -p "$dir/$node"
  mount -o loop "$image" "$dir/$node"
  mounts=("$dir/$node" "${mounts[@]}")

  device=$(mountpoint -d "$dir/$node")
  for direction in read write; do
    echo "$device $iops" >"$group/blkio.throttle.${direction}_iops_device"
    echo "$device $bytes_per_second" >"$group/blkio.throttle.${direction}_bps_device"
  done
done

# Only the command joins the cgroup, which must be empty when it is removed.
(echo $BASHPID >"$group/cgroup.procs" && exec "$@")
