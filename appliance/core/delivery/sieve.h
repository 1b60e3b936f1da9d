// Sieve: divides a request that a server has refused, until each event is accepted or refused alone. Pure.
//
// A long run of bad events needs more than one request for each of them, and good events must not wait for that. The
// sieve therefore has three phases:
//   ordered  The parts are sent in the order of their events. The phase ends after many refusals without an acceptance.
//   edge     The last part is sent first, which finds the good events behind the run. It ends at the last bad event.
//   rest     The large parts are sent first, and the neighbours of accepted ones.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "base/time.h"
#include "core/delivery/request.h"

namespace ph::post {

class Sieve {
 public:
  enum class Phase : uint8_t { ordered, edge, rest };
  /// The ordered phase ends after kOrderedRefusalsMax refusals in a row, or after kOrderedTimeMax.
  static constexpr unsigned kOrderedRefusalsMax = 512;
  static constexpr Duration kOrderedTimeMax = 3s;

  /// The server has refused `request`. It is the present part: call refused() or park() next.
  Sieve(Request request, Phase phase, Instant now);

  /// Makes the next part the present one, and returns it. Requires !empty().
  Request take();
  void accepted(Instant now);
  /// Divides the present part. A single event leaves the sieve. `content`: the reason was not the size.
  void refused(bool content, Instant now);
  /// Keeps the present part, a refused event, and sends it again after all other parts.
  void park(Instant now);
  /// Removes events of the present part that have their outcome, by their ascending places in it.
  void remove(std::vector<uint64_t> places);
  /// Returns all parts but the present one, in the order of their events.
  std::vector<Request> rest() const;

  bool empty() const { return parts_.empty() && parked_.empty(); }
  bool only_parked() const { return parts_.empty(); }
  Phase phase() const { return phase_; }
  const Request& request() const { return request_; }

 private:
  struct Part {
    uint64_t first = 0;  // places of events in the request
    uint64_t last = 0;   // exclusive
    uint64_t size() const { return last - first; }
  };
  void divide();
  std::deque<Part> merged() const;

  Request request_;
  Phase phase_;
  std::deque<Part> parts_;  // in the order of their events until the last phase
  std::deque<Part> parked_;
  Part present_;
  bool retried_ = false;   // the present part was parked
  Part good_;              // the last accepted events
  unsigned refusals_ = 0;  // since accepted_at_
  Instant accepted_at_;
};

}  // namespace ph::post
