// UnconfirmedEnds: the end that a log had at a start, for each receiver that has not answered since. A restored disk is
// noticed when a receiver has more positions than that. New records would hide it after another restart, so the ends
// are stored. Owned by a LogSource, on the event plane's loop.
//
// Store entry, for each receiver: sized address, varint end.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::spool {

class UnconfirmedEnds {
 public:
  /// `written` runs after each attempt to change the entry.
  UnconfirmedEnds(std::string key, port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store,
                  std::function<void()> written);

  /// Adds the entry of this start to `batch`. Errors: of the store.
  Result<> load(const std::set<std::string>& receivers, uint64_t end, port::WriteBatch& batch);
  const std::map<std::string, uint64_t>& ends() const { return ends_; }
  void confirm(const std::string& receiver);
  void confirm_all();
  /// Returns true while the entry is being changed. No record may leave then.
  bool changing() const { return changes_ > 0; }

 private:
  void add_entry(port::WriteBatch& batch) const;
  void write(bool holds_records);

  const std::string key_;
  port::Loop& loop_;
  port::DiskQueue& disk_;
  port::KeyedStore& store_;
  const std::function<void()> written_;
  std::map<std::string, uint64_t> ends_;  // by receiver
  size_t changes_ = 0;
  std::unique_ptr<port::Timer> retry_;  // null until a write has failed
  std::shared_ptr<void> token_ = std::make_shared<bool>();
};

}  // namespace ph::spool
