// GenerationTable: all generations, found by id or by inode, and the functions that begin and end them.
#pragma once

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <string_view>
#include <unordered_map>
#include <utility>
#include <vector>

#include "service/agent/agent.h"
#include "service/agent/agent_run.h"
#include "service/agent/generation.h"
#include "service/agent/source_tree.h"

namespace ph::agent {

class Conversions;
class Ledger;
class LostFiles;
class Retirement;
class SourceReader;
class TailCopier;
class TailCopyFiles;

/// The sources of each route, in the order of AgentOptions::routes.
using SourcesOfRoutes = std::vector<std::vector<AgentSource*>>;

/// Location and category of a file.
struct Place {
  std::string directory;
  std::string name;
  std::string group;
  std::string category;
  std::string shown_path{};
  uint64_t order = 0;  // from reserve_orders(); 0: behind all others
};

class GenerationTable {
 public:
  struct Parts {
    const AgentOptions& options;
    const AgentRun& run;
    port::Loop& loop;
    const SourceTree& tree;
    AgentStats& stats;
    const SourcesOfRoutes& sources_of_route;
    Ledger& ledger;
    SourceReader& reader;
    Conversions& conversions;
    Retirement& retirement;
    TailCopyFiles& copy_files;
    TailCopier& copier;
    LostFiles& lost_files;
  };

  explicit GenerationTable(const Parts& parts) : parts_(parts) {}

  /// Takes a stored generation in; its cursors begin as stored (by target), new targets at 0. If the route has a new
  /// target instead of one that it lost, the new one begins where the lost one stood.
  Generation& load(GenerationRecord record, std::map<std::string, CursorRecord> cursors, TailCopy copied);
  /// Before the first scan: gives loaded generations the identities that these records have now.
  void identify(const std::vector<GenerationRecord>& records);
  /// A file not seen before: a new id, cursors at `start`.
  Generation& create(Place place, const port::FileStat& stat, uint64_t start = 0);
  /// The file of `old` now has other content: ends `old`, and counts its unread bytes as dropped.
  Generation& replace(Generation& old, const port::FileStat& stat);
  /// Returns true if a truncated generation can continue in a copy of its bytes: its end was not reported yet, and the
  /// copy has all bytes that were sent.
  bool can_move(const Generation& truncated, const port::FileStat& copy) const;
  /// Continues the generation in a copy of its bytes, as if the file had been renamed: with the same ids and the events
  /// in flight. Bytes that were counted as dropped but are in the copy are not dropped.
  void move_to_copy(Generation& truncated, Place place, const port::FileStat& stat);
  /// A file not seen before that holds the bytes of `original` and can't take it over: its cursors begin where that was
  /// read to.
  Generation& create_copy(Place place, const port::FileStat& stat, Generation& original);
  /// Continues a readable generation in another file that has all of its bytes.
  void move_to_successor(Generation& g, const std::string& directory, const std::string& name,
                         const port::FileStat& stat);
  /// Moves the cursor of a new generation behind the lines that its target has from an ended one. The `recovered` bytes
  /// of that one no longer count as dropped.
  void continue_at(Cursor& c, uint64_t position, uint64_t recovered);
  /// Continues the generation in a file without a name: a deleted one, or the content of a compressed rotation.
  void move_to_nameless(Generation& g, const port::FileStat& stat);
  /// No more bytes can be read. Events in flight and in the tail copy can still be settled; the rest is counted as
  /// dropped.
  void end(Generation& g);
  /// An ended generation has lost its tail copy, which reached to `copy_end`. Unread lines count as dropped.
  void end_without_copy(Generation& g, uint64_t copy_end);
  /// After a power failure: moves the cursors back to the `intact` bytes of the file, under new stream ids. Lines
  /// after them that a receiver may have got will be sent again; they are counted in the write that makes the new ids
  /// durable. If the file cannot be read, returns an error and changes nothing.
  Result<> renew_all(Generation& g, uint64_t size, uint64_t intact);
  /// Removes a generation whose records are deleted from the store.
  void erase(StreamId id);

  /// Returns the first of `count` places in the order, for files that get their generations after younger ones.
  uint64_t reserve_orders(uint64_t count) { return (next_order_ += count) - count; }

  Generation* find(StreamId id);
  Generation* by_inode(uint64_t device, uint64_t inode);
  /// Returns the device numbers that generations have had since the start.
  const std::set<uint64_t>& devices() const { return devices_; }
  /// Returns one generation each of at most `count` logs that have this name, in any directory.
  std::vector<const Generation*> logs_named(std::string_view original, size_t count) const;
  size_t group_size(const std::string& group) const {
    auto it = groups_.find(group);
    return it == groups_.end() ? 0 : it->second.size();
  }
  /// Oldest first. A group may have `files_max`: nothing that runs once per file may use it without a limit.
  template <class Visit>
  void each_in_group(const std::string& group, Visit visit) const {
    if (auto it = groups_.find(group); it != groups_.end())
      for (const auto& [order, g] : it->second) visit(*g);
  }
  size_t size() const { return generations_.size(); }
  /// Returns whether another file of this user is tracked. A user may have three times as many files as are free, so
  /// that no user alone keeps out the files of the others.
  bool admits(uint32_t owner) const;
  void set_owner(Generation& g, uint32_t owner);
  /// In no particular order. `visit` must not add or erase.
  template <class Visit>
  void each(Visit visit) const {
    for (const auto& [id, g] : generations_) visit(*g);
  }

  /// The file was verified: it is kept if a target that the route lost has not got all of it.
  void keep_for_former(Generation& g);
  /// The file is gone: keeps its tail copy for the targets that the route lost, or else drops their lines.
  void release_former(Generation& g);
  /// Adds an alarm for each target that a route lost while lines waited for it.
  void add_alarms(std::vector<AgentAlarm>& to) const;
  /// The file has grown to `size` without other changes: wakes the sources that can continue.
  void grown(Generation& g, uint64_t size);
  /// Wakes the sources for which the generation has data.
  void wake(Generation& g);
  /// Returns the generations that were woken since the last call.
  std::set<StreamId> take_woken() { return std::exchange(woken_, {}); }

 private:
  struct Inode {
    uint64_t device;
    uint64_t inode;
    bool operator==(const Inode&) const = default;
  };
  struct InodeHash {
    size_t operator()(const Inode& i) const noexcept {
      return std::hash<uint64_t>{}(i.inode * 0x9E3779B97F4A7C15 ^ i.device);
    }
  };
  struct Kept {
    uint64_t files = 0;
    uint64_t bytes = 0;
  };
  Generation& add(std::unique_ptr<Generation> g);
  void succeed(Generation& g, const std::map<std::string, CursorRecord>& lost);
  void load_ended(Generation& g);
  Generation& add_new(Place place, const port::FileStat& stat);
  void recover(Cursor& c, uint64_t copy_size);
  void attach(Generation& g);
  /// Ends a cursor whose file cannot be read again and that had handed out `handed` of its `size` bytes when the
  /// process ended. Makes a Loss of the positions that receivers may have.
  void abandon(Cursor& c, uint64_t handed, uint64_t size);

  const Parts parts_;
  std::unordered_map<StreamId, std::unique_ptr<Generation>> generations_;
  std::unordered_map<Inode, Generation*, InodeHash> by_inode_;
  std::set<uint64_t> devices_;
  using OrderingGroup = std::map<std::pair<uint64_t, uint64_t>, Generation*>;  // by order, then id
  std::unordered_map<std::string, OrderingGroup> groups_;
  std::set<std::pair<std::string_view, std::string_view>> group_names_;  // file name and whole key in groups_
  std::map<std::string, Kept> kept_for_;                                 // by target that its route lost
  uint64_t orphaned_bytes_lost_ = 0;
  std::unordered_map<uint32_t, size_t> files_of_;  // by owner
  uint64_t next_order_ = 1;
  std::set<StreamId> woken_;
};

/// Returns the time by which new files are ordered. A copy such as `cp -a` is born later than it was last written.
inline int64_t begun_ns(const port::FileStat& stat) {
  return std::min(stat.birth_ns, stat.modified_ns);
}

inline Identity identity_of(const port::FileStat& stat) {
  return {stat.device, stat.inode, stat.birth_ns};
}

}  // namespace ph::agent
