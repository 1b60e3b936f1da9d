// Demand: the subscription filters of the remote nodes of each upstream, for routes with `forward = "subscribed"`.
// The event plane's loop writes it; all threads may read it.
//
// If the filters of an address are unknown, because it never answered or its node does not support it, all messages
// match. Known filters stay valid during outages and restarts until the address sends new ones. Offline sessions of
// remote subscribers therefore count while the link is down.
//
// Store, i/<sized upstream><sized address>: u8 version 1, sized node, then an INTEREST frame (codec/link/frames.h).
// Written within kPersistAfter of a change; an older state after a crash is corrected when the link is up again. A
// damaged or newer entry counts as unknown.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "codec/link/frames.h"
#include "port/keyed_store.h"
#include "port/loop.h"
#include "service/events/snapshot.h"
#include "store/commit/committer.h"

namespace ph::relay {

using InterestEntries = std::set<link::Interest::Entry>;

/// The announced filters of all upstreams, for any thread. The object may outlive its RemoteInterest.
class AnnouncedFilters {
 public:
  /// Returns true if a message of this category and topic must be sent.
  bool matches(size_t upstream, const std::string& category, std::string_view topic) const;

 private:
  friend class RemoteInterest;
  struct OfUpstream;
  struct All;
  Snapshot<All> all_;
};

class RemoteInterest {
 public:
  static constexpr Duration kPersistAfter = std::chrono::seconds(1);
  static constexpr Duration kRebuildAfter = std::chrono::milliseconds(50);

  struct Upstream {
    std::string name;
    std::vector<std::string> addresses;
  };
  struct Address {
    std::string name;
    bool known = false;                // false: all messages match
    std::string node;                  // text of its event::NodeMark; empty: never connected
    std::set<std::string> categories;  // categories of the entries; messages of other categories always match
    InterestEntries entries;
    bool answering = false;  // a response has begun but is not complete:
    std::set<std::string> coming_categories;
    InterestEntries coming;
    bool unsaved = false;
  };

  RemoteInterest(std::vector<Upstream> upstreams, port::Loop& loop, port::KeyedStore& store,
                 commit::Committer& committer);
  ~RemoteInterest();
  Result<> load();

  // --- from upstreams, on the loop
  // Processes a HELLO: the node of the address, and whether its node can send filters.
  void connected(const std::string& upstream, const std::string& address, const std::string& node, bool tells);
  void update(const std::string& upstream, const std::string& address, const link::Interest& interest);

  // --- any thread
  std::shared_ptr<const AnnouncedFilters> filters() const { return filters_; }
  bool matches(size_t upstream, const std::string& category, std::string_view topic) const {
    return filters_->matches(upstream, category, topic);
  }

  // --- on the loop
  const std::vector<Address>& addresses(size_t upstream) const { return state_[upstream].addresses; }
  size_t upstreams() const { return state_.size(); }
  /// Sets the callback for changes.
  void on_change(std::function<void()> changed) { changed_ = std::move(changed); }
  /// Returns the number of filters of the upstream; nullopt: all messages match.
  std::optional<size_t> filters_of(const std::string& upstream) const;

 private:
  struct State {
    std::string name;
    std::vector<Address> addresses;
  };
  Address* find(const std::string& upstream, const std::string& address, State** of = nullptr);
  void changed(Address& address);
  void rebuild();
  void persist();

  port::Loop& loop_;
  port::KeyedStore& store_;
  commit::Committer& committer_;
  std::vector<State> state_;
  std::function<void()> changed_ = [] {};
  std::unique_ptr<port::Timer> rebuild_timer_;
  std::unique_ptr<port::Timer> persist_timer_;
  const std::shared_ptr<AnnouncedFilters> filters_ = std::make_shared<AnnouncedFilters>();
};

}  // namespace ph::relay
