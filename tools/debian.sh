#!/usr/bin/env bash
# Runs tools/dev on another Debian release, in a chroot that mmdebstrap creates once and keeps outside of the tree. Each run
# has a new copy of the tree, with its uncommitted changes. The mounts are in a separate namespace and vanish with it.
#   tools/debian.sh RELEASE test [ARGUMENT...]        RELEASE: 12, 13
#   tools/debian.sh RELEASE readme                    runs the two commands of the README in a clean system
#   tools/debian.sh RELEASE try PACKAGE               installs, uses, upgrades to and purges a package in a clean system
# The mirrors, the transport options of apt, the certificate authorities and the compiler cache are those of this machine.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/environment.sh

release=${1:?release} verb=${2:?verb}
shift 2
case "$release" in
  12 | bookworm) release=12 suite=bookworm ;;
  13 | trixie) release=13 suite=trixie ;;
  *) echo "--debian: 12 or 13, not '$release'" >&2; exit 2 ;;
esac

tools/install.sh chroot dashboard
cache=$tools_cache
root=$cache/debian-$release-clean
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
  "${as_root[@]}" touch "$root.new/.ready"
  "${as_root[@]}" mv "$root.new" "$root"
fi

if [ "$verb" = try ]; then
  tools/install.sh demo package
  previous=$(python3 tests/package/previous_package.py "$release")
  exec "${as_root[@]}" unshare --mount-proc --fork --pid --kill-child -- \
    "$python_environment/bin/python3" tests/package/try_package.py "$root" "$(readlink -f "${1:?package}")" "$previous"
fi

clean=$root
root=$cache/debian-$release
if [ "$verb" = readme ]; then
  root=$("${as_root[@]}" mktemp -d "$root-readme.XXXXXX")
  trap '"${as_root[@]}" rm -rf --one-file-system "$root"' EXIT
fi
[ -e "$root/.ready" ] || "${as_root[@]}" cp -aT "$clean" "$root"
compiled=${CCACHE_DIR:-${XDG_CACHE_HOME:-$HOME/.cache}/ccache}
mkdir -p "$compiled"

# Runs as root in the namespace, with the tree as its folder.
enter() {
  set -euo pipefail
  local root=$1 compiled=$2 security=$3 name
  shift 3
  rm -rf "$root/src" "$root"/tmp/*
  git -c safe.directory='*' clone --quiet --no-hardlinks --no-checkout . "$root/src"
  git -C "$root/src" reset --quiet
  git -c safe.directory='*' ls-files -z --cached --others --exclude-standard |
    tar --null --files-from - --ignore-failed-read --warning=no-failed-read -c | tar --no-same-owner -x -C "$root/src"
  for name in /etc/resolv.conf /etc/hosts /usr/local/share/ca-certificates; do
    [ ! -e "$name" ] || cp -rLT "$name" "$root$name"
  done
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$root/usr/sbin/policy-rc.d" # packages start no servers
  echo "$security" >"$root/etc/apt/sources.list.d/security.list"
  echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
  mkdir -p "$root/ccache"
  mount --make-rprivate /
  mount --bind "$root" "$root"
  mount --bind "$compiled" "$root/ccache"
  mount -t proc proc "$root/proc"
  mount -t tmpfs run "$root/run"
  mount --rbind /dev "$root/dev"
  mount --rbind /sys "$root/sys"
  cd "$root"
  mount --move . / # in a plain chroot, the tests could make no user namespaces
  exec chroot . env -i -C /src PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LANG=C.UTF-8 CCACHE_DIR=/ccache \
    {NODE_EXTRA_CA_CERTS,PIP_CERT,SSL_CERT_FILE}=/etc/ssl/certs/ca-certificates.crt "$@"
}

variables=(PH_JOBS="${PH_JOBS:-$(nproc)}" NPM_CONFIG_REGISTRY="$(npm config get registry)")
# As on an installed Debian, apt also has the security archive. clang 22 comes from there.
security=$(PYTHONPATH=tools/image python3 -B -c 'import roots; print(roots.sources()[-1])')
command=(tools/dev "$verb" "$@")
[ "$verb" != readme ] || command=(tests/package/try_readme.sh)
"${as_root[@]}" unshare --mount --fork --pid --kill-child -- bash -c "$(declare -f enter); enter \"\$@\"" bash "$root" "$compiled" \
  "${security/trixie/$suite}" "${variables[@]}" bash -ec 'update-ca-certificates >/dev/null; "$@"; exit' bash "${command[@]}"
