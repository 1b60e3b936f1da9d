#include "service/link/resender.h"

#include "base/log.h"
#include "codec/event/block.h"
#include "codec/event/passed_over.h"
#include "core/link/packed.h"

namespace ph::relay {
namespace {

port::Batch batch_without_events(uint64_t first, uint64_t last) {
  event::Block gap;
  gap.gap = true;
  gap.topic = event::kPassedOver;
  std::string packed;
  put_varint(packed, last - first);
  put_sized(packed, event::encode(gap));
  return {{}, first, last, 0, Slice(std::move(packed))};
}

}  // namespace

Resender::Resender(std::string target, port::Loop& loop, const RenewedIds* ids, port::EventSource& letters,
                   Reached reached)
    : target_(std::move(target)),
      loop_(loop),
      ids_(ids),
      letters_(letters),
      reached_(std::move(reached)),
      timer_(loop.make_timer()) {}

void Resender::lost(port::EventSource& source, StreamId stream, link::RangeSet positions) {
  if (&source == this) {  // lost once more: another job takes them over
    const auto it = jobs_.find(stream);
    if (it == jobs_.end()) return;
    link::RangeSet again;
    for (const link::Range& r : positions.list()) {
      for (const link::Range& part : release(it->second, r)) again.add(part.first, part.last);
      reached_(stream, r);
    }
    return lost(*it->second.source, it->second.stream, std::move(again));
  }
  if (const auto it = under_way_.find(stream); it != under_way_.end())
    for (const link::Range& r : it->second.list()) positions.remove(r.first, r.last);
  if (positions.empty()) return;
  under_way_[stream].add(positions);
  const uint64_t first = positions.list().front().first, end = positions.highest();
  log_warn(
      "events_lost_by_receiver",
      {{"upstream", target_}, {"route", source.route()}, {"stream", stream.value}, {"first", first}, {"last", end}});
  unread_.push_back(loop_.random().stream_id());
  jobs_[unread_.back()] = {&source, stream, std::move(positions), first, end, loop_.now() + kTurnKept};
  unsettled_.insert(unread_.back());
  if (source.awaits_far()) awaited_.insert(unread_.back());
  ready_();
}

StreamId Resender::source_stream(StreamId stream) const {
  const auto it = jobs_.find(stream);
  return it == jobs_.end() ? stream : it->second.stream;
}

std::optional<port::Batch> Resender::read(const Job& job, size_t bytes_max) const {
  if (!under_way_.contains(job.stream)) return batch_without_events(job.next, job.end);
  const uint64_t until = job.positions.contiguous_from(job.next);
  if (until == job.next) return batch_without_events(job.next, job.positions.missing(job.next, job.end).front().last);
  auto batch = job.source->read_again(job.stream, job.next, until, bytes_max);
  if (!batch) return std::nullopt;
  PH_ASSERT(batch->first == job.next && batch->last > job.next, "a source continues at the position");
  if (batch->packed.empty()) return batch_without_events(batch->first, batch->last);
  if (batch->last > until)
    if (auto part = link::cut_packed(batch->packed, batch->first, batch->last, batch->first, until))
      batch = port::Batch{job.stream, job.next, until, part->events, std::move(part->packed)};
  if (ids_) ids_->apply(*batch);
  return batch;
}

port::Pulled Resender::next(size_t bytes_max) {
  if (counting_) return port::NotReady{};
  if (counted_) return *std::exchange(counted_, std::nullopt);
  for (size_t left = unread_.size(); left > 0; --left) {
    const StreamId id = unread_.front();
    unread_.pop_front();
    Job& job = jobs_.at(id);
    auto batch = read(job, bytes_max);
    // A rotation that has just been compressed cannot be read for a moment. Younger ones must not overtake it.
    if (!batch && loop_.now() < job.keeps_turn_until) {
      unread_.push_front(id);
      break;
    }
    if (!batch) {
      unread_.push_back(id);
      continue;
    }
    batch->stream = id;
    job.next = batch->last;
    if (job.next < job.end) unread_.push_front(id);
    latest_ = job.source;
    if (batch->events == 0) return std::move(*batch);
    events_ += batch->events;
    counted_ = std::move(batch);
    counting_ = true;
    // The receiver may have passed them on before it was lost.
    job.source->rerouted_unasked(counted_->events, [this, alive = alive_] {
      if (!*alive) return;
      counting_ = false;
      timer_->start(Duration::zero(), [this] { ready_(); });  // this may run inside next()
    });
    return port::NotReady{};
  }
  if (unread_.empty()) return port::Empty{};
  timer_->start(kReadAgain, [this] { ready_(); });
  return port::NotReady{};
}

/// Removes positions from a job, and returns those that it had.
std::vector<link::Range> Resender::release(Job& job, link::Range range) {
  std::vector<link::Range> had = job.positions.within(range.first, range.last);
  job.positions.remove(range.first, range.last);
  const auto it = under_way_.find(job.stream);
  if (it == under_way_.end()) return {};
  for (const link::Range& r : had) it->second.remove(r.first, r.last);
  if (it->second.empty()) under_way_.erase(it);
  return had;
}

void Resender::advanced(StreamId stream, uint64_t settled, uint64_t, uint64_t) {
  if (const auto it = jobs_.find(stream); it != jobs_.end() && settled >= it->second.end) unsettled_.erase(stream);
}

void Resender::far_ahead(StreamId stream, uint64_t first, uint64_t last) {
  if (const auto it = jobs_.find(stream); it != jobs_.end())
    for (const link::Range& r : release(it->second, {first, last})) reached_(it->second.stream, r);
}

void Resender::far_advanced(StreamId stream, uint64_t far) {
  far_ahead(stream, 0, far);
  if (const auto it = jobs_.find(stream); it != jobs_.end() && far >= it->second.end) renew(stream);
}

/// The source has counted the events as delivered, so they become no dead letters. It keeps them for the next check.
void Resender::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  log_warn("resent_events_rejected", {{"upstream", target_}, {"reason", reason}});
  const auto it = jobs_.find(stream);
  if (it == jobs_.end()) return;
  release(it->second, {first, last});
  if (it->second.source == &letters_) letters_.rejected(it->second.stream, first, last, std::move(block), reason);
}

void Resender::rerouted_unasked(uint64_t events, port::Task durable) {
  PH_ASSERT(latest_, "only batches of next() are rerouted");
  latest_->rerouted_unasked(events, std::move(durable));
}

/// Ends the job. The next check finds the positions that it still has.
void Resender::renew(StreamId stream) {
  const auto it = jobs_.find(stream);
  if (it == jobs_.end()) return;
  release(it->second, {0, UINT64_MAX});
  if (it->second.next < it->second.end) std::erase(unread_, stream);
  unsettled_.erase(stream);
  awaited_.erase(stream);
  jobs_.erase(it);
  closed_(stream);
}

}  // namespace ph::relay
