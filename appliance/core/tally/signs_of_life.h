// SignsOfLife: decides up to which moment a tally is current. Pure.
//
// A quiet flow sends no tally, so its last one looks the same whether the origin is idle or cut off. The reports of the
// fleet tell these apart: if a report has come, so has each tally that was due before it. Both wait for their turn at
// each node, so a report vouches only for an earlier moment, and only when it has been here for as long.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "core/tally/view.h"

namespace ph::tally {

struct Sign {
  Instant at = Instant::min();  // when the node gave it
  Duration heartbeat{};
  bool down = false;     // its link has ended since
  bool retired = false;  // by an operator
};
using SignOf = std::function<Sign(ByteView node, const std::string& name)>;

class SignsOfLife {
 public:
  static constexpr size_t kNodesMax = 131'072;  // then all begin again

  struct Node {
    std::string name;
    Sign last;
    Instant waiting = Instant::min();  // the time of the next sign to vouch,
    Instant waiting_since{};           // and of its arrival
    Instant held = Instant::min();     // the time of the last one that has waited
    Duration lag{};                    // of its longest path
    bool overdue = true;
    bool relays = false;

    Instant vouched() const { return held == Instant::min() ? held : held - lag; }
    Duration age_max() const;
  };

  explicit SignsOfLife(SignOf sign_of) : sign_of_(std::move(sign_of)) {}

  /// Sets `age_ms` and `silent`, and watches the nodes of this path from now on. Returns its origin.
  const Node& stamp(Received& received, Instant now, uint64_t now_ms);
  /// Reads the signs. Returns the beginnings of the flows that need another stamp: an origin, or "" for all.
  std::vector<std::string> update(Instant now);
  const Node* find(ByteView node) const;

 private:
  const SignOf sign_of_;
  std::map<std::string, Node, std::less<>> nodes_;
};

}  // namespace ph::tally
