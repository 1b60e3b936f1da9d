#include "core/link/sender_schedule.h"

#include <algorithm>
#include <utility>

namespace ph::link {
namespace {

/// A backlog with a priority takes turns here. Its share is decided when the sources are pulled.
bool is_urgent(const SenderState& state, const SenderQueue& s) {
  return state.sources[s.source].priority > 0 && s.pending.size() == 1 && !state.options.hash;
}

}  // namespace

void SenderSchedule::activate(SenderQueue& s) {
  if (s.pending.empty()) return;
  Turns::Receivers takers = takers_of(s);
  const bool any = std::ranges::find(takers, true) != takers.end();
  any ? turns_.add(s.turn, std::move(takers), is_urgent(state_, s)) : turns_.remove(s.turn);
  count_waiting(s, any);
  if (!any && state_.any_ready()) activate_followers(s);
}

/// The followers of a follower without a taker are activated in this loop, because a chain can have thousands of files.
void SenderSchedule::activate_followers(const SenderQueue& s) {
  std::vector<StreamId> ids;
  const auto take_followers = [&](StreamId of) {
    if (const auto node = followers_.extract(of)) ids.insert(ids.end(), node.mapped().begin(), node.mapped().end());
  };
  take_followers(s.id);
  while (!ids.empty()) {
    SenderQueue* const follower = state_.find(ids.back());
    ids.pop_back();
    if (!follower) continue;
    if (!has_taker(*follower)) take_followers(follower->id);
    activate(*follower);
  }
}

void SenderSchedule::await_room(SenderQueue& s, ReceiverIndex r) {
  Turns::Receivers only(state_.peers.size());
  only[r] = true;
  turns_.add(s.turn, std::move(only), is_urgent(state_, s));
}

bool SenderSchedule::has_taker(const SenderQueue& s) const {
  for (size_t r = 0; r < state_.peers.size(); ++r)
    if (state_.peers[r].state == ReceiverState::ready && !s.use[r].held) return true;
  return false;
}

void SenderSchedule::activate_all() {
  for (auto& [id, s] : state_.streams) activate(s);
}

void SenderSchedule::unschedule(SenderQueue& s) {
  turns_.remove(s.turn);
  count_waiting(s, false);
}

void SenderSchedule::count_waiting(SenderQueue& s, bool counts) {
  if (std::exchange(s.waiting_counts, counts) == counts) return;
  waiting_ = counts ? waiting_ + s.pending_charge : waiting_ - s.pending_charge;
}

void SenderSchedule::count_pending(SenderQueue& s, const OutboundBatch& b, bool pending) {
  for (size_t* sum : {&s.pending_charge, s.waiting_counts ? &waiting_ : nullptr})
    if (sum) *sum = pending ? *sum + b.charge() : *sum - b.charge();
  if (!pending) activate_followers(s);
}

/// Returns the receivers that may take batches of the stream, with or without room.
Turns::Receivers SenderSchedule::takers_of(const SenderQueue& s) const {
  Turns::Receivers takers(state_.peers.size());
  const bool owners_known = state_.options.hash && s.owned_at == partitions_.epoch();
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    const auto runs = owners_known ? s.owned.find(r) : s.owned.end();
    const bool none_of_it = owners_known && (runs == s.owned.end() || runs->second.empty());
    takers[r] = state_.peers[r].state == ReceiverState::ready && !s.use[r].held && !none_of_it;
  }
  return takers;
}

}  // namespace ph::link
