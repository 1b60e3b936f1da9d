// LevelCoordinator: changes the data level (base/data_level.h) of a node, in agreement with the members of its cluster.
// Event plane's loop.
//
// Finalizing has two rounds of calls: each member reports its state, and if none has an obstacle, each one raises its
// level. The rounds need no quorum, so static peers can use them too. They are not atomic, and need not be: all levels
// work together, and a second attempt completes an interrupted one. A node never raises its level because a peer has.
//
// The level of a new directory is *provisional* until the node has seen all members of its first cluster. If one of
// them has a lower level, the node takes that one if its data permits, so that the replacement of a disk does not
// prevent the rollback of a cluster. Afterwards, an old node that joins lowers no level.
//
// Store key n/level_fixed, without a value: the level is not provisional.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "base/data_level.h"
#include "codec/peer/fields.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "port/peers.h"

namespace ph::upgrade {

namespace errors {
inline constexpr ErrorCode refused{"upgrade.refused"};        // no level has changed
inline constexpr ErrorCode incomplete{"upgrade.incomplete"};  // some members may have the new level
}  // namespace errors

struct ChunkDeletion {
  std::string category;
  uint64_t chunks = 0;
  uint64_t bytes = 0;
  PH_FIELDS(category, chunks, bytes)
};

/// What finalizing would do to one node now.
struct Preview {
  static constexpr size_t kCategoriesMax = 100;

  std::vector<std::string> changes;       // the rules and features that begin
  std::vector<ChunkDeletion> categories;  // those that lose the most chunks, at most kCategoriesMax
  uint64_t chunks = 0;                    // that are deleted in all categories
  uint64_t bytes = 0;
  bool partial = false;   // further chunks are deleted, which the node has not counted
  bool counting = false;  // the disk is short, and the node does not know the chunks yet
  PH_FIELDS(changes, categories, chunks, bytes, partial, counting)
};

/// Levels are texts, because a member may run a later release.
struct MemberState {
  std::string node;
  std::string level;          // empty: the node does not answer
  std::string program_level;  // the highest one that its program has
  std::string obstacle;       // to finalizing; empty: none
  Preview preview = {};
  PH_FIELDS(node, level, program_level, obstacle, preview)
};

class LevelCoordinator {
 public:
  /// The referenced objects outlive the coordinator.
  struct Parts {
    std::string node;
    DataLevel level;  // at the start
    port::Loop& loop;
    port::DiskQueue& disk;
    port::KeyedStore& store;
    port::Peers* peers;  // null: the node is in no cluster
    /// Returns the reason why the node may still need its previous version; empty if there is none.
    std::function<std::string()> obstacle;
    /// On the disk thread: stores a level durably. The error upgrade.refused means that the data needs a higher one.
    std::function<Result<>(DataLevel)> write_level;
    /// Makes the node use the formats of a level.
    std::function<void(DataLevel)> use_level;
    std::function<Preview()> preview = [] { return Preview{}; };
  };
  using States = std::vector<MemberState>;

  explicit LevelCoordinator(Parts parts);
  ~LevelCoordinator();
  /// Errors: of the store.
  Result<> start();

  /// Passes the states of all members, sorted by name. `done` may run inside the call.
  void collect(std::function<void(States)> done);
  /// Raises all members to kCurrentLevel, and passes their new states, with the previews from before. Errors:
  /// upgrade.*.
  void finalize(std::function<void(Result<States>)> done);

 private:
  struct Answer {
    std::string node;
    Result<std::string> body;
  };
  void serve(const std::string& request, port::Peers::Respond respond);
  void ask_all(const std::string& request, Duration timeout, std::function<void(std::vector<Answer>)> done);
  MemberState own_state() const;
  void fix_level(DataLevel level, std::move_only_function<void(const Result<>&)> done);
  void watch_cluster();
  void adopt_level(const States& members);

  const Parts parts_;
  DataLevel level_;
  bool provisional_ = false;
  bool writing_ = false;
  std::unique_ptr<port::Timer> timer_;
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::upgrade
