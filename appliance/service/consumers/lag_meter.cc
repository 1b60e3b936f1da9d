#include "service/consumers/lag_meter.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "base/log.h"

namespace ph::consumers {
namespace {

using Lags = std::map<std::string, chunk::Lag>;

Result<Lags> measure_lags(const chunk::CategoryPlace& place, const chunk::Consumers::ByName& consumers,
                          const chunk::Position& least) {
  PH_ASSIGN(const auto committed, chunk::CommittedChunks::open(place));
  std::vector<std::string> files;
  if (least < committed.end()) {
    PH_ASSIGN(files, committed.files_from(least.chunk));
  }
  std::vector<chunk::CommittedChunk> chunks;
  std::vector<uint64_t> before{0};  // bytes before each chunk, and of all
  for (const std::string& file : files) {
    PH_ASSIGN(auto found, committed.find(file));
    if (!found || found->bytes == 0) continue;
    before.push_back(before.back() + found->bytes);
    chunks.push_back(std::move(*found));
  }
  Lags out;
  for (const auto& [name, consumer] : consumers) {
    chunk::Lag& lag = out[name];
    const auto first = std::ranges::upper_bound(chunks, consumer.position, {}, &chunk::CommittedChunk::end);
    if (first == chunks.end()) continue;
    const uint64_t confirmed = first->name == consumer.position.chunk ? consumer.position.offset : 0;
    lag = {before.back() - before[static_cast<size_t>(first - chunks.begin())] - confirmed, first->written_at};
  }
  return out;
}

}  // namespace

LagMeter::LagMeter(const Context& context) : context_(context), timer_(context.loop.make_timer()) {
  timer_->start({}, [this] { begin_round(); });
}

void LagMeter::measure(port::Task done) {
  if (of_next_round_.size() >= kWaitingMax) return done();
  of_next_round_.push_back(std::move(done));
  if (timer_->pending()) timer_->start({}, [this] { begin_round(); });
}

void LagMeter::begin_round() {
  round_began_ = context_.loop.now();
  of_round_ = std::exchange(of_next_round_, {});
  measure_after({});
}

void LagMeter::measure_after(const std::string& previous) {
  const settings::Files* const in_use = context_.files_in_use();
  const auto next = context_.consumers.all().upper_bound(previous);
  if (!in_use || next == context_.consumers.all().end()) {
    const Duration pause = std::min<Duration>(kPause + kIdleShare * (context_.loop.now() - round_began_), 1min);
    timer_->start(of_next_round_.empty() ? pause : Duration::zero(), [this] { begin_round(); });
    for (port::Task& done : std::exchange(of_round_, {})) done();
    return;
  }
  const chunk::CategoryPlace place{context_.files, context_.store, in_use->dir, next->first};
  context_.run<Lags>(
      "lag",
      [place, consumers = next->second, least = *context_.consumers.first_needed(next->first)] {
        return measure_lags(place, consumers, least);
      },
      [this, category = place.category](const Result<Lags>& lags) {
        if (!lags) log_warn("consumer_lag_not_measured", {{"category", category}, {"error", lags.error().to_string()}});
        for (const auto& [name, lag] : lags.value_or(Lags{})) context_.consumers.set_lag(category, name, lag);
        measure_after(category);
      });
}

}  // namespace ph::consumers
