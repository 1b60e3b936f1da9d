// SharedGroup: the members of one shared subscription ($share/<group>/<filter>, $queue/<filter>), and the selection of
// the member that gets a message. Every broker worker has a copy; the workers announce changes to each other
// (service/broker/docs/shared.md).
//
// Only members in the best MemberState are selected. The time of a selection is constant for round_robin, random and
// sticky, and linear in the number of members for the others.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <unordered_map>
#include <vector>

#include "base/bytes.h"
#include "base/random.h"

namespace ph::topics {

enum class SharedStrategy : uint8_t {
  round_robin,    // each worker that routes takes its own turns
  random,         //
  sticky,         // the same member until it leaves
  hash_clientid,  // by the publisher's client id; if members change, few publishers get another member
  hash_topic,     // the same by the topic
  local,          // in turns among the members on the routing worker, if there are any
};

/// Returns whether the strategy keeps related messages with one member, even if that is busy.
constexpr bool has_affinity(SharedStrategy strategy) {
  using enum SharedStrategy;
  return strategy == sticky || strategy == hash_clientid || strategy == hash_topic;
}

/// From the best to the worst. Other nodes get these numbers.
enum class MemberState : uint8_t {
  ready,
  busy,     // messages wait for it
  stalled,  // and it takes none
  offline,
  stalled_in_memory,  // its small queue would drop the messages that an offline member keeps on disk
};

/// When the members of a group can take more of its backlog.
enum class Demand : uint8_t {
  now,
  later,
  none,  // no member is connected
};

/// The filter with its group, as it was subscribed to. It is the key of the group on all workers.
using SharedKey = std::shared_ptr<const std::string>;

struct SharedMember {
  uint64_t uid = 0;  // of the session
  uint32_t worker = 0;
};

class SharedGroup {
 public:
  struct SelectionContext {
    uint32_t worker = 0;  // that selects
    ByteView client_id;   // of the publisher; empty if there is none
    ByteView topic;
  };

  /// `turn`: the first turn. It differs between workers, so that all of them together distribute evenly.
  explicit SharedGroup(SharedKey key, uint64_t turn = 0) : key_(std::move(key)), turn_(turn) {}
  const SharedKey& key() const { return key_; }

  /// Adds or updates a member.
  void set(SharedMember member, MemberState state);
  void remove(uint64_t uid);
  const SharedMember* find(uint64_t uid) const;
  /// Returns the member that gets a message again after a crash; null if a member in `has` got it before. All workers
  /// select the same one.
  const SharedMember* redelivery_member(const std::set<uint64_t>& has) const;
  bool empty() const { return members_.empty(); }
  size_t size() const { return members_.size(); }
  size_t online() const { return up_to(MemberState::stalled) + size() - up_to(MemberState::offline); }
  Demand demand(SharedStrategy strategy) const;

  /// Selects the member for the next message; null without members. Valid until the next change.
  const SharedMember* choose(SharedStrategy strategy, const SelectionContext& at, Random& random);

 private:
  /// Returns the number of members in this state or a better one.
  size_t up_to(MemberState state) const { return ends_[static_cast<size_t>(state)]; }
  size_t count_candidates(SharedStrategy strategy) const;
  void swap(size_t a, size_t b);
  const SharedMember& by_hash(ByteView of, size_t candidates) const;
  const SharedMember& by_turn(size_t candidates);

  SharedKey key_;
  std::vector<SharedMember> members_;  // sorted by state
  std::unordered_map<uint64_t, size_t> at_;
  std::array<size_t, 4> ends_{};  // in members_, of each state except the last
  uint64_t turn_;
  uint64_t stuck_to_ = 0;
};

}  // namespace ph::topics
