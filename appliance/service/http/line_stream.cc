#include "service/http/line_stream.h"

#include <algorithm>
#include <string>
#include <utility>

namespace ph::http {

LineStream::LineStream(port::Loop& loop, ExchangePtr exchange, Duration duration, port::Task ended)
    : loop_(loop),
      exchange_(std::move(exchange)),
      until_(loop.now() + duration),
      ended_(std::move(ended)),
      timer_(loop.make_timer()) {
  exchange_->begin("application/x-ndjson");
  look();
}

bool LineStream::send(ByteView line) {
  if (!has_room()) return false;
  const bool idle = unread_ == 0;
  unread_ += line.size() + 1;
  exchange_->write(std::string(line) + '\n');
  if (idle)
    exchange_->when_drained([this, alive = alive_] {
      if (*alive) unread_ = 0;
    });
  return true;
}

void LineStream::look() {
  if (!connected() || loop_.now() >= until_) return end();
  timer_->start(std::min(until_ - loop_.now(), kLookEvery), [this] { look(); });
}

/// The owner destroys this object in `ended`, so nothing of it may be on the stack.
void LineStream::end() {
  timer_->cancel();
  if (!ended_) return;
  loop_.post([alive = alive_, ended = std::exchange(ended_, nullptr)]() mutable {
    if (*alive) ended();
  });
}

}  // namespace ph::http
