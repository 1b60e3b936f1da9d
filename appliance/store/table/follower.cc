#include "store/table/follower.h"

#include <algorithm>
#include <utility>

#include "base/guarded.h"
#include "base/log.h"

namespace ph::table {
namespace {

constexpr Duration kCheckEvery = 1s;
constexpr Duration kCheckRetry = 200ms;
constexpr Duration kCheckTimeout = 1500ms;
constexpr Duration kSilenceMin = 1500ms;
constexpr Duration kBulkTimeout = 10s;  // for a page of a snapshot or upload, and for a large revision
constexpr Duration kPageTimeout = 4s;   // first attempt: the node has no tables while it waits for a lost call
constexpr size_t kTargetsMax = 8;
constexpr size_t kRecentBytesMax = 4UL * 1024 * 1024;

size_t memory_of(const port::TableRevision& revision) {
  return sizeof(revision) + revision.changes.size() * sizeof(port::TableChange) + bytes_of(revision.changes);
}

}  // namespace

Follower::Follower(port::Loop& loop, Copy& copy, Counters& counters, std::unique_ptr<port::TableEngine> engine,
                   Attach mode, port::Task advanced, port::Task attached)
    : loop_(loop),
      copy_(copy),
      counters_(counters),
      engine_(std::move(engine)),
      // A second upload would restore the rows that the cluster has deleted since the first.
      mode_(mode == Attach::upload && copy.shared() ? Attach::adopt : mode),
      advanced_(std::move(advanced)),
      attached_(std::move(attached)),
      timer_(loop.make_timer()),
      needs_snapshot_(mode_ != Attach::adopt || !copy.shared() || copy.revision() == 0),
      patience_(kSilenceMin),
      recent_after_(copy.revision()) {
  copy_.flush(guarded(alive_, [this](const Result<>&) { check(); }));  // after the last writes of the single node
}

void Follower::stop() {
  alive_.reset();
  watch_.reset();
  timer_->cancel();
}

// --- checks

void Follower::check() {
  auto done = [this, asked = loop_.now(), revision = copy_.revision()](const Result<port::TableHead>& head) {
    head ? on_head(*head, asked, revision) : retry(head.error().detail);
  };
  engine_->head(kCheckTimeout, guarded(alive_, done));
}

void Follower::check_after(Duration delay) {
  timer_->start(delay, [this] { check(); });
}

void Follower::retry(std::string why) {
  if (quorum_since_) log_warn("table_check_failed", {{"source", engine_->source()}, {"error", why}});
  trouble_ = std::move(why);
  quorum_since_.reset();
  snapshot_.clear();
  check_after(kCheckRetry);
}

void Follower::on_head(const port::TableHead& head, Instant asked, uint64_t revision_then) {
  if (head.history != copy_.history() || head.revision < revision_then) {
    needs_snapshot_ = true;
    confirmed_.reset();
  }
  if (needs_snapshot_) {
    watch_.reset();
    targets_.clear();
    if (head.history.empty() && mode_ == Attach::adopt) return retry(engine_->source() + " has no tables");
    trouble_ = "reading all rows from " + engine_->source();
    return read_snapshot({}, 0);
  }
  if (!quorum_since_ || !current()) quorum_since_ = loop_.now();
  trouble_ = "the copy is behind " + engine_->source();
  if (watch_ && !targets_.empty() && loop_.now() - std::max(progress_, targets_.front().asked) > patience_) {
    ++counters_.watches_silent;
    log_warn("table_watch_stalled", {{"revision", copy_.revision()}, {"expected", head.changed}});
    patience_ = std::min(2 * patience_, kBulkTimeout);  // the watch may only be slow
    watch_.reset();
  }
  if (!watch_) open_watch();
  if (targets_.size() == kTargetsMax) targets_.pop_back();
  targets_.push_back({head.changed, asked});
  check_after(kCheckEvery);
  confirm();
}

void Follower::confirm() {
  for (; !targets_.empty() && targets_.front().revision <= copy_.revision(); targets_.pop_front())
    confirmed_ = targets_.front().asked;
  if (attached_ && current())
    copy_.flush(guarded(alive_, [this, attached = std::exchange(attached_, nullptr)](const Result<>& saved) mutable {
      if (saved) return attached();
      attached_ = std::move(attached);
    }));
  advanced_();
}

// --- the watch

void Follower::open_watch() {
  watch_ = std::make_shared<bool>();
  progress_ = loop_.now();
  engine_->watch(std::string(copy_.history()), copy_.revision(),
                 guarded(watch_, [this](auto delivered) { on_revisions(std::move(delivered)); }));
}

void Follower::on_revisions(Result<std::vector<port::TableRevision>> delivered) {
  const auto changes_history = [this](const port::TableRevision& revision) {
    return revision.number > copy_.revision() &&
           std::ranges::any_of(revision.changes, [](const auto& change) { return change.key == port::kHistoryKey; });
  };
  if (!delivered || std::ranges::any_of(*delivered, changes_history)) {
    ++counters_.watches_ended;
    needs_snapshot_ = delivered || delivered.error().code == port::table_errors::compacted;
    watch_.reset();
    if (timer_->pending()) check_after(kCheckRetry);
    return;
  }
  std::vector<port::TableRevision> fresh;
  for (port::TableRevision& revision : *delivered) {
    if (revision.number <= (fresh.empty() ? copy_.revision() : fresh.back().number)) continue;
    remember(revision);
    fresh.push_back(std::move(revision));
  }
  if (fresh.empty()) return;
  progress_ = loop_.now();
  patience_ = kSilenceMin;
  copy_.apply(fresh);
  if (alive_) confirm();  // a watcher may have detached the engine
}

void Follower::remember(const port::TableRevision& revision) {
  recent_bytes_ += memory_of(recent_.emplace_back(revision));
  for (; recent_bytes_ > kRecentBytesMax; recent_.pop_front()) {
    recent_bytes_ -= memory_of(recent_.front());
    recent_after_ = recent_.front().number;
  }
}

Result<std::vector<port::TableRevision>> Follower::revisions_after(uint64_t after, size_t bytes) const {
  if (after < recent_after_) return fail(port::table_errors::compacted, "the core no longer has this revision");
  std::vector<port::TableRevision> out;
  auto it = std::ranges::upper_bound(recent_, after, {}, &port::TableRevision::number);
  for (size_t sum = 0; it != recent_.end() && sum < bytes; ++it) sum += memory_of(out.emplace_back(*it));
  return out;
}

// --- snapshots and uploads

void Follower::read_snapshot(const std::string& from, uint64_t revision) {
  if (revision == 0) snapshot_.clear();
  const Instant asked = loop_.now();
  const Duration timeout = pages_are_slow_ ? kBulkTimeout : kPageTimeout;
  engine_->page(from, revision, timeout, guarded(alive_, [this, asked](Result<port::TablePage> page) {
                  // After a timeout, the next attempt uses the other limit.
                  if (loop_.now() - asked >= kPageTimeout) pages_are_slow_ = page || !pages_are_slow_;
                  if (!page) return retry(page.error().detail);
                  for (auto& row : page->rows) snapshot_.insert(snapshot_.end(), std::move(row));
                  if (!page->more) return on_snapshot(page->revision);
                  read_snapshot(snapshot_.rbegin()->first + '\0', page->revision);
                }));
}

void Follower::on_snapshot(uint64_t revision) {
  const bool has_tables = snapshot_.contains(port::kHistoryKey);
  if (mode_ == Attach::recover && has_tables) return write_history();
  if (mode_ != Attach::adopt) return upload({});
  if (!has_tables) return retry(engine_->source() + " has no tables");
  ++counters_.snapshots;
  log_info("table_snapshot_read", {{"source", engine_->source()}, {"revision", revision}, {"rows", snapshot_.size()}});
  needs_snapshot_ = false;
  recent_.clear();
  recent_bytes_ = 0;
  recent_after_ = revision;
  check_after(Duration::zero());
  copy_.replace(std::exchange(snapshot_, {}), revision);
}

/// Adds the rows from the key `from` on that the snapshot lacks. The history follows last, so that no node adopts a
/// part of the first upload.
void Follower::upload(const std::string& from) {
  Transaction part;
  size_t bytes = 0;
  for (auto it = copy_.rows().lower_bound(from); it != copy_.rows().end() && part.changes.size() < kChangesMax; ++it) {
    const auto& [key, row] = *it;
    if (key.starts_with('!') || snapshot_.contains(key)) continue;
    bytes += 2 * key.size() + row.value.size();
    if (bytes > kTransactionBytesMax && !part.changes.empty()) break;
    part.expect(key, 0).put(key, row.value);
  }
  if (!part.changes.empty()) return commit_then(part, [this, next = part.changes.back().key + '\0'] { upload(next); });
  if (!snapshot_.contains(port::kHistoryKey)) return write_history();
  mode_ = Attach::adopt;
  read_snapshot({}, 0);
}

void Follower::write_history() {
  const std::string history = loop_.random().node_id().hex();
  Transaction begin;
  begin.put(std::string(port::kHistoryKey), history).put(fence_key(history), {});
  if (const auto old = snapshot_.find(port::kHistoryKey); old != snapshot_.end())
    begin.remove(fence_key(old->second.value));
  commit_then(begin, [this] {
    mode_ = Attach::adopt;
    read_snapshot({}, 0);
  });
}

/// Commits if the history is still that of the snapshot. Otherwise the first step begins again.
void Follower::commit_then(const Transaction& transaction, port::Task then) {
  const auto history = snapshot_.find(port::kHistoryKey);
  Transaction fenced = transaction;
  fenced.expect(std::string(port::kHistoryKey), history == snapshot_.end() ? 0 : history->second.revision);
  engine_->commit(fenced, kBulkTimeout,
                  guarded(alive_, [this, next = std::move(then)](const Result<port::TableOutcome>& outcome) mutable {
                    if (outcome && outcome->committed) return next();
                    retry(outcome ? "another node uploads its tables" : outcome.error().detail);
                  }));
}

}  // namespace ph::table
