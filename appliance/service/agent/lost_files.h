// LostFiles: finds the content of a tailed file that has lost its name (docs/tail_copies.md): in a descriptor that the
// agent had before a reload, or in an *archive*, a rotation compressed by gzip or zstd. The generation then continues
// like a deleted file that is still open. Owned by the agent.
//
// Store key a/tailed: i64, the time in nanoseconds at which a tailed file last began or ended. The content of an older
// archive is delivered, or dates from before the agent.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/agent/generation_table.h"
#include "service/agent/unpacked_file.h"

namespace ph::agent {

class LostFiles {
 public:
  explicit LostFiles(Parts& parts) : parts_(parts), timer_(parts.loop.make_timer()) {}

  /// Continues the stored generations whose files are gone, and begins one for each archive that was written entirely
  /// while the agent was stopped. Call it before the first scan. Errors: of the store.
  Result<> load();
  /// Continues a generation in its archive. Returns false if there is none, or no descriptor for it.
  bool resume(Generation& g);
  /// Returns true if an archive may have the content of the generation.
  bool has_archives(const Generation& g) { return parts_.tails(g) && !archives_of(g).empty(); }
  /// Reports a file that the scan skips. If it is a new archive of a tailed file, a generation begins for it unless its
  /// content is known: a busy or frozen agent can miss the whole life of a file.
  void noticed(const std::string& directory, const std::string& name, const port::FileStat& stat);
  void examine_noticed();
  /// Call when a generation begins or ends.
  void note_change(const Generation& g);
  /// Leaves the descriptors of deleted files to the next agent of this process.
  void hand_over();

 private:
  struct Archive {
    std::string name;
    std::string plain_name;
    chunk::Compression how;
  };
  using Listing = std::map<std::string, std::vector<Archive>, std::less<>>;  // by original name; oldest first

  static std::optional<Archive> archive_named(const std::string& name);
  const std::vector<Archive>& archives_of(const Generation& g);
  std::shared_ptr<UnpackedFile> open(const Generation& g, const Archive& archive);
  bool measure(const Generation& g, const Archive& archive, UnpackedFile& file) const;
  int64_t store_time();
  bool in_place(Generation& g);
  void adopt(Generation& g, std::shared_ptr<port::File> file, const port::FileStat& stat);
  bool known(const Generation& sibling, ByteView first_bytes);
  void begin_unseen(const Generation& sibling, const Archive& archive);

  Parts& parts_;
  std::unique_ptr<port::Timer> timer_;
  std::set<std::pair<std::string, std::string>> noticed_;  // directory and name
  using Ended = std::multimap<uint64_t, Prefix>;           // by a hash of the original path
  Ended ended_;
  std::deque<std::pair<int64_t, Ended::iterator>> ended_at_;
  int64_t newest_archive_ns_ = 0;    // the clock of a file server can be ahead
  int64_t remembered_since_ns_ = 0;  // `ended_` has all generations that have ended since
  std::shared_ptr<UnpackedFile::Lanes> lanes_ = std::make_shared<UnpackedFile::Lanes>();
  std::map<std::string, Listing> listings_;  // by directory; for one turn of the loop
};

}  // namespace ph::agent
