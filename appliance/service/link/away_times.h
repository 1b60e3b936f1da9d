// AwayTimes: how long each address of an upstream has been unreachable while it may have events. The time continues
// over restarts and reloads: a node that starts every few minutes would otherwise never give up a dead relay. Owned by
// a FarCheck.
//
// Store: u/away/<name>, written when an address leaves or returns. It is not synced, because its loss only delays.
#pragma once

#include <map>
#include <string>

#include "base/elapsed_clock.h"
#include "port/keyed_store.h"

namespace ph::relay {

class AwayTimes {
 public:
  /// Without this call, the times begin with each run. `clock` may be null. Errors: of reading the store.
  Result<> load(const std::string& upstream, port::KeyedStore& store, const ElapsedClock* clock);

  /// Returns the time since the first call for this address.
  Duration away_for(const std::string& address, Instant now);
  /// Ends the time of an address.
  void returned(const std::string& address);
  /// Ends the times of the addresses for which `configured` returns false.
  template <class Predicate>
  void keep_only(Predicate configured) {
    if (std::erase_if(since_, [&](const auto& entry) { return !configured(entry.first); }) > 0) write();
  }

 private:
  void write() const;

  std::string key_;
  port::KeyedStore* store_ = nullptr;
  const ElapsedClock* clock_ = nullptr;
  std::map<std::string, ElapsedClock::Reading> since_;
};

}  // namespace ph::relay
