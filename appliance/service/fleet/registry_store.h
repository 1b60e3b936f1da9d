// RegistryStore: keeps the registry of the fleet on disk. Event plane's loop.
//
// Store key y/<name>: u8 version (1), then the gateway (core/fleet/gateway.h) with its contact in Unix milliseconds.
// A record that cannot be read becomes a row with only its name, so the silence of its gateway is still noticed.
#pragma once

#include <memory>

#include "core/fleet/registry.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "store/commit/committer.h"

namespace ph::fleet {

class RegistryStore {
 public:
  static constexpr Duration kSaveEvery = 5s;
  static constexpr size_t kRowsInBatch = 2000;  // bounds the time for which a save occupies the loop

  RegistryStore(Registry& registry, port::Loop& loop, commit::Committer& committer)
      : registry_(registry), loop_(loop), committer_(committer) {}

  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);
  /// Writes some of the rows that the disk needs, unless the last write was recent or is not complete.
  void save_some();
  /// Writes all of them, and runs `durable` afterwards. `exact`: also rows that have only a newer contact.
  void save_all(bool exact, port::Task durable);

 private:
  Instant unix_epoch() const;
  port::WriteBatch changes(size_t rows_max, bool exact);

  Registry& registry_;
  port::Loop& loop_;
  commit::Committer& committer_;
  Instant next_save_{};
  std::shared_ptr<bool> writing_ = std::make_shared<bool>(false);
};

}  // namespace ph::fleet
