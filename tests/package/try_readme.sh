#!/usr/bin/env bash
# Follows the README as a new user: starts the demo, sends events, reads them as a consumer, ends the demo, and runs the tests.
# `tools/debian.sh RELEASE readme` runs this in a clean system.
set -euo pipefail
cd "$(dirname "$0")/../.."

# Waits until the command succeeds, for at most $1 seconds and only while the demo runs.
await() {
  local end=$((SECONDS + $1))
  shift
  until "$@"; do
    if [ $SECONDS -ge $end ] || ! kill -0 "$demo" 2>/dev/null; then
      tail -n 50 "$log"
      echo "try_readme.sh: the demo has failed at: $*" >&2
      exit 1
    fi
    sleep 1
  done
}

arrived() { cat build/demo/datacenter/events/clicks/clicks-* 2>/dev/null | grep -qx hello; }

# Returns the command that the demo has printed behind these words.
printed() { sed -n "s/^ *$1  *//p" "$log"; }

consumed() { [ "$(grep -cx hello "$log.consumer")" = 2 ]; }

log=$(mktemp)
./tools/dev run >"$log" 2>&1 &
demo=$!
await 3600 grep -q 'build/demo/edge/in/clicks' "$log"
echo hello >>"build/demo/edge/in/clicks/$(date +%Y%m%d%H%M).log"
await 60 arrived
sh -c "$(printed 'or by HTTP')"
sh -c "exec $(printed 'as a consumer')" >"$log.consumer" &
consumer=$!
await 60 consumed
kill "$consumer" "$demo"
wait "$demo"
echo "The demo has delivered both events after $SECONDS s."
./tools/dev test
