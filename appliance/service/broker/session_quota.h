// SessionQuota: the number of sessions, of each owner and from each network address, over all workers. One client can
// make sessions faster than they expire; without limits below the global one it would keep all other clients out.
//
// At a limit the oldest offline session of the same owner that has no messages makes room for the new one. The quota
// only proposes it: the worker that holds the session looks at its queue, since no session with messages is ever ended
// for this. If there is no such session, the new client is refused.
//
// Threads: all workers, at CONNECT and at the end of a connection or session. The mutex is a leaf.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <unordered_map>
#include <utility>

#include "base/time.h"
#include "core/session/counters.h"

namespace ph::broker {

class SessionQuota {
  struct Group;
  struct Entry;

 public:
  struct Limits {
    size_t total = SIZE_MAX;        // of all owners together
    size_t per_owner = SIZE_MAX;    // online and offline
    size_t per_address = SIZE_MAX;  // likewise, of clients that came from this network last
  };
  /// An offline session that may be ended to make room.
  struct Candidate {
    uint32_t worker = 0;
    std::string key;
    uint64_t uid = 0;
  };

  /// One counted session. Moves to another worker together with the session; its destructor ends the counting.
  class Slot {
   public:
    Slot() = default;
    Slot(Slot&& other) noexcept : quota_(other.quota_), entry_(std::exchange(other.entry_, nullptr)) {}
    Slot& operator=(Slot&& other) noexcept {
      std::swap(quota_, other.quota_);
      std::swap(entry_, other.entry_);
      return *this;
    }
    ~Slot() {
      if (entry_) quota_->release(entry_);
    }
    /// The session is offline since then and, as far as is known, has no messages: it is a candidate from now on.
    void offer(Instant since, Candidate session) {
      if (entry_) quota_->offer(*entry_, since, std::move(session));
    }
    /// The session is in use, or has messages.
    void withdraw() {
      if (entry_) quota_->withdraw(*entry_);
    }
    /// Its client came from this address now.
    void set_address(const std::string& address) {
      if (entry_) quota_->set_address(*entry_, address);
    }

   private:
    friend class SessionQuota;
    Slot(SessionQuota& quota, Entry* entry) : quota_(&quota), entry_(entry) {}
    SessionQuota* quota_ = nullptr;
    Entry* entry_ = nullptr;
  };

  struct Answer {
    std::optional<Slot> slot;                        // the session may be made
    Counter session::Counters::* reached = nullptr;  // else: counts the limit that is reached,
    std::optional<Candidate> candidate;  // and this session could make room. It is not a candidate any more.
  };

  explicit SessionQuota(Limits limits) : limits_(limits) {}
  SessionQuota(const SessionQuota&) = delete;
  SessionQuota& operator=(const SessionQuota&) = delete;

  /// Asks for a new session. An empty `address` has no limit of its own.
  Answer request(const std::string& owner, const std::string& address);
  /// Counts a session that exists already, even above the limits.
  Slot restore(const std::string& owner, const std::string& address);
  /// Returns whether a further session is within the limits of its owner and of the node.
  bool has_room(const std::string& owner) const;
  size_t sessions() const;
  /// Existing sessions stay, also above the limits.
  void set_limits(Limits limits);

 private:
  using Order = std::pair<Instant, uint64_t>;  // offline since, and a number that makes it unique
  using Candidates = std::map<Order, Entry*>;
  /// The sessions of an owner or of an address.
  struct Group {
    size_t sessions = 0;
    Candidates candidates;                         // of an owner: all of them
    std::map<std::string, Candidates> by_address;  // and again by address
  };
  using Groups = std::unordered_map<std::string, Group>;
  struct Entry {
    Groups::value_type* owner = nullptr;
    std::string address;
    std::optional<Order> order;  // while it is a candidate
    Candidate session;
  };

  Slot add(const std::string& owner, const std::string& address);
  void release(Entry* entry);
  void offer(Entry& entry, Instant since, Candidate session);
  void withdraw(Entry& entry);
  void set_address(Entry& entry, const std::string& address);
  void withdraw_locked(Entry& entry);
  void count_address(const std::string& address, bool more);

  Limits limits_;
  mutable std::mutex mutex_;
  Groups owners_;
  std::unordered_map<std::string, size_t> addresses_;
  size_t sessions_ = 0;
  uint64_t last_ = 0;
};

}  // namespace ph::broker
