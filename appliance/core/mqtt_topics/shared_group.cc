#include "core/mqtt_topics/shared_group.h"

#include <algorithm>
#include <utility>

namespace ph::topics {

void SharedGroup::swap(size_t a, size_t b) {
  if (a == b) return;
  std::swap(members_[a], members_[b]);
  at_[members_[a].uid] = a;
  at_[members_[b].uid] = b;
}

void SharedGroup::set(SharedMember member, MemberState state) {
  auto [it, fresh] = at_.try_emplace(member.uid, members_.size());
  if (fresh)
    members_.push_back(member);
  else
    members_[it->second] = member;
  const size_t& place = it->second;  // follows each swap
  const auto rank = static_cast<size_t>(state);
  for (size_t better = 0; better < rank; ++better)
    if (place < ends_[better]) swap(place, --ends_[better]);
  for (size_t worse = ends_.size(); worse-- > rank;)
    if (place >= ends_[worse]) swap(place, ends_[worse]++);
}

void SharedGroup::remove(uint64_t uid) {
  auto it = at_.find(uid);
  if (it == at_.end()) return;
  set(members_[it->second], MemberState::stalled_in_memory);
  swap(it->second, members_.size() - 1);
  members_.pop_back();
  at_.erase(uid);
}

const SharedMember* SharedGroup::find(uint64_t uid) const {
  auto it = at_.find(uid);
  return it == at_.end() ? nullptr : &members_[it->second];
}

/// Returns the candidate with the highest mix of both hashes. When members change, only their own topics move.
const SharedMember& SharedGroup::by_hash(ByteView of, size_t candidates) const {
  const uint64_t wanted = std::hash<ByteView>{}(of);
  const auto weight = [wanted](const SharedMember& m) { return Random(wanted ^ m.uid).next(); };
  return *std::max_element(members_.begin(), members_.begin() + static_cast<std::ptrdiff_t>(candidates),
                           [&](const SharedMember& a, const SharedMember& b) { return weight(a) < weight(b); });
}

const SharedMember& SharedGroup::by_turn(size_t candidates) {
  return members_[turn_++ % candidates];
}

size_t SharedGroup::count_candidates(SharedStrategy strategy) const {
  if (!has_affinity(strategy) && up_to(MemberState::ready) > 0) return up_to(MemberState::ready);
  for (const MemberState state : {MemberState::busy, MemberState::stalled, MemberState::offline})
    if (up_to(state) > 0) return up_to(state);
  return members_.size();
}

Demand SharedGroup::demand(SharedStrategy strategy) const {
  if (online() == 0) return Demand::none;
  return count_candidates(strategy) == up_to(MemberState::ready) ? Demand::now : Demand::later;
}

const SharedMember* SharedGroup::choose(SharedStrategy strategy, const SelectionContext& at, Random& random) {
  if (members_.empty()) return nullptr;
  const size_t candidates = count_candidates(strategy);
  switch (strategy) {
    case SharedStrategy::round_robin:
      break;
    case SharedStrategy::random:
      return &members_[random.below(candidates)];
    case SharedStrategy::sticky: {
      auto stuck = at_.find(stuck_to_);
      if (stuck != at_.end() && stuck->second < candidates) return &members_[stuck->second];
      // Workers that select anew select the same member if they have the same list.
      const SharedMember& oldest =
          *std::min_element(members_.begin(), members_.begin() + static_cast<std::ptrdiff_t>(candidates),
                            [](const SharedMember& a, const SharedMember& b) { return a.uid < b.uid; });
      stuck_to_ = oldest.uid;
      return &oldest;
    }
    case SharedStrategy::hash_clientid:
      return &by_hash(at.client_id, candidates);
    case SharedStrategy::hash_topic:
      return &by_hash(at.topic, candidates);
    case SharedStrategy::local:
      for (size_t i = 0; i < candidates; ++i)
        if (const SharedMember& m = by_turn(candidates); m.worker == at.worker) return &m;
      break;
  }
  return &by_turn(candidates);
}

const SharedMember* SharedGroup::redelivery_member(const std::set<uint64_t>& has) const {
  const SharedMember* lowest = nullptr;
  for (const SharedMember& m : members_) {
    if (has.contains(m.uid)) return nullptr;
    if (!lowest || m.uid < lowest->uid) lowest = &m;
  }
  return lowest;
}

}  // namespace ph::topics
