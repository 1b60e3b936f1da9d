// Resolver: resolves host names without blocking the loop. The C library's lookup can take many seconds (dead name
// server) and cannot be cancelled, so each runs on its own thread that is never joined: neither another name nor the
// end of the process waits for it. Owned by a LoopState, used on its thread. Private to this room.
//
// Limits: one lookup per name at a time, whose result all callers share; kLookupsMax at once, further names wait;
// kLookupWaitersMax callers, more are refused. Callers have their own timeouts.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <string>
#include <vector>

#include "base/result.h"
#include "io/known_addresses.h"

namespace ph::io {

struct LoopState;

inline constexpr size_t kLookupsMax = 8;
inline constexpr size_t kLookupWaitersMax = 4096;
inline constexpr size_t kAddressesMax = 16;  // of one name; further ones are not tried

class Resolver {
 public:
  using Answer = std::move_only_function<void(const Result<Addresses>&)>;
  /// The lookup itself; tests put a slow one in its place.
  using Lookup = std::function<Result<Addresses>(const std::string& host)>;

  explicit Resolver(LoopState& loop);
  ~Resolver();
  Resolver(const Resolver&) = delete;
  Resolver& operator=(const Resolver&) = delete;

  /// Calls `answer` later, on the loop. If no name server answers, it gets the last known addresses.
  void resolve(const std::string& host, Answer answer);
  Addresses last_known(const std::string& host) const { return known_.of(host); }
  void replace_lookup(Lookup lookup) { lookup_ = std::move(lookup); }

 private:
  /// Connects the thread of a lookup to the loop, if the loop still exists at its end.
  struct Gate {
    std::mutex mutex;
    Resolver* resolver;
    LoopState* loop;
  };
  void start(const std::string& host);
  void finished(const std::string& host, const Result<Addresses>& found);

  std::shared_ptr<Gate> gate_;
  Lookup lookup_;
  KnownAddresses known_;
  std::map<std::string, std::vector<Answer>> waiting_;  // askers of each name that is looked up or queued
  std::deque<std::string> queued_;
  size_t running_ = 0;
  size_t waiters_ = 0;
};

/// getaddrinfo, here and now. Errors: net.name, with an os_error unless a server has said that there is no address.
Result<Addresses> look_up(const std::string& host);

}  // namespace ph::io
