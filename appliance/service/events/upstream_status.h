// The addresses and the state of an upstream of any protocol, as plain values.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "base/metrics.h"
#include "core/link/sender.h"
#include "port/network.h"

namespace ph::relay {

struct UpstreamAddress {
  port::Endpoint endpoint;
  uint32_t weight = 1;
};

struct UpstreamStatus {
  std::string name;
  std::vector<link::ReceiverStatus> receivers;
  std::vector<std::string> peers;  // node name of each receiver, from its latest HELLO
  /// The last refusal in the words of each receiver; none for a link. Only for administrators (base/server_text.h).
  std::vector<std::string> answers;
  std::vector<link::AwayOwner> away_owners;
  std::vector<std::string> sites;                                 // as `peers`; empty for other protocols than link
  std::vector<std::pair<std::string, uint64_t>> looped_by_route;  // a route can have several entries
  std::vector<std::string> name_clashes;                          // of categories in the address of an HTTP server
  uint64_t unacked_events = 0;
  uint64_t unacked_bytes = 0;
  uint64_t stranded_batches = 0;  // strict
  uint64_t given_up_batches = 0;  // strict
  uint64_t renewed = 0;
  uint64_t looped = 0;
  uint64_t resent = 0;
  uint64_t letter_copy_bytes = 0;
  uint64_t letter_copies_freed = 0;

  /// Returns true if each receiver that was tried has failed, and none is ready. At the start an answer is awaited.
  bool unreachable() const {
    bool failed = false;
    for (const link::ReceiverStatus& r : receivers) {
      if (r.state == link::ReceiverState::ready || (r.connects > 0 && r.failures == 0)) return false;
      failed |= r.failures > 0;
    }
    return failed;
  }

  using Self = UpstreamStatus;
  static constexpr Metric<Self> kMetrics[] = {
      PH_METRIC(unacked_events,
                {"upstream_unacknowledged_events", "Events sent or to be sent next, and not acknowledged."}),
      PH_METRIC(unacked_bytes, {"upstream_unacknowledged_bytes", "Bytes of these events."}),
      PH_METRIC(stranded_batches,
                {"upstream_stranded_batches", "Batches that only receivers outside the configuration may publish."}),
      PH_METRIC(given_up_batches,
                {"upstream_given_up_batches_total", "Batches sent elsewhere because their receiver was given up."}),
      PH_METRIC(renewed, {"upstream_streams_renewed_total",
                          "Streams with a new id, because a receiver had more of their events than this node."}),
      PH_METRIC(looped, {"upstream_looped_events_total", "Events not sent because a receiver has had them."}),
      PH_METRIC(resent, {"upstream_resent_events_total",
                         "Events sent again, because a receiver lost them before the end of their path."}),
      PH_METRIC(letter_copy_bytes,
                {"upstream_letter_copy_bytes", "Size of the copies of events that are dead letters at a receiver."}),
      PH_METRIC(letter_copies_freed, {"upstream_letter_copies_freed_total",
                                      "Batches of these copies that were given up for lack of space."}),
  };
};
static_assert(all_declared<UpstreamStatus>(offsetof(UpstreamStatus, unacked_events)));

}  // namespace ph::relay
