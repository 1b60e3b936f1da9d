#!/usr/bin/env bash
# Builds on another Debian release, in a chroot that mmdebstrap creates once and keeps outside of the tree. The tree is
# mounted read-only. The mounts are in a separate mount namespace and vanish with it.
#   tools/debian.sh RELEASE test PRESET [ctest arguments...]     RELEASE: 12, 13
#   tools/debian.sh RELEASE package                              writes build/package/posthouse_VERSION_ARCH.deb
#   tools/debian.sh RELEASE try PACKAGE                          installs, uses, removes and purges a package in a clean system
# The mirror and the transport options of apt are those of this machine.
set -euo pipefail
cd "$(dirname "$0")/.."

release=${1:?release} verb=${2:?verb}
shift 2
case "$release" in
  12 | bookworm) release=12 suite=bookworm ;;
  13 | trixie) release=13 suite=trixie ;;
  *) echo "--debian: 12 or 13, not '$release'" >&2; exit 2 ;;
esac

tools/install.sh chroot
cache=${XDG_CACHE_HOME:-$HOME/.cache}/posthouse
root=$cache/debian-$release
[ "$verb" != try ] || root=$root-clean
as_root=()
if [ "$(id -u)" != 0 ]; then
  echo "A chroot needs root: using sudo." >&2
  as_root=(sudo)
fi

# The Debian mirror of this machine, which is not the security archive.
mirror=$(apt-get indextargets --format '$(SITE) $(ORIGIN) $(RELEASE)' 'Created-By: Packages' |
  awk '$2 == "Debian" && $3 !~ /security/ { print $1; exit }')
if [ -z "$mirror" ]; then
  echo "apt on this machine knows no Debian mirror (apt-get update?)" >&2
  exit 1
fi
options=()
while read -r key value; do
  options+=(--aptopt="$key $value")
done < <(apt-config dump | grep -E '^Acquire::(Check-Valid-Until|Check-Date|[a-z]+::Proxy) ' || true)

if [ ! -e "$root/.ready" ]; then
  echo "Making a Debian $release chroot in $root (about 400 MB at first, some minutes)." >&2
  mkdir -p "$cache"
  "${as_root[@]}" rm -rf --one-file-system "$root.new"
  "${as_root[@]}" mmdebstrap --mode=root --variant=apt --format=directory "${options[@]}" \
    --include=ca-certificates "$suite" "$root.new" "$mirror" >&2
  "${as_root[@]}" mkdir -p "$root.new/src" "$root.new/build" "$root.new/ccache"
  "${as_root[@]}" touch "$root.new/.ready"
  "${as_root[@]}" mv "$root.new" "$root"
fi

if [ "$verb" = try ]; then
  exec "${as_root[@]}" unshare --mount --fork --pid --kill-child -- \
    /usr/bin/python3 tests/package/try_package.py "$root" "$(readlink -f "${1:?package}")"
fi

# The dashboard is the same for each release, so the chroot needs no Node.js.
tools/install.sh dashboard
cmake -DFOLDER=build/dashboard -P tools/dashboard.cmake

inside='
set -e
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root CCACHE_DIR=/ccache CCACHE_BASEDIR=/src LC_ALL=C.UTF-8
tools/install.sh build test package
case "$preset" in asan | tsan) tools/install.sh fuzz ;; esac # clang
cd /src
echo "--- Debian $(cat /etc/debian_version): $(g++ --version | head -1), Boost $(dpkg-query -W -f="\${Version}" "libboost1*-dev" 2>/dev/null | head -1), mbedTLS $(dpkg-query -W -f="\${Version}" libmbedtls-dev)"
export TSAN_OPTIONS=suppressions=/src/tests/tsan.supp
fresh=--fresh # if the compiler of a preset changes, cmake would drop all other variables of the preset
[ CMakePresets.json -nt "/build/$preset/CMakeCache.txt" ] || fresh=
cmake --preset "$preset" $fresh -B "/build/$preset" -DPH_DASHBOARD_FILES=/src/build/dashboard/files.cc \
  >/build/configure.log 2>&1 || { cat /build/configure.log; exit 1; }
if [ "$verb" = package ]; then
  cmake --build "/build/$preset" -j "$jobs" --target posthouse
  rm -rf /build/package
  exec cpack --config "/build/$preset/CPackConfig.cmake" -B /build/package
fi
cmake --build "/build/$preset" -j "$jobs" ${keep_going:+-- -k 0}
exec ctest --test-dir "/build/$preset" --output-on-failure "$@"
'
outside='
set -e
root=$1; shift
mount --make-rprivate /
mount --bind . "$root/src"
mount -o remount,bind,ro "$root/src"
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
mount -t tmpfs tmp "$root/tmp"
cp /etc/resolv.conf "$root/etc/resolv.conf" 2>/dev/null || true
exec chroot "$root" /bin/sh -c "cd /src; $INSIDE" sh "$@"
'
preset=release
if [ "$verb" = test ]; then
  preset=${1:?preset}
  shift
fi
"${as_root[@]}" env INSIDE="$inside" verb="$verb" preset="$preset" jobs="${PH_JOBS:-$(nproc)}" \
  keep_going="${PH_KEEP_GOING:-}" unshare --mount --fork --pid --kill-child -- /bin/sh -c "$outside" sh "$root" "$@"
if [ "$verb" = package ]; then
  mkdir -p build/package
  cp "$root"/build/package/*.deb build/package/
fi
