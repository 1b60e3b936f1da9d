// ListenName: the addresses of a host name at which this process listens. All listeners and loops share one object for
// each name, so the broker's workers see the same addresses, and the name server gets one query. Lookups run on threads
// of their own, as in resolver.h. Any thread may call it. Internal to this room.
//
// If a lookup fails, the last known addresses stay: an outage of DNS must not close a listener.
#pragma once

#include <condition_variable>
#include <memory>
#include <mutex>
#include <string>

#include "base/time.h"
#include "io/resolver.h"

namespace ph::io {

class ListenName : public std::enable_shared_from_this<ListenName> {
 public:
  /// The longest time for which a dead name server delays a start or a reload, for each name.
  static constexpr Duration kPatience = 500ms;

  /// Returns the object of a name. It outlives its listeners for a while, because a reload closes an input before it
  /// opens it again.
  static std::shared_ptr<ListenName> of(const std::string& host);
  explicit ListenName(std::string host);

  /// Begins a lookup if none runs, and if the last one has ended more than `age_max` ago.
  void refresh(Duration age_max);
  /// Blocks until the present lookup has ended, or has run for kPatience.
  void await();
  /// Errors: net.name, if no lookup has succeeded yet.
  Result<Addresses> addresses() const;

 private:
  void finish(Result<Addresses> found);
  bool is_stale() const;

  const std::string host_;
  mutable std::mutex mutex_;
  std::condition_variable ended_;
  Result<Addresses> known_;
  Instant changed_at_{};  // when the last lookup began or ended
  bool running_ = false;
};

}  // namespace ph::io
