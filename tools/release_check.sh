#!/usr/bin/env bash
# tools/dev release-check: checks all that ships and that .ci/run omits. A failed step does not end the run.
set -euo pipefail
cd "$(dirname "$0")/.."

steps=(seeds deployments mutants analyzer releases gcc release package debian-12 debian-13 races fuzz long s3 trickle image-x86-64 image-arm64 appliance container portable)

usage() {
  cat <<'TEXT'
usage: tools/dev release-check [STEP...]      default: all steps, in this order

  seeds          the simulators with 300 new seeds; PH_SIM_FIRST=N repeats the run that has printed N
  deployments    5,000 generated deployments in the simulator, and new ones with real processes for 30 minutes
  mutants        the cluster simulator finds each removed rule, and the path audit each dropped block
  analyzer       the lint, with the static analyzer on each new C++ file
  releases       upgrades, rollbacks and mixed clusters with the programs of the earlier releases
  gcc            unit tests, simulators and the fuzz corpus, built by the compiler of releases
  release        the preset release with its benchmarks; its program runs the tests of MQTT and of the recipes
  package        the Debian package is installed, used, upgraded and purged in a clean chroot
  debian-12      `tools/dev run` and `tools/dev test`, as in the README, in a clean chroot
  debian-13      the same with the compiler and libraries of the appliance, which have TLS 1.3
  races          the cluster, and reloads under load, with ThreadSanitizer
  fuzz           each target with libFuzzer, for 10 s
  long           the long forms of the tests
  s3             object storage with MinIO and DuckDB, and its recipe with a million events; needs micromamba
  trickle        flash wear and data volume stay within tests/bench/trickle_limits.toml
  image-x86-64   the image is built and booted
  image-arm64    the same for ARM64
  appliance      the other tests of the image: updates, rollbacks, encryption and Secure Boot
  container      the container image is built for both architectures; that of this machine runs its tests
  portable       the portable archives are built and used; that for x86-64 is installed, upgraded and removed
TEXT
}

run_step() {
  case "$1" in
    seeds)
      export PH_SIM_FIRST=${PH_SIM_FIRST:-$((1000000 + SRANDOM % 1000000000))}
      echo "To repeat these seeds: PH_SIM_FIRST=$PH_SIM_FIRST tools/dev release-check seeds"
      tools/dev sim 300
      ;;
    deployments)
      tools/dev sim --deployments 5000
      tools/dev install test
      tools/dev build dev posthouse
      PH_FULL=1 PH_DEPLOYMENT_SECONDS=1800 pytest-3 -q tests/integration/test_deployments.py
      ;;
    mutants) tools/dev sim --mutants ;;
    analyzer) tools/dev lint --analyze ;;
    releases)
      tools/dev install build test
      # The tests would build these programs within their own time limit, which an empty compiler cache can use up.
      [ -n "${PH_RELEASES:-}" ] ||
        PYTHONPATH=tests /usr/bin/python3 -B -c 'from harness import previous; previous.build_all()'
      tools/dev test --release-only --target posthouse --target fixed_identity
      ;;
    gcc) tools/dev test --preset dev --label 'unit|sim|fuzz' ;;
    release)
      tools/dev install test
      tools/dev build release
      POSTHOUSE=$PWD/build/release/posthouse pytest-3 -q tests/spec
      POSTHOUSE=$PWD/build/release/posthouse pytest-3 -q tests/integration/test_{recipes,interface,kill}.py
      ;;
    package) tools/dev package --try ;;
    debian-*) tools/debian.sh "${1#debian-}" readme ;;
    races) tools/dev test --preset tsan --target posthouse --target delay_proxy '^integration\.(cluster_|reload)' ;;
    fuzz) tools/dev fuzz 10 ;;
    long) tools/dev test --full --label 'integration|spec|interop' ;;
    s3)
      tools/dev install test s3
      tools/dev build dev posthouse
      PH_S3_TOOLS=$PWD/build/s3/bin pytest-3 -q tests/integration/test_s3_*.py
      ;;
    trickle) tools/dev bench trickle --check ;;
    image-x86-64)
      tools/dev image build
      tools/dev image test 'test_boot.py and not arm64'
      ;;
    image-arm64)
      tools/dev image build --arch arm64
      tools/dev image test 'test_boot.py and arm64'
      ;;
    appliance)
      tools/dev image build
      tools/dev build dev posthouse # the manager of test_managed_fleet.py
      tools/dev image test 'not test_boot.py'
      ;;
    portable) tools/dev package --portable --try ;;
    container)
      tools/dev container build
      tools/dev container test
      ;;
  esac
}

for step in "$@"; do
  if [ "$step" = --help ] || [ "$step" = -h ]; then
    usage
    exit 0
  elif [[ " ${steps[*]} " != *" $step "* ]]; then
    echo "tools/dev release-check: no such step: $step" >&2
    usage >&2
    exit 2
  fi
done
[ $# -eq 0 ] || steps=("$@")

status=0
summary=()
for step in "${steps[@]}"; do
  printf '\n=== %s\n' "$step"
  from=$SECONDS
  # In a condition, the shell would ignore the failures inside the step.
  set +e
  (set -e && run_step "$step")
  code=$?
  set -e
  result=passed
  [ $code -eq 0 ] || result=FAILED status=1
  summary+=("$(printf '%-14s %s after %d s' "$step" "$result" $((SECONDS - from)))")
done
printf '\n'
printf '%s\n' "${summary[@]}"
exit $status
