// StrandedMessages: the messages, or lines, that may arrive after newer ones of their publisher or log.
//
// If one of several addresses fails, its sender continues with another one. The newer messages then overtake those
// that wait on the disk of the failed node, and those that were in flight to it, which the sender resends. A node has
// failed while it is down, or cut off from its senders or its targets. One that only waits for a target has not.
// A node that is cut off from its servers counts only after a failover in its group.
// A sender and its clone end each other's connections, so for them each address fails again and again.
// With a single address, nothing can overtake, unless messages are resent after a disk was lost or copied.
#pragma once

#include <map>
#include <set>
#include <vector>

#include "sim/deployment_stage.h"

namespace ph::sim {

class StrandedMessages {
 public:
  /// Watches the nodes of the stage from now on, for the events with this mark.
  explicit StrandedMessages(Stage& stage, std::string_view mark = kMessageMark);

  void add(const EventCopies& messages);
  /// Returns whether the message was stranded before that time.
  bool before(size_t message, Instant time) const { return since_.contains(message) && since_.at(message) <= time; }

 private:
  struct Receiver {
    size_t host = 0;
    std::vector<size_t> senders;  // hosts
    uint64_t starts = 0;
    bool failed = false;
    std::map<size_t, uint64_t> unanswered;  // batches, by sender
  };
  void watch();
  bool has_failed(const Receiver& receiver) const;
  bool lacks_servers(const Receiver& receiver) const;
  void add_in_flight(Receiver& receiver, size_t sender);

  Stage& stage_;
  const std::string_view mark_;
  std::vector<Receiver> receivers_;  // those that share an upstream with others
  std::set<size_t> failed_over_;     // groups
  std::map<size_t, Instant> since_;  // by message
};

}  // namespace ph::sim
