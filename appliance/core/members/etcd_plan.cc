#include "core/members/etcd_plan.h"

#include <algorithm>
#include <charconv>

namespace ph::members {
namespace {

using Kind = EtcdStep::Kind;

template <class List>
auto* with_ticket(List& list, uint64_t ticket) {
  const auto found = std::ranges::find_if(list, [&](const auto& each) { return each.ticket == ticket; });
  return found == list.end() ? nullptr : &*found;
}

std::optional<EtcdStep> next_removal(const Roster& roster, const std::vector<EtcdPeer>& peers, uint64_t leader,
                                     const IsUp& up) {
  for (const EtcdPeer& p : peers) {
    const Member* const m = with_ticket(roster.members, p.ticket);
    if (p.ticket == 0 || p.ticket > roster.version || (m && m->state != MemberState::removing)) continue;
    if (p.ticket != leader) return EtcdStep{Kind::remove, p.ticket, p.id};
    for (const Member& heir : roster.members)
      if (const EtcdPeer* to = with_ticket(peers, heir.ticket); to && heir.votes() && up(heir.name))
        return EtcdStep{Kind::transfer_leadership, to->ticket, to->id};
  }
  return std::nullopt;
}

}  // namespace

std::optional<EtcdStep> next_step(const Roster& roster, const std::vector<EtcdPeer>& peers, uint64_t leader,
                                  const IsUp& up) {
  if (auto removal = next_removal(roster, peers, leader, up)) return removal;
  const Member* waiting = nullptr;
  for (const Member& m : roster.members) {
    if (m.ticket == 0 || with_ticket(peers, m.ticket)) continue;
    if (m.in_etcd()) return EtcdStep{m.state == MemberState::removing ? Kind::erase : Kind::readmit, m.ticket};
    if (up(m.name) && (!waiting || m.ticket < waiting->ticket)) waiting = &m;
  }
  for (const EtcdPeer& p : peers) {
    const Member* const m = with_ticket(roster.members, p.ticket);
    if (p.ticket == 0 || !m || m->state >= MemberState::active) continue;
    if (!p.learner) return EtcdStep{Kind::mark_active, p.ticket};
    if (m->state == MemberState::admitted) return EtcdStep{Kind::mark_learner, p.ticket};
    if (up(m->name)) return EtcdStep{Kind::promote, p.ticket, p.id};
    if (waiting) return EtcdStep{Kind::readmit, p.ticket};  // etcd permits only one learner
  }
  if (waiting) return EtcdStep{Kind::add_learner, waiting->ticket};
  return std::nullopt;
}

void apply_step(Roster& roster, const EtcdStep& step) {
  Member* const m = with_ticket(roster.members, step.ticket);
  if (!m || (m->state == MemberState::removing) != (step.kind == Kind::erase)) return;
  if (step.kind == Kind::mark_learner) m->state = std::max(m->state, MemberState::learner);
  if (step.kind == Kind::mark_active) m->state = MemberState::active;
  if (step.kind == Kind::readmit) readmit(roster, *m);
  if (step.kind == Kind::erase)
    std::erase_if(roster.members, [&](const Member& each) { return each.ticket == step.ticket; });
}

std::string etcd_name(uint64_t ticket) {
  return "core" + std::to_string(ticket);
}

// etcd requires the form HOST:PORT, and uses it as the name of a file in its working directory.
std::string etcd_socket(uint64_t ticket) {
  return etcd_name(ticket) + ":0";
}

std::string etcd_url(uint64_t ticket) {
  return "unix://" + etcd_socket(ticket);
}

uint64_t ticket_of(ByteView url) {
  const ByteView digits = url.substr(std::min(url.find_first_of("123456789"), url.size()));
  uint64_t ticket = 0;
  std::from_chars(digits.data(), digits.data() + digits.size(), ticket);
  return url == etcd_url(ticket) ? ticket : 0;
}

}  // namespace ph::members
