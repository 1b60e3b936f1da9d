// UnconfirmedCopies: events that were dropped as second copies, although no sample has shown that they are the same.
// They may be new events of an origin that has resumed from a snapshot of its memory. So their sender gets no far
// acknowledgement, and keeps them (service/events/docs/event_identity.md). Owned by the Intake.
//
//   then                                          their positions are   and the sender
//   a later event of their stream is the same     far                   frees them
//   a later one differs, or none comes in time    neither far nor owed  sends them again, and they are stored
//
// Store: u/doubt/<16 sender><16 origin><u64 stream of the ids><u64 hash of the scope><u64 target><u64 hop stream>,
// big-endian: u8 version 1, then varint first and length of the positions, and of the ids. The key of events that are
// asked for again ends with their first position, as a further u64.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "codec/event/block.h"
#include "codec/link/frames.h"
#include "core/link/receiver_streams.h"
#include "port/keyed_store.h"
#include "port/loop.h"

namespace ph::relay {

class UnconfirmedCopies {
 public:
  static constexpr size_t kStreamsMax = 250'000;  // of ids; the copies of further ones count as confirmed
  /// Both times pass only while the sender is connected.
  static constexpr Duration kWait = std::chrono::minutes(2);
  static constexpr Duration kAskedFor = std::chrono::hours(24);
  static constexpr Duration kLookEvery = std::chrono::seconds(10);

  /// The events of one stream of ids in a hop stream.
  struct Subject {
    const link::StreamKey& hop;
    std::string_view scope;  // of SeenEvents
    const event::EventId& id;
  };
  enum class Hop : uint8_t { closed, away, connected };
  struct Owner {
    std::function<Hop(const link::StreamKey&)> state_of;
    std::function<void()> commit;  // requests a commit that calls put()
  };
  UnconfirmedCopies(port::Loop& loop, Owner owner);
  /// Errors: of reading the store.
  Result<> load(port::KeyedStore& store);

  /// The block at these positions was dropped without a proof.
  void add(const Subject& of, link::Range at);
  /// The event at this position of the ids is the same. Returns the positions that thereby need not wait any more.
  std::optional<link::Range> confirm(const Subject& of, uint64_t position);
  /// The block has other events than those that are known, so its unconfirmed predecessors may have, too.
  void refute(const Subject& of);
  /// Returns true if the block has events that its sender was made to send again.
  bool is_asked_for(const Subject& of) const;
  /// Removes the positions from `far` that their sender must keep, and adds those that still wait to `owed`, if given.
  void withhold(const link::StreamKey& hop, std::vector<link::Span>& far, std::vector<link::Span>* owed) const;
  /// Adds the changes to a commit.
  void put(port::WriteBatch& entries);

  size_t streams() const { return doubts_.size(); }

 private:
  struct Doubt {
    link::StreamKey hop;
    link::Range at;
    link::Range ids;
    bool asked_for = false;
    Duration waited{};
  };
  void ask_for(const std::string& key);
  void look();

  const Owner owner_;
  std::map<std::string, Doubt> doubts_;  // by store key
  std::set<std::string> changed_;
  const std::unique_ptr<port::Timer> timer_;
};

}  // namespace ph::relay
