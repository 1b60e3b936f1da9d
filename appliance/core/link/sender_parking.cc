#include "core/link/sender_parking.h"

#include <algorithm>
#include <ranges>
#include <utility>

namespace ph::link {

void SenderParking::add_hold(ReceiverIndex r, SenderQueue& s, const std::string& reason) {
  ReceiverProgress& use = s.use[r];
  if (!use.held) ++s.holders;
  state_.peers[r].held.remove(use.held);
  use.held = state_.peers[r].held.add(reason);
  state_.peers[r].has_held = true;
  held_streams_.insert(s.id);
  look_at_parking(s);
}

void SenderParking::remove_holder(SenderQueue& s) {
  if (--s.holders == 0) held_streams_.erase(s.id);
}

void SenderParking::forget_holds(SenderQueue& s) {
  for (size_t r = 0; r < state_.peers.size(); ++r) state_.peers[r].held.remove(s.use[r].held);
  held_streams_.erase(s.id);
  parked_ -= s.parked;
  state_.sources[s.source].parked -= s.parked;
}

void SenderParking::look_at_parking(SenderQueue& s) {
  if ((s.holders == 0 && s.parked == 0 && !s.parked_from && !s.by_source.taken_back) || std::exchange(s.parking, true))
    return;
  changed_.push_back(s.id);
}

void SenderParking::look_at_all_parking() {
  for (StreamId id : held_streams_) look_at_parking(state_.streams.at(id));
}

void SenderParking::recall(SourceIndex source) {
  for (auto& [id, s] : state_.streams) {
    if (s.source != source || s.pending.empty() || s.parked_from || s.by_source.taken_back) continue;
    park(s);
    s.by_source.recalled = s.parked_from.has_value();
  }
}

void SenderParking::count_parked() {
  for (StreamId id : std::exchange(changed_, {})) {
    SenderQueue* s = state_.find(id);
    if (!s) continue;
    s->parking = false;
    const bool held = s->holders > 0 && is_held(*s);
    const size_t parked = held ? s->pending_charge : 0;
    parked_ += parked - s->parked;
    state_.sources[s->source].parked += parked - s->parked;
    s->parked = parked;
    if (held)
      park(*s);
    else if (!s->by_source.recalled && (s->parked_from || s->by_source.taken_back))
      release(*s);
  }
}

bool SenderParking::check_parked(StreamId stream, uint64_t from) {
  SenderQueue* s = state_.find(stream);
  if (s && std::exchange(s->by_source.recalled, false)) look_at_parking(*s);
  if (!s || s->parked_from != from) return false;  // released in the meantime, or offered with another beginning
  const auto begin = s->batches.lower_bound(from);
  const bool at_batch = begin == s->batches.end() ? s->next == from : begin->first == from;
  const bool here = at_batch && std::all_of(begin, s->batches.end(), [](const auto& b) {
                      return b.second.pending && b.second.maybe.empty() && b.second.rejected_events == 0;
                    });
  if (!here) {
    look_at_parking(*s);
    s->parked_from.reset();
  }
  return here;
}

/// Returns true if every ready receiver holds the stream. With a hash: if one of them does, because the other runs wait
/// behind its runs.
bool SenderParking::is_held(const SenderQueue& s) const {
  bool held = false, open = false;
  for (size_t r = 0; r < state_.peers.size(); ++r) {
    if (state_.peers[r].state != ReceiverState::ready) continue;
    held |= s.use[r].held != nullptr;
    open |= s.use[r].held == nullptr;
  }
  return state_.options.hash ? held : !open;
}

/// Offers the source to take back the pending events at the end of the stream, so that held streams do not fill the
/// window.
void SenderParking::park(SenderQueue& s) {
  if (state_.options.strict || !state_.any_ready()) return;
  uint64_t from = s.next;
  for (const auto& [first, b] : std::views::reverse(s.batches)) {
    if (!b.pending || !b.maybe.empty() || b.rejected_events > 0) break;
    from = b.first;
  }
  if (s.parked_from == from) return;
  s.parked_from = from;
  state_.effects.emplace_back(effect::Parked{s.source, s.id, from});
}

void SenderParking::release(SenderQueue& s) {
  s.parked_from.reset();
  if (std::exchange(s.by_source.taken_back, false)) state_.effects.emplace_back(effect::Released{s.source, s.id});
}

}  // namespace ph::link
