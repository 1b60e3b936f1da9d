// Tap: turns local publishes into events. A publish that matches the topics of a route is appended to the spool of that
// route. Its PUBACK waits for the group commit and the copy of the spool (`local`), or for the end of the path (`far`).
// Broker workers call it through the TapGate (tap_gate.h); all members are for the event plane's loop.
//
// Messages that an {mqtt} target publishes are offered to the routes as well: pass_on(). They keep their identity and
// hop list, so that they never return in a mesh of sites, and no route of this node stores an event twice.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "base/elapsed_clock.h"
#include "base/limits.h"
#include "base/metrics.h"
#include "base/slice_writer.h"
#include "codec/event/block.h"
#include "port/loop.h"
#include "port/message_sink.h"
#include "service/events/entry_filters.h"
#include "service/events/seen_events.h"
#include "store/commit/committer.h"
#include "store/spool/segment_log.h"

namespace ph::relay {

struct TapRoute {
  std::string name;
  std::string category;  // of the created events
  spool::SegmentLog* log = nullptr;
  std::function<bool()> full;
  std::function<bool()> room = [] { return true; };  // space on the disk of the log: DiskReserve::room()
  bool far = false;
  bool copied = false;                                                               // may have a second copy
  std::function<bool(ByteView topic)> parked_full = [](ByteView) { return false; };  // see IntakeRoute
};

struct TapCounters {
  uint64_t events = 0;   // durable
  uint64_t refused = 0;  // spool full or disk failed: nothing stored
  uint64_t shed = 0;     // part of tap_refused
  uint64_t passed_on = 0;

  using Self = TapCounters;
  static constexpr Metric<Self> kMetrics[] = {
      {&Self::events, "tapped", {"tap_events_total", "MQTT messages stored as events, counted for each route."}},
      {&Self::refused,
       "tap_refused",
       {"tap_refused_total", "MQTT messages refused because a spool was full or the disk failed."}},
      {&Self::shed, "tap_shed", {"tap_shed_total", "QoS 0 messages refused because the disk was too slow."}},
      PH_METRIC(passed_on, {"tap_passed_on_total", "Events published under a topic that another route stored again."}),
  };
};
static_assert(all_declared<TapCounters>());

class Tap {
 public:
  static constexpr size_t kMessageMax = limits::kFrameMax - 64 * 1024;  // with topic and properties
  // replaces `routes` by the indexes of those that take the topic; thread-safe
  using Match = std::function<void(std::string_view topic, std::vector<size_t>& routes)>;
  /// `seen` is needed only for pass_on(). Without `filters`, the routes take all messages unchanged.
  Tap(NodeId self, std::vector<TapRoute> routes, Match match, port::Loop& loop, commit::Committer& committer,
      SeenEvents* seen = nullptr, EntryFilters* filters = nullptr);
  ~Tap();

  bool matches(std::string_view topic) const { return !match(topic).empty(); }
  /// See port::MessageTap.
  void take_run(const port::MessageRun& run, port::MessageTap::Progress progress);
  /// Returns the block that a route would store for a retained message now, without an identity; nullopt if the route
  /// does not take the topic, or if its filters drop the message.
  std::optional<event::Block> block_of(size_t route, const port::Message& message) const;

  /// An event of `route` is published under `topic` on this node. All other routes that match the topic and do not have
  /// the event store it. `block` is the event as a message with its own topic. Returns false, without calling `done`,
  /// if there is none. Otherwise `done` runs when the event is durable in their spools, or with an error; nothing was
  /// stored then, so retry.
  bool pass_on(event::Block block, const std::string& topic, const std::string& route,
               std::move_only_function<void(Result<>)> done);
  /// Waits for the state that take_run() wrote under a far_key: varint number of routes, each: sized name, varint
  /// sequence. Ignores routes that no longer exist, and sequences that a log never had.
  void resume_far(const std::string& waits_for, port::Task done);

  /// These records of a route are durable at the end of the path.
  void far_reached(const std::string& route, link::Range records);
  /// Gives messages that are retained or expire a publish time. `clock` must outlive this object.
  void use_clock(const ElapsedClock& clock) { clock_ = &clock; }
  const TapCounters& counters() const { return counters_; }
  /// Runs when a retained message has reached the end of its paths. Only then does the broker here store the value.
  std::function<void(Age)> on_far_value = [](Age) {};

  /// A publish that waits for its routes.
  struct Waiting : std::enable_shared_from_this<Waiting> {
    std::move_only_function<void(Result<>)> done;
    size_t parts = 0;
    Result<> outcome;
    std::optional<Instant> retained_at;  // when a retained message was taken
    std::shared_ptr<Waiting> next;       // of the same publisher; this one is a part of it
    /// Returns the earliest `retained_at` of the publishes that have ended.
    std::optional<Instant> part_done(const Result<>& part);
  };
  /// By route and sequence: the publishes that wait for the end of the path.
  using FarWaits = std::map<std::string, std::multimap<uint64_t, std::shared_ptr<Waiting>>>;

  /// Returns true while messages are being written. Their publishers get no answer if the tap is destroyed.
  bool writing() const { return writing_ > 0; }
  /// Passes the waiting publishes on to the next tap, before this one is destroyed.
  FarWaits release_far() { return std::exchange(far_, {}); }
  /// Continues to wait for publishes of an earlier tap. Publishes of a route that no longer exists, or no longer has
  /// ack = "far", are answered at once.
  void continue_far(FarWaits waits);

 private:
  struct Part;
  /// The result is valid until the next call.
  const std::vector<size_t>& match(std::string_view topic) const;
  Result<> admit(const port::MessageRun& run, size_t row, std::span<const size_t> matching, size_t part_bytes);
  void append(const port::MessageRun& run, size_t row, std::span<const size_t> matching, Part& to);
  void commit(Part part, const std::shared_ptr<port::MessageTap::Progress>& progress);
  void describe(const port::MessageRun::Row& row, const port::MessageRun::Texts& texts, event::Block& block) const;
  /// Makes the message what the route stores. Returns false if the route drops it.
  bool filter(size_t route, event::Block& message, EntryFilters::Dropped& dropped) const;
  void forget_far(const std::string& route, uint64_t sequence, const std::shared_ptr<Waiting>& waiting,
                  const Result<>& why);
  bool is_far(const std::string& route, uint64_t sequence) const;

  NodeId self_;
  // random per process: event ids are (self, ingress, number), assigned before the event is copied to routes
  StreamId ingress_;
  uint64_t next_number_ = 0;
  std::vector<TapRoute> routes_;
  Match match_;
  mutable std::vector<size_t> matching_;
  event::Block message_;  // of append(); its strings keep their capacity
  SliceWriter records_;
  port::Loop& loop_;
  commit::Committer& committer_;
  SeenEvents* seen_;
  EntryFilters* filters_;
  const ElapsedClock* clock_ = nullptr;
  FarWaits far_;
  std::map<std::string, link::RangeSet> far_done_;  // by route: the records of far_reached()
  size_t writing_ = 0;                              // requests to the committer
  size_t waiting_bytes_ = 0;                        // of their messages
  TapCounters counters_;
  std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
};

}  // namespace ph::relay
