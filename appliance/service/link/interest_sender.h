// InterestSender: answers the INTEREST_ASK of one connection with the filters of this node (local_interest.h), and then
// sends their changes. A part of the link server's session. Event plane's loop.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "codec/link/frames.h"
#include "port/network.h"
#include "service/link/local_interest.h"

namespace ph::relay {

class InterestSender {
 public:
  /// A longer list continues in the next frame.
  static constexpr size_t kFrameBytes = 256UL * 1024;

  /// Without `local`, requests are ignored.
  InterestSender(LocalInterest* local, std::function<void(const link::Frame&)> send)
      : local_(local), send_(std::move(send)) {}

  /// Replaces the categories of the peer, so that the next INTEREST has all filters. Returns false if there are too
  /// many.
  bool take(const link::InterestAsk& ask);
  /// Sends the changes of the filters since the last INTEREST, unless the peer does not read.
  void send_changes(const link::Hello& peer, const port::Connection& connection);
  /// Returns true if changes have waited for the peer to read. Then call send_changes() again.
  bool take_due() { return std::exchange(due_, false); }

 private:
  LocalInterest* const local_;
  const std::function<void(const link::Frame&)> send_;
  std::optional<std::set<std::string>> asked_;  // categories for which the peer requested filters
  LocalInterest::Filters sent_;                 // the filters that were sent for them
  bool due_ = false;
};

}  // namespace ph::relay
