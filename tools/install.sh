#!/usr/bin/env bash
# Installs what is missing for building, testing and linting posthouse: packages of Debian, PyPI and npm, and the tools of
# tools/toolchain.sh. Works on Debian 12 and 13, as root or through sudo, and takes a fraction of a second if nothing is missing.
# On another system it lists the Debian packages, and continues if their contents exist; with apt, as on Ubuntu, it installs them.
#   tools/install.sh [build] [dashboard] [test] [interop] [browser] [demo] [lint] [fuzz] [chroot] [package] [image]
#                    [container] [python] [servers]      (default: all but servers)
# python installs the environment of tools/requirements.txt; so does each set whose tools are written in Python.
# servers installs the tools with which tools/servers/install.sh gets Kafka, and runs it.
# interop installs MQTT.js, sparkplug-client and the exporters of OpenTelemetry, as in tests/interop/package-lock.json, to build/interop.
# browser and lint also install the packages of appliance/dashboard/package-lock.json beside that file.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
. tools/environment.sh

say() { printf '\n\033[1m%s\033[0m\n' "$*" >&2; }

. /etc/os-release
databases=()  # for tests; tests/suite.toml permits their skip on other releases
case "${ID:-}${VERSION_ID:-13}" in
  debian12) boost=libboost1.81-dev databases=(clickhouse-server) ;;
  debian13) boost=libboost1.83-dev ;;
  *) boost=libboost-dev ;;
esac

compiler=(binutils libc6-dev)
build=("${compiler[@]}" ninja-build pkg-config ccache mold "$boost" libmbedtls-dev libssl-dev libleveldb-dev libsnappy-dev
  libcrypt-dev libtomlplusplus-dev libsystemd-dev libfmt-dev libspdlog-dev libcli11-dev libzstd-dev zlib1g-dev libre2-dev libgtest-dev
  libgmock-dev libbenchmark-dev libprotozero-dev librdkafka-dev libyaml-dev liblz4-dev libidn-dev libdeflate-dev)
python=(ca-certificates "${compiler[@]}" libleveldb-dev)  # pip compiles plyvel
containers=(binutils ca-certificates patchelf skopeo tzdata umoci)
test=(fdisk mosquitto mosquitto-clients prometheus fail2ban faketime
  procps strace openssl haproxy etcd-server iproute2 git groff-base nftables openssh-client systemd dbus-daemon
  e2fsprogs mount mtools qemu-utils jq curl xz-utils zstd lz4 tzdata rsyslog rsyslog-gnutls kcat logrotate bindfs
  "${containers[@]}" "${databases[@]}")
interop=(ca-certificates)
dashboard=(ca-certificates)
browser=(ca-certificates chromium fonts-inter)
demo=(curl mosquitto-clients procps iproute2)
lint=(git shellcheck clang-format-22 clang-tidy-22 universal-ctags ca-certificates)
fuzz=(clang-22 libclang-rt-22-dev llvm-22)
chroot=(mmdebstrap debian-archive-keyring)
package=(dpkg ninja-build systemd-container)
image=(mmdebstrap debian-archive-keyring genisoimage qemu-system-x86 qemu-system-arm qemu-utils ovmf qemu-efi-aarch64 swtpm mtools zstd
  socat u-boot-qemu mosquitto-clients curl cpio kmod openssl openssh-client)
container=(mmdebstrap debian-archive-keyring "${containers[@]}")
servers=(default-jre-headless maven)

sets=("$@")
[ ${#sets[@]} -gt 0 ] || sets=(build dashboard test interop browser demo lint fuzz chroot package image container)
asked_for() { [[ " ${sets[*]} " =~ \ ($1)\  ]]; }
! asked_for 'test|demo|lint|chroot|image|container' || sets+=(python)
wanted=()
for set in "${sets[@]}"; do
  case "$set" in
    build | dashboard | test | interop | browser | demo | lint | fuzz | chroot | package | image | container | python | servers) declare -n of="$set"; wanted+=("${of[@]}"); unset -n of ;;
    *) echo "tools/install.sh: no such set: $set (build dashboard test interop browser demo lint fuzz chroot package image container python servers)" >&2; exit 2 ;;
  esac
done

tools=()
! asked_for 'build|python' || tools+=(gcc)
! asked_for 'build|dashboard' || tools+=(cmake)
! asked_for python || tools+=(python)
! asked_for 'dashboard|interop|browser|lint' || tools+=(node)
mapfile -t lacking < <(tools/toolchain.sh lacking "${tools[@]}")
[ ${#lacking[@]} -eq 0 ] || wanted+=(ca-certificates python3-venv)

python_packages() {
  asked_for python && [ ! -e "$python_environment/.ready" ] || return 0
  mkdir -p "$tools_cache"
  (
    flock 9 # against another checkout
    [ ! -e "$python_environment/.ready" ] || exit 0
    say "Installing the Python packages of tools/requirements.txt in $python_environment."
    "python$(<.python-version)" -m venv --clear "$python_environment"
    "$python_environment/bin/pip" install --quiet --disable-pip-version-check --no-deps --requirement tools/requirements.txt
    "$python_environment/bin/pip" check
    touch "$python_environment/.ready"
  ) 9>"$tools_cache/install.lock" >&2
}

# Installs the clients for Node.js, unless build/interop has these versions.
node_modules() {
  asked_for interop || return 0
  local from=tests/interop to=build/interop
  cmp -s "$from/package-lock.json" "$to/package-lock.json" && [ -d "$to/node_modules/mqtt" ] && return 0
  mkdir -p "$to"
  cp "$from/package.json" "$from/package-lock.json" "$to/"
  if ! npm ci --prefix "$to" --ignore-scripts --no-audit --no-fund >"$to/npm.log" 2>&1; then
    rm -f "$to/package-lock.json"
    cat "$to/npm.log" >&2
    echo "tools/install.sh: npm cannot install the packages of tests/interop" >&2
    exit 1
  fi
}

# Installs the tools of the dashboard's tests and linters, unless these versions are installed.
dashboard_modules() {
  asked_for 'browser|lint' || return 0
  local at=appliance/dashboard
  cmp -s "$at/package-lock.json" "$at/node_modules/.installed" && return 0
  (cd "$at" && npm ci --ignore-scripts --no-audit --no-fund >&2)
  cp "$at/package-lock.json" "$at/node_modules/.installed"
}

other_packages() {
  [ ${#lacking[@]} -eq 0 ] || tools/toolchain.sh install "${lacking[@]}"
  python_packages
  node_modules
  dashboard_modules
}

missing_now() {
  comm -13 <(dpkg-query -W -f='${binary:Package} ${db:Status-Status}\n' 2>/dev/null |
    awk '$2 == "installed" { sub(/:.*/, "", $1); print $1 }' | sort -u) <(printf '%s\n' "${wanted[@]}" | sort -u | sed '/^$/d')
}
has_apt() { command -v dpkg-query >/dev/null && command -v apt-get >/dev/null; }
if has_apt; then
  mapfile -t missing < <(missing_now)
else
  mapfile -t missing < <(printf '%s\n' "${wanted[@]}" | sort -u | sed '/^$/d')
fi
if [ ${#missing[@]} -gt 0 ] && { [ "${ID:-}" != debian ] || ! has_apt; }; then
  say "This is not Debian. The dependencies of '${sets[*]}', by the names of Debian's packages:"
  absent=$(tools/dependencies.sh "${missing[@]}")
  mapfile -t missing < <(printf %s "$absent")
  if [ ${#missing[@]} -gt 0 ] && ! has_apt; then
    echo "Install the missing ones with the tools of this system, and repeat the command. CXX and CPATH name other places." >&2
    exit 1
  fi
fi
if [ ${#missing[@]} -eq 0 ]; then
  other_packages
  exit 0
fi

as_root=()
if [ "$(id -u)" != 0 ]; then
  if ! command -v sudo >/dev/null; then
    echo "Missing packages, and neither root nor sudo: apt-get install ${missing[*]}" >&2
    exit 1
  fi
  as_root=(sudo)
  say "These packages are missing and will be installed with sudo (it may ask for your password):"
else
  say "These packages are missing and will be installed:"
fi
echo "  ${missing[*]}" >&2

apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -y -o Dpkg::Use-Pty=0 -o Acquire::Retries=3)
install() { "${apt[@]}" install --no-install-recommends "${missing[@]}" >&2; }
known() { apt-cache show "${missing[@]}" >/dev/null 2>&1; }
if ! known || ! install; then
  "${apt[@]}" update >&2
  install
fi
other_packages
