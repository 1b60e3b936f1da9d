// OrderCheck: each consumer of a deployment gets the lines of one log in their order. Only the first copy of a line
// counts, and two machines cannot tell whose copy that is. A line may arrive after newer ones in these cases of
// docs/guarantees.md, "Order":
//
//   lost       the accident has taken it from a disk, or has cost its agent the positions in its files
//   stranded   it waited at, or for, a failed node of a group (deployment_stranded.h)
//   unnoticed  the notification of its source file may be lost, and a newer file followed before the next rescan
//   dropped    a queue on one of its paths drops events, so another path can bring it later
//   strict     a node on its path has `dedup = "strict"`
#pragma once

#include <map>
#include <optional>
#include <string>

#include "sim/deployment_stage.h"
#include "sim/deployment_stranded.h"

namespace ph::sim {

class OrderCheck {
 public:
  /// Watches the nodes of the stage from now on.
  explicit OrderCheck(Stage& stage) : stage_(stage), stranded_(stage, kEventMark) {}

  /// Returns a complaint of the first late line without an excuse. `arrived`: the bytes of one consumer.
  std::optional<std::string> check(ByteView arrived, size_t destination);
  void count(std::map<std::string, uint64_t>& totals) const;

 private:
  /// Returns null if there is none.
  const char* excuse_of(size_t event, size_t newer, size_t destination) const;

  const Stage& stage_;
  StrandedMessages stranded_;
  std::map<std::string, uint64_t> lines_;  // by their fate
};

}  // namespace ph::sim
