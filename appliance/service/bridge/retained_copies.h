// RetainedCopies: the retained values that a bridge sends besides the messages of one route, so that the other broker
// ends with the values of this one (docs/README.md). It reads them from the broker when the bridge has nothing else to
// send. Event plane's loop.
//
// Bound: it follows kTopicsMax topics. Beyond that, it sends all values.
//
// Store key u/copies/<upstream>/<route>, without a value: the other broker has begun a session, and lacks values.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "port/event_source.h"
#include "port/retained_state.h"
#include "store/commit/committer.h"

namespace ph::relay {

class RetainedCopies final : public port::EventSource {
 public:
  static constexpr size_t kTopicsMax = 100'000;

  struct Route {
    std::string name;
    std::string upstream;
    std::vector<std::string> topics;
    NodeId broker;  // the origin of the messages that have come from it
    /// Returns the block that the route would store for the message; nullopt if it takes none.
    std::function<std::optional<event::Block>(port::Message)> block_of;
  };
  RetainedCopies(Route route, port::RetainedState& state, port::Loop& loop, commit::Committer& committer);
  /// Errors: of the store.
  Result<> load(port::KeyedStore& store);

  /// Call when the broker has begun a new session. It may have lost its retained values with the last one.
  void send_all();
  /// Call when a connection opens, with the age of the oldest message of the route that the broker has not confirmed.
  void connected(std::optional<Duration> backlog);
  /// Call for each retained message of the broker. Returns the stamp with which it loses against a value of this node;
  /// none if it is the newer one.
  RetainedStamp note_received(const std::string& topic);
  /// Call for each retained message of the route that leaves, and again if it is `late` only when it is confirmed.
  void note_sent(const event::Block& message, bool late, bool confirmed);
  uint64_t sent() const { return next_; }

  // port::EventSource
  const std::string& route() const override { return route_.name; }
  const std::string& target() const override { return route_.upstream; }
  bool wants_far() const override { return false; }
  std::vector<port::OpenStream> open_streams() override { return {}; }
  port::Pulled next(size_t bytes_max) override;
  void on_ready(port::Task ready) override { ready_ = std::move(ready); }
  void will_use(StreamId stream, const std::string& receiver, port::Task durable) override;
  void advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) override;
  port::WriteBatch advance_entries(StreamId /*stream*/, uint64_t /*settled*/, uint64_t /*events*/) override {
    return {};
  }
  void far_advanced(StreamId /*stream*/, uint64_t /*far*/) override {}
  void rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) override;
  void rerouted_unasked(uint64_t events, port::Task durable) override;
  void renew(StreamId /*stream*/) override {}
  void on_closed(std::move_only_function<void(StreamId)> /*closed*/) override {}
  port::TargetCounters counters() const override { return {}; }

 private:
  /// The last message of a topic that the broker has got.
  struct Sent {
    RetainedStamp stamp;
    bool late = false;
  };

  void search_soon();
  void begin_search();
  void end_search();
  bool is_lacking(const port::Message& value);

  const Route route_;
  const std::string key_;
  port::RetainedState& state_;
  port::Loop& loop_;
  commit::Committer& committer_;
  std::map<std::string, Sent> sent_;  // by the topic here
  bool all_ = false;                  // the search is for all values
  bool marked_ = false;               // the store has the key
  bool again_ = false;                // a further search follows
  std::unique_ptr<port::RetainedState::Search> search_;
  std::vector<port::Message> found_;
  bool searching_ = false;                 // until `found_` is empty, too
  Instant connected_at_ = Instant::min();  // of the last connection that began with a backlog
  Instant backlog_since_{};
  StreamId stream_;
  uint64_t next_ = 0;
  uint64_t settled_ = 0;
  port::Task ready_ = [] {};
  const std::unique_ptr<port::Timer> timer_;
  const std::shared_ptr<void> alive_ = std::make_shared<bool>();
};

}  // namespace ph::relay
