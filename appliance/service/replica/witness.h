// Witness: remembers how far the journals of other nodes have been acknowledged. A core without a copy of a journal can
// thus show that a restored disk is outdated, also while the only node with the newer state is down.
#pragma once

#include <map>

#include "service/replica/context.h"

namespace ph::replica {

/// Asks a core for the count that it knows of the row's term. `got` has 0 if it knows none, and nullopt after an error.
void ask_witness(Context& context, const std::string& core, const ShardRow& row,
                 std::function<void(std::optional<uint64_t>)> got);

class Witness {
 public:
  explicit Witness(Context& context) : context_(context) {}

  /// Errors: of the store.
  Result<> load();
  /// Serves kProgressService.
  void on_progress(const std::string& from, ByteView bytes, port::Peers::Respond respond);
  /// Forgets shards that have ended. Call regularly.
  void tick();

 private:
  Context& context_;
  std::map<std::string, Progress> known_;  // by shard
};

}  // namespace ph::replica
