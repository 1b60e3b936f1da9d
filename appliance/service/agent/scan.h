// Scanner: finds the source files, assigns them to generations, and detects changes. Notifications report where to
// look; a periodic scan of all directories finds missed changes; a directory that cannot be watched is polled.
//
// The source directory has two levels: files in it, and files in its first-level directories. The agent's own hidden
// directory is also scanned. Symbolic links and files of other owners are refused with an alarm. Dotfiles and
// compressed copies are skipped, unless they are known under another name. The trees of [[agent.directory]] have any
// depth, and their directories have absolute paths here (tree_selection.h).
//
// A file that is missing in one listing may still exist, because a listing during a rename can miss both names. A file
// is gone if its open descriptor has no link left, if another file has its inode, or if two scans with a grace period
// between them did not find it. A tailed file waits longer if its volume seems to be unmounted.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "service/agent/agent_run.h"
#include "service/agent/backlogs.h"
#include "service/agent/category_quota.h"
#include "service/agent/copy_watch.h"
#include "service/agent/file_reports.h"
#include "service/agent/generation_table.h"
#include "service/agent/resting_directories.h"
#include "service/agent/start_positions.h"
#include "service/agent/successors.h"
#include "service/agent/tree_selection.h"

namespace ph::agent {

class Ledger;
class LostFiles;
class Retirement;
class SourceReader;
class TailCopier;
class TailCopyFiles;

// Large class: one decision about each file, from its name, links, copies and generation.
class Scanner {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    port::KeyedStore& store;
    SourceTree& tree;
    AgentStats& stats;
    TailStats& tail_stats;
    GenerationTable& table;
    Ledger& ledger;
    SourceReader& reader;
    Retirement& retirement;
    TailCopyFiles& copy_files;
    TailCopier& copier;
    LostFiles& lost_files;
    Backlogs& backlogs;
  };

  Scanner(const Parts& parts, WatcherFactory make_watcher);

  /// Looks at everything for the first time. Errors: agent.bad_pattern; file.* when the source directory itself cannot
  /// be listed. The call can then be repeated.
  Result<> load();
  /// Begins to watch, poll and rescan.
  void start();
  void stop();
  /// Scans all directories. Unless `complete`, it omits the listing of those whose many files only wait for a target.
  void rescan(bool complete);

  /// First look at a stored generation. False: it was replaced, or cannot be read now.
  bool verify(Generation& g, const port::FileStat& stat);
  /// The reader found other content in the generation's file.
  void replaced(Generation& g, const port::FileStat& stat);
  /// The generation was not found under its name, or could not be read: looks for it, later.
  void lost(Generation& g);
  /// A file that the retirement moved by mistake: another one had taken the name of the one it meant.
  void found_hidden(const std::string& name, const port::FileStat& stat) {
    found(std::string(kHiddenDirectory), name, stat);
    create_fresh();
  }
  /// Adds the figures of the scanner to the status.
  void status(AgentStats& stats) const;
  const FileReports& reports() const { return reports_; }
  void add_alarms(std::vector<AgentAlarm>& to) const;

 private:
  static constexpr Duration kAbsentRescan = std::chrono::seconds(2);

  using Fresh = FreshFile;
  /// A file at a place: its generation is updated or replaced, or noted to be made by create_fresh().
  void found(const std::string& directory, const std::string& name, const port::FileStat& stat);
  void on_events(const std::vector<port::Watcher::Event>& events);
  void look(const std::string& directory, const std::string& name);
  Result<> scan_all();
  void scan_listed(const std::string& directory);
  void scan_added();
  void found_directory(port::Directory& opened, const std::string& directory, const std::string& name);
  Result<> scan_directory(const std::string& directory);
  std::optional<port::FileStat> scan_entry(port::Directory& opened, const std::string& directory,
                                           const std::string& name);
  void found_named(const std::string& directory, const std::string& name, const port::FileStat& stat);
  void found_other(const std::string& directory, const std::string& name, port::FileKind kind);
  void add_directory(const std::string& directory);
  void drop_directory(const std::string& directory);
  void watch(const std::string& directory);
  bool readable_again(Generation& g);
  void update(Generation& g, const std::string& directory, const std::string& name, const port::FileStat& stat);
  void create_fresh();
  void create(Fresh& fresh);
  SourceName source_of(const std::string& directory, const std::string& name) const;
  bool is_rotation(const Generation& g) const;
  bool grows(Generation& g, const port::FileStat& stat);
  void grow(Generation& g, const port::FileStat& stat);
  void learn(Generation& g);
  void begin_anew(Generation& g, const port::FileStat& stat);
  void find_what_was_in_flight();
  void look_around(const std::string& directory);
  void check_absent(const std::set<std::string>& resting);
  void check_displaced();
  /// The descriptor of the file has no link left, or another file has its inode.
  void gone(Generation& g);
  void rescan_within(Duration delay);
  std::optional<Place> admit_unpacked(const std::string& directory, const std::string& name,
                                      const port::FileStat& stat);

  const Parts parts_;
  WatcherFactory make_watcher_;
  std::unique_ptr<port::Watcher> watcher_;
  std::unique_ptr<port::Timer> rescan_timer_;
  std::unique_ptr<port::Timer> poll_timer_;
  Instant rescan_at_{};
  std::set<std::string> directories_;        // looked at: "" is the source directory
  std::map<std::string, Identity> watched_;  // the directory that had this path then
  std::set<std::string> unlisted_;           // could not be listed in this scan: nothing in them counts as absent
  std::vector<Fresh> fresh_;
  std::set<std::pair<uint64_t, uint64_t>> fresh_inodes_;  // two links to one file are one
  CopyWatch copies_;
  CategoryQuota quota_;
  TreeSelection trees_;
  FileReports reports_;
  Successors successors_{{parts_.options, parts_.loop, parts_.tree, parts_.tail_stats, parts_.table, parts_.reader,
                          parts_.retirement, parts_.lost_files}};
  RestingDirectories resting_{parts_.run, parts_.tree, parts_.table};
  StartPositions starts_{
      {parts_.options, parts_.loop, parts_.store, parts_.tree, parts_.tail_stats, parts_.table, parts_.ledger}};
  std::set<std::string> added_;  // directories that scan_added() lists
  std::vector<std::pair<StreamId, port::FileStat>> grown_copies_;
  std::set<std::string> around_;                                      // directories that are about to be listed
  std::unordered_map<std::string, std::set<std::string>> displaced_;  // names that lost their file, by directory
  uint64_t scan_ = 0;
  bool started_ = false;
};

}  // namespace ph::agent
