#include "store/spool/parking_source.h"

#include <algorithm>
#include <iterator>

namespace ph::spool {
namespace {

// An output parks new events while their queue is not empty, so under steady traffic it would never become empty. The
// main stream therefore pauses briefly when a queue is almost delivered.
constexpr uint64_t kCatchUpBytes = uint64_t{8} << 20;
constexpr Duration kCatchUpFor = 1s;
constexpr Duration kCatchUpEvery = 10s;

}  // namespace

ParkingSource::ParkingSource(LogSourceOptions options, ParkingContext context)
    : first_awaited_(options.first_awaited),
      queues_(std::move(options), std::move(context)),
      catching_up_(queues_.context().loop.make_timer()) {}

Result<std::unique_ptr<ParkingSource>> ParkingSource::open(LogSourceOptions options, ParkingContext context) {
  std::unique_ptr<ParkingSource> source(new ParkingSource(std::move(options), std::move(context)));
  PH_TRY(source->queues_.load());
  return source;
}

LogSource& ParkingSource::of(StreamId stream) {
  const auto* const queue = queues_.of_stream(stream);
  return queue && queue->source ? *queue->source : main();
}

std::vector<port::OpenStream> ParkingSource::open_streams() {
  std::vector<port::OpenStream> all = main().open_streams();
  for (const auto& queue : queues_.all())
    if (queue.source) std::ranges::move(queue.source->open_streams(), std::back_inserter(all));
  return all;
}

std::optional<port::Batch> ParkingSource::next(size_t bytes_max) {
  parked_turn_ = !parked_turn_;
  std::optional<port::Batch> batch;
  if (parked_turn_) batch = next_parked(bytes_max);
  if (!batch && !queues_.congested() && !catching_up_->pending()) batch = main().next(bytes_max);
  if (!batch && !parked_turn_) batch = next_parked(bytes_max);
  return batch;
}

std::optional<port::Batch> ParkingSource::next_parked(size_t bytes_max) {
  auto& all = queues_.all();
  for (auto queue = all.begin(); queue != all.end(); ++queue) {
    auto batch = queue->source && !queue->paused ? queue->source->next(bytes_max) : std::nullopt;
    if (!batch) continue;
    all.splice(all.end(), all, queue);
    return batch;
  }
  return std::nullopt;
}

void ParkingSource::answered(const std::string& receiver) {
  main().answered(receiver);
  for (const auto& queue : queues_.all())
    if (queue.source) queue.source->answered(receiver);
}

void ParkingSource::advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) {
  if (duplicates > 0 && of(stream).has(stream)) queues_.count_duplicates(duplicates);
  const auto* const queue = queues_.of_stream(stream);
  if (!queue) return queues_.advance_main(stream, settled, 0);
  of(stream).advanced(stream, settled, events, 0);
  const Instant now = queues_.context().loop.now();
  if (queue->empty()) {
    catching_up_->start(kCatchUpFor, [this] { queues_.wake_output(); });
    persist_now([this] {
      catching_up_->cancel();
      queues_.wake_output();
    });
  } else if (events > 0 && queue->pending_bytes > 0 && queue->counters().queued_bytes < kCatchUpBytes &&
             now >= next_catch_up_) {
    next_catch_up_ = now + kCatchUpEvery;
    catching_up_->start(kCatchUpFor, [this] { queues_.wake_output(); });
  }
}

void ParkingSource::far_advanced(StreamId stream, uint64_t far) {
  auto* const queue = queues_.of_stream(stream);
  if (!queue || !queue->source) return queues_.advance_main(stream, 0, far);
  queue->source->far_advanced(stream, far);
  queues_.release_holds(*queue);
}

bool ParkingSource::take_back(StreamId stream, uint64_t from) {
  auto* const queue = queues_.of_stream(stream);
  if (!queue || queue->id() != stream) return false;
  queue->take_back(from);
  return true;
}

void ParkingSource::resume(StreamId stream) {
  if (auto* const queue = queues_.of_stream(stream); queue && std::exchange(queue->paused, false))
    queues_.wake_output();
}

std::optional<port::ParkedQueue> ParkingSource::parked(const std::string& destination) const {
  const auto* const queue = queues_.of_destination(destination);
  // Not before it is durable: events that have bypassed the queue would be parked after a crash, and sent twice.
  if (!queue || queue->drained()) return std::nullopt;
  return port::ParkedQueue{queue->id(), queue->counters().queued_bytes + queue->pending_bytes};
}

bool ParkingSource::lacks_space() const {
  return queues_.congested() || catching_up_->pending() || queues_.context().intake_waits();
}

bool ParkingSource::publisher_waits() const {
  if (lacks_space()) return true;
  if (std::ranges::any_of(queues_.all(), [](const auto& q) { return !q.paused && !q.holds.empty(); })) return true;
  const uint64_t settled = main().settled(), end = queues_.context().log.durable_end();
  if (const uint64_t from = std::max(settled, searched_); first_awaited_ && awaited_ < settled && from < end) {
    const uint64_t found = first_awaited_(from);
    (found < end ? awaited_ : searched_) = std::min(found, end);
  }
  return awaited_ >= settled;
}

}  // namespace ph::spool
