#include "core/members/roster.h"

#include <fmt/core.h>

#include <algorithm>
#include <charconv>

#include "base/ids.h"
#include "base/mask.h"
#include "base/printable.h"

namespace ph::members {
namespace {

constexpr size_t kNameMax = 64;
constexpr size_t kHostMax = 253;

bool consists_of(ByteView text, ByteView punctuation, size_t size_max) {
  return text.size() <= size_max && std::ranges::all_of(text, [&](char c) {
           return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || punctuation.contains(c);
         });
}

bool valid_name(ByteView name) {
  return !name.empty() && consists_of(name, "._-", kNameMax);
}

bool valid_host(ByteView host) {
  return consists_of(host, "._-:%", kHostMax);
}

bool valid_member(const Member& m) {
  return valid_name(m.name) && valid_host(m.address.host) && m.role <= Role::replicant &&
         m.state <= MemberState::removing && m.node_id.size() == (m.state == MemberState::listed ? 0 : sizeof(NodeId));
}

bool valid_invitation(const Invitation& i) {
  return !i.name.empty() && consists_of(i.name, "._-*", kNameMax) && i.role <= Role::replicant;
}

void remember_host(Roster& roster, const Member& former) {
  std::erase(roster.former_hosts, former.address.host);
  if (roster.former_hosts.size() >= kFormerHostsMax) roster.former_hosts.erase(roster.former_hosts.begin());
  roster.former_hosts.push_back(former.address.host);
}

void keep_out(Roster& roster, const std::string& name) {
  std::erase_if(roster.invitations, [&](const Invitation& i) { return i.name == name; });
  if (roster.was_removed(name)) return;
  if (roster.removed.size() >= kRemovedMax) {
    const auto harmless = std::ranges::find_if(roster.removed, [&](const std::string& old) {
      return std::ranges::none_of(roster.invitations, [&](const Invitation& i) { return mask_matches(i.name, old); });
    });
    roster.removed.erase(harmless == roster.removed.end() ? roster.removed.begin() : harmless);
  }
  roster.removed.push_back(name);
}

Result<> check_invited(const Roster& roster, const Candidate& candidate, WallTime now) {
  const Member& m = candidate.member;
  const bool removed = roster.was_removed(m.name);
  const auto admits = [&](const Invitation& i) {
    return i.role == m.role && !i.expired(now) && (removed ? i.name == m.name : mask_matches(i.name, m.name));
  };
  if (std::ranges::any_of(roster.invitations, admits) || (candidate.seed && m.role == Role::core && !removed))
    return {};
  return fail(errors::refused, "node " + m.name + (removed ? " was removed" : " is not invited") +
                                   "; run `posthouse cluster invite " + m.name + " --role " +
                                   std::string(name_of(m.role)) + "` on a member");
}

}  // namespace

const Member* Roster::find(ByteView name) const {
  const auto found = std::ranges::find(members, name, &Member::name);
  return found == members.end() ? nullptr : &*found;
}

Member* Roster::find(ByteView name) {
  const auto found = std::ranges::find(members, name, &Member::name);
  return found == members.end() ? nullptr : &*found;
}

bool Roster::was_removed(ByteView name) const {
  return std::ranges::find(removed, name) != removed.end();
}

bool Roster::newer_than(const Roster& other) const {
  return id == other.id && std::tie(generation, version) > std::tie(other.generation, other.version);
}

bool Roster::valid() const {
  return consists_of(id, "", kNameMax) && members.size() <= kMembersMax && invitations.size() <= kInvitationsMax &&
         former_hosts.size() <= kFormerHostsMax && std::ranges::all_of(former_hosts, valid_host) &&
         removed.size() <= kRemovedMax && std::ranges::all_of(removed, valid_name) &&
         std::ranges::all_of(invitations, valid_invitation) && losses.size() <= kLossesMax &&
         std::ranges::all_of(losses, valid_name, &Loss::node) &&
         std::ranges::all_of(members, [this](const Member& m) { return valid_member(m) && find(m.name) == &m; });
}

std::string_view name_of(Role role) {
  return role == Role::core ? "core" : "replicant";
}

std::string_view name_of(MemberState state) {
  constexpr std::string_view kNames[] = {"listed", "admitted", "learner", "active", "removing"};
  return kNames[static_cast<size_t>(state)];
}

uint32_t etcd_minor_of(ByteView version) {
  uint32_t minor = 0;
  if (version.starts_with("3.")) std::from_chars(version.data() + 2, version.data() + version.size(), minor);
  return minor;
}

Result<> check_etcd_version(const Roster& roster, const std::string& node, const std::string& version) {
  const uint32_t own = etcd_minor_of(version), agreed = roster.etcd_minor;
  // Versions 3.5.1 to 3.5.19 store the promotion of a learner only in the store that 3.6 no longer reads, and pass
  // that state to later members (etcd-io/etcd#19557, #20793). Each core but the founder has been a learner.
  const bool forgets_voters = own >= 6 && agreed < 6;
  if (own == 0 || agreed == 0 || (own >= agreed && own <= agreed + 1 && !forgets_voters)) return {};
  const char* const why = own < agreed     ? "an older etcd cannot be a member"
                          : forgets_voters ? "3.6 and later can take the voters of an older etcd for learners"
                                           : "etcd skips no minor version";
  return fail(errors::refused, fmt::format("node {} has etcd {}, the cluster has etcd 3.{}, and {}; install etcd 3.{} "
                                           "on that node, or join it as a replicant",
                                           printable(node), printable(version), agreed, why, agreed));
}

Roster founded(std::string id, Member founder, const std::vector<Member>& listed) {
  Roster out{std::move(id), 1, 1, founder.address.etcd_port == 0, listed};
  founder.state = MemberState::active;
  founder.ticket = out.external_etcd ? 0 : out.version;
  out.members.insert(out.members.begin(), std::move(founder));
  return out;
}

Result<> recover(Roster& roster, const std::string& survivor) {
  Member* const self = roster.find(survivor);
  if (!self || self->role != Role::core) return fail(errors::refused, "node " + survivor + " is no core of a cluster");
  ++roster.generation;
  roster.etcd_minor = 0;  // the survivor founds a new etcd
  ++roster.version;
  self->state = MemberState::active;
  self->ticket = roster.external_etcd ? 0 : roster.version;
  std::erase(roster.removed, survivor);
  const auto lost = [&](const Member& m) {
    return m.role == Role::core && m.state != MemberState::listed && m.name != survivor;
  };
  for (const Member& m : roster.members) {
    if (!lost(m)) continue;
    keep_out(roster, m.name);
    remember_host(roster, m);
  }
  std::erase_if(roster.members, lost);
  return {};
}

void readmit(const Roster& roster, Member& core) {
  core.state = MemberState::admitted;
  core.ticket = roster.version + 1;
}

Result<> admit(Roster& roster, const Candidate& candidate, WallTime now) {
  Member fresh = candidate.member;
  fresh.state = MemberState::active;
  fresh.ticket = 0;
  const auto refuse = [&](const std::string& why) {
    return fail(errors::refused, "node " + printable(fresh.name) + why);
  };
  if (!valid_member(fresh) || fresh.address.port == 0) return refuse(" has an invalid name, id or address");
  const bool runs_etcd = fresh.role == Role::core && !roster.external_etcd;
  if (runs_etcd != (fresh.address.etcd_port != 0)) return refuse(" and the cluster differ in cluster.store.endpoints");
  Member* const known = roster.find(fresh.name);
  if (known && known->state == MemberState::removing) return refuse(" is being removed");
  if (known && known->role != fresh.role) return refuse(" is a member with another role; remove it first");
  if (known && known->node_id == fresh.node_id) {
    known->address = fresh.address;
    if (!runs_etcd || candidate.lost_ticket != known->ticket) return {};
    PH_TRY(check_etcd_version(roster, fresh.name, candidate.etcd_version));
    readmit(roster, *known);
    return {};
  }
  if (!known) PH_TRY(check_invited(roster, candidate, now));
  if (!known && roster.members.size() >= kMembersMax) return refuse(" would exceed the maximum of 64 nodes");
  if (known && known->state != MemberState::listed && candidate.name_in_use)
    return refuse(" is connected with another data_dir");
  if (const auto twin = std::ranges::find(roster.members, fresh.node_id, &Member::node_id);
      twin != roster.members.end())
    return refuse(" has the node id of node " + twin->name + ": a data_dir was copied");
  if (candidate.tables_collide)
    return refuse(
        " and the cluster both have users, rules, bans or API keys; `posthouse cluster join --discard` "
        "deletes those of the node");
  if (runs_etcd) PH_TRY(check_etcd_version(roster, fresh.name, candidate.etcd_version));
  if (runs_etcd) readmit(roster, fresh);
  std::erase(roster.removed, fresh.name);
  // The invitation of a replicant remains, so that the replicant can return after its expiry.
  if (fresh.role == Role::core)
    std::erase_if(roster.invitations, [&](const Invitation& i) { return i.name == fresh.name; });
  (known ? *known : roster.members.emplace_back()) = std::move(fresh);
  return {};
}

Result<> invite(Roster& roster, Invitation invitation) {
  if (!valid_invitation(invitation))
    return fail(errors::invalid, "a name has 1 to 64 letters, digits, '.', '_', '-' or '*'");
  if (invitation.name.find_first_not_of('*') == std::string::npos)
    return fail(errors::invalid, "this pattern would admit each gateway with a certificate of the authority");
  std::erase_if(roster.invitations, [&](const Invitation& i) { return i.name == invitation.name; });
  if (roster.invitations.size() >= kInvitationsMax)
    return fail(errors::refused, "the cluster has its maximum of invitations; revoke some, or use a pattern");
  roster.invitations.push_back(std::move(invitation));
  return {};
}

Result<> revoke(Roster& roster, const std::string& name) {
  if (std::erase_if(roster.invitations, [&](const Invitation& i) { return i.name == name; }) != 0) return {};
  return fail(errors::unknown, "there is no invitation for " + printable(name));
}

void add_loss(Roster& roster, Loss loss) {
  if (roster.losses.size() >= kLossesMax) roster.losses.erase(roster.losses.begin());
  roster.losses.push_back(std::move(loss));
}

Result<> remove(Roster& roster, const std::string& name, Removal removal, const IsUp& up) {
  Member* const member = roster.find(name);
  if (!member && roster.was_removed(name)) return {};
  if (!member) return fail(errors::unknown, "node " + printable(name) + " is no member");
  if (member->votes()) {
    const auto remains = [&](const Member& m) { return m.votes() && m.name != name; };
    const auto voters = std::ranges::count_if(roster.members, remains);
    const auto present =
        std::ranges::count_if(roster.members, [&](const Member& m) { return remains(m) && up(m.name); });
    if (voters == 0) return fail(errors::refused, "node " + name + " is the last core; remove the other nodes first");
    if (!roster.external_etcd && 2 * present <= voters)
      return fail(errors::refused, "without node " + name + " the cluster has no quorum; remove absent cores first");
  }
  if (removal == Removal::stays_out) keep_out(roster, name);
  remember_host(roster, *member);
  if (member->in_etcd())
    member->state = MemberState::removing;
  else
    std::erase_if(roster.members, [&](const Member& m) { return m.name == name; });
  return {};
}

}  // namespace ph::members
