#include "store/spool/parked_queues.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/guarded.h"
#include "base/hash.h"
#include "base/log.h"
#include "codec/event/block.h"
#include "store/spool/cleanup.h"
#include "store/spool/handover.h"
#include "store/tally/books.h"

namespace ph::spool {
namespace {

using Counters = port::TargetCounters;

constexpr Duration kCopyAfter = 100ms;  // gathers blocks for one sync
constexpr Duration kParkedTick = 1s;
constexpr uint64_t kPendingOverhead = 200;  // bytes of memory for each block

constexpr size_t kSubjectsMax = 1024;  // of a queue; further ones are slowed only with their whole route

uint64_t subject_of(ByteView category, ByteView topic) {
  return mix_bits(fnv1a(category)) ^ fnv1a(topic);
}

link::Range hull(link::Range a, link::Range b) {
  return a.first == a.last ? b : link::Range{std::min(a.first, b.first), std::max(a.last, b.last)};
}

bool is_awaited(const LogSourceOptions& options, link::Range records) {
  if (!options.spares) return true;
  return options.first_awaited && options.first_awaited(records.first) < records.last;
}

void add_hold(ParkedQueues::Queue& queue, size_t queues, link::Range records, bool awaited) {
  if (queue.holds.size() < std::max<size_t>(ParkedQueues::kHoldsMax / queues, 1)) queue.holds.push_back({});
  queue.holds.back() = {queue.end, hull(queue.holds.back().records, records), awaited || queue.holds.back().awaited};
  queue.changed = true;
}

/// Returns true if the log of a queue can be removed. Each of these keeps it:
///
///   an event waits, or its delivery is not stored   a crash would move the cursor back to records that are gone
///   a far acknowledgement waits for the queue       without its hold, the sender would delete its copy too early
///   it has spare copies                             a relay may still lose these events
///   a dead letter is in no file yet                 its only copy is among the store entries of this log
///   the log has a damaged part                      `spool repair` may still rescue events from it
bool may_close(const ParkedQueues::Queue& queue) {
  return queue.drained() && !queue.retention->has_spare() && queue.holds.empty() &&
         !queue.source->writer().keeps_letters() && queue.log->stats().unrepaired == 0;
}

}  // namespace

const Counters& ParkedQueues::Queue::counters() const {
  if (cached) return *cached;
  cached = source ? source->counters() : Counters{};
  if (source && paused) source->queue().close_reader();  // its buffer and descriptor
  return *cached;
}

void ParkedQueues::Queue::take_back(uint64_t from) {
  paused = true;
  if (source) source->rewind(from);
}

LogSourceOptions::Written ParkedQueues::Queue::stage(port::WriteBatch& batch) {
  link::Range held;
  for (const Hold& hold : holds) held = hull(held, hold.records);
  entry.held_first = held.first;
  entry.held_last = held.last;
  batch.put(parked_key(name), peer::pack(entry));
  return source->writer().stage_in(batch);
}

ParkedQueues::ParkedQueues(LogSourceOptions options, ParkingContext context)
    : options_(std::move(options)),
      context_(std::move(context)),
      copy_timer_(context_.loop.make_timer()),
      tick_timer_(context_.loop.make_timer()) {}

Result<> ParkedQueues::load() {
  const ParkingContext& c = context_;
  const std::string prefix = parked_prefix(c.log.name(), options_.target);
  PH_ASSIGN(auto logs, parked_logs(c.store, c.log.name()));
  PH_ASSIGN(const auto folders, c.files.list(c.directory));
  for (const port::DirectoryEntry& folder : folders)
    if (folder.name.starts_with(prefix)) logs.try_emplace(folder.name);
  uint64_t uncounted = 0;  // events of a lost store, of a repair, or of another target
  for (const auto& [name, entry] : logs) {
    PH_ASSIGN(const auto readers, readers_of(c.store, name));
    if (readers.empty() ? !name.starts_with(prefix) : readers.front().target != options_.target) continue;
    Queue& queue = queues_.emplace_back(Queue{.name = name, .entry = entry});
    PH_ASSIGN(queue.log, SegmentLog::open(log_options(queue), c.files, c.store, c.loop.random()));
    queue.end = queue.log->durable_end();
    if (const link::Range held{entry.held_first, entry.held_last}; held.first < held.last)
      add_hold(queue, queues_.size(), held, is_awaited(options_, held));
    PH_TRY(open_source(queue));
    queue.entry.events = queue.counters().in;
    uncounted += queue.entry.events - std::min(queue.entry.events, entry.events);
    queue.changed = true;
    if (!entry.destination.empty()) by_destination_.emplace(entry.destination, &queue);
  }
  report_holds();  // before the main source reports its far position
  LogSourceOptions options = options_;
  options.parked_sum = std::bind_front(&ParkedQueues::sum, this);
  options.stage_parked = std::bind_front(&ParkedQueues::stage, this);
  PH_ASSIGN(main_, LogSource::open(std::move(options), c.log, c.retention, c.loop, c.disk, c.store, c.dead_letters));
  main_->queue().count_in(uncounted);
  if (options_.overflow == Overflow::drop_oldest) watch_ = c.log.watch([this] { drop_oldest(); });
  if (queues_.empty()) return {};
  main_->writer().changed(Write::later);
  tick_timer_->start(kParkedTick, [this] { tick(); });
  return {};
}

SegmentLogOptions ParkedQueues::log_options(Queue& queue) const {
  const auto damaged = [this, &queue](uint64_t first, uint64_t) -> Result<> {
    for (const Hold& hold : queue.holds)
      if (hold.end > first) PH_TRY(context_.on_damaged(hold.records));
    return {};
  };
  return {.name = queue.name,
          .directory = context_.directory + "/" + queue.name,
          .segment_bytes = context_.segment_bytes,
          .on_damaged = damaged};
}

Result<> ParkedQueues::open_source(Queue& queue) {
  const ParkingContext& c = context_;
  LogSourceOptions options = options_;
  options.overflow = Overflow::keep_all;  // the limit is for the sum of all queues
  options.new_stream = queue.stream;
  options.first_awaited = [&queue](uint64_t from) { return queue.awaited() ? from : UINT64_MAX; };
  options.relays = false;
  options.on_lost = log_options(queue).on_damaged;
  options.on_letter = [this, &queue](link::Range records, const port::DeadLetter& letter) {
    const auto hold = std::ranges::find_if(queue.holds, [&](const Hold& h) { return h.end > records.first; });
    if (hold != queue.holds.end() && options_.on_letter) options_.on_letter(hold->records, letter);
  };
  options.parked_changed = [this, &queue](Write write) {
    queue.cached.reset();
    queue.changed = true;
    if (main_) main_->writer().changed(write);
  };
  queue.retention = std::make_shared<LogRetention>(*queue.log, std::vector{options_.target});
  PH_ASSIGN(queue.source,
            LogSource::open(std::move(options), *queue.log, *queue.retention, c.loop, c.disk, c.store, c.dead_letters));
  queue.source->on_ready([this, &queue] {
    if (!queue.paused) wake_output();
  });
  queue.source->on_closed([this](StreamId stream) { main_->signals().closed(stream); });
  if (!options_.link) queue.source->far_advanced(queue.id(), queue.source->settled());
  return {};
}

ParkedQueues::Queue* ParkedQueues::of_stream(StreamId stream) {
  if (queues_.empty() || main_->has(stream)) return nullptr;
  for (Queue& queue : queues_)
    if (queue.source ? queue.source->has(stream) : queue.stream == stream) return &queue;
  return nullptr;
}

ParkedQueues::Queue* ParkedQueues::of_destination(const std::string& destination) const {
  const auto found = by_destination_.find(destination);
  return found == by_destination_.end() ? nullptr : found->second;
}

bool ParkedQueues::settled_below(LogSource& source, uint64_t end) {
  const auto waits = [end](const LateRange& r) { return r.settled < std::min(r.last, end); };
  return source.settled() >= end && std::ranges::none_of(source.queue().late().ranges(), waits);
}

ParkedQueues::Queue* ParkedQueues::add(const std::string& destination) {
  // A server can refuse thousands of destinations. Those above the limit share the queue "#".
  if (queues_.size() >= kQueuesMax && destination != "#") {
    if (!std::exchange(limit_logged_, true))
      log_warn("spool_parked_limit", {{"route", options_.route}, {"target", options_.target}, {"queues", kQueuesMax}});
    return nullptr;
  }
  if (!context_.may_add_queue()) return nullptr;
  Queue& queue = queues_.emplace_back();
  queue.stream = context_.loop.random().stream_id();
  queue.name = fmt::format("{}{:016x}", parked_prefix(context_.log.name(), options_.target), queue.stream.value);
  queue.entry.destination = destination;
  log_info("spool_parked", {{"spool", queue.name}, {"target", options_.target}, {"destination", destination}});
  if (!tick_timer_->pending()) tick_timer_->start(kParkedTick, [this] { tick(); });
  return by_destination_[destination] = &queue;
}

bool ParkedQueues::park(StreamId stream, link::Range at, const Slice& block, const std::string& destination) {
  const auto header = event::decode_header(block.view());
  if (!header || !main_->has(stream)) return false;
  Queue* queue = of_destination(destination);
  if (header->gap) return queue != nullptr;  // it has nothing to deliver, and is counted already
  if (!queue) queue = add(destination);
  if (!queue) return false;
  PH_ASSERT(!queue->closing, "a queue that is being removed gets no events");
  const uint64_t category = fnv1a(header->category);
  const bool first = queue->entry.events == 0 && queue->pending_bytes == 0;
  queue->entry.category = first || queue->entry.category == category ? category : 0;
  if (queue->subjects.size() < kSubjectsMax) queue->subjects.insert(subject_of(header->category, header->topic));
  // A copy of the bytes, because a slice would keep its whole batch in memory.
  Pending pending{queue, at, Slice(std::string(block.view())), header->events, header->accepted_at};
  if (!pending_.try_emplace({stream, at.first, header->id.first}, std::move(pending)).second) return true;
  main_->queue().counts().parked(stream, at.last, header->events);
  queue->pending_bytes += block.size();
  pending_bytes_ += block.size() + kPendingOverhead;
  return true;
}

bool ParkedQueues::has_events_like(ByteView category, ByteView topic) const {
  const uint64_t subject = queues_.empty() ? 0 : subject_of(category, topic);
  return std::ranges::any_of(queues_, [&](const Queue& queue) {
    return (queue.entry.destination == category || queue.subjects.contains(subject)) && !queue.empty();
  });
}

uint64_t ParkedQueues::bytes() const {
  return sum(&Counters::queued_bytes) + pending_bytes_;
}

// --- the main cursor, and far acknowledgements

void ParkedQueues::advance_main(StreamId stream, uint64_t settled, uint64_t far) {
  if (pending_.empty()) return move_main(stream, {settled, far});
  Progress& to = reported_[stream];
  to = {std::max(to.settled, settled), std::max(to.far, far)};
  move_main(stream, to);
  if (pending_bytes_ >= kPendingBytesMax / 4) begin_copy();
  if (!copying_ && !copy_timer_->pending()) copy_timer_->start(kCopyAfter, [this] { begin_copy(); });
}

/// Moves the main cursor and its far position, but not over a block that has no synced copy.
void ParkedQueues::move_main(StreamId stream, Progress to) {
  if (const auto it = pending_.lower_bound({stream, 0, 0}); it != pending_.end() && std::get<0>(it->first) == stream)
    to = {std::min(to.settled, it->second.at.first), std::min(to.far, it->second.at.first)};
  // A sender repeats events whose first copy is parked. The receiver drops the duplicates, and appends a marker whose
  // far acknowledgement stands for them. If the marker got it now, the sender would delete events that have not
  // arrived. So the marker waits for each queue that may have its category.
  if (options_.wants_far && !queues_.empty() && stream == main_->stream_id()) {
    const auto markers = main_->queue().markers(to.settled);
    for (const auto& [sequence, category] : markers)
      for (Queue& q : queues_)
        if (q.source && q.source->far() < q.end && (q.entry.category == 0 || q.entry.category == category))
          add_hold(q, queues_.size(), {sequence, sequence + 1}, is_awaited(options_, {sequence, sequence + 1}));
    if (!markers.empty()) report_holds();
  }
  if (to.settled > 0) main_->advanced(stream, to.settled, 0, 0);
  if (to.far > 0) main_->far_advanced(stream, to.far);
}

void ParkedQueues::far_ahead_main(StreamId stream, uint64_t first, uint64_t last) {
  link::RangeSet waiting;
  const auto end = pending_.lower_bound({stream, last, 0});
  for (auto it = pending_.lower_bound({stream, first, 0}); it != end; ++it)
    waiting.add(it->second.at.first, it->second.at.last);
  if (!queues_.empty())
    for (const auto& [sequence, category] : main_->queue().markers(last)) waiting.add(sequence, sequence + 1);
  for (const link::Range& r : waiting.missing(first, last)) main_->far_ahead(stream, r.first, r.last);
}

void ParkedQueues::release_holds(Queue& queue) {
  const uint64_t far = queue.source->far();
  if (std::erase_if(queue.holds, [far](const Hold& hold) { return hold.end <= far; }) > 0) report_holds();
}

void ParkedQueues::report_holds() {
  link::RangeSet held;
  for (const Queue& queue : queues_)
    for (const Hold& hold : queue.holds) held.add(hold.records.first, hold.records.last);
  context_.retention.withhold_far(options_.target, std::move(held));
}

// --- copying

void ParkedQueues::run(std::function<Result<>()> job, std::function<void(const Result<>&)> done) {
  ++jobs_;
  auto outcome = std::make_shared<Result<>>();
  context_.disk.run([outcome, job = std::move(job)] { *outcome = job(); },
                    guarded(token_, [this, outcome, done = std::move(done)] {
                      --jobs_;
                      done(*outcome);
                    }));
}

void ParkedQueues::when_durable(port::Task task) {
  main_->writer().when_durable(std::move(task));
}

void ParkedQueues::persist(port::Task durable, bool last) {
  if (queues_.empty()) return main_->persist_now(std::move(durable));
  if (last)
    stopped_ = std::move(durable);
  else
    after_next_copy_.push_back(std::move(durable));
  begin_copy();
}

/// Copies the blocks that the output has passed. The others must wait: the main cursor cannot move over them yet, so
/// after a crash both logs would deliver them.
void ParkedQueues::begin_copy() {
  if (copying_ || ended_) return;
  PH_ASSERT(copy_.empty() && synced_ends_.empty() && ends_.empty(), "the previous copy is durable");
  copy_timer_->cancel();
  for (const auto& [stream, to] : reported_) {
    const auto end = pending_.lower_bound({stream, to.settled, 0});
    for (auto it = pending_.lower_bound({stream, 0, 0}); it != end; ++it) copy_[it->second.queue->name].push_back(it);
  }
  after_copy_ = std::exchange(after_next_copy_, {});
  copying_ = !copy_.empty();
  if (copying_) return continue_copy();
  for (port::Task& task : std::exchange(after_copy_, {})) when_durable(std::move(task));
  if (stopped_) end();
}

/// Begins no further work on the logs, because their next owner may open them.
void ParkedQueues::end() {
  ended_ = true;
  tick_timer_->cancel();
  main_->persist_now(std::exchange(stopped_, {}));
}

/// Writes one queue at a time. A failure repeats only that one, so that the others leave no abandoned bytes.
void ParkedQueues::continue_copy() {
  PH_ASSERT(copying_ && !copy_.empty(), "a copy has begun, and is not committed");
  const auto next =
      std::ranges::find_if(copy_, [](const auto& of) { return of.second[0]->second.queue->copied_bytes == 0; });
  if (next == copy_.end()) return commit_copy();
  Queue& queue = *next->second[0]->second.queue;
  if (!queue.source) {
    auto log = std::make_shared<std::unique_ptr<SegmentLog>>();
    return run(
        [log, options = log_options(queue), &files = context_.files, &store = context_.store,
         seed = context_.loop.random().next()]() -> Result<> {
          Random random(seed);
          PH_ASSIGN(*log, SegmentLog::open(options, files, store, random));
          return {};
        },
        [this, &queue, log](const Result<>& created) {
          queue.log = std::move(*log);
          const Result<> opened = created ? open_source(queue) : created;
          opened ? continue_copy() : copy_failed(opened.error());
        });
  }
  uint64_t bytes = 0;
  for (const auto& it : next->second) {
    Pending& p = it->second;
    p.sequence = queue.log->append(p.block, p.events, p.accepted_at);
    bytes += p.block.size();
  }
  auto entries = std::make_shared<port::WriteBatch>();
  queue.log->begin(*entries);
  run([log = queue.log] { return log->flush(); },
      [this, &queue, entries, bytes](const Result<>& flushed) {
        if (!flushed) {
          queue.log->finished(flushed);
          return copy_failed(flushed.error());
        }
        queue.log->add_flushed(*entries);
        synced_ends_.append(std::move(*entries));
        queue.copied_bytes = bytes;
        continue_copy();
      });
}

void ParkedQueues::copy_failed(const Error& error) {
  log_error("spool_not_parked", {{"route", options_.route}, {"target", options_.target}, {"error", error.to_string()}});
  if (stopped_) return end();
  copy_timer_->start(kParkedTick, [this] { continue_copy(); });
}

/// Moves the main cursor over the synced blocks. `ends_` is set first, so each batch with the new cursor also has the
/// new ends. The queues return the blocks when such a batch is durable.
void ParkedQueues::commit_copy() {
  bool held = false;
  for (const auto& [name, blocks] : std::exchange(copy_, {})) {
    link::Range unawaited;  // saves a search of the store for each block
    for (const auto& it : blocks) {
      const Pending& p = it->second;
      Queue& queue = *p.queue;
      PH_ASSERT(queue.copied_bytes > 0, "the main cursor passes a block only when its copy is synced");
      PH_ASSERT(it == blocks.front() || p.sequence >= queue.end, "the copies keep the order of the main log");
      queue.end = p.sequence + 1;
      queue.entry.events += p.events;
      queue.changed = true;
      queue.source->inherit_age(queue.end, *main_, p.at.first);
      if (options_.first_awaited && (p.at.first < unawaited.first || p.at.last > unawaited.last))
        unawaited = {p.at.first, options_.first_awaited(p.at.first)};
      const bool awaited = options_.first_awaited && unawaited.last < p.at.last;
      if (awaited || options_.relays) add_hold(queue, queues_.size(), p.at, awaited);
      held = held || !queue.holds.empty();
      pending_bytes_ -= p.block.size() + kPendingOverhead;
      pending_.erase(it);
    }
  }
  PH_ASSERT(pending_.empty() == (pending_bytes_ == 0), "pending_bytes_ counts the blocks in memory");
  ends_ = std::exchange(synced_ends_, {});
  if (held) report_holds();
  for (const auto& [stream, to] : reported_) move_main(stream, to);
  if (pending_.empty()) reported_.clear();
  disk_short_ = context_.reserve && context_.reserve->exhausted();
  when_durable([this] {
    ends_ = {};
    for (Queue& queue : queues_) {
      if (queue.copied_bytes == 0) continue;
      PH_ASSERT(queue.copied_bytes <= queue.pending_bytes, "a block is copied once");
      queue.pending_bytes -= std::exchange(queue.copied_bytes, 0);
      queue.log->finished({});
      queue.cached.reset();
    }
    for (port::Task& task : std::exchange(after_copy_, {})) context_.loop.post(guarded(token_, std::move(task)));
    copying_ = false;
    const bool urgent = stopped_ || !after_next_copy_.empty() || congested();
    copy_timer_->start(urgent ? Duration::zero() : kCopyAfter, [this] { begin_copy(); });
    drop_oldest();
    wake_output();
  });
}

LogSourceOptions::Written ParkedQueues::stage(port::WriteBatch& batch) {
  batch.append(ends_);
  std::vector<LogSourceOptions::Written> parts;
  for (Queue& queue : queues_)
    if (main_ && queue.source && std::exchange(queue.changed, false)) parts.push_back(queue.stage(batch));
  return [parts = std::move(parts)](bool written) {
    for (const auto& part : parts) part(written);
  };
}

// --- counters and limits

/// Includes the events that the main cursor has passed, but that are not readable in their queue yet.
uint64_t ParkedQueues::sum(uint64_t Counters::* counter) const {
  uint64_t sum = 0;
  for (const Queue& queue : queues_) {
    sum += queue.counters().*counter;
    if (counter == &Counters::queued) sum += queue.entry.events - queue.counters().in;
    if (counter == &Counters::queued_bytes && !ends_.empty()) sum += queue.copied_bytes;
  }
  return sum;
}

/// The main cursor counts parked events as delivered.
Counters ParkedQueues::counters() const {
  Counters c = main_->counters();
  for (const auto counter : {&Counters::dropped, &Counters::dropped_expired, &Counters::dropped_damaged,
                             &Counters::dropped_full, &Counters::dropped_keep, &Counters::dead_lettered,
                             &Counters::queued, &Counters::queued_bytes, &Counters::awaiting_far})
    c.*counter += sum(counter);
  for (const Queue& queue : queues_) {
    c.delivered -= queue.entry.events - queue.counters().delivered;
    if (const auto oldest = queue.counters().oldest_unacked)
      c.oldest_unacked = std::min(c.oldest_unacked.value_or(*oldest), *oldest);
  }
  if (options_.book) c.count_discarded(options_.book->total(tally::Count::discarded));
  return c;
}

void ParkedQueues::count_discarded(const NodeId& origin, const std::string& category, uint64_t events) {
  if (options_.book) options_.book->count_discarded(origin, category, events);
  main_->writer().changed(Write::later);
}

/// Parked events are older than all that wait in the main log. The largest queue loses its oldest ones first.
void ParkedQueues::drop_oldest() {
  if (options_.overflow != Overflow::drop_oldest) return;
  const auto waiting = [](const Queue& q) { return q.source ? q.source->queue().waiting_bytes_at_most() : 0; };
  for (size_t i = 0; i < queues_.size(); ++i) {
    uint64_t all = main_->queue().waiting_bytes_at_most();
    for (const Queue& queue : queues_) all += waiting(queue);
    const Queue& largest = *std::ranges::max_element(queues_, {}, waiting);
    const uint64_t bytes = waiting(largest);
    if (all <= options_.bytes_max || bytes == 0) return;
    largest.source->drop_oldest(bytes - std::min(bytes, all - options_.bytes_max));
    if (waiting(largest) == bytes) return;
  }
}

void ParkedQueues::tick() {
  if (disk_short_ && !context_.reserve->exhausted()) {
    disk_short_ = false;
    wake_output();
  }
  for (Queue& queue : queues_) {
    if (!queue.source || queue.closing) continue;
    release_holds(queue);
    if (queues_.size() > kQueuesMax / 2 && queue.drained() && !queue.awaited()) {  // spare copies take no last place
      while (queue.retention->has_spare()) queue.retention->free_spare();
      if (!std::exchange(queue.holds, {}).empty()) report_holds();
    }
    if (may_close(queue)) close(queue);
  }
  if (!queues_.empty()) tick_timer_->start(kParkedTick, [this] { tick(); });
}

/// Moves the counters to the main cursor, then removes the log. The next start repeats a removal that has failed.
void ParkedQueues::close(Queue& queue) {
  PH_ASSERT(!queue.closing, "the counters of a queue move once");
  if (of_destination(queue.entry.destination) == &queue) by_destination_.erase(queue.entry.destination);
  queue.entry.destination.clear();
  queue.closing = queue.changed = true;
  main_->queue().take_outcomes(queue.source->queue());
  queue.cached.reset();
  main_->queue().check_emptied();
  when_durable([this, &queue] {
    PH_ASSERT(queue.pending_bytes == 0, "no parked block refers to a queue that is removed");
    main_->signals().closed(queue.id());
    run([name = queue.name, directory = context_.directory, &files = context_.files,
         &store = context_.store] { return remove_log(files, store, name, directory + "/" + name); },
        [](const Result<>& removed) { log_failed_cleanup(removed); });
    queues_.remove_if([&queue](const Queue& other) { return &other == &queue; });
    limit_logged_ = false;
    wake_output();
  });
}

}  // namespace ph::spool
