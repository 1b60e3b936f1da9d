// The steps that make the members of etcd follow the roster. The core whose member leads etcd executes one step, then
// reads both lists again, so another leader can continue after any step. Pure.
#pragma once

#include <optional>

#include "core/members/roster.h"

namespace ph::members {

struct EtcdPeer {
  std::string id;       // decimal
  uint64_t ticket = 0;  // 0: an operator has added it; no step changes it
  bool learner = false;
};

struct EtcdStep {
  enum class Kind : uint8_t {
    // Changes of etcd:
    add_learner,
    promote,
    remove,
    transfer_leadership,
    // Changes of the roster, see apply_step():
    mark_learner,
    mark_active,
    readmit,
    erase,
  };
  Kind kind{};
  uint64_t ticket = 0;
  std::string id;  // of the etcd member
  bool operator==(const EtcdStep&) const = default;
};

/// Returns the next step of the leader with the ticket `leader`. `peers` must have been read after `roster`, which may
/// be stale: no step removes a member that a later roster has admitted.
std::optional<EtcdStep> next_step(const Roster& roster, const std::vector<EtcdPeer>& peers, uint64_t leader,
                                  const IsUp& up);
/// Applies a step that changes the roster, unless a later change has made it obsolete.
void apply_step(Roster& roster, const EtcdStep& step);

/// Returns the name of the etcd member with this ticket, that of its socket, and its peer URL.
std::string etcd_name(uint64_t ticket);
std::string etcd_socket(uint64_t ticket);
std::string etcd_url(uint64_t ticket);
/// Returns 0 if the text is no result of etcd_url().
uint64_t ticket_of(ByteView url);

}  // namespace ph::members
