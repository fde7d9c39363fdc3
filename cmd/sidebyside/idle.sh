#!/usr/bin/env bash
# Prints the anonymous memory and the CPU use of empty, idle Henge nodes: one alone, and three in a cluster. Linux only.
#
#   idle.sh HENGE_BINARY [SECONDS [FIRST_PORT]]
set -euo pipefail
henge=${1:?usage: idle.sh HENGE_BINARY [SECONDS [FIRST_PORT]]}
seconds=${2:-20}
port=${3:-24000}

dir=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}"; wait; rm -r "$dir"' EXIT

# start_node INDEX FLAG... starts a node, whose name is names[INDEX].
names=(alone member-1 member-2 member-3)
start_node() {
  local name=${names[$1]} first=$((port + 10 * $1))
  "$henge" serve --data "$dir/$name" --name "$name" --log-level error \
    --http "127.0.0.1:$first" --rpc "127.0.0.1:$((first + 1))" --gossip "127.0.0.1:$((first + 2))" "${@:2}" &
  pids+=($!)
}

# cpu_nanos PID prints the CPU time of all threads. /proc/PID/stat counts only in ticks of 10 ms.
cpu_nanos() { awk '{ sum += $1 } END { printf "%.0f", sum }' /proc/"$1"/task/*/schedstat; }

start_node 0 --init
for i in 1 2 3; do
  start_node "$i" --expect 3 --join "127.0.0.1:$((port + 12))"
done
for i in "${!pids[@]}"; do
  curl -fs -o /dev/null --retry 30 --retry-delay 1 --retry-all-errors "http://127.0.0.1:$((port + 10 * i))/readyz"
done
sleep 10 # let the work that follows a start end

before=()
for pid in "${pids[@]}"; do
  before+=("$(cpu_nanos "$pid")")
done
sleep "$seconds"

for i in "${!pids[@]}"; do
  used=$(($(cpu_nanos "${pids[i]}") - before[i]))
  awk -v name="${names[i]}" -v used="$used" -v seconds="$seconds" \
    '/^RssAnon:/ { printf "%s: %.0f MiB, %.2f%% of a core\n", name, $2 / 1024, used / 1e7 / seconds }' "/proc/${pids[i]}/status"
done
