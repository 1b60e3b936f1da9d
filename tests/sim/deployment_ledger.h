// DeliveryLedger: the events that the producers of a test have made, and those that its consumers have. It reads no
// counter of the product. Each event carries its number as text, which every format passes unchanged.
#pragma once

#include <array>
#include <compare>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "base/bytes.h"
#include "base/ids.h"
#include "sim/deployment_plan.h"

namespace ph::sim {

/// The reasons for which an acknowledged event may be absent. deployment_excuses.h grants them.
enum class Excuse : uint8_t { filter, queue_policy, origin_disk, relay_disk, destination_disk, no_route };
inline constexpr std::array kExcuseNames{"filter",     "queue_policy",     "origin_disk",
                                         "relay_disk", "destination_disk", "no_route"};

/// The text before the number of an event. The messages of the shared topics have a ledger and a mark of their own.
inline constexpr std::string_view kEventMark = "event#";
inline constexpr std::string_view kMessageMark = "message#";

/// The number of copies of each event, by its number.
using EventCopies = std::map<size_t, uint64_t>;
EventCopies find_events(ByteView bytes, std::string_view mark = kEventMark);
/// Returns the number of each copy.
std::vector<size_t> events_in_order(ByteView bytes, std::string_view mark = kEventMark);

struct LedgerEvent {
  size_t host = 0;
  InputKind input = InputKind::spool;
  size_t life = 0;  // see DeliveryLedger::begin_life()
  Instant at{};
  bool noise = false;
  bool acknowledged = false;
  std::map<size_t, std::set<Excuse>> excuses;  // by destination
  std::set<size_t> lost_at_relay{};            // destinations for which its origin has to send it again
  bool log_gone = false;
  std::string log{};          // of a line in a file: the name of its log on that host
  bool on_lost_disk = false;  // at the accident
  bool forgotten = false;     // its origin has returned to a snapshot from before it
};

struct Flow {
  size_t destination = 0;  // in Deployment::destinations
  NodeId origin;           // zero if its node has never run
  std::string category;
  auto operator<=>(const Flow&) const = default;
};

/// produced = arrived + the sum of `excused` + unconfirmed + lost.
struct FlowCounts {
  uint64_t produced = 0;
  uint64_t acknowledged = 0;
  uint64_t arrived = 0;                // distinct events that the destination has now
  uint64_t arrived_again = 0;          // their further copies
  std::map<Excuse, uint64_t> excused;  // absent, by their first excuse
  uint64_t unconfirmed = 0;            // absent, without an excuse or an acknowledgement
  uint64_t lost = 0;                   // absent, acknowledged, without an excuse; before the end also those on the way
  /// Bounds the events that the origin may have taken besides `produced`: those that their producer has sent again,
  /// and lines that were in its source files after an accident.
  uint64_t offered_again = 0;
};

class DeliveryLedger {
 public:
  /// Returns all bytes that the consumers of a destination have.
  using Read = std::function<std::string(size_t destination)>;
  DeliveryLedger(const Deployment& plan, Read read, std::string_view mark = kEventMark);

  /// Returns the number of a new event.
  size_t produce(size_t host, InputKind input, Instant now, bool noise);
  std::string text(size_t event) const;
  void acknowledge(size_t event) { events_[event].acknowledged = true; }
  void offer_again(size_t host, InputKind input, uint64_t events) {
    lives_[life_[host]].offered_again[input] += events;
  }
  /// Credits the event to the present node of its host, which may be another one than at produce().
  void move_to_present_life(size_t event) { events_[event].life = life_[events_[event].host]; }
  void excuse(size_t event, size_t destination, Excuse why) { events_[event].excuses[destination].insert(why); }
  void lose_at_relay(size_t event, size_t destination) { events_[event].lost_at_relay.insert(destination); }
  void set_log(size_t event, std::string log) { events_[event].log = std::move(log); }
  void lose_with_disk(size_t event) { events_[event].on_lost_disk = true; }
  void forget(size_t event) { events_[event].forgotten = true; }
  void lose_log(size_t event) { events_[event].log_gone = true; }
  /// Adds the further events of a run that had the same ones so far.
  void continue_with(const DeliveryLedger& later) { events_ = later.events_; }
  /// Records that the host has another disk. The next start tells its node id.
  void begin_life(size_t host);
  void set_node_id(size_t host, NodeId id) { lives_[life_[host]].id = id; }

  size_t ids() const { return event_of_id_.size(); }
  const std::vector<LedgerEvent>& events() const { return events_; }
  NodeId origin_of(const LedgerEvent& event) const { return lives_[event.life].id; }
  EventCopies arrived_at(size_t destination) const { return find_events(read_(destination), mark_); }
  std::map<Flow, FlowCounts> counts() const;
  /// Returns the acknowledged events that a destination lacks without an excuse.
  std::vector<size_t> lost_at(size_t destination) const;
  /// Returns a line for each destination, host and input with lost events.
  std::vector<std::string> losses() const;
  /// Returns a line for each event that has arrived but should not have: unknown, filtered, unmasked or repeated.
  std::vector<std::string> surplus() const;
  /// Returns a line for each id that the envelopes of two different events have had, now or at an earlier call.
  std::vector<std::string> clashing_ids();

 private:
  struct Life {
    size_t host = 0;
    NodeId id;
    std::map<InputKind, uint64_t> offered_again;
  };
  bool promises_once(const LedgerEvent& event, size_t destination) const;
  std::string label(size_t destination) const;

  const Deployment& plan_;
  Read read_;
  const std::string_view mark_;
  std::vector<LedgerEvent> events_;
  std::map<std::string, size_t> event_of_id_;
  std::vector<Life> lives_;
  std::vector<size_t> life_;                    // by host
  std::vector<std::set<size_t>> destinations_;  // by host
};

}  // namespace ph::sim
