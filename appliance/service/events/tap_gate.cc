#include "service/events/tap_gate.h"

#include <utility>

namespace ph::relay {

bool TapGate::matches(std::string_view topic) const {
  const Tap::Match* match = match_.get();
  return match && !(*match)(topic).empty();
}

void TapGate::take(port::Message message, port::WriteBatch with, std::move_only_function<void(Result<>)> done) {
  loop_.post([this, alive = alive_, message = std::move(message), with = std::move(with),
              done = std::move(done)]() mutable {
    if (!*alive) return;
    if (tap_) return tap_->take(std::move(message), std::move(with), std::move(done));
    if (message.qos == 0) {
      if (waiting_bytes_ > limits::kTapBytesMax) {
        ++before_.refused;
        ++before_.shed;
        return done(fail(spool::errors::full, "the event plane is changing its settings"));
      }
      waiting_bytes_ += message.topic.size() + message.properties.size() + message.payload.size();
    }
    waiting_.emplace_back([message = std::move(message), with = std::move(with), done = std::move(done)](
                              Tap& tap) mutable { tap.take(std::move(message), std::move(with), std::move(done)); });
  });
}

void TapGate::post(Entry entry) {
  loop_.post([this, alive = alive_, entry = std::move(entry)]() mutable {
    if (!*alive) return;
    if (tap_) return entry(*tap_);
    waiting_.push_back(std::move(entry));
  });
}

void TapGate::take_all(port::MessageRun run, PartDone done) {
  post([run = std::move(run), done = std::move(done)](Tap& tap) mutable { tap.take_all(std::move(run), done); });
}

void TapGate::resume_far(std::string waits_for, port::Task done) {
  post([waits_for = std::move(waits_for), done = std::move(done)](Tap& tap) mutable {
    tap.resume_far(waits_for, std::move(done));
  });
}

void TapGate::open(Tap& tap, std::shared_ptr<const Tap::Match> match) {
  tap_ = &tap;
  match_.set(std::move(match));
  waiting_bytes_ = 0;
  for (Entry& entry : std::exchange(waiting_, {})) entry(tap);
}

void TapGate::close() {
  before_ = counters();
  tap_ = nullptr;
}

TapCounters TapGate::counters() const {
  TapCounters out = before_;
  if (tap_) add_metrics(out, tap_->counters());
  return out;
}

}  // namespace ph::relay
