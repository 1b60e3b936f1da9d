// WillOrder: notices that the wills of a route may have arrived out of order, and asks their site for its sum.
//
// A gateway announces a will, crashes, and sends an empty list. Then it finds that its receiver has lost the
// announcement, and sends the spare copy. The receiver would keep that will, and publish it in the next outage. An old
// list that has waited at another relay would delete the present wills. Nothing shows which of two runs of a site is
// the later one, because its clock may be wrong. So each change that does not follow the previous block of the same run
// starts a comparison.
//
// Bounds: at kRoutesMax routes it forgets them all, which costs one comparison for each. Event plane's loop.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/event/block.h"
#include "core/link/retained_digest.h"

namespace ph::relay {

class WillOrder {
 public:
  static constexpr size_t kRoutesMax = 65536;

  /// Call it for each block with wills. `changes` is false for one that has only a sum.
  void note(const std::string& key, const event::Block& block, bool changes);
  /// Sends the requests that are due.
  void ask(Instant now, const std::function<void(const link::RetainedRequest&)>& send);

 private:
  struct Route {
    std::string category;
    std::vector<std::string> ways;  // the marks of recent blocks, the latest one last
    std::optional<event::EventId> previous;
    bool in_doubt = false;
    Duration pause{};  // after the last request
    Instant pause_ends = Instant::min();
  };

  std::map<std::string, Route> routes_;
};

}  // namespace ph::relay
