#include "io/write_lease.h"

#include <fcntl.h>
#include <sys/statfs.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>

namespace ph::io {
namespace {

/// f_type of file systems on which a write lease detects every open of a file, because all processes are on this
/// machine. Network and stacked file systems (NFS, SMB, 9p, FUSE, overlayfs) and unknown ones are excluded on purpose.
constexpr std::array<unsigned long, 8> kLeaseFileSystems = {
    0xEF53,      // ext2, ext3, ext4
    0x58465342,  // xfs
    0x9123683E,  // btrfs
    0x01021994,  // tmpfs
    0x858458F6,  // ramfs
    0xF2F52010,  // f2fs
    0xCA451A4E,  // bcachefs
    0x24051905,  // ubifs
};

}  // namespace

port::Lease take_write_lease(int file) {
  struct statfs system{};
  if (::fstatfs(file, &system) != 0) return port::Lease::unsupported;
  const auto type = static_cast<unsigned long>(system.f_type) & 0xFFFFFFFFUL;
  if (std::ranges::find(kLeaseFileSystems, type) == kLeaseFileSystems.end()) return port::Lease::unsupported;
  if (::fcntl(file, F_SETSIG, SIGURG) != 0) return port::Lease::unsupported;
  if (::fcntl(file, F_SETLEASE, F_WRLCK) == 0) return port::Lease::granted;
  return errno == EAGAIN ? port::Lease::held : port::Lease::unsupported;
}

}  // namespace ph::io
