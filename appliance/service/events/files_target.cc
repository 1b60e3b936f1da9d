#include "service/events/files_target.h"

#include <algorithm>

#include "base/guarded.h"
#include "base/log.h"
#include "port/strand_source.h"
#include "service/events/packed.h"

namespace ph::relay {

FilesTarget::FilesTarget(port::EventSource& source, chunk::FilesSink& sink, commit::Committer& committer,
                         port::Loop& loop)
    : source_(source),
      sink_(sink),
      committer_(committer),
      loop_(loop),
      retry_(loop.make_timer()),
      look_again_(loop.make_timer()) {}

FilesTarget::~FilesTarget() {
  source_.on_ready([] {});
  source_.on_closed([](StreamId) {});
}

void FilesTarget::start() {
  // The cursor is exact, and events below it are at the end of their path. If a crash came between the commit of the
  // cursor and the far acknowledgement, the far end would otherwise get it only with the next event.
  for (const port::OpenStream& open : source_.open_streams()) source_.far_advanced(open.stream, open.settled);
  source_.on_ready([this] { pump_.soon(); });
  source_.on_closed([this](StreamId stream) { held_.erase(stream); });
  pump_.start();
}

void FilesTarget::stop() {
  finishing_ = stopped_ = true;
  retry_->cancel();
  look_again_->cancel();
}

/// The cursor moves first, because it is committed with the data. Without this, a script that waits for an empty queue
/// would read the files too early, and the events that a failing disk refuses would show as delivered.
void FilesTarget::count_unwritten(const port::EventSource& source, port::TargetCounters& counters) const {
  if (&source != &source_) return;
  uint64_t events = 0;
  for (size_t i = 0; i + advancing_ < group_.size(); ++i) events += group_[i].events;
  events = std::min(events, counters.delivered);
  counters.delivered -= events;
  counters.queued += events;
}

void FilesTarget::pump() {
  if (finishing_ || !group_.empty()) return;
  if (!sink_.room()) {
    if (!look_again_->pending()) look_again_->start(kRetryAfter, [this] { pump_.soon(); });
    return;
  }
  if (!waiting_.empty() && !look_again_->pending()) {
    waiting_streams_.clear();
    waiting_bytes_ = 0;
    for (port::Batch& batch : std::exchange(waiting_, {})) place(std::move(batch));
  }
  if (!look_again_->pending()) resume_held();
  size_t kept = 0, back = 0;
  while (!finishing_ && kept < kGroupBytes && back < kGroupBytes && waiting_bytes_ < kWaitingBytes) {
    auto batch = port::batch_of(source_.next(kGroupBytes - kept));
    if (!batch) break;
    const size_t bytes = batch->packed.size();
    (place(std::move(*batch)) ? kept : back) += bytes;
  }
  if (back >= kGroupBytes && group_.empty()) pump_.soon();  // others are still to be asked for theirs
  if ((!waiting_.empty() || !held_.empty()) && !look_again_->pending())
    look_again_->start(kRetryAfter, [this] { pump_.soon(); });
  awaits_entries_ = advancing_ > 0;
  if (!group_.empty() && !awaits_entries_) write();
}

/// Resumes streams with a category that is free again. Reading their events to find that out would repeat the same
/// reads.
void FilesTarget::resume_held() {
  for (const auto& [stream, category] : std::map(held_))  // a stream can close during a call of the sink
    if (sink_.block_reason(category).empty() && held_.erase(stream) > 0) source_.resume(stream);
}

chunk::Planned FilesTarget::planned(const std::string& category) const {
  const auto found = planned_.find(category);
  return {.category = found == planned_.end() ? 0 : found->second, .all = planned_bytes_};
}

/// Returns the first category of the batch that cannot be written now; empty if there is none.
std::string FilesTarget::blocked(const port::Batch& batch) const {
  std::string found;
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t, uint64_t, const Slice& encoded) {
    if (!found.empty()) return;
    auto block = event::decode(encoded);
    if (block && !block->gap && !sink_.block_reason(block->category, planned(block->category)).empty())
      found = block->category;
  });
  return found;
}

/// Returns whether the sink has another place for each category of the batch that is blocked. A route's log is one
/// stream: if it waited, one such category would hold all others.
bool FilesTarget::displaced(const port::Batch& batch) const {
  bool all = true;
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t, uint64_t, const Slice& encoded) {
    const auto block = event::decode(encoded);
    if (!all || !block || block->gap || sink_.block_reason(block->category, planned(block->category)).empty()) return;
    all = sink_.displaces(block->category);
  });
  return all;
}

/// Adds the batch to the group, or to the waiting batches of its stream. Returns false if its source took it back.
bool FilesTarget::place(port::Batch batch) {
  const bool behind = waiting_streams_.contains(batch.stream);
  std::string category = behind ? std::string() : blocked(batch);
  if (!category.empty() && source_.take_back(batch.stream, batch.first)) {
    held_[batch.stream] = std::move(category);
    return false;
  }
  if (behind || (!category.empty() && (port::waits_for_share(source_) || !displaced(batch)))) {
    waiting_streams_.insert(batch.stream);
    waiting_bytes_ += batch.packed.size();
    waiting_.push_back(std::move(batch));
    return true;
  }
  // Removes permanently rejected blocks first, because they are not part of the cursor's `events`.
  for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t first, uint64_t last, const Slice& encoded) {
    auto block = event::decode(encoded);
    std::string fault =
        block ? std::string(sink_.refuses(block->category, planned(block->category))) : block.error().to_string();
    if (block && block->gap) fault.clear();
    if (fault.empty()) {
      planned_[block->category] += block->payload.size();
      planned_bytes_ += block->payload.size();
      return;
    }
    batch.events -= block ? block->events : 0;
    refused_.emplace(batch.stream, first);
    source_.rejected(batch.stream, first, last, encoded, fault);
  });
  advance(group_.emplace_back(std::move(batch)));
  return true;
}

void FilesTarget::advance(const port::Batch& batch) {
  ++advancing_;
  port::in_turn(source_, [this, stream = batch.stream, last = batch.last, events = batch.events] {
    entries_.append(source_.advance_entries(stream, last, events));
    if (--advancing_ == 0 && std::exchange(awaits_entries_, false)) loop_.post(guarded(alive_, [this] { write(); }));
  });
}

void FilesTarget::write() {
  if (!sink_.room()) {
    failed_ = true;
    return retry_->start(kRetryAfter, [this] { write(); });
  }
  for (const port::Batch& batch : group_)
    for_each_block(batch.packed, batch.first, batch.last, [&](uint64_t first, uint64_t, const Slice& encoded) {
      if (refused_.contains({batch.stream, first})) return;  // as it was answered then: it may be another one now
      if (auto block = event::decode(encoded); block && !block->gap) sink_.append(*block);
    });
  const auto written = guarded(alive_, [this](const Result<>& outcome) {
    failed_ = !outcome;
    if (!outcome) {
      log_warn("files_target_waits", {{"route", source_.route()}, {"error", outcome.error().to_string()}});
      if (stopped_) return;
      return retry_->start(kRetryAfter, [this] { write(); });
    }
    for (const port::Batch& batch : group_) source_.far_advanced(batch.stream, batch.last);
    group_.clear();
    planned_.clear();
    planned_bytes_ = 0;
    refused_.clear();
    entries_ = {};
    pump_.soon();
  });
  // A spool keeps its events until the cursor is synced, so a power cut only makes this target write them again.
  committer_.request({&sink_}, entries_, written,
                     source_.syncs_before_release() ? commit::Sync::later : commit::Sync::soon);
}

}  // namespace ph::relay
