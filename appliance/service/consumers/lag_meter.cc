#include "service/consumers/lag_meter.h"

#include <algorithm>
#include <map>
#include <utility>
#include <vector>

#include "base/log.h"

namespace ph::consumers {
namespace {

using Lags = std::map<std::string, chunk::Lag>;

constexpr int64_t kFilesPerJob = 4096;  // reads of consumers share the thread

/// Adds the lines of a chunk that lie behind the position.
void add_unconfirmed(const chunk::CommittedChunk& found, const chunk::Position& position, chunk::Lag& lag) {
  if (found.bytes == 0 || found.end() <= position) return;
  const uint64_t confirmed = found.name == position.chunk ? position.offset : 0;
  const double shrunk = static_cast<double>(found.bytes) / static_cast<double>(found.end_offset);  // by repacking
  lag.bytes += found.bytes - static_cast<uint64_t>(static_cast<double>(confirmed) * shrunk);
  if (!lag.since) lag.since = found.written_at;
}

Result<chunk::Lag> measure_lag(const chunk::CommittedChunks& committed, chunk::ChunkDirectory& directory,
                               chunk::ChunkIndex& index, const chunk::Position& position) {
  chunk::Lag lag;
  const auto add = [&](chunk::ChunkName name) -> Result<bool> {
    PH_ASSIGN(const auto file, directory.find(name));
    if (!file) return false;
    PH_ASSIGN(const auto found, committed.find(file->file));
    if (found) add_unconfirmed(*found, position, lag);
    return found.has_value();
  };
  if (position.chunk < index.end()) {
    PH_TRY(add(position.chunk));
    const chunk::ChunkName next = chunk::next_name(position.chunk, 0);
    PH_ASSIGN(const chunk::Usage later, index.from(directory, next));
    PH_ASSIGN(const auto first, index.first_from(directory, next));
    lag.bytes += later.bytes;
    if (!lag.since && first && later.bytes > 0) lag.since = from_unix_ms(first->modified_ns / 1'000'000);
  }
  const chunk::ChunkName last = committed.end().chunk;
  for (chunk::ChunkName name = index.end(); name && name < last; name = chunk::next_name(name, 0)) {
    PH_ASSIGN(const bool exists, add(name));
    if (!exists) break;
  }
  PH_TRY(add(last));
  return lag;
}

/// Returns nullopt if the index needs another job.
Result<std::optional<Lags>> measure_lags(const chunk::CategoryPlace& place, const chunk::Consumers::ByName& consumers,
                                         chunk::ChunkIndex& index) {
  PH_ASSIGN(const auto committed, chunk::CommittedChunks::open(place));
  Lags out;
  for (const auto& [name, consumer] : consumers) out[name] = {};
  const auto lags = [&](const auto& each) { return each.second.position < committed.end(); };
  if (!committed.directory() || committed.first_open() < index.end()) index = {};
  if (!committed.directory() || std::ranges::none_of(consumers, lags)) return out;
  chunk::ChunkDirectory directory(*committed.directory(), place.category);
  int64_t budget = kFilesPerJob;
  PH_ASSIGN(const bool complete, index.update(directory, committed.first_open(), budget));
  if (!complete) return std::nullopt;
  for (const auto& [name, consumer] : consumers) {
    PH_ASSIGN(out[name], measure_lag(committed, directory, index, consumer.position));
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
  std::erase_if(indexes_, [this](const auto& each) { return !context_.consumers.all().contains(each.first); });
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
  auto& index = indexes_[place.category];
  if (!index) index = std::make_shared<chunk::ChunkIndex>();
  context_.run<std::optional<Lags>>(
      "lag", [place, consumers = next->second, index] { return measure_lags(place, consumers, *index); },
      [this, previous, category = place.category](const Result<std::optional<Lags>>& lags) {
        if (lags && !*lags) return measure_after(previous);
        if (!lags) log_warn("consumer_lag_not_measured", {{"category", category}, {"error", lags.error().to_string()}});
        for (const auto& [name, lag] : lags ? **lags : Lags{}) context_.consumers.set_lag(category, name, lag);
        measure_after(category);
      });
}

}  // namespace ph::consumers
