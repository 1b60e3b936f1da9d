// Every write is made on the disk thread from a snapshot, in the order of the snapshots.
#include "store/spool/log_source.h"

#include <algorithm>
#include <iterator>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "store/spool/segment_format.h"
#include "store/spool/sent_records.h"
#include "store/tally/books.h"

namespace ph::spool {
namespace {

std::string target_key(const SegmentLog& log, const LogSourceOptions& options, std::string_view name) {
  return store_prefix(log.name()) + "t/" + options.target + "/" + std::string(name);
}

std::optional<uint64_t> set_stream_outcome(const StreamIdentity& identity, LogQueue& queue, StreamId stream,
                                           uint64_t first, uint64_t last, const Outcome& outcome) {
  const auto count = outcome.disposition == Disposition::expired ? tally::Count::expired : tally::Count::dead_letter;
  queue.counts().refused(stream, first, last, count, outcome.events);
  return stream == identity.id() ? queue.set_outcome(first, last, outcome)
                                 : queue.late().set_outcome(stream, first, last, outcome);
}

void write_unconfirmed(const std::string& key, const std::map<std::string, uint64_t>& ends, port::WriteBatch& batch) {
  std::string value;
  for (const auto& [receiver, end] : ends) {
    put_sized(value, receiver);
    put_varint(value, end);
  }
  if (value.empty())
    batch.remove(key);
  else
    batch.put(key, value);
}

}  // namespace

LogSource::LogSource(LogSourceOptions options, SegmentLog& log, LogRetention& retention, port::Loop& loop,
                     port::DiskQueue& disk, port::KeyedStore& store, port::DeadLetters& dead_letters)
    : options_(std::move(options)),
      log_(log),
      retention_(retention),
      loop_(loop),
      disk_(disk),
      store_(store),
      queue_(options_, log, loop, [this] { signals_.wake_if_waiting(); }),
      limits_(options_, log, loop, queue_, [this] { apply_limits(); }),
      letters_(
          target_key(log_, options_, "dead/"), disk, store, dead_letters, [this] { signals_.wake_if_waiting(); },
          [this] { changed(Write::later); }),
      stream_(target_key(log_, options_, "stream"), log, loop, disk, store),
      persist_timer_(loop.make_timer()) {}

LogSource::~LogSource() {
  *alive_ = false;
}

Result<std::unique_ptr<LogSource>> LogSource::open(LogSourceOptions options, SegmentLog& log, LogRetention& retention,
                                                   port::Loop& loop, port::DiskQueue& disk, port::KeyedStore& store,
                                                   port::DeadLetters& dead_letters) {
  std::unique_ptr<LogSource> source(new LogSource(std::move(options), log, retention, loop, disk, store, dead_letters));
  PH_TRY(source->load());
  return source;
}

Result<> LogSource::load() {
  PH_ASSIGN(auto stored, store_.get(target_key(log_, options_, "cursor")));
  const auto cursor = stored ? decode_cursor(*stored) : std::nullopt;
  if (stored && !cursor)
    return fail(errors::damaged,
                target_key(log_, options_, "cursor") + " in the store is damaged or newer than this version");
  PH_TRY(queue_.begin(cursor));
  if (options_.book && options_.parked_changed)
    queue_.counts().join(*options_.book);
  else if (options_.book)
    queue_.counts().begin(*options_.book,
                          queue_.counters().queued + options_.parked_sum(&port::TargetCounters::queued));
  port::WriteBatch batch;  // not synced: nothing leaves before will_use(), which is
  // The far position of a lost stream is unknown until the far end reports it.
  PH_TRY(stream_.load(cursor ? 0 : queue_.settled(), options_.new_stream, batch));
  batch.put(target_key(log_, options_, "cursor"), encode(queue_.entry()));
  PH_ASSIGN(auto waited, store_.get(target_key(log_, options_, "waited")));
  if (waited && options_.keep && !limits_.load_ages(*waited))
    log_warn("spool_ages_lost", {{"route", options_.route}, {"target", options_.target}});
  if (waited && !options_.keep) batch.remove(target_key(log_, options_, "waited"));
  PH_ASSIGN(const auto unconfirmed, store_.get(target_key(log_, options_, "unconfirmed")));
  if (options_.link)
    for (const std::string& receiver : stream_.receivers()) unconfirmed_[receiver] = log_.durable_end();
  for (Reader in(unconfirmed ? ByteView(*unconfirmed) : ByteView()); in.ok() && !in.at_end();) {
    const auto it = unconfirmed_.find(std::string(in.sized()));
    const uint64_t end = in.varint();
    if (in.ok() && it != unconfirmed_.end()) it->second = end;
  }
  if (unconfirmed || !unconfirmed_.empty())
    write_unconfirmed(target_key(log_, options_, "unconfirmed"), unconfirmed_, batch);
  PH_TRY(store_.write(batch, false));
  PH_TRY(letters_.load(queue_.settled()));
  watch_ = log_.watch([this] { apply_limits(); });
  persisted(true, queue_.entry());
  for (const port::OpenStream& s : open_streams())
    if (!options_.wants_far && s.far < s.settled) far_advanced(s.stream, s.settled);
  retention_.far_reported(options_.target, far());
  changed(limits_.begin(!stream_.receivers().empty()));  // the bound, or `keep`, may be another one than before
  return {};
}

std::vector<port::OpenStream> LogSource::open_streams() {
  port::OpenStream open;
  open.stream = stream_.id();
  open.settled = queue_.settled();
  open.far = stream_.far();
  // A receiver is on disk before it gets the first record.
  open.assigned = stream_.receivers().empty() ? open.settled : log_.durable_end();
  open.assigned_at = unconfirmed_;
  open.receivers.assign(stream_.receivers().begin(), stream_.receivers().end());
  std::vector<port::OpenStream> all{open};
  for (const LateRange& r : queue_.late().ranges()) all.push_back({r.stream, r.settled, r.far, r.last, open.receivers});
  return all;
}

std::optional<port::Batch> LogSource::next(size_t bytes_max) {
  signals_.set_waiting(true);
  if (renewing_ || confirming_ > 0 || letters_.full()) return std::nullopt;
  LogQueue::Pulled pulled = queue_.next(stream_.id(), bytes_max, local_);
  signals_.set_waiting(!pulled.batch);
  if (pulled.batch)
    queue_.counts().handed_out(*pulled.batch, pulled.batch->stream == stream_.id() && !options_.parked_changed);
  changed(pulled.write);
  return std::move(pulled.batch);
}

void LogSource::answered(const std::string& receiver) {
  if (renewing_ || unconfirmed_.erase(receiver) == 0) return;
  ++confirming_;
  auto removed = std::make_shared<bool>(false);
  port::WriteBatch batch;
  write_unconfirmed(target_key(log_, options_, "unconfirmed"), unconfirmed_, batch);
  disk_.run([removed, batch = std::move(batch), &store = store_] { *removed = store.write(batch, true).has_value(); },
            [this, alive = alive_, removed] {
              if (!*alive) return;
              // A full disk must not stop the delivery that frees it. The entry then causes at most a renewal.
              if (!*removed)
                log_warn("spool_confirmation_not_written", {{"route", options_.route}, {"target", options_.target}});
              --confirming_;
              signals_.wake();
            });
}

void LogSource::apply_limits() {
  changed(limits_.apply());
  signals_.wake_if_waiting();
}

// --- moving on

/// Returns false for a stream that was renewed.
bool LogSource::move(StreamId stream, uint64_t settled) {
  if (queue_.late().has(stream)) {
    queue_.advance_late(stream, settled);
  } else if (stream == stream_.id()) {
    queue_.advance(settled);
    limits_.settled(queue_.settled());
  } else {
    return false;
  }
  queue_.counts().settled(stream, settled);
  if (!options_.parked_changed) queue_.check_emptied();
  return true;
}

void LogSource::advanced(StreamId stream, uint64_t settled, uint64_t, uint64_t duplicates) {
  PH_ASSERT(!local_, "a source is moved in one way");
  const uint64_t damaged = queue_.dropped_damaged();
  if (!move(stream, settled)) return;
  queue_.count_duplicates(duplicates);
  if (!options_.wants_far) far_advanced(stream, settled);  // a later ack = "far" must not wait for these events
  // A loss is stored before its alarm can be resolved. Otherwise a crash would count and report it a second time.
  changed(queue_.dropped_damaged() > damaged ? Write::now : Write::later);
}

port::WriteBatch LogSource::advance_entries(StreamId stream, uint64_t settled, uint64_t) {
  PH_ASSERT(options_.overflow == Overflow::keep_all && !options_.keep, "dropping is for targets that can be away");
  local_ = true;
  move(stream, settled);
  changed(Write::later);
  return entries(queue_.stage());
}

uint64_t LogSource::far() const {
  uint64_t far = stream_.far();
  for (const LateRange& r : queue_.late().ranges())
    if (r.far < r.last) far = std::min(far, r.far);
  return far;
}

void LogSource::far_advanced(StreamId stream, uint64_t far) {
  queue_.late().far_advanced(stream, far);
  stream_.far_advanced(stream, far);
  retention_.far_reported(options_.target, this->far());
  changed(Write::later);
}

/// The main stream has only gaps in the place of late ranges.
void LogSource::far_ahead(StreamId stream, uint64_t first, uint64_t last) {
  link::RangeSet late;
  for (const LateRange& r : queue_.late().ranges())
    if (r.far < r.last && r.stream != stream) late.add(r.far, r.last);
  if (!has(stream)) return;
  for (const link::Range& r : late.missing(first, last)) retention_.far_ahead(options_.target, r.first, r.last);
}

port::Content LogSource::compare(StreamId stream, uint64_t end, uint32_t fingerprint) {
  if (stream != stream_.id() || end <= queue_.settled()) return port::Content::unknown;
  return compare_record(log_, end, fingerprint);
}

/// All streams of this source, also late and renewed ones, have the positions of the log.
std::optional<port::Batch> LogSource::read_again(StreamId stream, uint64_t from, uint64_t until, size_t bytes_max) {
  if (const uint64_t kept = queue_.first_kept(from); kept > from)
    return port::Batch{stream, from, std::min(kept, until)};
  return read_records(log_, stream, from, until, bytes_max);
}

void LogSource::expired(StreamId stream, uint64_t first, uint64_t last) {
  set_stream_outcome(stream_, queue_, stream, first, last, {.disposition = Disposition::expired});
}

void LogSource::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  const auto decoded = event::decode(block);
  const uint64_t events = decoded && !decoded->gap ? decoded->events : UINT64_MAX;
  const auto all = set_stream_outcome(stream_, queue_, stream, first, last, {Disposition::rejected, events});
  if (!all || (decoded && decoded->gap)) return;  // a gap is counted as dropped already
  port::DeadLetter letter{
      loop_.wall_now(), options_.route, options_.target, decoded ? decoded->category : std::string(),
      reason,           stream,         first,           last,
      std::move(block)};
  // Parts of a record have one position here, but several at their origin: letters differ in their positions.
  if (events < *all) {
    letter.stream = decoded->id.stream;
    letter.first = decoded->id.first;
    letter.last = decoded->id.last;
  }
  letters_.add(std::move(letter), first);
}

void LogSource::rerouted_unasked(uint64_t events, port::Task durable) {
  PH_ASSERT(!local_, "a sink of this node has nobody to ask");
  queue_.count_maybe_duplicates(events);
  count_waiters_.push_back(std::move(durable));
  changed(Write::now);
}

void LogSource::will_use(StreamId stream, const std::string& receiver, port::Task durable) {
  if (has(stream)) stream_.will_use(receiver, std::move(durable));
}

void LogSource::renew(StreamId stream) {
  queue_.counts().rewind(stream);
  if (queue_.late().has(stream)) {
    queue_.late().renew(stream);
    return changed(Write::now);
  }
  if (stream != stream_.id()) return;
  log_error("stream_renewed",
            {{"route", options_.route},
             {"target", options_.target},
             {"reason", "a receiver knows positions that were never given: this node was rolled back"}});
  renewing_ = true;
  queue_.rewind();
  stream_.renew(queue_.settled(), [this] {
    renewing_ = false;
    while (!unconfirmed_.empty()) answered(std::string(unconfirmed_.begin()->first));  // no receiver has the new stream
    signals_.wake();
  });
}

// --- making it durable

void LogSource::changed(Write write) {
  if (write == Write::none) return;
  if (options_.parked_changed) options_.parked_changed(write);
  if (options_.parked_changed && !local_) return;
  due_ = std::max(due_, write);
  if (write == Write::now && !persisting_) return persist();
  if (write == Write::now && options_.committer) options_.committer->hurry();
  if (!persist_timer_->pending()) persist_timer_->start(options_.persist_after, [this] { persist(); });
}

/// Returns the cursor with its counters, and the dead letters that it passes and that are in no file yet.
port::WriteBatch LogSource::entries(const CursorEntry& entry) {
  port::WriteBatch batch;
  letters_.stage(entry.settled, batch);
  if (options_.book) options_.book->stage(batch);
  batch.put(target_key(log_, options_, "cursor"), encode(entry));
  if (options_.keep) batch.put(target_key(log_, options_, "waited"), limits_.encode_ages());
  return batch;
}

void LogSource::persist() {
  if (persisting_) return;
  persisting_ = true;
  const bool urgent = std::exchange(due_, Write::none) == Write::now;
  limits_.write_begins();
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
  stream_.stage(job->batch);
  if (options_.stage_parked) job->parked = options_.stage_parked(job->batch);
  // Segments are deleted only after the sync, so a regular write can wait for that of a group.
  const bool own_sync = urgent || !options_.committer || !job->counted.empty();
  port::Task run;
  if (local_) {
    run = [job, own_sync, &store = store_, cursor = target_key(log_, options_, "cursor")] {
      if ((own_sync || !job->batch.empty()) && !store.write(job->batch, own_sync)) return;
      const auto value = store.get(cursor);
      const auto entry = value && *value ? decode_cursor(**value) : std::nullopt;
      job->done = entry.has_value();
      if (entry) job->entry = *entry;
    };
  } else {
    job->entry = queue_.stage();
    job->batch.append(entries(job->entry));
    run = [job, own_sync, &store = store_] { job->done = store.write(job->batch, own_sync).has_value(); };
  }
  auto ended = [this, alive = alive_, job] {
    if (!*alive) return;
    persisting_ = false;
    if (!job->done) {
      stream_.not_written();
      if (options_.book) options_.book->not_written();
      std::move(count_waiters_.begin(), count_waiters_.end(), std::back_inserter(job->counted));
      count_waiters_ = std::move(job->counted);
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

void LogSource::persisted(bool written, const CursorEntry& entry) {
  if (!written) {
    log_error("spool_cursor_not_written", {{"route", options_.route}, {"target", options_.target}});
    return changed(Write::later);
  }
  const LateDelivery& late = queue_.late();
  if (queue_.written(entry)) signals_.wake_if_waiting();
  report_settled(entry);
  for (const StreamId ended : queue_.late().written(entry.late, options_.wants_far)) {
    changed(Write::later);
    signals_.closed(ended);
  }
  if (!entry.late.empty()) signals_.wake_if_waiting();
  letters_.settled(entry.settled);
  const bool late_behind = std::ranges::any_of(
      late.ranges(), [&](const LateRange& r) { return std::ranges::find(entry.late, r) == entry.late.end(); });
  const bool behind = local_ && (entry.settled < queue_.settled() || late_behind);
  if (due_ != Write::none || behind || !letters_.empty()) changed(Write::later);
}

/// Reports the parts of the log that this target needs no more, because `entry` is on disk.
void LogSource::report_settled(const CursorEntry& entry) {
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
  const uint64_t kept = queue_.keep_settled(far());
  if (kept < needed) skipped.resize(entry.drops.size());
  retention_.reported(options_.target, std::min(first, kept), std::move(skipped));
}

void LogSource::persist_now(port::Task done) {
  after_persist_.push_back(std::move(done));
  changed(Write::now);
}

}  // namespace ph::spool
