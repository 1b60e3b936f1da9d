// Whether the agent may deliver a file that another user put into the source directory. Pure.
//
// The agent reads files that producers cannot: it runs as root or with CAP_DAC_READ_SEARCH. A producer that links,
// moves or renames such a file must not get it delivered. The kernel does not record which user made a directory entry,
// so the rule compares the file with the rights to its directory, and to the source directory, because a directory can
// be renamed there together with its files. A file is accepted if every user that can put it into its place can read it
// anyway, or if it belongs to a producer: its group is the one that may write to its directory. Files that are created
// in a directory with the set-group-id bit have that group; files that are moved into it keep their own.
//
// The rights of tailed directories are set by distributions and container engines, so three more kinds of files are
// accepted there if they have only one name:
// - an ordinary user's file in a shared directory, such as a pod's volume;
// - a file that the group adm can read, which marks it as a log;
// - any file where only root and the group of one service can write, such as Ubuntu's /var/log.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

namespace ph::agent {

/// Owner, group and permission bits of a file or directory.
struct Rights {
  uint32_t owner = 0;
  uint32_t group = 0;
  uint32_t mode = 0;
};

/// Where a file lies.
struct FilePlace {
  Rights directory;
  std::optional<Rights> source;  // the source directory, if `directory` is one of its subdirectories
  bool tailed = false;
  std::span<const uint32_t> trusted_owners{};
};

/// Returns why a file must not be delivered, and how an operator can permit it; empty if it may be delivered. `links`
/// is the file's number of names, `agent` the user that the agent runs as. The text is static.
std::string_view distrust(const FilePlace& place, const Rights& file, uint32_t links, uint32_t agent);

}  // namespace ph::agent
