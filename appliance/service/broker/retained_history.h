// RetainedHistory: the state that a RetainedStore keeps besides its values, so that sites can compare them
// (service/events/docs/retained_state.md): the deletions that have a stamp, the horizons of forgotten ones, the
// digests of all that came over links, and the runs of all that was published here. The store calls it under its mutex.
//
// Bounds: a deletion is forgotten after kDeletionAge, or earlier if all of them exceed kDeletionBytesMax; the node
// that has deleted the most then loses its oldest ones. Beyond kHorizonsMax horizons, the further ones share one.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "core/link/retained_digest.h"
#include "core/mqtt_topics/topic_index.h"
#include "core/session/message.h"
#include "core/session/records.h"

namespace ph::broker {

class RetainedHistory {
 public:
  static constexpr Duration kDeletionAge = std::chrono::days(30);
  static constexpr size_t kDeletionBytesMax = size_t{16} << 20;
  static constexpr size_t kHorizonsMax = 100'000;
  using Deletions = topics::TopicIndex<session::MessagePtr>;

  /// Call when the value of a topic changes from `before` to `after`. Either may be null. If `after` has no payload,
  /// it is the deletion.
  void replace(ByteView topic, const session::MessagePtr& before, session::MessagePtr after);
  /// Returns the deletion of a topic that has no value; null: none is remembered.
  session::MessagePtr deletion(ByteView topic);
  Deletions& deletions() { return deletions_; }

  /// Returns true if a forgotten deletion may have removed this offered value.
  bool may_be_deleted(const session::Message& value) const;
  /// Forgets the deletions that are due. Returns their topics, and the horizons that they have raised.
  struct Forgotten {
    std::vector<std::string> topics;
    std::map<uint64_t, session::DeletionHorizon> horizons;
    size_t early = 0;  // for lack of room
  };
  Forgotten forget(Instant now);
  void restore(uint64_t origin, session::DeletionHorizon horizon) { horizons_[origin] = horizon; }

  /// The present run forgets nothing.
  void begin_run(uint64_t origin) {
    own_run_ = origin;
    runs_.add({UINT64_MAX, origin});
  }
  uint64_t own_run() const { return own_run_; }
  uint64_t own_node() const { return link::node_of_origin(own_run_); }
  const link::RetainedRuns& runs() const { return runs_; }
  /// Returns true for an offered value of this node that it must not take back.
  bool is_echo(const session::Message& value) const;

  /// See port::RetainedState.
  link::RetainedDigests digests(link::RetainedPath path, std::optional<uint64_t> origin, size_t parts) const;

 private:
  struct Place {
    uint32_t path = 0;  // of bucket 0
    uint64_t origin = 0;
    uint32_t bucket = 0;
    auto operator<=>(const Place&) const = default;
  };

  /// The deletions that one node has published.
  struct Share {
    std::set<std::pair<Instant, ByteView>> by_age;  // the topics belong to deletions_
    size_t bytes = 0;
  };

  void forget_oldest(const Share& share, Forgotten& out);
  void count(const session::Message& message, bool more);
  void remove(const session::MessagePtr& deletion);

  Deletions deletions_;
  std::map<uint64_t, Share> shares_;  // by node; none is empty
  size_t deletion_bytes_ = 0;
  std::map<uint64_t, session::DeletionHorizon> horizons_;  // by the node and the path of the deleted values
  std::map<Place, uint32_t> sums_;                         // none is 0
  link::RetainedRuns runs_;
  uint64_t own_run_ = 0;
};

}  // namespace ph::broker
