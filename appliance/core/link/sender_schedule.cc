#include "core/link/sender_schedule.h"

#include <algorithm>
#include <utility>

namespace ph::link {

void SenderSchedule::activate(SenderQueue& s) {
  if (s.pending.empty()) return;
  Turns::Receivers takers = takers_of(s);
  const bool any = std::ranges::find(takers, true) != takers.end();
  // A backlog with a priority takes turns here. Its share is decided when the sources are pulled.
  const bool urgent = state_.sources[s.source].priority > 0 && s.pending.size() == 1 && !state_.options.hash;
  any ? turns_.add(s.turn, std::move(takers), urgent) : turns_.remove(s.turn);
  count_waiting(s, any);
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
