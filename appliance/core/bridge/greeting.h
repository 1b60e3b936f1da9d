// Greeting: the packets with which each connection of a bridge begins: its state message, UNSUBSCRIBE and SUBSCRIBE.
// Pure.
//
// One packet is in flight at a time, with at most kFiltersMax filters. Filters whose packet fails are sent alone from
// then on. A single filter or state message that ends the connection again and again is postponed, so that it does not
// stop the bridge.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "base/time.h"
#include "codec/mqtt/packet.h"

namespace ph::bridge {

class Greeting {
 public:
  static constexpr size_t kFiltersMax = 8;  // the limit of AWS IoT

  enum class Kind : uint8_t { state, unsubscribe, subscribe };
  struct Step {
    Kind kind = Kind::subscribe;
    std::string text;  // topic or filter
    uint8_t qos = 1;
  };

  void add(Step step) { entries_.push_back({.step = std::move(step)}); }
  /// A connection begins: all steps are due again.
  void begin();
  /// Returns the steps of the next packet, which have one kind; empty if none is due, or if a packet is in flight.
  std::vector<Step> take(Instant now);
  /// Returns the steps that the answer has completed. `reasons`: one for each step; missing ones mean success.
  std::vector<Step> answered(Kind kind, const std::vector<mqtt::ReasonCode>& reasons);
  /// The connection has ended. `certain`: a packet in flight is the only possible cause, apart from the network.
  void lost(bool certain, Instant now);

  bool in_flight() const { return sent_at_ != Instant::max(); }
  /// Returns the time at which the packet in flight was sent; Instant::max() if there is none.
  Instant sent_at() const { return sent_at_; }
  /// Returns the time at which a postponed step is due; Instant::max() if there is none.
  Instant due() const;
  /// Returns true if messages must wait, so that the cause of the next lost connection is certain.
  bool holds_messages() const { return careful_ && in_flight(); }
  /// Returns the steps that have failed, with their reasons; empty if there are none.
  std::string trouble() const;

 private:
  enum class State : uint8_t { due, sent, done };
  struct Entry {
    Step step;
    State state = State::due;
    bool alone = false;
    unsigned losses = 0;
    Instant not_before{};
    std::string fault{};
  };

  std::vector<Entry> entries_;
  Instant sent_at_ = Instant::max();
  bool careful_ = false;
};

}  // namespace ph::bridge
