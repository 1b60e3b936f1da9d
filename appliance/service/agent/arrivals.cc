#include "service/agent/arrivals.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "base/coding.h"
#include "base/log.h"
#include "base/stored_records.h"
#include "service/agent/agent_source.h"
#include "service/agent/ledger.h"
#include "service/agent/source_options.h"

namespace ph::agent {
namespace {

constexpr std::string_view kArrivalsPrefix = stored::prefix("agent_arrivals");
constexpr Duration kArrivalsRound = 1s;
constexpr Duration kStoredAfter = 250ms;  // a healthy target has its lines by then, so their times cost no write

std::string arrivals_key(StreamId id, uint64_t page) {
  std::string key(kArrivalsPrefix);
  put_key(key, id.value);
  put_key(key, page);
  return key;
}

bool times_needed(const Generation& g) {
  return !g.retirement.forgetting &&
         first_readable(g) <
             (g.readable() ? g.arrivals.times.end() : std::min(g.arrivals.times.end(), g.tail.copied.end()));
}

ArrivalTimes::Pages united(ArrivalTimes::Pages a, ArrivalTimes::Pages b) {
  if (a.first == a.last || b.first == b.last) return a.first == a.last ? b : a;
  return {std::min(a.first, b.first), std::max(a.last, b.last)};
}

}  // namespace

Arrivals::Arrivals(const Parts& parts) : parts_(parts), timer_(parts.loop.make_timer()) {}

Result<> Arrivals::load() {
  // No run has missed the lines that a new agent finds. An old date could make a server delete them at once.
  if (!parts_.run.last.targets_known && parts_.table.size() == 0) earliest_ = parts_.loop.wall_now();
  return parts_.store.scan(kArrivalsPrefix, [this](ByteView key, ByteView value) {
    const ByteView numbers = key.substr(kArrivalsPrefix.size());
    const StreamId id{numbers.size() == 16 ? load_key(numbers.data()) : 0};
    if (parts_.run.last.of_other_parts.contains(id)) return true;
    Generation* const g = parts_.table.find(id);
    const uint64_t page = g ? load_key(numbers.data() + 8) : 0;
    if (g && (g->arrivals.times.parts() == 0 || page == g->arrivals.stored_pages.last) &&
        g->arrivals.times.load_page(page, value)) {
      g->arrivals.stored_pages = united(g->arrivals.stored_pages, {page, page + 1});
      return true;
    }
    if (g) {
      stored::removing("agent_arrivals", key);
      log_warn("arrival_times_damaged", {{"path", source_path(parts_.options, *g)}});
    }
    parts_.ledger.remove(std::string(key));
    return true;
  });
}

void Arrivals::note(Generation& g, bool found) {
  ArrivalTimes& times = g.arrivals.times;
  if (g.size <= times.end() || g.cursors.empty()) return;
  const WallTime now = parts_.loop.wall_now();
  const WallTime written = g.seen.modified_ns > 0 ? std::min(now, from_unix_ms(g.seen.modified_ns / 1'000'000)) : now;
  const bool first = times.parts() == 0;
  if (first) {
    g.arrivals.written_at = written;
    g.arrivals.written_end = g.size;
  }
  // Bytes that the agent finds late are at least as old as the last change of their file.
  const bool late = found || !parts_.run.running || (first && g.retirement.overdue);
  const WallTime earliest = first ? earliest_ : times.find(times.end()).at;
  times.note(first_readable(g), g.size, late ? std::min(now, std::max(written, earliest)) : now);
  limit(g);
  touch(g);
}

bool Arrivals::is_older_than_agent(const Generation& g) const {
  // An own time costs a table and the slower way of reading, which a few minutes are not worth.
  constexpr Duration kOld = std::chrono::minutes(10);
  return g.seen.modified_ns > 0 && from_unix_ms(g.seen.modified_ns / 1'000'000) + kOld < earliest_;
}

void Arrivals::limit(Generation& g) {
  const auto thin = [this](Generation& large) {
    log_info("arrival_times_merged",
             {{"path", source_path(parts_.options, large)}, {"parts", large.arrivals.times.parts()}});
    large.arrivals.times.thin();
    ++parts_.stats.time_merges;
    touch(large);
  };
  if (g.arrivals.times.parts() > kPartsMax) thin(g);
  if (++added_ < kPartsMax + parts_.table.size()) return;
  added_ = 0;
  size_t all = 0;
  parts_.table.each([&all](const Generation& each) { all += each.arrivals.times.parts(); });
  if (all <= kPartsInAll + ArrivalTimes::kPageParts * parts_.table.size()) return;
  const size_t average = all / parts_.table.size();
  parts_.table.each([&](Generation& each) {
    if (each.arrivals.times.parts() > average / 2) thin(each);
  });
}

void Arrivals::touch(const Generation& g) {
  if (stopped_ || g.arrivals.times.parts() == 0) return;
  touched_.insert(g.id);
  if (!timer_->pending()) timer_->start(kArrivalsRound, [this] { round(); });
}

/// Adds the changes of the stored pages. Without `keeps`, none of them stays.
void Arrivals::stage(Generation& g, bool keeps, port::WriteBatch& to) const {
  const ArrivalTimes::Pages pages = keeps ? g.arrivals.times.pages() : ArrivalTimes::Pages{};
  const ArrivalTimes::Pages before = std::exchange(g.arrivals.stored_pages, pages);
  const uint64_t changed = g.arrivals.times.take_changed_page();
  const bool failed = std::exchange(g.arrivals.pages_failed, false);
  for (uint64_t page = before.first; page < before.last; ++page)
    if (!pages.contain(page)) to.remove(arrivals_key(g.id, page));
  for (uint64_t page = pages.first; page < pages.last; ++page)
    if (failed || page >= changed || !before.contain(page))
      to.put(arrivals_key(g.id, page), g.arrivals.times.encode_page(page));
}

void Arrivals::round() {
  const auto batch = std::make_shared<port::WriteBatch>();
  std::vector<std::pair<StreamId, ArrivalTimes::Pages>> staged;  // with their pages before
  for (const StreamId id : std::exchange(touched_, {})) {
    Generation* const g = parts_.table.find(id);
    if (!g) continue;
    g->arrivals.times.forget(first_readable(*g));
    const bool needed = times_needed(*g);
    const bool young =
        needed && g->arrivals.stored_pages.first == g->arrivals.stored_pages.last &&
        std::chrono::abs(parts_.loop.wall_now() - g->arrivals.times.find(first_readable(*g)).at) < kStoredAfter;
    if (young) {
      touch(*g);
      continue;
    }
    staged.emplace_back(id, g->arrivals.stored_pages);
    stage(*g, needed, *batch);
  }
  if (batch->empty()) return;
  const auto outcome = std::make_shared<Result<>>();
  parts_.disk.run([batch, outcome, &store = parts_.store] { *outcome = store.write(*batch, false); },
                  [this, alive = parts_.run.alive, outcome, staged = std::move(staged)] {
                    if (!*alive || *outcome) return;
                    ++parts_.stats.store_failures;
                    for (const auto& [id, before] : staged) {
                      Generation* const g = parts_.table.find(id);
                      if (!g) continue;
                      g->arrivals.stored_pages = united(g->arrivals.stored_pages, before);
                      g->arrivals.pages_failed = true;
                      touch(*g);
                    }
                  });
}

void Arrivals::write_with_ledger(const port::WriteBatch& batch) const {
  for (const port::WriteBatch::Entry& entry : batch.entries())
    entry.value ? parts_.ledger.put(entry.key, *entry.value) : parts_.ledger.remove(entry.key);
}

void Arrivals::forget(Generation& g) {
  port::WriteBatch batch;
  stage(g, false, batch);
  write_with_ledger(batch);
}

void Arrivals::stop() {
  stopped_ = true;
  timer_->cancel();
  port::WriteBatch batch;
  parts_.table.each([&](Generation& g) {
    const bool stored = g.arrivals.stored_pages.first != g.arrivals.stored_pages.last;
    if (stored && !touched_.contains(g.id)) return;
    g.arrivals.times.forget(first_readable(g));
    stage(g, times_needed(g), batch);
  });
  write_with_ledger(batch);
}

WallTime waiting_since(const Generation& g, uint64_t position) {
  return g.arrivals.times.parts() == 0 || position < g.arrivals.written_end ? g.arrivals.written_at
                                                                            : g.arrivals.times.find(position).at;
}

}  // namespace ph::agent
