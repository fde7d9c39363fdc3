#!/usr/bin/env bash
# Runs redis-benchmark against three Henge nodes and against one Redis with fsync, in three alternating rounds.
#
#   redis.sh HENGE_BINARY [REQUESTS [FIRST_PORT]]
set -euo pipefail
henge=${1:?usage: redis.sh HENGE_BINARY [REQUESTS [FIRST_PORT]]}
requests=${2:-30000}
port=${3:-24000}
declare -A ports=([henge]=$((port + 4)) [redis]=$((port + 30)))

dir=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}"; wait; rm -r "$dir"' EXIT

"$henge" dev --dir "$dir/henge" --base-port "$port" >/dev/null &
pids+=($!)
redis-server --bind 127.0.0.1 --port "${ports[redis]}" --dir "$dir" --appendonly yes --appendfsync always --save '' >/dev/null &
pids+=($!)

for system in henge redis; do
  until [ "$(redis-cli -p "${ports[$system]}" set first 1 2>&1)" = OK ]; do
    if ((SECONDS > 60)); then
      echo "$system did not accept a SET on port ${ports[$system]} within a minute" >&2
      exit 1
    fi
    sleep 0.5
  done
done

for round in 1 2 3; do
  for system in henge redis; do
    redis-benchmark -p "${ports[$system]}" -P 16 -t set,get -d 100 -r 10000 -n "$requests" --csv |
      awk -F '"' -v label="round $round, $system" '$2 == "SET" || $2 == "GET" { printf "%s: %.0f %ss per second\n", label, $4, $2 }'
  done
done
