#!/bin/sh
# Installs or upgrades posthouse from its portable archive, and starts it. Configuration, data and users stay, also with --remove.
#   install.sh [--remove]
set -eu
umask 022
home=/opt/posthouse # the program names its loader by this path
program=/usr/bin/posthouse
authorities=/etc/ssl/certs/ca-certificates.crt
here=$(dirname "$(readlink -f "$0")")

die() {
  echo "install.sh: $*" >&2
  exit 1
}

booted() { [ -d /run/systemd/system ]; }

# The folder `system` has the files that belong outside of $home.
system_files() { (cd "$1/system" && find . -type f | cut -c2-); }

units() { (cd "$1/system/usr/lib/systemd/system" && grep -l '^\[Install\]' -- *); }

check() {
  [ "$here" != "$home" ] || die "unpack the archive in another directory than $home, and run its install.sh"
  [ ! -e "$home" ] || [ -d "$home/system" ] || die "$home exists, and is no installation of this archive"
  for tool in find systemctl systemd-sysusers systemd-tmpfiles; do
    command -v "$tool" >/dev/null || die "$tool is missing"
  done
}

# Runs the new program before it replaces the old one. A running daemon keeps its open files.
copy_program() {
  rm -rf "$home.new" "$home.old"
  mkdir -p "$home.new"
  cp -R "$here/." "$home.new"
  chmod -R u=rwX,go=rX "$home.new"
  loader=$(find "$home.new/lib" -name 'ld-linux-*')
  if ! "$loader" "$home.new/bin/posthouse" version; then
    rm -rf "$home.new"
    die "the program of this archive does not run on this machine ($(uname -m)); nothing was changed"
  fi
  sync -f "$home.new"
  [ ! -e "$home" ] || mv "$home" "$home.old"
  mv "$home.new" "$home"
  ln -sfn "$home/bin/posthouse" "$program"
}

# Removes the units and system files of the installation $1 that $home does not have.
retire() {
  for unit in $(units "$1"); do
    [ ! -e "$home/system/usr/lib/systemd/system/$unit" ] || continue
    ! booted || systemctl stop "$unit" || true
    systemctl --quiet disable "$unit" || true
  done
  for file in $(system_files "$1"); do
    [ -e "$home/system$file" ] || rm -f "$file"
  done
  rm -rf "$1"
}

# The default of each `ca` key is Debian's path. Red Hat and SUSE have others.
link_authorities() {
  for bundle in /etc/pki/tls/certs/ca-bundle.crt /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem /etc/ssl/ca-bundle.pem; do
    if [ ! -e "$authorities" ] && [ -e "$bundle" ]; then
      mkdir -p "${authorities%/*}"
      ln -sf "$bundle" "$authorities"
    fi
  done
}

set_up_system() {
  for file in $(system_files "$home"); do install -D -m 644 "$home/system$file" "$file"; done
  for unit in $(units "$home"); do # a unit that the administrator has disabled stays so
    [ -e "$home.old/system/usr/lib/systemd/system/$unit" ] || systemctl --quiet enable "$unit"
  done
  [ ! -e "$home.old" ] || retire "$home.old"
  ! command -v restorecon >/dev/null || restorecon -R "$home" "$program" # SELinux lets systemd run only labelled programs
  systemd-sysusers posthouse.conf
  # In a container, tmpfiles may lack the right to set an attribute; the directories exist even so.
  systemd-tmpfiles --create posthouse.conf || true
  [ -e /etc/posthouse/posthouse.toml ] || install -m 640 -g posthouse "$home/share/default.toml" /etc/posthouse/posthouse.toml
  link_authorities
}

start() {
  systemctl daemon-reload
  /usr/lib/systemd/systemd-sysctl 60-posthouse.conf || true
  for unit in posthouse-helper.socket posthouse.service posthouse-fleet.service; do
    if systemctl --quiet is-enabled "$unit" || systemctl --quiet is-active "$unit"; then systemctl restart "$unit"; fi
  done
}

case "$*" in
  '' | --remove) ;;
  *) echo "usage: install.sh [--remove]" >&2; exit 2 ;;
esac
[ "$(id -u)" = 0 ] || die "run it as root"
if [ -e "$program" ] && [ "$(readlink "$program")" != "$home/bin/posthouse" ]; then
  die "$program belongs to another installation, such as the Debian package; remove that first"
fi

if [ "$*" = --remove ]; then
  [ -d "$home/system" ] || die "$home has no installation"
  rm -rf "$home.old"
  mv "$home" "$home.old"
  retire "$home.old"
  rm -f "$program"
  ! booted || systemctl daemon-reload
  echo "posthouse is removed. /etc/posthouse, /var/lib/posthouse and /var/spool/posthouse are unchanged."
else
  check
  copy_program
  set_up_system
  ! booted || start
  echo "posthouse is installed. Its configuration is /etc/posthouse/posthouse.toml; try: posthouse status"
fi
