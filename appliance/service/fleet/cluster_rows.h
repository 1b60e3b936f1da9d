// ClusterRows: each node of a cluster asks the others for the rows of their registries, so each node has the whole
// fleet. Event plane's loop; destroy it after the loop has stopped.
//
// A round reads pages in the order of the names. The first round with a run of another node gets all rows. Later ones
// get the rows that have changed through the links of that node, and forgotten ones. Times travel as ages.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "core/fleet/registry.h"
#include "port/loop.h"
#include "port/peers.h"

namespace ph::fleet {

class ClusterRows {
 public:
  static constexpr Duration kInterval = 5s;
  static constexpr Duration kCallTimeout = 10s;
  static constexpr size_t kRowsInPage = 1000;

  ClusterRows(Registry& registry, port::Loop& loop, port::Peers& peers);

  /// Begins a round with each node that is up and due. Call it once a second.
  void pull();

 private:
  struct Source {
    uint64_t run = 0;    // of the last complete round
    uint64_t since = 0;  // changes of that run which this node has
    Instant due{};       // Instant::max() during a round
  };
  /// The state of the other node at the first page of a round.
  struct Begin {
    uint64_t run = 0;
    uint64_t changes = 0;
  };
  std::string page(ByteView request) const;
  void ask(const std::string& node, std::string after, Begin begin);
  void take(const std::string& node, const Result<std::string>& answer, Begin begin);

  Registry& registry_;
  port::Loop& loop_;
  port::Peers& peers_;
  const uint64_t run_;  // random, and not 0
  std::map<std::string, Source> sources_;
};

}  // namespace ph::fleet
