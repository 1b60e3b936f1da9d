// MovedKeyStore: keeps link::MovedKeys over restarts and reloads, so that a log continues at the relay that has its
// latest lines (core/link/docs/balance.md). Owned by an Upstream.
//
// Store: u/moved/<name>, with at most kPartitions keys. It is not synced: the next commit of a cursor makes it durable,
// and its loss only repeats the reordering of the failover that has just happened.
#pragma once

#include <string>

#include "core/link/sender.h"
#include "port/keyed_store.h"

namespace ph::relay {

class MovedKeyStore {
 public:
  /// Without this call, nothing is stored. Errors: of reading the store.
  Result<> load(const std::string& upstream, port::KeyedStore& store);
  const link::MovedKeys& loaded() const { return loaded_; }
  void write(const link::MovedKeys& keys) const;

 private:
  std::string key_;
  port::KeyedStore* store_ = nullptr;
  link::MovedKeys loaded_;
};

}  // namespace ph::relay
