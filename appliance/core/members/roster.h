// Roster: the membership table of a cluster, and the rules that change it (docs/membership.md). Pure.
//
// The whole roster is one row of the regular tables, so each rule checks and changes it in one compare-and-set. After
// an error, the caller discards the roster that it has passed.
#pragma once

#include <compare>
#include <functional>
#include <string>
#include <vector>

#include "base/result.h"
#include "base/time.h"
#include "codec/peer/fields.h"

namespace ph::members {

namespace errors {
inline constexpr ErrorCode invalid{"members.invalid"};
inline constexpr ErrorCode unknown{"members.unknown"};  // no such member or invitation
inline constexpr ErrorCode refused{"members.refused"};  // the state of the node or cluster forbids the change
inline constexpr ErrorCode timeout{"members.timeout"};
}  // namespace errors

// With these limits, a roster fits into one frame.
inline constexpr size_t kMembersMax = 64;
inline constexpr size_t kInvitationsMax = 128;
inline constexpr size_t kFormerHostsMax = 16;
inline constexpr size_t kLossesMax = 16;    // then the oldest one is dropped
inline constexpr size_t kRemovedMax = 256;  // then the oldest name that no pattern matches is dropped

enum class Role : uint8_t { core, replicant };

enum class MemberState : uint8_t {
  listed,    // was in cluster.peers at `cluster init`: it exchanges messages, but has its own tables
  admitted,  // a core that waits for its place in etcd
  learner,   // a core whose etcd member copies the log
  active,
  removing,  // a core that etcd still counts
};

struct Address {
  std::string host;        // empty: not known yet
  uint16_t port = 0;       // for metadata
  uint16_t etcd_port = 0;  // 0: the node runs no etcd member
  PH_FIELDS(host, port, etcd_port)
  bool operator==(const Address&) const = default;
};

struct Member {
  std::string name;
  std::string node_id;
  Role role = Role::core;
  MemberState state = MemberState::listed;
  Address address;
  uint64_t ticket = 0;  // names its etcd member: the version of the roster that admitted it; 0: it has none
  PH_FIELDS(name, node_id, role, state, address, ticket)
  bool operator==(const Member&) const = default;

  bool votes() const { return role == Role::core && state == MemberState::active; }
  bool in_etcd() const { return ticket != 0 && state >= MemberState::learner; }
};

struct Invitation {
  std::string name;  // '*' matches any characters
  Role role = Role::core;
  uint64_t expires_ms = 0;  // since the epoch; 0: never
  PH_FIELDS(name, role, expires_ms)
  bool operator==(const Invitation&) const = default;

  bool expired(WallTime now) const { return expires_ms != 0 && static_cast<int64_t>(expires_ms) <= to_unix_ms(now); }
};

/// The data that the cluster has given up with a node, by `cluster force-leave` or `cluster recover`. The events on the
/// node's disk are lost, too, but no other node has their number.
struct Loss {
  std::string node;
  uint64_t sessions = 0;  // durable ones without a replica on a remaining node
  uint64_t messages = 0;  // that wait for these sessions on the node of the command
  uint64_t at_ms = 0;     // since the epoch
  PH_FIELDS(node, sessions, messages, at_ms)
  bool operator==(const Loss&) const = default;
};

struct Roster {
  std::string id;           // of the cluster, random; empty: no cluster
  uint64_t generation = 0;  // increases with each recovery
  uint64_t version = 0;     // increases with each change
  bool external_etcd = false;
  std::vector<Member> members;
  std::vector<Invitation> invitations;
  std::vector<std::string> removed;       // these names need an invitation without '*'
  std::vector<std::string> former_hosts;  // of removed nodes, which must pass the firewall to notice their removal
  uint32_t etcd_minor = 0;                // N of the version 3.N that the etcd members have agreed on; 0: unknown
  std::vector<Loss> losses;
  PH_FIELDS(id, generation, version, external_etcd, members, invitations, removed, former_hosts, peer::kMayEnd,
            etcd_minor, losses)
  bool operator==(const Roster&) const = default;

  /// Return null if there is no such member.
  const Member* find(ByteView name) const;
  Member* find(ByteView name);
  bool was_removed(ByteView name) const;
  bool newer_than(const Roster& other) const;
  /// Checks a roster from a disk or a peer.
  bool valid() const;
};

/// A node that asks for admission, or a member that reports its present properties.
struct Candidate {
  Member member;             // without state and ticket
  uint64_t lost_ticket = 0;  // the node no longer has the data of this etcd member
  bool seed = false;
  bool name_in_use = false;     // a process with its name is connected
  bool tables_collide = false;  // both sides have records, and the node may not discard its own
  std::string etcd_version;     // of its program; empty: unknown
};

std::string_view name_of(Role role);
std::string_view name_of(MemberState state);

/// Returns N of the etcd version "3.N.PATCH"; 0 for any other text.
uint32_t etcd_minor_of(ByteView version);
/// Refuses a version of etcd that cannot run as a member of this cluster.
Result<> check_etcd_version(const Roster& roster, const std::string& node, const std::string& version);

/// Returns the roster of a new cluster.
Roster founded(std::string id, Member founder, const std::vector<Member>& listed);
/// Begins the next generation, in which `survivor` is the only core.
Result<> recover(Roster& roster, const std::string& survivor);

// The caller of the following functions increases the version by one if the roster has changed.

Result<> admit(Roster& roster, const Candidate& candidate, WallTime now);
/// Gives a core a new etcd member, behind the other cores that wait.
void readmit(const Roster& roster, Member& core);
Result<> invite(Roster& roster, Invitation invitation);
Result<> revoke(Roster& roster, const std::string& name);

void add_loss(Roster& roster, Loss loss);

enum class Removal : uint8_t { stays_out, may_return };
using IsUp = std::function<bool(const std::string& name)>;
/// Removes a member, or begins the removal of a core. Refuses if the remaining cores would have no quorum.
Result<> remove(Roster& roster, const std::string& name, Removal removal, const IsUp& up);

}  // namespace ph::members
