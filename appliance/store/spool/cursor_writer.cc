#include "store/spool/cursor_writer.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/log.h"
#include "store/tally/books.h"

namespace ph::spool {

uint64_t far_position(const StreamIdentity& stream, const LogQueue& queue) {
  uint64_t far = stream.far();
  for (const LateRange& r : queue.late().ranges())
    if (r.far < r.last) far = std::min(far, r.far);
  return far;
}

CursorWriter::CursorWriter(const LogSourceOptions& options, Parts parts, std::string cursor_key, std::string ages_key,
                           port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store)
    : options_(options),
      parts_(parts),
      cursor_key_(std::move(cursor_key)),
      ages_key_(std::move(ages_key)),
      disk_(disk),
      store_(store),
      persist_timer_(loop.make_timer()) {}

void CursorWriter::changed(Write write) {
  if (write == Write::none) return;
  if (options_.parked_changed) options_.parked_changed(write);
  if (options_.parked_changed && !by_sink_) return;
  due_ = std::max(due_, write);
  if (write == Write::now && !persisting_) return persist();
  if (write == Write::now && options_.committer) options_.committer->hurry();
  if (!persist_timer_->pending()) persist_timer_->start(options_.persist_after, [this] { persist(); });
}

port::WriteBatch CursorWriter::entries(const CursorEntry& entry) {
  port::WriteBatch batch;
  parts_.letters.stage(entry.settled, batch);
  if (options_.book) options_.book->stage(batch);
  batch.put(cursor_key_, encode(entry));
  if (options_.keep) batch.put(ages_key_, parts_.limits.encode_ages());
  return batch;
}

void CursorWriter::persist() {
  if (persisting_) return;
  persisting_ = true;
  const bool urgent = std::exchange(due_, Write::none) == Write::now;
  parts_.limits.write_begins();
  persist_timer_->cancel();
  struct Job {
    port::WriteBatch batch;
    CursorEntry entry;
    std::vector<port::Task> counted;
    LogSourceOptions::Written parked;
    bool done = false;
  };
  auto job = std::make_shared<Job>();
  job->counted = std::exchange(count_waiters_, {});
  parts_.stream.stage(job->batch);
  if (options_.stage_parked) job->parked = options_.stage_parked(job->batch);
  // Segments are deleted only after the sync, so a regular write can wait for that of a group.
  const bool own_sync = urgent || !options_.committer || !job->counted.empty();
  port::Task run;
  if (by_sink_) {
    run = [job, own_sync, &store = store_, cursor = cursor_key_] {
      if ((own_sync || !job->batch.empty()) && !store.write(job->batch, own_sync)) return;
      const auto value = store.get(cursor);
      const auto entry = value && *value ? decode_cursor(**value) : std::nullopt;
      job->done = entry.has_value();
      if (entry) job->entry = *entry;
    };
  } else {
    job->entry = parts_.queue.stage();
    job->batch.append(entries(job->entry));
    run = [job, own_sync, &store = store_] { job->done = store.write(job->batch, own_sync).has_value(); };
  }
  auto ended = [this, alive = alive_, job] {
    if (!*alive) return;
    persisting_ = false;
    if (!job->done) {
      parts_.stream.not_written();
      if (options_.book) options_.book->not_written();
      std::move(count_waiters_.begin(), count_waiters_.end(), std::back_inserter(job->counted));
      count_waiters_ = std::exchange(job->counted, {});
    }
    bool again = due_ != Write::none && job->done &&
                 (!after_persist_.empty() || !count_waiters_.empty() || !persist_timer_->pending());
    persisted(job->done, job->entry);
    if (job->parked) job->parked(job->done);
    if (job->done)
      for (port::Task& task : job->counted) task();
    if (again) return persist();
    for (port::Task& task : std::exchange(after_persist_, {})) task();
  };
  disk_.run(std::move(run), [this, alive = alive_, job, own_sync, ended] {
    if (!*alive || own_sync || !job->done) return ended();
    options_.committer->after_next_sync(ended);
    if (due_ == Write::now) options_.committer->hurry();
  });
}

void CursorWriter::persisted(bool written, const CursorEntry& entry) {
  if (!written) {
    log_error("spool_cursor_not_written", {{"route", options_.route}, {"target", options_.target}});
    return changed(Write::later);
  }
  const LateDelivery& late = parts_.queue.late();
  if (parts_.queue.written(entry)) parts_.signals.wake_if_waiting();
  report_settled(entry);
  if (options_.relays) end_paths(entry);
  for (const StreamId ended : parts_.queue.late().written(entry.late, options_.wants_far)) {
    changed(Write::later);
    parts_.signals.closed(ended);
  }
  if (!entry.late.empty()) parts_.signals.wake_if_waiting();
  parts_.letters.settled(entry.settled);
  const bool late_behind = std::ranges::any_of(
      late.ranges(), [&](const LateRange& r) { return std::ranges::find(entry.late, r) == entry.late.end(); });
  const bool behind = by_sink_ && (entry.settled < parts_.queue.settled() || late_behind);
  if (due_ != Write::none || behind || !parts_.letters.empty()) changed(Write::later);
}

/// Reports the parts of the log that this target needs no more, because `entry` is on disk.
void CursorWriter::report_settled(const CursorEntry& entry) {
  std::vector<std::pair<uint64_t, uint64_t>> skipped;
  uint64_t needed = entry.settled;
  for (const Drop& d : entry.drops) {
    if (d.first == needed) needed = d.last;
    skipped.emplace_back(d.first, d.last);
  }
  // Late ranges that the cursor has passed stay: below the first of them nothing is needed, nor between them.
  uint64_t first = needed, from = 0;
  for (const LateRange& r : entry.late) {
    if (r.last > entry.settled || r.settled == r.last) continue;
    if (from == 0)
      first = r.settled;
    else
      skipped.emplace_back(from, r.settled);
    from = r.last;
  }
  if (from != 0) skipped.emplace_back(from, needed);
  kept_from_ = parts_.queue.first_to_keep(far_position(parts_.stream, parts_.queue));
  if (kept_from_ < needed) skipped.resize(entry.drops.size());
  link::Range spare;
  if (options_.keeps_spares())
    spare = {std::max(far_position(parts_.stream, parts_.queue), parts_.limits.expired_below()), entry.settled};
  parts_.retention.reported(options_.target, std::min(first, kept_from_), std::move(skipped), spare);
  if (options_.on_spare && parts_.retention.has_spare()) options_.on_spare();
}

/// A policy has dropped these records, so their senders need no spare copies of them. The gap that reports the drop
/// leaves only after the outage, and until then this node would need an entry for each dropped frame.
void CursorWriter::end_paths(const CursorEntry& entry) {
  ended_.forget_below(entry.settled);
  for (const Drop& d : entry.drops)
    for (const link::Range& r : ended_.missing(d.first, d.last)) {
      ended_.add(r.first, r.last);
      const uint64_t end = std::min(r.last, options_.first_awaited ? options_.first_awaited(r.first) : UINT64_MAX);
      if (r.first < end) parts_.retention.far_ahead(options_.target, r.first, end);
    }
}

void CursorWriter::persist_now(port::Task done) {
  after_persist_.push_back(std::move(done));
  changed(Write::now);
}

void CursorWriter::when_durable(port::Task task) {
  count_waiters_.push_back(std::move(task));
  changed(Write::now);
}

LogSourceOptions::Written CursorWriter::stage_in(port::WriteBatch& batch) {
  PH_ASSERT(options_.parked_changed != nullptr, "only a parked queue is written by another source");
  if (by_sink_) return [](bool) {};
  parts_.limits.write_begins();
  parts_.stream.stage(batch);
  const CursorEntry cursor = parts_.queue.stage();
  batch.append(entries(cursor));
  return [this, alive = alive_, cursor](bool written) {
    if (!*alive) return;
    if (!written) parts_.stream.not_written();
    persisted(written, cursor);
  };
}

}  // namespace ph::spool
