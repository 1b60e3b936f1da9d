// Backlogs: the source files that wait in their directory without a generation. A producer that begins a file each
// minute leaves 43,200 in an outage of 30 days. So if each target has kWindow unread files of a category, the agent
// only counts further ones, and remembers the names of the next. Only in mode spool, where no other program rotates or
// deletes files. The scanner offers files, and gets them back in their order when a target has room.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/generation_table.h"

namespace ph::agent {

/// A file that the scanner has found, and that has no generation yet.
struct FreshFile {
  using Birth = std::pair<bool, int64_t>;  // false if it precedes a step back of the clock; begun_ns()

  std::string directory;
  std::string name;
  port::FileStat stat;
  SourceName source;
  std::string shown_path{};
  Birth birth{};
  Birth group_birth{};  // of the oldest new rotation of the same original
  uint64_t order = 0;   // of a file from a backlog; 0: behind all others
};

class Backlogs {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    const SourceTree& tree;
    AgentStats& stats;
    const SourcesOfRoutes& sources_of_route;
    GenerationTable& table;
  };

  static constexpr size_t kWindow = 256;

  using Inodes = std::set<std::pair<uint64_t, uint64_t>>;
  using Key = std::pair<int64_t, std::string>;  // begun_ns() and name: the order of delivery
  /// Functions of the scanner.
  struct Scan {
    std::function<void(const std::string& directory)> list;
    std::function<void(const std::string& directory, const std::string& name, const port::FileStat&, uint64_t order)>
        create;
  };
  struct Sum {
    uint64_t files = 0;
    uint64_t bytes = 0;
    int64_t oldest_ns = INT64_MAX;
  };

  explicit Backlogs(const Parts& parts) : parts_(parts) {}
  /// The scanner calls it once, before any file is listed.
  void set_scan(Scan scan) { scan_ = std::move(scan); }

  /// Takes the files that have to wait out of `fresh`, from the index `from` on, and out of `inodes`. `listed`: they
  /// are part of a listing.
  void take(std::vector<FreshFile>& fresh, size_t from, Inodes& inodes, bool listed);
  bool has(const std::string& directory) const { return by_directory_.contains(directory); }
  /// A listing counts the files of the directory anew. Missing ones count as dropped.
  void begin_listing(const std::string& directory);
  void end_listing(const std::string& directory, bool complete);
  /// Returns true if this periodic scan may omit the listing. The longer the backlog, the more scans do.
  bool omits_listing(const std::string& directory);
  /// The next scan omits no listing.
  void omit_none();
  /// A target has read from this directory's category.
  void pulled(const std::string& group);
  /// Hands files to the scanner until the targets have enough.
  void refill();

  /// Visits the backlogs of a target; null: all.
  void each(const AgentSource* source, const std::function<void(const std::string& category, const Sum&)>& visit) const;
  /// Returns the youngest file of each backlog of a target, by directory.
  std::map<std::string, Key> youngest(const AgentSource& source) const;
  /// Returns true if this file, or an older one of its directory, may still wait without a generation.
  bool holds(const std::string& directory, const Key& file) const;
  /// Returns directory and name of the files that were written since the last call.
  std::set<std::pair<std::string, std::string>> take_unsynced() { return std::exchange(unsynced_, {}); }

 private:
  struct Backlog {
    std::string category;
    const std::vector<AgentSource*>* sources = nullptr;
    uint64_t next_order = 0;
    Sum sum = {};
    Sum expected = {};        // by the running listing
    std::set<Key> next = {};  // the oldest files
    size_t next_max = kWindow;
    bool more = false;                         // there are files behind `next`
    std::map<Key, port::FileStat> young = {};  // the youngest files, which may still grow
    Key youngest = {};                         // of all that were counted
    bool inexact = false;                      // until the next listing
    bool advanced = true;                      // a file got a generation since the last listing
    uint64_t omitted = 0;                      // listings
  };

  const std::vector<AgentSource*>* sources_if_deferrable(const FreshFile& file) const;
  void add(Backlog& backlog, const FreshFile& file, bool listed);
  void refill(const std::string& directory, Backlog& backlog);
  void admit(const std::string& directory, Backlog& backlog, Key key, uint64_t order);

  const Parts parts_;
  Scan scan_;
  std::map<std::string, Backlog> by_directory_;
  std::set<std::pair<std::string, std::string>> unsynced_;
  bool refill_posted_ = false;
  bool refilling_ = false;
};

}  // namespace ph::agent
