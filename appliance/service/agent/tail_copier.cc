#include "service/agent/tail_copier.h"

#include <algorithm>
#include <utility>

#include "base/counted.h"
#include "base/log.h"
#include "codec/event/passed_over.h"
#include "service/agent/agent_source.h"
#include "service/agent/conversions.h"
#include "service/agent/file_marks.h"
#include "service/agent/ledger.h"
#include "service/agent/reserved_positions.h"
#include "service/agent/retirement.h"
#include "service/agent/scan.h"
#include "service/agent/source_options.h"
#include "service/agent/tail_copy_files.h"

namespace ph::agent {
namespace {

constexpr Duration kCopyRound = 500ms;
constexpr Duration kLagMax = 3s;
constexpr Duration kDeletedLagMax = 400ms;  // a crash would lose these lines
constexpr Duration kCopyTurn = 10ms;
constexpr Duration kCopyAtStop = 1s;  // for files that a start can find again
constexpr size_t kWokenPerRound = 64;
constexpr uint64_t kUnsyncedCopyMax = uint64_t{32} << 20;

uint64_t needed_from(const Generation& g) {
  uint64_t first = g.size;
  for (const auto& c : g.cursors) first = std::min(first, delivery_of(*c).first_needed());
  return first;
}

bool lines_wait(const Generation& g) {
  return g.readable() && g.seen.verified && std::ranges::any_of(g.cursors, [](const auto& c) {
           return delivery_of(*c).first_needed() < c->read || has_data(*c);
         });
}

/// Returns true if a target needs lines before the copy, as one that was added to the route.
bool copy_begins_late(const Generation& g) {
  return g.tail.copied.exists() && needed_from(g) < g.tail.copied.parts.front().first;
}

/// Returns the fingerprints of the records that a receiver may have. They tell its lines from those of a clone.
std::vector<uint32_t> checkpoints_of(const Generation& g, const event::RecordBlock& block) {
  uint64_t sent = 0;
  for (const auto& c : g.cursors)
    if (c->settled < block.last()) sent = std::max(sent, c->reservation.sent_below);
  std::vector<uint32_t> out;
  if (sent <= block.first) return out;
  const uint64_t first = block.first - std::min<uint64_t>(block.first, kWindowMax);
  std::string bytes(std::min(sent, block.last()) - first, '\0');
  bytes.resize(g.open.file->read_at(first, bytes.data(), bytes.size()).value_or(0));
  size_t end = block.first - first;
  for (const event::Record& record : block.records) {
    end += record.span;
    if (end > bytes.size()) break;
    const size_t length = std::min(end, kWindowMax);
    out.push_back(static_cast<uint32_t>(content_hash(ByteView(bytes).substr(end - length, length))));
  }
  return out;
}

}  // namespace

void TailCopier::watch(Generation& g) {
  if (!is_tailed(parts_.options, g) && !g.tail.copied.exists()) return;
  watched_.try_emplace(g.id, Watched{g.size, parts_.loop.now()});
  awake_.insert(g.id);
  if (!round_timer_->pending()) round_timer_->start(kCopyRound, [this] { round(); });
}

void TailCopier::hurry(Generation& g) {
  if (const auto it = watched_.find(g.id); it != watched_.end() && lines_wait(g)) enqueue(g, it->second);
}

void TailCopier::copy_now(Generation& g) {
  const auto it = watched_.find(g.id);
  if (it == watched_.end() || !parts_.run.running || !lines_wait(g) || caught_up(g)) return;
  if (!refusal_ || g.state == GenerationState::draining) {
    Cursor& c = place_cursor(g, it->second);
    const SourceReader::Outcome outcome = parts_.reader.read(c, limits::kBlockBytesMax);
    if (outcome.read) (void)advance(g, c, outcome);  // after a failure, the next turn reports it
  }
  enqueue(g, it->second);
}

bool TailCopier::caught_up(const Generation& g) const {
  if (copy_begins_late(g)) return false;
  const auto it = watched_.find(g.id);
  const Cursor* const c = it == watched_.end() ? nullptr : it->second.cursor.get();
  return (g.tail.copied.exists() && g.tail.copied.end() >= g.size) ||
         (c && c->stalled == g.size && g.final_size != g.size);
}

void TailCopier::round() {
  for (size_t n = std::min(kWokenPerRound, watched_.size()); n > 0; --n) {
    const auto next = watched_.upper_bound(last_woken_);
    last_woken_ = (next == watched_.end() ? watched_.begin() : next)->first;
    awake_.insert(last_woken_);
  }
  if (parts_.run.running)
    for (const StreamId id : std::vector(awake_.begin(), awake_.end())) examine(id);
  turn();
  if (!watched_.empty()) round_timer_->start(kCopyRound, [this] { round(); });
}

void TailCopier::examine(StreamId id) {
  Watched& watched = watched_.at(id);
  Generation* const g = parts_.table.find(id);
  if (g) release(*g);
  const bool waits = g && is_tailed(parts_.options, *g) && lines_wait(*g);
  if (!waits) watched.size = 0;
  const bool lagging = waits && lags(*g, watched);
  if (lagging) {
    for (const auto& c : g->cursors)
      if (ignored_for(*c) >= kCopyRound && pause_positions(*c)) parts_.ledger.touch(*c);
    note_size(*g);
    enqueue(*g, watched);
  }
  if (watched.queued) return;
  if (!waits || (lagging && caught_up(*g))) awake_.erase(id);
  if (!waits && !(g && g->tail.copied.exists())) watched_.erase(id);
}

Duration TailCopier::ignored_for(const Cursor& c) const {
  const auto offer = offered_.find(c.source);
  return offer == offered_.end() ? Duration::zero() : parts_.loop.now() - offer->second;
}

bool TailCopier::lags(const Generation& g, Watched& watched) const {
  const Instant now = parts_.loop.now();
  if (needed_from(g) >= watched.size) {
    watched.size = g.size;
    watched.since = now;
  }
  const bool deleted = g.state == GenerationState::draining && !g.in_archive();
  return now - watched.since >= (deleted ? kDeletedLagMax : kLagMax) ||
         std::ranges::any_of(g.cursors, [this](const auto& c) { return ignored_for(*c) >= kLagMax; });
}

void TailCopier::release_all() {
  for (const auto& [id, watched] : watched_)
    if (Generation* const g = parts_.table.find(id)) release(*g);
}

/// Only stored cursors count, because a crash takes the others back.
void TailCopier::release(Generation& g) {
  while (g.tail.copied.exists()) {
    const uint64_t end = g.tail.copied.parts.front().last;
    const auto needs = [&](const auto& c) {
      return delivery_of(*c).first_needed() < end || !parts_.ledger.released_at(*c, end);
    };
    if (std::ranges::any_of(g.cursors, needs) ||
        std::ranges::any_of(g.former, [end](const FormerTarget& f) { return f.settled < end; }))
      return;
    parts_.copy_files.release(g.id, g.tail.copied, end);
  }
}

/// Stores the size and prefix of a file that no target reads. If the file vanishes during a stop, they identify its
/// compressed rotation, or else give the number of lost bytes.
void TailCopier::note_size(Generation& g) {
  if (g.seen.unreadable || std::exchange(g.tail.noted_size, g.size) == g.size) return;
  if (g.proven < g.size) (void)parts_.reader.unchanged(g);  // the scan handles other content
  parts_.ledger.touch(g);
}

void TailCopier::enqueue(const Generation& g, Watched& watched) {
  if (watched.queued || g.seen.unreadable || caught_up(g)) return;
  watched.queued = true;
  g.state == GenerationState::draining ? queue_.push_front(g.id) : queue_.push_back(g.id);
  if (!refusal_ && !turn_timer_->pending()) turn_timer_->start({}, [this] { turn(); });
}

void TailCopier::turn() {
  if (!parts_.run.running) return;
  TailCopyFiles& files = parts_.copy_files;
  const Instant until = parts_.loop.exact_now() + kCopyTurn;
  const bool was_refused = std::exchange(refusal_, std::nullopt).has_value();
  while (!queue_.empty() && !refusal_ && files.unsynced_bytes() < kUnsyncedCopyMax) {
    copy_next();
    if (!refusal_ && parts_.loop.exact_now() >= until) return turn_timer_->start(1ms, [this] { turn(); });
  }
  if (refusal_ && !was_refused) log_error("tail_copies_stopped", {{"error", refusal_->to_string()}});
  if (files.unsynced_bytes() == 0 || std::exchange(syncing_, true)) return;
  parts_.ledger.when_durable([] {});  // a start deletes the copy of a generation without a record
  files.sync([this] {
    syncing_ = false;
    turn();
  });
}

/// Copies one block of the first file of the queue.
void TailCopier::copy_next() {
  const StreamId id = queue_.front();
  queue_.pop_front();
  Watched& watched = watched_.at(id);
  Generation* const g = parts_.table.find(id);
  const bool due = g && lines_wait(*g) && !caught_up(*g);
  const Result<bool> more = due ? copy_block(*g, place_cursor(*g, watched)) : false;
  if (!more) refusal_ = more.error();
  watched.queued = !more || *more;
  if (watched.queued)
    !more || g->state == GenerationState::draining ? queue_.push_front(id) : queue_.push_back(id);
  else if (g)
    parts_.retirement.consider(*g);
}

Cursor& TailCopier::place_cursor(Generation& g, Watched& watched) {
  // Frames ascend, so the copy begins anew. The file must be there to replace it.
  if (copy_begins_late(g) && parts_.reader.unchanged(g).value_or(false)) parts_.copy_files.clear(g);
  const uint64_t from = std::max(needed_from(g), g.tail.copied.end());
  if (watched.cursor && watched.cursor->read == from) return *watched.cursor;
  watched.cursor = std::make_unique<Cursor>();
  Cursor& c = *watched.cursor;
  c.generation = &g;
  c.stream = g.id;
  c.read = from;
  c.in_oversize.reset();
  c.read_window = g.tail.copied.window;
  for (const auto& target : g.cursors)
    if (target->window.end == from) c.read_window = target->window;
  return c;
}

/// Returns true if the file may have more lines.
Result<bool> TailCopier::copy_block(Generation& g, Cursor& c) {
  using NoData = SourceReader::NoData;
  const SourceReader::Outcome outcome = parts_.reader.read(c, limits::kBlockBytesMax);
  if (!outcome.read && outcome.no_data != NoData::hole) {
    if (outcome.no_data == NoData::no_line && !outcome.again) c.stalled = g.size;
    if (outcome.no_data == NoData::replaced) parts_.scanner.replaced(g, outcome.stat);
    if (outcome.no_data == NoData::unavailable) parts_.scanner.lost(g);
    return false;
  }
  PH_TRY(advance(g, c, outcome));
  return c.read < g.size;
}

Result<> TailCopier::advance(Generation& g, Cursor& c, const SourceReader::Outcome& outcome) {
  PH_TRY(store(g, c, outcome));
  mark_before_unsynced(parts_.ledger, c, g.tail.copied.end());
  c.read = g.tail.copied.end();
  c.read_window = g.tail.copied.window;
  c.in_oversize = outcome.read && outcome.read->in_oversize;
  c.events.parts_before = outcome.read && outcome.read->parts_before;
  c.events.split_since.reset();
  parts_.ledger.touch(g);
  return {};
}

Result<> TailCopier::store(Generation& g, const Cursor& c, const SourceReader::Outcome& outcome) {
  CopyFrame frame{.block = {g.category, parts_.run.node, g.id, c.read, parts_.reader.head_of(c, {}).accepted_at}};
  if (g.settings.conversion)
    for (const filter::Rule& rule : g.settings.conversion->rules.filters) frame.filters.push_back(filter_id(rule));
  auto& records = frame.block.records;
  if (!outcome.read) {
    records = {{.kind = event::RecordKind::gap, .span = outcome.hole_end - c.read, .bytes = event::kPassedOver}};
    return parts_.copy_files.append(g, frame);
  }
  frame.in_oversize = outcome.read->in_oversize;
  frame.window = outcome.read->window;
  records = records_of(outcome.read->batch.packed, g.settings.options && g.settings.options->multiline);
  frame.checkpoints = checkpoints_of(g, frame.block);
  if (outcome.read->dead_letter) {
    const ByteView line = event::split(outcome.read->dead_letter->view())->payload;
    records.front().kind = event::RecordKind::refused;
    records.front().bytes = line.substr(0, line.size() - 1);
  }
  return parts_.copy_files.append(g, frame);
}

void TailCopier::stop(port::Task done) {
  queue_.clear();
  refusal_.reset();
  for (auto& [id, watched] : watched_) watched.queued = false;
  for (auto& [id, watched] : watched_) {
    Generation* const g = parts_.table.find(id);
    if (!g || !is_tailed(parts_.options, *g) || !lines_wait(*g)) continue;
    note_size(*g);
    if (!g->in_archive()) enqueue(*g, watched);
  }
  // Deleted files are first in the queue, and have no time limit.
  const Instant until = parts_.loop.exact_now() + kCopyAtStop;
  while (!queue_.empty() && !refusal_) {
    const Generation& next = *parts_.table.find(queue_.front());
    if (next.state != GenerationState::draining && parts_.loop.exact_now() >= until) break;
    copy_next();
  }
  round_timer_->cancel();
  turn_timer_->cancel();
  parts_.copy_files.sync(std::move(done));
}

void TailCopier::add_alarms(std::vector<AgentAlarm>& to) const {
  const std::string& directory = parts_.options.tail.directory;
  if (refusal_)
    to.push_back({"tail_copies_stopped", directory,
                  "waiting lines of " + counted(queue_.size(), "tailed file") +
                      " are not copied, so a rotation can lose them: " + refusal_->to_string()});
}

}  // namespace ph::agent
