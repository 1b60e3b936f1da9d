#include "core/link/sender_state.h"

#include <algorithm>
#include <utility>

namespace ph::link {

SenderState::SenderState(SenderOptions given, Random& randomness) : options(std::move(given)), random(randomness) {
  options.connections = std::max<size_t>(1, options.connections);
  for (size_t place = 0; place < options.receivers.size(); ++place) {
    for (size_t i = 0; i < options.connections; ++i) {
      SenderPeer& peer = peers.emplace_back();
      peer.options = options.receivers[place];
      peer.options.weight = std::max<uint32_t>(1, peer.options.weight);
      peer.place = place;
      peer.pace = Pace(has_priorities());
      peer.retry_delay = options.probe_min;
    }
  }
}

SenderQueue* SenderState::find(StreamId stream) {
  auto it = streams.find(stream);
  return it == streams.end() ? nullptr : &it->second;
}

void SenderState::send(ReceiverIndex r, const Frame& frame) {
  effects.emplace_back(effect::Send{r, encode(frame)});
}

bool SenderState::any_ready() const {
  return std::ranges::any_of(peers, [](const SenderPeer& p) { return p.state == ReceiverState::ready; });
}

bool SenderState::has_priorities() const {
  return std::ranges::any_of(options.priorities, [](uint32_t priority) { return priority > 0; });
}

}  // namespace ph::link
