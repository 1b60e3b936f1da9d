#!/usr/bin/env bash
# Puts the real servers of the tests into one folder, as tests/harness/servers.py expects them. It installs only Java and
# Maven on the machine itself. A part that is complete is left alone.
#   tools/servers/install.sh FOLDER
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
mkdir -p "${1:?folder}"
folder=$(readlink -f "$1")

install_kafka() {
  mvn --quiet --batch-mode --file "$here/kafka.pom.xml" dependency:copy-dependencies -DoutputDirectory="$folder/kafka"
}

install_conda() {
  "$here/../dev" python "$here/../conda.py" "$folder/conda" minio-server=2025.01 duckdb-cli=1.5 opensearch=3.5
}

# The package of syslog-ng would remove rsyslog, and those of Ceph would add users, rules for disks and services. So they
# are only unpacked, with each dependency that the machine lacks.
install_debian() {
  local named=(syslog-ng-core radosgw ceph-mon ceph-osd) packages
  mapfile -t packages < <(apt-get install --simulate --no-install-recommends "${named[@]}" | awk '$1 == "Inst" { print $2 }')
  mkdir -p "$folder/debian/downloads"
  (cd "$folder/debian/downloads" && apt-get download --quiet "${named[@]}" "${packages[@]}")
  for package in "$folder"/debian/downloads/*.deb; do dpkg-deb --extract "$package" "$folder/debian"; done
  rm -r "$folder/debian/downloads"
}

"$here/../install.sh" test interop servers
for part in kafka conda debian; do
  [ ! -e "$folder/$part.complete" ] || continue
  rm -rf "${folder:?}/$part"
  case "$part" in
    kafka) install_kafka >&2 ;;
    conda) install_conda >&2 ;;
    debian) install_debian >&2 ;;
  esac
  touch "$folder/$part.complete"
done
