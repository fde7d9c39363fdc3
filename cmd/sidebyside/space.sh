#!/usr/bin/env bash
# Prints the disk space and the bytes written of one Henge node, per byte of its values, after a fresh load and after one
# overwrite of every key. Linux only.
#
#   space.sh HENGE_BINARY [FIRST_PORT]
set -euo pipefail
henge=${1:?usage: space.sh HENGE_BINARY [FIRST_PORT]}
port=${2:-24000}
url=http://127.0.0.1:$port

written_bytes() { awk '$1 == "write_bytes:" { print $2 }' "/proc/$pid/io"; }

# await_compactions waits until the node writes less than 1 MB in three seconds.
await_compactions() {
  local before=-1000000
  while (($(written_bytes) - before >= 1000000)); do
    before=$(written_bytes)
    sleep 3
  done
}

# measure SIZE KEYS runs in a subshell, whose exit stops the node.
measure() (
  size=$1
  keys=$2
  dir=$(mktemp -d)
  "$henge" serve --init --data "$dir" --log-level error --http "127.0.0.1:$port" --rpc "127.0.0.1:$((port + 1))" --gossip "127.0.0.1:$((port + 2))" &
  pid=$!
  trap 'kill "$pid"; wait; rm -r "$dir"' EXIT
  curl -fs -o /dev/null --retry 30 --retry-delay 1 --retry-all-errors "$url/readyz"

  for phase in "fresh load" overwrite; do
    before=$(written_bytes)
    "$henge" bench --url "$url" --workload load --keys "$keys" --size "$size" >/dev/null
    await_compactions
    awk -v label="values of $size bytes, $phase" -v stored=$((size * keys)) -v space="$(du -s -B 1 "$dir" | cut -f 1)" -v written=$(($(written_bytes) - before)) \
      'BEGIN { printf "%s: %.1f bytes on disk and %.1f written per byte\n", label, space / stored, written / stored }'
  done
)

measure 100 500000
measure 1024 500000
measure 10240 50000
measure $((1 << 20)) 500
