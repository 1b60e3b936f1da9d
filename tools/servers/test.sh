#!/usr/bin/env bash
# Runs the jobs and the tests of the outputs against the real servers, with the program of a portable archive. That program
# has the libraries that users get, and above all their librdkafka.
#   tools/servers/test.sh FOLDER ARCHIVE
set -euo pipefail
servers=$(readlink -f "${1:?folder}") archive=$(readlink -f "${2:?archive}")
cd "$(dirname "$(readlink -f "$0")")/../.."

# The program names its loader by the path of an installation, which this copy does not have.
unpacked=$servers/portable
rm -rf "$unpacked"
mkdir "$unpacked"
tar --extract --file "$archive" --strip-components=1 --directory "$unpacked"
loader=$(patchelf --print-interpreter "$unpacked/bin/posthouse")
patchelf --set-interpreter "$unpacked/lib/${loader##*/}" "$unpacked/bin/posthouse"

export PH_SERVERS=$servers POSTHOUSE=$unpacked/bin/posthouse MQTT_JS=$PWD/build/interop
# These tests mostly wait, so four groups run side by side.
groups=("tests/jobs"
  "tests/integration/test_kafka*.py"
  "tests/integration/test_syslog_*.py tests/integration/test_s3_*.py tests/integration/test_input_refusals.py"
  "tests/integration/test_output_contract.py tests/integration/test_http_upstream*.py")
runs=()
for group in "${groups[@]}"; do
  # shellcheck disable=SC2086 # a group has several patterns
  pytest -q $group >"$servers/test-${#runs[@]}.log" 2>&1 &
  runs+=($!)
done
failed=0
for number in "${!runs[@]}"; do
  wait "${runs[number]}" || failed=1
  cat "$servers/test-$number.log"
done
exit "$failed"
