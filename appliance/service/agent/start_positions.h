// StartPositions: applies `start_at` and `ignore_older` to tailed files that have no generation yet. Owned by the
// scanner. Both skip only bytes that were written before the first scan of their directory, so no restart, rotation or
// outage loses a line. A skipped file has a generation like any other, and its further lines are delivered.
//
// Store key a/since/<directory>: i64, the time of that scan in nanoseconds. It is written together with the first
// cursors, and only for a directory with one of the settings. It stays if the directory leaves the configuration.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "service/agent/backlogs.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

class Ledger;

class StartPositions {
 public:
  struct Parts {
    const AgentOptions& options;
    port::Loop& loop;
    port::KeyedStore& store;
    const SourceTree& tree;
    TailStats& tail_stats;
    GenerationTable& table;
    Ledger& ledger;
  };

  explicit StartPositions(const Parts& parts) : parts_(parts) {}

  /// Call it before the first scan, when the stored generations are loaded. Errors: of the store.
  Result<> load();
  void end_first_scan();
  /// Notes a file of the first scan, which may get its generation only later.
  void found(const FreshFile& file);
  /// Returns the offset at which the file's generation begins, and counts the skipped bytes.
  uint64_t take(const FreshFile& file);

 private:
  struct Rule {
    bool skips_found = false;  // start_at = "end", during the first scan
    std::optional<Duration> ignore_older;
    std::optional<Encoding> encoding;
    int64_t since_ns = 0;
  };
  Result<> add_rule(const Tree& tree);
  const std::string& directory_of(const std::string& shown_path) const;
  const Rule* rule_of(const FreshFile& file) const;
  Result<uint64_t> end_of_last_line(const FreshFile& file, const Rule& rule) const;

  const Parts parts_;
  std::map<std::string, Rule> rules_;  // by configured directory
  // Modification time and size, by device and inode; at most AgentOptions::files_max.
  std::map<std::pair<uint64_t, uint64_t>, std::pair<int64_t, uint64_t>> found_;
};

}  // namespace ph::agent
