#include "service/agent/agent_source.h"

#include <algorithm>
#include <utility>

#include "base/log.h"
#include "codec/event/block.h"
#include "service/agent/conversions.h"
#include "service/agent/file_marks.h"
#include "service/agent/ledger.h"
#include "service/agent/past_files.h"
#include "service/agent/reserved_positions.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copier.h"
#include "store/tally/books.h"

namespace ph::agent {
namespace {

constexpr size_t kLettersMax = 64;  // dead letters that are not on disk yet; then next() waits
// Dropped lines do not fill the window of a target, so next() itself ends the turn of the loop.
constexpr uint64_t kConvertedPerTurn = 2 * 1024 * 1024;

void ask_for_more(Ledger& ledger, const CursorStreams& streams, Cursor& c) {
  ledger.touch(c);
  if (std::exchange(c.reservation.writing, true)) return;
  ledger.when_durable([&streams, stream = c.stream] {
    Cursor* waiting = streams.find(stream);
    if (!waiting) return;
    waiting->reservation.writing = false;
    if (has_data(*waiting)) waiting->source->ready(*waiting);
  });
}

/// Takes the cursor behind a hole of its file. The positions of the hole are never sent, however many there are: a new
/// stream begins behind it. False: lines before the hole are not settled yet, and advanced() continues.
bool pass_hole(const AgentSource::Parts& parts, const CursorStreams& streams, OrderingGroups& groups, Cursor& c,
               uint64_t end) {
  c.at_hole = c.settled != c.read;
  if (c.at_hole) return false;
  Generation& g = *c.generation;
  log_warn("hole_skipped", {{"path", source_path(parts.options, g)}, {"from", c.read}, {"to", end}});
  parts.stats.hole_bytes += end - c.read;
  const StreamId before = c.stream;
  c.source->renew_cursor(c);
  if (!streams.find_any(before)) parts.ledger.when_durable([source = c.source, before] { source->closed(before); });
  c.settled = c.read = c.reservation.read_when_asked = c.streams.far_own = end;
  if (c.streams.past.empty()) c.far = end;
  c.window = c.read_window = {};
  c.in_oversize = false;
  if (has_data(c)) return true;
  groups.remove(c);
  parts.retirement.consider(g);
  return true;
}

/// Returns true if younger files wait for a rotated one that is read again after `delay`, as for the timeout of a
/// multiline event. They do so only once, because a program may go on writing to it.
bool awaits_last_event(Cursor& c, Instant now, Duration delay) {
  const Generation& g = *c.generation;
  if (!g.in_hidden() && g.name == log_of(g).original) return false;
  if (!c.events.awaited_until) c.events.awaited_until = now + delay;
  return now < *c.events.awaited_until;
}

}  // namespace

AgentSource::AgentSource(const Parts& parts, std::string route, TargetOptions target, CounterRecord counters)
    : parts_(parts),
      route_(std::move(route)),
      target_(std::move(target)),
      counted_(counters),
      streams_(target_.wants_far || target_.spares),
      waiting_(parts.loop, parts.backlogs, *this, streams_),
      counts_(parts.run, parts.table, parts.ledger, target_, streams_, waiting_),
      letters_({parts.run, parts.loop, parts.disk, parts.dead_letters, parts.stats},
               [this] {
                 parts_.ledger.touch(*this);  // counters that were held back are part of the next write
                 wake();                      // next() may have stopped at kLettersMax
               }),
      again_(parts.loop, [this](StreamId stream) {
        Cursor* c = streams_.find(stream);
        if (!c) return;
        c->again = false;
        c->stalled = 0;
        if (has_data(*c)) ready(*c);
      }) {}

void AgentSource::add_stream(Cursor& c) {
  streams_.add(c);
  waiting_.added(c);
}

void AgentSource::remove_stream(Cursor& c) {
  resume(c.stream);
  streams_.remove(c);
  waiting_.removed(c);
  groups_.remove(c);
  wake();
}

void AgentSource::ready(Cursor& c) {
  counts_.note_waiting();
  waiting_.changed(c);
  groups_.add(c);
  parts_.copier.watch(*c.generation);
  wake();
}

void AgentSource::wake() {
  if (waking_ || !parts_.run.running || !groups_.any() || !on_ready_) return;
  waking_ = true;
  parts_.copier.offered(*this);
  post_if_alive(parts_.loop, parts_.run, [this] {
    waking_ = false;
    if (on_ready_) on_ready_();
  });
}

port::Pulled AgentSource::next(size_t bytes_max) {
  parts_.copier.pulled(*this);
  const bool may_read =
      parts_.run.running && letters_.pending() < kLettersMax && converted_in_turn_ < kConvertedPerTurn;
  while (OrderingGroups::Group* group = may_read ? groups_.next_turn() : nullptr) {
    parts_.backlogs.pulled(*group->name);
    bool waits = false;
    while (!waits && !group->with_data.empty()) {
      Cursor& c = group->oldest();
      waits = c.generation->seen.awaits_copy;
      if (waits) break;
      waiting_.changed(c);
      c.reservation.demand = may_send(c, parts_.reader.step_max(c)) ? Demand::reads : Demand::waits;
      if (c.reservation.demand == Demand::waits) {
        ask_for_more(parts_.ledger, streams_, c);
        waits = true;  // and the group with it, so that its order stays
        break;
      }
      Generation& g = *c.generation;
      auto outcome = reads_copy(c) ? copy_reader_.read(c, bytes_max)
                     : c.end       ? parts_.reader.pass_over(c)
                                   : parts_.reader.read(c, bytes_max);
      if (outcome.read) {
        port::Batch batch = hand_out(c, std::move(*outcome.read));
        if (!has_data(c)) groups_.remove(c);
        groups_.end_turn(*group);
        return batch;
      }
      if (outcome.no_data == SourceReader::NoData::hole) {
        waits = !pass_hole(parts_, streams_, groups_, c, outcome.hole_end);
        continue;
      }
      c.stalled = g.size;
      if (outcome.again && !std::exchange(c.again, true)) again_.add(c.stream, *outcome.again);
      waits = outcome.again && group->with_data.size() > 1 && awaits_last_event(c, parts_.loop.now(), *outcome.again);
      if (waits) break;
      groups_.remove(c);
      if (outcome.no_data == SourceReader::NoData::replaced)
        parts_.scanner.replaced(g, outcome.stat);
      else if (outcome.no_data == SourceReader::NoData::unavailable)
        parts_.scanner.lost(g);
      else
        parts_.retirement.consider(g);
    }
    waits ? groups_.suspend(*group) : groups_.end_turn(*group);  // ready() lists a suspended group again
  }
  if (groups_.any() || groups_.any_suspended()) return port::NotReady{};
  return port::Empty{};
}

port::Batch AgentSource::hand_out(Cursor& c, SourceReader::Read read) {
  port::Batch& batch = read.batch;
  if (c.read < c.sent_before) count({.maybe_duplicate = batch.events}, nullptr);  // from a tail copy
  mark_before_unsynced(parts_.ledger, c, batch.last);
  parts_.ledger.ids().assign(c, batch, read.window);
  c.read = batch.last;
  c.reservation.sent_below = std::max(c.reservation.sent_below, c.read);
  c.read_window = read.window;
  if (read.window.end == batch.last && read.window.length == std::min<uint64_t>(batch.last, kWindowMax))
    batch.fingerprint = static_cast<uint32_t>(read.window.hash);
  c.in_oversize = read.in_oversize;
  c.events.parts_before = read.parts_before;
  c.events.split_since.reset();
  c.events.filtered.insert(c.events.filtered.end(), read.filtered.begin(), read.filtered.end());
  if (read.converted > 0 && std::exchange(converted_in_turn_, converted_in_turn_ + read.converted) == 0)
    post_if_alive(parts_.loop, parts_.run, [this] {
      if (std::exchange(converted_in_turn_, 0) >= kConvertedPerTurn) wake();
    });
  c.handed.push_back({batch.last, read.window, parts_.loop.wall_now(), batch.events, read.lost_bytes});
  c.queued_events += batch.events;
  queued_events_ += batch.events;
  // In time, so that the next ones need not wait.
  if (c.reservation.durable != 0 &&
      c.reservation.durable - std::min(c.reservation.durable, c.read) < parts_.reader.step_max(c) * 3 / 2)
    ask_for_more(parts_.ledger, streams_, c);
  if (read.dead_letter) {
    c.dead.push_back({batch.last, 1});
    ++c.queued_events;
    ++queued_events_;
    parts_.ledger.touch(c);
    letters_.write({parts_.loop.wall_now(), route_, target_.name, c.generation->category, "line_oversize", c.stream,
                    batch.first, batch.last, std::move(*read.dead_letter)});
  }
  watchers_.run(batch);
  return std::move(batch);
}

void AgentSource::will_use(StreamId stream, const std::string& receiver, port::Task durable) {
  Cursor* c = streams_.find(stream);
  if (!c) return;  // closed meanwhile: nothing of it is left to send
  bool known = std::find(c->receivers.begin(), c->receivers.end(), receiver) != c->receivers.end();
  if (!known) c->receivers.push_back(receiver);
  parts_.ledger.touch(*c);
  parts_.ledger.touch(*c->generation);
  parts_.ledger.when_durable(std::move(durable));
}

/// Runs `durable` when the counters are on disk as they are now: they are held back until the dead letters are.
void AgentSource::persist_now(port::Task durable) {
  letters_.when_written([this, t = std::move(durable)]() mutable { parts_.ledger.when_durable(std::move(t)); });
}

void AgentSource::advanced(StreamId stream, uint64_t settled, uint64_t events, uint64_t duplicates) {
  Cursor* const cursor = streams_.find(stream);
  if (!cursor) return;
  Cursor& c = *cursor;
  if (settled > c.read) {
    log_error("settled_beyond_read", {{"target", target_.name}, {"settled", settled}, {"read", c.read}});
    settled = c.read;
  }
  const CounterRecord before = counted_;
  counted_.delivered += events;
  counted_.duplicate += duplicates;
  const uint64_t from = c.settled;
  uint64_t passed = events;
  if (settled > c.settled) {
    c.settled = settled;
    while (!c.handed.empty() && c.handed.front().last <= settled) {
      c.window = c.handed.front().window;
      if (const uint64_t lost = c.handed.front().lost_bytes; lost > 0) {
        parts_.stats.dropped_bytes += lost;
        count({.dropped_bytes = lost}, &c);
      }
      c.handed.pop_front();
    }
    for (const DeadRange& d : c.dead)
      if (d.last <= settled) {
        counted_.dead_lettered += d.events;
        passed += d.events;
      }
    std::erase_if(c.dead, [settled](const DeadRange& d) { return d.last <= settled; });
    for (; !c.events.filtered.empty() && c.events.filtered.front().last <= settled; c.events.filtered.pop_front())
      counted_.dropped += c.events.filtered.front().events;
    if (c.lost && settled == *c.end) count_lost(c);
  }
  counts_.settled(c, from, before, counted_);
  parts_.ledger.arrivals().touch(*c.generation);
  // At the end of the sent events the queue is empty, even if the caller counted other numbers.
  passed = c.settled == c.read ? c.queued_events : std::min(passed, c.queued_events);
  c.queued_events -= passed;
  queued_events_ -= std::min(passed, queued_events_);
  parts_.ledger.touch(c);
  parts_.ledger.touch(*this);
  if (c.settled != c.read) return;
  parts_.retirement.consider(*c.generation);
  if (std::exchange(c.at_hole, false) && has_data(c)) ready(c);
}

/// Version 0.1.0 stored no far position without ack = "far", so the ledger writes such cursors again.
std::vector<port::OpenStream> AgentSource::open_streams() {
  streams_.each([this](Cursor& c) {
    if (!wants_far() && c.record.far < c.record.settled && !c.receivers.empty()) parts_.ledger.touch(c);
  });
  return streams_.open();
}

port::WriteBatch AgentSource::advance_entries(StreamId stream, uint64_t settled, uint64_t events) {
  port::WriteBatch entries;
  Cursor* c = streams_.find(stream);
  if (!c) return entries;
  commits_itself = true;
  c->record.known = true;
  advanced(stream, settled, events, 0);
  c->far = c->streams.far_own = c->settled;  // a sink of this node is the end of the way
  Generation& g = *c->generation;
  if (wants_far()) parts_.retirement.consider(g);
  if (!g.record.stored) entries.put(generation_key(g.id), encode(Ledger::record_of(g)));
  if (!g.record.stored && g.record.has_reading) entries.put(reading_key(g.id), encode(Conversions::record_of(g)));
  if (g.sync.marks_stored) entries.put(marks_key(g.id), encode_marks(g));  // the ledger may write them later than this
  entries.put(cursor_key(g.id, target_.name), encode(Ledger::record_of(*c)));
  entries.put(counter_key(counted_route(parts_.options, route_), target_.name), encode(counted_));
  return entries;
}

void AgentSource::far_advanced(StreamId stream, uint64_t far) {
  Cursor* c = streams_.find_any(stream);
  if (!c) return;
  const uint64_t before = c->far;
  for (const StreamId ended : streams_.far_advanced(*c, stream, far)) {
    parts_.ledger.touch(*c);
    parts_.ledger.when_durable([this, ended] { closed(ended); });  // receivers forget it then
  }
  if (c->far == before) return;
  parts_.ledger.arrivals().touch(*c->generation);
  parts_.ledger.touch(*c);
  parts_.retirement.consider(*c->generation);
}

void AgentSource::rejected(StreamId stream, uint64_t first, uint64_t last, Slice block, const std::string& reason) {
  Cursor* c = streams_.find(stream);
  if (!c) return;
  auto decoded = event::decode(block);
  uint64_t events = decoded && !decoded->gap ? decoded->events : 0;
  auto at = std::find_if(c->dead.begin(), c->dead.end(), [last](const DeadRange& d) { return d.last >= last; });
  if (at != c->dead.end() && at->last == last) return;  // repeated: rejects are reported until they are settled
  c->dead.insert(at, {last, events});
  parts_.ledger.touch(*c);
  letters_.write({parts_.loop.wall_now(), route_, target_.name, c->generation->category, reason, stream, first, last,
                  std::move(block)});
}

void AgentSource::discarded(const NodeId& origin, const std::string& category, uint64_t events) {
  if (target_.book) target_.book->count_discarded(origin, category, events);
  parts_.ledger.touch(*this);
}

void AgentSource::rerouted_unasked(uint64_t events, port::Task durable) {
  count({.maybe_duplicate = events}, nullptr);
  persist_now(std::move(durable));
}

void AgentSource::count(const CounterRecord& more, const Cursor* unread_by) {
  if (unread_by) counts_.vanished(*unread_by, more.dropped_bytes, 0);
  counted_.maybe_duplicate += more.maybe_duplicate;
  counted_.dropped_bytes += more.dropped_bytes;
  parts_.ledger.touch(*this);
  if (more.dropped_bytes == 0) return;
  parts_.ledger.touch_loss(*this);
  // A loss is stored before its alarm can be resolved. Otherwise a crash would count and report it a second time.
  if (parts_.run.running) parts_.ledger.when_durable([] {});  // a start writes anyway
}

void AgentSource::renew(StreamId stream) {
  Cursor* c = streams_.find(stream);
  if (!c) return;
  ++parts_.stats.renewed;
  log_error("stream_renewed", {{"target", target_.name},
                               {"path", source_path(parts_.options, *c->generation)},
                               {"reason", "a receiver knows more of it than this node: was it rolled back?"}});
  if (const uint64_t copied = c->generation->tail.copied.end(); c->end && c->settled < copied) {
    c->sent_before = copied;
    if (!c->lost) c->lost = std::make_unique<Loss>(Loss{.first = copied, .handed = *c->end, .found = {}});
  } else if (c->end) {  // its bytes can't be read again
    c->lost ? count_lost(*c) : count({.dropped_bytes = *c->end - c->settled}, c);
    c->settled = c->read = *c->end;
    groups_.remove(*c);
    wake();
  } else {
    count({.maybe_duplicate = parts_.reader.lines(*c->generation, c->settled, c->generation->size).value_or(0)},
          nullptr);
  }
  renew_cursor(*c);
  if (c->end) parts_.retirement.consider(*c->generation);
}

void AgentSource::renew_cursor(Cursor& c) {
  resume(c.stream);
  streams_.renew(c, parts_.loop.random());
  c.again = false;  // the planned entries have the previous stream
  c.reservation.durable = c.reservation.asked = c.reservation.sent_below = 0;
  c.reservation.read_when_asked = c.settled;
  c.reservation.writing = false;
  c.reservation.demand = Demand::reads;
  queued_events_ -= std::min(c.queued_events, queued_events_);
  c.queued_events = 0;
  c.read = c.settled;
  c.far = std::min(c.far, c.settled);
  c.read_window = c.window.end == c.read ? c.window : CursorFingerprint{};
  if (c.window.end > c.settled) c.window = {};
  c.in_oversize.reset();
  c.stalled = 0;
  c.handed.clear();
  c.dead.clear();
  c.events.filtered.clear();
  c.receivers.clear();
  parts_.ledger.touch(c);
  if (has_data(c)) ready(c);
}

void AgentSource::ended(Cursor& c, uint64_t unread) {
  resume(c.stream);
  groups_.remove(c);
  wake();
  if (unread > 0) count({.dropped_bytes = unread}, &c);
}

void AgentSource::found(StreamId stream, uint64_t first, uint64_t last) {
  Cursor* c = streams_.find(stream);
  if (c && c->lost && last > c->lost->first)
    c->lost->found.add(std::max(first, c->lost->first), std::min(last, *c->end));
}

void AgentSource::count_lost(Cursor& c) {
  if (std::exchange(c.lost->counted, true)) return;
  const uint64_t missing = c.lost->missing_bytes(*c.end);
  if (missing == 0) return;
  log_warn("source_bytes_dropped",
           {{"target", target_.name}, {"path", source_path(parts_.options, *c.generation)}, {"bytes", missing}});
  parts_.stats.dropped_bytes += missing;
  count({.dropped_bytes = missing}, &c);
}

void AgentSource::recovered(const Cursor& c, uint64_t bytes) {
  counts_.vanished(c, 0, bytes);
  counted_.dropped_bytes -= std::min(bytes, counted_.dropped_bytes);
  parts_.ledger.touch_loss(*this);
  parts_.ledger.touch(*this);
}

void AgentSource::closed(StreamId stream) {
  if (on_closed_) on_closed_(stream);
}

port::TargetCounters AgentSource::counters() const {
  port::TargetCounters out;
  out.delivered = counted_.delivered;
  out.duplicate = counted_.duplicate;
  out.maybe_duplicate = counted_.maybe_duplicate;
  out.dropped = out.dropped_filter = counted_.dropped;
  out.dropped_bytes = counted_.dropped_bytes;
  out.dead_lettered = counted_.dead_lettered;
  out.queued = queued_events_;
  out.in = out.delivered + out.dropped + out.dead_lettered + out.queued;
  if (target_.book) out.count_discarded(target_.book->total(tally::Count::discarded));
  const WaitingLines::Sum waiting = waiting_.sum();
  out.queued_bytes = waiting.queued_bytes;
  out.unread_bytes = waiting.unread_bytes;
  out.oldest_unacked = waiting.oldest;
  if (awaits_far()) streams_.each([&](const Cursor& c) { out.awaiting_far += delivery_of(c).keeps_settled() ? 1 : 0; });
  return out;
}

// --- held groups
//
// If a receiver does not take a category, no more of its events are returned, and events that no receiver has are read
// again later. Events that cannot be read again stay with the caller of next().

bool AgentSource::take_back(StreamId stream, uint64_t from) {
  Cursor* c = streams_.find(stream);
  if (!c || from < c->settled || from > c->read) return false;
  const Generation& g = *c->generation;
  if (c->end ? !g.tail.copied.exists() || c->read > g.tail.copied.end() : !g.seen.verified) return false;
  const bool dead = std::ranges::any_of(c->dead, [from](const DeadRange& d) { return d.last > from; });
  const bool ends_there =
      from == c->settled || std::ranges::any_of(c->handed, [from](const Handed& h) { return h.last == from; });
  if (dead || !ends_there) return false;
  groups_.hold(*c);
  parts_.stats.taken_back_bytes += c->read - from;
  uint64_t events = 0;
  while (!c->handed.empty() && c->handed.back().last > from) {
    events += c->handed.back().events;
    c->handed.pop_back();
  }
  c->events.filtered.remove_if([from](const FilteredRange& range) { return range.last > from; });
  events = std::min(events, c->queued_events);
  c->queued_events -= events;
  queued_events_ -= std::min(events, queued_events_);
  if (from < c->read) {
    c->read = from;
    c->read_window = !c->handed.empty()      ? c->handed.back().window
                     : c->window.end == from ? c->window
                                             : CursorFingerprint{};
    c->in_oversize.reset();
    c->stalled = 0;
  }
  if (has_data(*c)) ready(*c);
  return true;
}

void AgentSource::resume(StreamId stream) {
  if (const Cursor* c = streams_.find(stream); c && groups_.release(*c)) wake();
}

}  // namespace ph::agent
