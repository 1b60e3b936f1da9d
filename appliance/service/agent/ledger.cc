#include "service/agent/ledger.h"

#include <algorithm>
#include <utility>

#include "base/coding.h"
#include "base/log.h"
#include "core/agent/conversion_records.h"
#include "service/agent/agent_source.h"
#include "service/agent/file_marks.h"
#include "service/agent/reserved_positions.h"
#include "service/agent/source_options.h"

namespace ph::agent {

/// A write: its records for the disk thread, and the callbacks for its end.
constexpr uint64_t kTrickleBytes = 16 << 10;

struct Ledger::Flush {
  port::WriteBatch batch;
  Result<> outcome;
  struct Written {
    StreamId generation;
    AgentSource* source;
    uint64_t settled;
    uint64_t far;
    CursorFingerprint window;
    StreamId stream;
    uint64_t reserved;
  };
  std::vector<Written> cursors;
  std::vector<StreamId> generations;
  std::vector<AgentSource*> sources;
  port::WriteBatch extra;  // again, should the write fail
  std::vector<port::Task> waiters;
};

/// Adds a generation or cursor to the list for the next write, once.
template <class Item>
void Ledger::list(std::vector<Item*>& to, Item& item) {
  if (std::exchange(item.record.dirty, true)) return;
  item.record.dirty_at = to.size();
  to.push_back(&item);
}

Ledger::Ledger(const Parts& parts, port::Files& files)
    : parts_(parts),
      ids_({parts.options, parts.run, parts.store, parts.table, *this, parts.reader}, files),
      timer_(parts.loop.make_timer()) {}

void Ledger::touch(Generation& g) {
  list(generations_, g);
  arm();
}

void Ledger::touch(Cursor& c) {
  list(cursors_, c);
  c.source->waiting_.changed(c);
  if (!c.generation->record.stored) touch(*c.generation);
  arm();
}

void Ledger::touch(AgentSource& source) {
  if (std::find(sources_.begin(), sources_.end(), &source) == sources_.end()) sources_.push_back(&source);
  arm();
}

void Ledger::touch_loss(const AgentSource& source) {
  if (!source.commits_itself && !losses_apart_.contains(&source)) return;
  put(loss_key(counted_route(parts_.options, source.route()), source.target()),
      encode(CounterRecord{.dropped_bytes = source.counted_.dropped_bytes}));
}

void Ledger::when_durable(port::Task task) {
  waiters_.push_back(std::move(task));
  if (writing_) {
    again_ = true;
    return;
  }
  // Posted, so that further records of this loop iteration are part of the write.
  post_if_alive(parts_.loop, parts_.run, [this] { flush(); });
}

void Ledger::forget(Generation& g, port::Task done) {
  drop(g);
  for (const auto& c : g.cursors) extra_.remove(cursor_key(g.id, c->source->target()));
  extra_.remove(generation_key(g.id));
  extra_.remove(marks_key(g.id));
  arrivals_.forget(g);
  ids_.forget(g);
  if (g.record.has_reading) extra_.remove(reading_key(g.id));
  waiters_.push_back(std::move(done));
  arm();  // lazily: nothing waits for it but the receivers' memory
}

void Ledger::finish(port::Task done) {
  std::string boot;
  put_fixed<uint64_t>(boot, parts_.run.boot);
  extra_.put(std::string(kCleanKey), std::move(boot));
  when_durable(std::move(done));
}

/// Returns the stored positions. If a sink commits its cursors itself, they must be read from the store.
Ledger::Stored Ledger::stored(const Cursor& c) const {
  if (!c.source->commits_itself) return {c.record.settled, c.record.far};
  auto value = parts_.store.get(cursor_key(c.generation->id, c.source->target()));
  if (!value || !*value) return {};
  auto record = decode_cursor(**value);
  return record ? Stored{record->settled, record->far} : Stored{};
}

bool Ledger::settled_at(const Cursor& c, uint64_t position) const {
  return stored(c).settled >= position;
}

bool Ledger::released_at(const Cursor& c, uint64_t position) const {
  const Stored s = stored(c);
  return Delivery{s.settled, s.far, c.source->awaits_far()}.first_needed() >= position;
}

void Ledger::drop(Generation& g) {
  // The places stay empty: thousands of generations may end between two writes.
  if (std::exchange(g.record.dirty, false)) generations_[g.record.dirty_at] = nullptr;
  for (auto& c : g.cursors)
    if (std::exchange(c->record.dirty, false)) cursors_[c->record.dirty_at] = nullptr;
}

GenerationRecord Ledger::record_of(const Generation& g) {
  return {g.id,    g.state,    g.identity,  g.boot, g.order,     g.proven, g.prefix,
          g.group, g.category, g.directory, g.name, g.truncated, g.copy};
}

CursorRecord Ledger::record_of(const Cursor& c) {
  // A later link must not wait for events that another target has settled.
  const uint64_t far = c.source->wants_far() ? c.far : c.settled;
  CursorRecord record{c.stream,    c.settled,           far, std::max(c.read, c.settled), c.end, c.window,
                      c.receivers, c.reservation.asked, {}};
  for (const Past& p : c.streams.past) record.past.push_back(p.record);
  return record;
}

void Ledger::arm() {
  if (writing_ || timer_->pending()) return;
  timer_->start(parts_.options.flush, [this] {
    // Each write costs a page of flash, so the cursors of a steady trickle wait for a second period.
    const auto trickles = [](const Cursor* c) {
      return c && c->generation->sync.marks_stored && c->generation->state == GenerationState::live &&
             c->settled < c->record.settled + kTrickleBytes;
    };
    if (!waiters_.empty() || !generations_.empty() || cursors_.empty() || !std::ranges::all_of(cursors_, trickles))
      return flush();
    timer_->start(parts_.options.flush, [this] { flush(); });
  });
}

void Ledger::build(Flush& f) {
  std::vector<Cursor*> kept_cursors;
  for (Cursor* c : cursors_) {
    if (!c) continue;
    // The stored cursor does not move before the dead letters are on disk. Requests to use a receiver, or to reserve
    // positions, do not wait for that.
    bool held = c->source->letters_pending() > 0;
    c->record.dirty = false;
    if (held) list(kept_cursors, *c);
    if (held && waiters_.empty()) continue;
    Generation& g = *c->generation;
    // The size and prefix in the generation's record distinguish a power failure and a truncation from growth, so they
    // are written with the cursor.
    list(generations_, g);
    // Before its first commit such a sink has nothing that this record could take back.
    if (c->source->commits_itself && c->record.known) continue;
    c->record.known = true;
    reserve_positions(*c, parts_.reader.step_max(*c));
    CursorRecord record = record_of(*c);
    if (held && c->record.settled <= c->settled) {
      record.settled = c->record.settled;
      record.far = std::min(record.far, c->record.settled);
      record.window = c->record.window;
    }
    f.batch.put(cursor_key(g.id, c->source->target()), encode(record));
    f.cursors.push_back({g.id, c->source, record.settled, record.far, record.window, c->stream, c->reservation.asked});
  }
  cursors_ = std::move(kept_cursors);
  for (Generation* g : generations_) {
    if (!g) continue;
    g->record.dirty = false;
    f.batch.put(generation_key(g->id), encode(record_of(*g)));
    f.generations.push_back(g->id);
  }
  generations_.clear();
  std::vector<AgentSource*> kept_sources;
  for (AgentSource* s : sources_) {
    if (s->letters_pending() > 0) {
      kept_sources.push_back(s);
    } else if (!s->commits_itself) {
      f.batch.put(counter_key(counted_route(parts_.options, s->route()), s->target()), encode(s->counted_));
      s->counts_.stage(f.batch);
      f.sources.push_back(s);
    }
  }
  sources_ = std::move(kept_sources);
  f.extra = std::move(extra_);
  extra_ = {};
  f.batch.append(f.extra);
  f.waiters.swap(waiters_);
}

void Ledger::flush() {
  if (writing_) {
    again_ = true;
    return;
  }
  timer_->cancel();
  auto f = std::make_shared<Flush>();
  build(*f);
  if (f->batch.empty() && f->waiters.empty()) return;
  writing_ = true;
  parts_.disk.run(
      [f, &store = parts_.store] {
        if (!f->batch.empty()) f->outcome = store.write(f->batch, true);
      },
      [this, alive = parts_.run.alive, f] {
        if (*alive) completed(f);
      });
}

void Ledger::completed(std::shared_ptr<Flush> f) {
  writing_ = false;
  if (!f->outcome) {
    ++parts_.stats.store_failures;
    log_error("agent_store_write_failed", {{"error", f->outcome.error().to_string()}});
    for (StreamId id : f->generations)
      if (Generation* g = parts_.table.find(id)) touch(*g);
    for (const auto& w : f->cursors)
      if (Generation* g = parts_.table.find(w.generation))
        for (auto& c : g->cursors)
          if (c->source == w.source) touch(*c);
    for (AgentSource* s : f->sources) touch(*s);
    for (AgentSource* s : f->sources) s->counts_.not_written();
    port::WriteBatch newer = std::move(extra_);
    extra_ = std::move(f->extra);
    extra_.append(std::move(newer));
    waiters_.insert(waiters_.begin(), std::make_move_iterator(f->waiters.begin()),
                    std::make_move_iterator(f->waiters.end()));
    again_ = false;
    timer_->start(std::max<Duration>(parts_.options.flush, std::chrono::seconds(1)), [this] { flush(); });
    return;
  }
  for (StreamId id : f->generations)
    if (Generation* g = parts_.table.find(id)) g->record.stored = true;
  for (const auto& w : f->cursors) {
    Generation* g = parts_.table.find(w.generation);
    if (!g) continue;
    for (auto& c : g->cursors) {
      if (c->source != w.source) continue;
      c->record.settled = w.settled;
      c->record.far = w.far;
      c->record.window = w.window;
      if (c->stream == w.stream) c->reservation.durable = std::min(w.reserved, c->reservation.asked);
    }
  }
  for (auto& task : f->waiters) task();
  if (again_) {
    again_ = false;
    flush();
  } else if (!generations_.empty() || !cursors_.empty() || !sources_.empty() || !extra_.empty()) {
    arm();
  }
}

}  // namespace ph::agent
