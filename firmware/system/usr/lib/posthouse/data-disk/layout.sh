# shellcheck shell=sh disable=SC2034
# The names and steps that the scripts of the data disk share. appliance/host/system/docs/data_disk.md has the design.
machine=/var/lib/posthouse-system
record=$machine/data-disk
links=/dev/posthouse-data-disks
root=/run/posthouse-system/data-disk
# Each directory of the data disk, and its place below /var. The last one shows that all are mounted.
parts="config:lib/posthouse-system/config spool:spool/posthouse node:lib/posthouse"

is_mounted() {
  mountpoint --quiet /var/lib/posthouse
}

disk_of() { # PARTITION
  echo "/dev/$(lsblk --nodeps --noheadings --output PKNAME "$1")"
}

label_of() { # PARTITION
  sfdisk --part-label "$(disk_of "$1")" 1
}

set_label() { # PARTITION LABEL
  [ "$(label_of "$1")" = "$2" ] || sfdisk --quiet --lock --no-reread --no-tell-kernel --part-label "$(disk_of "$1")" 1 "$2"
}

write_durably() { # FILE, from standard input
  cat >"$1.new"
  sync "$1.new"
  mv "$1.new" "$1"
  sync "${1%/*}"
}
