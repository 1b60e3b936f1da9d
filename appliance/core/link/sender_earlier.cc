#include "core/link/sender_earlier.h"

#include <algorithm>
#include <ranges>

namespace ph::link {

/// The stored cursor can be a second behind, so a receiver that is about to answer may have more than it shows.
bool EarlierLines::holds(const SenderQueue& s, ReceiverIndex r) const {
  const ReceiverProgress& use = s.use[r];
  if (use.unasked) return state_.peers[r].failures == 0 || s.far < use.settled_earlier;
  return use.owes_far && s.far < use.highest;
}

bool EarlierLines::has_holder(const SenderQueue* s) const {
  return s && s->stored &&
         std::ranges::any_of(std::views::iota(size_t{0}, s->use.size()), [&](size_t r) { return holds(*s, r); });
}

bool EarlierLines::wait() {
  if (!streams_) {
    streams_.emplace();
    for (const auto& [id, s] : state_.streams)
      if (s.stored && state_.sources[s.source].wants_far) streams_->push_back(id);
  }
  while (!streams_->empty() && !has_holder(state_.find(streams_->back()))) streams_->pop_back();
  return !streams_->empty();
}

std::vector<bool> EarlierLines::holders(const SenderQueue& s) {
  std::vector<bool> out(state_.peers.size());
  if (!wait()) return out;
  for (const StreamId id : has_holder(&s) ? std::vector{s.id} : *streams_)
    if (const SenderQueue* const earlier = state_.find(id))
      for (size_t r = 0; r < out.size(); ++r) out[r] = out[r] || holds(*earlier, r);
  return out;
}

}  // namespace ph::link
