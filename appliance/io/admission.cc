#include "io/admission.h"

#include "io/clock.h"
#include "io/socket.h"

namespace ph::io {

constexpr Duration kBurst = 100ms;  // the connections of this time can be admitted at once

void Admission::enter(const void* peer, const std::shared_ptr<Socket>& socket) {
  waiting_.push(peer, socket);
  if (!pause_.pending()) admit_some();
}

void Admission::stop() {
  *alive_ = false;
  pause_.cancel();
  while (!waiting_.empty())
    if (const auto socket = waiting_.pop().lock()) socket->admitted();  // closes it: the listener has stopped
}

void Admission::admit_some() {
  while (!waiting_.empty()) {
    if (const Duration until = admitted_.excess(steady_now()) - kBurst; until > Duration::zero()) {
      pause_.start(until, [this] { admit_some(); });
      return;
    }
    const auto socket = waiting_.pop().lock();
    const auto alive = alive_;
    const bool served = socket && socket->admitted();
    if (!*alive) return;  // a handler closed the listener
    if (served) (void)admitted_.take(1, loop_.handshakes.crowded() ? per_second_ : idle_per_second_, steady_now());
  }
}

}  // namespace ph::io
