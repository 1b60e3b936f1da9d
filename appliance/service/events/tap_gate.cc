#include "service/events/tap_gate.h"

#include <utility>

namespace ph::relay {

bool TapGate::matches(std::string_view topic) const {
  const Tap::Match* match = match_.get();
  if (!match) return false;
  thread_local std::vector<size_t> routes;
  (*match)(topic, routes);
  return !routes.empty();
}

void TapGate::take_run(port::MessageRun run, Progress progress) {
  loop_.post([this, alive = alive_, taken = std::move(run), reports = std::move(progress)]() mutable {
    if (*alive) tap_ ? tap_->take_run(taken, std::move(reports)) : keep(taken, std::move(reports));
  });
}

/// Lets each message wait alone, so that refused ones use no memory.
void TapGate::keep(const port::MessageRun& run, Progress progress) {
  const auto reports = std::make_shared<Progress>(std::move(progress));
  for (size_t i = 0; i < run.size(); ++i) {
    const bool acknowledged = run.row(i).qos > 0;
    if (!acknowledged && waiting_bytes_ > limits::kTapBytesMax) {
      ++before_.refused;
      ++before_.shed;
      reports->done(i, 1, fail(spool::errors::full, "the event plane is changing its settings"));
      continue;
    }
    if (!acknowledged) waiting_bytes_ += run.texts(i).size();
    port::MessageRun one;
    one.add(run.row(i), run.texts(i));
    waiting_.emplace_back([reports, i, kept = std::move(one)](Tap& tap) {
      tap.take_run(kept, {[reports, i](size_t, size_t, const Result<>& outcome) { reports->done(i, 1, outcome); },
                          [reports, i](size_t, size_t) { reports->readable(i, 1); }});
    });
  }
}

void TapGate::resume_far(std::string waits_for, port::Task done) {
  Entry resume = [state = std::move(waits_for), then = std::move(done)](Tap& tap) mutable {
    tap.resume_far(state, std::move(then));
  };
  loop_.post([this, alive = alive_, entry = std::move(resume)]() mutable {
    if (*alive) tap_ ? entry(*tap_) : waiting_.push_back(std::move(entry));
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
