#include "store/spool/parking_source.h"

#include <algorithm>
#include <iterator>
#include <map>
#include <utility>

namespace ph::spool {
namespace {

// An output parks new events while their queue is not empty, so under steady traffic it would never become empty. The
// main stream therefore pauses briefly when a queue is almost delivered.
constexpr uint64_t kCatchUpBytes = uint64_t{8} << 20;
constexpr Duration kCatchUpFor = 1s;
constexpr Duration kCatchUpEvery = 10s;

}  // namespace

ParkingSource::ParkingSource(LogSourceOptions options, ParkingContext context)
    : order(*this, [this] { queues_.wake_output(); }),
      first_awaited_(options.first_awaited),
      keeps_spares_(options.keeps_spares()),
      queues_(std::move(options), std::move(context)),
      catching_up_(queues_.context().loop.make_timer()) {}

Result<std::unique_ptr<ParkingSource>> ParkingSource::open(LogSourceOptions options, ParkingContext context) {
  std::unique_ptr<ParkingSource> source(new ParkingSource(std::move(options), std::move(context)));
  PH_TRY(source->queues_.load());
  source->watch_ = source->queues_.context().log.watch([&delayed = source->delayed_] {
    for (port::Task& task : std::exchange(delayed, {})) task();
  });
  return source;
}

std::vector<port::OpenStream> ParkingSource::open_streams() {
  std::vector<port::OpenStream> all = main().open_streams();
  for (const auto& queue : queues_.all())
    if (queue.source) std::ranges::move(queue.source->open_streams(), std::back_inserter(all));
  return all;
}

port::Pulled ParkingSource::next(size_t bytes_max) {
  const auto next_of_main = [this](size_t bytes) -> port::Pulled {
    if (order.waits() || queues_.congested() || catching_up_->pending()) return port::NotReady{};
    order.advanced(main());
    return main().next(bytes);
  };
  parked_turn_ = !parked_turn_;
  port::Pulled first = parked_turn_ ? next_parked(bytes_max) : next_of_main(bytes_max);
  if (std::holds_alternative<port::Batch>(first)) return first;
  port::Pulled second = parked_turn_ ? next_of_main(bytes_max) : next_parked(bytes_max);
  if (std::holds_alternative<port::Empty>(second)) return first;
  return second;
}

port::Pulled ParkingSource::next_parked(size_t bytes_max) {
  auto& all = queues_.all();
  bool waits = false;
  for (auto queue = all.begin(); queue != all.end(); ++queue) {
    if (!queue->source || queue->paused || order.parked_before(queue->entry.destination)) continue;
    port::Pulled pulled = queue->source->next(bytes_max);
    waits = waits || std::holds_alternative<port::NotReady>(pulled);
    if (!std::holds_alternative<port::Batch>(pulled)) continue;
    all.splice(all.end(), all, queue);
    return pulled;
  }
  if (waits) return port::NotReady{};
  return port::Empty{};
}

void ParkingSource::answered(const std::string& receiver) {
  main().answered(receiver);
  for (const auto& queue : queues_.all())
    if (queue.source) queue.source->answered(receiver);
}

void ParkingSource::when_written(StreamId stream, uint64_t end, port::Task task) {
  const bool waits = !delayed_.empty() || end > queues_.context().log.tail().decided_end();
  if (!waits || queues_.of_stream(stream)) return task();
  delayed_.emplace_back(
      [this, stream, end, then = std::move(task)]() mutable { when_written(stream, end, std::move(then)); });
}

void ParkingSource::persist_now(port::Task durable) {
  when_written(main().stream_id(), 0,
               [this, done = std::move(durable)]() mutable { queues_.persist(std::move(done), false); });
}

void ParkingSource::stop(port::Task done) {
  when_written(main().stream_id(), 0,
               [this, then = std::move(done)]() mutable { queues_.persist(std::move(then), true); });
}

void ParkingSource::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  when_written(stream, last, [=, this] { source_of(queues_, stream).rejected(stream, first, last, block, reason); });
}

void ParkingSource::expired(StreamId stream, uint64_t first, uint64_t last) {
  when_written(stream, last, [=, this] { source_of(queues_, stream).expired(stream, first, last); });
}

void ParkingSource::far_ahead(StreamId stream, uint64_t first, uint64_t last) {
  when_written(stream, last, [=, this] { queues_.far_ahead_main(stream, first, last); });
}

void ParkingSource::advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) {
  when_written(stream, settled, [=, this] {
    if (duplicates > 0 && source_of(queues_, stream).has(stream)) queues_.count_duplicates(duplicates);
    const auto* const queue = queues_.of_stream(stream);
    if (!queue) {
      queues_.advance_main(stream, settled, 0);
      return order.advanced(main());
    }
    source_of(queues_, stream).advanced(stream, settled, events, 0);
    order.advanced(main());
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
  });
}

void ParkingSource::far_advanced(StreamId stream, uint64_t far) {
  auto* const queue = queues_.of_stream(stream);
  if (!queue || !queue->source) return when_written(stream, far, [=, this] { queues_.advance_main(stream, 0, far); });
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
  if (const auto earlier = order.parked_before(destination)) return earlier;
  const auto* const queue = queues_.of_destination(destination);
  // Not before it is durable: events that have bypassed the queue would be parked after a crash, and sent twice.
  if (!queue || queue->drained()) return std::nullopt;
  return port::ParkedQueue{queue->id(), queue->counters().queued_bytes + queue->pending_bytes};
}

std::optional<port::Parking> ParkingSource::parking() const {
  const ParkingContext& context = queues_.context();
  port::Parking out{.stream = main().stream_id(),
                    .has_room = queues_.all().size() < ParkedQueues::kQueuesMax && context.may_add_queue()};
  for (const auto& queue : queues_.all())
    if (!queue.entry.destination.empty() && !queue.empty()) out.destinations.push_back(queue.entry.destination);
  return out;
}

/// An event can move to a parked queue until the main cursor has passed it, so their ends are marked only then.
port::EventSource::Mark ParkingSource::mark() const {
  using Ends = std::map<std::string, uint64_t>;  // by the name of the queue
  return [this, end = queues_.context().log.durable_end(), ends = std::optional<Ends>()]() mutable {
    // The cursor stays before dropped events while the target is away, but nothing waits then.
    if (counters().queued == 0) return true;
    if (!ParkedQueues::settled_below(main(), end)) return false;
    if (!ends) {
      ends = Ends();
      for (const auto& queue : queues_.all()) (*ends)[queue.name] = queue.end;
    }
    return std::ranges::all_of(queues_.all(), [&](const auto& queue) {
      const auto marked = ends->find(queue.name);
      return marked == ends->end() || !queue.source || ParkedQueues::settled_below(*queue.source, marked->second);
    });
  };
}

bool ParkingSource::awaits_far() const {
  if (!keeps_spares_) return wants_far();
  const uint64_t from = std::max(main().far(), queues_.context().log.first_sequence());
  return (first_awaited_ && first_awaited_(from) != UINT64_MAX) ||
         std::ranges::any_of(queues_.all(), &ParkedQueues::Queue::awaited);
}

bool ParkingSource::lacks_space() const {
  return queues_.congested() || catching_up_->pending() || queues_.context().intake_waits();
}

bool ParkingSource::publisher_waits() const {
  if (lacks_space()) return true;
  if (std::ranges::any_of(queues_.all(), [](const auto& q) { return !q.paused && q.awaited(); })) return true;
  const uint64_t settled = main().settled(), end = queues_.context().log.durable_end();
  if (const uint64_t from = std::max(settled, searched_); first_awaited_ && awaited_ < settled && from < end) {
    const uint64_t found = first_awaited_(from);
    (found < end ? awaited_ : searched_) = std::min(found, end);
  }
  return awaited_ >= settled;
}

}  // namespace ph::spool
