#!/usr/bin/env bash
# For systems other than Debian: looks for the content of each Debian package that the arguments name, wherever it came from.
# Lists each dependency on standard error, and the names of the missing ones on standard output.
set -euo pipefail

# Prints the kind and the name of a file by which a package is recognized.
sign_of() {
  case "$1" in
    libc6-dev) echo compiler "of C++, in any version" ;;
    python3-venv) echo module ensurepip ;;
    libboost*) echo boost 1.81 ;;
    ccache | mold | ca-certificates | fonts-inter | libclang-rt-*) echo optional ;;
    libbenchmark-dev) echo header benchmark/benchmark.h ;;
    libcli11-dev) echo header CLI/CLI.hpp ;;
    libcrypt-dev) echo header crypt.h ;;
    libdeflate-dev) echo header libdeflate.h ;;
    libfmt-dev) echo header fmt/format.h ;;
    libgmock-dev) echo header gmock/gmock.h ;;
    libgtest-dev) echo header gtest/gtest.h ;;
    libidn-dev) echo header stringprep.h ;;
    libleveldb-dev) echo header leveldb/db.h ;;
    liblz4-dev) echo header lz4frame.h ;;
    libmbedtls-dev) echo header mbedtls/ssl.h ;;
    libprotozero-dev) echo header protozero/pbf_reader.hpp ;;
    librdkafka-dev) echo header librdkafka/rdkafka.h ;;
    libre2-dev) echo header re2/re2.h ;;
    libsnappy-dev) echo header snappy.h ;;
    libspdlog-dev) echo header spdlog/spdlog.h ;;
    libssl-dev) echo header openssl/core.h ;;
    libsystemd-dev) echo header systemd/sd-bus.h ;;
    libtomlplusplus-dev) echo header toml++/toml.h ;;
    libyaml-dev) echo header yaml.h ;;
    libzstd-dev) echo header zstd.h ;;
    zlib1g-dev) echo header zlib.h ;;
    debian-archive-keyring) echo file /usr/share/keyrings/debian-archive-keyring.gpg ;;
    ovmf) echo file /usr/share/OVMF ;;
    qemu-efi-aarch64) echo file /usr/share/AAVMF ;;
    rsyslog-gnutls) echo file '/usr/lib*/rsyslog/lmnsd_gtls.so' ;;
    tzdata) echo file /usr/share/zoneinfo ;;
    u-boot-qemu) echo file /usr/lib/u-boot/qemu_arm64 ;;
    binutils) echo program readelf ;;
    default-jre-headless) echo program java ;;
    e2fsprogs) echo program mkfs.ext4 ;;
    fail2ban) echo program fail2ban-regex ;;
    iproute2) echo program ip ;;
    llvm-22) echo program llvm-symbolizer-22 ;;
    maven) echo program mvn ;;
    mosquitto-clients) echo program mosquitto_pub ;;
    nftables) echo program nft ;;
    openssh-client) echo program ssh ;;
    procps) echo program ps ;;
    qemu-system-arm) echo program qemu-system-aarch64 ;;
    qemu-system-x86) echo program qemu-system-x86_64 ;;
    qemu-utils) echo program qemu-img ;;
    rsyslog) echo program rsyslogd ;;
    systemd) echo program systemctl ;;
    systemd-container) echo program systemd-nspawn ;;
    universal-ctags) echo program ctags ;;
    etcd-server | groff-base | ninja-build | xz-utils) echo program "${1%-*}" ;;
    *) echo program "$1" ;;
  esac
}

holds() { # CONDITION [HEADER]: asks the preprocessor, so that CXX and CPATH apply
  printf '#include <%s>\n#if !(%s)\n#error\n#endif\n' "${2:-stdio.h}" "$1" | "${CXX:-c++}" -E -x c++ -
}

exists() { # KIND NAME
  case "$1" in
    compiler) holds 1 ;;
    boost) holds "BOOST_VERSION / 100 % 1000 >= ${2#1.}" boost/version.hpp ;;
    header) holds "__has_include(<$2>)" ;;
    module) python3 -c "import $2" ;;
    file) compgen -G "$2" ;;
    program) PATH=$PATH:/usr/sbin:/sbin command -v "$2" ;;
  esac >/dev/null 2>&1
}

for package; do
  read -r kind name < <(sign_of "$package")
  state=found
  if [ "$kind" = optional ]; then
    state=-
  elif ! exists "$kind" "$name"; then
    state=MISSING
    echo "$package"
  fi
  printf '  %-8s %-24s %s\n' "$state" "$package" "$kind $name" >&2
done
