// RestingDirectories: watched directories whose many files only wait for a target. The more files wait, the more
// periodic scans omit the listing, so that a long outage does not cost more than a short one. Such a scan looks only at
// the youngest files, at those that do not wait, and at those with a notification. Any surprise ends the rest, because
// some file systems report no changes. Owned by the Scanner.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class RestingDirectories {
 public:
  /// The findings of one listing.
  struct Listing {
    std::optional<int64_t> modified_ns;  // of the directory, before the listing
    size_t waiting = 0;
    std::set<std::pair<int64_t, std::string>> youngest{};  // of the waiting files
    std::set<std::string> others{};
  };

  RestingDirectories(const AgentRun& run, const SourceTree& tree, GenerationTable& table)
      : run_(run), tree_(tree), table_(table) {}

  Listing begin_listing(const std::string& directory);
  /// `stat`: nullopt if the entry is no regular file.
  void add(Listing& listing, const std::string& name, const std::optional<port::FileStat>& stat) const;
  void end_listing(const std::string& directory, Listing listing);
  void notified(const std::string& directory, const std::string& name);
  /// Returns the files to look at if this scan may omit the listing.
  std::optional<std::map<std::string, port::FileStat>> instead_of_listing(const std::string& directory);
  /// The next scan lists all directories.
  void clear() { resting_.clear(); }

 private:
  struct Rest {
    std::optional<int64_t> modified_ns;  // nullopt: a notification explains a change
    size_t scans_left = 0;
    std::set<std::string> names;
  };
  std::optional<int64_t> modified_ns(const std::string& directory);
  const Generation* unchanged(const std::string& name, const std::optional<port::FileStat>& stat) const;

  const AgentRun& run_;
  const SourceTree& tree_;
  GenerationTable& table_;
  std::map<std::string, Rest> resting_;
};

}  // namespace ph::agent
