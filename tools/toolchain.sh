#!/usr/bin/env bash
# The tools that Debian has only in older versions: gcc, cmake, python and node. tools/install.sh runs this script.
#   tools/toolchain.sh lacking TOOL...    prints those that PATH does not have in the project's version
#   tools/toolchain.sh install TOOL...    takes those from conda-forge, and puts their commands where tools/environment.sh looks
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/.."
. tools/environment.sh

declare -A version=([gcc]=16 [cmake]=4.4 [python]=$(<.python-version) [node]=26)

at_least() { [ -n "$2" ] && printf '%s\n' "${version[$1]}" "$2" | sort --version-sort --check; } # TOOL FOUND_VERSION

has() {
  case "$1" in
    gcc) [ -n "${CXX:-}" ] || at_least gcc "$(c++ -E -P -x c++ - <<<__GNUC__)" ;;
    cmake) at_least cmake "$(cmake --version | sed -n 's/^cmake version //p')" ;;
    python) [ -e "$python_environment/.ready" ] || "python${version[python]}" -c 'import ensurepip' ;;
    node) command -v npm && at_least node "$(node --version | sed 's/^v//')" ;;
  esac >/dev/null 2>&1
}

install_tool() {
  local tool=$1 folder=$toolchain/$1-${version[$1]} commands=() name
  local conda=("$installer/bin/python3" tools/conda.py "$folder")
  case "$tool" in
    gcc)
      # Programs use the headers and libraries of this system, except for the C++ library. They would find any other library
      # in the compiler's folder first.
      local platform=linux-${HOSTTYPE/x86_64/64}
      "${conda[@]}" "gxx_impl_$platform=${version[gcc]}" --without libzlib zstd {sysroot,kernel-headers}_"$platform"
      for name in c++ cc g++ gcc; do
        printf '#!/bin/sh\nexec %q --sysroot=/ "$@"\n' "$folder/bin/$HOSTTYPE-conda-linux-gnu-$name" |
          install /dev/stdin "$toolchain/bin/$name"
      done
      ;;
    cmake) "${conda[@]}" "cmake=${version[cmake]}"; commands=(cmake ctest) ;;
    python) "${conda[@]}" "python=${version[python]}"; commands=("python${version[python]}") ;;
    node) "${conda[@]}" "nodejs=${version[node]}"; commands=(node npm npx) ;;
  esac
  for name in "${commands[@]}"; do ln -sf "$folder/bin/$name" "$toolchain/bin/$name"; done
}

case "${1:-}" in
  lacking) for tool in "${@:2}"; do has "$tool" || echo "$tool"; done ;;
  install)
    umask 022
    mkdir -p "$toolchain/bin"
    exec 9>"$toolchain/lock"
    flock 9 # against another checkout
    installer=$(mktemp -d)
    trap 'rm -rf "$installer"' EXIT
    env -C / python3 -m venv "$installer" # in the tree, pyenv would insist on .python-version
    "$installer/bin/pip" install --quiet --disable-pip-version-check --constraint tools/requirements.txt py-rattler
    for tool in "${@:2}"; do has "$tool" || install_tool "$tool"; done
    ;;
  *) echo "usage: tools/toolchain.sh lacking|install TOOL..." >&2; exit 2 ;;
esac
