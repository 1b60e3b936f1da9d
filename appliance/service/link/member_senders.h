// MemberSenders: the names of the senders that are connected to each member of a cluster, so that each can publish
// their states (docs/link_states.md). Event plane's loop; destroy it after the loop has stopped.
//
// A request has the hash of the last answer, and an empty answer means that nothing has changed.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "port/peers.h"

namespace ph::relay {

class MemberSenders {
 public:
  static constexpr Duration kCallTimeout = 5s;

  /// `own` has the sorted names at this node, and must outlive the object.
  MemberSenders(port::Peers& cluster, const std::vector<std::string>& own) : cluster_(cluster), own_(own) {}

  /// Returns true if this node has the lowest name among the members that are up, receive links, and know this service.
  bool leads() const;
  /// Asks the other members for their senders. Call it once a second. `receives`: this node accepts links.
  void pull(bool receives);
  /// Returns true if the sender is connected to another member that is up.
  bool contains(const std::string& name) const;

 private:
  struct Member {
    std::vector<std::string> senders;  // sorted
    uint64_t hash = 0;
    bool asked = false;  // a call is open
    bool serves = true;  // false: it receives no links
  };
  std::string answer_to(ByteView request) const;
  void take(const std::string& node, const Result<std::string>& answer);

  port::Peers& cluster_;
  const std::vector<std::string>& own_;
  std::map<std::string, Member> members_;  // those that are up
  bool receives_ = false;
};

}  // namespace ph::relay
